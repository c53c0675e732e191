/* A tracker follows trees of the store, and tells their changes as events (README.md).
 *
 * One fiber runs its rounds. Once writers stop, the events lead from the first listing to the true
 * trees. A tracker takes no lease, and disturbs no claim.
 */
#ifndef PAXFS_FS_NOTIFY_FS_TRACKER_H
#define PAXFS_FS_NOTIFY_FS_TRACKER_H

#include "fs/fs.h"

#define FS_TRACKER_ENTRIES 1000000u /* the default limit */
#define FS_TRACKER_NAMES   4096u    /* in all its paths together */

enum fs_event_kind {
	FS_EVENT_ADDED,
	FS_EVENT_DELETED,
	FS_EVENT_RENAMED,
	FS_EVENT_EXCHANGED,
	FS_EVENT_WRITTEN,
	FS_EVENT_ATTRIBUTES,
	FS_EVENT_CLOSED,
};

struct fs_event_name {
	fs_ino dir; /* 0: the event is about the root itself */
	char name[FS_NAME_MAX + 1];
	fs_ino ino; /* that had the name before the event; or 0 */
	uint32_t type; /* of that inode, as S_IFMT gives it */
	bool is_gone; /* that inode has no name left in the store */
};

struct fs_event {
	enum fs_event_kind kind;
	struct fs_event_name at;
	struct fs_event_name from; /* of RENAMED and EXCHANGED. These may replace a file, as ADDED may */
	fs_ino ino;		   /* that has the name `at` afterwards; 0 for DELETED */
	uint32_t type;		   /* of that inode; of the former one for DELETED */
	bool has_data;	 /* ADDED: it is a file that is not empty */
	bool has_moved;	 /* ADDED, DELETED: it was renamed into the trees, or out of them */
	bool is_implied; /* it lies in a directory that has moved so */
	bool is_above;	 /* the name only leads to a tree */
};

struct fs_tracker_config {
	fs_ino root;
	const char *const *paths; /* below the root, through no symlink; "" is the root */
	uint32_t path_count;
	uint32_t entries_max;
	bool tells_exchanges; /* else an exchange is a deletion, a rename and an addition */
	bool skips_own;	      /* no events for what programs change through this file system */
	/* May block. After an error, the round ends and the event comes again. */
	int (*tell)(void *ctx, const struct fs_event *e);
	/* The tree of @top has more entries than the limit; or, with 0, no more. */
	void (*warn)(void *ctx, fs_ino top);
	/* Keeps @records for fs_tracker_load, after the earlier ones or instead of them. Must not
	 * block; may be NULL. */
	void (*save)(void *ctx, struct slice records, bool replaces);
	void *ctx;
};

struct fs_tracker;

/* Sends no request. @fs outlives the tracker. ERR_INVAL: a path has "..", or too many names. */
int fs_tracker_new(struct fs *fs, const struct fs_tracker_config *cfg, struct fs_tracker **out);
void fs_tracker_free(struct fs_tracker *t); /* from a fiber, outside a round; takes NULL */
/* Before the first round: goes on from all that another tracker of these paths has saved. */
void fs_tracker_load(struct fs_tracker *t, struct slice records);

/* Waits until there may be a change. It returns at once before the first round. ERR_INTERRUPTED. */
int fs_tracker_wait(struct fs_tracker *t);
/* Reads what may have changed, and tells. The first round of a tracker that has loaded nothing is the
 * first listing. After any error, the next round reads everything again. */
int fs_tracker_round(struct fs_tracker *t);
bool fs_tracker_is_listing(const struct fs_tracker *t); /* the first listing has not ended */

/* ---- during `tell` ---- */

/* False: a program has just changed that name through this file system, so the event is void. */
bool fs_tracker_event_holds(const struct fs_tracker *t);
/* The event counts as told from now on, and not only when `tell` returns. False: it is void. */
bool fs_tracker_event_take(struct fs_tracker *t);

/* ---- the trees as the events have told them; none of these blocks ---- */

bool fs_tracker_covers(const struct fs_tracker *t, fs_ino dir, const char *name);
fs_ino fs_tracker_find(const struct fs_tracker *t, fs_ino dir, const char *name); /* or 0 */
void fs_tracker_path(const struct fs_tracker *t, fs_ino dir, struct buf *out); /* appends "a/b/" */
uint64_t fs_tracker_entries(const struct fs_tracker *t);
bool fs_tracker_is_own(const struct fs_tracker *t, fs_ino ino); /* a program is changing it here */

/* ---- the stored state, read as the tracker reads it ---- */

/* Fills each of @attrs by its `ino`. One that the store has deleted gets mode 0. A read of this
 * round will do, if it began at @since_ns or later. */
int fs_tracker_stat(struct fs_tracker *t, uint64_t since_ns, struct fs_attr *attrs, uint32_t count);
/* The parent and the name of @dir; the last known ones if it is deleted. ERR_STALE: unknown. */
int fs_tracker_locate(struct fs_tracker *t, fs_ino dir, struct fs_event_name *out);

/* ---- for a mount that has taken over open files ---- */

void fs_notices_resume(struct fs *fs);

#endif
