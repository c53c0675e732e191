/* Finishing an upgrade: every node marks its directory, each data group logs the level, meta logs it
 * last, and then the roster puts it in force. A group logs it as a STOP that keeps its members. */
#include "kv/roster/steward_internal.h"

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

static int check_nodes(const struct kv_steward *s, struct msg *m)
{
	for (uint32_t i = 0; i < s->cfg.roster->node_count; i++) {
		uint32_t id = s->cfg.roster->nodes[i].id;

		if (!s->survey.of[id] && !s->nodes[id].passed_over)
			return msg_set(m, steward__has_overview(s) ? ERR_CONDITION : ERR_BUSY,
				       "node %u is down or runs an older paxfs: start it with this "
				       "version, or add --without %u", id, id);
	}
	if (check_majorities(s, m) != 0)
		return steward__has_overview(s) ? ERR_CONDITION : ERR_BUSY;
	return 0;
}

/* There is no way back from here, and a leader of level 1 would never log the level. */
static int mark(struct kv_steward *s, struct msg *m)
{
	for (uint32_t group = 0; group < s->cfg.roster->group_count; group++)
		if (!kv_survey_leader(&s->survey, s->cfg.roster, group))
			return msg_set(m, ERR_BUSY,
				       "group %u has no leader that runs this version: stop the nodes "
				       "that --without names", group);
	return s->cfg.io->mark(s->cfg.ctx, m);
}

int steward__ask_finish(struct kv_steward *s, const struct kv_steer *q, struct msg *m)
{
	int err;

	if (s->cfg.roster->level == KV_LEVEL)
		return 0;
	s->asked_ns = s->now_ns;
	for (uint32_t id = 0; id < NODES_MAX; id++)
		s->nodes[id].passed_over = false;
	for (uint32_t i = 0; i < q->without_count; i++) {
		if (!kv_roster_node(s->cfg.roster, q->without[i]))
			return msg_set(m, ERR_NOT_FOUND, "there is no node %u: `paxfs nodes` lists them",
				       q->without[i]);
		s->nodes[q->without[i]].passed_over = true;
	}
	err = check_nodes(s, m);
	if (!err && s->cfg.roster->version == KV_ROSTER_BORN)
		err = mark(s, m);
	return err ? err : msg_set(m, ERR_BUSY, "some groups have not logged the level yet");
}

static bool all_are_marked(const struct kv_steward *s)
{
	for (uint32_t i = 0; i < s->cfg.roster->node_count; i++) {
		uint32_t id = s->cfg.roster->nodes[i].id;
		const struct kv_report *r = s->survey.of[id];

		if (r ? r->roster_version < KV_ROSTER_MARKED : !s->nodes[id].passed_over)
			return false;
	}
	return check_majorities(s, NULL) == 0;
}

void steward__finish(struct kv_steward *s, struct kv_roster *next)
{
	uint32_t logged = 0;

	if (next->version == KV_ROSTER_BORN)
		return;
	for (uint32_t group = 0; group < next->group_count; group++)
		logged += steward__newest(s, group) != NULL;
	if (logged == 0 && !all_are_marked(s)) /* else an earlier steward has seen that they are */
		return;
	if (steward__newest(s, 0)) {
		next->level = KV_LEVEL;
		steward__note(s, "level %u is in force", KV_LEVEL);
		return;
	}
	for (uint32_t group = logged + 1 < next->group_count; group < next->group_count; group++)
		if (!steward__newest(s, group))
			steward__order_change(s, group, &next->groups[group].members);
}
