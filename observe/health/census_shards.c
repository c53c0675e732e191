#include "observe/health/census_shards.h"

#include "kv/roster/plan/plan.h"
#include "observe/health/status_size.h"

#define BUSY_LOAD 10u /* calls a second; with fewer, the size decides a cut */

struct census_shard census_shard(const struct census *c, uint32_t index)
{
	const struct kv_shard_report *r = kv_survey_shard(&c->survey, &c->roster, index);
	uint32_t from = c->roster.shards[index].from, to = kv_roster_shard_end(&c->roster, index);
	struct census_shard x = {.cut = (from + to) / 2, .hot = KV_NO_PLACE};

	if (!r)
		return x;
	x = (struct census_shard){true, r->bytes, r->load, x.cut, r->hot};
	if (r->by_bytes.place > from && r->by_bytes.place < to)
		x.cut = r->by_bytes.place;
	if (r->load >= BUSY_LOAD && r->by_load.place > from && r->by_load.place < to)
		x.cut = r->by_load.place;
	return x;
}

/* ---- moves ---- */

static const struct kv_group_report *leaders_report(const struct census *c, uint32_t group)
{
	return kv_survey_replica(&c->survey, kv_survey_leader(&c->survey, &c->roster, group),
				 group);
}

static uint64_t copied(const struct census *c, const struct kv_shard_move *move)
{
	const struct kv_group_report *target = leaders_report(c, move->target);

	return target ? target->imported : 0;
}

bool census_tell_obstacle(const struct census *c, const struct kv_shard_move *move, struct msg *m)
{
	const struct kv_members *members = &c->roster.groups[move->target].members;
	uint32_t groups[] = {move->target, move->source};

	for (uint32_t i = 0; move->stage != KV_SHARD_SWITCHED && i < members->count; i++) {
		const struct kv_report *r = c->survey.of[members->ids[i]];

		if (r && kv_plan_is_full(r)) {
			msg_add(m, "node %u is short of free space", r->node);
			return true;
		}
	}
	for (uint32_t i = 0; i < 2; i++) {
		if (!leaders_report(c, groups[i])) {
			msg_add(m, "group %u has no leader", groups[i]);
			return true;
		}
		if (c->roster.groups[groups[i]].move == KV_MOVE_COPYING) {
			msg_add(m, "group %u is changing its members", groups[i]);
			return true;
		}
	}
	return false;
}

void census_tell_shard_move(const struct census *c, const struct kv_shard_move *move, struct msg *m)
{
	uint64_t bytes = census_shard(c, kv_roster_shard_of(&c->roster, move->from)).bytes;
	struct msg obstacle = {""};
	char done[16], all[16];

	status_size(done, copied(c, move));
	status_size(all, bytes > copied(c, move) ? bytes : copied(c, move));
	if (move->stage == KV_SHARD_COPYING)
		msg_add(m, "moves to group %u: %s of %s", move->target, done, all);
	else if (move->stage == KV_SHARD_UNDOING)
		msg_add(m, "gives up its move to group %u", move->target);
	else
		msg_add(m, "has moved; group %u deletes its copy", move->source);
	if (census_tell_obstacle(c, move, &obstacle))
		msg_add(m, "; %s", obstacle.text);
}

/* After a merge, a move covers only a part of its shard. */
static const struct kv_shard_move *move_in(const struct kv_roster *r, uint32_t index)
{
	for (uint32_t i = 0; i < r->move_count; i++)
		if (kv_roster_shard_of(r, r->moves[i].from) == index)
			return &r->moves[i];
	return NULL;
}

/* ---- shards and groups ---- */

void census_tell_shard(const struct census *c, uint32_t index, struct msg *m)
{
	const struct kv_shard_move *move = move_in(&c->roster, index);
	uint32_t hot = census_shard(c, index).hot;

	if (move)
		census_tell_shard_move(c, move, m);
	else if (hot != KV_NO_PLACE)
		msg_add(m, "place %04x is hot, and one place cannot be split", hot);
}

static json_t *place_json(uint32_t place)
{
	return place == KV_NO_PLACE ? json_null() : json_sprintf("%04x", place);
}

static json_t *move_json(const struct census *c, const struct kv_shard_move *move)
{
	static const char *const stages[] = {[KV_SHARD_COPYING] = "copying",
					     [KV_SHARD_UNDOING] = "undoing",
					     [KV_SHARD_SWITCHED] = "switched"};

	if (!move)
		return json_null();
	return json_pack("{s:I, s:i, s:i, s:s, s:I}", "id", (json_int_t)move->id, "source",
			 (int)move->source, "target", (int)move->target, "stage",
			 stages[move->stage], "copied_bytes", (json_int_t)copied(c, move));
}

json_t *census_shard_json(const struct census *c, uint32_t index)
{
	const struct kv_shard *shard = &c->roster.shards[index];
	struct census_shard x = census_shard(c, index);
	struct msg note = {""};

	census_tell_shard(c, index, &note);
	return json_pack("{s:o, s:i, s:i, s:i, s:o?, s:o?, s:o, s:o, s:s}", "shard",
			 place_json(shard->from), "from", (int)shard->from, "to",
			 (int)kv_roster_shard_end(&c->roster, index), "group", (int)shard->group,
			 "bytes", x.known ? json_integer((json_int_t)x.bytes) : NULL, "load",
			 x.known ? json_integer((json_int_t)x.load) : NULL, "hot_place",
			 place_json(x.hot), "move", move_json(c, move_in(&c->roster, index)),
			 "note", note.text);
}

void census_tell_group_shards(const struct census *c, uint32_t group, struct msg *m)
{
	const struct kv_shard_move *move = kv_roster_move_of(&c->roster, group);
	uint32_t left = kv_roster_count_shards(&c->roster, group);
	bool drains = c->roster.groups[group].drains;

	if (drains && left == 0)
		msg_add(m, "drained");
	else if (drains)
		msg_add(m, "draining, %u shard%s to go", left, left == 1 ? "" : "s");
	if (!move || (move->source != group && move->stage != KV_SHARD_COPYING))
		return;
	msg_add(m, "%s", drains ? "; " : "");
	if (move->source == group) {
		msg_add(m, "shard %04x ", move->from);
		census_tell_shard_move(c, move, m);
	} else {
		msg_add(m, "receives shard %04x", move->from);
	}
}
