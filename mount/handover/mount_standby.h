/* Keeps the mount while a successor waits for the store (README.md, "During an outage"). */
#ifndef PAXFS_MOUNT_HANDOVER_MOUNT_STANDBY_H
#define PAXFS_MOUNT_HANDOVER_MOUNT_STANDBY_H

#include "mount/mount_internal.h"

struct mount_standby {
	struct env_timer timer;
	struct mount *mount; /* NULL: it has not begun */
	uint64_t begin_ns;
	bool announced; /* the anchor has heard SERVING */
};

/* @s is all zeros, and must stay in place until its end. The successor has the turn. */
void mount__standby_begin(struct mount_standby *s, struct mount *mt);
/* @err is the result of the takeover. It does not return if a request to stop has caused that. */
void mount__standby_end(struct mount_standby *s, int err);

#endif
