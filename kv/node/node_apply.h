/* Who runs the jobs of the state machines, and when. Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_APPLY_H
#define PAXFS_KV_NODE_APPLY_H

#include <stdatomic.h>

#include "base/env.h"
#include "net/work_queue.h"
#include "txn/machine/tsm.h"

#define KV_READERS 16u

struct kv_job;
struct kv_node;

struct node_jobs {
	struct work_list list;
	size_t count, bytes;
};

struct node_apply {
	struct work_queue *worker;    /* the apply thread */
	struct node_jobs here, later; /* for the end of this turn; for the timer */
	uint64_t here_barred_ns;      /* the loop runs no job before: one took too long */
	size_t open_bytes;	      /* of the entries in the engine's open batches */
	bool has_query;		      /* the thread has a page of a query, */
	struct node_jobs queries;     /* and these wait for it */
	struct env_timer timer;
	struct tsm_sweeper sweeper;
	struct work_queue *readers[KV_READERS]; /* NULL: not started */
	_Atomic uint64_t probes;		/* so many further reads get a probe */
};

void kv__apply_init(struct kv_node *n);
void kv__apply_push(struct kv_node *n, struct work_item *w); /* a job that writes to the engine */
void kv__node_schedule(struct kv_node *n, struct kv_job *job);
bool kv__apply_turn(struct kv_node *n);	  /* runs the loop's own jobs; false when there were none */
void kv__apply_commit(struct kv_node *n); /* the engine gets all that the loop has executed */
void kv__apply_stop(struct kv_node *n);	  /* the thread gets all that waits */

/* node_readers.c */
/* As kv_apply_run, for a read. If it sets job->read.warmer.missed, the job has not run, and the loop
 * gives it to kv__readers_warm. */
void kv__readers_try(struct kv_node *n, struct kv_job *job, uint64_t now_ns);
void kv__readers_warm(struct kv_node *n, struct kv_job *job);
void kv__readers_take(struct kv_node *n, struct kv_job *job);	   /* the replies with gaps */
uint64_t kv__readers_stall_ns(struct kv_node *n, uint64_t now_ns); /* as work_queue_stall_ns */
void kv__readers_stop(struct kv_node *n);

#endif
