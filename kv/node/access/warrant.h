/* Which commands a client of a closed store may send (docs/internals/access.md, "Sessions"). Pure. */
#ifndef PAXFS_KV_WARRANT_H
#define PAXFS_KV_WARRANT_H

#include "kv/access/ownership.h"
#include "kv/node/access/reader_rules.h"

#define KV_NODE_SEQUENCES     (1ull << 62) /* anonymous sequences from here on are the nodes' own */
#define KV_READER_REPLIES_MAX 256u	   /* that a group keeps for a session of a reader */

enum kv_warrant_kind {
	KV_WARRANT_GO,

	/* only for readers and tenants */
	KV_WARRANT_BEGINS,   /* it makes a session's record */
	KV_WARRANT_IF_ALIVE, /* it leaves a reply or a claim, which only a burial is sure to end */
	KV_WARRANT_HOLDS,    /* the same, and a reader writes its locks or holds: see `reader` */
	KV_WARRANT_PACED,    /* a mirror changes the catalog */
	KV_WARRANT_LEAVES,   /* not for the log: the node buries the session instead */
	KV_WARRANT_IGNORE,   /* not for the log: the node replies with `status` */
};

struct kv_warrant {
	enum kv_warrant_kind kind;
	uint64_t id; /* that the command concerns */
	int status;
	bool piles_up; /* its session has more than KV_READER_REPLIES_MAX unacknowledged requests */
	bool foreign; /* after an error: the id is not the caller's */
	struct kv_reader_terms reader;
};

/* ERR_ACCESS; ERR_SESSION for an id from before the close that is nobody's; ERR_PROTO, ERR_TOO_BIG. */
int kv_warrant_of(const struct kv_access *a, struct kv_identity who, uint32_t group_count,
		  struct slice command, struct kv_warrant *out);

#endif
