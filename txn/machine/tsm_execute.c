/* Evaluating one group's part: conditions, then reads, then mutations, all against the state before;
 * mutations work on an overlay, which is written only when all of them succeeded. */
#include "base/bytes.h"
#include "base/codec_head.h"
#include "base/crc32c.h"
#include "base/u64.h"
#include "txn/machine/tsm_execute_internal.h"
#include "txn/machine/tsm_horizon.h"

#define NEAR_BYTES 10u /* place and number of an inode */

/* ---- what it needs of blocks ---- */

int txn__scan_for(struct tsm *t, enum txn_need need, struct slice from, struct slice to,
		  txn_data_fn *fn, void *ctx)
{
	int err;

	/* A pin chooses by timestamps. */
	t->cfg.store->need =
		need != TXN_NEED_ALL && t->pins.at != PIN_LIVE ? TXN_NEED_HEADER : need;
	err = txn__data_scan(t, from, to, fn, ctx);
	t->cfg.store->need = TXN_NEED_ALL;
	return err;
}

/* ---- failures ---- */

static int fail_item(struct tsm *t, int status, uint32_t index, const struct reply_value *current)
{
	struct reply_head h = {.status = status, .failed = index};

	CHECK(txn__reply_names_item(status));
	h.current = current ? *current : (struct reply_value){.status = ERR_NOT_FOUND};
	buf_reset(&t->reply);
	txn__reply_head(&t->reply, &h);
	return status;
}

static int fail_whole(struct tsm *t, int status)
{
	buf_reset(&t->reply);
	txn__status_reply(&t->reply, status);
	return status;
}

/* ---- what a read has seen ---- */

/* A read of several groups compares replies of two rounds, and what is the same in both has to have been
 * so all the time between. Versions show that of records that are returned. For the rest the reply ends
 * with a stamp: of the latest change to a record that a condition looked at, and, when the answer rests
 * on something being absent (or there, but not returned), of the latest deletion thereabouts; for what
 * comes and goes, or goes and comes back, is deleted in between. Whatever changes something after a read
 * has a stamp above all that it saw: who was prepared before bars the read. */
static void saw_version(struct tsm *t, uint64_t version)
{
	t->seen = version > t->seen ? version : t->seen;
}

/* By its first bytes: of a file system, the keys of one inode. */
static uint64_t *deleted_near(struct tsm *t, struct slice key)
{
	size_t len = key.len < NEAR_BYTES ? key.len : NEAR_BYTES;

	return &t->deleted_near[crc32c(0, key.p, len) % TSM_DELETED];
}

void txn__deleted(struct tsm *t, struct slice key, uint64_t stamp)
{
	uint64_t *near = deleted_near(t, key);

	t->deleted = stamp > t->deleted ? stamp : t->deleted;
	*near = stamp > *near ? stamp : *near;
	txn__name_deleted(t, key, stamp);
}

/* What it was is not known any more, but that it was not later. */
void txn__deleted_load(struct tsm *t)
{
	t->deleted = t->block_version = t->last;
	for (unsigned i = 0; i < TSM_DELETED; i++)
		t->deleted_near[i] = t->last;
	mem_free(t->deleted_names);
	t->deleted_names = NULL;
}

static void saw_absence(struct tsm *t, struct slice key)
{
	saw_version(t, *deleted_near(t, key));
}

/* All keys between two that begin alike begin so. */
static void saw_range(struct tsm *t, struct slice from, struct slice to)
{
	bool near = from.len >= NEAR_BYTES && to.len >= NEAR_BYTES &&
		    memcmp(from.p, to.p, NEAR_BYTES) == 0;

	saw_version(t, near ? *deleted_near(t, from) : t->deleted);
}

/* ---- conditions ---- */

struct range_check {
	uint32_t count, limit;
	uint64_t hash;
	bool damaged, paused;
};

static bool range_key(void *ctx, struct slice key, struct slice value)
{
	struct range_check *r = ctx;
	uint64_t version = 0;

	if (!txn__stored_outline(value, &version).p) {
		r->paused = !value.p;
		r->damaged = !r->paused;
		return false;
	}
	r->count++;
	r->hash = txn_range_hash(r->hash, key, version);
	return r->count <= r->limit;
}

static int cond_range(struct tsm *t, const struct txn_cond *c, uint32_t index)
{
	struct range_check r = {.limit = c->kind == TXN_RANGE_EMPTY ? 0 : c->count};
	int err = txn__scan_for(t, c->kind == TXN_RANGE_EMPTY ? TXN_NEED_LENGTH : TXN_NEED_HEADER,
				c->key, c->to, range_key, &r);

	saw_range(t, c->key, c->to);
	if (!err && r.damaged)
		err = ERR_CORRUPT;
	if (err) {
		txn__fail(t, err);
		return fail_whole(t, err);
	}
	if (r.paused)
		return fail_item(t, ERR_TOO_BIG, index, NULL);
	if (c->kind == TXN_RANGE_EMPTY ? r.count == 0 : r.count == c->count && r.hash == c->number)
		return 0;
	return fail_item(t, ERR_CONDITION, index, NULL);
}

uint64_t txn__field_get(struct slice value, struct txn_field f)
{
	uint64_t v = 0;

	CHECK(f.width <= 8 && (size_t)f.offset + f.width <= value.len);
	for (uint32_t i = f.width; i-- > 0;)
		v = v << 8 | value.p[f.offset + i];
	return v;
}

static bool cond_holds(const struct txn_cond *c, int status, const struct reply_value *v)
{
	bool absent = status == ERR_NOT_FOUND;

	switch (c->kind) {
	case TXN_EXISTS:
		return !absent;
	case TXN_ABSENT:
		return absent;
	case TXN_VERSION:
		return absent ? c->number == 0 : v->version == c->number;
	case TXN_FIELD:
		return !absent && slice_eq(slice_of(v->value.p + c->field.offset, c->field.width),
					   c->value);
	case TXN_FIELD_MIN:
		return !absent && txn__field_get(v->value, c->field) >= c->number;
	case TXN_RANGE_EMPTY:
	case TXN_RANGE_SAME:
		break;
	}
	return false;
}

/* The record that the last condition looked at, which is in t->value: a write has up to five on one. */
struct looked {
	struct slice key; /* empty: none */
	struct reply_value v;
};

static void look(struct tsm *t, struct slice key, struct looked *l)
{
	if (l->key.len > 0 && slice_eq(l->key, key))
		return;
	l->v = (struct reply_value){0};
	l->v.status = txn__get(t, key, &l->v.version, &l->v.value);
	l->key = key;
}

static int cond_check(struct tsm *t, const struct txn_cond *c, uint32_t index, struct looked *l)
{
	struct reply_value v;
	bool field = c->kind == TXN_FIELD || c->kind == TXN_FIELD_MIN;

	if (c->kind == TXN_RANGE_EMPTY || c->kind == TXN_RANGE_SAME)
		return cond_range(t, c, index);
	look(t, c->key, l);
	v = l->v;
	if (v.status != 0 && v.status != ERR_NOT_FOUND)
		return fail_whole(t, v.status);
	saw_absence(t, c->key);
	if (field)
		saw_version(t, v.version);
	if (v.status == 0 && tsm_stored_is_lost(buf_slice(&t->value)) &&
	    (field || !cond_holds(c, 0, &v)))
		return fail_whole(t, ERR_CORRUPT); /* the reply would have the value */
	if (field && v.status == 0 && (size_t)c->field.offset + c->field.width > v.value.len)
		return fail_item(t, ERR_BAD_FIELD, index, &v);
	return cond_holds(c, v.status, &v) ? 0 : fail_item(t, ERR_CONDITION, index, &v);
}

/* ---- reads ---- */

bool txn__ref_key(struct tsm *t, const struct txn_read *r, struct slice value, struct buf *key)
{
	bool found = txn_ref_key(r, value, key);

	if (!buf_ok(key))
		txn__fail(t, ERR_NOMEM); /* not the same as a bad reference: others follow it */
	return found;
}

static void read_key(struct tsm *t, struct slice key, struct reply_value *v)
{
	v->status = txn__owns(t, key, (struct slice){0}) ? txn__get(t, key, &v->version, &v->value)
							 : ERR_ELSEWHERE;
	if (v->status == ERR_NOT_FOUND)
		saw_absence(t, key);
	t->part.reads_lost |= v->status == 0 && tsm_stored_is_lost(buf_slice(&t->value));
}

/* The value that a reference leads to, given the one that holds it. Their chain began at @first. */
static void read_ref(struct tsm *t, const struct txn_read *r, struct slice first,
		     const struct reply_value *from, struct reply_value *v)
{
	struct buf key = BUF_INIT;

	*v = (struct reply_value){.status = from->status};
	if (from->status == 0) {
		if (!txn__ref_key(t, r, from->value, &key))
			v->status = ERR_CORRUPT;
		else if (txn__crosses_claim(t, first, buf_slice(&key)))
			v->status = ERR_ELSEWHERE;
		else
			read_key(t, buf_slice(&key), v);
	}
	buf_release(&key);
}

/* What read @i of the part returns; references are followed from their beginning. */
static void read_value(struct tsm *t, uint32_t i, struct reply_value *v)
{
	const struct part *p = &t->part;
	uint32_t chain[16], depth = 0;

	while (p->reads[i].kind == TXN_GET_REF && depth < 16) {
		chain[depth++] = i;
		i = p->reads[i].from;
	}
	*v = (struct reply_value){.status = ERR_CORRUPT};
	if (p->reads[i].kind != TXN_GET)
		return; /* a longer chain than anybody needs */
	read_key(t, p->reads[i].key, v);
	while (depth > 0) {
		struct reply_value from = *v;

		read_ref(t, &p->reads[chain[--depth]], p->reads[i].key, &from, v);
	}
}

static size_t reply_size(const struct tsm *t)
{
	return t->reply.len + t->gap_bytes;
}

/* As txn__reply_value, without the bytes of the block. */
static void reply_gap(struct tsm *t, const struct reply_value *v, uint64_t ticket)
{
	CHECK(v->value.len == BLOCK_SIZE);
	enc_u64(&t->reply, 0);
	enc_u64(&t->reply, v->version);
	enc_bytes_head(&t->reply, BLOCK_SIZE);
	enc_u64(&t->gaps, t->reply.len);
	enc_u64(&t->gaps, ticket);
	t->reply.failed |= !buf_ok(&t->gaps);
	t->gap_bytes += BLOCK_SIZE;
}

static void do_get(struct tsm *t, uint32_t i)
{
	struct txn_store *s = t->cfg.store;
	struct reply_value v;

	s->ticket = 0;
	if (s->takes_gaps && t->pins.unkept && !t->in_entry && t->part.reads[i].kind == TXN_GET)
		s->need = TXN_NEED_HEADER;
	read_value(t, i, &v);
	s->need = TXN_NEED_ALL;
	if (v.status != 0)
		v.value = (struct slice){0};
	enc_u64(&t->reply, REPLY_GET);
	enc_u64(&t->reply, t->part.read_index[i]);
	if (v.status == 0 && s->ticket)
		reply_gap(t, &v, s->ticket);
	else
		txn__reply_value(&t->reply, &v);
}

struct scan {
	struct tsm *t;
	const struct txn_read *read;
	uint32_t count, limit;
	size_t end; /* of the reply: no item begins behind */
	size_t passed; /* bytes of values that are not in the reply */
	bool more, damaged, paused, outlines;
};

static bool scan_item(void *ctx, struct slice key, struct slice stored)
{
	struct scan *s = ctx;
	struct tsm *t = s->t;
	struct reply_value v = {0}, ref;
	uint8_t length[4];

	if (s->count == s->limit || reply_size(t) >= s->end || s->passed >= TXN_SCAN_PASSED_MAX) {
		s->more = true;
		return false;
	}
	s->more = s->paused = !stored.p;
	v.value = txn__stored_outline(stored, &v.version);
	if (!v.value.p && !s->more) {
		s->damaged = true;
		return false;
	}
	if (s->read->kind == TXN_SCAN_KEYS) {
		s->passed += stored.len;
		v.value = (struct slice){0};
	} else if (s->outlines && !s->paused && txn_key_is_block(key)) {
		le32_put(length, (uint32_t)v.value.len);
		v = (struct reply_value){.version = TXN_VERSION_OUTLINE,
					 .value = slice_of(length, 4)};
	} else {
		t->part.reads_lost |= tsm_stored_is_lost(stored);
	}
	enc_u64(&t->reply, s->read->kind == TXN_SCAN_REF ? REPLY_ITEM_REF : REPLY_ITEM);
	enc_bytes(&t->reply, key);
	enc_u64(&t->reply, v.version);
	enc_bytes(&t->reply, v.value);
	if (s->read->kind == TXN_SCAN_REF) {
		v.status = s->paused ? ERR_NOT_FOUND : 0;
		read_ref(t, s->read, key, &v, &ref);
		if (ref.status != 0)
			ref.value = (struct slice){0};
		txn__reply_value(&t->reply, &ref);
	}
	s->count++;
	return !s->more;
}

static int do_scan(struct tsm *t, uint32_t i)
{
	const struct txn_read *r = &t->part.reads[i];
	struct scan s = {.t = t, .read = r, .limit = txn_scan_limit(r)};
	size_t room = REPLY_SIZE_MAX - 4 * VALUE_SIZE_MAX;
	enum txn_need need = r->kind == TXN_SCAN_KEYS ? TXN_NEED_HEADER : TXN_NEED_ALL;
	int err;

	enc_u64(&t->reply, REPLY_SCAN);
	enc_u64(&t->reply, t->part.read_index[i]);
	s.end = u64_min(reply_size(t) + REPLY_SIZE_MAX / 2, room);
	s.outlines = r->kind == TXN_SCAN && r->limit == TXN_SCAN_OUTLINES && t->pins.unkept;
	saw_range(t, r->key, r->to);
	need = s.outlines ? TXN_NEED_LENGTH : need;
	err = txn__is_tally(t, r) ? txn__tally(t, r, &s.more)
				  : txn__scan_for(t, need, r->key, r->to, scan_item, &s);
	err = !err && s.damaged ? ERR_CORRUPT : err;
	if (err) {
		txn__fail(t, err);
		return fail_whole(t, err);
	}
	if (s.paused && !t->pins.unkept)
		return fail_item(t, ERR_TOO_BIG, t->part.read_index[i], NULL);
	t->claims.page_full = s.more;
	enc_u64(&t->reply, s.more ? REPLY_MORE : REPLY_DONE);
	return 0;
}

static int do_reads(struct tsm *t)
{
	int status = 0;

	for (uint32_t i = 0; i < t->part.read_count && !status; i++) {
		if (t->part.reads[i].kind == TXN_GET || t->part.reads[i].kind == TXN_GET_REF)
			do_get(t, i);
		else
			status = do_scan(t, i);
		if (!status && reply_size(t) > REPLY_SIZE_MAX)
			status = fail_item(t, ERR_TOO_BIG, t->part.read_index[i], NULL);
		if (!status && (t->err || t->part.reads_lost))
			status = fail_whole(t, t->err ? t->err : ERR_CORRUPT);
	}
	t->gap_bytes = 0;
	if (status)
		buf_reset(&t->gaps);
	return status;
}

/* ---- the whole part ---- */

static int do_mutations(struct tsm *t, uint64_t stamp)
{
	for (uint32_t i = 0; i < t->part.mut_count; i++) {
		const struct txn_mut *u = &t->part.muts[i];
		uint64_t number = 0;
		int err = txn__mutate(t, u, stamp, &number);

		if (err && txn__reply_names_item(err))
			return fail_item(t, err, t->part.mut_index[i], NULL);
		if (err) {
			txn__fail(t, err);
			return fail_whole(t, err);
		}
		if (u->kind == TXN_DELETE_RANGE || (u->kind == TXN_ADD && u->want_result)) {
			enc_u64(&t->reply, REPLY_NUMBER);
			enc_u64(&t->reply, t->part.mut_index[i]);
			enc_u64(&t->reply, number);
		}
	}
	return 0;
}

/* Part of a reply is none. */
static int whole_reply(struct tsm *t, int status)
{
	if (buf_ok(&t->reply))
		return status;
	txn__fail(t, ERR_NOMEM);
	return fail_whole(t, ERR_NOMEM);
}

/* Of mutations that could be carried out. A claimant has acknowledged its writes already. */
static int refusal(struct tsm *t)
{
	if (t->part.patches_lost && !t->part.claimant)
		return ERR_CORRUPT;
	return t->pins.short_of_space || t->part.flags & PART_VERDICTS ? txn__lack_of_space(t) : 0;
}

int txn__evaluate(struct tsm *t, uint64_t stamp)
{
	struct looked l = {.key = {0}};
	int status = t->part.mut_count > 0 && txn__holds_writes(t) ? fail_whole(t, ERR_BUSY) : 0;

	t->seen = t->pins.passed = 0;
	t->claims.met = 0;
	for (uint32_t i = 0; i < t->part.cond_count && !status; i++)
		status = cond_check(t, &t->part.conds[i], t->part.cond_index[i], &l);
	if (status)
		return whole_reply(t, status);
	status = txn__evaluate_again(t, stamp);
	if (status || (status = refusal(t)) == 0)
		return status;
	txn__changes_drop(t);
	return whole_reply(t, fail_whole(t, status));
}

int txn__evaluate_again(struct tsm *t, uint64_t stamp)
{
	struct reply_head h = {.stamp = stamp};
	int status;

	txn__changes_drop(t);
	buf_reset(&t->reply);
	txn__reply_head(&t->reply, &h);
	t->pins.passed = 0;
	t->part.rewritten = 0;
	t->part.reads_lost = t->part.patches_lost = false;
	status = do_reads(t);
	if (!status)
		status = do_mutations(t, stamp);
	status = whole_reply(t, status);
	if (status)
		txn__changes_drop(t);
	return status;
}

int txn__evaluate_read(struct tsm *t)
{
	int status;

	t->pins.unkept = true;
	status = txn__evaluate(t, 0);
	t->pins.unkept = false;
	if (t->err || status || t->seen == 0 || t->pins.at != PIN_LIVE)
		return status;
	enc_u64(&t->reply, REPLY_SEEN);
	enc_u64(&t->reply, t->seen);
	return whole_reply(t, 0);
}

int txn__evaluate_vote(struct tsm *t, uint64_t stamp)
{
	int status = txn__evaluate(t, stamp);

	/* A restart must compute the same vote, also after the claim's end. */
	if (!status && txn__claims_want(t, t->claims.met, t->claims.met + 1u))
		return fail_whole(t, ERR_BUSY);
	if (t->err || status || t->reply.len <= TSM_VOTE_SIZE_MAX)
		return status;
	return fail_item(t, ERR_TOO_BIG, UINT32_MAX, NULL);
}

int txn__evaluate_nothing(struct tsm *t, uint64_t stamp)
{
	struct reply_head h = {.stamp = stamp};

	txn__changes_drop(t);
	buf_reset(&t->reply);
	txn__reply_head(&t->reply, &h);
	return whole_reply(t, 0);
}

void txn__carry_out(struct tsm *t, uint64_t stamp)
{
	int status;

	txn__changes_drop(t);
	buf_reset(&t->reply);
	t->pins.passed = 0;
	status = do_mutations(t, stamp);
	if (t->err) {
		txn__changes_drop(t);
		return;
	}
	CHECK(status == 0); /* it was tried when the locks were taken */
	txn__changes_write(t, stamp);
}
