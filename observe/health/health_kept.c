/* Copies that differ, and wait for an operator. */
#include "kv/roster/kept.h"
#include "observe/health/health_internal.h"

static bool is_forked(const struct census *c, uint32_t group, uint32_t node)
{
	for (uint32_t i = 0; i < c->roster.node_count; i++) {
		const struct kv_report *r = c->survey.of[c->roster.nodes[i].id];

		if (r && kv_report_group(r, group)->forked && kv_report_group(r, group)->kept == node)
			return true;
	}
	return false;
}

static void tell_fork(const struct census *c, uint32_t group, uint32_t node, struct health *h)
{
	struct msg step = {"choose one history with `paxfs rescue`"};

	if (kv_survey_leader(&c->survey, &c->roster, group))
		msg_set(&step, 0, "go on from it with `paxfs rescue`, or run "
				  "`paxfs groups discard %u %u`", group, node);
	health__find(h, HEALTH_CRITICAL, HEALTH_FORKED, node,
		     "group %u has two histories, because a node ran from an old copy; the copy on node "
		     "%u may have acknowledged changes that the others lack: %s",
		     group, node, step.text);
}

static void judge_copy(const struct census *c, uint32_t group, uint32_t node, struct health *h)
{
	if (!kv_is_kept(&c->survey, &c->roster, group, node))
		return;
	if (is_forked(c, group, node)) {
		tell_fork(c, group, node, h);
		return;
	}
	health__find(h, HEALTH_WARNING, HEALTH_KEPT_COPY, node,
		     "the copy of group %u on node %u differs, and may be the only right one: check "
		     "it, and if it is wrong, run `paxfs groups discard %u %u`",
		     group, node, group, node);
}

void health__judge_kept(const struct census *c, struct health *h)
{
	for (uint32_t group = 0; group < c->roster.group_count; group++)
		for (uint32_t i = 0; i < c->roster.node_count; i++)
			judge_copy(c, group, c->roster.nodes[i].id, h);
}
