/* Operators who split, merge and move shards, and add and drain groups, beside the other loads. In a run
 * without them, none of this draws a random number. */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_SHARDS_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_SHARDS_H

void sim_shards_enable(void); /* before the cluster starts */
void sim_shards_start(void);  /* when faults begin; sets their traps too */
void sim_shards_stop(void);
bool sim_shards_enabled(void);
bool sim_shards_alone(void); /* their traps are the only faults of this run, so that many moves end */

#endif
