/* Drives the move of a shard between two groups (docs/internals/shards.md). The mover keeps
 * nothing: it asks the groups where they stand, so any mover can go on where another has stopped,
 * or run beside it. */
#ifndef PAXFS_KV_SHARD_MOVER_H
#define PAXFS_KV_SHARD_MOVER_H

#include "kv/kv.h"

enum kv_mover_wish { KV_MOVER_GO_ON, KV_MOVER_UNDO, KV_MOVER_STOP };

struct kv_mover {
	uint64_t id;
	uint32_t from, to, source, target;
	uint64_t rate; /* bytes a second, while it keeps up with the writers; 0: no limit */

	enum kv_mover_wish (*wish)(struct kv_mover *m); /* asked before each step */
	int (*switched)(struct kv_mover *m);		/* blocks until the map names the target */
	void (*progressed)(struct kv_mover *m, size_t copied); /* by a page or a clean-up; or NULL */

	bool slows; /* out: the source is to refuse large writes for now */
	int why;    /* out: what made this mover abort the move; or 0 */
};

/* Blocks the fiber. 0: the shard has moved; ERR_ABORTED: it stays. Both groups have cleaned up then.
 * ERR_INTERRUPTED: it was stopped; ERR_STALE: the move is history. */
int kv_shard_move(struct kv_client *c, struct kv_mover *m);

#endif
