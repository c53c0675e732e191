/* The audit of one mount's claims, queue and overlay. Numbers are those of README.md, "Invariants". */
#include "fs/claim/claim_audit.h"

static void audit_places(const struct fs_claims *c)
{
	uint64_t count = 0;

	for (const struct claim_place *p = LIST_FIRST(&c->all); p; p = LIST_NEXT(p, link)) {
		CHECK(p->number != 0 && p->state != CLAIM_NONE);
		CHECK(p->state == CLAIM_TAKING || p->ending == (p->state != CLAIM_HELD));
		CHECK(p->state != CLAIM_HELD || p->requests == 0);
		/* No release overtakes a batch. */
		CHECK(p->batch <= (claim__answers(p) ? c->queue.last : c->queue.landed));
		CHECK(!c->failed || !claim__answers(p));
		count++;
	}
	CHECK(count == c->fs->stats.claims && count <= CLAIMS_MAX);
	CHECK(count == 0 || c->queue.sending || c->abandoned);
}

/* The claim of each queued key waits for that key's batch. */
static void audit_key(struct fs_claims *c, const struct claim_batch *b, struct slice key)
{
	const struct claim_place *p = claim__place(c, claim__place_of(key));

	CHECK(claim__answers(p));
	CHECK(p->batch >= b->number);
}

static void audit_batch(struct fs_claims *c, const struct claim_batch *b)
{
	const struct txn_entry *e = b == c->queue.open ? TAILQ_FIRST(&c->queue.entries) : NULL;
	uint32_t items = b->m.mut_count;
	bool has_values = false;

	for (uint32_t i = 0; i < b->m.mut_count; i++) {
		const struct txn_mut *u = &b->m.muts[i];

		audit_key(c, b, u->key);
		CHECK(u->kind != TXN_DELETE_RANGE || !has_values); /* 6 */
		if (i > 0 && u->kind == TXN_SET && slice_eq(u->key, u[-1].key))
			items--; /* a tenant writes its root by fields */
		has_values |= u->kind != TXN_DELETE_RANGE && u->kind != TXN_PATCH;
	}
	for (; e; e = TAILQ_NEXT(e, link), items++) {
		CHECK(e->busy);
		audit_key(c, b, e->key);
	}
	CHECK(b->m.err || items == b->size.items);
	CHECK(b->m.claimant != 0);
	CHECK(b->m.stamp_floor != 0); /* 4 */
}

/* 1. The batches between the first and the open one do not change, and may be many. */
static void audit_queue(struct fs_claims *c)
{
	const struct claim_queue *q = &c->queue;
	const struct claim_batch *b = TAILQ_FIRST(&q->cut);
	uint64_t number = q->landed, bytes = 0;

	CHECK(!q->flying || q->flying == b || q->flying->number <= q->landed);
	if (b)
		audit_batch(c, b);
	for (; b; b = TAILQ_NEXT(b, link)) {
		CHECK(b->number == number + 1);
		number = b->number;
		bytes += b->size.bytes;
	}
	if (q->open) {
		CHECK(q->open->number == number + 1);
		audit_batch(c, q->open);
		number = q->open->number;
		bytes += q->open->size.bytes;
	}
	CHECK(q->open || TAILQ_EMPTY(&q->entries));
	CHECK(number == q->last);
	CHECK(bytes == c->fs->stats.queued_bytes);
}

/* Also moves @next to the first key of the following place. */
static const struct claim_place *visit(struct fs_claims *c, struct slice key, uint8_t next[2])
{
	be16_put(next, (uint16_t)(claim__place_of(key) + 1));
	return claim__place(c, claim__place_of(key));
}

/* 2: the overlay knows nothing of a place that others may change. A new inode's empty range may
 * come before the grant. */
static void audit_overlay(struct fs_claims *c)
{
	uint8_t next[2] = {0};
	const struct txn_entry *e;
	const struct txn_range *r;

	while ((e = txn_overlay_seek(c->overlay, slice_of(next, 2))) != NULL)
		CHECK(claim__answers(visit(c, e->key, next)));
	be16_put(next, 0);
	while ((r = txn_overlay_range(c->overlay, slice_of(next, 2))) != NULL) {
		const struct claim_place *p = visit(c, r->from, next);

		CHECK(claim__answers(p) || p->state == CLAIM_TAKING);
		CHECK(slice_cmp(r->to, slice_of(next, 2)) <= 0);
	}
}

void claim__audit(struct fs_claims *c)
{
	audit_places(c);
	audit_queue(c);
	audit_overlay(c);
}
