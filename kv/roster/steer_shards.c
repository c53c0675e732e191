/* Requests that change the shard map. Each may be repeated, and finds its work done then. */
#include "base/err.h"
#include "kv/roster/kept.h"
#include "kv/roster/plan/plan.h"
#include "kv/roster/steer.h"

struct request {
	struct kv_roster *roster;
	const struct kv_survey *survey;
	const struct kv_steer *q;
	struct msg *m;
};

static bool is_boundary(const struct kv_roster *r, uint32_t place)
{
	return place == KV_PLACES || r->shards[kv_roster_shard_of(r, place)].from == place;
}

static bool is_shard(const struct kv_roster *r, uint32_t from, uint32_t to)
{
	return is_boundary(r, from) && kv_roster_shard_end(r, kv_roster_shard_of(r, from)) == to;
}

static int changed(const struct request *x)
{
	return msg_set(x->m, ERR_CONDITION,
		       "another operator or the balancer has just changed shard %04x: look at "
		       "`paxfs shards` again", x->q->from);
}

/* Only a copy takes long. */
static int moving(const struct request *x, const struct kv_shard_move *move)
{
	if (move->stage != KV_SHARD_COPYING)
		return msg_set(x->m, ERR_BUSY,
			       "groups %u and %u still clean up after the move of shard %04x: try again "
			       "soon", move->source, move->target, move->from);
	return msg_set(x->m, ERR_CONDITION,
		       "shard %04x is moving from group %u to group %u: try again when `paxfs shards` "
		       "shows no move of these groups", move->from, move->source, move->target);
}

static int check_group(const struct request *x, uint32_t group)
{
	if (group > 0 && group < x->roster->group_count)
		return 0;
	if (group == 0)
		return msg_set(x->m, ERR_INVAL,
			       "group 0 keeps the store's own records, and no shards: choose one "
			       "of 1 to %u",
			       x->roster->group_count - 1);
	return msg_set(x->m, ERR_NOT_FOUND,
		       "there is no group %u: choose one of 1 to %u, or run `paxfs groups add`",
		       group, x->roster->group_count - 1);
}

static int check_free(const struct request *x, uint32_t group)
{
	const struct kv_shard_move *move = kv_roster_move_of(x->roster, group);

	if (move)
		return moving(x, move);
	if (x->roster->groups[group].move == KV_MOVE_STEADY)
		return 0;
	return msg_set(x->m, ERR_CONDITION,
		       "group %u is changing its members: wait until `paxfs groups` shows the end",
		       group);
}

static void hold(const struct request *x, uint32_t place)
{
	x->roster->groups[x->roster->shards[kv_roster_shard_of(x->roster, place)].group].held = true;
}

static int begin_move(const struct request *x, uint32_t from, uint32_t target, uint32_t joins)
{
	uint32_t i = kv_roster_shard_of(x->roster, from);
	int err = check_free(x, x->roster->shards[i].group);

	if (!err)
		err = check_free(x, target);
	if (!err && x->roster->groups[target].drains)
		err = msg_set(x->m, ERR_CONDITION,
			      "group %u is draining: choose another, or run `paxfs groups resume %u`",
			      target, target);
	if (!err)
		err = kv_plan_check_shard(x->roster, x->survey, i, target, x->m);
	if (!err)
		err = kv_kept_check(x->survey, x->roster, x->roster->shards[i].group, NULL, x->m);
	if (err)
		return err;
	kv_roster_begin_shard_move(x->roster, i, target)->joins = joins;
	hold(x, from);
	x->roster->groups[target].held = true;
	return 0;
}

static int split(const struct request *x)
{
	const struct kv_steer *q = x->q;
	const struct kv_shard_move *move = kv_roster_move_at(x->roster, q->number);

	if (is_shard(x->roster, q->from, q->number) && is_shard(x->roster, q->number, q->to))
		return 0;
	if (!is_shard(x->roster, q->from, q->to))
		return changed(x);
	if (move)
		return moving(x, move);
	kv_roster_split(x->roster, q->number);
	hold(x, q->number);
	return 0;
}

/* Of shard @index and the one before it: by bytes if both are known and differ, else by places. */
static bool lower_is_smaller(const struct request *x, uint32_t index)
{
	const struct kv_shard_report *lower = kv_survey_shard(x->survey, x->roster, index - 1);
	const struct kv_shard_report *upper = kv_survey_shard(x->survey, x->roster, index);

	if (lower && upper && lower->bytes != upper->bytes)
		return lower->bytes < upper->bytes;
	return x->q->number - x->q->from < x->q->to - x->q->number;
}

/* The smaller one moves, unless the other's group is draining. */
static int merge(const struct request *x)
{
	const struct kv_steer *q = x->q;
	struct kv_roster *r = x->roster;
	const struct kv_shard_move *move = kv_roster_move_at(r, q->number);
	uint32_t i = kv_roster_shard_of(r, q->number), lower, upper;

	if (!move)
		move = kv_roster_move_at(r, q->from);
	if (is_shard(r, q->from, q->to))
		return 0;
	if (!is_shard(r, q->from, q->number) || !is_shard(r, q->number, q->to))
		return changed(x);
	if (move)
		return move->joins == q->number && move->stage == KV_SHARD_COPYING ? 0 : moving(x, move);
	lower = r->shards[i - 1].group;
	upper = r->shards[i].group;
	if (lower == upper) {
		kv_roster_merge(r, q->number);
		hold(x, q->number);
		return 0;
	}
	if (r->groups[lower].drains || (!r->groups[upper].drains && lower_is_smaller(x, i)))
		return begin_move(x, q->from, upper, q->number);
	return begin_move(x, q->number, lower, q->number);
}

static int move_shard(const struct request *x)
{
	const struct kv_steer *q = x->q;
	struct kv_shard_move *move = kv_roster_move_at(x->roster, q->from);
	int err = check_group(x, q->group);

	if (err)
		return err;
	if (!is_shard(x->roster, q->from, q->to))
		return changed(x);
	if (x->roster->shards[kv_roster_shard_of(x->roster, q->from)].group == q->group) {
		if (move && move->stage == KV_SHARD_COPYING) {
			move->stage = KV_SHARD_UNDOING;
			hold(x, q->from);
		}
		return 0;
	}
	if (move && move->target == q->group && move->stage == KV_SHARD_COPYING)
		return 0;
	return begin_move(x, q->from, q->group, 0);
}

static int drain(const struct request *x)
{
	struct kv_roster *r = x->roster;
	uint32_t others = 0;
	int err = check_group(x, x->q->group);

	if (err)
		return err;
	for (uint32_t i = 1; i < r->group_count; i++)
		others += i != x->q->group && !r->groups[i].drains;
	if (x->q->number && others == 0)
		return msg_set(
			x->m, ERR_CONDITION,
			"group %u is the last one that takes shards: run `paxfs groups add` first",
			x->q->group);
	r->groups[x->q->group].drains = x->q->number != 0;
	r->reshaped |= x->q->number != 0;
	return 0;
}

static int add_groups(const struct request *x)
{
	int err = kv_plan_check_groups(x->q->number, x->m);

	while (!err && x->roster->group_count <= x->q->number)
		err = kv_plan_add_group(x->roster, x->survey, x->m);
	return err;
}

int kv_steer_apply_progress(struct kv_roster *r, const struct kv_steer *q, struct msg *m)
{
	struct kv_shard_move *move = kv_roster_move_of(r, q->group);

	if (q->move > r->version)
		return msg_set(m, ERR_NOT_FOUND, "there is no such move");
	if (!move || move->id != q->move || move->source != q->group)
		return 0;
	if (q->op == KV_STEER_ENDED)
		kv_roster_end_shard_move(r, move);
	else if (move->stage != KV_SHARD_SWITCHED)
		kv_roster_switch_shard(r, move);
	return 0;
}

int kv_steer_apply_shards(struct kv_roster *r, const struct kv_survey *s, const struct kv_steer *q,
			  struct msg *m)
{
	const struct request x = {.roster = r, .survey = s, .q = q, .m = m};

	if (!r->reshaped && !kv_has(kv_survey_level(s, r, KV_LEVEL_ROSTER), KV_FEATURE_SHARDS))
		return msg_set(m, ERR_LEVEL, "%s", err_text(ERR_LEVEL));
	if (q->op == KV_STEER_GROUPS)
		return add_groups(&x);
	if (q->op == KV_STEER_DRAIN_GROUP)
		return drain(&x);
	if (q->op > KV_STEER_MOVE)
		return msg_set(m, ERR_INVAL, "not a change of shards");
	if (r->shard_count == 0 || q->from >= q->to || q->to > KV_PLACES ||
	    (q->op != KV_STEER_MOVE && (q->number <= q->from || q->number >= q->to)))
		return msg_set(m, ERR_INVAL, "these places are no shard: see `paxfs shards`");
	if (q->op == KV_STEER_MOVE)
		return move_shard(&x);
	return q->op == KV_STEER_SPLIT ? split(&x) : merge(&x);
}
