/* Walks a path of this mount on a thread. The raw system calls go past ThreadSanitizer, which assumes
 * that all threads have the same descriptors. */
#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <linux/openat2.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/proc.h"
#include "base/thread.h"
#include "mount/dentries/mount_dentries.h"

/* Nothing is mounted inside a clone, and it does not keep the mount busy. It needs CAP_SYS_ADMIN. */
int mount__open_root(const struct mount *mt, bool *is_clone)
{
	long fd = syscall(SYS_open_tree, AT_FDCWD, mt->cfg->mountpoint,
			  OPEN_TREE_CLONE | AT_NO_AUTOMOUNT);

	*is_clone = fd >= 0;
	return (int)(fd >= 0 ? fd : syscall(SYS_openat, AT_FDCWD, mt->cfg->mountpoint, O_PATH));
}

/* Outside this call, the thread also sleeps for memory and for other mount calls of the machine. */
static int look_up_name(struct mount_walk *w, int dir, const char *name)
{
	struct open_how how = {.flags = O_PATH, .resolve = RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV};
	long fd;

	w->walker = gettid();
	fd = syscall(SYS_openat2, dir, name, &how, sizeof(how));
	w->walker = 0;
	return (int)fd;
}

/* Name by name, because the path may be longer than PATH_MAX. Returns an errno. */
static int look_up_names(struct mount_walk *w)
{
	int root = mount__open_root(w->job.mount, &(bool){false}), dir = root;

	if (root < 0 || !mount__is_at(w->job.mount, root, ""))
		return EXDEV;
	for (char *rest = w->path; rest;) {
		int next = look_up_name(w, dir, strsep(&rest, "/"));

		if (next < 0) /* a mount on the directory itself has moved with it */
			return errno == EXDEV && !rest ? 0 : errno;
		if (dir != root)
			(void)syscall(SYS_close, dir);
		dir = next;
	}
	return 0;
}

/* The thread first gives up /dev/fuse, or after kill -9 it would wait for its answer for ever. */
static void *walker_main(void *arg)
{
	struct mount_walk *w = arg;

	if (close_range(0, ~0u, CLOSE_RANGE_UNSHARE) != 0) {
		w->errnum = errno;
		return NULL;
	}
	w->errnum = look_up_names(w);
	(void)close_range(0, ~0u, 0); /* a join does not wait for a thread's descriptors */
	return NULL;
}

static void run_walker(struct mount_job *job)
{
	struct mount_walk *w = container_of(job, struct mount_walk, job);
	pthread_t thread;

	if (thread_start(NULL, THREAD_NO_SIGNALS, walker_main, w, &thread) == 0)
		pthread_join(thread, NULL);
	else
		w->errnum = EAGAIN;
}

struct mount_walk *mount__walk_start(struct mount *mt, struct slice path)
{
	struct mount_walk *w = mem_must_alloc(sizeof(*w) + path.len + 1);

	memcpy(w->path, path.p, path.len);
	mount__job_start(mt->pools[MOUNT_POOL_WALKS], &w->job, run_walker);
	return w;
}

/* The wait for an answer of the mount has state S. */
bool mount__walk_is_blocked(const struct mount_walk *w)
{
	struct proc_status walker;

	return w->job.mount->own_proc && proc_status(w->walker, &walker, NULL) == PROC_SEEN &&
	       walker.state == 'D';
}
