/* Is a node where the others look for it? */
#include <stdio.h>

#include "base/err.h"
#include "kv/node/node_internal.h"
#include "tests/lib/check.h"

static int check(const char *recorded, const char *here)
{
	struct kv_layout_node self = {.id = 1};
	struct kv_layout l = {.nodes = &self, .node_count = 1};
	static struct kv_node n;
	struct msg m;

	n.cfg.id = 1;
	snprintf(self.address, sizeof(self.address), "%s", recorded);
	snprintf(n.address, sizeof(n.address), "%s", here);
	return kv__address_check(&n, &l, &m);
}

static void one_address_may_be_written_in_several_ways(void)
{
	CHECK_OK(check("10.0.0.1:4600", "10.0.0.1:4600"));
	CHECK_OK(check("[FD00:0::1]:4600", "[fd00::1]:4600"));
	CHECK_OK(check("10.0.0.1:0080", "10.0.0.1:80"));
	CHECK_OK(check("unix:/run/a", "unix:/run/a"));
}

static void another_address_is_refused(void)
{
	CHECK_ERR(check("10.0.0.1:4600", "10.0.0.2:4600"), ERR_IDENTITY);
	CHECK_ERR(check("10.0.0.1:4600", "10.0.0.1:4601"), ERR_IDENTITY);
	CHECK_ERR(check("10.0.0.1:4600", "unix:/run/a"), ERR_IDENTITY);
	CHECK_ERR(check("unix:/run/a", "unix:/run/b"), ERR_IDENTITY);
}

/* Node 3 has taken the address of node 2, which has greeted from elsewhere and not registered yet. */
static void a_displaced_node_keeps_the_address_of_its_greeting(void)
{
	static struct kv_node n = {.cfg.id = 1, .group_count = 1};

	CHECK_OK(loop_new(&n.loop, NULL));
	for (uint32_t id = 1; id <= 3; id++)
		strcpy(kv_roster_add_node(&n.roster, id)->address, "unix:/dev/null/old");
	n.roster.nodes[1].state = KV_NODE_DEAD;
	kv__peers_follow(&n);
	kv__peer_move(kv__peer(&n, 2), "unix:/dev/null/new");
	n.roster.nodes[1].state = KV_NODE_ACTIVE;
	kv__peers_follow(&n);
	CHECK_STR_EQ(net_peer_address(kv__peer(&n, 2)->net), "unix:/dev/null/new");
	kv__peers_free(&n);
	kv_roster_release(&n.roster);
	loop_free(n.loop);
}

static const struct check_test tests[] = {
	CHECK_TEST(one_address_may_be_written_in_several_ways),
	CHECK_TEST(another_address_is_refused),
	CHECK_TEST(a_displaced_node_keeps_the_address_of_its_greeting),
};
CHECK_MAIN(tests)
