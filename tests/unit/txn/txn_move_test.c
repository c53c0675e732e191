/* The move of a range between two groups, command by command. Each group also restarts at every step. */
#include "base/bytes.h"
#include "tests/lib/txn_movers.h"

#define S txm.source
#define T txm.target

static struct slice key(const char *name)
{
	return txm_key(TXM_FROM, 'T', name);
}

static size_t records(const struct txm_group *g, enum txn_table table)
{
	return txn_mem_count(g->h.mem[0], table);
}

static void move(void)
{
	txm_begin();
	txm_give();
	txm_finish();
}

static struct buf copy_of(const struct buf *b)
{
	struct buf copy = BUF_INIT;

	CHECK_OK(buf_set(&copy, buf_slice(b)));
	return copy;
}

static void check_give(enum tsm_move_state want)
{
	CHECK_OK(txm_tell(TSM_MOVE_GIVE));
	CHECK_INT_EQ(S->is.move.state, want);
}

/* ---- the data ---- */

static void a_range_moves_with_its_versions_and_leaves_nothing(void)
{
	uint64_t version;

	for (uint32_t place = 0; place < 4; place++)
		CHECK_OK(txm_put(S, txm_key(place, 'T', "a"), "old"));
	CHECK_OK(txm_put(S, key("b"), "old"));
	version = txm.stamp;
	move();
	txm_check_value(T, 0, key("b"), "old");
	CHECK_U64_EQ(txm.r.reads[0].value.version, version);
	CHECK_INT_EQ(records(S, TXN_TABLE_DATA), 2);
	CHECK_INT_EQ(records(T, TXN_TABLE_DATA), 3);
	CHECK_ERR(txm_put(S, key("b"), "new"), ERR_WRONG_SHARD);
	CHECK_OK(txm_put(T, key("c"), "new"));
	CHECK_TRUE(txm.stamp > version);
}

static void writes_and_deletions_behind_the_copy_follow(void)
{
	CHECK_OK(txm_put(S, key("a"), "old"));
	CHECK_OK(txm_put(S, key("b"), "old"));
	txm_begin();
	txm_catch_up();
	CHECK_OK(txm_put(S, key("a"), "between"));
	CHECK_OK(txm_put(S, key("a"), "new"));
	CHECK_OK(txm_put(S, key("b"), NULL));
	CHECK_OK(txm_put(S, txm_key(TXM_TO, 'T', "stays"), "new"));
	CHECK_INT_EQ(records(S, TXN_TABLE_TXN), 3);
	txm_give();
	txm_finish();
	txm_check_value(T, 0, key("a"), "new");
	txm_check_value(T, 0, key("b"), NULL);
	CHECK_INT_EQ(records(S, TXN_TABLE_TXN), 0);
}

static void a_page_counts_only_at_its_position(void)
{
	struct buf first = BUF_INIT;

	CHECK_OK(txm_put(S, key("a"), "old"));
	txm_begin();
	CHECK_OK(txm_read_page());
	CHECK_OK(buf_set(&first, txm.page.bytes));
	CHECK_OK(txm_put(S, key("a"), "new"));
	txm_give();
	txm.page.bytes = buf_slice(&first);
	CHECK_OK(txm_tell(TSM_MOVE_IMPORT));
	txm_finish();
	CHECK_OK(txm_tell(TSM_MOVE_IMPORT));
	txm_check_value(T, 0, key("a"), "new");
	buf_release(&first);
}

static void many_keys_move_and_are_deleted_in_steps(void)
{
	char name[16];
	unsigned pages = 0;

	for (unsigned i = 0; i < 1500; i++) {
		snprintf(name, sizeof(name), "%u", i);
		txn_put(&txm.m, key(name), slice_str(name));
		if (i % 500 == 499)
			CHECK_OK(txm_apply(S, txm_request(S, 0, false)));
	}
	txm_begin();
	for (; records(T, TXN_TABLE_DATA) < 1500; pages++) {
		CHECK_OK(txm_read_page());
		CHECK_OK(txm_tell(TSM_MOVE_IMPORT));
	}
	CHECK_INT_EQ(pages, 3);
	txm_give();
	txm_finish();
	CHECK_INT_EQ(records(S, TXN_TABLE_DATA), 0);
}

/* ---- the freeze ---- */

static void only_a_frozen_and_drained_source_gives_to_a_target_that_has_all(void)
{
	txm_begin();
	txm_catch_up();
	check_give(TSM_MOVE_GIVING);
	txn_put(&txm.m, key("a"), slice_str("prepared"));
	CHECK_OK(txm_prepare(S, 1));
	CHECK_INT_EQ(txm_put(S, key("a"), "from the line"), 1);
	CHECK_OK(txm_tell(TSM_MOVE_FREEZE));
	check_give(TSM_MOVE_FROZEN);
	txm_commit(S, 1);
	check_give(TSM_MOVE_FROZEN);
	txm_give();
	txm_finish();
	txm_check_value(T, 0, key("a"), "from the line");
}

static void refer(struct txm_group *g, uint32_t from_place)
{
	uint8_t number[8];

	le64_put(number, (uint64_t)TXM_FROM << 48 | 1);
	txn_put(&txm.m, txm_key(from_place, 'T', "name"), slice_of(number, sizeof(number)));
	CHECK_OK(txm_apply(g, txm_request(g, 0, false)));
	txn_get_ref(&txm.m, txn_get(&txm.m, txm_key(from_place, 'T', "name")), 0, 'T', slice_str("a"));
	CHECK_OK(txm_prepare(g, 1));
}

static void a_derived_lock_keeps_the_range_at_the_source(void)
{
	refer(S, 0);
	txm_begin();
	CHECK_OK(txm_tell(TSM_MOVE_FREEZE));
	txm_catch_up();
	check_give(TSM_MOVE_FROZEN);
	txm_commit(S, 1);
	check_give(TSM_MOVE_GIVEN);
}

/* The machine that restarts would make the put wait, and so differ. */
static void a_reference_of_an_older_part_does_not_lead_into_gained_places(void)
{
	refer(T, 4);
	move();
	CHECK_OK(txm_put(T, key("a"), "new"));
	txm_turn_round();
	move();
	txm_turn_round();
	txm.id++;
	CHECK_OK(txm_tell(TSM_MOVE_START));
	CHECK_ERR(txm_tell(TSM_MOVE_EXPECT), ERR_BUSY);
	txm_commit(T, 1);
	CHECK_OK(txm_tell(TSM_MOVE_EXPECT));
}

static void a_freeze_refuses_all_parts_that_touch_it_and_tells_no_facts(void)
{
	uint64_t lock;

	txn_put(&txm.m, key("a"), slice_str("locked"));
	CHECK_OK(txm_apply(S, txm_request(S, 0, true)));
	lock = txm.sequence;
	txm_begin();
	CHECK_OK(txm_tell(TSM_MOVE_FREEZE));
	CHECK_ERR(txm_put(S, key("b"), "new"), ERR_BUSY);
	txn_scan(&txm.m, txm_key(0, 'T', ""), key("a"), 1);
	CHECK_ERR(txm_prepare(S, 1), ERR_BUSY);
	CHECK_OK(txm_put(S, txm_key(TXM_TO, 'T', "b"), "new"));
	txm_check_value(S, 0, key("b"), NULL);
	CHECK_TRUE(tsm_write_pending(S->h.tsm[0], key("b"), (struct slice){0}));
	CHECK_TRUE(!tsm_write_pending(S->h.tsm[0], txm_key(0, 'T', "b"), (struct slice){0}));
	txn_put(&txm.m, key("a"), slice_str("new"));
	CHECK_ERR(txm_apply(S, txm_request(S, lock, false)), ERR_BUSY);
	txm_give();
}

static void count_ranges(void *ctx, uint64_t client, const struct txn_mut *muts, uint32_t count)
{
	(void)client;
	*(unsigned *)ctx += count == 1 && muts[0].to.len > 0 && slice_cmp(key("a"), muts[0].to) < 0;
}

static void the_lessor_takes_a_freeze_for_a_write(void)
{
	struct buf b = BUF_INIT;
	unsigned ranges = 0;

	tsm_command_move(&b, &(struct tsm_move_command){.op = TSM_MOVE_FREEZE, .id = 1});
	tsm_command_mutations(buf_slice(&b), count_ranges, &ranges);
	CHECK_INT_EQ(ranges, 1);
	buf_release(&b);
}

static void every_leader_thaws_a_freeze_that_lasts(void)
{
	txm_begin();
	CHECK_OK(txm_tell(TSM_MOVE_FREEZE));
	txh_restart(&S->h);
	CHECK_TRUE(!txm_follow(S, 0));
	CHECK_TRUE(!txm_follow(S, (TXM_FREEZE_MS - 1) * NS_PER_MS));
	CHECK_TRUE(txm_follow(S, NS_PER_MS));
	CHECK_OK(txm_put(S, key("a"), "new"));
	txm_catch_up();
	check_give(TSM_MOVE_GIVING);
}

static void a_freeze_and_a_large_commit_exclude_each_other(void)
{
	txm_begin();
	CHECK_OK(txm_tell(TSM_MOVE_FREEZE));
	CHECK_ERR(txm_piece(102), ERR_BUSY);
	CHECK_OK(txm_tell(TSM_MOVE_THAW));
	CHECK_OK(txm_piece(103));
	CHECK_ERR(txm_tell(TSM_MOVE_FREEZE), ERR_BUSY);
}

/* ---- exactly once ---- */

static void replies_and_refusals_stay_when_the_range_returns(void)
{
	struct buf requests[3];
	const int want[] = {0, ERR_BUSY, ERR_WRONG_SHARD};

	txm_begin();
	for (unsigned i = 0; i < 3; i++) {
		txn_put(&txm.m, key("a"), slice_str("delayed"));
		requests[i] = txm_request(S, 0, false);
		CHECK_ERR(txm_apply(S, copy_of(&requests[i])), want[i]);
		if (i == 0)
			CHECK_OK(txm_tell(TSM_MOVE_FREEZE));
		else if (i == 1)
			txm_give();
	}
	txm_finish();
	CHECK_OK(txm_apply(S, copy_of(&requests[0])));
	CHECK_OK(txm_put(T, key("a"), "new"));
	txm_turn_round();
	move();
	for (unsigned i = 0; i < 3; i++)
		CHECK_ERR(txm_apply(T, requests[i]), want[i]);
	txm_check_value(T, 0, key("a"), "new");
}

static void an_absent_key_reads_differently_after_a_life_elsewhere(void)
{
	struct buf before = BUF_INIT;

	txm_check_value(S, 0, key("a"), NULL);
	CHECK_OK(buf_set(&before, txh_last(&S->h, TSM_READ_DONE)->out.bytes));
	move();
	CHECK_OK(txm_put(T, key("a"), "brief"));
	CHECK_OK(txm_put(T, key("a"), NULL));
	txm_turn_round();
	move();
	txm_check_value(T, 0, key("a"), NULL);
	CHECK_TRUE(!slice_eq(buf_slice(&before), txh_last(&T->h, TSM_READ_DONE)->out.bytes));
	buf_release(&before);
}

static void an_empty_group_learns_whom_meta_has_closed(void)
{
	struct buf close = BUF_INIT, floor = BUF_INIT;

	tsm_command_close(&close, TXM_CLIENT);
	tsm_command_floor(&floor, 3);
	txh_apply(&txm.meta->h, &close);
	txh_apply(&txm.meta->h, &floor);
	txm_vacate_target();
	move();
	CHECK_ERR(txm_put(T, key("a"), "zombie"), ERR_SESSION);
	CHECK_TRUE(txn__client_closed(T->h.tsm[0], 2) && !txn__client_closed(T->h.tsm[0], 3));
}

/* ---- the decision ---- */

static void an_abort_is_final_and_leaves_nothing(void)
{
	txm_begin();
	CHECK_OK(txm_put(S, key("a"), "stays"));
	CHECK_OK(txm_tell(TSM_MOVE_FREEZE));
	txm_catch_up();
	CHECK_OK(txm_tell(TSM_MOVE_ABORT));
	check_give(TSM_MOVE_ABORTED);
	CHECK_ERR(txm_read_page(), ERR_STALE);
	CHECK_OK(txm_tell(TSM_MOVE_DISCARD));
	CHECK_OK(txm_tell(TSM_MOVE_EXPECT));
	CHECK_INT_EQ(T->is.move.state, TSM_MOVE_ABORTED);
	txm.id++;
	CHECK_ERR(txm_tell(TSM_MOVE_EXPECT), ERR_BUSY);
	txm_settle(S);
	txm_settle(T);
	CHECK_INT_EQ(records(T, TXN_TABLE_DATA) + records(S, TXN_TABLE_TXN), 0);
	txm_check_value(S, 0, key("a"), "stays");
	move();
	txm.id = 1;
	CHECK_ERR(txm_tell(TSM_MOVE_START), ERR_STALE);
}

static void a_given_range_cannot_be_aborted(void)
{
	txm_begin();
	txm_give();
	CHECK_OK(txm_tell(TSM_MOVE_ABORT));
	CHECK_OK(txm_tell(TSM_MOVE_THAW));
	CHECK_INT_EQ(S->is.move.state, TSM_MOVE_GIVEN);
	txm.id++;
	CHECK_ERR(txm_tell(TSM_MOVE_ABORT), ERR_BUSY);
}

static void only_the_owner_starts_and_only_another_expects(void)
{
	txm_turn_round();
	txm.id++;
	CHECK_ERR(txm_tell(TSM_MOVE_START), ERR_WRONG_SHARD);
	CHECK_ERR(txm_tell(TSM_MOVE_EXPECT), ERR_WRONG_SHARD);
}

/* ---- a rescue ---- */

static void set_holdings(struct txm_group *g, const struct tsm_holdings *holdings)
{
	g->h.slot++;
	for (unsigned i = 0; i < 2; i++) {
		txn_mem_begin(g->h.mem[i]);
		tsm_begin_entry(g->h.tsm[i], g->h.slot, g->h.clock_ns);
		tsm_holdings_set(g->h.tsm[i], holdings);
		CHECK_OK(tsm_end_entry(g->h.tsm[i]));
		txn_mem_commit(g->h.mem[i]);
	}
	txh_restart(&g->h);
}

static void places_that_a_rescue_takes_are_cleaned_after_their_last_lock(void)
{
	struct tsm_holdings holdings;

	for (uint32_t place = 0; place < 4; place++)
		CHECK_OK(txm_put(S, txm_key(place, 'T', "a"), "12345678"));
	txn_add(&txm.m, key("a"), (struct txn_field){.width = 8}, 1, false);
	CHECK_OK(txm_prepare(S, 1));
	tsm_holdings_get(S->h.tsm[0], &holdings);
	CHECK_INT_EQ(holdings.owned[0], 0x0f);
	holdings.owned[0] = 0x05;
	holdings.move.id = 9;
	set_holdings(S, &holdings);
	for (unsigned i = 0; i < 5; i++)
		(void)txm_follow(S, 10 * NS_PER_MS);
	txm_commit(S, 1);
	txm_settle(S);
	CHECK_INT_EQ(records(S, TXN_TABLE_DATA), 2);
	txm.id = 8;
	CHECK_ERR(txm_tell(TSM_MOVE_START), ERR_STALE);
}

static void rescue_with(struct txm_group *g, uint8_t places)
{
	set_holdings(g, &(struct tsm_holdings){.move.id = 9, .owned = {places}});
}

static uint64_t pins(const struct txm_group *g)
{
	struct tsm_stats s;

	tsm_stats_get(g->h.tsm[0], &s);
	return s.pins;
}

static void a_leftover_keeps_only_the_pins_from_before_it_was_given(void)
{
	CHECK_OK(txm_put(S, key("a"), "pinned"));
	txm_pin(1, true);
	CHECK_OK(txm_put(S, key("a"), "given"));
	txm_begin();
	txm_give();
	CHECK_OK(txm_tell(TSM_MOVE_TAKE));
	CHECK_OK(txm_put(T, key("a"), "lost"));
	txm_pin(2, true);
	rescue_with(S, 0x0f);
	txm_settle(S);
	txm_check_value(S, 0, key("a"), "given");
	txm_check_value(S, 1, key("a"), "pinned");
	CHECK_U64_EQ(pins(S), 1);
}

static void a_lost_place_begins_empty_and_without_pins(void)
{
	for (unsigned i = 0; i < 600; i++) /* more than a step of the clean-up takes */
		CHECK_OK(txm_put(S, key((char[]){'a' + i / 26, 'a' + i % 26, 0}), "old"));
	CHECK_OK(txm_put(T, txm_key(4, 'T', "a"), "own"));
	txm_pin(1, true);
	CHECK_OK(txm_put(S, key("aa"), "new"));
	txm_begin();
	txm_catch_up();
	rescue_with(T, 0xf6);
	CHECK_U64_EQ(records(T, TXN_TABLE_DATA), 1);
	CHECK_U64_EQ(records(T, TXN_TABLE_HISTORY), 0);
	CHECK_U64_EQ(pins(T), 0);
	txm_check_value(T, 0, key("aa"), NULL);
}

static void a_group_keeps_its_pins_unless_it_is_left_without_places(void)
{
	txm_pin(1, true);
	rescue_with(S, 0x01);
	CHECK_U64_EQ(pins(S), 1);
	rescue_with(S, 0);
	CHECK_U64_EQ(pins(S), 0);
}

static void a_part_that_only_reads_needs_its_coordinator(void)
{
	CHECK_U64_EQ(tsm_groups_needed(S->h.tsm[0]), 1);
	txn_get(&txm.m, key("a"));
	(void)txm_apply(S, txh_prepare(txn_id_of(TXM_CLIENT, 1), 40, 0, false, &txm.m));
	CHECK_U64_EQ(tsm_groups_needed(S->h.tsm[0]), 41);
}

#define TEST(fn) CHECK_TEST_WITH(txm_setup, txm_teardown, fn)
static const struct check_test tests[] = {
	TEST(a_range_moves_with_its_versions_and_leaves_nothing),
	TEST(writes_and_deletions_behind_the_copy_follow),
	TEST(a_page_counts_only_at_its_position),
	TEST(many_keys_move_and_are_deleted_in_steps),
	TEST(only_a_frozen_and_drained_source_gives_to_a_target_that_has_all),
	TEST(a_derived_lock_keeps_the_range_at_the_source),
	TEST(a_reference_of_an_older_part_does_not_lead_into_gained_places),
	TEST(a_freeze_refuses_all_parts_that_touch_it_and_tells_no_facts),
	TEST(the_lessor_takes_a_freeze_for_a_write),
	TEST(every_leader_thaws_a_freeze_that_lasts),
	TEST(a_freeze_and_a_large_commit_exclude_each_other),
	TEST(replies_and_refusals_stay_when_the_range_returns),
	TEST(an_absent_key_reads_differently_after_a_life_elsewhere),
	TEST(an_empty_group_learns_whom_meta_has_closed),
	TEST(an_abort_is_final_and_leaves_nothing),
	TEST(a_given_range_cannot_be_aborted),
	TEST(only_the_owner_starts_and_only_another_expects),
	TEST(places_that_a_rescue_takes_are_cleaned_after_their_last_lock),
	TEST(a_leftover_keeps_only_the_pins_from_before_it_was_given),
	TEST(a_lost_place_begins_empty_and_without_pins),
	TEST(a_group_keeps_its_pins_unless_it_is_left_without_places),
	TEST(a_part_that_only_reads_needs_its_coordinator),
};

CHECK_MAIN(tests)
