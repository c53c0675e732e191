/* Shared inside cell/. All fields and functions need the store's lock, which nobody holds for I/O.
 */
#ifndef PAXFS_CELL_CELL_INTERNAL_H
#define PAXFS_CELL_CELL_INTERNAL_H

#include <pthread.h>
#include <uthash.h>

#include "base/list.h"
#include "cell/cell_device.h"
#include "cell/cell_set.h"

#define CELL_OCTET                                                                                 \
	8u /* the cells of one byte of a bitmap; a run that is worth a write of its own */

#define CELL_LONG_RUN 32u /* cells that are worth a hole on a disk that is not short */

#define CELL_EXTENT_MAX 128u /* cells */
#define CELL_STREAMS	16u

/* A cell's state is the last of these whose bit it has. */
enum cell_bit { CELL_BACKED, CELL_LOGGED, CELL_OWNED, CELL_DROPPED, CELL_BITS };
#define CELL_FREE CELL_BACKED
#define CELL_HOLE CELL_BITS

struct cell_file {
	uint8_t bits[CELL_BITS][CELL_BITMAP_BYTES];
	uint32_t cells[CELL_HOLE + 1]; /* by state */
	uint32_t octets;	       /* that are all free */
	uint32_t extents;	       /* likewise */
	bool exists;
};

/* What a file is good for. Searches read only these flags, not the files' states. */
enum cell_flag {
	CELL_HAS_FREE,
	CELL_HAS_OCTET,
	CELL_HAS_EXTENT,
	/* A search that finds no run of its length clears its flag, until the file changes. */
	CELL_MAY_GROW,
	CELL_MAY_GROW_EXTENT,
	CELL_MAY_TRIM,
	CELL_MAY_TRIM_WIDE,
	CELL_FLAGS
};

enum cell_freeze { CELL_PROTECTED, CELL_DOUBTED, CELL_SHARED, CELL_FREEZES };

STAILQ_HEAD(cell_drops, cell_drop);

struct cell_drop {
	STAILQ_ENTRY(cell_drop) link;
	uint64_t clock;
	uint32_t group;
	size_t count;
	uint32_t cells[];
};

struct cell_hold {
	TAILQ_ENTRY(cell_hold) link;
	struct cell_store *store;
	uint64_t clock; /* of the last drop before it */
	uint32_t group;
	struct cell_drops held; /* flushed */
};

struct cell_set {
	struct cell_store *store;
	_Atomic uint32_t refs;
	_Atomic bool synced;
	struct cell_source source; /* without offsets; zero once released. Changes under the lock */
	bool given[CELL_SET_MAX];  /* the engine has or had that cell; under the lock */
	bool lost[CELL_SET_MAX];   /* see cell_set_salvage() */
	uint32_t count;
	struct cell_item items[];
};

struct cell_address {
	const void *bytes;
	struct cell_set *set;
	uint32_t index;
	UT_hash_handle hh;
};

struct cell_stream { /* a large file that was written lately */
	struct cell_origin last;
	uint64_t in_order;  /* blocks since the last jump */
	uint64_t used;	    /* by stream_clock */
	uint32_t next, end; /* the rest of its extent; these cells have the bit CELL_LOGGED */
};

struct cell_store {
	struct cell_device *device; /* these six are constant */
	uint32_t step;
	uint32_t extent;   /* cells; a power of two */
	uint32_t wide_run; /* cells that are worth a hole on a disk with ample space */
	bool inline_io, is_late;
	_Atomic bool takes_puts; /* needs no lock */

	pthread_mutex_t write_lock; /* held from a write to its sync; taken before `lock` */
	pthread_mutex_t lock;
	uint64_t users; /* the node, each set and each hold */
	bool started;

	struct cell_file **files; /* by number; NULL: only holes */
	uint8_t *flags[CELL_FLAGS]; /* by number: 0 or 1 */
	uint32_t file_limit;
	uint32_t freezes[CELL_FREEZES], frozen_below; /* file numbers; the largest of them */
	uint64_t cells[CELL_HOLE];		      /* by state */
	uint64_t free, octets, extents;		      /* of the files that are not frozen */
	uint32_t current;			      /* the file that gave the last cell */
	struct cell_stats totals;		      /* from `unflushed` on */

	struct cell_address *addresses; /* uthash */
	uint64_t clock;			/* counts drops */
	struct cell_drops unflushed;
	TAILQ_HEAD(, cell_hold) holds; /* oldest first */

	/* cell_extent.c */
	struct cell_stream streams[CELL_STREAMS];
	uint64_t stream_clock;
	uint64_t reserved;     /* cells in the rests of extents; not a part of `free` */
	uint32_t last_cell;    /* that was taken outside an extent */
	uint64_t last_data_id; /* of its block; 0 once another cell is taken */
	bool wants_extents;
	uint64_t set_data_id;	 /* of the last block of the last set */
	uint32_t unwritten_sets; /* that still have their source */
	uint32_t packed_sets;	 /* so many further sets get no extents */

	/* cell_space.c */
	pthread_t thread;
	pthread_cond_t work;
	pthread_cond_t grown; /* cell_set_await() or cell_put() may go on */
	bool has_thread, stop;
	bool is_tended;	 /* since the start */
	bool trims_wide; /* the trim punches only wide runs */
	bool wanted;	 /* a set has left few free cells */
	uint64_t growth; /* cells */
	enum cell_trim trim;
	uint32_t trim_below; /* the trim has yet to look at the files below */
	uint64_t trim_saw;   /* free cells when it began; UINT64_MAX once any is punched or taken */
	uint32_t punching;   /* cells */
};

static inline void cell__lock(struct cell_store *s)
{
	pthread_mutex_lock(&s->lock);
}

static inline void cell__unlock(struct cell_store *s)
{
	pthread_mutex_unlock(&s->lock);
}

static inline bool cell__bit(const uint8_t *bitmap, uint32_t index)
{
	return (bitmap[index / 8] >> index % 8 & 1) != 0;
}

static inline uint64_t cell__usable(const struct cell_store *s)
{
	return s->free + s->reserved;
}

static inline bool cell__is_unused(const struct cell_file *f)
{
	return f->cells[CELL_FREE] + f->cells[CELL_HOLE] == CELLS_PER_FILE;
}

/* Can a run of @count cells from @first go on with @next? */
static inline bool cell__extends(uint32_t first, uint32_t count, uint32_t next)
{
	return next == first + count && next % CELLS_PER_FILE != 0 && count < CELL_RUN_MAX;
}

/* cell_map.c */
struct cell_file *cell__file(struct cell_store *s, uint32_t number); /* makes it */
void cell__set_exists(struct cell_store *s, uint32_t number, bool exists);
bool cell__has(const struct cell_store *s, uint32_t cell, enum cell_bit bit);
enum cell_bit cell__state(const struct cell_store *s, uint32_t cell);
void cell__mark(struct cell_store *s, uint32_t cell, enum cell_bit bit, bool on);
/* The same for all cells of @bitmap. Returns how many of them had that bit. */
uint32_t cell__mark_all(struct cell_store *s, uint32_t file, const uint8_t *bitmap,
			enum cell_bit bit, bool on);
/* The lowest file with @flag that is not frozen, or else the first such number behind all files. */
uint32_t cell__first(const struct cell_store *s, enum cell_flag flag);
void cell__freeze(struct cell_store *s, enum cell_freeze why, uint32_t below);
/* These two return a first cell. They need s->free > 0, and s->extents > 0. */
uint32_t cell__find_run(struct cell_store *s);
uint32_t cell__find_extent(const struct cell_store *s);

/* cell_extent.c */
/* Makes @count cells logged, at most cell__usable(). @origins may be NULL. */
void cell__take(struct cell_store *s, const struct cell_origin *origins, uint32_t *cells,
		uint32_t count);
bool cell__note_set(struct cell_store *s, const struct cell_source *from); /* may it use extents? */
void cell__end_extents(struct cell_store *s);

/* cell_space.c */
void cell__want(struct cell_store *s); /* with inline_io, it releases the lock meanwhile */

/* cell_owner.c */
void cell__forget_drops(struct cell_store *s);

/* cell_audit.c, for tests and the simulator: aborts if an invariant is broken. Takes the lock. */
void cell__audit(struct cell_store *s);

/* cell.c */
void cell__leave(struct cell_store *s); /* unlocks; the last user frees the store */

#endif
