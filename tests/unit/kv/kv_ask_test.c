/* Questions to nodes. The address of a node says how it behaves. */
#include <stdio.h>

#include "base/err.h"
#include "kv/ask.h"
#include "tests/lib/fiber_case.h"

#define WAIT_NS NS_PER_S
#define STEP_NS (100 * NS_PER_MS)

static unsigned calls;

static bool is(const char *address, const char *kind)
{
	return strcmp(address, kind) == 0;
}

static int wait_until(uint64_t deadline_ns, int err)
{
	return fiber_sleep(deadline_ns - fe.now_ns) != 0 ? ERR_INTERRUPTED : err;
}

static int probe(const char *address, uint64_t deadline_ns, char why[64])
{
	snprintf(why, 64, "the probe's words");
	if (is(address, "cut-off"))
		return wait_until(deadline_ns, ERR_UNREACHABLE);
	if (is(address, "far"))
		return fiber_sleep(6 * STEP_NS);
	return is(address, "down") ? ERR_UNREACHABLE : 0;
}

static int call(struct kv_transport *t, const char *address, uint8_t type, const struct slice *parts,
		unsigned part_count, uint64_t deadline_ns, struct buf *reply)
{
	(void)t;
	(void)type;
	calls++;
	if (is(address, "frozen"))
		return wait_until(deadline_ns, ERR_UNREACHABLE);
	if (is(address, "frozen-later"))
		return wait_until(deadline_ns, ERR_TIMEOUT);
	if (is(address, "down"))
		return ERR_REFUSED;
	if (is(address, "other-server"))
		return ERR_UNREACHABLE;
	if (is(address, "garbage"))
		return buf_set(reply, slice_str("?"));
	if (is(address, "far") && (fiber_sleep(6 * STEP_NS) != 0 || fe.now_ns > deadline_ns))
		return ERR_TIMEOUT;
	buf_release(reply);
	kv_envelope_encode(reply, is(address, "busy") ? ERR_BUSY : 0, 2, 7, parts[part_count - 1]);
	return 0;
}

static struct kv_transport transport = {.call = call, .probe = probe};
static struct kv_question question;
static struct kv_answers all;
static struct fiber *asker;
static int result;

static void ask_all(void *ctx)
{
	(void)ctx;
	asker = fiber_self();
	result = kv_ask_all(&question, WAIT_NS, &all);
}

static void begin(const char *addresses, bool probes)
{
	question = (struct kv_question){&transport, KV_STATUS, slice_str("body"), .probes = probes};
	calls = 0;
	result = 1;
	kv_answers_add_list(&all, addresses);
	start(ask_all, NULL);
	fiber_sched_run(sched);
}

static void ask(const char *addresses, bool probes)
{
	begin(addresses, probes);
	while (result == 1) {
		fake_advance(&fe, fe.now_ns + STEP_NS);
		fiber_sched_run(sched);
	}
	CHECK_OK(result);
}

static void expect(uint32_t index, int err, const char *why)
{
	CHECK_INT_EQ(all.of[index].err, err);
	CHECK_STR_EQ(all.of[index].why, why);
}

static void an_answer_has_its_envelope_also_with_an_error(void)
{
	ask("well,busy", true);
	expect(0, 0, "");
	expect(1, ERR_BUSY, err_text(ERR_BUSY));
	for (uint32_t i = 0; i < 2; i++) {
		CHECK_TRUE(slice_eq(all.of[i].e.body, slice_str("body")));
		CHECK_U64_EQ(all.of[i].e.map_version, 7);
	}
	kv_answers_release(&all);
}

static void a_refusal_is_heard(void)
{
	ask("busy,down", true);
	CHECK_TRUE(all.heard);
	kv_answers_release(&all);
}

static void a_frozen_node_has_one_text_with_or_without_a_connection(void)
{
	ask("frozen,frozen-later,other-server,garbage", true);
	expect(0, ERR_UNREACHABLE, KV_WHY_FROZEN);
	expect(1, ERR_TIMEOUT, KV_WHY_FROZEN);
	expect(2, ERR_UNREACHABLE, "answers, but not like a paxfs node");
	expect(3, ERR_PROTO, "answers, but not like a paxfs node");
	kv_answers_release(&all);
}

static void a_closed_port_gets_no_call(void)
{
	ask("down", true);
	expect(0, ERR_UNREACHABLE, "the probe's words");
	CHECK_INT_EQ(calls, 0);
	CHECK_TRUE(!all.heard);
	CHECK_U64_EQ(fe.now_ns, 0);
	kv_answers_release(&all);
}

static void without_a_probe_nobody_is_called_frozen(void)
{
	ask("frozen-later,down", false);
	expect(0, ERR_TIMEOUT, err_text(ERR_TIMEOUT));
	expect(1, ERR_REFUSED, err_text(ERR_REFUSED));
	kv_answers_release(&all);
}

static void silent_nodes_cost_one_wait_together(void)
{
	ask("cut-off,frozen,well,cut-off", true);
	CHECK_U64_EQ(fe.now_ns, WAIT_NS);
	CHECK_U64_EQ(all.answered_ns, all.asked_ns);
	expect(2, 0, "");
	kv_answers_release(&all);
}

static void a_slow_probe_takes_no_time_from_the_call(void)
{
	ask("far", true);
	expect(0, 0, "");
	CHECK_U64_EQ(all.answered_ns - all.asked_ns, 12 * STEP_NS);
	kv_answers_release(&all);
}

static void an_interrupt_ends_all_calls(void)
{
	begin("frozen,cut-off", true);
	fiber_interrupt(asker);
	fiber_sched_run(sched);
	CHECK_INT_EQ(result, ERR_INTERRUPTED);
	CHECK_INT_EQ(all.of[0].err, ERR_INTERRUPTED);
	CHECK_INT_EQ(all.of[1].err, ERR_INTERRUPTED);
	kv_answers_release(&all);
}

static void an_answer_that_is_used_again_forgets_the_last_node(void)
{
	const struct kv_question q = {&transport, KV_STATUS, slice_str("a"), .more = slice_str("b")};
	struct kv_answer a = {0};

	CHECK_INT_EQ(kv_ask(&q, "busy", WAIT_NS, &a), ERR_BUSY);
	CHECK_TRUE(slice_eq(a.e.body, slice_str("b")));
	CHECK_INT_EQ(kv_ask(&q, "down", WAIT_NS, &a), ERR_REFUSED);
	CHECK_INT_EQ(a.e.err, 0);
	CHECK_U64_EQ(a.e.body.len, 0);
	kv_answer_release(&a);
}

static const struct check_test tests[] = {
	TEST(an_answer_has_its_envelope_also_with_an_error),
	TEST(a_refusal_is_heard),
	TEST(a_frozen_node_has_one_text_with_or_without_a_connection),
	TEST(a_closed_port_gets_no_call),
	TEST(without_a_probe_nobody_is_called_frozen),
	TEST(silent_nodes_cost_one_wait_together),
	TEST(a_slow_probe_takes_no_time_from_the_call),
	TEST(an_interrupt_ends_all_calls),
	TEST(an_answer_that_is_used_again_forgets_the_last_node),
};

CHECK_MAIN(tests)
