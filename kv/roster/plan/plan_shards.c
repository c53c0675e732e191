/* Which shards move or merge, and when a group is added. A group's span is the number of its places.
 * New subtrees and large files lie anywhere, so the span is its share of future work. */
#include "base/check.h"
#include "base/env.h"
#include "kv/roster/kept.h"
#include "kv/roster/plan/plan_internal.h"

#define MERGED_SHARE 4u /* of a large group */
#define CHEAP_BYTES  (16 * PLAN_MIB) /* so much may move for a merge */
#define COLD_LOAD    5.0	     /* calls a second */

/* Times the mean load. Spreading begins at the first and goes on to the second, so that noise does
 * not begin it again. */
#define SKEW_BEGINS 1.9
#define SKEW_ENDS   1.4

#define PIECES	   8u /* of a share; spans differ by about one piece */
#define FEW_GROUPS 4u /* so many use the cores of one node better than one does */
#define JOINED_NS  (60 * NS_PER_S) /* nodes often come in batches, or to replace others */

/* ---- who may ---- */

static uint32_t width(const struct plan_shard *s)
{
	return s->to - s->from;
}

static uint32_t piece_width(const struct plan *p)
{
	return p->share / PIECES;
}

static bool is_free(const struct plan_group *g)
{
	return g->calm && !g->trades;
}

static bool is_well(const struct plan_group *g)
{
	for (uint32_t i = 0; i < g->members.count; i++)
		if (g->health[i] >= PLAN_SILENT)
			return false;
	return is_free(g) && !g->drains;
}

/* May the balancer change its shards now? */
static bool is_ready(const struct plan_group *g)
{
	return is_well(g) && !g->held;
}

static bool is_short(const struct plan *p, uint32_t span)
{
	return span + piece_width(p) / 2 < p->share;
}

static bool is_filling(const struct plan *p, const struct plan_group *g)
{
	return (g->fills || g->span == 0) && !g->drains && is_short(p, g->span);
}

uint32_t plan__lacks_room(const struct plan *p, const struct plan_group *g, double bytes)
{
	for (uint32_t i = 0; i < g->members.count; i++) {
		const struct plan_node *n = p->node[g->members.ids[i]];

		if (p->survey->of[n->id] && !plan__has_room_for(p, g, n, bytes))
			return n->id;
	}
	return 0;
}

/* Fills all of @out but `why`. False: @to cannot take @piece now. */
static bool move(const struct plan *p, const struct plan_shard *piece, const struct plan_group *to,
		 struct kv_step *out)
{
	if (to->shunned || plan__lacks_room(p, to, piece->has[PLAN_BYTES]))
		return false;
	if (p->skips_waits ? kv_kept_node(p->survey, p->roster, piece->group) != 0
			   : kv_kept_check(p->survey, p->roster, piece->group, NULL, NULL) != 0)
		return false;
	*out = (struct kv_step){.kind = KV_STEP_MOVE,
				.group = piece->group,
				.from = piece->from,
				.to = piece->to,
				.target = to->id,
				.fills = is_filling(p, to) && is_short(p, to->span + width(piece)),
				.bytes = (uint64_t)piece->has[PLAN_BYTES]};
	return true;
}

/* ---- by span ---- */

/* About @wanted places of @g in one piece, or as many as its widest shard has. */
static struct plan_shard places_of(const struct plan *p, const struct plan_group *g, uint32_t wanted)
{
	const struct plan_shard *best = NULL;
	uint32_t slack = piece_width(p) / 2;

	for (const struct plan_shard *s = p->shards; s < p->shards_end; s++) {
		if (s->group != g->id)
			continue;
		if (!best || (width(best) + slack < wanted ? width(s) > width(best)
							   : width(s) + slack >= wanted &&
								     width(s) < width(best)))
			best = s;
	}
	CHECK(best != NULL);
	return width(best) <= wanted + slack ? *best : plan__part(best, best->to - wanted, true);
}

/* How far @span is above @level, but at least one piece. */
static uint32_t at_least_a_piece(const struct plan *p, uint32_t span, uint32_t level)
{
	return span > level + piece_width(p) ? span - level : piece_width(p);
}

static bool drain(const struct plan *p, const struct plan_group *g, struct kv_step *out)
{
	const struct plan_group *best = NULL;

	for (const struct plan_group *to = p->groups + 1; to < p->groups_end; to++) {
		struct plan_shard piece;

		if (to->drains || !is_free(to) || (best && best->span <= to->span))
			continue;
		piece = places_of(p, g, at_least_a_piece(p, p->share, to->span));
		if (move(p, &piece, to, out))
			best = to;
	}
	return best && plan__because(out, "group %u is draining", g->id);
}

bool plan__drain_groups(const struct plan *p, struct kv_step *out)
{
	for (const struct plan_group *g = p->groups + 1; g < p->groups_end; g++)
		if (g->drains && g->span > 0 && is_free(g) && drain(p, g, out))
			return true;
	return false;
}

/* A group with less than a piece to spare gives only if none has more, even one that is busy. One
 * that is held gives too: else it might hold up an operator's `groups add`. */
static const struct plan_group *widest_giver(const struct plan *p)
{
	const struct plan_group *best = NULL;
	uint32_t widest = 0;

	for (const struct plan_group *g = p->groups + 1; g < p->groups_end; g++) {
		if (g->trades && !g->drains && g->span > widest)
			widest = g->span;
		if (is_well(g) && g->span > p->share && (!best || g->span > best->span))
			best = g;
	}
	return best && (best->span >= widest || best->span >= p->share + piece_width(p)) ? best : NULL;
}

static bool fill(const struct plan *p, struct kv_step *out)
{
	const struct plan_group *from = widest_giver(p);

	for (const struct plan_group *g = p->groups + 1; from && g < p->groups_end; g++) {
		uint32_t spare = at_least_a_piece(p, from->span, p->share), lack = p->share - g->span;
		struct plan_shard piece;

		if (!is_filling(p, g) || !is_ready(g))
			continue;
		piece = places_of(p, from, spare < lack ? spare : lack);
		if (move(p, &piece, g, out))
			return plan__because(out, "group %u has %u %% of its share of the keys", g->id,
					     100 * g->span / p->share);
	}
	return false;
}

/* ---- by load and by bytes ---- */

struct relief {
	const struct plan_group *from, *to;
	enum plan_measure by;
	bool any_size; /* of the taker */
	struct plan_shard piece;
	double miss; /* of the piece against the best amount; below 0: there is none yet */
};

static bool evens_out(const struct relief *r, const struct plan_shard *piece, enum plan_measure by)
{
	return r->to->has[by] * PLAN_NOISE <= r->from->has[by] - piece->has[by];
}

static bool stays_small(const struct plan *p, const struct plan_group *to,
			const struct plan_shard *piece)
{
	return (to->has[PLAN_BYTES] + piece->has[PLAN_BYTES]) * PLAN_NOISE <= p->large;
}

static void consider(const struct plan *p, struct relief *r, const struct plan_shard *piece)
{
	double has = r->from->has[r->by], other = r->to->has[r->by], x = piece->has[r->by];
	double aim = (has - other) / 2, miss;

	if (x < has * PLAN_RELIEF_MIN || has - x - other < has * PLAN_RELIEF_MIN ||
	    !evens_out(r, piece, r->by))
		return;
	if (!r->any_size && !stays_small(p, r->to, piece) && !evens_out(r, piece, PLAN_BYTES))
		return;
	if (r->by == PLAN_LOAD && p->mean_load - other < aim)
		aim = p->mean_load - other;
	miss = x > aim ? x - aim : aim - x;
	if (r->miss < 0 || miss < r->miss) {
		r->miss = miss;
		r->piece = *piece;
	}
}

/* Chooses among the giver's shards and their halves. */
static bool find_piece(const struct plan *p, struct relief *r)
{
	r->miss = -1;
	for (const struct plan_shard *s = p->shards; s < p->shards_end; s++) {
		uint32_t median = s->median[r->by].place;

		if (s->group != r->from->id)
			continue;
		consider(p, r, s);
		for (unsigned upper = 0; median != KV_NO_PLACE && upper < 2; upper++) {
			const struct plan_shard half = plan__part(s, median, upper);

			consider(p, r, &half);
		}
	}
	return r->miss >= 0;
}

/* The taker is the group with the least, among those that can take a piece. */
static bool find_taker(const struct plan *p, struct relief *r, struct kv_step *out)
{
	const struct plan_group *best = NULL;

	for (r->to = p->groups + 1; r->to < p->groups_end; r->to++)
		if (is_ready(r->to) && r->to->measured &&
		    (!best || r->to->has[r->by] < best->has[r->by]) && find_piece(p, r) &&
		    move(p, &r->piece, r->to, out))
			best = r->to;
	return best != NULL;
}

static bool is_hot(const struct plan_group *g)
{
	return g->hot && g->has[PLAN_LOAD] >= KV_LOAD_HOT;
}

static bool has_too_much(const struct plan *p, const struct plan_group *g, enum plan_measure by)
{
	if (by == PLAN_BYTES)
		return g->has[by] > p->large;
	return is_hot(g) && g->has[by] > p->mean_load * (g->stable ? SKEW_BEGINS : SKEW_ENDS);
}

static bool tell_excess(const struct plan *p, const struct plan_group *g, enum plan_measure by,
			struct kv_step *out)
{
	if (by == PLAN_BYTES && g->has[by] <= PLAN_LARGE)
		return plan__because(out, "group %u holds %.0f MiB, over an eighth of a disk", g->id,
				     g->has[by] / PLAN_MIB);
	if (by == PLAN_BYTES)
		return plan__because(out, "group %u holds %.1f GiB, more than %.0f", g->id,
				     g->has[by] / 1024 / PLAN_MIB, PLAN_LARGE / 1024 / PLAN_MIB);
	return plan__because(out, "group %u serves %.0f calls a second, the mean is %.0f", g->id,
			     g->has[by], p->mean_load);
}

static bool relieve(const struct plan *p, enum plan_measure by, struct kv_step *out)
{
	const struct plan_group *best = NULL;

	for (const struct plan_group *g = p->groups + 1; g < p->groups_end; g++) {
		struct relief r = {.from = g, .by = by};

		if (has_too_much(p, g, by) && is_ready(g) && g->measured && !is_filling(p, g) &&
		    (!best || g->has[by] > best->has[by]) && find_taker(p, &r, out))
			best = g;
	}
	return best && tell_excess(p, best, by, out);
}

/* ---- more groups ---- */

static bool add_group(const struct plan *p, struct kv_step *out)
{
	*out = (struct kv_step){.kind = KV_STEP_GROUP, .group = plan__group_count(p)};
	for (const struct plan_group *g = p->groups + 1; g < p->groups_end; g++)
		if (g->drains) /* an operator wants fewer */
			return false;
	return out->group < GROUPS_MAX && !p->silence && plan__choose_founders(p, &out->members);
}

static uint32_t count_usable(const struct plan *p)
{
	uint32_t count = 0;

	for (const struct plan_node *n = p->nodes; n < p->nodes_end; n++)
		count += n->usable;
	return count;
}

/* `init` was told how many groups its own nodes should have. */
static bool add_for_nodes(const struct plan *p, struct kv_step *out)
{
	uint32_t nodes = count_usable(p), groups = plan__group_count(p) - 1;

	for (const struct plan_node *n = p->nodes; n < p->nodes_end; n++)
		if (n->usable && (p->survey->of[n->id]->uptime_ns < JOINED_NS ||
				  p->survey->of[n->id]->first_nodes >= nodes))
			return false;
	return groups < nodes && nodes >= p->roster->replicas && add_group(p, out) &&
	       plan__because(out, "%u nodes have %u %s to lead", nodes, groups,
			     groups == 1 ? "group" : "groups");
}

static bool needs_empty_group(const struct plan *p, const struct plan_group *g, enum plan_measure by)
{
	static const struct plan_group empty;
	struct relief r = {.from = g, .to = &empty, .by = by, .any_size = true};
	uint32_t groups = plan__group_count(p) - 1;
	struct kv_step unused;

	if (by == PLAN_BYTES)
		return g->has[by] > PLAN_LARGE && find_piece(p, &r);
	if (is_hot(g) && (groups < FEW_GROUPS || groups < count_usable(p)))
		return find_piece(p, &r);
	return has_too_much(p, g, by) && find_taker(p, &r, &unused);
}

/* Groups never end. So one is added only if all that exist could have taken a piece, and none did. */
static bool add_for_relief(const struct plan *p, struct kv_step *out)
{
	for (const struct plan_group *g = p->groups + 1; g < p->groups_end; g++)
		if (!is_ready(g) || !g->measured || g->shunned || is_filling(p, g))
			return false;
	for (const struct plan_group *g = p->groups + 1; g < p->groups_end; g++)
		for (enum plan_measure by = 0; by < PLAN_MEASURES; by++)
			if (needs_empty_group(p, g, by))
				return add_group(p, out) && tell_excess(p, g, by, out);
	return false;
}

/* ---- merging ---- */

static bool is_cold(const struct plan *p, const struct plan_shard *s)
{
	const struct plan_group *g = &p->groups[s->group];

	return s->has[PLAN_LOAD] < COLD_LOAD && g->measured && g->stable && is_ready(g) &&
	       !is_filling(p, g);
}

/* Such a move is not worth a group that is hot, large, or far from its share afterwards. */
static bool move_to_merge(const struct plan *p, const struct plan_shard *s,
			  const struct plan_shard *neighbour, struct kv_step *out)
{
	const struct plan_group *from = &p->groups[s->group], *to = &p->groups[neighbour->group];
	uint32_t span = to->span + width(s);

	if (from->shards <= KV_SHARDS_PER_GROUP || s->has[PLAN_BYTES] > CHEAP_BYTES ||
	    !stays_small(p, to, s) ||
	    (to->has[PLAN_LOAD] + s->has[PLAN_LOAD]) * PLAN_NOISE > KV_LOAD_HOT)
		return false;
	if (is_short(p, from->span - width(s)) ||
	    (span > from->span && span > p->share + piece_width(p) / 2) || !move(p, s, to, out))
		return false;
	out->place = s < neighbour ? s->to : s->from;
	return true;
}

static bool merge(const struct plan *p, bool may_move, struct kv_step *out)
{
	for (const struct plan_shard *s = p->shards; s + 1 < p->shards_end; s++) {
		if (!is_cold(p, s) || !is_cold(p, s + 1) ||
		    s[0].has[PLAN_BYTES] + s[1].has[PLAN_BYTES] > p->large / MERGED_SHARE)
			continue;
		*out = (struct kv_step){.kind = KV_STEP_MERGE,
					.group = s->group,
					.from = s->from,
					.to = s[1].to,
					.place = s->to};
		if (s[0].group == s[1].group ||
		    (may_move && (move_to_merge(p, s, s + 1, out) || move_to_merge(p, s + 1, s, out))))
			return plan__because(out, "the shards %04x and %04x are cold and small", s->from,
					     s->to);
	}
	return false;
}

/* The map of `init` has nothing to tidy. */
bool plan__balance_shards(const struct plan *p, struct kv_step *out)
{
	if (!p->roster->reshaped &&
	    !kv_has(kv_survey_level(p->survey, p->roster, KV_LEVEL_ROSTER), KV_FEATURE_SHARDS))
		return false;
	if (count_usable(p) == 1) /* a move would relieve no disk and no processor */
		return fill(p, out) || (p->roster->reshaped && merge(p, false, out));
	return add_for_nodes(p, out) || relieve(p, PLAN_BYTES, out) || relieve(p, PLAN_LOAD, out) ||
	       fill(p, out) || add_for_relief(p, out) || (p->roster->reshaped && merge(p, true, out));
}
