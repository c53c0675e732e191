#include "kv/node/status/node_vitals.h"

#include "base/u64.h"
#include "kv/node/block_disk.h"
#include "kv/node/node_file_check.h"
#include "kv/node/node_internal.h"

struct kv_vitals kv_node_vitals(struct kv_node *n)
{
	const uint64_t *reigns = n->counts.reigns;
	uint64_t now = env_mono_ns(n->env);
	struct kv_lessor_totals leases = {0};
	struct kv_lease_status unused = {0};
	struct kv_vitals v = {.conns = n->gate.admitted, .conns_max = kv__gate_capacity(n, false)};
	struct wal_stats wal;

	for (uint32_t i = 0; i < n->group_count; i++) {
		const struct node_group *g = n->list[i];

		kv_replica_lease_status(g->replica, now, &unused, &leases);
		if (kv_replica_serving(g->replica) && g->counts.tsm.oldest_prepared &&
		    now - g->counts.oldest_ns > v.doubt_ns) {
			v.doubt_ns = now - g->counts.oldest_ns;
			v.doubt_group = g->id;
		}
	}
	wal_stats_get(n->wal, &wal);
	v.files_damaged = kv__files_damaged(n);
	v.reserve_used = engine_reserve_missing(n->engine);
	v.lapsed_session = leases.lapsed_client;
	v.ahead_ns = kv__clock_ahead_ns(n);
	v.tallies = (struct kv_tallies){
		.syncs = metric_count(&wal.sync_times),
		.sync_ns = wal.sync_times.sum_ns,
		.takeovers = reigns[PAXOS_CAUSE_SILENT] + reigns[PAXOS_CAUSE_DISCONNECTED] +
			     reigns[PAXOS_CAUSE_STEPPED_DOWN],
		.lapses = leases.lapses,
		.evictions = leases.evictions,
		.no_room = n->counts.no_room,
		.damages = metric_damages(DAMAGE_LOG) + metric_damages(DAMAGE_ENGINE)};
	return v;
}

struct kv_snap_vitals kv_node_snap_vitals(struct kv_node *n)
{
	const struct kv_snap_keeper *k = &n->sessions.snapshots;
	uint64_t now = env_wall_ns(n->env), age_ns = now > k->newest_ns ? now - k->newest_ns : 0;

	if (n->group_count == 0 || !kv_replica_serving(n->list[0]->replica))
		return (struct kv_snap_vitals){0};
	return (struct kv_snap_vitals){.known = true,
				       .ready = k->ready,
				       .broken = k->broken,
				       .failing = k->failed_scheduled,
				       .bytes = k->bytes,
				       .backup_known = k->counted,
				       .has_backup = k->backup_ns != 0,
				       .backup_age_ns = now > k->backup_ns ? now - k->backup_ns : 0,
				       .age_ns = k->ready ? age_ns : 0};
}

uint32_t kv_node_clone(const struct kv_node *n, const char **address)
{
	const struct node_peer *p = kv__cloned_peer(n);

	*address = p ? p->clones.seen_at : "";
	return p ? p->id : 0;
}

struct kv_disks kv_node_disks(struct kv_node *n)
{
	const struct space_blocks *ledger = &n->space.blocks;
	struct block_disk_look blocks;
	struct engine_space data;

	if (!n->cells.disk)
		return (struct kv_disks){.data_total = n->space.total, .data_free = n->space.free};
	blocks = block_disk_look(n->cells.disk);
	engine_space(n->engine, &data);
	return (struct kv_disks){.data_total = data.total,
				 .data_free = data.free,
				 .blocks_total = blocks.total,
				 .blocks_free = blocks.free,
				 .blocks_stall_ns = blocks.stall_ns,
				 .data_short = ledger->data_short,
				 .data_limits = ledger->data_limits || !ledger->counts,
				 .blocks_stale = n->scrub.stale_ns != 0,
				 .blocks_unused = !kv__blocks_are_used(n)};
}

struct kv_stalls kv_node_stalls(struct kv_node *n)
{
	uint64_t now = env_mono_ns(n->env);
	struct wal_stats wal;

	wal_stats_get(n->wal, &wal);
	return (struct kv_stalls){
		wal.oldest_write_ns,
		u64_max(work_queue_stall_ns(n->apply.worker, now), kv__readers_stall_ns(n, now)),
		work_queue_stall_ns(n->back, now)};
}
