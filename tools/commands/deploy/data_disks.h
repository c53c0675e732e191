/* The disks that a node needs for its directories. */
#ifndef PAXFS_TOOLS_COMMANDS_DATA_DISKS_H
#define PAXFS_TOOLS_COMMANDS_DATA_DISKS_H

/* Mounts all that RequiresMountsFor= would mount for the absolute @path, which need not exist.
 * Returns an exit code, and has told any failure. */
int data_disks_mount(const char *path);

/* Fails if fscrypt has locked @data or @blocks. Neither directory need exist; @blocks may be NULL.
 * Returns an exit code, and has told any failure. */
int data_disks_check(const char *data, const char *blocks);

#endif
