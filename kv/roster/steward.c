/* The steward's round: survey, states of nodes, one new roster, polls. */
#include <stdarg.h>
#include <stdio.h>

#include "base/mem.h"
#include "kv/roster/steward_internal.h"

#define BUSY_NS (40 * NS_PER_MS) /* between polls of nodes that take part in a change */

static_assert(KV_SILENT_NS > 3 * KV_POLL_NS, "two lost polls make no node silent");

struct kv_steward *kv_steward_new(const struct kv_steward_config *cfg, uint64_t now_ns)
{
	struct kv_steward *s = mem_must_alloc(sizeof(*s));

	CHECK(cfg->heirs != NULL);
	s->cfg = *cfg;
	s->now_ns = now_ns;
	s->began_ns = now_ns;
	return s;
}

void kv_steward_free(struct kv_steward *s)
{
	for (uint32_t id = 0; s && id < NODES_MAX; id++)
		kv_report_release(&s->nodes[id].report);
	mem_free(s);
}

void steward__note(struct kv_steward *s, const char *fmt, ...)
{
	char line[MSG_SIZE];
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(line, sizeof(line), fmt, ap);
	va_end(ap);
	s->cfg.io->note(s->cfg.ctx, line);
}

/* ---- the survey ---- */

static void note_progress(struct steward_node *n, const struct kv_roster *roster, uint64_t now_ns)
{
	uint64_t copied = 0;
	bool learns = false;

	for (uint32_t i = 0; i < roster->group_count; i++) {
		copied += kv_report_group(&n->report, i)->copied;
		learns |= kv_report_group(&n->report, i)->holds != KV_HOLDS_STATE &&
			  kv_members_have(&roster->groups[i].target, n->report.node);
	}
	if (!learns || copied != n->copied || n->copied_ns == 0)
		n->copied_ns = now_ns;
	n->copied = copied;
}

void kv_steward_report(struct kv_steward *s, struct kv_report *r, uint64_t now_ns)
{
	struct steward_node *n = &s->nodes[r->node];

	if (!kv_report_fits(r, s->cfg.roster)) {
		kv_report_release(r);
		return;
	}
	kv_report_release(&n->report);
	n->report = *r;
	n->heard_ns = now_ns;
	n->disconnected = false;
	*r = (struct kv_report){0};
	note_progress(n, s->cfg.roster, now_ns);
}

void kv_steward_disconnected(struct kv_steward *s, uint32_t node)
{
	CHECK(node < NODES_MAX);
	s->nodes[node].disconnected = true;
}

uint64_t steward__silence(const struct kv_steward *s, uint32_t node)
{
	uint64_t heard = s->nodes[node].heard_ns;

	return s->now_ns > heard ? s->now_ns - heard : 0;
}

static void survey(struct kv_steward *s, uint64_t now_ns)
{
	const struct kv_roster *r = s->cfg.roster;
	bool slept = now_ns - s->now_ns >= KV_SILENT_NS; /* then nobody was asked */

	s->now_ns = now_ns;
	for (uint32_t i = 0; i < r->node_count; i++) {
		uint32_t id = r->nodes[i].id;
		struct steward_node *n = &s->nodes[id];

		if (slept || n->heard_ns == 0) {
			kv_report_release(&n->report);
			n->heard_ns = now_ns;
		}
		s->survey.of[id] =
			n->report.groups && steward__silence(s, id) < KV_SILENT_NS ? &n->report : NULL;
		s->survey.heir_waits[id] = steward__heir_waits(s, id);
	}
	for (uint32_t i = 0; i < r->group_count; i++) {
		s->survey.rests[i] = now_ns < s->groups[i].rest_until_ns;
		s->survey.shunned[i] = now_ns < s->groups[i].shun_until_ns;
	}
}

bool steward__has_overview(const struct kv_steward *s)
{
	const struct kv_roster *r = s->cfg.roster;

	for (const struct kv_roster_node *n = r->nodes; n < r->nodes + r->node_count; n++) {
		uint64_t patience = n->state == KV_NODE_ACTIVE ? KV_SILENT_NS : KV_POLL_NS / 2;

		if (n->state != KV_NODE_GONE && !s->survey.of[n->id] &&
		    steward__silence(s, n->id) < patience)
			return false;
	}
	return true;
}

/* ---- dead nodes ---- */

static bool some_leader_hears(const struct kv_steward *s, uint32_t node)
{
	for (uint32_t group = 0; group < s->cfg.roster->group_count; group++) {
		uint32_t leader = kv_survey_leader(&s->survey, s->cfg.roster, group);
		const struct kv_group_report *g = kv_survey_replica(&s->survey, leader, group);

		for (uint32_t i = 0; g && i < g->members.count; i++)
			if (g->members.ids[i] == node && g->silent_ns[i] < s->cfg.dead_after_ns)
				return true;
	}
	return false;
}

static void judge(struct kv_steward *s, struct kv_roster_node *n)
{
	const struct kv_report *r = s->survey.of[n->id];
	uint64_t silence = steward__silence(s, n->id);

	if (n->state == KV_NODE_DEAD && r && !r->fenced) {
		n->state = KV_NODE_ACTIVE;
		steward__note(s, "node %u is back", n->id);
	} else if (n->state == KV_NODE_ACTIVE && r && r->fenced) {
		n->state = KV_NODE_DEAD;
		steward__note(s, "node %u has lost data: its replicas are to move", n->id);
	} else if (n->state == KV_NODE_ACTIVE && silence >= KV_SILENT_NS &&
		   silence >= s->cfg.dead_after_ns && !some_leader_hears(s, n->id)) {
		n->state = KV_NODE_DEAD;
		steward__note(s, "node %u has been silent for %llu s: its replicas are to move", n->id,
			      (unsigned long long)(silence / NS_PER_S));
	}
}

/* ---- writing the roster ---- */

static bool is_writing(const struct kv_steward *s)
{
	return s->proposed > s->cfg.roster->version;
}

static void note_owner(const struct kv_steward *s, struct kv_access *a)
{
	if (a->door == KV_DOOR_OPEN)
		a->door = KV_DOOR_LOCAL;
	a->has_owner = true;
	a->owner = s->cfg.owner;
}

/* A group that is born on lost nodes never gets a leader. A founder that has just missed a poll holds
 * up the birth until the survey drops it. The planner then takes it only for lack of other nodes. */
static bool founders_answer(const struct kv_steward *s, const struct kv_roster *next)
{
	for (uint32_t group = s->cfg.roster->group_count; group < next->group_count; group++) {
		const struct kv_members *founders = &next->groups[group].founders;
		uint32_t connected = 0;

		for (uint32_t i = 0; i < founders->count; i++) {
			if (!s->survey.of[founders->ids[i]])
				continue;
			if (steward__silence(s, founders->ids[i]) > KV_POLL_NS + KV_POLL_NS / 4)
				return false;
			connected += !s->nodes[founders->ids[i]].disconnected;
		}
		if (connected <= founders->count / 2)
			return false;
	}
	return true;
}

/* Proposes @next if it differs from the roster. 0: it does not; ERR_BUSY: it is under way. */
static int record(struct kv_steward *s, struct kv_roster *next, struct msg *m)
{
	struct buf before = BUF_INIT, after = BUF_INIT;
	int err = 0;

	CHECK(!is_writing(s));
	if (!founders_answer(s, next))
		return msg_set(m, ERR_BUSY, "a node has just fallen silent: try again");
	/* In a closed store, the option of one node gives no rights on the machines of others. */
	if (s->cfg.has_owner && next->level > 1 && s->cfg.roster->access.door != KV_DOOR_CLOSED)
		note_owner(s, &next->access);
	kv_roster_encode(&before, s->cfg.roster);
	kv_roster_encode(&after, next);
	buf_must(&before);
	buf_must(&after);
	if (!slice_eq(buf_slice(&before), buf_slice(&after))) {
		CHECK(next->level > 1);
		next->version++;
		buf_reset(&after);
		kv_roster_encode(&after, next);
		buf_must(&after);
		err = s->cfg.io->propose(s->cfg.ctx, buf_slice(&after));
		if (!err)
			s->proposed = next->version;
		err = msg_set(m, ERR_BUSY, "group 0 has not stored the change yet: %s",
			      err ? err_text(err) : "see `paxfs status`");
	}
	buf_release(&before);
	buf_release(&after);
	return err;
}

static void decide(struct kv_steward *s)
{
	struct kv_roster next;

	kv_roster_copy(&next, s->cfg.roster);
	if (next.level == 1)
		steward__finish(s, &next);
	for (uint32_t i = 0; next.level > 1 && i < next.node_count; i++)
		judge(s, &next.nodes[i]);
	for (uint32_t i = 0; next.level > 1 && i < next.group_count; i++)
		steward__drive(s, &next, i);
	if (s->cfg.roster->level > 1 && steward__has_overview(s))
		steward__plan(s, &next);
	steward__tend_shards(s, &next);
	(void)record(s, &next, NULL); /* the next round finds the same again */
	kv_roster_release(&next);
}

/* ---- polls ---- */

static bool is_awaited(const struct kv_steward *s, uint32_t node)
{
	const struct kv_roster *r = s->cfg.roster;
	const struct kv_report *report = s->survey.of[node];

	if (steward__silence(s, node) >= KV_SILENT_NS)
		return false;
	if (!report || r->level == 1 || steward__is_asked(s) ||
	    report->roster_version < r->version)
		return true;
	for (uint32_t i = 0; i < r->group_count; i++) {
		bool moves = r->groups[i].move != KV_MOVE_STEADY ||
			     (s->handing_until_ns && s->handing == i);

		/* an order needs recent reports */
		if (kv_roster_places(&r->groups[i], node) && (moves || steward__lags(s, i)))
			return true;
	}
	return false;
}

static uint64_t poll_nodes(struct kv_steward *s)
{
	const struct kv_roster *r = s->cfg.roster;
	uint64_t again = KV_POLL_NS;

	for (uint32_t i = 0; i < r->node_count; i++) {
		uint32_t id = r->nodes[i].id;
		struct steward_node *n = &s->nodes[id];
		uint64_t every = KV_POLL_NS;

		if (r->nodes[i].state == KV_NODE_GONE)
			continue;
		if (is_awaited(s, id))
			again = every = BUSY_NS;
		if (n->polled_ns && s->now_ns - n->polled_ns < every / 2)
			continue;
		n->polled_ns = s->now_ns;
		s->cfg.io->poll(s->cfg.ctx, id,
				s->survey.of[id] && n->report.roster_version < r->version);
	}
	return s->now_ns + again;
}

uint64_t kv_steward_tick(struct kv_steward *s, uint64_t now_ns)
{
	if (s->cfg.roster->version == KV_ROSTER_BORN &&
	    (s->asked_ns == 0 || now_ns - s->asked_ns > KV_SILENT_NS))
		return UINT64_MAX;
	survey(s, now_ns);
	if (!is_writing(s))
		decide(s);
	return poll_nodes(s);
}

/* ---- requests ---- */

static int refuse_level_1(const struct kv_steward *s, struct msg *m)
{
	if (s->cfg.roster->version != KV_ROSTER_BORN)
		return msg_set(m, ERR_BUSY,
			       "the store has not left level 1 yet: each group needs a majority");
	return msg_set(m, ERR_CONDITION,
		       "a store at level 1 cannot change: first run `paxfs upgrade --finish`");
}

int kv_steward_amend(struct kv_steward *s, kv_amend_fn *amend, void *ctx, struct msg *m)
{
	struct kv_roster next;
	int err;

	if (is_writing(s))
		return msg_set(m, ERR_BUSY, "the leader of group 0 is busy: try again");
	if (s->cfg.roster->level == 1)
		return refuse_level_1(s, m);
	kv_roster_copy(&next, s->cfg.roster);
	err = amend(ctx, &next, m);
	if (!err)
		err = record(s, &next, m);
	kv_roster_release(&next);
	return err;
}

static int note_move(void *ctx, struct kv_roster *next, struct msg *m)
{
	return kv_steer_apply_progress(next, ctx, m);
}

/* Tells a repeated KV_STEER_GROUPS from that of a second operator, who would get no new group. */
static int claim_groups(struct kv_steward *s, const struct kv_steer *q, struct msg *m)
{
	if (q->op != KV_STEER_GROUPS || q->move == 0 || q->from >= GROUPS_MAX)
		return 0;
	if (q->from >= s->cfg.roster->group_count)
		s->groups[q->from].maker = q->move;
	if (s->groups[q->from].maker == q->move)
		return 0;
	return msg_set(m, ERR_CONDITION,
		       "another operator or the balancer has just added group %u: look at `paxfs "
		       "groups`, and run the command again if you need more", q->from);
}

/* The group lags, and has the majority that a STOP needs. A leader that has proposed the STOP no
 * longer serves, so without a leader the report of any member counts. */
static bool will_log_level(const struct kv_steward *s, uint32_t group)
{
	const struct kv_roster_group *g = &s->cfg.roster->groups[group];
	uint32_t leader = kv_survey_leader(&s->survey, s->cfg.roster, group), sound = 0;
	bool lags = false;

	for (uint32_t i = 0; i < g->members.count; i++) {
		uint32_t id = g->members.ids[i];
		const struct kv_report *r = s->survey.of[id];
		const struct kv_group_report *x = kv_survey_replica(&s->survey, id, group);

		if (!r || kv_report_group(r, group)->holds == KV_HOLDS_DAMAGED)
			continue;
		sound++;
		lags |= (!leader || id == leader) && x && x->epoch == g->epoch && x->level < r->mark;
	}
	return lags && sound > g->members.count / 2;
}

/* A group is born at level 3. The STOP that raises it would end a change of members that begins
 * now. */
static bool is_leveling(const struct kv_steward *s, uint32_t group)
{
	const struct kv_roster *r = s->cfg.roster;

	return group < r->group_count && r->groups[group].move == KV_MOVE_STEADY &&
	       kv_survey_target(&s->survey, r) > KV_LEVEL_SHARDS &&
	       (will_log_level(s, group) || steward__newest(s, group));
}

int kv_steward_steer(struct kv_steward *s, const struct kv_steer *q, uint64_t now_ns, struct msg *m)
{
	struct kv_roster next;
	int err;

	if (q->op != KV_STEER_FINISH && s->cfg.roster->level == 1)
		return refuse_level_1(s, m);
	if (q->op == KV_STEER_SWITCHED || q->op == KV_STEER_ENDED) {
		struct kv_steer copy = *q;

		steward__hear_progress(s, q, now_ns);
		return kv_steward_amend(s, note_move, &copy, m);
	}
	survey(s, now_ns);
	if (q->op == KV_STEER_FINISH)
		return steward__ask_finish(s, q, m);
	if (is_writing(s) || (q->op != KV_STEER_JOIN && !steward__has_overview(s)))
		return msg_set(m, ERR_BUSY, "the leader of group 0 is busy: try again");
	if (q->op == KV_STEER_MEMBERS && is_leveling(s, q->group))
		return msg_set(m, ERR_BUSY, "group %u has not logged the level yet", q->group);
	err = claim_groups(s, q, m);
	if (err)
		return err;
	kv_roster_copy(&next, s->cfg.roster);
	err = kv_steer_apply(&next, &s->survey, q, m);
	if (!err)
		err = record(s, &next, m);
	if (!err)
		steward__renew_holds(s, q);
	if (!err && q->op == KV_STEER_LEAD)
		s->groups[q->group].rest_until_ns = s->groups[q->group].rest_ns = 0;
	if (!err && q->op == KV_STEER_LEAD && q->group == 0)
		s->urged = q->node;
	kv_roster_release(&next);
	return err;
}
