/* Threads that run jobs, and give each back to the loop (README.md, "Work queues").
 * All functions run on the loop's thread. */
#ifndef PAXFS_NET_WORK_QUEUE_H
#define PAXFS_NET_WORK_QUEUE_H

#include "base/thread.h"
#include "base/work_item.h"
#include "net/loop.h"

struct work_queue;

struct work_threads {
	const char *name; /* static */
	enum thread_signals signals;
	unsigned max; /* another one starts when a job finds all busy */
	bool lazy;    /* even the first waits for a job. If it cannot start, the push runs the job */
};

/* ERR_NOMEM, ERR_IO. work_queue_new() starts one thread, which takes only STACK_SIGNAL. */
int work_queue_new(struct loop *l, const char *name, struct work_queue **out);
int work_queue_new_with(struct loop *l, struct work_threads threads, struct work_queue **out);
/* Runs all pending jobs, calls their `done`, and ends the threads. Not from a `done`; takes NULL. */
void work_queue_free(struct work_queue *q);

void work_queue_push(struct work_queue *q, struct work_item *job); /* borrows @job while pending */
/* Waits until the pending @job has run, or runs it here if it has not begun. `done` is not called. */
void work_queue_finish(struct work_queue *q, struct work_item *job);

size_t work_queue_pending(const struct work_queue *q); /* jobs that have not come back */
bool work_queue_busy(struct work_queue *q);	       /* a job waits or runs */
/* For how long calls of this have found jobs pending, and none has come back. */
uint64_t work_queue_stall_ns(struct work_queue *q, uint64_t now_ns);

#endif
