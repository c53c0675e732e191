/* Patches: the records that a group has changed between two slots (README.md, "Patches").
 *
 *   source:    engine_patch_new, then engine_snapshot_next ... engine_snapshot_free
 *   receiver:  engine_patch_begin, engine_install_chunk ..., engine_patch_decide, engine_patch_move
 * ...
 *
 * The open of an engine finishes each decided patch. */
#ifndef PAXFS_KV_ENGINE_PATCH_H
#define PAXFS_KV_ENGINE_PATCH_H

#include "kv/engine/engine.h"

/* ---- change lists; any thread ---- */

/* The memory for all lists of an engine that stores @stored_bytes. */
uint64_t engine_changes_budget(uint64_t stored_bytes);
/* Sets that memory; later commits trim the lists. An engine begins with engine_changes_budget(0).
 */
void engine_changes_limit(struct engine *e, uint64_t bytes);
uint64_t engine_changes_bytes(struct engine *e); /* in use */

/* The list has each key that a slot above this one has changed, except those of TABLE_REPLY. A
 * commit that keeps the applied slot is not listed: it must leave all values as they should be. */
uint64_t engine_changes_floor(struct engine_group *g);
/* The bytes listed above @slot, as a rough share of those that this list can count on. Near 1, the
 * floor passes @slot; from then on the result is 2. */
double engine_changes_load(struct engine_group *g, uint64_t slot);
/* True: the list proves that no slot in (@from, @to] has changed the key. It walks the whole list.
 */
bool engine_unchanged(struct engine_group *g, enum engine_table t, struct slice key, uint64_t from,
		      uint64_t to);
/* Empties the list. The writer calls it before it commits @floor without a log entry. */
void engine_changes_reset(struct engine_group *g, uint64_t floor);
/* Likewise raises the floor, but engine_unchanged still sees the slots below it. */
void engine_changes_bar(struct engine_group *g, uint64_t floor);

/* ---- the source ---- */

/* As engine_snapshot_new, for a receiver at slot @from. It sorts the listed keys, so keep it off
 * the loop. The stream reads only those keys and TABLE_REPLY. *@bytes: its rough length.
 * ERR_NOT_FOUND: @from is below the floor, or the group has no tally. ERR_STALE: the group is not
 * beyond @from. ERR_BUSY: a patch is moving. ERR_CORRUPT, ERR_IO, ERR_NOMEM. */
int engine_patch_new(struct engine_group *g, uint64_t from, struct engine_snapshot **out,
		     uint64_t *bytes);

/* ---- the receiver: the group's writer, outside a batch ---- */

/* The group has a tally, a sound list of cells, and no decided patch. */
bool engine_takes_patches(struct engine_group *g);

/* As engine_install_begin, for a patch from the applied slot @from. engine_install_begin drops a
 * patch that is not decided. ERR_STALE, also from later chunks: the group is at another slot.
 * ERR_UNSUPPORTED, also from later chunks: it takes no patches, or cannot read its old records. */
int engine_patch_begin(struct engine_group *g, uint64_t from);

/* Bytes that the move has yet to write: the staged records, without their cells. Any thread. */
uint64_t engine_patch_unmoved(struct engine_group *g);

/* After the last chunk of a patch to @slot: checks it, and flushes the decision. These errors leave
 * the state as it was, and engine_install_why explains them: ERR_STALE and ERR_UNSUPPORTED as
 * above; ERR_CORRUPT, the patch is short; ERR_CONDITION, it would not lead to the source's tally;
 * ERR_NOSPACE, ERR_INVAL, ERR_IO. */
int engine_patch_decide(struct engine_group *g, uint64_t slot);

/* Moves about @budget bytes of the decided patch. ERR_BUSY: call again. ERR_NOSPACE: call again
 * later. 0: the group is durably at the patch's slot. ERR_CORRUPT: it is torn. */
int engine_patch_move(struct engine_group *g, uint64_t budget);

enum engine_patch_stage {
	ENGINE_WHOLE, /* no patch is decided */
	/* The state mixes two slots. Batches are forbidden. Reads, new views, installs and
	 * engine_replace give ERR_BUSY. */
	ENGINE_MOVING,
	/* The move has met damage, perhaps in the open. Reads and new views give ERR_CORRUPT, until
	 * an install or engine_replace. */
	ENGINE_TORN,
};
enum engine_patch_stage engine_patch_stage(struct engine_group *g); /* any thread */

#endif
