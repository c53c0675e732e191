/* Paths inside mounts of paxfs on this machine. */
#ifndef PAXFS_TOOLS_CLI_MOUNTED_H
#define PAXFS_TOOLS_CLI_MOUNTED_H

#include <stdbool.h>

/* The key of @path when it lies inside a mount, and what the mount says of its endpoints (replaces
 * *endpoints); both owned by the caller. NULL if it does not. The last component is not followed: of a
 * symlink, its own place is meant. */
char *mounted_key(const char *path, char **endpoints);

/* As mounted_key(), for a command that changes files: within the mount, @path may be missing and no
 * symlink is followed. The key is right below a bind mount of a subdirectory, too. */
char *mounted_place(const char *path, char **endpoints);

/* The endpoints, numeric, of the mount that holds @path: it names its store, unless it was given another
 * name (fsname=). NULL if there is none. Owned. */
char *mounted_store(const char *path);

/* Does @path lead into a mount whose process has ended? Then tells that, and the remedy. */
bool mounted_is_dead(const char *path);

#endif
