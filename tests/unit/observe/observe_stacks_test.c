/* Taking stacks shows where threads stand, and harms none of them. STACKS=n takes more. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/err.h"
#include "base/fiber.h"
#include "base/stack_signal.h"
#include "net/key.h"
#include "observe/recording/program.h"
#include "observe/recording/stacks.h"
#include "observe/recording/watchdog.h"
#include "tests/lib/check.h"

#define PATIENCE_MS 20000

static struct buf raw, text;
static atomic_bool ready, done;
static pthread_t thread;
static int ends[2];

static const char *named(void)
{
	buf_reset(&text);
	program_name_frames(buf_slice(&raw), &text);
	buf_add_u8(&text, 0);
	buf_reset(&raw);
	return (const char *)text.data;
}

static const char *take(bool signals, unsigned wait_ms)
{
	stacks_take(signals, wait_ms, &raw);
	return named();
}

static void start(void *(*fn)(void *))
{
	ready = done = false;
	CHECK_INT_EQ(pipe(ends), 0);
	CHECK_INT_EQ(pthread_create(&thread, NULL, fn, NULL), 0);
	while (!ready)
		sched_yield();
}

static void finish(void)
{
	done = true;
	close(ends[1]);
	pthread_join(thread, NULL);
	close(ends[0]);
}

static void await_frame(const char *name)
{
	for (unsigned i = 0; !strstr(take(true, 100), name); i++)
		if (i == 1000)
			CHECK_FAIL("no%s in %s", name, (const char *)text.data);
}

static void *reader(void *arg)
{
	char byte;

	ready = true;
	CHECK_INT_EQ(read(ends[0], &byte, 1), 0);
	return arg;
}

static void a_system_call_goes_on(void)
{
	start(reader);
	for (unsigned i = 0; i < 10; i++)
		await_frame(" reader\n");
	CHECK_TRUE(!strstr(take(false, 100), "+0x"));
	CHECK_CONTAINS((const char *)text.data, ", state ");
	CHECK_TRUE(stacks_endanger("/proc"));
}

static void *holder(void *arg)
{
	stack_signal_hold();
	reader(arg);
	stack_signal_allow();
	return arg;
}

static void a_late_answer_is_kept(void)
{
	start(holder);
	CHECK_CONTAINS(take(true, 1), "(no answer yet)");
	finish();
	stacks_take_late(&raw);
	CHECK_CONTAINS(named(), " holder\n");
}

/* OpenSSL's assembler has data in the frame pointer. */
static void busy_fiber(void *secret)
{
	static const char data[256];

	for (unsigned i = 0; i < 50; i++)
		fiber_yield();
	(void)net_secret_hash(secret, slice_of(data, sizeof(data)));
	CHECK_TRUE(getppid() > 0);
}

static void *switcher(void *arg)
{
	struct net_secret salt = {{1}};

	ready = true;
	while (!done) {
		struct fiber_sched *s = fiber_sched_new(&(struct env){0}, NULL, NULL);

		for (unsigned i = 0; i < 4; i++)
			CHECK_INT_EQ(fiber_start(s, busy_fiber, &salt), 0);
		fiber_sched_run(s);
		fiber_sched_free(s);
	}
	return arg;
}

static void fibers_and_assembler_survive(void)
{
	const char *rounds = getenv("STACKS");

	start(switcher);
	await_frame(" fiber_main\n");
	for (long left = rounds ? strtol(rounds, NULL, 10) : 150; left > 0; left--)
		CHECK_CONTAINS(take(true, 10), "thread ");
}

static void the_watchdog_sees_a_loop_stall(void)
{
	struct watchdog *w = watchdog_new("/dev/shm");
	bool seen = false;

	CHECK_TRUE(w != NULL);
	CHECK_INT_EQ(watchdog_read(w, &raw), ERR_BUSY);
	for (unsigned ms = 0; ms < PATIENCE_MS && !seen; ms += 100) {
		usleep(100000); /* the stall */
		seen = watchdog_read(w, &raw) == 0 && strstr(named(), "stall of the event loop");
	}
	watchdog_free(w);
	CHECK_TRUE(seen);
	CHECK_CONTAINS((const char *)text.data, __func__);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(NULL, finish, a_system_call_goes_on),
	CHECK_TEST(a_late_answer_is_kept),
	CHECK_TEST_WITH(NULL, finish, fibers_and_assembler_survive),
	CHECK_TEST(the_watchdog_sees_a_loop_stall),
};
CHECK_MAIN(tests)
