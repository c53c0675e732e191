/* The cells of one log entry, or of one chunk of a state transfer. A set pins its cells for as long
 * as it has a reference. */
#ifndef PAXFS_CELL_CELL_SET_H
#define PAXFS_CELL_CELL_SET_H

#include "cell/cell.h"

#define CELL_SET_MAX (ENTRY_SIZE_MAX / CELL_SIZE)

struct cell_set;

struct cell_origin {
	uint64_t data_id; /* of the user's file; 0: unknown */
	uint64_t block;	  /* its number in that file */
};

struct cell_origin cell_origin_of(struct slice key); /* takes any key */

struct cell_source {
	const uint8_t *bytes;
	const uint32_t *offsets; /* of the blocks in `bytes`; ascending, without overlap */
	uint32_t count;		 /* 1 to CELL_SET_MAX */
	/* The set borrows `bytes` until it calls this, on any thread. May be NULL. */
	void (*release)(void *ctx);
	void *ctx;
	const struct cell_origin *origins; /* of the blocks; may be NULL */
};

struct cell_item {
	uint32_t offset;
	struct cell_ref ref;
};

/* Takes free cells for the blocks. NULL: there are too few, and `release` is not called. */
struct cell_set *cell_set_new(struct cell_store *s, const struct cell_source *from);
/* The same for one thread that may wait while the files grow. If cells remain too few, the set has
 * only the first blocks. */
struct cell_set *cell_set_await(struct cell_store *s, const struct cell_source *from);
/* Before the start: a live log record names these cells. It reads nothing. */
struct cell_set *cell_set_restore(struct cell_store *s, const struct cell_item *items,
				  uint32_t count);
/* Before the start: the process that wrote these cells may have died before their sync. ERR_STALE:
 * a write has not reached the disk. Otherwise it syncs them, and ignores those that cannot be read. */
int cell_items_settle(struct cell_store *s, const struct cell_item *items, uint32_t count,
		      struct msg *m);
struct cell_set *cell_set_ref(struct cell_set *set);
void cell_set_unref(struct cell_set *set); /* takes NULL */

uint32_t cell_set_count(const struct cell_set *set);
const struct cell_item *cell_set_items(const struct cell_set *set); /* live as long as the set */

/* Writes those sets that are not on disk yet, with one sync for each file. Threads take turns.
 * ERR_NOSPACE: call it again later. ERR_IO. */
int cell_sets_write(struct cell_set *const *sets, size_t count, struct msg *m);
/* The set will not be written, and releases its source. */
void cell_set_cancel(struct cell_set *set);
bool cell_set_synced(const struct cell_set *set);

/* Puts each block at its offset in @bytes, also before the set is written. ERR_CORRUPT. */
int cell_set_read(struct cell_set *set, uint8_t *bytes);
/* Before the start: gives up the blocks whose cells are damaged. Returns their number, and their
 * @offsets. cell_set_read then skips them, and the engine cannot claim their cells. */
uint32_t cell_set_salvage(struct cell_set *set, uint32_t offsets[static CELL_SET_MAX]);

/* Lets cell_claim() find the blocks at their offsets in @bytes. End the offer before these bytes
 * change or are freed. The offer has a reference to the set. */
struct cell_offer;
struct cell_offer *cell_offer_new(struct cell_set *set, const uint8_t *bytes);
void cell_offer_free(struct cell_offer *o);

#endif
