/* Shared inside wal/: the log's state, and who may touch what.
 *
 * "owner": only the thread that calls the API. "lock": under w->lock. "helper": the thread that
 * prepares segments. With inline_io the owner is all of them. Every record gets its place when it
 * is appended, by the owner; the writer only carries units to where they belong.
 */
#ifndef PAXFS_WAL_WAL_INTERNAL_H
#define PAXFS_WAL_WAL_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>

#include "base/list.h"
#include "base/mono_clock.h"
#include "cell/cell_set.h"
#include "wal/wal.h"
#include "wal/wal_device.h"
#include "wal/wal_format.h"
#include "wal/wal_index.h"

#define WAL_SEGMENT_SIZE_MIN	 (20u * 1024u)
#define WAL_SEGMENT_SIZE_LIMIT	 (1u << 30)
#define WAL_FILES_MAX		 65536u
#define WAL_BAD_READS_MAX	 64u	    /* of a segment: a disk may take seconds for each */
#define WAL_NUMBER_JUMP		 (1u << 20) /* batches that a crash may lose unseen */

/*          wal__space_next          wal__roll                 wal__roll
 *  (free) -----------------> SPARE -----------> ACTIVE ------------------> SEALED
 *     ^    new generation            SEAL in the one before       SEAL in it     |
 *     `--------------------------------------------------------------------------'
 *               no live record, and batch free_after is on disk
 *
 * Independent of that, the helper (or, when it failed, the writer) makes the header with the
 * segment's generation durable; no record is written to it before, nor a SEAL that names it.
 */
enum wal_role {
	WAL_SEALED, /* free when nothing in it is live */
	WAL_SPARE,
	WAL_ACTIVE,
};

/*        wal__damaged            nothing in it is live             the helper
 * SOUND --------------> DAMAGED -----------------------> RENEWING ------------> SOUND
 *                          ^------------------------------------' it has failed
 */
enum wal_health { WAL_SOUND, WAL_DAMAGED, WAL_RENEWING };

struct wal_segment {
	uint32_t number; /* of the file: 1, 2, ... */
	enum wal_role role; /* owner */

	/* lock */
	uint64_t generation;
	uint32_t salt;
	uint32_t block;
	uint64_t durable; /* generation of its newest header on disk; 0: the file may not exist */
	bool queued;	  /* the helper has it */
	bool failed;	  /* the helper could not prepare it */
	bool load;	  /* the helper's job is to read it, not to prepare it */
	enum wal_health health; /* only the owner changes it */
	uint32_t written;	/* this generation's synced records end here; 0: it has none */
	bool has_seal;		/* on disk */
	struct wal_file *file;	/* once set, only a renewal replaces it */
	TAILQ_ENTRY(wal_segment) job;

	uint32_t slot; /* header slot of `durable`; whoever prepares it */

	/* owner */
	uint64_t live_count, live_bytes;
	uint64_t free_after;
	bool unreadable; /* its move or renewal has failed; wal_flushed allows another try */
};

TAILQ_HEAD(wal_jobs, wal_segment);

/* What is written and synced as one: the batch of the format. Lies within one segment. */
struct wal_unit {
	uint64_t number;
	struct wal_segment *segment;
	struct wal_segment *next; /* named by the SEAL in this unit; or NULL */
	uint64_t generation;	  /* of the segment, */
	uint32_t salt;		  /* copied: the segment may be reused while this is in memory */
	uint32_t offset;	  /* in the segment */
	uint32_t used;		  /* bytes of records */
	uint32_t len;		  /* bytes; up to a multiple of the block once closed */
	size_t start;		  /* in the buffer */
	size_t first_set, set_count; /* of the fill: on disk before the unit counts */
	uint32_t cells;		     /* of these sets */
	bool is_ordered;	     /* it must not be written before its cells are on disk */
};

/* Units that wait, or are being written. */
struct wal_fill {
	uint8_t *data; /* aligned to WAL_DEVICE_ALIGN */
	size_t len, cap;
	struct wal_unit *units;
	size_t count, units_cap;
	struct cell_set **sets; /* references */
	size_t set_count;
};

enum wal_load { WAL_LOAD_IDLE, WAL_LOAD_RUNNING, WAL_LOAD_DONE };

struct wal {
	struct wal_device *device;
	struct cell_store *cells;
	uint32_t segment_size;
	uint32_t unit_max; /* bytes; a unit with one record may be longer */
	uint64_t size_max, size_limit; /* the owner's; see wal_set_budget */
	bool inline_io;
	void (*on_synced)(void *ctx);
	uint64_t (*applied)(void *ctx, uint32_t group);
	void *ctx;

	/* owner */
	struct wal_index index;
	struct wal_segment **segments; /* by file number - 1 */
	uint32_t segment_count, segment_cap;
	struct wal_segment *spare;  /* next active one; NULL when there is no room for it */
	struct wal_segment *victim; /* being rewritten; or NULL */
	bool look;		    /* for a victim */
	uint64_t generation_last;
	uint64_t run; /* generation of the first segment of this start */
	uint64_t cause; /* batch of the record that is being indexed */
	uint64_t live_bytes, live_cells;
	STAILQ_HEAD(, wal_ended) ended;	       /* by batch */
	/* Of the record at which the start has cut the log; or NULL. Until the SEAL is on disk, the
	 * next start must find these cells as torn as they are. */
	struct cell_set *torn;
	uint64_t free_bytes, free_bytes_at_ns; /* of the device, as of then */
	uint64_t number_first;	/* of this run: constant after recovery, as is ... */
	uint64_t number_found;	/* ... the last batch that recovery saw on disk */
	struct buf scratch;
	struct wal_damage damage;
	struct buf restored; /* items: promises and marks that the start still has to append */
	bool inventory_old;  /* records have followed the last one */
	bool inventory_due;
	bool has_given_up; /* entries, without telling the owner */

	pthread_mutex_t lock;
	pthread_cond_t work;	   /* the writer waits for: submitted, stop */
	pthread_cond_t jobs_ready; /* the helper waits for: jobs, stop_helper */
	pthread_cond_t prepared;   /* the writer waits for: !segment->queued */

	/* lock */
	struct wal_segment *active;
	uint32_t tail;	      /* where the next unit starts in the active segment */
	uint64_t number_next; /* of the next unit */
	uint32_t cut;	      /* after recovery: the active segment's records end here; else 0 */
	struct wal_fill fill, flight; /* flight's contents are the writer's, its units constant */
	bool open;		      /* the last unit of `fill` takes records */
	bool create_failed; /* the last attempt to make a file; when: */
	uint64_t create_failed_ns;
	bool io_failed; /* the last attempt to prepare a segment, and not for lack of space */
	bool submitted, writing;
	bool stalled; /* `flight` waits for space, or for a segment that cannot be created */
	bool writer_waits;
	bool expects_sibling; /* of a record in `fill` */
	bool stop, stop_helper;
	struct wal_jobs jobs;
	enum wal_load load;
	struct wal_stats stats;

	struct wal_move *move; /* the helper's while RUNNING, else the owner's; one allocation */
	size_t flight_written; /* units; the writer's */
	_Atomic uint64_t synced;
	_Atomic uint64_t write_since_ns; /* 0: no write in progress */
	_Atomic uint64_t usual_ns;	 /* of a batch's write; near the median */
	_Atomic uint64_t early_batch;	 /* the last one that was written beside its cells */
	uint64_t slow_ns;
	bool threads;
	pthread_t writer, helper;
};

static inline void wal__lock(struct wal *w)
{
	pthread_mutex_lock(&w->lock);
}

static inline void wal__unlock(struct wal *w)
{
	pthread_mutex_unlock(&w->lock);
}

static inline uint64_t wal__max(uint64_t a, uint64_t b)
{
	return a > b ? a : b;
}

/* wal.c: as wal_append, but the payload of a record with cells is in its stored form */
uint64_t wal__append_stored(struct wal *w, const struct wal_record *r);

/* wal_cells.c. Owner. */
void wal__cells_split(const struct wal_record *r,
		      struct buf *tail);		     /* the stored form of its tail */
/* As cell_items_settle, for a record's payload. It ignores a malformed one. */
int wal__cells_settle(struct wal *w, struct slice stored, struct msg *m);
void wal__cells_pin_torn(struct wal *w, struct slice stored); /* after ERR_STALE from that */
int wal__cells_restore(struct wal *w, struct wal_record *r); /* a live one; sets r->cells */
void wal__cells_count(struct wal *w, struct cell_set *set, bool live);
void wal__cells_unpin(struct wal *w, uint64_t batch); /* of records that ended up to there */

/* wal_fill.c: memory of units */
void wal__fill_release(struct wal_fill *f);
void wal__fill_reset(struct wal_fill *f);	    /* keeps a moderate amount of memory */
struct wal_unit *wal__fill_unit(struct wal_fill *f); /* a new last one */
struct wal_unit *wal__fill_last(struct wal_fill *f); /* NULL when there is none */
uint8_t *wal__fill_grow(struct wal_fill *f, uint32_t len); /* the last unit; not zeroed */
void wal__fill_add_set(struct wal_fill *f, struct cell_set *set); /* to the last unit */
/* The bytes at @offset of segment @number when a unit of @f holds them, else NULL. */
const uint8_t *wal__fill_find(const struct wal_fill *f, uint32_t number, uint32_t offset);

/* wal_place.c: which record goes where. Owner, under lock. */
uint64_t wal__place(struct wal *w, const struct wal_frame *f, struct wal_place *at);
void wal__close_unit(struct wal *w);
void wal__roll(struct wal *w);
uint32_t wal__position(struct wal *w); /* end of what is placed in the active segment */
uint32_t wal__limit(const struct wal *w); /* where records of a segment must end */

/* wal_space.c: segments. Owner. */
void wal__segment_name(char out[WAL_DEVICE_NAME_MAX], uint32_t number);
struct wal_segment *wal__segment_add(struct wal *w); /* the next file number; no file yet */
struct wal_segment *wal__space_next(struct wal *w);  /* under lock: takes the spare, or another */
struct wal_segment *wal__space_pick(struct wal *w, bool beyond_limits); /* under lock */
void wal__next_generation(struct wal *w, struct wal_segment *s);	/* under lock */
void wal__space_tend(struct wal *w); /* sees to a spare */
bool wal__on_disk(const struct wal *w, const struct wal_segment *s); /* all that concerns @s */
bool wal__space_short(struct wal *w);		     /* little is left to be written to */
bool wal__space_present(struct wal *w, uint64_t bytes); /* in segments that are there */
bool wal__space_takes(struct wal *w, uint64_t bytes);	/* or in those that can be made */
/* Existing files can hold @bytes of records, if these use most of the margin. */
bool wal__space_barely(struct wal *w, uint64_t bytes);
void wal__space_count(void *ctx, const struct wal_place *at, bool live); /* for the index */

/* wal_rewrite.c: moves live records out of segments that hold few. Owner. */
void wal__rewrite_at_start(struct wal *w); /* before the threads run; it only reads */
void wal__rewrite_tend(struct wal *w);
void wal__rewrite_load(struct wal *w, struct wal_segment *s); /* helper */

/* wal_inventory.c. Owner. */
void wal__inventory_tend(struct wal *w); /* appends one if it is due */
/* At the start: makes the index hold @items, which a record in @source has named. ERR_CORRUPT: an
 * entry is missing that is not applied. ERR_NOMEM. Marks and promises come first, then @entries. */
int wal__inventory_settle(struct wal *w, struct slice items, const struct wal_segment *source,
			  bool entries, struct msg *m);
struct wal_record wal__item_record(const struct wal_item *item); /* of a promise or a mark */

/* wal_heal.c. Owner. */
void wal__damaged(struct wal *w, struct wal_segment *s);
void wal__heal_at_start(struct wal *w); /* before the threads run */
void wal__heal_tend(struct wal *w);
void wal__heal_unreadable(struct wal *w,
			  struct wal_segment *s);      /* all that a move has left in it */
void wal__renew(struct wal *w, struct wal_segment *s); /* helper */

/* wal_writer.c */
void wal__write_submitted(struct wal *w); /* inline_io; on the caller */
int wal__writer_start(struct wal *w, struct msg *m);
void wal__writer_stop(struct wal *w);

/* wal_helper.c */
int wal__prepare(struct wal *w, struct wal_segment *s, struct msg *m);
bool wal__prepare_or_fail(struct wal *w, struct wal_segment *s); /* false: no file yet */
void wal__job_add(struct wal *w, struct wal_segment *s); /* under lock */
void wal__jobs_run(struct wal *w);			  /* inline_io; on the caller */
int wal__helper_start(struct wal *w, struct msg *m);
void wal__helper_stop(struct wal *w);

/* wal_recover.c: reads what is there; on success the log is ready for its first append. */
int wal__recover(struct wal *w, wal_replay_fn *replay, void *replay_ctx, struct msg *m);

#endif
