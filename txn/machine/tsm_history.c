/* The user's keys as the machine reads them, now or at a pin, and the old values that pins need.
 *
 * HISTORY: escaped key | 0 0 | until be64 -> written be64 | until be64 | size be32 | stored value.
 * A pin at T sees the record if written <= T < until. The value of a block stands in COPIES instead,
 * under the same key. A deleted block stays in DATA, and a record with HIDDEN in its key hides it.
 *
 * In STATE, the index for sweeps: 'x' | until be64 | hidden u8 | key -> nothing. */
#include "base/bytes.h"
#include "txn/machine/tsm_internal.h"

#define HIDDEN	     UINT64_MAX
#define UNDATED	     (1u << 31) /* in a record's size: see txn__stored_is_undated */
#define KEY_TAIL     10u /* bytes behind the escaped key */
#define RECORD_HEAD  20u
#define MERGE_ITEMS  256u /* records that a scan at a pin looks at in one go */
#define PASS_CHARGE  64u  /* bytes that a scan counts for each record that it does not show */
#define SWEEP_ITEMS  512u /* and one SWEEP */
#define INDEX_HEAD   10u  /* bytes before the user's key */
#define OBJECT_BYTES (TXN_KEY_HEAD - 1u)

struct kept {
	uint64_t written, until;
	uint32_t size; /* of the key and the stored value */
	bool hidden, is_undated;
	bool moved; /* COPIES has its block already */
	struct slice value;
};

/* ---- keys and records ---- */

static bool is_block(struct slice key)
{
	return txn_key_is_block(key);
}

/* Keeps the order of keys, also of one that is a prefix of another. */
void tsm_history_escape(struct buf *out, struct slice key)
{
	for (size_t i = 0; i < key.len; i++) {
		buf_add_u8(out, key.p[i]);
		if (key.p[i] == 0)
			buf_add_u8(out, 0xff);
	}
	buf_must(out);
}

static struct slice escape(struct buf *out, struct slice key)
{
	buf_reset(out);
	tsm_history_escape(out, key);
	return buf_slice(out);
}

static struct slice kept_key(struct buf *out, struct slice key, uint64_t until)
{
	(void)escape(out, key);
	buf_add_be16(out, 0);
	buf_add_be64(out, until);
	buf_must(out);
	return buf_slice(out);
}

static struct slice index_key(struct buf *out, uint64_t until, bool hidden, struct slice key)
{
	buf_reset(out);
	buf_add_u8(out, 'x');
	buf_add_be64(out, until);
	buf_add_u8(out, hidden); /* the target of a move may have both records for a while */
	buf_add_slice(out, key);
	buf_must(out);
	return buf_slice(out);
}

static bool is_indexed(const struct tsm *t, uint64_t until)
{
	return t->marks.since > 0 && until > t->marks.since;
}

static struct slice user_key(struct buf *out, struct slice kept)
{
	CHECK(kept.len > KEY_TAIL);
	buf_reset(out);
	for (size_t i = 0; i < kept.len - KEY_TAIL; i += kept.p[i] == 0 ? 2 : 1)
		buf_add_u8(out, kept.p[i]);
	buf_must(out);
	return buf_slice(out);
}

static int kept_decode(struct slice key, struct slice record, struct kept *k)
{
	if (key.len <= KEY_TAIL || record.len < RECORD_HEAD)
		return ERR_CORRUPT;
	*k = (struct kept){.written = be64_get(record.p),
			   .until = be64_get(record.p + 8),
			   .size = be32_get(record.p + 16) & ~UNDATED,
			   .is_undated = be32_get(record.p + 16) & UNDATED,
			   .hidden = be64_get(key.p + key.len - 8) == HIDDEN,
			   .value = slice_of(record.p + RECORD_HEAD, record.len - RECORD_HEAD)};
	return 0;
}

static int store_get(struct tsm *t, enum txn_table table, struct slice key, struct buf *out)
{
	int err;

	buf_reset(out);
	err = t->cfg.store->get(t->cfg.store, table, key, out);
	return err || buf_ok(out) ? err : ERR_NOMEM;
}

/* What a record of HISTORY promises must be there. */
static int store_must_get(struct tsm *t, enum txn_table table, struct slice key, struct buf *out)
{
	int err = store_get(t, table, key, out);

	return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

/* ERR_NOT_FOUND: no record hides @key. */
static int hider_get(struct tsm *t, struct slice key, struct kept *k)
{
	struct pins *p = &t->pins;
	int err;

	if (p->hidden == 0 || !is_block(key))
		return ERR_NOT_FOUND;
	err = store_get(t, TXN_TABLE_HISTORY, kept_key(&p->key, key, HIDDEN), &p->record);
	return err ? err : kept_decode(buf_slice(&p->key), buf_slice(&p->record), k);
}

/* Does a reader at @at see this value of DATA? ERR_NOT_FOUND: no. */
static int shows(struct tsm *t, struct slice key, struct slice stored, uint64_t at)
{
	struct kept k;
	int err;

	if (at != PIN_LIVE && txn__stored_stamp(stored) > at)
		return ERR_NOT_FOUND;
	err = hider_get(t, key, &k);
	if (err)
		return err == ERR_NOT_FOUND ? 0 : err;
	return at != PIN_LIVE && at < k.until ? 0 : ERR_NOT_FOUND;
}

/* ---- reading one key ---- */

static int kept_value(struct tsm *t, struct slice key, struct slice kept, struct buf *out)
{
	int err = store_must_get(t, is_block(key) ? TXN_TABLE_COPIES : TXN_TABLE_HISTORY, kept, out);

	if (!err && !is_block(key))
		buf_consume(out, RECORD_HEAD);
	return err;
}

struct finder {
	struct kept *found;
	int err;
};

static bool find_first(void *ctx, struct slice key, struct slice record)
{
	struct finder *f = ctx;

	f->err = kept_decode(key, record, f->found);
	f->found->value = (struct slice){0}; /* it ends with this call */
	return false;
}

/* The first value of @key that was replaced after @at, except a hidden one. */
static int copy_after(struct tsm *t, struct slice key, uint64_t at, struct kept *k)
{
	struct finder f = {k, ERR_NOT_FOUND};
	struct buf from = BUF_INIT, to = BUF_INIT;
	int err = t->cfg.store->scan(t->cfg.store, TXN_TABLE_HISTORY, kept_key(&from, key, at + 1),
				     kept_key(&to, key, HIDDEN), find_first, &f);

	buf_release(&from);
	buf_release(&to);
	return err ? err : f.err;
}

static int get_kept(struct tsm *t, struct slice key, struct buf *out)
{
	struct kept k = {0};
	int err = copy_after(t, key, t->pins.at, &k);

	if (err || k.written > t->pins.at)
		return err ? err : ERR_NOT_FOUND;
	return kept_value(t, key, kept_key(&t->pins.key, key, k.until), out);
}

int txn__data_get(struct tsm *t, struct slice key, struct buf *out)
{
	int err = store_get(t, TXN_TABLE_DATA, key, out);

	if (!err)
		err = shows(t, key, buf_slice(out), t->pins.at);
	if (err == ERR_NOT_FOUND && t->pins.at != PIN_LIVE && t->pins.bytes > 0)
		err = get_kept(t, key, out);
	return err;
}

/* ---- scans ---- */

struct merge {
	struct tsm *t;
	txn_data_fn *fn;
	void *ctx;
	int err;
	bool stopped;	   /* by fn */
	bool may_pause;	   /* see txn__data_scan */
	uint32_t looked;   /* records of HISTORY, in this round */
	struct buf last;   /* the key of the last one */
	struct buf upto;   /* the round ends before this key; empty: with the scan */
	struct buf found;  /* the keys of those that the pin sees: enc_bytes */
	struct dec next;   /* in `found` */
	struct buf key, value;
};

static bool same_user_key(struct slice a, struct slice b)
{
	return a.len == b.len && memcmp(a.p, b.p, a.len - KEY_TAIL) == 0;
}

static bool collect(void *ctx, struct slice key, struct slice record)
{
	struct merge *m = ctx;
	struct pins *p = &m->t->pins;
	struct kept k;

	m->err = kept_decode(key, record, &k);
	if (m->err)
		return false;
	if (m->looked++ >= MERGE_ITEMS && !same_user_key(key, buf_slice(&m->last))) {
		(void)user_key(&m->upto, buf_slice(&m->last));
		buf_add_u8(&m->upto, 0);
		buf_must(&m->upto);
		return false;
	}
	if (!k.hidden && k.written <= p->at && p->at < k.until)
		enc_bytes(&m->found, key);
	else
		p->passed += record.len + PASS_CHARGE;
	m->err = buf_set(&m->last, key);
	return !m->err;
}

/* Shows the kept values up to @key, or all if it is empty. False: the scan is over. */
static bool show_kept(struct merge *m, struct slice key)
{
	while (!m->err && !m->stopped && dec_rest(&m->next).len > 0) {
		struct dec d = m->next;
		struct slice kept = dec_bytes(&d, SIZE_MAX), own = user_key(&m->key, kept);

		if (key.len > 0 && slice_cmp(own, key) > 0)
			break;
		m->next = d;
		m->err = kept_value(m->t, own, kept, &m->value);
		m->stopped = !m->err && !m->fn(m->ctx, own, buf_slice(&m->value));
	}
	return !m->err && !m->stopped;
}

/* All keys up to @key are done. */
static void pause_if_long(struct merge *m, struct slice key)
{
	if (!m->may_pause || m->t->pins.passed < TXN_SCAN_PASSED_MAX)
		return;
	(void)m->fn(m->ctx, key, (struct slice){0});
	m->stopped = true;
}

static bool show_live(void *ctx, struct slice key, struct slice stored)
{
	struct merge *m = ctx;
	int err;

	if (!show_kept(m, key))
		return false;
	err = shows(m->t, key, stored, m->t->pins.at);
	if (err == ERR_NOT_FOUND) {
		m->t->pins.passed += m->may_pause ? stored.len + PASS_CHARGE : 0;
		pause_if_long(m, key);
	} else if (err) {
		m->err = err;
	} else {
		m->stopped = !m->fn(m->ctx, key, stored);
	}
	return !m->err && !m->stopped;
}

/* Of [from, m->upto) or [from, to). */
static int merge_round(struct merge *m, struct slice from, struct slice to)
{
	struct txn_store *s = m->t->cfg.store;
	int err = 0;

	m->looked = 0;
	buf_reset(&m->upto);
	buf_reset(&m->found);
	if (m->t->pins.at != PIN_LIVE && m->t->pins.bytes > 0)
		err = s->scan(s, TXN_TABLE_HISTORY, escape(&m->key, from), escape(&m->value, to),
			      collect, m);
	if (err || m->err || !buf_ok(&m->found))
		return err ? err : m->err ? m->err : ERR_NOMEM;
	dec_init(&m->next, buf_slice(&m->found));
	err = s->scan(s, TXN_TABLE_DATA, from, m->upto.len ? buf_slice(&m->upto) : to, show_live, m);
	if (!err && show_kept(m, (struct slice){0}) && m->upto.len > 0)
		pause_if_long(m, slice_of(m->upto.data, m->upto.len - 1));
	return err ? err : m->err;
}

static bool spans_objects(struct slice from, struct slice to)
{
	return from.len < OBJECT_BYTES || to.len < OBJECT_BYTES ||
	       memcmp(from.p, to.p, OBJECT_BYTES) != 0;
}

int txn__data_scan(struct tsm *t, struct slice from, struct slice to, txn_data_fn *fn, void *ctx)
{
	struct merge m = {.t = t, .fn = fn, .ctx = ctx};
	struct buf at = BUF_INIT;
	int err;

	if (t->pins.at == PIN_LIVE && t->pins.hidden == 0)
		return t->cfg.store->scan(t->cfg.store, TXN_TABLE_DATA, from, to, fn, ctx);
	m.may_pause = t->pins.at != PIN_LIVE || spans_objects(from, to);
	do {
		err = merge_round(&m, from, to);
		buf_move(&at, &m.upto);
		from = buf_slice(&at);
	} while (!err && !m.stopped && from.len > 0);
	buf_release(&at);
	buf_release(&m.last);
	buf_release(&m.found);
	buf_release(&m.key);
	buf_release(&m.value);
	return err;
}

struct history_scan {
	txn_history_fn *fn;
	void *ctx;
	struct buf key;
	int err;
};

static bool show_record(void *ctx, struct slice key, struct slice record)
{
	struct history_scan *s = ctx;
	struct kept k;

	s->err = kept_decode(key, record, &k);
	return !s->err &&
	       s->fn(s->ctx, user_key(&s->key, key), k.written, k.until, k.is_undated, record.len);
}

int txn__history_scan(struct tsm *t, struct slice from, struct slice to, txn_history_fn *fn,
		      void *ctx)
{
	struct history_scan s = {.fn = fn, .ctx = ctx};
	struct buf low = BUF_INIT, high = BUF_INIT;
	int err = t->cfg.store->scan(t->cfg.store, TXN_TABLE_HISTORY, escape(&low, from),
				     escape(&high, to), show_record, &s);

	buf_release(&low);
	buf_release(&high);
	buf_release(&s.key);
	return err ? err : s.err;
}

/* ---- the stamp of an unreadable block ---- */

struct dating {
	bool is_copy, is_exact;
	uint64_t written;
	int err;
};

/* A hider comes last among the records of its key. */
static bool note_written(void *ctx, struct slice key, struct slice record)
{
	struct dating *d = ctx;
	struct kept k;

	d->err = kept_decode(key, record, &k);
	if (d->err)
		return false;
	d->written = k.hidden || d->is_copy ? k.written : k.until;
	d->is_exact = (k.hidden || d->is_copy) && !k.is_undated;
	return true;
}

int txn__history_written(struct txn_store *s, enum txn_table table, struct slice key, uint64_t *out,
			 bool *is_exact)
{
	struct dating d = {.is_copy = table == TXN_TABLE_COPIES, .written = 1};
	struct buf from = BUF_INIT, to = BUF_INIT;
	int err;

	if (d.is_copy)
		buf_add_slice(&to, key);
	else
		(void)kept_key(&to, key, HIDDEN);
	buf_add_u8(&to, 0);
	buf_must(&to);
	err = s->scan(s, TXN_TABLE_HISTORY, d.is_copy ? key : kept_key(&from, key, 0), buf_slice(&to),
		      note_written, &d);
	*out = d.written;
	*is_exact = d.is_exact;
	buf_release(&from);
	buf_release(&to);
	return err ? err : d.err;
}

/* ---- keeping ---- */

static void kept_put(struct tsm *t, struct slice key, const struct kept *k, struct slice value)
{
	struct slice kept = kept_key(&t->pins.key, key, k->hidden ? HIDDEN : k->until);

	buf_reset(&t->enc);
	buf_add_be64(&t->enc, k->written);
	buf_add_be64(&t->enc, k->until);
	buf_add_be32(&t->enc, k->size | (k->is_undated ? UNDATED : 0));
	if (!is_block(key))
		buf_add_slice(&t->enc, value);
	else if (!k->hidden && !k->moved)
		txn__store_put(t, TXN_TABLE_COPIES, kept, value);
	txn__store_put(t, TXN_TABLE_HISTORY, kept, buf_slice(&t->enc));
	if (is_indexed(t, k->until))
		txn__store_put(t, TXN_TABLE_STATE, index_key(&t->pins.key, k->until, k->hidden, key),
			       slice_str(""));
	if (k->hidden && t->cfg.store->hidden)
		t->cfg.store->hidden(t->cfg.store, key);
	t->pins.hidden += k->hidden;
	txn__pins_charge(t, k->until, (int64_t)k->size);
}

static void kept_del(struct tsm *t, struct slice key, const struct kept *k)
{
	struct slice kept = kept_key(&t->pins.key, key, k->hidden ? HIDDEN : k->until);

	if (is_block(key) && !k->hidden)
		txn__store_del(t, TXN_TABLE_COPIES, kept);
	txn__store_del(t, TXN_TABLE_HISTORY, kept);
	if (is_indexed(t, k->until))
		txn__store_del(t, TXN_TABLE_STATE, index_key(&t->pins.key, k->until, k->hidden, key));
	t->pins.hidden -= k->hidden;
	txn__pins_charge(t, k->until, -(int64_t)k->size);
}

static int copy(struct tsm *t, struct slice key, struct kept *k)
{
	struct txn_store *s = t->cfg.store;
	int err;

	k->moved = is_block(key) && s->move_block &&
		   s->move_block(s, key, kept_key(&t->pins.key, key, k->until), false);
	err = k->moved ? 0 : store_must_get(t, TXN_TABLE_DATA, key, &t->value);
	if (!err)
		kept_put(t, key, k, buf_slice(&t->value));
	return err;
}

/* A new value is about to overwrite a hidden block, if there is one. */
static int uncover(struct tsm *t, struct slice key)
{
	struct kept k;
	int err = hider_get(t, key, &k);

	if (err)
		return err == ERR_NOT_FOUND ? 0 : err;
	kept_del(t, key, &k);
	k.hidden = false;
	return txn__pins_see(t, k.written, k.until) ? copy(t, key, &k) : 0;
}

bool txn__history_keep(struct tsm *t, struct slice key, const struct replaced *old, bool deletes,
		       uint64_t stamp)
{
	struct kept k = {.until = stamp};
	int err = 0;

	if (!old && !deletes) {
		err = uncover(t, key);
	} else if (old && txn__pins_see(t, old->written, UINT64_MAX)) {
		CHECK(txn__pins_see(t, old->written, stamp));
		k.written = old->written;
		k.is_undated = old->is_undated;
		k.size = (uint32_t)key.len + old->size;
		k.hidden = deletes && is_block(key);
		if (k.hidden)
			kept_put(t, key, &k, buf_slice(&t->value));
		else
			err = copy(t, key, &k);
	}
	if (err)
		txn__fail(t, err);
	return k.hidden;
}

/* ---- reverting ---- */

static int kept_after(struct tsm *t, struct slice key, uint64_t at, struct kept *k)
{
	int err = copy_after(t, key, at, k);

	return err == ERR_NOT_FOUND ? hider_get(t, key, k) : err;
}

/* The journal of a moving shard would miss a moved block. */
static int put_back(struct tsm *t, struct slice key, const struct kept *k)
{
	struct slice kept = kept_key(&t->pins.key, key, k->until);
	struct txn_store *s = t->cfg.store;
	int err;

	if (is_block(key) && s->move_block && !txn__is_giving(&t->moves.last) &&
	    s->move_block(s, key, kept, true))
		return 0;
	err = kept_value(t, key, kept, &t->value);
	if (!err)
		txn__store_put(t, TXN_TABLE_DATA, key, buf_slice(&t->value));
	return err;
}

/* Later records of the key go, too. They belong to dropped pins, and would mask its next record. */
void txn__history_revert(struct tsm *t, struct slice key)
{
	const struct tsm_pins *l = &t->pins.list;
	uint64_t at = l->count > 0 ? l->items[l->count - 1].stamp : 0;
	struct kept k = {0};
	int err = l->count > 0 ? kept_after(t, key, at, &k) : ERR_NOT_FOUND;

	CHECK(t->in_entry);
	if (!err && k.written <= at && at < k.until) {
		err = k.hidden ? 0 : put_back(t, key, &k);
		for (; !err && !t->err; err = kept_after(t, key, at, &k))
			kept_del(t, key, &k);
		if (t->cfg.store->hidden)
			t->cfg.store->hidden(t->cfg.store, key);
	}
	if (err && err != ERR_NOT_FOUND)
		txn__fail(t, err);
}

/* ---- moves ---- */

struct slice txn__history_bound(uint8_t bytes[4], uint32_t place)
{
	size_t len = 0;

	for (unsigned shift = place > 0 ? 16 : 0; shift > 0; shift -= 8) {
		bytes[len] = (uint8_t)(place >> (shift - 8));
		if (bytes[len++] == 0)
			bytes[len++] = 0xff;
	}
	return slice_of(bytes, len);
}

uint32_t txn__history_place(struct slice kept)
{
	uint32_t place = 0;
	uint8_t bytes[4];

	for (uint32_t bit = TXN_PLACES / 2; bit > 0; bit /= 2)
		if (slice_cmp(txn__history_bound(bytes, place | bit), kept) <= 0)
			place |= bit;
	return place;
}

bool txn__history_within(uint32_t from, uint32_t to, struct slice kept)
{
	uint8_t a[4], b[4];

	return slice_cmp(kept, txn__history_bound(a, from)) >= 0 &&
	       slice_cmp(kept, txn__history_bound(b, to)) < 0;
}

int txn__history_copy(struct tsm *t, struct slice kept, struct slice record, struct buf *out)
{
	struct kept k;
	int err = kept_decode(kept, record, &k);

	if (err || k.hidden || !is_block(user_key(&t->pins.key, kept)))
		return err;
	return store_must_get(t, TXN_TABLE_COPIES, kept, out);
}

static bool fits(struct tsm *t, struct slice kept, struct slice key, const struct kept *k,
		 struct slice value)
{
	if (k->size == 0 || k->until > TSM_STAMP_MAX ||
	    !(k->hidden ? is_block(key) : txn__stored_ok(value)))
		return false;
	return slice_eq(kept, kept_key(&t->pins.key, key, k->hidden ? HIDDEN : k->until));
}

/* The clock passes the record, so that no later pin lies before it and changes its account. */
static bool import(struct tsm *t, struct slice kept, struct slice key, struct slice record,
		   struct slice block)
{
	struct kept old, k;
	int err;

	if (record.len > 0 && (kept_decode(kept, record, &k) != 0 ||
			       !fits(t, kept, key, &k, is_block(key) ? block : k.value)))
		return false;
	err = store_get(t, TXN_TABLE_HISTORY, kept, &t->pins.record);
	if (!err)
		err = kept_decode(kept, buf_slice(&t->pins.record), &old);
	if (!err)
		kept_del(t, key, &old);
	else if (err == ERR_NOT_FOUND)
		err = 0;
	if (err) {
		txn__fail(t, err);
	} else if (record.len > 0) {
		txn__stamp_raise(t, k.until);
		kept_put(t, key, &k, is_block(key) ? block : k.value);
	}
	return true;
}

bool txn__history_import(struct tsm *t, struct slice kept, struct slice record, struct slice block)
{
	struct buf key = BUF_INIT;
	bool ok = kept.len > KEY_TAIL && user_key(&key, kept).len <= KEY_SIZE_MAX &&
		  import(t, kept, buf_slice(&key), record, block);

	buf_release(&key);
	return ok;
}

/* ---- sweeping ---- */

struct sweep {
	struct tsm *t;
	struct buf garbage; /* key and head of each record: enc_bytes */
	struct buf next;    /* where the next step begins; empty: at the end */
	uint32_t looked;
	int err;
};

static bool step_ends_at(struct sweep *s, struct slice key)
{
	if (s->looked++ < SWEEP_ITEMS)
		return false;
	s->err = buf_set(&s->next, key);
	return true;
}

static bool note_if_garbage(struct sweep *s, struct slice key, struct slice record)
{
	const struct tsm_move *m = &s->t->moves.last;
	struct kept k;

	if (m->state == TSM_MOVE_TAKING && txn__history_within(m->from, m->to, key))
		return true; /* these mirror the source's */
	s->err = kept_decode(key, record, &k);
	if (!s->err && !txn__pins_see(s->t, k.written, k.until)) {
		enc_bytes(&s->garbage, key);
		enc_bytes(&s->garbage, slice_of(record.p, RECORD_HEAD));
	}
	return !s->err;
}

static bool sweep_item(void *ctx, struct slice key, struct slice record)
{
	return !step_ends_at(ctx, key) && note_if_garbage(ctx, key, record);
}

static bool sweep_index_entry(void *ctx, struct slice entry, struct slice value)
{
	struct sweep *s = ctx;
	struct pins *p = &s->t->pins;
	struct slice kept;
	struct kept k;
	int err;

	(void)value;
	if (entry.len <= INDEX_HEAD || entry.len > INDEX_HEAD + KEY_SIZE_MAX)
		s->err = ERR_CORRUPT;
	if (s->err || step_ends_at(s, entry))
		return false;
	kept = kept_key(&p->key, slice_of(entry.p + INDEX_HEAD, entry.len - INDEX_HEAD),
			entry.p[INDEX_HEAD - 1] ? HIDDEN : be64_get(entry.p + 1));
	err = store_get(s->t, TXN_TABLE_HISTORY, kept, &p->record);
	if (!err)
		err = kept_decode(kept, buf_slice(&p->record), &k);
	if (err == ERR_NOT_FOUND || (!err && k.until != be64_get(entry.p + 1)))
		return true; /* only its own entry names a record, so that none is freed twice */
	s->err = err;
	return !err && note_if_garbage(s, kept, buf_slice(&p->record));
}

static void sweep_garbage(struct tsm *t, struct slice garbage)
{
	struct buf key = BUF_INIT;
	struct dec d;

	for (dec_init(&d, garbage); dec_rest(&d).len > 0;) {
		struct slice kept = dec_bytes(&d, SIZE_MAX);
		struct kept k;

		CHECK(kept_decode(kept, dec_bytes(&d, RECORD_HEAD), &k) == 0);
		kept_del(t, user_key(&key, kept), &k);
		if (k.hidden)
			txn__store_del(t, TXN_TABLE_DATA, buf_slice(&key));
	}
	buf_release(&key);
}

/* @cursor is a key of the table that this pass reads. */
static int find_garbage(struct sweep *s, struct slice cursor)
{
	struct txn_store *store = s->t->cfg.store;
	const struct period p = s->t->marks.sweep[0];
	const struct slice none = {0};
	struct buf from = BUF_INIT, to = BUF_INIT;
	int err;

	if (!is_indexed(s->t, p.after + 1))
		return store->scan(store, TXN_TABLE_HISTORY, cursor, none, sweep_item, s);
	if (cursor.len == 0)
		cursor = index_key(&from, p.after + 1, false, none);
	err = store->scan(store, TXN_TABLE_STATE, cursor, index_key(&to, p.upto + 1, false, none),
			  sweep_index_entry, s);
	buf_release(&from);
	buf_release(&to);
	return err;
}

void txn__history_sweep(struct tsm *t, struct buf *cursor)
{
	struct sweep s = {.t = t};
	int err = find_garbage(&s, buf_slice(cursor));

	if (!err)
		err = s.err || buf_ok(&s.garbage) ? s.err : ERR_NOMEM;
	if (err)
		txn__fail(t, err);
	else
		sweep_garbage(t, buf_slice(&s.garbage));
	buf_move(cursor, &s.next);
	buf_release(&s.garbage);
}
