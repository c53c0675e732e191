/* The echo server of net_fixture.h with a guard, and a guard for its peers. Neither has a badge yet. */
#ifndef PAXFS_TESTS_LIB_GUARD_FIXTURE_H
#define PAXFS_TESTS_LIB_GUARD_FIXTURE_H

#include "net/guard.h"
#include "tests/lib/net_fixture.h"

struct guard_fix {
	struct net_guard server, client;
	struct net_badge *node_badge, *user_badge; /* the cluster has signed the first */
	struct net_public cluster, node, user;

	unsigned refusals[NET_REFUSED_CROWD + 1];
	unsigned declined_proofs; /* by the client: a bit for each */
	struct net_public pinned; /* if set, the client declines other signers */
	unsigned asked;
	struct net_who seen; /* by the client, last */

	struct net_peer *peer; /* fails fast; made by the first call */
};

extern struct guard_fix guarded;

void guard_fix_setup(void);
void guard_fix_setup_tls(void); /* with the badges */
void guard_fix_teardown(void);

struct net_peer *guard_fix_peer(void); /* one more; the caller frees it */
int guard_fix_echo(size_t size);       /* makes a call and checks the reply */
int guard_fix_echo_within(size_t size, uint64_t ms);
void guard_fix_await(const unsigned *counter, unsigned least);

#endif
