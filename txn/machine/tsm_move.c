/* A group's part in the move of a range of places (docs/internals/shards.md).
 *
 *              START            FREEZE            GIVE           LEAVE
 *     source ---------> GIVING <------> FROZEN ---------> GIVEN -------> LEFT
 *                          |     THAW      |
 *                          '---- ABORT ----'---> ABORTED
 *              EXPECT                               ^
 *     target ---------> TAKING ----- DISCARD -------'
 *                        |  '------- TAKE -------> TAKEN
 *                     IMPORT
 *
 * LEFT and ABORTED begin the clean-up. In STATE: "tm" -> struct moves. */
#include "base/failpoint.h"
#include "txn/machine/tsm_internal.h"

#define MS_NS	      1000000ull
#define CLEAN_NS      (5 * MS_NS) /* between two steps */
#define FREEZE_MS_MAX 60000u

/* ---- wire form ---- */

void tsm_command_move(struct buf *out, const struct tsm_move_command *c)
{
	enc_u64(out, CMD_MOVE);
	enc_u64(out, c->op);
	enc_u64(out, c->sequence);
	enc_u64(out, c->id);
	enc_u64(out, c->number);
	enc_u64(out, c->from);
	enc_u64(out, c->to);
	enc_bytes(out, c->body);
}

void txn__dec_move(struct dec *d, struct command *c)
{
	struct tsm_move_command *m = &c->move;

	m->op = (enum tsm_move_op)dec_u64_max(d, TSM_MOVE_CLEAN);
	m->sequence = c->id.sequence = dec_u64_max(d, TSM_READ_SEQ_BIT - 1);
	m->id = dec_u64(d);
	m->number = dec_u64_max(d, FREEZE_MS_MAX);
	m->from = (uint32_t)dec_u64_max(d, TXN_PLACES);
	m->to = (uint32_t)dec_u64_max(d, TXN_PLACES);
	m->body = dec_bytes(d, COMMAND_SIZE_MAX);
	if (m->op == 0 || ((m->op == TSM_MOVE_START || m->op == TSM_MOVE_EXPECT) && m->from >= m->to))
		dec_fail(d);
}

void txn__enc_last_move(struct buf *out, const struct tsm_move *m)
{
	enc_u64(out, m->id);
	enc_u64(out, m->state);
	enc_u64(out, m->from);
	enc_u64(out, m->to);
	enc_bool(out, m->cleaning);
	enc_u64(out, m->bytes);
}

void txn__dec_last_move(struct dec *d, struct tsm_move *m)
{
	m->id = dec_u64(d);
	m->state = (enum tsm_move_state)dec_u64_max(d, TSM_MOVE_ABORTED);
	m->from = (uint32_t)dec_u64_max(d, TXN_PLACES);
	m->to = (uint32_t)dec_u64_max(d, TXN_PLACES);
	m->cleaning = dec_bool(d);
	m->bytes = dec_u64(d);
}

int tsm_move_reply_decode(struct slice reply, struct tsm_move_reply *out)
{
	struct dec d;
	int err = txn__reply_open(reply, &d);

	if (err)
		return err;
	txn__dec_last_move(&d, &out->move);
	out->position = dec_bytes(&d, TSM_POSITION_MAX);
	out->parcel = dec_rest(&d);
	return d.err;
}

/* ---- the state ---- */

void txn__moves_save(struct tsm *t)
{
	struct moves *s = &t->moves;

	if (!s->dirty)
		return;
	s->dirty = false;
	buf_reset(&t->enc);
	txn__enc_last_move(&t->enc, &s->last);
	enc_u64(&t->enc, s->start_clock);
	enc_u64(&t->enc, s->journal_end);
	enc_u64(&t->enc, s->freeze_ms);
	enc_bytes(&t->enc, buf_slice(&s->position));
	enc_u64(&t->enc, s->clean_from);
	enc_u64(&t->enc, s->clean_to);
	enc_u64(&t->enc, s->gained_from);
	enc_u64(&t->enc, s->gained_to);
	enc_u64(&t->enc, s->gained_clock);
	enc_u64(&t->enc, s->given_clock);
	txn__store_put(t, TXN_TABLE_STATE, slice_str("tm"), buf_slice(&t->enc));
}

void txn__moves_load(struct tsm *t, struct slice key, struct slice value)
{
	struct moves *s = &t->moves;
	struct dec d;

	if (!slice_eq(key, slice_str("tm")))
		return;
	dec_init(&d, value);
	txn__dec_last_move(&d, &s->last);
	s->start_clock = dec_u64(&d);
	s->journal_end = dec_u64(&d);
	s->freeze_ms = dec_u64_max(&d, FREEZE_MS_MAX);
	if (buf_set(&s->position, dec_bytes(&d, TSM_POSITION_MAX)) != 0)
		txn__fail(t, ERR_NOMEM);
	s->clean_from = (uint32_t)dec_u64_max(&d, TXN_PLACES);
	s->clean_to = (uint32_t)dec_u64_max(&d, TXN_PLACES);
	s->gained_from = (uint32_t)dec_u64_max(&d, TXN_PLACES);
	s->gained_to = (uint32_t)dec_u64_max(&d, TXN_PLACES);
	s->gained_clock = dec_u64(&d);
	s->given_clock = dec_u64(&d);
	if (dec_end(&d) != 0)
		txn__fail(t, ERR_CORRUPT);
}

static void enter(struct tsm *t, enum tsm_move_state state)
{
	t->moves.last.state = state;
	t->moves.dirty = true;
}

static bool is_under_way(const struct tsm_move *m)
{
	return txn__is_giving(m) || m->state == TSM_MOVE_GIVEN || m->state == TSM_MOVE_TAKING;
}

static void begin(struct tsm *t, const struct tsm_move_command *c, enum tsm_move_state state)
{
	CHECK(c->id > t->moves.last.id && !is_under_way(&t->moves.last));
	t->moves.last = (struct tsm_move){
		.id = c->id, .from = c->from, .to = c->to, .cleaning = t->moves.last.cleaning};
	enter(t, state);
}

static void end(struct tsm *t, enum tsm_move_state state)
{
	enter(t, state);
	txn__clean_begin(t, t->moves.last.from, t->moves.last.to);
}

/* ---- the source ---- */

static int on_start(struct tsm *t, const struct tsm_move_command *c)
{
	if (!txn__owns_places(t, c->from, c->to))
		return ERR_WRONG_SHARD;
	begin(t, c, TSM_MOVE_GIVING);
	t->moves.start_clock = t->last;
	t->moves.journal_end = 0;
	txn__usage_journal(t);
	return 0;
}

/* A large commit would keep it frozen for long. */
static int on_freeze(struct tsm *t, const struct tsm_move_command *c)
{
	struct moves *s = &t->moves;

	if (s->last.state != TSM_MOVE_GIVING)
		return 0;
	if (txn__claims_want(t, s->last.from, s->last.to)) {
		txn__claims_bar(t, TSM_BAR_MS_MAX);
		return ERR_BUSY;
	}
	if (txn__places_locked(t, s->last.from, s->last.to, true))
		return ERR_BUSY;
	enter(t, TSM_MOVE_FROZEN);
	s->freeze_ms = c->number;
	txn__arm(t, &s->thaw_due_ns, s->freeze_ms * MS_NS);
	return 0;
}

static void on_give(struct tsm *t, struct slice position)
{
	const struct tsm_move *m = &t->moves.last;

	if (m->state != TSM_MOVE_FROZEN || !txn__position_is_end(t, position) ||
	    txn__places_locked(t, m->from, m->to, false))
		return;
	t->cfg.store->assign(t->cfg.store, m->from, m->to, false);
	txn__usage_forget(t);
	enter(t, TSM_MOVE_GIVEN);
	t->moves.given_clock = t->last;
	txn__claims_bar(t, 0);
	txn__changed(t);
}

/* ---- the target ---- */

/* Only the places gained last are hidden from older parts, see txn__owns. */
static bool has_older_part(const struct tsm *t)
{
	for (const struct tx *tx = t->txs; tx; tx = tx->hh.next)
		if (!tx->waiting && !tx->share && tx->stamp <= t->moves.gained_clock)
			return true;
	return false;
}

static int on_expect(struct tsm *t, const struct tsm_move_command *c)
{
	bool vacant = txn__is_vacant(t);
	int err;

	for (uint32_t place = c->from; place < c->to; place++)
		if (txn__owns_places(t, place, place + 1))
			return ERR_WRONG_SHARD;
	if (txn__holds_writes(t) || has_older_part(t))
		return ERR_BUSY;
	err = vacant ? txn__pins_adopt(t, c->body) : 0;
	if (err)
		return err;
	begin(t, c, TSM_MOVE_TAKING);
	txn__position_first(t, vacant);
	return 0;
}

/* During a hold, the source may have the new pin already, and history for it. */
static int on_import(struct tsm *t, struct slice page)
{
	if (t->moves.last.state != TSM_MOVE_TAKING)
		return 0;
	return txn__holds_writes(t) ? ERR_BUSY : txn__page_import(t, page);
}

static int on_take(struct tsm *t, struct slice parcel)
{
	struct moves *s = &t->moves;
	int err;

	if (s->last.state != TSM_MOVE_TAKING)
		return 0;
	err = txn__pins_take(t, parcel);
	if (err)
		return err;
	t->cfg.store->assign(t->cfg.store, s->last.from, s->last.to, true);
	txn__usage_forget(t);
	enter(t, TSM_MOVE_TAKEN);
	s->gained_from = s->last.from;
	s->gained_to = s->last.to;
	s->gained_clock = t->last;
	txn__deleted_load(t);
	txn__changed(t);
	return 0;
}

/* ---- commands ---- */

static int on_new_move(struct tsm *t, const struct tsm_move_command *c)
{
	if (is_under_way(&t->moves.last))
		return ERR_BUSY;
	if (c->op == TSM_MOVE_ABORT || c->op == TSM_MOVE_DISCARD) {
		begin(t, c, TSM_MOVE_ABORTED);
		return 0;
	}
	if (c->op != TSM_MOVE_START && c->op != TSM_MOVE_EXPECT)
		return ERR_NOT_FOUND;
	if (t->moves.last.cleaning)
		return ERR_BUSY;
	return c->op == TSM_MOVE_START ? on_start(t, c) : on_expect(t, c);
}

/* A command that does not fit the state does nothing. Its sender sees the state in the reply. */
static int on_last_move(struct tsm *t, const struct tsm_move_command *c)
{
	const struct tsm_move *m = &t->moves.last;

	if (c->op == TSM_MOVE_FREEZE)
		return on_freeze(t, c);
	if (c->op == TSM_MOVE_IMPORT)
		return on_import(t, c->body);
	if (c->op == TSM_MOVE_TAKE)
		return on_take(t, c->body);
	if (c->op == TSM_MOVE_GIVE)
		on_give(t, c->body);
	else if (c->op == TSM_MOVE_THAW && m->state == TSM_MOVE_FROZEN)
		enter(t, TSM_MOVE_GIVING);
	else if (c->op == TSM_MOVE_LEAVE && m->state == TSM_MOVE_GIVEN)
		end(t, TSM_MOVE_LEFT);
	else if ((c->op == TSM_MOVE_ABORT && txn__is_giving(m)) ||
		 (c->op == TSM_MOVE_DISCARD && m->state == TSM_MOVE_TAKING))
		end(t, TSM_MOVE_ABORTED);
	return 0;
}

static void answer(struct tsm *t, struct txn_id id)
{
	const struct tsm_move *m = &t->moves.last;
	bool taking = m->state == TSM_MOVE_TAKING;

	(void)txn__evaluate_nothing(t, 0);
	txn__enc_last_move(&t->reply, m);
	enc_bytes(&t->reply, taking ? buf_slice(&t->moves.position) : (struct slice){0});
	if (is_under_way(m) && !taking)
		txn__pins_pack(t, &t->reply);
	buf_must(&t->reply);
	txn__reply(t, id, buf_slice(&t->reply));
}

static void failpoints_after(enum tsm_move_op op)
{
	FAILPOINT_IF(op == TSM_MOVE_START, apply_move_start);
	FAILPOINT_IF(op == TSM_MOVE_FREEZE, apply_move_freeze);
	FAILPOINT_IF(op == TSM_MOVE_GIVE, apply_move_give);
	FAILPOINT_IF(op == TSM_MOVE_ABORT, apply_move_abort);
	FAILPOINT_IF(op == TSM_MOVE_LEAVE, apply_move_leave);
	FAILPOINT_IF(op == TSM_MOVE_EXPECT, apply_move_expect);
	FAILPOINT_IF(op == TSM_MOVE_IMPORT, apply_move_import);
	FAILPOINT_IF(op == TSM_MOVE_TAKE, apply_move_take);
	FAILPOINT_IF(op == TSM_MOVE_DISCARD, apply_move_discard);
	FAILPOINT_IF(op == TSM_MOVE_CLEAN, apply_move_clean);
	(void)op;
}

void txn__on_move(struct tsm *t, const struct command *cmd)
{
	const struct tsm_move_command *c = &cmd->move;
	struct moves *s = &t->moves;
	int status = 0;

	if (t->cfg.group == TSM_LARGE_GROUP || !t->cfg.store->assign)
		status = ERR_PROTO;
	else if (c->op == TSM_MOVE_CLEAN)
		txn__clean_step(t);
	else if (c->id < s->last.id)
		status = ERR_STALE;
	else
		status = c->id > s->last.id ? on_new_move(t, c) : on_last_move(t, c);
	if (s->last.cleaning && (c->op == TSM_MOVE_CLEAN || s->clean_due_ns == 0))
		txn__arm(t, &s->clean_due_ns, CLEAN_NS);
	else if (!s->last.cleaning)
		s->clean_due_ns = 0;
	failpoints_after(c->op);
	if (c->sequence && status)
		txn__answer(t, cmd->id, status, 0);
	else if (c->sequence)
		answer(t, cmd->id);
}

/* ---- the leader ---- */

static void propose_when_due(struct tsm *t, uint64_t *due_ns, uint64_t first_ns, enum tsm_move_op op)
{
	struct buf b = BUF_INIT;

	if (!txn__due_again(t, due_ns, first_ns))
		return;
	tsm_command_move(&b, &(struct tsm_move_command){.op = op, .id = t->moves.last.id});
	txn__propose(t, &b);
}

void txn__moves_tick(struct tsm *t)
{
	struct moves *s = &t->moves;

	if (s->last.state == TSM_MOVE_FROZEN)
		propose_when_due(t, &s->thaw_due_ns, s->freeze_ms * MS_NS, TSM_MOVE_THAW);
	if (s->last.cleaning)
		propose_when_due(t, &s->clean_due_ns, CLEAN_NS, TSM_MOVE_CLEAN);
}
