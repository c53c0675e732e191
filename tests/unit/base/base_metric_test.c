/* base/metric: buckets, and the two formats. */
#include <stdlib.h>

#include "base/mem.h"
#include "base/metric.h"
#include "tests/lib/check.h"

static struct metrics m;
static struct buf out;

static void teardown(void)
{
	metrics_release(&m);
	buf_release(&out);
}

static const char *printed(enum metrics_format format)
{
	buf_reset(&out);
	metrics_print(&m, format, &out);
	buf_add_u8(&out, 0);
	return (const char *)out.data;
}

static void each_bucket_includes_the_bound_that_it_prints(void)
{
	struct metric_histogram h = {0};
	const char *at;

	for (unsigned i = 0; i < METRIC_BUCKETS - 1; i++) {
		metric_observe(&h, metric_bounds_ns[i]);
		metric_observe(&h, metric_bounds_ns[i] + 1);
	}
	metrics_put_histogram(&m, METRIC_fs_call_seconds, "read", &h);
	at = printed(METRICS_OPEN);
	for (unsigned i = 0; i < METRIC_BUCKETS - 1; i++) {
		char *end;

		CHECK_U64_EQ(strtod(strstr(at, "le=\"") + 4, &end) * 1e9 + 0.5, metric_bounds_ns[i]);
		CHECK_U64_EQ(strtoul(end + 2, NULL, 10), 2 * i + 1);
		at = end;
	}
	CHECK_CONTAINS(at, "_bucket{call=\"read\",le=\"+Inf\"} 32\n"
			   "paxfs_fs_call_seconds_count{call=\"read\"} 32\n"
			   "paxfs_fs_call_seconds_sum{call=\"read\"} 28.888750016\n# EOF\n");
}

static void the_formats_name_a_counter_differently(void)
{
	metrics_put(&m, METRIC_snapshots, NULL, NULL, 7);
	CHECK_CONTAINS(printed(METRICS_OPEN), "TYPE paxfs_snapshots counter\npaxfs_snapshots_total 7\n");
	CHECK_CONTAINS(printed(METRICS_PROMETHEUS), "TYPE paxfs_snapshots_total counter\n");
}

static void a_label_cannot_end_its_line(void)
{
	metrics_put(&m, METRIC_peer_info, "2", "1.0\"} 1\nforged", 1);
	CHECK_CONTAINS(printed(METRICS_OPEN), "{peer=\"2\",version=\"1.0\"} 1\n# EOF\n");
}

static void a_lost_sample_fails_the_whole_text(void)
{
	mem_fail_nth(1);
	metrics_put(&m, METRIC_moves, NULL, NULL, 1);
	metrics_print(&m, METRICS_OPEN, &out);
	CHECK_FALSE(buf_ok(&out));
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(NULL, teardown, each_bucket_includes_the_bound_that_it_prints),
	CHECK_TEST_WITH(NULL, teardown, the_formats_name_a_counter_differently),
	CHECK_TEST_WITH(NULL, teardown, a_label_cannot_end_its_line),
	CHECK_TEST_WITH(NULL, teardown, a_lost_sample_fails_the_whole_text),
};

CHECK_MAIN(tests)
