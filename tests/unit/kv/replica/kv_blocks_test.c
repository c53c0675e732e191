/* Two state machines execute the same commands. One has its blocks in cells and blobs, and fetches
 * only what it needs; the other always gets whole values. Replies and states must be equal. */
#include "base/bytes.h"
#include "kv/replica/apply_gaps.h"
#include "kv/replica/store_engine.h"
#include "tests/lib/kv_engine_cells.h"
#include "tests/lib/txn_hand.h"

#define KEYS 8u

static struct side {
	struct store_engine store;
	struct tsm *tsm;
	struct buf reply;
} sides[2];

static struct engine_cells_fixture f;
static struct engine_fixture model;
static struct txn_mini m;
static uint8_t block[BLOCK_SIZE];
static uint64_t slot, dice, gaps;

static int get_whole(struct txn_store *s, enum txn_table t, struct slice key, struct buf *out)
{
	s->need = TXN_NEED_ALL;
	return sides[0].store.base.get(s, t, key, out);
}

static int scan_whole(struct txn_store *s, enum txn_table t, struct slice from, struct slice to,
		      txn_data_fn *fn, void *ctx)
{
	s->need = TXN_NEED_ALL;
	return sides[0].store.base.scan(s, t, from, to, fn, ctx);
}

static void open_machine(struct side *s)
{
	struct tsm_config cfg;

	tsm_config_default(&cfg);
	cfg.group = 1;
	cfg.store = &s->store.base;
	tsm_close(s->tsm);
	CHECK_OK(tsm_open(&cfg, &s->tsm));
	tsm_set_leading(s->tsm, true, NS_PER_S);
}

static void setup(void)
{
	ecf_open(&f);
	ef_open_mem(&model);
	store_engine_init(&sides[0].store, f.g);
	store_engine_init(&sides[1].store, engine_group_open(model.engine, 1));
	sides[0].store.base.takes_gaps = true;
	sides[1].store.base.get = get_whole;
	sides[1].store.base.scan = scan_whole;
	for (struct side *s = sides; s < sides + 2; s++) {
		engine_begin(s->store.group);
		s->store.base.assign(&s->store.base, 0, TXN_PLACES, true);
		engine_commit(s->store.group, 0);
		open_machine(s);
	}
	slot = gaps = 0;
	dice = 1;
}

static void teardown(void)
{
	CHECK_INT_EQ(ef_checksum(f.g), ef_checksum(sides[1].store.group));
	for (struct side *s = sides; s < sides + 2; s++) {
		tsm_close(s->tsm);
		s->tsm = NULL;
		store_engine_release(&s->store);
		buf_release(&s->reply);
	}
	txn_mini_release(&m);
	ef_close(&model);
	ecf_close(&f);
}

static struct slice key(unsigned i)
{
	static struct txf_key keys[256];

	keys[i] = txf_key(0, 1, 'B', (char[]){(char)(1 + i), 0});
	return txf_slice(&keys[i]);
}

static void take_reply(struct side *s)
{
	struct tsm_output o;

	buf_reset(&s->reply);
	while (tsm_output_next(s->tsm, &o)) {
		struct kv_gaps *x = o.gaps.len ? kv_gaps_new(s->store.group, &o) : NULL;

		if (x) {
			kv_gaps_fill(x);
			CHECK_OK(x->err);
			buf_move(&s->reply, &x->reply);
			kv_gaps_free(x);
			gaps++;
		} else if (o.kind == TSM_REPLY || o.kind == TSM_READ_DONE) {
			CHECK_OK(buf_set(&s->reply, o.bytes));
		}
	}
}

/* Returns the status of both replies. */
static int finish(struct buf *request)
{
	uint64_t stamp;
	uint32_t failed;
	int status = 1;

	take_reply(&sides[0]);
	take_reply(&sides[1]);
	CHECK_TRUE(slice_eq(buf_slice(&sides[0].reply), buf_slice(&sides[1].reply)));
	(void)tsm_reply_head(buf_slice(&sides[0].reply), &status, &stamp, &failed);
	buf_release(request);
	txn_mini_reset(&m);
	return status;
}

static int run_entry(struct buf command, int (*run)(struct tsm *t, struct slice command))
{
	slot++;
	for (struct side *s = sides; s < sides + 2; s++) {
		engine_begin(s->store.group);
		tsm_begin_entry(s->tsm, slot, slot * 1000);
		CHECK_OK(run(s->tsm, buf_slice(&command)));
		CHECK_OK(tsm_end_entry(s->tsm));
		engine_commit(s->store.group, slot);
	}
	return finish(&command);
}

static struct buf request_new(void)
{
	struct txn_part part = {.group = 1, .body = txh_part(&m), .writes = true};
	struct tsm_request q = {
		.client = 1, .sequence = slot + 1, .home = key(0), .parts = &part, .part_count = 1};
	struct buf b = BUF_INIT;

	tsm_request_encode(&q, &b);
	buf_release(&part.body);
	return b;
}

static int execute(bool with_cell)
{
	struct buf b = request_new();
	const uint8_t *at = with_cell ? memmem(b.data, b.len, block, sizeof(block)) : NULL;
	struct cell_offer *o = at ? ecf_offer(&f, at, true) : NULL;
	int status = run_entry(b, tsm_apply);

	if (o)
		cell_offer_free(o);
	return status;
}

static int read_at(uint64_t pin)
{
	struct buf part = txh_part(&m), body = BUF_INIT;

	tsm_read_at(&body, pin, buf_slice(&part));
	for (struct side *s = sides; s < sides + 2; s++)
		tsm_read(s->tsm, 1, buf_slice(pin ? &body : &part), NS_PER_S);
	buf_release(&part);
	return finish(&body);
}

static void pin(uint64_t id)
{
	struct buf hold = BUF_INIT, release = BUF_INIT;

	tsm_command_pin(&hold, &(struct tsm_pin_command){TSM_PIN_HOLD, slot + 1, id, 250, false});
	CHECK_OK(run_entry(hold, tsm_apply));
	tsm_command_pin(&release, &(struct tsm_pin_command){TSM_PIN_RELEASE, slot + 1, id,
							    tsm_clock(sides[0].tsm), false});
	CHECK_OK(run_entry(release, tsm_apply));
}

static void put(unsigned i)
{
	le64_put(block, ef_random(&dice));
	txn_put(&m, key(i), slice_of(block, sizeof(block)));
}

static void random_mutation(void)
{
	unsigned i = ef_random(&dice) % KEYS, what = ef_random(&dice) % 10;

	if (what == 0)
		txn_delete(&m, key(i));
	else if (what == 1)
		txn_delete_range(&m, key(i), key(i + 3));
	else if (what == 2)
		txn_patch(&m, key(i), 5000, slice_str("patch"));
	else if (what == 3)
		txn_cut(&m, key(i), i * 1000);
	else
		put(i);
}

static void random_read(void)
{
	unsigned i = ef_random(&dice) % KEYS, what = ef_random(&dice) % 8;

	if (what == 0)
		txn_if_range_empty(&m, key(i), key(i + 1));
	else if (what == 1)
		txn_scan_keys(&m, key(i), key(KEYS), 0);
	else if (what < 4)
		txn_scan(&m, key(i), key(KEYS), what == 2 ? 1 : TXN_SCAN_OUTLINES);
	else
		txn_get(&m, key(i));
}

static void random_work_gives_the_same(void)
{
	for (unsigned round = 0, pins = 0; round < 400; round++) {
		random_mutation();
		random_mutation();
		if (round % 8 == 0)
			random_read();
		(void)execute(round % 4 > 0);
		for (unsigned i = 0; i < 3; i++)
			random_read();
		(void)read_at(ef_random(&dice) % (pins + 1));
		if (round % 40 > 0)
			continue;
		CHECK_OK(engine_flush(f.fx.engine));
		ecf_reuse(&f);
		if (round >= 200)
			pin(++pins);
	}
	CHECK_TRUE(gaps > 50);
}

static void overwrites_and_deletes_read_no_cell_even_under_a_snapshot(void)
{
	for (unsigned round = 0; round < 4; round++) {
		put(0);
		CHECK_OK(execute(true));
		if (round > 0)
			pin(round);
		txn_delete_range(&m, key(round % 2), key(KEYS));
		CHECK_OK(execute(false));
	}
	txn_scan(&m, key(0), key(KEYS), TXN_SCAN_OUTLINES);
	CHECK_OK(read_at(0));
	CHECK_TRUE(sides[0].reply.len < 100);
	CHECK_U64_EQ(ecf_stats(&f).read, 0);
	CHECK_U64_EQ(ecf_stats(&f).owned, 3);
}

/* Older replicas store the reply of such a command, too. */
static void a_command_gets_no_outlines(void)
{
	put(0);
	CHECK_OK(execute(true));
	txn_scan(&m, key(0), key(KEYS), TXN_SCAN_OUTLINES);
	txn_delete(&m, key(0));
	CHECK_OK(execute(false));
	CHECK_TRUE(sides[0].reply.len > BLOCK_SIZE);
}

static void only_a_local_read_gets_a_tally(void)
{
	for (unsigned i = 0; i < 50; i++) {
		put(i);
		CHECK_OK(execute(true));
	}
	txn_scan_keys(&m, key(0), key(50), TXN_SCAN_TALLY);
	CHECK_OK(read_at(0));
	CHECK_TRUE(sides[0].reply.len < 100);
	CHECK_TRUE(memmem(sides[0].reply.data, sides[0].reply.len, (uint8_t[4]){50}, 4) != NULL);
	CHECK_U64_EQ(ecf_stats(&f).read, 0);
	txn_scan_keys(&m, key(0), key(50), TXN_SCAN_TALLY);
	txn_delete(&m, key(0));
	CHECK_OK(execute(false));
	CHECK_TRUE(sides[0].reply.len > 500);
}

static void gaps_and_passed_blocks_count_towards_limits(void)
{
	const unsigned count = REPLY_SIZE_MAX / BLOCK_SIZE + 2;

	for (unsigned i = 0; i < count; i++) {
		put(i);
		CHECK_OK(execute(true));
	}
	for (unsigned i = 0; i < count; i++)
		txn_get(&m, key(i));
	CHECK_ERR(read_at(0), ERR_TOO_BIG);
	txn_scan_keys(&m, key(0), key(count), 0);
	CHECK_OK(read_at(0));
}

/* As the pieces of one large commit do. */
static int write_at_one_stamp(struct tsm *t, struct slice part)
{
	CHECK_TRUE(txn__decode_part(t, part));
	txn__carry_out(t, NS_PER_S);
	return 0;
}

static void versions_rise_under_one_stamp(void)
{
	for (unsigned i = 0; i < 3; i++) {
		put(0);
		(void)run_entry(txh_part(&m), write_at_one_stamp);
		if (i == 1)
			open_machine(&sides[0]);
	}
}

#define TEST(fn) CHECK_TEST_WITH(setup, teardown, fn)
static const struct check_test tests[] = {
	TEST(random_work_gives_the_same),
	TEST(overwrites_and_deletes_read_no_cell_even_under_a_snapshot),
	TEST(a_command_gets_no_outlines),
	TEST(only_a_local_read_gets_a_tally),
	TEST(gaps_and_passed_blocks_count_towards_limits),
	TEST(versions_rise_under_one_stamp),
};
CHECK_MAIN(tests)
