/* The leader's side of the rules of docs/internals/leases.md, on real replicas. */
#include "base/err.h"
#include "tests/lib/kv_lessor_fixture.h"

#define MS NS_PER_MS

static struct kv_news *const ann = &klf.holders[ANN].last;

static void setup(void)
{
	klf_open(1, 1000);
	CHECK_TRUE(klf_done(klf_write(PLAIN, "5I=a 5Dx=b 6I=@1")));
}

static void teardown(void)
{
	klf_close();
}

static void three_members(void)
{
	klf_close();
	klf_open(3, 1000);
}

static void check_waits_for(uint64_t call, uint64_t ns)
{
	klf_pass(ns - 1);
	CHECK_FALSE(klf_done(call));
	klf_pass(1);
	CHECK_TRUE(klf_done(call));
}

static void check_waits_for_ack(uint64_t call, enum klf_who who)
{
	CHECK_FALSE(klf_done(call));
	CHECK_TRUE(klf.holders[who].last.awaited);
	klf_call(who, KV_LEASED_ACK);
	CHECK_TRUE(klf_done(call));
}

/* ---- reigns ---- */

static void rule_01_a_lease_counts_from_the_request(void)
{
	uint64_t sent_ns = klf.group.now_ns + KLF_AHEAD_NS;

	klf.leader->hold_jobs = true;
	klf_read(ANN, "5I");
	klf_pass(100 * MS);
	klf.leader->hold_jobs = false;
	klf_pass(0);
	CHECK_STR_EQ(klf_told(ANN), "5I=a");
	CHECK_U64_EQ(ann->until_ns, sent_ns + 225 * MS);
	check_waits_for(klf_write(PLAIN, "5I=c"), 150 * MS);
}

static void rule_01_a_lease_ends_with_the_leaders(void)
{
	struct paxos_status s;

	three_members();
	klf.leader->cut = true;
	klf_pass(100 * MS);
	CHECK_STR_EQ(klf_ask(ANN, "5I"), "5I-");
	kv_replica_status(klf.leader->replica, klf.group.now_ns, &s);
	CHECK_U64_EQ(ann->until_ns, s.lease_until_ns + KLF_AHEAD_NS - 25 * MS);
}

static void rule_04_the_next_reign_begins_after_the_lease(void)
{
	uint64_t until_ns;

	three_members();
	klf_read(ANN, "5I");
	until_ns = ann->until_ns;
	kv_replica_hand_over(klf.leader->replica, &(struct kv_time){.mono_ns = klf.group.now_ns});
	klf_pass(until_ns - KLF_AHEAD_NS - klf.group.now_ns);
	klf_call(ANN, KV_LEASED_RENEW);
	CHECK_U64_EQ(ann->until_ns, until_ns);
	CHECK_U64_EQ(krf_serving(&klf.group), klf.leader->id);
	klf_pass(30 * MS);
	CHECK_TRUE(krf_elect(&klf.group) != klf.leader->id);
}

static void rule_05_a_single_member_waits_after_a_restart(void)
{
	uint64_t end_ns = klf.group.now_ns + 250 * MS, call;

	krf_stop(&klf.group, 1);
	krf_start(&klf.group, 1);
	krf_elect(&klf.group);
	call = klf_write(PLAIN, "5I=c");
	CHECK_TRUE(klf_done(klf_write(PLAIN, "5L=c"))); /* cannot be leased */
	check_waits_for(call, end_ns - klf.group.now_ns);
}

static void a_command_that_waits_ends_with_the_reign(void)
{
	uint64_t call;

	klf_hold(ANN, "5I");
	call = klf_write(BOB, "5I=c");
	kv_replica_refuse(klf.leader->replica, ERR_IO, "the disk failed");
	CHECK_ERR(krf_answer(&klf.group, call, NULL), ERR_AMNESIA);
	CHECK_STR_EQ(klf_ask(ANN, "6I"), "");
	CHECK_U64_EQ(klf_status().grants, 0);
}

/* ---- facts ---- */

static void rule_06_a_command_that_waits_bars_its_objects(void)
{
	uint64_t call;

	klf_hold(ANN, "5I");
	call = klf_write(PLAIN, "5I=c 6I=d"); /* nobody holds 6 */
	CHECK_STR_EQ(klf_ask(BOB, "5I 6I 7I"), "7I-");
	check_waits_for_ack(call, ANN);
	CHECK_STR_EQ(klf_ask(BOB, "5I 6I"), "5I=c 6I=d");
}

static void rule_06_a_command_bars_a_read_that_came_before_it(void)
{
	klf_hold(ANN, "5I");
	klf.leader->hold_jobs = true;
	klf_read(BOB, "5I 7I");
	klf_write(PLAIN, "5I=c");
	klf.leader->hold_jobs = false;
	klf_pass(0);
	CHECK_STR_EQ(klf_told(BOB), "7I-");
}

static void rule_07_facts_from_before_the_slot_are_not_told(void)
{
	klf.leader->hold_log = true;
	klf_write(PLAIN, "5I=c");
	CHECK_STR_EQ(klf_ask(ANN, "5I 7I"), "7I-");
	klf.leader->hold_log = false;
	klf_pass(0);
	CHECK_STR_EQ(klf_ask(ANN, "5I"), "5I=c");
}

static void rule_07_a_writer_does_not_learn_an_overwritten_value(void)
{
	klf.leader->hold_jobs = true;
	klf_write(ANN, "5I=c");
	klf_write(ANN, "5I=d");
	klf.leader->hold_jobs = false;
	klf_pass(0);
	CHECK_STR_EQ(klf_told(ANN), "5I? 5I=d");
}

static void rule_08_prepared_and_waiting_writes_hide_their_keys(void)
{
	uint64_t call;

	klf_prepare(PLAIN, "5Dy=c");
	call = klf_write(PLAIN, "5Dy=d 6I=d");
	CHECK_FALSE(klf_done(call));
	CHECK_STR_EQ(klf_ask(ANN, "5Dy 5D..5E 6I 5I"), "5Dy? 6I? 5I=a");
	klf_commit(PLAIN);
	CHECK_TRUE(klf_done(call));
	CHECK_STR_EQ(klf_ask(ANN, "5D..5E 6I"), "5D..5E 5Dx=b 5Dy=d 6I=d");
}

static void rule_09_a_repeated_reply_grants_nothing(void)
{
	klf_write(ANN, "5I=c");
	CHECK_STR_EQ(klf_told(ANN), "5I=c");
	klf_pass(NS_PER_S);
	CHECK_TRUE(klf_done(klf_write(PLAIN, "5I=d")));
	(void)klf_told(ANN);
	klf.group.sequence -= 2;
	CHECK_TRUE(klf_done(klf_write(ANN, "5I=c")));
	CHECK_STR_EQ(klf_told(ANN), "");
	CHECK_STR_EQ(klf_ask(ANN, "5I"), "5I=d");
}

/* ---- recalls ---- */

static void rule_10_a_request_waits_for_each_holder(void)
{
	uint64_t call;

	klf_hold(ANN, "5I");
	klf_hold(BOB, "5D..5E");
	call = klf_write(PLAIN, "5Dy=c 5I=c");
	CHECK_STR_EQ(klf_told(ANN), "5Dy? 5I?");
	CHECK_STR_EQ(klf_told(BOB), "5Dy? 5I?");
	CHECK_TRUE(klf_done(klf_write(PLAIN, "6I=c")));
	klf_call(ANN, KV_LEASED_ACK);
	check_waits_for_ack(call, BOB);
}

static void check_prepare_recalls(enum klf_who sender)
{
	uint64_t slot = kv_apply_applied(klf.leader->apply);

	klf_hold(ANN, "5I");
	klf_prepare(sender, "5I=c");
	CHECK_STR_EQ(klf_told(ANN), "5I?");
	CHECK_U64_EQ(kv_apply_applied(klf.leader->apply), slot);
	klf_call(ANN, KV_LEASED_ACK);
	CHECK_U64_EQ(kv_apply_applied(klf.leader->apply), slot + 1);
}

static void rule_10_a_prepare_waits_too(void)
{
	check_prepare_recalls(PLAIN);
}

static void rule_10_ranges_recall_an_object_or_everything(void)
{
	uint64_t call;

	klf_hold(ANN, "5I 6I");
	call = klf_write(PLAIN, "5..6-");
	CHECK_STR_EQ(klf_told(ANN), "5?");
	check_waits_for_ack(call, ANN);
	(void)klf_told(ANN);
	call = klf_write(PLAIN, "1..8-");
	CHECK_STR_EQ(klf_told(ANN), "?");
	CHECK_STR_EQ(klf_ask(BOB, "6I"), "");
	check_waits_for_ack(call, ANN);
}

static void rule_10_a_lapsed_holder_is_told_but_not_awaited(void)
{
	klf_hold(ANN, "5I");
	klf_pass(200 * MS);
	klf.leader->hold_jobs = true;
	klf_write(PLAIN, "5I=c");
	CHECK_STR_EQ(klf_told(ANN), "5I?");
	CHECK_FALSE(ann->awaited);
	CHECK_FALSE(STAILQ_EMPTY(&klf.leader->jobs));
}

static void rule_12_a_writer_is_spared_unless_it_was_told_since(void)
{
	uint64_t call;

	klf_hold(ANN, "5I");
	CHECK_TRUE(klf_done(klf_write(ANN, "5I=c")));
	CHECK_STR_EQ(klf_told(ANN), "5I=c");
	ann->number--; /* that news crosses the next command */
	call = klf_write(ANN, "5I=d");
	CHECK_STR_EQ(klf_told(ANN), "5I?");
	check_waits_for_ack(call, ANN);
}

static void rule_12_a_writer_of_another_tenure_is_not_spared(void)
{
	klf_hold(ANN, "5I");
	ann->tenure.ballot--;
	check_waits_for_ack(klf_write(ANN, "5I=c"), ANN);
}

static void rule_12_without_a_waiver_a_participant_recalls_the_sender(void)
{
	check_prepare_recalls(ANN);
	klf_commit(ANN);
	CHECK_STR_EQ(klf_told(ANN), "5I=c 5I=c"); /* decided, and carried out */
}

static void rule_13_a_closed_connection_keeps_its_grants(void)
{
	klf_hold(ANN, "5I");
	kv_replica_forget(klf.leader->replica, ANN);
	klf_call(BOB, KV_LEASED_RENEW);
	kv_replica_forget(klf.leader->replica,
			  BOB); /* without a lease: the leader tidies up at once */
	klf_pass(100 * MS);
	check_waits_for(klf_write(PLAIN, "5I=c"), 100 * MS);
	CHECK_STR_EQ(klf_told(ANN), "");
	CHECK_U64_EQ(klf_status().grants, 0);
}

static void rule_13_a_grant_that_was_taken_back_counts_until_acknowledged(void)
{
	klf_close();
	klf_open(1, 8);
	CHECK_CONTAINS(klf_ask(ANN, "1I 2I 3I 4I 5I 6I 7I 8I"), "8I- 1?");
	klf_pass(249 * MS);
	klf_write(PLAIN, "0I=c"); /* each command makes the leader look for room */
	check_waits_for_ack(klf_write(PLAIN, "1I=c"), ANN);
	CHECK_TRUE(klf_done(klf_write(PLAIN, "1I=d")));
}

static void a_holder_that_leaves_is_not_awaited(void)
{
	uint64_t call;

	klf_hold(ANN, "5I 6I");
	call = klf_write(PLAIN, "5I=c");
	ann->number--;
	klf_call(ANN, KV_LEASED_LEAVE);
	CHECK_TRUE(klf_done(call));
	CHECK_TRUE(klf_done(klf_write(PLAIN, "6I=c")));
}

/* ---- news ---- */

static void rule_16_a_renewal_comes_behind_the_recall(void)
{
	struct kv_news before;
	uint64_t call;

	klf_hold(ANN, "5I");
	before = *ann;
	call = klf_write(PLAIN, "5I=c");
	*ann = before; /* the recall is lost */
	klf_call(ANN, KV_LEASED_RENEW);
	CHECK_U64_EQ(ann->number, before.number + 2);
	CHECK_U64_EQ(ann->until_ns, before.until_ns + 50 * MS);
	check_waits_for(call, 200 * MS);
}

static void rule_17_an_acknowledgement_counts_for_its_tenure(void)
{
	uint64_t *const fields[] = {&ann->tenure.ballot, &ann->tenure.holder, &ann->number};
	uint64_t call;

	klf_hold(ANN, "5I");
	call = klf_write(PLAIN, "5I=c");
	for (unsigned i = 0; i < 3; i++) {
		++*fields[i];
		klf_call(ANN, KV_LEASED_ACK);
		klf_call(ANN, KV_LEASED_LEAVE);
		CHECK_FALSE(klf_done(call));
		--*fields[i];
	}
	check_waits_for_ack(call, ANN);
}

/* ---- access times ---- */

static void an_access_time_is_told_afterwards(void)
{
	klf_hold(ANN, "6I");
	CHECK_TRUE(klf_done(klf_write(BOB, "6I~")));
	CHECK_STR_EQ(klf_told(ANN), "6I?");
	CHECK_FALSE(ann->awaited);
	CHECK_STR_EQ(klf_told(BOB), "6I=@8");
}

static void a_write_behind_an_access_time_recalls(void)
{
	klf_hold(ANN, "6I");
	check_waits_for_ack(klf_write(PLAIN, "6I~ 6I=c"), ANN);
}

static void an_access_time_without_memory_makes_holders_forget_all(void)
{
	for (unsigned i = 0; i < 2; i++) {
		struct kv_job *job;

		klf_hold(ANN, "6I");
		klf.leader->hold_jobs = true;
		klf_write(PLAIN, "6I~");
		job = container_of(STAILQ_FIRST(&klf.leader->jobs), struct kv_job, work);
		(i ? &job->facts : &job->wishes)->failed = true;
		klf.leader->hold_jobs = false;
		klf_pass(0);
		CHECK_STR_EQ(klf_told(ANN), "?");
	}
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, rule_01_a_lease_counts_from_the_request),
	CHECK_TEST_WITH(setup, teardown, rule_01_a_lease_ends_with_the_leaders),
	CHECK_TEST_WITH(setup, teardown, rule_04_the_next_reign_begins_after_the_lease),
	CHECK_TEST_WITH(setup, teardown, rule_05_a_single_member_waits_after_a_restart),
	CHECK_TEST_WITH(setup, teardown, a_command_that_waits_ends_with_the_reign),
	CHECK_TEST_WITH(setup, teardown, rule_06_a_command_that_waits_bars_its_objects),
	CHECK_TEST_WITH(setup, teardown, rule_06_a_command_bars_a_read_that_came_before_it),
	CHECK_TEST_WITH(setup, teardown, rule_07_facts_from_before_the_slot_are_not_told),
	CHECK_TEST_WITH(setup, teardown, rule_07_a_writer_does_not_learn_an_overwritten_value),
	CHECK_TEST_WITH(setup, teardown, rule_08_prepared_and_waiting_writes_hide_their_keys),
	CHECK_TEST_WITH(setup, teardown, rule_09_a_repeated_reply_grants_nothing),
	CHECK_TEST_WITH(setup, teardown, rule_10_a_request_waits_for_each_holder),
	CHECK_TEST_WITH(setup, teardown, rule_10_a_prepare_waits_too),
	CHECK_TEST_WITH(setup, teardown, rule_10_ranges_recall_an_object_or_everything),
	CHECK_TEST_WITH(setup, teardown, rule_10_a_lapsed_holder_is_told_but_not_awaited),
	CHECK_TEST_WITH(setup, teardown, rule_12_a_writer_is_spared_unless_it_was_told_since),
	CHECK_TEST_WITH(setup, teardown, rule_12_a_writer_of_another_tenure_is_not_spared),
	CHECK_TEST_WITH(setup, teardown, rule_12_without_a_waiver_a_participant_recalls_the_sender),
	CHECK_TEST_WITH(setup, teardown, rule_13_a_closed_connection_keeps_its_grants),
	CHECK_TEST_WITH(setup, teardown,
			rule_13_a_grant_that_was_taken_back_counts_until_acknowledged),
	CHECK_TEST_WITH(setup, teardown, a_holder_that_leaves_is_not_awaited),
	CHECK_TEST_WITH(setup, teardown, rule_16_a_renewal_comes_behind_the_recall),
	CHECK_TEST_WITH(setup, teardown, rule_17_an_acknowledgement_counts_for_its_tenure),
	CHECK_TEST_WITH(setup, teardown, an_access_time_is_told_afterwards),
	CHECK_TEST_WITH(setup, teardown, a_write_behind_an_access_time_recalls),
	CHECK_TEST_WITH(setup, teardown, an_access_time_without_memory_makes_holders_forget_all),
};
CHECK_MAIN(tests)
