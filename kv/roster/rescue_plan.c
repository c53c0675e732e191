/* What becomes of each group, and of the roster. */
#include "kv/roster/rescue_internal.h"

#define GIVE_UP_ADVICE                                                                             \
	"If only blocks of files are unreadable, first run `paxfs scrub --give-up` with the same --dead"

struct kv_survivor *kv_rescue_survivor(const struct kv_rescue *r, uint32_t node)
{
	RESCUE_FOR_EACH(r, s)
		if (s->look.node == node)
			return s;
	return NULL;
}

/* ---- groups ---- */

static bool has_majority(const struct kv_rescue *r, uint32_t group, const struct kv_members *m)
{
	uint32_t count = 0;

	for (uint32_t i = 0; i < m->count; i++) {
		const struct kv_survivor *s = kv_rescue_survivor(r, m->ids[i]);

		count += s && s->remains[group].sound;
	}
	return 2 * count > m->count;
}

static bool can_teach(const struct kv_remains *from, const struct kv_remains *to)
{
	return from->epoch == to->epoch && from->log_start <= to->commit + 1;
}

/* A follower may have all entries without knowing that they are chosen. The log of @salvaged then
 * confirms them. */
static bool can_replace(const struct kv_remains *x, const struct kv_remains *salvaged)
{
	if (!x->sound || x->damaged > salvaged->damaged)
		return x->sound && x->commit > salvaged->commit && !can_teach(x, salvaged);
	return x->commit >= salvaged->commit ||
	       (x->last >= salvaged->commit && can_teach(salvaged, x));
}

/* The state with the most chosen slots, a member's if there is a choice, a damaged one if there is
 * no other. Without any state, a node that can make one. Equals take turns.
 * With @salvaged, only unsalvaged states that can replace it count. */
static const struct kv_survivor *find_best(const struct kv_rescue *r, uint32_t group,
					   const struct kv_remains *salvaged)
{
	const struct kv_survivor *heir = NULL;
	uint64_t best = 0;

	for (uint32_t i = 0; i < r->survivor_count; i++) {
		const struct kv_survivor *s = &r->survivors[(i + group) % r->survivor_count];
		const struct kv_remains *x = &s->remains[group];
		uint64_t rank = !x->damaged && group < s->group_count;

		if (salvaged && (s->look.salvaged.has[group] || !can_replace(x, salvaged)))
			continue;
		if (x->sound)
			rank = 2 * (x->commit + 1) + kv_members_have(&x->members, s->look.node);
		if (x->sound && !x->damaged)
			rank += 4 * KV_RESCUE_SLOT_MAX;
		if (rank > best) {
			best = rank;
			heir = s;
		}
	}
	return heir;
}

static const struct kv_survivor *find_heir(const struct kv_rescue *r, uint32_t group)
{
	const struct kv_survivor *best = find_best(r, group, NULL), *whole = NULL;

	if (best && best->look.salvaged.has[group])
		whole = find_best(r, group, &best->remains[group]);
	return whole ? whole : best;
}

/* The newest copy that can_replace() has passed over, trusting in its log. */
static uint32_t find_ahead(const struct kv_rescue *r, uint32_t group, const struct kv_survivor *heir)
{
	const struct kv_survivor *best = heir;
	bool salvaged = false;

	RESCUE_FOR_EACH(r, s) {
		const struct kv_remains *x = &s->remains[group];

		salvaged |= s->look.salvaged.has[group];
		if (x->sound && x->commit > best->remains[group].commit &&
		    can_teach(x, &heir->remains[group]))
			best = s;
	}
	return salvaged && best != heir ? best->look.node : 0;
}

/* A majority of the last epoch has seen each chosen slot. If one of them is a STOP, the dead alone may
 * have gone on behind it. */
static bool is_intact(const struct kv_rescue *r, uint32_t group, const struct kv_remains *heir)
{
	RESCUE_FOR_EACH(r, s) {
		const struct kv_remains *x = &s->remains[group];

		if (x->epoch > heir->epoch ||
		    (x->epoch == heir->epoch && x->next.count && !has_majority(r, group, &x->next)))
			return false;
	}
	return r->roster.groups[group].epoch <= heir->epoch && has_majority(r, group, &heir->members);
}

/* A learner may be ahead of all members. It takes the place of one, of a dead one if it can. */
static void seat_heir(const struct kv_rescue *r, struct kv_rescue_group *g)
{
	uint32_t at = 0;

	if (kv_members_have(&g->members, g->heir))
		return;
	while (at + 1 < g->members.count && kv_rescue_survivor(r, g->members.ids[at]))
		at++;
	g->members.ids[at] = g->heir;
}

static bool are_listed(const struct kv_roster *roster, const struct kv_members *m)
{
	for (uint32_t i = 0; i < m->count; i++)
		if (!kv_roster_node(roster, m->ids[i]))
			return false;
	return true;
}

bool rescue__is_witness(const struct kv_rescue *r, const struct kv_survivor *s, uint32_t group)
{
	const struct kv_rescue_group *g = &r->groups[group];
	const struct kv_survivor *heir = kv_rescue_survivor(r, g->heir);

	if (s != heir && s->look.salvaged.has[group] && g->fate == KV_FATE_INTACT)
		return false; /* the sound majority has each chosen entry, with all its blocks */
	return heir && s->remains[group].epoch == heir->remains[group].epoch;
}

static void inherit(const struct kv_rescue *r, uint32_t group, const struct kv_remains *heir,
		    struct kv_rescue_group *g)
{
	g->fate = is_intact(r, group, heir) ? KV_FATE_INTACT : KV_FATE_CUT;
	if (g->fate == KV_FATE_INTACT && are_listed(&r->roster, &heir->members)) {
		g->members = heir->members;
		seat_heir(r, g);
	}
	RESCUE_FOR_EACH(r, s) {
		const struct kv_remains *x = &s->remains[group];

		if (rescue__is_witness(r, s, group) && x->log_start <= heir->last + 1) {
			rescue__raise(&g->kept, x->last);
			rescue__raise(&g->clock_ns, x->clock_ns);
		}
	}
}

/* A salvaged state differs from all others, even at the same slot. */
static bool must_copy(const struct kv_survivor *s, const struct kv_survivor *heir, uint32_t group)
{
	if (heir && s != heir && (s->look.salvaged.has[group] || heir->look.salvaged.has[group]))
		return true;
	return s->remains[group].damaged && !(heir && heir->remains[group].damaged);
}

static void plan_group(struct kv_rescue *r, uint32_t group)
{
	const struct kv_survivor *heir = find_heir(r, group);
	struct kv_rescue_group *g = &r->groups[group];

	*g = (struct kv_rescue_group){
		.fate = KV_FATE_EMPTY, .heir = heir ? heir->look.node : 0, .chosen = g->chosen};
	g->members = (struct kv_members){heir != NULL, {g->heir}};
	g->ahead = heir ? find_ahead(r, group, heir) : 0;
	RESCUE_FOR_EACH(r, s)
		if (must_copy(s, heir, group))
			s->remains[group].sound = false; /* it will copy the heir's state */
	if (heir && heir->remains[group].sound)
		inherit(r, group, &heir->remains[group], g);
	rescue__raise(&r->epoch, r->roster.groups[group].epoch + KV_RESCUE_EPOCH_LEAP);
	RESCUE_FOR_EACH(r, s) {
		rescue__raise(&r->epoch, s->remains[group].epoch + KV_RESCUE_EPOCH_LEAP);
		rescue__raise(&g->slot, s->remains[group].last + 1);
		rescue__raise(&g->chosen, s->remains[group].chosen);
	}
	if (heir && heir->look.salvaged.has[group])
		g->slot += KV_RESCUE_SLOT_LEAP;
}

void kv_rescue_plan(struct kv_rescue *r)
{
	if (!r->groups) /* a later roster may have more */
		r->groups = mem_must_alloc(sizeof(*r->groups) * GROUPS_MAX);
	r->needed = r->resumed || r->salvaged;
	for (uint32_t i = 0; i < r->roster.group_count; i++) {
		plan_group(r, i);
		r->needed |= r->groups[i].fate != KV_FATE_INTACT;
	}
}

int kv_rescue_check(const struct kv_rescue *r, struct msg *m)
{
	struct msg list = {""};
	bool allowed = true;

	for (uint32_t i = 0; i < r->roster.group_count; i++) {
		if (!r->groups[i].heir)
			return msg_set(m, ERR_CONDITION,
				       "every survivor's replica of group %u is damaged: check their "
				       "disks, and restart them. " GIVE_UP_ADVICE, i);
		if (r->groups[i].fate != KV_FATE_EMPTY)
			continue;
		msg_add(&list, "%s%u", list.text[0] ? "," : "", i);
		allowed = allowed && r->cfg.empty.has[i];
		RESCUE_FOR_EACH(r, s)
			if (s->remains[i].damaged && !r->cfg.empty.has[i])
				return msg_set(m, ERR_CONDITION,
					       "group %u has only a damaged copy, on node %u, that "
					       "does not serve now: try again; or copy that node's "
					       "directory, and give up the group with --empty %u. "
					       GIVE_UP_ADVICE,
					       i, s->look.node, i);
	}
	if (allowed)
		return 0;
	return msg_set(
		m, ERR_CONDITION,
		"some groups have no surviving copy: bring back a node that has one, or give "
		"up all their data with --empty %s",
		list.text);
}

/* ---- the roster ---- */

/* The lost rosters gave out the lowest unused ids. */
static void leap_ids(struct kv_roster *next)
{
	for (uint32_t left = KV_RESCUE_NODE_LEAP; left > 0 && next->rescue.last_id < NODES_MAX - 1;)
		left -= !kv_roster_node(next, ++next->rescue.last_id);
}

void kv_rescue_roster(const struct kv_rescue *r, struct kv_roster *out)
{
	kv_roster_copy(out, &r->roster);
	out->version = KV_FIRST_VERSION(r->halt.number);
	out->level = KV_LEVEL_ROSTER;
	out->replicated = kv_roster_was_replicated(out);
	out->rescue.token = r->halt.token;
	out->rescue.epoch = r->epoch;
	if (!r->lossless)
		leap_ids(out);
	for (uint32_t i = 0; i < out->group_count; i++) {
		const struct kv_members *members = &r->groups[i].members;
		struct kv_roster_group *g = &out->groups[i];

		g->pinned = g->pinned && kv_members_same(members, &g->members);
		g->epoch = r->epoch;
		g->members = *members;
		g->move = KV_MOVE_STEADY;
		g->target = (struct kv_members){0};
		g->since = g->leader = 0;
	}
	if (r->places)
		rescue__reshape(r, out);
	for (struct kv_roster_node *n = out->nodes; n < out->nodes + out->node_count; n++) {
		const struct kv_survivor *s = kv_rescue_survivor(r, n->id);

		if (s)
			memcpy(n->address, s->look.address, sizeof(n->address));
		else
			n->state = kv_roster_count_places(out, n->id) ? KV_NODE_REPLACED : KV_NODE_GONE;
	}
}
