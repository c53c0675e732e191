/* Brings a server to rest for an upgrade (UPGRADE.md). */
#ifndef PAXFS_MOUNT_HANDOVER_MOUNT_PAUSE_H
#define PAXFS_MOUNT_HANDOVER_MOUNT_PAUSE_H

#include "mount/mount_internal.h"

/* The anchor's hook. In the background, the server saves its state and exits, or tells the anchor why
 * it serves on. With @force it aborts open transactions. */
void mount__pause_begin(void *mount, bool force);
void mount__pause_cancel(struct mount *mt); /* from the drainer */
void mount__unpause(struct mount *mt);	    /* runs all parked requests, and parks no more */

bool mount__pause_parks(struct mount_request *r); /* for a new request; true: the pause has taken it */
void mount__pause_pass(struct mount *mt, uint64_t node); /* runs the parked reads and writes of a file */

#endif
