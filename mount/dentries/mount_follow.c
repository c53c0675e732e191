/* Makes the kernel move a directory that another mount has moved (README.md, "Moved directories").
 *
 *     LOOKUP of the old name --> DROPPING --its caller asks again--> WALKING --> (ended)
 *     GETATTR -------------------------------------------------------^
 */
#include <errno.h>
#include <inttypes.h>
#include <linux/fuse.h>

#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/u64.h"
#include "fs/names/by_number.h"
#include "mount/cache/mount_pages.h"
#include "mount/dentries/mount_dentries.h"

#define POLL_NS	   NS_PER_MS
#define DROP_NS	   NS_PER_S	     /* the kernel may have had no dentry to drop */
#define WAIT_NS	   (3 * NS_PER_S)    /* of requests: the new path may lie in a silent group */
#define MOVED_NS   (30 * NS_PER_S)   /* instead, if `..` is surely wrong */
#define BLOCKED_NS (50 * NS_PER_MS)  /* of requests: their callers may hold the lock */
#define RETRY_NS   (10 * NS_PER_S)   /* after a follow has failed */
#define WALKS_MAX  10u		     /* in one follow; the pause between them doubles */
#define CROWD	   32u		     /* follows; with more, a walk may have to wait for a thread */

struct mount_follow { /* its fiber owns it */
	struct mount *mount;
	fs_ino ino;
	struct mount_dentry *dentry; /* NULL: the kernel has forgotten the directory */
	bool has_moved;		     /* else its name was only unknown */
	bool dropping;
	uint32_t dropper; /* the thread */
	uint64_t end_ns;  /* no request waits for it any longer */
	uint64_t blocked_ns;
	LIST_ENTRY(mount_follow) link;
};

static uint64_t now_ns(const struct mount *mt)
{
	return env_mono_ns(loop_env(mt->loop));
}

/* ---- the follower ---- */

static bool is_wanted(const struct mount_follow *f)
{
	return f->dentry && !f->mount->stopping;
}

static void note_blocked(struct mount_follow *f, uint64_t ns)
{
	f->blocked_ns += ns;
	if (f->blocked_ns < BLOCKED_NS)
		return;
	f->end_ns = 0;
	fiber_cond_broadcast(&f->mount->dentries->progress);
}

/* Returns an errno. */
static int walk_path(struct mount_follow *f, struct slice path)
{
	struct mount_walk *w = mount__walk_start(f->mount, path);
	int errnum;

	while (!f->mount->stopping && !mount__job_wait(&w->job, f->end_ns ? POLL_NS : 0)) {
		if (now_ns(f->mount) >= f->end_ns)
			f->end_ns = 0;
		else if (mount__walk_is_blocked(w))
			note_blocked(f, POLL_NS);
	}
	errnum = w->job.done ? w->errnum : EINTR;
	mount__job_leave(&w->job);
	return errnum;
}

/* Returns an errno: EIDRM for a removed directory, EXDEV for one outside -o subdir. */
static int walk_to_dir(struct mount_follow *f)
{
	struct mount *mt = f->mount;
	struct buf top = BUF_INIT, path = BUF_INIT;
	int err = fs_dir_path(mt->fs, f->ino, &path), errnum = EXDEV;

	if (!err)
		err = fs_dir_path(mt->fs, mt->top, &top);
	buf_add_u8(&top, '/');
	buf_must(&top);
	if (err || !is_wanted(f))
		errnum = err == ERR_STALE ? EIDRM : mount__errno(err);
	else if (path.len > top.len && memcmp(path.data, top.data, top.len) == 0)
		errnum = walk_path(f, slice_of(path.data + top.len, path.len - top.len));
	buf_release(&top);
	buf_release(&path);
	return errnum;
}

/* ESTALE: the kernel found a lock taken. The others: the path has changed again. */
static int walk_until_moved(struct mount_follow *f)
{
	int errnum = 0;

	for (unsigned i = 0; i < WALKS_MAX && is_wanted(f); i++) {
		errnum = walk_to_dir(f);
		if (errnum != ESTALE && errnum != ENOENT && errnum != ENOTDIR && errnum != ELOOP)
			break;
		note_blocked(f, POLL_NS << i);
		(void)fiber_sleep(POLL_NS << i);
	}
	return errnum;
}

static void give_up(struct mount_follow *f, int errnum)
{
	static struct logger_limit limit;

	mount__dentry_unname(f->mount, f->dentry);
	f->dentry->retry_ns = now_ns(f->mount) + RETRY_NS;
	if (f->has_moved && errnum != EIDRM)
		logger_write_limited(
			&limit, 1, LOG_WARN_,
			"a directory that is in use (inode %" PRIu64 ") was moved, and this "
			"mount cannot reach its new path (%s): `..` and getcwd are wrong "
			"there until a program uses that path",
			fs_ino_shown(f->ino),
			errnum == EXDEV ? "it is outside the mount, or covered" : strerror(errnum));
}

/* The drop would undo an earlier move. If nobody uses the directory, its FORGET comes next. */
static void await_drop(struct mount_follow *f)
{
	struct fiber_cond *progress = &f->mount->dentries->progress;
	uint64_t end_ns = now_ns(f->mount) + DROP_NS;

	while (f->dropping && is_wanted(f) && fiber_cond_wait(progress, end_ns) == 0)
		continue;
	f->dropping = false;
	if (is_wanted(f))
		(void)fiber_cond_wait(progress, now_ns(f->mount) + POLL_NS);
}

static void warn_if_late(const struct mount_follow *f)
{
	static struct logger_limit limit;

	if (f->has_moved && now_ns(f->mount) >= f->end_ns)
		logger_write_limited(&limit, 1, LOG_WARN_,
				     "a directory that is in use (inode %" PRIu64 ") was moved, and its "
				     "new path was %s: `..` may have been the old parent meanwhile",
				     fs_ino_shown(f->ino),
				     f->blocked_ns >= BLOCKED_NS ? "locked" : "slow to find");
}

static void follower_main(void *arg)
{
	struct mount_follow *f = arg;
	int errnum;

	do {
		if (f->dropping)
			await_drop(f);
		errnum = walk_until_moved(f);
	} while (f->dropping && is_wanted(f));
	if (errnum && is_wanted(f))
		give_up(f, errnum);
	else if (is_wanted(f))
		warn_if_late(f);
	mount__follow_cancel(f);
	LIST_REMOVE(f, link);
	mem_free(f);
}

void mount__follow_cancel(struct mount_follow *f)
{
	if (!f || !f->dentry)
		return;
	CHECK(f->dentry->follow == f);
	f->dentry->follow = NULL;
	f->dentry = NULL;
	fiber_cond_broadcast(&f->mount->dentries->progress);
}

/* A long wait is safe only if the mount would notice that the walk needs a waiting caller's lock. */
static uint64_t wait_ns(const struct mount *mt, const struct mount_dentry *d)
{
	return d->parent && mt->own_proc && mt->dentries->followers.count < CROWD ? MOVED_NS : WAIT_NS;
}

static void start(struct mount *mt, struct mount_dentry *d)
{
	struct mount_follow *f = mem_must_alloc(sizeof(*f));

	CHECK(!d->follow);
	*f = (struct mount_follow){.mount = mt,
				   .ino = d->ino,
				   .dentry = d,
				   .has_moved = d->parent != 0,
				   .end_ns = now_ns(mt) + wait_ns(mt, d)};
	if (fiber_group_start(&mt->dentries->followers, loop_fibers(mt->loop), follower_main, f) != 0) {
		mem_free(f);
		return;
	}
	/* A walk through cached names sends no LOOKUP, so the record may stay wrong. */
	if (mt->cfg->options->cache_close || mt->cfg->options->entry_timeout_ns)
		d->retry_ns = now_ns(mt) + MOUNT_DIR_NS;
	d->follow = f;
	LIST_INSERT_HEAD(&mt->dentries->follows, f, link);
}

/* ---- requests ---- */

static uint32_t caller(void)
{
	return ((const struct fuse_in_header *)mount__request()->buf.mem)->pid;
}

static bool is_awaited(const struct mount *mt, fs_ino ino, uint64_t end_ns)
{
	const struct mount_follow *f;

	LIST_FOREACH(f, &mt->dentries->follows, link)
		if (f->ino == ino && f->dentry && f->end_ns == end_ns)
			return true;
	return false;
}

/* False: it has not waited. @f may be gone afterwards. */
static bool await_end(fuse_req_t req, const struct mount_follow *f, uint64_t limit_ns)
{
	struct mount *mt = f->mount;
	uint64_t end_ns = f->end_ns, leave_ns = u64_min(end_ns, now_ns(mt) + limit_ns);
	fs_ino ino = f->ino;

	if (now_ns(mt) >= end_ns || mount__is_own_call(req))
		return false;
	while (is_awaited(mt, ino, end_ns) && fiber_cond_wait(&mt->dentries->progress, leave_ns) == 0)
		continue;
	return true;
}

bool mount__follow_move(fuse_req_t req, const struct fs_attr *a)
{
	struct mount *mt = fuse_req_userdata(req);
	struct mount_dentry *d;

	if (!S_ISDIR(a->mode) || a->nlink == 0 || a->ino == mt->top || mount__view())
		return false;
	d = mount__dentry_get(mt, a->ino);
	if (!d->follow && !mount__dentry_is_right(mt, d, a) && now_ns(mt) >= d->retry_ns &&
	    !mount__is_own_call(req))
		start(mt, d);
	return d->follow && await_end(req, d->follow, MOVED_NS);
}

void mount__follow_drop(struct mount *mt, struct mount_dentry *d)
{
	if (!d->follow)
		start(mt, d);
	if (!d->follow)
		return;
	d->follow->dropping = true;
	d->follow->dropper = caller();
}

void mount__follow_before_lookup(fuse_req_t req)
{
	struct mount *mt = fuse_req_userdata(req);
	struct mount_follow *f;

	LIST_FOREACH(f, &mt->dentries->follows, link) {
		if (!f->dentry || !f->dropping || f->dropper != caller())
			continue;
		f->dropping = false;
		fiber_cond_broadcast(&mt->dentries->progress);
		(void)await_end(req, f, WAIT_NS);
		return;
	}
}
