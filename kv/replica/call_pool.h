/* Shares a table of waiting calls among credentials (README.md, "Sharing the waiting calls"). A
 * zeroed pool is empty, and an empty one owns no memory. */
#ifndef PAXFS_KV_REPLICA_CALL_POOL_H
#define PAXFS_KV_REPLICA_CALL_POOL_H

#include "base/list.h"
#include "kv/replica/replica.h"

constexpr uint32_t POOL_VISITS_MAX = 1024; /* of one credential */

struct call_pool {
	struct pool_share *shares; /* by credential */
	uint32_t seated, seated_tenants;
};

struct pool_call { /* part of its owner's record */
	TAILQ_ENTRY(pool_call) link;
	struct pool_share *share;
	bool is_seated; /* it may wait; otherwise it only visits, and ends after one look */
};

/* The call that the owner must end, so that @c gets a seat. NULL: a seat is free, or @c deserves
 * none. */
struct pool_call *call_pool_loser(const struct call_pool *p, const struct kv_caller *c);
/* Gives @call a seat if one is free. False: it may not even visit, and has not entered. */
bool call_pool_enter(struct call_pool *p, const struct kv_caller *c, struct pool_call *call);
void call_pool_leave(struct call_pool *p, struct pool_call *call);

#endif
