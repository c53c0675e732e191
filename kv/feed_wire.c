#include "kv/feed_wire.h"

#include "base/bytes.h"
#include "base/err.h"
#include "base/key_kind.h"

/* ---- filters ---- */

static unsigned bit_of(struct slice key)
{
	return key.len >= 2 ? be16_get(key.p) % KV_FEED_BITS : 0;
}

bool kv_feed_filter_has(const struct kv_feed_filter *f, struct slice key)
{
	return f->bits[bit_of(key) / 8] >> bit_of(key) % 8 & 1;
}

void kv_feed_filter_add(struct kv_feed_filter *f, struct slice key)
{
	f->bits[bit_of(key) / 8] |= (uint8_t)(1u << bit_of(key) % 8);
}

bool kv_feed_filters_meet(const struct kv_feed_filter *a, const struct kv_feed_filter *b)
{
	uint8_t common = 0;

	for (size_t i = 0; i < sizeof(a->bits); i++)
		common |= a->bits[i] & b->bits[i];
	return common != 0;
}

/* ---- hints ---- */

bool kv_hint_is_about(struct slice key)
{
	return key_kind(key) == FS_KIND_DENTRY ||
	       (key_kind(key) == FS_KIND_INODE && key.len == KEY_KIND_AT + 1);
}

void kv_hint_encode(struct buf *out, enum kv_hint_kind kind, struct slice key)
{
	enc_u64(out, kind);
	enc_bytes(out, key);
}

bool kv_hint_next(struct dec *d, enum kv_hint_kind *kind, struct slice *key)
{
	if (d->err || dec_rest(d).len == 0)
		return false;
	*kind = (enum kv_hint_kind)dec_u64_max(d, KV_HINT_CLOSED);
	*key = dec_bytes(d, KEY_SIZE_MAX);
	if (!kv_hint_is_about(*key))
		dec_fail(d);
	return d->err == 0;
}

/* ---- requests ---- */

void kv_feed_cursor_encode(struct buf *out, const struct kv_feed_cursor *c)
{
	enc_u64(out, c->slot);
	enc_u64(out, c->ballot);
	enc_u64(out, c->serial);
}

struct kv_feed_cursor kv_feed_cursor_decode(struct dec *d)
{
	struct kv_feed_cursor c;

	c.slot = dec_u64(d);
	c.ballot = dec_u64(d);
	c.serial = dec_u64(d);
	return c;
}

void kv_feed_request_encode(struct buf *out, const struct kv_feed_request *q)
{
	bool has_filter = kv_feed_filters_meet(&q->filter, &q->filter);

	buf_add_u8(out, KV_FEED_TAG);
	enc_u64(out, q->op);
	enc_u64(out, q->subscriber);
	if (q->op == KV_FEED_FOLLOW) {
		enc_u64(out, q->leader);
	} else if (q->op == KV_FEED_NOTICES) {
		enc_bytes(out, q->notices);
	} else {
		kv_feed_cursor_encode(out, &q->cursor);
		enc_u64(out, q->volume);
		enc_bool(out, q->waits);
		enc_bool(out, has_filter);
		if (has_filter)
			enc_bytes(out, slice_of(q->filter.bits, sizeof(q->filter.bits)));
	}
}

static bool are_notices(struct slice list)
{
	enum kv_hint_kind kind;
	uint32_t count = 0;
	struct slice key;
	struct dec d;

	dec_init(&d, list);
	while (kv_hint_next(&d, &kind, &key))
		if (kind == KV_HINT_WRITTEN || key_kind(key) != FS_KIND_INODE ||
		    ++count > KV_FEED_NOTICES_MAX)
			return false;
	return d.err == 0;
}

int kv_feed_request_decode(struct slice in, struct kv_feed_request *out)
{
	struct kv_feed_request q = {0};
	struct dec d;

	if (!kv_feed_is_request(in))
		return ERR_PROTO;
	dec_init(&d, slice_of(in.p + 1, in.len - 1));
	q.op = (enum kv_feed_op)dec_u64_max(&d, KV_FEED_NOTICES);
	q.subscriber = dec_u64(&d);
	if (q.op == KV_FEED_FOLLOW) {
		q.leader = (uint32_t)dec_u64_max(&d, NODES_MAX - 1);
	} else if (q.op == KV_FEED_NOTICES) {
		q.notices = dec_bytes(&d, in.len);
	} else {
		q.cursor = kv_feed_cursor_decode(&d);
		q.volume = dec_u32(&d);
		q.waits = dec_bool(&d);
		if (dec_bool(&d))
			dec_exactly(&d, q.filter.bits, sizeof(q.filter.bits));
	}
	if (dec_end(&d) != 0 || !are_notices(q.notices))
		return ERR_PROTO;
	*out = q;
	return 0;
}
