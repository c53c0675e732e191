/* Programs whose lock guards other files, on mounts that keep losing their sessions. */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_GUARDED_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_GUARDED_H

#include <stdint.h>

void sim_guarded_start(void);
void sim_guarded_finish(void);
bool sim_guarded_finished(void);
uint64_t sim_guarded_refusals(void); /* changes that a fence has stopped */

#endif
