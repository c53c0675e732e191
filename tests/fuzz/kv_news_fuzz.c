/* KV_NEWS: the round trip of a frame; and its facts, or bare ones, in a client's memory, which must
 * then answer as each of them says. */
#include "kv/client/known.h"
#include "tests/fuzz/fuzz.h"

static int code_news(struct slice in, struct buf *out)
{
	struct kv_news n;
	int err = kv_news_decode(in, &n);

	if (!err)
		kv_news_encode(out, &n);
	return err;
}

static bool count(void *ctx, struct slice key, const struct txn_value *v)
{
	CHECK(key.len <= KEY_SIZE_MAX && v->status == 0);
	++*(unsigned *)ctx;
	return true;
}

static void learn(struct known *k, const struct kv_fact *f)
{
	struct known_gap gap;
	struct txn_value v;
	unsigned keys = 0;

	(void)known_scan(k, 1, f->key, f->to, count, &keys);
	known_learn(k, 1, f);
	CHECK(f->kind != KV_FACT_FORGET_ALL || k->bytes == 0);
	if (f->key.len == 0)
		return;
	(void)known_gap(k, 1, f->key, &gap);
	CHECK(slice_cmp(slice_of(gap.from, gap.len), f->key) <= 0);
	CHECK(known_get(k, 1, f->key, &v) == (f->kind != KV_FACT_FORGET));
	if (f->kind == KV_FACT_VALUE)
		CHECK(v.status == 0 && v.version == f->version && slice_eq(v.value, f->value));
	else if (f->kind != KV_FACT_FORGET)
		CHECK(v.status == ERR_NOT_FOUND);
	keys = 0;
	if (f->kind == KV_FACT_RANGE)
		CHECK(known_scan(k, 1, f->key, f->to, count, &keys) && keys == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice in = slice_of(data, size);
	struct kv_news n;
	struct kv_fact f;
	struct known k;
	struct dec d;

	fuzz_round_trip(code_news, in);
	known_init(&k);
	dec_init(&d, kv_news_decode(in, &n) == 0 ? n.facts : in);
	while (kv_fact_next(&d, &f))
		learn(&k, &f);
	known_trim(&k, 0);
	CHECK(k.bytes == 0 && known_count(&k) == 0);
	return 0;
}
