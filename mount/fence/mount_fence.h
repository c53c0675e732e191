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
	struct fence_search *search;	      /* the last one; NULL: none, or no fence stands */
	uint64_t named_ns;		      /* of the last look whether the holders still run */
	bool renamed;			      /* the digest's list, since the last report */
};

/* ---- mount_grants.c: who believes in which lock ---- */

void mount__fence_new(struct mount *mt);
/* A successor calls this when its handles are final, and before any request runs. */
void mount__fence_inherit(struct mount *mt);
uint64_t mount__fence_opener(const struct mount_handle *h);  /* an id of lineage.h */
uint32_t mount__fence_process(struct mount *mt, pid_t thread); /* 0: unknown */

/* From an operation. The last three may wait. */
void mount__fence_opened(uint64_t fh);
void mount__fence_flushed(uint64_t fh);
void mount__fence_locked(uint64_t fh, uint64_t session, const struct fs_lock *lock);
void mount__fence_closed(uint64_t fh, enum fs_grant_state state);
void mount__fence_released(uint64_t fh);
void mount__fence_unlocked(fuse_req_t req, uint64_t fh, const struct fs_lock *range);
/* Before a lost lock of @ino goes: fails the changes that fenced programs still have in memory. */
void mount__fence_purge(fuse_req_t req, fs_ino ino);

/* ---- mount_verdict.c: who may change files ---- */

/* These never wait. */
void mount__fence_free(struct mount *mt);
void mount__fence_search(struct mount *mt);	      /* starts the search if one is due */
void mount__fence_weigh_open(struct mount_handle *h); /* from the operation that has opened it */
/* ERR_LOCK_LOST if the fence has dropped pages of the file, or will, since @fh was opened. */
int mount__fence_spoiled(const struct mount *mt, uint64_t fh);

/* These wait for the search, whatever signals come. */
int mount__fence_judge(struct fs_fence *x, uint32_t thread); /* for fs_fence_ops */
int mount__fence_may_open(int flags);			     /* from an operation */
int mount__fence_may_lock(struct mount *mt, uint64_t fh);    /* also if it may be spoiled soon */
bool mount__fence_has_pages(struct mount *mt, uint64_t node); /* can a fenced process store there? */
void mount__fence_refused(struct mount_pages *p); /* a write-back has got ERR_LOCK_LOST */
/* For a transaction's begin and commit by @thread, as the kernel has named it. */
int mount__fence_admit(struct mount *mt, pid_t thread, struct msg *m);
bool mount__fence_report(struct mount *mt); /* true: the digest's list has changed */

#endif
