/* The roster that meta's log has chosen last: how it may change, which nodes the cluster can do
 * without, and whether all has come to rest. */
#include <inttypes.h>

#include "base/crc32c.h"
#include "kv/node/node_internal.h"
#include "kv/replica/apply_epoch.h"
#include "kv/roster/plan/plan.h"
#include "kv/roster/steward_internal.h"
#include "tests/sim/faults/sim_rescue.h"
#include "tests/sim/faults/sim_rot.h"
#include "tests/sim/faults/sim_traps.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/sim_places.h"
#include "tests/sim/workloads/sim_door.h"
#include "tests/sim/workloads/sim_shards.h"
#include "tests/sim/world/sim_disk.h"

#define QUIET_NS    (2 * NS_PER_S)
#define GROWN_UP_NS (12 * NS_PER_S) /* the balancer passes over younger processes */

static struct kv_roster latest, former;
static uint64_t changed_ns;

const struct kv_roster *sim_roster(void)
{
	if (!latest.groups)
		kv_roster_of_birth(&latest, &sim_cluster.layout);
	return &latest;
}

const struct kv_roster *sim_roster_newest(void)
{
	static struct kv_roster rescued;

	for (uint32_t i = 1; sim_rescue_forked && i <= sim_cluster.machines; i++) {
		const struct kv_node *kv = sim_cluster.nodes[i].kv;

		if (kv && KV_CLUSTER_NUMBER(kv->roster.version) > 0 &&
		    kv->roster.version > rescued.version) {
			kv_roster_release(&rescued);
			kv_roster_copy(&rescued, &kv->roster);
		}
	}
	return rescued.version ? &rescued : sim_roster();
}

/* ---- from one version to the next ---- */

/* Rule 16. */
static void check_node(const struct kv_roster_node *was)
{
	const struct kv_roster_node *is = kv_roster_node(&latest, was->id);

	if (!is || (was->birth && is->birth != was->birth) ||
	    (was->state == KV_NODE_GONE && is->state != KV_NODE_GONE))
		sim_violation("the roster frees the id %u, or gives it out again", was->id);
	if (is->state == KV_NODE_DEAD && was->state != KV_NODE_DEAD)
		sim_fault_note(SIM_FAULT_DEAD);
}

/* Rule 12. */
static void check_group(uint32_t group)
{
	const struct kv_roster_group *was = &former.groups[group], *is = &latest.groups[group];
	const struct sim_epoch *e = sim_epoch_find(group, is->epoch);

	if (!e || is->epoch < was->epoch || !kv_members_same(&e->members, &is->members))
		sim_violation("group %u: the roster is wrong about epoch %" PRIu64, group, is->epoch);
	if (is->epoch == was->epoch && was->target.count && !kv_members_same(&was->target, &is->target))
		sim_violation("group %u: its target changes within an epoch", group);
}

static void take_steps(void)
{
	static const enum sim_step steps[] = {[KV_MOVE_STEADY] = SIM_STEP_STEADY,
					      [KV_MOVE_COPYING] = SIM_STEP_COPYING,
					      [KV_MOVE_UNDOING] = SIM_STEP_UNDOING,
					      [KV_MOVE_SETTLING] = SIM_STEP_SETTLING};

	if (latest.level > former.level) {
		bool without = false;

		for (uint32_t i = 1; i <= sim_cluster.machines; i++)
			without |= sim_node_identity(&sim_cluster.nodes[i]).level == 1;
		sim_tally.feats[SIM_FEAT_WITHOUT] += without;
		sim_fault_note(SIM_FAULT_UPGRADE);
		sim_step(SIM_STEP_IN_FORCE, 0, 0);
	}
	if (latest.node_count > former.node_count) {
		sim_fault_note(SIM_FAULT_JOIN);
		sim_step(SIM_STEP_ID, 0, 0);
	}
	for (uint32_t group = 0; group < former.group_count; group++) {
		const struct kv_roster_group *g = &latest.groups[group];
		bool full = false;

		if (g->move == former.groups[group].move)
			continue;
		for (uint32_t i = 0; g->move == KV_MOVE_UNDOING && i < g->target.count; i++) {
			const struct sim_node *n = sim_node_of(g->target.ids[i]);

			full |= n && n->kv && group < n->kv->group_count &&
				n->kv->list[group]->membership.no_room;
		}
		sim_tally.feats[SIM_FEAT_NO_ROOM] += full;
		sim_step(steps[g->move], group, 0);
	}
}

struct stored {
	uint64_t slot;
	uint32_t crc;
	paxos_ballot ballot;
};

static struct buf all_stored; /* in the order of time */

static struct stored stored_of(const struct paxos_entry *e)
{
	return (struct stored){e->slot, crc32c(0, e->data, e->len), e->ballot};
}

/* Returns the first ballot under which the roster of @x was stored; only @ballot, unless that is 0.
 */
static paxos_ballot find_stored(struct stored x, paxos_ballot ballot)
{
	struct stored seen;

	for (size_t at = 0; at < all_stored.len; at += sizeof(seen)) {
		memcpy(&seen, all_stored.data + at, sizeof(seen));
		if (seen.slot == x.slot && seen.crc == x.crc && (!ballot || seen.ballot == ballot))
			return seen.ballot;
	}
	return 0;
}

void sim_roster_on_stored(const struct paxos_entry *e)
{
	struct stored x = stored_of(e);

	buf_add(&all_stored, &x, sizeof(x));
	buf_must(&all_stored);
}

/* A new leader may adopt a proposal that another reign has overtaken, or those of two reigns at
 * once. Replicas ignore the second. But no leader may propose a version that it has proposed or
 * adopted. */
void sim_roster_on_chosen(const struct paxos_entry *e)
{
	static struct stored last;
	struct slice bytes = slice_of(e->data, e->len);

	sim_roster_on_stored(e);
	if (kv_roster_version_of(bytes) <= sim_roster()->version) {
		sim_trace("roster %" PRIu64 " is overtaken", kv_roster_version_of(bytes));
		if (find_stored(last, find_stored(stored_of(e), 0)))
			sim_violation("meta logs roster %" PRIu64 " twice", kv_roster_version_of(bytes));
		return;
	}
	last = stored_of(e);
	if (sim_epoch_latest(0)->number == 1)
		sim_violation("meta logs a roster before the level");
	kv_roster_release(&former);
	former = latest;
	if (kv_roster_decode(bytes, &latest) != 0)
		sim_violation("meta logs a malformed roster");
	sim_trace("roster %" PRIu64 " is chosen", latest.version);
	CHECK(latest.group_count >= former.group_count && latest.group_count <= SIM_GROUPS_MAX);
	changed_ns = sim_now();
	for (uint32_t i = 0; i < former.node_count; i++)
		check_node(&former.nodes[i]);
	for (uint32_t group = 0; group < former.group_count; group++)
		check_group(group);
	sim_places_on_roster(&former, &latest);
	take_steps();
}

/* ---- the atlas ---- */

static bool is_missing(const struct sim_node *n)
{
	return !n || n->damaged || n->away;
}

/* Does @test hold for a set of which some group needs a majority, now or when its move ends? */
static struct { /* a birth may still be chosen until another roster is */
	struct kv_members founders;
	uint64_t version;
} proposed[GROUPS_MAX];

SIM_WRAP(void, kv_roster_add_group, (struct kv_roster * r, const struct kv_members *founders))
{
	proposed[r->group_count].founders = *founders;
	proposed[r->group_count].version = latest.version;
	__real_kv_roster_add_group(r, founders);
}

static bool any_set(bool (*test)(const struct kv_members *m, uint32_t node), uint32_t node)
{
	for (uint32_t i = sim_roster()->group_count; i < GROUPS_MAX && proposed[i].founders.count; i++)
		if (proposed[i].version == latest.version && test(&proposed[i].founders, node))
			return true;
	for (uint32_t group = 0; group < sim_roster()->group_count; group++) {
		const struct kv_roster_group *g = &latest.groups[group];
		const struct sim_epoch *e = sim_epoch_latest(group);

		if (test(&g->members, node) || test(&g->target, node) ||
		    (g->move == KV_MOVE_SETTLING && test(&e->before->members, node)))
			return true;
	}
	return false;
}

static bool is_frail(const struct kv_members *m, uint32_t node)
{
	for (uint32_t i = 0; i < m->count; i++)
		if (m->ids[i] != node && is_missing(sim_node_of(m->ids[i])))
			return true;
	return m->count == 1;
}

/* Any three nodes may be the next members, and a damaged node may look sound to the steward. */
bool sim_roster_may_damage(const struct sim_node *n)
{
	for (uint32_t i = 1; i <= sim_cluster.machines; i++)
		if (&sim_cluster.nodes[i] != n && is_missing(&sim_cluster.nodes[i]))
			return false;
	return sim_cluster.cfg.members_min > 1 && !sim_rot_needs(n) &&
	       !any_set(is_frail, sim_node_identity(n).id);
}

bool sim_roster_may_miss(const struct sim_node *n)
{
	if (!n->damaged && sim_cluster.cfg.members_min == 1 && sim_shards_enabled())
		return false; /* it may be chosen as the only founder of a group */
	if (!n->damaged && sim_door_bars_a_node())
		return false; /* only a majority without that node can grant its token */
	return n->damaged || !any_set(kv_members_have, sim_node_identity(n).id) ||
	       sim_roster_may_damage(n);
}

/* ---- rest; these return non-zero, and say in @m what is still to happen ---- */

static int upgrade_unrest(struct msg *m)
{
	for (uint32_t id = 1; id <= sim_cluster.cfg.nodes; id++)
		if (!is_missing(sim_node_of(id)) && sim_node_identity(sim_node_of(id)).level > 1)
			return msg_set(m, ERR_BUSY, "the upgrade is half done");
	return 0;
}

static int group_unrest(uint32_t group, struct msg *m)
{
	const struct kv_roster_group *g = &latest.groups[group];
	uint32_t leaving = 0, idle = 0;

	if (g->move != KV_MOVE_STEADY || g->epoch != sim_epoch_latest(group)->number)
		return msg_set(m, ERR_BUSY, "group %u is in state %u of a move", group, g->move);
	if (kv_roster_move_of(&latest, group))
		return msg_set(m, ERR_BUSY, "a shard of group %u is moving", group);
	if (!sim_cluster_leader(group))
		return msg_set(m, ERR_BUSY, "group %u has no leader", group);
	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		const struct sim_node *n = &sim_cluster.nodes[i];

		if (sim_node_belongs(n) && !is_missing(n) &&
		    sim_node_identity(n).level != sim_epoch_latest(group)->level)
			return msg_set(m, ERR_BUSY, "group %u and machine %u differ in level", group, i);
	}
	for (const struct kv_roster_node *n = latest.nodes; n < latest.nodes + latest.node_count; n++) {
		bool member = kv_members_have(&g->members, n->id);
		bool lost = !sim_node_of(n->id) && sim_cluster.cfg.dead_after_ns;

		if (member && (n->state != KV_NODE_ACTIVE || lost))
			leaving = n->id;
		if (!member && n->state == KV_NODE_ACTIVE && !is_missing(sim_node_of(n->id)))
			idle = n->id;
	}
	if (leaving && idle)
		return msg_set(m, ERR_BUSY, "group %u keeps node %u, though node %u is free", group,
			       leaving, idle);
	return 0;
}

static int node_unrest(const struct sim_node *n, struct msg *m)
{
	const struct kv_roster_node *listed = kv_roster_node(&latest, sim_node_identity(n).id);
	const struct sim_disk *d = n->machine.disk;

	if (!listed || !sim_node_well(n) || n->kv->membership.roster_saved != latest.version)
		return msg_set(m, ERR_BUSY, "machine %u is not well, or lacks the roster", n->id);
	if (listed->state == KV_NODE_DEAD || strcmp(listed->address, n->kv->address) != 0)
		return msg_set(m, ERR_BUSY, "the roster is wrong about node %u", listed->id);
	if (sim_clock_mono(&n->machine.clock) - n->kv->started_ns < GROWN_UP_NS)
		return msg_set(m, ERR_BUSY, "node %u has only just started", listed->id);
	for (uint32_t group = 0; group < latest.group_count; group++) {
		bool member = kv_members_have(&latest.groups[group].members, listed->id);
		bool stored = sim_disk_engine_slot(d, group) > 0 &&
			      !sim_disk_engine_has(d, group, STORE_KEY_RETIRED);

		if (member ? !n->kv->groups[group]
			   : stored || n->kv->groups[group] ||
				     n->kv->list[group]->membership.has_rubbish)
			return msg_set(m, ERR_BUSY, "node %u %s group %u", listed->id,
				       member ? "lacks" : "still holds", group);
	}
	return 0;
}

static int steward_unrest(struct msg *m)
{
	const struct kv_steward *s =
		sim_cluster.nodes[sim_cluster_leader(0)].kv->membership.steward;
	static struct kv_survey survey;
	struct kv_step step;

	if (!s || !steward__has_overview(s) || s->handing_until_ns || sim_now() - changed_ns < QUIET_NS)
		return msg_set(m, ERR_BUSY, "the steward is at work");
	memcpy(survey.of, s->survey.of, sizeof(survey.of)); /* and no group rests */
	if (kv_plan_next(&latest, &survey, &step))
		return msg_set(m, ERR_BUSY, "group %u is to change: %s", step.group, step.why);
	return 0;
}

const char *sim_roster_unrest(void)
{
	static struct msg m;

	if (sim_roster()->level == 1)
		return upgrade_unrest(&m) ? m.text : NULL;
	for (uint32_t group = 0; group < latest.group_count; group++)
		if (group_unrest(group, &m))
			return m.text;
	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		const struct sim_node *n = &sim_cluster.nodes[i];

		if (sim_node_belongs(n) && !n->damaged && node_unrest(n, &m))
			return m.text;
	}
	return steward_unrest(&m) ? m.text : NULL;
}
