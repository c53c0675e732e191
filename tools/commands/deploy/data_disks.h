/* The disks that a service needs for its data directory. */
#ifndef PAXFS_TOOLS_COMMANDS_DATA_DISKS_H
#define PAXFS_TOOLS_COMMANDS_DATA_DISKS_H

/* Mounts all that RequiresMountsFor= would mount for the absolute @path, which need not exist.
 * Returns an exit code, and has told any failure. */
int data_disks_mount(const char *path);

#endif
