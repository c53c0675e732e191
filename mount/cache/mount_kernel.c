/* Linux behind struct mount_kernel: the clock of its timeouts, notices, and threads in /proc. */
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/u64.h"
#include "mount/cache/mount_pages.h"
#include "mount/mount_status.h"

#define PAUSE_NS     50000  /* between two looks at a thread */
#define BLOCKED_NS   (2 * NS_PER_MS) /* between two checks whether a look blocks */
#define CALL_LOOKS   4u	    /* at a caller that has not gone to sleep yet */
#define CALL_SHARE   50u    /* those looks may take one part in so many of a thread's time */
#define CREDIT_NS    (100 * NS_PER_MS) /* of that time, whose share they may take in advance */

struct look {
	struct mount_job job;
	size_t count;
	_Atomic size_t at; /* the job has finished with the sights before this one */
	struct mount_sight sights[];
};

static uint64_t now_ns(void)
{
	struct timespec t;

	(void)clock_gettime(CLOCK_MONOTONIC_COARSE, &t);
	return (uint64_t)t.tv_sec * NS_PER_S + (uint64_t)t.tv_nsec;
}

static uint64_t tick_ns(void)
{
	struct timespec tick;

	(void)clock_getres(CLOCK_MONOTONIC_COARSE, &tick);
	return (uint64_t)tick.tv_nsec;
}

/* A notice without a range waits for no request, so the loop may send it. */
static int notify(struct mount *mt, uint64_t id)
{
	return fuse_lowlevel_notify_inval_inode(mt->session, id, -1, 0);
}

/* ---- /proc ---- */

static int open_proc(pid_t thread, const char *name)
{
	char path[64];

	snprintf(path, sizeof(path), "/proc/%d/task/%d/%s", thread, thread, name);
	return open(path, O_RDONLY | O_CLOEXEC);
}

/* Plus 1; 0: unknown. */
static uint64_t read_calls(int io_fd)
{
	char text[256];
	ssize_t len = io_fd < 0 ? 0 : pread(io_fd, text, sizeof(text) - 1, 0);
	const char *reads, *writes;

	text[len > 0 ? len : 0] = '\0';
	reads = strstr(text, "syscr:");
	writes = strstr(text, "syscw:");
	return reads && writes ? strtoull(reads + 6, NULL, 10) + strtoull(writes + 6, NULL, 10) + 1 : 0;
}

static void close_files(struct mount_io_file *f)
{
	if (f->thread && f->fd >= 0)
		close(f->fd);
	if (f->thread && f->call_fd >= 0)
		close(f->call_fd);
	f->thread = 0;
}

/* Each read from pages comes here, so the files of recent threads stay open. */
static struct mount_io_file *files_of(struct mount *mt, pid_t thread)
{
	struct mount_io_file *f = &mt->pages.io_files[(unsigned)thread % MOUNT_IO_FILES];

	if (f->thread != thread) {
		close_files(f);
		*f = (struct mount_io_file){.thread = thread,
					    .fd = open_proc(thread, "io"),
					    .call_fd = open_proc(thread, "syscall")};
	}
	return f;
}

static uint64_t calls_at_answer(struct mount *mt, pid_t thread)
{
	struct mount_io_file *f = files_of(mt, thread);
	uint64_t calls = read_calls(f->fd);

	if (calls)
		return calls;
	if (f->fd < 0)
		f->fd = open_proc(thread, "io");
	else
		close_files(f); /* they may be those of an earlier thread with this id */
	return read_calls(files_of(mt, thread)->fd);
}

/* Returns the state of proc(5); 0 if /proc does not show the thread. */
static char read_state(struct mount_sight *s)
{
	char text[512], state;
	int fd = open_proc(s->thread, "stat");
	unsigned long user, system;
	const char *rest;
	ssize_t len;

	if (fd < 0)
		return 0;
	len = read(fd, text, sizeof(text) - 1);
	close(fd);
	text[len > 0 ? len : 0] = '\0';
	rest = strrchr(text, ')');
	/* NOLINTNEXTLINE(cert-err34-c): the kernel wrote these numbers */
	if (!rest || sscanf(rest, ") %c %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %lu %lu", &state,
			    &user, &system) != 3)
		return 0;
	s->user = user + 1;
	s->ticks = user + system + 1;
	return state;
}

static bool is_in_lseek(struct mount *mt, pid_t thread)
{
	char text[16] = "";

	if (!mount__may_trace())
		return false;
	for (unsigned i = 1; pread(files_of(mt, thread)->call_fd, text, sizeof(text) - 1, 0) > 0;
	     i++)
		if (i == CALL_LOOKS || strncmp(text, "running", 7) != 0 ||
		    fiber_sleep(PAUSE_NS) != 0)
			break;
	return strtol(text, NULL, 10) == SYS_lseek;
}

/* lseek sends the same GETATTR as read, and is not counted. A look slows the request down, so
 * looks have a budget, unless the file is open with O_WRONLY. */
bool mount__thread_seeks(struct mount_pages *p, pid_t thread)
{
	struct env *env = loop_env(p->mount->loop);
	struct mount_io_file *f;
	uint64_t began_ns;
	bool seeks;

	if (thread == 0)
		return false;
	if (p->opens > p->readers)
		return is_in_lseek(p->mount, thread);
	f = files_of(p->mount, thread);
	began_ns = env_mono_ns(env);
	if (f->paid_ns > began_ns + CREDIT_NS)
		return false;
	seeks = is_in_lseek(p->mount, thread);
	f->paid_ns = u64_max(f->paid_ns, began_ns) + (env_mono_ns(env) - began_ns) * CALL_SHARE;
	return seeks;
}

char mount__job_state(const struct mount_job *job)
{
	if (!job->mount->own_proc)
		return 0;
	return read_state(&(struct mount_sight){.thread = job->thread});
}

static bool shows(pid_t thread)
{
	char path[32];

	snprintf(path, sizeof(path), "/proc/%d/stat", thread);
	return access(path, R_OK) == 0;
}

static void glance(struct mount *mt, struct mount_sight *s, bool times)
{
	s->calls = calls_at_answer(mt, s->thread);
	if (times)
		(void)read_state(s);
}

/* On a thread. With hidepid or without descriptors, only the scheduler tells who is gone. */
static void look_at_all(struct mount_job *job)
{
	for (struct look *l = container_of(job, struct look, job); l->at < l->count; l->at++) {
		struct mount_sight *s = &l->sights[l->at];
		int io_fd = s->calls ? open_proc(s->thread, "io") : -1;
		int state = read_calls(io_fd) > s->calls ? 'Z' : read_state(s);

		if (io_fd >= 0)
			close(io_fd);
		if (state == 'Z' || (!state && sched_getscheduler(s->thread) < 0 && errno == ESRCH))
			s->state = SIGHT_LEFT;
		else if (state == 'D')
			s->state = SIGHT_BLOCKED;
		else if (state)
			s->state = state == 'R' ? SIGHT_RUNNABLE : SIGHT_ASLEEP;
		else
			s->state = SIGHT_HIDDEN;
	}
}

/* A look into /proc blocks while the process is in exec, which closes files and may thereby wait
 * for our caller. Such a thread has left its call. */
static size_t look(struct mount *mt, struct mount_sight *all, size_t count, uint64_t exec_ns)
{
	struct look *l = mem_must_alloc(sizeof(*l) + count * sizeof(*all));
	uint64_t blocked_ns = 0;
	size_t at = 0;

	l->count = count;
	memcpy(l->sights, all, count * sizeof(*all));
	mount__job_start(mt->pools[MOUNT_POOL_WRITES], &l->job, look_at_all);
	while (at < count && blocked_ns < exec_ns && !fiber_interrupted()) {
		bool blocks =
			!mount__job_wait(&l->job, BLOCKED_NS) && mount__job_state(&l->job) == 'D';
		size_t before = at;

		at = l->at;
		blocked_ns = blocks && at == before ? blocked_ns + BLOCKED_NS : 0;
	}
	memcpy(all, l->sights, at * sizeof(*all));
	mount__job_leave(&l->job);
	if (blocked_ns >= exec_ns)
		all[at++].state = SIGHT_LEFT;
	return at;
}

const struct mount_kernel mount__linux = {now_ns, tick_ns, notify, shows, glance, look};

void mount__threads_release(struct mount *mt)
{
	for (unsigned i = 0; i < MOUNT_IO_FILES; i++)
		close_files(&mt->pages.io_files[i]);
}
