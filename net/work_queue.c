#include "net/work_queue.h"

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"

struct work_queue {
	pthread_mutex_t lock; /* for this block */
	pthread_cond_t wake, has_run;
	struct work_list todo, ran;
	size_t todo_count, running;
	size_t batch; /* jobs at the head of `todo` that an unhurried job may wait for */
	bool stopping, awaited;

	struct loop_async *async;
	struct work_threads cfg;
	struct work_list returning;
	size_t pending;
	uint64_t seen_busy_ns; /* 0: a job has come back since */
	unsigned thread_count;
	pthread_t threads[];
};

/* With the lock. NULL: no job waits. */
static struct work_item *take(struct work_queue *q)
{
	struct work_item *job = STAILQ_FIRST(&q->todo);

	if (!job)
		return NULL;
	CHECK(q->batch <= q->todo_count);
	STAILQ_REMOVE_HEAD(&q->todo, link);
	q->todo_count--;
	q->batch = q->batch > 0 ? q->batch - 1 : q->todo_count;
	q->running++;
	return job;
}

/* Waits for a job, and runs jobs until none is left. False: the queue stops. */
static bool run_jobs(struct work_queue *q)
{
	struct work_item *job;

	pthread_mutex_lock(&q->lock);
	while (!(job = take(q)) && !q->stopping)
		pthread_cond_wait(&q->wake, &q->lock);
	pthread_mutex_unlock(&q->lock);
	if (!job)
		return false;
	while (job) {
		bool tell;

		job->run(job);
		pthread_mutex_lock(&q->lock);
		tell = !job->unhurried || q->batch == 0;
		q->running--;
		STAILQ_INSERT_TAIL(&q->ran, job, link);
		if (q->awaited)
			pthread_cond_signal(&q->has_run);
		job = take(q);
		pthread_mutex_unlock(&q->lock);
		if (tell)
			loop_async_send(q->async);
	}
	return true;
}

static void *work_main(void *q)
{
	while (run_jobs(q))
		continue;
	return NULL;
}

static int add_thread(struct work_queue *q)
{
	pthread_t *thread = &q->threads[q->thread_count];
	int errnum = thread_start(q->cfg.name, q->cfg.signals, work_main, q, thread);

	q->thread_count += errnum == 0;
	return errnum ? err_from_errno(errnum) : 0;
}

static void count_return(struct work_queue *q)
{
	CHECK(q->pending > 0);
	q->pending--;
	q->seen_busy_ns = 0;
}

static void deliver(void *ctx)
{
	struct work_queue *q = ctx;
	struct work_item *job;

	pthread_mutex_lock(&q->lock);
	STAILQ_CONCAT(&q->returning, &q->ran);
	pthread_mutex_unlock(&q->lock);
	while ((job = STAILQ_FIRST(&q->returning)) != NULL) {
		STAILQ_REMOVE_HEAD(&q->returning, link);
		count_return(q);
		job->done(job);
	}
}

int work_queue_new_with(struct loop *l, struct work_threads threads, struct work_queue **out)
{
	struct work_queue *q = mem_must_alloc(sizeof(*q) + threads.max * sizeof(pthread_t));
	int err = loop_async_new(l, deliver, q, &q->async);

	CHECK(threads.max > 0);
	q->cfg = threads;
	STAILQ_INIT(&q->todo);
	STAILQ_INIT(&q->ran);
	STAILQ_INIT(&q->returning);
	pthread_mutex_init(&q->lock, NULL);
	pthread_cond_init(&q->wake, NULL);
	pthread_cond_init(&q->has_run, NULL);
	if (!err && !threads.lazy)
		err = add_thread(q);
	if (err)
		work_queue_free(q);
	else
		*out = q;
	return err;
}

int work_queue_new(struct loop *l, const char *name, struct work_queue **out)
{
	return work_queue_new_with(l, (struct work_threads){name, THREAD_STACK_SIGNAL, .max = 1}, out);
}

void work_queue_free(struct work_queue *q)
{
	if (!q)
		return;
	pthread_mutex_lock(&q->lock);
	q->stopping = true;
	pthread_mutex_unlock(&q->lock);
	for (unsigned i = 0; i < q->thread_count; i++)
		pthread_cond_signal(&q->wake); /* the simulator has no broadcast */
	for (unsigned i = 0; i < q->thread_count; i++)
		pthread_join(q->threads[i], NULL);
	deliver(q);
	CHECK(q->pending == 0);
	loop_async_free(q->async);
	pthread_cond_destroy(&q->wake);
	pthread_cond_destroy(&q->has_run);
	pthread_mutex_destroy(&q->lock);
	mem_free(q);
}

void work_queue_push(struct work_queue *q, struct work_item *job)
{
	size_t ahead;

	CHECK(!q->stopping);
	q->pending++;
	pthread_mutex_lock(&q->lock);
	STAILQ_INSERT_TAIL(&q->todo, job, link);
	ahead = q->running + q->todo_count++;
	pthread_mutex_unlock(&q->lock);
	if (ahead < q->thread_count)
		pthread_cond_signal(&q->wake);
	else if (q->thread_count < q->cfg.max && add_thread(q) != 0 && q->thread_count == 0)
		(void)run_jobs(q);
}

static bool remove_from(struct work_list *list, const struct work_item *job)
{
	struct work_item *found = STAILQ_FIRST(list);

	while (found && found != job)
		found = STAILQ_NEXT(found, link);
	if (found)
		STAILQ_REMOVE(list, found, work_item, link);
	return found != NULL;
}

void work_queue_finish(struct work_queue *q, struct work_item *job)
{
	bool unbegun;

	count_return(q);
	if (remove_from(&q->returning, job))
		return;
	pthread_mutex_lock(&q->lock);
	unbegun = remove_from(&q->todo, job);
	q->todo_count -= unbegun;
	q->batch = 0;
	q->awaited = true;
	while (!unbegun && !remove_from(&q->ran, job)) {
		CHECK(q->running > 0);
		pthread_cond_wait(&q->has_run, &q->lock);
	}
	q->awaited = false;
	pthread_mutex_unlock(&q->lock);
	if (unbegun)
		job->run(job);
}

size_t work_queue_pending(const struct work_queue *q)
{
	return q->pending;
}

bool work_queue_busy(struct work_queue *q)
{
	bool busy;

	pthread_mutex_lock(&q->lock);
	busy = q->running + q->todo_count > 0;
	pthread_mutex_unlock(&q->lock);
	return busy;
}

uint64_t work_queue_stall_ns(struct work_queue *q, uint64_t now_ns)
{
	if (q->pending == 0)
		return 0;
	if (q->seen_busy_ns == 0)
		q->seen_busy_ns = now_ns;
	return now_ns - q->seen_busy_ns;
}
