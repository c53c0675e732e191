#include "base/err.h"
#include "base/fiber_cond.h"
#include "base/mem.h"
#include "tests/lib/fiber_case.h"

struct waiter {
	struct fiber_cond *cond;
	char name;
	uint64_t deadline_ns;
	struct fiber *fiber;
	int err;
};

static void waits(void *arg)
{
	struct waiter *w = arg;

	w->fiber = fiber_self();
	w->err = fiber_cond_wait(w->cond, w->deadline_ns);
	note(w->name);
}

static void waits_twice(void *arg)
{
	struct waiter *w = arg;

	waits(w);
	CHECK_OK(fiber_cond_wait(w->cond, FIBER_NO_DEADLINE));
	note(w->name);
}

/* Queues the waiters a, b and c. Only b has a deadline. */
static void queue_three(struct waiter w[3], struct fiber_cond *c, fiber_fn *fn)
{
	for (int i = 0; i < 3; i++) {
		w[i] = (struct waiter){.cond = c, .name = (char)('a' + i)};
		w[i].deadline_ns = i == 1 ? 100 : FIBER_NO_DEADLINE;
		start(fn, &w[i]);
	}
	fiber_sched_run(sched);
}

static void broadcast_and_run(struct fiber_cond *c)
{
	fiber_cond_broadcast(c);
	fiber_sched_run(sched);
}

static void a_broadcast_wakes_the_oldest_first(void)
{
	struct fiber_cond c = {0};
	struct waiter w[3];

	fiber_cond_broadcast(&c); /* lost */
	queue_three(w, &c, waits);
	CHECK_U64_EQ(fake_armed(&fe), 1);
	fiber_cond_broadcast(&c);
	CHECK_STR_EQ(trail, "");
	CHECK_TRUE(fiber_cond_has_waiters(&c)); /* until they run */
	fiber_sched_run(sched);
	CHECK_STR_EQ(trail, "abc");
	CHECK_OK(w[1].err);
	CHECK_U64_EQ(fake_armed(&fe), 0);
	CHECK_FALSE(fiber_cond_has_waiters(&c));
}

static void the_owner_may_wake_the_newest_first(void)
{
	struct fiber_cond c = {.newest_first = true};
	struct waiter w[3];

	queue_three(w, &c, waits);
	broadcast_and_run(&c);
	CHECK_STR_EQ(trail, "cba");
}

static void a_late_waiter_keeps_its_place(void)
{
	struct fiber_cond c = {0};
	struct waiter w[3];

	queue_three(w, &c, waits_twice);
	fake_advance(&fe, 99);
	fiber_sched_run(sched);
	CHECK_STR_EQ(trail, "");
	fake_advance(&fe, 100);
	fiber_sched_run(sched);
	CHECK_OK(w[0].err);
	CHECK_ERR(w[1].err, ERR_TIMEOUT);
	CHECK_OK(w[2].err);
	broadcast_and_run(&c);
	CHECK_STR_EQ(trail, "abcabc");
}

static void a_past_deadline_waits_for_the_timers(void)
{
	struct fiber_cond c = {0};
	struct waiter w = {.cond = &c, .name = 'a', .deadline_ns = 5};

	fake_advance(&fe, 10);
	start(waits, &w);
	fiber_sched_run(sched);
	CHECK_STR_EQ(trail, "");
	fake_advance(&fe, 10);
	fiber_sched_run(sched);
	CHECK_ERR(w.err, ERR_TIMEOUT);
}

static void other_wakes_end_only_that_wait(void)
{
	struct fiber_cond c = {0};
	struct waiter w[3];

	queue_three(w, &c, waits);
	fiber_interrupt(w[1].fiber);
	fiber_wake(w[2].fiber);
	fiber_sched_run(sched);
	CHECK_STR_EQ(trail, "bc");
	CHECK_ERR(w[1].err, ERR_INTERRUPTED);
	CHECK_OK(w[2].err);
	CHECK_U64_EQ(fake_armed(&fe), 0);
	broadcast_and_run(&c);
	CHECK_STR_EQ(trail, "bca");
}

static void an_interrupt_outranks_the_deadline(void)
{
	struct fiber_cond c = {0};
	struct waiter w[3];

	queue_three(w, &c, waits);
	fake_advance(&fe, 100);
	fiber_interrupt(w[1].fiber);
	fiber_sched_run(sched);
	CHECK_ERR(w[1].err, ERR_INTERRUPTED);
}

static void waits_marked(void *arg)
{
	fiber_interrupt(fiber_self());
	fiber_park(); /* uses the interrupt's wake up */
	CHECK_ERR(fiber_cond_wait(arg, FIBER_NO_DEADLINE), ERR_INTERRUPTED);
	note('a');
	fiber_cond_wait_uninterruptible(arg);
	CHECK_TRUE(fiber_interrupted());
	note('b');
}

static void a_marked_fiber_parks_only_if_uninterruptible(void)
{
	struct fiber_cond c = {0};

	start(waits_marked, &c);
	fiber_sched_run(sched);
	CHECK_STR_EQ(trail, "a");
	broadcast_and_run(&c);
	CHECK_STR_EQ(trail, "ab");
}

static void frees_if_last(void *arg)
{
	struct waiter *w = arg;

	waits(w);
	if (fiber_cond_has_waiters(w->cond))
		return;
	mem_free(w->cond);
	note('!');
}

static void the_last_waiter_may_free_the_condition(void)
{
	struct fiber_cond *c = mem_must_alloc(sizeof(*c));
	struct waiter w[3];

	queue_three(w, c, frees_if_last);
	broadcast_and_run(c);
	CHECK_STR_EQ(trail, "abc!");
	CHECK_U64_EQ(fake_armed(&fe), 0);
}

static const struct check_test tests[] = {
	TEST(a_broadcast_wakes_the_oldest_first),
	TEST(the_owner_may_wake_the_newest_first),
	TEST(a_late_waiter_keeps_its_place),
	TEST(a_past_deadline_waits_for_the_timers),
	TEST(other_wakes_end_only_that_wait),
	TEST(an_interrupt_outranks_the_deadline),
	TEST(a_marked_fiber_parks_only_if_uninterruptible),
	TEST(the_last_waiter_may_free_the_condition),
};
CHECK_MAIN(tests)
