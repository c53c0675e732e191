/* The connections to the other nodes. They follow the roster, and the addresses that greetings name. */
#include <stdio.h>

#include "base/crc32c.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/node/status/node_calls.h"
#include "kv/node/node_chain.h"
#include "kv/node/node_internal.h"
#include "net/send_window.h"

#define LARGE_BYTES (16u * 1024u)

struct node_peer *kv__peer(struct kv_node *n, uint32_t id)
{
	for (uint32_t i = 0; i < n->peers.count; i++)
		if (n->peers.list[i]->id == id)
			return n->peers.list[i];
	return NULL;
}

int kv__peer_send(struct kv_node *n, uint32_t to, uint8_t type, const struct slice *parts,
		  unsigned count)
{
	return kv__send_traced(n, to, type, 0, parts, count);
}

/* ---- slow links ---- */

/* Timeouts repeat messages, and each copy would delay the answer further. A collision of keys
 * only loses a message. */
bool kv__peer_is_sending(struct node_peer *p, struct slice key, size_t bytes)
{
	struct net_conn *c = p && p->up && bytes >= LARGE_BYTES ? net_peer_conn(p->net) : NULL;
	uint64_t sum;

	if (!c)
		return false;
	sum = (uint64_t)crc32c(0, key.p, key.len) << 32 | (uint32_t)net_conn_id(c);
	for (uint32_t i = 0; i < KV_LARGE_SENT; i++)
		if (p->large[i].key == sum && p->large[i].end <= net_conn_sent(c) &&
		    p->large[i].end > net_conn_delivered(c))
			return true;
	p->large[p->large_count++ % KV_LARGE_SENT] =
		(struct large_sent){sum, net_conn_sent(c) + bytes};
	return false;
}

void kv__peer_trickles(void *node, struct net_conn *net)
{
	struct kv_node *n = node;
	const struct node_conn *c = net_conn_user(net);
	const struct node_peer *p = n->closed || c->shunned ? NULL : kv__peer(n, c->peer);
	struct kv_time t = kv__now(n);

	for (uint32_t i = 0; p && i < n->group_count; i++) {
		kv_replica_trickle(n->list[i]->replica, p->id, p->send_ns, &t);
		kv__touch(n->list[i]);
	}
}

/* ---- introductions ---- */

static void introduce(struct kv_node *n, struct net_conn *c)
{
	struct buf head = BUF_INIT;
	struct slice parts[2];

	if (!c || !kv__is_marked(n))
		return;
	enc_str(&head, n->address);
	parts[0] = buf_slice(&head);
	parts[1] = buf_slice(&n->roster_bytes);
	if (!buf_ok(&head) || net_send(c, KV_NODE_INTRO, 0, 0, parts, 2) != 0)
		net_close(c);
	buf_release(&head);
}

void kv__introduce_to_all(struct kv_node *n)
{
	for (uint32_t i = 0; i < n->peers.count; i++)
		if (n->peers.list[i]->up)
			introduce(n, net_peer_conn(n->peers.list[i]->net));
}

void kv__greet_all(struct kv_node *n)
{
	for (uint32_t i = 0; i < n->peers.count; i++) {
		struct node_peer *p = n->peers.list[i];

		if (p->net && net_peer_conn(p->net))
			kv__send_hello(p, net_peer_conn(p->net));
	}
}

void kv__intro(struct kv_node *n, struct node_conn *c, struct slice body)
{
	char address[ADDRESS_SIZE_MAX];
	struct dec d;

	dec_init(&d, body);
	dec_text(&d, address, sizeof(address));
	if (d.err) {
		net_close(c->net);
		return;
	}
	mem_free(c->address);
	c->address = mem_must_strdup(address);
	kv__gate_tell(n, c, dec_rest(&d));
	c->rescue = kv__rescue_meet(n, dec_rest(&d));
	kv__roster_offer(n, dec_rest(&d));
}

/* ---- connections ---- */

static void tell_replicas(struct node_peer *p, bool up)
{
	struct kv_time t = kv__now(p->node);

	for (uint32_t i = 0; i < p->node->group_count; i++) {
		struct node_group *g = p->node->groups[i];

		if (g) {
			kv_replica_peer(g->replica, p->id, up, &t);
			kv__touch(g);
		}
	}
}

static void peer_open(void *ctx, struct net_conn *c)
{
	static struct logger_limit limit;
	struct node_peer *p = ctx;

	net_conn_use_send_window(c);
	introduce(p->node, c);
	kv__send_hello(p, c);
	p->up = true;
	p->probe = (struct peer_probe){0};
	p->credit = (struct space_credit){0};
	if (!p->is_older)
		logger_write_limited(&limit, 10, LOG_INFO_, "node %u is up at %s", p->id,
				     net_peer_address(p->net));
	tell_replicas(p, true);
}

/* A program below this node's mark hangs up on each greeting, while its own connection stays. */
static bool greets_unmarked(const struct node_peer *p)
{
	for (const struct node_conn *c = p->node->conns; c; c = c->hh.next)
		if (c->peer == p->id && kv__lacks_mark(p->node, c->mark))
			return true;
	return false;
}

static void peer_close(void *ctx, struct net_conn *c, int err)
{
	static struct logger_limit limit;
	struct node_peer *p = ctx;

	(void)c;
	kv_chain_link_lost(p->node->chain, p->id);
	if (!p->up || net_peer_conn(p->net)) /* the next connection may have opened first */
		return;
	p->up = false;
	if (p->node->closed)
		return;
	if (!p->is_older && greets_unmarked(p)) {
		p->is_older = true;
		log_error("node %u has missed the upgrade: start it with this version of paxfs", p->id);
	}
	if (!p->is_older)
		logger_write_limited(&limit, 10, LOG_WARN_, "node %u is down: %s", p->id, err_text(err));
	if (p->node->membership.steward)
		kv_steward_disconnected(p->node->membership.steward, p->id);
	tell_replicas(p, false);
}

static void peer_frame(void *ctx, struct net_conn *c, const struct net_frame *f)
{
	struct node_peer *p = ctx;

	(void)c;
	if (f->type == KV_NODE_RESCUED && !p->node->closed)
		(void)kv__rescue_meet(p->node, f->body);
	else if (f->type == KV_REPORT && !p->node->closed)
		kv__rescue_hear(p, f->body);
	else if (f->type == KV_NODE_INTRO && !p->node->closed)
		kv__gate_hear(p, f->body);
	else if (f->type == KV_NODE_HELLO && !p->node->closed)
		kv__hello_returned(p, f->body);
	else if (f->type == KV_OBSERVE)
		kv__probe_hear(p, f->body);
}

static void disconnect(struct node_peer *p)
{
	net_peer_free(p->net);
	p->net = NULL;
}

void kv__peer_move(struct node_peer *p, const char *address)
{
	const struct net_handler h = {.ctx = p,
				      .on_open = peer_open,
				      .on_close = peer_close,
				      .on_frame = peer_frame,
				      .guard = kv_node_guard(p->node)};
	int err;

	if (p->net && strcmp(net_peer_address(p->net), address) == 0)
		return;
	disconnect(p);
	err = net_peer_new(p->node->loop, address, &h, &p->net);
	if (err)
		log_error("node %u at %s: %s", p->id, address, err_text(err));
}

/* ---- following the roster ---- */

void kv__peers_make(struct kv_node *n)
{
	for (uint32_t i = 0; i < n->roster.node_count; i++) {
		uint32_t id = n->roster.nodes[i].id;
		struct node_peer *p;

		if (id == n->cfg.id || kv__peer(n, id))
			continue;
		p = mem_must_alloc(sizeof(*p));
		p->node = n;
		p->id = id;
		p->acks = mem_must_alloc(sizeof(*p->acks) * n->group_count);
		for (uint32_t k = 0; k < n->group_count; k++)
			p->acks[k].group = k;
		n->peers.list = mem_must_realloc(n->peers.list,
						 sizeof(struct node_peer *) * (n->peers.count + 1));
		n->peers.list[n->peers.count++] = p;
	}
}

void kv__peers_add_group(struct kv_node *n)
{
	for (uint32_t i = 0; i < n->peers.count; i++) {
		struct node_peer *p = n->peers.list[i];

		p->acks = mem_must_realloc(p->acks, sizeof(*p->acks) * n->group_count);
		p->acks[n->group_count - 1] = (struct kv_acks){.group = n->group_count - 1};
	}
}

/* Has it left its address to an active node? */
static bool is_displaced(const struct kv_node *n, const struct kv_roster_node *node)
{
	const struct kv_roster *r = &n->roster;
	bool taken = false;

	for (uint32_t i = 0; node->state != KV_NODE_ACTIVE && i < r->node_count; i++)
		taken |= r->nodes[i].state == KV_NODE_ACTIVE &&
			 strcmp(r->nodes[i].address, node->address) == 0;
	for (const struct node_conn *c = n->conns; taken && c; c = c->hh.next)
		taken = c->peer != node->id;
	return taken;
}

static bool is_gone(const struct kv_node *n, uint32_t id)
{
	const struct kv_roster_node *node = kv_roster_node(&n->roster, id);

	return !node || node->state == KV_NODE_GONE;
}

static void follow(struct node_peer *p)
{
	const struct kv_node *n = p->node;
	const struct kv_roster_node *node = kv_roster_node(&n->roster, p->id);

	if (!node || is_gone(n, p->id) || is_gone(n, n->cfg.id) || is_displaced(n, node)) {
		disconnect(p);
		snprintf(p->recorded, sizeof(p->recorded), "%s", node ? node->address : "");
		return;
	}
	if (!p->birth)
		p->birth = node->birth;
	if (!p->net || strcmp(p->recorded, node->address) != 0)
		kv__peer_move(p, node->address);
	snprintf(p->recorded, sizeof(p->recorded), "%s", node->address);
}

void kv__peers_follow(struct kv_node *n)
{
	struct node_conn *c, *next;

	kv__peers_make(n);
	for (uint32_t i = 0; i < n->peers.count; i++)
		follow(n->peers.list[i]);
	HASH_ITER(hh, n->conns, c, next)
		if (c->peer && (is_gone(n, c->peer) || (n->roster.level > 1 && !c->address)))
			net_close(c->net);
}

int kv__peers_connect(struct kv_node *n)
{
	kv__peers_follow(n);
	for (uint32_t i = 0; n->roster.level == 1 && i < n->peers.count; i++)
		if (!n->peers.list[i]->net)
			return ERR_INVAL;
	kv_chain_set_node(n->chain, n->cfg.id);
	n->connected = true;
	if (kv__is_marked(n))
		kv__tend_soon(n);
	return 0;
}

void kv__peers_free(struct kv_node *n)
{
	for (uint32_t i = 0; i < n->peers.count; i++) {
		disconnect(n->peers.list[i]);
		mem_free(n->peers.list[i]->acks);
		mem_free(n->peers.list[i]);
	}
	mem_free(n->peers.list);
	n->peers.list = NULL;
	n->peers.count = 0;
}
