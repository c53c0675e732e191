/* Which options does a remount leave unapplied? mount_options.c knows. */
#ifndef PAXFS_MOUNT_MOUNT_REMOUNT_H
#define PAXFS_MOUNT_MOUNT_REMOUNT_H

/* True: only a new mount can apply @item, which is not in force, and which the list @rest does not
 * override. @running is the list with which the mount began, or NULL if that is unknown. */
bool mount_remount_leaves(const char *running, bool of_root, const char *item, const char *rest);

#endif
