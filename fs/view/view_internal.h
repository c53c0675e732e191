/* What the files of fs/view/ share. */
#ifndef PAXFS_FS_VIEW_VIEW_INTERNAL_H
#define PAXFS_FS_VIEW_VIEW_INTERNAL_H

#include "fs/hold/hold.h"
#include "fs/view/fs_view.h"
#include "txn/machine/overlay.h"

#define VIEW_STAGE_BYTES  (8ull << 20)	/* the default of fs_view_options.stage_bytes */
#define VIEW_AHEAD_BYTES  (16ull << 20) /* for read-ahead, at most */
#define VIEW_WORK_AT_ONCE 1024u		/* entries; then the loop serves others */
#define VIEW_SMALL_INODES 64u		/* the default of fs_view_options.small_inodes */

/* Of an inode record: all but atime, which readers write. */
#define BEFORE_ATIME ((struct txn_field){.offset = 0, .width = 40, .commutes = true})
#define AFTER_ATIME  ((struct txn_field){.offset = FS_INODE_MTIME_AT, .width = 80, .commutes = true})
/* They clear the flag of holes, too. */
#define AFTER_FLAGS ((struct txn_field){.offset = 4, .width = 36, .commutes = true})

enum view_staging { STAGING_NONE, STAGING_OPENING, STAGING_OPEN };

struct view_object {	  /* an inode or a data id of which the entries do not say everything */
	uint64_t counter; /* the number without its place, but with its volume */
	uint64_t number;  /* set when it is first used */
	bool fresh;	  /* the view has made it */
	bool orphan;	  /* a fresh inode without a name */
	bool dropped;	  /* a data id that no inode has any more */
	bool mtime_set; /* an existing directory: utimens came after the last change of its names */
	bool busy;	/* an existing directory that others have changed since its fetch */
	bool reserved;	/* a file of a live file system that gathers writes */
	bool unwritable; /* for the view's user, so it has no reservation */
	uint64_t version; /* of a busy directory, as last seen */
	uint8_t locked[FS_LOCK_POSIX + 1]; /* by kind: the strongest mode that the view took */
	uint8_t staging;		   /* enum view_staging: its G record */
	uint8_t flights;		   /* batches under way with its blocks */
	uint64_t marked_stripe;		   /* the store's S record has its bit */
	fs_ino owner; /* of an existing data id that is not its inode's number */
	UT_hash_handle hh;
};

struct fs_view {
	struct txn_executor executor;
	struct fs *fs, *live;
	struct fs_view_options o;
	uint64_t session;    /* of `live`, at the beginning */
	uint64_t lock_owner; /* of the locks that the commit takes */
	struct txn_overlay *overlay;
	struct view_object *objects;
	int doomed;
	bool too_large;
	uint64_t measure_at; /* bytes of memory at which the size of the commit is checked next */
	bool touch;	/* fs_view_touch */
	bool ended;	/* only the commit changes the overlay from then on */
	uint32_t diffs; /* under way: calls wait for them */
	struct fiber_cond diff_waiters;
	/* Fresh files that have lost their last name; a fiber deletes them. */
	struct hold_list dying;
	struct {
		/* Dirty blocks of fresh data ids, the oldest first. */
		TAILQ_HEAD(, txn_entry) queue;
		uint64_t queued, flying, sent; /* bytes */
		uint64_t keep;		       /* staging stops at so many queued bytes */
		uint32_t fibers;
		struct fiber_cond waiters;
	} stage;
	struct { /* view_moment.c */
		bool is_due; /* a fetch has come that may not fit the others: no call may go on */
		bool is_proving, is_last;
		bool is_unchecked; /* a group has no horizons, so only the commit checks */
		uint64_t changes;  /* counts the beginnings and ends of proofs */
		uint32_t inodes, busy_count;
		uint16_t place;	    /* of the last fetch that did not fit */
		uint64_t *horizons; /* by place; NULL while the view is small */
		struct fiber_cond proven;
	} moment;
	struct { /* view_reserve.c */
		struct kv_reservations *held; /* or NULL */
		uint64_t ticket;
		int failure; /* it asks for no more */
		struct fs_user user; /* owns its groups */
		struct fs_key last;
		uint32_t calls, gave_way; /* under way; see fs_view_reserver */
		uint64_t heard_ns;	  /* the end of the last call */
		struct env_timer timer;
		LIST_ENTRY(fs_view) link;
	} reserve;
	struct kv_unnamed *pin; /* NULL: it fetches from the live store */
	bool met_claim, has_tried_change;
};

/* ---- fs_view.c ---- */
struct view_object *view__find(const struct fs_view *v, uint64_t number); /* or NULL */
struct view_object *view__object(struct fs_view *v, uint64_t number); /* made when missing */
struct fs_key_parts view__parts(struct slice key);
bool view__is_one_hash(struct slice from, struct slice to); /* of a range: it has no other names */
bool view__is_existing_dir(const struct txn_entry *e);
struct slice view__field(struct slice inode, struct txn_field f);
bool view__is_contents(uint8_t kind);
int view__state(struct fs_view *v);	    /* why it is doomed, or 0 */
int view__doom(struct fs_view *v, int why); /* returns the first reason */
/* The entry of an inode that the view has used; NULL if it has not. */
struct txn_entry *view__inode(struct fs_view *v, fs_ino ino);
fs_ino view__owner(const struct fs_view *v, uint64_t data_id);
void view__drop_inode(struct fs_view *v, fs_ino ino); /* a fresh orphan; never blocks */
/* Lets the loop serve others, once in VIEW_WORK_AT_ONCE calls. True: it did. */
bool view__pause(uint32_t *calls);
typedef void view_entry_fn(struct fs_view *v, void *ctx, const struct txn_entry *e);
void view__for_entries(struct fs_view *v, void *ctx, view_entry_fn *fn); /* with pauses */

/* ---- view_fetch.c ---- */
unsigned view__traits(void *view, struct slice key);
int view__fetch(void *view, const struct txn_mini *m, struct txn_result *r);
int view__usable(struct fs_view *v); /* right before the overlay may change; may wait */

/* ---- view_moment.c ---- */
/* Is the result of @read true at the view's moment? Blocks only for a name of a busy directory. */
bool view__fits_moment(struct fs_view *v, const struct txn_read *read, const struct txn_read_result *r);
bool view__has_changed(const struct txn_entry *inode, struct slice now); /* by more than a read */
/* A changed directory becomes busy. Any other changed inode dooms the view. */
int view__note_change(struct fs_view *v, const struct txn_entry *inode, const struct txn_value *now);
int view__await_moment(struct fs_view *v); /* runs a proof, or waits for the one that runs */
int view__prove_last(struct fs_view *v);   /* for a commit: is all true now? */

/* ---- view_reserve.c ---- */
void view__reserve_begin(struct fs_view *v);
void view__reserve_end(struct fs_view *v); /* never blocks */
void view__reserve(struct fs_view *v, const struct txn_read *read);
enum fs_view_cause view__cause(const struct fs_view *v, struct slice key); /* @key may be empty */
/* These store pending changes of the live file system: before a fetch, and before a check. */
void view__settle_file(struct fs_view *v, fs_ino ino);
int view__settle_used(struct fs_view *v);

/* ---- view_stage.c ---- */
void view__stage_note(struct fs_view *v, struct txn_entry *e, bool wanted);
void view__stage_kick(struct fs_view *v);
int view__stage_wait(struct fs_view *v, uint64_t bytes); /* until at most so many are not staged */
int view__stage_end(struct fs_view *v, uint64_t keep);	 /* stages all but @keep bytes, and stops */
/* If @x is dropped and nothing of it is under way, the live file system deletes its staged data. */
void view__unstage(struct fs_view *v, struct view_object *x);

/* ---- view_commit.c ---- */
void view__add_conditions(struct fs_view *v, struct fs_op *op, bool only_busy); /* pauses */
uint64_t view__commit_bytes(struct fs_view *v); /* as the store counts them; pauses */

/* ---- view_paths.c ---- */
struct view_names { /* from inodes to their dentries; valid until the overlay executes again */
	struct fs_view *view;
	struct buf items;
};
int view__names_make(struct fs_view *v, struct view_names *n); /* pauses; release `items` */
/* Replaces @out by the path that @key belongs to, with a NUL. */
void view__path_of_key(const struct view_names *n, struct slice key, struct buf *out);

#endif
