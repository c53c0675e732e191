/* Writes a file's dirty pages back and keeps them.
 *
 * FUSE's only notification that writes pages back also drops them, with the data of a direct read
 * that has pinned one. But each close writes them back. So a thread opens the file, and closes it.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <linux/openat2.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/proc.h"
#include "base/thread.h"
#include "mount/cache/mount_late.h"
#include "mount/cache/mount_pages.h"
#include "mount/handover/mount_takeover.h"
#include "mount/mount_calls.h"
#include "mount/views/mount_views.h"

#define OPEN_FLAGS (O_RDONLY | O_NONBLOCK) /* it must not wait for the holder of an F_SETLEASE */
#define COPIES_MAX 8u /* of callers' descriptors at a time */
#define LINE_SIZE  160u
#define CALL_LOOKS 20u /* at a caller that has not gone to sleep yet */
#define LOOK_US	   50u
#define STAT_NS	   (200 * NS_PER_MS) /* the caller may hold the lock of a directory on the path */

struct handle {
	struct file_handle head;
	uint32_t fid[3]; /* as FUSE makes them: node id, generation */
};

struct sync {
	struct mount_job job;
	fs_ino ino;
	uint64_t shown; /* its st_ino */
	pid_t caller;
	int theirs;	     /* a descriptor of the file in the caller: a guess, then the result */
	int flags;	     /* of the open; with O_PATH, the thread only calls stat */
	char path[PATH_MAX]; /* where the file was last seen, below the mount point */
	bool no_handles, opened;
	int errnum; /* of the write-back */
};

/* ---- opening a file of this mount ---- */

/* These go past ThreadSanitizer, which assumes that all threads have the same descriptors. */
static int raw_open(int dir, const char *path, int flags)
{
	return (int)syscall(SYS_openat, dir, path, flags | O_CLOEXEC);
}

static int raw_close(int fd)
{
	return (int)syscall(SYS_close, fd);
}

static struct handle handle_of(const struct mount *mt, fs_ino ino)
{
	return (struct handle){
		.head = {.handle_bytes = 3 * sizeof(uint32_t), .handle_type = 0x81},
		.fid = {(uint32_t)(ino >> 32), (uint32_t)ino, mount__generation(mt, ino)}};
}

int mount__open_by_number(const struct mount *mt, fs_ino ino, int flags)
{
	struct handle h = handle_of(mt, ino);
	int top = raw_open(AT_FDCWD, mt->cfg->mountpoint, O_RDONLY | O_DIRECTORY), fd = -EXDEV;

	if (top < 0)
		return -errno;
	if (mount__is_at(mt, top, "")) {
		fd = open_by_handle_at(top, &h.head, flags | O_CLOEXEC);
		fd = fd < 0 ? -errno : fd;
	}
	raw_close(top);
	return fd;
}

static bool is_the_file(const struct sync *s, int fd)
{
	struct handle wanted = handle_of(s->job.mount, s->ino), found = wanted;
	int mount_id;

	return mount__is_at(s->job.mount, fd, "") &&
	       name_to_handle_at(fd, "", &found.head, &mount_id, AT_EMPTY_PATH) == 0 &&
	       memcmp(found.fid, wanted.fid, sizeof(found.fid)) == 0;
}

/* Opens @target, an O_PATH descriptor or -1, if it is the file. Closes @target. */
static int reopen(const struct sync *s, int target)
{
	char path[64];
	int fd = -1;

	if (target < 0)
		return -1;
	snprintf(path, sizeof(path), "/proc/thread-self/fd/%d", target);
	if (is_the_file(s, target))
		fd = raw_open(AT_FDCWD, path, s->flags);
	raw_close(target);
	return fd;
}

/* Users can change the path, and another file system may never answer. */
static int open_by_path(const struct sync *s)
{
	struct open_how how = {.flags = O_PATH | O_CLOEXEC,
			       .resolve = RESOLVE_IN_ROOT | RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV};
	int top = raw_open(AT_FDCWD, s->job.mount->cfg->mountpoint, O_PATH), fd;

	if (top < 0)
		return -1;
	fd = reopen(s, (int)syscall(SYS_openat2, top, s->path, &how, sizeof(how)));
	raw_close(top);
	return fd;
}

/* ---- the caller's descriptor ---- */

/* The mode of a link in /proc tells how its file is open; O_PATH has none. */
static bool caller_has_file(const struct sync *s, int fd)
{
	char path[PROC_PATH_SIZE];
	struct statx sx;

	(void)proc_fd_path(path, s->caller, fd);
	return statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_INO, &sx) == 0 &&
	       sx.stx_ino == s->shown && mount__is_at(s->job.mount, AT_FDCWD, path) &&
	       statx(AT_FDCWD, path, AT_SYMLINK_NOFOLLOW, STATX_MODE, &sx) == 0 &&
	       sx.stx_mode & (S_IRUSR | S_IWUSR);
}

static int first_argument(pid_t thread)
{
	struct proc_call call;

	for (unsigned i = 0; proc_call(thread, &call) == PROC_SEEN && call.running; i++) {
		if (i == CALL_LOOKS)
			return -1;
		(void)usleep(LOOK_US);
	}
	return (int)call.args[0];
}

/* A server may have many thousands. So only a caller whose system call does not name the descriptor
 * is searched, and the next sync begins with the result. -1: there is none. */
static int find_descriptor(const struct sync *s)
{
	struct proc_list all;
	int fd = s->theirs;

	if (caller_has_file(s, fd) || caller_has_file(s, fd = first_argument(s->caller)))
		return fd;
	for (all = proc_descriptors(s->caller), fd = -1; fd < 0 && proc_list_next(&all);)
		fd = caller_has_file(s, all.number) ? all.number : -1;
	proc_list_release(&all);
	return fd;
}

/* ---- F_SETLEASE: an open would break a write lease, and send its holder SIGIO ---- */

/* A write lease allows no other open, so any descriptor decides. */
static bool is_leased(const struct sync *s)
{
	char name[sizeof("fdinfo/-2147483648")];
	struct buf text = BUF_INIT;
	bool leased;

	snprintf(name, sizeof(name), "fdinfo/%d", s->theirs);
	(void)proc_read(s->caller, name, &text);
	leased = strstr(proc_text(&text), " LEASE ") != NULL;
	buf_release(&text);
	return leased;
}

/* A copy of the caller's descriptor is no open. */
static int copy_from_caller(const struct sync *s)
{
	struct proc_status caller;
	int process, fd;

	(void)proc_status(s->caller, &caller, NULL);
	process = (int)syscall(SYS_pidfd_open, caller.process, 0);
	if (process < 0)
		return -1;
	fd = (int)syscall(SYS_pidfd_getfd, process, s->theirs, 0);
	raw_close(process);
	if (fd < 0 || is_the_file(s, fd))
		return fd;
	raw_close(fd);
	return -1;
}

/* For a caller whose descriptors the mount cannot see. */
static bool has_write_lease(const struct sync *s)
{
	FILE *locks = fopen("/proc/locks", "re");
	char line[LINE_SIZE], number[32];
	bool found = false;

	if (!locks)
		return false;
	snprintf(number, sizeof(number), ":%" PRIu64 " ", s->shown);
	while (!found && fgets(line, sizeof(line), locks))
		found = strstr(line, " LEASE ") && strstr(line, " WRITE ") && strstr(line, number);
	(void)fclose(locks);
	return found;
}

static int open_somehow(struct sync *s)
{
	static _Atomic unsigned copies; /* a caller can swap in a file whose close never returns */
	char path[PROC_PATH_SIZE];
	int fd = -1;

	s->theirs = find_descriptor(s);
	if (s->theirs >= 0 && !(s->flags & O_PATH) && is_leased(s)) {
		fd = ++copies <= COPIES_MAX ? copy_from_caller(s) : -1;
		copies--;
		return fd;
	}
	if (!s->no_handles)
		fd = mount__open_by_number(s->job.mount, s->ino, s->flags);
	if (fd < 0 && s->theirs >= 0)
		fd = reopen(s, raw_open(AT_FDCWD, proc_fd_path(path, s->caller, s->theirs), O_PATH));
	return fd < 0 && (s->flags & O_PATH || !has_write_lease(s)) ? open_by_path(s) : fd;
}

/* ---- writing back ---- */

/* The thread first gives up /dev/fuse. After kill -9, it would otherwise keep the connection open,
 * and wait for its answer for ever. */
static void *open_and_close(void *arg)
{
	struct sync *s = arg;
	int fd = close_range(0, ~0u, CLOSE_RANGE_UNSHARE) == 0 ? open_somehow(s) : -1;
	struct statx sx;

	s->opened = fd >= 0;
	if (s->opened && s->flags & O_PATH)
		(void)statx(fd, "", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_MODE, &sx);
	if (s->opened && raw_close(fd) != 0)
		s->errnum = errno;
	return NULL;
}

/* Signal handlers need the descriptors of the process. */
static void sync_on_thread(struct mount_job *job)
{
	struct sync *s = container_of(job, struct sync, job);
	pthread_t thread;

	if (thread_start(NULL, THREAD_NO_SIGNALS, open_and_close, s, &thread) == 0)
		pthread_join(thread, NULL);
}

bool mount__is_own_call(fuse_req_t req)
{
	return tgkill(getpid(), fuse_req_ctx(req)->pid, 0) == 0;
}

static int *guess_for(const struct mount_pages *p, pid_t caller)
{
	return &p->mount->pages.sync_fds[(p->ino + (uint32_t)caller) % MOUNT_SYNC_FDS];
}

static struct sync *sync_start(const struct mount_pages *p, pid_t caller, int flags)
{
	struct sync *s = mem_must_alloc(sizeof(*s));
	struct mount *mt = p->mount;
	char below[TRACE_PATH_SIZE];

	s->ino = p->inode->ino;
	s->shown = fs_ino_shown(p->ino);
	s->caller = caller;
	s->theirs = *guess_for(p, caller);
	s->flags = flags;
	s->no_handles = mt->pages.no_handles;
	busy_path(&mt->calls->busy, p->ino, NULL, below);
	if (mount__view())
		snprintf(s->path, sizeof(s->path),
			 "%s/" CONTROL_VIEWS "/%" PRIu64 "/" CONTROL_VIEW_ROOT "/%s",
			 mt->views->name, mount__view()->id, below);
	else
		snprintf(s->path, sizeof(s->path), "%s", below);
	mount__job_start(mt->pools[MOUNT_POOL_SYNCS], &s->job, sync_on_thread);
	return s;
}

void mount__pages_stat(struct mount_pages *p, pid_t caller)
{
	struct sync *s = sync_start(p, caller, O_PATH);

	(void)mount__job_wait(&s->job, STAT_NS);
	mount__job_leave(&s->job);
}

/* Nobody reads the result of a sync that was left, but its close takes the kernel's error. */
void mount__sync_keep_error(struct mount_pages *p)
{
	const struct mount_handle *h = NULL;

	while (p->sync_left && !p->sync_err && (h = mount__handle_next(p->mount, h)) != NULL)
		if (h->shared->node == p->inode->ino)
			p->sync_err = -h->shared->write_error;
}

int mount__pages_write_back(struct mount_pages *p, pid_t caller)
{
	struct trace_span span;
	struct sync *s;
	bool synced;
	int err;

	if (!mount__pages_may_be_dirty(p))
		return mount__late_wait_for(p);
	p->syncs++;
	s = sync_start(p, caller, OPEN_FLAGS);
	trace_enter(&span, (struct trace_place){.where = TRACE_KERNEL});
	while (!fiber_interrupted() && !mount__job_wait(&s->job, 0))
		continue;
	trace_leave(&span);
	p->syncs--;
	p->sync_left |= !s->job.done;
	if (s->job.done)
		*guess_for(p, caller) = s->theirs;
	mount__sync_keep_error(p);
	synced = s->job.done && s->opened && !s->errnum;
	if (s->job.done && s->errnum)
		p->sync_err = s->errnum == ENOSPC   ? ERR_NOSPACE
			      : s->errnum == EDQUOT ? ERR_QUOTA
						    : ERR_IO;
	if (p->sync_err)
		mount__handles_note_error(p->mount, p->inode->ino, p->sync_err);
	mount__job_leave(&s->job);
	if (synced || fiber_interrupted())
		return synced ? 0 : ERR_INTERRUPTED;
	p->flush = true;
	err = mount__pages_refresh(p->mount, p->inode->ino);
	return err ? err : mount__late_wait_for(p);
}
