/* The machine's monotonic clock, for code that has no `struct env`. */
#ifndef PAXFS_BASE_MONO_CLOCK_H
#define PAXFS_BASE_MONO_CLOCK_H

#include <time.h>

#include "base/env.h"

static inline uint64_t mono_clock_ns(void)
{
	struct timespec t;

	clock_gettime(CLOCK_MONOTONIC, &t);
	return (uint64_t)t.tv_sec * NS_PER_S + (uint64_t)t.tv_nsec;
}

#endif
