#include "tests/lib/shard_world.h"

#include "base/mem.h"
#include "base/random.h"
#include "base/u64.h"
#include "tests/lib/check.h"

#define STEPS_MAX 3000u

struct shard_world sw;

void sw_begin(uint32_t nodes, uint32_t data_groups)
{
	memset(&sw, 0, sizeof(sw));
	pw_begin(nodes, data_groups, nodes < 3 ? 1 : 3);
	for (uint32_t id = 1; id <= nodes; id++)
		pw.reports[id].first_nodes = nodes;
	sw_report();
	sw_settle();
	memset(sw.steps, 0, sizeof(sw.steps));
}

uint32_t sw_below(uint32_t n)
{
	return splitmix64(&sw.dice) % n;
}

void sw_spread(uint32_t from, uint32_t to, uint32_t count, uint64_t load, uint64_t bytes)
{
	CHECK_TRUE(sw.spot_count + count <= SW_SPOTS_MAX);
	for (uint32_t i = 0; i < count; i++)
		sw.spots[sw.spot_count++] =
			(struct sw_spot){from + (to - from) / count * i, {load, bytes}};
}

static void found_last_group(void)
{
	uint32_t id = pw.roster.group_count - 1;

	for (struct kv_report *r = pw.reports + 1; r <= pw.reports + pw.roster.node_count; r++) {
		r->groups = mem_must_realloc(r->groups, sizeof(*r->groups) * ++r->group_count);
		r->groups[id] = (struct kv_group_report){0};
	}
	pw_set_members(id, &pw.roster.groups[id].members);
}

uint32_t sw_add_group(void)
{
	CHECK_OK(kv_plan_add_group(&pw.roster, &pw.survey, NULL));
	found_last_group();
	return pw.roster.group_count - 1;
}

/* ---- reports ---- */

static uint64_t sum(uint32_t from, uint32_t to, unsigned k)
{
	uint64_t all = 0;

	for (const struct sw_spot *s = sw.spots; s < sw.spots + sw.spot_count && s->place < to; s++)
		all += s->place >= from ? s->has[k] : 0;
	return all;
}

static uint64_t noisy(uint64_t value)
{
	return value * (100 - sw.noise + sw_below(2 * sw.noise + 1)) / 100;
}

static uint64_t measure(uint32_t from, uint32_t to, unsigned k, struct kv_median *median)
{
	uint64_t all = sum(from, to, k), below = 0, best = 0, above;

	*median = (struct kv_median){KV_NO_PLACE, 0};
	for (const struct sw_spot *s = sw.spots; s < sw.spots + sw.spot_count && s->place < to; s++) {
		uint64_t smaller = below < all - below ? below : all - below;

		if (smaller > best) {
			best = smaller;
			*median = (struct kv_median){s->place, below};
		}
		below += s->place >= from ? s->has[k] : 0;
	}
	above = noisy(all - median->below);
	median->below = noisy(median->below);
	return median->below + above;
}

static void report_shard(uint32_t index)
{
	uint32_t group = pw.roster.shards[index].group;
	const struct kv_members *m = &pw.roster.groups[group].members;
	struct kv_report *r = &pw.reports[pw_leader(group)];
	struct kv_shard_report s = {.from = pw.roster.shards[index].from,
				    .to = kv_roster_shard_end(&pw.roster, index),
				    .hot = KV_NO_PLACE};

	if (!r->groups)
		return;
	s.load = measure(s.from, s.to, 0, &s.by_load);
	s.bytes = measure(s.from, s.to, 1, &s.by_bytes);
	r->shards = mem_must_realloc(r->shards, sizeof(s) * (r->shard_count + 1));
	r->shards[r->shard_count++] = s;
	r->groups[group].load += s.load;
	r->groups[group].hot = sw.queues && r->groups[group].load >= KV_LOAD_HOT;
	for (uint32_t i = 0; i < m->count; i++)
		pw.reports[m->ids[i]].groups[group].bytes += s.bytes;
}

void sw_report(void)
{
	for (struct kv_report *r = pw.reports + 1; r <= pw.reports + pw.roster.node_count; r++) {
		r->shard_count = 0;
		for (struct kv_group_report *g = r->groups; g < r->groups + r->group_count; g++) {
			g->level = KV_LEVEL;
			g->load = g->bytes = 0;
			g->measured = true;
			g->hot = false;
			g->stable = sw.stable;
		}
	}
	for (uint32_t i = 0; i < pw.roster.shard_count; i++)
		report_shard(i);
	for (uint32_t id = 1; sw.disk_bytes && id <= pw.roster.node_count; id++) {
		pw.reports[id].disk_total = sw.disk_bytes;
		pw.reports[id].disk_free = sw.disk_bytes - u64_min(sw_held(id), sw.disk_bytes);
	}
}

static uint64_t of_group(uint32_t group, unsigned k)
{
	uint64_t all = 0;

	for (uint32_t i = 0; i < pw.roster.shard_count; i++) {
		uint32_t from = pw.roster.shards[i].from, to = kv_roster_shard_end(&pw.roster, i);

		if (pw.roster.shards[i].group == group)
			all += k < 2 ? sum(from, to, k) : to - from;
	}
	return all;
}

uint64_t sw_load(uint32_t group)
{
	return of_group(group, 0);
}

uint64_t sw_bytes(uint32_t group)
{
	return of_group(group, 1);
}

uint64_t sw_held(uint32_t node)
{
	uint64_t all = 0;

	for (uint32_t group = 1; group < pw.roster.group_count; group++)
		if (kv_members_have(&pw.roster.groups[group].members, node))
			all += sw_bytes(group);
	return all;
}

uint32_t sw_span(uint32_t group)
{
	return (uint32_t)of_group(group, 2);
}

/* ---- steps ---- */

bool sw_next(void)
{
	const struct kv_step *s = &pw.step;
	const struct kv_roster_group *groups = pw.roster.groups;

	sw_report();
	if (!kv_plan_next(&pw.roster, &pw.survey, &pw.step))
		return false;
	CHECK_TRUE(s->why[0]);
	if (s->kind == KV_STEP_MOVE) {
		CHECK_TRUE(groups[s->group].move == KV_MOVE_STEADY && pw_leader(s->group));
		CHECK_TRUE(groups[s->target].move == KV_MOVE_STEADY && pw_leader(s->target));
		CHECK_FALSE(groups[s->target].drains);
	}
	return true;
}

void sw_start(void)
{
	sw.steps[pw.step.kind]++;
	if (pw.step.kind == KV_STEP_LEAD || pw.step.kind == KV_STEP_MEMBERS) {
		pw_start();
		pw_finish(pw.step.group);
		return;
	}
	kv_plan_apply(&pw.roster, &pw.step);
	if (pw.step.kind == KV_STEP_GROUP)
		found_last_group();
}

void sw_finish(void)
{
	while (pw.roster.move_count > 0) {
		kv_roster_switch_shard(&pw.roster, pw.roster.moves);
		kv_roster_end_shard_move(&pw.roster, pw.roster.moves);
	}
}

uint32_t sw_settle(void)
{
	uint32_t steps = 0, before;

	do {
		before = steps;
		sw_finish();
		while (sw_next()) {
			sw_start();
			if (++steps > STEPS_MAX)
				CHECK_FAIL("no rest: group %u, %s", pw.step.group, pw.step.why);
		}
	} while (steps > before);
	return steps;
}
