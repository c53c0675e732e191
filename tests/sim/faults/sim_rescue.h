/* A second act for some runs: nodes die for good under faults, and an operator rescues the rest.
 * History forks there, so this act has a load and a judge of its own. Rules: rescue-protocol.md. */
#ifndef PAXFS_TESTS_SIM_FAULTS_SIM_RESCUE_H
#define PAXFS_TESTS_SIM_FAULTS_SIM_RESCUE_H

#include "consensus/paxos.h"
#include "kv/roster/rescue.h"
#include "tests/sim/sim_cluster.h"
#include "txn/machine/tsm.h"

#define SIM_RESCUE_MACHINE (SIM_CLIENT_MACHINE + 12u) /* the operator's */

/* ---- sim_rescue.c ---- */

void sim_rescue_run(void); /* while faults and operators are at work */

/* ---- sim_rescue_watch.c ---- */

extern bool sim_rescue_forked; /* a node was halted: checks that assume one history are over */
void sim_rescue_watch_start(void);
void sim_rescue_on_step(struct paxos *p, const struct paxos_event *ev, const struct paxos_update *up);
void sim_rescue_on_entry(const struct tsm *t);
void sim_rescue_on_gathered(const struct kv_rescue *r);

/* ---- sim_rescue_load.c ---- */

void sim_rescue_load_start(void);
void sim_rescue_load_excuse(uint32_t group); /* the operator was told that it may lose changes */
bool sim_rescue_load_is_excused(uint32_t group);
void sim_rescue_load_finish(void);	     /* each mount writes to all groups once more */
bool sim_rescue_load_finished(void);
void sim_rescue_inspect(struct sim_client_env *e);

#endif
