/* Patches inside the engine (README.md, "Patches").
 *
 *   engine_patch_source.c  the records of a patch, from a view
 *   engine_patch_stage.c   the receiver, before the decision
 *   engine_patch_move.c    the decision, and the move into the live state
 */
#ifndef PAXFS_KV_ENGINE_PATCH_INTERNAL_H
#define PAXFS_KV_ENGINE_PATCH_INTERNAL_H

#include "kv/engine/engine_patch.h"
#include "kv/engine/engine_tally_internal.h"

/* Only in TABLE_STATE of a staged patch, followed by a number: packed keys that the move deletes.
 */
#define PATCH_DELETES "\377deletes/"

static inline bool engine__lists_deletes(struct engine_pos pos)
{
	return pos.table == TABLE_STATE && slice_has_prefix(pos.key, slice_str(PATCH_DELETES));
}

struct engine_patching { /* of a group; the writer's, except for the atomic fields */
	_Atomic enum engine_patch_stage stage;
	_Atomic uint64_t decisions; /* since the open */
	_Atomic uint64_t unmoved;
	struct buf decision; /* as stored; empty: there is none. See ops->commit */
	bool flushed;	     /* the decision is on disk */
	bool repeats;	     /* an earlier process may have moved some records */
	bool deleted;	     /* the deletes are done */
	uint64_t moved;	     /* staged records */
	struct buf next;     /* the packed key of the one to move next */
};

struct engine_staging {
	uint64_t from;
	uint64_t records;	   /* in the staged generation */
	struct engine_tally tally; /* of the state that they lead to */
	struct buf deletes;	   /* packed keys that are not staged yet */
	bool unreadable;	   /* an old record was, so the tally is unknown */
};

/* ---- engine_patch_source.c ---- */

struct engine_reader;

/* Makes the source of @reader give the patch from slot @from, and stand at its first record.
 * It cannot seek. Errors and *@bytes: as for engine_patch_new. */
int engine__patch_source(struct engine_group *g, struct engine_reader *reader, uint64_t from,
			 uint64_t *bytes);

/* ---- engine_patch_stage.c ---- */

/* After ops->install_begin. @s is zeroed, except for its slot. */
void engine__staging_begin(struct engine_group *g, struct engine_staging *s);
void engine__staging_add(struct engine_group *g, struct engine_staging *s, struct engine_pos pos,
			 struct slice value, bool absent);
void engine__staging_end(struct engine_group *g, struct engine_staging *s);
/* ERR_STALE, ERR_UNSUPPORTED: the patch does not fit the group any more. */
int engine__staging_check(struct engine_group *g, const struct engine_staging *s, struct msg *m);

/* ---- engine_patch_move.c ---- */

/* An error means that nothing is decided. */
int engine__patch_decide(struct engine_group *g, const struct engine_staging *s, uint64_t slot);
int engine__patch_refusal(struct engine_group *g); /* the error of a read, or 0; any thread */
void engine__patch_forget(struct engine_group *g); /* the state is whole again, or the group ends */
/* For an open: the first before engine_use_cells, the second after it. */
void engine__patch_load(struct engine_group *g, struct slice decision);
void engine__patches_finish(struct engine *e);

#endif
