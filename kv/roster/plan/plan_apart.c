/* Nodes that fail together: those of one machine, and those with one label. */
#include "base/mem.h"
#include "kv/roster/plan/plan_internal.h"

struct slice plan__domain_name(const struct plan *p, const struct plan_node *n, enum kv_domain d)
{
	const struct kv_roster_node *listed = &p->roster->nodes[n->domain[d]];

	return d == KV_MACHINE ? kv_survey_machine(p->survey, listed) : slice_str(listed->label);
}

void plan__draw_domains(struct plan *p)
{
	struct slice *names = mem_must_alloc(sizeof(*names) * p->roster->node_count);

	for (enum kv_domain d = 0; d < KV_DOMAINS; d++) {
		for (uint32_t i = 0; i < p->roster->node_count; i++) {
			uint32_t first = 0;

			p->nodes[i].domain[d] = i;
			names[i] = plan__domain_name(p, &p->nodes[i], d);
			if (names[i].len == 0)
				continue;
			while (!slice_eq(names[first], names[i]))
				first++;
			p->nodes[i].domain[d] = first;
		}
	}
	mem_free(names);
}

uint32_t plan__sharers(const struct plan *p, const struct kv_members *m, uint32_t at,
		       const struct plan_node *n, enum kv_domain d)
{
	uint32_t count = 0;

	for (uint32_t i = 0; i < m->count; i++)
		count += i != at && p->node[m->ids[i]]->domain[d] == n->domain[d];
	return count;
}

uint32_t plan__clashes(const struct plan *p, const struct kv_members *m, uint32_t at,
		       const struct plan_node *n)
{
	return plan__sharers(p, m, at, n, KV_MACHINE) * GROUP_REPLICAS_MAX +
	       plan__sharers(p, m, at, n, KV_LABEL);
}

/* ---- majorities in one domain ---- */

static bool can_leave(const struct plan *p, const struct plan_group *g, uint32_t at, enum kv_domain d)
{
	const struct kv_members *m = &g->members;
	const struct plan_node *from = p->node[m->ids[at]];

	for (const struct plan_node *n = p->nodes; n < p->nodes_end; n++)
		if (n->domain[d] != from->domain[d] &&
		    plan__sharers(p, m, at, n, d) < plan__sharers(p, m, at, from, d) &&
		    plan__clashes(p, m, at, n) < plan__clashes(p, m, at, from) &&
		    plan__can_join(p, g, m, n))
			return true;
	return false;
}

static bool find_crowd(const struct plan *p, const struct plan_group *g, struct kv_crowd *c)
{
	for (uint32_t i = 0; g->members.count > 1 && i < g->members.count; i++) {
		const struct plan_node *n = p->node[g->members.ids[i]];

		if (plan__sharers(p, &g->members, i, n, c->domain) < g->members.count / 2)
			continue;
		c->name = plan__domain_name(p, n, c->domain);
		c->avoidable = c->avoidable || can_leave(p, g, i, c->domain);
	}
	return c->name.len > 0;
}

void kv_plan_find_crowds(const struct kv_roster *r, const struct kv_survey *s,
			 void (*fn)(void *ctx, const struct kv_crowd *c), void *ctx)
{
	struct plan *p = plan__new(r, s);

	for (enum kv_domain d = 0; d < KV_DOMAINS; d++) {
		for (struct plan_group *g = p->groups; g < p->groups_end; g++) {
			struct kv_crowd c = {.group = g->id, .domain = d};

			g->members =
				r->groups[g->id].members; /* a move helps only once it is done */
			if (find_crowd(p, g, &c))
				fn(ctx, &c);
		}
	}
	plan__free(p);
}
