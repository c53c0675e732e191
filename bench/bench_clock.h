/* The clock of the benchmark programs. */
#ifndef PAXFS_BENCH_BENCH_CLOCK_H
#define PAXFS_BENCH_BENCH_CLOCK_H

#include "base/mono_clock.h"

/* Seconds since some moment that is the same for all processes. */
static inline double now_s(void)
{
	return (double)mono_clock_ns() * 1e-9;
}

#endif
