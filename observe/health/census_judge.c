#include "observe/health/census_judge.h"

#include <stdio.h>

#include "base/check.h"
#include "base/u64.h"
#include "kv/roster/plan/plan.h"
#include "observe/health/census_shards.h"
#include "observe/health/health.h"
#include "observe/health/status_size.h"

const char *members_text(const struct kv_members *m, char out[MEMBERS_TEXT_SIZE])
{
	size_t len = 0;

	out[0] = '\0';
	for (uint32_t id = 1; id < NODES_MAX; id++)
		if (kv_members_have(m, id))
			len += (size_t)snprintf(out + len, MEMBERS_TEXT_SIZE - len, len ? ",%u" : "%u",
						id);
	return out;
}

uint64_t census_group_bytes(const struct census *c, uint32_t group)
{
	const struct kv_members *m = &c->roster.groups[group].members;
	uint64_t bytes = 0;

	for (uint32_t i = 0; i < m->count; i++) {
		const struct kv_group_report *x = kv_survey_replica(&c->survey, m->ids[i], group);

		if (x && x->bytes > bytes)
			bytes = x->bytes;
	}
	return bytes;
}

struct census_share census_share(const struct census *c, uint32_t node)
{
	const struct kv_report *r = c->survey.of[node];
	struct census_share s = {0};

	for (uint32_t i = 0; i < c->roster.group_count; i++) {
		const struct kv_roster_group *g = &c->roster.groups[i];

		if (kv_members_have(&g->members, node)) {
			s.replicas++;
			s.bytes += census_group_bytes(c, i);
		} else if (kv_members_have(&g->target, node)) {
			s.arriving++;
		} else if (g->move == KV_MOVE_SETTLING) {
			s.settling += !r || kv_report_group(r, i)->holds != KV_HOLDS_NOTHING;
		}
		if (r && kv_survey_leader(&c->survey, &c->roster, i) == node) {
			s.leaders++;
			s.load += r->groups[i].load;
		}
	}
	return s;
}

/* ---- levels ---- */

uint32_t census_level(const struct census *c)
{
	return kv_survey_level(&c->survey, &c->roster, kv_survey_target(&c->survey, &c->roster));
}

bool census_has(const struct census *c, enum kv_feature f)
{
	if (kv_feature_source(f) == KV_BY_MARK)
		return kv_has(kv_survey_target(&c->survey, &c->roster), f);
	return kv_has(census_level(c), f);
}

bool census_is_cut_off(const struct census *c, uint32_t id)
{
	const struct kv_report *r = c->survey.of[id];

	return r && r->level < KV_LEVEL && r->level < kv_survey_target(&c->survey, &c->roster);
}

void census_tell_upgrade(const struct census *c, struct msg *m)
{
	uint32_t level = census_level(c);

	if (!c->has_papers)
		return; /* the roster is a guess */
	if (level < KV_LEVEL)
		msg_add(m,
			"%sthe upgrade is unfinished (level %u of %u): `paxfs upgrade --finish` "
			"enables " CENSUS_NEWEST_FEATURES "; read `paxfs upgrade --help` first",
			m->text[0] ? "; " : "", level, KV_LEVEL);
}

/* ---- copies ---- */

static bool is_sound(const struct census *c, uint32_t node, uint32_t group)
{
	const struct kv_report *r = c->survey.of[node];

	return r && !r->fenced && !census_is_cut_off(c, node) &&
	       kv_report_group(r, group)->holds != KV_HOLDS_DAMAGED &&
	       !kv_report_group(r, group)->repair &&
	       kv_report_group(r, group)->epoch >= c->roster.rescue.epoch; /* else it is halted */
}

uint32_t census_voters(const struct census *c, uint32_t group)
{
	const struct kv_members *m = &c->roster.groups[group].members;
	uint32_t count = 0;

	for (uint32_t i = 0; i < m->count; i++)
		count += is_sound(c, m->ids[i], group);
	return count;
}

/* Such a node still answers commands, but no other node listens to it. */
static bool is_revoked(const struct census *c, uint32_t node)
{
	const struct kv_roster_node *n = kv_roster_node(&c->roster, node);

	return n && kv_access_key_is_revoked(&c->roster.access, &n->key);
}

static bool loses_majority(const struct census *c, uint32_t group, const struct kv_members *of,
			   const bool leaving[NODES_MAX], struct msg *m)
{
	struct kv_members lost = {0};
	char ids[MEMBERS_TEXT_SIZE];
	uint32_t left = 0;

	for (const uint32_t *id = of->ids; id < of->ids + of->count; id++) {
		if (is_revoked(c, *id))
			continue;
		if (leaving[*id])
			lost.ids[lost.count++] = *id;
		else
			left += is_sound(c, *id, group);
	}
	if (lost.count == 0 || left > of->count / 2)
		return false;
	msg_set(m, 0, "without node%s %s, group %u would have no majority (%u of %u members)",
		lost.count == 1 ? "" : "s", members_text(&lost, ids), group, left, of->count);
	return true;
}

bool census_needs_nodes(const struct census *c, const bool leaving[NODES_MAX], struct msg *m)
{
	for (uint32_t i = 0; i < c->roster.group_count; i++)
		if (loses_majority(c, i, &c->roster.groups[i].members, leaving, m) ||
		    loses_majority(c, i, &c->roster.groups[i].target, leaving, m))
			return true;
	return false;
}

static bool lacks_space(const struct census *c, uint32_t node, uint32_t group)
{
	return is_sound(c, node, group) && census_counts_as_down(c, node, group);
}

/* It accepts no entry until it has fetched a patch or copy. Each member's log counts, because the
 * leader may be the next node to stop. */
bool census_is_behind(const struct census *c, uint32_t node, uint32_t group)
{
	return is_sound(c, node, group) &&
	       kv_report_group(c->survey.of[node], group)->commit + 1 < c->log_start[group];
}

uint32_t census_copies(const struct census *c, uint32_t group)
{
	const struct kv_members *m = &c->roster.groups[group].members;
	uint32_t count = census_voters(c, group);

	for (uint32_t i = 0; i < m->count; i++)
		count -= lacks_space(c, m->ids[i], group) || census_is_behind(c, m->ids[i], group);
	return count;
}

static bool is_frozen(const struct census *c, uint32_t node)
{
	return !c->survey.of[node] && c->nodes[node].frozen;
}

static enum kv_repair repair_of(const struct census *c, uint32_t node, uint32_t group)
{
	const struct kv_report *r = c->survey.of[node];

	return r && !r->fenced ? kv_report_group(r, group)->repair : KV_REPAIR_NONE;
}

/* A damaged replica keeps its votes, so it is no reason for a rescue. False: it says nothing. */
static bool advise_on_damage(const struct census *c, uint32_t group, struct msg *m)
{
	const struct kv_members *members = &c->roster.groups[group].members;
	uint32_t sound = census_voters(c, group), damaged = 0, silent = 0, full = 0;
	bool runs = false;

	for (uint32_t i = 0; i < members->count; i++) {
		enum kv_repair repair = repair_of(c, members->ids[i], group);

		damaged += repair != KV_REPAIR_NONE;
		runs |= repair == KV_REPAIR_RUNS; /* damaged copies can mend each other */
		silent += !c->survey.of[members->ids[i]];
		full = repair == KV_REPAIR_NO_ROOM ? members->ids[i] : full;
	}
	if (damaged == 0 || 2 * (sound + damaged) <= members->count)
		return false;
	if (sound == 0 && !runs && silent > 0)
		msg_add(m, "no running node has the lost data: start the missing nodes, so that "
			   "the damaged copies can be repaired");
	else if (sound == 0 && !runs)
		msg_add(m, "no sound copy is left: save what is readable; `paxfs scrub --give-up` "
			   "accepts the loss of single blocks");
	else if (full)
		msg_add(m, "free space on node %u for its repair", full);
	else
		msg_add(m, "wait for the repair%s", silent ? ", and start the missing nodes" : "");
	return true;
}

/* A member without space keeps its data and its votes. False: it says nothing. */
static bool advise_on_space(const struct census *c, uint32_t group, struct msg *m)
{
	const struct kv_members *members = &c->roster.groups[group].members;

	for (uint32_t i = 0; 2 * census_voters(c, group) > members->count && i < members->count; i++) {
		if (lacks_space(c, members->ids[i], group)) {
			msg_add(m, "free space on node %u, which has its data but takes no more",
				members->ids[i]);
			return true;
		}
	}
	return false;
}

static bool advise_on_lag(const struct census *c, uint32_t group, struct msg *m)
{
	const struct kv_members *members = &c->roster.groups[group].members;
	uint32_t voters = census_voters(c, group);

	for (uint32_t i = 0; 2 * voters > members->count && i < members->count; i++) {
		if (census_is_behind(c, members->ids[i], group)) {
			msg_add(m, "stop no node until node %u has caught up%s", members->ids[i],
				voters < members->count ? ", and start the missing nodes" : "");
			return true;
		}
	}
	return false;
}

static void advise(const struct census *c, uint32_t group, struct msg *m)
{
	const struct kv_members *members = &c->roster.groups[group].members;
	uint32_t at = 0, id;

	if (advise_on_space(c, group, m) || advise_on_damage(c, group, m) ||
	    advise_on_lag(c, group, m))
		return;
	while (is_sound(c, members->ids[at], group))
		at++;
	id = members->ids[at];
	if (2 * census_voters(c, group) <= members->count) {
		msg_add(m, "%s the missing nodes, or see `paxfs rescue --help`",
			is_frozen(c, id) ? "resume or restart" : "start");
		return;
	}
	if (census_is_cut_off(c, id))
		msg_add(m, "restart node %u with a newer paxfs", id);
	else if (kv_plan_check_leaving(&c->roster, &c->survey, id, NULL) != 0)
		msg_add(m, "add a node");
	else if (!c->survey.of[id] && kv_roster_node(&c->roster, id)->state == KV_NODE_ACTIVE)
		msg_add(m, "run `paxfs nodes replace %u`", id);
	else
		msg_add(m, "wait until other nodes have them");
	if (is_frozen(c, id))
		msg_add(m, ", or resume the frozen node %u with `kill -CONT PID`", id);
	else if (!c->survey.of[id])
		msg_add(m, ", or start node %u if its data is intact", id);
}

bool census_lacks_copies(const struct census *c, struct msg *m)
{
	uint32_t ids[GROUPS_MAX], count = 0, have = 1, of = 1;
	char ranges[128];

	for (uint32_t i = 0; i < c->roster.group_count; i++) {
		uint32_t copies = census_copies(c, i), members = c->roster.groups[i].members.count;

		if (copies * of < have * members) { /* the worst ones are told */
			have = copies;
			of = members;
			count = 0;
		}
		if (copies < members && copies == have && members == of)
			ids[count++] = i;
	}
	if (count == 0)
		return false;
	reach_ranges(ids, count, ranges, sizeof(ranges));
	msg_add(m, "%u of %u copies: ", have, of);
	advise(c, ids[0], m);
	msg_add(m, " (group%s %s)", count == 1 ? "" : "s", ranges);
	return true;
}

bool census_lacks_contact(const struct census *c, struct msg *m)
{
	for (uint32_t group = 0; group < c->roster.group_count; group++) {
		uint32_t leader = kv_survey_leader(&c->survey, &c->roster, group);
		const struct kv_group_report *x = kv_survey_replica(&c->survey, leader, group);

		for (uint32_t i = 0; x && i < x->members.count; i++) {
			const struct kv_report *r = c->survey.of[x->members.ids[i]];

			/* An answer from before the member's restart proves nothing. */
			if (!r || x->silent_ns[i] <= u64_min(r->uptime_ns, HEALTH_LAG_SILENCE_NS))
				continue;
			msg_add(m, "node %u has no contact with node %u, which leads group %u",
				x->members.ids[i], leader, group);
			return true;
		}
	}
	return false;
}

static uint32_t count_active(const struct kv_roster *r)
{
	uint32_t active = 0;

	for (uint32_t i = 0; i < r->node_count; i++)
		active += r->nodes[i].state == KV_NODE_ACTIVE;
	return active;
}

static void advise_growth(const struct kv_roster *r, uint32_t group, struct msg *m)
{
	uint32_t active = count_active(r);

	if (active < r->replicas)
		msg_add(m, "add %u node%s", r->replicas - active, r->replicas - active == 1 ? "" : "s");
	else if (r->groups[group].pinned && r->groups[group].target.count < r->replicas)
		msg_add(m, "unpin the members with `paxfs balance --on`");
	else
		msg_add(m, "see `paxfs balance --wait`");
}

bool census_lacks_members(const struct census *c, struct msg *m)
{
	const struct kv_roster *r = &c->roster;
	uint32_t ids[GROUPS_MAX], count = 0, least = r->replicas;
	char ranges[128];

	for (uint32_t i = 0; i < r->group_count; i++)
		if (r->groups[i].members.count < least)
			least = r->groups[i].members.count;
	for (uint32_t i = 0; least < r->replicas && i < r->group_count; i++)
		if (r->groups[i].members.count == least)
			ids[count++] = i;
	if (count == 0 || r->level == 1 || !kv_roster_was_replicated(r))
		return false;
	reach_ranges(ids, count, ranges, sizeof(ranges));
	msg_add(m, "%s%u of %u copies: ", m->text[0] ? "; " : "", least, r->replicas);
	advise_growth(r, ids[0], m);
	msg_add(m, " (group%s %s)", count == 1 ? "" : "s", ranges);
	return true;
}

bool census_has_one_copy(const struct census *c, struct msg *m)
{
	const struct kv_roster *r = &c->roster;
	uint32_t group = 0;

	while (group < r->group_count && r->groups[group].members.count != 1)
		group++;
	if (group == r->group_count)
		return false;
	msg_add(m, "the store keeps only one copy, so a lost disk loses data: ");
	if (r->replicas == 1)
		msg_add(m, "%srun `paxfs balance --replicas 3`",
			count_active(r) < 3 ? "grow to 3 nodes, and " : "");
	else
		advise_growth(r, group, m);
	return true;
}

/* ---- moves ---- */

static void tell_copied(const struct census *c, uint32_t group, struct msg *m)
{
	const struct kv_roster_group *g = &c->roster.groups[group];
	uint64_t bytes = census_group_bytes(c, group), least = bytes;
	char done[16], all[16];

	for (uint32_t i = 0; i < g->target.count; i++) {
		uint32_t id = g->target.ids[i];
		const struct kv_report *r = c->survey.of[id];

		if (kv_members_have(&g->members, id) || kv_survey_replica(&c->survey, id, group))
			continue;
		if (!r || kv_report_group(r, group)->holds == KV_HOLDS_NO_ROOM) {
			msg_add(m, ": node %u %s", id, r ? "lacks free space" : "does not answer");
			return;
		}
		if (kv_report_group(r, group)->copied < least)
			least = kv_report_group(r, group)->copied;
	}
	status_size(done, least);
	status_size(all, bytes);
	if (bytes > 0)
		msg_add(m, ": %s of %s", done, all);
}

void census_tell_move(const struct census *c, uint32_t group, struct msg *m)
{
	const struct kv_roster_group *g = &c->roster.groups[group];
	char to[MEMBERS_TEXT_SIZE];

	if (g->move == KV_MOVE_SETTLING) {
		msg_add(m, "flushes after its move");
	} else if (g->move != KV_MOVE_STEADY) {
		msg_add(m, "%s to %s", g->move == KV_MOVE_COPYING ? "moves" : "gives up its move",
			members_text(&g->target, to));
		tell_copied(c, group, m);
	}
}

static void tell_first_move(const struct census *c, uint32_t node, struct msg *m)
{
	for (uint32_t i = 0; i < c->roster.group_count; i++) {
		const struct kv_roster_group *g = &c->roster.groups[i];

		if (g->target.count > 0 && (!node || kv_roster_places(g, node))) {
			msg_add(m, "; group %u ", i);
			census_tell_move(c, i, m);
			return;
		}
	}
}

static void count_step(void *ctx, const struct kv_step *step, const struct kv_members *before,
		       uint32_t leader_before)
{
	(void)before;
	(void)leader_before;
	((uint32_t *)ctx)[step->kind]++;
}

bool census_at_rest(const struct census *c, bool all, struct msg *m)
{
	uint32_t planned[KV_STEP_KINDS] = {0}, steps;
	struct kv_step next;

	if (c->roster.balance)
		kv_plan_all(&c->roster, &c->survey, count_step, planned);
	else if (kv_plan_next(&c->roster, &c->survey, &next))
		planned[next.kind]++;
	steps = all ? c->roster.move_count : planned[KV_STEP_MEMBERS];
	for (enum kv_step_kind kind = 0; all && kind < KV_STEP_KINDS; kind++)
		steps += planned[kind];
	for (uint32_t i = 0; i < c->roster.group_count; i++)
		steps += c->roster.groups[i].move != KV_MOVE_STEADY ||
			 !kv_survey_leader(&c->survey, &c->roster, i);
	if (steps == 0)
		return true;
	msg_add(m, "%u step%s to go", steps, steps == 1 ? "" : "s");
	tell_first_move(c, 0, m);
	if (all && c->roster.move_count > 0) {
		msg_add(m, "; shard %04x ", c->roster.moves[0].from);
		census_tell_shard_move(c, &c->roster.moves[0], m);
	}
	return false;
}

/* ---- nodes ---- */

const char *census_state_name(enum kv_node_state state)
{
	static const char *const names[] = {[KV_NODE_ACTIVE] = "active",
					    [KV_NODE_DRAINING] = "draining",
					    [KV_NODE_DEAD] = "dead",
					    [KV_NODE_REPLACED] = "replaced",
					    [KV_NODE_GONE] = "gone"};

	return names[state];
}

static void tell_leaving(const struct census *c, uint32_t id, const struct census_share *s,
			 struct msg *m)
{
	uint32_t left = s->replicas + s->arriving + s->settling;
	struct msg obstacle;
	char size[16];

	if (left == 0) {
		msg_add(m, "holds nothing any more: %s`paxfs nodes forget %u`",
			c->survey.of[id] ? "switch it off, then " : "", id);
		return;
	}
	status_size(size, s->bytes);
	msg_add(m, "%u replica%s (%s) to go", left, left == 1 ? "" : "s", size);
	if (kv_plan_check_leaving(&c->roster, &c->survey, id, &obstacle) != 0)
		msg_add(m, "; %s", obstacle.text);
	else
		tell_first_move(c, id, m);
}

bool census_tell_trouble(const struct census *c, uint32_t id, struct msg *m)
{
	static const char *const repairs[] = {
		[KV_REPAIR_NONE] = "",
		[KV_REPAIR_RUNS] = ", and is repairing it",
		[KV_REPAIR_NO_ROOM] = ", and lacks free space to repair it",
		[KV_REPAIR_WAITS] = ", and waits for a sound one",
		[KV_REPAIR_SERVES] = ", and serves what it can read until it finds a sound one"};
	const struct kv_report *r = c->survey.of[id];

	if (!r || r->fenced) {
		msg_add(m, "%s", r ? "has lost data, and votes no more" : c->nodes[id].why);
		return true;
	}
	if (census_is_cut_off(c, id)) {
		msg_add(m, "has missed the upgrade: restart it with a newer paxfs");
		return true;
	}
	for (uint32_t i = 0; i < r->group_count; i++) {
		enum kv_holding holds = r->groups[i].repair ? KV_HOLDS_DAMAGED : r->groups[i].holds;

		if (holds == KV_HOLDS_DAMAGED || holds == KV_HOLDS_NO_ROOM) {
			msg_add(m, "has %s group %u%s",
				holds == KV_HOLDS_DAMAGED ? "a damaged copy of" : "no space for", i,
				repairs[r->groups[i].repair]);
			return true;
		}
	}
	return false;
}

static void tell_idle(const struct census *c, uint32_t id, struct msg *m)
{
	uint32_t active = count_active(&c->roster), fitting = 0;

	for (uint32_t i = 0; i < c->roster.group_count; i++)
		fitting += kv_plan_check_room(&c->roster, &c->survey, i, id, NULL) == 0;
	if (fitting == 0)
		msg_add(m, "its disk lacks free space for any group");
	else if (active < c->roster.replicas)
		msg_add(m, "%u copies need %u nodes: add a node", c->roster.replicas,
			c->roster.replicas);
	else
		msg_add(m, "has no share yet: see `paxfs balance`");
}

static bool tell_space(const struct census *c, uint32_t id, struct msg *m)
{
	if (census_tell_down(c, id, m))
		msg_add(m, ": its disk is full");
	else if (census_is_full(c, id))
		msg_add(m, "its disk is full: writes to its groups fail");
	else
		return false;
	return true;
}

void census_tell_node(const struct census *c, const struct kv_roster_node *n, struct msg *m)
{
	struct census_share s = census_share(c, n->id);
	bool troubled = census_tell_trouble(c, n->id, m) || tell_space(c, n->id, m);

	if (n->state != KV_NODE_ACTIVE) {
		msg_add(m, "%s", troubled ? "; " : "");
		tell_leaving(c, n->id, &s, m);
	} else if (!troubled && s.arriving > 0) {
		msg_add(m, "receives %u group%s", s.arriving, s.arriving == 1 ? "" : "s");
	} else if (!troubled && s.replicas == 0 && c->roster.level > 1) {
		tell_idle(c, n->id, m);
	}
	census_tell_backlog(census_backlog(c, n->id), m);
}
