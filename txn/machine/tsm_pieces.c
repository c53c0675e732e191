/* Large commits, the side of a group that gets pieces. In the store: L | id of a piece -> its stamp, the
 * PIECE command; S | id of the commit -> COMMITTED or ABORTED, stamp: from the decision until the last
 * piece has gone. */
#include "base/codec_head.h"
#include "txn/machine/tsm_internal.h"

#define STEPS_PER_ANSWER 16u /* to AWAIT */

/* ---- shares and their pieces ---- */

static struct share *share_find(struct tsm *t, struct txn_id id)
{
	struct share *s = NULL;

	HASH_FIND(hh, t->shares, &id, sizeof(id), s);
	return s;
}

static struct share *share_get(struct tsm *t, struct txn_id id)
{
	struct share *s = share_find(t, id);
	struct tx *tx;

	if (s)
		return s;
	TAILQ_FOREACH(tx, &t->waiting, link)
		if (txn__only_reads(tx)) /* it bars nobody from now on: see txn__blocker */
			txn__freed(t, tx);
	s = mem_must_alloc(sizeof(*s));
	s->id = id;
	TAILQ_INIT(&s->pieces);
	HASH_ADD(hh, t->shares, id, sizeof(s->id), s);
	txn__look_soon(t);
	return s;
}

static void share_free(struct tsm *t, struct share *s)
{
	HASH_DELETE(hh, t->shares, s);
	mem_free(s);
}

void txn__shares_release(struct tsm *t)
{
	struct share *s, *next;

	HASH_ITER(hh, t->shares, s, next)
		share_free(t, s);
}

/* What t->part may cost in memory or on disk. */
static uint64_t charge(const struct tsm *t, struct slice body)
{
	const struct part *p = &t->part;
	uint64_t bytes = body.len + TSM_PIECE_CHARGE;

	for (uint32_t i = 0; i < p->mut_count; i++)
		bytes += p->muts[i].kind == TXN_PATCH ? p->muts[i].number : 0;
	return bytes + ((uint64_t)p->cond_count + p->mut_count) * TSM_ITEM_CHARGE;
}

/* t->part is its own. NULL: no memory, and the machine has failed. */
static struct tx *piece_new(struct tsm *t, struct slice bytes, const struct command *c)
{
	struct tx *tx = txn__tx_new(t, c->id, TX_PIECE), *before;
	struct share *s;

	if (txn__command_keep(t, &tx->command, bytes) != 0) {
		txn__fail(t, ERR_NOMEM);
		return NULL;
	}
	tx->body = slice_of(tx->command.bytes.p + bytes.len - c->body.len, c->body.len); /* last */
	tx->coordinator = TSM_LARGE_GROUP;
	tx->age = c->age;
	s = tx->share = share_get(t, txn_id_of(c->id.client, c->whole));
	before = TAILQ_LAST(&s->pieces, tx_list);
	while (before && before->id.sequence > tx->id.sequence)
		before = TAILQ_PREV(before, tx_list, sibling);
	if (before)
		TAILQ_INSERT_AFTER(&s->pieces, before, tx, sibling);
	else
		TAILQ_INSERT_HEAD(&s->pieces, tx, sibling);
	s->count++;
	tx->charge = charge(t, tx->body);
	s->bytes += tx->charge;
	t->share_bytes += tx->charge;
	return tx;
}

/* The share goes with its last piece. */
static void piece_free(struct tsm *t, struct tx *tx)
{
	struct share *s = tx->share;

	CHECK(s->count > 0 && !tx->waiting);
	TAILQ_REMOVE(&s->pieces, tx, sibling);
	s->count--;
	s->bytes -= tx->charge;
	t->share_bytes -= tx->charge;
	txn__tx_free(t, tx);
	if (s->state != SHARE_OPEN && s->count % STEPS_PER_ANSWER == 0)
		txn__answer(t, txn_id_of(s->id.client, s->id.sequence + 1), 0, s->count);
	if (s->count > 0)
		return;
	if (s->state != SHARE_OPEN)
		txn__store_del(t, TXN_TABLE_TXN, txn__key_id(t, 'S', s->id));
	share_free(t, s);
}

/* ---- preparing ---- */

/* t->wants are its locks. Its vote is only a stamp. */
static void piece_prepared(struct tsm *t, struct tx *tx, uint64_t stamp)
{
	if (txn__evaluate_nothing(t, stamp) == 0)
		txn__prepared(t, tx, stamp);
}

/* t->part, t->wants and t->overlap are its own. */
void txn__piece_run(struct tsm *t, struct tx *tx)
{
	uint64_t stamp = txn__stamp_next(t);
	int status = t->overlap ? ERR_INVAL : ERR_BUSY;

	CHECK(tx->role == TX_PIECE && !tx->waiting);
	/* Pieces that overlap were each tried alone: together they might fail when they are carried out.
	 * For a hold, a piece without mutations is a writer, too. */
	if (t->overlap || txn__holds_writes(t)) {
		buf_reset(&t->reply);
		txn__status_reply(&t->reply, status);
	} else {
		status = txn__evaluate(t, stamp);
	}
	txn__changes_drop(t);
	if (t->err)
		return;
	if (status) {
		t->stats.conflicts += status == ERR_CONDITION;
		txn__reply(t, tx->id, buf_slice(&t->reply));
		piece_free(t, tx);
		return;
	}
	piece_prepared(t, tx, stamp);
	buf_reset(&t->enc);
	enc_u64(&t->enc, stamp);
	enc_bytes_head(&t->enc, tx->command.bytes.len);
	txn__store_put_tail(t, TXN_TABLE_TXN, txn__key_id(t, 'L', tx->id), tx->command.bytes);
	txn__reply(t, tx->id, buf_slice(&tx->vote));
}

/* 0, and t->part is the piece's; or its vote. */
static int piece_check(struct tsm *t, const struct command *c)
{
	const struct share *s = share_find(t, txn_id_of(c->id.client, c->whole));
	int status;

	if (txn__client_closed(t, c->id.client))
		return ERR_SESSION;
	if (s && s->state != SHARE_OPEN)
		return ERR_ABORTED;
	if (txn__coord_find(t, c->id) || !txn__decode_part(t, c->body) || t->part.read_count)
		return ERR_PROTO;
	status = txn__part_refusal(t, c->id.client);
	if (status)
		return status;
	if ((s ? s->bytes : 0) + charge(t, c->body) > t->cfg.large_bytes_max ||
	    t->share_bytes + charge(t, c->body) > 2 * t->cfg.large_bytes_max)
		return ERR_LIMIT;
	return 0;
}

void txn__on_piece(struct tsm *t, struct slice bytes, const struct command *c)
{
	struct tx *tx = txn__tx_find(t, c->id);
	int status;

	if (tx) {
		if (tx->share && !tx->waiting)
			txn__reply(t, tx->id, buf_slice(&tx->vote));
		return;
	}
	status = piece_check(t, c);
	if (status) {
		if (status == ERR_BUSY && t->claims.met)
			txn__park_piece(t, c);
		txn__answer(t, c->id, status, 0);
		return;
	}
	tx = piece_new(t, bytes, c);
	if (!tx)
		return;
	txn__wants(t, false);
	txn__barred(t, tx, txn__blocker(t, tx, tx->id, 0, false));
	if (tx->blocker)
		txn__enqueue(t, tx);
	else
		txn__piece_run(t, tx);
}

/* ---- after the decision ---- */

static void propose_step(struct tsm *t, struct txn_id id, bool commit, uint64_t stamp,
			 uint32_t pieces, uint64_t space)
{
	struct buf b = BUF_INIT;

	txn__enc_step(&b, id, commit, stamp, pieces);
	txn__propose_if_space(t, &b, space);
}

/* A STEP writes its piece a second time. Changes of fields need no space: hot pieces must go on, for
 * they block path walks, and so the deletions that would make space. */
static void next_step(struct tsm *t, struct share *s)
{
	const struct tx *tx = TAILQ_LAST(&s->pieces, tx_list);
	bool commit = s->state == SHARE_COMMITTED;

	propose_step(t, s->id, commit, s->stamp, s->count, commit ? tx->promised : 0);
	txn__arm(t, &s->due_ns, t->cfg.resend_ns);
}

/* Are these the pieces that the commit has counted? Else they came again when it had been carried out
 * and forgotten (README.md, "spurious"), or a rescue has lost some. */
static bool counted(const struct share *s, const struct command *c)
{
	const struct tx *tx;

	TAILQ_FOREACH(tx, &s->pieces, sibling)
		if (tx->waiting || tx->stamp > c->stamp)
			return false;
	return s->count == c->pieces;
}

static void decide(struct tsm *t, struct share *s, const struct command *c)
{
	CHECK(s->state == SHARE_OPEN);
	s->state = c->commit && counted(s, c) ? SHARE_COMMITTED : SHARE_ABORTED;
	s->stamp = c->stamp;
	buf_reset(&t->enc);
	enc_u64(&t->enc, s->state);
	enc_u64(&t->enc, s->stamp);
	txn__store_put(t, TXN_TABLE_TXN, txn__key_id(t, 'S', s->id), buf_slice(&t->enc));
}

static void end_last_piece(struct tsm *t, struct share *s)
{
	struct tx *tx = TAILQ_LAST(&s->pieces, tx_list);

	if (s->state == SHARE_COMMITTED) {
		bool decoded = txn__decode_part(t, tx->body);

		CHECK(decoded && !tx->waiting);
		txn__carry_out(t, s->stamp);
	}
	if (tx->waiting) {
		txn__dequeue(t, tx);
		txn__answer(t, tx->id, ERR_ABORTED, 0);
	} else {
		txn__store_del(t, TXN_TABLE_TXN, txn__key_id(t, 'L', tx->id));
	}
	piece_free(t, tx);
}

/* Each STEP ends one piece and has the next one proposed. So it gets an entry of its own, and others'
 * commands come in between. As with OUTCOME, only the log can tell that a commit is unknown here. */
void txn__on_step(struct tsm *t, const struct command *c)
{
	struct share *s = share_find(t, c->id);

	if (s && s->state != SHARE_OPEN && s->count != c->pieces)
		return; /* proposed twice */
	if (s && s->state == SHARE_OPEN)
		decide(t, s, c);
	if (s)
		end_last_piece(t, s);
	s = share_find(t, c->id);
	if (s)
		next_step(t, s);
	else if (c->commit)
		txn__send(t, TSM_LARGE_GROUP, &(struct message){.kind = MSG_ACK, .id = c->id});
}

void txn__on_await(struct tsm *t, const struct command *c)
{
	if (!share_find(t, txn_id_of(c->id.client, c->id.sequence - 1)))
		txn__answer(t, c->id, 0, 0);
}

/* ---- the leader ---- */

bool txn__share_decision(struct tsm *t, const struct message *m)
{
	const struct share *s = share_find(t, m->id);

	if (m->kind != MSG_DECISION || m->from != TSM_LARGE_GROUP || (!s && !m->pieces))
		return false;
	if (!s || s->state == SHARE_OPEN)
		propose_step(t, m->id, m->commit, m->stamp, m->pieces, 0);
	return true;
}

void txn__shares_tick(struct tsm *t)
{
	for (struct share *s = t->shares; s; s = s->hh.next) {
		if (s->due_ns == 0) {
			txn__arm(t, &s->due_ns, t->cfg.resend_ns);
		} else if (!txn__due(t, s->due_ns)) {
			txn__arm(t, &s->due_ns, s->due_ns - t->now_ns);
		} else if (s->state != SHARE_OPEN) {
			next_step(t, s);
		} else {
			txn__arm(t, &s->due_ns, t->cfg.resend_ns);
			txn__send(t, TSM_LARGE_GROUP, &(struct message){.kind = MSG_ASK, .id = s->id});
		}
	}
}

/* ---- loading ---- */

static struct tx *piece_again(struct tsm *t, struct slice command)
{
	struct command c;

	if (txn__command_decode(command, &c) == 0 && c.kind == CMD_PIECE && !txn__tx_find(t, c.id) &&
	    txn__decode_part(t, c.body))
		return piece_new(t, command, &c);
	txn__fail(t, ERR_CORRUPT);
	return NULL;
}

void txn__piece_load(struct tsm *t, struct slice record, struct txn_id id)
{
	uint64_t stamp;
	struct tx *tx;
	struct dec d;

	dec_init(&d, record);
	stamp = dec_u64(&d);
	tx = piece_again(t, dec_bytes(&d, COMMAND_SIZE_MAX));
	if (!tx)
		return;
	txn__wants(t, false);
	piece_prepared(t, tx, stamp);
	if (dec_end(&d) != 0 || !txn_id_eq(tx->id, id))
		txn__fail(t, ERR_CORRUPT);
}

void txn__piece_waits(struct tsm *t, struct slice command)
{
	struct tx *tx = piece_again(t, command);

	if (tx)
		txn__requeue(t, tx);
}

void txn__share_load(struct tsm *t, struct slice record, struct txn_id id)
{
	struct share *s = share_find(t, id);
	struct command c = {.pieces = s ? s->count : 0};
	enum share_state state;
	struct dec d;

	dec_init(&d, record);
	state = (enum share_state)dec_u64_max(&d, SHARE_ABORTED);
	c.stamp = dec_u64(&d);
	if (!s || dec_end(&d) != 0 || state == SHARE_OPEN ||
	    (state == SHARE_COMMITTED && !counted(s, &c))) {
		txn__fail(t, ERR_CORRUPT);
		return;
	}
	s->state = state;
	s->stamp = c.stamp;
}
