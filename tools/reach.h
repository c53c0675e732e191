/* Which nodes of a store answer, and whether its groups have a majority: for `status`, and for
 * whoever has to say why the store does not do its work. */
#ifndef PAXFS_TOOLS_REACH_H
#define PAXFS_TOOLS_REACH_H

#include "kv/kv.h"
#include "kv/wire.h"
#include "net/loop.h"

#define REACH_WAIT_NS NS_PER_S /* for one node's answer */

struct reach_node {
	uint32_t id;
	const char *address;	      /* of the layout */
	int err;		      /* 0: it answers, and @status is set */
	char why[64];		      /* with @err, in the system's words: "connection refused" */
	struct kv_node_status status; /* released with the rest */
};

struct reach {
	struct kv_layout layout;
	struct reach_node *nodes;
	uint32_t count;
};

struct reach_way { /* all borrowed */
	struct loop *loop;
	struct kv_transport *transport;
	const char *endpoints;
	struct kv_memory *memory; /* for when no endpoint answers; may be NULL */
	uint64_t wait_ns;	  /* for one answer */
};

/* Asks the endpoints for the layout, from a fiber. ERR_UNREACHABLE, with each endpoint's reason;
 * ERR_NOT_READY: not initialised; ERR_ACCESS, ERR_UNTRUSTED; ERR_INTERRUPTED.
 * @out has to be released after 0 only. */
int reach_layout(const struct reach_way *w, struct kv_layout *out, struct msg *m);
/* The same, and then all nodes for their status, at the same time. 0, also when few answer. */
int reach_ask(const struct reach_way *w, struct reach *out, struct msg *m);
void reach_release(struct reach *r);

/* The view of a group that knows most: its serving leader's, else the highest ballot's; NULL:
 * nobody has one. */
const struct kv_group_status *reach_group(const struct reach *r, uint32_t group, uint32_t *node);

/* 0: each group has a leader that serves. ERR_UNREACHABLE with what is missing: "no majority: 1 of
 * 3 nodes answers for groups 0-4 (...)". Pure. */
int reach_judge(const struct reach *r, struct msg *m);

/* "0-4, 7" */
void reach_ranges(const uint32_t *sorted, uint32_t count, char *out, size_t size);

#endif
