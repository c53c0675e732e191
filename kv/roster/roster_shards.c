/* The shard map in the roster, and the moves under way (docs/internals/shards.md). */
#include "base/check.h"
#include "base/mem.h"
#include "kv/roster/roster.h"

/* Epoch 1 takes no learners, and replicas below a rescue's epoch stay halted. */
void kv_roster_add_group(struct kv_roster *r, const struct kv_members *founders)
{
	uint64_t epoch = r->rescue.epoch > 1 ? r->rescue.epoch + 1 : 2;

	CHECK(r->group_count < GROUPS_MAX && kv_members_ok(founders));
	r->groups = mem_must_realloc(r->groups, sizeof(*r->groups) * (r->group_count + 1));
	r->groups[r->group_count++] = (struct kv_roster_group){
		.epoch = epoch, .members = *founders, .founders = *founders, .first_epoch = epoch};
	r->reshaped = true;
}

void kv_roster_deal_shards(struct kv_roster *r)
{
	uint32_t groups = r->group_count > 0 ? r->group_count - 1 : 0;

	CHECK(!r->shards && !r->reshaped);
	r->shard_count = KV_SHARDS_PER_GROUP * groups;
	r->shards = mem_must_alloc(sizeof(*r->shards) * (r->shard_count + 1));
	for (uint32_t i = 0; groups > 0 && i < r->shard_count; i++)
		r->shards[i] = (struct kv_shard){i * KV_PLACES / r->shard_count, 1 + i % groups};
}

/* ---- looking up ---- */

uint32_t kv_roster_shard_of(const struct kv_roster *r, uint32_t place)
{
	uint32_t lo = 0, hi = r->shard_count;

	while (hi - lo > 1) {
		uint32_t mid = lo + (hi - lo) / 2;

		if (r->shards[mid].from <= place)
			lo = mid;
		else
			hi = mid;
	}
	return lo;
}

uint32_t kv_roster_shard_end(const struct kv_roster *r, uint32_t index)
{
	return index + 1 < r->shard_count ? r->shards[index + 1].from : KV_PLACES;
}

uint32_t kv_roster_count_shards(const struct kv_roster *r, uint32_t group)
{
	uint32_t count = 0;

	for (uint32_t i = 0; i < r->shard_count; i++)
		count += r->shards[i].group == group;
	return count;
}

struct kv_shard_move *kv_roster_move_of(const struct kv_roster *r, uint32_t group)
{
	for (uint32_t i = 0; i < r->move_count; i++)
		if (r->moves[i].source == group || r->moves[i].target == group)
			return &r->moves[i];
	return NULL;
}

struct kv_shard_move *kv_roster_move_at(const struct kv_roster *r, uint32_t place)
{
	for (uint32_t i = 0; i < r->move_count; i++)
		if (r->moves[i].from <= place && place < r->moves[i].to)
			return &r->moves[i];
	return NULL;
}

/* ---- changes ---- */

void kv_roster_split(struct kv_roster *r, uint32_t place)
{
	uint32_t i = kv_roster_shard_of(r, place);

	CHECK(r->shards[i].from < place && place < KV_PLACES);
	CHECK(!kv_roster_move_at(r, place));
	r->shards = mem_must_realloc(r->shards, sizeof(*r->shards) * (r->shard_count + 1));
	memmove(&r->shards[i + 1], &r->shards[i], sizeof(*r->shards) * (r->shard_count++ - i));
	r->shards[i + 1].from = place;
	r->reshaped = true;
}

static bool stays(const struct kv_roster *r, uint32_t place)
{
	const struct kv_shard_move *m = kv_roster_move_at(r, place);

	return !m || m->stage == KV_SHARD_SWITCHED;
}

void kv_roster_merge(struct kv_roster *r, uint32_t place)
{
	uint32_t i = kv_roster_shard_of(r, place);

	CHECK(i > 0 && r->shards[i].from == place && r->shards[i - 1].group == r->shards[i].group);
	CHECK(stays(r, place - 1) && stays(r, place));
	memmove(&r->shards[i], &r->shards[i + 1], sizeof(*r->shards) * (--r->shard_count - i));
	r->reshaped = true;
}

struct kv_shard_move *kv_roster_begin_shard_move(struct kv_roster *r, uint32_t index, uint32_t target)
{
	const struct kv_shard *s = &r->shards[index];

	CHECK(index < r->shard_count && target > 0 && target < r->group_count && target != s->group);
	CHECK(!kv_roster_move_of(r, s->group) && !kv_roster_move_of(r, target));
	r->moves = mem_must_realloc(r->moves, sizeof(*r->moves) * (r->move_count + 1));
	r->moves[r->move_count] = (struct kv_shard_move){.id = r->version + 1,
							 .from = s->from,
							 .to = kv_roster_shard_end(r, index),
							 .source = s->group,
							 .target = target};
	r->reshaped = true;
	return &r->moves[r->move_count++];
}

void kv_roster_switch_shard(struct kv_roster *r, struct kv_shard_move *move)
{
	uint32_t i = kv_roster_shard_of(r, move->joins);

	CHECK(move->stage != KV_SHARD_SWITCHED);
	move->stage = KV_SHARD_SWITCHED;
	r->shards[kv_roster_shard_of(r, move->from)].group = move->target;
	if (move->joins && r->shards[i - 1].group == r->shards[i].group)
		kv_roster_merge(r, move->joins);
}

void kv_roster_end_shard_move(struct kv_roster *r, struct kv_shard_move *move)
{
	CHECK(move >= r->moves && move < r->moves + r->move_count);
	memmove(move, move + 1, sizeof(*move) * (size_t)(r->moves + --r->move_count - move));
}
