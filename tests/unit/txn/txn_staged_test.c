/* The rules of staged commits (txn/machine/README.md), at one machine. */
#include "base/err.h"
#include "tests/lib/txn_hand.h"

constexpr uint64_t CLIENT = 9;
constexpr uint32_t WRITER = 1;
constexpr uint32_t THIRD = 2;
constexpr uint64_t LATE = 50 * NS_PER_S; /* the stamp of the others' votes */

static const struct txn_id ID = {CLIENT, 1};
static struct txh h;
static struct txn_mini m;
static struct message sent;
static struct txf_key keys[3];
static bool watched;

static struct slice key(uint32_t group)
{
	return txf_slice(&keys[group]);
}

static bool is_watched(void *, struct slice)
{
	return watched;
}

static void setup(void)
{
	txh_open(&h);
	h.cfg.is_watched = is_watched;
	watched = false;
	txh_restart(&h);
	txn_mini_init(&m);
	for (uint32_t g = 0; g < 3; g++)
		keys[g] = txf_key(g, 1, 'N', "k");
}

static void teardown(void)
{
	txn_mini_release(&m);
	txh_close(&h);
}

static void apply(struct buf command)
{
	txh_forget_outs(&h);
	txh_apply(&h, &command);
}

static void tell(struct message what)
{
	what.id = ID;
	txh_forget_outs(&h);
	txh_message(&h, &what);
}

static struct buf cancel(void)
{
	struct buf b = BUF_INIT;

	txn__enc_cancel(&b, ID, ERR_INTERRUPTED, WRITER + 1);
	return b;
}

static struct buf closing(void)
{
	struct buf b = BUF_INIT;

	tsm_command_close(&b, CLIENT);
	return b;
}

static bool proposes(void)
{
	return txh_last(&h, TSM_PROPOSE) != nullptr;
}

static struct buf proposal(void)
{
	const struct txh_out *o = txh_last(&h, TSM_PROPOSE);
	struct buf b = BUF_INIT;

	CHECK_TRUE(o != nullptr);
	CHECK_OK(buf_set(&b, o ? o->out.bytes : slice_str("?")));
	return b;
}

static int answer(void)
{
	return txh_reply(&h, CLIENT, ID.sequence);
}

static bool is_written(void)
{
	return txn_mem_record(h.mem[0], key(0), nullptr, nullptr, nullptr) == 0;
}

static bool sends(enum message_kind kind)
{
	return txh_last_message(&h, kind, &sent) != nullptr;
}

/* Another transaction locks the key, until free_key(). */
static void hold_key(void)
{
	struct txn_mini other = {};

	txn_delete(&other, key(0));
	apply(txh_prepare(txn_id_of(3, 1), THIRD, 0, false, &other));
	txn_mini_release(&other);
}

static void free_key(void)
{
	apply(txh_outcome(txn_id_of(3, 1), THIRD, false, 0));
}

/* ---- the coordinator ---- */

static struct buf request(void)
{
	struct buf b;

	if (m.mut_count == 0) {
		txn_put(&m, key(0), slice_str("a"));
		txn_put(&m, key(WRITER), slice_str("b"));
	}
	b = txh_request(&(struct txh_request){.client = CLIENT, .sequence = ID.sequence}, &m);
	tsm_request_stage(b.data, b.len, GROUPS_MAX);
	return b;
}

static uint64_t own_stamp(void)
{
	return txn__tx_find(h.tsm[0], ID)->stamp;
}

static void say(struct message what, int status)
{
	struct buf reply = BUF_INIT;

	txn__reply_head(&reply, &(struct reply_head){.status = status, .stamp = LATE});
	what.body = buf_slice(&reply);
	tell(what);
	buf_release(&reply);
}

static void vote(uint32_t from, int status, uint64_t fence)
{
	say((struct message){MSG_VOTE, from, .staged = true, .stamp = fence}, status);
}

static void resolved(uint32_t from, int status, uint64_t carried_out)
{
	say((struct message){MSG_RESOLVED, from, .stamp = carried_out}, status);
}

static void inherit(void)
{
	tsm_set_leading(h.tsm[0], false, h.now_ns);
	tsm_set_leading(h.tsm[0], true, h.now_ns);
	txh_forget_outs(&h);
	txh_tick(&h, 1);
}

static bool stages(struct txh_request q, uint32_t group_count)
{
	struct buf b;
	bool is_staged;

	q.client = CLIENT;
	q.sequence = 2;
	b = txh_request(&q, &m);
	tsm_request_stage(b.data, b.len, group_count);
	is_staged = b.data[0] != CMD_REQUEST;
	CHECK_ERR(tsm_request_check(buf_slice(&b), &q.client, &q.sequence, &(bool){false}),
		  is_staged ? ERR_PROTO : 0); /* no client may set the flag */
	buf_release(&b);
	return is_staged;
}

static void only_requests_that_write_in_known_groups_are_staged(void)
{
	txn_get(&m, key(0));
	txn_get(&m, key(WRITER));
	CHECK_FALSE(stages((struct txh_request){}, GROUPS_MAX));
	txn_delete(&m, key(WRITER));
	CHECK_TRUE(stages((struct txh_request){}, WRITER + 1));
	CHECK_FALSE(stages((struct txh_request){}, WRITER));
	CHECK_FALSE(stages((struct txh_request){.lock_only = true}, GROUPS_MAX));
	CHECK_FALSE(stages((struct txh_request){.lock = 1}, GROUPS_MAX));
}

static void the_origin_answers_at_the_last_vote(void)
{
	apply(request());
	CHECK_TRUE(sends(MSG_PREPARE) && sent.staged);
	vote(WRITER, 0, own_stamp() - 1);
	CHECK_OK(answer());
	CHECK_TRUE(sends(MSG_DECISION) && sent.commit && sent.stamp == LATE);
	CHECK_TRUE(proposes() && txh_last(&h, TSM_PROPOSE)->out.can_wait && !is_written());
	apply(proposal());
	CHECK_TRUE(is_written() && !sends(MSG_DECISION));
}

static void needs_its_decision_first(void)
{
	CHECK_TRUE(answer() == 1 && !sends(MSG_DECISION));
	CHECK_TRUE(proposes() && !txh_last(&h, TSM_PROPOSE)->out.can_wait);
	apply(proposal());
	CHECK_TRUE(answer() == 0 && is_written() && sends(MSG_DECISION) && sent.commit);
}

static void not_behind_a_fence(void)
{
	apply(request());
	vote(WRITER, 0, own_stamp());
	needs_its_decision_first();
}

static void nor_for_a_part_that_is_not_staged(void)
{
	apply(request());
	say((struct message){MSG_VOTE, WRITER, .staged = false}, 0);
	needs_its_decision_first();
}

static void nor_for_a_watched_key(void)
{
	watched = true;
	apply(request());
	vote(WRITER, 0, 0);
	needs_its_decision_first();
}

static void a_reader_stays_locked_until_the_decision(void)
{
	txn_if_absent(&m, key(THIRD));
	apply(request());
	vote(THIRD, 0, 0);
	vote(WRITER, 0, 0);
	CHECK_OK(answer());
	for (unsigned i = 0; i < h.out_count; i++)
		CHECK_TRUE(h.outs[i].out.kind != TSM_SEND || h.outs[i].out.group == WRITER);
	CHECK_FALSE(txh_last(&h, TSM_PROPOSE)->out.can_wait);
	apply(proposal());
	CHECK_TRUE(sends(MSG_DECISION) && txh_last(&h, TSM_SEND)->out.group == THIRD);
}

static void a_cancel_makes_the_origin_abort(void)
{
	struct buf abort;

	apply(request());
	apply(cancel());
	CHECK_TRUE(answer() == 1 && !sends(MSG_DECISION));
	abort = proposal();
	vote(WRITER, 0, 0);
	txh_tick(&h, NS_PER_S);
	CHECK_INT_EQ(answer(), 1);
	apply(abort);
	CHECK_TRUE(answer() == ERR_INTERRUPTED && !is_written());
}

static void nothing_aborts_an_answered_commit(void)
{
	apply(request());
	vote(WRITER, 0, 0);
	apply(cancel());
	CHECK_TRUE(answer() == 1 && !sends(MSG_DECISION));
	apply(closing());
	apply(request());
	CHECK_INT_EQ(answer(), 1);
	apply(txh_decide(ID, false, 0));
	txh_tick(&h, NS_PER_S); /* its DECIDE was lost */
	apply(proposal());
	CHECK_TRUE(is_written());
	CHECK_FALSE(txn__reply_kept(h.tsm[0], ID));
}

static void an_abort_from_before_the_staging_is_repeated(void)
{
	struct buf old, again;

	hold_key();
	apply(request());
	vote(WRITER, ERR_ABORTED, 0);
	old = proposal();
	free_key();
	again = proposal();
	apply(old);
	CHECK_INT_EQ(answer(), 1);
	apply(again);
	CHECK_ERR(answer(), ERR_ABORTED);
}

static void a_mark_may_pass_the_record(void)
{
	struct buf decide;

	apply(request());
	vote(WRITER, 0, 0);
	decide = proposal();
	txn_mini_reset(&m);
	txn_delete(&m, slice_of(keys[0].bytes, keys[0].len - 1));
	apply(txh_request(&(struct txh_request){CLIENT, 2, .mark = 1}, &m));
	apply(decide);
	CHECK_TRUE(is_written() && !txn__reply_kept(h.tsm[0], ID));
}

static void an_heir_counts_only_resolved_parts(void)
{
	apply(request());
	inherit();
	CHECK_TRUE(sends(MSG_RESOLVE) && sent.stamp == own_stamp());
	apply(cancel());
	CHECK_FALSE(proposes());
	vote(WRITER, ERR_ABORTED, 0);
	CHECK_FALSE(proposes());
	vote(WRITER, 0, 0);
	CHECK_FALSE(proposes());
	txh_tick(&h, NS_PER_S);
	CHECK_TRUE(sends(MSG_RESOLVE));
	resolved(WRITER, 0, 0);
	needs_its_decision_first();
}

static void inherit_three_parts(void)
{
	txn_put(&m, key(0), slice_str("a"));
	txn_put(&m, key(WRITER), slice_str("b"));
	txn_put(&m, key(THIRD), slice_str("c"));
	apply(request());
	inherit();
	resolved(THIRD, ERR_ABORTED, 0);
	CHECK_FALSE(proposes());
}

static void an_heir_aborts_after_a_refusal(void)
{
	inherit_three_parts();
	resolved(WRITER, 0, 0);
	apply(proposal());
	CHECK_TRUE(answer() == ERR_ABORTED && !is_written());
}

static void an_outcome_outweighs_a_refusal(void)
{
	inherit_three_parts();
	resolved(WRITER, 0, LATE);
	apply(proposal());
	CHECK_TRUE(is_written() && sends(MSG_DECISION) && sent.commit && sent.stamp == LATE);
}

static void an_unknown_ack_needs_a_proof(void)
{
	tell((struct message){MSG_ACK, WRITER, .commit = false});
	CHECK_FALSE(sends(MSG_END));
	apply(closing());
	tell((struct message){MSG_ACK, WRITER, .commit = false});
	CHECK_TRUE(sends(MSG_END));
}

static void an_early_ack_counts(void)
{
	struct buf decide;

	apply(request());
	vote(WRITER, 0, 0);
	decide = proposal();
	tell((struct message){MSG_ACK, WRITER, .commit = false});
	txh_tick(&h, TSM_LAZY_NS);
	CHECK_FALSE(proposes());
	apply(decide);
	txh_tick(&h, TSM_LAZY_NS);
	apply(proposal());
	CHECK_TRUE(sends(MSG_END));
}

/* ---- a participant ---- */

static void prepare(bool staged)
{
	struct buf b;

	txn_mini_reset(&m);
	txn_get(&m, key(0));
	txn_put(&m, key(0), slice_str("a"));
	b = txh_prepare(ID, WRITER, 0, false, &m);
	b.data[0] |= staged ? KIND_STAGED : 0;
	apply(b);
}

/* Returns the status of the answer. */
static int resolve(uint32_t from, uint64_t stamp)
{
	struct reply_head head = {.status = 1};

	tell((struct message){MSG_RESOLVE, from, .stamp = stamp});
	CHECK_FALSE(sends(MSG_RESOLVED));
	apply(proposal());
	if (sends(MSG_RESOLVED))
		CHECK_OK(txn__reply_decode_head(sent.body, &head, &(struct slice){}));
	return head.status;
}

static void a_refusal_fences_a_late_prepare(void)
{
	CHECK_ERR(resolve(WRITER, LATE), ERR_ABORTED);
	CHECK_ERR(resolve(WRITER, 1), ERR_ABORTED);
	txh_restart(&h);
	prepare(true);
	CHECK_TRUE(sends(MSG_VOTE) && sent.staged && sent.stamp == LATE);
	CHECK_TRUE(own_stamp() > LATE);
}

static void a_yes_raises_the_fence_too(void)
{
	prepare(true);
	CHECK_TRUE(sends(MSG_VOTE) && sent.stamp == 0);
	CHECK_OK(resolve(WRITER, LATE));
	CHECK_U64_EQ(sent.stamp, 0);
	prepare(true);
	CHECK_TRUE(sends(MSG_VOTE) && sent.stamp == LATE);
	CHECK_ERR(resolve(THIRD, 1), ERR_ABORTED);
}

static void an_outcome_keeps_stamp_and_vote(void)
{
	struct buf first = BUF_INIT;

	prepare(true);
	CHECK_TRUE(sends(MSG_VOTE) && buf_set(&first, sent.body) == 0);
	apply(txh_outcome(ID, WRITER, true, LATE));
	txh_restart(&h);
	CHECK_OK(resolve(WRITER, 1));
	CHECK_U64_EQ(sent.stamp, LATE);
	CHECK_SLICE_EQ(sent.body, buf_slice(&first));
	buf_release(&first);
}

static void a_part_that_is_not_staged_refuses(void)
{
	prepare(false);
	CHECK_TRUE(sends(MSG_VOTE) && !sent.staged);
	CHECK_ERR(resolve(WRITER, 1), ERR_ABORTED);
}

static void a_waiting_part_refuses_and_does_not_outlast_close(void)
{
	hold_key();
	prepare(true);
	CHECK_ERR(resolve(WRITER, 1), ERR_ABORTED);
	apply(closing());
	free_key();
	CHECK_TRUE(sends(MSG_VOTE) && !txn__tx_find(h.tsm[0], ID));
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)
static const struct check_test tests[] = {
	T(only_requests_that_write_in_known_groups_are_staged),
	T(the_origin_answers_at_the_last_vote),
	T(not_behind_a_fence),
	T(nor_for_a_part_that_is_not_staged),
	T(nor_for_a_watched_key),
	T(a_reader_stays_locked_until_the_decision),
	T(a_cancel_makes_the_origin_abort),
	T(nothing_aborts_an_answered_commit),
	T(an_abort_from_before_the_staging_is_repeated),
	T(a_mark_may_pass_the_record),
	T(an_heir_counts_only_resolved_parts),
	T(an_heir_aborts_after_a_refusal),
	T(an_outcome_outweighs_a_refusal),
	T(an_unknown_ack_needs_a_proof),
	T(an_early_ack_counts),
	T(a_refusal_fences_a_late_prepare),
	T(a_yes_raises_the_fence_too),
	T(an_outcome_keeps_stamp_and_vote),
	T(a_part_that_is_not_staged_refuses),
	T(a_waiting_part_refuses_and_does_not_outlast_close),
};
CHECK_MAIN(tests)
