#include "net/net_peer.h"

#include <stdio.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"

#define CONNECT_TIMEOUT_NS (1 * NS_PER_S)
#define GREETING_EXTRA_NS  (3 * NS_PER_S) /* in all, less than a stranger has */
#define WAIT_NS_MIN	   (10 * NS_PER_MS)
#define WAIT_NS_MAX	   (500 * NS_PER_MS)
#define HANG_UPS_MAX	   3u /* fewer may be a node that stops; so many are one without TLS */
#define BRIEF_MAX	   32u /* after so many brief connections in a row, a frame is a refusal */

static_assert(CONNECT_TIMEOUT_NS + GREETING_EXTRA_NS < NET_STRANGER_NS,
	      "the caller gives up first");

/* The next attempt: after a time from the upper half of wait_ns, so that peers that lost the same
 * server do not come back together. */
static void wait_to_connect(struct net_peer *p)
{
	struct env *e = peer_env(p);
	uint64_t half = p->wait_ns / 2;

	CHECK(!p->conn && !p->connecting);
	env_timer_set(e, &p->timer, env_mono_ns(e) + half + env_random(e) % (half + 1));
	p->wait_ns = p->wait_ns * 2 < WAIT_NS_MAX ? p->wait_ns * 2 : WAIT_NS_MAX;
}

static void connect_by(struct net_peer *p, enum shortcut_kind kind)
{
	struct env *e = peer_env(p);

	CHECK(!p->conn && !p->connecting);
	p->has_more_time = false;
	if (conn_connect(&p->owner, &p->to, kind, p->address, &p->connecting))
		wait_to_connect(p);
	else
		env_timer_set(e, &p->timer, env_mono_ns(e) + CONNECT_TIMEOUT_NS);
}

static void connect_now(struct net_peer *p)
{
	connect_by(p, p->owner.handler.guard ? SHORTCUT_ALL : SHORTCUT_OWN);
}

static bool took_shortcut(const struct net_peer *p, const struct net_conn *c)
{
	return !p->to.is_unix && conn_is_unix(c);
}

/* Only the port itself speaks for the node: a failure of the shortcut ends no call. */
static void attempt_failed(struct net_peer *p, const struct net_conn *c)
{
	int *err = &p->owner.connect_err;

	p->connecting = NULL;
	if (took_shortcut(p, c)) {
		*err = ERR_UNREACHABLE;
		connect_by(p, SHORTCUT_NONE);
		return;
	}
	p->hang_ups = *err == ERR_CLOSED && conn_greeting_of(c) == GREETING_TLS ? p->hang_ups + 1 : 0;
	if (p->hang_ups >= HANG_UPS_MAX)
		*err = ERR_UNTRUSTED;
	if (peer_gives_up(p))
		calls_fail_waiting(p, *err);
	wait_to_connect(p);
}

static void on_timer(struct env_timer *t)
{
	struct net_peer *p = container_of(t, struct net_peer, timer);
	struct net_conn *c = p->connecting;

	if (!c) {
		connect_now(p);
		return;
	}
	/* A busy server has it in line, and a new attempt would start at the end. */
	if (conn_greeting_of(c) != GREETING_NONE && !p->has_more_time && !took_shortcut(p, c)) {
		p->has_more_time = true;
		env_timer_set(peer_env(p), t, env_mono_ns(peer_env(p)) + GREETING_EXTRA_NS);
		return;
	}
	conn_abort(c);
	p->owner.connect_err = ERR_UNREACHABLE;
	attempt_failed(p, c);
}

/* ---- the connection's calls ---- */

static void peer_opened(struct conn_owner *o, struct net_conn *c)
{
	struct net_peer *p = container_of(o, struct net_peer, owner);

	CHECK(p->connecting == c && !p->conn);
	p->connecting = NULL;
	p->conn = c;
	o->connect_err = 0;
	p->hang_ups = 0;
	env_timer_cancel(peer_env(p), &p->timer);
}

static void peer_ready(struct conn_owner *o, struct net_conn *c)
{
	(void)c;
	calls_send_waiting(container_of(o, struct net_peer, owner));
}

static bool peer_frame(struct conn_owner *o, const struct net_frame *f)
{
	if (!(f->flags & (NET_FLAG_REPLY | NET_FLAG_TRACED)) || f->id == NET_ID_NO_CALL)
		return false;
	calls_take_reply(container_of(o, struct net_peer, owner), f);
	return true;
}

static void peer_broken(struct conn_owner *o, struct net_conn *c)
{
	struct net_peer *p = container_of(o, struct net_peer, owner);

	if (p->freed)
		return;
	if (c == p->connecting) {
		attempt_failed(p, c);
		return;
	}
	CHECK(c == p->conn);
	p->conn = NULL;
	calls_fail_sent(p);
	/* A server that takes connections and drops them must not be asked in a tight loop. */
	p->brief = conn_was_brief(c) ? p->brief + 1 : 0;
	if (p->brief <= (conn_had_frame(c) ? BRIEF_MAX : 0)) {
		p->wait_ns = WAIT_NS_MIN;
		connect_now(p);
	} else {
		wait_to_connect(p);
	}
}

/* ---- the user's calls ---- */

int net_peer_new(struct loop *l, const char *address, const struct net_handler *h,
		 struct net_peer **out)
{
	struct address to;
	struct net_peer *p;

	if (strlen(address) >= ADDRESS_SIZE_MAX || address_parse(address, &to, NULL) ||
	    (!to.is_unix && address_port(&to) == 0))
		return ERR_INVAL;
	p = mem_must_alloc(sizeof(*p));
	conn_owner_init(&p->owner, l, h);
	p->owner.opened = peer_opened;
	p->owner.ready = peer_ready;
	p->owner.frame = peer_frame;
	p->owner.trickle = calls_note_trickle;
	p->owner.broken = peer_broken;
	p->owner.is_loopback = address_is_loopback(&to);
	p->to = to;
	snprintf(p->address, sizeof(p->address), "%s", address);
	p->timer.fire = on_timer;
	p->wait_ns = WAIT_NS_MIN;
	calls_init(p);
	connect_now(p);
	*out = p;
	return 0;
}

void net_peer_free(struct net_peer *p)
{
	if (!p)
		return;
	p->freed = true;
	p->conn = NULL;
	p->connecting = NULL;
	env_timer_cancel(peer_env(p), &p->timer);
	calls_fail_sent(p);
	calls_fail_waiting(p, ERR_UNREACHABLE);
	conn_owner_release(&p->owner);
	CHECK(p->call_count == 0 && !p->timer.armed);
	mem_free(p);
}

void net_peer_reconnect(struct net_peer *p)
{
	if (p->freed)
		return;
	if (p->conn) {
		net_close(p->conn);
	} else if (p->connecting) {
		conn_abort(p->connecting);
		p->connecting = NULL;
	}
	p->owner.connect_err = 0;
	p->hang_ups = 0;
	if (!p->connecting)
		connect_now(p);
}

void net_peer_hurry(struct net_peer *p)
{
	if (!p->freed && !p->conn && !p->connecting)
		connect_now(p);
}

void net_peer_fail_fast(struct net_peer *p)
{
	p->fail_fast = true;
}

struct net_conn *net_peer_conn(struct net_peer *p)
{
	return p->conn;
}

const char *net_peer_address(const struct net_peer *p)
{
	return p->address;
}

int net_peer_send(struct net_peer *p, uint8_t type, const struct slice *parts, unsigned n)
{
	return p->conn ? net_send(p->conn, type, 0, 0, parts, n) : ERR_UNREACHABLE;
}
