/* A limit on the inodes that the kernel knows, and with it on this mount's memory of them: beyond it
 * the kernel is asked to forget those that were not used for the longest time.
 *
 *            one more than the limit                done                 the pause is over
 *   IDLE ------------------------------> ASKING -----------> PAUSING ----------------------.
 *    ^                                     ^                                               |
 *    |                                     `------------ still more: the next ones --------|
 *    `---------------------------------------------------------------- not any more -------'
 *
 * The kernel keeps what is in use: open files, working directories, mount points, directories with
 * children that it knows. All else it gives back with FORGETs, which come while it is asked or right
 * after: that is what the pause is for. When asking was of little use the pause grows.
 *
 * Two ways to ask:
 *
 *   FUSE_NOTIFY_PRUNE     a list of inodes, from Linux 6.18 on
 *   a remount that        drops all names that are not in use, of whatever age. Needs CAP_SYS_ADMIN.
 *   changes nothing
 *
 * Not with FUSE_NOTIFY_INVAL_ENTRY: it takes a name away also from who uses it (a working directory
 * has no path any more, what is mounted there is gone).
 *
 * The kernel may have to write pages back for it, and holds its locks while it does: from a thread
 * (mount_inval.c).
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#undef BLOCK_SIZE /* of <linux/fs.h> */
#include <sys/uio.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "mount/mount_pins.h"
#include "mount/notify/mount_notify.h"

#define NOTIFY_PRUNE	  9 /* FUSE_NOTIFY_PRUNE of <linux/fuse.h> */
#define BATCH_MAX	  MOUNT_FORGET_MAX
#define PAUSE_MIN_NS	  (10 * NS_PER_MS)
#define PAUSE_MAX_NS	  (1 * NS_PER_S)
#define SPARE_PART	  16u /* 1/16 of the limit is freed, so that asking is rare */

struct prune_message { /* struct fuse_out_header, struct fuse_notify_prune_out */
	uint32_t len;
	int32_t code;
	uint64_t unique; /* 0: a notification */
	uint32_t count, padding;
	uint64_t spare;
};
static_assert(sizeof(struct prune_message) == 32, "as the kernel has it");

struct mount_forget {
	struct mount *mount;
	bool prune; /* the kernel takes lists */
	bool asking, stopped;
	struct env_timer pause;
	uint64_t pause_ns;
	uint64_t before; /* how many there were when it was asked last */
	uint64_t batches, asked, refused;
	uint32_t count;
	fs_ino list[BATCH_MAX]; /* the thread's while `asking` */
	int error;		/* errno of the thread's last call */
};

/* ---- on the thread ---- */

int mount__prune(int fuse_fd, const fs_ino *inos, uint32_t count)
{
	struct prune_message m = {.len = (uint32_t)(sizeof(m) + count * sizeof(*inos)),
				  .code = NOTIFY_PRUNE,
				  .count = count};
	struct iovec v[2] = {{.iov_base = &m, .iov_len = sizeof(m)},
			     {.iov_base = (void *)(uintptr_t)inos, .iov_len = count * sizeof(*inos)}};

	return writev(fuse_fd, v, 2) < 0 ? errno : 0;
}

static int remount_unchanged(const struct mount_forget *f)
{
	int fd, error = 0;

	/* nothing is asked of this mount; and nothing is done to what may be below it */
	if (!mount__is_at(f->mount, AT_FDCWD, f->mount->cfg->mountpoint))
		return ENOENT;
	fd = fspick(AT_FDCWD, f->mount->cfg->mountpoint, FSPICK_CLOEXEC);
	if (fd < 0)
		return errno;
	if (fsconfig(fd, FSCONFIG_CMD_RECONFIGURE, NULL, NULL, 0) != 0)
		error = errno;
	close(fd);
	return error;
}

static void ask_kernel(void *ctx)
{
	struct mount_forget *f = ctx;

	f->error = f->prune ? mount__prune(fuse_session_fd(f->mount->session), f->list, f->count)
			    : remount_unchanged(f);
}

/* ---- on the loop ---- */

static void asked(void *ctx)
{
	struct mount_forget *f = ctx;
	struct env *env = loop_env(f->mount->loop);
	static struct logger_limit limit;

	f->asking = false;
	if (f->error) {
		f->refused++;
		f->pause_ns = PAUSE_MAX_NS;
		logger_write_limited(&limit, 1, LOG_WARN_, "the kernel does not forget inodes: %s",
				     strerror(f->error));
	}
	if (!f->stopped)
		env_timer_set(env, &f->pause, env_mono_ns(env) + f->pause_ns);
}

static void ask(struct mount_forget *f)
{
	struct mount_inodes *v = f->mount->inodes;
	uint64_t limit = f->mount->cfg->options->max_inodes, count = mount__inodes_count(v);
	uint64_t want = count - (limit - limit / SPARE_PART);

	f->before = count;
	f->count = mount__inodes_oldest(v, f->list, want < BATCH_MAX ? (uint32_t)want : BATCH_MAX);
	f->asking = true;
	f->batches++;
	f->asked += f->count;
	mount__inval_run(f->mount->pools[MOUNT_POOL_NOTICES], ask_kernel, asked, f);
}

static bool too_many(const struct mount_forget *f)
{
	return mount__inodes_count(f->mount->inodes) > f->mount->cfg->options->max_inodes;
}

static void pause_ends(struct env_timer *t)
{
	struct mount_forget *f = container_of(t, struct mount_forget, pause);
	uint64_t count = mount__inodes_count(f->mount->inodes);
	bool useful = count + f->count / 4 < f->before;

	f->pause_ns = useful || !too_many(f) ? PAUSE_MIN_NS : 2 * f->pause_ns;
	if (f->pause_ns > PAUSE_MAX_NS)
		f->pause_ns = PAUSE_MAX_NS;
	if (too_many(f))
		ask(f);
}

void mount__forget_check(struct mount_forget *f)
{
	if (f && !f->asking && !f->pause.armed && !f->stopped && too_many(f))
		ask(f);
}

enum mount_forget_state mount__forget_state(const struct mount_forget *f)
{
	if (f->asking || f->stopped)
		return FORGET_BUSY;
	if (f->prune)
		return FORGET_PRUNES;
	return f->error ? FORGET_REFUSES : FORGET_REMOUNTS;
}

void mount__forget_these(struct mount_forget *f, const fs_ino *inos, uint32_t count)
{
	CHECK(mount__forget_state(f) != FORGET_BUSY && count <= BATCH_MAX);
	env_timer_cancel(loop_env(f->mount->loop), &f->pause);
	memcpy(f->list, inos, count * sizeof(*inos));
	f->count = count;
	f->asking = true;
	mount__inval_run(f->mount->pools[MOUNT_POOL_NOTICES], ask_kernel, asked, f);
}

void mount__forget_new(struct mount *mt)
{
	struct mount_forget *f = mem_must_alloc(sizeof(*f));

	f->mount = mt;
	f->prune = mt->features.prunes && !mt->cfg->options->no_prune;
	f->pause.fire = pause_ends;
	f->pause_ns = PAUSE_MIN_NS;
	mt->forget = f;
}

void mount__forget_stop(struct mount_forget *f)
{
	if (!f)
		return;
	f->stopped = true;
	env_timer_cancel(loop_env(f->mount->loop), &f->pause);
}

void mount__forget_free(struct mount_forget *f)
{
	mem_free(f);
}

void mount__inodes_describe(const struct mount *mt, char *out, size_t size)
{
	uint64_t count = mount__inodes_count(mt->inodes), bytes = mount__inodes_bytes(mt->inodes);
	struct kv_client_stats s = {0};
	struct fs_stats fs = {0};
	uint64_t entries, replays, failures;

	mount__notify_count(mt, &entries, &replays, &failures);
	if (mt->fs && !mt->closing)
		fs_stats_get(mt->fs, &fs);
	if (mt->client)
		kv_client_stats_get(mt->client, &s);
	snprintf(out, size,
		 "inodes %" PRIu64 " bytes %" PRIu64 " each %" PRIu64 " max_inodes %" PRIu32
		 " batches %" PRIu64 " asked_to_forget %" PRIu64 " refused %" PRIu64
		 " leased %" PRIu64 " lease_memory %" PRIu64 " from_memory %" PRIu64
		 " recalls %" PRIu64 " reads %" PRIu64 " writes %" PRIu64 " claims %" PRIu64
		 " queued_bytes %" PRIu64 " claims_taken %" PRIu64 " claims_wanted %" PRIu64
		 " claims_refused %" PRIu64 " claim_batches %" PRIu64 " dropped_changes %" PRIu64
		 " deleted_files %" PRIu64 " kept_names %" PRIu64 " wrong_names %" PRIu64
		 " notify_entries %" PRIu64 " replays %" PRIu64 " failed_replays %" PRIu64,
		 count, bytes, count ? bytes / count : 0, mt->cfg->options->max_inodes,
		 mt->forget ? mt->forget->batches : 0, mt->forget ? mt->forget->asked : 0,
		 mt->forget ? mt->forget->refused : 0, s.lease_objects, s.lease_bytes, s.lease_hits,
		 s.lease_recalls, s.reads, s.execs, fs.claims, fs.queued_bytes, fs.claims_taken,
		 fs.claims_wanted, fs.claims_refused, fs.batches, fs.dropped_changes, fs.unreaped,
		 mt->names.given, mt->names.waits, entries, replays, failures);
}
