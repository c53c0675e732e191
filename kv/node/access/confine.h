/* Which frames a tenant may send (docs/internals/access.md, "Tenants"). Pure.
 *
 * These rules come on top of the role's and the warrant's. They refuse whatever they do not know. */
#ifndef PAXFS_KV_NODE_ACCESS_CONFINE_H
#define PAXFS_KV_NODE_ACCESS_CONFINE_H

#include "kv/access/access.h"

struct kv_confine_terms { /* of an allowed frame: what only the node can check */
	uint64_t counter;    /* the highest one among the numbers that it writes */
	uint64_t stamp;	     /* of its COMMIT; or 0 */
	bool reserves;	     /* it takes inode numbers */
	bool is_bookkeeping; /* like a renewal, it names only records that no tenant keeps locked */
};

/* @holds: the tenant only reads, but may have locks and holds. */
bool kv_confine_allows(const struct kv_tenancy *t, bool holds, uint8_t type, struct slice body,
		       struct kv_confine_terms *terms);

/* Would @command, of anybody, give a tenant's volume id to another volume? */
bool kv_confine_reuses_id(const struct kv_access *a, struct slice command);

#endif
