#include "tests/sim/sim_places.h"

#include <inttypes.h>

#include "base/bytes.h"
#include "base/u64.h"
#include "kv/node/node_internal.h"
#include "kv/replica/store_engine.h"
#include "kv/session.h"
#include "tests/sim/faults/sim_rescue.h"
#include "tests/sim/faults/sim_traps.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/sim_swarm.h"
#include "tests/sim/world/sim_disk.h"
#include "txn/machine/tsm_internal.h"

#define HOT_PLACES 64u
#define END_MAX_NS (240 * NS_PER_S)

struct gift { /* what a source had when it gave its places away */
	uint32_t from, to;
	uint64_t clock, digest;
	bool has_digest;
};

struct group {
	uint64_t slot, clock; /* behind its last entry */
	struct buf ranges; /* as stored */
	struct tsm_move move;
	struct gift gift;
	uint32_t places;
	size_t closed; /* so many of the closed sessions were seen to be refused */
};

struct book { /* of one history */
	uint32_t number;
	uint16_t owner[KV_PLACES]; /* 0: none */
	uint16_t last[KV_PLACES];
	struct group groups[SIM_GROUPS_MAX];
};

static struct book first, rescued;
static uint16_t hot[HOT_PLACES];
static uint64_t writes;
static uint64_t *closed;
static size_t closed_count;

/* ---- which history ---- */

/* NULL: a later rescue has replaced it. A group that is born after a rescue has no floor at first. */
static struct book *book_of(const struct tsm *t)
{
	uint64_t version, number;

	if (!sim_rescue_forked)
		return &first;
	version = kv_roster_version_of(sim_disk_small(sim_self()->machine->disk, "roster"));
	number = t->floor ? t->floor / KV_IDS_PER_NUMBER : KV_CLUSTER_NUMBER(version);
	if (number > rescued.number && t->floor) {
		memset(&rescued, 0, sizeof(rescued)); /* a literal would not fit on a fiber's stack */
		rescued.number = (uint32_t)number;
	}
	if (number == 0)
		return &first;
	return number == rescued.number ? &rescued : NULL;
}

/* After the fork, the first history has as many ends as the rescue and the dead make of it. */
static bool is_judged(const struct book *b)
{
	return b == &rescued || !sim_rescue_forked;
}

static void open_first(void)
{
	const struct kv_roster *r = sim_roster();

	for (uint32_t place = 0; place < KV_PLACES; place++)
		first.owner[place] = first.last[place] =
			(uint16_t)r->shards[kv_roster_shard_of(r, place)].group;
}

static struct book *first_book(void)
{
	if (!first.last[0])
		open_first();
	return &first;
}

/* ---- owners ---- */

static uint32_t place_of(struct slice bound)
{
	return bound.len < 2 ? (bound.len ? bound.p[0] << 8 : 0) : be16_get(bound.p);
}

static struct store_engine *store_of(const struct tsm *t)
{
	return container_of(t->cfg.store, struct store_engine, base);
}

static void check_give(const struct tsm *t, struct book *b, uint32_t from, uint32_t to)
{
	const struct kv_shard_move *m = kv_roster_move_of(sim_roster(), t->cfg.group);
	struct gift *gift = &b->groups[t->cfg.group].gift;

	if (b == &first && (!m || m->source != t->cfg.group || m->from != from || m->to != to))
		sim_violation("group %u gives %04x-%04x away, and the roster has no such move",
			      t->cfg.group, from, to);
	*gift = (struct gift){.from = from, .to = to, .clock = b->groups[t->cfg.group].clock};
	gift->has_digest = sim_places_digest(store_of(t)->group, from, to, &gift->digest);
}

/* Rules 9 and 11. */
static void check_take(const struct tsm *t, const struct book *b, uint32_t from, uint32_t to)
{
	const struct gift *gift = &b->groups[b->last[from]].gift;
	uint32_t group = t->cfg.group;
	uint64_t digest;

	if (gift->from != from || gift->to != to)
		sim_violation("group %u takes %04x-%04x, which nobody has given", group, from, to);
	if (tsm_clock(t) < gift->clock)
		sim_violation("group %u takes %04x-%04x with a clock behind the source's", group,
			      from, to);
	if (gift->has_digest && sim_places_digest(store_of(t)->group, from, to, &digest) &&
	    digest != gift->digest)
		sim_violation("group %u takes %04x-%04x with other keys than group %u gave", group,
			      from, to, b->last[from]);
}

static void change_hands(const struct tsm *t, struct book *b, uint32_t from, uint32_t to, bool takes)
{
	bool moves = is_judged(b) && t->entry_clock != 0; /* only a founding has no clock */
	uint32_t group = t->cfg.group;

	if (moves)
		sim_trace("group %u %s %04x-%04x", group, takes ? "takes" : "gives", from, to);
	for (uint32_t place = from; takes && is_judged(b) && place < to; place++)
		if (b->owner[place])
			sim_violation("groups %u and %u both own the place %04x", b->owner[place], group,
				      place);
	if (moves && takes)
		check_take(t, b, from, to);
	else if (moves)
		check_give(t, b, from, to);
	for (uint32_t place = from; place < to; place++) {
		b->owner[place] = takes ? (uint16_t)group : 0;
		b->last[place] = takes ? (uint16_t)group : b->last[place];
	}
}

static void note_ranges(const struct tsm *t, struct book *b)
{
	static bool owns[KV_PLACES];
	const struct store_engine *s = store_of(t);
	uint32_t group = t->cfg.group, count = 0;

	memset(owns, 0, sizeof(owns));
	for (const struct store_range *r = s->ranges; r < s->ranges + s->range_count; r++)
		for (uint32_t place = place_of(r->from); place < place_of(r->to); place++, count++)
			owns[place] = true;
	for (uint32_t from = 0, to; from < KV_PLACES; from = to) {
		bool had = b->owner[from] == group;

		for (to = from + 1; to < KV_PLACES; to++)
			if (owns[to] != owns[from] || (b->owner[to] == group) != had)
				break;
		if (owns[from] != had)
			change_hands(t, b, from, to, owns[from]);
	}
	b->groups[group].places = count;
	CHECK(buf_set(&b->groups[group].ranges, buf_slice(&s->encoded)) == 0);
}

static void check_map(const struct book *b, const struct kv_roster *r)
{
	for (uint32_t i = 0; i < r->shard_count; i++) {
		for (uint32_t place = r->shards[i].from; place < kv_roster_shard_end(r, i); place++) {
			const struct kv_shard_move *m;

			if (b->owner[place] == r->shards[i].group)
				continue;
			m = kv_roster_move_at(r, place);
			if (!m || m->stage == KV_SHARD_SWITCHED)
				sim_violation("the map names group %u for the place %04x, and its "
					      "owner is %u", r->shards[i].group, place, b->owner[place]);
		}
	}
}

uint32_t sim_places_last_owner(uint32_t place)
{
	return place < KV_PLACES ? first_book()->last[place] : 0;
}

/* ---- writes ---- */

static bool is_idle(const struct tsm_move *m)
{
	return !m->cleaning && (m->state == TSM_MOVE_NONE || m->state == TSM_MOVE_LEFT ||
				m->state == TSM_MOVE_TAKEN || m->state == TSM_MOVE_ABORTED);
}

bool sim_places_on_write(const struct tsm *t, struct slice key)
{
	const struct book *b = sim_self()->machine->disk ? book_of(t) : NULL; /* else an overlay */

	if (!t->cfg.store->owns(t->cfg.store, key, (struct slice){0}))
		return false;
	if (b && t->cfg.group != 0 && t->slot > b->groups[t->cfg.group].slot)
		hot[writes++ % HOT_PLACES] = (uint16_t)place_of(key);
	return true;
}

uint32_t sim_places_hot(void)
{
	return hot[sim_below(u64_min(writes, HOT_PLACES))];
}

/* ---- closed sessions: rule 17 ---- */

void sim_places_on_closed(uint64_t session)
{
	if (sim_rescue_forked)
		return;
	closed = mem_must_realloc(closed, (closed_count / 256 + 1) * 256 * sizeof(*closed));
	closed[closed_count++] = session;
}

static void check_closed(struct tsm *t, struct group *g)
{
	for (; g->places > 0 && g->closed < closed_count; g->closed++)
		if (!txn__client_closed(t, closed[g->closed]))
			sim_violation("group %u owns places, and admits the closed session %" PRIu64,
				      t->cfg.group, closed[g->closed]);
}

/* ---- steps ---- */

static void take_step(const struct tsm *t, const struct tsm_move *was, const struct tsm_move *is)
{
	static const enum sim_shard_step steps[] = {
		[TSM_MOVE_GIVING] = SIM_SHARD_START,  [TSM_MOVE_FROZEN] = SIM_SHARD_FREEZE,
		[TSM_MOVE_GIVEN] = SIM_SHARD_GIVE,    [TSM_MOVE_LEFT] = SIM_SHARD_LEAVE,
		[TSM_MOVE_TAKING] = SIM_SHARD_EXPECT, [TSM_MOVE_TAKEN] = SIM_SHARD_TAKE,
		[TSM_MOVE_ABORTED] = SIM_SHARD_ABORT};
	enum sim_shard_step step = steps[is->state];
	bool same = was->id == is->id;

	if (is->state == TSM_MOVE_NONE)
		return;
	if (same && was->state == TSM_MOVE_FROZEN && is->state == TSM_MOVE_GIVING)
		step = SIM_SHARD_THAW;
	else if (same && was->state == TSM_MOVE_TAKING && is->state == TSM_MOVE_ABORTED)
		step = SIM_SHARD_DISCARD;
	else if (same && was->state == is->state && was->cleaning && !is->cleaning)
		step = SIM_SHARD_CLEAN;
	else if (same && was->state == is->state && was->bytes != is->bytes)
		step = SIM_SHARD_IMPORT;
	else if (same && was->state == is->state)
		return;
	sim_note("group %u: move %" PRIu64 " is in state %u", t->cfg.group, is->id, is->state);
	sim_tally.shard_feats[SIM_SHARD_FEAT_PINS] += step == SIM_SHARD_TAKE && t->pins.list.count > 0;
	sim_shard_step(step, t->cfg.group);
}

void sim_places_on_entry(struct tsm *t)
{
	struct book *b = book_of(t);
	struct tsm_stats stats;
	struct tsm_move was;
	struct group *g;

	if (!b || t->err || t->cfg.group == 0)
		return;
	CHECK(t->cfg.group < SIM_GROUPS_MAX);
	g = &(b == &first ? first_book() : b)->groups[t->cfg.group];
	if (t->slot <= g->slot)
		return;
	g->slot = t->slot;
	if (!slice_eq(buf_slice(&g->ranges), buf_slice(&store_of(t)->encoded)))
		note_ranges(t, b);
	g->clock = tsm_clock(t);
	tsm_stats_get(t, &stats);
	was = g->move;
	g->move = stats.move;
	if (!is_judged(b))
		return;
	if (b == &first)
		check_closed(t, g);
	if (is_idle(&g->move) && (!is_idle(&was) || was.id != g->move.id))
		sim_places_audit(store_of(t)->group, t->cfg.group);
	take_step(t, &was, &g->move);
}

void sim_places_on_roster(const struct kv_roster *was, const struct kv_roster *is)
{
	if (!is->reshaped)
		return;
	check_map(first_book(), is);
	for (uint32_t group = was->group_count; group < is->group_count; group++)
		sim_shard_step(SIM_SHARD_BORN, group);
	for (const struct kv_shard_move *m = is->moves; m < is->moves + is->move_count; m++) {
		const struct kv_shard_move *old = kv_roster_move_of(was, m->source);

		if (!old || old->id != m->id)
			sim_shard_step(SIM_SHARD_RECORDED, m->source);
		else if (old->stage != m->stage)
			sim_shard_step(m->stage == KV_SHARD_UNDOING ? SIM_SHARD_UNDOING
								    : SIM_SHARD_SWITCHED, m->source);
	}
	for (const struct kv_shard_move *m = was->moves; m < was->moves + was->move_count; m++)
		if (!kv_roster_move_of(is, m->source))
			sim_shard_step(SIM_SHARD_ENDED, m->source);
}

/* ---- the end ---- */

static const struct book *last_book(void)
{
	return sim_rescue_forked ? &rescued : first_book();
}

static bool has_move(const struct book *b)
{
	for (uint32_t group = 1; group < SIM_GROUPS_MAX; group++)
		if (!is_idle(&b->groups[group].move))
			return true;
	return false;
}

bool sim_places_moving(void)
{
	return has_move(first_book());
}

static bool is_still(void)
{
	return sim_roster_newest()->move_count == 0 && !has_move(last_book()) &&
	       sim_cluster_converged() == 1;
}

void sim_places_judge(void)
{
	if (!sim_roster_newest()->reshaped)
		return;
	if (!sim_run_until(is_still, END_MAX_NS))
		sim_violation("moves of shards do not end");
	check_map(last_book(), sim_roster_newest());
	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		const struct sim_node *n = &sim_cluster.nodes[i];

		if (!sim_node_belongs(n) || !sim_node_well(n))
			continue;
		for (uint32_t group = 1; group <= sim_groups(); group++)
			if (n->kv->groups[group])
				sim_places_audit(kv_apply_engine(n->kv->groups[group]->apply), group);
	}
}
