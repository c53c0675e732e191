#include "base/err.h"
#include "base/fiber_group.h"
#include "base/mem.h"
#include "tests/lib/fiber_case.h"

static struct fiber_group group;
static struct fiber *joiner;
static char names[] = "abc";

/* Member a sleeps for 10 ns, b for 20, c for 30. An interrupted member notes a capital letter. */
static void member(void *arg)
{
	const char *name = arg;
	ptrdiff_t i = name - names;
	const char *letters = fiber_sleep(10 * (uint64_t)(i + 1)) ? "ABC" : "abc";

	note(letters[i]);
}

static void start_three(struct fiber_group *g)
{
	for (int i = 0; i < 3; i++)
		CHECK_OK(fiber_group_start(g, sched, member, &names[i]));
}

static void run_until(uint64_t ns)
{
	fiber_sched_run(sched);
	fake_advance(&fe, ns);
	fiber_sched_run(sched);
}

static void joins(void *arg)
{
	joiner = fiber_self();
	fiber_group_join(arg);
	note(fiber_interrupted() ? 'J' : 'j');
}

static void joins_forwarding(void *arg)
{
	joiner = fiber_self();
	fiber_group_join_forwarding(arg);
	note(fiber_interrupted() ? 'J' : 'j');
}

static void an_empty_group_is_joined_at_once(void)
{
	start(joins, &group);
	start(joins_forwarding, &group);
	fiber_sched_run(sched);
	CHECK_STR_EQ(trail, "jj");
}

static void a_join_outlasts_its_interrupt(void)
{
	start_three(&group);
	start(joins, &group);
	run_until(10);
	CHECK_U64_EQ(group.count, 2);
	fiber_interrupt(joiner);
	run_until(20);
	CHECK_STR_EQ(trail, "ab");
	run_until(30);
	CHECK_STR_EQ(trail, "abcJ");
}

static void an_interrupt_goes_to_running_members_newest_first(void)
{
	start_three(&group);
	fiber_group_interrupt(&group); /* none has begun */
	run_until(10);
	fiber_group_interrupt(&group);
	fiber_sched_run(sched);
	CHECK_STR_EQ(trail, "aCB");
}

static void a_join_forwards_its_interrupt_oldest_first(void)
{
	start_three(&group);
	start(joins_forwarding, &group);
	run_until(10);
	fiber_interrupt(joiner);
	fiber_sched_run(sched);
	CHECK_STR_EQ(trail, "aBCJ");
}

static void starts_and_joins_marked(void *arg)
{
	start_three(arg);
	fiber_interrupt(fiber_self());
	joins_forwarding(arg);
}

static void forwarding_reaches_members_that_have_not_begun(void)
{
	start(starts_and_joins_marked, &group);
	fiber_sched_run(sched);
	CHECK_STR_EQ(trail, "ABCJ");
	start_three(&group); /* the join is over, so these take no mark */
	run_until(30);
	CHECK_STR_EQ(trail, "ABCJabc");
}

static void waits_for_one(void *arg)
{
	CHECK_OK(fiber_cond_wait(arg, FIBER_NO_DEADLINE));
	note((char)('0' + group.count));
}

static void the_conditions_tell_of_each_end_and_of_the_last(void)
{
	start_three(&group);
	start(waits_for_one, &group.emptied);
	start(waits_for_one, &group.ended);
	run_until(10);
	run_until(30);
	CHECK_STR_EQ(trail, "a2bc0");
}

static void joins_and_frees(void *arg)
{
	joins(arg);
	mem_free(arg);
}

static void the_joiner_may_free_the_group(void)
{
	struct fiber_group *g = mem_must_alloc(sizeof(*g));

	start_three(g);
	start(joins_and_frees, g);
	run_until(30);
	CHECK_STR_EQ(trail, "abcj");
}

static void a_failed_start_leaves_the_group_empty(void)
{
	mem_fail_nth(1);
	CHECK_ERR(fiber_group_start(&group, sched, member, names), ERR_NOMEM);
	mem_fail_nth(0);
	CHECK_U64_EQ(group.count, 0);
	CHECK_TRUE(TAILQ_EMPTY(&group.members));
}

static const struct check_test tests[] = {
	TEST(an_empty_group_is_joined_at_once),
	TEST(a_join_outlasts_its_interrupt),
	TEST(an_interrupt_goes_to_running_members_newest_first),
	TEST(a_join_forwards_its_interrupt_oldest_first),
	TEST(forwarding_reaches_members_that_have_not_begun),
	TEST(the_conditions_tell_of_each_end_and_of_the_last),
	TEST(the_joiner_may_free_the_group),
	TEST(a_failed_start_leaves_the_group_empty),
};
CHECK_MAIN(tests)
