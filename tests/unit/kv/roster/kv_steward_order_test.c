/* When the steward orders a STOP: rule 11 of membership.md. One group moves from the nodes 1, 2
 * and 3 to the nodes 1, 4 and 5; node 1 leads. */
#include "base/mem.h"
#include "kv/roster/steward.h"
#include "tests/lib/check.h"

#define NODES	5u
#define VERSION 9u
#define END	100u

static struct kv_roster_node nodes[NODES];
static struct kv_roster_group group = {.epoch = 2,
				       .members = {3, {1, 2, 3}},
				       .move = KV_MOVE_COPYING,
				       .target = {3, {1, 4, 5}},
				       .since = VERSION};
static const struct kv_roster roster = {.version = VERSION,
					.level = KV_LEVEL_ROSTER,
					.replicas = 3,
					.nodes = nodes,
					.node_count = NODES,
					.groups = &group,
					.group_count = 1};
static struct kv_group_report replicas[NODES + 1];
static uint64_t saved[NODES + 1];
static bool exhausted[NODES + 1];

static void on_poll(void *ctx, uint32_t node, bool with_roster)
{
	(void)ctx;
	CHECK_TRUE(node <= NODES && !with_roster);
}

static void on_order(void *ctx, uint32_t node, const struct kv_order *o)
{
	*(bool *)ctx = node == 1 && kv_members_same(&o->members, &group.target);
}

static bool orders_the_stop(void)
{
	static const struct kv_steward_io io = {.poll = on_poll, .order = on_order};
	struct kv_heir heirs[NODES_MAX] = {0};
	bool ordered = false;
	struct kv_steward *s = kv_steward_new(
		&(struct kv_steward_config){
			.roster = &roster, .heirs = heirs, .io = &io, .ctx = &ordered},
		NS_PER_S);

	for (uint32_t id = 1; id <= NODES; id++) {
		struct kv_report r = {.level = KV_LEVEL,
				      .node = id,
				      .roster_version = VERSION,
				      .roster_saved = saved[id],
				      .groups = mem_must_dup(&replicas[id], sizeof(replicas[id])),
				      .group_count = 1,
				      .account = {.known = true, .exhausted = exhausted[id]}};

		kv_steward_report(s, &r, NS_PER_S);
	}
	(void)kv_steward_tick(s, NS_PER_S);
	kv_steward_free(s);
	return ordered;
}

static void make_all_ready(void)
{
	for (uint32_t id = 1; id <= NODES; id++) {
		nodes[id - 1].id = id;
		saved[id] = VERSION;
		exhausted[id] = false;
		replicas[id] = (struct kv_group_report){.holds = KV_HOLDS_STATE,
							.epoch = group.epoch,
							.level = KV_LEVEL,
							.commit = END,
							.applied = END,
							.members = group.members,
							.settled = true,
							.serving = id == 1};
	}
	CHECK_TRUE(orders_the_stop());
}

static void it_waits_for_each_state_on_disk(void)
{
	make_all_ready();
	replicas[5].settled = false;
	CHECK_FALSE(orders_the_stop());
}

static void it_waits_for_each_roster_on_disk(void)
{
	make_all_ready();
	saved[5]--;
	CHECK_FALSE(orders_the_stop());
}

static void it_waits_while_a_majority_lags(void)
{
	make_all_ready();
	replicas[5].applied--;
	CHECK_TRUE(orders_the_stop());
	replicas[4].applied--;
	CHECK_FALSE(orders_the_stop());
}

static void a_member_without_space_counts_as_lagging(void)
{
	make_all_ready();
	exhausted[1] = true;
	CHECK_TRUE(orders_the_stop());
	replicas[4].applied--;
	CHECK_FALSE(orders_the_stop());
}

static void it_waits_until_the_tallies_are_compared(void)
{
	make_all_ready();
	replicas[3].unconfirmed = true;
	CHECK_FALSE(orders_the_stop());
}

static const struct check_test tests[] = {
	CHECK_TEST(it_waits_for_each_state_on_disk),
	CHECK_TEST(it_waits_for_each_roster_on_disk),
	CHECK_TEST(it_waits_while_a_majority_lags),
	CHECK_TEST(it_waits_until_the_tallies_are_compared),
	CHECK_TEST(a_member_without_space_counts_as_lagging),
};

CHECK_MAIN(tests)
