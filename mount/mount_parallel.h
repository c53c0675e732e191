/* Direct writes of one file that run in parallel (APPENDS.md, "Parallel writes"). */
#ifndef PAXFS_MOUNT_MOUNT_PARALLEL_H
#define PAXFS_MOUNT_MOUNT_PARALLEL_H

#include "mount/mount_append.h"

/* Answers OPEN, or CREATE with @created. Returns as fuse_reply_open does. */
int mount__reply_opened(fuse_req_t req, const struct fuse_entry_param *created,
			const struct fuse_file_info *fi);

/* Waits until the direct write @w would come between no two parts of another thread's call. @t is
 * its transfer, which runs before and after this call. ERR_INTERRUPTED. */
int mount__split_order(struct mount_pages *p, struct mount_transfer *t, const struct mount_part *w);

#endif
