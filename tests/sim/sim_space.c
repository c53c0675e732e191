#include "tests/sim/sim_space.h"

#include <stdio.h>
#include <string.h>

#include "base/u64.h"
#include "kv/node/node_internal.h"
#include "tests/sim/world/sim_disk.h"

#define MIB	       (1ull << 20)
#define HUGE_BYTES     (1ull << 40)
#define FIXED_SEGMENTS 16u /* for the engine's reserve, the log's least budget, and the margin */
#define CELL_SEGMENTS  5ull /* for retained cells, and so that block files can grow */
#define DATA_MIN       (3 * MIB)
#define DATA_MAX       (9 * MIB)
#define PINNED_BYTES   (4 * MIB) /* are added to disks that snapshots may have filled */
#define LAGS_NS	       (12 * NS_PER_S)
#define LOOK_NS	       (50 * NS_PER_MS)

static uint64_t added; /* to each small disk, also to later ones */
static bool may_aid, pinned;
static uint64_t healed_ns;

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

static bool has_lost_member(const struct kv_members *m)
{
	for (uint32_t i = 0; i < m->count; i++)
		if (!sim_node_of(m->ids[i]))
			return true;
	return false;
}

/* Does the group need another member, while @n lacks the 1.5 times its size that the manual asks
 * for? */
static bool is_too_small(const struct kv_node *n, uint32_t group)
{
	uint32_t machine = sim_cluster_leader(group);
	const struct kv_node *leader = machine ? sim_cluster.nodes[machine].kv : NULL;
	const struct kv_account *a = &n->space.own.account;
	const struct kv_members *m;
	bool needed;

	if (!leader || !a->known || group >= leader->roster.group_count ||
	    leader->roster.groups[group].move != KV_MOVE_STEADY)
		return false;
	m = &leader->roster.groups[group].members;
	needed = m->count < leader->roster.replicas || has_lost_member(m);
	for (uint32_t i = 0; i < m->count; i++) {
		const struct kv_roster_node *listed = kv_roster_node(&leader->roster, m->ids[i]);

		needed |= listed && listed->state != KV_NODE_ACTIVE;
	}
	return needed && !kv_members_have(m, n->cfg.id) &&
	       kv_account_free(a) < kv__group_bytes(leader->list[group]) * 3 / 2;
}

static bool is_behind_beside_loss(const struct kv_node *n)
{
	for (uint32_t i = 0; i < n->roster.group_count; i++)
		if (kv_account_is_behind(&n->space.own.account, i) &&
		    has_lost_member(&n->roster.groups[i].members))
			return true;
	return false;
}

static bool needs_space(const struct sim_node *n)
{
	/* A shard that snapshots have swollen moves to a group on the same disk. */
	if (pinned && n->kv && sim_now() > healed_ns + LAGS_NS &&
	    n->kv->space.surplus < sim_cluster.cfg.segment_bytes)
		return true;
	for (uint32_t i = 0; n->kv && i < n->kv->group_count; i++)
		if (kv_account_is_behind(&n->kv->space.own.account, i) ||
		    (pinned && sim_now() > healed_ns + LAGS_NS && is_too_small(n->kv, i)))
			return true;
	return false;
}

/* A member that is behind counts as down. With a node that stays away, the group lacks a majority.
 * With snapshots, the filler's deletes do not help. */
static void aid(void)
{
	bool stuck = pinned, behind = false;

	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		const struct sim_node *n = &sim_cluster.nodes[i];

		stuck |= n->away || (n->damaged && !sim_node_well(n));
		stuck |= n->kv && is_behind_beside_loss(n->kv);
		behind |= needs_space(n);
	}
	if (!stuck || !behind)
		return;
	may_aid = false;
	enlarge(DATA_MAX + PINNED_BYTES);
}

void sim_space_heal(bool has_snapshots)
{
	may_aid = sim_cluster.cfg.disks == SIM_DISKS_SMALL;
	pinned = has_snapshots;
	healed_ns = sim_now();
	if (may_aid && pinned)
		enlarge(PINNED_BYTES);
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

/* A member that lacks the space to catch up counts as down, and its account says so for a while. */
static bool has_lagged(const struct sim_node *n)
{
	static uint64_t until_ns[SIM_NODES_MAX + 1], fetched[SIM_NODES_MAX + 1];
	uint64_t now = sim_clock_mono(&n->machine.clock);

	if (fetched[n->id] != n->kv->counts.snapshot_bytes_in &&
	    n->kv->counts.snapshot_bytes_in > 0)
		until_ns[n->id] = sim_now() + LAGS_NS;
	fetched[n->id] = n->kv->counts.snapshot_bytes_in;
	for (uint32_t i = 0; i < n->kv->group_count; i++) {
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

	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		if (sim_trace_on && c->disks == SIM_DISKS_SMALL && sim_cluster.nodes[i].kv)
			note(&sim_cluster.nodes[i]);
		if (!c->level_1_ppm && !c->level_2_ppm) /* leaders cannot spare older programs */
			judge(&sim_cluster.nodes[i]);
	}
	if (may_aid)
		aid();
	sim_at(sim_now() + LOOK_NS, look, ctx);
}

void sim_space_watch(void)
{
	if (sim_cluster.cfg.disks != SIM_DISKS_UNKNOWN)
		look(NULL);
}
