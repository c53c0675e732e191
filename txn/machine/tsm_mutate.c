/* The mutations of one part. They change an overlay, which is then written or dropped whole. */
#include "base/bytes.h"
#include "base/u64.h"
#include "txn/machine/tsm_execute_internal.h"
#include "txn/machine/tsm_seal_internal.h"

#define HEADER_SIZE 16u /* of a stored value: version be64 | timestamp be64 */

struct overlay_node {
	RB_ENTRY(overlay_node) node;
	struct slice key; /* data */
	struct slice value; /* in `copy`, or in the part if a PUT came last */
	struct buf copy;
	uint64_t version; /* before */
	uint64_t lost;	  /* while it is a lost block: what that stores as its version; else 0 */
	struct replaced old;
	bool existed, exists;
	uint8_t data[];
};

static int overlay_cmp(const struct overlay_node *a, const struct overlay_node *b)
{
	return slice_cmp(a->key, b->key);
}

RB_GENERATE_INTERNAL(overlay, overlay_node, node, overlay_cmp, static __attribute__((unused)))

/* Of a block that is replaced or deleted at @stamp. Its timestamp matters only to pins, and its
 * version only if the stamp is not above it. */
static enum txn_need need_of_replaced(const struct tsm *t, uint64_t stamp)
{
	return t->pins.list.count == 0 && stamp > t->block_version ? TXN_NEED_LENGTH
								   : TXN_NEED_HEADER;
}

/* ---- the overlay ---- */

static struct overlay_node *node_find(struct tsm *t, struct slice key)
{
	struct overlay_node probe = {.key = key};

	return RB_FIND(overlay, &t->overlay, &probe);
}

static struct overlay_node *node_add(struct tsm *t, struct slice key)
{
	struct overlay_node *n = mem_must_alloc(sizeof(*n) + key.len);

	memcpy(n->data, key.p, key.len);
	n->key = slice_of(n->data, key.len);
	CHECK(!RB_INSERT(overlay, &t->overlay, n));
	return n;
}

static struct replaced replaced_of(struct slice stored)
{
	return (struct replaced){txn__stored_stamp(stored), (uint32_t)stored.len,
				 txn__stored_is_undated(stored)};
}

/* The working state of a key; NULL when the store failed. A new one has its value in t->value. */
static struct overlay_node *working(struct tsm *t, struct slice key, enum txn_need need)
{
	struct overlay_node *n = node_find(t, key);
	struct slice value;
	uint64_t version;
	int err;

	if (n)
		return n;
	t->cfg.store->need = need;
	err = txn__get(t, key, &version, &value);
	t->cfg.store->need = TXN_NEED_ALL;
	if (err && err != ERR_NOT_FOUND)
		return NULL;
	n = node_add(t, key);
	n->existed = n->exists = err == 0;
	n->version = version;
	if (n->exists && tsm_stored_is_lost(buf_slice(&t->value)))
		n->lost = be64_get(t->value.data);
	n->old = replaced_of(buf_slice(&t->value));
	n->value = value;
	return n;
}

void txn__changes_drop(struct tsm *t)
{
	struct overlay_node *n, *next;

	for (n = RB_MIN(overlay, &t->overlay); n; n = next) {
		next = RB_NEXT(overlay, &t->overlay, n);
		RB_REMOVE(overlay, &t->overlay, n);
		buf_release(&n->copy);
		mem_free(n);
	}
	CHECK(RB_EMPTY(&t->overlay));
}

static size_t live_length(struct tsm *t, struct slice key)
{
	struct slice value;
	uint64_t version;
	int err;

	t->cfg.store->need = TXN_NEED_LENGTH;
	err = txn__get(t, key, &version, &value);
	t->cfg.store->need = TXN_NEED_ALL;
	return err ? USAGE_ABSENT : value.len;
}

/* The old version returns, too. Only a standby can afford that, because nobody reads its live keys. */
static void write_reverts(struct tsm *t)
{
	for (uint32_t i = 0; txn__is_standby(t) && i < t->part.mut_count; i++) {
		const struct txn_mut *u = &t->part.muts[i];
		size_t old_len;

		if (u->kind != TXN_REVERT)
			continue;
		old_len = live_length(t, u->key);
		txn__history_revert(t, u->key);
		txn__usage_note(t, u->key, old_len, live_length(t, u->key));
	}
}

/* A key's versions rise for ever, over deletions too: each is at least the stamp, and the group's
 * clock passes it. So a version never means two values. */
static uint64_t next_version(const struct overlay_node *n, uint64_t stamp)
{
	return n->version >= stamp ? n->version + 1 : stamp;
}

void txn__changes_write(struct tsm *t, uint64_t stamp)
{
	struct overlay_node *n;

	CHECK(t->in_entry && !t->ahead.is_on);
	for (n = RB_MIN(overlay, &t->overlay); n; n = RB_NEXT(overlay, &t->overlay, n)) {
		uint64_t version = next_version(n, stamp);
		const struct replaced *old = n->existed ? &n->old : NULL;
		bool hidden = txn__history_keep(t, n->key, old, !n->exists, stamp);

		if (n->existed || n->exists)
			txn__mark_write(t, n->key, !n->existed, stamp);
		txn__usage_note(t, n->key, old ? old->size - HEADER_SIZE : USAGE_ABSENT,
				n->exists ? n->value.len : USAGE_ABSENT);
		if (!n->exists) {
			if (n->existed && !hidden)
				txn__store_del(t, TXN_TABLE_DATA, n->key);
			if (n->existed)
				txn__deleted(t, n->key, stamp);
			continue;
		}
		if (txn_key_is_block(n->key))
			t->block_version = u64_max(t->block_version, version);
		buf_reset(&t->enc);
		buf_add_be64(&t->enc, n->lost ? n->lost : version);
		buf_add_be64(&t->enc, stamp);
		txn__store_put_tail(t, TXN_TABLE_DATA, n->key, n->value);
		txn__stamp_raise(t, version);
	}
	write_reverts(t);
	txn__stamp_raise(t, stamp);
	txn__usage_write(t);
	txn__changes_drop(t);
	txn__changed(t);
}

/* ---- mutations ---- */

static void field_put(struct buf *value, struct txn_field f, uint64_t v)
{
	for (uint32_t i = 0; i < f.width; i++)
		value->data[f.offset + i] = (uint8_t)(v >> 8 * i);
}

/* What an automatic update makes of a time. None gives one beyond the group's clock, which passes
 * every stamp before its changes are seen: what lies there (or, as a signed number, before 1970) is
 * explicit. */
static uint64_t touched(const struct tsm *t, const struct txn_mut *u, uint64_t stamp, uint64_t time)
{
	uint64_t clock = t->last > stamp ? t->last : stamp;
	uint64_t at = u->number < stamp ? u->number : stamp;

	CHECK(at <= clock);
	return time > clock || time < at ? at : time;
}

static int mutate_field(struct tsm *t, struct overlay_node *n, const struct txn_mut *u, uint64_t stamp,
			uint64_t *number)
{
	uint64_t operand = u->now ? stamp : u->number, v;

	if (!n->exists)
		return ERR_ABSENT_RECORD;
	if ((size_t)u->field.offset + u->field.width > n->copy.len)
		return ERR_BAD_FIELD;
	if (u->kind == TXN_SET && !u->now) {
		memcpy(n->copy.data + u->field.offset, u->value.p, u->value.len);
		return 0;
	}
	v = txn__field_get(buf_slice(&n->copy), u->field);
	if (u->kind == TXN_ADD)
		v += operand;
	else if (u->kind == TXN_TOUCH)
		v = touched(t, u, stamp, v);
	else if (u->kind == TXN_SET || operand > v)
		v = operand;
	field_put(&n->copy, u->field, v);
	*number = txn__field_get(buf_slice(&n->copy), u->field);
	return 0;
}

static int mutate_bytes(struct tsm *t, struct overlay_node *n, const struct txn_mut *u)
{
	size_t at = u->kind == TXN_PATCH ? (size_t)u->number : 0;
	size_t end = at + u->value.len;

	if (end > VALUE_SIZE_MAX)
		return ERR_TOO_BIG;
	if (!n->exists)
		buf_reset(&n->copy);
	n->exists = true;
	if (n->copy.len < end)
		buf_resize(&n->copy, end);
	if (!buf_ok(&n->copy))
		return ERR_NOMEM;
	for (size_t i = 0; u->kind == TXN_OR && i < u->value.len; i++)
		n->copy.data[i] |= u->value.p[i];
	if (u->kind == TXN_PATCH && u->value.len)
		memcpy(n->copy.data + at, u->value.p, u->value.len);
	t->part.rewritten += n->copy.len - u->value.len;
	return 0;
}

struct range_delete {
	struct tsm *t;
	uint32_t count;
	bool paused;
};

static bool range_delete_key(void *ctx, struct slice key, struct slice stored)
{
	struct range_delete *r = ctx;
	struct overlay_node *n = node_find(r->t, key);

	r->paused = !stored.p;
	if (r->paused)
		return false;
	if (n && !n->exists)
		return true; /* deleted earlier in this transaction */
	if (r->count == TXN_SCAN_ITEMS_MAX)
		return false;
	if (!n) {
		n = node_add(r->t, key);
		n->existed = true;
		n->old = replaced_of(stored);
		(void)txn__stored_outline(stored, &n->version);
	}
	n->exists = false;
	r->count++;
	return true;
}

static int delete_range(struct tsm *t, const struct txn_mut *u, uint64_t stamp, uint64_t *number)
{
	struct range_delete r = {.t = t};
	struct overlay_node probe = {.key = u->key}, *n;
	int err;

	/* what this transaction has made in the range goes first: the scan does not see it */
	for (n = RB_NFIND(overlay, &t->overlay, &probe); n && slice_cmp(n->key, u->to) < 0;
	     n = RB_NEXT(overlay, &t->overlay, n)) {
		if (n->exists && !n->existed && r.count < TXN_SCAN_ITEMS_MAX) {
			n->exists = false;
			r.count++;
		}
	}
	err = txn__scan_for(t, need_of_replaced(t, stamp), u->key, u->to, range_delete_key, &r);
	if (err)
		txn__fail(t, err);
	*number = r.count;
	return !err && r.paused ? ERR_TOO_BIG : err;
}

/* The block stays lost while any of its bytes remain. A write that was logged before the loss may
 * have been acknowledged, so its replay must not fail. */
static void change_lost(struct tsm *t, struct overlay_node *n, const struct txn_mut *u)
{
	bool covers = u->kind == TXN_CUT || (u->kind == TXN_PATCH && u->value.len >= n->value.len);

	if (!n->exists || (covers && u->number == 0))
		n->lost = 0;
	else if (u->kind != TXN_CUT && !txn__precedes_loss(t, n->lost))
		t->part.patches_lost = true;
}

static uint64_t lost_version_of(const struct tsm *t, const struct txn_mut *u)
{
	return txn__lost_version((struct tsm_loss){t->cfg.group, be64_get(u->value.p)}, true);
}

int txn__mutate(struct tsm *t, const struct txn_mut *u, uint64_t stamp, uint64_t *number)
{
	bool replaces = u->kind == TXN_PUT || u->kind == TXN_LOSE || u->kind == TXN_DELETE;
	struct overlay_node *n;
	int err = 0;

	if (u->kind == TXN_REVERT) /* it cannot fail, so it needs no trial in the overlay */
		return 0;
	if (u->kind == TXN_DELETE_RANGE)
		return delete_range(t, u, stamp, number);
	n = working(t, u->key, replaces ? need_of_replaced(t, stamp) : TXN_NEED_ALL);
	if (!n)
		return t->err;
	if (replaces) { /* they need no copy of the value */
		n->exists = u->kind != TXN_DELETE;
		n->value = n->exists ? u->value : (struct slice){0};
		n->lost = u->kind == TXN_LOSE ? lost_version_of(t, u) : 0;
		return 0;
	}
	if (n->lost)
		change_lost(t, n, u);
	if (n->value.p != n->copy.data && buf_set(&n->copy, n->value) != 0)
		return ERR_NOMEM;
	if (u->kind == TXN_PATCH || u->kind == TXN_OR)
		err = mutate_bytes(t, n, u);
	else if (u->kind != TXN_CUT)
		err = mutate_field(t, n, u, stamp, number);
	else if (n->copy.len > u->number)
		buf_resize(&n->copy, (size_t)u->number);
	n->value = buf_slice(&n->copy);
	return err;
}

/* The clock may pass a time in the future before the commit, and then TOUCH leaves it. */
static bool preview_one(struct tsm *t, struct overlay_node *n, const struct txn_mut *u, uint64_t stamp)
{
	uint64_t number;

	if (u->kind == TXN_PUT || u->kind == TXN_DELETE) {
		n->exists = u->kind == TXN_PUT;
		return buf_set(&n->copy, u->value) == 0;
	}
	if (u->kind == TXN_TOUCH && (size_t)u->field.offset + u->field.width <= n->copy.len &&
	    txn__field_get(buf_slice(&n->copy), u->field) > u64_max(t->last, stamp))
		return false;
	if (u->kind != TXN_ADD && u->kind != TXN_MAX && u->kind != TXN_SET && u->kind != TXN_TOUCH)
		return false;
	return mutate_field(t, n, u, stamp, &number) == 0;
}

bool txn__preview(struct tsm *t, const struct part *p, uint64_t stamp, struct slice key,
		  struct buf *stored)
{
	struct overlay_node n = {.exists = stored->len > 0};
	struct slice value = tsm_stored_value(buf_slice(stored), &n.version);
	bool ok = !txn_key_is_block(key) && buf_ok(stored) && n.exists == (value.p != NULL) &&
		  buf_set(&n.copy, value) == 0;

	for (uint32_t i = 0; ok && i < p->mut_count; i++)
		if (slice_eq(p->muts[i].key, key))
			ok = preview_one(t, &n, &p->muts[i], stamp);
	buf_reset(stored);
	if (ok && n.exists) {
		buf_add_be64(stored, next_version(&n, stamp));
		buf_add_be64(stored, stamp);
		buf_add_slice(stored, buf_slice(&n.copy));
	}
	buf_release(&n.copy);
	return ok && buf_ok(stored);
}

/* Does the part need space that the leader has said is lacking? */
int txn__lack_of_space(struct tsm *t)
{
	struct growth_sum sum = {0};

	for (struct overlay_node *n = RB_MIN(overlay, &t->overlay); n;
	     n = RB_NEXT(overlay, &t->overlay, n))
		txn__growth_add(t, &sum, n->key, n->old.written,
				n->existed ? n->old.size - HEADER_SIZE : USAGE_ABSENT,
				n->exists ? n->value.len : USAGE_ABSENT);
	return txn__growth_refusal(t, &sum);
}
