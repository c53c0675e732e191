/* The messages of a machine that allows no mount. `paxfs local up` finds them in a child's output. */
#ifndef PAXFS_MOUNT_MOUNT_REFUSAL_H
#define PAXFS_MOUNT_MOUNT_REFUSAL_H

#define MOUNT_NO_DEVICE	    "/dev/fuse is missing"
#define MOUNT_DEVICE_DENIED "cannot open /dev/fuse"
#define MOUNT_DENIED	    "cannot mount on"

#endif
