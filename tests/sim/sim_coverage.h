/* Counts the seeds of a batch in which each kind of load and fault took place. */
#ifndef PAXFS_TESTS_SIM_SIM_COVERAGE_H
#define PAXFS_TESTS_SIM_SIM_COVERAGE_H

#include "tests/sim/sim_swarm.h"

#define SIM_LARGE_BATCH 100u /* seeds: they must have each kind that is not rare */

/* From now on, this process prints each coverage mark (base/cover.h) when it first reaches it. */
void sim_coverage_show_marks(uint64_t seed);

void sim_coverage_add(const struct sim_result *r);
uint64_t sim_coverage_of(enum sim_fault f);
void sim_coverage_print(void);
/* Prints each kind that the batch lacks, and returns their number. */
unsigned sim_coverage_complain(void);

#endif
