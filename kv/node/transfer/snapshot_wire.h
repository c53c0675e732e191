/* KV_SNAPSHOT: one chunk of a transfer. Pure. */
#ifndef PAXFS_KV_SNAPSHOT_WIRE_H
#define PAXFS_KV_SNAPSHOT_WIRE_H

#include "base/buf.h"

#define KV_SNAPSHOT_NO_MORE UINT64_MAX /* as a chunk: the source ends the transfer, with ERR_INVAL */
#define KV_SNAPSHOT_ADVANCE UINT64_MAX /* as a transfer: a leader logs an empty entry; ERR_STALE */

/* The source refuses with ERR_NOT_FOUND if it can give only a whole copy, and with ERR_STALE if it
 * lags. Released programs refuse with ERR_PROTO. */
struct kv_patch_wish {
	uint64_t least;	 /* the patch must reach this slot, above `base`; 0: a whole copy instead */
	uint64_t base;	 /* the slot of the receiver's engine */
	bool of_anyone;	 /* otherwise a follower sends a learner to its leader */
	bool unless_log; /* ERR_EXISTS if the source's log continues `base` */
};

struct kv_snapshot_request {
	uint32_t group;
	uint64_t transfer; /* 0: open one (chunk must be 0) */
	uint64_t chunk;	   /* 0, 1, ...: the next one, or the last one again */
	struct kv_patch_wish patch; /* only with transfer 0 */
};
void kv_snapshot_request_encode(struct buf *out, const struct kv_snapshot_request *q);
int kv_snapshot_request_decode(struct slice in, struct kv_snapshot_request *out); /* ERR_PROTO */

struct kv_snapshot_reply {
	uint64_t transfer;
	uint64_t chunk;
	uint64_t applied;     /* the slot whose state this is */
	uint64_t bytes_total; /* rough, for progress; 0 unknown */
	struct slice data;    /* an engine chunk; empty: that was all */
};
void kv_snapshot_reply_encode(struct buf *out, const struct kv_snapshot_reply *r);
int kv_snapshot_reply_decode(struct slice in, struct kv_snapshot_reply *out); /* ERR_PROTO */

#endif
