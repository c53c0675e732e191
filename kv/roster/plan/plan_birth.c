/* The first members of a new group. */
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/roster/plan/plan_internal.h"

/* A silent node may come back. It is chosen last, so that a restart costs a group no copies. */
static uint32_t choose_silent(const struct plan *p, const struct kv_members *m)
{
	for (const struct plan_node *n = p->nodes; n < p->nodes_end; n++)
		if (n->state == KV_NODE_ACTIVE && !p->survey->of[n->id] && !kv_members_have(m, n->id))
			return n->id;
	return 0;
}

/* Returns how many of *out answer. */
static uint32_t choose_founders(const struct plan *p, struct kv_members *out)
{
	const struct plan_group g = {.id = plan__group_count(p), .span = p->share};
	struct kv_members m = {0};
	uint32_t answering = 0;

	*out = m;
	while (m.count < p->roster->replicas) {
		uint32_t id = plan__choose(p, &g, &m, m.count);

		answering += id != 0;
		if (!id && (id = choose_silent(p, &m)) == 0)
			break;
		m.ids[m.count++] = id;
		if (m.count % 2 == 1)
			*out = m;
	}
	return answering < out->count ? answering : out->count;
}

static uint32_t count_leads(const struct plan *p, uint32_t node)
{
	uint32_t count = 0;

	for (const struct plan_group *g = p->groups + 1; g < p->groups_end; g++)
		count += (g->leader ? g->leader : g->members.ids[0]) == node;
	return count;
}

/* The first member wins the first election. */
static void put_leader_first(const struct plan *p, struct kv_members *m, uint32_t answering)
{
	for (uint32_t i = 1; i < answering; i++) {
		uint32_t id = m->ids[i];

		if (count_leads(p, id) < count_leads(p, m->ids[0])) {
			m->ids[i] = m->ids[0];
			m->ids[0] = id;
		}
	}
}

static uint32_t least_copies(const struct kv_roster *r)
{
	return (uint32_t)u64_min(r->replicas, r->groups[0].members.count);
}

bool plan__choose_founders(const struct plan *p, struct kv_members *out)
{
	uint32_t answering = choose_founders(p, out);

	put_leader_first(p, out, answering);
	return out->count >= least_copies(p->roster) && 2 * answering > out->count;
}

int kv_plan_check_groups(uint64_t last, struct msg *m)
{
	if (last < GROUPS_MAX)
		return 0;
	return msg_set(m, ERR_CONDITION, "a store has at most %u data groups: add fewer",
		       GROUPS_MAX - 1);
}

int kv_plan_add_group(struct kv_roster *r, const struct kv_survey *s, struct msg *m)
{
	uint32_t least = least_copies(r);
	struct kv_members founders;
	struct plan *p;
	bool found;
	int err = kv_plan_check_groups(r->group_count, m);

	if (err)
		return err;
	p = plan__new(r, s);
	found = plan__choose_founders(p, &founders);
	plan__free(p);
	if (!found)
		return msg_set(m, ERR_CONDITION,
			       "a new group needs %u active %s with free space: see `paxfs nodes`",
			       least, least == 1 ? "node" : "nodes");
	kv_roster_add_group(r, &founders);
	return 0;
}
