/* The question before a claim, to a node that learns of the token late. */
#include "base/err.h"
#include "kv/roster/access_call.h"
#include "kv/wire.h"
#include "tests/lib/fiber_case.h"

static unsigned ignorant_calls; /* until the node knows the token */
static const char *endpoints = "a:1"; /* "silent" and "unpolled" nodes are that */

static int verdict(struct slice claim)
{
	if (ignorant_calls > 0) {
		ignorant_calls--;
		return ERR_ACCESS;
	}
	if (claim.len > sizeof(struct kv_claim))
		return ERR_CONDITION;
	CHECK_TRUE(claim.p[0] != 0); /* it names a cluster; otherwise it would bind the token */
	return ERR_IDENTITY;
}

static int answer(struct kv_transport *t, const char *address, uint8_t type,
		  const struct slice *parts, unsigned part_count, uint64_t deadline_ns,
		  struct buf *reply)
{
	bool unpolled = strcmp(address, "unpolled") == 0;

	(void)t, (void)type;
	if (strcmp(address, "silent") == 0) {
		CHECK_OK(fiber_sleep(deadline_ns - fe.now_ns));
		return ERR_TIMEOUT;
	}
	buf_reset(reply);
	kv_envelope_head(reply, unpolled ? ERR_NOT_LEADER : verdict(parts[part_count - 1]), 0, 0, 0);
	return 0;
}

static void ask_main(void *result)
{
	struct kv_transport transport = {.call = answer};
	struct kv_steer_route route = {&transport, &fe.env, endpoints, fe.now_ns + 13 * NS_PER_S};
	struct net_secret token = {{1}};

	*(int *)result =
		kv_claim_check_call(&route, &token, &(struct kv_steer){.op = KV_STEER_JOIN}, NULL);
}

static int ask(unsigned lag)
{
	int result = 1;

	ignorant_calls = lag;
	start(ask_main, &result);
	while (result == 1) {
		fake_advance(&fe, fe.now_ns + NS_PER_MS);
		fiber_sched_run(sched);
	}
	return result;
}

static void a_late_node_refuses_a_bad_join(void)
{
	for (unsigned lag = 0; lag < 8; lag++)
		CHECK_ERR(ask(lag), ERR_CONDITION);
	CHECK_ERR(ask(100), ERR_ACCESS);
}

static void each_search_passes_silent_nodes(void)
{
	endpoints = "silent,silent,a:1,a:2,a:3";
	CHECK_ERR(ask(0), ERR_CONDITION);
}

static void an_unpolled_node_does_not_delay_a_refusal(void)
{
	uint64_t begin_ns = fe.now_ns;

	endpoints = "a:1,a:2,unpolled";
	CHECK_ERR(ask(1000), ERR_ACCESS);
	CHECK_TRUE(fe.now_ns - begin_ns < 5 * NS_PER_S);
	endpoints = "unpolled";
	CHECK_ERR(ask(0), ERR_UNREACHABLE);
}

static const struct check_test tests[] = {
	TEST(a_late_node_refuses_a_bad_join),
	TEST(each_search_passes_silent_nodes),
	TEST(an_unpolled_node_does_not_delay_a_refusal),
};
CHECK_MAIN(tests)
