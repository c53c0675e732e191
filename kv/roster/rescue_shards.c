/* Who gets each place in a rescue (docs/internals/rescue-protocol.md, "Shards"). */
#include "kv/roster/rescue_internal.h"

static const struct kv_holdings *holdings_of(const struct kv_rescue *r, uint32_t group)
{
	static const struct kv_holdings nothing;

	return r->groups[group].fate == KV_FATE_EMPTY ? &nothing : &r->groups[group].holdings;
}

static uint32_t mapped_group(const struct kv_rescue *r, uint32_t place)
{
	return r->roster.shards[kv_roster_shard_of(&r->roster, place)].group;
}

/* A group takes part in one move at a time, and ids rise. So the last move of an owner is no earlier
 * than the one that brought it the place, and no later than the one that took the place away. */
static bool is_newer(const struct kv_holdings *a, const struct kv_holdings *b)
{
	return a->move != b->move ? a->move > b->move : a->reached > b->reached;
}

static bool was_never_taken(const struct kv_rescue *r, uint64_t move)
{
	for (uint32_t i = 1; i < r->roster.group_count; i++)
		if (holdings_of(r, i)->move == move && holdings_of(r, i)->reached == KV_REACHED_TAKING)
			return r->groups[i].fate == KV_FATE_INTACT;
	return false;
}

/* Does the map know of a move that came after this state? */
static bool has_moved_on(const struct kv_rescue *r, uint32_t group, uint32_t place)
{
	const struct kv_holdings *h = holdings_of(r, group);
	const struct kv_shard_move *m;

	if (h->move > r->roster.version || mapped_group(r, place) == group)
		return false;
	m = kv_roster_move_at(&r->roster, place);
	return !m || m->id != h->move || m->target != group;
}

static void claim(struct kv_rescue *r, uint32_t group, uint32_t place, enum kv_shard_fate fate)
{
	struct kv_rescue_place *p = &r->places[place];

	if (p->fate == KV_SHARD_LOST || is_newer(holdings_of(r, group), holdings_of(r, p->group)))
		*p = (struct kv_rescue_place){group, fate};
}

static void claim_all(struct kv_rescue *r, uint32_t group)
{
	const struct kv_holdings *h = holdings_of(r, group);
	bool is_cut = r->groups[group].fate == KV_FATE_CUT;
	enum kv_shard_fate leftover;

	for (uint32_t place = 0; place < KV_PLACES; place++)
		if (kv_places_have(h->owned, place))
			claim(r, group, place,
			      is_cut && has_moved_on(r, group, place) ? KV_SHARD_OUTDATED
								      : KV_SHARD_KEPT);
	if (h->reached != KV_REACHED_GIVEN)
		return;
	leftover = was_never_taken(r, h->move) ? KV_SHARD_KEPT : KV_SHARD_OUTDATED;
	for (uint32_t place = h->from; place < h->to; place++)
		claim(r, group, place, leftover);
}

/* An intact group that never gave a place away has forked before the move. The operator has chosen
 * its history, so its copy beats the target's. A group of one member cannot fork, and is only old. */
static void take_back(struct kv_rescue *r, uint32_t group)
{
	if (r->groups[group].fate != KV_FATE_INTACT || r->groups[group].members.count == 1)
		return;
	for (uint32_t place = 0; place < KV_PLACES; place++)
		if (r->places[place].group != group &&
		    kv_places_have(holdings_of(r, group)->owned, place) &&
		    has_moved_on(r, group, place) && !kv_roster_move_at(&r->roster, place))
			r->places[place] = (struct kv_rescue_place){group, KV_SHARD_OUTDATED};
}

void kv_rescue_plan_shards(struct kv_rescue *r)
{
	bool has_changed = r->roster.reshaped;

	r->group_count = r->roster.group_count;
	for (uint32_t i = 0; i < r->roster.group_count; i++) {
		has_changed |= holdings_of(r, i)->move != 0;
		if (holdings_of(r, i)->group_count > r->group_count)
			r->group_count = holdings_of(r, i)->group_count;
	}
	mem_free(r->places);
	r->places = NULL;
	if (!has_changed && r->group_count == r->roster.group_count)
		return;
	r->places = mem_must_alloc(sizeof(*r->places) * KV_PLACES);
	for (uint32_t place = 0; place < KV_PLACES; place++)
		r->places[place] = (struct kv_rescue_place){mapped_group(r, place), KV_SHARD_LOST};
	for (uint32_t group = 1; group < r->roster.group_count; group++)
		claim_all(r, group);
	for (uint32_t group = 1; group < r->roster.group_count; group++)
		take_back(r, group);
}

/* ---- the result ---- */

bool kv_rescue_map_is_wrong(const struct kv_rescue *r)
{
	for (uint32_t group = 1; group < r->roster.group_count; group++)
		if (holdings_of(r, group)->move > r->roster.version)
			return false; /* the map is only late */
	for (uint32_t place = 0; r->places && place < KV_PLACES; place++)
		if ((r->places[place].group != mapped_group(r, place) ||
		     r->places[place].fate != KV_SHARD_KEPT) &&
		    !kv_roster_move_at(&r->roster, place))
			return true;
	return false;
}

bool kv_rescue_next_shard(const struct kv_rescue *r, struct kv_rescue_shard *s)
{
	const struct kv_rescue_place *p;
	uint32_t end;

	if (!r->places || s->to == KV_PLACES)
		return false;
	p = &r->places[s->to];
	end = kv_roster_shard_end(&r->roster, kv_roster_shard_of(&r->roster, s->to));
	*s = (struct kv_rescue_shard){s->to, s->to + 1, p->group, p->fate};
	while (s->to < end && r->places[s->to].group == p->group && r->places[s->to].fate == p->fate)
		s->to++;
	return true;
}

void kv_rescue_places_of(const struct kv_rescue *r, uint32_t group, uint8_t out[KV_PLACES_SIZE])
{
	memset(out, 0, KV_PLACES_SIZE);
	for (uint32_t place = 0; place < KV_PLACES; place++)
		if (r->places[place].group == group)
			kv_places_add(out, place);
}

void rescue__reshape(const struct kv_rescue *r, struct kv_roster *next)
{
	const struct kv_members founder = {1, {r->groups[0].heir}};
	struct kv_rescue_shard s = {0};

	next->move_count = next->shard_count = 0;
	next->shards = mem_must_realloc(next->shards, sizeof(*next->shards) * KV_PLACES);
	while (kv_rescue_next_shard(r, &s)) {
		next->shards[next->shard_count++] = (struct kv_shard){s.from, s.group};
		next->reshaped |= s.group != mapped_group(r, s.from);
	}
	next->reshaped |= next->shard_count != r->roster.shard_count;
	while (next->group_count < r->group_count)
		kv_roster_add_group(next, &founder);
}
