/* Two-phase commit, the coordinator's leader: it collects votes and acknowledgements, proposes DECIDE
 * and END, and repeats its messages. Nothing here changes replicated state. */
#include "txn/machine/tsm_ahead.h"
#include "txn/machine/tsm_coordinator_internal.h"

#define TRIES_MAX 4u /* the pauses between grow so often */

/* ---- what the leader sends ---- */

static bool is_heir(const struct coord *c)
{
	return txn__is_staged(c) && c->role == ROLE_HEIR;
}

static void send_prepare(struct tsm *t, const struct coord *c, const struct part_ref *p)
{
	struct message m = {.kind = MSG_PREPARE,
			    .id = c->id,
			    .age = c->age,
			    .lock = c->lock,
			    .lock_only = c->lock_only,
			    .staged = c->stages,
			    .body = p->body};

	if (is_heir(c))
		m = (struct message){.kind = MSG_RESOLVE, .id = c->id, .stamp = c->own->stamp};
	txn__send(t, p->group, &m);
}

void txn__send_prepares(struct tsm *t, const struct coord *c)
{
	for (uint32_t i = 1; i < c->part_count; i++)
		if (!c->parts[i].voted)
			send_prepare(t, c, &c->parts[i]);
}

static struct part_ref *part_of(struct coord *c, uint32_t group)
{
	for (uint32_t i = 1; c && i < c->part_count; i++)
		if (c->parts[i].group == group)
			return &c->parts[i];
	return NULL;
}

void txn__decision_send(struct tsm *t, uint32_t group, struct txn_id id, bool commit, uint64_t stamp)
{
	const struct part_ref *p = commit ? part_of(txn__coord_any(t, id), group) : NULL;
	struct message m = {.kind = MSG_DECISION, .id = id, .commit = commit, .stamp = stamp};

	m.pieces = p ? p->pieces : 0;
	txn__send(t, group, &m);
}

/* ---- DECIDE and END ---- */

static bool all_voted(const struct coord *c, const struct part_ref **no)
{
	bool all = true;

	*no = NULL;
	for (uint32_t i = 1; i < c->part_count; i++) {
		struct reply_head h;
		struct slice items;

		if (!c->parts[i].voted) {
			all = false;
			continue;
		}
		if (txn__reply_decode_head(buf_slice(&c->parts[i].reply), &h, &items) != 0 ||
		    h.status != 0)
			*no = &c->parts[i];
	}
	return all;
}

/* The reply of the whole: all items, the largest of the stamps. */
static int merged_reply(const struct coord *c, struct buf *out, uint64_t *stamp)
{
	struct reply_head h = {0}, whole = {0};
	struct slice items[TXN_GROUPS_MAX];
	bool writes = false;
	int err = 0;

	for (uint32_t i = 0; i < c->part_count && !err; i++) {
		const struct buf *reply = i == 0 ? &c->own->vote : &c->parts[i].reply;

		err = txn__reply_decode_head(buf_slice(reply), &h, &items[i]);
		writes = writes || c->parts[i].writes;
		if (h.stamp > *stamp)
			*stamp = h.stamp;
	}
	if (err)
		return err;
	whole.stamp = writes ? *stamp : 0;
	txn__reply_head(out, &whole);
	for (uint32_t i = 0; i < c->part_count; i++)
		buf_add_slice(out, items[i]);
	if (!buf_ok(out))
		return ERR_NOMEM;
	return out->len > TSM_VOTE_SIZE_MAX ? ERR_TOO_BIG : 0;
}

static void propose_decision(struct tsm *t, struct coord *c, bool commit, uint64_t stamp,
			     struct slice reply, bool can_wait)
{
	struct buf b = BUF_INIT;

	c->deciding = true;
	txn__enc_decide(&b, c->id, commit, stamp, reply);
	txn__propose_or_wait(t, &b, can_wait);
	txn__arm(t, &c->due_ns, t->cfg.resend_ns);
}

static void propose_abort(struct tsm *t, struct coord *c, struct slice reply)
{
	CHECK(c->role != ROLE_ANSWERED);
	propose_decision(t, c, false, txn__is_staged(c) ? c->own->stamp : 0, reply, false);
}

/* The answer to a write of a watched key may have to wait for its keepers. */
static bool may_answer(struct tsm *t, const struct coord *c)
{
	if (c->role != ROLE_ORIGIN || txn__writes_watched(t, c->own))
		return false;
	for (uint32_t i = 1; i < c->part_count; i++)
		if (c->parts[i].fence >= c->own->stamp)
			return false;
	return true;
}

/* Returns whether DECIDE can wait. It cannot if it frees the locks of a reader. Nor if the record is
 * large: the engine keeps that out of its tables only if it ends before the next one comes. */
static bool answer_early(struct tsm *t, struct coord *c, uint64_t stamp, struct slice reply)
{
	bool can_wait = c->command.bytes.len < COUNTED_SHARE_MIN;

	CHECK(txn__is_staged(c) && !c->given_up);
	c->role = ROLE_ANSWERED;
	for (uint32_t i = 1; i < c->part_count; i++) {
		if (c->parts[i].writes)
			txn__decision_send(t, c->parts[i].group, c->id, true, stamp);
		can_wait &= c->parts[i].writes;
	}
	txn__decided(t, c->own, stamp);
	txn__reply(t, c->id, reply);
	return can_wait;
}

/* Without memory, the next tick tries again: another leader may have answered. */
static void propose_commit(struct tsm *t, struct coord *c, struct buf *reply)
{
	uint64_t stamp = 0;
	int err = merged_reply(c, reply, &stamp);

	if (!err) {
		propose_decision(t, c, true, stamp, buf_slice(reply),
				 may_answer(t, c) && answer_early(t, c, stamp, buf_slice(reply)));
	} else if (err != ERR_NOMEM) {
		buf_reset(reply);
		txn__status_reply(reply, err);
		propose_abort(t, c, buf_slice(reply));
	}
}

/* Decides if enough is known. An heir hears all, because one outcome outweighs a refusal. */
void txn__coord_progress(struct tsm *t, struct coord *c)
{
	const struct part_ref *no;
	struct buf reply = BUF_INIT;
	bool all;

	if (!t->leading || c->state != COORD_PREPARING || c->deciding)
		return;
	all = all_voted(c, &no);
	if (is_heir(c) && !all)
		return;
	if (no && c->carried_out) { /* a rescue has lost a part, with its share of the reply */
		txn__status_reply(&reply, ERR_OUTCOME);
		propose_decision(t, c, true, c->carried_out, buf_slice(&reply), false);
	} else if (c->given_up && (no || c->role == ROLE_ORIGIN)) {
		txn__status_reply(&reply, c->given_up);
		propose_abort(t, c, buf_slice(&reply));
	} else if (no) {
		propose_abort(t, c, buf_slice(&no->reply));
	} else if (all && !c->own->waiting) {
		propose_commit(t, c, &reply);
	}
	buf_release(&reply);
}

void txn__coord_give_up(struct tsm *t, struct coord *c, int why)
{
	CHECK(txn__is_staged(c) && why < 0);
	c->given_up = c->given_up ? c->given_up : why;
	txn__coord_progress(t, c);
}

void txn__lazy_flush(struct tsm *t, struct lazy *l, enum command_kind kind)
{
	struct buf b = BUF_INIT;

	if (l->count == 0)
		return;
	txn__enc_ids(&b, kind, l);
	l->count = 0;
	txn__propose_or_wait(t, &b, true);
}

/* Nobody waits for these: many share one command. */
void txn__lazy_add(struct tsm *t, struct lazy *l, enum command_kind kind, struct txn_id id)
{
	CHECK(l->count < TSM_LAZY_MAX);
	if (l->count == 0)
		txn__arm(t, &l->due_ns, TSM_LAZY_NS);
	l->ids[l->count++] = id;
	if (l->count == TSM_LAZY_MAX)
		txn__lazy_flush(t, l, kind);
}

void txn__end_if_acked(struct tsm *t, struct coord *c)
{
	if (c->ending)
		return;
	for (uint32_t i = 1; i < c->part_count; i++)
		if (c->parts[i].writes && !c->parts[i].acked)
			return;
	c->ending = true;
	txn__lazy_add(t, &t->ends, CMD_END, c->id);
}

void txn__send_end(struct tsm *t, uint32_t group, struct txn_id id)
{
	struct message m = {.kind = MSG_END, .id = id};

	txn__send(t, group, &m);
}

/* ---- messages to the leader ---- */

/* Of a transaction that is not under way here. It stays true, so a deposed leader may say it. */
static bool has_ended(struct tsm *t, struct txn_id id)
{
	const struct client *cl = txn__client_find(t, id.client);

	return txn__client_closed(t, id.client) || (cl && id.sequence <= cl->mark) ||
	       txn__reply_kept(t, id);
}

/* A participant is prepared for a transaction that is not under way here. Presumed abort: but if the
 * request could still come, it is first made impossible. */
static void resolve_unknown(struct tsm *t, struct txn_id id, uint32_t group)
{
	struct buf b = BUF_INIT;

	if (has_ended(t, id)) {
		txn__decision_send(t, group, id, false, 0);
		return;
	}
	txn__enc_cancel(&b, id, ERR_ABORTED, group + 1);
	txn__propose(t, &b);
}

/* A vote that no DECIDE holds (no honest part makes one) is a refusal by its status alone. */
static void keep_vote(struct part_ref *p, struct slice reply, int status)
{
	buf_reset(&p->reply);
	if (reply.len <= TSM_VOTE_SIZE_MAX)
		buf_add_slice(&p->reply, reply);
	else
		txn__status_reply(&p->reply, status ? status : ERR_TOO_BIG);
	p->voted = buf_ok(&p->reply);
}

static void on_vote(struct tsm *t, const struct message *m)
{
	struct coord *c = txn__coord_any(t, m->id);
	struct part_ref *p = part_of(c, m->from);
	struct reply_head h;
	struct slice items;

	if (txn__reply_decode_head(m->body, &h, &items) != 0)
		return;
	if (!c && h.status == 0)
		resolve_unknown(t, m->id, m->from);
	if (!c || !p)
		return;
	if (c->state == COORD_COMMITTED) {
		txn__decision_send(t, m->from, m->id, true, c->stamp);
	} else if (c->state != COORD_LOCKED && !p->voted && is_heir(c) == (m->kind == MSG_RESOLVED)) {
		keep_vote(p, m->body, h.status);
		p->fence = m->staged ? m->stamp : UINT64_MAX;
		if (is_heir(c) && m->stamp)
			c->carried_out = m->stamp;
		txn__coord_progress(t, c);
	}
}

static void on_ask(struct tsm *t, const struct message *m)
{
	struct coord *c = txn__coord_any(t, m->id);

	if (!c)
		resolve_unknown(t, m->id, m->from);
	else if (c->state == COORD_COMMITTED)
		txn__decision_send(t, m->from, m->id, true, c->stamp);
}

static void on_ack(struct tsm *t, const struct message *m)
{
	struct coord *c = txn__coord_any(t, m->id);
	struct part_ref *p = part_of(c, m->from);

	if (!c && has_ended(t, m->id)) /* else an heir may still need the outcome */
		txn__send_end(t, m->from, m->id);
	if (!c || !p || (c->state != COORD_COMMITTED && c->role != ROLE_ANSWERED))
		return;
	p->acked = true;
	if (c->state == COORD_COMMITTED)
		txn__end_if_acked(t, c);
}

static void on_cancel_wish(struct tsm *t, const struct message *m)
{
	struct coord *c = txn__coord_find(t, m->id);
	const struct tx *tx = txn__tx_find(t, m->id);
	struct buf b = BUF_INIT;

	if (!txn__coord_any(t, m->id) && !tx && m->from != t->cfg.group)
		resolve_unknown(t, m->id, m->from); /* it waits there for nothing */
	if (c ? c->state == COORD_COMMITTED : !tx || tx->role != TX_SINGLE)
		return;
	t->stats.deadlocks += m->why == ERR_DEADLOCK;
	if (txn__is_staged(c)) {
		txn__coord_give_up(t, c, m->why);
		return;
	}
	txn__enc_cancel(&b, m->id, m->why, 0);
	txn__propose(t, &b);
}

void txn__coord_message(struct tsm *t, const struct message *m)
{
	switch (m->kind) {
	case MSG_VOTE:
	case MSG_RESOLVED:
		on_vote(t, m);
		break;
	case MSG_ASK:
		on_ask(t, m);
		break;
	case MSG_ACK:
		on_ack(t, m);
		break;
	case MSG_CANCEL:
		on_cancel_wish(t, m);
		break;
	default:
		break;
	}
}

/* ---- leadership ---- */

void txn__coord_proposed(struct tsm *t, struct slice bytes, const struct command *cmd)
{
	const struct client *cl = txn__client_find(t, cmd->id.client);
	struct coord *c;

	if ((cl && cmd->id.sequence <= cl->mark) || cmd->parts[0].group != t->cfg.group)
		return;
	if (cmd->part_count < 2 || cmd->id.client == 0 || txn__coord_any(t, cmd->id) ||
	    txn__tx_find(t, cmd->id) || txn__reply_kept(t, cmd->id) ||
	    txn__client_closed(t, cmd->id.client))
		return;
	c = txn__coord_keep(t, txn__coord_add(t, cmd->id, COORD_PROPOSED), bytes);
	txn__send_prepares(t, c);
	txn__arm(t, &c->due_ns, t->cfg.resend_ns);
}

static void take_over(struct tsm *t, struct coord *c)
{
	for (uint32_t i = 0; i < c->part_count; i++) {
		c->parts[i].voted = c->parts[i].acked = false;
		buf_reset(&c->parts[i].reply);
	}
	c->deciding = c->ending = false;
	c->role = ROLE_HEIR;
	c->given_up = 0;
	c->carried_out = 0;
	c->tries = 0;
	c->due_ns = c->state == COORD_LOCKED ? UINT64_MAX : t->now_ns;
	if (c->state == COORD_OPEN)
		c->due_ns += TSM_SILENCE_NS;
}

void txn__coord_lead(struct tsm *t, bool leading)
{
	struct coord *c, *next;

	t->ends.count = 0;
	HASH_ITER(hh, t->coords, c, next) {
		if (c->state == COORD_PROPOSED)
			txn__coord_free(t, c);
		else if (leading)
			take_over(t, c);
	}
}

/* Who may only read must not keep writers out: nobody votes on an id that two groups coordinate. */
static void end_slow_read(struct tsm *t, const struct coord *c)
{
	struct buf b = BUF_INIT;

	if (c->tries < TRIES_MAX || c->lock_only || c->lock)
		return;
	for (uint32_t i = 0; i < c->part_count; i++)
		if (c->parts[i].writes)
			return;
	txn__enc_cancel(&b, c->id, ERR_BUSY, 0);
	txn__propose(t, &b);
}

static void again(struct tsm *t, struct coord *c)
{
	switch (c->state) {
	case COORD_PROPOSED: /* not executed for so long: it was refused before it was shown to us */
		if (c->tries == TRIES_MAX)
			txn__coord_free(t, c); /* without ABORTs: it may come yet. Who asks is told */
		else
			txn__send_prepares(t, c);
		break;
	case COORD_PREPARING:
		c->deciding = false;
		txn__send_prepares(t, c);
		txn__coord_progress(t, c);
		end_slow_read(t, c);
		break;
	case COORD_COMMITTED:
		for (uint32_t i = 1; i < c->part_count; i++)
			if (c->parts[i].writes && !c->parts[i].acked)
				txn__decision_send(t, c->parts[i].group, c->id, true, c->stamp);
		c->ending = false;
		txn__end_if_acked(t, c);
		break;
	case COORD_OPEN:
		txn__large_silent(t, c);
		break;
	case COORD_LOCKED:
		break;
	}
}

void txn__coord_tick(struct tsm *t)
{
	struct coord *c, *next;

	HASH_ITER(hh, t->coords, c, next) {
		if (c->due_ns == 0)
			txn__arm(t, &c->due_ns, t->cfg.resend_ns);
		if (txn__due(t, c->due_ns)) {
			c->tries += c->tries < TRIES_MAX;
			txn__arm(t, &c->due_ns, t->cfg.resend_ns << (c->tries - 1));
			again(t, c);
		} else if (c->due_ns < t->deadline_ns) {
			t->deadline_ns = c->due_ns;
		}
	}
	if (t->ends.count && txn__due(t, t->ends.due_ns))
		txn__lazy_flush(t, &t->ends, CMD_END);
	else if (t->ends.count && t->ends.due_ns < t->deadline_ns)
		t->deadline_ns = t->ends.due_ns;
}
