#include "net/offload.h"

#include "base/check.h"
#include "base/mem.h"
#include "net/hub.h"
#include "net/work_queue.h"

struct offload {
	unsigned next_worker;
	struct work_queue *workers[OFFLOAD_THREADS];
};

static void run_job(struct work_item *w)
{
	struct offload_job *j = container_of(w, struct offload_job, item);

	j->run(j);
}

static void on_ran(struct work_item *w)
{
	struct offload_job *j = container_of(w, struct offload_job, item);

	j->active = false;
	j->done(j);
}

/* A job stays with its worker, whose cache knows it, unless another one has less to do. */
void offload_start(struct offload *o, struct offload_job *j)
{
	CHECK(!j->active);
	if (!j->worker)
		j->worker = o->workers[o->next_worker++ % OFFLOAD_THREADS];
	for (unsigned i = 0; i < OFFLOAD_THREADS; i++)
		if (work_queue_pending(o->workers[i]) < work_queue_pending(j->worker))
			j->worker = o->workers[i];
	j->active = true;
	j->item = (struct work_item){.run = run_job, .done = on_ran};
	work_queue_push(j->worker, &j->item);
}

void offload_finish(struct offload_job *j)
{
	CHECK(j->active);
	work_queue_finish(j->worker, &j->item);
	j->active = false;
}

int net_use_workers(struct loop *l)
{
	struct work_threads threads = {"net", THREAD_STACK_SIGNAL, .max = 1, .lazy = true};
	struct offload *o = mem_must_alloc(sizeof(*o));
	int err = 0;

	CHECK(hub_of(l)->offload == NULL);
	for (unsigned i = 0; !err && i < OFFLOAD_THREADS; i++)
		err = work_queue_new_with(l, threads, &o->workers[i]);
	if (err)
		offload_free(o);
	else
		hub_of(l)->offload = o;
	return err;
}

void offload_free(struct offload *o)
{
	for (unsigned i = 0; o && i < OFFLOAD_THREADS && o->workers[i]; i++) {
		CHECK(work_queue_pending(o->workers[i]) == 0);
		work_queue_free(o->workers[i]);
	}
	mem_free(o);
}
