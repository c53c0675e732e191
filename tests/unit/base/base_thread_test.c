#include <errno.h>
#include <semaphore.h>

#include "base/mono_clock.h"
#include "base/stack_signal.h"
#include "base/thread.h"
#include "tests/lib/check.h"

static sem_t may_end;

static void *get_mask(void *mask)
{
	pthread_sigmask(SIG_SETMASK, NULL, mask);
	return mask;
}

static void check_mask(enum thread_signals signals, int blocks_term, int blocks_stack)
{
	pthread_t thread;
	void *result = NULL;
	sigset_t mask;

	sigemptyset(&mask);
	sigaddset(&mask, SIGUSR1);
	pthread_sigmask(SIG_SETMASK, &mask, NULL);
	CHECK_OK(thread_start(NULL, signals, get_mask, &mask, &thread));
	CHECK_OK(thread_join_until(thread, UINT64_MAX, &result));
	CHECK_TRUE(result == &mask && sigismember(&mask, SIGUSR1));
	CHECK_INT_EQ(sigismember(&mask, SIGTERM), blocks_term);
	CHECK_INT_EQ(sigismember(&mask, STACK_SIGNAL), blocks_stack);
	CHECK_FALSE(sigismember(get_mask(&mask), SIGTERM));
}

static void only_the_new_thread_blocks_signals(void)
{
	check_mask(THREAD_SAME_SIGNALS, 0, 0);
	check_mask(THREAD_STACK_SIGNAL, 1, 0);
	check_mask(THREAD_NO_SIGNALS, 1, 1);
}

static void *stay(void *unused)
{
	sem_wait(&may_end);
	return unused;
}

static void a_named_thread_outlives_its_deadline(void)
{
	uint64_t end_ns = mono_clock_ns() + NS_PER_MS;
	pthread_t thread;
	char name[16];

	sem_init(&may_end, 0, 0);
	CHECK_OK(thread_start("late", THREAD_NO_SIGNALS, stay, NULL, &thread));
	CHECK_OK(pthread_getname_np(thread, name, sizeof(name)));
	CHECK_STR_EQ(name, "late");
	CHECK_INT_EQ(thread_join_until(thread, end_ns, NULL), ETIMEDOUT);
	CHECK_TRUE(mono_clock_ns() >= end_ns);
	sem_post(&may_end);
}

static const struct check_test tests[] = {
	CHECK_TEST(only_the_new_thread_blocks_signals),
	CHECK_TEST(a_named_thread_outlives_its_deadline),
};
CHECK_MAIN(tests)
