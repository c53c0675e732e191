/* The planner's repairs, and its answers to operators. */
#include "base/env.h"
#include "base/err.h"
#include "tests/lib/check.h"
#include "tests/lib/plan_world.h"

/* All groups are on the first @replicas nodes; the balancer is off. */
static void begin(uint32_t replicas, uint32_t spares, uint32_t data_groups)
{
	pw_begin(replicas, data_groups, replicas);
	pw.roster.balance = false;
	while (spares-- > 0)
		pw_join();
}

static void start_all(void)
{
	while (pw_next())
		pw_start();
}

static void a_draining_node_gives_up_leaderships_then_replicas(void)
{
	begin(3, 1, 8);
	pw.roster.groups[2].pinned = true;
	pw_node(1)->state = KV_NODE_DRAINING;
	while (pw_next() && pw.step.kind == KV_STEP_LEAD)
		pw_start();
	CHECK_INT_EQ(pw.handovers, 3);
	CHECK_INT_EQ(pw_leads(1), 0);
	CHECK_STR_EQ(pw.step.why, "node 1 is draining");
	pw_settle();
	CHECK_INT_EQ(pw_holds(1), 0);
	CHECK_INT_EQ(pw.copies, 9);
}

static void a_repair_does_not_wait_for_a_drain(void)
{
	begin(3, 2, 1);
	pw_set_leader(0, 1);
	pw_lose(2, KV_NODE_DEAD);
	pw_node(3)->state = KV_NODE_DRAINING;
	start_all();
	CHECK_INT_EQ(pw.roster.groups[0].move, KV_MOVE_COPYING);
	CHECK_FALSE(kv_members_have(&pw.roster.groups[0].target, 2));
	CHECK_TRUE(kv_members_have(&pw.roster.groups[0].target, 3));
	pw_settle();
	CHECK_INT_EQ(pw_holds(2) + pw_holds(3), 0);
}

/* Node 1 leads both groups, and says that node 2 has a kept copy of group 1. */
static void begin_with_a_kept_copy(uint32_t spares)
{
	begin(5, spares, 1);
	pw_set_leader(0, 1);
	pw_set_leader(1, 1);
	pw.reports[1].groups[1].kept = 2;
}

static void check_that_only_the_dead_member_goes(void)
{
	const struct kv_roster_group *group = &pw.roster.groups[1];

	pw.survey.rests[0] = true;
	CHECK_FALSE(pw_next()); /* a move that cannot end would delay the repair */
	pw_lose(3, KV_NODE_DEAD);
	start_all();
	CHECK_INT_EQ(group->move, KV_MOVE_COPYING);
	for (uint32_t id = 1; id <= 5; id++)
		CHECK_INT_EQ(kv_members_have(&group->target, id), id != 3);
}

static void a_kept_copy_stays_and_holds_up_no_repair(void)
{
	for (uint32_t spares = 1; spares <= 2; spares++) {
		begin_with_a_kept_copy(spares);
		pw.reports[2].account = (struct kv_account){.known = true, .exhausted = true};
		check_that_only_the_dead_member_goes();
		begin_with_a_kept_copy(spares);
		pw_node(2)->state = KV_NODE_DRAINING;
		check_that_only_the_dead_member_goes();
		begin_with_a_kept_copy(spares);
		pw_lose(2, KV_NODE_DRAINING);
		check_that_only_the_dead_member_goes();
		begin_with_a_kept_copy(spares);
		pw_lose(2, KV_NODE_DEAD);
		check_that_only_the_dead_member_goes();
		begin_with_a_kept_copy(spares);
		pw.roster.replicas = 3;
		check_that_only_the_dead_member_goes();
	}
}

static void a_kept_copy_goes_with_a_replaced_node(void)
{
	begin_with_a_kept_copy(1);
	pw_lose(2, KV_NODE_REPLACED);
	pw_settle();
	CHECK_INT_EQ(pw_holds(2), 0);
}

static void no_replica_moves_onto_a_kept_copy(void)
{
	struct msg m;

	for (uint32_t kept = 4; kept <= 5; kept++) {
		begin(3, 2, 1);
		pw.reports[kept].groups[1].kept = kept;
		CHECK_ERR(kv_plan_check_room(&pw.roster, &pw.survey, 1, kept, &m), ERR_CONDITION);
		CHECK_CONTAINS(m.text, "differs");
		pw_lose(3, KV_NODE_DEAD);
		start_all();
		CHECK_TRUE(kv_members_have(&pw.roster.groups[1].target, 4 + 5 - kept));
	}
}

static void lost_members_are_replaced_and_silent_ones_are_not(void)
{
	begin(3, 3, 4);
	pw_lose(1, KV_NODE_ACTIVE);
	CHECK_FALSE(pw_next());
	pw_lose(1, KV_NODE_DEAD);
	pw_settle();
	pw_lose(2, KV_NODE_REPLACED);
	pw_settle();
	pw.reports[3].fenced = true;
	pw_settle();
	CHECK_INT_EQ(pw_holds(1) + pw_holds(2) + pw_holds(3), 0);
	CHECK_INT_EQ(pw.copies, 15);
}

static void a_damaged_replica_moves_alone(void)
{
	begin(3, 0, 4);
	pw_set_leader(2, 1);
	pw.reports[3].groups[2].holds = KV_HOLDS_DAMAGED;
	CHECK_FALSE(pw_next());
	pw_join();
	pw.roster.level = 1;
	CHECK_FALSE(pw_next());
	pw.roster.level = 2;
	CHECK_INT_EQ(pw_settle(), 1);
	CHECK_STR_EQ(pw.step.why, "node 3 has a damaged replica");
	CHECK_INT_EQ(pw_holds(3), 4);
}

static void the_most_endangered_group_comes_first(void)
{
	begin(5, 1, 8);
	pw_lose(1, KV_NODE_DEAD);
	pw_set_leader(6, 3);
	pw.reports[2].groups[6].holds = KV_HOLDS_DAMAGED;
	CHECK_TRUE(pw_next());
	CHECK_INT_EQ(pw.step.group, 6);
}

static void dead_nodes_go_one_at_a_time(void)
{
	begin(3, 9, 1);
	pw_set_members(1, &(struct kv_members){3, {4, 5, 6}});
	pw_lose(1, KV_NODE_DEAD);
	pw_lose(4, KV_NODE_DEAD);
	start_all();
	CHECK_INT_EQ(pw.copies, 1);
	pw_settle();
	CHECK_INT_EQ(pw_holds(1) + pw_holds(4), 0);
}

static void groups_grow_as_far_as_there_are_nodes(void)
{
	static const uint32_t counts[] = {1, 3, 3, 5, 5};

	begin(1, 0, 4);
	pw.roster.replicas = 5;
	pw.roster.groups[2].pinned = true;
	for (uint32_t i = 0; i < 5; i++) {
		pw_join();
		CHECK_INT_EQ(pw_settle(), i % 2 ? 4 : 0);
		CHECK_INT_EQ(pw.roster.groups[1].members.count, counts[i]);
		CHECK_INT_EQ(pw.roster.groups[2].members.count, 1);
	}
}

static void groups_shrink_only_when_told_and_drop_bad_members(void)
{
	begin(5, 0, 8);
	pw_lose(2, KV_NODE_DEAD);
	pw_node(4)->state = KV_NODE_DRAINING;
	pw_settle();
	CHECK_INT_EQ(pw_holds(2) + pw_holds(4), 18);
	pw.roster.replicas = 3;
	pw_settle();
	CHECK_INT_EQ(pw_holds(2) + pw_holds(4), 0);
	CHECK_INT_EQ(pw.copies, 0);
}

static void a_majority_of_new_members_answers(void)
{
	begin(5, 0, 2);
	pw.roster.replicas = 3;
	pw_lose(1, KV_NODE_ACTIVE);
	pw_lose(2, KV_NODE_ACTIVE);
	pw_node(3)->state = pw_node(4)->state = KV_NODE_DRAINING;
	pw_settle();
	CHECK_INT_EQ(pw.roster.groups[1].members.count, 5);
}

static void only_a_sound_node_with_room_is_a_target(void)
{
	begin(3, 6, 1);
	pw_lose(1, KV_NODE_DEAD);
	pw_lose(4, KV_NODE_ACTIVE);
	pw_node(5)->state = KV_NODE_DRAINING;
	pw.reports[6].fenced = true;
	for (uint32_t g = 0; g < 2; g++) {
		pw.reports[7].groups[g].holds = KV_HOLDS_DAMAGED;
		pw.reports[8].groups[g].holds = KV_HOLDS_NO_ROOM;
	}
	pw.reports[9].disk_free = 5 * PW_GIB - 1;
	CHECK_FALSE(pw_next());
	pw.reports[9].disk_free = 5 * PW_GIB;
	start_all();
	CHECK_INT_EQ(pw_holds(9), 1); /* the move under way takes the room */
	pw.reports[9].disk_free = pw.reports[9].disk_total = 0;
	start_all();
	CHECK_INT_EQ(pw_holds(9), 2);
}

static void the_balancer_leaves_space_to_a_repair_that_rests(void)
{
	begin(3, 2, 4);
	pw_set_members(1, &(struct kv_members){3, {1, 2, 4}});
	pw_set_leader(1, 1);
	pw_lose(4, KV_NODE_DEAD);
	pw.reports[3].disk_free = 5 * PW_GIB;
	pw.reports[5].disk_free = 6 * PW_GIB; /* for one group */
	pw.roster.balance = true;
	pw.reports[1].groups[1].serving = false;
	start_all();
	CHECK_INT_EQ(pw_holds(5), 0);
	pw.reports[5].disk_free += PW_GIB;
	pw.survey.rests[1] = true;
	start_all();
	CHECK_INT_EQ(pw_holds(5), 0);
	pw.survey.rests[1] = false;
	start_all();
	CHECK_INT_EQ(pw_holds(5), 1);
	pw_set_leader(1, 1);
	start_all();
	CHECK_TRUE(kv_roster_places(&pw.roster.groups[1], 5));
}

static void a_node_has_two_transfers_at_a_time(void)
{
	begin(3, 1, 8);
	pw_lose(1, KV_NODE_DEAD);
	start_all();
	CHECK_INT_EQ(pw.copies, 2);
	pw_finish(pw.step.group);
	pw.roster.groups[pw.step.group].move = KV_MOVE_SETTLING;
	start_all();
	CHECK_INT_EQ(pw.copies, 3);

	begin(1, 8, 8); /* the sender counts too */
	start_all();
	CHECK_INT_EQ(pw.copies, 2);
}

static void an_operators_leader_returns_when_it_is_well(void)
{
	struct kv_group_report *lead;

	begin(3, 0, 1);
	pw_set_members(1, &(struct kv_members){3, {1, 2, 3}});
	pw_set_leader(1, 1);
	lead = &pw.reports[1].groups[1];
	pw.roster.groups[1].leader = 2;
	pw.reports[2].uptime_ns = 9 * NS_PER_S;
	CHECK_FALSE(pw_next());
	pw.reports[2].uptime_ns = 10 * NS_PER_S;
	lead->commit = 100000;
	CHECK_FALSE(pw_next());
	pw.reports[2].groups[1].applied = 99900;
	lead->silent_ns[1] = 2 * NS_PER_S;
	CHECK_FALSE(pw_next());
	lead->silent_ns[1] = 0;
	CHECK_INT_EQ(pw_settle(), 1);
	CHECK_INT_EQ(pw_leader(1), 2);
}

static void leaving_needs_nodes_and_room(void)
{
	struct msg m;

	begin(1, 0, 4);
	CHECK_ERR(kv_plan_check_leaving(&pw.roster, &pw.survey, 1, &m), ERR_CONDITION);
	CHECK_CONTAINS(m.text, "the only copy");
	begin(3, 0, 4);
	CHECK_ERR(kv_plan_check_leaving(&pw.roster, &pw.survey, 5000, &m), ERR_CONDITION);
	CHECK_ERR(kv_plan_check_leaving(&pw.roster, &pw.survey, 1, &m), ERR_CONDITION);
	CHECK_CONTAINS(m.text, "add a node");
	pw.reports[pw_join()].disk_free = 8 * PW_GIB; /* for some groups */
	CHECK_ERR(kv_plan_check_leaving(&pw.roster, &pw.survey, 1, &m), ERR_NOSPACE);
	pw.reports[4].disk_free = 10 * PW_GIB;
	CHECK_OK(kv_plan_check_leaving(&pw.roster, &pw.survey, 1, &m));
	pw_node(2)->state = KV_NODE_DRAINING; /* it needs the spare node */
	CHECK_ERR(kv_plan_check_leaving(&pw.roster, &pw.survey, 1, &m), ERR_CONDITION);
	pw.roster.replicas = 1;
	CHECK_OK(kv_plan_check_leaving(&pw.roster, &pw.survey, 1, &m));
}

static void a_chosen_member_needs_room(void)
{
	struct msg m;

	begin(3, 1, 1);
	CHECK_OK(kv_plan_check_room(&pw.roster, &pw.survey, 1, 4, &m));
	pw.reports[3].disk_free = pw.reports[4].disk_free = PW_GIB;
	CHECK_OK(kv_plan_check_room(&pw.roster, &pw.survey, 1, 3, &m));
	CHECK_ERR(kv_plan_check_room(&pw.roster, &pw.survey, 1, 4, &m), ERR_NOSPACE);
	CHECK_CONTAINS(m.text, "node 4 lacks free space for group 1 (1024 MiB)");
	pw_lose(4, KV_NODE_ACTIVE);
	CHECK_ERR(kv_plan_check_room(&pw.roster, &pw.survey, 1, 4, &m), ERR_CONDITION);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_draining_node_gives_up_leaderships_then_replicas),
	CHECK_TEST(a_repair_does_not_wait_for_a_drain),
	CHECK_TEST(a_kept_copy_stays_and_holds_up_no_repair),
	CHECK_TEST(a_kept_copy_goes_with_a_replaced_node),
	CHECK_TEST(no_replica_moves_onto_a_kept_copy),
	CHECK_TEST(lost_members_are_replaced_and_silent_ones_are_not),
	CHECK_TEST(a_damaged_replica_moves_alone),
	CHECK_TEST(the_most_endangered_group_comes_first),
	CHECK_TEST(dead_nodes_go_one_at_a_time),
	CHECK_TEST(groups_grow_as_far_as_there_are_nodes),
	CHECK_TEST(groups_shrink_only_when_told_and_drop_bad_members),
	CHECK_TEST(a_majority_of_new_members_answers),
	CHECK_TEST(only_a_sound_node_with_room_is_a_target),
	CHECK_TEST(the_balancer_leaves_space_to_a_repair_that_rests),
	CHECK_TEST(a_node_has_two_transfers_at_a_time),
	CHECK_TEST(an_operators_leader_returns_when_it_is_well),
	CHECK_TEST(leaving_needs_nodes_and_room),
	CHECK_TEST(a_chosen_member_needs_room),
};
CHECK_MAIN(tests)
