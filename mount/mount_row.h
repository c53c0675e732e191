/* The only reader of the kernel's mount table. It touches no mount, so a hung one cannot block it. */
#ifndef PAXFS_MOUNT_MOUNT_ROW_H
#define PAXFS_MOUNT_MOUNT_ROW_H

#include <stdio.h>
#include <sys/statvfs.h>
#include <sys/types.h>

struct mount_row {
	char *line; /* the strings lie in it */
	unsigned id, parent;
	dev_t device;
	const char *root;   /* the directory of its file system that it shows */
	const char *place;  /* where */
	const char *source; /* of paxfs: the endpoints, or fsname= */
	const char *type;
	uid_t owner;	    /* of FUSE: who has mounted it */
	bool paxfs, autofs, idmapped, allow_other;
	/* ST_RDONLY, ST_NOSUID, ST_NODEV, ST_NOEXEC: the same bits as MS_... */
	unsigned long flags;
};

/* for (struct mount_scan s = {0}; mount_scan_next(&s);) sees the top mount of a place last. */
struct mount_scan {
	pid_t pid;	      /* whose table; 0: this process's */
	struct mount_row row; /* to keep it, set `row.line` to NULL here, and free() it later */
	size_t len;	      /* of `row.line`, which has a zero byte after each field */
	int error;	      /* an errno, if the table cannot be opened */
	FILE *file;
};

bool mount_scan_next(struct mount_scan *s);    /* false: the scan has ended, and holds nothing */
void mount_scan_release(struct mount_scan *s); /* ends it early */
/* Is @a a paxfs mount that shares an endpoint with @b? */
bool mount_row_same_store(const struct mount_row *a, const struct mount_row *b);

#endif
