/* The CHECK command on the apply side (README.md, "Scrubbing"). */
#ifndef PAXFS_KV_APPLY_SCRUB_H
#define PAXFS_KV_APPLY_SCRUB_H

#include "kv/engine/engine.h"

#define STORE_KEY_SCRUB "kv/scrub" /* in TABLE_STATE: the last CHECK command */

/* Inside a batch. False: @command is another one. Otherwise it is stored, and copied to @seen. */
bool apply_scrub_command(struct engine_group *g, uint64_t slot, struct slice command,
			 struct buf *seen);

/* Of the committed state; the caller's. NULL: @command asks for none, or this replica abstains.
 * Appends to @tally the tally's digest, era and records, and whether it is trusted. */
struct engine_check *apply_scrub_check(struct engine_group *g, struct slice command,
				       struct buf *tally);

void apply_scrub_load(struct engine_group *g, struct buf *out); /* empty: none, or unreadable */

#endif
