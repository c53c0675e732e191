/* Runs the mount's tracker, and keeps its picture for a successor (README.md). */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/mount.h>
#include <malloc.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "mount/handover/handover_state.h"
#include "mount/notify/mount_replay.h"

#define LISTING_NS (30 * NS_PER_S) /* a new mount waits so long for the first listing */
#define RETRY_NS   NS_PER_S

/* ---- what the tracker says ---- */

static void warn(void *notify, fs_ino top)
{
	struct mount_notify *n = notify;
	const struct mount_config *cfg = n->mount->cfg;
	struct buf path = BUF_INIT;

	n->full = top;
	fs_tracker_path(n->tracker, top, &path);
	buf_add_u8(&path, 0);
	if (top && buf_ok(&path))
		log_warn(LOG_NAME ": option notify has reached its limit of %u entries in the tree "
				  "/" LOG_NAME " (inode %" PRIu64 "), so file watchers miss further "
				  "entries: name smaller trees, or raise notify_max",
			 cfg->mountpoint, cfg->options->notify_max, (const char *)path.data,
			 fs_ino_shown(top));
	else
		log_info(LOG_NAME ": the trees of option notify are within their limit again",
			 cfg->mountpoint);
	buf_release(&path);
}

static void save(void *notify, struct slice records, bool replaces)
{
	static struct logger_limit limit;
	const struct mount *mt = ((struct mount_notify *)notify)->mount;

	if (handover_state_journal(mt->state, records, replaces) != 0)
		logger_write_limited(&limit, 1, LOG_WARN_,
				     "no memory for the state of option notify: file watchers may miss "
				     "deletions during an upgrade or a crash of the mount");
}

/* ---- rounds ---- */

static void tracker_main(void *notify)
{
	static struct logger_limit limit;
	struct mount_notify *n = notify;
	struct mount *mt = n->mount;

	while (!mt->stopping && fs_tracker_wait(n->tracker) == 0) {
		bool was_listing = fs_tracker_is_listing(n->tracker);
		int err = fs_tracker_round(n->tracker);

		if (was_listing)
			(void)malloc_trim(0);
		replay_end_round(n);
		n->knows_ahead |= !err;
		fiber_cond_broadcast(&n->progress);
		if (!err || err == ERR_TIMEOUT || mt->stopping)
			continue;
		logger_write_limited(&limit, 1, LOG_WARN_, "option notify cannot read the store: %s",
				     err_text(err));
		(void)fiber_sleep(RETRY_NS);
	}
}

/* Afterwards, watchers get an event for each entry that the listing still finds. */
static int await_listing(struct mount_notify *n)
{
	uint64_t end_ns = env_mono_ns(loop_env(n->mount->loop)) + LISTING_NS;
	int err = 0;

	while (!err && fs_tracker_is_listing(n->tracker))
		err = fiber_cond_wait(&n->progress, end_ns);
	return err == ERR_INTERRUPTED ? msg_set(n->mount->msg, err, "%s", err_text(err)) : 0;
}

static int open_tracker(struct mount_notify *n)
{
	struct mount *mt = n->mount;
	const struct mount_options *o = mt->cfg->options;
	struct fs_tracker_config cfg = {.root = mt->top,
					.paths = (const char *const *)o->notify,
					.path_count = o->notify_count,
					.entries_max = o->notify_max,
					.tells_exchanges = true,
					.skips_own = true,
					.tell = replay_event,
					.warn = warn,
					.save = save,
					.ctx = n};
	struct buf saved = BUF_INIT;

	if (mt->views->snapshots.treeless)
		return msg_set(mt->msg, ERR_USAGE, "the store is a standby: leave out option notify");
	if (fs_tracker_new(mt->fs, &cfg, &n->tracker) != 0)
		return msg_set(mt->msg, ERR_USAGE, "the paths of option notify are too long");
	if (handover_state_read_journal(mt->state, &saved) == 0 && saved.len > 0)
		fs_tracker_load(n->tracker, buf_slice(&saved));
	buf_release(&saved);
	return 0;
}

/* The replayer of a read-only mount needs a writable clone. */
static int check_rights(const struct mount *mt)
{
	long fd;

	if (!mt->cfg->options->read_only)
		return 0;
	fd = syscall(SYS_open_tree, AT_FDCWD, "/", OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
	if (fd >= 0)
		close((int)fd);
	if (fd >= 0 || errno == EINVAL) /* that root has locked mounts below it */
		return 0;
	return msg_set(mt->msg, ERR_PERM,
		       "option notify needs root on a read-only mount, because the kernel sends events "
		       "only for a writable one: mount as root, or leave out ro");
}

int mount__notify_start(struct mount *mt)
{
	struct env *env = loop_env(mt->loop);
	bool is_new = mt->state->head->phase == HANDOVER_NEW;
	struct mount_notify *n;
	int err;

	if (!mt->cfg->options->notify_count)
		return 0;
	err = is_new ? check_rights(mt) : 0;
	if (err)
		return err;
	n = mem_must_alloc(sizeof(*n));
	*n = (struct mount_notify){mt, .is_silent = is_new, .last_dummy = env_random(env)};
	snprintf(n->hidden, sizeof(n->hidden), ".paxfs-%016" PRIx64, env_random(env));
	err = open_tracker(n);
	if (err) {
		mem_free(n);
		return err;
	}
	mt->notify = n;
	err = fiber_group_start(&n->fiber, loop_fibers(mt->loop), tracker_main, n);
	if (err)
		return msg_set(mt->msg, err, "cannot start option notify: %s", err_text(err));
	return is_new ? await_listing(n) : 0;
}

int mount__notify_protect(struct mount *mt)
{
	struct mount_attr read_only = {.attr_set = MOUNT_ATTR_RDONLY};

	if (!mt->notify)
		return 0;
	mt->notify->is_silent = false;
	if (!mt->cfg->options->read_only ||
	    syscall(SYS_mount_setattr, AT_FDCWD, mt->cfg->mountpoint, AT_NO_AUTOMOUNT, &read_only,
		    sizeof(read_only)) == 0)
		return 0;
	return msg_set(mt->msg, ERR_PERM, "cannot make %s read-only: %s", mt->cfg->mountpoint,
		       strerror(errno));
}

/* The replayer has lost its connection by now, so its call ends. */
void mount__notify_stop(struct mount *mt)
{
	struct mount_notify *n = mt->notify;

	if (!n)
		return;
	fiber_group_interrupt(&n->fiber);
	fiber_group_join(&n->fiber);
	CHECK(!n->replayer); /* it exists only during a batch */
	CHECK(!n->call && n->answers == 0);
	replay_sweep_ahead(n, true);
	fs_tracker_free(n->tracker);
	mem_free(n);
	mt->notify = NULL;
}

/* ---- for the rest of the mount ---- */

void mount__notify_before_open(struct mount *mt, fs_ino ino)
{
	while (mt->notify && !mount__view() && mt->notify->call && mt->notify->call->resized == ino)
		fiber_cond_wait_uninterruptible(&mt->notify->progress);
}

bool mount__notify_is_replaying(const struct mount *mt)
{
	return mt->notify && mt->notify->replayer;
}

fs_ino mount__notify_full(const struct mount *mt)
{
	return mt->notify ? mt->notify->full : 0;
}

void mount__notify_count(const struct mount *mt, uint64_t *entries, uint64_t *replays,
			 uint64_t *failures)
{
	*entries = mt->notify ? fs_tracker_entries(mt->notify->tracker) : 0;
	*replays = mt->notify ? mt->notify->replays : 0;
	*failures = mt->notify ? mt->notify->failures : 0;
}
