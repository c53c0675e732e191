/* Messages that wait behind a large one on a slow link. */
#include "tests/lib/check.h"
#include "tests/lib/paxos_hand.h"

static struct hand h;

static void teardown(void)
{
	hand_release(&h);
}

static void trickle_for_a_second(uint32_t node, uint64_t send_ns)
{
	for (unsigned i = 0; i < 20; i++) {
		struct paxos_event ev = {.kind = PAXOS_EV_TRICKLE, .trickle = {node, send_ns}};

		hand_run(&h, 50 * HAND_MS);
		CHECK_OK(hand_step(&h, &ev));
	}
}

static void follow_node_1(void)
{
	struct paxos_message m;

	hand_init(&h, 2, 3);
	m = hand_message(&h, PAXOS_ACCEPT, 1);
	m.ballot = HAND_BALLOT(1, 1);
	m.first = 1;
	m.send_ns = HAND_MS;
	hand_recv(&h, &m);
	hand_persist(&h);
	hand_clear(&h);
}

static void a_follower_answers_until_the_bytes_stop(void)
{
	follow_node_1();
	trickle_for_a_second(1, HAND_MS);
	trickle_for_a_second(1, HAND_MS);
	CHECK_U64_EQ(hand_count(&h, PAXOS_PREVOTE, 3), 0);
	CHECK_TRUE(hand_count(&h, PAXOS_ACCEPTED, 1) >= 5);
	hand_run(&h, 700 * HAND_MS);
	CHECK_TRUE(hand_count(&h, PAXOS_PREVOTE, 3) > 0);
}

static void later_messages_of_other_groups_do_not_speak_for_the_leader(void)
{
	follow_node_1();
	trickle_for_a_second(1, 1000 * HAND_MS);
	CHECK_TRUE(hand_count(&h, PAXOS_PREVOTE, 3) > 0);
}

static void a_leader_stays_but_its_lease_ends(void)
{
	hand_init(&h, 1, 3);
	hand_lead(&h);
	trickle_for_a_second(2, 0);
	CHECK_TRUE(hand_is(&h, PAXOS_LEADER));
	CHECK_TRUE(!paxos_lease_valid(h.p, h.now_ns));
	hand_run(&h, 700 * HAND_MS);
	CHECK_TRUE(!hand_is(&h, PAXOS_LEADER));
}

/* Otherwise the follower would ask for them, and get them from two nodes. */
static void a_follower_whose_answers_wait_still_gets_entries(void)
{
	hand_init(&h, 1, 3);
	hand_lead(&h);
	CHECK_OK(hand_propose(&h, "x"));
	trickle_for_a_second(2, 0);
	hand_clear(&h);
	CHECK_OK(hand_propose(&h, "y"));
	CHECK_U64_EQ(hand_count(&h, PAXOS_ACCEPT, 2), 1);
	CHECK_U64_EQ(hand_count(&h, PAXOS_ACCEPT, 3), 0);
}

static void nobody_interrupts_a_candidate_that_receives_a_large_promise(void)
{
	static struct hand other;

	hand_init(&h, 1, 3);
	hand_init(&other, 2, 3);
	for (unsigned i = 0; i < 1000 && hand_count(&other, PAXOS_PROMISE, 1) == 0; i++) {
		hand_carry(&other, &h);
		hand_run(&h, HAND_MS);
		hand_persist(&h);
		hand_carry(&h, &other);
		hand_persist(&other);
	}
	CHECK_U64_EQ(hand_count(&other, PAXOS_PROMISE, 1), 1);
	for (unsigned i = 0; i < 60; i++) {
		struct paxos_event ev = {.kind = PAXOS_EV_TRICKLE, .trickle = {2, 0}};

		CHECK_OK(hand_step(&h, &ev));
		hand_carry(&h, &other);
		hand_run(&h, 50 * HAND_MS);
		hand_run(&other, 50 * HAND_MS);
	}
	CHECK_U64_EQ(hand_count(&other, PAXOS_PREVOTE, 3), 0);
	CHECK_U64_EQ(hand_carry(&other, &h), 1);
	CHECK_TRUE(hand_is(&h, PAXOS_LEADER));
	hand_release(&other);
}

#define T(fn) CHECK_TEST_WITH(NULL, teardown, fn)
static const struct check_test tests[] = {
	T(a_follower_answers_until_the_bytes_stop),
	T(later_messages_of_other_groups_do_not_speak_for_the_leader),
	T(a_leader_stays_but_its_lease_ends),
	T(a_follower_whose_answers_wait_still_gets_entries),
	T(nobody_interrupts_a_candidate_that_receives_a_large_promise),
};
CHECK_MAIN(tests)
