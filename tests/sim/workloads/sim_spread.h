/* Decides where the mounts of a run put new files. */
#ifndef PAXFS_TESTS_SIM_SIM_SPREAD_H
#define PAXFS_TESTS_SIM_SIM_SPREAD_H

#include "fs/fs_internal.h"
#include "tests/sim/world/sim.h"

/* In five seeds of eleven, mounts spread every file. One mount in five behaves as in 0.5.0. */
static inline void sim_spread_tune(struct fs *fs)
{
	if (sim_below(5) != 0) {
		fs->o.spread_all = sim_seed() % 11 < 5;
		return;
	}
	fs->b.probe = NULL;
	fs->b.weigh = NULL;
}

#endif
