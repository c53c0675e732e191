/* Each rule of `paxfs health` fires at its limit, and rests below it. */
#include <stdio.h>

#include "base/err.h"
#include "observe/health/health.h"
#include "tests/lib/check.h"

#define GIB (1ull << 30)

static struct kv_group_status replicas[3];
static struct reach_node nodes[3];
static struct kv_layout_group group = {.members = {1, 2, 3}, .member_count = 3};
static struct reach reach = {.layout = {.groups = &group, .group_count = 1}, .nodes = nodes, .count = 3};
static struct health health;
static uint64_t asking_ms, backup_age_s_max;
static bool electing;
static int census_err;
static const struct census *census;

static void make_well(void)
{
	asking_ms = backup_age_s_max = 0;
	electing = false;
	census_err = 0;
	census = NULL;
	for (uint32_t i = 0; i < 3; i++) {
		replicas[i] = (struct kv_group_status){.serving = i == 0,
						       .commit = 5000,
						       .applied = 5000,
						       .members = {1, 2, 3},
						       .member_count = 3};
		nodes[i] = (struct reach_node){.id = i + 1, .address = "there", .why = "no answer"};
		nodes[i].status = (struct kv_node_status){
			.node = i + 1, .version = "1", .groups = &replicas[i], .group_count = 1};
	}
}

/* @vitals is JSON with ' for ". */
static void expect(const char *vitals, enum health_level level, const char *words)
{
	char text[2048];
	json_t *json;

	snprintf(text, sizeof(text), "[%s]", vitals);
	for (char *quote = strchr(text, '\''); quote; quote = strchr(quote, '\''))
		*quote = '"';
	json = json_loads(text, 0, NULL);
	CHECK_TRUE(json != NULL);
	health_judge(&(struct health_facts){&reach, census, json, asking_ms, census_err, electing,
					    backup_age_s_max},
		     &health);
	json_decref(json);
	CHECK_CONTAINS(health.sentence.text, words);
	CHECK_INT_EQ(health.level, level);
}

static void expect_ok(const char *vitals)
{
	expect(vitals, HEALTH_OK, "3 nodes answer");
}

static void expect_site(const char *state, const char *standby, enum health_level level,
			const char *words)
{
	struct msg m;

	msg_set(&m, 0, "{},{'site':{'state':'%s','standbys':[{'id':'0b','interval_seconds':60,%s}]}}",
		state, standby);
	expect(m.text, level, words);
}

static void mirrors(void)
{
	expect_ok("{'site':{'state':'source','standbys':[]}}");
	CHECK_TRUE(health.mirror_lag_s < 0 && health.note_count == 0);
	expect("{'site':{'state':'standby','standbys':[]}}", HEALTH_OK, "follows no store");
	expect("{'site':{'awaited_session':7}}", HEALTH_WARNING, "silent mount of session 7");
	expect_site("source", "'has_step':true,'lag_seconds':299", HEALTH_OK, "0b is 4 minutes behind");
	CHECK_INT_EQ(health.mirror_lag_s, 299);
	expect_site("standby", "'has_step':true,'lag_seconds':300", HEALTH_WARNING, "this standby is 5");
	expect_site("source", "'lag_seconds':7200", HEALTH_WARNING, "no complete copy after 2 hours");
	expect_site("source", "'lag_seconds':1},{'id':'once','lag_seconds':999", HEALTH_OK, "once has");
	expect_site("source", "'base_dropped':true", HEALTH_WARNING, "short of space");
	expect_site("demoted", "'lag_seconds':999", HEALTH_WARNING, "refuses writes");
	expect_site("promoting", "'lag_seconds':0", HEALTH_WARNING, "promote` has not finished");
}

static void levels(void)
{
	static struct kv_roster_node listed[3] = {{.id = 1}, {.id = 2}, {.id = 3}};
	static struct kv_roster_group g = {.epoch = 2, .members = {3, {1, 2, 3}}};
	static struct census c = {
		.roster = {.version = 3, .level = 2, .replicas = 3, .nodes = listed, 3, &g, 1},
		.has_papers = true};
	static struct kv_group_report x = {KV_HOLDS_STATE, .epoch = 2, .level = 8};
	static struct kv_report today = {.level = KV_LEVEL, .mark = 8, .groups = &x, .group_count = 1};
	static struct kv_report older = {.level = 8, .mark = 8, .groups = &x, .group_count = 1};

	census = &c;
	c.survey.of[1] = c.survey.of[2] = &today;
	c.survey.of[3] = &older;
	expect("", HEALTH_OK, "unfinished (level 8 of 9): `paxfs upgrade --finish` enables locks");
	today.mark = x.level = KV_LEVEL;
	expect("", HEALTH_WARNING, "2 of 3 copies: restart node 3 with a newer paxfs");
	c.survey.of[3] = &today;
	expect_ok("");
	CHECK_TRUE(strstr(health.sentence.text, "upgrade") == NULL);
}

static void a_majority_on_one_machine_or_label(void)
{
	static struct kv_roster_node listed[4] = {{1, .address = "10.0.0.1:1"},
						  {2, .address = "10.0.0.1:2"},
						  {3, .address = "10.0.0.2:1"},
						  {4, .address = "10.0.0.2:2"}};
	static struct kv_roster_group g = {.epoch = 2, .members = {3, {1, 2, 3}}};
	static struct census c = {
		.roster = {.version = 3, .level = 2, .replicas = 3, .nodes = listed, 4, &g, 1},
		.has_papers = true};
	static struct kv_group_report x = {KV_HOLDS_STATE, .epoch = 2, .level = KV_LEVEL};
	static struct kv_report member = {KV_LEVEL, KV_LEVEL, .groups = &x, .group_count = 1};
	static struct kv_report spare = {.level = KV_LEVEL, .mark = KV_LEVEL};

	census = &c;
	c.survey.of[1] = c.survey.of[2] = c.survey.of[3] = &member;
	c.survey.of[4] = &spare;
	expect("", HEALTH_OK, "; note: the machine 10.0.0.1 holds most copies of group 0");
	strcpy(spare.machine, "third");
	expect("", HEALTH_WARNING, "`paxfs balance --on`"); /* a disk without a size has no account */
	member.disk_total = member.disk_free = 100 * GIB;
	member.account = spare.account = (struct kv_account){.known = true, .writable = 100 * GIB};
	expect("", HEALTH_WARNING, "group 0: let the copies move apart with `paxfs balance --on`");
	c.roster.balance = true;
	g.leader = 1;
	expect("", HEALTH_WARNING, "`paxfs balance --on`");
	g.leader = 0;
	g.move = KV_MOVE_COPYING;
	g.target = (struct kv_members){3, {1, 3, 4}};
	expect("", HEALTH_WARNING, "10.0.0.1 holds most copies of group 0: the copies will move apart");
	g = (struct kv_roster_group){.epoch = 2, .members = g.members};
	spare.account.known = false;
	spare.disk_total = GIB; /* and full */
	expect("", HEALTH_OK, "; note: the machine");
	strcpy(listed[1].address, "10.0.0.3:1");
	expect_ok("");
	CHECK_INT_EQ(health.note_count, 0);
	strcpy(listed[0].label, "rack=a");
	strcpy(listed[2].label, "rack=a");
	expect("", HEALTH_OK, "; note: the label rack=a holds most copies of group 0");
	spare.disk_total = 0;
	expect("", HEALTH_WARNING, "the label rack=a holds most copies of group 0");
	strcpy(spare.machine, "10.0.0.3"); /* there it would share a machine */
	expect("", HEALTH_OK, "; note: the label");
}

static void a_place_with_a_quarter_of_a_disk(void)
{
	static const char told[] = "{'large_places':[{'group':9,'place':1,'bytes':99999999999},{},"
				   "{'group':0,'place':31,'bytes':1073741824}]}";
	static struct kv_roster_node listed[4] = {{.id = 1}, {.id = 2}, {.id = 3}, {.id = 4}};
	static struct kv_roster_group g = {.epoch = 2, .members = {3, {1, 2, 3}}};
	static struct census c = {
		.roster = {.version = 3, .level = 2, .replicas = 3, .nodes = listed, 4, &g, 1},
		.has_papers = true};
	static struct kv_group_report x = {KV_HOLDS_STATE, .epoch = 2, .level = KV_LEVEL};
	static struct kv_report other = {KV_LEVEL, KV_LEVEL, .groups = &x, .group_count = 1}, small;

	census = &c;
	small = other;
	small.disk_total = small.disk_free = 4 * GIB;
	c.survey.of[1] = c.survey.of[3] = c.survey.of[4] = &other;
	c.survey.of[2] = &small;
	expect_ok(told);
	small.disk_total = --small.disk_free;
	expect(told, HEALTH_WARNING, "place 001f of group 0 holds 1.0G, 25% of the disk of node 2");
	c.roster.node_count = 3;
	expect_ok(told);
	CHECK_CONTAINS(health.notes[health.note_count - 1].text, "place 001f");
}

static void nodes_that_fail(void)
{
	expect_ok("");
	nodes[2].status.version[0] = '2';
	expect("", HEALTH_WARNING, "node 1 runs paxfs 1, but node 3 runs 2");
	nodes[2].err = ERR_TIMEOUT;
	expect("", HEALTH_WARNING, "node 3 at there is down: no answer");
	replicas[0].serving = false;
	expect("", HEALTH_CRITICAL, "group 0 has no leader");
	nodes[1].err = ERR_TIMEOUT;
	expect("", HEALTH_CRITICAL, "(and 2 more findings)");
	CHECK_INT_EQ(health.findings[0].trouble, HEALTH_LOST_MAJORITY);
}

static void a_handover_is_not_critical(void)
{
	static struct health_elections e;
	uint64_t now = NS_PER_S;

	for (int handovers = 0; handovers < 2; handovers++) {
		replicas[0].serving = true;
		CHECK_TRUE(!health_is_electing(&e, &reach, now));
		replicas[0].serving = false;
		CHECK_TRUE(health_is_electing(&e, &reach, now));
		now += HEALTH_ELECTION_NS - 1;
		electing = health_is_electing(&e, &reach, now);
		expect("", HEALTH_WARNING, "group 0 has no leader at the moment");
	}
	CHECK_TRUE(!health_is_electing(&e, &reach, now + 1));
	nodes[1].err = nodes[2].err = ERR_TIMEOUT;
	CHECK_TRUE(!health_is_electing(&e, &reach, now));
}

static void backups_that_age(void)
{
	expect_ok("{'backup_known':1}");
	CHECK_TRUE(health.backup_age_s < 0 && health.note_count == 0);
	expect_ok("{},{'backup_known':1,'backup_age_s':172800}");
	CHECK_TRUE(health.backup_age_s == 172800 && health.note_count == 0);
	expect("{'backup_known':1,'backup_age_s':172801}", HEALTH_OK, "backup is 2.0 days old");
	backup_age_s_max = 604800;
	expect_ok("{'backup_known':1,'backup_age_s':604800}");
	CHECK_INT_EQ(health.note_count, 0);
	backup_age_s_max = 3600;
	expect_ok("{'backup_known':1,'backup_age_s':0}");
	expect("{'backup_known':1,'backup_age_s':3601}", HEALTH_WARNING, "is 1.0 hours old");
	expect("{'backup_known':1}", HEALTH_WARNING, "no backup");
	expect("{}", HEALTH_WARNING, "backup is unknown");
}

static void nodes_that_withhold_facts(void)
{
	json_t *all = json_array();

	nodes[0].vitals_err = health_take_vitals(all, 0, slice_str("{}"));
	expect_ok("");
	nodes[1].vitals_err = health_take_vitals(all, ERR_TIMEOUT, slice_str(""));
	expect("", HEALTH_WARNING, "node 2 answers, but sends no health data (timed out)");
	nodes[1].vitals_err = health_take_vitals(all, 0, slice_str("[]"));
	expect("", HEALTH_WARNING, "node 2 answers, but sends no health data");
	CHECK_INT_EQ(json_array_size(all), 1);
	json_decref(all);
	nodes[1].vitals_err = 0;
	census_err = ERR_UNREACHABLE;
	expect("", HEALTH_WARNING, "no node reports its copies");
}

static void disks_that_fill(void)
{
	struct kv_node_status *s = &nodes[1].status;

	s->disk_total = 1000 * GIB;
	s->disk_free = 64 * GIB;
	expect_ok("");
	s->disk_free--;
	expect("", HEALTH_WARNING, "node 2 is nearly full");
	s->disk_total = 100 * GIB;
	s->disk_free = 15 * GIB;
	expect_ok("");
	expect("{'node':2,'reserve_used':1}", HEALTH_WARNING, "node 2 is nearly full");
	expect("{'node':2,'no_room':1}", HEALTH_CRITICAL, "node 2 is full");
	s->disk_free--;
	expect("", HEALTH_WARNING, "node 2 is nearly full: 15.0G of 100.0G free; delete files");
	s->disk_free = 4096;
	expect("", HEALTH_CRITICAL, "node 2 is full");
}

/* ---- accounts of space: three nodes with two groups, and a fourth without any ---- */

static struct kv_report reports[5];
static struct census counted;

static void make_accounts(void)
{
	static struct kv_roster_node listed[4] = {{.id = 1}, {.id = 2}, {.id = 3}, {.id = 4}};
	static struct kv_roster_group g[2] = {{.epoch = 2, .members = {3, {1, 2, 3}}},
					      {.epoch = 2, .members = {3, {1, 2, 3}}}};
	static struct kv_group_report x[2];

	make_well();
	counted = (struct census){
		.roster = {.version = 3, .level = 2, .replicas = 3, .nodes = listed, 4, g, 2},
		.has_papers = true};
	census = &counted;
	x[0] = x[1] = (struct kv_group_report){KV_HOLDS_STATE, .epoch = 2, .level = KV_LEVEL};
	for (uint32_t id = 1; id <= 4; id++) {
		reports[id] = (struct kv_report){.level = KV_LEVEL,
						 .mark = KV_LEVEL,
						 .groups = x,
						 .group_count = 2,
						 .account = {.known = true, .writable = 40 * GIB}};
		counted.survey.of[id] = &reports[id];
	}
	for (uint32_t i = 0; i < 3; i++) {
		nodes[i].status.disk_total = 100 * GIB;
		nodes[i].status.disk_free = 50 * GIB;
	}
}

static void the_account_says_which_node_is_full(void)
{
	struct kv_account *a = &reports[2].account;

	expect_ok("{'node':1,'no_room':1}"); /* a leader refuses writes for its members, too */
	nodes[1].status.disk_free = 10 * GIB;
	a->writable = 8 * GIB;
	expect("", HEALTH_WARNING, "2 is nearly full: 10.0G of 100.0G free; it takes 8.0G more: delete");
	a->garbage = 5 * GIB;
	expect_ok("");
	nodes[1].status.disk_free = 50 * GIB;
	a->writable = 0;
	expect_ok("");
	a->garbage = 8u << 20;
	expect("", HEALTH_WARNING, "node 2 is nearly full");
	a->garbage--;
	expect("", HEALTH_CRITICAL, "2 is full: 50.0G of 100.0G free; writes to its groups fail");
	a->freeing = true;
	expect("", HEALTH_WARNING, "node 2 is nearly full");
	reports[4].account.writable = 0;
	CHECK_TRUE(!census_is_full(census, 4));
}

static void a_node_without_space_counts_as_down(void)
{
	struct msg note = {""};

	reports[3].account.exhausted = true;
	replicas[2].applied = 0; /* that is no finding of its own */
	expect("", HEALTH_WARNING, "the node counts as down: free space outside the store");
	CHECK_INT_EQ(health.count, 2);
	CHECK_CONTAINS(health.findings[1].what.text, "2 of 3 copies: free space on node 3");
	kv_account_set_behind(&reports[2].account, 1);
	expect("", HEALTH_CRITICAL, "counts as down in group 1, and writes to group 1 fail: free");
	CHECK_CONTAINS(health.findings[2].what.text, "1 of 3 copies: free space on node 2");
	CHECK_INT_EQ(census_voters(census, 1), 3);
	census_tell_node(census, &counted.roster.nodes[1], &note);
	CHECK_CONTAINS(note.text, "counts as down in group 1: its disk is full");
}

static void a_full_and_a_silent_node_need_no_rescue(void)
{
	reports[3].account.exhausted = true;
	counted.survey.of[1] = NULL;
	expect("", HEALTH_CRITICAL, "counts as down, and writes to groups 0, 1 fail");
	CHECK_CONTAINS(health.findings[1].what.text, "1 of 3 copies: free space on node 3");
	counted.survey.of[2] = NULL;
	expect("", HEALTH_CRITICAL, "node 3 is full");
	CHECK_CONTAINS(health.findings[1].what.text, "start the missing nodes");
}

static void a_single_copy_is_a_note(void)
{
	static struct kv_roster_group single = {.epoch = 2, .members = {1, {1}}};

	counted.roster.groups = &single;
	counted.roster.group_count = 1;
	counted.roster.node_count = 2;
	expect("", HEALTH_OK, "only one copy, so a lost disk loses data: add 1 node");
	expect("{'backup_known':1,'backup_age_s':999999}", HEALTH_OK, "1 node (and 1 more note)");
	counted.roster.replicated = true;
	expect("", HEALTH_WARNING, "1 of 3 copies");
	CHECK_INT_EQ(health.note_count, 0);
	counted.roster.replicas = 1;
	expect("", HEALTH_OK, "grow to 3 nodes, and run `paxfs balance --replicas 3`");
}

static void figures_of_a_disk(void)
{
	struct kv_report r = {.disk_total = 1000, .disk_free = 9};
	json_t *node = json_object();

	health_put_space(node, &r);
	CHECK_INT_EQ(json_object_size(node), 1);
	CHECK_INT_EQ(json_integer_value(json_object_get(node, "disk_full_percent")), 100);
	r.disk_free = 500;
	r.account = (struct kv_account){.known = true, .writable = 300, .garbage = 20};
	health_put_space(node, &r);
	CHECK_INT_EQ(json_integer_value(json_object_get(node, "disk_full_percent")), 50);
	CHECK_INT_EQ(json_integer_value(json_object_get(node, "disk_writable_bytes")), 320);
	r.account.exhausted = true;
	CHECK_INT_EQ(census_writable(&r), 0);
	json_decref(node);
}

static void snapshots_that_fail(void)
{
	expect_ok("{'snapshots':3,'snapshots_broken':0,'snapshots_failing':0}");
	expect("{},{'snapshots_failing':1}", HEALTH_WARNING, "failed to take a scheduled snapshot");
	expect("{},{'snapshots_broken':2}", HEALTH_WARNING, "a rescue has broken 2 snapshots");
	nodes[2].err = ERR_TIMEOUT; /* the cause comes first */
	expect("{'snapshots_failing':1}", HEALTH_WARNING, "node 3 at there is down");
}

static void replicas_that_lag(void)
{
	replicas[1].applied = 4000;
	expect_ok("");
	replicas[1].applied--;
	expect("", HEALTH_WARNING, "node 2 lags by 1001 slots in group 0");
	replicas[1].applied = 4999;
	replicas[0].member_silent_ns[1] = 4 * NS_PER_S;
	expect("", HEALTH_WARNING, "1 slot in group 0: it has no contact with the leader, node 1");
	replicas[0].member_silent_ns[1] = 0;
	replicas[1].member_silent_ns[0] = 4 * NS_PER_S;
	expect("", HEALTH_WARNING, "no contact");
}

static void vitals_at_their_limits(void)
{
	static const char *const cases[][3] = {
		{"{'syncs':3,'sync_ms':99}", "{'syncs':3,'sync_ms':100}", "a write takes 100 ms"},
		{"{'syncs':2,'sync_ms':900}", "{'node':2,'damages':1}", "node 2 returns damaged"},
		{"{'log_stall_s':1}", "{'log_stall_s':2}", "stalls"},
		{"{'apply_stall_s':9}", "{'apply_stall_s':10}", "applied nothing for 10 s"},
		{"{'move_stall_s':59}", "{'move_stall_s':60,'move_shard':2048,'move_target':3}",
		 "shard 0800 from group 0 to group 3 has made no progress for 60 s"},
		{"{'clone_of':0,'clone_at':''}", "{},{'clone_of':3,'clone_at':'b:1'}",
		 "node 3 runs twice, and its peers refuse the process at b:1"},
		{"{'evictions':999}", "{'evictions':1000}", "--max-grants"},
		{"{'files':89,'files_max':100}", "{'files':90,'files_max':100}", "90 files"},
		{"{'conns':89,'conns_max':100}", "{'conns':90,'conns_max':100}", "90 connections"},
		{"{'scrub_age_s':999999}", "{'scrub_overdue':1,'scrub_age_s':1296000}", "15.0 days"},
		{"{'scrub_running':1}", "{'scrub_damaged_node':2}", "group 0 on node 2 damaged"},
		{"{'lapses':2}", "{},{'lapses':3,'lapsed_session':7}", "session 7 answers late"},
		{"{'silent_s':{'7':9}},{'silent_s':{'7':0}}",
		 "{'silent_s':{'7':4,'8':0}},{'silent_s':{'7':9}}", "7 has been silent for 4 s"},
		{"{'mapped':[{'inode':5,'instance':1},{'inode':6}]},"
		 "{'mapped':[{'inode':5,'instance':1}]}",
		 "{'mapped':[{'inode':5,'instance':1,'session':7}]},"
		 "{'mapped':[{'inode':5,'instance':2,'session':8},{'inode':5,'instance':3}]}",
		 "sessions 7 and 8 both write inode 5 "},
		{"{'stuck_s':9}", "{'stuck_s':10,'stuck_where':'a\\n|b'}", "10 s: a\\x0a\\x7cb"},
		{"{'stuck_s':9}", "{'stuck_s':10,'stuck_where':'\\u00e4\\u202e'}",
		 "\xc3\xa4\\xe2\\x80"},
		{"{'slow':2},{'slow':2}", "{'slow':3,'slow_where':'disk'}", "wait: disk"},
		{"{'takeovers':[1,2,9]},{'takeovers':[3,10]}",
		 "{'takeovers':[1,9]},{'takeovers':[5]},{'node':3,'paused_ms':2500}",
		 "node 3 stalled for 2.5 s"},
		{"{'clock_ms':5000},{'clock_ms':4000},{'clock_ms':5000}",
		 "{'clock_ms':5000},{'node':2,'clock_ms':3999},{'clock_ms':5000}", "2 is 1 s behind"},
	};

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		expect_ok(cases[i][0]);
		expect(cases[i][1], HEALTH_WARNING, cases[i][2]);
		CHECK_INT_EQ(health.count, 1);
	}
	expect_ok("{'doubt_s':9}");
	expect("{'doubt_s':10}", HEALTH_CRITICAL, "in doubt");
	expect_ok("null,7,{'takeovers':[-1,'x'],'files':-1,'syncs':[]}");
	asking_ms = 800;
	expect_ok("{'clock_ms':5000},{'clock_ms':6800}");
}

static void the_mildest_findings_give_way(void)
{
	char vitals[1900];
	int len = 0;

	for (unsigned i = 0; i < 70; i++)
		len += snprintf(vitals + len, sizeof(vitals) - len, "{'evictions':1000},");
	snprintf(vitals + len, sizeof(vitals) - len, "{'slow':9,'damages':1}");
	expect(vitals, HEALTH_WARNING, "damaged data (and 71 more findings)");
	CHECK_INT_EQ(health.count, HEALTH_FINDINGS_MAX);
	CHECK_INT_EQ(health.findings[HEALTH_FINDINGS_MAX - 1].trouble, HEALTH_FILES);
}

static void new_groups_keep_the_last_scrub(void)
{
	static const char *const cases[][2] = {
		{"[{\"scrub_incomplete\":2,\"scrub_age_s\":0}]", "2,\"age_seconds\":null"},
		{"[{\"scrub_age_s\":7},{\"scrub_age_s\":9}]", "0,\"age_seconds\":9"},
		{"[{\"scrub_incomplete\":1,\"scrub_age_s\":50},"
		 "{\"scrub_incomplete\":2,\"scrub_complete\":1,\"scrub_complete_age_s\":7}]",
		 "3,\"age_seconds\":7"}};

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		json_t *vitals = json_loads(cases[i][0], 0, NULL), *scrub = health_scrub_json(vitals);
		char text[100] = "";

		json_dumpb(scrub, text, sizeof(text) - 1, JSON_COMPACT);
		CHECK_CONTAINS(text, cases[i][1]);
		json_decref(scrub);
		json_decref(vitals);
	}
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(make_well, NULL, levels),
	CHECK_TEST_WITH(make_well, NULL, mirrors),
	CHECK_TEST_WITH(make_well, NULL, a_majority_on_one_machine_or_label),
	CHECK_TEST_WITH(make_well, NULL, nodes_that_fail),
	CHECK_TEST_WITH(make_well, NULL, nodes_that_withhold_facts),
	CHECK_TEST_WITH(make_well, NULL, disks_that_fill),
	CHECK_TEST_WITH(make_accounts, NULL, the_account_says_which_node_is_full),
	CHECK_TEST_WITH(make_accounts, NULL, a_node_without_space_counts_as_down),
	CHECK_TEST_WITH(make_accounts, NULL, a_full_and_a_silent_node_need_no_rescue),
	CHECK_TEST_WITH(make_accounts, NULL, a_single_copy_is_a_note),
	CHECK_TEST_WITH(make_well, NULL, a_handover_is_not_critical),
	CHECK_TEST_WITH(make_well, NULL, backups_that_age),
	CHECK_TEST_WITH(make_well, NULL, a_place_with_a_quarter_of_a_disk),
	CHECK_TEST(figures_of_a_disk),
	CHECK_TEST(new_groups_keep_the_last_scrub),
	CHECK_TEST_WITH(make_well, NULL, snapshots_that_fail),
	CHECK_TEST_WITH(make_well, NULL, replicas_that_lag),
	CHECK_TEST_WITH(make_well, NULL, vitals_at_their_limits),
	CHECK_TEST_WITH(make_well, NULL, the_mildest_findings_give_way),
};
CHECK_MAIN(tests)
