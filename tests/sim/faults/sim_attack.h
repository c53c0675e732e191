/* Directed attacks: what random faults seldom hit, again and again, at the moment that hurts most. Each
 * is a schedule of faults on top of a heavy key-value load; what is checked is what is checked of any
 * run. */
#ifndef PAXFS_TESTS_SIM_FAULTS_SIM_ATTACK_H
#define PAXFS_TESTS_SIM_FAULTS_SIM_ATTACK_H

#include <stdint.h>

struct tsm;
struct sim_cluster_config;
struct sim_load_config;

/* X(name, what happens) */
#define SIM_ATTACKS(X)                                                                              \
	X(lease, "a leader is cut off for about the length of its lease, clients stay with it")     \
	X(oblivion, "a follower restarts inside the lease it promised, and its leader is cut off")  \
	X(freeze, "a leader is stopped for about the length of its lease")                          \
	X(decision, "a coordinator dies between its decision and its messages, others' leaders too") \
	X(client, "clients die after any of their frames")                                          \
	X(snapshot, "nodes fall behind the log, and leaders die while they catch up")               \
	X(handover, "leaders hand over under loss")                                                 \
	X(recycle, "power cuts while segments are recycled")                                        \
	X(full, "disks fill up while leaders change")                                               \
	X(all, "all of the above in turn")                                                          \
	X(uncut, "a deposed leader dies between a snapshot's install and the cut of its log")       \
	X(outrun, "a deposed leader dies when its engine has entries that its log has not")         \
	X(rot, "replicas are damaged and engines lost, beside other faults; all must heal")         \
	X(decay, "the same while groups move")                                                      \
	X(upgrade, "blows at each step of the upgrade from level 1, and of joining")                \
	X(finish, "the same from a higher level, among moves")                                      \
	X(steps, "kills, freezes and power cuts at each step of a move")                            \
	X(minority, "a minority accepts a STOP, the move is undone, and a leader adopts it")        \
	X(return, "old majorities, replaced leaders and clients come back much later")              \
	X(target, "the disks of targets fill up, or are slow")                                      \
	X(replace, "disks are lost, and blank nodes take their addresses")                          \
	X(damage, "disks rot or are rolled back while groups move")                                 \
	X(address, "nodes change their addresses faster than they can register them")               \
	X(churn, "all tasks of operators in quick succession, and all traps")                       \
	X(crowd, "20 groups move while nodes are killed")

enum sim_attack {
	SIM_ATTACK_NONE,
#define X(name, text) SIM_ATTACK_##name,
	SIM_ATTACKS(X)
#undef X
		SIM_ATTACK_COUNT
};

enum sim_attack sim_attack_find(const char *name); /* NONE: there is no such */
const char *sim_attack_name(enum sim_attack a);
const char *sim_attack_text(enum sim_attack a);

bool sim_attack_changes_members(enum sim_attack a);

/* Cluster and load as the attack needs them: changes what was drawn. */
void sim_attack_configure(enum sim_attack a, struct sim_cluster_config *c, struct sim_load_config *l);
void sim_attack_start(enum sim_attack a);
void sim_attack_stop(void); /* nothing new; what is down is for the nemesis to heal */

/* For @ns, the node is dead; or cut off from the other nodes, but not from clients. */
void sim_attack_kill(uint32_t id, uint64_t ns);
void sim_attack_cut(uint32_t id, bool there, bool back, uint64_t ns);
void sim_attack_freeze(uint32_t id, uint64_t ns);
void sim_attack_stall(uint32_t id, uint64_t ns); /* its log; engine and small files go on */

/* Called behind each entry that a state machine has executed. */
void sim_attack_on_entry(struct tsm *t);
void sim_attack_on_answer(void);

#endif
