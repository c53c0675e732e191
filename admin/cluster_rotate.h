/* Gives a closed store a new key: `paxfs access rotate` (docs/internals/access.md). */
#ifndef PAXFS_ADMIN_CLUSTER_ROTATE_H
#define PAXFS_ADMIN_CLUSTER_ROTATE_H

#include "admin/admin.h"

struct cluster_rotate { /* large; the caller zeroes it, and sets the first part. All is borrowed. */
	struct admin *admin;
	const struct kv_roster *roster; /* the newest */
	const char *expected;		/* as in struct enrolment */
	bool left_out[NODES_MAX];	/* by id */
	bool revoked[KV_PASSES_MAX];	/* in the roster's order */
	/* A step is done: at @node, or with NULL in the roster. `request` says which. */
	void (*on_step)(struct cluster_rotate *c, const struct kv_roster_node *node);
	struct kv_rotation request; /* the caller sets `force`; it ends with the new keys */

	bool has_stage[KV_ROTATION_CONFIRMED + 1]; /* some remaining node had it at the look */
	struct net_secret *secret;
	struct msg msg; /* why a function has failed */
};

/* Adds to `left_out` the nodes whose pass is or gets revoked. Adds to `revoked` all unused tokens,
 * and the passes with the role node that no remaining node has. */
void cluster_rotate_plan(struct cluster_rotate *c);
/* Asks each remaining node, and checks its key. Changes nothing. ERR_STALE: try a newer roster. */
int cluster_rotate_look(struct cluster_rotate *c);

/* After the look, one of these. Each can follow an interrupted run. */
int cluster_rotate_switch(struct cluster_rotate *c); /* to a new key; confirms, too */
int cluster_rotate_confirm(struct cluster_rotate *c);
int cluster_rotate_finish(struct cluster_rotate *c); /* confirms first */

#endif
