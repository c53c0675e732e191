#include "tests/sim/sim_space.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/u64.h"
#include "kv/node/node_internal.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/world/sim_disk.h"

#define MIB	       (1ull << 20)
#define HUGE_BYTES     (1ull << 40)
#define FIXED_SEGMENTS 16u /* for the engine's reserve, the log's least budget, and the margin */
#define LOG_SEGMENTS   5ull /* of those; a start on a full disk may add one for good */
#define CELL_SEGMENTS  5ull /* for retained cells, and so that block files can grow */
#define DATA_MIN       (3 * MIB)
#define DATA_MAX       (9 * MIB)
#define PINNED_BYTES   (4 * MIB) /* are added to disks that snapshots may have filled */
#define LAGS_NS	       (12 * NS_PER_S)
#define LOOK_NS	       (50 * NS_PER_MS)
#define FETCH_SEGMENTS 2u /* of the margin, that a member may use to catch up */
#define STUCK_NS       (3 * NS_PER_S)
#define AID_NS	       NS_PER_S
#define AIDED_PERCENT  10u /* of a batch's seeds with small disks may need larger ones, */
#define AIDED_LUCK     3u  /* and so many more */

static uint64_t added; /* to each small disk, also to later ones */
static bool may_aid, has_aided, pinned;
static uint64_t healed_ns;

/* The slot that a group had reached when a machine's disk reached its previous goal. */
static struct goal {
	uint64_t slot, set_ns;
} goals[SIM_NODES_MAX + 1][SIM_GROUPS_MAX];
static uint64_t lagged_ns[SIM_NODES_MAX + 1]; /* the last look at which it had missed a goal */

void sim_space_equip(struct sim_disk *blank)
{
	const struct sim_cluster_config *c = &sim_cluster.cfg;
	uint64_t size = c->disks == SIM_DISKS_HUGE ? HUGE_BYTES : 0;

	if (c->disks == SIM_DISKS_SMALL)
		size = (uint64_t)FIXED_SEGMENTS * c->segment_bytes + added +
		       sim_between(DATA_MIN, DATA_MAX) +
		       (c->cells ? CELL_SEGMENTS * c->segment_bytes : 0);
	sim_disk_set_size(blank, size, c->segment_bytes);
}

static void enlarge(uint64_t bytes)
{
	sim_trace("all disks grow");
	added += bytes;
	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		struct sim_disk *d = sim_cluster.nodes[i].machine.disk;

		sim_disk_set_size(d, sim_disk_size(d) + bytes, sim_cluster.cfg.segment_bytes);
	}
}

/* ---- what the disks say; a wrong account of a node must not excuse itself ---- */

/* The disk of the member that has applied most; NULL: all are lost. */
static const struct sim_disk *foremost(const struct kv_members *m, uint32_t group)
{
	const struct sim_disk *best = NULL;

	for (uint32_t i = 0; i < m->count; i++) {
		const struct sim_node *n = sim_node_of(m->ids[i]);

		if (n && (!best || sim_disk_applied_slot(n->machine.disk, group) >
					   sim_disk_applied_slot(best, group)))
			best = n->machine.disk;
	}
	return best;
}

static void note_lags(const struct kv_roster_group *g, uint32_t group)
{
	const struct sim_disk *best = foremost(&g->members, group);

	for (uint32_t i = 1; best && i <= sim_cluster.machines; i++) {
		const struct sim_node *n = &sim_cluster.nodes[i];
		struct goal *goal = &goals[i][group];

		if (!kv_roster_places(g, sim_node_identity(n).id))
			*goal = (struct goal){0, sim_now()};
		else if (sim_disk_applied_slot(n->machine.disk, group) >= goal->slot)
			*goal = (struct goal){sim_disk_applied_slot(best, group), sim_now()};
		else
			lagged_ns[i] = sim_now();
		/* A rescue may go back. */
		goal->slot = u64_min(goal->slot, sim_disk_applied_slot(best, group));
	}
}

/* Would @bytes fit, with @segments of the margin, if the node freed all of its garbage? */
static bool fits(const struct sim_node *n, uint64_t bytes, uint32_t segments)
{
	const struct sim_cluster_config *c = &sim_cluster.cfg;

	bytes += (uint64_t)(FIXED_SEGMENTS - segments) * c->segment_bytes;
	if (sim_disk_log_bytes(n->machine.disk) > LOG_SEGMENTS * c->segment_bytes)
		bytes += c->segment_bytes;
	bytes += c->cells ? c->segment_bytes / 4 * 5 : 0; /* the log retains cells */
	for (uint32_t group = 0; group < SIM_GROUPS_MAX; group++)
		bytes += sim_disk_group_bytes(n->machine.disk, group);
	return bytes <= sim_disk_size(n->machine.disk);
}

static bool has_lost_member(const struct kv_members *m)
{
	for (uint32_t i = 0; i < m->count; i++)
		if (!sim_node_of(m->ids[i]))
			return true;
	return false;
}

static bool needs_member(const struct kv_roster *r, const struct kv_members *m)
{
	bool needed = m->count < r->replicas || has_lost_member(m);

	for (uint32_t i = 0; i < m->count; i++) {
		const struct kv_roster_node *listed = kv_roster_node(r, m->ids[i]);

		needed |= listed && listed->state != KV_NODE_ACTIVE;
	}
	return needed;
}

static bool is_any_away(void)
{
	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		const struct sim_node *n = &sim_cluster.nodes[i];

		if (n->away || (n->damaged && !sim_node_well(n)))
			return true;
	}
	return false;
}

static bool needs_copy(const struct sim_node *n, uint32_t group)
{
	return sim_now() > goals[n->id][group].set_ns + STUCK_NS || (n->damaged && !sim_node_well(n));
}

/* Do so many members lack the space to catch up that the others are no majority? */
static bool most_are_stuck(const struct kv_members *m, uint32_t group, uint64_t bytes)
{
	uint32_t stuck = 0;

	for (uint32_t i = 0; i < m->count; i++) {
		const struct sim_node *n = sim_node_of(m->ids[i]);

		stuck += n && needs_copy(n, group) && !fits(n, bytes, FETCH_SEGMENTS);
	}
	return 2 * stuck >= m->count;
}

/* Why only a larger disk lets @n take part in the group; or NULL. The filler's deletes do not help
 * if snapshots keep the data, or if the group lacks a majority without @n. */
static const char *why_stuck(const struct sim_node *n, const struct kv_roster *r, uint32_t group)
{
	const struct kv_members *m = &r->groups[group].members;
	const struct sim_disk *best = foremost(m, group);
	bool is_member = kv_members_have(m, sim_node_identity(n).id);
	uint64_t bytes = best ? sim_disk_group_bytes(best, group) : 0;

	if (!best)
		return NULL;
	if (is_member && needs_copy(n, group) && !fits(n, bytes, FETCH_SEGMENTS) &&
	    (pinned || is_any_away() || has_lost_member(m) || most_are_stuck(m, group, bytes)))
		return "a second copy";
	if (!pinned || sim_now() <= healed_ns + LAGS_NS)
		return NULL;
	if (is_member) /* a swollen shard may be moving to a group on the same disk */
		return fits(n, sim_cluster.cfg.segment_bytes, 0) ? NULL : "writes";
	if (needs_member(r, m) && !fits(n, bytes * 3 / 2, 0))
		return "a new copy"; /* the manual asks for 1.5 times its size */
	return NULL;
}

static void aid(void *ctx)
{
	const struct kv_roster *r = sim_roster_newest();

	for (uint32_t i = 1; may_aid && i <= sim_cluster.machines; i++) {
		const struct sim_node *n = &sim_cluster.nodes[i];

		for (uint32_t group = 0; sim_node_up(n) && group < r->group_count; group++) {
			const char *why = why_stuck(n, r, group);

			if (!why)
				continue;
			sim_trace("machine %u lacks the space for %s of group %u", i, why, group);
			sim_fault_note(SIM_FAULT_DISKS_ENLARGED);
			enlarge(DATA_MAX + PINNED_BYTES);
			has_aided = true;
			return;
		}
	}
	if (may_aid)
		sim_at(sim_now() + AID_NS, aid, ctx);
}

unsigned sim_space_complain(const uint64_t faults[SIM_FAULT_COUNT])
{
	uint64_t small = faults[SIM_FAULT_SMALL_DISKS], enlarged = faults[SIM_FAULT_DISKS_ENLARGED];

	if (enlarged <= small * AIDED_PERCENT / 100 + AIDED_LUCK)
		return 0;
	printf("FAILED: %" PRIu64 " of %" PRIu64 " seeds with small disks needed larger ones\n",
	       enlarged, small);
	return 1;
}

void sim_space_heal(bool has_snapshots)
{
	may_aid = sim_cluster.cfg.disks == SIM_DISKS_SMALL;
	pinned = has_snapshots;
	healed_ns = sim_now();
	if (!may_aid)
		return;
	sim_fault_note(SIM_FAULT_SMALL_DISKS);
	if (pinned)
		enlarge(PINNED_BYTES);
	sim_at(sim_now() + STUCK_NS, aid, NULL);
}

void sim_space_renew_aid(void)
{
	if (has_aided)
		sim_at(sim_now() + STUCK_NS, aid, NULL);
	has_aided = false;
}

void sim_space_end_aid(void)
{
	may_aid = false;
}

/* ---- from outside ---- */

static void room_again(void *ctx)
{
	sim_disk_faults(ctx)->capacity = 0;
}

void sim_space_fill(const struct sim_node *n, uint64_t room, uint64_t ns)
{
	struct sim_disk *d = n->machine.disk;
	bool sized = sim_disk_size(d) > 0;

	if (sized && !sim_disk_has_log(d)) /* a new node needs space for its reserve */
		return;
	sim_fault_note(SIM_FAULT_DISK_FULL);
	sim_disk_fill(d, room, sized && sim_chance(400000));
	sim_at(sim_now() + ns, room_again, d);
}

/* ---- the judge ---- */

static uint64_t until_ns[SIM_NODES_MAX + 1]; /* so long, catching up explains an exhausted disk */

void sim_space_note_fetches(const struct sim_node *n)
{
	static uint64_t fetched[SIM_NODES_MAX + 1];
	uint64_t bytes = n->kv ? n->kv->counts.snapshot_bytes_in : 0;

	if (bytes > 0 && bytes != fetched[n->id])
		until_ns[n->id] = sim_now() + LAGS_NS;
	fetched[n->id] = bytes;
}

/* A member that lacks the space to catch up counts as down, and its account says so for a while.
 * Its word counts only if its disk has fallen behind. */
static bool has_lagged(const struct sim_node *n)
{
	uint64_t now = sim_clock_mono(&n->machine.clock);
	bool was_behind = lagged_ns[n->id] && sim_now() < lagged_ns[n->id] + LAGS_NS;

	sim_space_note_fetches(n);
	for (uint32_t i = 0; was_behind && i < n->kv->group_count; i++) {
		const struct node_group *g = n->kv->list[i];
		uint64_t starved_ns = kv_replica_load(g->replica).starved_ns;

		if ((starved_ns && now - starved_ns < NS_PER_S) ||
		    (g->space.lacks_ns && now - g->space.lacks_ns < NS_PER_S))
			until_ns[n->id] = sim_now() + LAGS_NS;
	}
	/* A frozen node keeps its last account. */
	return sim_now() - u64_min(now - n->kv->space.own.heard_ns, sim_now()) < until_ns[n->id];
}

static void judge(const struct sim_node *n)
{
	const struct sim_disk *d = n->machine.disk;

	if (n->damaged || sim_disk_was_filled(d))
		return;
	if (sim_disk_reserve_spent(d) > 0)
		sim_violation(
			"the store has overfilled the disk of machine %u: it spends its reserve",
			n->id);
	if (n->kv && !has_lagged(n) && n->kv->space.own.account.exhausted)
		sim_violation("the store has overfilled the disk of machine %u: it is exhausted",
			      n->id);
}

uint64_t sim_space_garbage(const struct sim_node *n)
{
	struct cell_stats cells = n->kv ? kv__cells_stats(n->kv) : (struct cell_stats){0};

	return sim_disk_garbage(n->machine.disk) + (cells.free + cells.dropped) * CELL_SIZE;
}

static void note(const struct sim_node *n)
{
	static char last[SIM_NODES_MAX + 1][200];
	const struct space_ledger *s = &n->kv->space;
	const struct kv_account *a = &s->own.account;
	char text[sizeof(last[0])];
	struct wal_stats log;

	wal_stats_get(n->kv->wal, &log);
	snprintf(text, sizeof(text),
		 "KiB free %lld, balance %lld, surplus %lld, garbage %lld, "
		 "log %lld live, %lld of %lld%s%s",
		 (long long)s->free / 1024, (long long)s->balance / 1024,
		 (long long)s->surplus / 1024, (long long)a->garbage / 1024,
		 (long long)log.bytes_live / 1024, (long long)wal_size(n->kv->wal) / 1024,
		 (long long)s->budget / 1024, a->freeing ? ", freeing" : "",
		 a->exhausted ? ", exhausted" : "");
	if (strcmp(text, last[n->id]) != 0)
		sim_note("machine %u: %s", n->id, text);
	strcpy(last[n->id], text);
}

static void look(void *ctx)
{
	const struct sim_cluster_config *c = &sim_cluster.cfg;

	if (sim_cluster.ready && c->disks == SIM_DISKS_SMALL)
		for (uint32_t i = 0; i < sim_roster_newest()->group_count; i++)
			note_lags(&sim_roster_newest()->groups[i], i);
	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		if (sim_trace_on && c->disks == SIM_DISKS_SMALL && sim_cluster.nodes[i].kv)
			note(&sim_cluster.nodes[i]);
		judge(&sim_cluster.nodes[i]);
	}
	sim_at(sim_now() + LOOK_NS, look, ctx);
}

void sim_space_watch(void)
{
	if (sim_cluster.cfg.disks != SIM_DISKS_UNKNOWN)
		look(NULL);
}
