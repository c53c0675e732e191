/* Locks of a group (README.md, "Lock modes"). Points are keys, in a tree so that a range finds
 * those inside it; ranges stand in an interval tree. Held and asked-for locks stand together, so
 * "conflicts with a holder or an earlier waiter" is one walk.
 *
 * Several uses of a key by one transaction stay beside each other instead of being joined: what any
 * of them conflicts with bars it. */
#include "txn/machine/tsm_internal.h"

static int point_cmp(const struct lock_point *a, const struct lock_point *b)
{
	return slice_cmp(slice_of(a->key, a->key_len), slice_of(b->key, b->key_len));
}

RB_GENERATE_INTERNAL(lock_points, lock_point, node, point_cmp, static __attribute__((unused)))

/* ---- what a part needs ---- */

static void want(struct want_set *w, struct slice key, struct slice to, enum lock_mode mode,
		 bool derived)
{
	if (w->count == w->cap) {
		w->cap = w->cap ? w->cap * 2 : 32;
		w->items = mem_must_realloc(w->items, w->cap * sizeof(*w->items));
	}
	w->items[w->count++] =
		(struct want){.key = key, .to = to, .mode = mode, .derived = derived};
}

/* The record that a reference leads to, when this group owns it. A claimant waits for no lock outside
 * its claims: that lock's holder may be waiting for the claim. */
static void want_ref(struct tsm *t, const struct txn_read *r, struct slice referrer,
		     struct slice value, struct buf *key)
{
	struct slice copy;

	if (!txn__ref_key(t, r, value, key) || !txn__owns(t, buf_slice(key), (struct slice){0}))
		return;
	if ((t->part.claimant || t->claims.local) && txn__crosses_claim(t, referrer, buf_slice(key)))
		return;
	copy = txn__arena_dup(&t->wants.keys, buf_slice(key));
	if (!copy.p)
		txn__fail(t, ERR_NOMEM);
	else
		want(&t->wants, copy, (struct slice){0}, LOCK_S, true);
}

static void want_get_ref(struct tsm *t, const struct txn_read *r, struct slice *keys, uint32_t i)
{
	struct buf key = BUF_INIT;
	struct slice value;
	uint64_t version;
	uint32_t before = t->wants.count;

	if (keys[r->from].len && txn__get(t, keys[r->from], &version, &value) == 0)
		want_ref(t, r, keys[r->from], value, &key);
	if (t->wants.count > before)
		keys[i] = t->wants.items[before].key;
	buf_release(&key);
}

struct want_scan {
	struct tsm *t;
	const struct txn_read *read;
	struct buf key;
	uint32_t count;
};

/* Those that the scan returns, if they do not become too many bytes. */
static bool want_scan_item(void *ctx, struct slice key, struct slice stored)
{
	struct want_scan *s = ctx;
	uint64_t version;
	struct slice value = tsm_stored_value(stored, &version);

	if (value.p)
		want_ref(s->t, s->read, key, value, &s->key);
	return ++s->count < txn_scan_limit(s->read);
}

static void want_scan_refs(struct tsm *t, const struct txn_read *r)
{
	struct want_scan s = {.t = t, .read = r};
	int err = txn__data_scan(t, r->key, r->to, want_scan_item, &s);

	if (err)
		txn__fail(t, err);
	buf_release(&s.key);
}

static void want_reads(struct tsm *t, bool lock_only)
{
	const struct part *p = &t->part;
	struct slice keys[TXN_READS_MAX]; /* what each read reads, for references to it */

	for (uint32_t i = 0; i < p->read_count; i++) {
		const struct txn_read *r = &p->reads[i];

		keys[i] = r->kind == TXN_GET ? r->key : (struct slice){0};
		if (r->kind != TXN_GET_REF)
			want(&t->wants, r->key, r->to, LOCK_S, false);
		else if (!lock_only)
			want_get_ref(t, r, keys, i);
		if (r->kind == TXN_SCAN_REF && !lock_only)
			want_scan_refs(t, r);
	}
}

static enum lock_mode cond_mode(const struct txn_cond *c)
{
	if (c->kind == TXN_EXISTS || (c->kind == TXN_FIELD && !c->field.commutes))
		return LOCK_E;
	return LOCK_S;
}

static enum lock_mode mut_mode(const struct txn_mut *u)
{
	if (u->kind == TXN_MAX || u->kind == TXN_TOUCH ||
	    (u->kind == TXN_ADD && !u->want_result))
		return LOCK_I;
	return LOCK_X;
}

void txn__wants(struct tsm *t, bool lock_only)
{
	const struct part *p = &t->part;

	t->wants.count = 0;
	t->pins.passed = 0;
	txn__arena_reset(&t->wants.keys);
	for (uint32_t i = 0; i < p->cond_count; i++)
		want(&t->wants, p->conds[i].key, p->conds[i].to, cond_mode(&p->conds[i]), false);
	for (uint32_t i = 0; i < p->mut_count; i++)
		want(&t->wants, p->muts[i].key, p->muts[i].to, mut_mode(&p->muts[i]), false);
	if (p->read_count)
		want_reads(t, lock_only);
}

/* ---- who bars whom ---- */

struct asker { /* whose wants are looked at, and what is done with those who bar it */
	const struct tx *self;
	struct txn_id lock;
	bool holders_only;
	enum lock_mode mode; /* of the want at hand */
	bool overlap, passes_readers;
	bool passes_decided; /* the want at hand is a point, and is read ahead */
	txn_holder_fn *fn; /* NULL: the first one is enough */
	void *ctx;
	struct tx *found;
};

static bool stands_before(const struct tx *a, const struct tx *b)
{
	if (!b)
		return true; /* b comes now */
	return a->slot < b->slot || (a->slot == b->slot && a->index < b->index);
}

static bool bars(struct asker *a, const struct lock *l)
{
	const struct tx *o = l->owner;

	if (o->share && a->self && o->share == a->self->share) {
		a->overlap |= l->mode >= LOCK_I && a->mode >= LOCK_I && !o->waiting;
		return false;
	}
	if (o == a->self || lock_modes_compatible(l->mode, a->mode))
		return false;
	if (a->passes_decided && o->decided && l->point)
		return false;
	if (a->lock.sequence && o->lock_only && txn_id_eq(o->id, a->lock))
		return false; /* of an ordinary transaction's id the request may say what it likes */
	if (!o->waiting)
		return true;
	if (a->passes_readers && txn__only_reads(o))
		return false;
	/* who uses locks taken up front has stood in line for them: those who came since wait for it,
	 * not it for them */
	return !a->holders_only && !a->lock.sequence && stands_before(o, a->self);
}

/* The one that bars nearest before, for a note: then not all of a line are awake when its first goes. */
static bool ask_last(struct asker *a, const struct lock_list *list)
{
	struct lock *l;

	TAILQ_FOREACH_REVERSE(l, list, lock_list, link) {
		if (bars(a, l)) {
			a->found = l->owner;
			return true;
		}
	}
	return false;
}

/* True: enough is known. */
static bool ask_list(struct asker *a, const struct lock_list *list)
{
	struct lock *l;

	if (!a->holders_only)
		return ask_last(a, list);
	TAILQ_FOREACH(l, list, link) {
		if (l->owner->waiting)
			break; /* holders stand first */
		if (!bars(a, l))
			continue;
		if (!a->fn) {
			a->found = l->owner;
			return true;
		}
		a->fn(a->ctx, l->owner);
	}
	return false;
}

static struct lock_point *point_from(struct tsm *t, struct slice key)
{
	union {
		struct lock_point point;
		uint8_t room[sizeof(struct lock_point) + KEY_SIZE_MAX];
	} probe;

	CHECK(key.len <= KEY_SIZE_MAX);
	probe.point.key_len = (uint32_t)key.len;
	memcpy(probe.point.key, key.p, key.len);
	return RB_NFIND(lock_points, &t->points, &probe.point);
}

static bool point_is(const struct lock_point *p, struct slice key)
{
	return p && slice_eq(slice_of(p->key, p->key_len), key);
}

static bool ask_range(void *ctx, const struct lock_range *r)
{
	return ask_list(ctx, &r->locks);
}

static bool ask_want(struct tsm *t, struct asker *a, const struct want *w)
{
	struct lock_point *p = point_from(t, w->key);

	a->mode = w->mode;
	a->passes_decided = t->ahead.is_on && w->to.len == 0;
	if (txn__ranges_meet(t->ranges, w->key, w->to, ask_range, a))
		return true;
	if (w->to.len == 0)
		return point_is(p, w->key) && ask_list(a, &p->locks);
	for (; p && slice_cmp(slice_of(p->key, p->key_len), w->to) < 0;
	     p = RB_NEXT(lock_points, &t->points, p))
		if (ask_list(a, &p->locks))
			return true;
	return false;
}

static bool ask_all(struct tsm *t, struct asker *a, bool derived)
{
	for (uint32_t i = 0; i < t->wants.count; i++)
		if (t->wants.items[i].derived == derived && ask_want(t, a, &t->wants.items[i]))
			return true;
	return false;
}

/* Derived wants last: who is barred by another too need not look again when data change. */
static void ask(struct tsm *t, struct asker *a)
{
	t->by_reference = false;
	if (t->lock_count > 0 && !ask_all(t, a, false))
		t->by_reference = ask_all(t, a, true);
}

struct tx *txn__blocker(struct tsm *t, const struct tx *self, struct txn_id id, uint64_t lock,
			bool holders_only)
{
	struct asker a = {.self = self, .holders_only = holders_only};

	a.passes_readers = t->shares != NULL; /* they may wait for a large commit, and that is long */
	if (self && self->share) /* a waiter before it may wait for its sibling */
		a.holders_only = true;
	a.lock = txn_id_of(id.client, lock);
	ask(t, &a);
	t->overlap = a.overlap;
	return a.found;
}

void txn__holders(struct tsm *t, const struct tx *self, struct txn_id id, uint64_t lock,
		  txn_holder_fn *fn, void *ctx)
{
	struct asker a = {.self = self, .holders_only = true, .fn = fn, .ctx = ctx};

	a.lock = txn_id_of(id.client, lock);
	ask(t, &a);
}

bool tsm_write_pending(struct tsm *t, struct slice key, struct slice to)
{
	struct want w = {.key = key, .to = to, .mode = LOCK_S};
	struct asker a = {.holders_only = false};

	CHECK(!t->in_entry);
	if (tsm_is_claimed(t, key, to) || t->pins.seal % TSM_SEAL_MODES == TSM_SEAL_ALL)
		return true;
	return txn__is_frozen(t, key, to) || (t->lock_count > 0 && ask_want(t, &a, &w));
}

static bool has_lock(const struct lock_list *list, bool of_piece)
{
	const struct lock *l;

	TAILQ_FOREACH(l, list, link)
		if (!of_piece || l->owner->share)
			return true;
	return false;
}

static bool range_has_lock(void *ctx, const struct lock_range *r)
{
	return has_lock(&r->locks, *(const bool *)ctx);
}

bool txn__places_locked(struct tsm *t, uint32_t from, uint32_t to, bool by_pieces)
{
	uint8_t a[2], b[2];
	struct slice first = txn__place_key(a, from), end = txn__place_key(b, to);

	CHECK(from < to);
	for (struct lock_point *p = point_from(t, first);
	     p && slice_cmp(slice_of(p->key, p->key_len), end) < 0; p = txn__point_next(p))
		if (has_lock(&p->locks, by_pieces))
			return true;
	return txn__ranges_meet(t->ranges, first, end, range_has_lock, &by_pieces);
}

bool txn__line_full(struct tsm *t, size_t part_len)
{
	if (t->waiting_bytes + part_len > TSM_WAITING_BYTES_MAX)
		return true;
	for (uint32_t i = 0; i < t->wants.count; i++) {
		const struct want *w = &t->wants.items[i];
		struct lock_point *p;

		if (w->derived)
			continue;
		if (w->to.len && t->ranges_waiting >= TXN_WAITERS_PER_KEY_MAX)
			return true;
		p = point_from(t, w->key);
		if (point_is(p, w->key) && p->waiting >= TXN_WAITERS_PER_KEY_MAX)
			return true;
	}
	return false;
}

/* ---- taking and giving back ---- */

static struct lock_point *point_get(struct tsm *t, struct slice key)
{
	struct lock_point *p = point_from(t, key);

	if (point_is(p, key))
		return p;
	p = mem_must_alloc(sizeof(*p) + key.len);
	TAILQ_INIT(&p->locks);
	p->key_len = (uint32_t)key.len;
	memcpy(p->key, key.p, key.len);
	CHECK(!RB_INSERT(lock_points, &t->points, p));
	return p;
}

/* Holders stand first, then those who wait, in the order of their places. */
static void lock_add(struct tsm *t, struct tx *tx, const struct want *w, bool *has_range)
{
	struct lock *l = &tx->locks[tx->lock_count++];
	const struct lock *last;
	struct lock_list *list;

	l->owner = tx;
	l->mode = w->mode;
	if (w->to.len)
		l->range = txn__range_get(&t->ranges, w->key, w->to);
	else
		l->point = point_get(t, w->key);
	list = w->to.len ? &l->range->locks : &l->point->locks;
	last = TAILQ_LAST(list, lock_list);
	l->counted = tx->waiting && (w->to.len ? !*has_range : !last || last->owner != tx);
	*has_range |= w->to.len > 0;
	if (tx->waiting)
		TAILQ_INSERT_TAIL(list, l, link);
	else
		TAILQ_INSERT_HEAD(list, l, link);
	if (l->point)
		l->point->waiting += l->counted;
	else
		t->ranges_waiting += l->counted;
	t->lock_count++;
}

void txn__lock(struct tsm *t, struct tx *tx)
{
	bool has_range = false;

	CHECK(tx->lock_count == 0 && !tx->locks);
	tx->locks = mem_must_alloc((t->wants.count + 1) * sizeof(*tx->locks));
	for (uint32_t i = 0; i < t->wants.count; i++)
		if (!tx->waiting || !t->wants.items[i].derived)
			lock_add(t, tx, &t->wants.items[i], &has_range);
}

static void lock_remove(struct tsm *t, struct lock *l)
{
	struct lock_point *p = l->point;

	CHECK(t->lock_count > 0);
	t->lock_count--;
	if (!p) {
		TAILQ_REMOVE(&l->range->locks, l, link);
		t->ranges_waiting -= l->counted;
		if (TAILQ_EMPTY(&l->range->locks))
			txn__range_free(&t->ranges, l->range);
		return;
	}
	TAILQ_REMOVE(&p->locks, l, link);
	p->waiting -= l->counted;
	if (TAILQ_EMPTY(&p->locks)) {
		RB_REMOVE(lock_points, &t->points, p);
		mem_free(p);
	}
}

void txn__unlock(struct tsm *t, struct tx *tx)
{
	for (uint32_t i = 0; i < tx->lock_count; i++)
		lock_remove(t, &tx->locks[i]);
	mem_free(tx->locks);
	tx->locks = NULL;
	tx->lock_count = 0;
	txn__freed(t, tx);
}

void txn__changed(struct tsm *t)
{
	struct tx *w;

	CHECK(t->in_entry);
	if (!t->any_by_reference)
		return;
	t->any_by_reference = false;
	TAILQ_FOREACH(w, &t->waiting, link) {
		if (w->blocker && w->by_reference) {
			txn__unnote(t, w);
			txn__candidate(t, w);
		}
	}
}

struct lock_point *txn__point_find(struct tsm *t, struct slice key)
{
	struct lock_point *p = t->lock_count > 0 ? point_from(t, key) : NULL;

	return point_is(p, key) ? p : NULL;
}

struct lock_point *txn__point_first(struct tsm *t)
{
	return RB_MIN(lock_points, &t->points);
}

struct lock_point *txn__point_next(struct lock_point *p)
{
	return RB_NEXT(lock_points, NULL, p);
}
