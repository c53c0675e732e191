/* Gives a pod's fsGroup access to its volume (README.md). */
#ifndef PAXFS_CSI_NODE_FS_GROUP_H
#define PAXFS_CSI_NODE_FS_GROUP_H

#include "csi/node/volume_request.h"

/* @root is an O_PATH descriptor of the volume's mount, and @target the pod's path. The process may end
 * at any step; the next call then does the rest. Returns 0 or an errno. */
int fs_group_apply(int root, const struct volume_request *r, const char *target);

#endif
