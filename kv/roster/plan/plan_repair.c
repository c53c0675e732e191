/* Repairs: members that have to go, and groups with too few or too many members. */
#include <math.h>

#include "kv/roster/plan/plan_internal.h"

/* Failures that the group survives, doubled; one more if all its members vote. */
static uint32_t safety(const struct plan_group *g)
{
	uint32_t votes = 0, majority = g->members.count / 2 + 1;

	for (uint32_t i = 0; i < g->members.count; i++)
		votes += plan__votes(g->health[i]);
	return votes < majority ? 0 : 2 * (votes - majority) + (votes == g->members.count);
}

/* The higher, the sooner a shrinking group drops this member. */
static uint32_t dislike(const struct plan *p, const struct plan_group *g,
			const struct kv_members *m, uint32_t at)
{
	uint32_t id = m->ids[at];
	enum plan_health health = plan__health(g, id);
	uint32_t rank = health > PLAN_YOUNG ? (uint32_t)health : id != g->wish;

	return rank * PLAN_CLASHES_MAX + plan__clashes(p, m, at, p->node[id]);
}

static void drop_worst(const struct plan *p, const struct plan_group *g, struct kv_members *m)
{
	uint32_t worst = 0;

	for (uint32_t i = 1; i < m->count; i++) {
		uint32_t a = dislike(p, g, m, i), b = dislike(p, g, m, worst);
		bool fuller = plan__fullness(p->node[m->ids[i]]) >=
			      plan__fullness(p->node[m->ids[worst]]);

		if (a > b || (a == b && fuller))
			worst = i;
	}
	m->count--;
	memmove(m->ids + worst, m->ids + worst + 1, sizeof(m->ids[0]) * (m->count - worst));
	m->ids[m->count] = 0;
}

/* Replaces the lost members, or else the leaving ones, as far as there are nodes. Returns the first.
 * A member that must stay because of a kept copy holds up no other. */
static uint32_t replace(const struct plan *p, const struct plan_group *g, struct kv_members *m)
{
	uint32_t first = 0, dead = p->dead;

	for (enum plan_health health = PLAN_LOST; health >= PLAN_LEAVING && !first; health--) {
		for (uint32_t i = 0; i < m->count; i++) {
			uint32_t old = m->ids[i], heir;
			bool is_dead = p->node[old]->state == KV_NODE_DEAD;

			if (plan__health(g, old) != health || (is_dead && dead && dead != old))
				continue;
			heir = plan__choose_for_repair(p, g, m, i);
			if (!heir)
				return first;
			m->ids[i] = heir;
			if (plan__risks_kept_copy(p, g, m)) {
				m->ids[i] = old;
				continue;
			}
			dead = is_dead ? old : dead;
			first = first ? first : old;
		}
	}
	return first;
}

static void grow(const struct plan *p, const struct plan_group *g, uint32_t wanted,
		 struct kv_members *m)
{
	struct kv_members more = *m;

	for (uint32_t i = 0; i < m->count; i++)
		if (plan__health(g, m->ids[i]) >= PLAN_SILENT)
			return;
	while (more.count < wanted) {
		uint32_t id = plan__choose_for_repair(p, g, &more, more.count);

		if (!id)
			return;
		more.ids[more.count++] = id;
		if (more.count % 2 == 1)
			*m = more;
	}
}

static bool repair(const struct plan *p, const struct plan_group *g, struct kv_step *out)
{
	uint32_t wanted = g->pinned ? g->members.count : p->roster->replicas, replaced = 0;
	struct kv_members to = g->members;

	while (to.count > wanted)
		drop_worst(p, g, &to);
	if (plan__risks_kept_copy(p, g, &to))
		to = g->members;
	if (p->node[g->leader]->transfers < PLAN_TRANSFERS_MAX) {
		replaced = replace(p, g, &to);
		grow(p, g, wanted, &to);
	}
	if ((!replaced && to.count == g->members.count) || !plan__change(p, g, &to, out))
		return false;
	if (replaced)
		return plan__because(out, "node %u %s", replaced, plan__trouble(p, g, replaced));
	return plan__because(out, "the group has %u %s and should have %u", g->members.count,
			     g->members.count == 1 ? "copy" : "copies", wanted);
}

/* Lower is more urgent. Among equally safe groups, those of one dead node come together. */
static uint32_t turn(const struct plan *p, const struct plan_group *g)
{
	uint32_t dead = 0;

	for (uint32_t i = 0; !dead && i < g->members.count; i++)
		if (p->node[g->members.ids[i]]->state == KV_NODE_DEAD)
			dead = g->members.ids[i];
	return safety(g) * NODES_MAX + dead;
}

bool plan__repair_members(const struct plan *p, struct kv_step *out)
{
	uint32_t best = UINT32_MAX;

	for (const struct plan_group *g = p->groups; g < p->groups_end; g++)
		if (g->calm && turn(p, g) < best && repair(p, g, out))
			best = turn(p, g);
	return best != UINT32_MAX;
}

/* ---- repairs that wait ---- */

/* Just after a failed move, the taker's free space may still look too small. */
static void keep_room_for(struct plan *p, const struct plan_group *g, bool lacks_copy)
{
	struct plan_node *best = NULL;

	for (struct plan_node *n = p->nodes; n < p->nodes_end; n++) {
		if (!plan__may_take(p, g, n))
			continue;
		if (!g->calm && kv_members_have(&p->roster->groups[g->id].target, n->id)) {
			best = n;
			break;
		}
		if (!best || n->room - n->kept > best->room - best->kept)
			best = n;
	}
	if (best && p->survey->rests[g->id])
		best->kept = INFINITY; /* even a group that looks empty may just have got a shard */
	else if (best && (!g->calm || plan__has_room(p, g, best)))
		best->kept += plan__room_needed((double)g->bytes);
	else if (best && lacks_copy && plan__has_bare_room(p, g, best))
		best->kept = best->room; /* the repair needs what little margin there is */
}

void plan__keep_room(struct plan *p)
{
	for (const struct plan_group *g = p->groups; g < p->groups_end; g++) {
		bool waits = !g->calm && !g->pinned && g->members.count < p->roster->replicas;
		uint32_t votes = 0;

		for (uint32_t i = 0; i < g->members.count; i++) {
			waits |= g->health[i] >= PLAN_LEAVING;
			votes += plan__votes(g->health[i]);
		}
		if (waits && 2 * votes > g->members.count) /* a new epoch has no leader at first */
			keep_room_for(p, g, votes < g->members.count);
	}
}
