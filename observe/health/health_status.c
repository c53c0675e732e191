/* The troubles that statuses and reports show. Nodes of all versions give these. */
#include <inttypes.h>

#include "base/err.h"
#include "observe/health/health_internal.h"

bool health_is_electing(struct health_elections *e, const struct reach *r, uint64_t now_ns)
{
	bool any = false, overdue = false;

	for (uint32_t i = 0; i < r->layout.group_count; i++) {
		uint32_t node;
		const struct kv_group_status *g = reach_group(r, r->layout.groups[i].id, &node);

		if (g && g->serving) {
			e->since_ns[i] = 0;
			continue;
		}
		if (e->since_ns[i] == 0)
			e->since_ns[i] = now_ns;
		any = true;
		overdue |= now_ns - e->since_ns[i] >= HEALTH_ELECTION_NS;
	}
	return any && !overdue && !reach_lacks_majority(r, NULL);
}

static void judge_groups(const struct health_facts *f, struct health *h)
{
	struct msg m = {""};
	bool lost = reach_lacks_majority(f->reach, &m);

	if (reach_judge(f->reach, &m) != 0)
		health__find(h, f->electing ? HEALTH_WARNING : HEALTH_CRITICAL,
			     lost ? HEALTH_LOST_MAJORITY : HEALTH_STUCK, 0, "%s", m.text);
	if (f->census_err)
		health__find(h, HEALTH_WARNING, HEALTH_UNSEEN, 0,
			     "no node reports its copies, so lost ones may be hidden: ask again");
	if (!f->census)
		return;
	m.text[0] = '\0';
	(void)census_lacks_copies(f->census, &m);
	(void)census_lacks_members(f->census, &m);
	if (m.text[0])
		health__find(h, HEALTH_WARNING, HEALTH_COPIES, 0, "%s", m.text);
	else if (census_has_one_copy(f->census, &m))
		health__note(h, "%s", m.text);
}

static void judge_replicas(const struct census *c, uint32_t id, struct health *h)
{
	const struct kv_report *r = c && id < NODES_MAX ? c->survey.of[id] : NULL;
	enum health_trouble trouble;
	struct msg m = {""};
	bool damaged;

	if (!r || !census_tell_trouble(c, id, &m))
		return;
	damaged = r->fenced;
	for (uint32_t i = 0; i < r->group_count; i++)
		damaged |= r->groups[i].holds == KV_HOLDS_DAMAGED || r->groups[i].repair;
	trouble = census_is_cut_off(c, id) ? HEALTH_VERSIONS : HEALTH_FULL;
	if (!damaged && trouble == HEALTH_FULL)
		msg_add(&m, ": delete files, or enlarge its disk");
	health__find(h, HEALTH_WARNING, damaged ? HEALTH_BAD_DISK : trouble, id, "node %u %s", id,
		     m.text);
}

static bool is_unheard(const struct kv_group_status *by, uint32_t node)
{
	for (uint32_t i = 0; i < by->member_count; i++)
		if (by->members[i] == node)
			return by->member_silent_ns[i] > HEALTH_LAG_SILENCE_NS &&
			       by->member_silent_ns[i] != UINT64_MAX;
	return false;
}

static void judge_lag(const struct health_facts *f, const struct kv_node_status *s, struct health *h)
{
	const struct reach *r = f->reach;
	struct msg m = {""};
	uint64_t most = 0;

	for (const struct kv_group_status *g = s->groups; g < s->groups + s->group_count; g++) {
		uint32_t leader = 0;
		const struct kv_group_status *lead = reach_group(r, g->group, &leader);
		uint64_t lag = lead && lead->commit > g->applied ? lead->commit - g->applied : 0;
		bool unheard;

		if (lag <= most || !lead->serving)
			continue;
		if (f->census && census_counts_as_down(f->census, s->node, g->group))
			continue; /* its disk has a finding */
		unheard = is_unheard(lead, s->node) || is_unheard(g, leader);
		if (lag <= HEALTH_LAG_SLOTS && !unheard)
			continue;
		most = lag;
		msg_set(&m, 0, "node %u lags by %" PRIu64 " slot%s in group %u", s->node, lag,
			lag == 1 ? "" : "s", g->group);
		if (unheard)
			msg_add(&m, ": it has no contact with the leader, node %u", leader);
		else if (g->note[0])
			msg_add(&m, ": %s", g->note);
	}
	if (most > 0)
		health__find(h, HEALTH_WARNING, HEALTH_LAGGING, s->node, "%s", m.text);
}

static void judge_versions(const struct reach *r, struct health *h)
{
	const struct reach_node *first = NULL;

	for (const struct reach_node *n = r->nodes; n < r->nodes + r->count; n++) {
		if (n->err)
			continue;
		first = first ? first : n;
		if (strcmp(n->status.version, first->status.version) == 0)
			continue;
		health__find(h, HEALTH_WARNING, HEALTH_VERSIONS, 0,
			     "node %u runs paxfs %s, but node %u runs %s", first->id,
			     first->status.version, n->id, n->status.version);
		return;
	}
}

/* A silent node's machine is known only by its address. */
static void judge_machine(const struct reach *r, const struct reach_node *first, struct health *h)
{
	struct slice host = kv_machine_at(first->address);
	uint32_t count = 0;

	for (const struct reach_node *n = r->nodes; n < r->nodes + r->count; n++) {
		if (!slice_eq(kv_machine_at(n->address), host))
			continue;
		if (n < first || !n->err)
			return;
		count++;
	}
	if (count > 1)
		health__find(h, HEALTH_WARNING, HEALTH_NODE_DOWN, 0,
			     "all %u nodes of the machine %.*s are down: %s", count, (int)host.len,
			     host.p, first->why);
}

void health__judge_status(const struct health_facts *f, struct health *h)
{
	const struct reach *r = f->reach;

	judge_groups(f, h);
	for (const struct reach_node *n = r->nodes; n < r->nodes + r->count; n++) {
		if (n->err) {
			judge_machine(r, n, h);
			health__find(h, HEALTH_WARNING, HEALTH_NODE_DOWN, n->id,
				     "node %u at %s is down: %s%s", n->id, n->address, n->why,
				     n->frozen ? REACH_IF_FROZEN : "");
			continue;
		}
		if (n->vitals_err)
			health__find(h, HEALTH_WARNING, HEALTH_UNSEEN, n->id,
				     "node %u answers, but sends no health data (%s), so problems "
				     "may be hidden: ask again, and read its log if this stays",
				     n->id, err_text(n->vitals_err));
		health__judge_space(f, &n->status, h);
		judge_replicas(f->census, n->id, h);
		judge_lag(f, &n->status, h);
	}
	judge_versions(r, h);
}
