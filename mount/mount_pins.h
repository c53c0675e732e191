/* Keeps the inodes that this mount has deleted until the kernel forgets them (README.md, "Deleted
 * inodes"). */
#ifndef PAXFS_MOUNT_MOUNT_PINS_H
#define PAXFS_MOUNT_MOUNT_PINS_H

#include "fs/hold/fs_pins.h"
#include "mount/mount_internal.h"

/* FUSE_TMPFILE, which libfuse 3.14 lacks. The kernel builds it as a CREATE of this name. */
#define MOUNT_TMPFILE	   51u
#define MOUNT_TMPFILE_NAME "/"

void mount__pinned(void *mount, fs_ino ino); /* an fs_pinned_fn */
/* The inode with the node id @id has got a name, or the kernel has forgotten it. May block. */
void mount__unpin(struct mount *mt, uint64_t id);
void mount__pins_forget(struct mount *mt, uint64_t id, uint64_t count); /* before it is counted */
void mount__pins_inherit(struct mount *mt); /* before fs_take_over or fs_recover */
void mount__pins_watch(struct mount *mt);   /* after those */
void mount__pins_stop(struct mount *mt);    /* from the drainer, after the last request */

/* ---- mount_forget.c ---- */

#define MOUNT_FORGET_MAX 4096u /* inodes in one list */

enum mount_forget_state {
	FORGET_BUSY,
	FORGET_PRUNES,	 /* the kernel takes lists */
	FORGET_REMOUNTS, /* it drops all unused names instead, and the pages of closed files */
	FORGET_REFUSES,	 /* the last remount has failed */
};
int mount__prune(int fuse_fd, const fs_ino *inos, uint32_t count); /* may block; returns an errno */
enum mount_forget_state mount__forget_state(const struct mount_forget *f);
/* Asks the kernel to drop the unused names of these inodes. Not while it is busy; never waits. */
void mount__forget_these(struct mount_forget *f, const fs_ino *inos, uint32_t count);

#endif
