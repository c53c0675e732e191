/* Who leads. Steps by load lower the overload: the sum of squares of what nodes serve above a line
 * between LOAD_LIGHT and LOAD_HEAVY. Steps by count never raise it. Both hold for the true loads if
 * each measured one is off by at most a fifth, so neither kind undoes the other. */
#include "base/mem.h"
#include "kv/roster/plan/plan_internal.h"

#define LOAD_HEAVY                                                                                 \
	24000.0 /* calls a second; more than a single caller makes through a mount */
#define LOAD_LIGHT (LOAD_HEAVY / PLAN_NOISE)
#define LOAD_RATIO                                                                                 \
	2.0 /* between the load that a node keeps and that of the node that relieves it */

static void hand_over(const struct plan_group *g, uint32_t to, struct kv_step *out)
{
	*out = (struct kv_step){.kind = KV_STEP_LEAD, .group = g->id, .leader = to};
}

/* The survey may not show a young step yet. */
static uint32_t leads_at_most(const struct plan_node *n)
{
	return n->leads + n->may_lead;
}

/* ---- repairs ---- */

static bool must_wait(const struct plan *p, const struct plan_group *g, uint32_t heir)
{
	return g->id == 0 && p->survey->heir_waits[heir];
}

static uint32_t successor(const struct plan *p, const struct plan_group *g)
{
	uint32_t best = 0, lowest = UINT32_MAX;

	for (uint32_t i = 0; i < g->members.count; i++) {
		const struct plan_node *n = p->node[g->members.ids[i]];
		uint32_t rank = (uint32_t)g->health[i] * GROUPS_MAX + leads_at_most(n);

		/* Equals take turns, for the counts do not show young steps. */
		rank = rank * GROUP_REPLICAS_MAX + (g->id + i) % g->members.count;
		if (g->health[i] <= PLAN_YOUNG && rank < lowest && !must_wait(p, g, n->id)) {
			lowest = rank;
			best = n->id;
		}
	}
	return best;
}

bool plan__repair_leaders(const struct plan *p, struct kv_step *out)
{
	for (const struct plan_group *g = p->groups; g < p->groups_end; g++) {
		if (!g->calm)
			continue;
		if (g->wish != g->leader && kv_members_have(&g->members, g->wish) &&
		    plan__health(g, g->wish) == PLAN_FIT && !must_wait(p, g, g->wish)) {
			hand_over(g, g->wish, out);
			return plan__because(out, "an operator chose node %u", g->wish);
		}
		if (plan__health(g, g->leader) >= PLAN_LEAVING && successor(p, g)) {
			hand_over(g, successor(p, g), out);
			return plan__because(out, "node %u %s", g->leader,
					     plan__trouble(p, g, g->leader));
		}
	}
	return false;
}

/* ---- single steps ---- */

struct handover { /* one that the balancer may choose */
	const struct plan_group *group;
	const struct plan_node *from, *to;
};

struct choices {
	struct handover *all, *end;
};

/* Meta is left out: it is nearly idle, and the steward would move with it. */
static void list_choices(const struct plan *p, struct choices *c)
{
	c->all = mem_must_alloc(sizeof(*c->all) * plan__group_count(p) * GROUP_REPLICAS_MAX);
	c->end = c->all;
	for (const struct plan_group *g = p->groups + 1; g < p->groups_end; g++) {
		if (!g->calm || g->wish == g->leader)
			continue;
		for (uint32_t i = 0; i < g->members.count; i++)
			if (g->health[i] == PLAN_FIT && g->members.ids[i] != g->leader)
				*c->end++ = (struct handover){g, p->node[g->leader],
							      p->node[g->members.ids[i]]};
	}
}

static double load_kept(const struct handover *h)
{
	return h->from->load - h->group->load;
}

static bool adds_no_overload(const struct handover *h)
{
	return h->group->load == 0 || h->to->load + h->group->load < LOAD_LIGHT ||
	       h->to->load * PLAN_NOISE <= load_kept(h);
}

/* By how much the busier of the two nodes gets less busy; 0 if that is not worth a step. */
static double relief(const struct handover *h)
{
	double gain = load_kept(h) - h->to->load;

	if (h->from->may_lead || h->to->may_lead)
		return 0;
	if (h->from->load <= LOAD_HEAVY || load_kept(h) < h->to->load * LOAD_RATIO)
		return 0;
	gain = gain < h->group->load ? gain : h->group->load;
	return gain < h->from->load * PLAN_RELIEF_MIN ? 0 : gain;
}

/* How many more groups the giver leads; 0 if the step would not even that out. */
static double surplus(const struct handover *h)
{
	if (h->from->leads < leads_at_most(h->to) + 2 || !adds_no_overload(h))
		return 0;
	return h->from->leads - leads_at_most(h->to);
}

static const struct handover *best_by(const struct choices *c,
				      double (*worth)(const struct handover *))
{
	const struct handover *best = NULL;
	double highest = 0;

	for (const struct handover *h = c->all; h < c->end; h++) {
		if (worth(h) > highest) {
			highest = worth(h);
			best = h;
		}
	}
	return best;
}

/* ---- chains ---- */

/* Searches, breadth first, a shortest chain of hand-overs from a node that leads at least @few + 2
 * groups to one that leads @few. Returns its last link: after that step, the shortest chain is
 * shorter. */
static const struct handover *chain_to(const struct plan *p, const struct choices *c, uint32_t few)
{
	uint16_t depth[NODES_MAX] = {0};
	bool grew = false;

	for (const struct plan_node *n = p->nodes; n < p->nodes_end; n++) {
		depth[n->id] = n->leads >= few + 2;
		grew |= n->leads >= few + 2;
	}
	for (uint16_t d = 1; grew; d++) {
		grew = false;
		for (const struct handover *h = c->all; h < c->end; h++) {
			if (depth[h->from->id] != d || depth[h->to->id] != 0)
				continue;
			if (h->to->leads <= few)
				return h;
			depth[h->to->id] = (uint16_t)(d + 1);
			grew = true;
		}
	}
	return NULL;
}

/* Load may hold a chain up, but never chooses it: else noise could send a leadership to and fro. */
static const struct handover *next_link(const struct plan *p, const struct choices *c)
{
	bool occurs[GROUPS_MAX] = {false};

	for (const struct plan_node *n = p->nodes; n < p->nodes_end; n++) {
		if (n->may_lead)
			return NULL;
		occurs[n->leads] |= n->usable;
	}
	for (uint32_t few = 0; few < plan__group_count(p); few++) {
		const struct handover *h = occurs[few] ? chain_to(p, c, few) : NULL;

		if (h)
			return adds_no_overload(h) ? h : NULL;
	}
	return NULL;
}

static bool choose_handover(const struct plan *p, const struct choices *c, struct kv_step *out)
{
	const struct handover *h = best_by(c, relief);

	if (h) {
		hand_over(h->group, h->to->id, out);
		return plan__because(out, "node %u serves %.0f calls a second, node %u serves %.0f",
				     h->from->id, h->from->load, h->to->id, h->to->load);
	}
	h = best_by(c, surplus);
	if (h) {
		hand_over(h->group, h->to->id, out);
		return plan__because(out, "node %u leads %u groups, node %u leads %u", h->from->id,
				     h->from->leads, h->to->id, h->to->leads);
	}
	h = next_link(p, c);
	if (!h)
		return false;
	hand_over(h->group, h->to->id, out);
	return plan__because(out, "node %u can then relieve a node that leads more groups",
			     h->from->id);
}

bool plan__balance_leaders(const struct plan *p, struct kv_step *out)
{
	struct choices c;
	bool found;

	list_choices(p, &c);
	found = choose_handover(p, &c, out);
	mem_free(c.all);
	return found;
}
