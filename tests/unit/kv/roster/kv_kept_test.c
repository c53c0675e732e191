/* One group on the nodes 1, 2 and 3; node 4 is spare. */
#include "base/err.h"
#include "kv/roster/kept.h"
#include "tests/lib/check.h"

#define TO(...) (&(struct kv_members){sizeof((int[]){__VA_ARGS__}) / sizeof(int), {__VA_ARGS__}})

static struct kv_roster_node nodes[5];
static struct kv_roster_group group;
static struct kv_group_report copies[5];
static struct kv_report reports[5];
static struct kv_survey survey;
static const struct kv_roster roster = {
	.nodes = nodes + 1, .node_count = 4, .groups = &group, .group_count = 1};

static void setup(void)
{
	group = (struct kv_roster_group){.members = *TO(1, 2, 3)};
	for (uint32_t id = 1; id <= 4; id++) {
		nodes[id] = (struct kv_roster_node){.id = id};
		copies[id] = (struct kv_group_report){.holds = KV_HOLDS_STATE, .members = group.members};
		reports[id] = (struct kv_report){
			.level = KV_LEVEL, .node = id, .groups = &copies[id], .group_count = 1};
		survey.of[id] = &reports[id];
	}
}

static int check(const struct kv_members *to)
{
	return kv_kept_check(&survey, &roster, 0, to, NULL);
}

static void neither_side_of_a_dispute_goes(void)
{
	copies[3].kept = 3;
	copies[3].holds = KV_HOLDS_DAMAGED;
	CHECK_ERR(check(TO(1, 2, 4)), ERR_CONDITION);
	CHECK_ERR(check(TO(4, 2, 3)), ERR_CONDITION);
	CHECK_ERR(check(TO(3)), ERR_CONDITION);
	CHECK_ERR(check(NULL), ERR_CONDITION);
	copies[1].holds = KV_HOLDS_DAMAGED;
	CHECK_OK(check(TO(4, 2, 3)));
	group.pinned = true;
	CHECK_OK(check(TO(3)));
	CHECK_ERR(check(TO(1, 2, 4)), ERR_CONDITION);
}

static void a_silent_kept_copy_stays_until_its_node_is_dead(void)
{
	survey.of[3] = NULL;
	copies[1].kept = 3;
	nodes[3].state = KV_NODE_DRAINING;
	CHECK_ERR(check(TO(1, 2, 4)), ERR_CONDITION);
	nodes[3].state = KV_NODE_DEAD;
	CHECK_OK(check(TO(1, 2, 4)));
}

static void a_former_member_bars_only_its_own_return(void)
{
	copies[4].kept = 4;
	CHECK_ERR(check(TO(1, 2, 4)), ERR_CONDITION);
	CHECK_OK(check(TO(1)));
	CHECK_OK(check(NULL));
}

static void only_planned_drops_wait_for_tallies(void)
{
	copies[2].unconfirmed = true;
	CHECK_ERR(check(TO(2)), ERR_BUSY);
	CHECK_ERR(check(TO(1, 4, 3)), ERR_BUSY);
	CHECK_ERR(check(NULL), ERR_BUSY);
	nodes[3].state = KV_NODE_DEAD;
	CHECK_OK(check(TO(1, 2, 4)));
	reports[2].account.exhausted = true;
	CHECK_OK(check(TO(1, 4, 3)));
}

static void a_move_from_before_tallies_drops_no_copy(void)
{
	copies[1].serving = true;
	survey.of[3] = NULL; /* it may have the only complete copy */
	group.target = *TO(1, 2, 4);
	copies[1].level = KV_LEVEL_TALLY_VOTES - 1;
	CHECK_TRUE(kv_kept_predates_tallies(&survey, &roster, 0));
	nodes[3].state = KV_NODE_DEAD;
	CHECK_FALSE(kv_kept_predates_tallies(&survey, &roster, 0));
	nodes[3].state = KV_NODE_ACTIVE;
	copies[1].level++;
	CHECK_FALSE(kv_kept_predates_tallies(&survey, &roster, 0));
}

static void reports_tell_it_behind_any_optional_field(void)
{
	copies[1].kept = 1;
	copies[1].forked = copies[1].unconfirmed = true;
	for (int fields = 0; fields < 3; fields++) {
		struct buf b = BUF_INIT;
		struct kv_report r;

		reports[1].account = (struct kv_account){.known = fields > 0, .sharers = 1};
		reports[1].machine[0] = "\0\0m"[fields];
		kv_report_encode(&b, &reports[1]);
		CHECK_OK(kv_report_decode(buf_slice(&b), &r));
		CHECK_TRUE(r.groups[0].kept == 1 && r.groups[0].forked && r.groups[0].unconfirmed);
		CHECK_STR_EQ(r.machine, reports[1].machine);
		kv_report_release(&r);
		buf_release(&b);
	}
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, NULL, neither_side_of_a_dispute_goes),
	CHECK_TEST_WITH(setup, NULL, a_silent_kept_copy_stays_until_its_node_is_dead),
	CHECK_TEST_WITH(setup, NULL, a_former_member_bars_only_its_own_return),
	CHECK_TEST_WITH(setup, NULL, only_planned_drops_wait_for_tallies),
	CHECK_TEST_WITH(setup, NULL, a_move_from_before_tallies_drops_no_copy),
	CHECK_TEST_WITH(setup, NULL, reports_tell_it_behind_any_optional_field),
};
CHECK_MAIN(tests)
