/* The last hour of load and latency. */
#include <stdlib.h>

#include "observe/recording/timeline.h"
#include "tests/lib/check.h"

static const char *const names[] = {"call", NULL};
static struct timeline_recorder recorder;
static struct metric_histogram times;
static uint64_t now, read_bytes, written_bytes;

static uint64_t mono_ns(struct env *e)
{
	(void)e;
	return now;
}

static void timer_set(struct env *e, struct env_timer *t, uint64_t at_ns)
{
	(void)e;
	t->at_ns = at_ns;
}

static void read_times(void *ctx, struct timeline_totals *out)
{
	out->times[0] = *(struct metric_histogram *)ctx;
	out->bytes[TIMELINE_READ] = read_bytes;
	out->bytes[TIMELINE_WRITTEN] = written_bytes;
}

static void setup(void)
{
	static struct env env = {.mono_ns = mono_ns, .timer_set = timer_set};

	now = 3 * NS_PER_S;
	read_bytes = written_bytes = 0;
	times = (struct metric_histogram){0};
	recorder = (struct timeline_recorder){&env, read_times, &times, .history.names = names};
	timeline_start(&recorder);
}

static void step(unsigned calls, uint64_t us)
{
	while (calls-- > 0)
		metric_observe(&times, us * NS_PER_US);
	now = recorder.timer.at_ns;
	recorder.timer.fire(&recorder.timer);
}

static const char *column(const struct timeline *h, uint64_t steps, const char *field)
{
	static char text[4096];
	json_t *all = timeline_json(h, steps, now);
	const json_t *series = json_object_get(json_object_get(all, "series"), "call");

	if (!json_object_get(series, field))
		series = json_object_get(all, "bytes");
	text[json_dumpb(json_object_get(series, field), text, sizeof(text) - 1, JSON_COMPACT)] = '\0';
	json_decref(all);
	return text;
}

static void an_idle_step_is_zero_and_a_missed_one_a_gap(void)
{
	CHECK_STR_EQ(column(&recorder.history, 9, "count"), "[]");
	step(5, 300);
	step(0, 0);
	recorder.timer.at_ns += TIMELINE_STEP_NS;
	step(2, 700);
	CHECK_STR_EQ(column(&recorder.history, 9, "count"), "[5,0,null,2]");
	CHECK_STR_EQ(column(&recorder.history, 9, "mean_us"), "[300,null,null,700]");
	CHECK_STR_EQ(column(&recorder.history, 1, "count"), "[2]");
}

static void the_percentile_follows_the_slowest_hundredth(void)
{
	metric_observe(&times, 2 * NS_PER_S);
	step(999, 300);
	CHECK_TRUE(atol(column(&recorder.history, 1, "p99_us") + 1) <= 1000);
	metric_observe(&times, 2 * NS_PER_S);
	step(9, 300);
	CHECK_TRUE(atol(column(&recorder.history, 1, "p99_us") + 1) >= 1000000);
	step(1, 917);
	CHECK_STR_EQ(column(&recorder.history, 1, "p99_us"), "[917]");
	step(1, 900000000);
	CHECK_STR_EQ(column(&recorder.history, 1, "p99_us"), "[900000000]");
}

static void it_keeps_one_hour(void)
{
	for (unsigned i = 1; i <= 400; i++)
		step(i, 1);
	CHECK_CONTAINS(column(&recorder.history, UINT64_MAX, "count"), "[41,42,");
	recorder.timer.at_ns += 3600 * NS_PER_S;
	step(7, 1);
	CHECK_STR_EQ(column(&recorder.history, UINT64_MAX, "count"), "[7]");
}

static void take(struct timeline *h, uint64_t steps, uint64_t own_clock_ns)
{
	json_t *answer = timeline_json(&recorder.history, steps, now);

	CHECK_TRUE(timeline_take(h, answer, own_clock_ns));
	json_decref(answer);
}

static void a_machine_that_has_just_booted_takes_it_in_parts(void)
{
	static struct timeline copy = {.names = names};

	for (unsigned i = 1; i <= 4; i++)
		step(i, 1);
	take(&copy, TIMELINE_STEPS, 7 * NS_PER_S);
	step(5, 1);
	now += 6 * NS_PER_S;
	take(&copy, 2, 23 * NS_PER_S);
	CHECK_TRUE(!timeline_take(&copy, NULL, now));
	CHECK_STR_EQ(column(&copy, 9, "count"), "[1,2,3,4,5]");
}

static void a_sum_weighs_the_means(void)
{
	static struct timeline sum;

	step(1, 900);
	sum = recorder.history;
	setup();
	step(3, 100);
	step(8, 100);
	timeline_add(&sum, &recorder.history);
	CHECK_STR_EQ(column(&sum, 9, "count"), "[4]");
	CHECK_STR_EQ(column(&sum, 9, "mean_us"), "[300]");
	CHECK_TRUE(atol(column(&sum, 9, "p99_us") + 1) > 800);
}

static void bytes_travel_and_add_up(void)
{
	static struct timeline sum = {.names = names};

	read_bytes = 50000000000;
	step(1, 1);
	written_bytes = 7;
	recorder.timer.at_ns += TIMELINE_STEP_NS;
	step(1, 1);
	take(&sum, TIMELINE_STEPS, now);
	timeline_add(&sum, &recorder.history);
	CHECK_STR_EQ(column(&sum, 9, "read"), "[100000000000,null,0]");
	CHECK_STR_EQ(column(&sum, 9, "written"), "[0,null,14]");
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, NULL, bytes_travel_and_add_up),
	CHECK_TEST_WITH(setup, NULL, an_idle_step_is_zero_and_a_missed_one_a_gap),
	CHECK_TEST_WITH(setup, NULL, the_percentile_follows_the_slowest_hundredth),
	CHECK_TEST_WITH(setup, NULL, it_keeps_one_hour),
	CHECK_TEST_WITH(setup, NULL, a_machine_that_has_just_booted_takes_it_in_parts),
	CHECK_TEST_WITH(setup, NULL, a_sum_weighs_the_means),
};
CHECK_MAIN(tests)
