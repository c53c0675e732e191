/* Which members count as copies, so that `paxfs status` allows the next node to stop. */
#include "observe/health/census_ready.h"
#include "observe/health/health_internal.h"
#include "tests/lib/check.h"

static struct kv_group_report replicas[4];
static struct kv_report reports[4];
static struct census c;
static struct msg m;

static void setup(void) /* node 1 leads, and all have slot 100 */
{
	static struct kv_roster_node listed[3] = {{.id = 1}, {.id = 2}, {.id = 3}};
	static struct kv_roster_group g = {.epoch = 2, .members = {3, {1, 2, 3}}};

	c = (struct census){.roster = {.level = 2, .replicas = 3, .nodes = listed, 3, &g, 1}};
	m.text[0] = '\0';
	for (uint32_t id = 1; id <= 3; id++) {
		replicas[id] = (struct kv_group_report){KV_HOLDS_STATE, .epoch = 2, .commit = 100,
							.members = g.members, .serving = id == 1};
		reports[id] = (struct kv_report){KV_LEVEL, .node = id, .uptime_ns = 60 * NS_PER_S,
						 .groups = &replicas[id], .group_count = 1};
		c.survey.of[id] = &reports[id];
	}
}

static void log_starts(uint32_t node, uint64_t slot)
{
	struct kv_group_status g = {.leader = 1, .log_start = slot};
	struct kv_node_status s = {.node = node, .groups = &g, .group_count = 1};

	census_use_status(&c, &s);
}

static void a_member_behind_the_log_is_no_copy(void)
{
	replicas[3].commit = 49;
	log_starts(1, 50);
	CHECK_FALSE(census_lacks_copies(&c, &m));
	log_starts(1, 51);
	CHECK_TRUE(census_lacks_copies(&c, &m));
	CHECK_STR_EQ(m.text, "2 of 3 copies: stop no node until node 3 has caught up (group 0)");
	c.survey.of[2] = NULL;
	CHECK_TRUE(census_lacks_copies(&c, &m));
	CHECK_CONTAINS(m.text, "1 of 3 copies: stop no node until node 3 has caught up, and start");
}

static void the_log_of_the_next_leader_counts_too(void)
{
	replicas[3].commit = 49;
	log_starts(2, 51);
	log_starts(1, 50);
	CHECK_INT_EQ(census_copies(&c, 0), 2);
}

static void a_member_must_answer_its_leader(void)
{
	replicas[1].silent_ns[2] = HEALTH_LAG_SILENCE_NS;
	CHECK_FALSE(census_lacks_contact(&c, &m));
	replicas[1].silent_ns[2]++;
	CHECK_TRUE(census_lacks_contact(&c, &m));
	CHECK_STR_EQ(m.text, "node 3 has no contact with node 1, which leads group 0");
	replicas[1].silent_ns[2] = NS_PER_S;
	reports[3].uptime_ns = NS_PER_S / 2;
	CHECK_TRUE(census_lacks_contact(&c, &m));
}

static const char *why_unready(uint32_t node)
{
	m.text[0] = '\0';
	return census_is_ready(&c, node, &m) ? "ready" : m.text;
}

static void a_node_is_ready_once_it_has_caught_up(void)
{
	c.survey.of[2] = NULL;
	CHECK_FALSE(census_is_ready(&c, 2, &m));
	replicas[1].applied = HEALTH_LAG_SLOTS;
	CHECK_STR_EQ(why_unready(3), "ready");
	replicas[1].silent_ns[2] = NS_PER_S;
	reports[3].uptime_ns = NS_PER_S / 2;
	CHECK_CONTAINS(why_unready(3), "no contact");
	replicas[1].applied++;
	CHECK_CONTAINS(why_unready(3), "catching up");
	replicas[1].applied = 0;
	log_starts(1, 102);
	CHECK_CONTAINS(why_unready(3), "catching up");
	replicas[1].serving = false;
	CHECK_CONTAINS(why_unready(3), "waits for a leader");
}

static void a_successor_is_ready_once_the_lost_copies_are_back(void)
{
	struct kv_roster_node listed[4] = {{.id = 1}, {.id = 2}, {.id = 3}, {.id = 4}};
	struct kv_roster_group single = {.epoch = 2, .members = {1, {1}}};

	c.roster.nodes = listed;
	c.roster.node_count = 4;
	c.survey.of[4] = &(struct kv_report){KV_LEVEL, .node = 4};
	CHECK_STR_EQ(why_unready(4), "ready");
	c.survey.of[3] = NULL;
	CHECK_CONTAINS(why_unready(4), "missing copy");
	CHECK_STR_EQ(why_unready(2), "ready");
	c.roster.groups = &single;
	CHECK_CONTAINS(why_unready(4), "missing copy");
}

static const char *backlog_text(uint32_t node)
{
	m.text[0] = '\0';
	census_tell_backlog(census_backlog(&c, node), &m);
	return m.text;
}

static void the_backlog_includes_groups_that_wait(void)
{
	struct kv_roster_group groups[3];
	struct kv_group_report sound[3], late[3];

	for (int i = 0; i < 3; i++) {
		groups[i] = c.roster.groups[0];
		sound[i] = replicas[1];
		sound[i].bytes = 1 << 30;
		late[i] = replicas[3];
		c.log_start[i] = 95;
	}
	c.roster.groups = groups;
	c.roster.group_count = 3;
	for (int id = 1; id <= 3; id++) {
		reports[id].groups = id == 3 ? late : sound;
		reports[id].group_count = 3;
	}
	CHECK_STR_EQ(backlog_text(0), "");
	late[0].commit = 90;
	late[1].commit = 80;
	CHECK_STR_EQ(backlog_text(0), "up to 2.0G left to copy");
	late[0].copied = 4 << 20;
	late[0].to_copy = 6 << 20;
	late[0].copy_rate = 4 << 20;
	CHECK_STR_EQ(backlog_text(3), "26.0M left to copy, about 7 s");
	CHECK_STR_EQ(backlog_text(2), "");
	late[2].holds = KV_HOLDS_DAMAGED;
	CHECK_STR_EQ(backlog_text(0), "1.0G left to copy, about 4 min");
	c.roster.nodes[1].state = KV_NODE_DRAINING;
	CHECK_STR_EQ(backlog_text(0), "4.0G left to copy, about 17 min");
	reports[3].groups = sound;
	CHECK_STR_EQ(backlog_text(0), "");
	c.roster.replicas = 2; /* enough nodes stay, so this is a pause between two moves */
	CHECK_STR_EQ(backlog_text(0), "up to 3.0G left to copy");
	c.roster.nodes[1].state = KV_NODE_ACTIVE;
}

static void groups_need_a_majority_that_works(void)
{
	struct kv_pass third = {1, KV_PASS_REVOKED, KV_ROLE_NODE, .key = {{3}}};
	const bool second[NODES_MAX] = {[2] = true}, both[NODES_MAX] = {[2] = true, [3] = true};
	struct kv_roster_group growing = {2, {1, {1}}, KV_MOVE_COPYING, .target = {3, {1, 2, 3}}};

	CHECK_FALSE(census_needs_nodes(&c, second, &m));
	CHECK_TRUE(census_needs_nodes(&c, both, &m));
	CHECK_STR_EQ(m.text, "without nodes 2,3, group 0 would have no majority (1 of 3 members)");
	reports[3].fenced = true;
	CHECK_TRUE(census_needs_nodes(&c, second, &m));
	reports[3].fenced = false;
	c.roster.nodes[2].key = third.key;
	c.roster.access = (struct kv_access){.passes = &third, .pass_count = 1};
	CHECK_TRUE(census_needs_nodes(&c, second, &m));
	third.state = KV_PASS_VALID;
	c.roster.groups = &growing;
	CHECK_FALSE(census_needs_nodes(&c, second, &m));
	CHECK_TRUE(census_needs_nodes(&c, both, &m));
}

static void health_notes_tokens_after_a_day(void)
{
	struct kv_pass passes[] = {{1, KV_PASS_OFFERED, .offered_s = 1000},
				   {2, KV_PASS_OFFERED, .offered_s = 1001},
				   {3, KV_PASS_OFFERED, .offered_s = 0},
				   {4, KV_PASS_VALID, .offered_s = 1000}};
	json_t *vitals = json_pack("[{s:i, s:i}]", "node", 1, "clock_ms", 87400000), *all;
	static struct health h;

	c.roster.access = (struct kv_access){.passes = passes, .pass_count = 4};
	health__judge_tokens(&(struct health_facts){.census = &c, .vitals = vitals}, &h);
	all = health_json(&h);
	CHECK_CONTAINS(json_string_value(json_array_get(json_object_get(all, "notes"), 0)),
		       "1 token has stayed unused");
	json_decref(all);
	json_decref(vitals);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, NULL, a_member_behind_the_log_is_no_copy),
	CHECK_TEST_WITH(setup, NULL, the_log_of_the_next_leader_counts_too),
	CHECK_TEST_WITH(setup, NULL, a_member_must_answer_its_leader),
	CHECK_TEST_WITH(setup, NULL, a_node_is_ready_once_it_has_caught_up),
	CHECK_TEST_WITH(setup, NULL, a_successor_is_ready_once_the_lost_copies_are_back),
	CHECK_TEST_WITH(setup, NULL, the_backlog_includes_groups_that_wait),
	CHECK_TEST_WITH(setup, NULL, groups_need_a_majority_that_works),
	CHECK_TEST_WITH(setup, NULL, health_notes_tokens_after_a_day),
};
CHECK_MAIN(tests)
