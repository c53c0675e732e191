/* The loop commits its open batches before a flush and before the apply thread gets a job. If the
 * engine stalls there, the next jobs must go to the thread, or each would stop the heartbeats. */
#include "kv/node/node_internal.h"
#include "tests/lib/check.h"

static uint64_t now_ns, step_ns;

static uint64_t stepping_clock(struct env *e)
{
	(void)e;
	now_ns += step_ns;
	return now_ns;
}

static bool barred_after_a_commit_of(uint64_t took_ns)
{
	struct env env = {.mono_ns = stepping_clock};
	struct kv_node n = {.env = &env, .apply.open_bytes = 1};
	struct msg m = {""};

	step_ns = took_ns;
	CHECK_OK(loop_new(&n.loop, &m));
	CHECK_OK(work_queue_new(n.loop, "apply", &n.apply.worker));
	kv__apply_commit(&n);
	work_queue_free(n.apply.worker);
	loop_free(n.loop);
	return n.apply.here_barred_ns > now_ns;
}

static void only_a_slow_commit_bars_the_loop(void)
{
	CHECK_TRUE(!barred_after_a_commit_of(NS_PER_MS / 10));
	CHECK_TRUE(barred_after_a_commit_of(100 * NS_PER_MS));
}

static const struct check_test tests[] = {
	CHECK_TEST(only_a_slow_commit_bars_the_loop),
};

CHECK_MAIN(tests)
