#include <stdarg.h>
#include <stdio.h>

#include "base/check.h"
#include "base/err.h"
#include "kv/roster/kept.h"
#include "kv/roster/plan/plan_internal.h"

#define LEVEL_OF_MOVES 2u
#define NAMED_MAX      32u /* groups in one message */

bool plan__because(struct kv_step *step, const char *fmt, ...)
{
	va_list args;

	va_start(args, fmt);
	vsnprintf(step->why, sizeof(step->why), fmt, args);
	va_end(args);
	return true;
}

static bool next_step(struct plan *p, bool balance, struct kv_step *out)
{
	if (p->roster->level < LEVEL_OF_MOVES)
		return false;
	if (plan__repair_leaders(p, out) || plan__repair_members(p, out) || plan__drain_groups(p, out))
		return true;
	plan__keep_room(p);
	return balance && (plan__balance_space(p, out) || plan__balance_leaders(p, out) ||
			   plan__balance_replicas(p, out) || plan__balance_shards(p, out));
}

bool kv_plan_next(const struct kv_roster *r, const struct kv_survey *s, struct kv_step *out)
{
	struct plan *p = plan__new(r, s);
	bool found = next_step(p, r->balance, out);

	CHECK(!found || out->kind == KV_STEP_GROUP || p->groups[out->group].calm);
	plan__free(p);
	return found;
}

struct walk {
	struct plan *plan;
	uint64_t left; /* steps to tell */
	kv_step_fn *fn;
	void *ctx;
};

static void take(struct walk *w, const struct kv_step *step)
{
	static const struct kv_members none;
	struct plan_group *g = step->kind == KV_STEP_GROUP ? NULL : &w->plan->groups[step->group];

	if (w->left == 0)
		return;
	w->left--;
	w->fn(w->ctx, step, g ? &g->members : &none, g ? g->leader : 0);
	if (g && step->kind == KV_STEP_LEAD)
		g->leader = step->leader;
	else if (g && step->kind == KV_STEP_MEMBERS)
		plan__set_members(w->plan, g, &step->members);
	else
		plan__change_map(w->plan, step);
	plan__tally(w->plan);
}

static void split_for(struct walk *w, const struct kv_step *move)
{
	const struct plan_shard *s = plan__shard_at(w->plan, move->from);
	struct kv_step split = {.kind = KV_STEP_SPLIT,
				.group = move->group,
				.from = s->from,
				.to = s->to,
				.place = move->from > s->from ? move->from : move->to};

	memcpy(split.why, move->why, sizeof(split.why));
	if (split.place < s->to)
		take(w, &split);
}

static void walk(const struct kv_roster *r, const struct kv_survey *s, bool balance, uint64_t max,
		 kv_step_fn *fn, void *ctx)
{
	struct walk w = {.plan = plan__new(r, s), .left = max, .fn = fn, .ctx = ctx};
	struct kv_step step;

	plan__skip_waits(w.plan);
	while (w.left > 0 && next_step(w.plan, balance, &step)) {
		if (step.kind == KV_STEP_MOVE)
			split_for(&w, &step);
		take(&w, &step);
	}
	plan__free(w.plan);
}

void kv_plan_all(const struct kv_roster *r, const struct kv_survey *s, kv_step_fn *fn, void *ctx)
{
	walk(r, s, true, UINT64_MAX, fn, ctx);
}

void kv_plan_first(const struct kv_roster *r, const struct kv_survey *s, uint32_t max, kv_step_fn *fn,
		   void *ctx)
{
	walk(r, s, r->balance, max, fn, ctx);
}

/* ---- operators' questions ---- */

static int refuse_leaving(const struct plan *p, const struct plan_group *g, uint32_t node,
			  struct msg *m)
{
	for (const struct plan_node *n = p->nodes; n < p->nodes_end; n++)
		if (plan__may_take(p, g, n))
			return ERR_NOSPACE; /* the caller names all such groups */
	if (g->members.count == 1)
		return msg_set(
			m, ERR_CONDITION,
			"node %u has the only copy of group %u, and no other node can take it: "
			"add a node first",
			node, g->id);
	return msg_set(
		m, ERR_CONDITION,
		"group %u needs %u nodes, and none can take the place of node %u: add a node first",
		g->id, g->members.count, node);
}

/* Finds new places for @node's replica of @g, and for those that have to go as urgently. */
static int rehouse(struct plan *p, struct plan_group *g, uint32_t node, struct msg *m)
{
	uint32_t wanted = g->pinned ? g->members.count : p->roster->replicas;
	uint32_t spare = g->members.count > wanted ? g->members.count - wanted : 0;
	bool votes = plan__votes(plan__health(g, node));

	for (uint32_t i = 0; i < g->members.count; i++) {
		struct kv_members to = g->members;

		if (to.ids[i] != node && !(votes && g->health[i] >= PLAN_LEAVING))
			continue;
		if (spare > 0) {
			spare--;
			continue;
		}
		to.ids[i] = plan__choose_for_repair(p, g, &g->members, i);
		if (!to.ids[i])
			return refuse_leaving(p, g, node, m);
		plan__set_members(p, g, &to);
	}
	return 0;
}

static int refuse_unknown(uint32_t node, struct msg *m)
{
	return msg_set(m, ERR_CONDITION, "there is no node %u: `paxfs nodes` lists them", node);
}

/* Counts the groups that lack only free space in @unfit. Any other obstacle ends the search. */
static int rehouse_all(struct plan *p, uint32_t node, uint32_t *unfit, struct msg *m)
{
	struct msg names = {""};
	double bytes = 0;

	plan__skip_waits(p);
	p->node[node]->usable = false;
	for (struct plan_group *g = p->groups; g < p->groups_end; g++) {
		int err = kv_members_have(&g->members, node) ? rehouse(p, g, node, m) : 0;

		if (!err)
			continue;
		if (err != ERR_NOSPACE)
			return err;
		bytes += (double)g->bytes;
		if (++*unfit <= NAMED_MAX)
			msg_add(&names, "%s%u", *unfit > 1 ? ", " : "", g->id);
	}
	if (*unfit == 0)
		return 0;
	if (*unfit > NAMED_MAX)
		msg_add(&names, " and %u more", *unfit - NAMED_MAX);
	return msg_set(m, ERR_NOSPACE,
		       "no other node has space for group%s %s (%.0f MiB) of node %u: "
		       "add a node, or free disk space",
		       *unfit > 1 ? "s" : "", names.text, bytes / PLAN_MIB, node);
}

int kv_plan_check_leaving(const struct kv_roster *r, const struct kv_survey *s, uint32_t node,
			  struct msg *m)
{
	uint32_t unfit = 0;
	struct plan *p;
	int err;

	if (!kv_roster_node(r, node))
		return refuse_unknown(node, m);
	p = plan__new(r, s);
	err = rehouse_all(p, node, &unfit, m);
	plan__free(p);
	return err;
}

uint32_t kv_plan_count_unfit(const struct kv_roster *r, const struct kv_survey *s, uint32_t node,
			     struct msg *m)
{
	struct plan *p = plan__new(r, s);
	uint32_t unfit = 0;
	int err;

	CHECK(kv_roster_node(r, node) != NULL);
	err = rehouse_all(p, node, &unfit, m);
	plan__free(p);
	return err == ERR_NOSPACE ? unfit : 0;
}

static bool fits_by_hand(const struct plan *p, const struct plan_group *g, const struct plan_node *n)
{
	bool lacks_copy = g->members.count == 1 && p->roster->replicas > 1;

	for (uint32_t i = 0; i < g->members.count; i++)
		lacks_copy |= !plan__votes(g->health[i]);
	return lacks_copy ? plan__has_bare_room(p, g, n) : plan__has_room(p, g, n);
}

int kv_plan_check_room(const struct kv_roster *r, const struct kv_survey *s, uint32_t group,
		       uint32_t node, struct msg *m)
{
	struct plan *p;
	int err = 0;

	CHECK(group < r->group_count);
	if (!kv_roster_node(r, node))
		return refuse_unknown(node, m);
	if (kv_roster_places(&r->groups[group], node))
		return 0;
	if (!s->of[node])
		return msg_set(m, ERR_CONDITION,
			       "node %u does not answer: start it, or choose another", node);
	if (kv_is_kept(s, r, group, node))
		return kv_kept_check(s, r, group, &(struct kv_members){1, {node}}, m);
	p = plan__new(r, s);
	if (!plan__may_take(p, &p->groups[group], p->node[node]))
		err = msg_set(m, ERR_CONDITION, "node %u %s: choose another", node,
			      plan__trouble(p, &p->groups[group], node));
	else if (!fits_by_hand(p, &p->groups[group], p->node[node]))
		err = msg_set(m, ERR_NOSPACE,
			      "node %u lacks free space for group %u (%.0f MiB): free disk space, or "
			      "choose another",
			      node, group, (double)p->groups[group].bytes / PLAN_MIB);
	plan__free(p);
	return err;
}

int kv_plan_check_shard(const struct kv_roster *r, const struct kv_survey *s, uint32_t index,
			uint32_t target, struct msg *m)
{
	struct plan *p = plan__new(r, s);
	uint32_t source = r->shards[index].group, idle = p->groups[source].leader ? target : source;
	double bytes = p->shards[index].has[PLAN_BYTES];
	uint32_t full = plan__lacks_room(p, &p->groups[target], bytes);
	int err = 0;

	if (!p->groups[idle].leader) /* as for a moment after its birth or a hand-over */
		err = msg_set(m, ERR_BUSY, "group %u has no leader: see `paxfs status`", idle);
	else if (full)
		err = msg_set(m, ERR_NOSPACE,
			      "node %u of group %u lacks free space for shard %04x (%.0f MiB): free "
			      "disk space, or choose another group",
			      full, target, r->shards[index].from, bytes / PLAN_MIB);
	plan__free(p);
	return err;
}
