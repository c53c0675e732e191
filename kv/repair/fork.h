/* Which side of a forked history a copy is on (README.md, "Forked histories"). Pure. */
#ifndef PAXFS_KV_REPAIR_FORK_H
#define PAXFS_KV_REPAIR_FORK_H

#include "base/env.h"
#include "kv/roster/roster.h"

#define FORK_LEADER_NS (3 * NS_PER_S) /* a side that shows no leader for so long has no majority */
#define FORK_COVER_NS  (1 * NS_PER_S) /* later, the member may have become an old copy */

enum fork_stage {
	FORK_NONE,	/* no other history is known, or this copy has the group's */
	FORK_KEPT,	/* it differs, and waits for an operator */
	FORK_DISCARDED, /* the group has yet to choose the slots that this copy's log holds */
	FORK_PASSED,	/* a state from `floor` on may replace it */
	FORK_STAGES
};

struct fork { /* begins as zeros */
	enum fork_stage stage;
	struct kv_members rivals; /* nodes with another history; any count */
	uint64_t backed_ns;	  /* when its own side last had a leader, or the first rival came */
	uint64_t successor_ns;	  /* when a leader that can replace it last spoke; or 0 */
	uint64_t covered, covered_ns; /* a member had all of its history up to this slot, then */
	uint32_t covered_by;
	uint64_t floor;
};

enum fork_event_kind {
	FORK_DIFFERS,  /* a node has another history */
	FORK_COVERS,   /* a member has all of this one */
	FORK_RESOLVED, /* a node agrees, has discarded its copy, or does not matter any more */
	FORK_LEADS,    /* this copy has won an election */
	FORK_DISCARD,  /* by an operator */
	FORK_REPLACED, /* its state is gone, or a rescue has chosen the history */
	FORK_EVENTS
};

struct fork_event {
	enum fork_event_kind kind;
	uint32_t node;
	uint64_t commit; /* of that node */
	bool leads;	 /* that node does */
	bool succeeds;	 /* its epoch is this copy's, or a later one */
	bool beyond;	 /* `commit` is above this copy's last slot */
};

void fork_step(struct fork *f, const struct fork_event *e, uint64_t now_ns); /* audits the result */
bool fork_keeps(const struct fork *f); /* nothing may copy, repair or delete this copy */
bool fork_may_discard(const struct fork *f, uint64_t now_ns);
/* One of today's @members must have shown the copy's history up to its @commit. */
bool fork_may_retire(const struct fork *f, const struct kv_members *members, uint64_t commit,
		     uint64_t now_ns);

#endif
