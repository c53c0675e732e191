/* Change lists (README.md, "Patches"). Shared inside kv/engine/ only. */
#ifndef PAXFS_KV_ENGINE_CHANGES_H
#define PAXFS_KV_ENGINE_CHANGES_H

#include "base/buf.h"
#include "kv/engine/engine_layer.h"

#define CHANGE_MILESTONES 64u

struct engine_group;

/* One chain of batches, the oldest first. Under the engine's groups_lock. */
struct engine_changes {
	struct change_batch *trimmed; /* the chain's head: readers may still need it */
	struct change_batch *first;   /* the oldest above the floor, or NULL */
	struct change_batch *last;
	uint64_t bytes; /* from `first` on */
	uint64_t floor;
	uint64_t bar; /* no patch begins below this slot, either */
	unsigned pins;
	uint64_t listed; /* bytes, since the open */
	struct change_milestone {
		uint64_t slot, listed;
	} milestones[CHANGE_MILESTONES]; /* a ring, spread over the list */
	unsigned newest_milestone;
};

/* Lists the open batch, before its commit as @slot. */
void engine__changes_add(struct engine_group *g, uint64_t slot);
void engine__changes_release(struct engine_changes *list);

/* Packs the keys of the slots (@from, @to] into @keys, in order and each once. Adds the size of
 * their records in a stream to *@bytes. ERR_NOT_FOUND: @from is below the floor. ERR_NOMEM. */
int engine__changes_collect(struct engine_group *g, uint64_t from, uint64_t to, struct buf *keys,
			    uint64_t *bytes);

/* Packed keys: table u8 | length u16, little-endian | key. */
void engine__key_pack(struct buf *keys, struct engine_pos pos);
/* Takes the first key off @keys. False: no whole key is left. */
bool engine__key_unpack(struct slice *keys, struct engine_pos *out);

#endif
