/* The planner says which leadership, replica or shard moves next. It is a function of roster and survey
 * alone, so the steward and `paxfs balance --dry-run` come to the same plan. */
#ifndef PAXFS_KV_PLAN_H
#define PAXFS_KV_PLAN_H

#include "kv/roster/report.h"

enum kv_step_kind {
	KV_STEP_LEAD,
	KV_STEP_MEMBERS,
	KV_STEP_SPLIT, /* the shard [from, to) at `place`; only told to a kv_step_fn, before a MOVE */
	KV_STEP_MERGE, /* two shards of `group`, which meet at `place` and cover [from, to) */
	KV_STEP_MOVE,  /* the shard [from, to) to `target`; unless 0, the boundary `place` goes then */
	KV_STEP_GROUP, /* makes `group` on `members`; a kv_step_fn gets no members before */
	KV_STEP_KINDS,
};

struct kv_step {
	enum kv_step_kind kind;
	uint32_t group;		   /* steady, with a leader, and not resting */
	uint32_t leader;	   /* LEAD */
	struct kv_members members; /* MEMBERS, GROUP */
	uint32_t from, to, place;  /* places */
	uint32_t target;	   /* a group */
	bool fills;		   /* MOVE: the target lacks its share even then */
	uint64_t bytes;		   /* to be copied */
	char why[128];		   /* for people: "node 3 is draining" */
};

/* The step to begin now, beside the moves that are under way. False: there is none. */
bool kv_plan_next(const struct kv_roster *r, const struct kv_survey *s, struct kv_step *out);
/* Records in @r such a step, unless it is a hand-over. A MOVE splits a shard as it needs. */
void kv_plan_apply(struct kv_roster *r, const struct kv_step *step);

/* Calls @fn for all steps from here to rest, as if each succeeded and the balancer were on. */
typedef void kv_step_fn(void *ctx, const struct kv_step *step, const struct kv_members *before,
			uint32_t leader_before);
void kv_plan_all(const struct kv_roster *r, const struct kv_survey *s, kv_step_fn *fn, void *ctx);
/* The same for at most @max steps, and only for repairs while the balancer is off. */
void kv_plan_first(const struct kv_roster *r, const struct kv_survey *s, uint32_t max, kv_step_fn *fn,
		   void *ctx);

/* Can other nodes take all replicas of @node? Has @node room for a replica of @group? Else
 * ERR_CONDITION or ERR_NOSPACE, and @m says why and what to do. */
int kv_plan_check_leaving(const struct kv_roster *r, const struct kv_survey *s, uint32_t node,
			  struct msg *m);
int kv_plan_check_room(const struct kv_roster *r, const struct kv_survey *s, uint32_t group,
		       uint32_t node, struct msg *m);
/* For how many groups of the listed @node has no other node the free space? Unless 0, @m names them. */
uint32_t kv_plan_count_unfit(const struct kv_roster *r, const struct kv_survey *s, uint32_t node,
			     struct msg *m);
/* Have both groups a leader, and has each member of @target room for shard @index? Likewise. */
int kv_plan_check_shard(const struct kv_roster *r, const struct kv_survey *s, uint32_t index,
			uint32_t target, struct msg *m);
bool kv_plan_is_full(const struct kv_report *report); /* the node takes no new data */

enum kv_domain { KV_MACHINE, KV_LABEL, KV_DOMAINS }; /* nodes that fail together; the gravest first */

struct kv_crowd { /* one machine or label has the majority of a group with several copies */
	uint32_t group;
	enum kv_domain domain;
	struct slice name;  /* borrowed from roster or survey */
	bool avoidable;	    /* another node can take one of these copies, and that is better */
};
/* Calls @fn for each, by domain and then by group. */
void kv_plan_find_crowds(const struct kv_roster *r, const struct kv_survey *s,
			 void (*fn)(void *ctx, const struct kv_crowd *c), void *ctx);

/* Appends an empty group to @r, with as many copies as the nodes allow, and no fewer than meta has. The
 * caller has checked the level. ERR_CONDITION: @r is unchanged, and @m says why. */
int kv_plan_add_group(struct kv_roster *r, const struct kv_survey *s, struct msg *m);
int kv_plan_check_groups(uint64_t last, struct msg *m); /* may a group have this id? ERR_CONDITION */

#endif
