/* Answers to KV_STATUS. Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_STATUS_H
#define PAXFS_KV_NODE_STATUS_H

#include "base/list.h"
#include "kv/wire.h"

#define KV_STATUS_WAIT_NS   (250 * NS_PER_MS) /* for figures of the apply thread */
#define KV_STATUS_WAITS_MAX 64u
#define KV_ESTIMATE_NS	    (5 * NS_PER_S)    /* a status renews older keys and bytes */
#define KV_STALL_NS	    (500 * NS_PER_MS) /* worth a status note */

struct kv_caller;
struct kv_node;

struct status_calls { /* that wait for the apply thread */
	TAILQ_HEAD(, status_wait) waits;
	uint32_t count;
};

void kv__status_request(struct kv_node *n, const struct kv_caller *c, struct slice body);
void kv__status_free(struct kv_node *n);

#endif
