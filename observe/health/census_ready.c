#include "observe/health/census_ready.h"

#include "base/u64.h"
#include "observe/health/health.h"

/* An answer from before the member's restart proves nothing. */
static bool is_heard(const struct kv_group_report *leader, const struct kv_report *member)
{
	for (uint32_t i = 0; i < leader->members.count; i++)
		if (leader->members.ids[i] == member->node)
			return leader->silent_ns[i] <=
			       u64_min(member->uptime_ns, HEALTH_LAG_SILENCE_NS);
	return false;
}

/* NULL: nothing. */
static const char *member_lacks(const struct census *c, uint32_t node, uint32_t group)
{
	const struct kv_survey *s = &c->survey;
	const struct kv_group_report *own = kv_survey_replica(s, node, group);
	const struct kv_group_report *leader =
		kv_survey_replica(s, kv_survey_leader(s, &c->roster, group), group);

	if (!leader)
		return "waits for a leader of";
	if (census_counts_as_down(c, node, group))
		return "lacks free space for";
	if (!own || census_is_behind(c, node, group) ||
	    own->applied + HEALTH_LAG_SLOTS < leader->applied)
		return "is catching up with";
	return is_heard(leader, s->of[node]) ? NULL : "has no contact with the leader of";
}

/* A server that returns with an empty disk is the youngest node. It holds nothing, but the next
 * server may stop only when the copies of its predecessor are back, on whichever node. */
static bool stands_in_for_copy(const struct census *c, uint32_t node, uint32_t group)
{
	const struct kv_roster *r = &c->roster;
	const struct kv_roster_group *g = &r->groups[group];
	uint32_t youngest = 0, active = 0;

	for (const struct kv_roster_node *n = r->nodes; n < r->nodes + r->node_count; n++) {
		active += n->state == KV_NODE_ACTIVE;
		if (n->state == KV_NODE_ACTIVE && n->id > youngest)
			youngest = n->id;
	}
	return node == youngest &&
	       (census_voters(c, group) < g->members.count ||
		(g->members.count < r->replicas && active >= r->replicas && !g->pinned));
}

bool census_is_ready(const struct census *c, uint32_t node, struct msg *why)
{
	const struct kv_roster_node *n = kv_roster_node(&c->roster, node);

	if (!n || n->state == KV_NODE_GONE) {
		msg_add(why, "the store has no such node");
		return false;
	}
	if (census_tell_trouble(c, node, why))
		return false;
	for (uint32_t group = 0; group < c->roster.group_count; group++) {
		const char *lack = NULL;

		if (kv_members_have(&c->roster.groups[group].members, node))
			lack = member_lacks(c, node, group);
		else if (stands_in_for_copy(c, node, group))
			lack = "is the youngest node, and waits for a missing copy of";
		if (lack) {
			msg_add(why, "it %s group %u", lack, group);
			return false;
		}
	}
	return true;
}
