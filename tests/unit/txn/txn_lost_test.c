/* Lost blocks: no read returns their bytes, and no write that may be acknowledged fails. */
#include "tests/lib/txn_movers.h"
#include "txn/machine/tsm_query.h"

#define S txm.source
#define T txm.target

enum place_of_bytes { IN_CELL, IN_BLOB }; /* a blob takes its header along */

static struct slice block(const char *name)
{
	return txm_key(1, FS_KIND_BLOCK, name);
}

static void lose_at(enum txn_table table, struct slice key, enum place_of_bytes place,
		    uint64_t last_slot)
{
	const struct tsm_loss loss = {S->h.cfg.group, last_slot};
	struct buf value = BUF_INIT;

	for (unsigned i = 0; i < 2; i++) {
		struct txn_store *s = txn_mem_store(S->h.mem[i]);

		txn_mem_fail_nth(S->h.mem[i], place == IN_BLOB, ERR_CORRUPT);
		CHECK_OK(tsm_give_up(s, table, key, loss, &value));
		txn_mem_begin(S->h.mem[i]);
		s->put(s, table, key, buf_slice(&value));
		txn_mem_commit(S->h.mem[i]);
	}
	buf_release(&value);
}

static void lose(const char *name, enum place_of_bytes place)
{
	lose_at(TXN_TABLE_DATA, block(name), place, S->h.slot);
}

static void check_lost(struct txm_group *g, uint64_t pin, const char *name)
{
	txn_get(&txm.m, block(name));
	CHECK_ERR(txm_read(g, pin), ERR_CORRUPT);
	CHECK_OK(tsm_failed(g->h.tsm[0]));
}

static int apply(void)
{
	return txm_apply(S, txm_request(S, 0, false));
}

static int patch(const char *name, uint32_t at, const char *bytes)
{
	txn_patch(&txm.m, block(name), at, slice_str(bytes));
	return apply();
}

static void setup(void)
{
	txm_setup();
	S->h.marks = true;
	CHECK_OK(txm_put(S, block("a"), "first"));
	CHECK_OK(txm_put(S, block("b"), "second"));
}

/* ---- reads ---- */

static void only_reads_of_its_bytes_fail(void)
{
	lose("a", IN_CELL);
	check_lost(S, 0, "a");
	txm_check_value(S, 0, block("b"), "second");
	txn_scan(&txm.m, block("a"), block("c"), 10);
	CHECK_ERR(txm_read(S, 0), ERR_CORRUPT);
	txn_scan_keys(&txm.m, block("a"), block("c"), 10);
	CHECK_OK(txm_read(S, 0));
	CHECK_INT_EQ(txm.r.reads[0].item_count, 2);
}

static void a_failed_condition_shows_no_bytes(void)
{
	lose("a", IN_CELL);
	txn_if_absent(&txm.m, block("a"));
	CHECK_ERR(txm_put(S, block("c"), "third"), ERR_CORRUPT);
	txn_if_exists(&txm.m, block("a"));
	CHECK_OK(txm_put(S, block("c"), "third"));
}

static void it_moves_with_its_shard(void)
{
	lose_at(TXN_TABLE_DATA, block("a"), IN_BLOB, S->h.slot + 1000);
	txm_begin();
	txm_give();
	txm_finish();
	check_lost(T, 0, "a");
	txm_check_value(T, 0, block("b"), "second");
	txn_patch(&txm.m, block("a"), 1, slice_str("x"));
	CHECK_ERR(txm_apply(T, txm_request(T, 0, false)), ERR_CORRUPT);
}

/* ---- writes ---- */

static void only_a_write_of_all_its_bytes_revives_it(void)
{
	lose("a", IN_CELL);
	lose("b", IN_BLOB);
	CHECK_ERR(patch("a", 0, "four"), ERR_CORRUPT);
	CHECK_ERR(patch("a", 5, "appended"), ERR_CORRUPT);
	txn_cut(&txm.m, block("a"), 4);
	CHECK_OK(apply());
	check_lost(S, 0, "a");
	CHECK_OK(patch("a", 0, "four"));
	txm_check_value(S, 0, block("a"), "four");
	CHECK_OK(txm_put(S, block("b"), "new"));
	txm_check_value(S, 0, block("b"), "new");
}

static void the_replay_of_an_earlier_write_succeeds(void)
{
	lose_at(TXN_TABLE_DATA, block("a"), IN_CELL, S->h.slot + 1);
	txn_put(&txm.m, block("b"), slice_str("together"));
	CHECK_OK(patch("a", 1, "x"));
	check_lost(S, 0, "a");
	txm_check_value(S, 0, block("b"), "together");
	CHECK_ERR(patch("a", 1, "x"), ERR_CORRUPT);
}

static void a_prepared_write_commits(void)
{
	txn_patch(&txm.m, block("a"), 1, slice_str("x"));
	txn_put(&txm.m, block("b"), slice_str("together"));
	CHECK_OK(txm_prepare(S, 1));
	lose_at(TXN_TABLE_DATA, block("a"), IN_CELL, 0);
	txh_restart(&S->h);
	txm_commit(S, 1);
	check_lost(S, 0, "a");
	txm_check_value(S, 0, block("b"), "together");
}

/* ---- salvages ---- */

static uint8_t whole[BLOCK_SIZE];

static void put_whole(const char *name)
{
	memset(whole, 'w', sizeof(whole));
	txn_put(&txm.m, block(name), slice_of(whole, sizeof(whole)));
}

/* Gives up the first whole block, twice, as a start does. */
static struct buf salvaged(const struct txm_group *g, struct buf command, uint64_t last_slot)
{
	const uint8_t *at = memmem(command.data, command.len, whole, sizeof(whole));
	size_t offset = (size_t)(at - command.data);

	memset(command.data + offset, 0, BLOCK_SIZE);
	tsm_command_lose(command.data, command.len, offset, (struct tsm_loss){g->h.cfg.group, 0});
	tsm_command_lose(command.data, command.len, offset,
			 (struct tsm_loss){g->h.cfg.group, last_slot});
	return command;
}

static void a_salvage_loses_one_write_of_a_request(void)
{
	txm_pin(1, false);
	txn_put(&txm.m, block("b"), slice_str("together"));
	put_whole("a");
	put_whole("c");
	CHECK_OK(txm_apply(S, salvaged(S, txm_request(S, 0, false), S->h.slot + 2)));
	CHECK_OK(patch("a", 1, "acknowledged"));
	CHECK_ERR(patch("a", 1, "later"), ERR_CORRUPT);
	check_lost(S, 0, "a");
	txm_check_value(S, 1, block("a"), "first");
	txm_check_value(S, 0, block("b"), "together");
	txn_get(&txm.m, block("c"));
	CHECK_OK(txm_read(S, 0));
	CHECK_SLICE_EQ(txm.r.reads[0].value.value, slice_of(whole, sizeof(whole)));
}

static void a_salvaged_prepare_outlasts_a_restart(void)
{
	struct txn_id id = txn_id_of(TXM_CLIENT + 1, 1);

	put_whole("a");
	(void)txm_apply(S, salvaged(S, txh_prepare(id, 3, 0, false, &txm.m), 0));
	txn_mini_reset(&txm.m);
	txh_restart(&S->h);
	(void)txm_apply(S, txh_outcome(id, 3, true, txn__tx_find(S->h.tsm[0], id)->stamp));
	check_lost(S, 0, "a");
}

static void a_salvage_loses_one_block_of_a_page(void)
{
	struct tsm_move_command import = {.op = TSM_MOVE_IMPORT, .from = TXM_FROM, .to = TXM_TO};
	struct buf command = BUF_INIT;

	put_whole("a");
	CHECK_OK(apply());
	txm_begin();
	CHECK_OK(txm_read_page());
	import.sequence = ++txm.sequence;
	import.id = txm.id;
	import.body = txm.page.bytes;
	tsm_command_move(&command, &import);
	CHECK_OK(txm_apply(T, salvaged(T, command, 0)));
	CHECK_OK(txm_tell(TSM_MOVE_EXPECT)); /* to learn the new position */
	txm_give();
	txm_finish();
	check_lost(T, 0, "a");
	txm_check_value(T, 0, block("b"), "second");
}

/* ---- snapshots ---- */

static void it_hides_no_older_value_of_a_snapshot(void)
{
	txm_pin(1, false);
	CHECK_OK(txm_put(S, block("a"), "later"));
	txm_pin(2, false);
	lose("a", IN_BLOB);
	txm_check_value(S, 1, block("a"), "first");
	check_lost(S, 2, "a");
	CHECK_OK(txm_put(S, block("a"), "restored"));
	txm_check_value(S, 1, block("a"), "first");
	check_lost(S, 2, "a");
}

static void a_hidden_block_stays_hidden(void)
{
	txm_pin(1, false);
	CHECK_OK(txm_put(S, block("c"), "third"));
	txm_pin(2, false);
	CHECK_OK(txm_put(S, block("c"), NULL));
	lose("c", IN_BLOB);
	txm_check_value(S, 0, block("c"), NULL);
	txm_check_value(S, 1, block("c"), NULL);
	check_lost(S, 2, "c");
}

static bool take_key(void *ctx, struct slice key, struct slice value)
{
	(void)value;
	CHECK_OK(buf_set(ctx, key));
	return false;
}

static void a_copy_of_a_snapshot_can_be_lost(void)
{
	struct txn_store *s = txn_mem_store(S->h.mem[0]);
	struct buf key = BUF_INIT;

	txm_pin(1, false);
	CHECK_OK(txm_put(S, block("a"), "later"));
	CHECK_OK(s->scan(s, TXN_TABLE_COPIES, (struct slice){0}, (struct slice){0}, take_key, &key));
	lose_at(TXN_TABLE_COPIES, buf_slice(&key), IN_BLOB, S->h.slot);
	check_lost(S, 1, "a");
	txm_check_value(S, 0, block("a"), "later");
	buf_release(&key);
}

/* Returns how many there are. Each must have a size, but no bytes of a lost block. */
static uint32_t changes(uint64_t have, uint64_t want)
{
	const struct tsm_query q = {.have = have, .want = want, .effort = TSM_QUERY_EFFORT_MAX,
				    .from = block(""), .to = block("z")};
	struct buf body = BUF_INIT;
	struct tsm_query_page page;
	struct tsm_output o;

	tsm_read_query(&body, &q);
	tsm_read(S->h.tsm[0], 1, buf_slice(&body), S->h.now_ns);
	buf_release(&body);
	CHECK(tsm_output_next(S->h.tsm[0], &o));
	CHECK_OK(tsm_query_decode(o.bytes, &page));
	for (uint32_t i = 0; i < page.count; i++) {
		struct tsm_query_item item = tsm_query_item_decode(&page.items);

		CHECK_TRUE(item.exists && item.size > 0);
		CHECK_TRUE(item.value.len == 0 || item.value.p[0] != 0);
	}
	return page.count;
}

static void a_block_of_unknown_age_counts_as_new(void)
{
	txm_pin(1, false);
	CHECK_OK(txm_put(S, block("b"), NULL));
	txm_pin(2, false);
	CHECK_OK(txm_put(S, block("b"), "again"));
	CHECK_OK(txm_put(S, block("c"), "third"));
	txm_pin(3, false);
	lose("a", IN_CELL);
	lose("b", IN_BLOB);
	lose("c", IN_BLOB);
	CHECK_INT_EQ(changes(2, 3), 2);
	CHECK_INT_EQ(changes(3, 2), 0); /* an undo would make holes of them */
	CHECK_OK(txm_put(S, block("b"), "restored"));
	CHECK_OK(txm_put(S, block("c"), NULL));
	CHECK_INT_EQ(changes(2, 3), 2);
}

/* After a row of new blocks, the scan sees the header of the hidden one. */
static void a_deleted_block_is_not_new(void)
{
	txm_pin(1, false);
	lose("b", IN_BLOB);
	CHECK_OK(txm_put(S, block("b"), NULL));
	txm_pin(2, false);
	for (char name[] = "a0"; name[1] < '8'; name[1]++)
		CHECK_OK(txm_put(S, block(name), "new"));
	txm_pin(3, false);
	CHECK_INT_EQ(changes(2, 3), 8);
}

#define TEST(fn) CHECK_TEST_WITH(setup, txm_teardown, fn)
static const struct check_test tests[] = {
	TEST(only_reads_of_its_bytes_fail),
	TEST(a_failed_condition_shows_no_bytes),
	TEST(it_moves_with_its_shard),
	TEST(only_a_write_of_all_its_bytes_revives_it),
	TEST(the_replay_of_an_earlier_write_succeeds),
	TEST(a_prepared_write_commits),
	TEST(a_salvage_loses_one_write_of_a_request),
	TEST(a_salvaged_prepare_outlasts_a_restart),
	TEST(a_salvage_loses_one_block_of_a_page),
	TEST(it_hides_no_older_value_of_a_snapshot),
	TEST(a_hidden_block_stays_hidden),
	TEST(a_copy_of_a_snapshot_can_be_lost),
	TEST(a_block_of_unknown_age_counts_as_new),
	TEST(a_deleted_block_is_not_new),
};

CHECK_MAIN(tests)
