/* The status of all nodes of a store, and what it means for the groups. Pure. */
#ifndef PAXFS_OBSERVE_HEALTH_REACH_JUDGE_H
#define PAXFS_OBSERVE_HEALTH_REACH_JUDGE_H

#include "kv/ask.h"

struct reach_node {
	uint32_t id;
	const char *address;	      /* of the layout */
	int err;		      /* 0: it answers, and @status is set */
	char why[64];		      /* with @err, in the system's words: "connection refused" */
	bool frozen;		      /* with @err: its port is open */
	struct kv_node_status status; /* released with the rest */
	int vitals_err;		      /* for health: why it gave none */
};

struct reach {
	struct kv_layout layout;
	struct reach_node *nodes;
	uint32_t count;
};

struct reach_way { /* all borrowed */
	struct kv_transport *transport;
	const char *endpoints;
	struct kv_memory *memory; /* for when no endpoint answers; may be NULL */
	uint64_t wait_ns;	  /* for one answer */
	uint64_t retry_ns;	  /* how long to try again while no node answers */
};

/* Fills @n from an answer to KV_STATUS, and fails the answer if it is not that node's status. */
void reach_take_status(struct reach_node *n, struct kv_answer *a, const char *address);

/* The view of a group that knows most: its serving leader's, else the highest ballot's; NULL:
 * nobody has one. */
const struct kv_group_status *reach_group(const struct reach *r, uint32_t group, uint32_t *node);

/* 0: each group has a leader that serves. ERR_UNREACHABLE with what is missing: "no majority: 1 of
 * 3 nodes answers for groups 0-4 (...)". */
int reach_judge(const struct reach *r, struct msg *m);

/* Adds "no majority: ..." to @m, if a group has none. */
bool reach_lacks_majority(const struct reach *r, struct msg *m);

#define REACH_IF_FROZEN                                                                            \
	"; such a process is frozen or overloaded: resume it (`kill -CONT PID`), or restart it"

/* "0-4, 7" */
void reach_ranges(const uint32_t *sorted, uint32_t count, char *out, size_t size);

#endif
