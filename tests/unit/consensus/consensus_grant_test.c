/* What a leader has granted ends before the next reign begins: rules 1 to 5 of leases.md. */
#include "tests/lib/check.h"
#include "tests/lib/paxos_hand.h"

static struct hand h;
static uint64_t end_ns; /* of the grant */

static void setup(void)
{
	hand_init(&h, 1, 3);
	hand_lead(&h);
	hand_clear(&h);
	end_ns = h.now_ns + 200 * HAND_MS;
	CHECK_U64_EQ(paxos_grant(h.p, end_ns), end_ns);
}

static void teardown(void)
{
	hand_release(&h);
}

static void run_until(uint64_t at_ns)
{
	hand_run(&h, at_ns - h.now_ns);
}

static void depose(void)
{
	struct paxos_message m = hand_message(&h, PAXOS_REJECT, 3);

	m.ballot = hand_status(&h).ballot;
	m.promised = HAND_BALLOT(50, 3);
	hand_recv(&h, &m);
	CHECK_TRUE(hand_is(&h, PAXOS_FOLLOWER));
}

static void ask(enum paxos_message_type type)
{
	struct paxos_message m = hand_message(&h, type, 3);

	m.ballot = HAND_BALLOT(60, 3);
	m.commit = hand_status(&h).commit;
	m.first = m.commit + 1;
	hand_recv(&h, &m);
	hand_persist(&h);
}

static bool votes(void)
{
	struct paxos_message m;

	ask(PAXOS_PREVOTE);
	hand_take(&h, PAXOS_PREVOTE_REPLY, 3, &m);
	return m.ok;
}

static bool promises(void)
{
	ask(PAXOS_PREPARE);
	return hand_count(&h, PAXOS_PROMISE, 3) > 0;
}

static size_t tokens(void)
{
	return hand_count(&h, PAXOS_TIMEOUT_NOW, 2) + hand_count(&h, PAXOS_TIMEOUT_NOW, 3);
}

static void rule_01_a_grant_ends_with_the_leaders_lease(void)
{
	CHECK_U64_EQ(paxos_grant(h.p, UINT64_MAX), hand_status(&h).lease_until_ns);
	depose();
	CHECK_U64_EQ(paxos_grant(h.p, UINT64_MAX), 0);
}

static void rule_02_a_deposed_leader_votes_for_nobody(void)
{
	(void)paxos_grant(h.p, h.now_ns + 1); /* the latest end counts, not the last grant */
	depose();
	run_until(end_ns - 1);
	CHECK_FALSE(votes());
	CHECK_FALSE(promises());
	run_until(end_ns);
	CHECK_TRUE(votes());
	CHECK_TRUE(promises());
}

static void rule_03_a_deposed_leader_does_not_stand(void)
{
	depose();
	run_until(end_ns - 1);
	CHECK_U64_EQ(hand_count(&h, PAXOS_PREVOTE, 2), 0);
	run_until(end_ns + h.cfg.timing.succession_step);
	CHECK_TRUE(hand_count(&h, PAXOS_PREVOTE, 2) > 0);
}

static void rule_04_a_hand_over_waits_and_renews_nothing(void)
{
	end_ns = paxos_grant(h.p, end_ns + 1234); /* no heartbeat is due then */
	hand_event(&h, PAXOS_EV_HAND_OVER, 0);
	CHECK_U64_EQ(paxos_grant(h.p, UINT64_MAX), 0);
	CHECK_OK(hand_propose(&h, "it serves on"));
	run_until(end_ns - 1);
	CHECK_TRUE(hand_is(&h, PAXOS_LEADER));
	CHECK_U64_EQ(tokens(), 0);
	CHECK_U64_EQ(paxos_next_deadline(h.p), end_ns);
	hand_tick(&h, 1);
	CHECK_TRUE(hand_is(&h, PAXOS_FOLLOWER));
	CHECK_U64_EQ(tokens(), 1);
}

static void rule_05_a_restarted_leader_votes_for_nobody(void)
{
	hand_restart(&h, h.applied);
	run_until(end_ns - 1);
	CHECK_U64_EQ(hand_count(&h, PAXOS_PREVOTE, 2), 0);
	CHECK_FALSE(promises());
	hand_run(&h, 100 * HAND_MS);
	CHECK_TRUE(promises());
}

static void a_hand_over_that_waits_ends_with_the_reign(void)
{
	hand_event(&h, PAXOS_EV_HAND_OVER, 0);
	depose();
	hand_tick(&h, end_ns - h.now_ns);
	CHECK_U64_EQ(tokens(), 0);
	CHECK_TRUE(paxos_next_deadline(h.p) > end_ns);
}

static void a_leader_without_leases_grants_nothing(void)
{
	hand_release(&h);
	hand_config(&h, 1, 1);
	h.cfg.timing.lease = 0;
	hand_start(&h, 0, true);
	hand_lead(&h);
	CHECK_U64_EQ(paxos_grant(h.p, UINT64_MAX), 0);
}

static void rule_05_holds_after_a_restart_without_leases(void)
{
	h.cfg.timing.lease = 0;
	hand_restart(&h, h.applied);
	run_until(end_ns - 1);
	CHECK_FALSE(promises());
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, rule_01_a_grant_ends_with_the_leaders_lease),
	CHECK_TEST_WITH(setup, teardown, rule_02_a_deposed_leader_votes_for_nobody),
	CHECK_TEST_WITH(setup, teardown, rule_03_a_deposed_leader_does_not_stand),
	CHECK_TEST_WITH(setup, teardown, rule_04_a_hand_over_waits_and_renews_nothing),
	CHECK_TEST_WITH(setup, teardown, rule_05_a_restarted_leader_votes_for_nobody),
	CHECK_TEST_WITH(setup, teardown, a_hand_over_that_waits_ends_with_the_reign),
	CHECK_TEST_WITH(setup, teardown, a_leader_without_leases_grants_nothing),
	CHECK_TEST_WITH(setup, teardown, rule_05_holds_after_a_restart_without_leases),
};
CHECK_MAIN(tests)
