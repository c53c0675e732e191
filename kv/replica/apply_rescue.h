/* The apply side of a rescue (docs/internals/rescue-protocol.md). */
#ifndef PAXFS_KV_APPLY_RESCUE_H
#define PAXFS_KV_APPLY_RESCUE_H

#include "kv/replica/apply.h"
#include "kv/roster/rescue_wire.h"

struct apply_founding {
	struct paxos_epoch epoch;
	uint64_t floor, inodes;
	const struct kv_layout *birth; /* to start from an empty state; else NULL */
	bool has_places;	       /* else it keeps those that it has */
	uint8_t places[KV_PLACES_SIZE];
};

/* Appends a kv_remains with what only the state knows. */
int apply_examine(struct engine_group *g, struct tsm *t, uint32_t group, bool inodes,
		  struct buf *out);
/* Inside a batch: what all replicas of @group write in the slot before the new epoch. With
 * `has_places`, open @t anew afterwards. */
int apply_found(struct engine_group *g, struct tsm *t, uint32_t group, const struct apply_founding *f);

#endif
