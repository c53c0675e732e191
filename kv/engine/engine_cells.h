/* Blocks that lie in cells (engine.md, "Cells"). Shared inside kv/engine/ only. The implementations
 * store references and bitmaps like any other record, and know nothing of them. */
#ifndef PAXFS_KV_ENGINE_CELLS_H
#define PAXFS_KV_ENGINE_CELLS_H

#include "cell/cell.h"
#include "kv/engine/engine_internal.h"

/* A reference, in TABLE_BLOCK: magic(8) | head of the value | cell u32 | crc u32, little-endian. */
#define REF_HEAD_AT 8u
#define REF_SIZE    (REF_HEAD_AT + ENGINE_HEAD_SIZE + 8u)

/* ---- engine_refs.c ---- */

void engine__ref_encode(uint8_t out[REF_SIZE], struct slice head, struct cell_ref ref);
bool engine__ref_decode(struct engine_pos pos, struct slice value, struct cell_ref *out);
/* Would the engine take this record for one of its own? */
bool engine__is_reserved(struct engine_pos pos, struct slice value);

/* If @stored is a reference, replaces it by its value. */
int engine__resolve(struct engine *e, struct engine_pos pos, struct buf *stored);
/* Shows the records of @inner, which it takes over, without references and bitmaps. */
struct engine_source *engine__resolved(struct engine_group *g, struct engine_source *inner,
				       enum engine_need need);

struct engine_reader { /* a view, as the engine's users see it */
	struct engine *engine;
	struct engine_view *view;
	struct engine_view *bitmaps; /* of the same state, for a check; or NULL */
	struct cell_hold *hold;
	struct engine_tally tally; /* of the view; none for a check */
};

/* @checks: a brief view, which reads cells from the disk and wants a bit for each. */
int engine__reader_open(struct engine_group *g, bool checks, struct engine_reader *out);
void engine__reader_close(struct engine_reader *r);

/* ---- engine_cells.c ---- */

bool engine__is_bitmap(struct engine_pos pos);
/* ERR_CORRUPT: @cell lacks its bit in the view that @bitmaps (may be NULL) is the source of. */
int engine__bit_check(struct engine_group *g, struct engine_source *bitmaps, uint32_t cell);

/* Before the batch replaces or deletes a record of TABLE_BLOCK. */
void engine__cell_replace(struct engine_group *g, struct slice key);
/* True: the value lies in a cell, and the batch now has the reference. */
bool engine__cell_put(struct engine_group *g, struct slice key, struct slice head,
		      struct slice tail);
/* An implementation calls this between a write of references and storing them on disk. */
void engine__cells_sync(struct engine *e);
void engine__bitmaps_update(struct engine_group *g); /* adds them to the batch, before its commit */
void engine__cells_settle(struct engine_group *g, bool committed); /* at the end of a batch */
/* ops->install_finish, which takes the staged cells over and drops those of the old state. */
int engine__swap(struct engine_group *g, uint64_t applied);

/* As ops->install_put. If the tail of @value is offered at this address, and its cell is synced, the
 * staged generation gets a reference and owns that cell. A late store needs no offer. */
void engine__staged_put(struct engine_group *g, struct engine_pos pos, struct slice value);
bool engine__staged_own(struct engine_group *g, uint32_t cell); /* false: it has that cell already */
/* The open batch takes all staged cells: its commit sets their bits in the live bitmaps. */
void engine__staged_claim(struct engine_group *g);
void engine__staged_drop(struct engine_group *g); /* engine_install_begin() calls it */

#endif
