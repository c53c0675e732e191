/* The checker of prefixes. Each call takes 5 ns. */
#include "tests/check/prefix.h"

#include "tests/lib/check.h"

#define LOST HISTORY_NEVER

static struct verdict v;

#define EXPECT(verdict, ...)                                                                       \
	do {                                                                                       \
		const struct prefix_event events[] = {__VA_ARGS__};                                \
                                                                                                   \
		prefix_check(events, sizeof(events) / sizeof(*events), &v);                        \
		CHECK_STR_EQ(v.name, verdict);                                                     \
	} while (0)

static struct prefix_event event(enum prefix_kind kind, uint64_t at_ns)
{
	return (struct prefix_event){.kind = kind, .invoke_ns = at_ns, .return_ns = at_ns + 5};
}

static struct prefix_event change(uint64_t at_ns, uint64_t stored_ns)
{
	struct prefix_event e = event(PREFIX_CHANGE, at_ns);

	e.stored_ns = stored_ns;
	return e;
}

static struct prefix_event with(enum history_outcome outcome, struct prefix_event e)
{
	e.outcome = outcome;
	return e;
}

static void of_all_subsets_only_prefixes_pass(void)
{
	for (unsigned kept = 0; kept < 1u << 6; kept++) {
		struct prefix_event events[6];

		for (unsigned i = 0; i < 6; i++)
			events[i * 5 % 6] = change(10 * i, kept >> i & 1 ? 0 : LOST);
		prefix_check(events, 6, &v);
		CHECK_INT_EQ(v.code, kept & (kept + 1) ? VERDICT_WRONG : VERDICT_OK);
	}
}

static void a_reordering_needs_no_crash(void)
{
	EXPECT("ok", change(10, 50), change(20, 50), change(30, 60), change(40, 0));
	EXPECT("no prefix", change(10, 60), change(20, 50));
	CHECK_CONTAINS(v.text, "from 10 to 15, stored at 60\nchange, from 20 to 25, stored at 50");
}

static void overlapping_calls_have_any_order(void)
{
	EXPECT("ok", change(10, LOST), change(15, 50), event(PREFIX_SYNC, 15));
	EXPECT("no prefix", change(10, LOST), change(16, 50));
}

static void calls_without_success_promise_nothing(void)
{
	EXPECT("ok", with(HISTORY_UNKNOWN, change(10, LOST)), change(20, 50));
	EXPECT("ok", with(HISTORY_FAILED, change(10, LOST)), change(20, 50));
	EXPECT("no prefix", change(10, LOST), with(HISTORY_UNKNOWN, change(20, 50)));
	EXPECT("refused", with(HISTORY_FAILED, change(10, 50)));
}

static void a_sync_covers_earlier_changes(void)
{
	EXPECT("ok", change(10, 25), event(PREFIX_SYNC, 20), change(30, LOST));
	EXPECT("not durable", change(10, 26), event(PREFIX_SYNC, 20));
	EXPECT("not durable", change(10, LOST), event(PREFIX_SYNC, 20));
	EXPECT("ok", change(10, LOST), with(HISTORY_FAILED, event(PREFIX_SYNC, 20)));
}

static void others_see_exactly_what_stays(void)
{
	EXPECT("ok", change(10, 25), event(PREFIX_MISSED, 15), event(PREFIX_SEEN, 20));
	EXPECT("ok", change(10, LOST), event(PREFIX_MISSED, 20));
	EXPECT("seen early", change(10, LOST), event(PREFIX_SEEN, 20));
	EXPECT("stale", change(10, 50), event(PREFIX_MISSED, 20));
}

static void errors_last_after_a_loss(void)
{
	EXPECT("ok", event(PREFIX_LOSS, 10), with(HISTORY_FAILED, change(20, LOST)),
	       with(HISTORY_FAILED, event(PREFIX_SYNC, 30)), event(PREFIX_LOSS, 40));
	EXPECT("goes on", event(PREFIX_LOSS, 10), change(20, LOST));
	EXPECT("goes on", event(PREFIX_LOSS, 10), event(PREFIX_SYNC, 20));
}

static void unfit_histories(void)
{
	EXPECT("unfit", event(PREFIX_SEEN, 10));
	EXPECT("unfit", {.kind = PREFIX_SEEN, .change = 1});
	EXPECT("unfit", {.invoke_ns = 2, .return_ns = 1});
}

static const struct check_test tests[] = {
	CHECK_TEST(of_all_subsets_only_prefixes_pass),
	CHECK_TEST(a_reordering_needs_no_crash),
	CHECK_TEST(overlapping_calls_have_any_order),
	CHECK_TEST(calls_without_success_promise_nothing),
	CHECK_TEST(a_sync_covers_earlier_changes),
	CHECK_TEST(others_see_exactly_what_stays),
	CHECK_TEST(errors_last_after_a_loss),
	CHECK_TEST(unfit_histories),
};

CHECK_MAIN(tests)
