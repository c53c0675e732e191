/* One page of a query. A page ends between two keys once its effort is spent, but always moves on. */
#include "txn/machine/tsm_query.h"

#include <stdlib.h>

#include "base/bytes.h"
#include "base/siphash.h"
#include "base/u64.h"
#include "txn/machine/tsm_internal.h"

/* Bytes of effort, beside those of values that are read or sent. */
#define EFFORT_RECORD 64u
#define EFFORT_LOOKUP 256u
#define EFFORT_PLACE  8192u

#define ITEM_BYTES_MAX (KEY_SIZE_MAX + TSM_QUERY_VALUE_MAX + 16u)
#define NAMED_ENOUGH   (512u << 10) /* bytes of values: they fill a link while the next page comes */
#define BIRTHS_ENOUGH  4u

#define STAMP_LIVE UINT64_MAX

struct query {
	struct tsm *t;
	struct tsm_query ask;
	uint64_t want;	      /* the stamp of that state */
	struct period period; /* between the two states */
	uint64_t spent;
	uint64_t named;	 /* bytes of the items' values, also of those left out */
	bool advanced;	 /* some keys are done */
	struct buf next; /* the page has ended before this key; empty: it goes on */
	struct tsm_query_page page;
	struct buf items;
	uint32_t births;   /* new blocks in a row whose stamp the scan did not know */
	struct buf resume; /* the scan starts again here, for another need; empty: it does not */

	/* Of the present run of places. */
	struct buf replaced; /* keys with an old value that only one state has: enc_bytes */
	struct dec pending;  /* in `replaced` */
	struct buf last;     /* the key of the last old value */
	bool last_listed;
	bool has_old_blocks; /* otherwise no block is hidden */
	struct buf limit; /* `replaced` is complete only below this key; empty: in the whole run */
};

/* ---- wire form ---- */

void tsm_read_query(struct buf *out, const struct tsm_query *q)
{
	enc_u64(out, PART_QUERY);
	enc_u64(out, q->op);
	enc_u64(out, q->have);
	enc_u64(out, q->want);
	enc_u64(out, q->salt);
	enc_u64(out, q->skipped_kinds);
	enc_u64(out, q->effort);
	enc_u64(out, q->page_bytes);
	enc_bytes(out, q->from);
	enc_bytes(out, q->to);
	enc_bytes(out, q->inodes);
}

bool tsm_read_is_query(struct slice body)
{
	struct dec d;

	dec_init(&d, body);
	return dec_u64(&d) == PART_QUERY;
}

static bool shows_values(enum tsm_query_op op)
{
	return op < TSM_QUERY_DIGEST && op != TSM_QUERY_CHANGED_KEYS;
}

/* No query shows live values: they may be torn, and claims do not hold a query up. */
static int request_decode(struct dec *d, struct tsm_query *q)
{
	uint8_t end[2];

	q->op = (enum tsm_query_op)dec_u64_max(d, TSM_QUERY_HASHES);
	q->have = dec_u64(d);
	q->want = dec_u64_max(d, TSM_STATE_LIVE - shows_values(q->op));
	q->salt = dec_u64(d);
	q->skipped_kinds = dec_u32(d);
	q->effort = (uint32_t)dec_u64_max(d, TSM_QUERY_EFFORT_MAX);
	q->page_bytes = dec_u32(d);
	q->from = dec_bytes(d, TSM_QUERY_BOUND_MAX);
	q->to = dec_bytes(d, TSM_QUERY_BOUND_MAX);
	q->inodes = dec_bytes(d, COMMAND_SIZE_MAX);
	if (q->effort == 0 || q->inodes.len % 8 != 0 || slice_cmp(q->from, q->to) >= 0 ||
	    slice_cmp(q->to, txn__place_key(end, TXN_PLACES)) > 0)
		dec_fail(d);
	return dec_end(d);
}

static void reply_encode(const struct query *q)
{
	struct slice next = q->next.len > 0 ? buf_slice(&q->next) : q->ask.to;
	struct buf *out = &q->t->reply;

	CHECK(slice_cmp(q->ask.from, next) < 0);
	CHECK(slice_cmp(next, q->ask.to) <= 0);
	(void)txn__evaluate_nothing(q->t, 0);
	enc_bytes(out, next);
	enc_u64(out, q->page.visited);
	enc_u64(out, q->page.sum);
	enc_u64(out, q->page.keys);
	enc_u64(out, q->page.bytes);
	enc_u64(out, q->page.count);
	buf_add_slice(out, buf_slice(&q->items));
}

int tsm_query_decode(struct slice reply, struct tsm_query_page *out)
{
	struct dec *d = &out->items;
	int err = txn__reply_open(reply, d);

	if (err)
		return err;
	out->next = dec_bytes(d, TSM_QUERY_BOUND_MAX);
	out->visited = dec_u64(d);
	out->sum = dec_u64(d);
	out->keys = dec_u64(d);
	out->bytes = dec_u64(d);
	out->count = dec_count(d, TSM_QUERY_EFFORT_MAX / EFFORT_RECORD + 1);
	return d->err;
}

static void item_add(struct query *q, struct tsm_query_item item)
{
	enc_bytes(&q->items, item.key);
	enc_u64(&q->items, item.exists ? item.size + 1 : 0);
	enc_bytes(&q->items, item.value);
	q->page.count++;
	q->named += item.size;
	q->spent += EFFORT_RECORD + item.key.len + item.value.len;
}

struct tsm_query_item tsm_query_item_decode(struct dec *items)
{
	struct tsm_query_item item = {.key = dec_bytes(items, KEY_SIZE_MAX)};

	item.size = (uint32_t)dec_u64_max(items, VALUE_SIZE_MAX + 1);
	item.exists = item.size > 0;
	item.size -= item.exists;
	item.value = dec_bytes(items, TSM_QUERY_VALUE_MAX);
	return item;
}

/* ---- paging ---- */

static void note_error(struct query *q, int err)
{
	if (err)
		txn__fail(q->t, err);
}

static bool has_ended(const struct query *q)
{
	return q->next.len > 0 || q->t->err;
}

static bool fills_page(const struct query *q, const struct buf *b)
{
	return q->ask.page_bytes > 0 && b->len >= q->ask.page_bytes;
}

/* A withheld page is built twice, and that would read its blocks twice. */
static bool ends_while_few(const struct query *q)
{
	return q->ask.op == TSM_QUERY_FEW_CHANGES && q->named >= NAMED_ENOUGH + q->items.len &&
	       q->items.len + ITEM_BYTES_MAX > TSM_QUERY_FEW_BYTES;
}

/* All keys below @key are done. False: the page ends here. */
static bool goes_on_at(struct query *q, struct slice key)
{
	if (!has_ended(q) && q->advanced &&
	    (q->spent >= q->ask.effort || fills_page(q, &q->items) || ends_while_few(q)))
		note_error(q, buf_set(&q->next, key));
	return !has_ended(q);
}

static void count_record(struct query *q, size_t bytes)
{
	q->page.visited++;
	q->spent += EFFORT_RECORD + bytes;
}

static bool skips(const struct query *q, uint8_t kind)
{
	if (q->ask.op == TSM_QUERY_NAMES)
		return kind != FS_KIND_DENTRY;
	return kind >= 'A' && kind <= 'Z' && q->ask.skipped_kinds >> (kind - 'A') & 1;
}

static struct tsm_query_item item_of(struct query *q, struct slice key, struct slice stored)
{
	uint64_t version;
	struct slice value = txn__stored_outline(stored, &version);
	size_t shown = tsm_stored_is_lost(stored) ? 0 : value.len; /* the caller's own read fails */

	note_error(q, value.p ? 0 : ERR_CORRUPT);
	return (struct tsm_query_item){key, slice_of(value.p, shown), true, (uint32_t)value.len};
}

/* The place behind the last one that the query meets. */
static uint32_t end_place(const struct query *q)
{
	uint32_t place = txn__key_in_place(q->ask.to);

	return q->ask.to.len == 2 && place > 0 ? place : place + 1;
}

/* ---- changes ---- */

/* The stored value of @key in the state at @stamp, in t->value; empty if there is none. */
static struct slice look_up(struct query *q, struct slice key, uint64_t stamp, enum txn_need need)
{
	struct tsm *t = q->t;
	struct txn_store *s = t->cfg.store;
	enum txn_need before = s->need;
	int err;

	if (stamp == 0)
		return (struct slice){0};
	t->pins.at = stamp == STAMP_LIVE ? PIN_LIVE : stamp;
	s->need = need;
	s->ticket = 0;
	err = txn__data_get(t, key, &t->value);
	s->need = before;
	t->pins.at = PIN_LIVE;
	q->spent += EFFORT_LOOKUP + (s->ticket ? 0 : t->value.len);
	note_error(q, err == ERR_NOT_FOUND ? 0 : err);
	return slice_of(t->value.data, err ? 0 : t->value.len);
}

/* @stored: as the wanted state has it; of a block, only header and length. */
static void change_add(struct query *q, struct slice key, struct slice stored)
{
	struct tsm_query_item item = {.key = key};

	if (stored.len > 0)
		item = item_of(q, key, stored);
	if (q->ask.op == TSM_QUERY_CHANGED_KEYS || item.size > TSM_QUERY_VALUE_MAX)
		item.value.len = 0;
	else if (item.exists && txn_key_is_block(key))
		item = item_of(q, key, look_up(q, key, q->want, TXN_NEED_ALL));
	item_add(q, item);
}

/* A copy that left out a lost block of unknown age might have a hole there. */
static bool may_be_new(const struct query *q, bool is_undated, uint64_t written)
{
	return is_undated && written <= q->want && q->want == q->period.upto;
}

/* History may take half of the effort, so that the page can use what it has found. */
static bool note_replaced(void *ctx, struct slice key, uint64_t written, uint64_t until,
			  bool is_undated, size_t bytes)
{
	struct query *q = ctx;
	bool in_older = written <= q->period.after && q->period.after < until;
	bool in_newer = written <= q->period.upto && q->period.upto < until;

	if (!slice_eq(key, buf_slice(&q->last))) {
		if (q->last.len > 0 &&
		    (q->spent >= q->ask.effort / 2 || fills_page(q, &q->replaced))) {
			note_error(q, buf_set(&q->limit, key));
			return false;
		}
		note_error(q, buf_set(&q->last, key));
		q->last_listed = false;
	}
	count_record(q, bytes);
	q->has_old_blocks |= txn_key_is_block(key);
	if ((in_older != in_newer || (in_newer && may_be_new(q, is_undated, written))) &&
	    !q->last_listed && !skips(q, key_kind(key))) {
		enc_bytes(&q->replaced, key);
		q->last_listed = true;
	}
	return !q->t->err;
}

/* Adds the replaced keys up to @upto. True: @upto itself was one. */
static bool add_replaced(struct query *q, struct slice upto)
{
	while (dec_rest(&q->pending).len > 0) {
		struct dec d = q->pending;
		struct slice key = dec_bytes(&d, SIZE_MAX);

		if (slice_cmp(key, upto) > 0 || !goes_on_at(q, key))
			break;
		q->pending = d;
		q->advanced = true;
		change_add(q, key, look_up(q, key, q->want, TXN_NEED_HEADER));
		if (slice_eq(key, upto))
			return true;
	}
	return false;
}

static bool is_within(struct period p, struct slice stored)
{
	return p.after < txn__stored_stamp(stored) && txn__stored_stamp(stored) <= p.upto;
}

static bool counts_as_created(const struct query *q, struct slice stored)
{
	return is_within(q->period, stored) ||
	       may_be_new(q, txn__stored_is_undated(stored), txn__stored_stamp(stored));
}

/* Among new blocks, a scan that reads each is cheaper than one that looks each up. */
static enum txn_need scan_need(const struct query *q)
{
	if (skips(q, FS_KIND_BLOCK))
		return TXN_NEED_NOTHING;
	return q->births >= BIRTHS_ENOUGH ? TXN_NEED_HEADER : TXN_NEED_LENGTH;
}

/* History has all other changes. A block may be hidden, and a scan may not know its stamp. */
static void add_if_created(struct query *q, struct slice key, struct slice stored)
{
	if (txn_key_is_block(key)) {
		bool has_stamp = txn__stored_stamp(stored) > 0;

		if (has_stamp ? q->has_old_blocks && counts_as_created(q, stored)
			      : txn__block_may_be_new(q->t, key, q->period.after))
			stored = look_up(q, key, q->period.upto, TXN_NEED_HEADER);
		q->births = is_within(q->period, stored) ? q->births + !has_stamp : 0;
	}
	if (counts_as_created(q, stored))
		change_add(q, key, q->want == q->period.upto ? stored : (struct slice){0});
}

static bool visit_live(void *ctx, struct slice key, struct slice stored)
{
	struct query *q = ctx;
	enum txn_need need = q->t->cfg.store->need;

	if (need != scan_need(q)) {
		note_error(q, buf_set(&q->resume, key));
		return false;
	}
	if (!add_replaced(q, key) && goes_on_at(q, key) && !skips(q, key_kind(key)))
		add_if_created(q, key, stored);
	q->advanced = true;
	count_record(q, txn_key_is_block(key) && need != TXN_NEED_HEADER ? 0 : stored.len);
	return !has_ended(q);
}

static void scan_live(struct query *q, struct slice from, struct slice to)
{
	struct txn_store *s = q->t->cfg.store;
	struct buf at = BUF_INIT;

	do {
		s->need = scan_need(q);
		note_error(q, s->scan(s, TXN_TABLE_DATA, from, to, visit_live, q));
		buf_move(&at, &q->resume);
		from = buf_slice(&at);
	} while (from.len > 0 && !has_ended(q));
	s->need = TXN_NEED_ALL;
	buf_release(&at);
}

/* One page reads both tables: between two pages, a write may move a value into the history. */
static void changes_in_run(struct query *q, struct slice from, struct slice to)
{
	CHECK(q->limit.len == 0 && slice_cmp(from, to) < 0);
	buf_reset(&q->replaced);
	buf_reset(&q->last);
	q->has_old_blocks = false;
	note_error(q, txn__history_scan(q->t, from, to, note_replaced, q));
	note_error(q, buf_ok(&q->replaced) ? 0 : ERR_NOMEM);
	if (q->t->err)
		return;
	dec_init(&q->pending, buf_slice(&q->replaced));
	to = q->limit.len > 0 ? buf_slice(&q->limit) : to;
	scan_live(q, from, to);
	(void)add_replaced(q, to);
	if (!has_ended(q))
		buf_move(&q->next, &q->limit);
	q->advanced = true;
	q->spent += EFFORT_PLACE;
}

static void find_changes(struct query *q)
{
	const uint32_t first = txn__key_in_place(q->ask.from), end = end_place(q);

	for (uint32_t from = first, to = end;
	     !has_ended(q) && txn__marks_narrow(q->t, q->period, &from, &to); from = to, to = end) {
		uint8_t low[2], high[2];
		struct slice key = from == first ? q->ask.from : txn__place_key(low, from);

		if (goes_on_at(q, key))
			changes_in_run(q, key, to == end ? q->ask.to : txn__place_key(high, to));
	}
}

static void withhold_items(struct query *q)
{
	q->page.bytes = q->items.len;
	q->page.count = 0;
	buf_reset(&q->items);
}

/* ---- names and digests ---- */

static int inode_cmp(const void *a, const void *b)
{
	return memcmp(a, b, 8);
}

static void add_if_asked(struct query *q, struct tsm_query_item name)
{
	uint8_t inode[8];

	if (!name.value.p || name.value.len < sizeof(inode) || name.size > TSM_QUERY_VALUE_MAX ||
	    q->ask.inodes.len == 0)
		return;
	be64_put(inode, le64_get(name.value.p));
	if (bsearch(inode, q->ask.inodes.p, q->ask.inodes.len / 8, 8, inode_cmp))
		item_add(q, name);
}

/* Stores compare these hashes with each other, so the function can never change. */
static void digest_add(struct query *q, struct tsm_query_item item)
{
	uint8_t secret[16] = {0}, hash[8];

	le64_put(secret, q->ask.salt);
	le64_put(secret + 8, siphash(secret, item.key.p, item.key.len));
	le64_put(hash, siphash(secret, item.value.p, item.value.len));
	q->page.sum += le64_get(hash);
	q->page.keys++;
	q->page.bytes += item.key.len + item.size;
	item.value = slice_of(hash, sizeof(hash));
	if (q->ask.op == TSM_QUERY_HASHES)
		item_add(q, item);
}

static bool visit_record(void *ctx, struct slice key, struct slice stored)
{
	struct query *q = ctx;
	bool skipped = skips(q, key_kind(key));

	if (!stored.p) { /* the scan pauses behind this key */
		buf_add_slice(&q->next, key);
		buf_add_u8(&q->next, 0);
		note_error(q, buf_ok(&q->next) ? 0 : ERR_NOMEM);
	}
	if (!goes_on_at(q, key))
		return false;
	q->advanced = true;
	count_record(q, skipped && txn_key_is_block(key) ? EFFORT_LOOKUP : stored.len);
	if (!skipped && q->ask.op == TSM_QUERY_NAMES)
		add_if_asked(q, item_of(q, key, stored));
	else if (!skipped)
		digest_add(q, item_of(q, key, stored));
	return !q->t->err;
}

static void scan_state(struct query *q)
{
	struct tsm *t = q->t;

	CHECK(q->want > 0);
	t->pins.at = q->want == STAMP_LIVE ? PIN_LIVE : q->want;
	t->pins.passed = 0;
	t->cfg.store->need = skips(q, FS_KIND_BLOCK) ? TXN_NEED_NOTHING : TXN_NEED_ALL;
	note_error(q, txn__data_scan(t, q->ask.from, q->ask.to, visit_record, q));
	t->cfg.store->need = TXN_NEED_ALL;
	t->pins.at = PIN_LIVE;
}

/* ---- the read ---- */

static bool stamp_of(const struct tsm *t, uint64_t state, uint64_t *stamp)
{
	const struct tsm_pin *pin = tsm_pins_find(&t->pins.list, state);

	*stamp = pin ? pin->stamp : state == TSM_STATE_LIVE ? STAMP_LIVE : 0;
	return *stamp > 0 || state == TSM_STATE_EMPTY;
}

static int admit(struct query *q)
{
	struct tsm *t = q->t;
	uint64_t have;

	if (!t->cfg.store->owns(t->cfg.store, q->ask.from, q->ask.to))
		return ERR_WRONG_SHARD;
	if (!stamp_of(t, q->ask.have, &have) || !stamp_of(t, q->ask.want, &q->want))
		return ERR_STALE;
	q->period = (struct period){u64_min(have, q->want), u64_max(have, q->want)};
	if (q->ask.op == TSM_QUERY_CHANGED_KEYS && q->want == STAMP_LIVE)
		return 0; /* a busy shard always has locks; the caller has waited for the earlier ones */
	/* A transaction that holds locks here may have been committed already. */
	if (q->period.upto == STAMP_LIVE &&
	    txn__places_locked(t, txn__key_in_place(q->ask.from), end_place(q), false))
		return ERR_BUSY;
	return 0;
}

int txn__query_export(struct tsm *t, struct dec *d)
{
	struct query q = {.t = t};
	int err = request_decode(d, &q.ask);

	if (!err)
		err = admit(&q);
	if (err)
		return err;
	if (q.ask.op < TSM_QUERY_NAMES && q.period.after < q.period.upto)
		find_changes(&q);
	else if (q.ask.op >= TSM_QUERY_NAMES && q.want > 0)
		scan_state(&q);
	note_error(&q, buf_ok(&q.items) ? 0 : ERR_NOMEM);
	if (q.ask.op == TSM_QUERY_FEW_CHANGES && q.items.len > TSM_QUERY_FEW_BYTES)
		withhold_items(&q);
	if (!t->err)
		reply_encode(&q);
	buf_release(&q.next);
	buf_release(&q.items);
	buf_release(&q.replaced);
	buf_release(&q.last);
	buf_release(&q.limit);
	return t->err;
}
