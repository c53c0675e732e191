/* Closes a store that is in use: `paxfs access close`. Its mounts get credentials, and keep their
 * sessions. */
#ifndef PAXFS_ADMIN_CLUSTER_CLOSE_H
#define PAXFS_ADMIN_CLUSTER_CLOSE_H

#include "admin/enrol.h"

struct cluster_close;

/* Called in this order. An error of one ends the procedure, which returns that error and sets no
 * message. No node has changed by then. */
struct cluster_close_hooks {
	int (*prepare)(struct cluster_close *c); /* the store can be closed; may be NULL */
	/* A node will get the cluster's key. A call with NULLs begins the list. May be NULL. */
	void (*on_node)(struct cluster_close *c, const char *address, const struct kv_who *who);
	void (*on_plan)(struct cluster_close *c); /* `with` has all passes */
	int (*agree)(struct cluster_close *c);
	/* Gives the newest roster, borrowed until the next call to a node. */
	int (*refresh)(struct cluster_close *c, const struct kv_roster **out);
};

struct cluster_close { /* the caller sets the first three, and zeroes the rest */
	const struct cluster_close_hooks *hooks;
	const char *expected; /* as in struct enrolment */
	const char *without;  /* names or keys of mounts that get no pass, comma-separated; or "" */

	struct kv_visitor *visitors; /* of all nodes: a mount is there once for each */
	uint32_t visitor_count;
	struct kv_access with; /* the first pass is the caller's */
	struct enrolment enrolment;
	struct admin_outcome outcome;
	bool was_closed; /* already: only `outcome.confirmed` is set */

	struct admin *admin;
	struct msg *msg;
	char *addresses;
};

/* @r is the newest roster; only for a closed store must it outlive the first call to a node. All nodes
 * must answer. A second run completes an interrupted one. Release @c after failures too.
 * ERR_CONDITION, and the errors of enrolment. */
int cluster_close(struct admin *a, const struct kv_roster *r, struct cluster_close *c, struct msg *m);
void cluster_close_release(struct cluster_close *c);

#endif
