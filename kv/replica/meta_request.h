/* Requests that a node itself makes to meta. Pure. */
#ifndef PAXFS_KV_META_REQUEST_H
#define PAXFS_KV_META_REQUEST_H

#include "txn/machine/tsm.h"

/* Encodes @m as an anonymous request to group 0. ERR_NOMEM. */
int kv_meta_request(const struct txn_mini *m, struct slice home, uint64_t sequence, uint64_t age,
		    struct buf *out);

#endif
