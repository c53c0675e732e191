/* Tells a node what this mount does: each second while it is busy, and rarely while it is idle. */
#include <stdio.h>

#include "base/err.h"
#include "base/version.h"
#include "mount/fence/mount_fence.h"
#include "mount/mount_calls.h"
#include "mount/mount_row.h"
#include "mount/notify/mount_notify.h"
#include "mount/views/mount_views.h"

#define ANSWER_NS (300 * NS_PER_MS)
#define TRIES	  3u
#define MODE_NS	  (10 * NS_PER_S) /* the mount table may have thousands of rows */

static_assert(MOUNT_KINDS <= DIGEST_CALLS_MAX, "a digest has room for all kinds");

static void close_window(struct mount *mt, uint64_t now_ns)
{
	struct mount_calls *c = mt->calls;
	struct digest *g = &c->digest;
	uint64_t txns[DIGEST_TXNS];

	mount__views_count(mt, txns);
	g->call_count = 0;
	for (uint32_t kind = 0; kind < MOUNT_KINDS; kind++) {
		if (c->window[kind].calls == 0)
			continue;
		snprintf(g->calls[g->call_count].call, TRACE_WORD_SIZE, "%s", mount__kind_name(kind));
		g->calls[g->call_count++].load = c->window[kind];
	}
	memset(c->window, 0, sizeof(c->window));
	busy_take(&c->busy, g);
	for (uint32_t i = 0; i < g->dir_count; i++)
		g->dirs[i].inode = fs_ino_shown(g->dirs[i].inode);
	g->window_ns = now_ns - c->window_ns;
	g->idle = g->call_count == 0 && TAILQ_EMPTY(&c->tracer.running) &&
		  memcmp(txns, c->window_txns, sizeof(txns)) == 0;
	memcpy(c->window_txns, txns, sizeof(txns));
	c->window_ns = now_ns;
}

/* The kernel tells no FUSE daemon of a remount. A read-only bind mount beside a writable one does not
 * count. */
static bool is_mounted_read_only(const struct mount *mt)
{
	bool found = false;

	for (struct mount_scan s = {0}; mount_scan_next(&s);) {
		if (s.row.device != mt->device)
			continue;
		if (!(s.row.flags & ST_RDONLY)) {
			mount_scan_release(&s);
			return false;
		}
		found = true;
	}
	return found;
}

/* True: the mode has changed. */
static bool update_mode(struct mount *mt, uint64_t now_ns)
{
	struct mount_calls *c = mt->calls;
	bool before = c->digest.read_only;

	if (mt->cfg->options->read_only || mt->dropped) {
		c->digest.read_only = true;
	} else if (now_ns >= c->mode_due_ns) {
		c->digest.read_only = is_mounted_read_only(mt);
		c->mode_due_ns = now_ns + MODE_NS;
	}
	return c->digest.read_only != before;
}

static const char *cache_name(const struct mount_options *o)
{
	if (o->cache_fsync)
		return "fsync";
	return o->cache_close ? "close" : "strict";
}

const struct digest *mount__digest(struct mount *mt)
{
	struct mount_calls *c = mt->calls;
	struct digest *g = &c->digest;
	struct kv_client_stats s;

	kv_client_stats_get(mt->client, &s);
	g->record_count = tracer_records(&c->tracer, DIGEST_RUNNING_MAX, g->records);
	g->now_ns = env_mono_ns(c->tracer.env);
	g->uptime_ns = g->now_ns - c->started_ns;
	g->session = kv_client_id(mt->client);
	g->running = mt->request_count;
	g->slow_total = c->tracer.slow_total;
	g->ended = c->leaving;
	g->caches[DIGEST_INODES] = mount__inodes_count(mt->inodes);
	g->caches[DIGEST_INODE_BYTES] = mount__inodes_bytes(mt->inodes);
	g->caches[DIGEST_LEASE_OBJECTS] = s.lease_objects;
	g->caches[DIGEST_LEASE_BYTES] = s.lease_bytes;
	g->caches[DIGEST_LEASE_HITS] = s.lease_hits;
	if (mt->dropped || g->lost != mount__queue_lost(mt))
		c->lost_ns = g->now_ns;
	g->lost = mount__queue_lost(mt);
	g->lost_age_ns = g->now_ns - c->lost_ns;
	g->notify_full = fs_ino_shown(mount__notify_full(mt));
	mount__mapped_put(c, g);
	mount__views_count(mt, g->txns);
	return g;
}

void mount__digest_encode(struct mount *mt, struct buf *out)
{
	digest_encode(out, mount__digest(mt));
}

/* Stays with a node for as long as it takes the digests. */
static void tell(struct mount *mt, uint32_t tries)
{
	int err = ERR_UNREACHABLE;

	while (err && tries-- > 0 && !fiber_interrupted()) {
		struct buf b = BUF_INIT;

		mount__digest_encode(mt, &b);
		if (buf_ok(&b))
			err = kv_client_digest(mt->client, mt->calls->target, buf_slice(&b), ANSWER_NS);
		mt->calls->target += err && err != ERR_INTERRUPTED;
		buf_release(&b);
	}
	mt->calls->is_cut_off = err && err != ERR_UNSUPPORTED && err != ERR_BUSY;
}

static void reporter_main(void *arg)
{
	struct mount *mt = arg;
	struct mount_calls *c = mt->calls;
	uint64_t due_ns = 0;

	while (!c->leaving) {
		uint64_t now = env_mono_ns(c->tracer.env);

		close_window(mt, now);
		if (update_mode(mt, now))
			due_ns = 0;
		if (mount__fence_report(mt))
			due_ns = 0;
		if (!c->digest.idle || now >= due_ns || c->digest.lost != mount__queue_lost(mt) ||
		    c->digest.notify_full != fs_ino_shown(mount__notify_full(mt))) {
			tell(mt, TRIES);
			due_ns = c->digest.idle ? now + DIGEST_IDLE_NS : 0;
		}
		mount__mapped_check(mt, ANSWER_NS);
		(void)fiber_sleep(DIGEST_BUSY_NS);
	}
	fiber_interrupt_clear();
	tell(mt, mount__queue_lost(mt) > 0 ? TRIES : 1);
}

void mount__digest_start(struct mount *mt)
{
	struct mount_calls *c = mt->calls;

	snprintf(c->digest.version, sizeof(c->digest.version), "%s", PAXFS_VERSION);
	snprintf(c->digest.cache, sizeof(c->digest.cache), "%s", cache_name(mt->cfg->options));
	if (!c->digest.instance) /* an upgrade keeps it */
		c->digest.instance = env_random(c->tracer.env) >> 12; /* JavaScript has 53 bits */
	c->target = (uint32_t)c->digest.instance;
	(void)fiber_group_start(&c->reporter, loop_fibers(mt->loop), reporter_main, mt);
}

void mount__digest_stop(struct mount *mt)
{
	struct mount_calls *c = mt->calls;

	c->leaving = true;
	fiber_group_interrupt(&c->reporter);
	fiber_group_join(&c->reporter);
}
