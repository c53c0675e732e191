/* The client's transport over sockets: one connection per node address, made on demand, kept.
 * Urgent calls get a second one while the link is congested. trust.h describes how it greets them. */
#include <uthash.h>

#include "base/err.h"
#include "base/list.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/client/pusher.h"
#include "kv/client/trust.h"
#include "kv/transport.h"
#include "kv/wire.h"
#include "net/address.h"
#include "net/net.h"
#include "net/round_trip.h"

#define SHUN_NS (250 * NS_PER_MS) /* after a refusal by either side, calls fail without a connection */
#define FULL_NS (2 * NS_PER_S) /* the same for a full node, which has many such callers */
#define GREETING_NS (1500 * NS_PER_MS) /* for the round trips of a new connection on a full link */
#define AGAIN	1

struct transport_peer {
	char *address; /* owned; the hash key */
	struct transport_net *transport;
	struct net_peer *peer; /* NULL until a call needs it */
	bool has_secrets;
	uint32_t generation; /* of the transport's guard, when the connection opened */
	bool may_push;	     /* not on loopback, where pushes only cost CPU time */
	struct kv_pusher pusher;
	UT_hash_handle hh;

	/* with a kv_trust */
	struct net_guard guard;
	enum kv_approach approach;
	uint64_t restarts, opens; /* tell a fiber that has waited whether its news are stale */
	struct net_who who;	  /* of the last connection, without its groups */
	bool greeted, presents;
	int shun_err;
	uint64_t shun_ns;
};

struct transport_net {
	struct kv_transport base;
	struct loop *loop;
	struct transport_peer *peers;
	struct net_guard *guard;
	struct kv_trust *trust;
	bool fail_fast;
};

static struct transport_net *net_of(struct kv_transport *base)
{
	return container_of(base, struct transport_net, base);
}

static uint64_t now_ns(const struct transport_peer *p)
{
	return env_mono_ns(loop_env(p->transport->loop));
}

static struct net_conn *conn_of(const struct transport_peer *p)
{
	return p->peer ? net_peer_conn(p->peer) : NULL;
}

/* ---- connections ---- */

static void present(struct transport_peer *p)
{
	const struct kv_trust *trust = p->transport->trust;
	struct buf b = BUF_INIT;

	if (!p->presents || !conn_of(p) || !net_public_is_set(&trust->present.key))
		return;
	kv_present_encode(&b, &trust->present);
	if (buf_ok(&b))
		(void)net_send(conn_of(p), KV_PRESENT, 0, NET_ID_NO_CALL, &(struct slice){b.data, b.len},
			       1);
	buf_release(&b);
}

static void on_open(void *ctx, struct net_conn *c)
{
	struct transport_peer *p = ctx;

	if (p->has_secrets)
		net_conn_carries_secrets(c);
	if (p->transport->guard)
		p->generation = p->transport->guard->generation;
	p->opens++;
	p->may_push = net_conn_round_trip_ns(c) != 0;
	p->pusher = (struct kv_pusher){0};
	p->greeted = false;
	p->who = *net_conn_who(c);
	p->who.groups = NULL;
	p->who.group_count = 0;
	present(p); /* an idle mount does not greet */
}

/* net_call takes all replies but those to KV_PRESENT and to the pusher's question. */
static void on_frame(void *ctx, struct net_conn *c, const struct net_frame *f)
{
	struct transport_peer *p = ctx;
	const struct transport_net *t = p->transport;
	struct kv_envelope e;

	(void)c;
	if (f->type == KV_PRESENT)
		p->presents &= kv_envelope_decode(f->body, &e) == 0 && e.err != ERR_ACCESS;
	else if (f->type == KV_IDENTITY)
		kv__pusher_hear(&p->pusher, f->body);
	else if (t->base.on_frame && (!t->trust || p->greeted))
		t->base.on_frame(t->base.on_frame_ctx, f->type, f->body);
}

static bool trusts(struct net_guard *g, const struct net_who *who, const char *address)
{
	const struct transport_peer *p = container_of(g, struct transport_peer, guard);

	if (p->approach == KV_APPROACH_ENROL && net_public_is_set(&p->who.key))
		return net_public_same(&p->who.key, &who->key);
	return kv__trust_accepts(p->transport->trust, p->approach, who, address);
}

/* The key of the connection for urgent calls includes the address's NUL. */
static struct transport_peer *lane_of(struct transport_net *t, const char *address, bool urgent)
{
	size_t key_len = strlen(address) + urgent;
	struct transport_peer *p = NULL;

	HASH_FIND(hh, t->peers, address, key_len, p);
	if (p)
		return p;
	p = mem_must_alloc(sizeof(*p));
	p->transport = t;
	p->address = mem_must_strdup(address);
	p->guard.trusts = trusts;
	if (t->trust)
		p->approach = kv__trust_approach(t->trust);
	HASH_ADD_KEYPTR(hh, t->peers, p->address, key_len, p);
	return p;
}

static struct transport_peer *peer_of(struct transport_net *t, const char *address)
{
	return lane_of(t, address, false);
}

static int connect_peer(struct transport_peer *p)
{
	struct transport_net *t = p->transport;
	struct net_handler handler = {
		.ctx = p, .on_open = on_open, .on_frame = on_frame, .guard = t->guard};
	int err;

	if (t->guard && t->guard->badge && conn_of(p) &&
	    (p->who.proof != NET_PROOF_TLS || p->generation != t->guard->generation))
		net_peer_reconnect(p->peer); /* the guard's node has closed, or has a new key */
	if (p->peer)
		return 0;
	if (t->trust) {
		p->guard.badge = p->approach == KV_APPROACH_PLAIN ? NULL : t->trust->badge(t->trust);
		handler.guard = &p->guard;
	}
	err = net_peer_new(t->loop, p->address, &handler, &p->peer);
	if (!err && (t->fail_fast || t->trust))
		net_peer_fail_fast(p->peer);
	return err;
}

static int restart(struct transport_peer *p, enum kv_approach how)
{
	net_peer_free(p->peer);
	p->peer = NULL;
	p->approach = how;
	p->greeted = p->presents = false;
	p->restarts++;
	return AGAIN;
}

static int shun(struct transport_peer *p, enum kv_trouble why)
{
	kv__trust_trouble(p->transport->trust, why, p->address);
	restart(p, kv__trust_approach(p->transport->trust));
	p->shun_ns = now_ns(p) + (why == KV_TROUBLE_FULL ? FULL_NS : SHUN_NS);
	if (why == KV_TROUBLE_FULL)
		p->shun_err = ERR_UNREACHABLE;
	else if (why == KV_TROUBLE_UNKNOWN)
		p->shun_err = ERR_UNKNOWN_KEY;
	else
		p->shun_err = why == KV_TROUBLE_REFUSED ? ERR_ACCESS : ERR_UNTRUSTED;
	return p->shun_err;
}

/* A pin, or an enrolment, ends all other approaches. */
static void follow_trust(struct transport_peer *p)
{
	struct transport_net *t = p->transport;
	enum kv_approach how = kv__trust_approach(t->trust);

	if (how < KV_APPROACH_ENROL || how == p->approach)
		return;
	for (struct transport_peer *each = t->peers; each; each = each->hh.next)
		if (each->approach != how)
			restart(each, how);
}

/* ---- greetings ---- */

static int after_distrust(struct transport_peer *p)
{
	if (p->approach == KV_APPROACH_PROBE)
		return restart(p, KV_APPROACH_PLAIN);
	return shun(p, p->approach == KV_APPROACH_PLAIN ? KV_TROUBLE_USER : KV_TROUBLE_CLUSTER);
}

/* The old key alone may have vouched for the other connections. */
static void follow_rotation(struct transport_net *t)
{
	for (struct transport_peer *p = t->peers; p; p = p->hh.next)
		if (!net_who_is_signed_by(&p->who, &t->trust->cluster))
			restart(p, KV_APPROACH_PINNED);
}

/* @err: 0 with @answer, ERR_ACCESS or ERR_UNKNOWN_KEY. */
static int after_answer(struct transport_peer *p, int err, const struct kv_who *answer)
{
	struct kv_trust *trust = p->transport->trust;
	bool on_trial = p->approach == KV_APPROACH_TRIAL;

	if (!kv__trust_allows(trust, p->approach, &p->who))
		return after_distrust(p);
	if (p->approach == KV_APPROACH_PROBE ||
	    (on_trial && !err && net_public_is_set(&p->who.signer))) {
		kv__trust_pin(trust, &p->who);
		return AGAIN;
	}
	if (err && p->guard.badge && p->guard.badge != trust->badge(trust))
		return restart(p, p->approach); /* a rotation has replaced a node's key file */
	if (err == ERR_UNKNOWN_KEY)
		return shun(p, KV_TROUBLE_UNKNOWN);
	if (err && p->approach == KV_APPROACH_PLAIN && trust->has_key)
		return restart(p, KV_APPROACH_TRIAL);
	if (err || on_trial)
		return shun(p, KV_TROUBLE_REFUSED);
	if (kv__trust_follow(trust, &p->who, answer))
		follow_rotation(p->transport);
	kv__trust_greeted(trust, &p->who, answer);
	if (trust->trouble == KV_TROUBLE_FULL && strcmp(trust->trouble_at, p->address) == 0)
		trust->trouble = KV_TROUBLE_NONE;
	p->greeted = true;
	if (!p->presents && answer->door != KV_DOOR_CLOSED && answer->role > KV_ROLE_USER) {
		p->presents = true;
		present(p);
	}
	return AGAIN;
}

static int read_who(struct slice reply, struct kv_who *out)
{
	struct kv_envelope e;

	if (kv_envelope_decode(reply, &e) != 0)
		return ERR_UNREACHABLE;
	switch (e.err) {
	case 0:
		return kv_who_decode(e.body, out) != 0 ? ERR_UNREACHABLE : 0;
	case ERR_ACCESS:
	case ERR_LIMIT:
		return e.err;
	case ERR_NOT_LEADER:
		return ERR_UNKNOWN_KEY;
	default:
		return ERR_UNREACHABLE;
	}
}

static int ask_who(struct transport_peer *p, uint64_t deadline_ns, struct kv_who *out)
{
	struct buf reply = BUF_INIT;
	struct slice body = slice_str(p->transport->trust->is_operator ? KV_WHO_OPERATOR : KV_WHO_HOLDS);
	int err = net_call(p->peer, KV_WHO, &body, 1, deadline_ns, &reply);

	if (!err)
		err = read_who(buf_slice(&reply), out);
	buf_release(&reply);
	return err;
}

static int greet(struct transport_peer *p, uint64_t deadline_ns, bool as_witness);

static int hear_witnesses(struct transport_peer *p, uint64_t deadline_ns)
{
	struct transport_net *t = p->transport;
	const char *rest = t->trust->endpoints;
	char address[ADDRESS_SIZE_MAX];
	struct address at;
	int err = 0;

	if (address_parse(p->address, &at, NULL) != 0 || !address_is_loopback(&at))
		return 0;
	while (kv__trust_next_witness(t->trust, &p->who, &rest, address))
		err = greet(peer_of(t, address), deadline_ns, true);
	return err;
}

static int greet_once(struct transport_peer *p, uint64_t deadline_ns, bool as_witness)
{
	uint64_t restarts = p->restarts, opens = p->opens + !conn_of(p);
	struct kv_who answer = {0};
	int err = ask_who(p, deadline_ns, &answer), doubt = 0;
	bool answered = !err || err == ERR_ACCESS || err == ERR_UNKNOWN_KEY;

	if (answered && !as_witness)
		doubt = hear_witnesses(p, deadline_ns);
	follow_trust(p);
	if (restarts != p->restarts || (answered && opens != p->opens))
		return AGAIN;
	if (answered)
		return doubt ? doubt : after_answer(p, err, &answer);
	if (err == ERR_LIMIT)
		return shun(p, KV_TROUBLE_FULL);
	if (err == ERR_UNTRUSTED)
		return after_distrust(p);
	if (err == ERR_REFUSED && !p->transport->fail_fast)
		return now_ns(p) < deadline_ns ? AGAIN : ERR_UNREACHABLE;
	return err == ERR_CLOSED ? ERR_UNREACHABLE : err;
}

static bool is_greeted(struct transport_peer *p)
{
	follow_trust(p);
	return p->greeted && conn_of(p) && kv__trust_allows(p->transport->trust, p->approach, &p->who);
}

/* After 0 the connection is up, so the next call leaves on this very one. */
static int greet(struct transport_peer *p, uint64_t deadline_ns, bool as_witness)
{
	int err;

	do {
		if (is_greeted(p))
			return 0;
		err = now_ns(p) < p->shun_ns ? p->shun_err : connect_peer(p);
		if (!err)
			err = greet_once(p, deadline_ns, as_witness);
	} while (err == AGAIN);
	return err;
}

/* ---- calls ---- */

static int prepare(struct transport_peer *p, uint8_t type, uint64_t deadline_ns)
{
	if (!p->transport->trust)
		return connect_peer(p);
	if (type != KV_CLAIM)
		return greet(p, deadline_ns, false);
	follow_trust(p); /* a caller with a token has no role yet */
	return p->approach == KV_APPROACH_PINNED ? connect_peer(p) : ERR_UNTRUSTED;
}

static int look_at_reply(struct transport_peer *p, uint8_t type, struct slice reply)
{
	struct kv_trust *trust = p->transport->trust;
	struct kv_envelope e;

	if (type == KV_CLAIM || type == KV_FILE || kv_envelope_decode(reply, &e) != 0)
		return 0;
	if (e.err == ERR_ACCESS)
		kv__trust_trouble(trust, KV_TROUBLE_ROLE, p->address);
	if (type != KV_MAP || e.err)
		return 0;
	if (!kv__trust_allows(trust, p->approach, &p->who))
		return AGAIN;
	return kv__trust_layout(trust, e.body) ? 0 : AGAIN;
}

static bool transport_net_is_congested(struct kv_transport *base)
{
	return net_is_congested(net_of(base)->loop);
}

/* Blocks are file data, so they need the same trust as a call. */
static int push_ahead(struct transport_peer *p, const struct kv_push_plan *plan)
{
	if (!p->pusher.is_welcome)
		return ERR_UNSUPPORTED;
	if (p->transport->trust ? !is_greeted(p) : connect_peer(p) != 0 || !conn_of(p))
		return ERR_UNREACHABLE;
	return kv__pusher_send(&p->pusher, conn_of(p), plan->ahead, plan->frame_blocks);
}

static int send_call(struct transport_peer *p, const struct kv_request *q, struct net_wait *w,
		     struct buf *reply)
{
	if (p->may_push && conn_of(p)) {
		if (!p->pusher.is_welcome)
			kv__pusher_ask(&p->pusher, conn_of(p), q, now_ns(p));
		else if (q->push && now_ns(p) < u64_min(w->until_ns, w->deadline_ns))
			return kv__pusher_call(&p->pusher, p->peer, q, w, reply);
	}
	return net_call_waiting(p->peer, q->type, q->parts, q->part_count, w, reply);
}

static int transport_net_call_waiting(struct kv_transport *base, const char *address,
				      const struct kv_request *q, struct net_wait *w,
				      struct buf *reply)
{
	bool passes = q->urgent && transport_net_is_congested(base);
	struct transport_peer *p = lane_of(net_of(base), address, passes);
	uint64_t deadline_ns;
	uint8_t type = q->type;
	int err;

	if (type == KV_PUSH && q->push)
		return push_ahead(p, q->push);
	deadline_ns = u64_min(w->until_ns, w->deadline_ns);
	if (q->urgent && !passes) /* if large requests hold it up, the next attempt passes them */
		w->deadline_ns = deadline_ns;
	if (passes && (!conn_of(p) || (p->transport->trust && !p->greeted)) &&
	    conn_of(peer_of(p->transport, address)))
		w->until_ns = deadline_ns =
			u64_min(w->deadline_ns, u64_max(deadline_ns, now_ns(p) + GREETING_NS));
	do {
		err = prepare(p, type, deadline_ns);
		if (err)
			return err;
		if (kv_frame_has_secret(type)) {
			p->has_secrets = true;
			if (conn_of(p))
				net_conn_carries_secrets(conn_of(p));
		}
		err = send_call(p, q, w, reply);
		if (!err && p->transport->trust)
			err = look_at_reply(p, type, buf_slice(reply));
	} while (err == AGAIN);
	return err;
}

static int transport_net_call(struct kv_transport *base, const char *address, uint8_t type,
			      const struct slice *parts, unsigned part_count, uint64_t deadline_ns,
			      struct buf *reply)
{
	const struct kv_request q = {.type = type,
				     .parts = parts,
				     .part_count = part_count,
				     .urgent = type == KV_MAP || type == KV_REPORT};
	struct net_wait w = {.until_ns = deadline_ns, .deadline_ns = deadline_ns};

	return transport_net_call_waiting(base, address, &q, &w, reply);
}

static bool transport_net_is_down(struct kv_transport *base, const char *address)
{
	struct transport_peer *p = NULL;

	HASH_FIND_STR(net_of(base)->peers, address, p);
	return p && !conn_of(p);
}

static void transport_net_set_session(struct kv_transport *base, uint64_t client)
{
	struct transport_net *t = net_of(base);

	t->trust->present.client = client;
	for (struct transport_peer *p = t->peers; p; p = p->hh.next)
		present(p);
}

int kv_transport_net_new(struct loop *l, struct kv_transport **out)
{
	struct transport_net *t = mem_must_alloc(sizeof(*t));

	t->base.call = transport_net_call;
	t->base.call_waiting = transport_net_call_waiting;
	t->base.is_congested = transport_net_is_congested;
	t->base.is_down = transport_net_is_down;
	t->loop = l;
	*out = &t->base;
	return 0;
}

void kv_transport_net_fail_fast(struct kv_transport *base)
{
	net_of(base)->fail_fast = true;
}

void kv_transport_net_guard(struct kv_transport *base, struct net_guard *g)
{
	net_of(base)->guard = g;
}

void kv_transport_net_trust(struct kv_transport *base, struct kv_trust *trust)
{
	net_of(base)->trust = trust;
	base->set_session = trust ? transport_net_set_session : NULL;
}

const struct net_who *kv_transport_net_who(struct kv_transport *base, const char *address)
{
	return &peer_of(net_of(base), address)->who;
}

void kv_transport_net_free(struct kv_transport *base)
{
	struct transport_net *t;
	struct transport_peer *p, *next;

	if (!base)
		return;
	t = net_of(base);
	HASH_ITER(hh, t->peers, p, next) {
		HASH_DEL(t->peers, p);
		net_peer_free(p->peer);
		mem_free(p->address);
		mem_free(p);
	}
	mem_free(t);
}
