/* The mounts that this process sees, and the paxfs mount among them that a transaction uses. */
#ifndef PAXFS_TOOLS_TXN_MOUNT_TABLE_H
#define PAXFS_TOOLS_TXN_MOUNT_TABLE_H

#include <stddef.h>

#include "mount/mount_row.h"

struct mount_table {
	struct mount_row *rows;
	size_t count;
	const struct mount_row *used;  /* holds the path that was asked for */
	const struct mount_row *whole; /* the same, or for a bind of a part: a mount of the root */
	char *control;		       /* absolute path of the control directory */
	bool in_view;		       /* the path lies below it, and in no snapshot */
};

bool mount_row_is_visible(const struct mount_row *r); /* no other mount hides it */
/* NULL: @t lacks it. */
const struct mount_row *mount_table_parent(const struct mount_table *t, const struct mount_row *r);

/* What follows the directory @dir in @path: "" or "/...". NULL: @path does not lie there. */
const char *path_below(const char *path, const char *dir);

/* Fills only `rows`. Returns an exit code, and tells why not. Release @t in either case. */
int mount_table_read(struct mount_table *t);
/* The paxfs mount whose mount point is @path, or NULL. */
const struct mount_row *mount_table_at(const struct mount_table *t, const char *path);
/* Finds the mount that holds @path (NULL: the working directory). Returns an exit code, and tells
 * why not. Release @t in either case. */
int mount_table_find(struct mount_table *t, const char *path);
/* The same for a path into a view, which need not exist any more. *id is owned. */
int mount_table_find_view(struct mount_table *t, const char *path, char **id);
void mount_table_release(struct mount_table *t);

/* The directory of the view @id that stands for the mount point of @r. Owned. */
char *mount_table_view_path(const struct mount_table *t, const struct mount_row *r, const char *id);
/* Opens that with O_PATH, or its counterpart in the live tree if @id is NULL. -1 with errno; ENOENT
 * also if the path that the kernel remembers for @r leads to another file now. */
int mount_table_open_source(const struct mount_table *t, const struct mount_row *r, const char *id);
/* Tells why that has failed, by errno, and then @consequence. Returns CLI_FAILED. */
int mount_table_tell_source(const struct mount_row *r, const char *consequence);

#endif
