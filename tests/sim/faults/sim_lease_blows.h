/* Faults aimed at leases. Each scene of the mounts (sim_fs_scenes.c) may get one, shortly before
 * its change. All stay within the fault atlas, and end by themselves. */
#ifndef PAXFS_TESTS_SIM_FAULTS_SIM_LEASE_BLOWS_H
#define PAXFS_TESTS_SIM_FAULTS_SIM_LEASE_BLOWS_H

#include <stdint.h>

void sim_blows_start(void); /* draws their kinds */
void sim_blows_stop(void);
void sim_blow(uint32_t group); /* now, if they have started */
void sim_blow_stall(void);     /* the same, but one that stalls the next two-phase commit */

/* Some blows wait for their moment. These are called inside the node where it comes. */
void sim_blow_on_candidate(uint32_t group);
void sim_blow_on_recall(uint32_t partner); /* of a two-phase commit with that group */
void sim_blow_on_commit(uint64_t client, uint32_t group); /* at its coordinator */

#endif
