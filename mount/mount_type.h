/* The types of our mounts in the kernel's table. */
#ifndef PAXFS_MOUNT_MOUNT_TYPE_H
#define PAXFS_MOUNT_MOUNT_TYPE_H

#include <errno.h>
#include <string.h>

/* It tells commands that the mount's root is not the store's root.
 * mount(8) drops the suffix when it looks for its helper. */
#define MOUNT_TYPE_SUBDIR ".subdir"

static inline bool mount_type_is_paxfs(const char *type)
{
	return strcmp(type, "fuse.paxfs") == 0 || strcmp(type, "fuse.paxfs" MOUNT_TYPE_SUBDIR) == 0;
}

/* A call that has waited while the mount died gets the second one. */
static inline bool mount_errno_is_death(int error)
{
	return error == ENOTCONN || error == ECONNABORTED;
}

#endif
