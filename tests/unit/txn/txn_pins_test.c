/* Holds, pins and history of one data group, command by command. A second machine is opened anew before
 * each entry (txn_hand.h), so each test also restarts at every step. */
#include "base/bytes.h"
#include "base/random.h"
#include "tests/lib/txn_hand.h"

#define GROUP	1u
#define OTHER	2u /* coordinates what the group prepares */
#define CLIENT	7u
#define HOLD_MS 250u
#define KEYS	24u
#define PINS	5u

static struct txh h;
static struct txn_mini m;
static struct txn_result r;
static uint64_t sequence, clock_told;

static void setup(void)
{
	txh_open(&h);
	h.cfg.group = GROUP;
	txh_restart(&h);
	txn_mini_init(&m);
	txn_result_init(&r);
	sequence = 0;
}

static void teardown(void)
{
	txn_result_release(&r);
	txn_mini_release(&m);
	txh_close(&h);
}

static struct slice key_of(uint64_t object, char kind, struct slice name)
{
	static struct txf_key keys[4];
	static unsigned next;
	struct txf_key *k = &keys[next++ % 4];

	*k = txf_key(0, object, kind, "");
	memcpy(k->bytes + k->len, name.p, name.len);
	k->len += name.len;
	return txf_slice(k);
}

static struct slice key(char kind, const char *name)
{
	return key_of(1, kind, slice_str(name));
}

static size_t records(enum txn_table table)
{
	return txn_mem_count(h.mem[0], table);
}

/* ---- commands ---- */

static int pin_command(enum tsm_pin_op op, uint64_t id, uint64_t number)
{
	struct buf b = BUF_INIT;
	uint32_t failed;
	int status = 1;

	txh_forget_outs(&h);
	tsm_command_pin(&b, &(struct tsm_pin_command){op, ++sequence, id, number, false});
	txh_apply(&h, &b);
	CHECK_OK(tsm_reply_head(txh_last(&h, TSM_REPLY)->out.bytes, &status, &clock_told, &failed));
	return status;
}

static void pin(uint64_t id)
{
	CHECK_OK(pin_command(TSM_PIN_HOLD, id, HOLD_MS));
	CHECK_TRUE(clock_told > 0);
	CHECK_OK(pin_command(TSM_PIN_RELEASE, id, clock_told));
}

/* Executes what the leader proposes after @ns. False: nothing. */
static bool follow_leader(uint64_t ns)
{
	const struct txh_out *o;
	struct buf b = BUF_INIT;

	txh_forget_outs(&h);
	txh_tick(&h, ns);
	o = txh_last(&h, TSM_PROPOSE);
	if (!o)
		return false;
	CHECK_OK(buf_set(&b, o->out.bytes));
	txh_apply(&h, &b);
	return true;
}

static void sweep_all(void)
{
	txh_tick(&h, 0);
	while (follow_leader(NS_PER_S))
		;
}

/* Of m, which is emptied. 1: no reply yet. */
static int request(void)
{
	struct txn_part part = {.group = GROUP, .body = txh_part(&m), .writes = true};
	struct buf b = BUF_INIT;

	sequence++;
	tsm_request_encode(&(struct tsm_request){CLIENT, sequence, sequence - 1, .home = m.muts[0].key,
						 .parts = &part, .part_count = 1},
			   &b);
	buf_release(&part.body);
	txn_mini_reset(&m);
	txh_forget_outs(&h);
	txh_apply(&h, &b);
	return txh_reply(&h, CLIENT, sequence);
}

static int put(struct slice k, const char *value)
{
	txn_put(&m, k, slice_str(value));
	return request();
}

static int del(struct slice k)
{
	txn_delete(&m, k);
	return request();
}

/* Of m, which is emptied. Returns the vote. */
static int prepare(uint64_t of)
{
	struct buf b = txh_prepare(txn_id_of(CLIENT + 1, of), OTHER, 0, false, &m);
	struct message vote;
	uint32_t failed;
	int status = 1;

	txn_mini_reset(&m);
	txh_forget_outs(&h);
	txh_apply(&h, &b);
	if (txh_last_message(&h, MSG_VOTE, &vote))
		CHECK_OK(tsm_reply_head(vote.body, &status, &clock_told, &failed));
	return status;
}

static void commit(uint64_t of, uint64_t stamp)
{
	struct buf b = txh_outcome(txn_id_of(CLIENT + 1, of), OTHER, true, stamp);

	txh_apply(&h, &b);
}

/* Of m, which is emptied, into r. @id 0: now. */
static int read_at(uint64_t id)
{
	struct buf part = txh_part(&m), body = BUF_INIT;

	if (id)
		tsm_read_at(&body, id, buf_slice(&part));
	txh_forget_outs(&h);
	tsm_read(h.tsm[0], 1, buf_slice(id ? &body : &part), h.now_ns);
	txh_tick(&h, 0);
	txn_result_prepare(&r, &m);
	CHECK_OK(txn_result_merge(&r, txh_last(&h, TSM_READ_DONE)->out.bytes));
	txn_mini_reset(&m);
	buf_release(&part);
	buf_release(&body);
	return r.status;
}

/* @want NULL: absent. */
static void check_value(uint64_t id, struct slice k, const char *want)
{
	txn_get(&m, k);
	CHECK_OK(read_at(id));
	CHECK_ERR(r.reads[0].value.status, want ? 0 : ERR_NOT_FOUND);
	CHECK_SLICE_EQ(r.reads[0].value.value, slice_str(want ? want : ""));
}

/* ---- the hold ---- */

static void a_hold_refuses_new_writes_and_lets_reads_and_decisions_pass(void)
{
	uint64_t vote;

	txn_put(&m, key('T', "a"), slice_str("decided"));
	CHECK_OK(prepare(1));
	vote = clock_told;
	CHECK_INT_EQ(put(key('T', "a"), "from the line"), 1);
	CHECK_OK(pin_command(TSM_PIN_HOLD, 1, HOLD_MS));
	CHECK_U64_EQ(clock_told, 0);
	CHECK_ERR(pin_command(TSM_PIN_RELEASE, 1, UINT32_MAX), ERR_ABORTED);
	CHECK_ERR(put(key('T', "b"), "new"), ERR_BUSY);
	txn_put(&m, key('T', "c"), slice_str("new"));
	CHECK_ERR(prepare(2), ERR_BUSY);
	check_value(0, key('T', "b"), NULL);
	commit(1, vote + NS_PER_S);
	CHECK_OK(pin_command(TSM_PIN_HOLD, 1, HOLD_MS));
	CHECK_TRUE(clock_told >= vote + NS_PER_S);
	CHECK_OK(pin_command(TSM_PIN_RELEASE, 1, clock_told));
	check_value(1, key('T', "a"), "decided");
	check_value(0, key('T', "a"), "decided");
}

static void a_prepared_reader_does_not_delay_the_answer(void)
{
	txn_if_absent(&m, key('T', "a"));
	CHECK_OK(prepare(1));
	pin(1);
}

static void a_hold_refuses_a_piece_that_only_checks(void)
{
	struct buf part, b = BUF_INIT;

	CHECK_OK(pin_command(TSM_PIN_HOLD, 1, HOLD_MS));
	txn_if_absent(&m, key('T', "a"));
	part = txh_part(&m);
	tsm_command_piece(&b, &(struct tsm_large){CLIENT, 100, .age = 1}, 102, buf_slice(&part));
	txh_apply(&h, &b);
	buf_release(&part);
	CHECK_ERR(txh_reply(&h, CLIENT, 102), ERR_BUSY);
	CHECK_OK(pin_command(TSM_PIN_RELEASE, 1, clock_told));
}

static void the_largest_stamp_of_a_commit_can_be_pinned(void)
{
	txn_put(&m, key('T', "a"), slice_str("far ahead"));
	CHECK_OK(prepare(1));
	commit(1, INT64_MAX);
	pin(1);
}

static void a_release_pins_only_the_attempt_that_still_holds(void)
{
	uint64_t clock;

	CHECK_OK(pin_command(TSM_PIN_HOLD, 5, HOLD_MS));
	clock = clock_told;
	CHECK_ERR(pin_command(TSM_PIN_HOLD, 4, HOLD_MS), ERR_ABORTED);
	CHECK_ERR(pin_command(TSM_PIN_RELEASE, 4, clock), ERR_ABORTED);
	CHECK_ERR(pin_command(TSM_PIN_RELEASE, 5, clock - 1), ERR_ABORTED);
	CHECK_OK(pin_command(TSM_PIN_ABANDON, 4, 0));
	CHECK_ERR(put(key('T', "a"), "held"), ERR_BUSY);
	CHECK_OK(pin_command(TSM_PIN_ABANDON, 5, 0));
	CHECK_OK(put(key('T', "a"), "free"));
	CHECK_ERR(pin_command(TSM_PIN_HOLD, 5, HOLD_MS), ERR_ABORTED);
	CHECK_ERR(pin_command(TSM_PIN_RELEASE, 5, UINT32_MAX), ERR_ABORTED);
	txn_get(&m, key('T', "a"));
	CHECK_ERR(read_at(5), ERR_STALE);
}

static void writes_after_a_release_are_later_than_any_clock(void)
{
	CHECK_OK(put(key('T', "a"), "old"));
	CHECK_OK(pin_command(TSM_PIN_HOLD, 1, HOLD_MS));
	CHECK_OK(pin_command(TSM_PIN_RELEASE, 1, clock_told + 3600 * NS_PER_S));
	CHECK_OK(put(key('T', "a"), "new"));
	check_value(1, key('T', "a"), "old");
}

static void every_leader_abandons_a_hold_that_lasts(void)
{
	CHECK_OK(pin_command(TSM_PIN_HOLD, 1, HOLD_MS));
	CHECK_FALSE(follow_leader(200 * NS_PER_MS));
	CHECK_OK(pin_command(TSM_PIN_HOLD, 1, HOLD_MS));
	CHECK_TRUE(follow_leader(50 * NS_PER_MS));
	CHECK_OK(put(key('T', "a"), "free"));
	CHECK_OK(pin_command(TSM_PIN_HOLD, 2, HOLD_MS));
	txh_restart(&h);
	CHECK_FALSE(follow_leader(0));
	CHECK_ERR(put(key('T', "a"), "held"), ERR_BUSY);
	CHECK_TRUE(follow_leader(HOLD_MS * NS_PER_MS));
	CHECK_OK(put(key('T', "a"), "free"));
}

static int begin_large(uint64_t of)
{
	struct buf b = BUF_INIT;

	tsm_command_begin(&b, &(struct tsm_large){CLIENT, of, .age = 1}, (uint32_t[]){0, 1}, 2);
	txh_forget_outs(&h);
	txh_apply(&h, &b);
	return txh_reply(&h, CLIENT, of);
}

static void meta_postpones_large_commits_and_is_never_pinned(void)
{
	struct buf b = BUF_INIT;

	h.cfg.group = TSM_LARGE_GROUP;
	txh_restart(&h);
	CHECK_OK(begin_large(100));
	CHECK_OK(pin_command(TSM_PIN_HOLD, 1, HOLD_MS));
	CHECK_U64_EQ(clock_told, 0);
	CHECK_OK(begin_large(100));
	CHECK_ERR(begin_large(200), ERR_BUSY);
	txn_put(&m, key('T', "a"), slice_str("flows"));
	b = txh_request(&(struct txh_request){.client = CLIENT, .sequence = 300}, &m);
	txh_apply(&h, &b);
	CHECK_OK(txh_reply(&h, CLIENT, 300));
	tsm_command_cancel(&b, CLIENT, 100, ERR_CANCELED);
	txh_apply(&h, &b);
	CHECK_OK(pin_command(TSM_PIN_HOLD, 1, HOLD_MS));
	CHECK_TRUE(clock_told > 0);
	CHECK_ERR(pin_command(TSM_PIN_RELEASE, 1, clock_told), ERR_ABORTED);
	CHECK_OK(pin_command(TSM_PIN_ABANDON, 1, 0));
	CHECK_OK(begin_large(400));
}

/* ---- history ---- */

static void without_a_pin_nothing_is_kept_and_with_one_each_key_once(void)
{
	CHECK_OK(put(key('T', "a"), "1"));
	CHECK_OK(put(key('T', "a"), "2"));
	CHECK_INT_EQ(records(TXN_TABLE_HISTORY), 0);
	pin(1);
	CHECK_OK(put(key('T', "a"), "3"));
	CHECK_OK(put(key('T', "a"), "4"));
	CHECK_OK(put(key('T', "b"), "1"));
	CHECK_OK(del(key('T', "b")));
	CHECK_INT_EQ(records(TXN_TABLE_HISTORY), 1);
}

static void only_overwriting_copies_a_block(void)
{
	CHECK_OK(put(key('B', "1"), "one"));
	CHECK_OK(put(key('B', "2"), "two"));
	pin(1);
	txn_delete_range(&m, key('B', ""), key('C', ""));
	CHECK_OK(request());
	CHECK_INT_EQ(records(TXN_TABLE_COPIES), 0);
	txn_if_range_empty(&m, key('B', ""), key('C', ""));
	txn_if_absent(&m, key('B', "1"));
	txn_patch(&m, key('B', "1"), 0, slice_str("x"));
	CHECK_OK(request());
	CHECK_INT_EQ(records(TXN_TABLE_COPIES), 1);
	check_value(0, key('B', "1"), "x");
	check_value(1, key('B', "1"), "one");
	check_value(1, key('B', "2"), "two");
}

static void a_read_at_a_pin_waits_for_no_lock(void)
{
	CHECK_OK(put(key('T', "a"), "old"));
	pin(1);
	txn_put(&m, key('T', "a"), slice_str("new"));
	CHECK_OK(prepare(1));
	check_value(1, key('T', "a"), "old");
	h.owns_nothing = true;
	txn_get(&m, key('T', "a"));
	CHECK_ERR(read_at(1), ERR_WRONG_SHARD);
}

static int when_short(int (*fn)(struct slice), struct slice k)
{
	struct buf b = BUF_INIT;

	tsm_command_pin(&b, &(struct tsm_pin_command){.op = TSM_PIN_SHORT});
	txh_add(&h, &b);
	return fn(k);
}

static void a_full_group_refuses_only_what_adds_history(void)
{
	CHECK_OK(put(key('T', "pinned"), "1"));
	CHECK_OK(put(key('L', "lock"), "1"));
	CHECK_OK(put(key('B', "block"), "1"));
	pin(1);
	CHECK_OK(when_short(del, key('B', "block")));
	CHECK_OK(put(key('T', "later"), "1"));
	CHECK_ERR(when_short(del, key('T', "pinned")), ERR_NOSPACE);
	CHECK_OK(when_short(del, key('T', "later")));
	CHECK_OK(when_short(del, key('L', "lock")));
	CHECK_OK(del(key('T', "pinned")));
}

static void put_many(char kind, unsigned count, struct slice value)
{
	for (unsigned i = 0; i < count; i++) {
		uint8_t name[2];

		be16_put(name, (uint16_t)i);
		txn_put(&m, key_of(1, kind, slice_of(name, 2)), value);
		if (m.mut_count == 32 || i == count - 1)
			CHECK_OK(request());
	}
}

static void a_scan_over_objects_pauses_among_many_hidden_blocks(void)
{
	static const uint8_t block[BLOCK_SIZE];

	put_many('B', TXN_SCAN_PASSED_MAX / BLOCK_SIZE + 2, slice_of(block, sizeof(block)));
	pin(1);
	txn_delete_range(&m, key('B', ""), key('C', ""));
	CHECK_OK(request());
	txn_scan(&m, key('A', ""), key('Z', ""), 10);
	txn_scan(&m, key('A', ""), key_of(2, 'A', slice_str("")), 10);
	CHECK_OK(read_at(0));
	CHECK_TRUE(r.reads[0].item_count == 0 && !r.reads[0].more);
	CHECK_TRUE(r.reads[1].item_count == 1 && r.reads[1].more && r.reads[1].items[0].version == 0);
	txn_delete_range(&m, key('A', ""), key_of(2, 'A', slice_str("")));
	CHECK_ERR(request(), ERR_TOO_BIG);
	txn_if_range_empty(&m, key('A', ""), key_of(2, 'A', slice_str("")));
	CHECK_ERR(read_at(0), ERR_TOO_BIG);
}

static void long_histories_are_scanned_and_swept_in_steps(void)
{
	put_many('T', 1200, slice_str("first"));
	pin(1);
	put_many('T', 1100, slice_str("second"));
	pin(2);
	put_many('T', 1000, slice_str("third"));
	txn_scan(&m, key('T', ""), key('U', ""), 2000);
	CHECK_OK(read_at(1));
	CHECK_INT_EQ(r.reads[0].item_count, 1200);
	for (uint32_t i = 0; i < r.reads[0].item_count; i++)
		CHECK_SLICE_EQ(r.reads[0].items[i].value, slice_str("first"));
	CHECK_OK(pin_command(TSM_PIN_DROP, 1, 0));
	CHECK_TRUE(follow_leader(0));
	CHECK_TRUE(records(TXN_TABLE_HISTORY) > 1500);
	CHECK_OK(pin_command(TSM_PIN_DROP, 2, 0)); /* behind the cursor there is new garbage */
	txh_restart(&h);
	sweep_all();
	CHECK_INT_EQ(records(TXN_TABLE_HISTORY), 0);
}

static void the_leaders_of_a_node_sweep_one_at_a_time(void)
{
	static struct tsm_sweeper turn;

	h.cfg.sweeper = &turn;
	txh_restart(&h);
	put_many('T', 600, slice_str("first"));
	pin(1);
	put_many('T', 600, slice_str("second"));
	turn = (struct tsm_sweeper){OTHER, h.now_ns + NS_PER_S};
	CHECK_OK(pin_command(TSM_PIN_DROP, 1, 0));
	CHECK_TRUE(!follow_leader(NS_PER_S / 2));
	CHECK_TRUE(tsm_next_deadline(h.tsm[0]) < turn.until_ns);
	CHECK_TRUE(follow_leader(NS_PER_S)); /* the other group has lost its leader */
	CHECK_TRUE(turn.group == GROUP && turn.until_ns > tsm_next_deadline(h.tsm[0]));
	CHECK_TRUE(!follow_leader(NS_PER_S / 10)); /* the step was slow, so a long pause follows */
	CHECK_TRUE(!follow_leader(NS_PER_S / 2 - NS_PER_S / 50));
	txh_tick(&h, NS_PER_S / 50); /* proposes a step, which gets lost */
	CHECK_TRUE(!follow_leader(NS_PER_S / 2));
	CHECK_TRUE(follow_leader(NS_PER_S / 2));
	CHECK_INT_EQ(records(TXN_TABLE_HISTORY), 0);
	CHECK_TRUE(turn.until_ns <= h.now_ns);
}

/* ---- against a model ---- */

struct model {
	uint64_t id; /* of the pin; 0: none */
	char values[KEYS][8]; /* "": absent */
};

/* In order. Names have zeros, and are prefixes of each other. */
static struct slice model_key(unsigned i)
{
	static const struct slice names[] = {
		{(const uint8_t *)"", 0},	{(const uint8_t *)"\0", 1},
		{(const uint8_t *)"\0\0", 2},	{(const uint8_t *)"\0\xff", 2},
		{(const uint8_t *)"a", 1},	{(const uint8_t *)"a\0\0\0\0\0\0\0\0\0\0", 11},
		{(const uint8_t *)"a\1", 2},	{(const uint8_t *)"a\xff", 2}};

	return key_of(1, "ABTU"[i / 8], names[i % 8]);
}

static void check_model(const struct model *x, unsigned from, unsigned to)
{
	uint32_t n = 0;

	for (unsigned i = from; i < to; i++)
		check_value(x->id, model_key(i), x->values[i][0] ? x->values[i] : NULL);
	txn_scan(&m, model_key(from), model_key(to), KEYS);
	CHECK_OK(read_at(x->id));
	for (unsigned i = from; i < to; i++) {
		if (!x->values[i][0] || n++ >= r.reads[0].item_count)
			continue;
		CHECK_SLICE_EQ(r.reads[0].items[n - 1].key, model_key(i));
		CHECK_SLICE_EQ(r.reads[0].items[n - 1].value, slice_str(x->values[i]));
	}
	CHECK_INT_EQ(r.reads[0].item_count, n);
}

static void change_model(struct model *live, unsigned from, unsigned to, uint64_t how)
{
	if (how % 4 == 0) {
		txn_delete_range(&m, model_key(from), model_key(to));
		memset(live->values[from], 0, (to - from) * sizeof(live->values[0]));
	} else if (how % 4 == 1) {
		txn_delete(&m, model_key(from));
		live->values[from][0] = 0;
	}
	for (unsigned i = from; how % 16 >= 6 && i < to && i < from + 4; i++) {
		snprintf(live->values[i], sizeof(live->values[i]), "%u", (unsigned)(how + i) % 999983);
		txn_put(&m, model_key(i), slice_str(live->values[i]));
	}
	if (m.mut_count > 0)
		CHECK_OK(request());
}

static void toggle_pin(struct model *x, const struct model *live, uint64_t id)
{
	if (x->id) {
		CHECK_OK(pin_command(TSM_PIN_DROP, x->id, 0));
		txn_get(&m, model_key(0));
		CHECK_ERR(read_at(x->id), ERR_STALE);
		x->id = 0;
	} else {
		pin(id);
		*x = *live;
		x->id = id;
	}
}

static void pins_agree_with_copies_and_leave_nothing_behind(void)
{
	struct model live = {0}, pins[PINS] = {{0}};
	uint64_t seed = 22;
	size_t present = 0;

	for (uint64_t step = 1; step <= 3000 && check_failures() == 0; step++) {
		unsigned from = (unsigned)(splitmix64(&seed) % KEYS);
		unsigned to = from + 1 + (unsigned)(splitmix64(&seed) % (KEYS - from));
		struct model *x = &pins[splitmix64(&seed) % PINS];
		uint64_t how = splitmix64(&seed);

		if (how % 11 == 0)
			toggle_pin(x, &live, step);
		else if (how % 23 == 0)
			sweep_all();
		else
			change_model(&live, from, to, how >> 8);
		check_model(x->id ? x : &live, from, to);
	}
	for (unsigned i = 0; i < PINS; i++)
		if (pins[i].id)
			toggle_pin(&pins[i], &live, 0);
	sweep_all();
	for (unsigned i = 0; i < KEYS; i++)
		present += live.values[i][0] != 0;
	CHECK_INT_EQ(records(TXN_TABLE_DATA), present);
	CHECK_INT_EQ(records(TXN_TABLE_HISTORY) + records(TXN_TABLE_COPIES), 0);
	CHECK_U64_EQ(h.tsm[0]->pins.bytes + h.tsm[0]->pins.hidden, 0);
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)
static const struct check_test tests[] = {
	T(a_hold_refuses_new_writes_and_lets_reads_and_decisions_pass),
	T(a_prepared_reader_does_not_delay_the_answer),
	T(a_hold_refuses_a_piece_that_only_checks),
	T(the_largest_stamp_of_a_commit_can_be_pinned),
	T(a_release_pins_only_the_attempt_that_still_holds),
	T(writes_after_a_release_are_later_than_any_clock),
	T(every_leader_abandons_a_hold_that_lasts),
	T(meta_postpones_large_commits_and_is_never_pinned),
	T(without_a_pin_nothing_is_kept_and_with_one_each_key_once),
	T(only_overwriting_copies_a_block),
	T(a_read_at_a_pin_waits_for_no_lock),
	T(a_full_group_refuses_only_what_adds_history),
	T(a_scan_over_objects_pauses_among_many_hidden_blocks),
	T(long_histories_are_scanned_and_swept_in_steps),
	T(the_leaders_of_a_node_sweep_one_at_a_time),
	T(pins_agree_with_copies_and_leave_nothing_behind),
};

CHECK_MAIN(tests)
