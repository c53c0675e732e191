/* The sizes of the nodes' disks, and the judge of the promise that the store never overfills one. */
#ifndef PAXFS_TESTS_SIM_SIM_SPACE_H
#define PAXFS_TESTS_SIM_SIM_SPACE_H

#include "tests/sim/sim_cluster.h"

void sim_space_equip(struct sim_disk *blank); /* gives it a size, as the cluster's `disks` says */
void sim_space_watch(void);		      /* from now until the end of the run */

/* Something outside takes all but @room bytes of the node's disk, for @ns. It may be greedy. */
void sim_space_fill(const struct sim_node *n, uint64_t room, uint64_t ns);

/* The faults are over. Operators enlarge small disks that snapshots may have filled, or that keep a
 * member from catching up, or a shard from moving, for good. */
void sim_space_heal(bool has_snapshots);
void sim_space_renew_aid(void); /* after a second disaster, operators may enlarge them again */
void sim_space_end_aid(void);	/* from now on the sizes stay */
/* Returns 1, and says so, if too many seeds of a batch needed larger disks. */
unsigned sim_space_complain(const uint64_t faults[SIM_FAULT_COUNT]);

void sim_space_note_fetches(const struct sim_node *n); /* before its process takes the count along */
uint64_t sim_space_garbage(const struct sim_node *n); /* bytes that @n can free by itself */

#endif
