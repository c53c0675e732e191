/* Ids of callers in user namespaces, and with -o idmap (README.md, "Id-mapped mounts"). */
#ifndef PAXFS_MOUNT_MOUNT_IDS_H
#define PAXFS_MOUNT_MOUNT_IDS_H

#include <linux/fuse.h>

#include "fs/rights/fs_caller.h"
#include "mount/mount_internal.h"

/* The caller's uid and gid on this machine; FS_NO_ID if neither the request nor /proc has them.
 * Not for requests that create an inode, whose ids may be mapped. */
struct fuse_ctx mount__ids_of(const struct mount *mt, const struct fuse_in_header *h);
/* The owner that an inode needs to appear as @who's. It is a guess, and must grant nothing. */
struct fuse_ctx mount__ids_as_stored(const struct mount *mt, struct fuse_ctx who);
/* Has the thread's user namespace the same users as the mount's? */
bool mount__ids_are_ours(pid_t thread);
/* Our @id in the other user namespace of @thread, or FS_NO_ID. @map: "uid_map" or "gid_map". */
uint32_t mount__id_inside(pid_t thread, const char *map, uint32_t id);

#endif
