/* Which disk fills first. Keys are hashed over all places, so a disk fills at a pace that follows
 * the spans of its groups. Its *reach* is how much the whole store can grow until the disk is full.
 * The reach needs no size of a group, and so it is as fresh as the nodes' accounts. */
#include <float.h>

#include "kv/roster/plan/plan_internal.h"

#define AMPLE_BYTES_MIN (16 * 1024 * PLAN_MIB) /* a young store doubles faster than replicas move  \
						*/
#define FREE_NOISE 1.25 /* over 1.1 / 0.9: each free space may be off by a tenth */

/* ---- measures ---- */

static double pace(const struct plan_group *g)
{
	return (g->span + 1.0) / KV_PLACES; /* meta has no places, and grows a little */
}

void plan__tally_disks(struct plan *p)
{
	double stored = 0;
	bool known = true;

	for (struct plan_node *n = p->nodes; n < p->nodes_end; n++) {
		n->own_disk = (struct plan_disk){0}; /* a shared one belongs to its first node */
		n->disk->free += n->room + n->vacated - n->doubt;
		known &= !n->usable || p->survey->of[n->id]->account.known;
	}
	for (const struct plan_group *g = p->groups; g < p->groups_end; g++) {
		stored += (double)g->bytes;
		for (uint32_t i = 0; i < g->members.count; i++)
			p->node[g->members.ids[i]]->disk->pace += pace(g);
	}
	p->ample = !known ? 0 : stored > AMPLE_BYTES_MIN ? stored : AMPLE_BYTES_MIN;
}

/* Of a node that holds a replica. */
static double reach(const struct plan_node *n)
{
	return n->disk->free > 0 ? n->disk->free / n->disk->pace : 0;
}

/* Errs on the low side, and may be negative. */
static double reach_with(const struct plan_node *n, const struct plan_group *g)
{
	return (n->disk->free - n->doubt - plan__room_needed((double)g->bytes)) /
	       (n->disk->pace + pace(g));
}

static double reach_without(const struct plan_node *n, const struct plan_group *g)
{
	double rest = n->disk->pace - pace(g);

	return rest > 0 ? (n->disk->free + (double)g->bytes) / rest : DBL_MAX;
}

bool plan__keeps_reach(const struct plan *p, const struct plan_group *g,
		       const struct plan_node *from, const struct plan_node *to)
{
	return p->ample == 0 || from->disk == to->disk ||
	       reach_with(to, g) > reach(from) * FREE_NOISE ||
	       reach_with(to, g) > p->ample * PLAN_NOISE;
}

/* ---- takers ---- */

/* The new member for index @at of @m that has the longest reach afterwards, if that is clearly
 * longer than @least. It is on another disk than @rival, and it clashes no more. */
static const struct plan_node *roomiest(const struct plan *p, const struct plan_group *g,
					const struct kv_members *m, uint32_t at,
					const struct plan_node *rival, double least)
{
	uint32_t clashes = plan__clashes(p, m, at, rival);
	double longest = least > 0 ? least * PLAN_NOISE : 0;
	const struct plan_node *best = NULL;

	for (const struct plan_node *n = p->nodes; n < p->nodes_end; n++) {
		if (!n->usable || reach_with(n, g) <= longest || n->disk == rival->disk)
			continue;
		if (plan__is_busy(n) || plan__clashes(p, m, at, n) > clashes ||
		    !plan__can_join(p, g, m, n))
			continue;
		longest = reach_with(n, g);
		best = n;
	}
	return best;
}

uint32_t plan__prefer_space(const struct plan *p, const struct plan_group *g,
			    const struct kv_members *m, uint32_t at, const struct plan_node *n)
{
	const struct plan_node *better = NULL;

	if (p->ample > 0 && reach_with(n, g) < p->ample)
		better = roomiest(p, g, m, at, n, reach_with(n, g));
	return better ? better->id : n->id;
}

/* ---- the rule ---- */

struct escape {	      /* the best move so far */
	double reach; /* of the giver; the shortest wins */
	double after; /* the shorter reach of giver and taker afterwards; then the longest wins */
	bool found;
};

static void consider(const struct plan *p, const struct plan_group *g, uint32_t at,
		     struct escape *best, struct kv_step *out)
{
	const struct plan_node *from = p->node[g->members.ids[at]], *to;
	struct escape e = {.reach = reach(from), .after = reach_without(from, g)};
	struct kv_members members = g->members;

	if (e.reach >= p->ample || (best->found && e.reach > best->reach) || from->id == g->wish)
		return;
	if (g->span == 0 && e.reach > 0) /* this move gains no time, but meta must stay writable */
		return;
	to = roomiest(p, g, &g->members, at, from, e.reach);
	if (!to)
		return;
	e.after = reach_with(to, g) < e.after ? reach_with(to, g) : e.after;
	if (best->found && e.reach == best->reach && e.after <= best->after)
		return;
	members.ids[at] = to->id;
	if (!plan__change(p, g, &members, out))
		return;
	e.found = plan__because(out, "node %u has %.0f MiB free, and fills sooner than node %u",
				from->id, from->room > 0 ? from->room / PLAN_MIB : 0, to->id);
	*best = e;
}

bool plan__balance_space(const struct plan *p, struct kv_step *out)
{
	struct escape best = {0};

	for (const struct plan_group *g = p->groups; g < p->groups_end; g++) {
		if (!g->calm || g->trades || !plan__may_spread(p, g))
			continue;
		for (uint32_t i = 0; i < g->members.count; i++)
			consider(p, g, i, &best, out);
	}
	return best.found;
}
