#include "kv/lease_wire.h"

#include "base/bytes.h"
#include "base/err.h"
#include "base/limits.h"

#define PLACE_META 0x80u /* first byte of the keys of group 0 */

static const uint8_t kinds[] = {FS_KIND_DENTRY, FS_KIND_INODE, FS_KIND_XATTR};

/* ---- what can be leased ---- */

/* The number of an object begins with its place. */
static bool object_of(struct slice key, uint64_t *object)
{
	if (key.len < KV_OBJECT_SIZE || key.p[0] >= PLACE_META || memcmp(key.p, key.p + 2, 2) != 0)
		return false;
	*object = be64_get(key.p + 2);
	return true;
}

static bool begin_alike(struct slice from, struct slice to)
{
	return from.len > KV_OBJECT_SIZE && to.len > KV_OBJECT_SIZE &&
	       memcmp(from.p, to.p, KV_OBJECT_SIZE) == 0;
}

/* Is @to the first key behind all that begin as @from does? */
static bool ends_object(struct slice from, struct slice to)
{
	size_t n = KV_OBJECT_SIZE;

	if (from.len < n)
		return false;
	while (n > 1 && from.p[n - 1] == UINT8_MAX)
		n--;
	return to.len == n && memcmp(from.p, to.p, n - 1) == 0 && to.p[n - 1] == from.p[n - 1] + 1;
}

/* Does the range begin before the first key of an object, and end inside that object? */
static bool opens_object(struct slice from, struct slice to)
{
	return from.len == KV_OBJECT_SIZE && to.len > KV_OBJECT_SIZE &&
	       memcmp(from.p, to.p, KV_OBJECT_SIZE) == 0;
}

/* The kind of the last keys before @to. */
static int kind_before(struct slice to)
{
	return to.p[KV_OBJECT_SIZE] - (to.len == KV_OBJECT_SIZE + 1);
}

bool kv_lease_key(struct slice key, uint64_t *object)
{
	return key.len > KV_OBJECT_SIZE && memchr(kinds, key.p[KV_OBJECT_SIZE], sizeof(kinds)) &&
	       object_of(key, object);
}

bool kv_lease_range(struct slice from, struct slice to, uint64_t *object)
{
	return begin_alike(from, to) && from.p[KV_OBJECT_SIZE] == kind_before(to) &&
	       slice_cmp(from, to) < 0 && kv_lease_key(from, object);
}

struct kv_fact kv_fact_of_write(struct slice key, struct slice to)
{
	struct kv_fact f = {.kind = KV_FACT_NONE, .key = key};

	if (to.len == 0) {
		if (kv_lease_key(key, &f.object))
			f.kind = KV_FACT_FORGET;
	} else if (ends_object(key, to) || opens_object(key, to)) {
		if (object_of(key, &f.object))
			f.kind = KV_FACT_FORGET_OBJECT;
	} else if (!begin_alike(key, to)) {
		if (key.len == 0 || key.p[0] < PLACE_META)
			f.kind = KV_FACT_FORGET_ALL;
	} else if (object_of(key, &f.object)) {
		for (size_t i = 0; i < sizeof(kinds); i++)
			if (key.p[KV_OBJECT_SIZE] <= kinds[i] && kinds[i] <= kind_before(to))
				f.kind = KV_FACT_FORGET_OBJECT;
	}
	return f;
}

/* ---- news ---- */

static bool names_key(enum kv_fact_kind kind)
{
	return kind != KV_FACT_FORGET_OBJECT && kind != KV_FACT_FORGET_ALL;
}

void kv_fact_encode(struct buf *out, const struct kv_fact *f)
{
	enc_u64(out, f->kind);
	if (names_key(f->kind))
		enc_bytes(out, f->key);
	if (f->kind == KV_FACT_VALUE) {
		enc_u64(out, f->version);
		enc_bytes(out, f->value);
	} else if (f->kind == KV_FACT_RANGE) {
		enc_bytes(out, f->to);
	} else if (f->kind == KV_FACT_FORGET_OBJECT) {
		enc_u64(out, f->object);
	}
}

bool kv_fact_next(struct dec *d, struct kv_fact *out)
{
	struct kv_fact f = {0};

	if (d->err || dec_rest(d).len == 0)
		return false;
	f.kind = (enum kv_fact_kind)dec_u64_max(d, KV_FACT_FORGET_ALL);
	if (names_key(f.kind)) {
		f.key = dec_bytes(d, KEY_SIZE_MAX);
		if (f.kind == KV_FACT_NONE || !kv_lease_key(f.key, &f.object))
			dec_fail(d);
	}
	if (f.kind == KV_FACT_VALUE) {
		f.version = dec_u64(d);
		f.value = dec_bytes(d, KV_LEASE_VALUE_MAX);
	} else if (f.kind == KV_FACT_RANGE) {
		f.to = dec_bytes(d, KEY_SIZE_MAX);
		if (!kv_lease_range(f.key, f.to, &f.object))
			dec_fail(d);
	} else if (f.kind == KV_FACT_FORGET_OBJECT) {
		f.object = dec_u64(d);
	}
	if (!d->err)
		*out = f;
	return !d->err;
}

int kv_tenure_cmp(struct kv_tenure a, struct kv_tenure b)
{
	if (a.ballot != b.ballot)
		return a.ballot < b.ballot ? -1 : 1;
	return a.holder < b.holder ? -1 : a.holder > b.holder;
}

void kv_news_encode(struct buf *out, const struct kv_news *n)
{
	enc_u64(out, n->group);
	enc_u64(out, n->node);
	enc_u64(out, n->tenure.ballot);
	enc_u64(out, n->tenure.holder);
	enc_u64(out, n->number);
	enc_u64(out, n->until_ns);
	enc_bool(out, n->awaited);
	enc_bytes(out, n->facts);
}

int kv_news_decode(struct slice in, struct kv_news *out)
{
	struct kv_news n;
	struct dec d;

	dec_init(&d, in);
	n.group = (uint32_t)dec_u64_max(&d, GROUPS_MAX - 1);
	n.node = (uint32_t)dec_u64_max(&d, NODES_MAX - 1);
	n.tenure.ballot = dec_u64(&d);
	n.tenure.holder = dec_u64(&d);
	n.number = dec_u64(&d);
	n.until_ns = dec_u64(&d);
	n.awaited = dec_bool(&d);
	n.facts = dec_bytes(&d, FRAME_SIZE_MAX);
	if (dec_end(&d) != 0)
		return ERR_PROTO;
	*out = n;
	return 0;
}

/* ---- calls ---- */

void kv_wish_encode(struct buf *out, const struct kv_wish *w)
{
	enc_bytes(out, w->key);
	enc_bytes(out, w->to);
	enc_u64(out, w->limit);
	if (!w->inodes)
		return;
	enc_bytes(out, (struct slice){0});
	enc_u64(out, w->inodes);
}

static uint32_t decode_inodes(struct dec *d)
{
	struct dec ahead = *d;

	if (dec_rest(d).len == 0 || dec_bytes(&ahead, KEY_SIZE_MAX).len > 0 || ahead.err)
		return 0;
	*d = ahead;
	return (uint32_t)dec_u64_max(d, KV_WISH_KEYS_MAX);
}

bool kv_wish_next(struct dec *d, struct kv_wish *out)
{
	struct kv_wish w = {0};

	if (d->err || dec_rest(d).len == 0)
		return false;
	w.key = dec_bytes(d, KEY_SIZE_MAX);
	w.to = dec_bytes(d, KEY_SIZE_MAX);
	w.limit = (uint32_t)dec_u64_max(d, KV_WISH_KEYS_MAX);
	w.inodes = decode_inodes(d);
	if (w.to.len ? w.limit == 0 || !kv_lease_range(w.key, w.to, &w.object)
		     : !kv_lease_key(w.key, &w.object))
		dec_fail(d);
	if (!d->err)
		*out = w;
	return !d->err;
}

void kv_leased_encode(struct buf *out, const struct kv_leased *q)
{
	enc_u64(out, q->op);
	enc_u64(out, q->tenure.ballot);
	enc_u64(out, q->tenure.holder);
	enc_u64(out, q->seen);
	enc_u64(out, q->sent_ns);
	enc_u64(out, q->client);
	enc_bytes(out, q->wishes);
}

int kv_leased_decode(struct slice in, struct kv_leased *out, struct slice *rest)
{
	struct kv_leased q;
	struct dec d;

	dec_init(&d, in);
	q.op = (enum kv_leased_op)dec_u64_max(&d, KV_LEASED_LEAVE);
	q.tenure.ballot = dec_u64(&d);
	q.tenure.holder = dec_u64(&d);
	q.seen = dec_u64(&d);
	q.sent_ns = dec_u64_max(&d, UINT64_MAX - KV_LEASE_NS);
	q.client = dec_u64(&d);
	q.wishes = dec_bytes(&d, KV_WISHES_SIZE_MAX);
	if (d.err || q.op == 0)
		return ERR_PROTO;
	*out = q;
	*rest = dec_rest(&d);
	return 0;
}

/* ---- status ---- */

void kv_lease_status_encode(struct buf *out, const struct kv_lease_status *s)
{
	const uint64_t fields[] = {s->holders, s->grants,    s->grants_max,
				   s->bytes,   s->contested, s->granted,
				   s->recalls, s->waits,     s->wait_ns_p99};

	for (size_t i = 0; i < sizeof(fields) / sizeof(fields[0]); i++)
		enc_u64(out, fields[i]);
}

void kv_lease_status_decode(struct dec *d, struct kv_lease_status *s)
{
	uint64_t *fields[] = {&s->holders, &s->grants,	  &s->grants_max,
			      &s->bytes,   &s->contested, &s->granted,
			      &s->recalls, &s->waits,	  &s->wait_ns_p99};

	for (size_t i = 0; i < sizeof(fields) / sizeof(fields[0]); i++)
		*fields[i] = dec_u64(d);
}
