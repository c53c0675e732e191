/* Where a snapshot lies among the versions of keys. The rules of snapshots.h hold. */
#ifndef PAXFS_KV_SNAPSHOT_STAMP_H
#define PAXFS_KV_SNAPSHOT_STAMP_H

#include "kv/snapshots.h"

/* Each write after the snapshot gets a version above *@stamp, until the cluster number changes.
 * `time_ns` gives no such promise: it comes from one node's clock. ERR_STALE: @snap is dropped. */
int kv_snap_stamp(struct kv_client *c, const struct kv_snap *snap, uint64_t *stamp, struct msg *m);

/* A store that runs from old copies of its disks repeats versions and ids. A witness proves that a
 * snapshot lies in the past of this very store. It outlives the snapshot, until the witness of
 * another one takes its slot. */
static inline uint16_t kv_witness_slot(const struct kv_snap *snap)
{
	return (uint16_t)snap->id;
}

/* For a ready snapshot. Needs the role mirror or admin. */
int kv_witness_put(struct kv_client *c, const struct kv_snap *snap);
/* Does @slot have the witness of the snapshot of @time_ns? */
int kv_witness_find(struct kv_client *c, uint16_t slot, uint64_t time_ns, bool *found);
bool kv_witness_is_put(const struct txn_mini *m); /* and changes nothing else */

#endif
