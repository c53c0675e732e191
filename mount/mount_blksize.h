/* The size that programs take for their buffers (README.md, "Buffer sizes"). */
#ifndef PAXFS_MOUNT_MOUNT_BLKSIZE_H
#define PAXFS_MOUNT_MOUNT_BLKSIZE_H

#include "fs/fs.h"

/* From an operation: st_blksize for its answer with @a, which is borrowed. Never waits. */
uint32_t mount__blksize(const struct fs_attr *a);

#endif
