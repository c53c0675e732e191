#include "kv/reserve_wire.h"

#include "base/err.h"
#include "txn/txn.h"

bool kv_reserve_is_call(struct slice body)
{
	struct dec d;

	dec_init(&d, body);
	return dec_u64(&d) == KV_RESERVE_TAG;
}

void kv_reserve_encode(struct buf *out, const struct kv_reserve_call *q)
{
	enc_u64(out, KV_RESERVE_TAG);
	enc_u64(out, q->op);
	enc_u64(out, q->token);
	enc_u64(out, q->number);
	enc_u64(out, q->session);
	enc_u64(out, q->pid);
	enc_u64(out, q->key.mode);
	enc_bool(out, q->key.is_alone);
	enc_bool(out, q->key.hurries);
	enc_bytes(out, q->key.prefix);
}

static bool names_key(const struct kv_reserve_call *q)
{
	return (q->key.prefix.len == TXN_KEY_HEAD || q->key.prefix.len == KEY_NAME_HEAD) &&
	       q->key.prefix.p[0] < TXN_PLACES >> 8 && kv_is_ticket(q->number);
}

int kv_reserve_decode(struct slice body, struct kv_reserve_call *out)
{
	struct kv_reserve_call q;
	struct dec d;

	dec_init(&d, body);
	if (dec_u64(&d) != KV_RESERVE_TAG)
		return ERR_PROTO;
	q.op = (enum kv_reserve_op)dec_u64_max(&d, KV_UNNAMED_RELEASE);
	q.token = dec_u64(&d);
	q.number = dec_u64(&d);
	q.session = dec_u64(&d);
	q.pid = dec_u32(&d);
	q.key.mode = (enum kv_reserve_mode)dec_u64_max(&d, KV_RESERVE_FILE);
	q.key.is_alone = dec_bool(&d);
	q.key.hurries = dec_bool(&d);
	q.key.prefix = dec_bytes(&d, KEY_NAME_HEAD);
	if (dec_end(&d) != 0 || (q.op == KV_RESERVE_KEY && !names_key(&q)))
		return ERR_PROTO;
	*out = q;
	return 0;
}

void kv_reservation_encode(struct buf *out, const struct kv_reservation *r)
{
	enc_u64(out, r->inode);
	enc_u64(out, r->session);
	enc_u64(out, r->pid);
	enc_bool(out, r->waits);
	enc_bool(out, r->is_write);
}

bool kv_reservation_next(struct dec *d, struct kv_reservation *out)
{
	if (d->err || dec_rest(d).len == 0)
		return false;
	out->inode = dec_u64(d);
	out->session = dec_u64(d);
	out->pid = dec_u32(d);
	out->waits = dec_bool(d);
	out->is_write = dec_bool(d);
	return !d->err;
}
