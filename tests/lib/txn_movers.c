#include "tests/lib/txn_movers.h"

#include "base/bytes.h"

#define OTHER	9u /* coordinates what the groups prepare */
#define HOLD_MS 250u

struct txm txm;

/* ---- ownership ---- */

static bool *owned_by(const struct txn_store *s)
{
	for (unsigned i = 0;; i++) {
		struct txm_group *g = &txm.groups[i / 2];

		CHECK(i < 6);
		if (g->h.mem[i % 2] && txn_mem_store(g->h.mem[i % 2]) == s)
			return g->owned[i % 2];
	}
}

static bool owns(struct txn_store *s, struct slice key, struct slice to)
{
	uint32_t first = key.len >= 2 ? be16_get(key.p) : 0;
	uint32_t last = to.len >= 2 ? be16_get(to.p) - (to.len == 2 ? 1u : 0u) : first;

	for (uint32_t place = first; place <= last; place++)
		if (place >= TXM_PLACES || !owned_by(s)[place])
			return false;
	return true;
}

static void assign(struct txn_store *s, uint32_t from, uint32_t to, bool owned)
{
	for (uint32_t place = from; place < to && place < TXM_PLACES; place++)
		owned_by(s)[place] = owned;
}

static bool owns_any(struct txn_store *s)
{
	return memchr(owned_by(s), 1, TXM_PLACES) != NULL;
}

static void assign_both(struct txm_group *g, uint32_t from, uint32_t to, bool owned)
{
	for (unsigned i = 0; i < 2; i++) {
		struct txn_store *s = txn_mem_store(g->h.mem[i]);

		s->owns = owns;
		s->assign = assign;
		s->owns_any = owns_any;
		assign(s, from, to, owned);
	}
}

void txm_setup(void)
{
	txm = (struct txm){.meta = &txm.groups[0], .source = &txm.groups[1], .target = &txm.groups[2]};
	for (uint32_t i = 0; i < 3; i++) {
		txh_open(&txm.groups[i].h);
		txm.groups[i].h.cfg.group = i;
		txh_restart(&txm.groups[i].h);
	}
	assign_both(txm.source, 0, 4, true);
	assign_both(txm.target, 4, 8, true);
	txm.source->h.clock_ns += 5 * NS_PER_S; /* the target's clock lags */
	txn_mini_init(&txm.m);
	txn_result_init(&txm.r);
}

void txm_teardown(void)
{
	txn_result_release(&txm.r);
	txn_mini_release(&txm.m);
	buf_release(&txm.page_reply);
	for (uint32_t i = 0; i < 3; i++) {
		txh_close(&txm.groups[i].h);
		buf_release(&txm.groups[i].reply);
	}
}

void txm_vacate_target(void)
{
	assign_both(txm.target, 0, TXM_PLACES, false);
}

void txm_turn_round(void)
{
	struct txm_group *source = txm.source;

	txm.source = txm.target;
	txm.target = source;
}

/* ---- clients ---- */

struct slice txm_key(uint32_t place, char kind, const char *name)
{
	static struct txf_key keys[8];
	static unsigned next;
	struct txf_key *k = &keys[next++ % 8];

	*k = txf_key(0, (uint64_t)place << 48 | 1, kind, name);
	be16_put(k->bytes, (uint16_t)place);
	return txf_slice(k);
}

struct buf txm_request(struct txm_group *g, uint64_t lock, bool lock_only)
{
	struct txn_part part = {.group = g->h.cfg.group, .body = txh_part(&txm.m)};
	struct tsm_request q = {.client = TXM_CLIENT,
				.sequence = ++txm.sequence,
				.mark = txm.mark,
				.home = txm.m.mut_count ? txm.m.muts[0].key : txm.m.reads[0].key,
				.parts = &part,
				.part_count = 1,
				.lock_only = lock_only,
				.lock = lock};
	struct buf b = BUF_INIT;

	tsm_request_encode(&q, &b);
	buf_release(&part.body);
	txn_mini_reset(&txm.m);
	return b;
}

static int status_of(struct slice reply)
{
	uint32_t failed;
	int status = 1;

	CHECK_OK(tsm_reply_head(reply, &status, &txm.stamp, &failed));
	return status;
}

int txm_apply(struct txm_group *g, struct buf command)
{
	const struct txh_out *o;

	txh_forget_outs(&g->h);
	txh_apply(&g->h, &command);
	o = txh_last(&g->h, TSM_REPLY);
	return o ? status_of(o->out.bytes) : 1;
}

int txm_put(struct txm_group *g, struct slice key, const char *value)
{
	if (value)
		txn_put(&txm.m, key, slice_str(value));
	else
		txn_delete(&txm.m, key);
	return txm_apply(g, txm_request(g, 0, false));
}

int txm_prepare(struct txm_group *g, uint64_t sequence)
{
	struct message vote;

	(void)txm_apply(g, txh_prepare(txn_id_of(TXM_CLIENT + 1, sequence), OTHER, 0, false, &txm.m));
	txn_mini_reset(&txm.m);
	return txh_last_message(&g->h, MSG_VOTE, &vote) ? status_of(vote.body) : 1;
}

int txm_piece(uint64_t sequence)
{
	struct buf part, b = BUF_INIT;

	txn_put(&txm.m, txm_key(TXM_FROM, 'T', sequence % 2 ? "odd" : "even"), slice_str("large"));
	part = txh_part(&txm.m);
	tsm_command_piece(&b, &(struct tsm_large){.client = TXM_CLIENT + 2, .sequence = 100}, sequence,
			  buf_slice(&part));
	txn_mini_reset(&txm.m);
	buf_release(&part);
	return txm_apply(txm.source, b);
}

void txm_commit(struct txm_group *g, uint64_t sequence)
{
	struct txn_id id = txn_id_of(TXM_CLIENT + 1, sequence);
	struct buf forget = BUF_INIT;

	txn__enc_ids(&forget, CMD_FORGET, &(struct lazy){.ids = {id}, .count = 1});
	(void)txm_apply(g, txh_outcome(id, OTHER, true, txn__tx_find(g->h.tsm[0], id)->stamp));
	txh_apply(&g->h, &forget);
}

static struct slice ask(struct txm_group *g, struct buf *body)
{
	txh_forget_outs(&g->h);
	tsm_read(g->h.tsm[0], 1, buf_slice(body), g->h.now_ns);
	txh_tick(&g->h, 0);
	buf_release(body);
	return txh_last(&g->h, TSM_READ_DONE)->out.bytes;
}

int txm_read(struct txm_group *g, uint64_t pin)
{
	struct buf part = txh_part(&txm.m), body = BUF_INIT;

	if (pin)
		tsm_read_at(&body, pin, buf_slice(&part));
	txn_result_prepare(&txm.r, &txm.m);
	CHECK_OK(txn_result_merge(&txm.r, ask(g, pin ? &body : &part)));
	txn_mini_reset(&txm.m);
	buf_release(&part);
	return txm.r.status;
}

void txm_check_value(struct txm_group *g, uint64_t pin, struct slice key, const char *want)
{
	txn_get(&txm.m, key);
	CHECK_OK(txm_read(g, pin));
	CHECK_ERR(txm.r.reads[0].value.status, want ? 0 : ERR_NOT_FOUND);
	CHECK_SLICE_EQ(txm.r.reads[0].value.value, slice_str(want ? want : ""));
}

/* ---- pins, and the leaders' own commands ---- */

int txm_pin_command(struct txm_group *g, enum tsm_pin_op op, uint64_t id, uint64_t number)
{
	struct buf b = BUF_INIT;

	tsm_command_pin(&b, &(struct tsm_pin_command){op, ++txm.sequence, id,
						      op == TSM_PIN_HOLD ? HOLD_MS : number, false});
	return txm_apply(g, b);
}

void txm_pin(uint64_t id, bool with_target)
{
	uint64_t stamp;

	CHECK_OK(txm_pin_command(txm.source, TSM_PIN_HOLD, id, 0));
	stamp = txm.stamp;
	if (with_target) {
		CHECK_OK(txm_pin_command(txm.target, TSM_PIN_HOLD, id, 0));
		stamp = txm.stamp > stamp ? txm.stamp : stamp;
		CHECK_OK(txm_pin_command(txm.target, TSM_PIN_RELEASE, id, stamp));
	}
	CHECK_OK(txm_pin_command(txm.source, TSM_PIN_RELEASE, id, stamp));
}

bool txm_follow(struct txm_group *g, uint64_t ns)
{
	txh_forget_outs(&g->h);
	txh_tick(&g->h, ns);
	for (unsigned i = 0; i < g->h.out_count; i++)
		if (g->h.outs[i].out.kind == TSM_PROPOSE)
			txh_add(&g->h, &g->h.outs[i].bytes);
	if (g->h.command_count == 0)
		return false;
	txh_entry(&g->h);
	return true;
}

void txm_settle(struct txm_group *g)
{
	unsigned steps = 0;

	txh_tick(&g->h, 0);
	while (txm_follow(g, NS_PER_S))
		CHECK(steps++ < 1000);
}

/* ---- the mover ---- */

int txm_tell(enum tsm_move_op op)
{
	struct tsm_move_command c = {op, ++txm.sequence, txm.id, TXM_FREEZE_MS, TXM_FROM, TXM_TO, {0}};
	struct txm_group *g = op >= TSM_MOVE_EXPECT ? txm.target : txm.source;
	struct buf b = BUF_INIT;
	int status;

	if (op == TSM_MOVE_IMPORT)
		c.body = txm.page.bytes;
	else if (op == TSM_MOVE_GIVE)
		c.body = txm.target->is.position;
	else if (op == TSM_MOVE_EXPECT || op == TSM_MOVE_TAKE)
		c.body = txm.source->is.parcel;
	tsm_command_move(&b, &c);
	status = txm_apply(g, b);
	if (status)
		return status;
	CHECK_OK(buf_set(&g->reply, txh_last(&g->h, TSM_REPLY)->out.bytes));
	return tsm_move_reply_decode(buf_slice(&g->reply), &g->is);
}

void txm_begin(void)
{
	txm.id++;
	CHECK_OK(txm_tell(TSM_MOVE_START));
	CHECK_OK(txm_tell(TSM_MOVE_EXPECT));
}

int txm_read_page(void)
{
	struct slice position = txm.target->is.position;
	struct buf body = BUF_INIT;

	tsm_read_page(&body, txm.id, position);
	CHECK_OK(buf_set(&txm.page_reply,
			 ask(tsm_position_is_metas(position) ? txm.meta : txm.source, &body)));
	return tsm_page_decode(buf_slice(&txm.page_reply), &txm.page);
}

void txm_catch_up(void)
{
	do {
		CHECK_OK(txm_read_page());
		CHECK_OK(txm_tell(TSM_MOVE_IMPORT));
	} while (txm.page.backlog > 0);
}

void txm_give(void)
{
	CHECK_OK(txm_tell(TSM_MOVE_FREEZE));
	txm_catch_up();
	CHECK_OK(txm_tell(TSM_MOVE_GIVE));
	CHECK_INT_EQ(txm.source->is.move.state, TSM_MOVE_GIVEN);
}

void txm_finish(void)
{
	CHECK_OK(txm_tell(TSM_MOVE_TAKE));
	CHECK_INT_EQ(txm.target->is.move.state, TSM_MOVE_TAKEN);
	CHECK_OK(txm_tell(TSM_MOVE_LEAVE));
	txm_settle(txm.source);
}
