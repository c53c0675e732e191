/* Opens the mount's client and file system, and hears their events. */
#include <stdio.h>
#include <unistd.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "fs/fence/fs_exclusive.h"
#include "mount/cache/mount_pages.h"
#include "mount/fence/mount_fence.h"
#include "mount/mount_calls.h"
#include "mount/mount_pins.h"
#include "mount/mount_tree.h"
#include "mount/views/mount_views.h"

/* The one line that says what the end of a session has cost. */
static void session_ended(void *ctx, const struct fs_session_report *r)
{
	struct mount *mt = ctx;
	struct mount_pages *p;

	LIST_FOREACH(p, &mt->pages.all, link) { /* the session ended between two servers */
		if (p->readers == 0 || mt->stopping || !fs_is_fenced(p->fs, p->ino))
			continue;
		p->flush = true;
		(void)mount__refresh_ask(p);
	}
	log_warn(LOG_NAME
		 ": the store closed session %llu; the mount continues with session %llu; "
		 "lost: %u locks (%u open files will return EIO), %u deleted files that were open; "
		 "%u calls were in progress",
		 mt->cfg->mountpoint, (unsigned long long)r->was, (unsigned long long)r->now,
		 r->locks, r->files, r->orphans, r->calls);
	mount__attrs_expire_all(mt);
	if (!mt->stopping && mt->poll)
		mount__fence_search(mt);
}

static void rescued(void *ctx)
{
	struct mount *mt = ctx;
	struct fs_stats stats;

	fs_stats_get(mt->fs, &stats);
	if (stats.dropped_changes == 0 || mt->dropped) /* else mount__dropped tells the cause */
		log_warn(LOG_NAME ": the store was rescued, and may have lost recent changes",
			 mt->cfg->mountpoint);
	mount__inodes_doubt(mt->inodes);
	mount__attrs_expire_all(mt);
}

static void releasing(void *ctx, uint16_t place)
{
	mount__attrs_expire_place(ctx, place);
	mount__keep_hurry(ctx);
}

static void exclusive_lost(void *ctx)
{
	const struct mount *mt = ctx;

	log_error(LOG_NAME ": this mount has lost the exclusive use of its directory, and refuses all "
			   "changes: unmount it",
		  mt->cfg->mountpoint);
}

static int take_exclusive(struct mount *mt)
{
	struct fs_exclusive x = {.dir = mt->top, .lost = exclusive_lost};
	int err = fs_exclusive_take(mt->fs, &x, mt->cfg->connect_timeout_ns, mt->msg);

	mt->state->head->exclusive_token = x.token;
	return err;
}

/* A successor keeps the kind of its mount, whatever the store has become. */
static int open_fs(struct mount *mt, struct fs_options *o)
{
	const struct handover_head *head = mt->state->head;

	if (!(head->observer & HANDOVER_TREELESS)) {
		int err = fs_open(&mt->backend, o, &mt->fs, mt->msg);

		if (err != ERR_READ_ONLY || head->phase != HANDOVER_NEW)
			return err;
	}
	mt->msg->text[0] = '\0';
	mt->views->snapshots.treeless = o->observer = true;
	o->cache_fsync = o->reader = false;
	mt->fs = fs_open_treeless(&mt->backend, o);
	fs_set_hash_key(mt->fs, kv_client_layout(mt->client)->cluster); /* for its fingerprint */
	return 0;
}

static void inherit_exclusive(struct mount *mt)
{
	fs_exclusive_inherit(mt->fs, &(struct fs_exclusive){.dir = mt->state->head->top,
							    .token = mt->state->head->exclusive_token,
							    .lost = exclusive_lost});
}

/* The kernel learns only once whether it sends locks, so a successor cannot become a reader. */
static void choose_kind(const struct mount *mt, struct fs_options *o)
{
	const struct handover_head *head = mt->state->head;
	const struct mount_options *given = mt->cfg->options;

	o->reader = head->phase == HANDOVER_NEW ? given->may_hold && !given->snapshot
						: head->observer & HANDOVER_READER;
	o->observer = !o->reader && (given->observer || given->snapshot);
	o->cache_fsync = mount_options_claims(given) && !given->observer && !given->snapshot;
}

static void note_kind(struct mount *mt, const struct fs_options *o)
{
	mt->is_reader = o->reader;
	mt->local_locks = mt->cfg->options->local_locks || (mt->cfg->options->observer && !o->reader);
}

int mount__connect(struct mount *mt, bool session)
{
	char host[64] = "?";
	char *name;
	struct kv_client_config cfg = {.endpoints = mt->cfg->endpoints,
				       .transport = mt->transport,
				       .env = loop_env(mt->loop),
				       .fibers = loop_fibers(mt->loop),
				       .timeout_ns = mt->cfg->options->timeout_ns,
				       .connect_timeout_ns = mt->cfg->connect_timeout_ns,
				       .session = session,
				       .recalled = mount__keep_hurry,
				       .forgot = mount__attrs_expire,
				       .recalled_ctx = mt,
				       .session_ns = mt->cfg->options->session_ns};
	struct fs_options o = {.session_ended = session_ended,
			       .rescued = rescued,
			       .flushing = mount__flushing,
			       .releasing = releasing,
			       .dropped = mount__dropped,
			       .changed = mount__attrs_expire,
			       .shut_out = mount__shut_out,
			       .shared_maps = mt->cfg->options->shared_maps,
			       .trail = &mt->state->head->trail,
			       .session_ctx = mt,
			       .cache_close = mt->cfg->options->cache_close,
			       .flush_wait_ns = mt->cfg->options->timeout_ns,
			       .read_ahead_bytes = (uint64_t)mt->cfg->options->read_ahead_mib << 20,
			       .cache_bytes = (uint64_t)mt->cfg->options->data_cache_mib << 20,
			       .read_only = mt->cfg->options->read_only,
			       .no_spread = mt->cfg->options->no_spread,
			       .spread_all = mt->cfg->options->spread_all,
			       .noatime = mt->cfg->options->noatime,
			       .atime = mt->cfg->options->strictatime,
			       .keep_found = true,
			       .keep_locks = true};
	int err;

	if (!mt->cfg->options->no_lease)
		cfg.lease_bytes = (uint64_t)mt->cfg->options->lease_cache_mib << 20;
	if (gethostname(host, sizeof(host) - 1) != 0)
		snprintf(host, sizeof(host), "?");
	name = mem_must_printf("%s:%s", host, mt->cfg->mountpoint);
	cfg.name = name;
	cfg.knows_volumes = true;
	cfg.deferral_ns = mt->cfg->options->deferral_ns;
	cfg.lock_deferral_ns = mt->cfg->options->lock_deferral_ns;
	snprintf(mt->calls->digest.name, sizeof(mt->calls->digest.name), "%s", name);
	cfg.memory = mt->cfg->memory;
	cfg.look_up = mt->cfg->look_up;
	kv_transport_net_trust(mt->transport, mt->cfg->trust);
	err = kv_client_open(&cfg, &mt->client, mt->msg);
	mem_free(name);
	if (err == ERR_NOT_READY)
		return msg_set(mt->msg, err, KV_ADVICE_CREATE, mt->cfg->endpoints, mt->cfg->endpoints);
	if (err)
		return msg_wrap(mt->msg, err, "the store at %s", mt->cfg->endpoints);
	err = mt->cfg->admitted ? mt->cfg->admitted(mt->ready_ctx, mt->msg) : 0;
	if (err)
		return err;
	o.volume = (struct fs_confinement){mt->cfg->options->volume.root, mt->cfg->options->volume.path};
	o.fence = mt->cfg->options->file_fence ? NULL : &mt->fence->table;
	choose_kind(mt, &o);
	fs_backend_kv(&mt->backend, mt->client, loop_env(mt->loop), loop_fibers(mt->loop));
	err = open_fs(mt, &o);
	if (err)
		return err;
	note_kind(mt, &o);
	fs_pins_enable(mt->fs, mount__pinned);
	inherit_exclusive(mt);
	return 0;
}

int mount__connect_first(struct mount *mt)
{
	int err = mount__connect(mt, true);

	if (!err && !mt->cfg->options->snapshot &&
	    mount_tree_in_transaction(kv_client_layout(mt->client)->cluster, mt->cfg->endpoints))
		err = msg_set(mt->msg, ERR_PERM, MOUNT_TREE_BYPASS);
	if (!err)
		err = mount__root_begin(mt);
	if (!err && mt->cfg->options->exclusive)
		err = take_exclusive(mt);
	if (err)
		return err;
	if (!mt->cfg->options->snapshot && !mount__root_lists_steps(mt))
		err = mount__views_start(mt);
	if (err)
		return msg_set(mt->msg, err, "cannot read the root directory: %s", err_text(err));
	return 0;
}
