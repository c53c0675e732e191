/* Views: private copies of the file system whose changes commit as one transaction (README.md).
 *
 *     fs_view_begin -> calls of fs.h on fs_view_fs() -> fs_view_commit, or not -> fs_view_free
 *
 * A view is *doomed* once it cannot commit any more. Calls that need it then fail with the reason:
 *
 *     ERR_CONFLICT  others have changed what it used
 *     ERR_LIMIT     it needs more than `bytes_max`, or its commit more than `commit_bytes_max`
 *     ERR_SESSION   the session of the live file system has ended
 *     ERR_UNSUPPORTED  it is read-only, and a call has asked for a lock
 *     others        its pin is gone (struct kv_unnamed), or the store did not take its data
 *
 * All calls are for fibers, except fs_view_fs and fs_view_stats_get.
 */
#ifndef PAXFS_FS_VIEW_FS_VIEW_H
#define PAXFS_FS_VIEW_FS_VIEW_H

#include "fs/fs.h"

struct fs_view;

enum fs_view_mode {
	FS_VIEW_LIVE,
	FS_VIEW_READ_ONLY, /* it reads at a pin, and refuses changes with ERR_READ_ONLY */
	FS_VIEW_PINNED,	   /* likewise, but a change or a lock is a conflict */
};

struct fs_view_reserver {
	uint64_t ticket;   /* of its earlier tries; or 0 */
	uint32_t gave_way; /* those that have ended with FS_VIEW_GAVE_WAY */
	struct fs_cred cred;
	const uint32_t *groups;
	uint32_t group_count, pid;
};

struct fs_view_options {
	enum fs_view_mode mode;
	const struct fs_view_reserver *reserver; /* borrowed for the call; NULL: it reserves nothing */
	uint32_t small_inodes; /* a view with more asks for horizons; 0: the default */
	uint64_t bytes_max;   /* of memory for what the view has read and changed */
	uint64_t stage_bytes; /* new file data goes to the store beyond this much; 0: the default */
	uint64_t commit_bytes_max; /* 0: TXN_LARGE_BYTES_MAX */
	/* With more conditions than this, the commit locks only what it changes, and checks the rest by
	 * reading it. That needs level 3. 0: it always locks all. */
	uint32_t locks_max;
	fs_ino top; /* the directory at which reported paths begin; 0: the root */
};

/* First stores the pending changes of @live, which outlives the view. Errors: those of fs_flush_all;
 * ERR_READ_ONLY; ERR_UNSUPPORTED without a session; for a pin, those of kv_unnamed_take. */
int fs_view_begin(struct fs *live, const struct fs_view_options *o, struct fs_view **out);

/* Borrowed; never given to fs_close. Inodes have the same numbers as in the live file system, and
 * keep them after the commit. It records no access times, its locks are its own, and fs_keep is
 * ERR_UNSUPPORTED. */
struct fs *fs_view_fs(struct fs_view *v);

/* Paths are relative to `top`, which is "."; they are borrowed for the call. */
struct fs_view_change {
	char kind; /* 'A'dded, 'M'odified or replaced, 'D'eleted, 'R'enamed */
	bool dir;
	const char *path;
	const char *from; /* of a rename; else NULL */
};
typedef void fs_view_change_fn(void *ctx, const struct fs_view_change *c);
/* Calls @fn, which must not block, for each change in the order of paths. Sends no request; calls
 * on the view wait meanwhile. ERR_LIMIT: the paths need more than `bytes_max`. */
int fs_view_diff(struct fs_view *v, fs_view_change_fn *fn, void *ctx);

#define FS_VIEW_GROUPS_MAX 16u /* that are reported */

/* Of a file that the view has replaced by a new one. */
enum fs_view_loss {
	FS_VIEW_LOST_GROUP,
	FS_VIEW_EXPOSED, /* the same, and the new group gets a right that others lacked */
	/* The view has read its ACL, which names somebody beyond fs_view_ids. The new file has the
	 * same mode, but no ACL or an inherited one, and so grants somebody more. */
	FS_VIEW_LOST_ACL,
};
struct fs_view_ids { /* that the view's programs can put into an ACL */
	uint32_t uid;
	const uint32_t *gids;
	size_t gid_count;
};
typedef void fs_view_group_fn(void *ctx, uint32_t gid, uint64_t count, const char *path);
/* Calls @fn for each group whose files have that @loss, with their number and the path of one.
 * Otherwise as fs_view_diff. */
int fs_view_regrouped(struct fs_view *v, enum fs_view_loss loss, const struct fs_view_ids *ids,
		      fs_view_group_fn *fn, void *ctx);

#define FS_VIEW_CONFLICTS_MAX 20u /* paths that are reported */

enum fs_view_cause { /* of a conflict that reservations or a pin should have prevented */
	FS_VIEW_NO_CAUSE,
	FS_VIEW_EXPIRED,    /* its reservations have delayed others for too long */
	FS_VIEW_LEVEL,	    /* the store has none before its upgrade is finished */
	FS_VIEW_UNRESERVED, /* the store has refused further ones */
	FS_VIEW_UNWRITABLE, /* its user may not write that inode */
	FS_VIEW_GAVE_WAY,   /* it has ended them, because a move of the live file system waited */
	FS_VIEW_CLAIMED,    /* it has read a place whose claim had outlasted the cut */
};

struct fs_view_report { /* no function may block; all may be NULL */
	/* @locked: the view locked this file, and somebody else has a lock on it now */
	void (*conflict)(void *ctx, const char *path, bool locked);
	void (*progress)(void *ctx, uint64_t done, uint64_t total); /* steps */
	void *ctx;
	void (*cause)(void *ctx, enum fs_view_cause cause); /* after the conflicts */
};

/* Is all that the view has read still true? Changes nothing, and the view goes on. 0; ERR_CONFLICT,
 * with paths; why it is doomed; errors of the store. */
int fs_view_validate(struct fs_view *v, const struct fs_view_report *r);

/* A commit gives its own time as ctime to all that the view has changed. After this call, it also
 * gives it as mtime where the contents or the mtime are new. */
void fs_view_touch(struct fs_view *v);

/* Ends the view, whatever the result: calls that have not changed it yet fail with ERR_STALE.
 * A view that has changed and locked nothing takes effect at its own moment, and needs no request.
 * 0: committed and carried out. The caller's own kernel may still have pages of changed files.
 * ERR_OUTCOME: unknown. Any other error: nothing has changed. ERR_CONFLICT comes with paths.
 * ERR_LEVEL: it is too large for a store below level 3. ERR_CANCELED: interrupted in time.
 * ERR_BUSY, and the view goes on: files are open for writing (fs_view_stats.writers). */
int fs_view_commit(struct fs_view *v, const struct fs_view_report *r);

/* Aborts the view unless it has committed; its staged data is deleted in the background. Closes its
 * open files. No call on the view may be under way. Takes NULL. */
void fs_view_free(struct fs_view *v);

struct fs_view_stats {
	uint64_t bytes; /* of memory; counts towards `bytes_max` */
	uint64_t changed_keys;
	uint64_t staged_bytes; /* sent to the store so far */
	uint32_t writers;      /* files that are open for writing */
	int doomed;	       /* why; 0: it is not */
	bool too_large;	       /* for one commit; that has doomed it */
	bool lost_pin;	       /* likewise */
	bool only_read;	       /* no call has tried a change or a lock */
	uint64_t ticket;       /* for the next try's fs_view_reserver; or 0 */
	uint32_t gave_way;     /* likewise */
};
void fs_view_stats_get(const struct fs_view *v, struct fs_view_stats *out);

#endif
