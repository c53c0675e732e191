/* Lookups that only warm the caches. They may leave records out or show stale ones, report no
 * error, and show references to cells as they are stored. */
#ifndef PAXFS_KV_ENGINE_WARM_H
#define PAXFS_KV_ENGINE_WARM_H

#include "kv/engine/engine.h"

struct engine_warmer {
	struct engine_group *group;
	/* False: a probe, on the group's thread. True: on any thread, after a probe has missed. */
	bool waits;
	bool missed;	     /* a probe needed the disk; further lookups do nothing */
	uint32_t generation; /* the engine's */
};

struct engine_lookup {
	enum engine_table table;
	struct slice key, to; /* an empty `to`: only the key */
	bool spares_blobs;    /* it ends at the first one */
	bool (*visit)(void *ctx, struct slice key, struct slice value); /* false: enough */
	void *ctx;
};
void engine_warm(struct engine_warmer *w, const struct engine_lookup *l);
/* For how long the calling thread's reads have waited for the disk since its last call of this. */
uint64_t engine_waited_ns(struct engine *e);

#endif
