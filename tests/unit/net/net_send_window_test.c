/* The send window, on a model of a link. */
#include "base/env.h"
#include "base/u64.h"
#include "net/send_window.h"
#include "tests/lib/check.h"

#define SEGMENT 1448ull
#define SLOW	250ull	  /* bytes a millisecond: 2 Mbit/s */
#define FAST	125000ull /* 1 Gbit/s */
#define RTT_MAX 100u

struct link {
	struct send_window w;
	uint64_t rtt_ms, now_ms, queued, held;
	uint64_t flying[RTT_MAX];
};

/* Offers @bytes each millisecond, for @ms. Returns how many the link has carried. */
static uint64_t run(struct link *l, uint64_t rate, size_t bytes, uint64_t ms)
{
	uint64_t carried = 0;

	while (ms-- > 0) {
		uint64_t *flying = &l->flying[++l->now_ms % l->rtt_ms];
		struct send_sample s = {l->held - *flying, SEGMENT, l->rtt_ms * NS_PER_MS};
		size_t n = send_window_update(&l->w, &s, bytes, l->now_ms * NS_PER_MS);

		l->w.held += n;
		l->held = s.held + n;
		*flying = u64_min(l->queued + n, rate);
		l->queued = l->queued + n - *flying;
		carried += *flying;
	}
	return carried;
}

static void a_slow_link_is_busy_and_its_queue_short(void)
{
	struct link l = {.rtt_ms = 1};

	CHECK_U64_EQ(run(&l, SLOW, SIZE_MAX, 5000), 5000 * SLOW);
	CHECK_TRUE(l.queued < 100 * SLOW);
}

static void a_distant_link_fills_and_keeps_its_window_in_a_pause(void)
{
	struct link l = {.rtt_ms = RTT_MAX};

	run(&l, FAST, SIZE_MAX, 4000);
	run(&l, FAST, 100, 60000);
	CHECK_U64_EQ(run(&l, FAST, SIZE_MAX, 2000), 2000 * FAST);
}

static void the_window_follows_a_link_that_slows_down(void)
{
	struct link l = {.rtt_ms = 1};

	run(&l, 20 * SLOW, SIZE_MAX, 1000);
	run(&l, SLOW, SIZE_MAX, 2000);
	CHECK_TRUE(l.queued < 100 * SLOW);
}

static void a_busy_process_gets_a_large_window(void)
{
	struct send_sample drained = {.segment = SEGMENT};
	struct send_window w = {0};

	for (uint64_t turn = 1; turn <= 20; turn++) {
		size_t n = send_window_update(&w, &drained, SIZE_MAX, turn * 100 * NS_PER_MS);

		w.held += n;
	}
	CHECK_TRUE(w.held > 1000000);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_busy_process_gets_a_large_window),
	CHECK_TEST(a_slow_link_is_busy_and_its_queue_short),
	CHECK_TEST(a_distant_link_fills_and_keeps_its_window_in_a_pause),
	CHECK_TEST(the_window_follows_a_link_that_slows_down),
};
CHECK_MAIN(tests)
