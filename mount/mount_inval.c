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

#include "base/err.h"
#include "base/mem.h"
#include "mount/mount_internal.h"

#define THREADS_MAX 64u

struct inval_item {
	void (*work)(void *ctx);
	void (*tell)(void *ctx);
	void *ctx;
	STAILQ_ENTRY(inval_item) link;
};
STAILQ_HEAD(inval_queue, inval_item);

struct mount_inval {
	struct mount *mount;
	pthread_t threads[THREADS_MAX];
	unsigned thread_count; /* of the loop's thread */
	pthread_mutex_t lock;
	pthread_cond_t wake;
	struct inval_queue todo, finished; /* guarded by lock, as what follows */
	unsigned idle, running, todo_count;
	bool stop;
	struct loop_async *async;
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

static void *inval_main(void *arg)
{
	struct mount_inval *iv = arg;
	struct inval_item *it;

	pthread_mutex_lock(&iv->lock);
	for (;;) {
		iv->idle++;
		while (STAILQ_EMPTY(&iv->todo) && !iv->stop)
			pthread_cond_wait(&iv->wake, &iv->lock);
		iv->idle--;
		it = STAILQ_FIRST(&iv->todo);
		if (!it)
			break;
		STAILQ_REMOVE_HEAD(&iv->todo, link);
		iv->todo_count--;
		iv->running++;
		pthread_mutex_unlock(&iv->lock);
		working++;
		while (faulted)
			pause();
		it->work(it->ctx);
		working--;
		pthread_mutex_lock(&iv->lock);
		iv->running--;
		STAILQ_INSERT_TAIL(&iv->finished, it, link);
		loop_async_send(iv->async);
	}
	pthread_mutex_unlock(&iv->lock);
	return NULL;
}

static void on_finished(void *ctx)
{
	struct mount_inval *iv = ctx;
	struct inval_queue done = STAILQ_HEAD_INITIALIZER(done);
	struct inval_item *it, *next;

	pthread_mutex_lock(&iv->lock);
	STAILQ_CONCAT(&done, &iv->finished);
	pthread_mutex_unlock(&iv->lock);
	STAILQ_FOREACH_SAFE(it, &done, link, next) {
		it->tell(it->ctx);
		mem_free(it);
	}
}

/* One more thread when all have something to do. Without one the item waits for those that are there. */
static void hand_over(struct mount_inval *iv, struct inval_item *it)
{
	bool more;

	pthread_mutex_lock(&iv->lock);
	STAILQ_INSERT_TAIL(&iv->todo, it, link);
	iv->todo_count++;
	more = iv->idle < iv->todo_count;
	pthread_cond_signal(&iv->wake);
	pthread_mutex_unlock(&iv->lock);
	if (more && iv->thread_count < THREADS_MAX &&
	    pthread_create(&iv->threads[iv->thread_count], NULL, inval_main, iv) == 0)
		iv->thread_count++;
}

void mount__inval_run(struct mount_inval *iv, void (*work)(void *ctx), void (*done)(void *ctx),
		      void *ctx)
{
	struct inval_item *it = mem_must_alloc(sizeof(*it));

	*it = (struct inval_item){.work = work, .tell = done, .ctx = ctx};
	hand_over(iv, it);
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
	fiber_cond_broadcast(&job->ended);
	if (job->left)
		mem_free(job);
}

void mount__job_start(struct mount_inval *iv, struct mount_job *job,
		      void (*work)(struct mount_job *job))
{
	job->mount = iv->mount;
	job->work = work;
	mount__inval_run(iv, job_works, job_ends, job);
}

bool mount__job_wait(struct mount_job *job, uint64_t ns)
{
	uint64_t end_ns = ns ? env_mono_ns(loop_env(job->mount->loop)) + ns : FIBER_NO_DEADLINE;

	if (!job->done)
		(void)fiber_cond_wait(&job->ended, end_ns);
	return job->done;
}

void mount__job_leave(struct mount_job *job)
{
	job->left = true;
	if (job->done)
		mem_free(job);
}

bool mount__inval_busy(struct mount_inval *iv)
{
	bool busy;

	if (!iv)
		return false;
	pthread_mutex_lock(&iv->lock);
	busy = iv->running > 0 || iv->todo_count > 0;
	pthread_mutex_unlock(&iv->lock);
	return busy;
}

int mount__inval_new(struct mount *mt, struct mount_inval **out)
{
	struct mount_inval *iv = mem_must_alloc(sizeof(*iv));
	int err;

	*iv = (struct mount_inval){.mount = mt};
	STAILQ_INIT(&iv->todo);
	STAILQ_INIT(&iv->finished);
	pthread_mutex_init(&iv->lock, NULL);
	pthread_cond_init(&iv->wake, NULL);
	err = loop_async_new(mt->loop, on_finished, iv, &iv->async);
	if (!err && pthread_create(&iv->threads[0], NULL, inval_main, iv) != 0) {
		loop_async_free(iv->async);
		err = ERR_NOMEM;
	}
	if (err) {
		mem_free(iv);
		return err;
	}
	iv->thread_count = 1;
	*out = iv;
	return 0;
}

void mount__inval_free(struct mount_inval *iv)
{
	struct inval_item *it;

	if (!iv)
		return;
	pthread_mutex_lock(&iv->lock);
	iv->stop = true;
	pthread_cond_broadcast(&iv->wake);
	pthread_mutex_unlock(&iv->lock);
	for (unsigned i = 0; i < iv->thread_count; i++)
		pthread_join(iv->threads[i], NULL);
	while ((it = STAILQ_FIRST(&iv->finished)) != NULL) { /* nobody waits for them */
		STAILQ_REMOVE_HEAD(&iv->finished, link);
		if (it->tell == job_ends)
			mem_free(it->ctx);
		mem_free(it);
	}
	loop_async_free(iv->async);
	pthread_mutex_destroy(&iv->lock);
	pthread_cond_destroy(&iv->wake);
	mem_free(iv);
}
