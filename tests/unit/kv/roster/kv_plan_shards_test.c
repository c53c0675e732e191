/* When shards move and merge, when groups are added, and that all this comes to rest. */
#include <stdio.h>

#include "base/env.h"
#include "base/err.h"
#include "kv/roster/steer.h"
#include "tests/lib/check.h"
#include "tests/lib/shard_world.h"

#define CLUSTERS      150u
#define QUIET_SURVEYS 30u
#define LATE_MAX      40u
#define LARGE	      (16 * PW_GIB)

static uint32_t groups(void)
{
	return pw.roster.group_count - 1;
}

static void check_even_spans(double most)
{
	uint32_t takers = 0;

	for (uint32_t g = 1; g <= groups(); g++)
		takers += !pw.roster.groups[g].drains;
	for (uint32_t g = 1; g <= groups(); g++) {
		double share = (double)sw_span(g) * takers / KV_PLACES;

		if (pw.roster.groups[g].drains ? share > 0 : share > most || share < 2 - most)
			CHECK_FAIL("group %u has %.2f of its share", g, share);
	}
}

static int steer(struct kv_steer q)
{
	sw_report();
	return kv_steer_apply(&pw.roster, &pw.survey, &q, NULL);
}

static int move_first_shard(uint32_t target)
{
	return steer((struct kv_steer){
		.op = KV_STEER_MOVE, .to = kv_roster_shard_end(&pw.roster, 0), .group = target});
}

static void heat_first_shard(uint32_t spots)
{
	sw_spread(0, kv_roster_shard_end(&pw.roster, 0), spots, 200, 0);
	sw.queues = true;
}

/* ---- at rest ---- */

static void a_store_in_light_use_keeps_its_map(void)
{
	sw_begin(5, 1);
	sw.stable = sw.queues = true;
	sw_spread(0, 64, 32, 3, PW_GIB / 8);
	CHECK_INT_EQ(sw_settle(), 0);
	CHECK_FALSE(pw.roster.reshaped);
}

static void one_fast_caller_moves_nothing(void)
{
	sw_begin(3, 6);
	heat_first_shard(64);
	sw.queues = false;
	CHECK_INT_EQ(sw_settle(), 0);
}

static void nothing_happens_below_level_3(void)
{
	sw_begin(3, 6);
	heat_first_shard(64);
	CHECK_TRUE(sw_next());
	for (uint32_t id = 1; id <= 3; id++)
		pw.reports[id].groups[2].level = KV_LEVEL_ROSTER;
	CHECK_FALSE(kv_plan_next(&pw.roster, &pw.survey, &pw.step));
}

/* ---- by span ---- */

static void groups_drain_side_by_side_with_the_balancer_off(void)
{
	sw_begin(3, 8);
	pw.roster.balance = false;
	for (uint32_t g = 1; g <= 3; g++)
		CHECK_OK(steer((struct kv_steer){.op = KV_STEER_DRAIN_GROUP, .group = g, .number = 1}));
	while (sw_next())
		sw_start();
	CHECK_INT_EQ(pw.roster.move_count, 3);
	sw_settle();
	check_even_spans(1.15);
}

static void one_group_grows_to_64_and_drains_to_two(void)
{
	sw_begin(3, 1);
	while (groups() < 64)
		sw_add_group();
	sw_settle();
	check_even_spans(1.07);
	CHECK_TRUE(sw.steps[KV_STEP_MOVE] <= 64);
	for (uint32_t g = 3; g <= 64; g++)
		pw.roster.groups[g].drains = true;
	sw_spread(0, KV_PLACES, 64, 200, 0);
	sw.queues = true;
	sw_settle();
	check_even_spans(1.15);
	CHECK_INT_EQ(groups(), 64);
}

static void groups_follow_nodes_that_join(void)
{
	sw_begin(1, 1);
	pw.roster.replicas = 3;
	pw_join();
	CHECK_INT_EQ(sw_settle(), 0);
	pw.reports[pw_join()].uptime_ns = 30 * NS_PER_S;
	sw_settle();
	CHECK_INT_EQ(groups(), 1);
	pw.reports[3].uptime_ns = 60 * NS_PER_S;
	for (uint32_t nodes = 3; nodes <= 30; nodes = pw_join()) {
		sw_settle();
		CHECK_INT_EQ(groups(), nodes);
		check_even_spans(1.2);
	}
	CHECK_TRUE(pw.roster.shard_count <= 10 * groups());
}

/* ---- by load and bytes ---- */

static void a_hot_group_spreads_its_load(void)
{
	sw_begin(3, 16);
	heat_first_shard(96);
	sw_settle();
	for (uint32_t g = 1; g <= 16; g++)
		CHECK_TRUE(sw_load(g) <= 2 * 96 * 200 / 16);
	CHECK_INT_EQ(groups(), 16);
}

static void a_hot_place_stays(void)
{
	sw_begin(3, 3);
	heat_first_shard(1);
	CHECK_INT_EQ(sw_settle(), 0);
}

static void a_hot_store_gets_a_group_for_each_node(void)
{
	sw_begin(6, 1);
	sw_spread(0, KV_PLACES, 120, 100, 0);
	sw.queues = true;
	sw_settle();
	CHECK_INT_EQ(groups(), 6);
	for (uint32_t id = 1; id <= 6; id++)
		CHECK_INT_EQ(pw_leads(id), 1);
}

static void a_large_group_fills_an_empty_one_before_another_is_made(void)
{
	sw_begin(3, 1);
	sw_add_group();
	sw_spread(0, KV_PLACES, 200, 0, PW_GIB / 8);
	sw_settle();
	CHECK_INT_EQ(groups(), 2);
	for (uint32_t i = 0; i < sw.spot_count; i++)
		sw.spots[i].has[1] *= 4;
	sw_settle();
	for (uint32_t g = 1; g <= groups(); g++)
		CHECK_TRUE(sw_bytes(g) <= LARGE);
	CHECK_TRUE(groups() <= 12);
}

static bool a_disk_is_full(void)
{
	for (uint32_t id = 1; id <= pw.roster.node_count; id++)
		if (sw_held(id) >= sw.disk_bytes)
			return true;
	return false;
}

/* Its stripes take turns among 64 places. Three of the six disks would hold a half. */
static void one_file_fills_small_disks(void)
{
	uint64_t stripes = 0;

	sw_begin(6, 16);
	sw.disk_bytes = 12 * PW_GIB;
	sw_spread(64, 128, 64, 0, 0);
	while (!a_disk_is_full()) {
		sw.spots[stripes++ % 64].has[1] += PW_GIB / 16;
		sw_settle();
	}
	CHECK_TRUE(stripes * PW_GIB / 16 >= 2 * sw.disk_bytes * 85 / 100);
	CHECK_INT_EQ(groups(), 16);
}

static void one_node_only_fills_the_groups_that_an_operator_adds(void)
{
	sw_begin(1, 2);
	heat_first_shard(96);
	sw_spread(0, 100, 20, 0, 2 * PW_GIB);
	CHECK_INT_EQ(sw_settle(), 0);
	sw_add_group();
	sw_settle();
	check_even_spans(1.15);
	CHECK_INT_EQ(groups(), 3);

	sw_begin(1, 3);
	kv_roster_split(&pw.roster, 100);
	pw.roster.shards[0].group = 3;
	sw.stable = true;
	CHECK_INT_EQ(sw_settle(), 0);
}

/* ---- merging ---- */

static void cold_neighbours_merge(void)
{
	sw_begin(3, 3);
	kv_roster_split(&pw.roster, 100);
	sw_spread(0, 100, 1, 50, 0);
	sw.stable = true;
	CHECK_INT_EQ(sw_settle(), 0);
	sw.spots[0] = (struct sw_spot){0, {0, 5 * PW_GIB}};
	CHECK_INT_EQ(sw_settle(), 0);
	sw.spots[0].has[1] = 0;
	sw.stable = false;
	CHECK_INT_EQ(sw_settle(), 0);
	sw.stable = true;
	CHECK_INT_EQ(sw_settle(), 1);
	CHECK_INT_EQ(pw.roster.shard_count, 12);
}

static void a_cold_sliver_goes_home_if_it_is_small(void)
{
	sw_begin(3, 3);
	kv_roster_split(&pw.roster, 100);
	pw.roster.shards[0].group = 3;
	sw_spread(0, 100, 1, 0, PW_GIB);
	sw.stable = true;
	CHECK_INT_EQ(sw_settle(), 0);
	sw.spots[0].has[1] = 4096;
	CHECK_INT_EQ(sw_settle(), 1);
	CHECK_TRUE(pw.roster.shard_count == 12 && pw.roster.shards[0].group == 1);
}

/* ---- beside other things ---- */

static void an_operators_change_is_not_undone_at_once(void)
{
	sw_begin(3, 3);
	sw.stable = true;
	CHECK_OK(steer((struct kv_steer){
		.op = KV_STEER_SPLIT, .to = kv_roster_shard_end(&pw.roster, 0), .number = 100}));
	CHECK_INT_EQ(sw_settle(), 0);
	CHECK_OK(steer((struct kv_steer){.op = KV_STEER_BALANCE, .number = 1}));
	CHECK_INT_EQ(sw_settle(), 1);
}

static void shards_and_members_do_not_move_together(void)
{
	sw_begin(3, 2);
	CHECK_OK(move_first_shard(2));
	pw.reports[pw_join()].uptime_ns = 30 * NS_PER_S;
	CHECK_FALSE(sw_next());
	sw_finish();
	CHECK_TRUE(sw_next() && pw.step.kind == KV_STEP_MEMBERS);
	pw_start();
	pw.survey.rests[pw.step.group] = false;
	CHECK_INT_EQ(move_first_shard(1), ERR_CONDITION);
	pw.roster.groups[1].drains = true;
	pw.roster.balance = false;
	CHECK_FALSE(sw_next());
}

static void a_target_needs_room_and_a_leader(void)
{
	uint32_t leader;

	sw_begin(3, 2);
	leader = pw_leader(2);
	sw_spread(0, 100, 1, 0, 4 * PW_GIB);
	pw.roster.groups[1].drains = true;
	pw.reports[3].disk_free = 9 * PW_GIB;
	CHECK_INT_EQ(move_first_shard(2), ERR_NOSPACE);
	CHECK_FALSE(sw_next());
	pw.reports[3].disk_free = 11 * PW_GIB;
	pw_set_leader(2, 0);
	CHECK_INT_EQ(move_first_shard(2), ERR_BUSY);
	CHECK_FALSE(sw_next());
	pw_set_leader(2, leader);
	CHECK_TRUE(sw_next());
	CHECK_OK(move_first_shard(2));
}

/* ---- random clusters ---- */

static void draw_cluster(uint32_t seed)
{
	uint32_t place = 0, gap, load, mib;

	sw_begin(1 + seed % 7, 1 + seed % 11);
	sw.dice = seed;
	gap = 1 + sw_below(600);
	load = 1 + sw_below(800);
	mib = 1 + sw_below(2000);
	for (uint32_t i = 20 + sw_below(60); i > 0 && place < KV_PLACES; i--) {
		/* Not as an argument: compilers evaluate those in different orders. */
		uint64_t bytes = (uint64_t)sw_below(mib) << 20;

		sw_spread(place, place + 1, 1, sw_below(4) ? sw_below(load) : sw_below(5), bytes);
		place += 1 + sw_below(gap);
	}
	for (uint32_t i = sw_below(3); i > 0; i--)
		sw_add_group();
	pw.roster.groups[1].drains = groups() > 1 && sw_below(4) == 0;
	sw.queues = sw_below(4) > 0;
	sw.stable = sw_below(2);
}

/* The fullest disk gets between a tenth and three times as much free space as it holds. */
static void shrink_disks(void)
{
	uint64_t most = PW_GIB;

	for (uint32_t id = 1; id <= pw.roster.node_count; id++)
		most = sw_held(id) > most ? sw_held(id) : most;
	sw.disk_bytes = most * (11 + sw_below(30)) / 10;
}

static void random_clusters_come_to_rest(void)
{
	uint32_t restless = 0, most = 0;

	for (uint32_t seed = 0; seed < 2 * CLUSTERS; seed++) {
		uint32_t late = 0;

		draw_cluster(seed);
		if (seed >= CLUSTERS)
			shrink_disks();
		sw.noise = 20;
		sw_settle();
		for (uint32_t quiet = 0; quiet < QUIET_SURVEYS && late <= LATE_MAX;) {
			uint32_t steps = sw_settle();

			late += steps;
			quiet = steps ? 0 : quiet + 1;
		}
		if (late > LATE_MAX)
			CHECK_FAIL("seed %u: no rest: %s", seed, pw.step.why);
		restless += late > 0;
		most = late > most ? late : most;
	}
	printf("     noise showed a further gain in %u of %u clusters, at most %u steps\n", restless,
	       2 * CLUSTERS, most);
}

static void count_step(void *ctx, const struct kv_step *step, const struct kv_members *before,
		       uint32_t leader_before)
{
	uint32_t *counts = ctx;

	CHECK_TRUE(step->kind == KV_STEP_GROUP || kv_members_have(before, leader_before));
	CHECK_TRUE(++counts[step->kind] < 1000);
}

static void a_dry_run_ends_and_shows_splits(void)
{
	uint32_t counts[KV_STEP_KINDS] = {0};

	sw_begin(3, 2);
	sw_add_group();
	sw_report();
	kv_plan_all(&pw.roster, &pw.survey, count_step, counts);
	sw_settle();
	CHECK_INT_EQ(counts[KV_STEP_MOVE], sw.steps[KV_STEP_MOVE]);
	CHECK_INT_EQ(counts[KV_STEP_SPLIT], pw.roster.shard_count - 8);
	for (uint32_t seed = 0; seed < CLUSTERS; seed++) {
		memset(counts, 0, sizeof(counts));
		draw_cluster(seed);
		sw_report();
		kv_plan_all(&pw.roster, &pw.survey, count_step, counts);
	}
}

static const struct check_test tests[] = {
	CHECK_TEST(a_store_in_light_use_keeps_its_map),
	CHECK_TEST(one_fast_caller_moves_nothing),
	CHECK_TEST(nothing_happens_below_level_3),
	CHECK_TEST(groups_drain_side_by_side_with_the_balancer_off),
	CHECK_TEST(one_group_grows_to_64_and_drains_to_two),
	CHECK_TEST(groups_follow_nodes_that_join),
	CHECK_TEST(a_hot_group_spreads_its_load),
	CHECK_TEST(a_hot_place_stays),
	CHECK_TEST(a_hot_store_gets_a_group_for_each_node),
	CHECK_TEST(one_file_fills_small_disks),
	CHECK_TEST(a_large_group_fills_an_empty_one_before_another_is_made),
	CHECK_TEST(one_node_only_fills_the_groups_that_an_operator_adds),
	CHECK_TEST(cold_neighbours_merge),
	CHECK_TEST(a_cold_sliver_goes_home_if_it_is_small),
	CHECK_TEST(an_operators_change_is_not_undone_at_once),
	CHECK_TEST(shards_and_members_do_not_move_together),
	CHECK_TEST(a_target_needs_room_and_a_leader),
	CHECK_TEST(random_clusters_come_to_rest),
	CHECK_TEST(a_dry_run_ends_and_shows_splits),
};
CHECK_MAIN(tests)
