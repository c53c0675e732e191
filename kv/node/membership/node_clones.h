/* Tells a node that has moved from a clone of it (README.md, "Moves and clones").
 * Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_CLONES_H
#define PAXFS_KV_NODE_CLONES_H

#include "base/fiber.h"
#include "base/limits.h"

struct kv_node;
struct net_conn;
struct node_peer;

struct clone_applicant { /* a process that says it is the peer */
	uint64_t boot;
	char address[ADDRESS_SIZE_MAX];
};

struct peer_clones {
	struct clone_applicant next; /* for the next check; an empty address: none is due */
	bool checking;
	uint64_t suspect; /* a boot that a check has found not to be the peer's; or 0 */
	uint64_t seen_ns; /* when the suspect last called, which proves that both run; or 0 */
	char seen_at[ADDRESS_SIZE_MAX];
};

/* May the process @boot, which names @address on @c, act as @p? If not, it must try again: this
 * begins a check that may end in its favour. Borrows all pointers. */
bool kv__clones_admit(struct node_peer *p, const struct net_conn *c, const char *address, uint64_t boot);
const struct node_peer *kv__cloned_peer(const struct kv_node *n); /* whose clone runs now; or NULL */

#endif
