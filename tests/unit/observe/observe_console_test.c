/* What the console makes of a census, and what it hides. */
#include "observe/console/console_internal.h"
#include "observe/recording/calls.h"
#include "tests/lib/check.h"
#include "tests/lib/plan_world.h"

static const struct census *census(void)
{
	static struct census c;

	c.roster = pw.roster;
	c.survey = pw.survey;
	return &c;
}

static const char *roles_in_group_1(void)
{
	static struct msg m;
	json_t *groups = console__groups(census());
	const json_t *copies = json_object_get(json_array_get(groups, 1), "copies");

	m.text[0] = '\0';
	for (size_t i = 0; i < json_array_size(copies); i++)
		msg_add(&m, "%s%s", i ? " " : "", calls_text(json_array_get(copies, i), "role"));
	json_decref(groups);
	return m.text;
}

static void each_copy_has_its_role(void)
{
	struct kv_group_report *lead;

	pw_begin(4, 2, 3);
	pw_set_members(1, &(struct kv_members){3, {1, 2, 3}});
	pw_set_leader(1, 1);
	lead = &pw.reports[1].groups[1];
	lead->commit = pw.reports[3].groups[1].applied = 5000;
	pw.reports[2].groups[1].applied = 4990;
	CHECK_STR_EQ(roles_in_group_1(), "leads follows follows");
	lead->silent_ns[1] = 5 * NS_PER_S;
	CHECK_STR_EQ(roles_in_group_1(), "leads lags follows");
	lead->silent_ns[1] = pw.reports[2].groups[1].applied = 0;
	kv_roster_begin_move(&pw.roster, 1, &(struct kv_members){3, {1, 2, 4}});
	CHECK_STR_EQ(roles_in_group_1(), "leads lags leaves learns");
	pw.survey.of[1] = NULL;
	pw.reports[3].groups[1].holds = KV_HOLDS_DAMAGED;
	CHECK_STR_EQ(roles_in_group_1(), "down follows damaged learns");
}

static size_t planned_steps(void)
{
	json_t *balancer = console__balancer(census(), &(struct kv_answers){0});
	size_t count = json_array_size(json_object_get(balancer, "steps"));

	json_decref(balancer);
	return count;
}

static void it_plans_only_the_next_steps_that_will_happen(void)
{
	pw_begin(3, 64, 3);
	pw_join();
	CHECK_INT_EQ(planned_steps(), 5);
	pw.roster.balance = false;
	CHECK_INT_EQ(planned_steps(), 0);
	pw_node(3)->state = KV_NODE_DRAINING;
	CHECK_INT_EQ(planned_steps(), 5);
}

static bool shows(struct console_view *v, bool is_admin, const char *text)
{
	struct http_call call = {.is_admin = is_admin};
	bool found;

	console__answer_view(&call, v, 0);
	found = memmem(call.body.data, call.body.len, text, strlen(text)) != NULL;
	buf_release(&call.body);
	return found;
}

static void a_running_call_comes_first_and_only_admins_see_its_names(void)
{
	struct console_view v = {.common = json_object(), .slow = json_array()};

	for (unsigned i = 0; i < 500; i++)
		json_array_append_new(v.slow, json_object());
	json_array_append_new(v.slow, json_pack("{s:b, s:s, s:s, s:s, s:s, s:s}", "running", true,
						"call", "mkdir", "path", "secret", "mount", "secret",
						"holder_mount", "secret", "new_field", "secret"));
	CHECK_TRUE(shows(&v, true, "secret"));
	CHECK_TRUE(shows(&v, false, "mkdir"));
	CHECK_TRUE(!shows(&v, false, "secret"));
	console__view_release(&v);
}

static void volumes_near_a_quota_come_first_and_only_admins_see_paths(void)
{
	static struct kv_volumes all;
	struct console_view v = {.common = json_object()};
	json_t *paths = json_pack("{s:s}", "140737488355328", "/secret"); /* the first root */

	for (uint64_t i = 0; i < 300; i++)
		all.of[i] = (struct kv_volume){.root = (VOLUME_FIRST + i) << VOLUME_SHIFT,
					       .used = {i, 9},
					       .quota.inodes = 10 + i};
	console__volumes(&all, paths, &v);
	CHECK_INT_EQ(json_array_size(v.volumes), CONSOLE_VOLUMES_MAX);
	CHECK_TRUE(shows(&v, false, "\"volume_count\":300,\"near_count\":1"));
	CHECK_TRUE(shows(&v, false, "[{\"id\":2048,\"near\":true"));
	CHECK_TRUE(shows(&v, true, "\"/secret\"},{\"id\":2347,\"near\":false"));
	CHECK_TRUE(!shows(&v, false, "secret"));
	console__view_release(&v);
	json_decref(paths);
}

static const struct check_test tests[] = {
	CHECK_TEST(each_copy_has_its_role),
	CHECK_TEST(it_plans_only_the_next_steps_that_will_happen),
	CHECK_TEST(a_running_call_comes_first_and_only_admins_see_its_names),
	CHECK_TEST(volumes_near_a_quota_come_first_and_only_admins_see_paths),
};
CHECK_MAIN(tests)
