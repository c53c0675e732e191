/* Upgrades of mounts, and recoveries after their crashes (fs/handover/README.md).
 *
 * An upgraded mount keeps its incarnation, so the judges excuse nothing. A recovered one keeps its
 * open files, and its predecessor's changes count as acknowledged. */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_FS_HANDOVER_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_FS_HANDOVER_H

#include "tests/sim/workloads/sim_fs_internal.h"

extern uint64_t hsim_interval_ns; /* between two of a mount, at most; 0: there are none */

bool hsim_is_upgrading(const struct fsim_mount *m); /* its state is saved, and not used yet */
void hsim_options(struct fsim_mount *m, struct fs_options *o);
void hsim_take_over(struct fsim_mount *m, struct fs *fs); /* does nothing without a saved state */
void hsim_begin(struct fsim_mount *m);			  /* before its workers run */
void hsim_between_calls(struct fsim_worker *w);
bool hsim_ended(struct fsim_mount *m, bool killed); /* true: a successor recovers */

#endif
