/* Enrolment gives the cluster's key to the nodes: the first step of creating and of closing a store. */
#ifndef PAXFS_ADMIN_ENROL_H
#define PAXFS_ADMIN_ENROL_H

#include "admin/admin.h"

struct enrolled {
	uint32_t id;
	char address[ADDRESS_SIZE_MAX];
	struct net_public key, cluster;
};

struct enrolment {
	const char *addresses; /* of all nodes */
	const char *expected;  /* their keys, comma-separated; NULL: whichever they have */
	bool blank;	       /* none of them may serve a store that is not closed */

	struct enrolled *nodes; /* by id; the caller frees them, after failures too */
	uint32_t count;
	struct net_public cluster;
};

/* Gives all nodes one cluster key: a new one, or that of an interrupted run. Then it pins that key.
 * The secret is gone from this process when it returns. */
int enrol_nodes(struct admin *a, struct enrolment *e, struct msg *m);
/* Adds the caller as an admin. ERR_CONDITION: there is no key, and none can be made. */
int enrol_own_pass(struct admin *a, struct kv_access *to, struct msg *m);
/* Closes the door with the passes of @with, which stays the caller's. */
int enrol_close(struct admin *a, const struct enrolment *e, const struct kv_access *with,
		struct admin_outcome *out, struct msg *m);

#endif
