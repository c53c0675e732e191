#include <semaphore.h>

#include "net/work_queue.h"
#include "tests/lib/check.h"

#define JOBS 4u

static struct job {
	struct work_item item;
	sem_t began, may_end;
	pthread_t thread;
	unsigned runs, place; /* among those that came back, from 1 */
	struct job *finishes; /* in `done` */
} jobs[JOBS];
static struct loop *loop;
static struct work_queue *queue;
static unsigned returned, expected;
static _Atomic unsigned wakes;
static thread_local struct job *ends_at_wait;

void __real_loop_async_send(struct loop_async *a);
void __wrap_loop_async_send(struct loop_async *a);
int __real_pthread_cond_wait(pthread_cond_t *c, pthread_mutex_t *m);
int __wrap_pthread_cond_wait(pthread_cond_t *c, pthread_mutex_t *m);

void __wrap_loop_async_send(struct loop_async *a)
{
	wakes++;
	__real_loop_async_send(a);
}

int __wrap_pthread_cond_wait(pthread_cond_t *c, pthread_mutex_t *m)
{
	if (ends_at_wait)
		sem_post(&ends_at_wait->may_end);
	ends_at_wait = NULL;
	return __real_pthread_cond_wait(c, m);
}

static void run(struct work_item *w)
{
	struct job *j = container_of(w, struct job, item);

	j->thread = pthread_self();
	sem_post(&j->began);
	sem_wait(&j->may_end);
	j->runs++;
}

static void done(struct work_item *w)
{
	struct job *j = container_of(w, struct job, item);

	j->place = ++returned;
	if (j->finishes)
		work_queue_finish(queue, &j->finishes->item);
	if (returned == expected)
		loop_stop(loop);
}

static void begin(unsigned threads)
{
	returned = expected = 0;
	wakes = 0;
	for (struct job *j = jobs; j < jobs + JOBS; j++) {
		*j = (struct job){.item = {.run = run, .done = done}};
		sem_init(&j->began, 0, 0);
		sem_init(&j->may_end, 0, 0);
	}
	CHECK_OK(loop_new(&loop, NULL));
	CHECK_OK(work_queue_new_with(loop, (struct work_threads){"test", .max = threads}, &queue));
}

static void end(void)
{
	for (unsigned i = 0; i < JOBS; i++)
		sem_post(&jobs[i].may_end);
	work_queue_free(queue);
	loop_free(loop);
}

static void push_quick(unsigned i)
{
	sem_post(&jobs[i].may_end);
	work_queue_push(queue, &jobs[i].item);
}

static void push_held(unsigned i)
{
	work_queue_push(queue, &jobs[i].item);
	sem_wait(&jobs[i].began);
}

static void await(unsigned count)
{
	expected = count;
	loop_run(loop);
}

static void jobs_come_back_in_order_even_at_the_end(void)
{
	begin(1);
	push_held(0);
	for (unsigned i = 1; i < JOBS; i++)
		push_quick(i);
	CHECK_INT_EQ(work_queue_pending(queue), JOBS);
	end();
	for (unsigned i = 0; i < JOBS; i++)
		CHECK_TRUE(jobs[i].runs == 1 && jobs[i].place == i + 1);
}

static void a_job_waits_only_at_the_limit_of_threads(void)
{
	begin(3);
	for (unsigned i = 0; i < 3; i++)
		push_held(i);
	push_quick(3);
	sem_post(&jobs[1].may_end);
	await(2);
	CHECK_TRUE(pthread_equal(jobs[3].thread, jobs[1].thread));
	CHECK_TRUE(work_queue_busy(queue));
	end();
}

static void a_free_thread_takes_the_next_job(void)
{
	begin(3);
	for (unsigned i = 0; i < 200; i++) {
		push_quick(i > 0);
		await(i + 1);
		CHECK_FALSE(work_queue_busy(queue));
		CHECK_TRUE(pthread_equal(jobs[i > 0].thread, jobs[0].thread));
	}
	end();
}

static void unhurried_jobs_wake_the_loop_once_for_a_batch(void)
{
	begin(1);
	for (unsigned i = 0; i < JOBS; i++)
		jobs[i].item.unhurried = true;
	push_held(0);
	for (unsigned i = 1; i < JOBS; i++)
		push_quick(i);
	end();
	CHECK_INT_EQ(wakes, 2);
}

static void finish_takes_a_job_from_each_state(void)
{
	begin(1);
	for (unsigned i = 0; i < 3; i++)
		push_quick(i);
	push_held(3);
	work_queue_finish(queue, &jobs[2].item); /* ran */
	jobs[0].finishes = &jobs[1];		 /* returning */
	await(1);
	push_quick(2);
	work_queue_finish(queue, &jobs[2].item); /* todo */
	CHECK_TRUE(pthread_equal(jobs[2].thread, pthread_self()));
	ends_at_wait = &jobs[3];
	work_queue_finish(queue, &jobs[3].item); /* running */
	CHECK_TRUE(jobs[1].runs == 1 && jobs[2].runs == 2 && jobs[3].runs == 1);
	CHECK_FALSE(work_queue_busy(queue));
	end();
	CHECK_INT_EQ(returned, 1);
}

static void a_stall_lasts_until_a_job_comes_back(void)
{
	begin(1);
	CHECK_INT_EQ(work_queue_stall_ns(queue, 5), 0);
	push_quick(0);
	push_held(1);
	CHECK_INT_EQ(work_queue_stall_ns(queue, 10), 0);
	CHECK_INT_EQ(work_queue_stall_ns(queue, 17), 7);
	await(1);
	CHECK_INT_EQ(work_queue_stall_ns(queue, 20), 0);
	end();
}

static const struct check_test tests[] = {
	CHECK_TEST(jobs_come_back_in_order_even_at_the_end),
	CHECK_TEST(a_job_waits_only_at_the_limit_of_threads),
	CHECK_TEST(a_free_thread_takes_the_next_job),
	CHECK_TEST(unhurried_jobs_wake_the_loop_once_for_a_batch),
	CHECK_TEST(finish_takes_a_job_from_each_state),
	CHECK_TEST(a_stall_lasts_until_a_job_comes_back),
};
CHECK_MAIN(tests)
