/* Raising the level: the nodes mark their directories, and each group logs the level as a STOP that
 * keeps its members. To leave level 1, meta logs it last, and then the roster records level 2. */
#include "kv/roster/steward_internal.h"

#define ASKING_NS (1 * NS_PER_S) /* a command that waits asks again sooner */

static int check_majorities(const struct kv_steward *s, struct msg *m)
{
	for (uint32_t group = 0; group < s->cfg.roster->group_count; group++) {
		const struct kv_members *members = &s->cfg.roster->groups[group].members;
		uint32_t count = 0;

		for (uint32_t i = 0; i < members->count; i++)
			count += kv_survey_replica(&s->survey, members->ids[i], group) != NULL;
		if (2 * count <= members->count)
			return msg_set(m, ERR_CONDITION,
				       "only %u of the %u members of group %u run this version: start "
				       "or upgrade more of them", count, members->count, group);
	}
	return 0;
}

static int check_nodes(const struct kv_steward *s, uint32_t level, struct msg *m)
{
	/* A node that has just restarted, or ended, takes a moment to show in the survey. */
	bool patient = s->now_ns - s->asking_ns < KV_SILENT_NS + KV_POLL_NS;
	int refusal = patient || !steward__has_overview(s) ? ERR_BUSY : ERR_CONDITION;
	const struct kv_roster *r = s->cfg.roster;

	for (const struct kv_roster_node *n = r->nodes; n < r->nodes + r->node_count; n++) {
		const struct kv_report *report = s->survey.of[n->id];

		if (n->state == KV_NODE_GONE)
			continue;
		if (report && report->level < level)
			return msg_set(m, refusal,
				       "node %u runs a paxfs below level %u: upgrade it first",
				       n->id, level);
		if (!report && !s->nodes[n->id].passed_over)
			return msg_set(m, refusal,
				       "node %u is down: start it with this version, or add "
				       "--without %u", n->id, n->id);
	}
	return check_majorities(s, m) != 0 ? refusal : 0;
}

/* A node without a replica may be the last to be marked. */
static bool is_finished(const struct kv_steward *s, uint32_t level)
{
	const struct kv_roster *r = s->cfg.roster;

	for (uint32_t i = 0; level > KV_LEVEL_ROSTER && i < r->node_count; i++) {
		const struct kv_report *report = s->survey.of[r->nodes[i].id];

		if (report && report->level >= level && report->mark < level)
			return false;
	}
	return kv_survey_level(&s->survey, r, 0) >= level;
}

bool steward__is_asked(const struct kv_steward *s)
{
	return s->asked_ns && s->now_ns - s->asked_ns < ASKING_NS;
}

int steward__ask_finish(struct kv_steward *s, const struct kv_steer *q, struct msg *m)
{
	uint32_t level = kv_steer_level(q);
	int err;

	if (level > KV_LEVEL)
		return msg_set(m, ERR_CONDITION,
			       "the leader of group 0 runs a paxfs below level %u: upgrade all nodes",
			       level);
	if (is_finished(s, level))
		return 0;
	if (!steward__is_asked(s))
		s->asking_ns = s->now_ns;
	s->asked_ns = s->now_ns;
	for (uint32_t id = 0; id < NODES_MAX; id++)
		s->nodes[id].passed_over = false;
	for (uint32_t i = 0; i < q->without_count; i++) {
		if (!kv_roster_node(s->cfg.roster, q->without[i]))
			return msg_set(m, ERR_NOT_FOUND, "there is no node %u: `paxfs nodes` lists them",
				       q->without[i]);
		s->nodes[q->without[i]].passed_over = true;
	}
	err = check_nodes(s, level, m);
	if (!err)
		err = s->cfg.io->mark(s->cfg.ctx, level, m);
	return err ? err : msg_set(m, ERR_BUSY, "some groups have not logged the level yet");
}

/* A leader writes its own mark into each STOP, so the controller needs no memory of the request. */
bool steward__lags(const struct kv_steward *s, uint32_t group)
{
	uint32_t leader = kv_survey_leader(&s->survey, s->cfg.roster, group);

	return leader && s->survey.of[leader]->groups[group].level < s->survey.of[leader]->mark;
}

void steward__finish(struct kv_steward *s, struct kv_roster *next)
{
	uint32_t logged = 0;

	if (next->version == KV_ROSTER_BORN)
		return;
	for (uint32_t group = 0; group < next->group_count; group++)
		logged += steward__newest(s, group) != NULL;
	if (logged == 0 && check_majorities(s, NULL) != 0)
		return;
	if (steward__newest(s, 0)) {
		next->level = KV_LEVEL_ROSTER;
		steward__note(s, "level %u is in force", kv_survey_level(&s->survey, next, 0));
		return;
	}
	for (uint32_t group = logged + 1 < next->group_count; group < next->group_count; group++)
		if (!steward__newest(s, group))
			steward__order_change(s, group, &next->groups[group].members);
}
