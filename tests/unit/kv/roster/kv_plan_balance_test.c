/* The balancer: what it evens out, what it leaves alone, and that it comes to rest. */
#include <stdio.h>
#include <stdlib.h>

#include "base/env.h"
#include "base/random.h"
#include "tests/lib/check.h"
#include "tests/lib/plan_world.h"
#include "tests/lib/sample.h"

#define CLUSTERS      sample_of(1000)
#define QUIET_SURVEYS 40u
#define LATE_MAX      16u
#define OVERLOAD      20000u /* calls a second of one node */

static uint64_t dice;
static uint64_t loads[GROUPS_MAX]; /* the true ones */

static uint32_t below(uint32_t n)
{
	return splitmix64(&dice) % n;
}

static uint32_t spread_of(uint32_t (*count)(uint32_t node))
{
	uint32_t least = UINT32_MAX, most = 0;

	for (uint32_t id = 1; id <= pw.roster.node_count; id++) {
		least = count(id) < least ? count(id) : least;
		most = count(id) > most ? count(id) : most;
	}
	return most - least;
}

static uint32_t holds_data(uint32_t node)
{
	return pw_holds(node) - kv_roster_places(&pw.roster.groups[0], node);
}

static void lead_all(uint32_t node)
{
	for (uint32_t g = 0; g < pw.roster.group_count; g++)
		pw_set_leader(g, node);
}

static void set_rack(uint32_t id, uint32_t rack)
{
	snprintf(pw_node(id)->label, KV_LABEL_SIZE, "rack=%u", rack);
}

/* ---- leaderships ---- */

static void leaderships_even_out_before_replicas_move(void)
{
	pw_begin(3, 12, 3);
	lead_all(1);
	pw.roster.balance = false;
	CHECK_FALSE(pw_next());
	pw.roster.balance = true;
	pw.reports[3].uptime_ns = 9 * NS_PER_S;
	CHECK_INT_EQ(pw_settle(), 6);
	CHECK_INT_EQ(pw_leads(3), 0);
	pw.reports[3].uptime_ns = 10 * NS_PER_S;
	pw_join();
	CHECK_TRUE(pw_next() && pw.step.kind == KV_STEP_LEAD);
	pw_settle();
	CHECK_INT_EQ(spread_of(pw_leads), 0);
	CHECK_INT_EQ(pw_leader(0), 1);
}

static void a_step_that_the_survey_does_not_show_is_not_made_twice(void)
{
	pw_begin(3, 2, 3);
	lead_all(1);
	CHECK_TRUE(pw_next());
	pw.survey.rests[pw.step.group] = true;
	CHECK_FALSE(pw_next());
}

static void sixteen_nodes_lead_one_group_each(void)
{
	for (uint32_t born = 3; born <= 16; born++) {
		for (uint32_t one_by_one = 0; one_by_one < 2; one_by_one++) {
			pw_begin(born, 16, 3);
			while (pw.roster.node_count < 16) {
				pw_join();
				if (one_by_one)
					pw_settle();
			}
			for (uint32_t g = 1; g <= 16; g++)
				pw_set_load(g, born % 2 ? 0 : 50000);
			pw_settle();
			CHECK_INT_EQ(spread_of(pw_leads), 0);
			CHECK_INT_EQ(spread_of(holds_data), 0);
		}
	}
}

static void busy_groups_get_different_leaders(void)
{
	pw_begin(3, 9, 3);
	for (uint32_t g = 1; g <= 9; g++) {
		pw_set_leader(g, (g + 2) / 3);
		pw_set_load(g, g <= 3 ? 15000 : 0);
	}
	CHECK_TRUE(pw_next());
	CHECK_CONTAINS(pw.step.why, "node 1 serves 45000 calls a second");
	pw_settle();
	CHECK_INT_EQ(pw_leader(1) * pw_leader(2) * pw_leader(3), 1 * 2 * 3);
	CHECK_INT_EQ(spread_of(pw_leads), 0);
}

/* It calls as fast as one caller can. The reports cover its last ten seconds. */
static void a_wandering_client_moves_nothing(void)
{
	uint32_t visited[10] = {0}, at = 1;

	pw_begin(3, 16, 3);
	pw_settle();
	for (uint32_t second = 0; second < 2000; second++) {
		uint64_t calls[17] = {0};

		at = below(4) ? at : 1 + below(16);
		visited[second % 10] = at;
		for (uint32_t i = 0; i < 10; i++)
			calls[visited[i]] += 2300;
		for (uint32_t g = 0; g <= 16; g++)
			pw_set_load(g, calls[g]);
		CHECK_FALSE(pw_next());
	}
}

/* ---- replicas ---- */

static void a_fresh_cluster_moves_no_replica(void)
{
	for (uint32_t replicas = 1; replicas <= 5; replicas += 2) {
		for (uint32_t nodes = replicas; nodes <= 24; nodes++) {
			for (uint32_t groups = 1; groups <= 32; groups++) {
				pw_begin(nodes, groups, replicas);
				pw.reports[1].disk_total += PW_GIB;
				pw_settle();
				if (pw.copies)
					CHECK_FAIL("%u nodes, %u groups of %u", nodes, groups,
						   replicas);
			}
		}
	}
}

static void a_new_node_gets_its_share_and_nothing_else_moves(void)
{
	for (uint32_t groups = 16; groups <= 256; groups *= 4) {
		uint32_t replicas = 3 * (groups + 1);

		pw_begin(3, groups, 3);
		for (uint32_t n = 4; n <= 24; n++) {
			int miss;

			pw.copies = 0;
			pw_join();
			pw_settle();
			CHECK_INT_EQ(pw.copies, pw_holds(n));
			miss = abs((int)(pw.copies * n) - (int)replicas);
			/* A fifth of a share below five is less than a replica. */
			CHECK_TRUE(miss * 5 <= (int)replicas ||
				   (replicas < 5 * n && miss < (int)n));
		}
	}
}

static void a_large_cluster_takes_a_node(void)
{
	pw_begin(300, GROUPS_MAX - 1, 3);
	pw_join();
	pw_settle();
	CHECK_INT_EQ(pw.copies, 10);
	CHECK_INT_EQ(spread_of(pw_leads), 1);
}

static void replicas_follow_disk_sizes(void)
{
	pw_begin(8, 29, 3);
	pw.reports[8].disk_total *= 2;
	pw_settle();
	CHECK_TRUE(pw_holds(8) >= 19 && pw_holds(8) <= 21);
}

static void nothing_spreads_while_a_node_is_awaited(void)
{
	pw_begin(1, 16, 1);
	pw_join();
	CHECK_FALSE(pw_next());
	pw.roster.replicas = 1;
	CHECK_TRUE(pw_next());
	pw_lose(pw_join(), KV_NODE_ACTIVE);
	CHECK_FALSE(pw_next());
}

static void an_operators_choices_stay(void)
{
	pw_begin(3, 8, 3);
	for (uint32_t g = 0; g <= 8; g++) {
		pw.roster.groups[g].leader = 1;
		pw.roster.groups[g].pinned = g != 5;
	}
	while (pw_join() < 8)
		pw_settle();
	CHECK_INT_EQ(pw_leads(1), 8);
	CHECK_INT_EQ(pw.copies, 2);
}

static void check_racks_differ(void)
{
	for (uint32_t g = 0; g < pw.roster.group_count; g++) {
		const uint32_t *ids = pw.roster.groups[g].members.ids;

		for (uint32_t i = 0; i < 3; i++)
			CHECK_TRUE(strcmp(pw_node(ids[i])->label,
					  pw_node(ids[(i + 1) % 3])->label) != 0);
	}
}

static void labels_count_more_than_balance(void)
{
	pw_begin(7, 16, 3);
	for (uint32_t id = 1; id <= 7; id++)
		set_rack(id, id <= 4 ? 0 : id <= 6 ? 1 : 2);
	pw_settle();
	check_racks_differ();
	pw.roster.balance = false;
	pw_lose(5, KV_NODE_DEAD);
	pw_settle();
	check_racks_differ();
	CHECK_INT_EQ(pw_holds(6), 17);
	pw_lose(7, KV_NODE_DEAD); /* but less than copies */
	pw_settle();
	CHECK_INT_EQ(pw_holds(7), 0);
}

static void set_host(uint32_t id, uint32_t host)
{
	snprintf(pw_node(id)->address, ADDRESS_SIZE_MAX, "10.0.0.%u:%u", host, id);
	pw.reports[id].account = (struct kv_account){
		.known = true, .disk = id, .sharers = 1, .writable = pw.reports[id].disk_free};
}

static void count_crowd(void *ctx, const struct kv_crowd *c)
{
	((uint32_t *)ctx)[c->domain] += 1;
}

static uint32_t crowded_groups(enum kv_domain domain)
{
	uint32_t count[KV_DOMAINS] = {0};

	kv_plan_find_crowds(&pw.roster, &pw.survey, count_crowd, count);
	return count[domain];
}

static void check_hosts_differ(void) /* node N is on host N % 3 */
{
	for (uint32_t g = 0; g < pw.roster.group_count; g++) {
		const uint32_t *ids = pw.roster.groups[g].members.ids;

		CHECK_INT_EQ(1 << ids[0] % 3 | 1 << ids[1] % 3 | 1 << ids[2] % 3, 7);
	}
	CHECK_INT_EQ(crowded_groups(KV_MACHINE), 0);
}

static void machines_count_more_than_labels(void)
{
	pw_begin(6, 16, 3);
	for (uint32_t id = 1; id <= 6; id++)
		set_host(id, id % 3);
	CHECK_TRUE(crowded_groups(KV_MACHINE) > 0);
	while (pw_next() && pw.step.kind == KV_STEP_LEAD)
		pw_start();
	CHECK_CONTAINS(pw.step.why, "2 replicas are on the machine 10.0.0.");
	pw_settle();
	check_hosts_differ();
	CHECK_TRUE(spread_of(pw_holds) <= 1);
	for (uint32_t id = 1; id <= 6; id++) /* only the nodes of host 0 have other labels */
		set_rack(id, id % 3 ? 0 : id);
	pw.copies = 0;
	pw_settle();
	CHECK_INT_EQ(pw.copies, 0);
	pw_lose(4, KV_NODE_DEAD);
	pw_settle();
	check_hosts_differ();
	pw.roster.replicas = 5;
	pw_settle();
	pw.roster.replicas = 3;
	pw.roster.balance = false;
	pw_settle();
	check_hosts_differ();
}

static void a_name_overrides_the_address(void)
{
	pw_begin(6, 16, 3);
	for (uint32_t id = 1; id <= 6; id++)
		set_host(id, 1);
	CHECK_INT_EQ(crowded_groups(KV_MACHINE), 17);
	for (uint32_t id = 1; id <= 6; id++)
		if (id % 3)
			snprintf(pw.reports[id].machine, KV_LABEL_SIZE, "host%u", id % 3);
	pw_settle();
	check_hosts_differ();
}

static void addresses_name_machines(void)
{
	static const char *const cases[][2] = {{"unix:/run/a:1", "127.0.0.1"},
					       {"[::1]:7400", "127.0.0.1"},
					       {"[::ffff:10.0.0.1]:7400", "10.0.0.1"},
					       {"[fd00::1]:7400", "fd00::1"}};

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
		CHECK_TRUE(slice_eq(kv_machine_at(cases[i][0]), slice_str(cases[i][1])));
}

/* ---- rest ---- */

static void draw_nodes(void)
{
	uint32_t racks = below(2) ? 0 : 1 + below(6), sizes = below(2) ? 1 : 4;

	for (uint32_t more = below(5); more > 0; more--)
		pw_join();
	for (uint32_t id = 1; id <= pw.roster.node_count; id++) {
		if (racks && below(8))
			set_rack(id, below(racks));
		pw.reports[id].disk_total *= 1 + below(sizes);
		if (below(20) == 0)
			pw_node(id)->state = KV_NODE_DRAINING;
	}
	if (below(4) == 0)
		pw_lose(1, below(2) ? KV_NODE_DEAD : KV_NODE_ACTIVE);
}

static void draw_cluster(uint32_t seed)
{
	uint32_t replicas, nodes, scale;

	dice = seed;
	replicas = below(2) ? 3 : 1 + 2 * below(3);
	nodes = replicas + below(14);
	scale = 100u << below(11);
	pw_begin(nodes, 1 + below(40), replicas);
	if (below(5) == 0)
		pw.roster.replicas = 1 + 2 * below(3);
	for (uint32_t id = 0; id < pw.roster.group_count; id++) {
		struct kv_roster_group *g = &pw.roster.groups[id];

		pw_set_leader(id, g->members.ids[below(replicas)]);
		g->pinned = below(20) == 0;
		g->leader = below(20) ? 0 : g->members.ids[0];
		loads[id] = below(scale);
		loads[id] >>= below(4);
	}
	draw_nodes();
	for (uint32_t id = 0; id < pw.roster.group_count; id++)
		pw_set_load(id, loads[id]);
}

/* Each load is measured right, or a fifth too high or too low. */
static uint32_t steps_under_noise(void)
{
	for (uint32_t g = 0; g < pw.roster.group_count; g++)
		pw_set_load(g, loads[g] * (4 + below(3)) / 5);
	return pw_settle();
}

struct potential { /* by the true loads */
	uint64_t overload, busiest;
	uint64_t leaders; /* a hash */
};

static struct potential potential(void)
{
	uint64_t served[NODES_MAX] = {0};
	struct potential p = {0};

	for (uint32_t g = 1; g < pw.roster.group_count; g++) {
		served[pw_leader(g)] += loads[g];
		p.leaders = p.leaders * 1000003 + pw_leader(g);
	}
	for (uint32_t id = 1; id <= pw.roster.node_count; id++) {
		uint64_t over = served[id] > OVERLOAD ? served[id] - OVERLOAD : 0;

		p.overload += over * over;
		p.busiest = served[id] > p.busiest ? served[id] : p.busiest;
	}
	return p;
}

/* Noise can lift a true gain over a threshold, once. Returns whether it has. */
static bool check_rest(void)
{
	struct potential past[LATE_MAX + 1] = {potential()};
	uint32_t late = 0;

	pw.copies = 0;
	for (uint32_t quiet = 0; quiet < QUIET_SURVEYS; quiet++) {
		if (steps_under_noise() == 0)
			continue;
		quiet = 0;
		CHECK_TRUE(past[0].busiest > OVERLOAD / 3 && ++late <= LATE_MAX);
		past[late] = potential();
		CHECK_TRUE(past[late].overload <= past[late - 1].overload);
		for (uint32_t i = 0; i < late; i++)
			CHECK_TRUE(past[i].leaders != past[late].leaders);
	}
	CHECK_INT_EQ(pw.copies, 0);
	return late > 0;
}

static void refuse_avoidable(void *ctx, const struct kv_crowd *c)
{
	const struct kv_roster_group *g = &pw.roster.groups[c->group];

	(void)ctx;
	CHECK_TRUE(!c->avoidable || g->pinned || g->leader);
}

/* So `health` warns of nothing that the balancer would leave as it is. */
static void random_machines_end_without_avoidable_majorities(void)
{
	for (uint32_t seed = 0; seed < sample_of(300); seed++) {
		uint32_t hosts;

		draw_cluster(seed);
		hosts = 1 + below(6);
		for (uint32_t id = 1; id <= pw.roster.node_count; id++)
			set_host(id, below(hosts));
		pw_settle();
		if (pw.survey.of[1])
			kv_plan_find_crowds(&pw.roster, &pw.survey, refuse_avoidable, NULL);
	}
}

static void random_clusters_come_to_rest(void)
{
	uint32_t late = 0;

	for (uint32_t seed = 0; seed < CLUSTERS; seed++) {
		draw_cluster(seed);
		pw_settle();
		late += check_rest();
	}
	printf("     noise showed a further gain in %u of %u clusters\n", late, CLUSTERS);
}

static struct kv_step foreseen[1000];

static void foresee(void *ctx, const struct kv_step *step, const struct kv_members *before,
		    uint32_t leader_before)
{
	uint32_t *count = ctx;

	CHECK_TRUE(*count < 1000 && kv_members_have(before, leader_before));
	foreseen[(*count)++] = *step;
}

static void a_dry_run_foresees_the_steps(void)
{
	for (uint32_t seed = 0; seed < sample_of(100); seed++) {
		uint32_t count = 0;

		draw_cluster(seed);
		pw.roster.balance = false;
		kv_plan_all(&pw.roster, &pw.survey, foresee, &count);
		pw.roster.balance = true;
		for (uint32_t i = 0; i < count; i++) {
			CHECK_TRUE(pw_next());
			CHECK_INT_EQ(pw.step.group, foreseen[i].group);
			CHECK_STR_EQ(pw.step.why, foreseen[i].why);
			pw_start();
			pw_finish(pw.step.group);
		}
		CHECK_FALSE(pw_next());
	}
}

static const struct check_test tests[] = {
	CHECK_TEST(leaderships_even_out_before_replicas_move),
	CHECK_TEST(a_step_that_the_survey_does_not_show_is_not_made_twice),
	CHECK_TEST(sixteen_nodes_lead_one_group_each),
	CHECK_TEST(busy_groups_get_different_leaders),
	CHECK_TEST(a_wandering_client_moves_nothing),
	CHECK_TEST(a_fresh_cluster_moves_no_replica),
	CHECK_TEST(a_new_node_gets_its_share_and_nothing_else_moves),
	CHECK_TEST(a_large_cluster_takes_a_node),
	CHECK_TEST(replicas_follow_disk_sizes),
	CHECK_TEST(nothing_spreads_while_a_node_is_awaited),
	CHECK_TEST(an_operators_choices_stay),
	CHECK_TEST(labels_count_more_than_balance),
	CHECK_TEST(machines_count_more_than_labels),
	CHECK_TEST(a_name_overrides_the_address),
	CHECK_TEST(addresses_name_machines),
	CHECK_TEST(random_clusters_come_to_rest),
	CHECK_TEST(random_machines_end_without_avoidable_majorities),
	CHECK_TEST(a_dry_run_foresees_the_steps),
};
CHECK_MAIN(tests)
