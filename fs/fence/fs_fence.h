/* Keeps programs that have lost a lock from changing any file (README.md). This part knows which
 * locks programs believe in. Its user, the mount, knows which programs those are. */
#ifndef PAXFS_FS_FENCE_FS_FENCE_H
#define PAXFS_FS_FENCE_FS_FENCE_H

#include "base/list.h"
#include "fs/fs.h"

#define FS_FENCE_BUCKETS 1024u

enum fs_grant_state { FS_GRANT_FREE, FS_GRANT_HELD, FS_GRANT_LOST };

/* A range that a program has locked, and has not given up. It lies in memory that survives the
 * process, and its layout is part of a stored format. */
struct fs_grant {
	fs_ino ino;
	uint64_t owner, start, end;    /* as in struct fs_lock */
	uint64_t file, opener, locker; /* the user's numbers for the open file and two processes */
	uint8_t kind;
	_Atomic uint8_t state; /* stored last: the other fields are valid unless it is FREE */
	uint8_t spare[6];
};

struct fs_fence_entry {
	struct fs_grant *grant;
	LIST_ENTRY(fs_fence_entry) link; /* in its bucket, or among the free ones */
	LIST_ENTRY(fs_fence_entry) lost_link;
};

struct fs_fence;
struct fs_fence_ops {
	void (*grow)(struct fs_fence *x);	/* must adopt at least one free grant */
	void (*raising)(struct fs_fence *x);	/* may add grants; must not block; may be NULL */
	uint32_t (*caller)(struct fs_fence *x); /* the thread of the running call; 0: unknown */
	/* ERR_LOCK_LOST if a lost grant fences @thread, or with 0 the running call. 0 for a fiber
	 * that works for no program. It may block, and runs only while a grant is lost. */
	int (*judge)(struct fs_fence *x, uint32_t thread);
};

struct fs_fence { /* for fs_options.fence; zero-initialise, and set `ops` */
	const struct fs_fence_ops *ops;
	LIST_HEAD(fs_fence_list, fs_fence_entry) lost, free, buckets[FS_FENCE_BUCKETS];
	uint64_t losses, lifts; /* rise when a grant enters and leaves `lost` */
};

static inline bool fs_fence_stands(const struct fs_fence *x)
{
	return !LIST_EMPTY(&x->lost);
}

/* Only fs_fence_check blocks. */
void fs_fence_adopt(struct fs_fence *x, struct fs_grant *g);	 /* in any state; borrows it */
void fs_fence_release(struct fs_fence *x);			 /* leaves the grants as they are */
void fs_fence_add(struct fs_fence *x, const struct fs_grant *g); /* copies it */
void fs_fence_raise(struct fs_fence *x);			 /* all grants are lost */
bool fs_fence_has_lost(struct fs_fence *x, fs_ino ino);
bool fs_fence_still_lost(struct fs_fence *x, const struct fs_grant *was); /* a copy of a lost one */
int fs_fence_check(struct fs_fence *x, uint32_t thread); /* `judge`, for the grants of its return */

/* Right before a program hears that it has @lock. The call began under @session. @who has the
 * inode, the file and the processes. */
void fs_fence_locked(struct fs *fs, uint64_t session, const struct fs_lock *lock,
		     const struct fs_grant *who);
/* After a program has tried to give @range up, by an unlock or a close. */
void fs_fence_unlocked(struct fs *fs, fs_ino ino, const struct fs_lock *range);
/* The open file has no descriptor any more. Drops those of its grants that have @state. */
void fs_fence_closed(struct fs_fence *x, fs_ino ino, uint64_t file, enum fs_grant_state state);

#endif
