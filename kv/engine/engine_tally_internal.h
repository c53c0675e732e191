/* The tally inside the engine. It is a record of TABLE_STATE that nobody above the engine sees, so
 * it shares each batch, view and crash with the records that it counts. */
#ifndef PAXFS_KV_ENGINE_TALLY_INTERNAL_H
#define PAXFS_KV_ENGINE_TALLY_INTERNAL_H

#include "kv/engine/engine_layer.h"
#include "kv/engine/engine_tally.h"

/* State u8, then records u64 and sum u64 for each table; little-endian. */
#define TALLY_SIZE (1u + 16u * TABLE_COUNT)

struct engine_view;

struct engine_tallying { /* of a group; the writer's, except for the atomic fields */
	struct engine_tally now;
	struct engine_tally next; /* if is_set: what the open batch stores */
	bool loaded, is_set;
	bool follows;		/* commits update `now`: there is a tally, or a count has begun */
	atomic_bool unreadable; /* nobody knows whether the state has the record */
	_Atomic enum engine_tally_state state;
	_Atomic uint64_t era;
	_Atomic uint64_t refuted; /* 1 + the era in which a scan has differed; or 0 */
	struct tally_memo *memos; /* NULL: none yet */
	struct buf record;	  /* scratch */
};

bool engine__is_own(struct engine_pos pos); /* a bitmap, or the tally */

/* Passes over the engine's own records. Only TABLE_DATA needs @value. */
void engine__tally_add(struct engine_tally *t, struct engine_pos pos, struct slice value);
/* Changes @t as this write would change the committed state. It reads no blob. The writer. */
int engine__tally_change(struct engine_group *g, struct engine_tally *t, struct engine_pos pos,
			 struct slice value, bool deleted);
void engine__tally_encode(uint8_t out[TALLY_SIZE], const struct engine_tally *t);
int engine__tally_decode(struct slice in, struct engine_tally *out); /* ERR_CORRUPT */
/* ERR_CORRUPT, with a log line: @kept is a tally, and a whole scan has counted something else. */
int engine__tally_verify(struct engine_group *g, const struct engine_tally *kept,
			 const struct engine_tally *scanned);
/* Notes the result @err of that comparison, for a view of @era. Returns @err. */
int engine__tally_scanned(struct engine_group *g, uint64_t era, int err);

/* The tally in a view of stored records; it moves the view's source. ERR_CORRUPT, ERR_IO. */
int engine__view_tally(struct engine_group *g, struct engine_view *v, struct engine_tally *out);
/* The same beside the writer. @before: engine_tally_state(), asked before the view was taken. */
int engine__view_tally_since(struct engine_group *g, enum engine_tally_state before,
			     struct engine_view *v, struct engine_tally *out);

/* In a batch: its commit stores @t, and looks nothing up. Writes that bypass engine_commit must end
 * with this. */
void engine__tally_set(struct engine_group *g, const struct engine_tally *t);
/* Writes the tally of the second state, before engine__swap. TALLY_NONE: its source had none. */
void engine__tally_stage(struct engine_group *g, const struct engine_tally *t);

/* ---- for the engine's core ---- */

void engine__tally_load(struct engine_group *g);     /* does nothing the second time */
void engine__tally_replaced(struct engine_group *g); /* the group has another state now */
/* A get of the committed state has returned @err and @value. */
void engine__tally_saw(struct engine_group *g, struct engine_pos pos, int err, struct slice value);
/* Within a batch, without a lookup. False: @pos may have a record. */
bool engine__tally_knows_absent(struct engine_group *g, struct engine_pos pos);
void engine__tally_update(struct engine_group *g); /* adds the record to the batch */
void engine__tally_settle(struct engine_group *g); /* at the end of a batch */
void engine__tally_release(struct engine_tallying *x);

#endif
