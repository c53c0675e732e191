/* Files that are held open without a name, across mounts (README.md): what the
 * files of it share. */
#ifndef PAXFS_FS_HOLD_H
#define PAXFS_FS_HOLD_H

#include "base/volume_id.h"
#include "fs/fs_internal.h"
#include "fs/hold/fs_pins.h"

#define HOLD_GATHER_NS	  (100 * NS_PER_MS) /* orphans are collected so long */
#define HOLD_GATHER_MAX	  128u		    /* or until there are so many */
#define HOLD_LIST_MAX	  8192u		    /* then who unlinks waits */
#define HOLD_RETRY_NS	  (1 * NS_PER_S)
#define HOLD_LAGGARD_NS	  (2 * NS_PER_S)  /* a mount that has not looked for so long may be dead */
#define HOLD_CROWD	  8u		  /* beside so many other mounts, cursors are lazy: */
#define HOLD_LAZY_NS	  (5 * NS_PER_S)  /* a mount stores its cursor once in this time, */
#define HOLD_LAZY_FREE	  (4ull << 30)	  /* while each disk has so many bytes free */
#define HOLD_LOOK_NS	  (10 * NS_PER_S) /* between looks for the dead; and up to as much again */
#define HOLD_POLL_NS	  (1 * NS_PER_S)  /* with a backend that cannot watch */
#define HOLD_PAGE	  16u		  /* batches read at once */
#define HOLD_WRITE_MAX	  256u		  /* H records deleted in a transaction */
#define HOLD_LET_GO_MAX	  (TXN_GROUPS_MAX - 1u) /* the same, with G records in any groups */
/* Requests that a full store takes are small (txn_put_always): */
#define HOLD_NOTE_MAX	  48u		  /* H records written in a transaction */
#define HOLD_BATCH_MAX	  400u		  /* orphans in a batch */
#define HOLD_GONE	  4096u		  /* direct-mapped */
#define HOLD_FOUND_NS	  (1 * NS_PER_S)  /* a lookup keeps its inode for so long */
#define HOLD_FOUND_MAX	  16384u	  /* or until so many other inodes were found */
#define HOLD_AT_ONCE_SIZE (1u << 20)	  /* such a file in a volume skips the list */
#define HOLD_AT_ONCE_LAG  1024u		  /* unless the mount is so many batches behind */
#define HOLD_BATCHES_MAX  4096u		  /* of its own in memory; the queue has the others */
#define HOLD_LEAVE_TRIES  100u
#define HOLD_VERSION_ANY  UINT64_MAX /* of Q: not known */

#define HOLD_PATROL_NS	  (250 * NS_PER_MS) /* between the janitor's looks at readers */
#define HOLD_PATROL_LAG	  40u		    /* a reader may lag for so many of them; */
#define HOLD_PATROL_HURRY 2u		    /* while space is short, for so many */

static_assert(HOLD_PATROL_LAG * HOLD_PATROL_NS >= 2 * HOLD_LAZY_NS, "a lazy cursor does not lag");

#define FS_F_HELD_SINCE	 ((struct txn_field){.offset = 0, .width = 8}) /* of an H */
#define FS_HOLD_RELEASED 0u /* there: the reader has closed the file */

struct hold_patrol;
struct kv_janitor;

struct hold_list { /* of inodes */
	fs_ino *v; /* owned */
	uint32_t count, cap;
};
void hold__add(struct hold_list *l, fs_ino ino);
void hold__add_once(struct hold_list *l, uint64_t number); /* for short lists */
void hold__add_all(struct hold_list *l, const struct hold_list *from);
void hold__take(struct hold_list *to, struct hold_list *from, uint32_t max); /* the first ones */
bool hold__has(const struct hold_list *sorted, uint64_t number);
void hold__release(struct hold_list *l);

struct hold_batch { /* one that this mount has to finish */
	uint64_t number;
	struct hold_list inos;
	TAILQ_ENTRY(hold_batch) link;
};

/* DORMANT: the volume got a G record while the session had no deferral. */
enum hold_notice { HOLD_NOTICE_NONE, HOLD_NOTICE_DORMANT, HOLD_NOTICE_FRESH, HOLD_NOTICE_AGING };

struct fs_holds {
	uint64_t session; /* has joined with it; 0: not */
	bool lost;	  /* that session is over: until fs__holds_renew */
	bool unreaped; /* a G record of this mount may be on no list */
	uint32_t vanished; /* open files that this did not find any more */
	struct fiber_cond renewed;
	bool unsure;	  /* there may be H records of it that nobody here knows of */
	uint64_t cursor;  /* batches up to it have been looked at, and their H are stored */
	uint64_t stored;  /* the cursor in M */
	uint64_t due_ns;  /* till then, `stored` may lag */
	uint64_t version; /* of Q, as seen last; or HOLD_VERSION_ANY */
	struct fs_queue queue; /* as seen last */
	uint32_t others; /* the number of other mounts when `changes` of that came to be known */
	uint64_t look_ns; /* when the dead are to be looked for */
	uint32_t looks_skipped; /* in a row */

	bool busy; /* H records are being written or deleted */
	struct fiber_cond turn;

	struct hold_list pending; /* held, and H to be written */

	struct hold_list fresh;	   /* orphans that nobody was asked for yet */
	struct hold_list released; /* held ones that are closed now */
	uint32_t working;	   /* orphans that a fiber has taken from a list, or with a batch */
	bool listing;	       /* a fiber works them off */
	struct fiber_cond room; /* for `fresh` to get shorter */
	TAILQ_HEAD(, hold_batch) batches;
	uint32_t batch_count;
	bool lacks_batches; /* the queue has further ones of this mount */
	bool finishing; /* a fiber waits for their grace periods */
	bool cleaning;	/* one clears up after the dead mounts */

	TAILQ_HEAD(, fs_node) found; /* by lookups, the oldest first; each holds a reference */
	uint32_t found_count;
	bool expiring; /* a fiber releases them */

	uint8_t notices[VOLUME_IDS]; /* enum hold_notice */
	uint32_t views;		     /* of this mount: they may have staged data */

	fs_ino gone[HOLD_GONE]; /* orphans that will never be opened here any more */
	fs_pinned_fn *pinned; /* NULL: unlinks pin nothing */
	struct hold_patrol *patrol; /* of the janitor; else NULL */
};

/* Errors that another try may cure. */
static inline bool hold__may_work_later(int err)
{
	return err && err != ERR_CORRUPT && err != ERR_SESSION && err != ERR_READ_ONLY;
}

static inline bool hold__in_use(const struct fs_node *n)
{
	return n->opens > 0 || n->opening > 0 || n->found_until_ns || n->pinned;
}

/* ---- hold.c: nodes; joining and leaving ---- */
int hold__turn_take(struct fs *fs); /* ERR_INTERRUPTED */
void hold__turn_give(struct fs *fs);
void hold__gone(struct fs *fs, fs_ino ino);
void hold__not_gone(struct fs *fs, fs_ino ino); /* a later read has found it under a name */
bool hold__is_gone(const struct fs *fs, fs_ino ino);
bool hold__is_kept(const struct fs_node *n);
bool hold__may_be_kept(const struct fs *fs, fs_ino ino);
/* This mount has just made @ino an orphan, and has it not open. May block. */
void hold__deleted(struct fs *fs, fs_ino ino, uint64_t size);
int hold__join(struct fs *fs); /* ERR_SESSION: there is another one by now */

/* ---- hold_queue.c ---- */
void hold__keeper(struct fs *fs, struct fs_task *t); /* watches the queue, all the time */
/* Makes a batch of them, for @owner to finish. ERR_CONDITION: that one has left, or is dead. */
int hold__enqueue(struct fs *fs, const struct hold_list *inos, uint64_t owner);
/* Takes what is to be finished by this mount and is not known here. @of: first makes it the owner of
 * that one's batches (0: of nobody's). */
int hold__adopt(struct fs *fs, uint64_t of);
/* Gives all its batches to another mount. ERR_CONDITION: that one has left. */
int hold__hand_over(struct fs *fs, uint64_t to);
void hold__batch_drop(struct fs *fs, struct hold_batch *b); /* from memory */

/* ---- hold_reap.c ---- */
void hold__kick(struct fs *fs); /* there is something on the lists */
void hold__kick_batches(struct fs *fs);
uint64_t hold__backlog(const struct fs *fs); /* orphans that this mount has yet to delete */
/* Deletes H of that session, and what nobody holds any more. */
int hold__let_go(struct fs *fs, const struct hold_list *inos, uint64_t session);
int hold__take_from(struct fs *fs, const struct hold_list *inos, uint64_t session); /* reaps later */
/* From the list on its way: 0 when deleted, or in a batch. */
int hold__settle(struct fs *fs, const struct hold_list *inos);
int hold__mark_asked(struct fs *fs, fs_ino ino);
int hold__finish(struct fs *fs, const struct hold_batch *b); /* its grace period is over */

/* ---- hold_mounts.c ---- */
struct hold_mount {
	uint64_t session, version;
	struct fs_mount_rec rec;
	bool alive; /* set by hold__mounts_alive; till then true */
};
struct hold_mounts {
	struct hold_mount *v;	/* owned; those of other sessions */
	uint32_t count, cap;
};
int hold__mounts_read(struct fs *fs, struct hold_mounts *m);
int hold__mounts_alive(struct fs *fs, struct hold_mounts *m);
/* @sessions: of H records, read before this call. Puts 0 in the place of each that is over and has been
 * cleared up after: mounts of version 0.1.0 may write an H later than that, and nobody deletes it. */
int hold__forget_strays(struct fs *fs, struct hold_list *sessions);
int hold__queue_read(struct fs *fs, struct fs_queue *q); /* zeros: there is none */
/* A mount that may be given work; 0: no other lives. ERR_BUSY: only tenants do. */
int hold__heir(struct fs *fs, uint64_t *session);
void hold__mounts_release(struct hold_mounts *m);
void hold__look_for_dead(struct fs *fs);
int hold__take_over(struct fs *fs, uint64_t session); /* adopts its batches, and deletes its H */

/* Scans the root's keys of a kind behind @after (may be NULL). false ends it. */
typedef bool hold_scan_fn(void *ctx, const struct txn_item *it);
int hold__scan(struct fs *fs, uint8_t kind, const struct fs_key *after, bool keys_only,
	       hold_scan_fn *fn, void *ctx);
/* Adds to @held, in order, those of @inos that have an H record of anybody. */
int hold__find_held(struct fs *fs, const struct hold_list *inos, struct hold_list *held);

/* ---- hold_reader.c: a mount with a read-only key ---- */
int hold__reader_let_go(struct fs *fs, const struct hold_list *inos);
void hold__reader_leave(struct fs *fs);

/* ---- hold_patrol.c: the janitor looks after readers ---- */
void hold__patrol_begin(struct fs *fs, const struct kv_janitor *j); /* fs__holds_free ends it */
void hold__patrol(struct fs *fs);				    /* once in HOLD_PATROL_NS */
bool hold__is_overruled(const struct fs *fs, fs_ino ino, uint64_t session); /* that H keeps nothing */
int hold__drop_ended_waits(struct fs *fs);

/* ---- hold_found.c ---- */
void hold__forgotten(struct fs *fs, fs_ino ino); /* by the kernel; may block */

/* ---- hold_pins.c ---- */
void hold__pin_victim(struct fs *fs, fs_ino ino); /* if pins are enabled */
void hold__unpin_all(struct fs *fs);

/* ---- hold_tmpfile.c ---- */
/* Around the link of an orphan. ERR_NOT_FOUND: it can get no name. The end takes the node. */
int hold__naming_begin(struct fs *fs, fs_ino ino, struct fs_node **out);
void hold__naming_add(struct fs_op *op, fs_ino ino);
void hold__naming_end(struct fs *fs, struct fs_node *n, int err);
int hold__forbid_naming(struct fs *fs, fs_ino ino);   /* ERR_CONDITION: its G has changed */
int hold__inherit_tmpfile(struct fs *fs, fs_ino ino); /* after a crash; takes any open inode */

/* ---- hold_silent.c ---- */
void hold__note_locks(struct fs *fs, bool any); /* as kv_client_note_locks */
void hold__notice(struct fs *fs, uint64_t object); /* it gets a G record; does not block */
/* This mount has refused a call for lack of space in @volume, or with 0 in the store. */
void hold__need_space(struct fs *fs, uint32_t volume);

/* ---- orphan_many.c ---- */
/* Deletes orphans that nobody holds, and leaves damaged ones to fsck. After an error some remain, so
 * their batch must stay. */
int hold__reap(struct fs *fs, const struct hold_list *inos);
bool hold__reap_claimed(struct fs *fs, fs_ino ino); /* one, in a claimed place; false: it may remain */

#endif
