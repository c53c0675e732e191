/* Joins each replica to the rules of kv/repair/. Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_COPY_H
#define PAXFS_KV_NODE_COPY_H

#include "kv/repair/copy.h"
#include "kv/roster/report.h"

struct kv_node;
struct node_group;

struct node_copies {
	bool has_file;	    /* `kept` */
	uint32_t saved_crc; /* of its last write */
};

/* With the facts of this moment. Borrowed from @g. */
const struct copy *kv__copy(const struct node_group *g);
enum copy_action kv__copy_step(struct node_group *g, struct copy_event e);
bool kv__copy_is_unconfirmed(const struct node_group *g); /* no majority has confirmed its tally */
void kv__copy_report(const struct node_group *g, struct kv_group_report *out);

/* Its state is gone, discarded or proved wrong, so it takes part in no dispute. */
bool kv__copy_concedes(const struct node_group *g);
void kv__copy_disputed(struct node_group *g); /* after each change of g->repair.copy.dispute */
/* The operator's word. ERR_NOT_FOUND: it has no state. ERR_CONDITION: no repair can follow. */
int kv__copy_discard(struct node_group *g);

bool kv__copies_may_be_kept(const struct kv_node *n); /* by its files; needs no engine */
void kv__copies_load(struct kv_node *n); /* before the replicas exist */
void kv__copies_tend(struct kv_node *n); /* every KV_POLL_NS at least */

#endif
