/* The thread that makes a batch's system calls. It has descriptors of its own, as the thread of
 * mount_walk.c has, and so its raw calls go past ThreadSanitizer. */
#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <linux/openat2.h>
#include <semaphore.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/thread.h"
#include "mount/dentries/mount_dentries.h"
#include "mount/handover/handover_state.h"
#include "mount/notify/mount_replay.h"

struct replayer {
	struct mount *mount;
	_Atomic uint64_t *shared; /* its entry among the head's replayers */
	pthread_t thread;
	_Atomic pid_t id; /* 0: it has not begun */
	sem_t go, done;
	struct replay_call *call;
	int root, dirs[2];
	int errnum; /* of its start */
};

/* ---- on the thread; each function returns an errno ---- */

static int result_of(long value)
{
	return value < 0 ? errno : 0;
}

/* The kernel may have used a name that it has cached, and asked nobody. */
static int open_name(const struct replayer *r, const struct replay_name *at, int *fd)
{
	struct open_how how = {.flags = O_PATH | O_NOFOLLOW,
			       .resolve = RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV | RESOLVE_BENEATH};
	struct statx sx;

	*fd = (int)syscall(SYS_openat2, r->dirs[at->slot], at->name, &how, sizeof(how));
	if (*fd < 0)
		return errno;
	if (statx(*fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, 0, &sx) == 0 &&
	    makedev(sx.stx_dev_major, sx.stx_dev_minor) == r->mount->device &&
	    sx.stx_ino == replay_ino_shown(at->node) && S_ISDIR(sx.stx_mode) == S_ISDIR(at->type) &&
	    (r->call->verb != REPLAY_CLOSE || S_ISREG(sx.stx_mode)))
		return 0;
	(void)syscall(SYS_close, *fd);
	return ESTALE;
}

static int set_dir(struct replayer *r, unsigned slot, int fd)
{
	if (r->dirs[slot] != r->root)
		(void)syscall(SYS_close, r->dirs[slot]);
	r->dirs[slot] = fd;
	return 0;
}

/* For the mtime alone, the kernel sends IN_MODIFY; for both times, IN_ATTRIB. */
static int touch(int fd, enum replay_verb verb)
{
	struct timespec times[2] = {{.tv_nsec = verb == REPLAY_MODIFY ? UTIME_OMIT : UTIME_NOW},
				    {.tv_nsec = UTIME_NOW}};

	return result_of(syscall(SYS_utimensat, fd, "", times, AT_EMPTY_PATH));
}

/* O_NONBLOCK does not wait for the holder of a lease. */
static int open_and_close(int fd)
{
	char path[48];
	long file;

	snprintf(path, sizeof(path), "/proc/thread-self/fd/%d", fd);
	file = syscall(SYS_openat, AT_FDCWD, path, O_WRONLY | O_NONBLOCK);
	return result_of(file < 0 ? file : syscall(SYS_close, file));
}

static int act_on_inode(struct replayer *r, const struct replay_call *c)
{
	const struct replay_name *at = &c->names[0];
	int fd, errnum;

	if (!at->name[0])
		return touch(r->dirs[at->slot], c->verb);
	errnum = open_name(r, at, &fd);
	if (errnum || c->verb == REPLAY_ENTER)
		return errnum ? errnum : set_dir(r, at->slot, fd);
	errnum = c->verb == REPLAY_CLOSE ? open_and_close(fd) : touch(fd, c->verb);
	(void)syscall(SYS_close, fd);
	return errnum;
}

static int act(struct replayer *r, const struct replay_call *c)
{
	const struct replay_name *at = &c->names[0], *from = &c->names[1];
	int dir = r->dirs[at->slot];

	switch (c->verb) {
	case REPLAY_ROOT: return set_dir(r, at->slot, r->root);
	case REPLAY_MKNOD: return result_of(syscall(SYS_mknodat, dir, at->name, S_IFREG, 0));
	case REPLAY_MKDIR: return result_of(syscall(SYS_mkdirat, dir, at->name, 0));
	case REPLAY_UNLINK: return result_of(syscall(SYS_unlinkat, dir, at->name, 0));
	case REPLAY_RMDIR: return result_of(syscall(SYS_unlinkat, dir, at->name, AT_REMOVEDIR));
	case REPLAY_RENAME:
	case REPLAY_EXCHANGE:
		return result_of(syscall(SYS_renameat2, r->dirs[from->slot], from->name, dir, at->name,
					 c->verb == REPLAY_EXCHANGE ? RENAME_EXCHANGE : 0));
	default: return act_on_inode(r, c);
	}
}

/* The mount refuses this request, but has by then read all that came before it. */
static void pass_queue(const struct replayer *r)
{
	struct statfs unused;

	(void)syscall(SYS_fstatfs, r->root, &unused);
}

/* The mount point may be read-only. Nobody else sees the clone. */
static int open_root(struct replayer *r)
{
	struct mount_attr writable = {.attr_clr = MOUNT_ATTR_RDONLY};
	bool is_clone;

	r->root = r->dirs[0] = r->dirs[1] = mount__open_root(r->mount, &is_clone);
	if (r->root < 0 || !mount__is_at(r->mount, r->root, ""))
		return EXDEV;
	if (is_clone)
		(void)syscall(SYS_mount_setattr, r->root, "", AT_EMPTY_PATH, &writable,
			      sizeof(writable));
	return 0;
}

static void await(sem_t *s)
{
	while (sem_wait(s) != 0)
		CHECK(errno == EINTR);
}

/* A successor must know the thread before its first request. */
static void *replayer_main(void *arg)
{
	struct replayer *r = arg;
	bool has_own_table;

	r->id = gettid();
	*r->shared = (uint64_t)getpid() << 32 | (uint32_t)r->id;
	has_own_table = close_range(0, ~0u, CLOSE_RANGE_UNSHARE) == 0;
	r->errnum = has_own_table ? open_root(r) : errno;
	for (await(&r->go); r->call->verb != REPLAY_END; await(&r->go)) {
		r->call->errnum = r->errnum ? r->errnum : act(r, r->call);
		if (r->call->names[0].is_doubtful || r->call->names[1].is_doubtful)
			pass_queue(r);
		sem_post(&r->done);
	}
	if (has_own_table)
		(void)close_range(0, ~0u, 0); /* a join does not wait for a thread's descriptors */
	*r->shared = 0;
	return NULL;
}

/* ---- on a thread of the pool ---- */

static void pass_call(void *replayer)
{
	struct replayer *r = replayer;
	bool ends = r->call->verb == REPLAY_END;

	sem_post(&r->go);
	if (ends)
		pthread_join(r->thread, NULL);
	else
		await(&r->done);
}

/* ---- on the loop ---- */

static bool exists(uint64_t entry)
{
	return entry && (tgkill((pid_t)(entry >> 32), (pid_t)(uint32_t)entry, 0) == 0 || errno != ESRCH);
}

bool replayer_is_orphan(const struct mount *mt, uint32_t thread)
{
	for (unsigned i = 0; i < HANDOVER_REPLAYERS; i++) {
		uint64_t entry = mt->state->head->replayers[i];

		if (entry && (uint32_t)entry == thread && (pid_t)(entry >> 32) != getpid() &&
		    exists(entry))
			return true;
	}
	return false;
}

int replayer_start(struct mount *mt, struct replayer **out)
{
	_Atomic uint64_t *all = mt->state->head->replayers;
	struct replayer *r;
	unsigned i = 0;
	int errnum;

	while (i < HANDOVER_REPLAYERS && exists(all[i]))
		i++;
	if (i == HANDOVER_REPLAYERS)
		return EAGAIN;
	r = mem_must_alloc(sizeof(*r));
	r->mount = mt;
	r->shared = &all[i];
	sem_init(&r->go, 0, 0);
	sem_init(&r->done, 0, 0);
	errnum = thread_start("replayer", THREAD_NO_SIGNALS, replayer_main, r, &r->thread);
	if (errnum)
		mem_free(r);
	else
		*out = r;
	return errnum;
}

void replayer_run(struct replayer *r, struct replay_call *call)
{
	r->call = call;
	mount__inval_wait(r->mount->pools[MOUNT_POOL_WALKS], pass_call, r);
	if (call->verb != REPLAY_END)
		return;
	sem_destroy(&r->go);
	sem_destroy(&r->done);
	mem_free(r);
}

pid_t replayer_thread(const struct replayer *r)
{
	return r->id;
}
