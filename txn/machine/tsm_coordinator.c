/* Two-phase commit, the coordinator's side: a group, so its state is replicated. Votes are the leader's
 * memory and are collected again by the next one; the first DECIDE in the log is the decision. */
#include "base/codec_head.h"
#include "txn/machine/tsm_coordinator_internal.h"

/* ---- the record: C | id -> state, stamp, then the request or (committed) the writers ---- */

static void record_put(struct tsm *t, const struct coord *c)
{
	struct slice request = {0};
	uint64_t writers = 0;

	CHECK(c->state != COORD_PROPOSED);
	buf_reset(&t->enc);
	enc_u64(&t->enc, c->state);
	enc_bool(&t->enc, c->own && !c->own->waiting);
	enc_u64(&t->enc, c->own ? c->own->stamp : c->stamp);
	if (c->state != COORD_COMMITTED) {
		request = c->command.bytes;
		enc_bytes_head(&t->enc, request.len);
	} else {
		for (uint32_t i = 1; i < c->part_count; i++)
			writers += c->parts[i].writes;
		enc_u64(&t->enc, writers);
		for (uint32_t i = 1; i < c->part_count; i++)
			if (c->parts[i].writes)
				enc_u64(&t->enc, c->parts[i].group);
	}
	txn__store_put_tail(t, TXN_TABLE_TXN, txn__key_id(t, 'C', c->id), request);
}

static void record_del(struct tsm *t, struct txn_id id)
{
	txn__store_del(t, TXN_TABLE_TXN, txn__key_id(t, 'C', id));
}

/* ---- life ---- */

struct coord *txn__coord_any(struct tsm *t, struct txn_id id)
{
	struct coord *c = NULL;

	HASH_FIND(hh, t->coords, &id, sizeof(id), c);
	return c;
}

struct coord *txn__coord_find(struct tsm *t, struct txn_id id)
{
	struct coord *c = txn__coord_any(t, id);

	return c && c->state != COORD_PROPOSED ? c : NULL;
}

static void parts_release(struct coord *c)
{
	for (uint32_t i = 0; i < c->part_count; i++)
		buf_release(&c->parts[i].reply);
	mem_free(c->parts);
	c->parts = NULL;
	c->part_count = 0;
}

void txn__coord_free(struct tsm *t, struct coord *c)
{
	CHECK(!c->own);
	HASH_DELETE(hh, t->coords, c);
	parts_release(c);
	txn__command_drop(t, &c->command);
	mem_free(c);
}

struct coord *txn__coord_add(struct tsm *t, struct txn_id id, enum coord_state state)
{
	struct coord *c = mem_must_alloc(sizeof(*c));

	CHECK(!txn__coord_any(t, id));
	c->id = id;
	c->state = state;
	HASH_ADD(hh, t->coords, id, sizeof(c->id), c);
	return c;
}

/* If it has a request already, @bytes are equal to it, and its votes stay. */
struct coord *txn__coord_keep(struct tsm *t, struct coord *c, struct slice bytes)
{
	struct command cmd;
	int err;

	txn__command_drop(t, &c->command);
	if (txn__command_keep(t, &c->command, bytes) != 0) {
		txn__fail(t, ERR_NOMEM);
		return c;
	}
	err = txn__command_decode(c->command.bytes, &cmd);
	CHECK(err == 0 && cmd.kind == CMD_REQUEST);
	c->age = cmd.age;
	c->lock = cmd.lock;
	c->lock_only = cmd.lock_only;
	c->stages = cmd.staged;
	c->home = cmd.home;
	c->part_count = cmd.part_count;
	if (!c->parts)
		c->parts = mem_must_alloc(cmd.part_count * sizeof(*c->parts));
	for (uint32_t i = 0; i < cmd.part_count; i++) {
		c->parts[i].group = cmd.parts[i].group;
		c->parts[i].writes = cmd.parts[i].writes;
		c->parts[i].body = cmd.parts[i].body;
	}
	return c;
}

/* ---- ends ---- */

static void send_aborts(struct tsm *t, const struct coord *c)
{
	for (uint32_t i = 1; i < c->part_count; i++)
		txn__decision_send(t, c->parts[i].group, c->id, false, 0);
}

/* A staged record may outlast its client's mark or CLOSE, and nothing would drop that reply. */
static void finish(struct tsm *t, const struct coord *c, struct slice reply)
{
	const struct client *cl = txn__client_find(t, c->id.client);

	if (c->stages && (txn__client_closed(t, c->id.client) || (cl && c->id.sequence <= cl->mark)))
		txn__reply(t, c->id, reply);
	else
		txn__finish(t, c->id, c->home, reply);
}

static void own_end(struct tsm *t, struct coord *c)
{
	struct tx *own = c->own;

	c->own = NULL;
	if (!own)
		return;
	if (own->waiting)
		txn__dequeue(t, own);
	txn__tx_free(t, own);
}

void txn__coord_unlock(struct tsm *t, struct txn_id lock)
{
	struct coord *c = txn__coord_find(t, lock);

	if (!c || c->state != COORD_LOCKED)
		return;
	send_aborts(t, c);
	own_end(t, c);
	record_del(t, c->id);
	txn__coord_free(t, c);
}

void txn__coord_abort(struct tsm *t, struct coord *c, struct slice reply)
{
	struct txn_id lock = txn_id_of(c->id.client, c->lock);

	CHECK(c->state == COORD_PREPARING || c->state == COORD_OPEN);
	finish(t, c, reply);
	send_aborts(t, c);
	own_end(t, c);
	record_del(t, c->id);
	txn__coord_free(t, c);
	if (lock.sequence)
		txn__coord_unlock(t, lock);
	t->stats.aborts++;
}

void txn__coord_abort_status(struct tsm *t, struct coord *c, int status)
{
	struct buf reply = BUF_INIT;

	txn__status_reply(&reply, status);
	txn__coord_abort(t, c, buf_slice(&reply));
	buf_release(&reply);
}

/* The request did not become a transaction, though others may have been asked to prepare. */
void txn__coord_refused(struct tsm *t, struct txn_id id)
{
	struct coord *c = txn__coord_any(t, id);

	if (!c || c->state != COORD_PROPOSED)
		return;
	send_aborts(t, c);
	txn__coord_free(t, c);
}

/* ---- decisions ---- */

static void granted(struct tsm *t, struct coord *c, struct slice reply)
{
	CHECK(c->lock_only && c->own && !c->own->waiting);
	c->state = COORD_LOCKED;
	c->deciding = false;
	c->due_ns = UINT64_MAX;
	record_put(t, c);
	txn__finish(t, c->id, c->home, reply);
}

static bool others_write(const struct coord *c)
{
	for (uint32_t i = 1; i < c->part_count; i++)
		if (c->parts[i].writes)
			return true;
	return false;
}

static void commit(struct tsm *t, struct coord *c, uint64_t stamp, struct slice reply)
{
	struct txn_id lock = txn_id_of(c->id.client, c->lock);
	bool decoded = txn__decode_part(t, c->own->body);

	CHECK(decoded);
	c->stamp = stamp > c->own->stamp ? stamp : c->own->stamp;
	txn__carry_out(t, c->stamp);
	finish(t, c, reply);
	own_end(t, c);
	for (uint32_t i = 1; i < c->part_count; i++)
		if (c->role != ROLE_ANSWERED || !c->parts[i].writes)
			txn__decision_send(t, c->parts[i].group, c->id, true, c->stamp);
	if (others_write(c)) {
		txn__command_drop(t, &c->command); /* as after a restart */
		c->state = COORD_COMMITTED;
		c->deciding = c->ending = false;
		c->due_ns = 0;
		c->tries = 0;
		txn__look_soon(t);
		record_put(t, c);
		if (t->leading)
			txn__end_if_acked(t, c);
	} else {
		record_del(t, c->id);
		txn__coord_free(t, c);
	}
	if (lock.sequence)
		txn__coord_unlock(t, lock);
	t->stats.commits++;
}

void txn__on_decide(struct tsm *t, const struct command *cmd)
{
	struct coord *c = txn__coord_find(t, cmd->id);

	if (!c || c->state != COORD_PREPARING)
		return; /* decided before: the first decision counts */
	if (!cmd->commit && txn__is_staged(c) && cmd->stamp != c->own->stamp)
		return; /* from before the staging: the origin may have answered since */
	if (!cmd->commit)
		txn__coord_abort(t, c, txn__park_by_vote(t, c->id, cmd->body));
	else if (!c->own || c->own->waiting)
		return; /* no leader proposes this */
	else if (c->lock_only)
		granted(t, c, cmd->body);
	else
		commit(t, c, cmd->stamp, cmd->body);
}

/* ---- the own part ---- */

/* Its locks are free, t->part and t->wants are its own. */
void txn__coord_own_run(struct tsm *t, struct tx *tx)
{
	struct coord *c = txn__coord_find(t, tx->id);
	uint64_t stamp = txn__stamp_next(t);
	struct slice reply;
	int status;

	CHECK(c && c->own == tx && c->state == COORD_PREPARING);
	status = c->lock_only ? txn__evaluate_nothing(t, stamp) : txn__evaluate_vote(t, stamp);
	txn__changes_drop(t);
	if (t->err)
		return;
	if (status) {
		struct buf copy = BUF_INIT;

		buf_move(&copy, &t->reply);
		t->stats.conflicts += status == ERR_CONDITION;
		txn__coord_abort(t, c, buf_slice(&copy));
		buf_release(&copy);
		return;
	}
	txn__prepared(t, tx, stamp);
	reply = buf_slice(&tx->vote);
	if (c->part_count == 1) {
		granted(t, c, reply);
		return;
	}
	record_put(t, c);
	if (c->stages && t->leading) {
		c->role = ROLE_ORIGIN;
		c->deciding = false; /* an earlier abort no longer counts */
	}
	txn__coord_progress(t, c);
}

static void own_begin(struct tsm *t, struct coord *c)
{
	struct tx *tx = txn__tx_new(t, c->id, TX_COORDINATOR);

	c->own = tx;
	tx->coordinator = t->cfg.group;
	tx->age = c->age;
	tx->lock = c->lock;
	tx->lock_only = c->lock_only;
	tx->writes = c->parts[0].writes;
	tx->body = c->parts[0].body;
	txn__wants(t, c->lock_only);
	txn__barred(t, tx, txn__blocker(t, NULL, c->id, c->lock, false));
	if (!tx->blocker) {
		txn__coord_own_run(t, tx);
	} else if (txn__line_full(t, tx->body.len)) {
		txn__unnote(t, tx);
		txn__coord_abort_status(t, c, ERR_BUSY);
	} else {
		txn__enqueue(t, tx);
		record_put(t, c);
		txn__coord_progress(t, c); /* another may have refused already */
	}
}

/* t->part is the own part, checked. */
void txn__coord_begin(struct tsm *t, struct slice bytes, const struct command *cmd)
{
	struct coord *c = txn__coord_any(t, cmd->id);

	CHECK(!c || c->state == COORD_PROPOSED);
	if (c && c->command.bytes.p != bytes.p && !slice_eq(c->command.bytes, bytes)) {
		txn__coord_free(t, c); /* votes for other parts do not count */
		c = NULL;
	}
	if (!c) {
		c = txn__coord_keep(t, txn__coord_add(t, cmd->id, COORD_PREPARING), bytes);
		txn__send_prepares(t, c);
	} else if (bytes.len >= COUNTED_SHARE_MIN) {
		(void)txn__coord_keep(t, c, bytes); /* where it lies in the entry */
	}
	if (t->err)
		return;
	c->state = COORD_PREPARING;
	c->due_ns = 0;
	txn__look_soon(t);
	own_begin(t, c);
}

/* ---- END ---- */

void txn__on_end(struct tsm *t, const struct command *cmd)
{
	for (uint32_t k = 0; k < cmd->id_count; k++) {
		struct coord *c = txn__coord_find(t, cmd->ids[k]);

		if (!c || c->state != COORD_COMMITTED)
			continue;
		for (uint32_t i = 1; i < c->part_count; i++)
			if (c->parts[i].writes)
				txn__send_end(t, c->parts[i].group, c->id);
		record_del(t, c->id);
		txn__coord_free(t, c);
	}
}

/* ---- loading ---- */

static void load_committed(struct tsm *t, struct dec *d, struct txn_id id, uint64_t stamp)
{
	struct coord *c = txn__coord_add(t, id, COORD_COMMITTED);
	uint32_t n = dec_count(d, TXN_GROUPS_MAX);

	c->stamp = stamp;
	c->part_count = n + 1;
	c->parts = mem_must_alloc((n + 1) * sizeof(*c->parts));
	c->parts[0].group = t->cfg.group;
	for (uint32_t i = 1; i <= n; i++) {
		c->parts[i].group = (uint32_t)dec_u64_max(d, GROUPS_MAX - 1);
		c->parts[i].writes = true;
	}
}

static void load_undecided(struct tsm *t, struct txn_id id, struct slice request,
			   enum coord_state state, bool own_prepared, uint64_t stamp)
{
	struct command cmd;
	struct coord *c;
	struct tx *tx;

	if (txn__command_decode(request, &cmd) != 0 || cmd.kind != CMD_REQUEST ||
	    !txn_id_eq(cmd.id, id) || txn__tx_find(t, id) ||
	    (state == COORD_LOCKED && !cmd.lock_only)) {
		txn__fail(t, ERR_CORRUPT);
		return;
	}
	c = txn__coord_keep(t, txn__coord_add(t, id, state), request);
	if (t->err)
		return;
	tx = c->own = txn__tx_new(t, c->id, TX_COORDINATOR);
	tx->coordinator = t->cfg.group;
	tx->age = c->age;
	tx->lock = c->lock;
	tx->lock_only = c->lock_only;
	tx->writes = c->parts[0].writes;
	tx->body = c->parts[0].body;
	if (own_prepared)
		txn__prepared_again(t, tx, stamp);
	else if (state != COORD_PREPARING)
		txn__fail(t, ERR_CORRUPT);
}

void txn__coord_load(struct tsm *t, struct slice record, struct txn_id id)
{
	enum coord_state state;
	struct slice request;
	bool own_prepared;
	uint64_t stamp;
	struct dec d;

	dec_init(&d, record);
	state = (enum coord_state)dec_u64_max(&d, COORD_OPEN);
	own_prepared = dec_bool(&d);
	stamp = dec_u64(&d);
	if (d.err || state == COORD_PROPOSED) {
		txn__fail(t, ERR_CORRUPT);
	} else if (state == COORD_COMMITTED) {
		load_committed(t, &d, id, stamp);
	} else if (state == COORD_OPEN) {
		txn__large_load(t, dec_bytes(&d, COMMAND_SIZE_MAX), id, stamp);
	} else {
		request = dec_bytes(&d, COMMAND_SIZE_MAX);
		load_undecided(t, id, request, state, own_prepared, stamp);
	}
	if (dec_end(&d) != 0)
		txn__fail(t, ERR_CORRUPT);
}
