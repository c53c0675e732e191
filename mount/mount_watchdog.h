/* Aborting a FUSE connection, also after the death of the process that should do it. */
#ifndef PAXFS_MOUNT_MOUNT_WATCHDOG_H
#define PAXFS_MOUNT_MOUNT_WATCHDOG_H

#include <sys/types.h>

int fuse_abort_open(dev_t device); /* a write to this descriptor ends the connection; or -1 */
/* Starts a child that writes to @abort_fd when the calling thread dies. Not positive: none. */
pid_t fuse_watchdog_start(int abort_fd);
void fuse_watchdog_stop(pid_t watchdog);

#endif
