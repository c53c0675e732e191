/* What must hold between entries; and the machine's state in lines for people. */
#include <inttypes.h>
#include <stdio.h>

#include "base/bytes.h"
#include "txn/machine/tsm_internal.h"

/* Nobody holds what another holds in a conflicting mode, unless the one is the lock transaction of the
 * other. */
static void audit_holders(const struct lock_list *list)
{
	const struct lock *a, *b;

	TAILQ_FOREACH(a, list, link) {
		for (b = TAILQ_NEXT(a, link); b; b = TAILQ_NEXT(b, link)) {
			const struct tx *o = a->owner, *p = b->owner;

			if (o == p || o->waiting || p->waiting ||
			    lock_modes_compatible(a->mode, b->mode))
				continue;
			CHECK(o->id.client == p->id.client);
			if (o->share && o->share == p->share)
				continue;
			CHECK((p->lock_only && o->lock == p->id.sequence) ||
			      (o->lock_only && p->lock == o->id.sequence));
		}
	}
}

static uint32_t audit_txs(const struct tsm *t)
{
	const struct tx *tx, *last = NULL;
	uint32_t waiting = 0, prepared = 0, locks = 0;

	TAILQ_FOREACH(tx, &t->waiting, link) {
		CHECK(tx->waiting);
		CHECK(!last || last->slot < tx->slot ||
		      (last->slot == tx->slot && last->index < tx->index));
		last = tx;
		waiting++;
		if (tx->id.client == 0)
			locks += tx->lock_count;
	}
	for (tx = t->txs; tx; tx = tx->hh.next) {
		prepared += !tx->waiting;
		locks += tx->lock_count;
		CHECK(tx->body.len > 0);
		CHECK(tx->waiting || tx->vote.len > 0);
		CHECK(tx->waiting || tx->role != TX_SINGLE);
	}
	CHECK(waiting == t->waiting_count);
	CHECK(prepared == t->prepared_count);
	return locks;
}

/* Who waits is barred, or about to be looked at. */
static void audit_notes(struct tsm *t)
{
	struct tx *tx;

	TAILQ_FOREACH(tx, &t->waiting, link) {
		CHECK(tx->candidate == !tx->blocker);
		if (tx->candidate || t->err)
			continue;
		CHECK(txn__decode_part(t, tx->body));
		txn__wants(t, tx->lock_only);
		CHECK(txn__blocker(t, tx, tx->id, tx->lock, false) != NULL);
	}
	TAILQ_FOREACH(tx, &t->candidates, note)
		CHECK(tx->candidate && tx->waiting);
}

static void audit_coords(const struct tsm *t)
{
	const struct coord *c;

	for (c = t->coords; c; c = c->hh.next) {
		CHECK((c->state == COORD_PREPARING || c->state == COORD_LOCKED) == (c->own != NULL));
		CHECK(c->state != COORD_LOCKED || (c->lock_only && !c->own->waiting));
		CHECK(c->state != COORD_PROPOSED || t->leading);
		CHECK(!c->own || c->own->role == TX_COORDINATOR);
		CHECK(c->role == ROLE_HEIR || c->stages);
		CHECK(!c->own || !c->own->decided || c->role == ROLE_ANSWERED);
		CHECK(c->part_count > 0 && c->parts[0].group == t->cfg.group);
	}
}

static void audit_shares(const struct tsm *t)
{
	uint64_t bytes = 0;

	for (const struct share *s = t->shares; s; s = s->hh.next) {
		const struct tx *tx;
		uint64_t sequence = s->id.sequence;
		uint32_t count = 0;

		TAILQ_FOREACH(tx, &s->pieces, sibling) {
			CHECK(tx->share == s && tx->id.sequence > sequence);
			CHECK(s->state != SHARE_COMMITTED || (!tx->waiting && tx->stamp <= s->stamp));
			sequence = tx->id.sequence;
			count++;
		}
		CHECK(count > 0 && count == s->count);
		bytes += s->bytes;
	}
	CHECK(bytes == t->share_bytes);
}

static void audit_claims(const struct tsm *t, struct tsm *mut)
{
	const struct claims *s = &t->claims;
	uint8_t bytes[2];

	CHECK(s->count == 0 || t->pins.hold == HOLD_FREE || t->pins.beside_claims);
	CHECK(s->count == 0 || s->ever);
	for (uint32_t i = 0; i < s->count; i++) {
		const struct claim *k = &s->items[i];

		CHECK(k->place > (i > 0 ? k[-1].place : 0));
		CHECK(k->closed == txn__client_closed(mut, k->id.client));
		CHECK(k->closed || k->release_ns == 0); /* no leader ends a live session's claim */
		CHECK(!txn__is_frozen(t, txn__place_key(bytes, k->place), (struct slice){0}));
	}
}

/* Only the holder's parts lock a claimed key, or wait for it. Other parts may only have followed a
 * reference to that key. */
static void audit_claimed_key(const struct tsm *t, const struct lock_point *p)
{
	const struct claim *k = p->key_len >= 2 ? txn__claim_find(t, be16_get(p->key)) : NULL;

	for (const struct lock *l = TAILQ_FIRST(&p->locks); k && l; l = TAILQ_NEXT(l, link))
		CHECK(l->mode == LOCK_S || tsm_part_claimant(l->owner->body) == k->id.client);
}

/* Each answer waits for a claim that stands and is wanted, and for a limited time. */
static void audit_parked(const struct tsm *t)
{
	const struct claims *s = &t->claims;
	const struct parked *p, *last = NULL;
	uint32_t parked = 0;

	TAILQ_FOREACH(p, &s->parked, link) {
		const struct claim *k = txn__claim_find(t, p->place);

		CHECK(p->place == 0 || (k && k->wanted && txn_id_eq(k->id, p->claim)));
		CHECK(p->due_ns != 0);
		CHECK(p->kind != PARKED_REFUSAL || !last || last->kind == PARKED_REFUSAL);
		last = p;
		parked++;
	}
	CHECK(parked == s->parked_count && (parked == 0 || t->leading));
}

void tsm_audit(const struct tsm *t)
{
	struct tsm *mut = (struct tsm *)(uintptr_t)t; /* the tree's walk takes no const */
	const struct client *cl;
	struct lock_point *p;
	uint32_t locks, replies = 0;

	CHECK(!t->in_entry && RB_EMPTY(&t->overlay));
	locks = audit_txs(t);
	CHECK(locks == t->lock_count);
	audit_coords(t);
	audit_shares(t);
	audit_claims(t, mut);
	audit_parked(t);
	audit_notes(mut);
	for (p = RB_ROOT(&mut->points); p && RB_LEFT(p, node); p = RB_LEFT(p, node))
		;
	for (; p; p = txn__point_next(p)) {
		CHECK(!TAILQ_EMPTY(&p->locks));
		audit_holders(&p->locks);
		audit_claimed_key(t, p);
	}
	for (cl = t->clients; cl; cl = cl->hh.next)
		replies += cl->reply_count;
	CHECK(replies == t->reply_count);
}

/* ---- for people ---- */

static const char *role_name(const struct tx *tx)
{
	switch (tx->role) {
	case TX_SINGLE:
		return "request";
	case TX_COORDINATOR:
		return "coordinator";
	case TX_PIECE:
		return "piece";
	case TX_PARTICIPANT:
		break;
	}
	return "participant";
}

static const char *state_name(enum coord_state s)
{
	switch (s) {
	case COORD_PROPOSED:
		return "proposed";
	case COORD_PREPARING:
		return "preparing";
	case COORD_LOCKED:
		return "locked";
	case COORD_OPEN:
		return "open";
	case COORD_COMMITTED:
		break;
	}
	return "committed";
}

static void describe_tx(const struct tx *tx, void (*fn)(void *ctx, const char *line), void *ctx)
{
	char line[160];

	snprintf(line, sizeof(line),
		 "txn %" PRIu64 ".%" PRIu64 " %s %s locks=%" PRIu32 " coordinator=%" PRIu32,
		 tx->id.client, tx->id.sequence, role_name(tx), tx->waiting ? "waiting" : "prepared",
		 tx->lock_count, tx->coordinator);
	fn(ctx, line);
}

void tsm_describe(const struct tsm *t, void (*fn)(void *ctx, const char *line), void *ctx)
{
	const struct coord *c;
	const struct tx *tx;
	char line[160];

	for (c = t->coords; c; c = c->hh.next) {
		snprintf(line, sizeof(line),
			 "txn %" PRIu64 ".%" PRIu64 " coordinated %s participants=%" PRIu32,
			 c->id.client, c->id.sequence, state_name(c->state), c->part_count - 1);
		fn(ctx, line);
	}
	for (const struct share *s = t->shares; s; s = s->hh.next) {
		static const char *const states[] = {"prepared", "committed", "aborted"};

		snprintf(line, sizeof(line),
			 "txn %" PRIu64 ".%" PRIu64 " large %s pieces=%" PRIu32 " bytes=%" PRIu64
			 " coordinator=%u", s->id.client, s->id.sequence, states[s->state], s->count,
			 s->bytes, TSM_LARGE_GROUP);
		fn(ctx, line);
	}
	for (tx = t->txs; tx; tx = tx->hh.next)
		if (!tx->share || tx->waiting)
			describe_tx(tx, fn, ctx);
	TAILQ_FOREACH(tx, &t->waiting, link)
		if (tx->id.client == 0)
			describe_tx(tx, fn, ctx);
}
