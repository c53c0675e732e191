#include "kv/replica/store_engine.h"

#include "base/bytes.h"
#include "base/check.h"
#include "base/codec.h"
#include "base/err.h"
#include "base/list.h"
#include "base/mem.h"
#include "kv/engine/engine_tally.h"
#include "txn/machine/tsm.h"
#include "txn/txn.h"

#define COPIES_PREFIX 0xc0u

static struct store_engine *self(struct txn_store *s)
{
	return container_of(s, struct store_engine, base);
}

static enum engine_table table_of(enum txn_table t, struct slice key)
{
	switch (t) {
	case TXN_TABLE_DATA:
		return txn_key_is_block(key) ? TABLE_BLOCK : TABLE_DATA;
	case TXN_TABLE_TXN:
		return TABLE_TXN;
	case TXN_TABLE_QUEUE:
		return TABLE_QUEUE;
	case TXN_TABLE_REPLY:
		return TABLE_REPLY;
	case TXN_TABLE_HISTORY:
		return TABLE_HISTORY;
	case TXN_TABLE_COPIES:
		return TABLE_BLOCK;
	case TXN_TABLE_STATE:
		break;
	}
	return TABLE_STATE;
}

/* Copies of blocks need blob files, too. They lie among meta's places, which their group never owns. */
static struct slice engine_key(struct store_engine *s, enum txn_table t, struct slice key)
{
	if (t != TXN_TABLE_COPIES)
		return key;
	buf_reset(&s->copy_key);
	buf_add_u8(&s->copy_key, COPIES_PREFIX);
	buf_add_slice(&s->copy_key, key);
	buf_must(&s->copy_key);
	return buf_slice(&s->copy_key);
}

static enum engine_need need_of(const struct txn_store *s)
{
	static const enum engine_need needs[] = {[TXN_NEED_ALL] = ENGINE_ALL,
						 [TXN_NEED_HEADER] = ENGINE_HEAD,
						 [TXN_NEED_LENGTH] = ENGINE_LENGTH,
						 [TXN_NEED_NOTHING] = ENGINE_LENGTH};

	return needs[s->need];
}

static int store_get(struct txn_store *s, enum txn_table t, struct slice key, struct buf *out)
{
	struct engine_group *g = self(s)->group;

	if (table_of(t, key) == TABLE_BLOCK)
		return engine_get_block(g, engine_key(self(s), t, key), need_of(s), out,
					&s->ticket);
	return engine_get(g, table_of(t, key), key, out);
}

static void note_write(struct store_engine *s, enum txn_table t, struct slice key)
{
	if (s->wrote && t == TXN_TABLE_DATA)
		s->wrote(s->wrote_ctx, key);
}

static void store_put_joined(struct txn_store *s, enum txn_table t, struct slice key,
			     struct slice head, struct slice tail)
{
	note_write(self(s), t, key);
	engine_put_joined(self(s)->group, table_of(t, key), engine_key(self(s), t, key), head, tail);
}

static void store_put(struct txn_store *s, enum txn_table t, struct slice key, struct slice value)
{
	store_put_joined(s, t, key, value, (struct slice){0});
}

static void store_del(struct txn_store *s, enum txn_table t, struct slice key)
{
	note_write(self(s), t, key);
	engine_del(self(s)->group, table_of(t, key), engine_key(self(s), t, key));
}

static bool store_move_block(struct txn_store *s, struct slice key, struct slice copy, bool back)
{
	copy = engine_key(self(s), TXN_TABLE_COPIES, copy);
	return engine_move_block(self(s)->group, back ? copy : key, back ? key : copy);
}

static void store_absent(struct txn_store *s, enum txn_table t, struct slice key)
{
	engine_tally_absent(self(s)->group, table_of(t, key), engine_key(self(s), t, key));
}

static void store_hidden(struct txn_store *s, struct slice key)
{
	note_write(self(s), TXN_TABLE_DATA, key);
}

int store_engine_give_up(struct store_engine *s, struct slice key, struct tsm_loss at,
			 struct buf *out)
{
	if (key.len == 0 || key.p[0] != COPIES_PREFIX)
		return tsm_give_up(&s->base, TXN_TABLE_DATA, key, at, out);
	return tsm_give_up(&s->base, TXN_TABLE_COPIES, slice_of(key.p + 1, key.len - 1), at, out);
}

/* ---- sizes ---- */

int store_engine_estimate(struct engine_group *g, struct slice from, struct slice to,
			  struct engine_size *sum)
{
	struct buf lo = BUF_INIT, hi = BUF_INIT;
	int err = engine_estimate(g, from, to, sum);
	uint64_t keys = sum->keys;

	buf_add_u8(&lo, COPIES_PREFIX);
	buf_add_u8(&hi, to.len ? COPIES_PREFIX : COPIES_PREFIX + 1);
	tsm_history_escape(&lo, from);
	tsm_history_escape(&hi, to);
	if (!err)
		err = engine_estimate_in(g, TABLE_BLOCK, buf_slice(&lo), buf_slice(&hi), sum);
	if (!err)
		err = engine_estimate_in(g, TABLE_HISTORY, slice_of(lo.data + 1, lo.len - 1),
					 slice_of(hi.data + 1, hi.len - 1), sum);
	sum->keys = keys;
	buf_release(&lo);
	buf_release(&hi);
	return err;
}

/* ---- scans ---- */

typedef bool store_scan_fn(void *ctx, struct slice key, struct slice value);

static struct engine_iter *iter_new(struct txn_store *s, enum engine_table t, struct slice from,
				    struct slice to)
{
	return t == TABLE_BLOCK ? engine_iter_blocks(self(s)->group, from, to, need_of(s))
				: engine_iter_new(self(s)->group, t, from, to);
}

static int scan_table(struct txn_store *s, enum engine_table t, struct slice from, struct slice to,
		      store_scan_fn *fn, void *ctx)
{
	struct engine_iter *it = iter_new(s, t, from, to);
	int err;

	while (engine_iter_valid(it) && fn(ctx, engine_iter_key(it), engine_iter_value(it)))
		engine_iter_next(it);
	err = engine_iter_err(it);
	engine_iter_free(it);
	return err;
}

/* Both tables as one: they share the key space. */
static int scan_merged(struct txn_store *s, struct slice from, struct slice to, store_scan_fn *fn,
		       void *ctx)
{
	struct engine_iter *a = iter_new(s, TABLE_DATA, from, to);
	struct engine_iter *b = iter_new(s, TABLE_BLOCK, from, to);
	int err;

	for (;;) {
		struct engine_iter *it = a;

		if (!engine_iter_valid(a) && !engine_iter_valid(b))
			break;
		if (!engine_iter_valid(a) ||
		    (engine_iter_valid(b) &&
		     slice_cmp(engine_iter_key(b), engine_iter_key(a)) < 0))
			it = b;
		if (!fn(ctx, engine_iter_key(it), engine_iter_value(it)))
			break;
		engine_iter_next(it);
	}
	err = engine_iter_err(a);
	if (!err)
		err = engine_iter_err(b);
	engine_iter_free(a);
	engine_iter_free(b);
	return err;
}

/* Which tables can [from, to) touch? Ranges inside one object (a directory's entries, a file's
 * blocks) name their kinds, and need one iterator only. */
void store_tables_of_range(struct slice from, struct slice to, bool *data, bool *block)
{
	uint8_t first, last;

	*data = *block = true;
	if (from.len <= KEY_KIND_AT || to.len <= KEY_KIND_AT ||
	    memcmp(from.p, to.p, KEY_KIND_AT) != 0)
		return;
	first = from.p[KEY_KIND_AT];
	last = to.p[KEY_KIND_AT];
	if (to.len == KEY_KIND_AT + 1 && last > first)
		last--; /* `to` itself is excluded, and nothing of its kind sorts before it */
	*block = first <= FS_KIND_BLOCK && FS_KIND_BLOCK <= last;
	*data = first != FS_KIND_BLOCK || last != FS_KIND_BLOCK;
}

static int store_scan(struct txn_store *s, enum txn_table t, struct slice from, struct slice to,
		      store_scan_fn *fn, void *ctx)
{
	bool data, block;

	if (t != TXN_TABLE_DATA)
		return scan_table(s, table_of(t, from), from, to, fn, ctx);
	store_tables_of_range(from, to, &data, &block);
	block &= s->need != TXN_NEED_NOTHING;
	if (data && block)
		return scan_merged(s, from, to, fn, ctx);
	return scan_table(s, block ? TABLE_BLOCK : TABLE_DATA, from, to, fn, ctx);
}

/* ---- owned ranges ---- */

static bool store_owns(struct txn_store *base, struct slice key, struct slice to)
{
	const struct store_engine *s = self(base);
	uint32_t lo = 0, hi = s->range_count; /* the last range that begins at or below key */

	while (lo < hi) {
		uint32_t mid = lo + (hi - lo) / 2;

		if (slice_cmp(s->ranges[mid].from, key) <= 0)
			lo = mid + 1;
		else
			hi = mid;
	}
	if (lo == 0)
		return false;
	if (s->ranges[lo - 1].to.len == 0)
		return true;
	if (slice_cmp(key, s->ranges[lo - 1].to) >= 0)
		return false;
	return to.len == 0 || slice_cmp(to, s->ranges[lo - 1].to) <= 0;
}

void store_engine_on_write(struct store_engine *s, void (*wrote)(void *ctx, struct slice key),
			   void *ctx)
{
	s->wrote = wrote;
	s->wrote_ctx = ctx;
}

void store_engine_release(struct store_engine *s)
{
	mem_free(s->ranges);
	buf_release(&s->encoded);
	buf_release(&s->copy_key);
	s->ranges = NULL;
	s->range_count = 0;
}

/* Takes the contents of @encoded. */
static int ranges_adopt(struct store_engine *s, struct buf *encoded)
{
	struct store_range *ranges;
	struct dec d;
	uint32_t n;

	dec_init(&d, buf_slice(encoded));
	n = dec_count(&d, SHARDS_MAX);
	ranges = mem_must_alloc(sizeof(*ranges) * (n + 1));
	for (uint32_t i = 0; i < n; i++) {
		ranges[i].from = dec_bytes(&d, KEY_SIZE_MAX);
		ranges[i].to = dec_bytes(&d, KEY_SIZE_MAX);
	}
	if (dec_end(&d) != 0) {
		mem_free(ranges);
		buf_release(encoded);
		return ERR_CORRUPT;
	}
	store_engine_release(s);
	buf_move(&s->encoded, encoded); /* the slices keep pointing to the same memory */
	s->ranges = ranges;
	s->range_count = n;
	return 0;
}

int store_engine_load(struct store_engine *s)
{
	struct buf encoded = BUF_INIT;
	int err = engine_get(s->group, TABLE_STATE, slice_str(STORE_KEY_RANGES), &encoded);

	if (!err)
		return ranges_adopt(s, &encoded);
	buf_release(&encoded);
	return err;
}

struct joiner { /* of ascending ranges: those that touch become one */
	struct buf body;
	uint64_t count;
	struct store_range open; /* empty: none */
};

static void join(struct joiner *j, struct slice from, struct slice to)
{
	if (to.len > 0 && slice_cmp(from, to) >= 0)
		return;
	if (j->open.to.len > 0 && !slice_eq(j->open.to, from)) {
		enc_bytes(&j->body, j->open.from);
		enc_bytes(&j->body, j->open.to);
		j->count++;
		j->open.to.len = 0;
	}
	j->open = (struct store_range){j->open.to.len > 0 ? j->open.from : from, to};
}

/* Only meta has a range without an end, and its ranges never change. */
static void store_assign(struct txn_store *base, uint32_t from, uint32_t to, bool owned)
{
	struct store_engine *s = self(base);
	struct buf encoded = BUF_INIT;
	struct joiner j = {.body = BUF_INIT};
	uint8_t a[2], b[2];
	struct slice low = slice_of(a, from > 0 ? 2 : 0), high = slice_of(b, 2);

	be16_put(a, (uint16_t)from);
	be16_put(b, (uint16_t)to);
	for (const struct store_range *r = s->ranges; from > 0 && r < s->ranges + s->range_count; r++)
		join(&j, r->from, slice_cmp(r->to, low) < 0 ? r->to : low);
	if (owned)
		join(&j, low, high);
	for (const struct store_range *r = s->ranges; r < s->ranges + s->range_count; r++)
		join(&j, slice_cmp(r->from, high) > 0 ? r->from : high, r->to);
	join(&j, (struct slice){0}, (struct slice){0});
	enc_u64(&encoded, j.count);
	buf_add_slice(&encoded, buf_slice(&j.body));
	buf_must(&j.body);
	buf_must(&encoded);
	buf_release(&j.body);
	engine_put(s->group, TABLE_STATE, slice_str(STORE_KEY_RANGES), buf_slice(&encoded));
	CHECK(ranges_adopt(s, &encoded) == 0);
	if (!owned)
		note_write(s, TXN_TABLE_DATA, (struct slice){0});
}

static bool store_owns_any(struct txn_store *base)
{
	return self(base)->range_count > 0;
}

void store_engine_init(struct store_engine *s, struct engine_group *g)
{
	*s = (struct store_engine){.group = g};
	s->base.get = store_get;
	s->base.put = store_put;
	s->base.put_joined = store_put_joined;
	s->base.move_block = store_move_block;
	s->base.del = store_del;
	s->base.scan = store_scan;
	s->base.owns = store_owns;
	s->base.assign = store_assign;
	s->base.owns_any = store_owns_any;
	s->base.hidden = store_hidden;
	s->base.absent = store_absent;
}

void store_ranges_encode(struct buf *out, const struct kv_layout *l, uint32_t group)
{
	struct buf body = BUF_INIT;
	uint64_t n = 0;
	uint32_t next;

	for (uint32_t i = 0; i < l->shard_count; i = next) { /* runs of shards of one group */
		struct slice to = {0};

		for (next = i + 1; next < l->shard_count; next++)
			if (l->shards[next].group != l->shards[i].group)
				break;
		if (l->shards[i].group != group)
			continue;
		if (next < l->shard_count)
			to = slice_of(l->shards[next].from, l->shards[next].from_len);
		enc_bytes(&body, slice_of(l->shards[i].from, l->shards[i].from_len));
		enc_bytes(&body, to);
		n++;
	}
	enc_u64(out, n);
	buf_add_slice(out, buf_slice(&body));
	if (!buf_ok(&body))
		out->failed = true;
	buf_release(&body);
}
