/* The engine's own threads. */
#include <time.h>

#include "base/check.h"
#include "base/env.h"
#include "base/err.h"
#include "base/thread.h"
#include "kv/engine/rocks/engine_rocks.h"

void rocks__pause(void)
{
	(void)nanosleep(&(struct timespec){.tv_nsec = ROCKS_PAUSE_NS}, NULL);
}

void rocks__worker_init(struct rocks_worker *w)
{
	pthread_condattr_t attr;

	CHECK(pthread_mutex_init(&w->lock, NULL) == 0);
	CHECK(pthread_condattr_init(&attr) == 0);
	CHECK(pthread_condattr_setclock(&attr, CLOCK_MONOTONIC) == 0);
	CHECK(pthread_cond_init(&w->changed, &attr) == 0);
	pthread_condattr_destroy(&attr);
}

void rocks__worker_release(struct rocks_worker *w)
{
	CHECK(!w->runs);
	pthread_cond_destroy(&w->changed);
	pthread_mutex_destroy(&w->lock);
}

int rocks__worker_start(struct rocks_worker *w, void *(*run)(void *arg), void *arg)
{
	int errnum;

	CHECK(!w->runs);
	errnum = thread_start("engine", THREAD_STACK_SIGNAL, run, arg, &w->thread);
	w->runs = errnum == 0;
	return errnum ? err_from_errno(errnum) : 0;
}

static void tell(struct rocks_worker *w, bool *what)
{
	pthread_mutex_lock(&w->lock);
	*what = true;
	pthread_cond_broadcast(&w->changed);
	pthread_mutex_unlock(&w->lock);
}

void rocks__worker_stop(struct rocks_worker *w)
{
	tell(w, &w->stop);
	if (w->runs)
		CHECK(pthread_join(w->thread, NULL) == 0);
	w->runs = false;
}

void rocks__worker_wake(struct rocks_worker *w)
{
	tell(w, &w->woken);
}

bool rocks__worker_sleep(struct rocks_worker *w, uint64_t ns)
{
	uint64_t end = mono_clock_ns() + ns;
	struct timespec until = {.tv_sec = (time_t)(end / NS_PER_S), .tv_nsec = (long)(end % NS_PER_S)};
	bool goes_on;

	pthread_mutex_lock(&w->lock);
	while (!w->stop && !w->woken && pthread_cond_timedwait(&w->changed, &w->lock, &until) == 0)
		continue;
	w->woken = false;
	goes_on = !w->stop;
	pthread_mutex_unlock(&w->lock);
	return goes_on;
}
