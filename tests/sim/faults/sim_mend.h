/* Rots single cells and blobs of running nodes, and judges each mend (README.md, "Repairs"). */
#ifndef PAXFS_TESTS_SIM_SIM_MEND_H
#define PAXFS_TESTS_SIM_SIM_MEND_H

struct sim_node;

/* Rots a few flushed values. Nodes with another @half (0 or 1) lose other keys. False: it has none.
 */
bool sim_mend_rot(struct sim_node *n, unsigned half);

#endif
