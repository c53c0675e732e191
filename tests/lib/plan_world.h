/* A roster and the reports of its nodes, on which tests carry out the planner's steps. */
#ifndef PAXFS_TESTS_LIB_PLAN_WORLD_H
#define PAXFS_TESTS_LIB_PLAN_WORLD_H

#include "kv/roster/plan/plan.h"

#define PW_GIB	      (1ull << 30)
#define PW_DISK_BYTES (1000 * PW_GIB)

struct plan_world {
	struct kv_roster roster;
	struct kv_survey survey;
	struct kv_report reports[NODES_MAX];
	struct kv_step step;	    /* the last one planned */
	uint32_t handovers, copies; /* so far */
};

extern struct plan_world pw;

/* A cluster as `init` makes it, at level 2, with equal disks and groups of 1 GiB. Ends the former.
 */
void pw_begin(uint32_t nodes, uint32_t data_groups, uint32_t replicas);
uint32_t pw_join(void); /* the id of a new node */
struct kv_roster_node *pw_node(uint32_t id);
void pw_lose(uint32_t id,
	     enum kv_node_state state); /* it falls silent; others take its leaderships */

void pw_set_members(uint32_t group, const struct kv_members *m);
void pw_set_leader(uint32_t group, uint32_t node);
void pw_set_load(uint32_t group, uint64_t load);
uint32_t pw_leader(uint32_t group);
uint32_t pw_leads(uint32_t node); /* data groups */
uint32_t pw_holds(uint32_t node);

bool pw_next(void);  /* plans pw.step, and checks that it is legal */
void pw_start(void); /* begins it: a hand-over happens, a change of members is under way */
void pw_finish(uint32_t group);
uint32_t pw_settle(void); /* takes steps, many at a time, until there is none; returns how many */

#endif
