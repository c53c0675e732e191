#include "kv/node/transfer/snapshot_wire.h"

#include "base/check.h"
#include "base/codec.h"
#include "base/err.h"
#include "base/limits.h"

static const int verdict_codes[KV_SOURCE_FAILED] = {
	[KV_SOURCE_OFFERS] = 0,
	[KV_SOURCE_USE_LOG] = ERR_EXISTS,
	[KV_SOURCE_ONLY_WHOLE] = ERR_NOT_FOUND,
	[KV_SOURCE_ASK_LEADER] = ERR_NOT_LEADER,
	[KV_SOURCE_ASK_LATER] = ERR_BUSY,
	[KV_SOURCE_NO_STATE] = ERR_NO_GROUP,
	[KV_SOURCE_UNFIT] = ERR_AMNESIA,
	[KV_SOURCE_DISPUTED] = ERR_CORRUPT,
};

int kv_source_verdict_encode(enum kv_source_verdict verdict)
{
	CHECK(verdict < KV_SOURCE_FAILED);
	return verdict_codes[verdict];
}

enum kv_source_verdict kv_source_verdict_decode(int err)
{
	enum kv_source_verdict verdict = KV_SOURCE_OFFERS;

	while (verdict < KV_SOURCE_FAILED && verdict_codes[verdict] != err)
		verdict++;
	return verdict;
}

void kv_snapshot_request_encode(struct buf *out, const struct kv_snapshot_request *q)
{
	enc_u64(out, q->group);
	enc_u64(out, q->transfer);
	enc_u64(out, q->chunk);
	if (!q->patch.least)
		return;
	enc_u64(out, q->patch.least);
	enc_u64(out, q->patch.base);
	enc_bool(out, q->patch.of_anyone);
	enc_bool(out, q->patch.unless_log);
}

int kv_snapshot_request_decode(struct slice in, struct kv_snapshot_request *out)
{
	struct kv_snapshot_request q = {0};
	struct dec d;
	int err;

	dec_init(&d, in);
	q.group = (uint32_t)dec_u64_max(&d, GROUPS_MAX - 1);
	q.transfer = dec_u64(&d);
	q.chunk = dec_u64(&d);
	if (q.transfer == 0 && dec_rest(&d).len > 0) {
		q.patch.least = dec_u64(&d);
		q.patch.base = dec_u64(&d);
		q.patch.of_anyone = dec_bool(&d);
		q.patch.unless_log = dec_bool(&d);
		if (q.patch.least <= q.patch.base)
			dec_fail(&d);
	}
	err = dec_end(&d);
	if (err)
		return err;
	if (q.transfer == 0 && q.chunk != 0)
		return ERR_PROTO;
	*out = q;
	return 0;
}

void kv_snapshot_reply_encode(struct buf *out, const struct kv_snapshot_reply *r)
{
	enc_u64(out, r->transfer);
	enc_u64(out, r->chunk);
	enc_u64(out, r->applied);
	enc_u64(out, r->bytes_total);
	enc_bytes(out, r->data);
}

int kv_snapshot_reply_decode(struct slice in, struct kv_snapshot_reply *out)
{
	struct kv_snapshot_reply r;
	struct dec d;
	int err;

	dec_init(&d, in);
	r.transfer = dec_u64(&d);
	r.chunk = dec_u64(&d);
	r.applied = dec_u64(&d);
	r.bytes_total = dec_u64(&d);
	r.data = dec_bytes(&d, FRAME_SIZE_MAX);
	err = dec_end(&d);
	if (err)
		return err;
	if (r.transfer == 0)
		return ERR_PROTO;
	*out = r;
	return 0;
}
