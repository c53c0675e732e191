/* A node's fibers wait here for a job or for a peer's answer. Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_AWAIT_H
#define PAXFS_KV_NODE_AWAIT_H

#include "kv/replica/apply.h"
#include "kv/wire.h"

struct fiber;
struct node_group;
struct node_peer;

/* One job or file write at a time, for one fiber. Starts as all zero. */
struct node_await {
	struct fiber *waiter; /* NULL: the fiber does something else meanwhile */
	bool pending;
	bool stuck; /* kv_job.stuck of the last job */
	int err;    /* until kv__await() returns it */
};

/* A job of @group that reports to @await, which must be idle. The caller must schedule the job. */
struct kv_job *kv__await_job(struct node_await *await, struct node_group *group,
			     enum kv_job_kind kind);
/* A kv_file_done_fn. Set `pending` before the write. */
void kv__await_done(void *ctx, int err);
/* Returns the error of the work, once. Interrupts do not end the wait. */
int kv__await(struct node_await *await);
/* Schedules a job of kv__await_job(), which it takes, and waits for it. */
int kv__await_run(struct kv_job *job);

struct peer_call {
	uint8_t type;
	uint64_t quiet_ns; /* the call ends after so long a silence */
	struct buf request, reply;
	struct kv_envelope answer; /* points into `reply` */
};

/* Returns the error of the call, or else that of its answer. ERR_UNREACHABLE: @peer is NULL or
 * gone. ERR_IDENTITY: a rescue separates the two nodes. */
int kv__peer_call(const struct node_peer *peer, struct peer_call *call);
void kv__peer_call_release(struct peer_call *call);

#endif
