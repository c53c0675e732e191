/* A fiber by which the node finds its cluster, and makes itself known there.
 *
 * - A node with a token asks whether it may join, then claims the token and fetches the cluster's
 * key.
 * - A blank node (--join) asks the steward for an id and for the cluster's papers.
 * - If it has an id and the cluster has never changed, an init has not reached it. It takes the
 * layout once another node has greeted it: the greeting says whether this directory is the known
 * one.
 * - Any other node registers when the roster has another address or label of it, and when the
 * steward has not polled it for a while. It also looks for nodes that have moved to the addresses
 * of --join.
 * - An enrolled node that is refused has missed the close, and fetches the roster with its key.
 *
 * If --join has host names, a second fiber searches their addresses while a peer is missing. */
#include <stdio.h>

#include "base/address_list.h"
#include "base/cover.h"
#include "base/err.h"
#include "base/failpoint.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/datadir/datadir_identity.h"
#include "kv/node/membership/node_floor.h"
#include "kv/node/node_internal.h"
#include "kv/roster/access_call.h"
#include "net/address.h"

#define CALL_NS	       (1 * NS_PER_S)
#define STEER_NS       (5 * NS_PER_S)
#define UNPOLLED_NS    (5 * NS_PER_S)
#define BACKOFF_NS_MIN (100 * NS_PER_MS)
#define BACKOFF_NS_MAX (2 * NS_PER_S)
#define SEARCH_NS      (1 * NS_PER_S)
#define QUIET_REFUSALS 3u /* `create` closes the nodes one after the other */

struct join {
	struct kv_transport transport; /* one connection at a time */
	struct net_peer *peer;
	struct kv_node *node;
	bool is_stranger; /* a cluster answers that does not wait for this node's init */
	bool is_local;	  /* a node of a local store has answered */
	char refuser[ADDRESS_SIZE_MAX]; /* whose door refused a call in this round; or empty */
	unsigned refusals; /* such rounds in a row */
	bool has_secret;  /* the present call */
	uint32_t era;	  /* of the gate, when all this was heard */
	struct msg logged;
};

/* ---- calls ---- */

static void ignore_frame(void *ctx, struct net_conn *c, const struct net_frame *f)
{
	(void)ctx;
	(void)c;
	(void)f;
}

static void on_open(void *ctx, struct net_conn *c)
{
	if (((const struct join *)ctx)->has_secret)
		net_conn_carries_secrets(c);
}

/* What the node heard before it closed does not count. */
static bool forget_old_era(struct join *j)
{
	if (j->era == j->node->gate.era)
		return false;
	net_peer_free(j->peer);
	*j = (struct join){.transport = j->transport, .node = j->node, .era = j->node->gate.era};
	return true;
}

static int call(struct kv_transport *t, const char *address, uint8_t type, const struct slice *parts,
		unsigned part_count, uint64_t deadline_ns, struct buf *reply)
{
	struct join *j = container_of(t, struct join, transport);
	const struct net_handler handler = {
		.ctx = j, .on_open = on_open, .on_frame = ignore_frame, .guard = kv_node_guard(j->node)};
	struct kv_envelope e;
	int err;

	(void)forget_old_era(j);
	if (!j->peer || !net_peer_conn(j->peer) || strcmp(net_peer_address(j->peer), address) != 0) {
		net_peer_free(j->peer);
		j->peer = NULL;
		if (net_peer_new(j->node->loop, address, &handler, &j->peer) != 0)
			return ERR_INVAL;
		net_peer_fail_fast(j->peer);
	}
	j->has_secret = kv_frame_has_secret(type);
	if (net_peer_conn(j->peer))
		on_open(j, net_peer_conn(j->peer));
	err = net_call(j->peer, type, parts, part_count, deadline_ns, reply);
	if (forget_old_era(j))
		return ERR_CLOSED;
	if (!err && kv_envelope_decode(buf_slice(reply), &e) == 0 && e.err == ERR_ACCESS)
		snprintf(j->refuser, sizeof(j->refuser), "%s", address);
	return err;
}

static void complain(struct join *j, const struct msg *m)
{
	if (strcmp(j->logged.text, m->text) != 0)
		log_error("cannot join the cluster: %s", m->text);
	j->logged = *m;
}

/* Each search begins at the first address, so it must have the time to pass all silent ones. */
static struct kv_steer_route route_over(struct join *j, const char *endpoints)
{
	struct env *env = j->node->env;
	uint64_t span_ns = STEER_NS;

	for (const char *p = endpoints; *p; p++)
		span_ns += *p == ',' ? 2 * CALL_NS : 0;
	return (struct kv_steer_route){&j->transport, env, endpoints, env_mono_ns(env) + span_ns};
}

/* The present addresses of --join; the caller's. A name for all servers includes this one. */
static char *join_list(const struct kv_node *n)
{
	char address[ADDRESS_SIZE_MAX], *found = n->cfg.look_up ? n->cfg.look_up() : NULL;
	char *list = mem_must_strdup(!found && n->cfg.join ? n->cfg.join : "");

	for (const char *rest = found; found && address_list_next(&rest, address);)
		if (strcmp(address, n->address) != 0)
			address_list_add(&list, address);
	mem_free(found);
	return list;
}

typedef void answer_fn(struct join *j, const char *address, struct slice body);

/* Calls each of these addresses. */
static void ask_each(struct join *j, const char *list, uint8_t type, answer_fn *fn)
{
	struct kv_node *n = j->node;
	char *copy = mem_must_strdup(list), *save = NULL;
	struct buf reply = BUF_INIT;
	struct kv_envelope e;

	for (char *a = strtok_r(copy, ",", &save); a && !n->stopping; a = strtok_r(NULL, ",", &save)) {
		/* check_door() must recognise a local store even if its nodes are full. */
		struct slice body =
			slice_str(type == KV_WHO && address_is_local(a) ? KV_WHO_OPERATOR : "");

		if (strcmp(a, n->address) != 0 &&
		    call(&j->transport, a, type, &body, 1, env_mono_ns(n->env) + CALL_NS, &reply) == 0 &&
		    kv_envelope_decode(buf_slice(&reply), &e) == 0 && e.err == 0 && !n->stopping)
			fn(j, a, e.body);
	}
	buf_release(&reply);
	mem_free(copy);
}

/* ---- answers of single nodes ---- */

static void complete_init(struct join *j, const char *address, struct slice bytes)
{
	struct kv_node *n = j->node;
	struct kv_layout l;
	struct msg m = {""};
	bool greeted = false;
	int err = 0;

	(void)address;
	if (n->has_layout || kv_layout_decode(bytes, &l) != 0)
		return;
	j->is_stranger = !kv__is_birth(&l) || !kv_layout_node(&l, n->cfg.id);
	if (!j->is_stranger)
		err = kv__hello_check(n, l.cluster, &greeted, &m);
	kv_layout_release(&l);
	if (!err && greeted)
		err = kv__init_cluster(n, bytes, &m);
	if (err)
		complain(j, &m);
}

/* A connection alone proves nothing: a blank node may listen at its former address. */
static bool is_found(const struct node_peer *p)
{
	for (const struct node_conn *c = p->node->conns; p->up && c; c = c->hh.next)
		if (c->peer == p->id)
			return true;
	return false;
}

static void meet(struct join *j, const char *address, struct slice bytes)
{
	struct node_peer *p;
	struct kv_report r;
	struct msg m;

	if (kv_report_decode(bytes, &r) != 0)
		return;
	p = kv__peer(j->node, r.node);
	if (r.group_count > 0 && !kv_report_fits(&r, &j->node->roster)) {
		msg_set(&m, ERR_IDENTITY,
			"%s belongs to another cluster than %s: correct --join, or use an empty "
			"directory", address, j->node->dir.path);
		complain(j, &m);
	} else if (r.group_count > 0 && p && !is_found(p)) {
		COVER_IF(peer_found_despite_blank_node,
			 p->up && strcmp(net_peer_address(p->net), address) != 0);
		kv__peer_move(p, address);
	}
	kv_report_release(&r);
}

/* ---- doors ---- */

static void see_door(struct join *j, const char *address, struct slice bytes)
{
	struct kv_who who;

	(void)address;
	j->is_local |= kv_who_decode(bytes, &who) == 0 && who.door == KV_DOOR_LOCAL;
}

/* The steward sees only the address that a node names, and not where it listens. */
static int check_door(struct join *j, const char *list, struct msg *m)
{
	const struct kv_node *n = j->node;

	j->is_local = false;
	if (!n->has_layout && !n->gate.on_loopback && !n->cfg.no_keys)
		ask_each(j, list, KV_WHO, see_door);
	return j->is_local ? kv__not_on_loopback(m) : 0;
}

static void explain_door(const struct kv_node *n, struct msg *m)
{
	if (n->gate.stance.door == KV_DOOR_CLOSED && n->gate.keys.cluster_secret)
		msg_set(m, 0,
			"the cluster has forgotten node %u, or revoked its key, or rotated the "
			"cluster's key without it: stop it, or move the files of %s aside and join "
			"with a new token",
			n->cfg.id, n->dir.path);
	else
		msg_set(m, 0,
			"the store is closed, or another user's: give --token-file with a node's token "
			"from `paxfs access grant`%s",
			n->cfg.id && !n->has_layout ? ", unless `paxfs create` is under way" : "");
}

/* Closed nodes announce the close only at the addresses that they know, and refuse the plaintext in
 * which this node names a new one. Returns whether the roster at @address has closed this node. */
static bool learn_of_close(struct kv_node *n, const char *address)
{
	const struct net_handler handler = {.on_frame = ignore_frame, .guard = &n->gate.as_closed};
	struct buf reply = BUF_INIT;
	struct kv_papers papers;
	struct net_peer *peer;
	struct kv_envelope e;

	if (n->stopping || !n->gate.keys.cluster_secret || n->gate.stance.door == KV_DOOR_CLOSED)
		return false;
	n->gate.as_closed.badge = n->gate.badge;
	if (net_peer_new(n->loop, address, &handler, &peer) != 0)
		return false;
	net_peer_fail_fast(peer);
	if (net_call(peer, KV_PAPERS, NULL, 0, env_mono_ns(n->env) + STEER_NS, &reply) == 0 &&
	    kv_envelope_decode(buf_slice(&reply), &e) == 0 && e.err == 0 &&
	    kv_papers_decode(e.body, &papers) == 0)
		kv__roster_offer(n, papers.roster);
	net_peer_free(peer);
	buf_release(&reply);
	return n->gate.stance.door == KV_DOOR_CLOSED;
}

static bool is_refusal(int err)
{
	return err == ERR_IDENTITY || err == ERR_CONDITION || err == ERR_INVAL ||
	       err == ERR_UNSUPPORTED || err == ERR_ACCESS;
}

static struct kv_steer join_request(const struct kv_node *n)
{
	struct kv_steer q = {.op = KV_STEER_JOIN,
			     .node = n->cfg.id,
			     .number = KV_LEVEL,
			     .birth = n->dir.birth,
			     .boot = n->boot};

	memcpy(q.cluster, n->roster.cluster, sizeof(q.cluster));
	snprintf(q.address, sizeof(q.address), "%s", n->address);
	snprintf(q.label, sizeof(q.label), "%s", n->cfg.label ? n->cfg.label : "");
	return q;
}

/* A claim binds the token to this directory's key, and a refused node may need another directory. */
static void show_token(struct join *j, const char *list)
{
	struct kv_node *n = j->node;
	struct kv_steer_route route = route_over(j, list);
	struct net_secret *token = net_secret_of(n->gate.token.secret->bytes), *secret = NULL;
	struct net_secret *former = NULL;
	struct kv_claim claim = {.as_node = 1};
	char address[ADDRESS_SIZE_MAX];
	struct kv_steer join = join_request(n);
	struct msg m;
	int err = n->has_layout ? 0 : kv_claim_check_call(&route, token, &join, &m);

	memcpy(claim.cluster, n->roster.cluster, sizeof(claim.cluster));
	route = route_over(j, route.endpoints);
	if (!err && !n->stopping)
		err = kv_claim_call(&route, token, &claim, &m);
	if (!err && !n->stopping) {
		snprintf(address, sizeof(address), "%s", net_peer_address(j->peer));
		route.deadline_ns = env_mono_ns(n->env) + CALL_NS;
		err = kv_secrets_call(&route, address, &secret, &former, &m);
	}
	if (secret) {
		err = kv__keys_enrol(n, secret->bytes, former, &(struct net_public){0}, &m);
		kv__gate_follow(n);
	}
	if (!n->stopping && !n->has_layout && n->cfg.on_join && is_refusal(err))
		n->cfg.on_join(n->cfg.ctx, err, &m);
	else if (!n->stopping && err)
		complain(j, &m);
	net_secret_free(token);
	net_secret_free(secret);
	net_secret_free(former);
}

/* ---- the steward ---- */

static int enter(struct kv_node *n, const struct kv_papers *papers, struct msg *m)
{
	struct kv_roster r;
	uint32_t id = 0;
	int err;

	if (kv_roster_decode(papers->roster, &r) != 0)
		return msg_set(m, ERR_PROTO, "its membership record is malformed");
	for (uint32_t i = 0; i < r.node_count; i++)
		if (r.nodes[i].birth == n->dir.birth)
			id = r.nodes[i].id;
	kv_roster_release(&r);
	if (id == 0)
		return msg_set(m, ERR_PROTO, "its membership record lacks this node");
	FAILPOINT(join_before_id);
	err = datadir_identity_update(&n->dir, id, KV_LEVEL_FLOOR, m);
	n->cfg.id = n->dir.node;
	if (!err)
		err = kv__roster_write_first(n, papers->roster, m);
	FAILPOINT(join_before_cluster);
	if (!err)
		err = kv__enter_cluster(n, papers->birth, m);
	if (!err && n->cfg.on_join)
		n->cfg.on_join(n->cfg.ctx, 0, m);
	if (!err)
		log_info("joined the cluster as node %u", id);
	return err;
}

/* The node itself knows the way if it has any peer. The others are for one that has been away. */
static char *endpoints_of(const struct kv_node *n, const char *list)
{
	const struct kv_layout *l = &n->layout;
	uint64_t other;

	if (!n->has_layout)
		return mem_must_strdup(list);
	other = env_random(n->env) % l->node_count;
	if (l->nodes[other].id == n->cfg.id)
		other = (other + 1) % l->node_count;
	return mem_must_printf("%s,%s,%s", n->address, l->nodes[other].address, list);
}

static void register_self(struct join *j, const char *list)
{
	struct kv_node *n = j->node;
	char *endpoints = endpoints_of(n, list);
	struct kv_steer_route route;
	struct kv_steer q = join_request(n);
	struct buf answer = BUF_INIT;
	struct kv_papers papers;
	struct msg m = {"its answer is malformed"};
	int err;

	err = check_door(j, list, &m);
	if (!err && !n->has_layout)
		err = kv__floor_check_join(n, list, &m);
	route = route_over(j, endpoints);
	if (!err && (err = kv_steer_call(&route, &q, &answer, &m)) == ERR_ACCESS)
		explain_door(n, &m);
	if (!err)
		err = kv_papers_decode(buf_slice(&answer), &papers);
	if (!err && n->has_layout)
		kv__roster_offer(n, papers.roster);
	else if (!err && !n->stopping)
		err = enter(n, &papers, &m);
	if (!err)
		n->membership.polled_ns = env_mono_ns(n->env);
	else if (!n->stopping && !n->has_layout && n->cfg.on_join && is_refusal(err))
		n->cfg.on_join(n->cfg.ctx, err, &m);
	else if (!n->stopping && (!n->has_layout || err == ERR_IDENTITY))
		complain(j, &m);
	buf_release(&answer);
	mem_free(endpoints);
}

/* ---- the fiber ---- */

static bool has_work(const struct kv_node *n)
{
	const struct kv_roster_node *self = kv_roster_node(&n->roster, n->cfg.id);

	if (n->stopping || !self)
		return !n->stopping && (n->cfg.look_up || (n->cfg.join && n->cfg.join[0]));
	if (n->gate.token.secret)
		return true;
	if (n->roster.level == 1 || n->fenced || self->state == KV_NODE_GONE)
		return false;
	return self->birth == 0 || strcmp(self->address, n->address) != 0 ||
	       (n->cfg.label && n->cfg.label[0] && strcmp(self->label, n->cfg.label) != 0) ||
	       (n->roster.access.door == KV_DOOR_CLOSED &&
		!net_public_same(&self->key, &n->gate.key)) ||
	       (n->cfg.join && !n->membership.has_met) ||
	       env_mono_ns(n->env) - n->membership.polled_ns > UNPOLLED_NS;
}

static void work(struct join *j, const char *list)
{
	struct kv_node *n = j->node;
	struct msg m;

	if (n->gate.token.secret)
		show_token(j, list);
	if (n->gate.token.secret)
		return;
	j->refuser[0] = '\0';
	if (n->has_layout)
		ask_each(j, list, KV_REPORT, meet);
	else if (n->cfg.id)
		ask_each(j, list, KV_MAP, complete_init);
	n->membership.has_met = true;
	if (has_work(n) && (n->has_layout || !n->cfg.id || j->is_stranger))
		register_self(j, list);
	if (j->refuser[0] && learn_of_close(n, j->refuser))
		return;
	j->refusals = j->refuser[0] ? j->refusals + 1 : 0;
	if (j->refusals > (n->has_layout ? 0 : QUIET_REFUSALS) && has_work(n)) {
		explain_door(n, &m);
		complain(j, &m);
	}
}

static void join_main(void *arg)
{
	struct kv_node *n = arg;
	struct join j = {.transport.call = call, .node = n};
	uint64_t backoff = BACKOFF_NS_MIN;

	while (has_work(n)) {
		char *list = join_list(n);

		if (list[0] || n->has_layout)
			work(&j, list);
		else
			complain(&j, &(struct msg){"no name of --join leads to another node yet"});
		mem_free(list);
		if (!has_work(n) || fiber_sleep(backoff) != 0)
			break;
		backoff = backoff * 2 < BACKOFF_NS_MAX ? backoff * 2 : BACKOFF_NS_MAX;
	}
	net_peer_free(j.peer);
	n->membership.joining = false;
}

/* ---- the search: a registration may wait long at silent addresses, so it has its own fiber ---- */

static bool misses_peer(const struct kv_node *n)
{
	if (!n->cfg.look_up || n->stopping || n->fenced || n->roster.level <= 1)
		return false;
	for (uint32_t i = 0; i < n->peers.count; i++) {
		const struct kv_roster_node *listed = kv_roster_node(&n->roster, n->peers.list[i]->id);

		if (listed && listed->state != KV_NODE_GONE && !is_found(n->peers.list[i]))
			return true;
	}
	return false;
}

static bool has_found_peer_at(const struct kv_node *n, const char *address)
{
	for (uint32_t i = 0; i < n->peers.count; i++) {
		const struct node_peer *p = n->peers.list[i];

		if (p->net && strcmp(net_peer_address(p->net), address) == 0 && is_found(p))
			return true;
	}
	return false;
}

static void search_main(void *arg)
{
	struct kv_node *n = arg;
	struct join j = {.transport.call = call, .node = n};

	while (misses_peer(n)) {
		char address[ADDRESS_SIZE_MAX], *list = join_list(n);

		for (const char *rest = list; address_list_next(&rest, address);)
			if (!has_found_peer_at(n, address))
				ask_each(&j, address, KV_REPORT, meet);
		mem_free(list);
		if (n->stopping || fiber_sleep(SEARCH_NS) != 0)
			break;
	}
	net_peer_free(j.peer);
	n->membership.searching = false;
}

void kv__join_start(struct kv_node *n)
{
	const struct kv_roster_node *self = kv_roster_node(&n->roster, n->cfg.id);

	if (self && self->state == KV_NODE_GONE && !n->membership.told_gone) {
		n->membership.told_gone = true;
		log_error("the cluster has forgotten node %u: stop it, or move the files of %s aside "
			  "and start it with --join", n->cfg.id, n->dir.path);
	}
	if (!n->membership.joining && has_work(n))
		n->membership.joining = kv__fiber_start(n, join_main, n);
	if (!n->membership.searching && misses_peer(n))
		n->membership.searching = kv__fiber_start(n, search_main, n);
}
