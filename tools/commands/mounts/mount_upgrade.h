/* `paxfs mount --upgrade`: asks a mount's anchor to let this program take over. */
#ifndef PAXFS_TOOLS_COMMANDS_MOUNTS_MOUNT_UPGRADE_H
#define PAXFS_TOOLS_COMMANDS_MOUNTS_MOUNT_UPGRADE_H

#include <stdint.h>

struct mount_row;

struct mount_upgrade {
	bool force, if_changed, json;
};

/* Returns an exit code, and has told the result. */
int mount_upgrade(const struct mount_upgrade *u, const char *path, uint64_t timeout_ns);
/* The options that the anchor gives to each server; the caller's. NULL: unknown. It never waits for
 * the mount. */
char *mount_upgrade_options(const struct mount_row *row);

#endif
