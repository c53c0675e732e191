/* Mends (README.md, "Mends"). Each failed read of a group leaves a note: a *bad key*, or a place to
 * search for one. A mend replaces the value of one bad key, and changes no slot. */
#ifndef PAXFS_KV_ENGINE_MEND_H
#define PAXFS_KV_ENGINE_MEND_H

#include "base/codec.h"
#include "kv/engine/engine.h"

#define ENGINE_BAD_KEYS_MAX 4096u /* of a group; further damage has no name */

/* ---- the notes; any thread ---- */

struct engine_damage {
	uint32_t notes;
	uint32_t open;	  /* notes that still need a search or a mend */
	uint64_t changes; /* grows whenever engine_damage_encode would write something else */
	bool unnamed;	  /* the group has damage that no mend can clear: in a table, or a doubt */
};
struct engine_damage engine_damage(struct engine_group *g);
void engine_damage_unnamed(struct engine_group *g);
/* The last whole scan in this era of the tally has differed from it. */
bool engine_tally_refuted(struct engine_group *g);
/* After a flush: forgets the notes that are not open. */
void engine_damage_settle(struct engine_group *g);
/* The whole state was replaced, or read without an error. */
void engine_damage_clear(struct engine_group *g);
/* Compacts, in the background, the tables in which reads have met damage. A scan reads the first
 * block behind its range, so such a table can harm a sound group after its own is repaired. If the
 * damaged block is not in the cache, the engine breaks. */
void engine_purge_damage(struct engine *e);
/* Decoding opens each note again. */
void engine_damage_encode(struct engine_group *g, struct buf *out);
void engine_damage_decode(struct engine_group *g, struct dec *d);

/* ---- the group's writer, outside a batch ---- */

struct engine_key {
	enum engine_table table;
	struct buf bytes;
};

struct engine_value {	/* the key has had these bytes at all slots from `from` to `to` */
	uint64_t epoch; /* of the state; 0: the slots prove nothing */
	uint64_t from, to;
	struct buf bytes;
	bool is_lost; /* the bytes stand for a block that was given up, so no checksum fits them */
};

/* Moves @key to the first noted bad key at or behind it; false: there is none. Any thread. */
bool engine_seek_bad_key(struct engine_group *g, struct engine_key *key);

/* Moves @key, zeroed at first, on to the next bad key. It writes a value that is readable again to
 * a new place, and adds 1 to *@mended. ERR_BUSY: call again. ERR_NOT_FOUND: no key is left. */
int engine_mend_find(struct engine_group *g, struct engine_key *key, uint32_t *mended);

/* Reads @key for a replica at @slot; the caller sets the epoch. Returns as engine_get. */
int engine_mend_give(struct engine_group *g, const struct engine_key *key, uint64_t slot,
		     struct engine_value *out);

/* Writes @v, if it is provably the value of @key in this state of @epoch. Otherwise ERR_STALE, or
 * an error of engine_get. */
int engine_mend_take(struct engine_group *g, const struct engine_key *key, uint64_t epoch,
		     const struct engine_value *v);

/* Writes @value, if @key is a bad key and still unreadable. Otherwise ERR_STALE. */
int engine_mend_give_up(struct engine_group *g, const struct engine_key *key, struct slice value);

/* Looks at some blocks from @key on, which is zeroed at first, and advances it. Writes whole ones
 * that lie in blobs anew, so that they get late cells, and adds their number to *@moved.
 * ERR_BUSY: call again. 0: no block is left. ERR_NOSPACE: one got no cell. Errors of engine_get. */
int engine_mend_unspill(struct engine_group *g, struct engine_key *key, uint32_t *moved);

#endif
