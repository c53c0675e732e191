/* A scheduler on a virtual clock, for the tests of fibers, conditions and groups. */
#ifndef PAXFS_TESTS_LIB_FIBER_CASE_H
#define PAXFS_TESTS_LIB_FIBER_CASE_H

#include <string.h>

#include "base/fiber.h"
#include "base/list.h"
#include "tests/lib/check.h"

/* ---- a virtual clock with a list of timers ---- */

#define TIMERS_MAX 16

struct fake_env {
	struct env env;
	uint64_t now_ns;
	struct env_timer *timers[TIMERS_MAX];
};

static inline uint64_t fake_mono(struct env *e)
{
	return container_of(e, struct fake_env, env)->now_ns;
}

static inline void fake_cancel(struct env *e, struct env_timer *t)
{
	struct fake_env *fe = container_of(e, struct fake_env, env);

	for (size_t i = 0; i < TIMERS_MAX; i++) {
		if (fe->timers[i] == t)
			fe->timers[i] = NULL;
	}
	t->armed = false;
}

static inline void fake_set(struct env *e, struct env_timer *t, uint64_t at_ns)
{
	struct fake_env *fe = container_of(e, struct fake_env, env);

	fake_cancel(e, t);
	t->at_ns = at_ns;
	t->armed = true;
	for (size_t i = 0; i < TIMERS_MAX; i++) {
		if (fe->timers[i] == NULL) {
			fe->timers[i] = t;
			return;
		}
	}
	CHECK_FAIL("too many timers");
}

static inline void fake_advance(struct fake_env *fe, uint64_t to_ns)
{
	fe->now_ns = to_ns;
	for (size_t i = 0; i < TIMERS_MAX; i++) {
		struct env_timer *t = fe->timers[i];

		if (t != NULL && t->at_ns <= to_ns) {
			fe->timers[i] = NULL;
			t->armed = false;
			t->fire(t);
		}
	}
}

static inline size_t fake_armed(const struct fake_env *fe)
{
	size_t n = 0;

	for (size_t i = 0; i < TIMERS_MAX; i++)
		n += fe->timers[i] != NULL;
	return n;
}

/* ---- fixture ---- */

static struct fake_env fe;
static struct fiber_sched *sched;
static int ready_calls;
static char trail[256]; /* what happened, one letter a step */

static inline void count_ready(void *ctx)
{
	int *count = ctx;

	(*count)++;
}

static inline void note(char c)
{
	size_t n = strlen(trail);

	if (n + 1 < sizeof(trail)) {
		trail[n] = c;
		trail[n + 1] = '\0';
	}
}

static inline void setup(void)
{
	memset(&fe, 0, sizeof(fe));
	fe.env.mono_ns = fake_mono;
	fe.env.timer_set = fake_set;
	fe.env.timer_cancel = fake_cancel;
	trail[0] = '\0';
	ready_calls = 0;
	sched = fiber_sched_new(&fe.env, count_ready, &ready_calls);
}

static inline void teardown(void)
{
	fiber_sched_free(sched);
}

static inline void start(fiber_fn *fn, void *arg)
{
	CHECK_OK(fiber_start(sched, fn, arg));
}

#define TEST(fn) CHECK_TEST_WITH(setup, teardown, fn)

#endif
