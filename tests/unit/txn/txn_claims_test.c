/* Claims in one group's state machine. A second machine is opened anew before each entry. */
#include "base/bytes.h"
#include "tests/lib/txn_movers.h"

#define S	 (txm.source)
#define HOLDER	 TXM_CLIENT
#define STRANGER (TXM_CLIENT + 5)
#define PLACE	 TXM_FROM
#define KEY	 txm_key(PLACE, 'T', "")
#define FREE_KEY txm_key(3, 'T', "")
#define WAITS	 1

enum { READ = 2, POLL }; /* tokens */

static struct txn_claim held;
static uint64_t digest;

static int send_claim(const struct txn_claim *c)
{
	struct buf b = BUF_INIT;

	tsm_command_claim(&b, c, 0);
	return txm_apply(S, b);
}

static int claim(uint64_t session, uint16_t place)
{
	struct txn_claim c = {.place = place, .session = session, .sequence = ++txm.sequence};
	int status = send_claim(&c);

	if (status == 0)
		held = c;
	return status;
}

static void release(const struct txn_claim *c)
{
	struct buf b = BUF_INIT;

	tsm_command_release(&b, c, ++txm.sequence);
	(void)txm_apply(S, b);
	CHECK_OK(txh_reply(&S->h, c->session, txm.sequence));
}

static int batch(struct slice key, const char *value)
{
	int status;

	txm.m.claimant = HOLDER;
	status = txm_put(S, key, value);
	txm.m.claimant = 0;
	return status;
}

static void ask(uint64_t token, struct buf body)
{
	txh_forget_outs(&S->h);
	tsm_read(S->h.tsm[0], token, buf_slice(&body), S->h.now_ns);
	txh_tick(&S->h, 0);
	buf_release(&body);
	txn_mini_reset(&txm.m);
}

static void start_read(void)
{
	txn_get(&txm.m, KEY);
	ask(READ, txh_part(&txm.m));
}

static void start_poll(uint64_t session, uint64_t known)
{
	struct buf body = BUF_INIT;

	tsm_read_claims(&body, session, known);
	ask(POLL, body);
}

static int status_of(uint64_t token)
{
	for (const struct txh_out *o = S->h.outs; o < S->h.outs + S->h.out_count; o++)
		if (o->out.kind == TSM_READ_DONE && o->out.token == token)
			return txn__reply_open(o->out.bytes, &(struct dec){0});
	return WAITS;
}

static void note_wanted(void *ctx, const struct txn_claim *c, bool wanted)
{
	*(unsigned *)ctx |= (unsigned)wanted << c->place;
}

static unsigned wanted_places(uint64_t session)
{
	unsigned bits = 0;

	start_poll(session, 0);
	CHECK_OK(tsm_claims_decode(txh_last(&S->h, TSM_READ_DONE)->out.bytes, &digest, note_wanted,
				   &bits));
	return bits;
}

static struct buf take_proposal(struct txm_group *g)
{
	struct buf b = BUF_INIT;

	CHECK_OK(buf_set(&b, txh_last(&g->h, TSM_PROPOSE)->out.bytes));
	return b;
}

static void setup(void)
{
	txm_setup();
	CHECK_OK(txm_put(S, KEY, "old"));
	txm_pin(1, true);
	CHECK_OK(claim(HOLDER, PLACE));
}

static void only_covered_parts_of_the_holder_pass(void)
{
	CHECK_ERR(claim(STRANGER, PLACE), ERR_BUSY);
	CHECK_ERR(claim(HOLDER, 5), ERR_WRONG_SHARD);
	CHECK_OK(claim(STRANGER, 2));
	CHECK_ERR(batch(txm_key(2, 'T', ""), "x"), ERR_STALE);
	txn_delete_range(&txm.m, KEY, txm_key(2, 'T', ""));
	CHECK_ERR(batch(KEY, "x"), ERR_STALE);
	txn_delete_range(&txm.m, slice_of("\0\1", 2), slice_of("\0\2", 2));
	CHECK_OK(batch(KEY, "new"));
	CHECK_OK(txm_put(S, FREE_KEY, "x"));
	txm_check_value(S, 1, KEY, "old");
	txm.m.claimant = HOLDER;
	txm_check_value(S, 0, KEY, "new");
	CHECK_U64_EQ(wanted_places(0), 0);
	CHECK_TRUE(tsm_write_pending(S->h.tsm[0], KEY, (struct slice){0}));
}

static void a_request_names_only_its_own_session(void)
{
	struct buf b;

	txm.m.claimant = STRANGER;
	txn_delete(&txm.m, KEY);
	b = txm_request(S, 0, false);
	CHECK_ERR(tsm_request_check(buf_slice(&b), &digest, &digest, &(bool){0}), ERR_PROTO);
	buf_release(&b);
}

static void a_batch_raises_the_clock(void)
{
	txm.m.stamp_floor = txm.stamp + NS_PER_S;
	CHECK_OK(batch(KEY, "new"));
	CHECK_TRUE(txm.stamp > txm.m.stamp_floor);
}

static void a_read_waits_outside_the_log_and_wakes_the_poll(void)
{
	start_poll(HOLDER, TSM_NONE_WANTED);
	CHECK_INT_EQ(status_of(POLL), WAITS);
	start_read();
	CHECK_OK(status_of(POLL));
	CHECK_U64_EQ(wanted_places(HOLDER), 1u << PLACE);
	start_poll(HOLDER, digest);
	CHECK_INT_EQ(status_of(POLL), WAITS);
	CHECK_TRUE(!txm_follow(S, TSM_POLL_NS));
	CHECK_OK(status_of(POLL));
	CHECK_OK(batch(KEY, "new"));
	release(&held);
	CHECK_OK(status_of(READ));
}

static void a_parked_read_ends_with_time_or_the_reign(void)
{
	start_read();
	txh_tick(&S->h, NS_PER_S);
	CHECK_ERR(status_of(READ), ERR_BUSY);
	start_read();
	tsm_set_leading(S->h.tsm[0], false, S->h.now_ns);
	txh_tick(&S->h, 0);
	CHECK_ERR(status_of(READ), ERR_NOT_LEADER);
}

static void a_writer_hears_busy_at_the_release(void)
{
	uint64_t sequence = txm.sequence + 1;
	struct buf waits = BUF_INIT;
	struct tsm_wait w;

	CHECK_INT_EQ(txm_piece(102), WAITS);
	CHECK_TRUE(txh_last_message(&S->h, MSG_CANCEL, &(struct message){0}));
	txn_delete(&txm.m, FREE_KEY);
	CHECK_INT_EQ(txm_put(S, KEY, "x"), WAITS);
	CHECK_U64_EQ(S->h.tsm[0]->lock_count, 0);
	tsm_waits(S->h.tsm[0], &waits);
	memcpy(&w, waits.data, sizeof(w));
	buf_release(&waits);
	CHECK_TRUE(w.for_claim && w.holder == HOLDER && w.sequence == sequence);
	release(&held);
	CHECK_ERR(txh_reply(&S->h, TXM_CLIENT, sequence), ERR_BUSY);
	CHECK_ERR(txh_reply(&S->h, TXM_CLIENT + 2, 102), ERR_BUSY);
	txm_check_value(S, 0, KEY, "old");
}

static void an_interrupted_writer_does_not_hear_busy(void)
{
	struct buf b = BUF_INIT;

	CHECK_INT_EQ(txm_put(S, KEY, "x"), WAITS);
	tsm_command_cancel(&b, TXM_CLIENT, txm.sequence, ERR_INTERRUPTED);
	(void)txm_apply(S, b);
	CHECK_ERR(txn__reply_open(S->h.outs[0].out.bytes, &(struct dec){0}), ERR_INTERRUPTED);
}

static void a_coordinator_paces_the_retries_behind_an_old_claim(void)
{
	struct txf_key here = txf_key(0, 1, 'T', ""), there = txf_key(1, 1, 'T', "");
	struct message vote;

	start_read();
	txh_tick(&S->h, 2 * NS_PER_S);
	txn_delete(&txm.m, KEY);
	CHECK_ERR(txm_prepare(S, 1), ERR_BUSY);
	CHECK_TRUE(txh_last_message(&S->h, MSG_VOTE, &vote));
	txn_delete(&txm.m, txf_slice(&here));
	txn_delete(&txm.m, txf_slice(&there));
	(void)txm_apply(txm.meta,
			txh_request(&(struct txh_request){.client = vote.id.client, .sequence = 1},
				    &txm.m));
	txh_message(&txm.meta->h, &vote);
	CHECK_INT_EQ(txm_apply(txm.meta, take_proposal(txm.meta)), WAITS);
	CHECK_U64_EQ(txm.meta->h.tsm[0]->lock_count, 0);
	txh_tick(&txm.meta->h, NS_PER_S / 4);
	CHECK_INT_EQ(txh_reply(&txm.meta->h, vote.id.client, 1), WAITS);
	txh_tick(&txm.meta->h, NS_PER_S / 2);
	CHECK_ERR(txh_reply(&txm.meta->h, vote.id.client, 1), ERR_BUSY);
}

static void locks_outlast_a_release_that_overtakes_the_outcome(void)
{
	txm.m.claimant = HOLDER;
	txn_put(&txm.m, KEY, slice_str("new"));
	CHECK_OK(txm_prepare(S, 1));
	txm.m.claimant = 0;
	start_read();
	release(&held);
	CHECK_INT_EQ(status_of(READ), WAITS);
	CHECK_ERR(claim(STRANGER, PLACE), ERR_WOULD_BLOCK);
	txm_commit(S, 1);
	CHECK_OK(status_of(READ));
	txm_check_value(S, 0, KEY, "new");
	CHECK_OK(claim(STRANGER, PLACE));
}

static void late_commands_leave_a_newer_claim_alone(void)
{
	struct txn_claim old = held, overtaken = {PLACE, HOLDER, ++txm.sequence, 0};

	release(&old);
	release(&overtaken);
	CHECK_OK(send_claim(&old));
	CHECK_ERR(send_claim(&overtaken), ERR_ABORTED);
	CHECK_ERR(batch(KEY, "x"), ERR_STALE);
	CHECK_OK(claim(HOLDER, PLACE));
	release(&old);
	txh_restart(&S->h);
	CHECK_OK(batch(KEY, "x"));
}

static void pass_the_grace(void)
{
	CHECK_FALSE(txm_follow(S, 0));
	CHECK_FALSE(txm_follow(S, 599 * NS_PER_MS));
	start_read();
	CHECK_INT_EQ(status_of(READ), WAITS);
	CHECK_TRUE(txm_follow(S, NS_PER_MS));
	CHECK_OK(status_of(READ));
}

static void close_and_floor_end_claims(void)
{
	struct buf close = BUF_INIT, floor = BUF_INIT;

	start_poll(HOLDER, TSM_NONE_WANTED);
	tsm_command_close(&close, HOLDER);
	CHECK_OK(txm_apply(S, close));
	CHECK_ERR(status_of(POLL), ERR_SESSION);
	CHECK_ERR(batch(KEY, "late"), ERR_SESSION);
	pass_the_grace();
	CHECK_OK(claim(STRANGER, PLACE));
	tsm_command_floor(&floor, STRANGER + 1);
	CHECK_OK(txm_apply(S, floor));
	pass_the_grace();
}

static void put_reference(struct slice key, struct slice target)
{
	uint8_t number[8];

	le64_put(number, be64_get(target.p + 2));
	txn_put(&txm.m, key, slice_of(number, 8));
	CHECK_OK(txm_apply(S, txm_request(S, 0, false)));
}

static int follow(struct slice key)
{
	txn_get_ref(&txm.m, txn_get(&txm.m, key), 0, 'T', slice_str(""));
	CHECK_OK(txm_read(S, 0));
	return txm.r.reads[1].value.status;
}

static void no_reference_crosses_the_border(void)
{
	put_reference(FREE_KEY, KEY);
	CHECK_ERR(follow(FREE_KEY), ERR_ELSEWHERE);
	CHECK_U64_EQ(wanted_places(0), 0);
	txn_get_ref(&txm.m, txn_get(&txm.m, FREE_KEY), 0, 'T', slice_str(""));
	CHECK_ERR(txm_prepare(S, 1), ERR_BUSY);
	txn_delete(&txm.m, FREE_KEY);
	CHECK_OK(txm_prepare(S, 2)); /* the holder does not wait for this lock */
	txm.m.claimant = HOLDER;
	put_reference(KEY, FREE_KEY);
	CHECK_ERR(follow(KEY), ERR_ELSEWHERE);
	put_reference(KEY, KEY);
	CHECK_OK(follow(KEY));
}

static void a_scan_of_many_places_bars_new_claims_for_a_while(void)
{
	txn_scan(&txm.m, KEY, FREE_KEY, 10);
	ask(READ, txh_part(&txm.m));
	(void)txm_apply(S, take_proposal(S));
	CHECK_U64_EQ(wanted_places(0), 1u << PLACE);
	CHECK_U64_EQ(wanted_places(HOLDER), 0); /* not shared */
	CHECK_ERR(claim(HOLDER, 2), ERR_ABORTED);
	release(&held);
	CHECK_OK(status_of(READ));
	S->h.clock_ns += NS_PER_S;
	CHECK_OK(claim(HOLDER, 2));
}

static void a_scan_wants_no_claim_behind_its_page(void)
{
	CHECK_OK(txm_put(S, txm_key(0, 'T', "a"), "x"));
	CHECK_OK(txm_put(S, txm_key(0, 'T', "b"), "x"));
	for (uint32_t limit = 1; limit <= 3; limit++) {
		txn_scan(&txm.m, txm_key(0, 'T', ""), FREE_KEY, limit);
		ask(READ, txh_part(&txm.m));
		CHECK_INT_EQ(status_of(READ), limit == 1 ? 0 : WAITS);
	}
}

static void a_reference_waits_for_no_batch(void)
{
	put_reference(FREE_KEY, KEY);
	txm.m.claimant = HOLDER;
	txn_delete(&txm.m, KEY);
	CHECK_OK(txm_prepare(S, 1));
	txm.m.claimant = 0;
	CHECK_ERR(follow(FREE_KEY), ERR_ELSEWHERE);
}

static void a_claimant_without_a_claim_changes_nothing(void)
{
	struct buf keyless = BUF_INIT;

	txn__part_head(&keyless, PART_CLAIMED, 0, 0, 0);
	enc_u64(&keyless, STRANGER);
	enc_u64(&keyless, INT64_MAX);
	CHECK_FALSE(txn__decode_part(S->h.tsm[0], buf_slice(&keyless)));
	buf_release(&keyless);
	txm.m.claimant = HOLDER;
	CHECK_ERR(txm_put(txm.target, txm_key(5, 'T', ""), "x"), ERR_PROTO);
	CHECK_U64_EQ(txm.target->h.tsm[0]->reply_count, 0);
}

static void a_snapshot_holds_only_without_claims(void)
{
	uint64_t clock;

	CHECK_ERR(txm_pin_command(S, TSM_PIN_HOLD, 2, 0), ERR_WOULD_BLOCK);
	CHECK_U64_EQ(wanted_places(0), 1u << PLACE);
	CHECK_OK(txm_pin_command(S, TSM_PIN_BAR, 2, TSM_BAR_MS_MAX));
	CHECK_U64_EQ(txm.stamp, 0);
	CHECK_OK(batch(KEY, "new"));
	release(&held);
	CHECK_ERR(claim(HOLDER, 2), ERR_ABORTED);
	txm_pin(3, false);
	CHECK_OK(txm_pin_command(S, TSM_PIN_HOLD, 4, 0));
	clock = txm.stamp;
	CHECK_ERR(claim(HOLDER, 2), ERR_ABORTED);
	CHECK_OK(txm_pin_command(S, TSM_PIN_RELEASE, 4, clock));
	CHECK_OK(claim(HOLDER, 2));
}

static void a_move_freezes_only_without_claims(void)
{
	struct txn_claim inside = held;

	CHECK_OK(claim(HOLDER, TXM_TO));
	txm_begin();
	CHECK_ERR(txm_tell(TSM_MOVE_FREEZE), ERR_BUSY);
	CHECK_U64_EQ(wanted_places(0), 1u << PLACE);
	CHECK_OK(batch(KEY, "new"));
	release(&inside);
	CHECK_ERR(claim(HOLDER, PLACE), ERR_ABORTED);
	CHECK_OK(txm_tell(TSM_MOVE_FREEZE));
	S->h.clock_ns += TSM_BAR_MS_MAX * NS_PER_MS;
	CHECK_ERR(claim(HOLDER, PLACE), ERR_ABORTED);
	txm_give();
	txm_finish();
	txm_check_value(txm.target, 0, KEY, "new");
	CHECK_OK(batch(FREE_KEY, "x"));
}

static void spoil_and_audit(void *which)
{
	struct claims *s = &S->h.tsm[0]->claims;

	switch (*(int *)which) {
	case 0:
		s->items[0].wanted = false;
		break;
	case 1:
		s->items[0].release_ns = 1;
		break;
	case 2:
		s->items[0].closed = true;
		break;
	case 3:
		s->ever = 0;
		break;
	default:
		s->items[1].place = 3; /* a stranger has a lock there */
		break;
	}
	tsm_audit(S->h.tsm[0]);
}

static void the_audit_finds_broken_invariants(void)
{
	CHECK_OK(claim(HOLDER, 2));
	txn_delete(&txm.m, FREE_KEY);
	CHECK_OK(txm_prepare(S, 1));
	start_read();
	tsm_audit(S->h.tsm[0]);
	for (int which = 0; which < 5; which++)
		CHECK_ABORTS(spoil_and_audit, &which);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, txm_teardown, only_covered_parts_of_the_holder_pass),
	CHECK_TEST_WITH(setup, txm_teardown, a_request_names_only_its_own_session),
	CHECK_TEST_WITH(setup, txm_teardown, a_batch_raises_the_clock),
	CHECK_TEST_WITH(setup, txm_teardown, a_read_waits_outside_the_log_and_wakes_the_poll),
	CHECK_TEST_WITH(setup, txm_teardown, a_parked_read_ends_with_time_or_the_reign),
	CHECK_TEST_WITH(setup, txm_teardown, a_writer_hears_busy_at_the_release),
	CHECK_TEST_WITH(setup, txm_teardown, an_interrupted_writer_does_not_hear_busy),
	CHECK_TEST_WITH(setup, txm_teardown, a_coordinator_paces_the_retries_behind_an_old_claim),
	CHECK_TEST_WITH(setup, txm_teardown, locks_outlast_a_release_that_overtakes_the_outcome),
	CHECK_TEST_WITH(setup, txm_teardown, late_commands_leave_a_newer_claim_alone),
	CHECK_TEST_WITH(setup, txm_teardown, close_and_floor_end_claims),
	CHECK_TEST_WITH(setup, txm_teardown, no_reference_crosses_the_border),
	CHECK_TEST_WITH(setup, txm_teardown, a_scan_of_many_places_bars_new_claims_for_a_while),
	CHECK_TEST_WITH(setup, txm_teardown, a_scan_wants_no_claim_behind_its_page),
	CHECK_TEST_WITH(setup, txm_teardown, a_reference_waits_for_no_batch),
	CHECK_TEST_WITH(setup, txm_teardown, a_claimant_without_a_claim_changes_nothing),
	CHECK_TEST_WITH(setup, txm_teardown, a_snapshot_holds_only_without_claims),
	CHECK_TEST_WITH(setup, txm_teardown, a_move_freezes_only_without_claims),
	CHECK_TEST_WITH(setup, txm_teardown, the_audit_finds_broken_invariants),
};

CHECK_MAIN(tests)
