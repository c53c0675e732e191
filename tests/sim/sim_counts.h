/* The tallies of groups beside all faults: they come by themselves, they match each state, and they
 * stop a scan that is short. */
#ifndef PAXFS_TESTS_SIM_SIM_COUNTS_H
#define PAXFS_TESTS_SIM_SIM_COUNTS_H

/* The cold rot of this node takes records without an error, so only a tally can find it. */
bool sim_scans_are_short(void);

void sim_counts_await(void); /* in a healed cluster: until all sound replicas trust their tallies */
void sim_counts_judge(void); /* while no node has an open batch: counts each sound replica */

#endif
