#include "base/thread.h"

#include "base/env.h"
#include "base/stack_signal.h"

int thread_start(const char *name, enum thread_signals signals, void *(*fn)(void *arg), void *arg,
		 pthread_t *out)
{
	sigset_t blocked, before;
	pthread_t own, *thread = out ? out : &own;
	int errnum;

	sigfillset(&blocked);
	if (signals == THREAD_STACK_SIGNAL)
		sigdelset(&blocked, STACK_SIGNAL);
	pthread_sigmask(SIG_SETMASK, signals == THREAD_SAME_SIGNALS ? NULL : &blocked, &before);
	errnum = pthread_create(thread, NULL, fn, arg);
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	if (!errnum && name)
		(void)pthread_setname_np(*thread, name);
	if (!errnum && !out)
		pthread_detach(own);
	return errnum;
}

int thread_join_until(pthread_t thread, uint64_t deadline_ns, void **result)
{
	struct timespec end = {(time_t)(deadline_ns / NS_PER_S), (long)(deadline_ns % NS_PER_S)};
	int errnum = pthread_clockjoin_np(thread, result, CLOCK_MONOTONIC, &end);

	if (errnum)
		pthread_detach(thread);
	return errnum;
}
