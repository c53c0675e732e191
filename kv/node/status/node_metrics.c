/* A node's metrics. Each job brings the figures of the apply thread along, so a scrape never waits. */
#include <stdio.h>

#include "base/bytes.h"
#include "kv/node/node_chain.h"
#include "kv/node/node_internal.h"
#include "kv/node/status/node_mirrors.h"
#include "kv/node/status/node_vitals.h"

#define ID_SIZE	     12u
#define SILENT_NS_MAX (2 * NS_PER_S) /* of a member that counts as up */

/* ---- counting ---- */

/* A state machine counts from 0 again after a snapshot. */
static uint64_t growth(uint64_t before, uint64_t now)
{
	return now >= before ? now - before : now;
}

void kv__count_job(struct node_group *g, const struct kv_job *job, uint64_t now_ns)
{
	const struct tsm_stats *tsm = &job->stats.tsm;
	struct group_counts *c = &g->counts;

	if (job->fatal)
		return;
	if (job->kind == KV_JOB_ENTRY) {
		c->entries++;
		metric_observe(&g->node->counts.apply_times, job->apply_ns);
	}
	if (kv_replica_serving(g->replica)) {
		c->conflicts += growth(c->tsm.conflicts, tsm->conflicts);
		c->deadlocks += growth(c->tsm.deadlocks, tsm->deadlocks);
		c->claims_granted += growth(c->tsm.claims_granted, tsm->claims_granted);
		c->claims_refused += growth(c->tsm.claims_refused, tsm->claims_refused);
		c->claims_wanted += growth(c->tsm.claims_wanted, tsm->claims_wanted);
	}
	if (tsm->oldest_prepared != c->tsm.oldest_prepared)
		c->oldest_ns = now_ns;
	c->tsm = *tsm;
}

void kv__count_reign(struct node_group *g, const struct paxos_status *s)
{
	if (!s->serving || s->ballot == g->counts.reign)
		return;
	g->counts.reign = s->ballot;
	g->node->counts.reigns[s->cause]++;
}

/* ---- groups ---- */

static uint64_t lag(uint64_t commit, uint64_t slot)
{
	return commit > slot ? commit - slot : 0;
}

static void put_leader(const struct node_group *g, const char *id, const struct paxos_status *s,
		       struct metrics *m)
{
	const struct group_counts *c = &g->counts;
	uint64_t doubt_ns = c->tsm.oldest_prepared ? env_mono_ns(g->node->env) - c->oldest_ns : 0;
	uint32_t up = 0;

	for (const struct paxos_member_status *q = s->members; q < s->members + s->member_count; q++) {
		char peer[ID_SIZE];

		up += q->silent_ns <= SILENT_NS_MAX;
		snprintf(peer, sizeof(peer), "%u", q->node);
		metrics_put(m, METRIC_group_member_lag_entries, id, peer, lag(s->commit, q->accepted));
	}
	metrics_put(m, METRIC_group_members_up, id, NULL, up);
	metrics_put(m, METRIC_group_claims, id, NULL, c->tsm.claims);
	metrics_put(m, METRIC_transactions_in_doubt, id, NULL, c->tsm.prepared);
	metrics_put_seconds(m, METRIC_transaction_doubt_seconds, id, metric_seconds(doubt_ns));
}

/* Every node names every group, so that a group shows even if all its members are gone. */
static void put_group(const struct node_group *g, struct metrics *m)
{
	struct kv_replica_load load = kv_replica_load(g->replica);
	bool serving = kv_replica_serving(g->replica);
	struct paxos_status s;
	char id[ID_SIZE];

	snprintf(id, sizeof(id), "%u", g->id);
	kv_replica_status(g->replica, env_mono_ns(g->node->env), &s);
	metrics_put(m, METRIC_group_members, id, NULL, g->node->roster.groups[g->id].members.count);
	if (!g->node->groups[g->id])
		return;
	metrics_put(m, METRIC_group_leader, id, NULL, serving);
	metrics_put(m, METRIC_group_leader_known, id, NULL,
		    s.member && s.leader && s.role != PAXOS_CANDIDATE &&
			    !kv_replica_refused(g->replica, NULL));
	metrics_put(m, METRIC_group_requests, id, "read", load.reads);
	metrics_put(m, METRIC_group_requests, id, "write", load.writes);
	metrics_put(m, METRIC_group_requests, id, "watch", load.watches);
	metrics_put(m, METRIC_group_log_entries, id, NULL, g->counts.entries);
	metrics_put(m, METRIC_group_apply_lag_entries, id, NULL, lag(s.commit, s.applied));
	metrics_put(m, METRIC_transaction_conflicts, id, NULL, g->counts.conflicts);
	metrics_put(m, METRIC_transaction_deadlocks, id, NULL, g->counts.deadlocks);
	metrics_put(m, METRIC_group_claims_granted, id, NULL, g->counts.claims_granted);
	metrics_put(m, METRIC_group_claims_refused, id, NULL, g->counts.claims_refused);
	metrics_put(m, METRIC_group_claims_wanted, id, NULL, g->counts.claims_wanted);
	if (serving)
		put_leader(g, id, &s, m);
}

/* ---- the node ---- */

static void put_queues(struct kv_node *n, struct metrics *m)
{
	uint64_t commands = 0, bytes = 0, reads = 0, slots = 0, locks = 0;

	for (uint32_t i = 0; i < n->group_count; i++) {
		const struct node_group *g = n->list[i];
		struct kv_replica_load load = kv_replica_load(g->replica);
		struct paxos_status s;

		kv_replica_status(g->replica, env_mono_ns(n->env), &s);
		commands += load.queued_commands;
		bytes += load.queued_bytes + s.window_bytes;
		reads += load.queued_reads;
		if (s.serving) {
			slots += s.window_slots;
			locks += g->counts.tsm.waiting + g->counts.tsm.reads_waiting;
		}
	}
	metrics_put(m, METRIC_queue_length, "propose", NULL, commands);
	metrics_put(m, METRIC_queue_length, "replicate", NULL, slots);
	metrics_put(m, METRIC_queue_length, "apply", NULL,
		    work_queue_pending(n->apply.worker) + n->apply.here.count +
			    n->apply.later.count);
	metrics_put(m, METRIC_queue_length, "read", NULL, reads);
	metrics_put(m, METRIC_queue_length, "lock", NULL, locks);
	metrics_put(m, METRIC_memory_bytes, "queues", NULL, bytes);
}

static void put_leases(struct kv_node *n, struct metrics *m)
{
	struct kv_lessor_totals totals = {0};
	struct kv_lease_status now = {0};

	for (uint32_t i = 0; i < n->group_count; i++)
		kv_replica_lease_status(n->list[i]->replica, env_mono_ns(n->env), &now, &totals);
	metrics_put(m, METRIC_leases, NULL, NULL, now.grants);
	metrics_put(m, METRIC_lease_grants, NULL, NULL, totals.granted);
	metrics_put(m, METRIC_lease_recalls, NULL, NULL, totals.recalls);
	metrics_put_histogram(m, METRIC_lease_wait_seconds, NULL, &totals.wait_times);
	metrics_put(m, METRIC_memory_bytes, "grants", NULL, now.bytes);
}

static void put_cells(const struct kv_node *n, struct metrics *m)
{
	struct cell_stats s = kv__cells_stats(n);

	metrics_put(m, METRIC_block_file_bytes, "used", NULL, s.owned * CELL_SIZE);
	metrics_put(m, METRIC_block_file_bytes, "log", NULL, s.logged * CELL_SIZE);
	metrics_put(m, METRIC_block_file_bytes, "pinned", NULL, (s.dropped + s.frozen) * CELL_SIZE);
	metrics_put(m, METRIC_block_file_bytes, "free", NULL, s.free * CELL_SIZE);
	metrics_put(m, METRIC_block_file_io_bytes, "written", NULL, s.written * CELL_SIZE);
	metrics_put(m, METRIC_block_file_io_bytes, "kept", NULL, s.claimed * CELL_SIZE);
	metrics_put(m, METRIC_block_file_io_bytes, "read", NULL, s.read * CELL_SIZE);
	metrics_put(m, METRIC_block_file_io_bytes, "released", NULL, s.punched * CELL_SIZE);
}

static void put_storage(struct kv_node *n, struct metrics *m)
{
	const struct kv_account *account = kv__space_look(n, KV_SPACE_OLD_NS);
	struct kv_disks disks = kv_node_disks(n);
	struct engine_stats engine;
	struct wal_stats wal;

	engine_stats_get(n->engine, &engine);
	wal_stats_get(n->wal, &wal);
	if (account->known) {
		metrics_put(m, METRIC_disk_size_bytes, NULL, NULL, n->space.total);
		metrics_put(m, METRIC_disk_free_bytes, NULL, NULL, n->space.free);
		metrics_put(m, METRIC_disk_writable_bytes, NULL, NULL,
			    account->exhausted ? 0 : kv_account_free(account));
		metrics_put(m, METRIC_disk_exhausted, NULL, NULL, account->exhausted);
		metrics_put(m, METRIC_data_disk_size_bytes, NULL, NULL, disks.data_total);
		metrics_put(m, METRIC_data_disk_free_bytes, NULL, NULL, disks.data_free);
		metrics_put(m, METRIC_data_disk_short, NULL, NULL, disks.data_short);
	}
	metrics_put_seconds(m, METRIC_blocks_disk_stall_seconds, NULL,
			    metric_seconds(disks.blocks_stall_ns));
	metrics_put(m, METRIC_stored_bytes, "log", NULL, wal.bytes_live);
	metrics_put(m, METRIC_stored_bytes, "engine", NULL, engine.disk_bytes);
	metrics_put(m, METRIC_memory_bytes, "engine", NULL, engine.memory_bytes);
	put_cells(n, m);
	metrics_put(m, METRIC_log_written_bytes, NULL, NULL, wal.bytes);
	metrics_put_histogram(m, METRIC_log_sync_seconds, NULL, &wal.sync_times);
	metrics_put_seconds(m, METRIC_log_stall_seconds, NULL, metric_seconds(wal.oldest_write_ns));
	metrics_put_histogram(m, METRIC_apply_seconds, NULL, &n->counts.apply_times);
}

static void put_peer(const struct node_peer *p, struct metrics *m)
{
	char id[ID_SIZE];

	snprintf(id, sizeof(id), "%u", p->id);
	metrics_put(m, METRIC_peer_up, id, NULL, p->up);
	if (p->up && p->probe.version[0])
		metrics_put(m, METRIC_peer_info, id, p->probe.version, 1);
	if (p->up && p->probe.has_offset)
		metrics_put_seconds(m, METRIC_clock_offset_seconds, id,
				    (double)p->probe.offset_ns / 1e9);
}

static void put_connections(struct kv_node *n, struct metrics *m)
{
	uint64_t unsent = 0;

	for (const struct node_conn *c = n->conns; c; c = c->hh.next)
		unsent += net_conn_unsent(c->net);
	for (uint32_t i = 0; i < n->peers.count; i++) {
		const struct node_peer *p = n->peers.list[i];

		if (p->net)
			put_peer(p, m);
		if (p->net && net_peer_conn(p->net))
			unsent += net_conn_unsent(net_peer_conn(p->net));
	}
	metrics_put(m, METRIC_memory_bytes, "unsent", NULL, unsent);
	metrics_put(m, METRIC_connections, NULL, NULL, HASH_COUNT(n->conns));
	for (enum kv_refusal why = 0; why < KV_REFUSALS; why++)
		metrics_put(m, METRIC_refusals, kv_refusal_name(why), NULL, n->gate.refused[why]);
}

static void put_pushes(const struct kv_node *n, struct metrics *m)
{
	const struct kv_chain_stats s = kv_chain_stats(n->chain);

	metrics_put(m, METRIC_memory_bytes, "pushes", NULL, s.memory_bytes);
	metrics_put(m, METRIC_push_bytes, "received", NULL, s.pushed * BLOCK_SIZE);
	metrics_put(m, METRIC_push_bytes, "split", NULL, s.split * BLOCK_SIZE);
	metrics_put(m, METRIC_push_bytes, "relayed", NULL, s.routed * BLOCK_SIZE);
	metrics_put(m, METRIC_push_bytes, "direct", NULL, s.direct * BLOCK_SIZE);
	metrics_put(m, METRIC_push_misses, NULL, NULL, s.missing);
	metrics_put(m, METRIC_push_reroutes, NULL, NULL, s.races);
}

static void put_changes(const struct kv_node *n, struct metrics *m)
{
	static const char *const causes[PAXOS_CAUSES] = {
		[PAXOS_CAUSE_START] = "start",
		[PAXOS_CAUSE_SILENT] = "silent",
		[PAXOS_CAUSE_DISCONNECTED] = "disconnected",
		[PAXOS_CAUSE_HANDED_OVER] = "handed_over",
		[PAXOS_CAUSE_STEPPED_DOWN] = "stepped_down",
		[PAXOS_CAUSE_MEMBERS] = "new_members",
	};
	uint32_t moves = 0;

	for (unsigned i = 0; i < PAXOS_CAUSES; i++)
		metrics_put(m, METRIC_leader_changes, causes[i], NULL, n->counts.reigns[i]);
	for (uint32_t i = 0; i < n->group_count; i++)
		moves += n->roster.groups[i].move != KV_MOVE_STEADY;
	metrics_put(m, METRIC_moves, NULL, NULL, moves);
	metrics_put(m, METRIC_repairs, NULL, NULL, n->repair.repairs);
	metrics_put(m, METRIC_replicas_damaged, NULL, NULL, kv__repair_count(n));
	metrics_put(m, METRIC_snapshots, NULL, NULL, n->counts.snapshots);
	metrics_put(m, METRIC_snapshot_bytes, "received", NULL, n->counts.snapshot_bytes_in);
	metrics_put(m, METRIC_snapshot_bytes, "sent", NULL, n->counts.snapshot_bytes_out);
	metrics_put(m, METRIC_patches, NULL, NULL, n->transfer.patches);
	metrics_put(m, METRIC_patch_bytes, "received", NULL, n->transfer.patch_bytes_in);
	metrics_put(m, METRIC_patch_bytes, "sent", NULL, n->transfer.patch_bytes_out);
}

static void put_snapshots(struct kv_node *n, struct metrics *m)
{
	struct kv_snap_vitals s = kv_node_snap_vitals(n);

	if (!s.known)
		return;
	metrics_put(m, METRIC_store_snapshots, "ready", NULL, s.ready);
	metrics_put(m, METRIC_store_snapshots, "broken", NULL, s.broken);
	metrics_put(m, METRIC_store_snapshots_failing, NULL, NULL, s.failing);
	metrics_put(m, METRIC_store_snapshot_bytes, NULL, NULL, s.bytes);
	if (s.has_backup)
		metrics_put_seconds(m, METRIC_store_backup_age_seconds, NULL,
				    metric_seconds(s.backup_age_ns));
	if (s.ready)
		metrics_put_seconds(m, METRIC_store_snapshot_age_seconds, NULL,
				    metric_seconds(s.age_ns));
}

void kv_node_metrics(struct kv_node *n, struct metrics *out)
{
	char id[ID_SIZE], store[ID_SIZE] = "";

	snprintf(id, sizeof(id), "%u", n->cfg.id);
	if (n->has_layout)
		snprintf(store, sizeof(store), "%08x", be32_get(n->layout.cluster));
	metrics_put(out, METRIC_node_info, id, store, 1);
	put_connections(n, out);
	put_storage(n, out);
	put_queues(n, out);
	put_snapshots(n, out);
	kv_node_mirror_metrics(n, out);
	put_leases(n, out);
	put_pushes(n, out);
	put_changes(n, out);
	kv__scrub_metrics(n, out);
	kv__quotas_metrics(n, out);
	kv__mover_metrics(n, out);
	for (uint32_t i = 0; i < n->group_count; i++)
		put_group(n->list[i], out);
}

void kv_node_times(struct kv_node *n, struct metric_histogram *reads, struct metric_histogram *writes,
		   struct metric_histogram *syncs)
{
	struct wal_stats w;

	wal_stats_get(n->wal, &w);
	*reads = n->counts.read_times;
	*writes = n->counts.write_times;
	*syncs = w.sync_times;
}
