/* Checks the shard map against the groups: each group must own exactly the places that the map
 * gives it. Then each place has one owner. Until its switch, a moving shard may be with either of
 * its groups. */
#ifndef PAXFS_TOOLS_ASK_MAP_CHECK_H
#define PAXFS_TOOLS_ASK_MAP_CHECK_H

#include "tools/ask/census.h"
#include "txn/machine/tsm.h"

typedef void map_fault_fn(void *ctx, uint32_t group, const char *text); /* borrows @text */

/* Returns the number of ranges in which @h, read from @group after @r, differs; or -1 if the group
 * has begun a move that @r does not know. @fn may be NULL. Pure. */
int map_check_group(const struct kv_roster *r, uint32_t group, const struct tsm_holdings *h,
		    map_fault_fn *fn, void *ctx);

/* From a fiber. Tells what a second look confirms. Errors as of a read, with @m. */
int map_check(const struct reach_way *w, struct kv_client *c, map_fault_fn *fn, void *ctx,
	      struct msg *m);

#endif
