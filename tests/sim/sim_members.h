/* Runs in which nodes, members and the level change. "Rule N" is one of docs/internals/membership.md. */
#ifndef PAXFS_TESTS_SIM_SIM_MEMBERS_H
#define PAXFS_TESTS_SIM_SIM_MEMBERS_H

#include "consensus/paxos.h"
#include "kv/roster/steer.h"
#include "tests/sim/sim_cluster.h"

/* ---- sim_epochs.c: the truth about epochs, and what replicas must do about it ---- */

struct sim_epoch {
	uint64_t number, slot; /* of the STOP before it */
	struct kv_members members;
	uint32_t founder;
	uint64_t founder_boot, begin_ns;
	uint32_t level;
	bool founded;
	struct sim_epoch *before, *after; /* or NULL */
};

struct sim_epoch *sim_epoch_latest(uint32_t group);
struct sim_epoch *sim_epoch_find(uint32_t group, uint64_t number); /* or NULL */
void sim_epochs_on_start(const struct paxos *p);
/* @led: the ballot with which it led before the step, or 0. */
void sim_epochs_on_step(const struct paxos *p, const struct paxos_event *ev,
			const struct paxos_update *up, uint64_t led);
void sim_epochs_on_chosen(uint32_t group, const struct paxos_entry *e); /* once for each slot */
void sim_epochs_on_installed(uint32_t group); /* the running node has a snapshot, or a tombstone */

/* ---- sim_roster.c: the latest roster, the atlas, and the end of a run ---- */

const struct kv_roster *sim_roster(void); /* its arrays die when time passes */
const struct kv_roster *sim_roster_newest(void); /* the same, but it follows a rescue */
void sim_roster_on_stored(const struct paxos_entry *e); /* by any replica, under any ballot */
void sim_roster_on_chosen(const struct paxos_entry *e);
bool sim_roster_may_damage(const struct sim_node *n);
bool sim_roster_may_miss(const struct sim_node *n); /* for good */
const char *sim_roster_unrest(void);		    /* what is still to happen; NULL: nothing */

/* ---- sim_level.c: marks and levels ---- */

void sim_level_need_mark(const char *what); /* the running node writes that */
void sim_level_on_start(const struct kv_node *kv);
void sim_level_on_logging(uint32_t group); /* its leader proposes level 2 or more */
void sim_level_on_epoch(uint32_t group, uint32_t level); /* the running node logs or has such an epoch */
void sim_level_on_asked(uint32_t level);		 /* somebody sends KV_STEER_FINISH */
uint32_t sim_level_in_force(void);

/* ---- sim_operator.c ---- */

enum sim_task {
	SIM_TASK_JOIN,
	SIM_TASK_DRAIN,
	SIM_TASK_REPLACE,
	SIM_TASK_LOSE,
	SIM_TASK_MEMBERS,
	SIM_TASK_UNDO,
	SIM_TASK_LEAD,
	SIM_TASK_REPLICAS,
	SIM_TASK_BALANCE,
	SIM_TASK_ADDRESS,
	SIM_TASK_COUNT
};

/* Above level 1, operators do the @tasks (a bit for each), one in about @gap_ns. */
void sim_operator_start(uint64_t tasks, uint64_t gap_ns);
void sim_operator_stop(void);
void sim_operator_undo(uint32_t group); /* as the next task */
/* For a fiber of any client: kv_steer_call, for some seconds. */
int sim_steer(struct sim_client_env *e, const struct kv_steer *q);

/* ---- sim_upgrade.c: does nothing in a new store ---- */

void sim_upgrade_start(void);
void sim_upgrade_stop(void);
void sim_upgrade_await(void); /* while only a quorum is healed */

#endif
