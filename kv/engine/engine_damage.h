/* A group's notes of damage (engine_mend.h). Shared inside kv/engine/ only. Any thread. */
#ifndef PAXFS_KV_ENGINE_DAMAGE_H
#define PAXFS_KV_ENGINE_DAMAGE_H

#include "base/buf.h"
#include "kv/engine/engine_layer.h"

struct engine_group;
struct engine_key;
struct engine_source;

enum engine_todo {		    /* bits; a note without any waits for a flush */
		   TODO_MEND = 1,   /* the value of this key is unreadable */
		   TODO_SEARCH = 2, /* the next records may be */
};

struct engine_notes {		   /* changed under the engine's groups_lock */
	struct engine_layer *keys; /* each value is one byte of enum engine_todo; may be NULL */
	_Atomic uint32_t count, open;
	_Atomic uint64_t changes;
	atomic_bool unnamed;
};

/* Would a value of @len bytes lie in a cell or a blob? */
bool engine__is_large(struct engine_pos pos, size_t len);
bool engine__has_large(unsigned table); /* whether it can have such values */

/* Notes @pos as a bad key, if @err means damage. Returns @err. */
int engine__note_read(struct engine_group *g, struct engine_pos pos, int err);
bool engine__is_bad(struct engine_group *g, struct engine_pos pos);
/* Moves @key to the next note that has @todo, or with @from_start to the first. False: none has. */
bool engine__note_next(struct engine_group *g, enum engine_todo todo, bool from_start,
		       struct engine_key *key);
void engine__note_done(struct engine_group *g, struct engine_pos pos, enum engine_todo todo);

/* Takes over @inner, which stands at @from or awaits its first seek, and notes where it fails. */
struct engine_source *engine__noting(struct engine_group *g, struct engine_source *inner,
				     struct engine_pos from);

#endif
