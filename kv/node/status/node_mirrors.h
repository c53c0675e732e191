/* How far standbys are behind. Meta's leader computes it from the records, so a dead mirror shows. */
#ifndef PAXFS_KV_NODE_MIRRORS_H
#define PAXFS_KV_NODE_MIRRORS_H

#include "base/metric.h"
#include "kv/node/node.h"

struct kv_sites;

struct kv_mirror_lag {
	char standby[9];   /* the start of its store's id, in hex */
	bool has_step;	   /* else the lag counts from the start of the first copy */
	bool base_dropped; /* for lack of space */
	uint64_t lag_ns, every_ns;
};

/* Borrowed until the loop goes on. NULL unless the node leads meta, and has read the records. */
const struct kv_sites *kv_node_sites(struct kv_node *n);
/* A standby has one lag, and a source one for each standby. False: @index is past them. */
bool kv_node_mirror_lag(struct kv_node *n, uint32_t index, struct kv_mirror_lag *out);
void kv_node_mirror_metrics(struct kv_node *n, struct metrics *m);

#endif
