/* Where replicas go. The imbalance is the sum of replicas^2 / weight over all nodes; it is least
 * when replicas are proportional to weights. Meta is small and nearly idle: it counts half, and
 * stays. */
#include <stdlib.h>

#include "base/mem.h"
#include "base/random.h"
#include "kv/roster/kept.h"
#include "kv/roster/plan/plan_internal.h"

#define THRESHOLD                                                                                  \
	1.03 /* disks of nearly one size are equal, and some file systems vary their size */
#define LOG_BITS    16u
#define SAFE_COPIES 3u /* a further one is not worth a full disk */

/* ---- measures ---- */

double plan__fullness(const struct plan_node *n)
{
	return (2.0 * n->replicas - n->has_meta - 1) / n->weight;
}

/* By how much one more replica would add to the imbalance. */
static double price(const struct plan_node *n)
{
	return (2.0 * n->replicas - n->has_meta + 1) / n->weight;
}

/* For 0 < @x < 1. Unlike the C library's, it gives the same bits everywhere. */
static double minus_log2(double x)
{
	double result = 0, bit = 1;

	while (x < 1) {
		x *= 2;
		result++;
	}
	for (uint32_t i = 0; i < LOG_BITS; i++) {
		x *= x;
		bit /= 2;
		if (x >= 2) {
			x /= 2;
			result -= bit;
		}
	}
	return result;
}

/* Weighted rendezvous hashing (Schindelhauer, Schomaker 2005): the highest score wins. */
static double score(const struct plan_group *g, const struct plan_node *n)
{
	uint64_t state = (uint64_t)g->id << 32 | n->id;

	return n->weight / minus_log2(((double)(splitmix64(&state) >> 32) + 0.5) / 0x1p32);
}

/* ---- new members ---- */

static bool reports(const struct plan *p, const struct plan_group *g, const struct plan_node *n,
		    enum kv_holding what)
{
	const struct kv_report *report = p->survey->of[n->id];

	return report && kv_report_group(report, g->id)->holds == what;
}

bool plan__may_take(const struct plan *p, const struct plan_group *g, const struct plan_node *n)
{
	return n->usable && !kv_members_have(&g->members, n->id) &&
	       !reports(p, g, n, KV_HOLDS_DAMAGED) &&
	       kv_report_group(p->survey->of[n->id], g->id)->kept != n->id;
}

static bool has_free(const struct plan *p, const struct plan_group *g, const struct plan_node *n,
		     double bytes)
{
	return !n->full && n->room - n->kept >= bytes && !reports(p, g, n, KV_HOLDS_NO_ROOM);
}

/* After a copy that did not fit, a node still reports the bytes that the estimate lacked. The last
 * group of a full store may lack a little on an equal disk, and a learner takes that from its margin. */
bool plan__has_bare_room(const struct plan *p, const struct plan_group *g, const struct plan_node *n)
{
	const struct kv_report *r = p->survey->of[n->id];
	double excess = r ? (double)kv_report_group(r, g->id)->to_copy : 0;
	bool may_lack = r && r->account.known;

	return has_free(p, g, n, (double)g->bytes + excess - (may_lack ? n->doubt / 2 : 0));
}

bool plan__has_room_for(const struct plan *p, const struct plan_group *g, const struct plan_node *n,
			double bytes)
{
	return has_free(p, g, n, plan__room_needed(bytes));
}

bool plan__has_room(const struct plan *p, const struct plan_group *g, const struct plan_node *n)
{
	return plan__has_room_for(p, g, n, (double)g->bytes) && plan__has_bare_room(p, g, n);
}

bool plan__can_join(const struct plan *p, const struct plan_group *g, const struct kv_members *m,
		    const struct plan_node *n)
{
	return plan__has_room(p, g, n) && plan__may_take(p, g, n) && !kv_members_have(m, n->id);
}

bool plan__is_busy(const struct plan_node *n)
{
	return n->transfers >= PLAN_TRANSFERS_MAX;
}

/* Machines come first, then labels. The hash chooses among the nodes that the balancer would leave the
 * replica on. */
uint32_t plan__choose(const struct plan *p, const struct plan_group *g, const struct kv_members *m,
		      uint32_t at)
{
	uint32_t fewest = UINT32_MAX, best = 0;
	double lowest = 0, highest = 0;

	for (const struct plan_node *n = p->nodes; n < p->nodes_end; n++) {
		uint32_t clashes = plan__clashes(p, m, at, n);

		if ((clashes < fewest || (clashes == fewest && price(n) < lowest)) &&
		    plan__can_join(p, g, m, n)) {
			fewest = clashes;
			lowest = price(n);
			best = n->id;
		}
	}
	for (const struct plan_node *n = p->nodes; best && n < p->nodes_end; n++) {
		if (plan__is_busy(n) || price(n) > lowest * THRESHOLD ||
		    plan__clashes(p, m, at, n) != fewest)
			continue;
		if (score(g, n) > highest && plan__can_join(p, g, m, n)) {
			highest = score(g, n);
			best = n->id;
		}
	}
	return best ? plan__prefer_space(p, g, m, at, p->node[best]) : 0;
}

/* The estimate may be too low, so the most free space wins among nodes that clash equally. */
uint32_t plan__choose_for_repair(const struct plan *p, const struct plan_group *g,
				 const struct kv_members *m, uint32_t at)
{
	uint32_t best = plan__choose(p, g, m, at), fewest = UINT32_MAX;
	double most = 0;

	if (best || (at < m->count ? plan__votes(plan__health(g, m->ids[at])) : at >= SAFE_COPIES))
		return best;
	for (const struct plan_node *n = p->nodes; n < p->nodes_end; n++) {
		uint32_t clashes = plan__clashes(p, m, at, n);

		if (!plan__may_take(p, g, n) || kv_members_have(m, n->id) ||
		    !plan__has_bare_room(p, g, n))
			continue;
		if (clashes < fewest || (clashes == fewest && n->room > most)) {
			fewest = clashes;
			most = n->room;
			best = n->id;
		}
	}
	return best;
}

/* A dead node may return. Only an operator gives its kept copy up, by replacing the node. */
bool plan__risks_kept_copy(const struct plan *p, const struct plan_group *g,
			   const struct kv_members *to)
{
	if (!kv_kept_node(p->survey, p->roster, g->id))
		return false;
	for (const uint32_t *id = g->members.ids; id < g->members.ids + g->members.count; id++)
		if (!kv_members_have(to, *id) && p->node[*id]->state == KV_NODE_DEAD &&
		    kv_is_kept(p->survey, p->roster, g->id, *id))
			return true;
	return kv_kept_bars(p->survey, p->roster, g->id, to) != 0;
}

bool plan__change(const struct plan *p, const struct plan_group *g, const struct kv_members *to,
		  struct kv_step *out)
{
	uint32_t votes = 0, added = 0;

	if (!g->calm || plan__risks_kept_copy(p, g, to))
		return false;
	for (uint32_t i = 0; i < to->count; i++) {
		votes += plan__votes(plan__health(g, to->ids[i]));
		if (kv_members_have(&g->members, to->ids[i]))
			continue;
		if (plan__is_busy(p->node[to->ids[i]]) || plan__is_busy(p->node[g->leader]))
			return false;
		added++;
	}
	if (votes <= to->count / 2)
		return false;
	*out = (struct kv_step){
		.kind = KV_STEP_MEMBERS, .group = g->id, .members = *to, .bytes = g->bytes * added};
	return true;
}

/* ---- balance ---- */

bool plan__may_spread(const struct plan *p, const struct plan_group *g)
{
	bool waits_for_nodes = g->members.count == 1 && p->roster->replicas > 1;

	for (uint32_t i = 0; i < g->members.count; i++)
		if (g->health[i] >= PLAN_SILENT)
			return false;
	return g->leader && !g->pinned && !waits_for_nodes &&
	       !kv_kept_node(p->survey, p->roster, g->id);
}

struct replica_at { /* a replica that the balancer may move */
	const struct plan_group *group;
	const struct plan_node *node;
	uint32_t at, clashes;
	double fullness;
};

static int fullest_first(const void *a, const void *b)
{
	const struct replica_at *x = a, *y = b;

	if (x->fullness != y->fullness)
		return x->fullness > y->fullness ? -1 : 1;
	if (x->group != y->group)
		return x->group < y->group ? -1 : 1;
	return (int)x->at - (int)y->at;
}

static int cheapest_first(const void *a, const void *b)
{
	const struct plan_node *x = a, *y = b;

	if (price(x) != price(y))
		return price(x) < price(y) ? -1 : 1;
	return (int)x->id - (int)y->id;
}

struct market {
	struct replica_at *offers; /* fullest first */
	struct plan_node *takers;  /* cheapest first */
	uint32_t offer_count, taker_count;
	struct { /* some takers that differ in this domain */
		const struct plan_node *nodes[GROUP_REPLICAS_MAX];
		uint32_t count;
	} some[KV_DOMAINS];
};

static void note_domain(struct market *k, const struct plan_node *n, enum kv_domain d)
{
	uint32_t i = 0;

	while (i < k->some[d].count && k->some[d].nodes[i]->domain[d] != n->domain[d])
		i++;
	if (i == k->some[d].count && i < GROUP_REPLICAS_MAX)
		k->some[d].nodes[k->some[d].count++] = n;
}

static void list_takers(const struct plan *p, struct market *k)
{
	k->takers = mem_must_alloc(sizeof(*k->takers) * p->roster->node_count);
	for (const struct plan_node *n = p->nodes; n < p->nodes_end; n++) {
		if (!n->usable || plan__is_busy(n) || n->full || n->room < 0)
			continue;
		k->takers[k->taker_count++] = *n;
		for (enum kv_domain d = 0; d < KV_DOMAINS; d++)
			note_domain(k, n, d);
	}
	qsort(k->takers, k->taker_count, sizeof(*k->takers), cheapest_first);
}

/* Saves the search over all nodes in clusters that have fewer machines or labels than replicas. */
static bool may_clash_less(const struct plan *p, const struct market *k, const struct replica_at *x)
{
	const struct kv_members *m = &x->group->members;

	for (enum kv_domain d = 0; x->clashes > 0 && d < KV_DOMAINS; d++) {
		uint32_t now = plan__sharers(p, m, x->at, x->node, d);

		for (uint32_t i = 0; i < k->some[d].count; i++)
			if (plan__sharers(p, m, x->at, k->some[d].nodes[i], d) < now)
				return true;
	}
	return false;
}

static bool lowers_imbalance(const struct replica_at *x, const struct plan_node *to)
{
	return x->fullness > price(to) * THRESHOLD;
}

static void list_offers(const struct plan *p, struct market *k)
{
	k->offers =
		mem_must_alloc(sizeof(*k->offers) * plan__group_count(p) * GROUP_REPLICAS_MAX);
	for (const struct plan_group *g = p->groups; k->taker_count > 0 && g < p->groups_end; g++) {
		if (!plan__may_spread(p, g))
			continue;
		for (uint32_t i = 0; i < g->members.count; i++) {
			const struct plan_node *n = p->node[g->members.ids[i]];
			struct replica_at x = {g, n, i, plan__clashes(p, &g->members, i, n),
					       plan__fullness(n)};

			if (n->id != g->wish &&
			    (lowers_imbalance(&x, k->takers) || may_clash_less(p, k, &x)))
				k->offers[k->offer_count++] = x;
		}
	}
	qsort(k->offers, k->offer_count, sizeof(*k->offers), fullest_first);
}

static bool move(const struct plan *p, const struct replica_at *x, uint32_t node,
		 struct kv_step *out)
{
	struct kv_members to = x->group->members;

	to.ids[x->at] = node;
	return !x->group->trades && plan__change(p, x->group, &to, out);
}

static bool shares_less(const struct plan *p, const struct replica_at *x,
			const struct plan_node *to, enum kv_domain d)
{
	const struct kv_members *m = &x->group->members;

	return plan__sharers(p, m, x->at, to, d) < plan__sharers(p, m, x->at, x->node, d);
}

static bool tell_clash(const struct plan *p, const struct replica_at *x, const struct plan_node *to,
		       struct kv_step *out)
{
	const struct kv_members *m = &x->group->members;
	bool machine = shares_less(p, x, to, KV_MACHINE);
	enum kv_domain d = machine ? KV_MACHINE : KV_LABEL;
	struct slice name = plan__domain_name(p, x->node, d);

	return plan__because(out, "%u replicas %s %.*s", plan__sharers(p, m, x->at, x->node, d) + 1,
			     machine ? "are on the machine" : "have the label", (int)name.len, name.p);
}

static bool separate(const struct plan *p, const struct market *k, struct kv_step *out)
{
	for (const struct replica_at *x = k->offers; x < k->offers + k->offer_count; x++) {
		const struct plan_group *g = x->group;
		uint32_t to;

		if (!g->calm || plan__is_busy(p->node[g->leader]) || !may_clash_less(p, k, x))
			continue;
		to = plan__choose(p, g, &g->members, x->at);
		if (to && plan__clashes(p, &g->members, x->at, p->node[to]) < x->clashes &&
		    move(p, x, to, out))
			return tell_clash(p, x, p->node[to], out);
	}
	return false;
}

/* Only the fullest nodes give, even if @to must wait for them: another one would need a replica
 * back. */
static bool fill(const struct plan *p, const struct market *k, const struct plan_node *to,
		 struct kv_step *out)
{
	const struct plan_node *from = NULL;
	double fullest = 0, highest = -1;

	for (const struct replica_at *x = k->offers; x < k->offers + k->offer_count; x++) {
		const struct plan_group *g = x->group;
		double liking;

		if (x->fullness < fullest || !lowers_imbalance(x, to))
			break;
		if (plan__clashes(p, &g->members, x->at, to) > x->clashes)
			continue;
		if (g->id == 0 || !plan__can_join(p, g, &g->members, to) ||
		    !plan__keeps_reach(p, g, x->node, to))
			continue;
		fullest = x->fullness;
		if (!g->calm || plan__is_busy(p->node[g->leader]))
			continue;
		liking = score(g, to) / score(g, x->node);
		if (liking > highest && move(p, x, to->id, out)) {
			highest = liking;
			from = x->node;
		}
	}
	return from &&
	       plan__because(out, "node %u holds %u of the replicas, node %u holds %u%s", from->id,
			     from->replicas, to->id, to->replicas,
			     to->weight > from->weight * THRESHOLD ? " on a larger disk" : "");
}

bool plan__balance_replicas(const struct plan *p, struct kv_step *out)
{
	struct market k = {0};
	bool found;

	if (p->silence)
		return false;
	list_takers(p, &k);
	list_offers(p, &k);
	found = separate(p, &k, out);
	for (uint32_t i = 0; !found && i < k.taker_count; i++)
		found = fill(p, &k, &k.takers[i], out);
	mem_free(k.takers);
	mem_free(k.offers);
	return found;
}
