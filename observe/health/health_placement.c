/* Groups that lose their majority with one machine, or with the nodes of one label. */
#include "kv/roster/plan/plan.h"
#include "observe/health/health_internal.h"

struct crowded { /* the groups of the first machine or label that was found */
	struct kv_crowd first;
	uint32_t groups[GROUPS_MAX], count;
	bool has_others; /* another machine or label has a majority, too */
};

/* @ctx has two: for unavoidable and for avoidable crowds. */
static void collect(void *ctx, const struct kv_crowd *c)
{
	struct crowded *x = (struct crowded *)ctx + c->avoidable;

	if (x->count == 0)
		x->first = *c;
	if (c->domain == x->first.domain && slice_eq(c->name, x->first.name))
		x->groups[x->count++] = c->group;
	else
		x->has_others = true;
}

static void tell(const struct crowded *x, struct msg *m)
{
	char ranges[64];

	reach_ranges(x->groups, x->count, ranges, sizeof(ranges));
	msg_set(m, 0, "the %s %.*s holds most copies of group%s %s%s",
		x->first.domain == KV_MACHINE ? "machine" : "label", (int)x->first.name.len,
		x->first.name.p, x->count == 1 ? "" : "s", ranges,
		x->has_others ? ", and others hold majorities, too" : "");
}

static const char *advice(const struct kv_roster *r, const struct kv_crowd *c)
{
	if (!r->balance || r->groups[c->group].pinned || r->groups[c->group].leader)
		return "let the copies move apart with `paxfs balance --on`";
	return "the copies will move apart, see `paxfs balance --wait`";
}

void health__judge_placement(const struct census *c, struct health *h)
{
	struct crowded found[2] = {0};
	struct msg m;

	kv_plan_find_crowds(&c->roster, &c->survey, collect, found);
	if (found[false].count > 0) {
		tell(&found[false], &m);
		health__note(h, "%s", m.text);
	}
	if (found[true].count == 0)
		return;
	tell(&found[true], &m);
	health__find(h, HEALTH_WARNING, HEALTH_PLACEMENT, 0, "%s: %s", m.text,
		     advice(&c->roster, &found[true].first));
}
