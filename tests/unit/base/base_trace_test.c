/* How a call's time is divided among the places where it waits. */
#include "base/fiber.h"
#include "base/trace.h"
#include "tests/lib/check.h"

static struct tracer tracer;
static struct trace call;
static struct trace_record records[1 + TRACE_KEPT];
static uint64_t now_ns;
static unsigned lines;

static const struct trace_place network = {TRACE_NETWORK, .node = 2};

static uint64_t read_clock(struct env *e)
{
	(void)e;
	return now_ns;
}

static void arm(struct env *e, struct env_timer *t, uint64_t at_ns)
{
	(void)e;
	t->at_ns = at_ns;
	t->armed = true;
}

static void pass(unsigned ms)
{
	while (ms-- > 0) {
		now_ns += NS_PER_MS;
		if (tracer.tick.armed && tracer.tick.at_ns <= now_ns) {
			tracer.tick.armed = false;
			tracer.tick.fire(&tracer.tick);
		}
	}
}

static void count_line(const struct trace_record *r)
{
	(void)r;
	lines++;
}

static void hear(enum trace_where where, unsigned ms)
{
	struct buf b = BUF_INIT;

	trace_wait_encode(&b, &(struct trace_wait){{.where = where}, ms * NS_PER_MS});
	trace_hear(fiber_self(), buf_slice(&b));
	buf_release(&b);
}

static uint64_t ms_at(enum trace_where where)
{
	CHECK_INT_EQ(tracer_records(&tracer, 1, records), 1);
	for (uint32_t i = 0; i < records[0].wait_count; i++)
		if (records[0].waits[i].place.where == where)
			return records[0].waits[i].ns / NS_PER_MS;
	return 0;
}

static void call_main(void *story)
{
	trace_begin(&call, &tracer, tracer_new_id(&tracer), "write");
	fiber_set_trace(&call);
	(*(void (**)(void))story)();
	(void)trace_end(&call);
}

static void run(void (*story)(void))
{
	static struct env env = {.mono_ns = read_clock, .random = read_clock, .timer_set = arm};
	struct fiber_sched *s = fiber_sched_new(&env, NULL, NULL);

	memset(&tracer, 0, sizeof(tracer));
	tracer_init(&tracer, &env, TRACE_SLOW_NS);
	tracer.log = count_line;
	lines = 0;
	CHECK_OK(fiber_start(s, call_main, &story));
	fiber_sched_run(s);
	fiber_sched_free(s);
}

static void told(void)
{
	struct trace_span s;

	trace_enter(&s, network);
	pass(1000);
	CHECK_U64_EQ(ms_at(TRACE_NETWORK), 1000); /* a look decides nothing */
	hear(TRACE_DISK, 700);
	trace_hear(fiber_self(), slice_str("malformed"));
	pass(500);
	trace_leave(&s);
}

static void the_network_gets_what_no_node_explains(void)
{
	run(told);
	CHECK_U64_EQ(ms_at(TRACE_DISK), 800);
	CHECK_U64_EQ(ms_at(TRACE_NETWORK), 700);
}

static void overlapping(void)
{
	struct trace_span first, second;

	trace_enter(&first, (struct trace_place){.where = TRACE_FILE_LOCK});
	trace_enter(&second, network);
	pass(7000);
	CHECK_INT_EQ(lines, 1);
	trace_leave(&first);
	pass(2000);
	trace_leave(&second);
}

static void a_stuck_call_counts_its_time_and_its_line_once(void)
{
	run(overlapping);
	CHECK_U64_EQ(ms_at(TRACE_FILE_LOCK), 7000);
	CHECK_U64_EQ(ms_at(TRACE_NETWORK), 2000);
	CHECK_INT_EQ(lines, 1);
}

static void frozen(void)
{
	struct trace_span s;

	trace_enter(&s, network);
	now_ns += 2 * NS_PER_S;
	trace_leave(&s);
}

static void a_frozen_process_blames_itself(void)
{
	run(frozen);
	CHECK_U64_EQ(ms_at(TRACE_MOUNT), 1950);
}

static void chatty(void)
{
	uint64_t last = 0, id;
	struct trace_span s;

	while ((id = trace_frame_id(fiber_self())) != 0) {
		CHECK_TRUE(id > last && id >> 63 && id >> TRACE_FRAME_BITS == call.id);
		last = id;
		trace_enter(&s, network);
		pass(1);
		trace_leave(&s);
	}
}

static void quick_requests_are_no_slow_network_and_repeat_no_id(void)
{
	run(chatty);
	CHECK_U64_EQ(ms_at(TRACE_REQUESTS), 65534);
}

static void quick(void)
{
	pass(999);
}

static void only_the_latest_slow_calls_stay(void)
{
	run(quick);
	pass(100);
	CHECK_FALSE(tracer.tick.armed);
	CHECK_INT_EQ(tracer_records(&tracer, 1, records) + lines, 0);
	for (uint64_t id = 1; id <= 200; id++) {
		trace_begin(&call, &tracer, id, "read");
		pass(1000);
		(void)trace_end(&call);
	}
	CHECK_INT_EQ(tracer_records(&tracer, 1, records), TRACE_KEPT);
	CHECK_U64_EQ(records[0].id, 200);
	CHECK_U64_EQ(records[TRACE_KEPT - 1].id, 201 - TRACE_KEPT);
}

static const struct check_test tests[] = {
	CHECK_TEST(the_network_gets_what_no_node_explains),
	CHECK_TEST(a_stuck_call_counts_its_time_and_its_line_once),
	CHECK_TEST(a_frozen_process_blames_itself),
	CHECK_TEST(quick_requests_are_no_slow_network_and_repeat_no_id),
	CHECK_TEST(only_the_latest_slow_calls_stay),
};

CHECK_MAIN(tests)
