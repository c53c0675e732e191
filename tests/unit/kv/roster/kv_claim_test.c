/* The question before a claim, to a node that is old or learns of the token late. */
#include "base/err.h"
#include "kv/roster/access_call.h"
#include "kv/wire.h"
#include "tests/lib/fiber_case.h"

static unsigned ignorant_calls; /* until the node knows the token */
static bool is_old;

static int verdict(struct slice claim)
{
	if (ignorant_calls > 0) {
		ignorant_calls--;
		return ERR_ACCESS;
	}
	if (claim.len > sizeof(struct kv_claim))
		return is_old ? ERR_ACCESS : ERR_CONDITION;
	CHECK_TRUE(claim.p[0] != 0); /* it names a cluster; otherwise it would bind the token */
	return ERR_IDENTITY;
}

static int answer(struct kv_transport *t, const char *address, uint8_t type,
		  const struct slice *parts, unsigned part_count, uint64_t deadline_ns,
		  struct buf *reply)
{
	(void)t, (void)address, (void)type, (void)deadline_ns;
	buf_reset(reply);
	kv_envelope_head(reply, verdict(parts[part_count - 1]), 0, 0, 0);
	return 0;
}

static void ask_main(void *result)
{
	struct kv_transport transport = {.call = answer};
	struct kv_steer_route route = {&transport, &fe.env, "a:1", UINT64_MAX};
	struct net_secret token = {{1}};

	*(int *)result =
		kv_claim_check_call(&route, &token, &(struct kv_steer){.op = KV_STEER_JOIN}, NULL);
}

static int ask(bool old, unsigned lag)
{
	int result = 1;

	is_old = old;
	ignorant_calls = lag;
	start(ask_main, &result);
	while (result == 1) {
		fake_advance(&fe, fe.now_ns + NS_PER_S);
		fiber_sched_run(sched);
	}
	return result;
}

static void only_an_old_node_lets_a_bad_join_pass(void)
{
	for (unsigned lag = 0; lag < 8; lag++) {
		CHECK_ERR(ask(false, lag), ERR_CONDITION);
		CHECK_OK(ask(true, lag));
	}
	CHECK_ERR(ask(false, 100), ERR_ACCESS);
}

static const struct check_test tests[] = {
	TEST(only_an_old_node_lets_a_bad_join_pass),
};
CHECK_MAIN(tests)
