/* The mount's side of the fence around programs that have lost a lock (README.md). */
#ifndef PAXFS_MOUNT_FENCE_MOUNT_FENCE_H
#define PAXFS_MOUNT_FENCE_MOUNT_FENCE_H

#include "fs/fence/fs_fence.h"
#include "mount/handover/mount_takeover.h"

#define MOUNT_FENCE_THREADS 256u /* that are remembered; direct-mapped */

struct mount_fence {
	struct fs_fence table; /* stays empty with -o filefence */
	struct mount *mount;
	uint32_t chunks;		      /* of the shared state, whose grants the table has */
	pid_t processes[MOUNT_FENCE_THREADS]; /* by thread: guesses for lineage_identify */
	struct mount_verdict {
		uint64_t id, changes, until_ns; /* it holds while the table has so many changes */
		int err;
		uint64_t ino; /* for lineage_judge_opener; or 0 */
	} verdicts[MOUNT_FENCE_THREADS], named; /* named: only the times, of the digest's list */
};

/* ---- mount_grants.c: who believes in which lock ---- */

void mount__fence_new(struct mount *mt);
void mount__fence_free(struct mount *mt);
/* A successor calls this when its handles are final, and before any request runs. */
void mount__fence_inherit(struct mount *mt);
uint64_t mount__fence_opener(const struct mount_handle *h);  /* an id of lineage.h */
uint64_t mount__fence_file(const struct mount_handle *h);    /* for fs_grant.file */
uint32_t mount__fence_caller(const struct mount_request *r); /* its thread; 0: unknown */

/* From an operation. The last three may wait. */
void mount__fence_opened(uint64_t fh);
void mount__fence_flushed(uint64_t fh);
void mount__fence_locked(uint64_t fh, uint64_t session, const struct fs_lock *lock);
void mount__fence_closed(uint64_t fh, enum fs_grant_state state);
void mount__fence_released(uint64_t fh);
void mount__fence_unlocked(fuse_req_t req, uint64_t fh, const struct fs_lock *range);
/* Before a lost lock of @ino goes: fails the changes that fenced programs still have in memory. */
void mount__fence_purge(fuse_req_t req, fs_ino ino);

/* ---- mount_verdict.c: who may change files. All may wait. ---- */

int mount__fence_judge(struct fs_fence *x, uint32_t thread); /* for fs_fence_ops */
/* If it refuses, it also discards the file's pages. */
int mount__fence_judge_mapper(struct mount *mt, const struct mount_handle *h);
/* For a transaction's begin and commit by @thread, as the kernel has named it. */
int mount__fence_admit(struct mount *mt, pid_t thread, struct msg *m);
bool mount__fence_report(struct mount *mt); /* true: it has renewed the digest's list */

#endif
