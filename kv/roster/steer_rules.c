/* What each request does to the roster, or why it is refused. */
#include "base/err.h"
#include "kv/roster/access_rules.h"
#include "kv/roster/kept.h"
#include "kv/roster/plan/plan.h"
#include "kv/roster/rotation.h"
#include "kv/roster/steer.h"

struct request {
	struct kv_roster *roster;
	const struct kv_survey *survey;
	const struct kv_steer *q;
	struct msg *m;
};

static bool answers(const struct request *x, uint32_t node)
{
	return x->survey->of[node] && !x->survey->of[node]->fenced;
}

static struct kv_roster_node *find_node(const struct request *x, uint32_t id)
{
	struct kv_roster_node *n = kv_roster_node(x->roster, id);

	if (n && (n->state != KV_NODE_GONE || x->q->op == KV_STEER_FORGET))
		return n;
	msg_set(x->m, ERR_NOT_FOUND, "there is no node %u: `paxfs nodes` lists them", id);
	return NULL;
}

/* ---- joining ---- */

static bool is_blank(const struct kv_steer *q)
{
	static const uint8_t none[KV_CLUSTER_ID_SIZE];

	return memcmp(q->cluster, none, sizeof(none)) == 0;
}

/* The id that this directory was given, or the one that it asks for, or the lowest that was never
 * used. */
static uint32_t id_for(const struct request *x)
{
	uint32_t id = x->roster->rescue.last_id + 1;

	if (x->q->node)
		return x->q->node;
	for (uint32_t i = 0; i < x->roster->node_count; i++) {
		if (x->roster->nodes[i].birth == x->q->birth)
			return x->roster->nodes[i].id;
		id += x->roster->nodes[i].id == id;
	}
	return id;
}

/* A blank directory at the address of a silent node has replaced that node's disk. */
static int take_address(const struct request *x, uint32_t id)
{
	for (uint32_t i = 0; i < x->roster->node_count; i++) {
		struct kv_roster_node *n = &x->roster->nodes[i];

		if (n->id == id || n->state == KV_NODE_GONE || strcmp(n->address, x->q->address) != 0)
			continue;
		if (x->survey->of[n->id])
			return msg_set(x->m, ERR_BUSY, "node %u answers at %s: use another address",
				       n->id, n->address);
		if (n->state == KV_NODE_ACTIVE)
			n->state = KV_NODE_DEAD;
	}
	return 0;
}

static int join(const struct request *x)
{
	const struct kv_steer *q = x->q;
	uint32_t id = id_for(x);
	struct kv_roster_node *n = kv_roster_node(x->roster, id);
	int err;

	if (id >= NODES_MAX)
		return msg_set(x->m, ERR_INVAL, "this cluster has used all %u node ids", NODES_MAX - 1);
	if (n && n->birth != q->birth && (n->birth || is_blank(q)))
		return msg_set(x->m, ERR_IDENTITY,
			       "node %u had another data directory: restore that one, or start with "
			       "an empty directory and without --id to join as a new node", id);
	if (x->survey->of[id] && x->survey->of[id]->boot != q->boot)
		return msg_set(x->m, ERR_BUSY, "another process runs as node %u: stop one of them", id);
	if (!n && id <= x->roster->rescue.last_id)
		return msg_set(x->m, ERR_IDENTITY,
			       "a node from before the rescue may have the id %u: start with an empty "
			       "directory, and without --id or with one above %u", id,
			       x->roster->rescue.last_id);
	if (!n) {
		err = take_address(x, id);
		if (err)
			return err;
		n = kv_roster_add_node(x->roster, id);
	}
	n->birth = q->birth;
	memcpy(n->address, q->address, sizeof(n->address));
	if (x->roster->access.door == KV_DOOR_CLOSED &&
	    !(n->state == KV_NODE_GONE && net_public_is_set(&n->key)))
		kv_rotation_rebind(x->roster, n, &q->key);
	if (q->label[0])
		memcpy(n->label, q->label, sizeof(n->label));
	return 0;
}

/* ---- nodes ---- */

static int leave(const struct request *x, struct kv_roster_node *n, enum kv_node_state state)
{
	int err;

	if (n->state == state)
		return 0;
	if (state == KV_NODE_DRAINING && !answers(x, n->id))
		return msg_set(x->m, ERR_CONDITION,
			       "node %u does not answer: start it, or give it up with `paxfs nodes "
			       "replace %u`", n->id, n->id);
	err = kv_plan_check_leaving(x->roster, x->survey, n->id, x->m);
	/* A group that fits nowhere must not keep the others from their lost copies. */
	if (err && (err != ERR_NOSPACE || answers(x, n->id)))
		return err;
	n->state = state;
	for (uint32_t i = 0; i < x->roster->group_count; i++)
		if (x->roster->groups[i].leader == n->id)
			x->roster->groups[i].leader = 0;
	return 0;
}

static int forget(const struct request *x, struct kv_roster_node *n)
{
	uint32_t places = kv_roster_count_places(x->roster, n->id);
	struct kv_pass *pass = kv_access_by_key(&x->roster->access, &n->key);

	if (places > 0)
		return msg_set(x->m, ERR_CONDITION,
			       "node %u still holds replicas (%u): first run `paxfs nodes %s %u --wait`",
			       n->id, places, answers(x, n->id) ? "drain" : "replace", n->id);
	for (uint32_t i = 0; i < x->roster->group_count; i++)
		if (x->roster->groups[i].move == KV_MOVE_SETTLING && n->state != KV_NODE_GONE)
			return msg_set(x->m, ERR_BUSY, "group %u may still need node %u: try again", i,
				       n->id);
	n->state = KV_NODE_GONE;
	if (pass && kv_access_is_forgotten(x->roster, &n->key))
		pass->state = KV_PASS_REVOKED;
	return 0;
}

static int on_node(const struct request *x)
{
	struct kv_roster_node *n = find_node(x, x->q->node);

	if (!n)
		return ERR_NOT_FOUND;
	if (x->q->op == KV_STEER_FORGET)
		return forget(x, n);
	if (x->q->op != KV_STEER_RESUME)
		return leave(x, n, x->q->op == KV_STEER_DRAIN ? KV_NODE_DRAINING : KV_NODE_REPLACED);
	if (!answers(x, n->id))
		return msg_set(x->m, ERR_CONDITION, "node %u does not answer: start it first", n->id);
	n->state = KV_NODE_ACTIVE;
	return 0;
}

/* ---- groups ---- */

static int check_usable(const struct request *x, uint32_t id)
{
	const struct kv_roster_node *n = find_node(x, id);

	if (!n)
		return ERR_NOT_FOUND;
	if (!answers(x, id))
		return msg_set(x->m, ERR_CONDITION,
			       "node %u does not answer: start it, or choose another", id);
	if (n->state != KV_NODE_ACTIVE)
		return msg_set(x->m, ERR_CONDITION,
			       "node %u is leaving: choose another, or run `paxfs nodes resume %u`",
			       id, id);
	return 0;
}

static int lead(const struct request *x, struct kv_roster_group *g)
{
	int err = check_usable(x, x->q->node);

	if (err)
		return err;
	if (!kv_members_have(&g->members, x->q->node))
		return msg_set(x->m, ERR_CONDITION,
			       "node %u is no member of group %u: `paxfs groups` lists the members",
			       x->q->node, x->q->group);
	g->leader = x->q->node;
	return 0;
}

static int check_target(const struct request *x, const struct kv_roster_group *g)
{
	const struct kv_members *target = &x->q->members;
	uint32_t up = 0;

	for (uint32_t i = 0; i < target->count; i++) {
		uint32_t id = target->ids[i];
		int err;

		up += answers(x, id);
		if (kv_members_have(&g->members, id))
			continue;
		err = check_usable(x, id);
		if (!err)
			err = kv_plan_check_room(x->roster, x->survey, x->q->group, id, x->m);
		if (err)
			return err;
	}
	if (2 * up <= target->count)
		return msg_set(x->m, ERR_CONDITION, "no majority of these nodes answers: choose others");
	if (kv_kept_bars(x->survey, x->roster, x->q->group, target))
		return kv_kept_check(x->survey, x->roster, x->q->group, target, x->m);
	return 0;
}

static int members(const struct request *x, struct kv_roster_group *g)
{
	const struct kv_members *target = &x->q->members;
	int err;

	if (!kv_members_ok(target))
		return msg_set(x->m, ERR_INVAL, "a group has 1, 3 or 5 different members");
	g->pinned = true;
	if (g->move == KV_MOVE_COPYING && kv_members_same(target, &g->target))
		return 0;
	if (kv_members_same(target, &g->members)) {
		if (g->move == KV_MOVE_COPYING)
			g->move = KV_MOVE_UNDOING;
		return 0;
	}
	if (g->move != KV_MOVE_STEADY)
		return msg_set(x->m, g->move == KV_MOVE_COPYING ? ERR_CONDITION : ERR_BUSY,
			       "group %u is moving already: wait for that, or undo it by naming the "
			       "present members", x->q->group);
	err = check_target(x, g);
	if (!err)
		kv_roster_begin_move(x->roster, x->q->group, target);
	return err;
}

static int on_group(const struct request *x)
{
	uint32_t id = x->q->group;

	if (id >= x->roster->group_count)
		return msg_set(x->m, ERR_NOT_FOUND, "there is no group %u: the groups are 0 to %u", id,
			       x->roster->group_count - 1);
	if (x->q->op == KV_STEER_LEAD)
		return lead(x, &x->roster->groups[id]);
	return members(x, &x->roster->groups[id]);
}

/* ---- the cluster ---- */

static void balance(struct kv_roster *r, bool on)
{
	r->balance = on;
	for (uint32_t i = 0; on && i < r->group_count; i++) {
		r->groups[i].pinned = r->groups[i].held = false;
		r->groups[i].leader = 0;
	}
}

int kv_steer_apply(struct kv_roster *r, const struct kv_survey *s, const struct kv_steer *q,
		   struct msg *m)
{
	const struct request x = {.roster = r, .survey = s, .q = q, .m = m};

	switch (q->op) {
	case KV_STEER_JOIN:
		return join(&x);
	case KV_STEER_DRAIN:
	case KV_STEER_REPLACE:
	case KV_STEER_RESUME:
	case KV_STEER_FORGET:
		return on_node(&x);
	case KV_STEER_LEAD:
	case KV_STEER_MEMBERS:
		return on_group(&x);
	case KV_STEER_BALANCE:
		balance(r, q->number != 0);
		return 0;
	case KV_STEER_REPLICAS:
		if (q->number != 1 && q->number != 3 && q->number != 5)
			return msg_set(m, ERR_INVAL, "replicas must be 1, 3 or 5, not %u", q->number);
		r->replicas = q->number;
		return 0;
	case KV_STEER_FINISH:
		break;
	default:
		return kv_steer_apply_shards(r, s, q, m);
	}
	return msg_set(m, ERR_INVAL, "not a membership change");
}

int kv_steer_check_cluster(const struct kv_roster *r, const struct kv_steer *q, struct msg *m)
{
	if (is_blank(q) || memcmp(q->cluster, r->cluster, sizeof(r->cluster)) == 0)
		return 0;
	return msg_set(m, ERR_IDENTITY, "that address belongs to another cluster: check it%s",
		       q->op == KV_STEER_JOIN ? ", or join with an empty directory" : "");
}
