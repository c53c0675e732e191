/* A mount's metrics and console. */
#include <linux/fuse.h>

#include "mount/mount_calls.h"
#include "mount/views/mount_views.h"
#include "observe/console/console.h"
#include "observe/exporter.h"

static void put_calls(const struct mount *mt, struct metrics *m)
{
	for (unsigned op = 0; op < MOUNT_KINDS; op++) {
		const struct metric_histogram *h = &mt->calls->times[op];
		const char *name = mount__kind_name(op);

		if (!name)
			continue;
		metrics_put(m, METRIC_fs_calls, name, NULL, metric_count(h));
		if (metric_count(h) > 0)
			metrics_put_histogram(m, METRIC_fs_call_seconds, name, h);
	}
	metrics_put(m, METRIC_fs_calls_running, NULL, NULL, mt->request_count);
	metrics_put(m, METRIC_fs_bytes, "read", NULL, mt->calls->read_bytes);
	metrics_put(m, METRIC_fs_bytes, "written", NULL, mt->calls->written_bytes);
}

static void put_txns(const struct mount *mt, struct metrics *m)
{
	uint64_t n[DIGEST_TXNS];

	mount__views_count(mt, n);
	metrics_put(m, METRIC_txn_open, NULL, NULL, n[DIGEST_TXN_OPEN]);
	metrics_put(m, METRIC_txn_ended, "committed", NULL, n[DIGEST_TXN_COMMITS]);
	metrics_put(m, METRIC_txn_ended, "conflict", NULL, n[DIGEST_TXN_CONFLICTS]);
	metrics_put(m, METRIC_txn_ended, "aborted", NULL, n[DIGEST_TXN_ABORTS]);
	metrics_put(m, METRIC_txn_ended, "unknown", NULL, n[DIGEST_TXN_UNKNOWN]);
	metrics_put_histogram(m, METRIC_txn_commit_seconds, NULL, &mt->views->commit_times);
	metrics_put(m, METRIC_txn_staged_bytes, NULL, NULL, n[DIGEST_TXN_STAGED_BYTES]);
	metrics_put(m, METRIC_memory_bytes, "txn", NULL, n[DIGEST_TXN_MEMORY_BYTES]);
}

static void put_claims(const struct fs_stats *fs, struct metrics *m)
{
	metrics_put(m, METRIC_fs_claims, NULL, NULL, fs->claims);
	metrics_put(m, METRIC_fs_queued_bytes, NULL, NULL, fs->queued_bytes);
	metrics_put(m, METRIC_fs_claims_taken, NULL, NULL, fs->claims_taken);
	metrics_put(m, METRIC_fs_claims_wanted, NULL, NULL, fs->claims_wanted);
	metrics_put(m, METRIC_fs_claims_refused, NULL, NULL, fs->claims_refused);
	metrics_put(m, METRIC_fs_batches, NULL, NULL, fs->batches);
	metrics_put(m, METRIC_fs_dropped_changes, NULL, NULL, fs->dropped_changes);
	metrics_put(m, METRIC_memory_bytes, "claims", NULL, fs->claim_bytes);
}

static void put_all(void *ctx, struct metrics *m)
{
	const struct mount *mt = ctx;
	struct kv_client_stats client = {0};
	struct fs_stats fs = {0};

	if (mt->fs) {
		kv_client_stats_get(mt->client, &client);
		fs_stats_get(mt->fs, &fs);
	}
	put_calls(mt, m);
	put_txns(mt, m);
	put_claims(&fs, m);
	metrics_put(m, METRIC_cached_inodes, NULL, NULL, mount__inodes_count(mt->inodes));
	metrics_put(m, METRIC_cached_inodes_limit, NULL, NULL, mt->cfg->options->max_inodes);
	metrics_put(m, METRIC_memory_bytes, "inodes", NULL, mount__inodes_bytes(mt->inodes));
	metrics_put(m, METRIC_memory_bytes, "lease_cache", NULL, client.lease_bytes);
	metrics_put(m, METRIC_memory_bytes, "read_ahead", NULL, fs.ahead_bytes);
	metrics_put(m, METRIC_memory_bytes, "data_cache", NULL,
		    fs.cache_bytes + mt->copies.bytes + mt->hashes.blocks.bytes);
	metrics_put(m, METRIC_fs_deleted_files, NULL, NULL, fs.unreaped);
	metrics_put(m, METRIC_fs_pending_bytes, NULL, NULL, fs.pending_bytes);
	metrics_put(m, METRIC_fs_pending_files, NULL, NULL, fs.pending_files);
	metrics_put(m, METRIC_fs_flushes, NULL, NULL, fs.flushes);
	metrics_put(m, METRIC_fs_lost_files, NULL, NULL, fs.lost_files);
	metrics_put(m, METRIC_transaction_restarts, NULL, NULL, fs.retries);
	metrics_put(m, METRIC_client_requests, NULL, NULL, client.calls);
	metrics_put(m, METRIC_client_retries, NULL, NULL, client.retries);
	metrics_put(m, METRIC_client_sessions_lost, NULL, NULL, client.sessions_lost);
	metrics_put(m, METRIC_client_leases, NULL, NULL, client.lease_objects);
	metrics_put(m, METRIC_client_lease_hits, NULL, NULL, client.lease_hits);
	metrics_put(m, METRIC_client_lease_recalls, NULL, NULL, client.lease_recalls);
}

static const struct digest *look(void *ctx, bool *is_cut_off)
{
	struct mount *mt = ctx;

	*is_cut_off = mt->calls->is_cut_off;
	return mt->calls->reporter.count > 0 ? mount__digest(mt) : NULL;
}

/* A wait for a file lock is no latency of the store. */
static void sum_calls(void *ctx, struct timeline_totals *out)
{
	const struct mount *mt = ctx;

	for (unsigned op = 0; op < MOUNT_KINDS; op++)
		if (op != FUSE_SETLKW)
			metric_merge(&out->times[0], &mt->calls->times[op]);
	out->bytes[TIMELINE_READ] = mt->calls->read_bytes;
	out->bytes[TIMELINE_WRITTEN] = mt->calls->written_bytes;
}

int mount__metrics_start(struct mount *mt)
{
	const struct mount_options *o = mt->cfg->options;
	int err = exporter_add_mount(mt->cfg->exporter, mt->loop, put_all, mt);

	if (err || !o->metrics)
		return err;
	err = exporter_new(mt->loop, o->metrics, &mt->metrics.exporter, mt->msg);
	if (err)
		return err;
	http_set_owner(exporter_http(mt->metrics.exporter), o->store_owner);
	mt->metrics.console = console_mount_open(loop_env(mt->loop), exporter_http(mt->metrics.exporter),
						 (struct console_mount_source){look, sum_calls, mt});
	return exporter_add_mount(mt->metrics.exporter, mt->loop, put_all, mt);
}

void mount__metrics_stop(struct mount *mt)
{
	exporter_drop_mount(mt->cfg->exporter);
	exporter_drop_mount(mt->metrics.exporter);
	exporter_free(mt->metrics.exporter);
	mt->metrics.exporter = NULL;
	console_mount_close(mt->metrics.console);
	mt->metrics.console = NULL;
}
