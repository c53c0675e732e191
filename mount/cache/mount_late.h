/* Late write-back: before Linux 6.16, munmap and exit only queue the dirty pages (PAGES.md, "Late
 * write-back"). On other kernels, nothing here waits or holds anything. */
#ifndef PAXFS_MOUNT_CACHE_MOUNT_LATE_H
#define PAXFS_MOUNT_CACHE_MOUNT_LATE_H

#include "mount/mount_internal.h"

/* Waits for the write-backs that the kernel has queued before the first look.
 *
 *     LATE_NEW --> LATE_QUEUED --the mount has read them--> LATE_READ --and answered them-->
 * LATE_NEW
 */
struct mount_barrier {
	uint64_t node; /* of one file; 0: of all files. The owner zeroes the other fields */
	enum { LATE_NEW, LATE_QUEUED, LATE_READ } stage;
	uint64_t serial;   /* of the last request that it waits for */
	uint64_t refilled; /* the successors of those requests have come by this serial */
	uint64_t forced;   /* mount.late.forced at the last look */
	uint64_t
		forced_end; /* earlier requests cannot raise that count to this; 0: not known yet */
};

/* Never waits. After true, the next look begins anew. */
bool mount__late_passed(struct mount *mt, struct mount_barrier *b);
bool mount__late_pending(const struct mount *mt); /* false: no barrier would wait */
/* From a fiber. ERR_INTERRUPTED, also when the mount stops; ERR_TIMEOUT after @stall_ns (0: never)
 * without a finished write-back. */
int mount__late_wait(struct mount *mt, uint64_t node, uint64_t stall_ns);
int mount__late_wait_for(const struct mount_pages *p); /* with -o timeout. Takes NULL; may outlive @p */

void mount__late_begin(struct mount_request *r); /* when it starts, before it is routed */
void mount__late_end(const struct mount_request *r);
void mount__late_count_mappers(struct mount *mt, int change); /* descriptors with O_RDWR */
void mount__late_lose(struct mount *mt); /* the mount's end has cut a write-back off */
void mount__late_stop(struct mount *mt); /* the kernel's queue is gone: notes a possible loss */
void mount__late_release(struct mount *mt);

#endif
