#ifndef PAXFS_TESTS_LIB_SAMPLE_H
#define PAXFS_TESTS_LIB_SAMPLE_H

#include <stdlib.h>

/* How many of @count random cases to run: all, or a fifth with SAMPLE=1 in the environment.
 * `make test` sets that. `make test-full` does so only under the sanitizers. */
static inline unsigned sample_of(unsigned count)
{
	return getenv("SAMPLE") ? (count + 4) / 5 : count;
}

#endif
