/* An anchor that is the parent of its servers, and stands for the mount towards scripts (ANCHOR.md). */
#ifndef PAXFS_MOUNT_HANDOVER_ANCHOR_PARENT_H
#define PAXFS_MOUNT_HANDOVER_ANCHOR_PARENT_H

#include "base/msg.h"

#define ANCHOR_FD_OPTION "--anchor-fd="

struct anchor_parent {
	const char *path;  /* the canonical mount point */
	const char **argv; /* of each server. The anchor puts ANCHOR_FD_OPTION into argv[2] */
	int program;	   /* the caller's; an upgrade replaces it */
	bool replaces_dead;
	void (*ready)(void *ctx, const char *notice);
	void (*shrinking)(void);
	void *ctx;

	/* results */
	int signal;   /* that has killed the last server, or 0 */
	bool stopped; /* a signal has asked for the end */
};

/* Runs servers until the mount has ended, and returns as mount_run() does. Changes directory to /. */
int anchor_parent_run(struct anchor_parent *cfg, struct msg *m);

int anchor_own_program(void); /* a descriptor of the running program, or -1 */

#endif
