/* The shards in the planner's picture, and what a step does to them. */
#include "base/check.h"
#include "base/mem.h"
#include "kv/roster/plan/plan_internal.h"

/* ---- drawing ---- */

static void draw_shard(struct plan *p, uint32_t index)
{
	const struct kv_shard *listed = &p->roster->shards[index];
	const struct kv_shard_report *x = kv_survey_shard(p->survey, p->roster, index);
	struct plan_group *g = &p->groups[listed->group];
	struct plan_shard *s = &p->shards[index];

	*s = (struct plan_shard){.from = listed->from,
				 .to = kv_roster_shard_end(p->roster, index),
				 .group = listed->group,
				 .median = {{KV_NO_PLACE, 0}, {KV_NO_PLACE, 0}}};
	g->measured &= x != NULL;
	if (!x) {
		s->has[PLAN_BYTES] = (double)g->bytes * (s->to - s->from) / g->span;
		return;
	}
	s->has[PLAN_LOAD] = (double)x->load;
	s->has[PLAN_BYTES] = (double)x->bytes;
	s->median[PLAN_LOAD] = x->by_load;
	s->median[PLAN_BYTES] = x->by_bytes;
}

static void take_room(struct plan *p, const struct plan_group *g, double bytes)
{
	for (uint32_t i = 0; i < g->members.count; i++)
		p->node[g->members.ids[i]]->room -= bytes;
}

static void draw_move(struct plan *p, const struct kv_shard_move *move)
{
	struct plan_shard *s = &p->shards[kv_roster_shard_of(p->roster, move->from)];
	struct plan_group *target = &p->groups[move->target];
	const struct kv_group_report *x = kv_survey_replica(p->survey, target->leader, target->id);
	double left = s->has[PLAN_BYTES] - (x ? (double)x->imported : 0);

	p->groups[move->source].trades = target->trades = true;
	if (move->stage != KV_SHARD_COPYING)
		return;
	s->group = move->target;
	take_room(p, target, left > 0 ? left : 0);
}

static void tally(struct plan *p)
{
	uint32_t takers = 0;

	p->mean_load = 0;
	for (struct plan_group *g = p->groups + 1; g < p->groups_end; g++) {
		g->span = g->shards = 0;
		g->has[PLAN_LOAD] = g->has[PLAN_BYTES] = 0;
		takers += !g->drains;
		p->mean_load += g->load;
	}
	for (const struct plan_shard *s = p->shards; s < p->shards_end; s++) {
		struct plan_group *g = &p->groups[s->group];

		g->span += s->to - s->from;
		g->shards++;
		g->has[PLAN_LOAD] += s->has[PLAN_LOAD];
		g->has[PLAN_BYTES] += s->has[PLAN_BYTES];
	}
	p->mean_load /= takers ? takers : 1;
	p->share = KV_PLACES / (takers ? takers : 1);
}

void plan__draw_map(struct plan *p)
{
	const struct kv_roster *r = p->roster;

	p->shards = mem_must_alloc(sizeof(*p->shards) * (r->shard_count + 1));
	p->shards_end = p->shards + r->shard_count;
	for (uint32_t i = 0; i < r->shard_count; i++)
		p->groups[r->shards[i].group].span += kv_roster_shard_end(r, i) - r->shards[i].from;
	for (struct plan_group *g = p->groups + 1; g < p->groups_end; g++) {
		const struct kv_group_report *x = kv_survey_replica(p->survey, g->leader, g->id);

		g->drains = r->groups[g->id].drains;
		g->held = r->groups[g->id].held;
		g->fills = r->groups[g->id].fills;
		g->shunned = p->survey->shunned[g->id];
		g->measured = x && (x->measured || g->span == 0);
		g->hot = x && x->hot;
		g->stable = x && x->stable;
	}
	for (uint32_t i = 0; i < r->shard_count; i++)
		draw_shard(p, i);
	for (uint32_t i = 0; i < r->move_count; i++)
		draw_move(p, &r->moves[i]);
	tally(p);
}

/* ---- looking ahead ---- */

struct plan_shard *plan__shard_at(const struct plan *p, uint32_t place)
{
	struct plan_shard *s = p->shards;

	while (s->to <= place)
		s++;
	return s;
}

/* Nobody knows where the load of a part lies. Its bytes most likely lie evenly. */
struct plan_shard plan__part(const struct plan_shard *s, uint32_t place, bool upper)
{
	struct plan_shard part = *s;

	CHECK(s->from < place && place < s->to);
	*(upper ? &part.from : &part.to) = place;
	for (unsigned k = 0; k < PLAN_MEASURES; k++) {
		double below = place == s->median[k].place
				       ? (double)s->median[k].below
				       : s->has[k] * (place - s->from) / (s->to - s->from);

		part.has[k] = upper ? s->has[k] - below : below;
		part.median[k] = (struct kv_median){KV_NO_PLACE, 0};
	}
	if (part.to - part.from > 1 && s->median[PLAN_BYTES].place != KV_NO_PLACE)
		part.median[PLAN_BYTES] = (struct kv_median){(part.from + part.to) / 2,
							     (uint64_t)(part.has[PLAN_BYTES] / 2)};
	return part;
}

static void split(struct plan *p, uint32_t place)
{
	size_t count = (size_t)(p->shards_end - p->shards);
	struct plan_shard *s;

	p->shards = mem_must_realloc(p->shards, sizeof(*s) * (count + 1));
	p->shards_end = p->shards + count + 1;
	s = plan__shard_at(p, place);
	memmove(s + 1, s, sizeof(*s) * (size_t)(p->shards_end - s - 1));
	s[1] = plan__part(s, place, true);
	s[0] = plan__part(s, place, false);
}

static void merge(struct plan *p, uint32_t place)
{
	struct plan_shard *s = plan__shard_at(p, place - 1);

	s->to = s[1].to;
	for (unsigned k = 0; k < PLAN_MEASURES; k++) {
		s->median[k] = (struct kv_median){place, (uint64_t)s->has[k]};
		s->has[k] += s[1].has[k];
	}
	p->shards_end--;
	memmove(s + 1, s + 2, sizeof(*s) * (size_t)(p->shards_end - s - 1));
}

static void move(struct plan *p, const struct kv_step *step)
{
	struct plan_group *source = &p->groups[step->group], *target = &p->groups[step->target];
	struct plan_shard *s = plan__shard_at(p, step->from);
	double load = s->has[PLAN_LOAD] < source->load ? s->has[PLAN_LOAD] : source->load;

	s->group = target->id;
	source->load -= load;
	target->load += load;
	source->bytes -= step->bytes < source->bytes ? step->bytes : source->bytes;
	target->bytes += step->bytes;
	take_room(p, source, -s->has[PLAN_BYTES]);
	take_room(p, target, s->has[PLAN_BYTES]);
	source->stable = target->stable = false;
	target->fills = step->fills;
	if (step->place)
		merge(p, step->place);
}

static void add_group(struct plan *p, const struct kv_step *step)
{
	p->groups = mem_must_realloc(p->groups, sizeof(*p->groups) * (step->group + 1));
	p->groups_end = p->groups + step->group + 1;
	p->groups[step->group] = (struct plan_group){.id = step->group,
						     .members = step->members,
						     .leader = step->members.ids[0],
						     .calm = true,
						     .measured = true};
}

void plan__change_map(struct plan *p, const struct kv_step *step)
{
	if (step->kind == KV_STEP_SPLIT)
		split(p, step->place);
	else if (step->kind == KV_STEP_MERGE)
		merge(p, step->place);
	else if (step->kind == KV_STEP_MOVE)
		move(p, step);
	else
		add_group(p, step);
	tally(p);
}

/* ---- the roster ---- */

static void cut(struct kv_roster *r, uint32_t place)
{
	if (place < KV_PLACES && r->shards[kv_roster_shard_of(r, place)].from != place)
		kv_roster_split(r, place);
}

void kv_plan_apply(struct kv_roster *r, const struct kv_step *step)
{
	CHECK(step->kind != KV_STEP_LEAD && step->kind != KV_STEP_SPLIT);
	if (step->kind == KV_STEP_MEMBERS) {
		kv_roster_begin_move(r, step->group, &step->members);
	} else if (step->kind == KV_STEP_GROUP) {
		kv_roster_add_group(r, &step->members);
	} else if (step->kind == KV_STEP_MERGE) {
		kv_roster_merge(r, step->place);
	} else {
		cut(r, step->from);
		cut(r, step->to);
		kv_roster_begin_shard_move(r, kv_roster_shard_of(r, step->from), step->target)->joins =
			step->place;
		r->groups[step->target].fills = step->fills;
	}
}
