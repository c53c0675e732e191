#include "tests/lib/plan_world.h"

#include <stdio.h>

#include "base/env.h"
#include "base/mem.h"
#include "tests/lib/check.h"

#define STEPS_PER_GROUP_MAX 40u

struct plan_world pw;

static void add_report(uint32_t id)
{
	pw.reports[id] = (struct kv_report){
		.level = KV_LEVEL,
		.node = id,
		.uptime_ns = 60 * NS_PER_S,
		.disk_total = PW_DISK_BYTES,
		.disk_free = PW_DISK_BYTES / 2,
		.groups = mem_must_alloc(sizeof(struct kv_group_report) * pw.roster.group_count),
		.group_count = pw.roster.group_count,
	};
	pw.survey.of[id] = &pw.reports[id];
}

void pw_begin(uint32_t nodes, uint32_t data_groups, uint32_t replicas)
{
	static struct kv_layout_node listed[NODES_MAX];
	const uint8_t cluster[KV_CLUSTER_ID_SIZE] = {0};
	struct kv_layout layout;

	for (uint32_t id = 1; id <= pw.roster.node_count; id++)
		kv_report_release(&pw.reports[id]);
	kv_roster_release(&pw.roster);
	memset(&pw, 0, sizeof(pw));
	for (uint32_t i = 0; i < nodes; i++) {
		listed[i].id = i + 1;
		snprintf(listed[i].address, ADDRESS_SIZE_MAX, "127.0.0.1:%u", i + 1);
	}
	CHECK_OK(kv_layout_make(&layout, cluster, listed, nodes, data_groups, replicas, NULL));
	kv_roster_of_birth(&pw.roster, &layout);
	kv_layout_release(&layout);
	pw.roster.level = KV_LEVEL_ROSTER;
	for (uint32_t id = 1; id <= nodes; id++)
		add_report(id);
	for (uint32_t g = 0; g <= data_groups; g++)
		pw_set_members(g, &pw.roster.groups[g].members);
}

uint32_t pw_join(void)
{
	uint32_t id = pw.roster.node_count + 1;

	snprintf(kv_roster_add_node(&pw.roster, id)->address, ADDRESS_SIZE_MAX, "127.0.0.1:%u", id);
	add_report(id);
	return id;
}

struct kv_roster_node *pw_node(uint32_t id)
{
	return &pw.roster.nodes[id - 1];
}

/* ---- groups ---- */

uint32_t pw_leader(uint32_t group)
{
	return kv_survey_leader(&pw.survey, &pw.roster, group);
}

void pw_set_leader(uint32_t group, uint32_t node)
{
	const struct kv_members *m = &pw.roster.groups[group].members;

	for (uint32_t i = 0; i < m->count; i++)
		pw.reports[m->ids[i]].groups[group].serving = m->ids[i] == node;
}

void pw_set_load(uint32_t group, uint64_t load)
{
	const struct kv_members *m = &pw.roster.groups[group].members;
	uint32_t leader = pw_leader(group);

	for (uint32_t i = 0; i < m->count; i++)
		pw.reports[m->ids[i]].groups[group].load = m->ids[i] == leader ? load : 0;
}

static void elect(uint32_t group)
{
	const struct kv_members *m = &pw.roster.groups[group].members;

	for (uint32_t i = 0; i < m->count && !pw_leader(group); i++)
		pw_set_leader(group, m->ids[i]);
}

void pw_lose(uint32_t id, enum kv_node_state state)
{
	pw_node(id)->state = state;
	pw.survey.of[id] = NULL;
	for (uint32_t g = 0; g < pw.roster.group_count; g++)
		elect(g);
}

void pw_set_members(uint32_t group, const struct kv_members *m)
{
	struct kv_roster_group *g = &pw.roster.groups[group];
	uint64_t load = 0;

	for (uint32_t i = 0; i < g->members.count; i++) {
		struct kv_group_report *x = &pw.reports[g->members.ids[i]].groups[group];

		load += x->load;
		if (!kv_members_have(m, g->members.ids[i]) && x->holds != KV_HOLDS_DAMAGED)
			*x = (struct kv_group_report){0};
	}
	g->members = *m;
	g->epoch++;
	for (uint32_t i = 0; i < m->count; i++) {
		struct kv_group_report *x = &pw.reports[m->ids[i]].groups[group];

		if (x->holds == KV_HOLDS_NOTHING)
			x->holds = KV_HOLDS_STATE;
		x->bytes = PW_GIB;
		x->epoch = g->epoch;
		x->members = *m;
	}
	elect(group);
	pw_set_load(group, load);
}

uint32_t pw_leads(uint32_t node)
{
	uint32_t count = 0;

	for (uint32_t g = 1; g < pw.roster.group_count; g++)
		count += pw_leader(g) == node;
	return count;
}

uint32_t pw_holds(uint32_t node)
{
	return kv_roster_count_places(&pw.roster, node);
}

/* ---- steps ---- */

static void check_usable(uint32_t id)
{
	CHECK_TRUE(pw_node(id)->state == KV_NODE_ACTIVE && pw.survey.of[id] &&
		   !pw.reports[id].fenced);
	CHECK_TRUE(pw.reports[id].groups[pw.step.group].holds != KV_HOLDS_DAMAGED);
}

bool pw_next(void)
{
	const struct kv_step *s = &pw.step;
	const struct kv_roster_group *g;
	uint32_t answering = 0;

	if (!kv_plan_next(&pw.roster, &pw.survey, &pw.step))
		return false;
	g = &pw.roster.groups[s->group];
	CHECK_TRUE(g->move == KV_MOVE_STEADY && pw_leader(s->group) && !pw.survey.rests[s->group]);
	CHECK_TRUE(s->why[0]);
	if (s->kind == KV_STEP_LEAD) {
		CHECK_TRUE(kv_members_have(&g->members, s->leader) &&
			   s->leader != pw_leader(s->group));
		check_usable(s->leader);
		return true;
	}
	CHECK_TRUE(kv_members_ok(&s->members) && !kv_members_same(&s->members, &g->members));
	for (uint32_t i = 0; i < s->members.count; i++) {
		answering += pw.survey.of[s->members.ids[i]] != NULL;
		if (!kv_members_have(&g->members, s->members.ids[i]))
			check_usable(s->members.ids[i]);
	}
	CHECK_TRUE(answering > s->members.count / 2);
	return true;
}

void pw_start(void)
{
	pw.survey.rests[pw.step.group] = true;
	if (pw.step.kind == KV_STEP_LEAD) {
		pw_set_leader(pw.step.group, pw.step.leader);
		pw.handovers++;
	} else {
		kv_roster_begin_move(&pw.roster, pw.step.group, &pw.step.members);
		pw.copies += pw.step.bytes / PW_GIB;
	}
}

void pw_finish(uint32_t group)
{
	struct kv_roster_group *g = &pw.roster.groups[group];

	if (g->move == KV_MOVE_COPYING)
		pw_set_members(group, &g->target);
	g->move = KV_MOVE_STEADY;
	g->target = (struct kv_members){0};
	pw.survey.rests[group] = false;
}

/* Steps end in another order than they began. */
static bool finish_one(uint32_t from)
{
	for (uint32_t i = 0; i < pw.roster.group_count; i++) {
		uint32_t group = (from + i) % pw.roster.group_count;

		if (pw.survey.rests[group]) {
			pw_finish(group);
			return true;
		}
	}
	return false;
}

uint32_t pw_settle(void)
{
	uint32_t steps = 0;

	do {
		while (pw_next()) {
			pw_start();
			if (++steps > STEPS_PER_GROUP_MAX * pw.roster.group_count)
				CHECK_FAIL("no rest: group %u, %s", pw.step.group, pw.step.why);
		}
	} while (finish_one(steps * 7));
	return steps;
}
