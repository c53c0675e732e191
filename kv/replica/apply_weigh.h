/* The size of a shard, and where a split halves it. */
#ifndef PAXFS_KV_APPLY_WEIGH_H
#define PAXFS_KV_APPLY_WEIGH_H

#include "kv/replica/apply.h"

/* Fills @w from its `from` and `to`. Errors as of engine_estimate. */
int apply_weigh(struct engine_group *g, struct kv_weight *w);

#endif
