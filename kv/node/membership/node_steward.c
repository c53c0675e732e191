/* Joins the steward to the node that leads meta, and obeys it on all nodes. */
#include "base/err.h"
#include "base/failpoint.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/node/node_chain.h"
#include "kv/node/node_internal.h"
#include "net/address.h"
#include "net/send_window.h"

static void deliver(struct kv_node *n, uint32_t to, uint8_t type, struct slice body)
{
	if (to == n->cfg.id)
		(void)kv__steward_frame(n, to, type, body);
	else
		(void)kv__peer_send(n, to, type, &body, 1);
}

/* ---- frames ---- */

static void on_poll(struct kv_node *n, uint32_t from, struct slice roster)
{
	struct buf b = BUF_INIT;

	kv__roster_offer(n, roster);
	n->hint[0] = from;
	n->membership.polled_ns = n->hint_ns[0] = env_mono_ns(n->env);
	n->gate.informed_until_ns = n->membership.polled_ns + KV_INFORMED_NS;
	kv__report_encode(n, &b);
	deliver(n, from, KV_NODE_REPORT, buf_slice(&b));
	buf_release(&b);
}

static int on_report(struct kv_node *n, uint32_t from, struct slice body)
{
	struct kv_report r;

	if (kv_report_decode(body, &r) != 0)
		return ERR_PROTO;
	if (n->membership.steward && r.node == from)
		kv_steward_report(n->membership.steward, &r, env_mono_ns(n->env));
	kv_report_release(&r);
	return 0;
}

/* On full links, an election takes seconds and sends the open entries again. Balance is not worth that;
 * an operator's choice and a drain are. The steward repeats its order. */
static bool puts_off_hand_over(const struct kv_node *n, const struct kv_order *o)
{
	const struct kv_roster_node *self = kv_roster_node(&n->roster, n->cfg.id);
	bool has_backlog = net_has_backlog(n->loop) || kv_chain_stats(n->chain).has_backlog;

	return has_backlog && self && self->state == KV_NODE_ACTIVE &&
	       o->group < n->roster.group_count && n->roster.groups[o->group].leader != o->leader;
}

static void obey(struct node_group *g, const struct kv_order *o)
{
	struct kv_time t = kv__now(g->node);
	struct paxos_epoch next = {.number = o->epoch + 1,
				   .member_count = o->members.count,
				   .founder = o->leader,
				   .founder_boot = o->leader_boot,
				   .level = g->node->dir.level};

	memcpy(next.members, o->members.ids, sizeof(next.members));
	FAILPOINT_IF(o->members.count > 0, stop_ordered);
	if (o->members.count > 0)
		kv_replica_change(g->replica, &next, &t);
	else if (o->leader != g->node->cfg.id && !puts_off_hand_over(g->node, o))
		kv_replica_hand_to(g->replica, o->leader, &t);
	kv__touch(g);
}

int kv__steward_frame(struct kv_node *n, uint32_t from, uint8_t type, struct slice body)
{
	struct kv_order o;

	if (type == KV_NODE_POLL) {
		on_poll(n, from, body);
		return 0;
	}
	if (type == KV_NODE_REPORT)
		return on_report(n, from, body);
	if (kv_order_decode(body, &o) != 0)
		return ERR_PROTO;
	if (kv__is_marked(n) && n->groups[o.group] && !n->stopping)
		obey(n->groups[o.group], &o);
	return 0;
}

/* ---- what the steward asks for ---- */

static void io_poll(void *ctx, uint32_t node, bool with_roster)
{
	struct kv_node *n = ctx;

	deliver(n, node, KV_NODE_POLL, with_roster ? buf_slice(&n->roster_bytes) : (struct slice){0});
}

static void io_order(void *ctx, uint32_t node, const struct kv_order *o)
{
	struct buf b = BUF_INIT;

	kv_order_encode(&b, o);
	if (buf_ok(&b))
		deliver(ctx, node, KV_NODE_ORDER, buf_slice(&b));
	buf_release(&b);
}

static int io_propose(void *ctx, struct slice roster)
{
	struct kv_node *n = ctx;
	struct kv_time t = kv__now(n);

	kv__touch(n->list[0]);
	return kv_replica_propose_roster(n->list[0]->replica, roster, &t);
}

static int io_mark(void *ctx, uint32_t level, struct msg *m)
{
	return kv__roster_mark(ctx, level, m);
}

static void io_note(void *ctx, const char *line)
{
	static struct logger_limit limit;
	const struct kv_node *n = ctx;

	logger_write_limited(&limit, 20, LOG_INFO_, "%s", line);
	if (n->membership.on_decision)
		n->membership.on_decision(n->membership.decision_ctx, line);
}

void kv_node_on_decision(struct kv_node *n, void (*fn)(void *ctx, const char *line), void *ctx)
{
	n->membership.on_decision = fn;
	n->membership.decision_ctx = ctx;
}

/* The steward of the present reign; NULL unless this node serves meta. */
static struct kv_steward *steward(struct kv_node *n)
{
	static const struct kv_steward_io io = {.poll = io_poll,
						.order = io_order,
						.propose = io_propose,
						.mark = io_mark,
						.note = io_note};
	struct kv_steward_config cfg = {.roster = &n->roster,
					.heirs = n->membership.heirs,
					.dead_after_ns = n->cfg.dead_after_ns,
					.has_owner = n->gate.owner != KV_NO_UID,
					.owner = n->gate.owner,
					.io = &io,
					.ctx = n};
	const struct kv_replica *meta = n->list[0]->replica;
	struct paxos_status s;
	paxos_ballot reign;

	kv_replica_status(meta, env_mono_ns(n->env), &s);
	reign = kv_replica_serving(meta) ? s.ballot : 0;
	if (reign != n->membership.steward_reign) {
		cfg.commit = s.commit;
		kv_steward_free(n->membership.steward);
		n->membership.steward = reign ? kv_steward_new(&cfg, env_mono_ns(n->env)) : NULL;
		n->membership.steward_reign = reign;
	}
	return n->membership.steward;
}

uint64_t kv__steward_tick(struct kv_node *n)
{
	return steward(n) ? kv_steward_tick(n->membership.steward, env_mono_ns(n->env))
			  : UINT64_MAX;
}

/* ---- KV_STEER ---- */

int kv__steward_amend(struct kv_node *n, kv_amend_fn *amend, void *ctx, struct msg *m)
{
	return steward(n) ? kv_steward_amend(n->membership.steward, amend, ctx, m) : ERR_NOT_LEADER;
}

void kv__steward_redirect(struct kv_node *n, const struct kv_caller *c)
{
	const struct kv_members *meta = &n->roster.groups[0].members;
	const struct node_peer *p = kv__peer(n, kv__leader_of(n, 0));

	if (!p || !p->up)
		p = kv__peer(n, meta->ids[n->round[0]++ % meta->count]);
	kv__answer(n, c, ERR_NOT_LEADER, 0,
		   p && p->up ? slice_str(net_peer_address(p->net)) : (struct slice){0});
}

static int check_request(struct kv_node *n, struct slice body, struct kv_steer *q, struct msg *m)
{
	struct address parsed;

	if (!n->has_layout)
		return msg_set(m, ERR_NOT_READY, "%s", err_text(ERR_NOT_READY));
	if (kv_steer_decode(body, q) != 0 ||
	    (q->op == KV_STEER_JOIN && address_parse(q->address, &parsed, NULL) != 0))
		return msg_set(m, ERR_PROTO, "%s", err_text(ERR_PROTO));
	if (q->op == KV_STEER_JOIN && n->gate.stance.door == KV_DOOR_LOCAL &&
	    !address_is_local(q->address))
		return kv__not_on_loopback(m);
	if (q->op == KV_STEER_JOIN && kv_steer_level(q) < n->dir.level)
		return msg_set(m, ERR_IDENTITY,
			       "the store has level %u, and this paxfs is too old: start the node with "
			       "a newer one", n->dir.level);
	return kv_steer_check_cluster(&n->roster, q, m);
}

/* Any node can tell: a refusal that does not depend on who answers now stays one in newer rosters. */
int kv__steer_check_join(struct kv_node *n, struct slice body, struct msg *m)
{
	struct kv_steer q = {0};
	struct kv_survey *nobody;
	struct kv_roster trial;
	int err = check_request(n, body, &q, m);

	if (err || q.op != KV_STEER_JOIN)
		return err ? err : ERR_PROTO;
	nobody = mem_must_alloc(sizeof(*nobody));
	kv_roster_copy(&trial, &n->roster);
	err = kv_steer_apply(&trial, nobody, &q, m);
	kv_roster_release(&trial);
	mem_free(nobody);
	return err;
}

/* The steward alone would believe a clone as soon as the original misses a few polls. */
static bool may_be_clone(struct kv_node *n, const struct node_conn *c, const struct kv_steer *q)
{
	struct node_peer *p = kv__peer(n, q->node);

	if (q->node == n->cfg.id)
		return q->birth == n->dir.birth && q->boot != n->boot;
	return p && q->birth == p->birth && !kv__clones_admit(p, c->net, q->address, q->boot);
}

void kv__steer(struct kv_node *n, const struct kv_caller *c, struct slice body)
{
	struct msg m = {""};
	const struct node_conn *conn = kv__conn_of(n, c);
	struct kv_steer q = {0};
	int err = check_request(n, body, &q, &m);

	if (!err && q.op == KV_STEER_JOIN && conn->identity.role != KV_ROLE_NODE) {
		kv__refuse(n, c, KV_REFUSED_ROLE);
		return;
	}
	q.key = net_conn_who(conn->net)->key;
	if (!err && !steward(n)) {
		kv__steward_redirect(n, c);
		return;
	}
	if (!err && q.op == KV_STEER_JOIN && may_be_clone(n, conn, &q))
		err = msg_set(&m, ERR_BUSY, "node %u may still run at its recorded address", q.node);
	if (!err) {
		err = kv_steward_steer(n->membership.steward, &q, env_mono_ns(n->env), &m);
		kv__tend_soon(n);
	}
	if (err)
		kv__answer_text(n, c, err, &m);
	else
		kv__answer_papers(n, c);
}
