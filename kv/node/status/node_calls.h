/* The calls that run in a node (observe/recording/README.md, "Slow calls"). Shared inside kv/node/ only.
 * Without cfg.tracer these functions do nothing. */
#ifndef PAXFS_KV_NODE_CALLS_H
#define PAXFS_KV_NODE_CALLS_H

#include "kv/node/node_internal.h"

void kv__calls_new(struct kv_node *n);
void kv__calls_free(struct kv_node *n); /* after the replicas */

/* Before a replica gets a request, and before its one answer leaves. */
void kv__call_begin(struct node_group *g, struct kv_caller *c, struct slice body);
void kv__call_end(struct kv_node *n, const struct kv_caller *c, int err, size_t answer_bytes);

void kv__call_txn_out(struct kv_node *n, struct kv_txn_frame *f); /* sets f->trace */
void kv__call_txn_in(struct kv_node *n, const struct kv_txn_frame *f);
void kv__call_held_up(struct kv_node *n, const struct net_frame *f); /* KV_NODE_HELD_UP */

uint64_t kv__frame_trace(const struct net_frame *f); /* or 0 */
int kv__send_traced(struct kv_node *n, uint32_t to, uint8_t type, uint64_t trace,
		    const struct slice *parts, unsigned count);

#endif
