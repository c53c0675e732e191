/* Threads for calls that wait for the kernel while it may wait for this mount.
 *
 * A notification waits for pages that are being read or written back, and this mount's loop must
 * answer those READs and WRITEs meanwhile. That can take as long as a majority is down. So each
 * call gets a thread, and none waits for another's.
 */
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "mount/mount_internal.h"
#include "net/work_queue.h"

#define THREADS_MAX 64u
#define BLOCKED_NS  (5 * NS_PER_S) /* /proc waits for a process in exec, which may wait for us */

struct inval_item {
	void (*work)(void *ctx);
	void (*tell)(void *ctx);
	void *ctx;
	const struct mount_inval *pool;
	struct work_item item;
};

struct mount_inval {
	struct mount *mount;
	struct work_queue *queue;
	uint64_t jobs_done;
	bool ended; /* nobody waits for the items any more */
};

static atomic_uint working; /* threads of all pools */
static atomic_bool faulted;
static const char *crash_file; /* tells tests of a crash that the successor would hide */

/* A core dump waits for all threads, and the kernel may hold one until the loop answers a request. The
 * process would neither serve nor die. */
static void on_fault(int signum)
{
	faulted = true;
	if (crash_file)
		close(open(crash_file, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0644));
	(void)raise(working > 0 ? SIGKILL : signum);
}

void mount_die_at_faults(void)
{
	static const int faults[] = {SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGQUIT, SIGSEGV};
	static char stack[65536]; /* a fiber may have overrun its own */
	struct sigaction act = {.sa_handler = on_fault, .sa_flags = (int)SA_RESETHAND | SA_ONSTACK}, was;
	stack_t present;

	crash_file = secure_getenv("PAXFS_CRASH_FILE");
	if (sigaltstack(NULL, &present) == 0 && (present.ss_flags & SS_DISABLE))
		(void)sigaltstack(&(stack_t){.ss_sp = stack, .ss_size = sizeof(stack)}, NULL);
	for (size_t i = 0; i < sizeof(faults) / sizeof(faults[0]); i++)
		if (sigaction(faults[i], NULL, &was) == 0 && was.sa_handler == SIG_DFL)
			(void)sigaction(faults[i], &act, NULL);
}

static void item_works(struct work_item *w)
{
	const struct inval_item *it = container_of(w, struct inval_item, item);

	working++;
	while (faulted)
		pause();
	it->work(it->ctx);
	working--;
}

static void job_ends(void *ctx);

static void item_ends(struct work_item *w)
{
	struct inval_item *it = container_of(w, struct inval_item, item);

	if (!it->pool->ended)
		it->tell(it->ctx);
	else if (it->tell == job_ends)
		mount__job_leave(it->ctx);
	mem_free(it);
}

void mount__inval_run(struct mount_inval *iv, void (*work)(void *ctx), void (*done)(void *ctx),
		      void *ctx)
{
	struct inval_item *it = mem_must_alloc(sizeof(*it));

	*it = (struct inval_item){work, done, ctx, iv, {.run = item_works, .done = item_ends}};
	work_queue_push(iv->queue, &it->item);
}

struct inval_wait {
	void (*work)(void *ctx);
	void *ctx;
	struct fiber *fiber;
	bool done;
};

static void wait_works(void *ctx)
{
	const struct inval_wait *w = ctx;

	w->work(w->ctx);
}

static void wait_ends(void *ctx)
{
	struct inval_wait *w = ctx;

	w->done = true;
	fiber_wake(w->fiber);
}

void mount__inval_wait(struct mount_inval *iv, void (*work)(void *ctx), void *ctx)
{
	struct inval_wait w = {.work = work, .ctx = ctx, .fiber = fiber_self()};

	mount__inval_run(iv, wait_works, wait_ends, &w);
	while (!w.done)
		fiber_park();
}

static void job_works(void *ctx)
{
	struct mount_job *job = ctx;

	job->thread = gettid();
	job->work(job);
}

static void job_ends(void *ctx)
{
	struct mount_job *job = ctx;

	job->done = true;
	job->pool->jobs_done++;
	fiber_cond_broadcast(&job->ended);
	mount__job_leave(job);
}

void mount__job_start(struct mount_inval *iv, struct mount_job *job,
		      void (*work)(struct mount_job *job))
{
	job->mount = iv->mount;
	job->pool = iv;
	job->work = work;
	job->users = 2; /* the starter and the thread */
	mount__inval_run(iv, job_works, job_ends, job);
}

bool mount__job_wait(struct mount_job *job, uint64_t ns)
{
	uint64_t end_ns = ns ? env_mono_ns(loop_env(job->mount->loop)) + ns : FIBER_NO_DEADLINE;

	if (!job->done)
		(void)fiber_cond_wait(&job->ended, end_ns);
	return job->done;
}

char mount__job_state(const struct mount_job *job)
{
	struct proc_stat stat;

	(void)proc_stat(job->mount->own_proc ? job->thread : 0, &stat);
	return stat.state;
}

bool mount__job_await(struct mount_job *job, const _Atomic uint64_t *steps)
{
	bool interrupted = false, blocked = false;

	while (!job->done && !blocked) {
		uint64_t end_ns = env_mono_ns(loop_env(job->mount->loop)) + BLOCKED_NS;
		uint64_t before = steps ? *steps : 0, jobs_done = job->pool->jobs_done;
		bool was_queued = job->thread == 0;

		while (!job->done && fiber_cond_wait(&job->ended, end_ns) != ERR_TIMEOUT) {
			interrupted |= fiber_interrupted();
			fiber_interrupt_clear();
		}
		if (was_queued && job->pool->jobs_done != jobs_done)
			continue;
		blocked = !job->done && (!steps || *steps == before) && mount__job_state(job) != 'R';
	}
	if (interrupted)
		fiber_interrupt(fiber_self());
	return job->done;
}

void mount__job_join(struct mount_job *job)
{
	job->users++;
}

void mount__job_leave(struct mount_job *job)
{
	CHECK(job->users > 0);
	if (--job->users > 0)
		return;
	if (job->release)
		job->release(job);
	mem_free(job);
}

bool mount__inval_busy(struct mount_inval *iv)
{
	return iv && work_queue_busy(iv->queue);
}

int mount__inval_new(struct mount *mt, struct mount_inval **out)
{
	struct work_threads threads = {"kernel-calls", THREAD_SAME_SIGNALS, .max = THREADS_MAX};
	struct mount_inval *iv = mem_must_alloc(sizeof(*iv));
	int err = work_queue_new_with(mt->loop, threads, &iv->queue);

	if (err) {
		mem_free(iv);
		return err;
	}
	iv->mount = mt;
	*out = iv;
	return 0;
}

void mount__inval_free(struct mount_inval *iv)
{
	if (!iv)
		return;
	iv->ended = true;
	work_queue_free(iv->queue);
	mem_free(iv);
}
