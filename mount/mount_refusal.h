/* Messages that other processes find in a mount's output. Released programs use these words. */
#ifndef PAXFS_MOUNT_MOUNT_REFUSAL_H
#define PAXFS_MOUNT_MOUNT_REFUSAL_H

/* The machine allows no mount; for `paxfs local up`. */
#define MOUNT_NO_DEVICE	    "/dev/fuse is missing"
#define MOUNT_DEVICE_DENIED "cannot open /dev/fuse"
#define MOUNT_DENIED	    "cannot mount on"

/* For the CSI driver. */
#define MOUNT_NO_SUBDIR "option subdir: "
#define MOUNT_OR_FORCE	", or abort it with --force" /* advice that does not apply there */

#endif
