/* The volumes' mounts on one node, which outlive the driver's pod (README.md). */
#ifndef PAXFS_CSI_MOUNTS_STAGED_H
#define PAXFS_CSI_MOUNTS_STAGED_H

#include <stdint.h>

#include "csi/csi_config.h"

/* The main function of the pod `node`. Takes all mounts over, and then calls @serve in a child. It
 * restarts that child if a signal kills it, and fails if @serve returns. After SIGTERM it leaves the
 * mounts to the anchor, kills the child, and returns 0. */
int staged_run(const struct csi_config *cfg, void (*serve)(void *ctx), void *ctx, struct msg *m);

/* The others are for that child and its descendants, which may die at any time. None looks into a
 * mount. @path is the mount point. The caller orders the starts and ends of one path. */

/* 0: @volume's living mount is at @path. ERR_EXISTS: another volume's is. ERR_NOT_FOUND: none, or a
 * dead one. It never waits. */
int staged_check(const char *path, const char *volume, struct msg *m);
/* The same for any path that shows a mount, such as a pod's. */
int staged_check_bound(const char *path, const char *volume);
/* Unless staged_check() finds a mount, removes a dead one and mounts with `-o @options`. The directory
 * must exist. Errors are those of `paxfs mount`, with its message; or ERR_EXISTS, ERR_BUSY. */
int staged_start(const char *path, const char *volume, const char *options, uint64_t timeout_ns,
		 struct msg *m);
/* Unmounts whatever is at @path, and waits for the last flush. ERR_BUSY: it goes on; call again. */
int staged_end(const char *path, uint64_t timeout_ns, struct msg *m);
/* Detaches all mounts at @path, and waits for nothing. */
int staged_detach(const char *path, struct msg *m);

#endif
