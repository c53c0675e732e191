/* The judge of cells: no key loses its bytes, no cell has two keys, and none leaks. */
#ifndef PAXFS_TESTS_SIM_SIM_CELLS_H
#define PAXFS_TESTS_SIM_SIM_CELLS_H

#include "tests/sim/sim_cluster.h"

void sim_cells_watch(void);		  /* audits all disks from now on */
void sim_cells_audit(struct sim_node *n); /* what a power cut would leave now */
void sim_cells_judge(void);		  /* after the load has ended */
/* Of a node that is up: a cell that it has written lately, or any. False: it has none. */
bool sim_cells_pick(const struct sim_node *n, uint32_t *cell);

#endif
