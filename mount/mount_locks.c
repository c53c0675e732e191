/* flock, fcntl and open file description locks, between all mounts (fs/lock/README.md).
 *
 * What the kernel tells when a file is closed: FLUSH for each descriptor, with the process's lock owner;
 * RELEASE after the last one, with the owner of flock if there was one. The locks of an open file
 * description have an owner of their own, which no FLUSH names: so it is remembered by which open file
 * each owner took locks, and those who have not flushed it by its RELEASE have gone with it.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <uthash.h>

#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "mount/cache/mount_pages.h"
#include "mount/fence/mount_fence.h"
#include "mount/handover/mount_saved.h"
#include "mount/handover/mount_takeover.h"
#include "mount/mount_calls.h"
#include "mount/mount_threads.h"
#include "mount/views/mount_views.h"

#define WHOLE_FILE_END ((uint64_t)INT64_MAX) /* what the kernel calls the end: OFFSET_MAX */
#define OFD_SETLKW     38			/* F_OFD_SETLKW */

struct mount_lock_user { /* an owner that took locks by an open file */
	struct {
		uint64_t fh, owner;
	} key;
	const struct fs *fs;
	UT_hash_handle hh;
};

static struct mount *mount_of(fuse_req_t req)
{
	return fuse_req_userdata(req);
}

/* ---- who took locks by which open file ---- */

static struct mount_lock_user *find_user(struct mount *mt, uint64_t fh, uint64_t owner)
{
	struct mount_lock_user u = {.key = {fh, owner}}, *known;

	HASH_FIND(hh, mt->lock_users, &u.key, sizeof(u.key), known);
	return known;
}

static void note_user(struct mount *mt, uint64_t fh, uint64_t owner, const struct fs *fs)
{
	struct mount_lock_user *u;

	if (find_user(mt, fh, owner))
		return;
	u = mem_must_alloc(sizeof(*u));
	u->key.fh = fh;
	u->key.owner = owner;
	u->fs = fs;
	HASH_ADD(hh, mt->lock_users, key, sizeof(u->key), u);
}

static bool forget_user(struct mount *mt, uint64_t fh, uint64_t owner)
{
	struct mount_lock_user *known = find_user(mt, fh, owner);

	if (!known)
		return false;
	HASH_DEL(mt->lock_users, known);
	mem_free(known);
	return true;
}

void mount__locks_drop(struct mount *mt, const struct fs *fs)
{
	struct mount_lock_user *u, *next;

	HASH_ITER(hh, mt->lock_users, u, next)
		if (u->fs == fs)
			(void)forget_user(mt, u->key.fh, u->key.owner);
}

void mount__locks_carry(struct carrier *c)
{
	struct mount *mt = c->mount;
	uint64_t fh;

	for (const struct mount_lock_user *u = mt->lock_users; u; u = u->hh.next) {
		enc_u64(c->out, u->key.fh);
		enc_u64(c->out, u->key.owner);
	}
	while ((fh = carry_max(c, 0, UINT64_MAX)) != 0)
		note_user(mt, fh, dec_u64(&c->in), mt->fs);
}

void mount__locks_free(struct mount *mt)
{
	struct mount_lock_user *u, *next;

	HASH_ITER(hh, mt->lock_users, u, next) {
		HASH_DEL(mt->lock_users, u);
		mem_free(u);
	}
}

/* A crash then leaves the file usable. */
static void unmark_if_unlocked(struct mount *mt, fs_ino ino)
{
	if (mount__handles_marked(mt, ino) && !fs_locked_here(mt->fs, ino))
		mount__handles_unmark(mt, ino);
}

/* ---- closing ---- */

static void note_closed(struct fs *fs, fs_ino ino, uint8_t kind, uint64_t owner)
{
	fs_fence_unlocked(fs, ino, &(struct fs_lock){.kind = kind, .end = UINT64_MAX, .owner = owner});
}

/* No later request would do it, and no program waits for this one. A release without an answer is
 * mended in the background, and the session's end ends all. */
static void release_at_last(struct mount *mt, struct fs *fs, fs_ino ino, uint8_t kind, uint64_t owner)
{
	while (fs_lock_release(fs, ino, kind, owner) == ERR_WOULD_BLOCK && !mt->stopping)
		fiber_interrupt_clear();
	note_closed(fs, ino, kind, owner);
	unmark_if_unlocked(mt, ino);
}

void mount__locks_flush(fuse_req_t req, fuse_ino_t ino, const struct fuse_file_info *fi, int answer)
{
	struct mount *mt = mount_of(req);
	struct fs *fs = mount__fs(req);
	bool late = false; /* the program has stopped waiting for pending changes */

	(void)forget_user(mt, fi->fh, fi->lock_owner);
	if (fs_lock_may_hold(fs, ino, FS_LOCK_POSIX, fi->lock_owner))
		late = fs_flush_all(mount__fs_of(req)) != 0 ||
		       fs_lock_release(fs, ino, FS_LOCK_POSIX, fi->lock_owner) == ERR_WOULD_BLOCK;
	mount__fence_purge(req, ino);
	note_closed(fs, ino, FS_LOCK_POSIX, fi->lock_owner);
	unmark_if_unlocked(mt, ino);
	if (!late && !mount__view())
		fs_file_closing(mount__file_of(fi));
	mount__reply_err(req, answer);
	if (late)
		release_at_last(mt, fs, ino, FS_LOCK_POSIX, fi->lock_owner);
}

void mount__locks_release(fuse_req_t req, fuse_ino_t ino, const struct fuse_file_info *fi)
{
	struct mount *mt = mount_of(req);
	struct mount_lock_user *u, *next;
	uint64_t owner;

	if (fi->flock_release)
		release_at_last(mt, mount__fs(req), ino, FS_LOCK_FLOCK, fi->lock_owner);
again:
	HASH_ITER(hh, mt->lock_users, u, next) {
		if (u->key.fh != fi->fh)
			continue;
		owner = u->key.owner;
		(void)forget_user(mt, fi->fh, owner);
		release_at_last(mt, mount__fs(req), ino, FS_LOCK_POSIX, owner);
		goto again; /* others may have come and gone */
	}
}

/* ---- taking ---- */

void mount__shut_out(void *mount, fs_ino ino, uint64_t session)
{
	struct mount *mt = mount;
	char path[TRACE_PATH_SIZE];

	busy_path(&mt->calls->busy, ino, NULL, path);
	if (session == 0)
		log_error("a wait for a lock of " LOG_NAME
			  " fails: the file is shared memory, and the mount that used it may have "
			  "ended without writing it back. Start the program again, so that it "
			  "recovers",
			  path);
	else
		log_warn("locks of " LOG_NAME
			 " wait or fail: the file is shared memory, and the mount "
			 "of session %" PRIu64
			 " has locks on it (see `paxfs locks`). Run its programs "
			 "on one mount. If locks guard every access, use -o sharedmaps on all "
			 "mounts",
			 path, session);
}

static void lock_interrupted(fuse_req_t req, void *wait)
{
	struct fs_lock_wait *w = wait;

	fs_lock_interrupt(w); /* at once, where it waits for the lock; else as every request */
	if (w->fiber)
		mount__interrupted(mount_of(req), w->fiber);
}

/* The request has neither the caller's descriptor nor its command, but the caller is in its system call.
 * False: that is no fcntl, or is not to be known (another user's process). */
static bool read_fcntl(fuse_req_t req, struct proc_call *call)
{
	return mount__thread_call(mount_of(req), mount__caller_pid(), MOUNT_SLEEP_NS, call) == 0 &&
	       call->number == SYS_fcntl;
}

static bool waits_as_description(fuse_req_t req)
{
	struct proc_call call;

	return read_fcntl(req, &call) && call.args[1] == OFD_SETLKW;
}

/* Another thread has closed the caller's descriptor during the wait. The kernel then gives EBADF, and
 * sends no unlock. A FLUSH alone does not prove that: it may be for a copy of the descriptor. */
static bool lost_descriptor(fuse_req_t req, const struct fuse_file_info *fi)
{
	char path[PROC_PATH_SIZE];
	struct proc_call call;
	struct stat st;

	if (find_user(mount_of(req), fi->fh, fi->lock_owner) || !read_fcntl(req, &call))
		return false;
	return lstat(proc_fd_path(path, mount__caller_pid(), (int)call.args[0]), &st) != 0 &&
	       errno == ENOENT;
}

static void reply_lock(fuse_req_t req, int err)
{
	if (err == ERR_DEADLOCK)
		fuse_reply_err(req, EDEADLK);
	else if (err == ERR_TOO_BIG)
		fuse_reply_err(req, ENOLCK);
	else
		mount__reply_err(req, err);
}

/* A lock guards mapped pages, too: the holder sees what earlier holders wrote, and its own stores
 * reach the store before the lock is free. */
static void set_lock(fuse_req_t req, const struct fuse_file_info *fi, const struct fs_lock *want,
		     bool sleep)
{
	struct fs_lock_wait w = {.fiber = fiber_self()};
	struct fs_file *f = mount__file_of(fi);
	struct mount *mt = mount_of(req);
	fs_ino ino = fs_file_ino(f);
	uint8_t held = fs_file_lock_held(f, want);
	uint64_t session = fs_session(mt->fs);
	struct fs_lock undo = *want;
	bool live = !mount__view(); /* a view has only this kernel's pages */
	int err = 0;

	if (mount__snapshot()) { /* without exclusive locks, shared ones never conflict */
		reply_lock(req, want->mode == FS_LOCK_EXCLUSIVE ? ERR_READ_ONLY : 0);
		return;
	}
	(void)mount__fs_of(req);
	if (want->mode != FS_LOCK_NONE)
		err = mount__fence_may_lock(mt, fi->fh);
	if (live && !err && held == FS_LOCK_EXCLUSIVE && want->mode != FS_LOCK_EXCLUSIVE)
		err = mount__pages_write_back(mount__pages_of(mt, ino), mount__caller_pid());
	if (sleep)
		fuse_req_interrupt_func(req, lock_interrupted, &w);
	mount__request()->lock_wait = sleep ? &w : NULL;
	if (!err)
		err = fs_file_lock(f, want, sleep ? &w : NULL);
	mount__request()->lock_wait = NULL;
	if (live && !err && want->mode != FS_LOCK_NONE) {
		err = mount__fence_may_lock(mt, fi->fh); /* a lock may have been lost meanwhile */
		err = err ? err : mount__pages_refresh(mt, ino);
		undo.mode = FS_LOCK_NONE;
		if (err && held == FS_LOCK_NONE) /* else the owner will unlock the range anyway */
			(void)fs_lock_set_now(mt->fs, ino, &undo);
	}
	if (!err && want->mode != FS_LOCK_NONE && want->kind == FS_LOCK_POSIX &&
	    lost_descriptor(req, fi)) {
		release_at_last(mt, mount__fs(req), ino, FS_LOCK_POSIX, want->owner);
		err = ERR_BAD_HANDLE;
	}
	if (live && want->mode == FS_LOCK_NONE) {
		mount__fence_unlocked(req, fi->fh, want);
		err = err ? err : mount__fence_spoiled(mt, fi->fh);
	}
	if (live && !err && want->mode != FS_LOCK_NONE) {
		mount__handle_mark(mt, fi->fh);
		mount__fence_locked(fi->fh, session, want);
	} else {
		unmark_if_unlocked(mt, ino);
	}
	reply_lock(req, err);
}

static uint8_t mode_of(int type)
{
	switch (type) {
	case F_RDLCK: return FS_LOCK_SHARED;
	case F_WRLCK: return FS_LOCK_EXCLUSIVE;
	default: return FS_LOCK_NONE;
	}
}

static struct fs_lock posix_lock(const struct fuse_file_info *fi, const struct flock *l)
{
	struct fs_lock want = {.kind = FS_LOCK_POSIX,
			       .mode = mode_of(l->l_type),
			       .pid = (uint32_t)l->l_pid,
			       .start = (uint64_t)l->l_start,
			       .owner = fi->lock_owner};

	/* the end of all files is one, however the caller said it */
	want.end = l->l_len == 0 ? WHOLE_FILE_END : want.start + (uint64_t)l->l_len - 1;
	if (want.end >= WHOLE_FILE_END)
		want.end = UINT64_MAX;
	return want;
}

void mount__op_setlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *l,
		     int sleep)
{
	struct fs_lock want = posix_lock(fi, l);

	(void)ino;
	if (want.mode != FS_LOCK_NONE && !mount__snapshot() && !mount__request()->waited)
		note_user(mount_of(req), fi->fh, fi->lock_owner, mount__fs(req));
	want.no_cycle = sleep && waits_as_description(req);
	set_lock(req, fi, &want, sleep && want.mode != FS_LOCK_NONE);
}

void mount__op_getlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *l)
{
	struct fs_lock want = posix_lock(fi, l), found = {0};
	struct fs *fs = mount__fs_of(req);
	struct flock out = {.l_type = F_UNLCK, .l_whence = SEEK_SET};
	int err = mount__snapshot() ? 0 : fs_file_lock_get(mount__file_of(fi), &want, &found);

	(void)ino;
	if (err) {
		reply_lock(req, err);
		return;
	}
	if (found.mode != FS_LOCK_NONE) {
		out.l_type = found.mode == FS_LOCK_SHARED ? F_RDLCK : F_WRLCK;
		out.l_start = (off_t)found.start;
		out.l_len = found.end == UINT64_MAX ? 0 : (off_t)(found.end - found.start + 1);
		/* a process of another mount means nothing here */
		out.l_pid = found.session == fs_session(fs) ? (pid_t)found.pid : 0;
	}
	fuse_reply_lock(req, &out);
}

void mount__op_flock(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, int op)
{
	struct fs_lock want = {.kind = FS_LOCK_FLOCK,
			       .mode = op & LOCK_SH   ? FS_LOCK_SHARED
				       : op & LOCK_EX ? FS_LOCK_EXCLUSIVE
						      : FS_LOCK_NONE,
			       .notice = op & LOCK_SH && !mount__view(), /* readers close soon */
			       .pid = (uint32_t)fuse_req_ctx(req)->pid,
			       .end = UINT64_MAX,
			       .owner = fi->lock_owner};

	(void)ino;
	set_lock(req, fi, &want, !(op & LOCK_NB) && want.mode != FS_LOCK_NONE);
}
