#include "kv/node/membership/node_clones.h"

#include <stdio.h>

#include "base/check.h"
#include "base/logger.h"
#include "kv/node/node_internal.h"

#define SILENCE_NS (10 * NS_PER_S)   /* after so long, a silent address counts as vacant */
#define PAUSE_NS   (250 * NS_PER_MS) /* between two checks of one peer */
#define SHOWN_NS   (3 * NS_PER_S)    /* a refused process calls at least twice a second */

struct occupant {      /* of the address at which this node looks for a peer */
	uint64_t boot; /* 0: nobody answers there as that peer */
	bool fenced;
};

static bool links_to(const struct node_peer *p, const char *address)
{
	return p->net && strcmp(net_peer_address(p->net), address) == 0;
}

static bool hears_other_than(const struct node_peer *p, uint64_t boot)
{
	for (const struct node_conn *c = p->node->conns; c; c = c->hh.next)
		if (c->peer == p->id && c->boot != boot && !c->shunned)
			return true;
	return false;
}

/* ---- the check ---- */

static void drop_frame(void *ctx, struct net_conn *c, const struct net_frame *f)
{
	(void)ctx;
	(void)c;
	(void)f;
}

/* The link cannot ask: another node at that address hangs up on its greeting. */
static struct occupant find_occupant(const struct node_peer *p, const char *address)
{
	struct kv_node *n = p->node;
	const struct net_handler handler = {.on_frame = drop_frame, .guard = kv_node_guard(n)};
	struct occupant found = {0};
	struct buf reply = BUF_INIT;
	struct kv_report r = {0};
	struct net_peer *net = NULL;
	struct kv_envelope e;
	int err = net_peer_new(n->loop, address, &handler, &net);

	CHECK(err == 0); /* the link has this address */
	net_peer_fail_fast(net);
	err = net_call(net, KV_REPORT, NULL, 0, env_mono_ns(n->env) + SILENCE_NS, &reply);
	if (!err && kv_envelope_decode(buf_slice(&reply), &e) == 0 && !e.err &&
	    kv_report_decode(e.body, &r) == 0 && r.node == p->id && kv_report_fits(&r, &n->roster))
		found = (struct occupant){r.boot, r.fenced};
	kv_report_release(&r);
	buf_release(&reply);
	net_peer_free(net);
	return found;
}

static void keep_only(struct node_peer *p, uint64_t boot)
{
	if (p->clones.suspect == boot)
		p->clones.suspect = p->clones.seen_ns = 0;
	for (struct node_conn *c = p->node->conns; c; c = c->hh.next) {
		if (c->peer != p->id || c->boot == boot)
			continue;
		p->clones.suspect = c->boot;
		c->shunned = true;
		net_close(c->net);
	}
	CHECK(!hears_other_than(p, boot));
}

static bool prevails(const struct node_peer *p, const struct clone_applicant *a, struct occupant o)
{
	if (!o.boot) /* a frozen process keeps its connection */
		return !hears_other_than(p, a->boot);
	/* A clone that came in while the original was away must make room again. */
	if (o.fenced && strcmp(a->address, p->recorded) == 0 && !links_to(p, a->address))
		return true;
	return o.boot == a->boot;
}

static void check(struct node_peer *p)
{
	const struct clone_applicant a = p->clones.next;
	char asked[ADDRESS_SIZE_MAX];
	struct occupant o;

	p->clones.next.address[0] = '\0';
	snprintf(asked, sizeof(asked), "%s", net_peer_address(p->net));
	o = find_occupant(p, asked);
	if (p->node->stopping || !links_to(p, asked))
		return;
	if (prevails(p, &a, o)) {
		if (!links_to(p, a.address))
			log_info("node %u has moved from %s to %s", p->id, asked, a.address);
		keep_only(p, a.boot);
		kv__peer_move(p, a.address);
	} else if (o.boot) {
		keep_only(p, o.boot);
		p->clones.suspect = a.boot;
	}
}

static void check_while_due(void *peer)
{
	struct node_peer *p = peer;
	struct kv_node *n = p->node;

	CHECK(p->clones.checking);
	while (!n->stopping && p->net && p->clones.next.address[0]) {
		check(p);
		if (!n->stopping)
			(void)fiber_sleep(PAUSE_NS);
	}
	p->clones.checking = false;
}

/* ---- applicants ---- */

static bool is_shown(const struct node_peer *p)
{
	return p->clones.seen_ns && env_mono_ns(p->node->env) - p->clones.seen_ns < SHOWN_NS;
}

static void note_clone(struct node_peer *p, const char *address)
{
	if (!is_shown(p))
		log_error("node %u answers at %s, but another process runs as that node at %s: "
			  "stop the clone",
			  p->id, net_peer_address(p->net), address);
	p->clones.seen_ns = env_mono_ns(p->node->env);
	snprintf(p->clones.seen_at, sizeof(p->clones.seen_at), "%s", address);
}

bool kv__clones_admit(struct node_peer *p, const struct net_conn *c, const char *address, uint64_t boot)
{
	struct peer_clones *k = &p->clones;
	struct kv_node *n = p->node;
	bool is_suspect = k->suspect && k->suspect == boot, admitted;

	if (!p->net || !kv_has(n->roster.level, KV_FEATURE_ROSTER))
		return true;
	CHECK(address);
	admitted = links_to(p, address) && !is_suspect;
	if (admitted && !hears_other_than(p, boot))
		return true;
	if (is_suspect) /* a clone that listens on all interfaces names the original's address */
		note_clone(p, links_to(p, address) ? net_conn_remote(c) : address);
	k->next.boot = boot;
	snprintf(k->next.address, sizeof(k->next.address), "%s", address);
	if (!k->checking && !n->stopping)
		k->checking = kv__fiber_start(n, check_while_due, p);
	return admitted;
}

const struct node_peer *kv__cloned_peer(const struct kv_node *n)
{
	for (uint32_t i = 0; i < n->peers.count; i++)
		if (is_shown(n->peers.list[i]))
			return n->peers.list[i];
	return NULL;
}
