/* The steward's part in moves of shards. The source's leader drives them (docs/internals/shards.md). */
#include "base/failpoint.h"
#include "base/u64.h"
#include "kv/roster/kept.h"
#include "kv/roster/plan/plan.h"
#include "kv/roster/steward_internal.h"

#define HOLD_NS	    (FAILPOINT_TUNE("PAXFS_HOLD_MS", 300000) * NS_PER_MS)
#define SHUN_NS_MIN (2 * NS_PER_S)
#define SHUN_NS_MAX (64 * NS_PER_S)

static bool must_undo(struct kv_steward *s, const struct kv_roster *next,
		      const struct kv_shard_move *move)
{
	const struct kv_members *takers = &next->groups[move->target].members;
	const uint32_t groups[] = {move->source, move->target};
	struct msg m;

	if (kv_kept_check(&s->survey, next, move->source, NULL, &m) != 0) {
		steward__note(s, "group=%u: the move of shard %04x is undone: %s", move->source,
			      move->from, m.text);
		return true;
	}
	for (unsigned i = 0; i < 2; i++) {
		if (next->groups[groups[i]].move != KV_MOVE_COPYING)
			continue;
		steward__note(s, "group=%u: the move of shard %04x is undone: group %u "
				 "changes its members",
			      move->source, move->from, groups[i]);
		return true;
	}
	for (uint32_t i = 0; i < takers->count; i++) {
		const struct kv_report *r = s->survey.of[takers->ids[i]];

		if (!r || (!kv_plan_is_full(r) && !kv_account_is_down(&r->account, move->target)))
			continue;
		steward__note(s, "group=%u: the move of shard %04x is undone: node %u lacks free space",
			      move->source, move->from, r->node);
		return true;
	}
	return false;
}

/* A hold lasts from the end of the operator's move. A new steward begins it anew. */
static void tend_hold(struct kv_steward *s, struct kv_roster *next, uint32_t group)
{
	uint64_t *since = &s->groups[group].held_ns;

	if (!next->groups[group].held || kv_roster_move_of(next, group))
		*since = 0;
	else if (*since == 0)
		*since = s->now_ns;
	else if (s->now_ns - *since >= HOLD_NS)
		next->groups[group].held = false;
}

void steward__tend_shards(struct kv_steward *s, struct kv_roster *next)
{
	for (uint32_t i = 0; i < next->move_count; i++)
		if (next->moves[i].stage == KV_SHARD_COPYING && must_undo(s, next, &next->moves[i]))
			next->moves[i].stage = KV_SHARD_UNDOING;
	for (uint32_t i = 1; i < next->group_count; i++)
		tend_hold(s, next, i);
}

void steward__renew_holds(struct kv_steward *s, const struct kv_steer *q)
{
	const struct kv_roster *r = s->cfg.roster;

	if (q->op == KV_STEER_SPLIT || q->op == KV_STEER_MERGE)
		s->groups[r->shards[kv_roster_shard_of(r, q->from)].group].held_ns = 0;
}

/* A target gets less and less often another try, until a move to it succeeds. */
void steward__hear_progress(struct kv_steward *s, const struct kv_steer *q, uint64_t now_ns)
{
	const struct kv_shard_move *move = kv_roster_move_of(s->cfg.roster, q->group);
	struct steward_group *target = move ? &s->groups[move->target] : NULL;

	if (q->op != KV_STEER_ENDED || !move || move->id != q->move || move->source != q->group)
		return;
	if (move->stage == KV_SHARD_SWITCHED) {
		target->shun_ns = target->shun_until_ns = 0;
	} else if (now_ns >= target->shun_until_ns) { /* else the request is repeated */
		target->shun_ns = u64_min(u64_max(2 * target->shun_ns, SHUN_NS_MIN), SHUN_NS_MAX);
		target->shun_until_ns = now_ns + target->shun_ns;
	}
}
