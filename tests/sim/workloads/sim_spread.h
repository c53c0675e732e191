/* Decides where the mounts of a run put new files. */
#ifndef PAXFS_TESTS_SIM_SIM_SPREAD_H
#define PAXFS_TESTS_SIM_SIM_SPREAD_H

#include "fs/fs_internal.h"
#include "tests/sim/world/sim.h"

/* In five seeds of eleven, mounts spread every file. One mount in five spreads none. */
static inline void sim_spread_tune(struct fs *fs)
{
	fs->o.no_spread = sim_below(5) == 0;
	fs->o.spread_all = !fs->o.no_spread && sim_seed() % 11 < 5;
}

#endif
