/* The overlay is the store of a state machine of its own. Evaluation cannot block, so a key that is
 * missing counts as absent and is noted. If any was, the overlay discards the result, fetches them,
 * and evaluates again. */
#include "txn/machine/overlay.h"

#include "base/random.h"
#include "txn/machine/tsm_internal.h"

#define PAGE_ITEMS 1024u	  /* of one fetch of a range */
#define FETCH_KEYS TXN_GROUPS_MAX /* of one fetch of keys: each may lie in another group */
#define RECENT_BITS 8u

static_assert((VALUE_SIZE_MAX + 64u) * FETCH_KEYS < REPLY_SIZE_MAX, "a reply holds any values");

RB_HEAD(txn_entries, txn_entry);
RB_HEAD(txn_ranges, txn_range);

struct misses { /* one range, or some keys; the next round finds the rest */
	struct txn_mini m;
	uint64_t versions[FETCH_KEYS]; /* of each key: its unloaded entry's, or 0 */
	bool any_key;		       /* of the range is enough */
};

struct txn_overlay {
	struct txn_store store;
	struct txn_overlay_owner owner;
	struct tsm *machine;
	struct txn_entries entries;
	struct txn_ranges ranges;      /* disjoint */
	struct misses *misses;	       /* of the evaluation that runs */
	struct buf stored;	       /* what a scan hands out */
	uint32_t places[TXN_MUTS_MAX]; /* 0, 1, 2, ...: the one part is the whole */
	/* By the hash of their keys. One system call finds the same few entries dozens of times. */
	struct txn_entry *recent[1u << RECENT_BITS];
	uint64_t bytes, changes;
	int err;
};

static_assert(TXN_CONDS_MAX <= TXN_MUTS_MAX, "places has all conditions");
static_assert(TXN_READS_MAX <= TXN_MUTS_MAX, "places has all reads");

static int entry_cmp(const struct txn_entry *a, const struct txn_entry *b)
{
	return slice_cmp(a->key, b->key);
}

static int range_cmp(const struct txn_range *a, const struct txn_range *b)
{
	return slice_cmp(a->to, b->to);
}

RB_GENERATE_INTERNAL(txn_entries, txn_entry, node, entry_cmp, static __attribute__((unused)))
RB_GENERATE_INTERNAL(txn_ranges, txn_range, node, range_cmp, static __attribute__((unused)))

static bool has_trait(const struct txn_overlay *o, struct slice key, unsigned trait)
{
	return o->owner.traits(o->owner.ctx, key) & trait;
}

/* ---- entries and ranges ---- */

/* Keys that are in use together mostly differ in their last bytes. */
static struct txn_entry **recent_slot(struct txn_overlay *o, struct slice key)
{
	uint64_t tail = key.len < sizeof(tail) ? 0 : be64_get(key.p + key.len - sizeof(tail));

	return &o->recent[splitmix64(&tail) >> (64 - RECENT_BITS)];
}

struct txn_entry *txn_overlay_find(struct txn_overlay *o, struct slice key)
{
	struct txn_entry **slot = recent_slot(o, key);

	if (!*slot || !slice_eq((*slot)->key, key))
		*slot = RB_FIND(txn_entries, &o->entries, &(struct txn_entry){.key = key});
	return *slot;
}

struct txn_entry *txn_overlay_seek(struct txn_overlay *o, struct slice key)
{
	struct txn_entry probe = {.key = key};

	return RB_NFIND(txn_entries, &o->entries, &probe);
}

struct txn_entry *txn_overlay_next(struct txn_entry *e)
{
	return RB_NEXT(txn_entries, NULL, e);
}

struct txn_range *txn_overlay_range(struct txn_overlay *o, struct slice key)
{
	struct txn_range probe = {.to = key};
	struct txn_range *r = RB_NFIND(txn_ranges, &o->ranges, &probe);

	return r && slice_eq(r->to, key) ? RB_NEXT(txn_ranges, &o->ranges, r) : r;
}

bool txn_overlay_covers(struct txn_overlay *o, struct slice key)
{
	const struct txn_range *r = txn_overlay_range(o, key);

	return r && slice_cmp(r->from, key) <= 0;
}

/* Of a key without an entry. */
static bool known_absent(struct txn_overlay *o, struct slice key)
{
	return has_trait(o, key, TXN_KEY_PRIVATE) || txn_overlay_covers(o, key);
}

static struct slice copy_to(void *room, struct slice s)
{
	memcpy(room, s.p, s.len);
	return slice_of(room, s.len);
}

static struct slice value_new(struct txn_overlay *o, struct slice value)
{
	void *room = value.len ? mem_try_alloc(value.len) : NULL;

	if (!room) {
		o->err = value.len ? ERR_NOMEM : o->err;
		return (struct slice){0};
	}
	o->bytes += value.len + MEM_OVERHEAD;
	return copy_to(room, value);
}

static void value_free(struct txn_overlay *o, struct slice value)
{
	o->bytes -= value.len ? value.len + MEM_OVERHEAD : 0;
	mem_free((void *)(uintptr_t)value.p);
}

static void value_drop(struct txn_overlay *o, struct txn_entry *e)
{
	if (e->value.p != e->base.p)
		value_free(o, e->value);
	e->value = (struct slice){0};
}

static void set_dirty(struct txn_overlay *o, struct txn_entry *e, bool dirty)
{
	o->changes = o->changes - e->dirty + dirty;
	e->dirty = dirty;
}

static struct txn_entry *entry_add(struct txn_overlay *o, struct slice key)
{
	struct txn_entry *e = mem_must_alloc(sizeof(*e) + key.len);

	e->key = copy_to(e + 1, key);
	CHECK(!RB_INSERT(txn_entries, &o->entries, e));
	*recent_slot(o, key) = e;
	o->bytes += sizeof(*e) + key.len + MEM_OVERHEAD;
	return e;
}

void txn_overlay_remove(struct txn_overlay *o, struct txn_entry *e)
{
	set_dirty(o, e, false);
	value_drop(o, e);
	value_free(o, e->base);
	o->bytes -= sizeof(*e) + e->key.len + MEM_OVERHEAD;
	*recent_slot(o, e->key) = NULL;
	RB_REMOVE(txn_entries, &o->entries, e);
	mem_free(e);
}

void txn_overlay_unload(struct txn_overlay *o, struct txn_entry *e)
{
	CHECK(has_trait(o, e->key, TXN_KEY_BULK));
	if (e->version == 0 || !known_absent(o, e->key)) {
		txn_overlay_remove(o, e);
		return;
	}
	CHECK(e->base_version != 0);
	set_dirty(o, e, false);
	value_drop(o, e);
	e->unloaded = true;
}

static void range_add(struct txn_overlay *o, struct slice from, struct slice to)
{
	struct txn_range *r = mem_must_alloc(sizeof(*r) + from.len + to.len);

	CHECK(slice_cmp(from, to) < 0);
	r->from = copy_to(r + 1, from);
	r->to = copy_to((uint8_t *)(r + 1) + from.len, to);
	CHECK(!RB_INSERT(txn_ranges, &o->ranges, r));
	o->bytes += sizeof(*r) + from.len + to.len + MEM_OVERHEAD;
}

/* How far from @from, at most to @to, the keys are all known or all unknown. */
static struct slice stretch(struct txn_overlay *o, struct slice from, struct slice to, bool *known)
{
	const struct txn_range *r = txn_overlay_range(o, from);
	struct slice end;

	*known = has_trait(o, from, TXN_KEY_PRIVATE);
	if (*known || !r)
		return to;
	*known = slice_cmp(r->from, from) <= 0;
	end = *known ? r->to : r->from;
	return slice_cmp(end, to) < 0 ? end : to;
}

void txn_overlay_cover(struct txn_overlay *o, struct slice from, struct slice to)
{
	bool known;

	while (slice_cmp(from, to) < 0) {
		struct slice end = stretch(o, from, to, &known);

		if (!known)
			range_add(o, from, end);
		from = end;
	}
}

void txn_overlay_forget(struct txn_overlay *o, struct slice from, struct slice to)
{
	struct txn_entry *e = txn_overlay_seek(o, from), *next_entry;
	struct txn_range *r = txn_overlay_range(o, from), *next;

	for (; e && slice_cmp(e->key, to) < 0; e = next_entry) {
		CHECK(!e->busy);
		next_entry = txn_overlay_next(e);
		txn_overlay_remove(o, e);
	}
	for (; r && slice_cmp(r->from, to) < 0; r = next) {
		CHECK(slice_cmp(r->to, to) <= 0);
		next = RB_NEXT(txn_ranges, &o->ranges, r);
		o->bytes -= sizeof(*r) + r->from.len + r->to.len + MEM_OVERHEAD;
		RB_REMOVE(txn_ranges, &o->ranges, r);
		mem_free(r);
	}
}

/* ---- the state machine's store ---- */

/* Each item has its own copy of its key, so the address says which one asks. */
static bool asks_blindly(const struct txn_overlay *o, struct slice key)
{
	const struct part *p = &o->machine->part;

	for (uint32_t i = 0; o->owner.is_blind && i < p->mut_count; i++)
		if (p->muts[i].key.p == key.p)
			return o->owner.is_blind(o->owner.ctx, &p->muts[i]);
	return false;
}

static void miss_key(struct txn_overlay *o, struct slice key, uint64_t version)
{
	struct txn_mini *m = &o->misses->m;

	for (uint32_t i = 0; i < m->read_count; i++)
		if (m->reads[i].kind == TXN_GET && slice_eq(m->reads[i].key, key))
			return;
	if (m->read_count == FETCH_KEYS || (m->read_count > 0 && m->reads[0].kind != TXN_GET))
		return;
	o->misses->versions[m->read_count] = version;
	txn_get(m, key);
}

static void miss_range(struct txn_overlay *o, struct slice from, struct slice to, bool any_key)
{
	if (o->misses->m.read_count > 0)
		return;
	o->misses->any_key = any_key;
	if (has_trait(o, from, TXN_KEY_BULK))
		txn_scan_keys(&o->misses->m, from, to, PAGE_ITEMS);
	else
		txn_scan(&o->misses->m, from, to, PAGE_ITEMS);
}

static void add_stored(struct buf *out, uint64_t version, struct slice value)
{
	buf_add_be64(out, version);
	buf_add_be64(out, version);
	buf_add_slice(out, value);
}

static int store_get(struct txn_store *s, enum txn_table table, struct slice key, struct buf *out)
{
	struct txn_overlay *o = container_of(s, struct txn_overlay, store);
	const struct txn_entry *e = txn_overlay_find(o, key);

	if (table != TXN_TABLE_DATA)
		return ERR_NOT_FOUND;
	if (e ? e->unloaded : !known_absent(o, key)) {
		if (asks_blindly(o, key)) {
			add_stored(out, 1, (struct slice){0});
			return 0;
		}
		miss_key(o, key, e ? e->version : 0);
	}
	if (!e || e->unloaded || e->version == 0)
		return ERR_NOT_FOUND;
	add_stored(out, e->version, e->value);
	return 0;
}

/* One key shows that a range is not empty; the transaction must not depend on the others. */
static bool asks_if_empty(const struct txn_overlay *o, struct slice from)
{
	const struct part *p = &o->machine->part;

	for (uint32_t i = 0; i < p->cond_count; i++)
		if (p->conds[i].key.p == from.p)
			return p->conds[i].kind == TXN_RANGE_EMPTY;
	return false;
}

typedef bool scan_fn(void *ctx, struct slice key, struct slice value);

/* 1: @fn has enough. */
static int hand_out(struct txn_overlay *o, struct slice from, struct slice to, scan_fn *fn,
		    void *ctx)
{
	bool bulk = has_trait(o, from, TXN_KEY_BULK);

	for (struct txn_entry *e = txn_overlay_seek(o, from); e && slice_cmp(e->key, to) < 0;
	     e = txn_overlay_next(e)) {
		if (e->version == 0)
			continue;
		buf_reset(&o->stored);
		add_stored(&o->stored, e->version, slice_of(e->value.p, bulk ? 0 : e->value.len));
		if (!buf_ok(&o->stored))
			return ERR_NOMEM;
		if (!fn(ctx, e->key, buf_slice(&o->stored)))
			return 1;
	}
	return 0;
}

static int store_scan(struct txn_store *s, enum txn_table table, struct slice from, struct slice to,
		      scan_fn *fn, void *ctx)
{
	struct txn_overlay *o = container_of(s, struct txn_overlay, store);
	bool any_key, known;
	struct slice end = from;
	int err;

	if (table != TXN_TABLE_DATA)
		return 0;
	any_key = asks_if_empty(o, from);
	known = !asks_blindly(o, from);
	err = any_key || !known ? hand_out(o, from, to, fn, ctx) : 0;
	while (!err && known && slice_cmp(end, to) < 0) {
		from = end;
		end = stretch(o, from, to, &known);
		if (known)
			err = hand_out(o, from, end, fn, ctx);
		else
			miss_range(o, from, to, any_key);
	}
	return err < 0 ? err : 0;
}

static void write_entry(struct txn_overlay *o, struct slice key, uint64_t version,
			struct slice value)
{
	struct txn_entry *e = txn_overlay_find(o, key);

	if (!e)
		e = entry_add(o, key);
	value_drop(o, e);
	e->value = value_new(o, value);
	e->version = version;
	e->unloaded = false;
	set_dirty(o, e, version != 0 || e->base_version != 0);
	if (o->owner.changed)
		o->owner.changed(o->owner.ctx, e);
	if (!e->dirty && known_absent(o, key))
		txn_overlay_remove(o, e);
}

static void store_put(struct txn_store *s, enum txn_table table, struct slice key,
		      struct slice stored)
{
	uint64_t version = 0;
	struct slice value = tsm_stored_value(stored, &version);

	CHECK(table == TXN_TABLE_DATA);
	CHECK(version != 0);
	write_entry(container_of(s, struct txn_overlay, store), key, version, value);
}

static void store_del(struct txn_store *s, enum txn_table table, struct slice key)
{
	CHECK(table == TXN_TABLE_DATA);
	write_entry(container_of(s, struct txn_overlay, store), key, 0, (struct slice){0});
}

static bool store_owns(struct txn_store *s, struct slice key, struct slice to)
{
	const struct txn_overlay *o = container_of(s, struct txn_overlay, store);

	(void)to;
	return !o->owner.owns || o->owner.owns(o->owner.ctx, key);
}

/* ---- fetching; other fibers may have fetched or written the same keys meanwhile ---- */

static bool take_new(struct txn_overlay *o, struct slice key, uint64_t version, struct slice value,
		     bool unloaded)
{
	struct txn_entry *e;

	if (txn_overlay_find(o, key) || known_absent(o, key))
		return false;
	e = entry_add(o, key);
	e->base_version = e->version = version;
	e->unloaded = unloaded;
	e->value = value_new(o, value);
	if (!has_trait(o, key, TXN_KEY_BULK))
		e->base = e->value;
	txn__stamp_raise(o->machine, version);
	return true;
}

static int take_key(struct txn_overlay *o, struct slice key, uint64_t missed,
		    const struct txn_value *v)
{
	struct txn_entry *e = txn_overlay_find(o, key);

	if (v->status != 0 && v->status != ERR_NOT_FOUND)
		return v->status;
	if (!e && missed == 0)
		(void)take_new(o, key, v->status ? 0 : v->version, v->value, false);
	if (!e || !e->unloaded || e->version != missed)
		return 0;
	if (v->status != 0)
		return ERR_CONFLICT;
	e->value = value_new(o, v->value);
	e->unloaded = false;
	return 0;
}

static void take_ref(struct txn_overlay *o, const struct txn_read *scan, const struct txn_item *it)
{
	struct buf key = BUF_INIT;

	if (txn_ref_key(scan, it->value, &key) && memcmp(key.data, it->key.p, 2) == 0)
		(void)take_new(o, buf_slice(&key), it->ref.version, it->ref.value, false);
	buf_release(&key);
}

/* A page fills the gaps between known ranges. An incomplete one ends before its last key. */
static int take_page(struct txn_overlay *o, const struct txn_read *scan,
		     const struct txn_read_result *page, bool any_key)
{
	struct slice to = scan->to;

	if (page->more && page->item_count < 2)
		return ERR_PROTO;
	if (page->more)
		to = page->items[page->item_count - 1].key;
	for (uint32_t i = 0; i < page->item_count && slice_cmp(page->items[i].key, to) < 0; i++) {
		const struct txn_item *it = &page->items[i];

		if (take_new(o, it->key, it->version, it->value, scan->kind == TXN_SCAN_KEYS) &&
		    any_key)
			return 0;
		if (scan->kind == TXN_SCAN_REF && it->ref.status == 0)
			take_ref(o, scan, it);
	}
	txn_overlay_cover(o, scan->key, to);
	return 0;
}

static int fetch(struct txn_overlay *o, const struct misses *misses)
{
	const struct txn_mini *m = &misses->m;
	struct txn_result r;
	int err;

	txn_result_init(&r);
	err = m->err ? m->err : o->owner.fetch(o->owner.ctx, m, &r);
	for (uint32_t i = 0; !err && i < r.read_count; i++) {
		if (m->reads[i].kind == TXN_GET)
			err = take_key(o, m->reads[i].key, misses->versions[i], &r.reads[i].value);
		else
			err = take_page(o, &m->reads[i], &r.reads[i], misses->any_key);
	}
	txn_result_release(&r);
	return err;
}

int txn_overlay_load(struct txn_overlay *o, const struct txn_mini *m)
{
	CHECK(m->read_count <= FETCH_KEYS);
	return fetch(o, &(struct misses){.m = *m});
}

/* ---- executing ---- */

/* 1: keys are missing, and nothing has happened. */
static int evaluate(struct txn_overlay *o, const struct txn_mini *m, uint64_t now_ns,
		    struct txn_result *r)
{
	struct tsm *t = o->machine;
	uint64_t stamp;
	int status, err;

	t->part = (struct part){.conds = m->conds,
				.reads = m->reads,
				.muts = m->muts,
				.cond_index = o->places,
				.read_index = o->places,
				.mut_index = o->places,
				.cond_count = m->cond_count,
				.read_count = m->read_count,
				.mut_count = m->mut_count};
	t->entry_clock = now_ns;
	stamp = m->mut_count ? txn__stamp_next(t) : 0;
	status = txn__evaluate(t, stamp);
	t->part = (struct part){0};
	err = t->err ? t->err : o->misses->m.read_count > 0 || o->misses->m.err;
	if (!err) {
		txn_result_prepare(r, m);
		err = txn_result_merge(r, buf_slice(&t->reply));
	}
	if (!err && !status && m->mut_count && o->owner.admit)
		err = o->owner.admit(o->owner.ctx, m);
	if (!err && !status && m->mut_count)
		txn__changes_write(t, stamp);
	txn__changes_drop(t);
	o->err = t->err ? t->err : o->err;
	return o->err ? o->err : err ? err : status;
}

int txn_overlay_step(struct txn_overlay *o, const struct txn_mini *m, uint64_t now_ns,
		     struct txn_result *r)
{
	struct misses misses;
	int err = m->err ? m->err : o->err;

	CHECK(!m->large);
	CHECK(!o->misses);
	txn_mini_init(&misses.m);
	o->misses = &misses;
	if (!err)
		err = evaluate(o, m, now_ns, r);
	o->misses = NULL;
	if (err == 1) {
		err = fetch(o, &misses);
		err = err ? err : 1;
	}
	txn_mini_release(&misses.m);
	return err;
}

/* ---- the commit ---- */

void txn_overlay_if_entry(struct txn_mini *m, const struct txn_entry *e)
{
	if (e->base_version == 0)
		txn_if_absent(m, e->key);
	else
		txn_if_version(m, e->key, e->base_version);
}

void txn_overlay_if_range(struct txn_overlay *o, struct txn_mini *m, const struct txn_range *r)
{
	uint32_t count = 0;
	uint64_t hash = 0;

	for (struct txn_entry *e = txn_overlay_seek(o, r->from); e && slice_cmp(e->key, r->to) < 0;
	     e = txn_overlay_next(e)) {
		if (e->base_version == 0)
			continue;
		hash = txn_range_hash(hash, e->key, e->base_version);
		count++;
	}
	txn_if_range_same(m, r->from, r->to, count, hash);
}

void txn_overlay_write(struct txn_mini *m, const struct txn_entry *e)
{
	if (e->dirty && e->version == 0)
		txn_delete(m, e->key);
	else if (e->dirty)
		txn_put_ref(m, e->key, e->value);
}

/* ---- life ---- */

struct txn_overlay *txn_overlay_new(const struct txn_overlay_owner *owner)
{
	struct txn_overlay *o = mem_must_alloc(sizeof(*o));
	struct tsm_config cfg;
	int err;

	o->owner = *owner;
	o->store = (struct txn_store){.get = store_get,
				      .put = store_put,
				      .del = store_del,
				      .scan = store_scan,
				      .owns = store_owns};
	for (uint32_t i = 0; i < TXN_MUTS_MAX; i++)
		o->places[i] = i;
	tsm_config_default(&cfg);
	cfg.store = &o->store;
	err = tsm_open(&cfg, &o->machine);
	CHECK(err == 0); /* it has no record to load */
	o->machine->in_entry = true;
	return o;
}

void txn_overlay_free(struct txn_overlay *o)
{
	struct txn_entry *e;
	struct txn_range *r, *next;

	if (!o)
		return;
	while ((e = RB_MIN(txn_entries, &o->entries)) != NULL)
		txn_overlay_remove(o, e);
	for (r = RB_MIN(txn_ranges, &o->ranges); r; r = next) {
		next = RB_NEXT(txn_ranges, &o->ranges, r);
		RB_REMOVE(txn_ranges, &o->ranges, r);
		mem_free(r);
	}
	CHECK(o->changes == 0);
	tsm_close(o->machine);
	buf_release(&o->stored);
	mem_free(o);
}

uint64_t txn_overlay_stamp(const struct txn_overlay *o)
{
	return o->machine->last;
}

uint64_t txn_overlay_bytes(const struct txn_overlay *o)
{
	return o->bytes;
}

uint64_t txn_overlay_changes(const struct txn_overlay *o)
{
	return o->changes;
}
