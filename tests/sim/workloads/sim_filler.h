/* A client that fills small disks from inside: it writes until ERR_NOSPACE, reads, deletes, and begins
 * again. On other disks these calls do nothing. */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_FILLER_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_FILLER_H

#include "tests/sim/sim_cluster.h"

void sim_filler_start(void);
void sim_filler_finish(void); /* it checks and deletes all that it has written */
bool sim_filler_finished(void);

/* For a healed cluster without other clients: fills it from inside, then one disk from outside, and
 * judges what must still work. */
void sim_filler_trial(void);

/* A client with a session and without timeouts; it tries until that works. */
struct kv_client *sim_filler_connect(struct sim_client_env *e, const char *name,
				     uint32_t piece_items);

#endif
