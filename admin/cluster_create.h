/* Makes blank nodes into a closed cluster whose admin is the caller: `paxfs create`. */
#ifndef PAXFS_ADMIN_CLUSTER_CREATE_H
#define PAXFS_ADMIN_CLUSTER_CREATE_H

#include "admin/cluster_init.h"
#include "admin/enrol.h"

struct cluster_create { /* the caller sets the first four, and zeroes the rest */
	const char *endpoints; /* of all nodes */
	const char *expected;  /* as in struct enrolment */
	struct cluster_init_options options;
	/* The store serves, and is about to close. May be NULL. */
	void (*on_initialised)(struct cluster_create *c, const struct cluster_init_result *res);

	struct enrolment enrolment;
	struct admin_outcome outcome;
};

/* A second run completes an interrupted one. Release @c after failures too. */
int cluster_create(struct admin *a, struct cluster_create *c, struct msg *m);
void cluster_create_release(struct cluster_create *c);

#endif
