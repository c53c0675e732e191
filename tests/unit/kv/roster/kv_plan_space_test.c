/* The planner and the nodes' accounts of space: disks that differ, fill, and run out. */
#include <stdio.h>

#include "base/err.h"
#include "base/random.h"
#include "kv/roster/steer.h"
#include "tests/lib/check.h"
#include "tests/lib/sample.h"
#include "tests/lib/shard_world.h"

#define MIB	  (1ull << 20)
#define CLUSTERS  sample_of(300)
#define MOST	  64u	     /* nodes, and groups */
#define MOVE_RATE (16 * MIB) /* a second, to one node */

static struct {
	uint64_t capacity[MOST];	      /* of each node: what others leave of its disk */
	uint64_t bytes[MOST], estimate[MOST]; /* of each group */
	uint64_t copied[MOST];		      /* to the new member of each group */
	uint32_t noise; /* percent by which a free space may be off; sizes twice that */
} w;
static uint64_t dice;

static uint32_t below(uint32_t n)
{
	return splitmix64(&dice) % n;
}

static uint64_t noisy(uint64_t value, uint32_t percent)
{
	return value * (100 - percent + percent * below(3)) / 100;
}

static bool learns(uint32_t node, uint32_t group)
{
	const struct kv_roster_group *g = &pw.roster.groups[group];

	return kv_members_have(&g->target, node) && !kv_members_have(&g->members, node);
}

/* Negative if the node has been given too much. */
static int64_t free_of(uint32_t node)
{
	int64_t left = (int64_t)w.capacity[node];

	for (uint32_t g = 0; g < pw.roster.group_count; g++)
		if (kv_members_have(&pw.roster.groups[g].members, node) ||
		    (learns(node, g) && w.copied[g]))
			left -= (int64_t)w.bytes[g];
	return left;
}

static void report(void)
{
	for (uint32_t id = 1; id <= pw.roster.node_count; id++) {
		struct kv_report *r = &pw.reports[id];

		r->account = (struct kv_account){.known = true, .disk = id, .sharers = 1};
		r->account.writable = free_of(id) > 0 ? noisy((uint64_t)free_of(id), w.noise) : 0;
		for (uint32_t g = 0; g < pw.roster.group_count; g++) {
			r->groups[g].bytes = noisy(w.estimate[g], 2 * w.noise);
			r->groups[g].copied = learns(id, g) ? w.copied[g] : 0;
		}
	}
}

static void set_disks(uint64_t size)
{
	for (uint32_t id = 1; id <= pw.roster.node_count; id++)
		w.capacity[id] = pw.reports[id].disk_total = size;
}

static void begin(uint32_t nodes, uint32_t groups, uint64_t disk, uint64_t group_bytes)
{
	memset(&w, 0, sizeof(w));
	pw_begin(nodes, groups, 3);
	set_disks(disk);
	pw_settle();
	for (uint32_t g = 1; g <= groups; g++)
		w.bytes[g] = w.estimate[g] = group_bytes;
	report();
}

static void leave_free(uint32_t node, uint64_t bytes)
{
	w.capacity[node] += bytes - (uint64_t)free_of(node);
	report();
}

/* Takes one step after the other until there is none. Returns how many moved a replica. */
static uint32_t settle(void)
{
	uint32_t moves = 0, steps = 0;

	for (report(); pw_next(); report()) {
		moves += pw.step.kind == KV_STEP_MEMBERS;
		pw_start();
		pw_finish(pw.step.group);
		if (++steps > 20 * pw.roster.group_count)
			CHECK_FAIL("no rest: group %u, %s", pw.step.group, pw.step.why);
	}
	return moves;
}

static bool moves_off(uint32_t node)
{
	return pw_next() && pw.step.kind == KV_STEP_MEMBERS &&
	       !kv_members_have(&pw.step.members, node) &&
	       kv_members_have(&pw.roster.groups[pw.step.group].members, node);
}

static void lead_all(uint32_t node)
{
	for (uint32_t g = 0; g < pw.roster.group_count; g++)
		if (kv_members_have(&pw.roster.groups[g].members, node))
			pw_set_leader(g, node);
}

/* ---- free space ---- */

static void the_account_says_whether_a_copy_fits(void)
{
	struct kv_account *a = &pw.reports[4].account;

	begin(3, 1, PW_DISK_BYTES, 100 * MIB);
	w.capacity[pw_join()] = 149 * MIB;
	report();
	CHECK_INT_EQ(kv_plan_check_room(&pw.roster, &pw.survey, 1, 4, NULL), ERR_NOSPACE);
	a->garbage = MIB;
	pw.reports[4].disk_free =
		400 * MIB; /* far within the margin of a node without an account */
	CHECK_OK(kv_plan_check_room(&pw.roster, &pw.survey, 1, 4, NULL));
	CHECK_FALSE(kv_plan_is_full(&pw.reports[4]));
	a->exhausted = true;
	CHECK_INT_EQ(kv_plan_check_room(&pw.roster, &pw.survey, 0, 4, NULL), ERR_NOSPACE);
}

static void no_shard_moves_to_a_group_with_a_full_member(void)
{
	uint32_t member;

	begin(4, 2, PW_DISK_BYTES, 0);
	member = pw.roster.groups[2].members.ids[1];
	CHECK_OK(kv_plan_check_shard(&pw.roster, &pw.survey, 0, 2, NULL));
	kv_account_set_behind(&pw.reports[member].account, 2);
	CHECK_INT_EQ(kv_plan_check_shard(&pw.roster, &pw.survey, 0, 2, NULL), ERR_NOSPACE);
	leave_free(member, 0);
	CHECK_INT_EQ(kv_plan_check_shard(&pw.roster, &pw.survey, 0, 2, NULL), ERR_NOSPACE);
}

/* ---- the disk that fills first ---- */

static void replicas_leave_a_disk_that_something_else_has_filled(void)
{
	begin(5, 16, 2 * PW_GIB, 10 * MIB);
	CHECK_INT_EQ(settle(), 0);
	lead_all(1);
	leave_free(2, 100 * MIB);
	CHECK_TRUE(moves_off(2)); /* before any hand-over */
	CHECK_CONTAINS(pw.step.why, "node 2 has 100 MiB free, and fills sooner than node");
	pw.roster.balance = false;
	CHECK_FALSE(pw_next());
	pw.roster.balance = true;
	settle();
	CHECK_TRUE(pw_holds(2) <= 2);
	set_disks(2 * PW_GIB); /* and they come back */
	settle();
	CHECK_TRUE(pw_holds(2) >= 9);
}

static void a_large_disk_gives_once_the_store_cannot_double(void)
{
	begin(5, 20, 4000 * PW_GIB, 10 * PW_GIB);
	leave_free(2, 125 * PW_GIB); /* it holds 120 */
	CHECK_FALSE(pw_next());
	leave_free(2, 115 * PW_GIB);
	settle();
	CHECK_INT_EQ(free_of(2), 125 * PW_GIB);
}

static void a_move_under_way_counts_as_done(void)
{
	begin(5, 20, 4000 * PW_GIB, 10 * PW_GIB);
	leave_free(2, 105 * PW_GIB);
	CHECK_TRUE(moves_off(2));
	pw_start();
	CHECK_FALSE(moves_off(2));
}

static void meta_leaves_only_a_disk_that_is_nearly_full(void)
{
	uint32_t node;

	begin(5, 4, 2 * PW_GIB, MIB);
	node = pw.roster.groups[0].members.ids[0];
	leave_free(node, 30 * MIB);
	settle();
	CHECK_TRUE(pw_holds(node) == 1 && kv_members_have(&pw.roster.groups[0].members, node));
	leave_free(node, 10 * MIB);
	settle();
	CHECK_INT_EQ(pw_holds(node), 0);
}

static void labels_and_operators_count_more_than_space(void)
{
	begin(4, 8, 2 * PW_GIB, 10 * MIB);
	for (uint32_t id = 3; id <= 4; id++)
		strcpy(pw_node(id)->label, "rack=1");
	settle();
	leave_free(1, 50 * MIB);
	CHECK_INT_EQ(settle(), 0);
	pw_node(3)->label[0] = '\0';
	for (uint32_t g = 0; g <= 8; g++) {
		pw.roster.groups[g].pinned = g % 2;
		pw.roster.groups[g].leader = g % 2 ? 0 : 1;
	}
	settle();
	CHECK_INT_EQ(pw_holds(1), 9);
	pw.roster.groups[1].pinned = false;
	CHECK_TRUE(moves_off(1));
}

static void only_a_silent_member_holds_a_move_up(void)
{
	begin(6, 12, 2 * PW_GIB, 10 * MIB);
	pw_lose(6, KV_NODE_ACTIVE);
	leave_free(1, 50 * MIB);
	CHECK_TRUE(settle() > 0);
	for (uint32_t g = 1; g <= 12; g++)
		if (kv_members_have(&pw.roster.groups[g].members, 1))
			CHECK_TRUE(kv_members_have(&pw.roster.groups[g].members, 6));
}

static void nothing_moves_within_a_disk_or_beside_a_node_without_an_account(void)
{
	begin(4, 8, 2 * PW_GIB, 10 * MIB);
	leave_free(1, 50 * MIB);
	CHECK_TRUE(moves_off(1));
	pw.reports[4].account = (struct kv_account){0};
	CHECK_FALSE(pw_next());
	report();
	for (uint32_t id = 1; id <= 4; id++)
		pw.reports[id].account.disk = 1;
	CHECK_FALSE(pw_next());
}

static void a_repair_avoids_a_disk_that_would_fill_first(void)
{
	begin(3, 8, 2 * PW_GIB, 10 * MIB);
	w.capacity[pw_join()] = 60 * MIB;
	w.capacity[pw_join()] = 2 * PW_GIB;
	pw.roster.balance = false;
	pw_lose(3, KV_NODE_DEAD);
	settle();
	CHECK_TRUE(pw_holds(3) == 0 && pw_holds(4) <= 1);
}

/* ---- repairs without a margin ---- */

static void join_with(uint64_t capacity)
{
	w.capacity[pw_join()] = capacity;
	report();
}

static void an_equal_disk_replaces_a_dead_one(void)
{
	static const uint64_t sizes[][2] = {{990, 990}, {900, 720}, {800, 960}}; /* true, estimated */

	for (uint32_t groups = 1; groups <= 16; groups *= 4) {
		for (uint32_t i = 0; i < 3; i++) {
			begin(3, groups, 1000 * MIB, sizes[i][0] * MIB / groups);
			for (uint32_t g = 1; g <= groups; g++)
				w.estimate[g] = sizes[i][1] * MIB / groups;
			join_with(1000 * MIB);
			pw_lose(3, KV_NODE_ACTIVE);
			CHECK_OK(kv_plan_check_leaving(&pw.roster, &pw.survey, 3, NULL));
			pw_node(3)->state = KV_NODE_DEAD;
			CHECK_INT_EQ(settle(), groups + 1);
			CHECK_INT_EQ(pw_holds(3), 0);
		}
	}
}

static void equal_disks_take_the_copies_of_a_single_node(void)
{
	begin(3, 1, 1000 * MIB, 900 * MIB);
	pw_set_members(1, &(struct kv_members){1, {pw_leader(1)}});
	settle();
	CHECK_INT_EQ(pw.roster.groups[1].members.count, 3);
	join_with(1000 * MIB);
	join_with(1000 * MIB);
	pw.roster.replicas = 5;
	settle();
	CHECK_INT_EQ(pw.roster.groups[1].members.count, 3);
}

static void the_last_group_of_a_full_store_may_lack_a_little(void)
{
	for (uint64_t lack = 7; lack <= 9; lack += 2) { /* MiB */
		begin(3, 1, 1000 * MIB, 1000 * MIB);
		join_with((1000 - lack) * MIB);
		pw_lose(3, KV_NODE_REPLACED);
		CHECK_INT_EQ(kv_plan_count_unfit(&pw.roster, &pw.survey, 3, NULL), lack == 9);
	}
}

static void only_a_missing_copy_needs_no_margin(void)
{
	begin(3, 1, 1000 * MIB, 900 * MIB);
	join_with(1000 * MIB);
	CHECK_ERR(kv_plan_check_leaving(&pw.roster, &pw.survey, 3, NULL), ERR_NOSPACE);
	pw_node(3)->state = KV_NODE_DRAINING;
	settle();
	CHECK_INT_EQ(pw_holds(3), 1);
	CHECK_ERR(kv_plan_check_room(&pw.roster, &pw.survey, 1, 4, NULL), ERR_NOSPACE);
	pw_lose(3, KV_NODE_ACTIVE);
	CHECK_OK(kv_plan_check_room(&pw.roster, &pw.survey, 1, 4, NULL));
}

static void a_tight_repair_takes_the_most_free_space(void)
{
	for (uint32_t best = 4; best <= 6; best++) {
		begin(3, 1, 1000 * MIB, 900 * MIB);
		w.estimate[1] = 720 * MIB;
		for (uint32_t id = 4; id <= 6; id++)
			join_with(id == best ? 1000 * MIB : 800 * MIB);
		pw.roster.balance = false;
		pw_lose(3, KV_NODE_DEAD);
		settle();
		CHECK_TRUE(kv_members_have(&pw.roster.groups[1].members, best));
	}
}

static void a_copy_that_did_not_fit_waits_for_a_change(void)
{
	struct msg m;

	for (uint64_t mib = 400; mib <= 720; mib += 320) { /* with a margin, and without */
		begin(3, 1, 1000 * MIB, 900 * MIB);
		w.estimate[1] = mib * MIB;
		join_with(800 * MIB);
		pw.reports[4].groups[1].to_copy = (850 - mib) * MIB;
		pw_lose(3, KV_NODE_REPLACED);
		settle();
		CHECK_INT_EQ(kv_plan_count_unfit(&pw.roster, &pw.survey, 3, &m), 1);
		w.estimate[1] -= 100 * MIB;
		CHECK_TRUE(settle() > 0);
		CHECK_INT_EQ(pw_holds(3), 0);
	}
}

/* Group 1 waits, because the copies of one dead node come first. */
static void the_balancer_leaves_space_to_a_tight_repair(void)
{
	begin(5, 8, 1000 * MIB, 10 * MIB);
	for (uint32_t g = 0; g <= 8; g++)
		pw_set_members(g, &(struct kv_members){3, {1, 2, g < 2 ? 4 + g : 3}});
	lead_all(1);
	w.bytes[1] = w.estimate[1] = 900 * MIB;
	w.capacity[3] = 100 * MIB;
	pw_lose(4, KV_NODE_DEAD);
	pw_lose(5, KV_NODE_DEAD);
	report();
	CHECK_TRUE(moves_off(4));
	pw_start();
	join_with(1000 * MIB);
	CHECK_INT_EQ(settle(), 0);
	pw_finish(0);
	CHECK_TRUE(moves_off(5));
}

static void a_replacement_moves_the_groups_that_fit(void)
{
	const struct kv_steer replace = {.op = KV_STEER_REPLACE, .node = 3};
	struct msg m;

	begin(3, 4, 1000 * MIB, 10 * MIB);
	w.bytes[1] = w.estimate[1] = w.bytes[3] = w.estimate[3] = 300 * MIB;
	join_with(200 * MIB);
	CHECK_ERR(kv_steer_apply(&pw.roster, &pw.survey, &replace, &m), ERR_NOSPACE);
	pw_lose(3, KV_NODE_ACTIVE);
	CHECK_OK(kv_steer_apply(&pw.roster, &pw.survey, &replace, &m));
	CHECK_INT_EQ(kv_plan_count_unfit(&pw.roster, &pw.survey, 3, &m), 2);
	CHECK_CONTAINS(m.text, "space for groups 1, 3 (600 MiB) of node 3");
	settle();
	CHECK_INT_EQ(pw_holds(3), 2);
	leave_free(4, 601 * MIB);
	settle();
	CHECK_INT_EQ(pw_holds(3), 0);
}

/* ---- members that count as down ---- */

static void an_exhausted_node_does_not_lead(void)
{
	begin(3, 6, 2 * PW_GIB, 10 * MIB);
	pw.roster.groups[1].leader = 3;
	pw.reports[3].account.exhausted = true;
	pw_settle();
	CHECK_INT_EQ(pw_leads(3), 0);
	report();
	kv_account_set_behind(&pw.reports[3].account, 1);
	pw_settle();
	CHECK_TRUE(pw_leads(3) == 2 && pw_leader(1) != 3);
}

static void a_member_without_space_is_replaced(void)
{
	begin(3, 4, 2 * PW_GIB, 10 * MIB);
	w.capacity[pw_join()] = 2 * PW_GIB;
	report();
	lead_all(1);
	pw.roster.balance = false;
	kv_account_set_behind(&pw.reports[2].account, 3);
	CHECK_TRUE(moves_off(2) && pw.step.group == 3);
	CHECK_STR_EQ(pw.step.why, "node 2 has run out of free space");
	pw.reports[2].account.exhausted = true;
	pw_settle();
	CHECK_INT_EQ(pw_holds(2), 0);
}

static void a_member_without_space_makes_no_majority(void)
{
	begin(3, 1, 2 * PW_GIB, 10 * MIB);
	w.capacity[pw_join()] = 2 * PW_GIB;
	report();
	for (uint32_t id = 1; id <= 3; id++)
		pw.reports[id].account.exhausted = true;
	pw_node(3)->state = KV_NODE_DRAINING;
	CHECK_FALSE(pw_next());
	pw.reports[1].account.exhausted = false;
	pw_settle();
	CHECK_INT_EQ(pw_holds(4), 2);
}

/* ---- disks that fill ---- */

static uint32_t learner_of(uint32_t group)
{
	for (uint32_t id = 1; id <= pw.roster.node_count; id++)
		if (learns(id, group))
			return id;
	return 0;
}

/* Returns how many moves have ended. */
static uint32_t copy_for_a_second(void)
{
	uint32_t fetches[MOST] = {0}, ended = 0;

	for (uint32_t g = 0; g < pw.roster.group_count; g++)
		fetches[learner_of(g)]++;
	for (uint32_t g = 0; g < pw.roster.group_count; g++) {
		bool moves = learner_of(g) != 0;

		if (moves && w.copied[g] <= w.bytes[g]) {
			w.copied[g] += MOVE_RATE / fetches[learner_of(g)];
			continue;
		}
		ended += moves;
		w.copied[g] = 0;
		pw_finish(g);
	}
	return ended;
}

static bool all_have_space(void)
{
	for (uint32_t id = 1; id <= pw.roster.node_count; id++)
		if (free_of(id) < 0)
			return false;
	return true;
}

/* Writes @rate bytes a second until a node is full. Sizes are up to 10 s old. Returns what it
 * wrote. */
static uint64_t fill(uint64_t rate, uint32_t *moves)
{
	uint32_t groups = pw.roster.group_count - 1, seconds = 0;

	for (; all_have_space(); seconds++) {
		*moves += copy_for_a_second();
		if (seconds % 10 == 0)
			memcpy(w.estimate, w.bytes, sizeof(w.bytes));
		for (report(); pw_next(); report())
			pw_start();
		for (uint32_t g = 1; g <= groups; g++)
			w.bytes[g] += rate / groups;
	}
	return (seconds - 1) * rate;
}

static void moves_outrun_a_fast_writer(void)
{
	for (uint32_t groups = 4; groups <= 32; groups *= 2) {
		uint32_t moves = 0;

		begin(5, groups, 2 * PW_GIB, 0);
		w.capacity[2] = 200 * MIB; /* it would be full after 330 MiB */
		CHECK_TRUE(fill(20 * MIB, &moves) > 2400 * MIB); /* the other four take 2,730 */
	}
}

/* What three copies could take if data could be cut at will: no node holds more than one copy. */
static uint64_t ideal_capacity(void)
{
	uint64_t low = 0, high = 1000 * PW_GIB;

	while (high - low > MIB) {
		uint64_t mid = (low + high) / 2, sum = 0;

		for (uint32_t id = 1; id <= pw.roster.node_count; id++)
			sum += w.capacity[id] < mid ? w.capacity[id] : mid;
		*(sum >= 3 * mid ? &low : &high) = mid;
	}
	return low;
}

static void draw_disks(void)
{
	for (uint32_t id = 1; id <= pw.roster.node_count; id++) {
		pw.reports[id].disk_total = (400 + below(1649)) * MIB;
		w.capacity[id] = pw.reports[id].disk_total / 100 * (below(3) ? 80 : 20 + below(60));
	}
}

static void random_clusters_fill_nearly_all_their_space(void)
{
	uint64_t least = 100, sum = 0, most_moves = 0;

	for (uint32_t seed = 0; seed < CLUSTERS; seed++) {
		uint32_t moves = 0;
		uint64_t percent;

		dice = seed;
		begin(4 + below(5), 32, PW_GIB, 0);
		draw_disks();
		w.noise = 10;
		percent = 100 * fill(20 * MIB, &moves) / ideal_capacity();
		least = percent < least ? percent : least;
		most_moves = moves > most_moves ? moves : most_moves;
		sum += percent;
	}
	printf("     the first write failed at %llu %% of the ideal, at worst %llu %%; at most "
	       "%llu moves\n",
	       (unsigned long long)(sum / CLUSTERS), (unsigned long long)least,
	       (unsigned long long)most_moves);
	CHECK_TRUE(sum / CLUSTERS >= 90 && least >= 85);
	CHECK_TRUE(most_moves <= 3 * 32);
}

/* ---- rest ---- */

static void draw_cluster(uint32_t seed)
{
	uint32_t racks, groups;

	dice = seed;
	racks = below(2) ? 0 : 2 + below(4);
	groups = 1 + below(32);
	begin(4 + below(8), groups, PW_GIB, 0);
	draw_disks();
	for (uint32_t g = 1, scale = 1 + below(3000); g <= groups; g++)
		w.bytes[g] = w.estimate[g] = (scale + below(scale)) * MIB / groups;
	for (uint32_t id = 1; racks && id <= pw.roster.node_count; id++)
		snprintf(pw_node(id)->label, KV_LABEL_SIZE, "rack=%u", below(racks));
	report();
}

/* Noise can lift a true gain over a threshold, so some steps come late. */
static void random_clusters_come_to_rest(void)
{
	uint32_t most = 0;

	for (uint32_t seed = 0; seed < CLUSTERS; seed++) {
		uint32_t late = 0;

		draw_cluster(seed);
		settle();
		w.noise = 10;
		for (uint32_t quiet = 0; quiet < 50; quiet++) {
			uint32_t moves = settle();

			quiet = moves ? 0 : quiet;
			late += moves;
			if (late > pw.roster.group_count + 8)
				CHECK_FAIL("seed %u: no rest", seed);
		}
		most = late > most ? late : most;
	}
	printf("     noise led to at most %u late moves\n", most);
}

static void count_step(void *ctx, const struct kv_step *step, const struct kv_members *before,
		       uint32_t leader_before)
{
	(void)before;
	(void)leader_before;
	*(uint32_t *)ctx += step->kind == KV_STEP_MEMBERS;
}

static void a_dry_run_foresees_the_moves(void)
{
	for (uint32_t seed = 0; seed < CLUSTERS; seed++) {
		uint32_t count = 0;

		draw_cluster(seed);
		for (uint32_t id = 1; id <= pw.roster.node_count; id++)
			if (free_of(id) <= 0)
				leave_free(id, 1);
		kv_plan_all(&pw.roster, &pw.survey, count_step, &count);
		CHECK_INT_EQ(settle(), count);
	}
}

static bool next_with_shards(void)
{
	for (uint32_t g = 1; g < pw.roster.group_count; g++)
		w.bytes[g] = sw_bytes(g);
	report();
	return sw_next();
}

static void shards_and_replicas_come_to_rest_together(void)
{
	uint32_t shard_moves = 0;

	for (uint32_t seed = 0; seed < CLUSTERS / 5; seed++) {
		uint32_t steps = 0;

		dice = seed;
		memset(&w, 0, sizeof(w));
		sw_begin(4 + below(5), 2 + below(8));
		draw_disks();
		sw_spread(0, KV_PLACES / 2, 64, below(100), below(10) * MIB);
		sw_spread(KV_PLACES / 2, KV_PLACES, 64, below(10), below(10) * MIB);
		sw.queues = true;
		sw_add_group();
		for (; next_with_shards(); sw_finish()) {
			sw_start();
			CHECK_TRUE(++steps < 300);
		}
		shard_moves += sw.steps[KV_STEP_MOVE];
	}
	CHECK_TRUE(shard_moves > CLUSTERS / 5);
}

static const struct check_test tests[] = {
	CHECK_TEST(the_account_says_whether_a_copy_fits),
	CHECK_TEST(no_shard_moves_to_a_group_with_a_full_member),
	CHECK_TEST(replicas_leave_a_disk_that_something_else_has_filled),
	CHECK_TEST(a_large_disk_gives_once_the_store_cannot_double),
	CHECK_TEST(a_move_under_way_counts_as_done),
	CHECK_TEST(meta_leaves_only_a_disk_that_is_nearly_full),
	CHECK_TEST(labels_and_operators_count_more_than_space),
	CHECK_TEST(only_a_silent_member_holds_a_move_up),
	CHECK_TEST(nothing_moves_within_a_disk_or_beside_a_node_without_an_account),
	CHECK_TEST(a_repair_avoids_a_disk_that_would_fill_first),
	CHECK_TEST(an_equal_disk_replaces_a_dead_one),
	CHECK_TEST(equal_disks_take_the_copies_of_a_single_node),
	CHECK_TEST(the_last_group_of_a_full_store_may_lack_a_little),
	CHECK_TEST(only_a_missing_copy_needs_no_margin),
	CHECK_TEST(a_tight_repair_takes_the_most_free_space),
	CHECK_TEST(a_copy_that_did_not_fit_waits_for_a_change),
	CHECK_TEST(the_balancer_leaves_space_to_a_tight_repair),
	CHECK_TEST(a_replacement_moves_the_groups_that_fit),
	CHECK_TEST(an_exhausted_node_does_not_lead),
	CHECK_TEST(a_member_without_space_is_replaced),
	CHECK_TEST(a_member_without_space_makes_no_majority),
	CHECK_TEST(moves_outrun_a_fast_writer),
	CHECK_TEST(random_clusters_fill_nearly_all_their_space),
	CHECK_TEST(random_clusters_come_to_rest),
	CHECK_TEST(a_dry_run_foresees_the_moves),
	CHECK_TEST(shards_and_replicas_come_to_rest_together),
};
CHECK_MAIN(tests)
