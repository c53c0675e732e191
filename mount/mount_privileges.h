/* Hides set-id bits, capabilities and devices in volumes that have had a confined writer
 * (fs/rights/README.md, "Privileges"). All but the first two functions run in an operation. */
#ifndef PAXFS_MOUNT_MOUNT_PRIVILEGES_H
#define PAXFS_MOUNT_MOUNT_PRIVILEGES_H

#include "mount/mount_internal.h"

bool mount__is_confined_writer(const struct mount *mt);
void mount__privileges_start(struct mount *mt); /* once the kernel has the mount */

/* Does the kernel's picture of @a depend on its volume? Then the kernel must not keep it. */
bool mount__privileges_vary(const struct fs_attr *a);
/* After the inode was read, and before the answer. Both may wait for the store. Without a
 * successful call, the answer hides the privileges. */
int mount__privileges_check(const struct fs_attr *a);
int mount__privileges_check_inode(fs_ino ino);
bool mount__privileges_hidden(fs_ino ino);
struct fs_attr mount__privileges_shown(const struct fs_attr *a);

#endif
