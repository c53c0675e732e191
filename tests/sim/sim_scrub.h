/* Scrubs beside all faults: they find nothing where nothing is, and they find a planted divergence. */
#ifndef PAXFS_TESTS_SIM_SIM_SCRUB_H
#define PAXFS_TESTS_SIM_SIM_SCRUB_H

#include "tests/sim/sim_cluster.h"

void sim_scrub_draw(struct sim_cluster_config *c); /* scrubs follow each other closely */
void sim_scrub_stop(void);			   /* no further one begins */

/* In a cluster at rest: changes one replica behind its back. A scrub must find just that one. */
void sim_scrub_plant(void);

#endif
