/* Who survives, and what each survivor has. Nothing here changes a node. */
#include <stdio.h>

#include "kv/ask.h"
#include "kv/roster/rescue_internal.h"

#define LOOK_NS	 (2 * NS_PER_S) /* a node that is silent so long does not answer */
#define PAUSE_NS (10 * NS_PER_MS)
#define SCAN_TIMEOUTS 30u /* for a request that reads all keys of a group */

/* ---- calls ---- */

static int send_once(const struct kv_rescue *r, const char *address, const struct kv_rescue_request *q,
		     uint64_t deadline_ns, struct buf *reply)
{
	struct buf request = BUF_INIT;
	struct kv_answer a = {0};
	int err;

	kv_rescue_request_encode(&request, q);
	buf_must(&request);
	err = kv_ask(&(struct kv_question){r->cfg.transport, KV_RESCUE, .body = buf_slice(&request)},
		     address, deadline_ns, &a);
	if (!err && reply)
		err = buf_set(reply, a.e.body);
	buf_release(&request);
	kv_answer_release(&a);
	return err;
}

static const char *trouble(int err)
{
	if (err == ERR_STALE)
		return "it has restarted, or another rescue has begun";
	if (err == ERR_IDENTITY)
		return "it has another history than other survivors: stop the nodes of one side, and "
		       "add them to --dead; see `paxfs health`";
	return err == ERR_BUSY ? "its disk is slow or full" : err_text(err);
}

/* To call it silent would lead the operator to give up a node that runs. */
static int refuse_older(const char *address, struct msg *m)
{
	return msg_set(m, ERR_CONDITION,
		       "the node at %s runs an older paxfs: restart it with this version", address);
}

int rescue__call(const struct kv_rescue *r, const struct kv_survivor *s, struct kv_rescue_request q,
		 struct buf *reply, struct msg *m)
{
	uint64_t span = r->cfg.timeout_ns * (q.op == KV_RESCUE_EXAMINE && q.flag ? SCAN_TIMEOUTS : 1);
	uint64_t until = span ? env_mono_ns(r->cfg.env) + span : UINT64_MAX;
	int err;

	q.halt = r->halt;
	q.boot = s->look.boot;
	q.mark = r->mark;
	do {
		err = send_once(r, s->address, &q, until, reply);
	} while ((err == ERR_BUSY || err == ERR_CLOSED) &&
		 env_mono_ns(r->cfg.env) + 2 * PAUSE_NS < until && (err = fiber_sleep(PAUSE_NS)) == 0);
	if (err == ERR_PROTO && s->look.mark < r->mark) /* it cannot decode the mark */
		return refuse_older(s->address, m);
	return err ? msg_set(m, err, "node %u at %s: %s", s->look.node, s->address, trouble(err)) : 0;
}

/* The slices of s->remains point into @reply. */
static int examine(const struct kv_rescue *r, struct kv_survivor *s, struct kv_rescue_request q,
		   struct buf *reply, struct msg *m)
{
	int err = rescue__call(r, s, q, reply, m);

	if (!err && (err = kv_remains_decode(buf_slice(reply), &s->remains[q.group])) != 0)
		msg_set(m, err, "node %u: %s", s->look.node, err_text(err));
	return err;
}

int rescue__examine_heir(struct kv_rescue *r, struct kv_rescue_request q, struct buf *doubts,
			 struct msg *m)
{
	struct kv_rescue_group *g = &r->groups[q.group];
	struct kv_survivor *heir = kv_rescue_survivor(r, g->heir);
	const struct kv_remains *x = &heir->remains[q.group];
	struct buf reply = BUF_INIT;
	int err = examine(r, heir, q, &reply, m);

	if (!err && x->holdings.len > 0 && (err = kv_holdings_decode(x->holdings, &g->holdings)) != 0)
		msg_set(m, err, "node %u: %s", g->heir, err_text(err));
	if (!err)
		buf_add_slice(doubts, x->doubts);
	buf_release(&reply);
	return err;
}

/* ---- the roll call ---- */

static void forget_survivors(struct kv_rescue *r)
{
	RESCUE_FOR_EACH(r, s)
		mem_free(s->remains);
	r->survivor_count = 0;
}

static int meet(struct kv_rescue *r, struct kv_survivor *s, const struct kv_roster *roster,
		struct msg *m)
{
	const struct kv_survivor *twin = kv_rescue_survivor(r, s->look.node);

	if (r->roster.version && memcmp(roster->cluster, r->roster.cluster, KV_CLUSTER_ID_SIZE) != 0)
		return msg_set(m, ERR_IDENTITY, "%s belongs to another cluster: check --endpoints",
			       s->address);
	if (s->look.fenced) /* it is as good as dead */
		return 0;
	if (r->cfg.dead.has[s->look.node])
		return msg_set(m, ERR_CONDITION,
			       "node %u is not dead, it answers at %s: stop it, or do not name it",
			       s->look.node, s->address);
	if (twin && twin->look.boot != s->look.boot)
		return msg_set(m, ERR_CONDITION, "node %u runs at %s and at %s: stop one of them",
			       s->look.node, twin->address, s->address);
	if (twin)
		return 0;
	if (s->look.mark > r->mark)
		r->mark = s->look.mark;
	s->look.roster = (struct slice){0};
	s->rescued_by = roster->rescue.token;
	s->group_count = roster->group_count;
	s->remains = mem_must_alloc(sizeof(*s->remains) * GROUPS_MAX);
	r->survivors[r->survivor_count++] = *s;
	if (roster->version > r->roster.version) {
		kv_roster_release(&r->roster);
		kv_roster_copy(&r->roster, roster);
	}
	return 0;
}

static bool was_silent(const struct kv_rescue *r, const char *address)
{
	const char *all = (const char *)r->silent.data;

	for (size_t at = 0; at < r->silent.len; at += strlen(all + at) + 1)
		if (strcmp(all + at, address) == 0)
			return true;
	return false;
}

/* Silence is no error. */
static int knock(struct kv_rescue *r, struct slice address, bool again, struct msg *m)
{
	struct kv_rescue_request q = {KV_RESCUE_LOOK, r->halt, .slot = KV_LEVEL, .flag = true};
	struct kv_roster roster = {0};
	struct buf reply = BUF_INIT;
	struct kv_survivor s;
	int err;

	snprintf(s.address, sizeof(s.address), "%.*s", (int)address.len, (const char *)address.p);
	if (!again && was_silent(r, s.address))
		return 0;
	err = send_once(r, s.address, &q, env_mono_ns(r->cfg.env) + LOOK_NS, &reply);
	if (err)
		buf_add(&r->silent, s.address, strlen(s.address) + 1);
	if (err == ERR_UNSUPPORTED)
		err = refuse_older(s.address, m);
	else if (err)
		err = err == ERR_INTERRUPTED ? msg_set(m, err, "interrupted") : 0;
	else if (kv_look_decode(buf_slice(&reply), &s.look) != 0 ||
		 kv_roster_decode(s.look.roster, &roster) != 0)
		err = msg_set(m, ERR_PROTO, "%s: %s", s.address, err_text(ERR_PROTO));
	else
		err = meet(r, &s, &roster, m);
	kv_roster_release(&roster);
	buf_release(&reply);
	return err;
}

/* Each answer may bring a newer roster, with other nodes and addresses. */
static int knock_everywhere(struct kv_rescue *r, struct msg *m)
{
	uint64_t version = 0;
	int err = 0;

	for (const char *at = r->cfg.endpoints; !err && *at; at += *at == ',') {
		err = knock(r, slice_of(at, strcspn(at, ",")), false, m);
		at += strcspn(at, ",");
	}
	while (!err && version != r->roster.version) {
		version = r->roster.version;
		for (uint32_t i = 0; !err && i < r->roster.node_count; i++) {
			const struct kv_roster_node *n = &r->roster.nodes[i];

			if (n->state != KV_NODE_GONE && !kv_rescue_survivor(r, n->id))
				err = knock(r, slice_str(n->address),
					    r->cfg.knocks_twice && !r->cfg.dead.has[n->id], m);
			if (err == ERR_IDENTITY) /* a stranger has taken the address */
				err = 0;
		}
	}
	return err;
}

static bool was_given_up(const struct kv_rescue *r, uint32_t node)
{
	RESCUE_FOR_EACH(r, s)
		if (s->look.halt.dead.has[node])
			return true;
	return false;
}

static int check_node(const struct kv_rescue *r, uint32_t id, struct msg *m)
{
	const struct kv_roster_node *n = kv_roster_node(&r->roster, id);
	const struct kv_survivor *s = kv_rescue_survivor(r, id);

	if (r->cfg.dead.has[id] && !n)
		return msg_set(m, ERR_NOT_FOUND, "the survivors know no node %u: take it out of --dead",
			       id);
	if (s && (!n || n->state == KV_NODE_GONE || was_given_up(r, id) ||
		  (s->rescued_by != r->roster.rescue.token && !s->look.halted)))
		return msg_set(m, ERR_CONDITION, "node %u was given up before: stop it%s", id,
			       n ? ", and add it to --dead" : "");
	if (!s && n && n->state != KV_NODE_GONE && !r->cfg.dead.has[id])
		return msg_set(m, ERR_CONDITION,
			       "node %u does not answer at %s, or has lost its data: start it, or add "
			       "it to --dead", id, n->address);
	return 0;
}

/* Perhaps only this host cannot reach the dead. The knock has made @s call them. */
static int check_hearing(const struct kv_rescue *r, const struct kv_survivor *s, uint64_t until_ns,
			 struct msg *m)
{
	struct kv_look look = s->look;
	struct buf reply = BUF_INIT;
	bool late = false;
	int err = 0;

	while (!err && !late && look.listens && !look.hears) {
		late = env_mono_ns(r->cfg.env) >= until_ns;
		if ((err = fiber_sleep(PAUSE_NS)) != 0)
			msg_set(m, err, "interrupted");
		else
			err = rescue__call(r, s, (struct kv_rescue_request){.op = KV_RESCUE_LOOK},
					   &reply, m);
		if (!err && (err = kv_look_decode(buf_slice(&reply), &look)) != 0)
			msg_set(m, err, "%s: %s", s->address, err_text(err));
	}
	buf_release(&reply);
	if (err || !look.hears)
		return err;
	return msg_set(m, ERR_CONDITION,
		       "node %u is not dead, node %u hears it: check this host's network", look.hears,
		       look.node);
}

int rescue__roll_call(struct kv_rescue *r, struct msg *m)
{
	uint64_t until_ns;
	int err;

	forget_survivors(r);
	err = knock_everywhere(r, m);
	if (!err && r->survivor_count == 0)
		return msg_set(m, ERR_UNREACHABLE,
			       "no survivor answers at %s: start the survivors. If they have missed a "
			       "change of keys, see docs/recover/lost-majority.md#keys-and-credentials",
			       r->cfg.endpoints);
	for (uint32_t id = 0; !err && id < NODES_MAX; id++)
		err = check_node(r, id, m);
	until_ns = env_mono_ns(r->cfg.env) + LOOK_NS;
	RESCUE_FOR_EACH(r, s)
		if (!err)
			err = check_hearing(r, s, until_ns, m);
	return err;
}

/* ---- the survey ---- */

int rescue__take_stock(struct kv_rescue *r, struct msg *m)
{
	struct kv_rescue_request q = {.op = KV_RESCUE_EXAMINE};
	struct buf reply = BUF_INIT;
	int err = rescue__roll_call(r, m);

	RESCUE_FOR_EACH(r, s) {
		r->salvaged |= !kv_id_set_is_empty(&s->look.salvaged);
		if (s->look.halted && s->look.halt.token % 2 == 0)
			r->salvaged = true;
		else
			r->resumed |= s->look.halted && s->look.halt.token != r->halt.token;
		for (q.group = 0; !err && q.group < s->group_count; q.group++)
			err = examine(r, s, q, &reply, m);
	}
	buf_release(&reply);
	if (!err)
		kv_rescue_plan(r);
	return err;
}

/* Completed logs may yet change doubts and shards. */
static int foresee(struct kv_rescue *r, struct msg *m)
{
	struct kv_rescue_request q = {.op = KV_RESCUE_EXAMINE};
	struct buf doubts = BUF_INIT;
	int err = 0;

	for (; !err && q.group < r->roster.group_count; q.group++)
		if (r->groups[q.group].heir)
			err = rescue__examine_heir(r, q, &doubts, m);
	kv_rescue_plan_shards(r);
	buf_must(&doubts);
	rescue__keep_doubts(r, buf_slice(&doubts));
	buf_release(&doubts);
	return err;
}

static bool members_are_wrong(const struct kv_rescue *r)
{
	for (uint32_t i = 0; i < r->roster.group_count; i++) {
		const struct kv_roster_group *listed = &r->roster.groups[i];
		const struct kv_survivor *heir = kv_rescue_survivor(r, r->groups[i].heir);

		CHECK(heir && r->groups[i].fate == KV_FATE_INTACT);
		if (!kv_members_same(&heir->remains[i].members, &listed->members) &&
		    !kv_members_same(&heir->remains[i].members, &listed->target))
			return true;
	}
	return false;
}

/* All groups are intact. But after a fork, the newest roster may describe the other history. */
static int check_roster(struct kv_rescue *r, struct msg *m)
{
	int err = foresee(r, m);

	r->needed = !err && (members_are_wrong(r) || kv_rescue_map_is_wrong(r));
	if (!r->needed) {
		buf_reset(&r->doubts);
		mem_free(r->places);
		r->places = NULL;
	}
	return err;
}

int kv_rescue_survey(const struct kv_rescue_config *cfg, struct kv_rescue **out, struct msg *m)
{
	struct kv_rescue *r = *out = mem_must_alloc(sizeof(*r));
	int err;

	r->cfg = *cfg;
	r->mark = KV_LEVEL_FLOOR;
	r->halt.dead = cfg->dead;
	r->survivors = mem_must_alloc(sizeof(*r->survivors) * NODES_MAX);
	err = rescue__take_stock(r, m);
	if (!err && r->needed)
		err = foresee(r, m);
	else if (!err)
		err = check_roster(r, m);
	r->repeated = r->roster.rescue.token != 0;
	for (uint32_t id = 0; !err && id < NODES_MAX; id++) {
		r->repeated &= !cfg->dead.has[id] || was_given_up(r, id);
		if (cfg->empty.has[id] && id >= r->roster.group_count)
			err = msg_set(m, ERR_NOT_FOUND, "there is no group %u: the groups are 0 to %u",
				      id, r->roster.group_count - 1);
	}
	return err;
}

void kv_rescue_free(struct kv_rescue *r)
{
	if (!r)
		return;
	forget_survivors(r);
	kv_roster_release(&r->roster);
	buf_release(&r->doubts);
	buf_release(&r->silent);
	mem_free(r->survivors);
	mem_free(r->groups);
	mem_free(r->places);
	mem_free(r);
}
