/* The clock of the benchmark programs. */
#ifndef PAXFS_BENCH_BENCH_CLOCK_H
#define PAXFS_BENCH_BENCH_CLOCK_H

#include <time.h>

/* Seconds since some moment that is the same for all processes. */
static inline double now_s(void)
{
	struct timespec t;

	clock_gettime(CLOCK_MONOTONIC, &t);
	return (double)t.tv_sec + (double)t.tv_nsec * 1e-9;
}

#endif
