/* Large commits in one group, command by command. The group is the coordinator, too. A second machine is
 * opened anew before each entry (txn_hand.h), so each test also restarts at every step. */
#include "base/bytes.h"
#include "tests/lib/txn_hand.h"

#define CLIENT 7u
#define WHOLE  10u

static struct txh h;
static struct txn_mini m;
static struct tsm_large large;
static uint64_t stamp; /* the largest vote */
static uint64_t sequence, others;
static const struct txn_field n8 = {.width = 8};

static void setup(void)
{
	txh_open(&h);
	txn_mini_init(&m);
	large = (struct tsm_large){CLIENT, WHOLE, .age = 1};
	stamp = others = 0;
	sequence = WHOLE + 1;
}

static void teardown(void)
{
	txn_mini_release(&m);
	txh_close(&h);
}

static struct slice key(const char *name)
{
	static struct txf_key keys[4];
	static unsigned next;
	struct txf_key *k = &keys[next++ % 4];

	*k = txf_key(0, 1, 'T', name);
	return txf_slice(k);
}

static bool stored(const char *name)
{
	struct txn_store *s = txn_mem_store(h.mem[0]);
	struct buf b = BUF_INIT;
	int err = s->get(s, TXN_TABLE_DATA, key(name), &b);

	buf_release(&b);
	return err == 0;
}

static bool count_record(void *ctx, struct slice k, struct slice value)
{
	(void)k, (void)value;
	return ++*(unsigned *)ctx;
}

static void check_nothing_left(void)
{
	struct txn_store *s = txn_mem_store(h.mem[0]);
	unsigned records = 0;

	CHECK_OK(s->scan(s, TXN_TABLE_TXN, slice_str(""), slice_str(""), count_record, &records));
	CHECK_OK(s->scan(s, TXN_TABLE_QUEUE, slice_str(""), slice_str(""), count_record, &records));
	CHECK_INT_EQ(records, 0);
	CHECK_INT_EQ(h.tsm[0]->lock_count, 0);
}

static int apply(struct buf b, uint64_t client, uint64_t of)
{
	txh_forget_outs(&h);
	txh_apply(&h, &b);
	return txh_reply(&h, client, of);
}

static int begin(uint32_t pieces)
{
	struct buf b = BUF_INIT;

	tsm_command_begin(&b, &large, &pieces, 1);
	return apply(b, CLIENT, large.sequence);
}

/* Of m, which is emptied. 1: no vote. */
static int piece(void)
{
	struct buf part = txh_part(&m), b = BUF_INIT;
	uint32_t failed;
	int status;

	txn_mini_reset(&m);
	tsm_command_piece(&b, &large, ++sequence, buf_slice(&part));
	buf_release(&part);
	status = apply(b, CLIENT, sequence);
	if (status == 0)
		CHECK_OK(tsm_reply_head(txh_last(&h, TSM_REPLY)->out.bytes, &status, &stamp, &failed));
	return status;
}

static int put(const char *name)
{
	txn_put(&m, key(name), slice_str("12345678"));
	return piece();
}

static int commit(void)
{
	struct buf b = BUF_INIT;

	tsm_command_commit(&b, &large, stamp);
	return apply(b, CLIENT, large.sequence);
}

static int cancel(void)
{
	struct buf b = BUF_INIT;

	tsm_command_cancel(&b, CLIENT, large.sequence, ERR_CANCELED);
	return apply(b, CLIENT, large.sequence);
}

/* m, by another client. */
static int request(void)
{
	struct buf b = txh_request(&(struct txh_request){.client = 8, .sequence = ++others}, &m);

	txn_mini_reset(&m);
	return apply(b, 8, others);
}

/* Delivers what the group has sent to itself, and executes its first proposal. False: it has none. */
static bool step(void)
{
	struct buf b = BUF_INIT;

	for (unsigned i = 0; i < h.out_count && b.len == 0; i++) {
		struct message message;

		if (h.outs[i].out.kind == TSM_PROPOSE)
			buf_move(&b, &h.outs[i].bytes);
		else if (h.outs[i].out.kind == TSM_SEND && h.outs[i].out.group == 0 &&
			 txn__message_decode(h.outs[i].out.bytes, &message) == 0)
			txh_message(&h, &message);
	}
	if (b.len == 0)
		return false;
	(void)apply(b, 0, 0);
	return true;
}

static void settle(void)
{
	for (unsigned round = 0; round < 4; round++) {
		while (step())
			;
		txh_forget_outs(&h);
		txh_tick(&h, NS_PER_S);
	}
	check_nothing_left();
}

static uint64_t oldest_prepared(void)
{
	struct tsm_stats s;

	tsm_stats_get(h.tsm[0], &s);
	return s.oldest_prepared;
}

/* `paxfs health` is critical if that number stays the same for long. */
static void a_commit_that_makes_progress_is_not_in_doubt(void)
{
	uint64_t before;

	CHECK_OK(begin(3));
	CHECK_OK(put("a"));
	CHECK_OK(put("b"));
	CHECK_OK(put("c"));
	CHECK_U64_EQ(oldest_prepared(), 0);
	CHECK_OK(commit());
	CHECK_TRUE(step());
	before = oldest_prepared();
	CHECK_TRUE(before != 0 && step() && oldest_prepared() != before);
	settle();
}

static void the_last_piece_is_carried_out_first_and_the_others_stay_locked(void)
{
	CHECK_OK(begin(2));
	CHECK_OK(put("a"));
	CHECK_OK(put("b"));
	CHECK_OK(commit());
	CHECK_TRUE(step());
	CHECK_TRUE(stored("b") && !stored("a"));
	CHECK_TRUE(tsm_write_pending(h.tsm[0], key("a"), slice_str("")));
	CHECK_FALSE(tsm_write_pending(h.tsm[0], key("b"), slice_str("")));
	CHECK_NULL(txh_last_message(&h, MSG_ACK, &(struct message){0}));
	CHECK_ERR(put("c"), ERR_ABORTED);
	txh_restart(&h);
	settle();
	CHECK_TRUE(stored("a") && !stored("c"));
}

static void the_first_decision_counts(void)
{
	CHECK_OK(begin(1));
	CHECK_OK(put("a"));
	CHECK_ERR(cancel(), ERR_CANCELED);
	CHECK_ERR(commit(), ERR_CANCELED);
	CHECK_ERR(begin(1), ERR_CANCELED);
	settle();
	large.sequence = sequence += 2;
	CHECK_OK(begin(1));
	CHECK_OK(put("b"));
	CHECK_OK(commit());
	CHECK_OK(cancel());
	settle();
	CHECK_TRUE(stored("b") && !stored("a"));
}

static void siblings_neither_block_nor_see_each_other(void)
{
	CHECK_OK(begin(3));
	CHECK_OK(put("b"));
	txn_if_range_empty(&m, key("a"), key("z"));
	CHECK_OK(piece());
	CHECK_OK(put("c"));
	CHECK_OK(commit());
	settle();
	CHECK_TRUE(stored("b") && stored("c"));
}

static void mutations_of_siblings_must_not_overlap(void)
{
	txn_put(&m, key("b"), slice_str("12345678"));
	CHECK_OK(request());
	CHECK_OK(begin(2));
	txn_add(&m, key("b"), n8, 1, false);
	CHECK_OK(piece());
	txn_delete(&m, key("b"));
	CHECK_ERR(piece(), ERR_INVAL);
	txn_delete_range(&m, key("a"), key("c"));
	CHECK_ERR(piece(), ERR_INVAL);
	txn_delete_range(&m, key("c"), key("e"));
	CHECK_OK(piece());
	CHECK_ERR(put("d"), ERR_INVAL);
}

static void a_group_that_lacks_a_piece_carries_out_none(void)
{
	CHECK_OK(begin(2));
	CHECK_OK(put("a"));
	CHECK_OK(commit());
	settle();
	CHECK_FALSE(stored("a"));
}

static void a_piece_and_a_decision_that_come_again_do_nothing(void)
{
	struct message decision;

	CHECK_OK(begin(1));
	CHECK_OK(put("a"));
	CHECK_OK(commit());
	CHECK_NOT_NULL(txh_last_message(&h, MSG_DECISION, &decision));
	settle();
	txn_delete(&m, key("a"));
	CHECK_OK(request());
	sequence--;
	CHECK_OK(put("a"));
	txh_message(&h, &decision);
	settle();
	CHECK_FALSE(stored("a"));
}

static void a_piece_waits_for_holders_and_passes_waiters(void)
{
	CHECK_OK(begin(3));
	CHECK_OK(put("a"));
	txn_put(&m, key("c"), slice_str("x"));
	CHECK_INT_EQ(apply(txh_prepare(txn_id_of(9, 1), 1, 0, false, &m), 0, 0), 1);
	txn_mini_reset(&m);
	txn_delete_range(&m, key("a"), key("z"));
	CHECK_INT_EQ(request(), 1);
	CHECK_OK(put("b"));
	CHECK_INT_EQ(put("c"), 1);
	CHECK_OK(apply(txh_outcome(txn_id_of(9, 1), 1, false, 0), CLIENT, sequence));
}

static void a_reader_behind_a_piece_holds_up_no_writer(void)
{
	CHECK_OK(begin(1));
	CHECK_OK(put("a"));
	txn_scan(&m, key("a"), key("z"), 10);
	CHECK_INT_EQ(request(), 1);
	txn_put(&m, key("b"), slice_str("x"));
	CHECK_OK(request());
}

static void of_two_that_wait_for_each_other_the_younger_gives_way(void)
{
	struct tsm_large older = large, younger = {CLIENT, 100, .age = 2};

	CHECK_OK(begin(2));
	CHECK_OK(put("a"));
	large = younger;
	sequence = 101;
	CHECK_OK(begin(2));
	CHECK_OK(put("b"));
	CHECK_INT_EQ(put("a"), 1);
	large = older;
	CHECK_INT_EQ(put("b"), 1);
	txh_tick(&h, 20 * NS_PER_MS);
	txh_tick(&h, 20 * NS_PER_MS);
	while (step())
		;
	CHECK_OK(txh_reply(&h, CLIENT, sequence));
	large = younger;
	CHECK_ERR(begin(2), ERR_DEADLOCK);
}

static void only_silence_cancels(void)
{
	CHECK_OK(begin(1));
	CHECK_OK(put("a"));
	for (unsigned i = 0; i < 4; i++) {
		if (i == 2)
			txh_restart(&h);
		txh_tick(&h, TSM_SILENCE_NS - NS_PER_MS);
		CHECK_FALSE(step());
		CHECK_OK(begin(1));
	}
	txh_tick(&h, TSM_SILENCE_NS);
	settle();
	CHECK_ERR(commit(), ERR_CANCELED);
}

static void the_end_of_its_session_cancels(void)
{
	struct buf b = BUF_INIT;

	CHECK_OK(begin(1));
	CHECK_OK(put("a"));
	tsm_command_close(&b, CLIENT);
	CHECK_OK(apply(b, CLIENT, 0));
	CHECK_TRUE(step());
	check_nothing_left();
	CHECK_ERR(put("b"), ERR_SESSION);
}

static void a_group_caps_the_bytes_of_one_commit_and_of_all(void)
{
	h.cfg.large_bytes_max = 2 * (TSM_PIECE_CHARGE + TSM_ITEM_CHARGE) + 200;
	txh_restart(&h);
	for (char name[] = "a"; name[0] < 'e'; name[0]++) {
		CHECK_OK(put(name));
		if (name[0] % 2 == 0) {
			CHECK_ERR(put("z"), ERR_LIMIT);
			large.sequence = sequence += 2;
		}
	}
	CHECK_ERR(put("z"), ERR_LIMIT);
}

static void the_cap_counts_the_zeros_before_a_patch(void)
{
	h.cfg.large_bytes_max = VALUE_SIZE_MAX;
	txh_restart(&h);
	txn_patch(&m, key("a"), BLOCK_SIZE, slice_str("x"));
	txn_patch(&m, key("b"), BLOCK_SIZE, slice_str("x"));
	CHECK_ERR(piece(), ERR_LIMIT);
}

static void only_steps_that_add_data_need_space(void)
{
	static const uint8_t value[VALUE_SIZE_MAX];

	CHECK_OK(begin(3));
	txn_put(&m, key("large"), slice_of(value, sizeof(value)));
	CHECK_OK(piece());
	txn_delete(&m, key("gone"));
	CHECK_OK(piece());
	CHECK_OK(put("first"));
	CHECK_OK(commit());
	CHECK_TRUE(step());
	CHECK_U64_EQ(txh_last(&h, TSM_PROPOSE)->out.space, 0);
	CHECK_TRUE(step());
	CHECK_TRUE(txh_last(&h, TSM_PROPOSE)->out.space > sizeof(value));
}

static void note_mutations(void *ctx, uint64_t client, const struct txn_mut *muts, uint32_t count)
{
	(void)client, (void)muts;
	*(uint32_t *)ctx = count;
}

static void the_driver_sees_what_a_piece_writes(void)
{
	struct buf part, b = BUF_INIT;
	struct tsm_outline outline;
	uint32_t mutations = 0;
	bool adds = false;

	txn_delete(&m, key("a"));
	txn_put(&m, key("b"), slice_str("x"));
	part = txh_part(&m);
	tsm_command_piece(&b, &large, WHOLE + 2, buf_slice(&part));
	tsm_command_mutations(buf_slice(&b), note_mutations, &mutations);
	CHECK_INT_EQ(mutations, 2);
	CHECK_OK(tsm_request_check(buf_slice(&b), &others, &sequence, &adds));
	CHECK_TRUE(adds);
	CHECK_OK(tsm_command_outline(buf_slice(&b), 0, &outline));
	CHECK_TRUE(outline.writes && slice_eq(outline.part, buf_slice(&part)));
	buf_reset(&b);
	txn__enc_step(&b, txn_id_of(CLIENT, WHOLE), true, 1, 1);
	CHECK_ERR(tsm_request_check(buf_slice(&b), &others, &sequence, &adds), ERR_PROTO);
	buf_release(&b);
	buf_release(&part);
}

static void add_line(void *ctx, const char *line)
{
	buf_add(ctx, line, strlen(line));
}

static void note_unfinished(void *ctx, const struct tsm_unfinished *u)
{
	CHECK_TRUE(u->sequence == WHOLE && u->committed);
	++*(unsigned *)ctx;
}

static void a_commit_of_all_groups_is_loaded_and_shown(void)
{
	static uint32_t pieces[GROUPS_MAX];
	struct buf b = BUF_INIT;
	unsigned doubts = 0;

	for (uint32_t i = 0; i < GROUPS_MAX; i++)
		pieces[i] = 2;
	tsm_command_begin(&b, &large, pieces, GROUPS_MAX);
	CHECK_OK(apply(b, CLIENT, WHOLE));
	CHECK_OK(put("a"));
	CHECK_OK(put("b"));
	CHECK_OK(commit());
	b = (struct buf)BUF_INIT;
	txn__enc_step(&b, txn_id_of(CLIENT, WHOLE), true, stamp, 2);
	(void)apply(b, 0, 0);
	txh_restart(&h);
	tsm_unfinished(h.tsm[0], note_unfinished, &doubts);
	CHECK_INT_EQ(doubts, GROUPS_MAX + 1);
	b = (struct buf)BUF_INIT;
	tsm_describe(h.tsm[0], add_line, &b);
	buf_add_u8(&b, 0);
	CHECK_CONTAINS((const char *)b.data, "txn 7.10 large committed pieces=1");
	buf_release(&b);
}

/* ---- the interval tree ---- */

static bool count_range(void *ctx, const struct lock_range *r)
{
	(void)r;
	++*(unsigned *)ctx;
	return false;
}

static void the_interval_tree_agrees_with_a_list_and_stays_low(void)
{
	enum { N = 2000 };
	static struct lock_range *all[N];
	struct lock_range *root = NULL;
	uint8_t from[2], to[2];

	for (uint32_t i = 0, x = 1; i < 4 * N; i++, x = x * 1103515245u + 12345u) {
		uint32_t at = i < N ? i : (x >> 8) % N, found = 0, expected = 0;
		struct slice end = slice_of(to, x >> 30 ? 2 : 0);
		uint32_t stop = at + 1 + (x >> 20) % 50, last = end.len ? stop : at + 1;

		be16_put(from, (uint16_t)at);
		be16_put(to, (uint16_t)stop);
		for (uint32_t k = at < 50 ? 0 : at - 50; k < N && k < last; k++)
			expected += all[k] && be16_get(all[k]->to.p) > at;
		(void)txn__ranges_meet(root, slice_of(from, 2), end, count_range, &found);
		CHECK_INT_EQ(found, expected);
		if (all[at])
			txn__range_free(&root, all[at]);
		all[at] = all[at] ? NULL : txn__range_get(&root, slice_of(from, 2), slice_of(to, 2));
		CHECK_TRUE(root && root->height <= 15);
	}
	while (root)
		txn__range_free(&root, root);
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)
static const struct check_test tests[] = {
	T(the_last_piece_is_carried_out_first_and_the_others_stay_locked),
	T(the_first_decision_counts),
	T(siblings_neither_block_nor_see_each_other),
	T(mutations_of_siblings_must_not_overlap),
	T(a_group_that_lacks_a_piece_carries_out_none),
	T(a_piece_and_a_decision_that_come_again_do_nothing),
	T(a_piece_waits_for_holders_and_passes_waiters),
	T(a_reader_behind_a_piece_holds_up_no_writer),
	T(of_two_that_wait_for_each_other_the_younger_gives_way),
	T(a_commit_that_makes_progress_is_not_in_doubt),
	T(only_silence_cancels),
	T(the_end_of_its_session_cancels),
	T(a_group_caps_the_bytes_of_one_commit_and_of_all),
	T(the_cap_counts_the_zeros_before_a_patch),
	T(only_steps_that_add_data_need_space),
	T(the_driver_sees_what_a_piece_writes),
	T(a_commit_of_all_groups_is_loaded_and_shown),
	CHECK_TEST(the_interval_tree_agrees_with_a_list_and_stays_low),
};

CHECK_MAIN(tests)
