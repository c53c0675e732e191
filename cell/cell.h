/* The cells of a node: whole blocks of file data, written once and shared by log and engine.
 * README.md has the states and the rules. This header serves the node and the engine; cell_set.h
 * serves the log. Any thread may call any function, except open and close. */
#ifndef PAXFS_CELL_CELL_H
#define PAXFS_CELL_CELL_H

#include <stddef.h>
#include <stdint.h>

#include "base/limits.h"
#include "base/msg.h"
#include "base/slice.h"

#define CELL_SIZE	  BLOCK_SIZE
#define CELLS_PER_FILE	  2048u
#define CELL_FILES_MAX	  (1u << 21)	       /* so that a cell's number has 32 bits */
#define CELL_BITMAP_BYTES (CELLS_PER_FILE / 8) /* cell i of a file is bit i % 8 of byte i / 8 */

struct cell_ref {
	uint32_t cell; /* file * CELLS_PER_FILE + index */
	uint32_t crc;  /* CRC32C of its bytes */
};

struct cell_store;
struct cell_device; /* cell_device.h */

/* ---- for the node ---- */

struct cell_config {
	struct cell_device *device; /* borrowed until the close */
	uint32_t step_cells;	    /* the files grow by so many at a time; 0: 512 */
	bool inline_io;		    /* no thread: the callers do all I/O */
	bool is_late;		    /* for a slow device: the engine writes cells, not the log */
};

/* Finds the files, and changes nothing. Reads work at once. ERR_IO, ERR_NOMEM. */
int cell_store_open(const struct cell_config *cfg, struct cell_store **out, struct msg *m);
/* Engine and log have named all their cells, so the other cells are free. ERR_NOMEM. */
int cell_store_start(struct cell_store *s, struct msg *m);
/* Before the log closes and so unpins its cells: from now on, no cell is taken or punched. */
void cell_store_stop(struct cell_store *s);
/* After engine and log. Offers may end later. Takes NULL. */
void cell_store_close(struct cell_store *s);

enum cell_trim {
	CELL_TRIM_NONE,
	CELL_TRIM_IDLE, /* give empty files and long runs of free cells back to the disk */
	CELL_TRIM_ALL,	/* the disk is short: give all free cells back */
};

/* Until the next call, the files may take @growth more bytes of the disk. */
void cell_store_tend(struct cell_store *s, uint64_t growth, enum cell_trim trim);
/* No file is being written: the next trim may take the rest of all extents. */
void cell_store_end_extents(struct cell_store *s);

bool cell_store_is_late(const struct cell_store *s); /* takes NULL */
/* For a late store. From now on, a put waits for the start and for the next cell_store_tend(). */
void cell_store_allow_puts(struct cell_store *s);

/* Before the start, when engine and log have named their cells: gives all others back at once. */
void cell_store_trim_now(struct cell_store *s);

uint32_t cell_file_limit(struct cell_store *s); /* all files have lower numbers */
/* Files below @limit stay as they are, for an engine that was set aside. 0 ends that. */
void cell_protect(struct cell_store *s, uint32_t limit);

struct cell_stats {	  /* in cells; the first five add up to all that the files hold */
	uint64_t owned;	  /* keys refer to them */
	uint64_t dropped; /* they wait for a flush, or for the end of a hold */
	uint64_t logged;  /* only the log, or an entry in memory, needs them */
	uint64_t frozen;  /* protected, or in doubt */
	uint64_t free;
	uint64_t punching;  /* of the free ones; the disk may have their space back already */
	uint64_t unflushed; /* dropped after the last finished flush began */
	uint64_t unsynced;  /* put after the last finished sync began */
	uint64_t files;
	uint64_t written, claimed, read, punched, syncs; /* since the open */
};
void cell_stats_get(struct cell_store *s, struct cell_stats *out);

/* ---- for the engine ---- */

/* Keys refer to these cells of @file. Call it while the engine opens, or in doubt. Returns how many
 * of them had an owner already. A missing file is no error: reads of its cells fail. */
uint32_t cell_adopt(struct cell_store *s, uint32_t file, const uint8_t bitmap[CELL_BITMAP_BYTES]);
/* The file of these cells is missing, or ends before the last one. It reads nothing of a file that
 * has space for that cell. */
bool cell_file_lacks(struct cell_store *s, uint32_t file, const uint8_t bitmap[CELL_BITMAP_BYTES]);
/* Before the start only: forgets all owners, drops and doubt. Each open of an engine begins so. */
void cell_disown_all(struct cell_store *s);
/* A bitmap is unreadable or wrong. Until the call with false, no cell of the present files is
 * claimed, reused or punched. */
void cell_doubt(struct cell_store *s, bool doubt);

/* True: the CELL_SIZE bytes at this very address lie in a synced cell, which the caller now owns.
 * False: store the bytes. It never waits for I/O, and succeeds at most once for a cell. */
bool cell_claim(struct cell_store *s, const void *bytes, struct cell_ref *out);

/* True: the block of @key now lies in an unsynced cell, which the caller owns. False: store the
 * bytes. For one thread, which waits while the files grow. A failing disk ends the process. */
bool cell_put(struct cell_store *s, struct slice key, const void *bytes, struct cell_ref *out);
/* Syncs the cells of all puts that have returned, or ends the process. Puts go on meanwhile. */
void cell_sync_puts(struct cell_store *s);

/* No key of @group refers to these cells any more: no view or flush that begins after this call
 * sees such a key. Also for claimed cells that were never committed. Call it once for each cell. */
void cell_drop(struct cell_store *s, uint32_t group, const uint32_t *cells, size_t count);

/* Around each flush; a failed flush gets no end. The end releases the drops before the begin. */
uint64_t cell_flush_begin(struct cell_store *s);
void cell_flush_end(struct cell_store *s, uint64_t ticket);

/* Cells that @group drops from now on keep their bytes until the hold ends. Take the hold before a
 * view, or before resolving references that another thread will read. */
struct cell_hold;
struct cell_hold *cell_hold_new(struct cell_store *s, uint32_t group);
void cell_hold_free(struct cell_hold *h); /* takes NULL */

struct cell_read {
	struct cell_ref ref;
	void *to; /* CELL_SIZE bytes, of any alignment */
};

/* Reads with one system call for each run of adjacent cells, and checks each CRC. @from_disk: past
 * the kernel's cache. ERR_CORRUPT: a cell is wrong, unreadable or missing, also on a second read
 * from the disk. There is no other error. */
int cell_read(struct cell_store *s, const struct cell_read *reads, size_t count, bool from_disk);

#endif
