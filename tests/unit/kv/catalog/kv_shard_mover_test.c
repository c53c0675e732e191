/* The mover on virtual time, between state machines by hand: it must come to an end. */
#include "kv/shard_mover.h"
#include "tests/lib/kv_client_fixture.h"
#include "tests/lib/txn_movers.h"

#define CALL_NS (20 * NS_PER_MS)

static struct kcf k;
static struct kv_transport plain;
static struct kv_mover mover;
static struct world {
	void (*meanwhile)(enum tsm_move_op op); /* before each call; 0: it is a read */
	uint64_t ticked_ns, frozen_ns, limit_ns;
	unsigned freezes;
	bool meta_down, switched;
} w;

static enum tsm_move_state source_state(void)
{
	return txm.source->h.tsm[0]->moves.last.state;
}

static void tick(void)
{
	uint64_t ns = k.now_ns - w.ticked_ns;

	w.frozen_ns += source_state() == TSM_MOVE_FROZEN ? ns : 0;
	w.ticked_ns = k.now_ns;
	(void)txm_follow(txm.source, ns);
	(void)txm_follow(txm.target, ns);
}

static struct slice execute(struct txh *h, uint8_t type, struct slice body)
{
	struct buf command = BUF_INIT;

	txh_forget_outs(h);
	if (type == KV_READ) {
		tsm_read(h->tsm[0], 1, body, h->now_ns);
		txh_tick(h, 0);
		return txh_last(h, TSM_READ_DONE)->out.bytes;
	}
	CHECK_OK(buf_set(&command, body));
	txh_apply(h, &command);
	return txh_last(h, TSM_REPLY)->out.bytes;
}

static int call(struct kv_transport *t, const char *address, uint8_t type, const struct slice *parts,
		unsigned count, uint64_t deadline_ns, struct buf *reply)
{
	struct buf request = BUF_INIT;
	struct kv_group_request q;
	struct command c = {0};
	int err = 0;

	if (type != KV_EXEC && type != KV_READ)
		return plain.call(t, address, type, parts, count, deadline_ns, reply);
	for (unsigned i = 0; i < count; i++)
		buf_add_slice(&request, parts[i]);
	CHECK_OK(kv_group_request_decode(buf_slice(&request), &q));
	CHECK_OK(type == KV_EXEC ? txn__command_decode(q.body, &c) : 0);
	CHECK_OK(fiber_sleep(CALL_NS));
	CHECK(k.now_ns < w.limit_ns); /* aborts: a failed check would not end the fiber */
	tick();
	w.freezes += c.move.op == TSM_MOVE_FREEZE;
	if (w.meanwhile)
		w.meanwhile(c.move.op);
	buf_reset(reply);
	if (q.group == 0 && w.meta_down)
		err = ERR_REFUSED;
	else
		kv_envelope_encode(reply, 0, 0, 1, execute(&txm.groups[q.group].h, type, q.body));
	buf_release(&request);
	return err;
}

static enum kv_mover_wish wish(struct kv_mover *m)
{
	(void)m;
	return KV_MOVER_GO_ON;
}

static int switched(struct kv_mover *m)
{
	(void)m;
	w.switched = true;
	return 0;
}

static void story(struct kcf *f)
{
	int err;

	kcf_client(f, false);
	w.ticked_ns = f->now_ns;
	err = kv_shard_move(f->client, &mover);
	CHECK_ERR(err, w.switched ? 0 : ERR_ABORTED);
}

static void move_within(uint64_t seconds)
{
	w.limit_ns = k.now_ns + seconds * NS_PER_S;
	kcf_run(&k, story);
}

static void setup(void)
{
	txm_setup();
	txm.source->h.cfg.page_records = 4;
	txh_restart(&txm.source->h);
	kcf_open(&k);
	plain = k.transport;
	k.transport.call = call;
	w = (struct world){0};
	mover = (struct kv_mover){1, TXM_FROM, TXM_TO, 1, 2, .wish = wish, .switched = switched};
}

static void teardown(void)
{
	kcf_close(&k);
	txm_teardown();
}

static void write_keys(unsigned count)
{
	for (unsigned i = 0; i < count; i++)
		txn_put(&txm.m, txm_key(TXM_FROM, 'T', (char[]){(char)('A' + i), '\0'}), slice_str("v"));
	txm.mark = txm.sequence;
	(void)txm_apply(txm.source, txm_request(txm.source, 0, false));
}

/* ---- the tests ---- */

static void write_when_allowed(enum tsm_move_op op)
{
	if (w.freezes > 0 && !mover.slows)
		write_keys(op == TSM_MOVE_FREEZE && w.freezes == 1 ? 40 : 3);
}

static void a_writer_that_outlasts_a_freeze_is_slowed_again(void)
{
	w.meanwhile = write_when_allowed;
	move_within(20);
	CHECK_TRUE(w.switched && w.freezes > 1);
}

static void write_always(enum tsm_move_op op)
{
	(void)op;
	write_keys(3);
}

static void writers_that_cannot_be_slowed_end_the_move(void)
{
	w.meanwhile = write_always;
	move_within(60);
	CHECK_ERR(mover.why, ERR_TIMEOUT);
}

static void write_before_a_freeze(enum tsm_move_op op)
{
	if (op == TSM_MOVE_FREEZE)
		write_keys(1);
}

static void a_lock_in_doubt_ends_the_move(void)
{
	txn_put(&txm.m, txm_key(TXM_FROM, 'T', "doubt"), slice_str("v"));
	CHECK_OK(txm_prepare(txm.source, 1));
	w.meanwhile = write_before_a_freeze;
	move_within(30);
	CHECK_TRUE(!w.switched && w.frozen_ns < 15 * NS_PER_S);
}

static void a_large_commit_postpones_the_move_for_two_minutes(void)
{
	uint64_t began_ns = k.now_ns;

	CHECK_OK(txm_piece(102));
	w.meanwhile = write_before_a_freeze;
	move_within(150);
	CHECK_TRUE(!w.switched && w.frozen_ns == 0 && k.now_ns - began_ns > 120 * NS_PER_S);
}

static void no_range_freezes_while_meta_cannot_publish_the_map(void)
{
	w.meta_down = true;
	move_within(30);
	CHECK_INT_EQ(w.freezes, 0);
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)
static const struct check_test tests[] = {
	T(a_writer_that_outlasts_a_freeze_is_slowed_again),
	T(writers_that_cannot_be_slowed_end_the_move),
	T(a_lock_in_doubt_ends_the_move),
	T(a_large_commit_postpones_the_move_for_two_minutes),
	T(no_range_freezes_while_meta_cannot_publish_the_map),
};

CHECK_MAIN(tests)
