/* KV_SNAPSHOT: one chunk of a transfer. Pure. */
#ifndef PAXFS_KV_SNAPSHOT_WIRE_H
#define PAXFS_KV_SNAPSHOT_WIRE_H

#include "base/buf.h"

#define KV_SNAPSHOT_NO_MORE UINT64_MAX /* as a chunk: the source ends the transfer, with ERR_INVAL */
#define KV_SNAPSHOT_ADVANCE UINT64_MAX /* as a transfer: a leader logs an empty entry; ERR_STALE */

/* A source's answer to the request that opens a transfer. It travels as an error code. */
enum kv_source_verdict {
	KV_SOURCE_OFFERS,
	KV_SOURCE_USE_LOG,    /* its log continues the receiver's state */
	KV_SOURCE_ONLY_WHOLE, /* it has no such patch, but may give a whole copy */
	KV_SOURCE_ASK_LEADER,
	KV_SOURCE_ASK_LATER,
	KV_SOURCE_NO_STATE,
	KV_SOURCE_UNFIT, /* its copy may not be a source */
	KV_SOURCE_DISPUTED,
	KV_SOURCE_FAILED, /* any other error; it has no code of its own */
};
int kv_source_verdict_encode(enum kv_source_verdict verdict);
enum kv_source_verdict kv_source_verdict_decode(int err);

/* A source that lags behind `least` fails with ERR_STALE. */
struct kv_patch_wish {
	uint64_t least;	 /* the patch must reach this slot, above `base`; 0: a whole copy instead */
	uint64_t base;	 /* the slot of the receiver's engine */
	bool of_anyone;	 /* otherwise a follower sends a learner to its leader */
	bool unless_log; /* KV_SOURCE_USE_LOG if the source's log continues `base` */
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
