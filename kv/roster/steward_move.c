/* A group's way to other members, or to another leader. roster.h has the states. */
#include "kv/roster/kept.h"
#include "kv/roster/plan/plan.h"
#include "kv/roster/steward_internal.h"

#define CLOSE_NS    (200 * NS_PER_MS) /* a replica that lags no more is close to the end */
#define RECENT_NS   (1 * NS_PER_S)    /* of a report on which a STOP relies */
#define GIVE_UP_NS  (20 * NS_PER_S)   /* a node that is silent so long undoes a move that needs it */
#define STUCK_NS    (120 * NS_PER_S)  /* so does a learner that receives nothing */
#define HANDING_NS  (2 * NS_PER_S)
#define REST_NS_MIN (1 * NS_PER_S)
#define REST_NS_MAX (64 * NS_PER_S)

void kv_order_encode(struct buf *out, const struct kv_order *o)
{
	enc_u64(out, o->group);
	enc_u64(out, o->epoch);
	kv_members_encode(out, &o->members);
	enc_u64(out, o->leader);
	enc_u64(out, o->leader_boot);
}

int kv_order_decode(struct slice in, struct kv_order *out)
{
	struct kv_order o;
	struct dec d;

	dec_init(&d, in);
	o.group = (uint32_t)dec_u64_max(&d, GROUPS_MAX - 1);
	o.epoch = dec_u64(&d);
	kv_members_decode(&d, &o.members);
	o.leader = dec_u32(&d);
	o.leader_boot = dec_u64(&d);
	if (dec_end(&d) != 0)
		return ERR_PROTO;
	*out = o;
	return 0;
}

/* A step that fails again and again is tried less and less often. */
static void rest(struct kv_steward *s, uint32_t group)
{
	struct steward_group *g = &s->groups[group];

	if (g->rest_ns == 0 || s->now_ns > g->rest_until_ns + REST_NS_MAX)
		g->rest_ns = REST_NS_MIN;
	else if (g->rest_ns < REST_NS_MAX)
		g->rest_ns *= 2;
	g->rest_until_ns = s->now_ns + g->rest_ns;
}

static const char *members_text(const struct kv_members *members, struct msg *text)
{
	text->text[0] = '\0';
	for (uint32_t i = 0; i < members->count; i++)
		msg_add(text, "%s%u", i ? "," : "", members->ids[i]);
	return text->text;
}

/* ---- ending an epoch ---- */

/* Of a replica in the roster's epoch; else NULL. */
static const struct kv_group_report *recent(const struct kv_steward *s, uint32_t node, uint32_t group)
{
	const struct kv_group_report *x = kv_survey_replica(&s->survey, node, group);

	if (!x || steward__silence(s, node) > RECENT_NS)
		return NULL;
	return x->epoch == s->cfg.roster->groups[group].epoch ? x : NULL;
}

/* It has the state on disk, and also the roster that tells it to keep that. */
static bool has_learned(const struct kv_steward *s, uint32_t node, uint32_t group)
{
	const struct kv_group_report *x = recent(s, node, group);

	return x && x->settled &&
	       s->nodes[node].report.roster_saved >= s->cfg.roster->groups[group].since;
}

void steward__order_change(struct kv_steward *s, uint32_t group, const struct kv_members *to)
{
	const struct kv_roster_group *g = &s->cfg.roster->groups[group];
	struct kv_order o = {.group = group, .epoch = g->epoch, .members = *to};
	uint32_t leader = kv_survey_leader(&s->survey, s->cfg.roster, group), near = 0;
	const struct kv_group_report *led = kv_survey_replica(&s->survey, leader, group);
	struct steward_group *seen = &s->groups[group];
	uint64_t best = 0;

	if (!led)
		return;
	if (s->now_ns - seen->end_ns > CLOSE_NS) {
		seen->end = led->commit;
		seen->end_ns = s->now_ns;
	}
	for (uint32_t i = 0; i < to->count; i++) {
		const struct kv_group_report *x = recent(s, to->ids[i], group);

		if (!kv_members_have(&g->members, to->ids[i]) && !has_learned(s, to->ids[i], group))
			return;
		if (!x || x->applied < seen->end)
			continue;
		if (kv_account_is_down(&s->nodes[to->ids[i]].report.account, group) &&
		    !kv_members_same(to, &g->members))
			continue;
		near++;
		if (to->ids[i] == leader || x->applied >= best) {
			o.leader = to->ids[i];
			best = o.leader == leader ? UINT64_MAX : x->applied;
		}
	}
	if (2 * near <= to->count)
		return;
	o.leader_boot = s->nodes[o.leader].report.boot;
	s->cfg.io->order(s->cfg.ctx, leader, &o);
}

/* Why @node is of no use to @group; NULL: it may be. */
static const char *trouble(const struct kv_steward *s, uint32_t node, uint32_t group)
{
	const struct kv_report *r = s->survey.of[node];

	if (!r)
		return steward__silence(s, node) >= GIVE_UP_NS ? "does not answer" : NULL;
	if (r->fenced || kv_report_group(r, group)->holds == KV_HOLDS_DAMAGED)
		return "has damaged data";
	if (kv_account_is_down(&r->account, group))
		return "lacks free space";
	if (kv_report_group(r, group)->holds != KV_HOLDS_STATE &&
	    s->now_ns > s->nodes[node].copied_ns + STUCK_NS)
		return "gets no snapshot";
	return kv_report_group(r, group)->holds == KV_HOLDS_NO_ROOM ? "lacks free space" : NULL;
}

static bool is_hopeless(struct kv_steward *s, const struct kv_roster *next, uint32_t group)
{
	const struct kv_roster_group *g = &next->groups[group];
	uint32_t lost = 0;
	struct msg m;

	if (kv_kept_predates_tallies(&s->survey, next, group)) {
		steward__note(s, "group=%u: the move is undone: the copies must be compared first",
			      group);
		return true;
	}
	if (kv_kept_check(&s->survey, next, group, &g->target, &m) == ERR_CONDITION) {
		steward__note(s, "group=%u: the move is undone: %s", group, m.text);
		return true;
	}
	for (uint32_t i = 0; i < g->target.count; i++) {
		uint32_t id = g->target.ids[i];
		const struct kv_roster_node *n = kv_roster_node(next, id);
		bool added = !kv_members_have(&g->members, id);
		const char *why = trouble(s, id, group);

		CHECK(n != NULL);
		if (added && n->state != KV_NODE_ACTIVE)
			why = "is leaving";
		if (why && (added || 2 * ++lost > g->target.count)) {
			steward__note(s, "group=%u: the move is undone: node %u %s", group, id, why);
			return true;
		}
	}
	return false;
}

/* ---- beginning one ---- */

const struct kv_group_report *steward__newest(const struct kv_steward *s, uint32_t group)
{
	const struct kv_roster_group *g = &s->cfg.roster->groups[group];
	const struct kv_members *sets[] = {&g->members, &g->target};

	for (unsigned k = 0; k < 2; k++) {
		for (uint32_t i = 0; i < sets[k]->count; i++) {
			const struct kv_group_report *x =
				kv_survey_replica(&s->survey, sets[k]->ids[i], group);

			if (x && x->epoch > g->epoch &&
			    (kv_members_same(&x->members, &g->members) ||
			     kv_members_same(&x->members, &g->target)))
				return x;
		}
	}
	return NULL;
}

static void record_epoch(struct kv_steward *s, struct kv_roster_group *g, uint32_t group,
			 const struct kv_group_report *x)
{
	struct msg text;

	if (g->move != KV_MOVE_STEADY) {
		g->move = KV_MOVE_SETTLING;
		steward__note(s, "group=%u: epoch %llu has the members %s", group,
			      (unsigned long long)x->epoch, members_text(&x->members, &text));
	}
	g->epoch = x->epoch;
	g->members = x->members;
	g->target = (struct kv_members){0};
	if (!kv_members_have(&g->members, g->leader))
		g->leader = 0;
}

static bool has_settled(const struct kv_steward *s, const struct kv_roster_group *g, uint32_t group)
{
	uint32_t count = 0;

	for (uint32_t i = 0; i < g->members.count; i++) {
		const struct kv_group_report *x = recent(s, g->members.ids[i], group);

		count += x && x->settled;
	}
	return 2 * count > g->members.count;
}

void steward__drive(struct kv_steward *s, struct kv_roster *next, uint32_t group)
{
	const struct kv_group_report *newest = steward__newest(s, group);
	struct kv_roster_group *g = &next->groups[group];

	if (newest) {
		record_epoch(s, g, group, newest);
	} else if (g->move == KV_MOVE_COPYING && is_hopeless(s, next, group)) {
		g->move = KV_MOVE_UNDOING;
		rest(s, group);
	} else if (g->move == KV_MOVE_COPYING) {
		if (kv_kept_check(&s->survey, next, group, &g->target, NULL) == 0)
			steward__order_change(s, group, &g->target);
	} else if (g->move == KV_MOVE_UNDOING ||
		   (g->move == KV_MOVE_STEADY && steward__lags(s, group))) {
		steward__order_change(s, group, &g->members);
	} else if (g->move == KV_MOVE_SETTLING && has_settled(s, g, group)) {
		g->move = KV_MOVE_STEADY;
	}
}

/* ---- the next step ---- */

static void hand_over(struct kv_steward *s, const struct kv_roster *r, const struct kv_step *step)
{
	struct kv_order o = {
		.group = step->group, .epoch = r->groups[step->group].epoch, .leader = step->leader};

	steward__note(s, "group=%u: node %u is to lead: %s", step->group, step->leader, step->why);
	if (s->groups[step->group].heir == step->leader)
		rest(s, step->group);
	s->groups[step->group].heir = step->leader;
	if (step->group == 0)
		steward__note_heir(s, step->leader);
	s->handing = step->group;
	s->handing_until_ns = s->now_ns + HANDING_NS;
	s->cfg.io->order(s->cfg.ctx, kv_survey_leader(&s->survey, r, step->group), &o);
}

/* The roster does not show a hand-over, so the planner waits until the survey does. */
void steward__plan(struct kv_steward *s, struct kv_roster *next)
{
	struct kv_step step;
	struct msg text;

	if (s->now_ns < s->handing_until_ns &&
	    kv_survey_leader(&s->survey, next, s->handing) != s->groups[s->handing].heir)
		return;
	s->handing_until_ns = 0;
	if (!kv_plan_next(next, &s->survey, &step))
		return;
	if (step.kind == KV_STEP_LEAD) {
		hand_over(s, next, &step);
		return;
	}
	if (step.kind == KV_STEP_MEMBERS || step.kind == KV_STEP_GROUP)
		steward__note(s, "group=%u: %s the nodes %s: %s", step.group,
			      step.kind == KV_STEP_GROUP ? "is added on" : "moves to",
			      members_text(&step.members, &text), step.why);
	else if (step.kind == KV_STEP_MOVE)
		steward__note(s, "group=%u: shard %04x moves to group %u: %s", step.group, step.from,
			      step.target, step.why);
	else
		steward__note(s, "group=%u: two shards merge: %s", step.group, step.why);
	kv_plan_apply(next, &step);
}
