#include "kv/roster/kept.h"

#include "base/err.h"

static uint32_t named_by(const struct kv_survey *s, uint32_t node, uint32_t group)
{
	return s->of[node] ? kv_report_group(s->of[node], group)->kept : 0;
}

bool kv_is_kept(const struct kv_survey *s, const struct kv_roster *r, uint32_t group, uint32_t node)
{
	const struct kv_members *m = &r->groups[group].members;

	for (uint32_t i = 0; i < m->count; i++)
		if (named_by(s, m->ids[i], group) == node && kv_members_have(m, node))
			return true;
	return named_by(s, node, group) == node;
}

/* The planner also asks about groups that it has only imagined. */
static const struct kv_members *members_of(const struct kv_roster *r, uint32_t group)
{
	static const struct kv_members none;

	return group < r->group_count ? &r->groups[group].members : &none;
}

uint32_t kv_kept_node(const struct kv_survey *s, const struct kv_roster *r, uint32_t group)
{
	const struct kv_members *m = members_of(r, group);

	for (uint32_t i = 0; i < m->count; i++) {
		uint32_t named = named_by(s, m->ids[i], group);

		if (named && kv_members_have(m, named))
			return named;
	}
	return 0;
}

/* Its replacement is a repair, and no planned drop. A dead node that returns keeps a kept copy. */
static bool is_given_up(const struct kv_survey *s, const struct kv_roster *r, uint32_t group,
			uint32_t node)
{
	const struct kv_roster_node *n = kv_roster_node(r, node);
	const struct kv_report *report = s->of[node];

	if (!n || n->state > KV_NODE_DRAINING)
		return true;
	return report && !kv_is_kept(s, r, group, node) &&
	       (report->fenced || kv_report_group(report, group)->holds == KV_HOLDS_DAMAGED);
}

static bool drops_a_copy(const struct kv_survey *s, const struct kv_roster *r, uint32_t group,
			 const struct kv_members *to)
{
	const struct kv_members *m = members_of(r, group);

	for (uint32_t i = 0; i < m->count; i++)
		if (!kv_members_have(to, m->ids[i]) && !is_given_up(s, r, group, m->ids[i]))
			return true;
	return false;
}

/* Either side may be right, and a learner copies either side, so no member goes. Only an operator
 * shrinks a pinned group, and chooses a side that way. */
uint32_t kv_kept_bars(const struct kv_survey *s, const struct kv_roster *r, uint32_t group,
		      const struct kv_members *to)
{
	const struct kv_members *m = members_of(r, group);
	uint32_t kept = kv_kept_node(s, r, group);

	for (const uint32_t *id = to->ids; id < to->ids + to->count; id++)
		if (named_by(s, *id, group) == *id && !kv_members_have(m, *id))
			return *id;
	if (!kept || (r->groups[group].pinned && to->count < m->count))
		return 0;
	return drops_a_copy(s, r, group, to) ? kept : 0;
}

/* A member without free space applies no CHECK, and may need this very change. */
static uint32_t unconfirmed_member(const struct kv_survey *s, const struct kv_roster *r, uint32_t group)
{
	const struct kv_members *m = members_of(r, group);

	for (const uint32_t *id = m->ids; m->count > 1 && id < m->ids + m->count; id++) {
		const struct kv_group_report *x = kv_survey_replica(s, *id, group);

		if (x && x->unconfirmed && !kv_account_is_down(&s->of[*id]->account, group))
			return *id;
	}
	return 0;
}

/* A group's level rises only when its epoch ends, so the move cannot wait for that. A new group
 * has a low level, too, but no records to lose. */
bool kv_kept_predates_tallies(const struct kv_survey *s, const struct kv_roster *r, uint32_t group)
{
	uint32_t leader = kv_survey_leader(s, r, group);

	if (group != 0 && kv_roster_count_shards(r, group) == 0)
		return false;
	return leader && !kv_has(kv_survey_replica(s, leader, group)->level, KV_FEATURE_TALLY_VOTES) &&
	       drops_a_copy(s, r, group, &r->groups[group].target);
}

int kv_kept_check(const struct kv_survey *s, const struct kv_roster *r, uint32_t group,
		  const struct kv_members *to, struct msg *m)
{
	uint32_t kept = kv_kept_node(s, r, group), node = to ? kv_kept_bars(s, r, group, to) : kept;

	if (node)
		return msg_set(m, ERR_CONDITION,
			       "the copy of group %u on node %u differs, and may be the only right one: "
			       "see `paxfs health`",
			       group, node);
	node = unconfirmed_member(s, r, group);
	if (!node || kept || (to && !drops_a_copy(s, r, group, to)))
		return 0;
	return msg_set(m, ERR_BUSY,
		       "node %u has yet to compare its tally of group %u: see `paxfs scrub --status`",
		       node, group);
}
