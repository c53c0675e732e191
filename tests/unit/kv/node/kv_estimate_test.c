/* A node with 500 groups estimates few of them at a time, and leaves none out. This file takes the
 * place of the replicas and the apply thread. */
#include "kv/node/membership/node_estimate.h"
#include "kv/node/node_internal.h"
#include "tests/lib/check.h"

#define GROUPS 500u
#define BEGAN  NS_PER_S

static struct kv_node node;
static struct node_group groups[GROUPS];
static uint64_t clock_ns;
static unsigned estimates;

/* Each log grows by a byte a second. */
void kv_replica_status(const struct kv_replica *r, uint64_t now_ns, struct paxos_status *out)
{
	(void)r;
	(void)now_ns;
	out->log_bytes = clock_ns / NS_PER_S;
}

uint64_t kv__group_bytes(const struct node_group *g)
{
	return g->stats.size.bytes;
}

void kv__estimate_size(struct node_group *g)
{
	g->estimated_ns = clock_ns;
	estimates++;
}

static void setup(void)
{
	node.group_count = GROUPS;
	for (uint32_t i = 0; i < GROUPS; i++) {
		groups[i] = (struct node_group){.id = i};
		node.groups[i] = &groups[i];
	}
	clock_ns = BEGAN;
	kv__estimate_round(&node, clock_ns);
}

static unsigned renewed(void)
{
	unsigned count = 0;

	for (uint32_t i = 0; i < GROUPS; i++)
		count += groups[i].estimated_ns > BEGAN;
	return count;
}

static void busy_groups_do_not_starve_those_with_higher_numbers(void)
{
	setup();
	for (unsigned round = 0; round < 2 * GROUPS; round++) {
		estimates = 0;
		clock_ns += NS_PER_S;
		kv__estimate_round(&node, clock_ns);
		CHECK_TRUE(estimates <= 1);
	}
	CHECK_INT_EQ(renewed(), GROUPS);
}

static void each_status_renews_the_oldest_few(void)
{
	bool chosen[GROUPS] = {0};

	setup();
	kv__estimate_choose(&node, clock_ns + KV_ESTIMATE_NS, chosen);
	CHECK_INT_EQ(renewed(), 0);
	for (unsigned sum = KV_STATUS_ESTIMATES; sum <= GROUPS; sum += KV_STATUS_ESTIMATES) {
		clock_ns += 2 * KV_ESTIMATE_NS;
		kv__estimate_choose(&node, clock_ns, chosen);
		CHECK_INT_EQ(renewed(), sum);
	}
	CHECK_TRUE(!memchr(chosen, 0, sizeof(chosen)));
}

static const struct check_test tests[] = {
	CHECK_TEST(busy_groups_do_not_starve_those_with_higher_numbers),
	CHECK_TEST(each_status_renews_the_oldest_few),
};

CHECK_MAIN(tests)
