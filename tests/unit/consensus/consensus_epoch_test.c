/* Changes of members: rules 1 to 9 and 15 of membership.md, on five real cores. Nodes 1 to 3 are
 * the members of epoch 2, node 1 leads; nodes 4 and 5 are learners. */
#include "base/err.h"
#include "tests/lib/check.h"
#include "tests/lib/paxos_hand.h"

#define NODES 5u
#define BOOT  77u

static struct hand h[NODES + 1];

static paxos_ballot ballot(uint64_t epoch, uint64_t n, uint32_t node)
{
	return PAXOS_BALLOT((epoch << PAXOS_EPOCH_SHIFT) + n, node);
}

/* The nodes of @set ("124") talk until they are quiet. What they send to others is lost. */
static void talk(const char *set)
{
	for (size_t sent = 1; sent > 0;) {
		sent = 0;
		for (const char *a = set; *a; a++) {
			struct hand *from = &h[*a - '0'];
			size_t records = from->disk_count;

			hand_persist(from);
			hand_apply(from);
			sent += from->disk_count - records;
			for (const char *b = set; *b; b++)
				sent += hand_carry(from, &h[*b - '0']);
			hand_clear(from);
		}
	}
}

static void pass(const char *set, unsigned ms)
{
	for (; ms >= 10; ms -= 10) {
		for (uint32_t id = 1; id <= NODES; id++) {
			if (strchr(set, (int)('0' + id)))
				hand_run(&h[id], 10 * HAND_MS);
			else
				h[id].now_ns += 10 * HAND_MS;
		}
		talk(set);
	}
}

static void setup(void)
{
	for (uint32_t id = 1; id <= NODES; id++) {
		hand_config(&h[id], id, 3);
		h[id].cfg.epoch = 2;
		hand_start(&h[id], 0, true);
		paxos_set_boot(h[id].p, BOOT);
	}
	pass("12345", 600);
	CHECK_TRUE(hand_status(&h[1]).serving);
}

static void teardown(void)
{
	for (uint32_t id = 1; id <= NODES; id++)
		hand_release(&h[id]);
}

/* The first of @members is the founder. */
static struct paxos_epoch epoch_of(uint64_t number, const char *members)
{
	struct paxos_epoch e = {.number = number, .founder = *members - '0', .founder_boot = BOOT};

	while (*members)
		e.members[e.member_count++] = *members++ - '0';
	return e;
}

static int change(uint32_t leader, uint64_t number, const char *members)
{
	struct paxos_epoch e = epoch_of(number, members);

	return hand_step(&h[leader], &(struct paxos_event){.kind = PAXOS_EV_CHANGE, .epoch = &e});
}

/* Node 1 alone accepts the slots 2 to 6; then node 2 leads, with a no-op in slot 2. */
static void leave_a_long_tail(void)
{
	for (unsigned i = 0; i < 5; i++)
		CHECK_OK(hand_propose(&h[1], "stale"));
	talk("1");
	pass("23", 1000);
	CHECK_TRUE(hand_status(&h[2]).serving);
}

static void rule_01_a_stop_waits_for_grants(void)
{
	uint64_t end = paxos_grant(h[1].p, h[1].now_ns + 100 * HAND_MS);

	CHECK_OK(change(1, 3, "124"));
	CHECK_U64_EQ(paxos_grant(h[1].p, end + HAND_MS), 0);
	pass("1234", 90);
	CHECK_TRUE(hand_status(&h[1]).serving && hand_status(&h[1]).last == 1);
	pass("1234", 10);
	CHECK_U64_EQ(hand_status(&h[4]).epoch, 3);
}

static void rule_01_a_stop_waits_for_the_last_process(void)
{
	CHECK_OK(change(1, 3, "1"));
	talk("123");
	hand_restart(&h[1], 0);
	pass("1", 20);
	CHECK_OK(change(1, 4, "4"));
	pass("14", 200);
	CHECK_U64_EQ(hand_status(&h[1]).epoch, 3);
	pass("14", 50);
	CHECK_TRUE(hand_status(&h[4]).serving);
}

static void rule_01_nothing_follows_a_stop(void)
{
	CHECK_OK(change(1, 3, "124"));
	hand_persist(&h[1]);
	CHECK_FALSE(paxos_lease_valid(h[1].p, h[1].now_ns));
	CHECK_ERR(hand_propose(&h[1], "x"), ERR_BUSY);
	CHECK_ERR(change(1, 3, "125"), ERR_NOT_LEADER);
}

static void rule_02_an_adopted_stop_ends_the_log(void)
{
	leave_a_long_tail();
	CHECK_OK(change(2, 3, "345"));
	hand_carry(&h[2], &h[3]);
	hand_persist(&h[3]);
	pass("1345", 2500);
	CHECK_U64_EQ(hand_status(&h[4]).epoch_slot, 3);
	CHECK_U64_EQ(hand_status(&h[4]).commit, 4);
	CHECK_STR_EQ(hand_chosen(&h[1], 4), "");
}

static void rule_02_a_stop_of_a_minority_may_be_lost(void)
{
	CHECK_OK(change(1, 3, "145"));
	talk("145");
	pass("23", 1000);
	pass("12345", 500);
	CHECK_TRUE(hand_status(&h[2]).serving);
	CHECK_TRUE(hand_status(&h[1]).epoch == 2 && hand_status(&h[1]).commit == 2);
}

static void rule_03_a_stop_is_void_elsewhere(void)
{
	struct paxos_epoch e = epoch_of(3, "4"), next;
	struct buf data = BUF_INIT;

	e.slot = 9;
	paxos_epoch_encode(&e, &data);
	for (uint64_t slot = 9; slot <= 10; slot++) {
		struct paxos_entry *stop = paxos_entry_new(PAXOS_STOP, 1, slot, 0, buf_slice(&data));

		for (uint64_t number = 1; number <= 3; number++)
			CHECK_INT_EQ(paxos_entry_stops(stop, number, &next), slot == 9 && number == 2);
		paxos_entry_unref(stop);
	}
	buf_release(&data);
	CHECK_ERR(change(1, 4, "4"), ERR_NOT_LEADER);
	CHECK_ERR(change(1, 3, "45"), ERR_INVAL);
}

static void rule_04_a_newer_message_only_makes_it_ask(void)
{
	struct paxos_message m = hand_message(&h[1], PAXOS_PREPARE, 2);
	paxos_ballot promised = hand_status(&h[1]).ballot;

	m.epoch = 3;
	m.ballot = ballot(3, 1, 2);
	m.first = 1;
	hand_recv(&h[1], &m);
	CHECK_TRUE(hand_is(&h[1], PAXOS_FOLLOWER));
	CHECK_TRUE(hand_status(&h[1]).epoch == 2 && hand_status(&h[1]).ballot == promised);
	CHECK_U64_EQ(hand_count(&h[1], PAXOS_LEARN_REQUEST, 2), 1);
}

static void rule_05_what_lies_above_is_ignored(void)
{
	leave_a_long_tail();
	CHECK_OK(change(2, 3, "1"));
	talk("123");
	CHECK_TRUE(hand_status(&h[1]).serving && hand_status(&h[1]).last == 4);
	hand_restart(&h[1], 0);
	CHECK_U64_EQ(hand_status(&h[1]).last, 4);
	h[1].cfg.epoch = h[1].cfg.epoch_slot = 3; /* its engine has the STOP */
	h[1].cfg.member_count = 1;
	hand_restart(&h[1], 3);
	CHECK_U64_EQ(hand_status(&h[1]).last, 4);
}

static void rule_06_the_founder_leads_at_once(void)
{
	CHECK_OK(change(1, 3, "453"));
	talk("12345");
	CHECK_TRUE(hand_status(&h[4]).serving);
	CHECK_U64_EQ(hand_status(&h[5]).ballot, ballot(3, 0, 4));
	CHECK_U64_EQ(hand_status(&h[1]).leader, 4);
}

static void rule_06_another_process_founds_nothing(void)
{
	paxos_set_boot(h[4].p, BOOT + 1);
	CHECK_OK(change(1, 3, "453"));
	pass("12345", 500);
	CHECK_U64_EQ(hand_status(&h[5]).ballot, ballot(3, 1, 4));
}

static void rule_07_a_promise_proves_the_stop(void)
{
	CHECK_OK(change(1, 3, "451"));
	hand_carry(&h[1], &h[2]);
	talk("2");
	talk("13");
	hand_restart(&h[1], 0);
	hand_restart(&h[2], 0);
	CHECK_TRUE(hand_status(&h[1]).epoch == 3 && hand_status(&h[1]).commit == 2);
	CHECK_TRUE(hand_status(&h[2]).epoch == 2 && hand_status(&h[2]).last == 2);
}

static void rule_08_the_silence_lasts_across_epochs(void)
{
	hand_restart(&h[3], 0);
	CHECK_OK(change(1, 3, "423"));
	talk("123");
	for (uint32_t id = 2; id <= 3; id++) {
		struct paxos_message m = hand_message(&h[id], PAXOS_PREPARE, 4);

		CHECK_U64_EQ(hand_status(&h[id]).epoch, 3);
		m.epoch = m.first = 3;
		m.ballot = ballot(3, 1, 4);
		hand_recv(&h[id], &m);
		hand_persist(&h[id]);
		CHECK_U64_EQ(hand_count(&h[id], PAXOS_PROMISE, 4), id == 2);
	}
}

static void rule_09_a_learner_outlives_all_members_that_it_knows(void)
{
	CHECK_OK(change(1, 3, "546"));
	talk("1235");
	pass("45", 300);
	CHECK_TRUE(hand_status(&h[4]).member && hand_status(&h[5]).serving);
}

static void rule_09_former_members_tell_the_new_ones(void)
{
	CHECK_OK(change(1, 3, "4"));
	talk("12");
	for (unsigned i = 0; i < 3; i++) /* node 4 itself asks nobody */
		hand_run(&h[2], 100 * HAND_MS);
	talk("24");
	CHECK_TRUE(hand_status(&h[4]).serving);
}

static void rule_09_a_sleeper_hears_that_it_is_over(void)
{
	CHECK_OK(change(1, 3, "124"));
	talk("124");
	CHECK_OK(change(1, 4, "145"));
	talk("1245");
	pass("1345", 600);
	CHECK_TRUE(hand_status(&h[3]).epoch == 4 && !hand_status(&h[3]).member);
	CHECK_U64_EQ(hand_status(&h[1]).ballot, ballot(4, 0, 1));
}

static void rule_09_learners_count_nowhere(void)
{
	struct paxos_message m = hand_message(&h[4], PAXOS_PREPARE, 2);

	CHECK_OK(hand_propose(&h[1], "x"));
	pass("145", 2000);
	CHECK_TRUE(hand_status(&h[1]).commit == 1 && !hand_status(&h[1]).serving);
	CHECK_TRUE(hand_status(&h[4]).last == 1 && hand_is(&h[4], PAXOS_FOLLOWER));
	m.ballot = ballot(2, 9, 2);
	m.first = 1;
	hand_recv(&h[4], &m);
	hand_persist(&h[4]);
	CHECK_U64_EQ(hand_count(&h[4], PAXOS_PROMISE, 2), 0);
}

static void rule_15_a_dormant_replica_keeps_its_promise(void)
{
	struct paxos_epoch e = epoch_of(7, "3");

	hand_event(&h[3], PAXOS_EV_RETIRE, 0);
	CHECK_OK(hand_propose(&h[1], "x"));
	pass("13", 1000);
	CHECK_TRUE(hand_status(&h[3]).last == 1 && hand_status(&h[3]).ballot == ballot(2, 1, 1));
	CHECK_U64_EQ(paxos_next_deadline(h[3].p), UINT64_MAX);
	h[3].applied = h[3].chosen_last = e.slot = 20;
	CHECK_OK(hand_step(&h[3], &(struct paxos_event){PAXOS_EV_SNAPSHOT_INSTALLED, .epoch = &e,
							.slot = 20}));
	pass("3", 20);
	CHECK_TRUE(hand_status(&h[3]).serving && hand_status(&h[3]).ballot == ballot(7, 1, 3));
}

/* Node 1 hears all that node 2 has chosen, while its own disk hangs. */
static void check_that_slot_waits_for_the_disk(uint64_t slot)
{
	for (unsigned i = 0; i < 4; i++) {
		struct paxos_message m = hand_message(&h[2], PAXOS_LEARN_REQUEST, 1);

		m.first = hand_status(&h[1]).commit + 1;
		hand_recv(&h[2], &m);
		hand_carry(&h[2], &h[1]);
	}
	CHECK_TRUE(hand_status(&h[1]).commit >= slot);
	CHECK_U64_EQ(h[1].chosen_last, slot - 1);
	hand_persist(&h[1]);
	CHECK_U64_EQ(h[1].chosen_last, hand_status(&h[1]).commit);
}

static void a_replacement_is_applied_only_when_on_disk(void)
{
	leave_a_long_tail();
	check_that_slot_waits_for_the_disk(2);
	CHECK_OK(change(2, 3, "231"));
	talk("123");
	CHECK_OK(hand_propose(&h[2], "over a void entry"));
	talk("23");
	check_that_slot_waits_for_the_disk(5);
	h[1].cfg.epoch = h[1].cfg.epoch_slot = 3; /* its engine has the STOP */
	hand_restart(&h[1], 5);
	CHECK_OK(hand_propose(&h[2], "the same after a restart"));
	talk("23");
	check_that_slot_waits_for_the_disk(6);
}

static void a_leader_hands_over_to_the_named_member(void)
{
	CHECK_OK(hand_step(&h[1], &(struct paxos_event){PAXOS_EV_HAND_OVER, .node = 3}));
	talk("123");
	CHECK_TRUE(hand_status(&h[3]).serving);
}

/* Node 3 gives the candidate 2 time for a large message. */
static void await_node_2(void)
{
	struct paxos_message m = hand_message(&h[3], PAXOS_PREVOTE, 2);

	CHECK_OK(hand_step(&h[1], &(struct paxos_event){PAXOS_EV_HAND_OVER, .node = 2}));
	hand_carry(&h[1], &h[2]);
	hand_persist(&h[2]);
	hand_carry(&h[2], &h[3]);
	m.ballot = ballot(2, 2, 2);
	m.more = true;
	hand_recv(&h[3], &m);
	talk("123");
	pass("123", 100);
}

static void check_that_node_3_outlives_node_2(void)
{
	CHECK_FALSE(hand_status(&h[3]).member);
	CHECK_OK(hand_step(&h[3], &(struct paxos_event){PAXOS_EV_PEER_DOWN, .node = 2}));
	h[3].now_ns += 1000 * HAND_MS;
	hand_event(&h[3], PAXOS_EV_TICK, 0);
	CHECK_U64_EQ(hand_count(&h[3], PAXOS_PREVOTE, 1), 0);
}

static void a_former_member_succeeds_no_candidate(void)
{
	await_node_2();
	CHECK_OK(change(2, 3, "214"));
	talk("1234");
	check_that_node_3_outlives_node_2();
}

static void a_dormant_replica_succeeds_no_candidate(void)
{
	await_node_2();
	hand_event(&h[3], PAXOS_EV_RETIRE, 0);
	check_that_node_3_outlives_node_2();
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)

static const struct check_test tests[] = {
	T(rule_01_a_stop_waits_for_grants),
	T(rule_01_a_stop_waits_for_the_last_process),
	T(rule_01_nothing_follows_a_stop),
	T(rule_02_an_adopted_stop_ends_the_log),
	T(rule_02_a_stop_of_a_minority_may_be_lost),
	T(rule_03_a_stop_is_void_elsewhere),
	T(rule_04_a_newer_message_only_makes_it_ask),
	T(rule_05_what_lies_above_is_ignored),
	T(rule_06_the_founder_leads_at_once),
	T(rule_06_another_process_founds_nothing),
	T(rule_07_a_promise_proves_the_stop),
	T(rule_08_the_silence_lasts_across_epochs),
	T(rule_09_a_learner_outlives_all_members_that_it_knows),
	T(rule_09_former_members_tell_the_new_ones),
	T(rule_09_a_sleeper_hears_that_it_is_over),
	T(rule_09_learners_count_nowhere),
	T(rule_15_a_dormant_replica_keeps_its_promise),
	T(a_replacement_is_applied_only_when_on_disk),
	T(a_leader_hands_over_to_the_named_member),
	T(a_former_member_succeeds_no_candidate),
	T(a_dormant_replica_succeeds_no_candidate),
};

CHECK_MAIN(tests)
