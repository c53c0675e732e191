/* A last act for some runs: an old copy of a node returns while all who know better are down. */
#ifndef PAXFS_TESTS_SIM_FAULTS_SIM_FORK_H
#define PAXFS_TESTS_SIM_FAULTS_SIM_FORK_H

extern bool sim_fork_begun; /* until then, no replica may find another history */

void sim_fork_run(void); /* on a cluster at rest; it does nothing if the cluster does not fit */

#endif
