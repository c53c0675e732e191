/* Quotas on a node (docs/internals/quotas.md). Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_QUOTAS_H
#define PAXFS_KV_NODE_QUOTAS_H

#include "kv/node/access/node_sessions.h"
#include "kv/node/status/node_vitals.h"

struct node_quotas {
	struct node_chore chore; /* the controller's */
	struct kv_volumes *last; /* its last word; owned; NULL: none has come */
	struct kv_deleted *deleted; /* while the chore runs */
	uint8_t full[VOLUME_IDS];
	uint64_t staging_limit[VOLUME_IDS]; /* of a full volume's bytes; 0: it is not full */
	bool any_full;
	uint64_t refusals;
};

void kv__quotas_tend(struct kv_node *n);
void kv__quotas_take(struct kv_node *n, struct slice body); /* KV_NODE_VOLUMES */
void kv__quotas_answer(struct kv_node *n, const struct kv_caller *c,
		       struct slice body);		 /* KV_VOLUME */
int kv__quotas_judge(void *ctx, struct slice command, uint32_t *verdict); /* of kv_replica_io */
void kv__quotas_metrics(struct kv_node *n, struct metrics *m);

#endif
