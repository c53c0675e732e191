/* Where a snapshot lies among the versions of keys. The rules of snapshots.h hold. */
#ifndef PAXFS_KV_SNAPSHOT_STAMP_H
#define PAXFS_KV_SNAPSHOT_STAMP_H

#include "kv/snapshots.h"

/* Each write after the snapshot gets a version above *@stamp, until the cluster number changes.
 * `time_ns` gives no such promise: it comes from one node's clock. ERR_STALE: @snap is dropped. */
int kv_snap_stamp(struct kv_client *c, const struct kv_snap *snap, uint64_t *stamp, struct msg *m);

#endif
