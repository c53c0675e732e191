/* Shared by the files of a tracker. */
#ifndef PAXFS_FS_NOTIFY_TRACKER_H
#define PAXFS_FS_NOTIFY_TRACKER_H

#include "fs/notify/fs_tracker.h"
#include "fs/notify/picture.h"
#include "kv/feed.h"

#define TRACKER_BATCH 256u /* names or inodes of one read */
#define TRACKER_RECENT 1021u /* a prime, because numbers come in steps */
#define TRACKER_CLOSE_NS (30 * NS_PER_S) /* without a write or a notice, a file counts as closed */

/* A name that may differ from the picture. Once it is read and does, it is a *finding*. */
struct doubt {
	UT_hash_handle hh; /* by `dir` and the name behind it */
	fs_ino ino;	   /* that the store has under it; or 0 */
	struct picture_facts facts;
	uint8_t type;
	bool has_data, has_moved; /* as in struct fs_event */
	fs_ino was;		  /* that the picture had under it then; or 0 */
	bool is_gone, has_left;	  /* that one has no name; has got another name for this one */
	bool is_sought;		  /* a sync has followed its read */
	uint8_t len;
	fs_ino dir;
	char text[];
};

static inline struct slice doubt_text(const struct doubt *d)
{
	return slice_of(d->text, d->len);
}

struct mark { /* of an inode, or of the hash of a name. A table has the oldest first */
	UT_hash_handle hh;
	uint64_t id;
	uint64_t until;	 /* a time; for `own`, the number of a batch */
	uint32_t value;	 /* enum closing; for `own`, the transactions under way */
};

struct recent { /* an inode that this round has read */
	fs_ino ino;
	uint64_t asked_ns;
	struct fs_inode rec;
};

enum closing { CLOSING_NONE, CLOSING_SILENT, CLOSING_DONE, CLOSING_CLOSED };

struct fs_tracker {
	struct fs_tracker_config cfg;
	struct fs *fs;
	struct fs *reader; /* over the feed */
	struct kv_feed *feed;
	struct picture picture;
	struct fiber_cond work;

	struct doubt *hinted;	/* for the next round */
	struct doubt *due;	/* to be read in this one */
	struct doubt *findings; /* not told yet */
	struct doubt *dangling; /* the store had the name, but not its inode `ino` */
	struct buf doubted;	/* numbers of inodes */
	struct buf skipped;	/* numbers of directories that seem to leave the trees */
	bool is_stale;		/* everything is in doubt */
	bool has_deferred;	/* the last round has left something to the next one */
	bool is_listing;
	fs_ino full; /* the top of the tree that has met the limit; or 0 */
	struct buf moved_in; /* numbers of the directories with `has_moved_in` */
	int64_t moved_ns;    /* the latest time of such a move */

	struct mark *own;      /* what programs change here, until the store has it */
	struct mark *notices;  /* closes that no event has told yet */
	struct mark *unclosed; /* written files */

	struct { /* the event that is being told */
		const struct fs_event *event; /* NULL outside `tell` */
		struct buf records;
		uint64_t ids[2]; /* in `own` */
		bool is_taken;
	} telling;
	struct recent recent[TRACKER_RECENT];
	uint64_t round_ns;		   /* its start */
	uint64_t saved_bytes, whole_bytes; /* since the last whole picture; of that one */
};

/* ---- tracker.c ---- */
struct doubt *tracker__find(struct doubt *table, fs_ino dir, struct slice name); /* or NULL */
struct doubt *tracker__doubt(struct doubt **table, fs_ino dir, struct slice name); /* finds or adds */
void tracker__forget(struct doubt **table, struct doubt *d);
void tracker__doubt_inode(struct fs_tracker *t, struct picture_inode *n);
void tracker__skip(struct fs_tracker *t, fs_ino dir); /* if it stays, the next round lists it */
bool tracker__reaches(struct fs_tracker *t, fs_ino dir); /* is it in the trees? If not, it is skipped */
void tracker__moved_in(struct fs_tracker *t, struct picture_inode *dir, int64_t at_ns);
struct mark *tracker__marked(struct mark *table, uint64_t id); /* or NULL */
struct mark *tracker__mark(struct mark **table, uint64_t id);  /* finds or adds; it becomes the last */
void tracker__unmark(struct mark **table, struct mark *m);     /* takes NULL */
void tracker__record(struct fs_tracker *t, struct slice records); /* applies and saves them */
/* Tells @e, whose records are in `telling`. *@told: false if the event has become void. */
int tracker__tell(struct fs_tracker *t, struct fs_event *e, bool *told);
void tracker__name(const struct picture_name *n, struct fs_event_name *out);
/* Reads @count records. An absent one gets type 0. */
int tracker__read_inodes(struct fs_tracker *t, const fs_ino *inos, uint32_t count, bool settled,
			 struct fs_inode *recs);

/* ---- tracker_names.c ---- */
int tracker__names(struct fs_tracker *t); /* lists, reads and tells; no finding is left */

/* ---- tracker_tell.c ---- */
/* Tells the finding, and those that have waited for it. Unless it is @forced, it waits while the
 * inode that had the name may turn up elsewhere. It may free any finding. */
int tracker__settle(struct fs_tracker *t, struct doubt *f, bool forced);
int tracker__exchange(struct fs_tracker *t, struct doubt *f); /* if it is one half of an exchange */
bool tracker__needs_search(const struct fs_tracker *t, const struct doubt *f);

/* ---- tracker_inodes.c ---- */
int tracker__inodes(struct fs_tracker *t); /* reads the doubted ones, and tells */
void tracker__notice(struct fs_tracker *t, enum kv_hint_kind kind, fs_ino ino);
void tracker__await_close(struct fs_tracker *t, fs_ino ino);

/* ---- tracker_own.c ---- */
uint64_t tracker__name_id(const struct fs_tracker *t, fs_ino dir, struct slice name);
void tracker__own_expire(struct fs_tracker *t); /* between two rounds */

#endif
