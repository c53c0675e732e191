/* Linux behind struct mount_kernel: the clock of its timeouts, notices, and threads in /proc. */
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "mount/cache/mount_pages.h"
#include "mount/mount_threads.h"

#define BLOCKED_NS (2 * NS_PER_MS)   /* between two checks whether a look blocks */
#define SEEK_NS	   (150 * NS_PER_US) /* for a caller that has not gone to sleep yet */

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

/* Sets the CPU time. The state is 0 unless the result is PROC_SEEN. */
static enum proc_result read_state(struct mount_sight *s, char *state)
{
	struct proc_stat stat;
	enum proc_result result = proc_stat(s->thread, &stat);

	*state = stat.state;
	if (result == PROC_SEEN) {
		s->user = stat.user_ticks + 1;
		s->ticks = stat.user_ticks + stat.system_ticks + 1;
	}
	return result;
}

/* lseek sends the same GETATTR as read, and is not counted. A look slows the request down, so
 * looks have a budget, unless the file is open with O_WRONLY. */
bool mount__thread_seeks(struct mount_pages *p, pid_t thread)
{
	struct mount *mt = p->mount;
	uint64_t began_ns = env_mono_ns(loop_env(mt->loop));
	bool is_optional = p->opens <= p->readers, seeks;
	struct proc_call call;

	if (thread == 0 || (is_optional && !mount__thread_affords(mt, thread)))
		return false;
	seeks = mount__thread_call(mt, thread, SEEK_NS, &call) == 0 && call.number == SYS_lseek;
	if (is_optional)
		mount__thread_pay(mt, thread, began_ns);
	return seeks;
}

static bool shows(pid_t thread)
{
	char path[PROC_PATH_SIZE];

	return access(proc_path(path, thread, "stat"), R_OK) == 0;
}

static void glance(struct mount *mt, struct mount_sight *s, bool times)
{
	s->calls = mount__thread_calls(mt, s->thread);
	if (times)
		(void)read_state(s, &(char){0});
}

static bool has_finished_call(const struct mount_sight *s)
{
	struct buf io = BUF_INIT;
	bool finished = s->calls && proc_read(s->thread, "io", &io) == PROC_SEEN &&
			mount__calls_in(proc_text(&io)) > s->calls;

	buf_release(&io);
	return finished;
}

/* On a thread. */
static void look_at_all(struct mount_job *job)
{
	for (struct look *l = container_of(job, struct look, job); l->at < l->count; l->at++) {
		struct mount_sight *s = &l->sights[l->at];
		char state;

		if (has_finished_call(s) || read_state(s, &state) == PROC_GONE || state == 'Z')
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
