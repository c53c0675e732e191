/* Admins who take, read and drop snapshots beside the other loads; README.md has the checks. In a run
 * without them, none of this draws a random number. */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_SNAPS_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_SNAPS_H

#include "tests/sim/workloads/sim_load.h"

void sim_snaps_enable(const struct sim_load_config *load); /* before the cluster starts */
bool sim_snaps_are_enabled(void);
void sim_snaps_start(void);				   /* when faults begin */
void sim_snaps_stop(void);				   /* no more calls */
void sim_snaps_on_hold(uint32_t group);			   /* its hold has another state */

/* These run the world, whose faults are over. The first reads all snapshots, and comes before the loads
 * are judged. The second does so again after a disaster, and drops all. */
void sim_snaps_audit(void);
void sim_snaps_end(bool after_disaster);

#endif
