/* A client that writes, patches and deletes whole blocks, so that nodes keep them in cells. */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_BLOCKS_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_BLOCKS_H

void sim_blocks_start(void);  /* if the disks have cells */
void sim_blocks_finish(void); /* it reads all blocks a last time, and deletes them */
bool sim_blocks_finished(void);

#endif
