/* Two bodies of KV_SCRUB that concern a node's log and small files -> kv_file_check. */
#ifndef PAXFS_KV_FILE_CHECK_WIRE_H
#define PAXFS_KV_FILE_CHECK_WIRE_H

#include "base/codec.h"

#define KV_SCRUB_FILES	     "\301files"       /* only asks */
#define KV_SCRUB_CHECK_FILES "\301check-files" /* begins a check from the first file */

struct kv_file_check { /* the running or the last one */
	uint32_t node;
	bool running;
	uint32_t rewritten, damaged; /* files */
};

static inline void kv_file_check_encode(struct buf *out, const struct kv_file_check *c)
{
	enc_u64(out, c->node);
	enc_bool(out, c->running);
	enc_u64(out, c->rewritten);
	enc_u64(out, c->damaged);
}

/* Later versions may append fields. ERR_PROTO. */
static inline int kv_file_check_decode(struct slice in, struct kv_file_check *out)
{
	struct dec d;

	dec_init(&d, in);
	out->node = dec_u32(&d);
	out->running = dec_bool(&d);
	out->rewritten = dec_u32(&d);
	out->damaged = dec_u32(&d);
	return d.err;
}

#endif
