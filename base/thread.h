/* Starts every thread of paxfs. All have the C library's default stack. */
#ifndef PAXFS_BASE_THREAD_H
#define PAXFS_BASE_THREAD_H

#include <pthread.h>
#include <stdint.h>

enum thread_signals { /* that a thread takes, from its first instruction on */
	THREAD_SAME_SIGNALS, /* as the caller */
	THREAD_STACK_SIGNAL, /* only STACK_SIGNAL */
	THREAD_NO_SIGNALS,
};

/* Returns 0 or an errno. @name: at most 15 bytes, for top(1) and stacks; NULL keeps the caller's.
 * The caller joins *@out. If @out is NULL, the thread is detached. */
int thread_start(const char *name, enum thread_signals signals, void *(*fn)(void *arg), void *arg,
		 pthread_t *out);

/* Joins @thread, or detaches it at @deadline_ns of mono_clock_ns() and returns ETIMEDOUT.
 * @result may be NULL. */
int thread_join_until(pthread_t thread, uint64_t deadline_ns, void **result);

#endif
