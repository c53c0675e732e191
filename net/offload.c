#include "net/offload.h"

#include <pthread.h>
#include <signal.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/stack_signal.h"
#include "net/hub.h"

struct offload_worker {
	struct offload *pool;
	pthread_t thread;
	bool started;
	unsigned load; /* active jobs */
	pthread_cond_t wake;
	struct offload_jobs waiting;
};

struct offload {
	pthread_mutex_t lock; /* of all lists, `list` of the jobs, and `stopping` */
	pthread_cond_t has_run;
	struct offload_jobs ran;
	bool stopping;
	struct loop_async *async;
	unsigned active, next_worker;
	struct offload_worker workers[OFFLOAD_THREADS];
};

static void move_job(struct offload_job *j, struct offload_jobs *to)
{
	if (j->list)
		TAILQ_REMOVE(j->list, j, link);
	j->list = to;
	if (to)
		TAILQ_INSERT_TAIL(to, j, link);
}

static void run_job(struct offload *o, struct offload_job *j)
{
	j->run(j);
	pthread_mutex_lock(&o->lock);
	move_job(j, &o->ran);
	pthread_mutex_unlock(&o->lock);
	pthread_cond_signal(&o->has_run);
	loop_async_send(o->async);
}

static void *worker_main(void *arg)
{
	struct offload_worker *w = arg;
	struct offload *o = w->pool;

	for (;;) {
		struct offload_job *j;

		pthread_mutex_lock(&o->lock);
		while (!(j = TAILQ_FIRST(&w->waiting)) && !o->stopping)
			pthread_cond_wait(&w->wake, &o->lock);
		if (j)
			move_job(j, NULL);
		pthread_mutex_unlock(&o->lock);
		if (!j)
			return NULL;
		run_job(o, j);
	}
}

/* Signals are for the loop's thread. */
static bool start_worker(struct offload_worker *w)
{
	sigset_t blocked, before;

	sigfillset(&blocked);
	sigdelset(&blocked, STACK_SIGNAL);
	pthread_sigmask(SIG_SETMASK, &blocked, &before);
	w->started = pthread_create(&w->thread, NULL, worker_main, w) == 0;
	if (w->started)
		pthread_setname_np(w->thread, "net");
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	return w->started;
}

/* A job stays with its worker, whose cache knows it, unless another one has less to do. */
static struct offload_worker *choose_worker(struct offload *o, const struct offload_job *j)
{
	struct offload_worker *best = j->worker;

	if (!best)
		best = &o->workers[o->next_worker++ % OFFLOAD_THREADS];
	for (unsigned i = 0; i < OFFLOAD_THREADS; i++)
		if (o->workers[i].load < best->load)
			best = &o->workers[i];
	return best;
}

void offload_start(struct offload *o, struct offload_job *j)
{
	struct offload_worker *w = choose_worker(o, j);

	CHECK(!j->active);
	j->active = true;
	j->worker = w;
	w->load++;
	o->active++;
	if (!w->started && !start_worker(w)) {
		run_job(o, j);
		return;
	}
	pthread_mutex_lock(&o->lock);
	move_job(j, &w->waiting);
	pthread_mutex_unlock(&o->lock);
	pthread_cond_signal(&w->wake);
}

void offload_finish(struct offload *o, struct offload_job *j)
{
	bool has_run;

	CHECK(j->active);
	pthread_mutex_lock(&o->lock);
	while (!j->list)
		pthread_cond_wait(&o->has_run, &o->lock);
	has_run = j->list == &o->ran;
	move_job(j, NULL);
	pthread_mutex_unlock(&o->lock);
	if (!has_run)
		j->run(j);
	j->active = false;
	j->worker->load--;
	o->active--;
}

/* A callback may finish other jobs, and start new ones. The latter must not prolong the turn. */
static void on_ran(void *ctx)
{
	struct offload *o = ctx;

	for (unsigned left = o->active; left > 0; left--) {
		struct offload_job *j;

		pthread_mutex_lock(&o->lock);
		j = TAILQ_FIRST(&o->ran);
		pthread_mutex_unlock(&o->lock);
		if (!j)
			return;
		offload_finish(o, j);
		j->done(j);
	}
}

int net_use_workers(struct loop *l)
{
	struct offload *o = mem_must_alloc(sizeof(*o));
	int err = loop_async_new(l, on_ran, o, &o->async);

	CHECK(hub_of(l)->offload == NULL);
	if (err) {
		mem_free(o);
		return err;
	}
	pthread_mutex_init(&o->lock, NULL);
	pthread_cond_init(&o->has_run, NULL);
	TAILQ_INIT(&o->ran);
	for (struct offload_worker *w = o->workers; w < o->workers + OFFLOAD_THREADS; w++) {
		w->pool = o;
		pthread_cond_init(&w->wake, NULL);
		TAILQ_INIT(&w->waiting);
	}
	hub_of(l)->offload = o;
	return 0;
}

void offload_free(struct offload *o)
{
	if (!o)
		return;
	CHECK(o->active == 0);
	pthread_mutex_lock(&o->lock);
	o->stopping = true;
	pthread_mutex_unlock(&o->lock);
	for (struct offload_worker *w = o->workers; w < o->workers + OFFLOAD_THREADS; w++) {
		pthread_cond_signal(&w->wake);
		if (w->started)
			pthread_join(w->thread, NULL);
		pthread_cond_destroy(&w->wake);
	}
	loop_async_free(o->async);
	pthread_cond_destroy(&o->has_run);
	pthread_mutex_destroy(&o->lock);
	mem_free(o);
}
