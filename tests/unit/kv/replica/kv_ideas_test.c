/* Batching, pipelining and the stable leader: each can be switched off, and that adds no waiting. */
#include "base/err.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_replica_fixture.h"

#define ROUND_NS   (2 * KRF_HOP_NS) /* to the followers and back; the logs take no time */
#define UNANSWERED 1

static struct krf f;
static uint32_t leader;

static void setup(void)
{
	krf_open(&f, 3);
}

static void teardown(void)
{
	krf_close(&f);
}

/* With the switches that @f has now. */
static void restart(void)
{
	for (uint32_t id = 1; id <= f.count; id++) {
		krf_stop(&f, id);
		krf_start(&f, id);
	}
	leader = krf_elect(&f);
	krf_pass(&f, 10 * NS_PER_MS);
}

static uint64_t last_slot(void)
{
	struct paxos_status s;

	kv_replica_status(f.members[leader].replica, f.now_ns, &s);
	return s.last;
}

/* Two puts come together, and a third one in the next turn. */
static void three_puts_take(uint64_t entries, uint64_t rounds)
{
	uint64_t before, calls[3];

	restart();
	before = last_slot();
	calls[0] = krf_put(&f, leader, "a", "1");
	calls[1] = krf_put(&f, leader, "b", "2");
	krf_settle(&f);
	calls[2] = krf_put(&f, leader, "c", "3");
	krf_pass(&f, rounds * ROUND_NS - 1);
	CHECK_INT_EQ(krf_answer(&f, calls[2], NULL), UNANSWERED);
	krf_pass(&f, 1);
	for (unsigned i = 0; i < 3; i++)
		CHECK_OK(krf_answer(&f, calls[i], NULL));
	CHECK_U64_EQ(last_slot() - before, entries);
}

static void with_all_ideas_one_round_is_enough(void)
{
	three_puts_take(2, 1);
}

static void without_batching_each_command_is_an_entry(void)
{
	f.no_batching = true;
	for (uint32_t id = 1; id <= f.count; id++)
		f.members[id].busy = true; /* no reason to wait: the entry cannot grow */
	three_puts_take(3, 1);
}

static void without_pipelining_entries_take_turns(void)
{
	f.no_pipelining = true;
	three_puts_take(2, 2);
}

static void without_a_stable_leader_an_entry_takes_two_rounds(void)
{
	f.no_stable_leader = true;
	three_puts_take(1, 2);
}

static void the_textbook_takes_two_rounds_for_each_command(void)
{
	f.no_batching = f.no_pipelining = f.no_stable_leader = true;
	three_puts_take(3, 6);
}

static void phase_1_waits_for_the_disks_of_a_majority(void)
{
	uint64_t before, call;

	f.no_stable_leader = true;
	restart();
	before = last_slot();
	f.members[leader].hold_log = f.members[leader % 3 + 1].hold_log = true;
	call = krf_put(&f, leader, "a", "1");
	krf_pass(&f, 10 * ROUND_NS);
	CHECK_U64_EQ(last_slot(), before);
	f.members[leader].hold_log = false;
	krf_pass(&f, ROUND_NS);
	CHECK_OK(krf_answer(&f, call, NULL));
}

static void a_lost_prepare_is_sent_again(void)
{
	uint64_t call;

	f.no_stable_leader = true;
	restart();
	f.members[leader].cut = true;
	call = krf_put(&f, leader, "a", "1");
	krf_pass(&f, ROUND_NS);
	f.members[leader].cut = false;
	krf_pass(&f, 10 * ROUND_NS);
	CHECK_INT_EQ(krf_answer(&f, call, NULL), UNANSWERED);
	krf_pass(&f, 200 * NS_PER_MS);
	CHECK_OK(krf_answer(&f, call, NULL));
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)

static const struct check_test tests[] = {
	T(with_all_ideas_one_round_is_enough),
	T(without_batching_each_command_is_an_entry),
	T(without_pipelining_entries_take_turns),
	T(without_a_stable_leader_an_entry_takes_two_rounds),
	T(the_textbook_takes_two_rounds_for_each_command),
	T(phase_1_waits_for_the_disks_of_a_majority),
	T(a_lost_prepare_is_sent_again),
};

CHECK_MAIN(tests)
