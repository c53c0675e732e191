/* The bound on large calls in flight. */
#include "base/err.h"
#include "kv/client/client_window.h"
#include "tests/lib/fiber_case.h"

#define MIB	(1024u * 1024u)
#define CALLERS 12u

static struct kv_window window;
static unsigned entered, timed_out;
static bool congested;

static bool is_congested(struct kv_transport *t)
{
	(void)t;
	return congested;
}

static void enter(void *arg)
{
	struct kv_transport t = {.is_congested = is_congested};
	int err = kv__window_enter(&window, &fe.env, &t, MIB, 10 * NS_PER_S);

	(void)arg;
	entered += err == 0;
	timed_out += err == ERR_TIMEOUT;
}

static void pass_ms(unsigned ms)
{
	for (unsigned i = 0; i < ms; i++) {
		fake_advance(&fe, fe.now_ns + NS_PER_MS);
		fiber_sched_run(sched);
	}
}

static void start_callers(bool on_a_full_link)
{
	window = (struct kv_window){0};
	entered = timed_out = 0;
	congested = on_a_full_link;
	for (unsigned i = 0; i < CALLERS; i++)
		start(enter, NULL);
	fiber_sched_run(sched);
}

static void a_slow_link_carries_one_call_at_a_time(void)
{
	start_callers(true);
	for (unsigned i = 1; i <= 2; i++) {
		pass_ms(4000);
		CHECK_INT_EQ(entered, i);
		kv__window_leave(&window, &fe.env, MIB, true);
	}
	pass_ms(2000);
	CHECK_INT_EQ(timed_out, CALLERS - 3);
}

static void quick_answers_double_the_window(void)
{
	start_callers(true);
	for (unsigned i = 0; i < 4; i++) {
		kv__window_leave(&window, &fe.env, window.flying, true);
		pass_ms(1);
	}
	CHECK_INT_EQ(entered, CALLERS);
}

static void calls_that_wait_at_the_node_let_others_in_by_steps(void)
{
	start_callers(false);
	pass_ms(200);
	CHECK_INT_EQ(entered, 2);
	pass_ms(500);
	CHECK_INT_EQ(entered, CALLERS);
}

static const struct check_test tests[] = {
	TEST(a_slow_link_carries_one_call_at_a_time),
	TEST(quick_answers_double_the_window),
	TEST(calls_that_wait_at_the_node_let_others_in_by_steps),
};
CHECK_MAIN(tests)
