/* One line of /proc/self/mountinfo. */
#ifndef PAXFS_TOOLS_CLI_MOUNT_ROW_H
#define PAXFS_TOOLS_CLI_MOUNT_ROW_H

#include <stdbool.h>
#include <sys/statvfs.h>
#include <sys/types.h>

struct mount_row {
	char *line; /* the strings lie in it */
	unsigned id, parent;
	dev_t device;
	const char *root;   /* the directory of its file system that it shows */
	const char *place;  /* where */
	const char *source; /* of paxfs: the endpoints, or fsname= */
	uid_t owner;	    /* of FUSE: who has mounted it */
	bool paxfs, autofs;
	/* ST_RDONLY, ST_NOSUID, ST_NODEV, ST_NOEXEC: the same bits as MS_... */
	unsigned long flags;
};

/* Cuts @line into its fields, in place. False: it is not a line of mountinfo. */
bool mount_row_parse(char *line, struct mount_row *out);
/* Is @a a paxfs mount that shares an endpoint with @b? */
bool mount_row_same_store(const struct mount_row *a, const struct mount_row *b);

#endif
