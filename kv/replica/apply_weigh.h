/* The size of a shard, where a split halves it, and its largest place. */
#ifndef PAXFS_KV_APPLY_WEIGH_H
#define PAXFS_KV_APPLY_WEIGH_H

#include "kv/replica/apply.h"

/* Fills @w from its `from`, `to` and `large_bytes_min`. Errors as of engine_estimate. */
int apply_weigh(struct engine_group *g, struct kv_weight *w);

#endif
