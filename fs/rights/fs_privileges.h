/* Files that give privileges, and the volumes in which they must not (README.md, "Privileges"). */
#ifndef PAXFS_FS_RIGHTS_FS_PRIVILEGES_H
#define PAXFS_FS_RIGHTS_FS_PRIVILEGES_H

#include "fs/fs.h"

/* Set-id bits of anything but a directory, or a device other than a whiteout. */
bool fs_attr_has_privileges(const struct fs_attr *a);
/* A device loses its number, and also its permissions, because a kernel keeps the first number that
 * it has heard. */
void fs_attr_drop_privileges(struct fs_attr *a);
bool fs_xattr_is_privilege(struct slice name);

/* Is it certain that no tenant could write @ino up to now? Only an inode of a volume costs a
 * request. Call it after reading the inode. */
int fs_is_trusted(struct fs *fs, fs_ino ino, bool *trusted);

#endif
