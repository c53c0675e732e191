/* Files that mounts write through shared mappings. A node's vitals list them under "mapped", as
 * [{"inode", "instance", "session"}]. Pure. */
#ifndef PAXFS_OBSERVE_RECORDING_MAPPED_H
#define PAXFS_OBSERVE_RECORDING_MAPPED_H

#include "base/env.h"
#include "base/slice.h"

/* Longer than the 30 s after which the kernel writes a dirty page back. */
#define MAPPED_RECENT_NS (60 * NS_PER_S)
#define MAPPED_KEPT_NS	 (300 * NS_PER_S) /* the longest window of `health` */

#define MAPPED_ADVICE                                                                              \
	"This is safe only if file locks guard every access. Programs without locks, such as "     \
	"Berkeley DB, corrupt their data this way: run them on one mount"

/* Do @vitals, a node's answer, list @inode for a mount other than @instance? Then sets *@session. */
bool mapped_by_another(struct slice vitals, uint64_t instance, uint64_t inode, uint64_t *session);

#endif
