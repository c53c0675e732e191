/* Who gets each place in a rescue. Three data groups own the 12 shards of `init`; moves go through a
 * real roster, and each state that a group has had may be its heir's. */
#include <stdlib.h>

#include "base/mem.h"
#include "kv/roster/rescue.h"
#include "tests/lib/check.h"

#define GROUPS	   4u
#define SHARDS	   (KV_SHARDS_PER_GROUP * (GROUPS - 1))
#define STATES_MAX 200u

enum step { START, EXPECT, GIVE, TAKE, SWITCH, LEAVE, END, ABORT, DISCARD };

struct state {
	struct kv_holdings h;
	unsigned fresh[SHARDS]; /* when its complete copy last was the owner's; 0: it has none */
};

static struct {
	struct state states[STATES_MAX];
	unsigned count, heir;
} groups[GROUPS];
static struct kv_roster roster, rosters[STATES_MAX], next;
static struct kv_rescue r;
static unsigned roster_count, now;
static enum step due[GROUPS]; /* by source */

/* ---- a store ---- */

static uint32_t place_of(uint32_t shard)
{
	return shard * KV_PLACES / SHARDS;
}

static struct state *last(uint32_t group)
{
	return &groups[group].states[groups[group].count - 1];
}

static void own(struct state *s, uint32_t shard, bool owned)
{
	for (uint32_t p = place_of(shard); p < place_of(shard + 1); p++)
		s->h.owned[p / 8] = (s->h.owned[p / 8] & ~(1u << p % 8)) | (unsigned)owned << p % 8;
	s->fresh[shard] = owned ? now : s->fresh[shard];
}

static struct state *advance(uint32_t group, const struct kv_shard_move *m, enum kv_reached reached)
{
	struct state *s = last(group) + 1;

	CHECK_TRUE(++groups[group].count <= STATES_MAX);
	*s = s[-1];
	s->h.move = m->id;
	s->h.from = m->from;
	s->h.to = m->to;
	s->h.reached = reached;
	now++;
	for (uint32_t i = 0; i < SHARDS; i++)
		s->fresh[i] = kv_places_have(s->h.owned, place_of(i)) ? now : 0;
	return s;
}

static void publish(void)
{
	CHECK_TRUE(roster_count < STATES_MAX);
	roster.version++;
	kv_roster_copy(&rosters[roster_count++], &roster);
}

static void begin(uint32_t shard, uint32_t target)
{
	due[kv_roster_begin_shard_move(&roster, shard, target)->source] = START;
	publish();
}

static void step(uint32_t source)
{
	struct kv_shard_move *m = kv_roster_move_of(&roster, source);
	uint32_t shard = kv_roster_shard_of(&roster, m->from);
	enum step s = due[source]++;

	if (s == START || s == LEAVE || s == ABORT)
		advance(source, m, KV_REACHED_OTHER);
	if (s == EXPECT || s == DISCARD)
		advance(m->target, m, s == EXPECT ? KV_REACHED_TAKING : KV_REACHED_OTHER);
	if (s == GIVE)
		own(advance(source, m, KV_REACHED_GIVEN), shard, false);
	if (s == TAKE)
		own(advance(m->target, m, KV_REACHED_TAKEN), shard, true);
	if (s == SWITCH)
		kv_roster_switch_shard(&roster, m);
	if (s == END)
		kv_roster_end_shard_move(&roster, m);
	if (s == SWITCH || s == END)
		publish();
	if (s == DISCARD)
		due[source] = END;
}

static void move(uint32_t shard, uint32_t target, enum step until)
{
	uint32_t source = roster.shards[shard].group;

	begin(shard, target);
	while (due[source] <= until)
		step(source);
}

static void setup(void)
{
	struct kv_layout birth;

	CHECK_OK(kv_layout_make(&birth, (uint8_t[KV_CLUSTER_ID_SIZE]){1},
				&(struct kv_layout_node){1, "a"}, 1, GROUPS - 1, 1, NULL));
	kv_roster_of_birth(&roster, &birth);
	kv_layout_release(&birth);
	roster_count = 0;
	now = 1;
	publish();
	r = (struct kv_rescue){.epoch = 1025, .halt.number = 1};
	r.groups = mem_must_alloc(sizeof(*r.groups) * GROUPS);
	for (uint32_t g = 0; g < GROUPS; g++) {
		groups[g].states[0] = (struct state){.h.group_count = 1};
		groups[g].count = 1;
		r.groups[g] = (struct kv_rescue_group){.heir = 1, .members = {1, {1}}};
	}
	for (uint32_t i = 0; i < SHARDS; i++)
		own(last(roster.shards[i].group), i, true);
}

static void teardown(void)
{
	while (roster_count > 0)
		kv_roster_release(&rosters[--roster_count]);
	kv_roster_release(&roster);
	kv_roster_release(&next);
	mem_free(r.groups);
	mem_free(r.places);
}

/* ---- its rescue ---- */

/* The heir of @group is in the state that it has now. */
static void cut(uint32_t group)
{
	r.groups[group].fate = KV_FATE_CUT;
	groups[group].heir = groups[group].count - 1;
}

static const struct state *heir_of(uint32_t group)
{
	static const struct state nothing;

	if (r.groups[group].fate == KV_FATE_EMPTY)
		return &nothing;
	return r.groups[group].fate == KV_FATE_CUT ? &groups[group].states[groups[group].heir]
						   : last(group);
}

static void plan(const struct kv_roster *newest)
{
	struct kv_roster made;
	struct buf b = BUF_INIT;

	r.roster = *newest;
	for (uint32_t g = 0; g < GROUPS; g++)
		r.groups[g].holdings = heir_of(g)->h;
	kv_rescue_plan_shards(&r);
	kv_rescue_roster(&r, &made);
	kv_roster_encode(&b, &made);
	kv_roster_release(&next);
	CHECK_OK(kv_roster_decode(buf_slice(&b), &next));
	CHECK_U64_EQ(next.move_count, 0);
	kv_roster_release(&made);
	buf_release(&b);
}

static void check_shard(uint32_t shard, uint32_t group, enum kv_shard_fate fate)
{
	CHECK_U64_EQ(next.shards[kv_roster_shard_of(&next, place_of(shard))].group, group);
	CHECK_INT_EQ(r.places[place_of(shard)].fate, fate);
	CHECK_INT_EQ(r.places[place_of(shard + 1) - 1].fate, fate);
}

/* ---- stories ---- */

static void a_store_that_never_changed_has_no_plan(void)
{
	r.groups[2].fate = KV_FATE_EMPTY;
	plan(&roster);
	CHECK_TRUE(!r.places && !next.reshaped);
}

static void taken_beats_a_source_that_still_gives(void)
{
	move(0, 2, EXPECT);
	cut(1);
	step(1);
	step(1);
	plan(&roster);
	check_shard(0, 2, KV_SHARD_KEPT);
	cut(2);
	plan(&roster);
	check_shard(0, 2, KV_SHARD_KEPT);
}

static void no_step_of_a_move_makes_the_map_wrong(void)
{
	begin(0, 2);
	while (due[1] <= END) {
		step(1);
		for (unsigned i = 0; i < roster_count; i++) {
			plan(&rosters[i]);
			CHECK_FALSE(kv_rescue_map_is_wrong(&r));
		}
	}
}

static void a_source_that_forked_before_the_move_keeps_its_shard(void)
{
	move(0, 2, END);
	groups[1].count = 1;
	plan(&roster);
	check_shard(0, 2, KV_SHARD_KEPT); /* a single member is only old */
	r.groups[1].members.count = 3;
	kv_rescue_plan_shards(&r);
	CHECK_TRUE(kv_rescue_map_is_wrong(&r));
	CHECK_TRUE(r.places[0].group == 1 && r.places[0].fate == KV_SHARD_OUTDATED);
	r.groups[1].members.count = 1;
	groups[2].count = 1;
	plan(&roster);
	CHECK_TRUE(kv_rescue_map_is_wrong(&r));
	check_shard(0, 1, KV_SHARD_KEPT);
}

static void a_leftover_beats_an_older_owner(void)
{
	cut(1);
	move(0, 2, END);
	move(0, 3, SWITCH);
	r.groups[3].fate = KV_FATE_EMPTY;
	plan(&roster);
	check_shard(0, 2, KV_SHARD_OUTDATED);
	check_shard(2, 3, KV_SHARD_LOST);
	step(2);
	plan(&roster);
	check_shard(0, 1, KV_SHARD_OUTDATED);
}

static void a_leftover_is_current_if_nobody_took_it(void)
{
	move(0, 2, GIVE);
	plan(&roster);
	check_shard(0, 1, KV_SHARD_KEPT);
	cut(2);
	plan(&roster);
	check_shard(0, 1, KV_SHARD_OUTDATED);
}

static void an_intact_group_cannot_bring_back_what_it_gave(void)
{
	move(0, 2, EXPECT);
	cut(2);
	while (due[1] <= END)
		step(1);
	plan(&roster);
	check_shard(0, 2, KV_SHARD_LOST);
	plan(&rosters[0]);
	check_shard(0, 1, KV_SHARD_LOST);
	CHECK_FALSE(next.reshaped);
}

static void a_move_that_no_roster_knows_splits_a_shard(void)
{
	const struct kv_shard_move m = {.id = 9, .from = 8, .to = 16};

	advance(2, &m, KV_REACHED_TAKEN)->h.owned[1] = 0xff;
	plan(&roster);
	CHECK_TRUE(next.reshaped);
	CHECK_U64_EQ(next.shard_count, SHARDS + 2);
	CHECK_TRUE(next.shards[1].from == 8 && next.shards[1].group == 2 && next.shards[2].from == 16);
}

static void groups_that_transactions_wait_for_are_born_again(void)
{
	last(1)->h.group_count = GROUPS + 2;
	plan(&roster);
	CHECK_U64_EQ(next.group_count, GROUPS + 2);
	CHECK_TRUE(kv_members_have(&next.groups[GROUPS + 1].founders, 1));
	CHECK_TRUE(next.groups[GROUPS + 1].epoch >= next.rescue.epoch);
	CHECK_U64_EQ(kv_roster_count_shards(&next, GROUPS + 1), 0);
}

static void drains_and_boundaries_stay(void)
{
	kv_roster_split(&roster, 5);
	roster.groups[2].drains = true;
	plan(&roster);
	CHECK_TRUE(next.groups[2].drains && next.shards[1].from == 5);
}

/* ---- random histories ---- */

static void live(unsigned steps)
{
	while (steps-- > 0) {
		uint32_t shard = rand() % SHARDS % (1 + rand() % 4), target = 1 + rand() % (GROUPS - 1);
		uint32_t source = roster.shards[shard].group;
		const struct kv_shard_move *m = kv_roster_move_of(&roster, source);

		if (m && due[m->source] <= GIVE && rand() % 8 == 0)
			due[m->source] = ABORT;
		if (m)
			step(m->source);
		else if (source != target && !kv_roster_move_of(&roster, target))
			begin(shard, target);
	}
}

static void check_freshest_wins(uint32_t shard)
{
	const struct kv_rescue_place *p = &r.places[place_of(shard)];
	unsigned best = 0, newest = 0, got = heir_of(p->group)->fresh[shard];

	for (uint32_t g = 1; g < GROUPS; g++) {
		best = heir_of(g)->fresh[shard] > best ? heir_of(g)->fresh[shard] : best;
		newest = last(g)->fresh[shard] > newest ? last(g)->fresh[shard] : newest;
	}
	CHECK_U64_EQ(got, best);
	CHECK_INT_EQ(p->fate == KV_SHARD_LOST, best == 0);
	if (p->fate == KV_SHARD_KEPT && r.groups[p->group].fate == KV_FATE_INTACT)
		CHECK_U64_EQ(got, newest);
	check_shard(shard, p->group, p->fate);
}

static void found(uint32_t group)
{
	const struct kv_shard_move leap = {.id = KV_FIRST_VERSION(r.halt.number)};
	struct state *s = advance(group, &leap, KV_REACHED_OTHER);

	kv_rescue_places_of(&r, group, s->h.owned);
	for (uint32_t i = 0; i < SHARDS; i++)
		s->fresh[i] = kv_places_have(s->h.owned, place_of(i)) ? now : 0;
	r.groups[group].fate = KV_FATE_INTACT;
}

/* The first run dies after some groups. The second must come to the same map. */
static void rescue_twice(const struct kv_roster *newest)
{
	struct kv_rescue_place first[SHARDS];

	for (uint32_t i = 0; i < SHARDS; i++) {
		check_freshest_wins(i);
		first[i] = r.places[place_of(i)];
	}
	for (uint32_t g = 1; g < GROUPS; g++)
		if (g == 1 + now % 3 || rand() % 2)
			found(g);
	r.halt.number++;
	plan(newest);
	for (uint32_t i = 0; i < SHARDS; i++) {
		CHECK_U64_EQ(r.places[place_of(i)].group, first[i].group);
		CHECK_TRUE(first[i].fate == KV_SHARD_LOST ||
			   r.places[place_of(i)].fate != KV_SHARD_LOST);
	}
	for (uint32_t g = 1; g < GROUPS; g++)
		found(g);
	r.halt.number++;
	kv_roster_release(&roster);
	kv_roster_copy(&roster, &next);
	publish();
}

static void the_freshest_copy_wins(void)
{
	for (unsigned round = 0; round < 150; round++) {
		for (unsigned disaster = 0; disaster < 2; disaster++) {
			unsigned known = roster_count - 1;
			const struct kv_roster *newest;

			live(rand() % 60);
			newest = &rosters[known + rand() % (roster_count - known)];
			for (uint32_t g = 1; g < GROUPS; g++) {
				r.groups[g].fate = (enum kv_fate)((rand() % 5 + 1) / 2 % 3);
				groups[g].heir = groups[g].count - 1 -
						 rand() % groups[g].count / (1 + rand() % 4);
			}
			plan(newest);
			if (!r.places)
				break;
			rescue_twice(newest);
		}
		teardown();
		setup();
	}
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)
static const struct check_test tests[] = {
	T(a_store_that_never_changed_has_no_plan),
	T(taken_beats_a_source_that_still_gives),
	T(no_step_of_a_move_makes_the_map_wrong),
	T(a_source_that_forked_before_the_move_keeps_its_shard),
	T(a_leftover_beats_an_older_owner),
	T(a_leftover_is_current_if_nobody_took_it),
	T(an_intact_group_cannot_bring_back_what_it_gave),
	T(a_move_that_no_roster_knows_splits_a_shard),
	T(groups_that_transactions_wait_for_are_born_again),
	T(drains_and_boundaries_stay),
	T(the_freshest_copy_wins),
};

CHECK_MAIN(tests)
