/* Calls in flight: each a record on the stack of the fiber that made it. */
#include "base/check.h"
#include "base/err.h"
#include "base/fiber.h"
#include "base/mem.h"
#include "base/trace.h"
#include "base/u64.h"
#include "net/net_peer.h"

#define uthash_malloc(size)  mem_must_alloc(size)
#define uthash_free(p, size) mem_free(p)
#include <uthash.h>

#define LOOK_NS	     (50 * NS_PER_MS)
#define LOOK_BYTES   8192u /* fewer are no burden for any link */
#define CONGESTED_NS (1 * NS_PER_S)

struct call {
	UT_hash_handle hh;	/* in the peer's `sent` */
	TAILQ_ENTRY(call) link; /* in the peer's `waiting` */
	struct net_peer *peer;
	struct fiber *fiber;
	struct env_timer deadline;
	struct net_wait *wait;
	uint64_t id;
	uint64_t sent_ns;
	uint64_t from, to; /* of its request, in the bytes of the connection */
	const struct slice *parts;
	unsigned part_count;
	uint8_t type;
	uint16_t flags;
	bool sent;
	bool done; /* in no list, timer off; the peer may be gone */
	int result;
	struct buf *reply;
};

/* ---- slow links ---- */

static void note_moved(struct call *c, uint64_t now_ns)
{
	c->wait->moved_ns = now_ns;
	c->peer->owner.hub->congested_until_ns = now_ns + CONGESTED_NS;
}

bool net_is_congested(struct loop *l)
{
	return env_mono_ns(loop_env(l)) < hub_of(l)->congested_until_ns;
}

/* Later bytes do not count: the kernel of a frozen server acknowledges them, too. */
static void on_look(struct env_timer *t)
{
	struct net_peer *p = container_of(t, struct net_peer, look);
	uint64_t now = env_mono_ns(peer_env(p)), delivered = net_conn_delivered(p->conn);

	for (struct call *c = p->sent; c && delivered > p->delivered; c = c->hh.next)
		if (c->to > p->delivered && now - c->sent_ns >= LOOK_NS)
			note_moved(c, now);
	p->delivered = delivered;
	if (delivered < net_conn_sent(p->conn))
		env_timer_set(peer_env(p), t, now + LOOK_NS);
}

/* Any reply may stand behind these bytes, unless that of a much later call has overtaken it. */
void calls_note_trickle(struct conn_owner *o)
{
	struct net_peer *p = container_of(o, struct net_peer, owner);
	uint64_t now = env_mono_ns(peer_env(p));

	for (struct call *c = p->sent; c; c = c->hh.next)
		if (p->answered_ns < c->wait->until_ns)
			note_moved(c, now);
}

/* ---- calls ---- */

void calls_init(struct net_peer *p)
{
	p->look.fire = on_look;
	TAILQ_INIT(&p->waiting);
}

/* Takes the call out of its peer. */
static void call_end(struct call *c, int result)
{
	struct net_peer *p = c->peer;

	CHECK(!c->done);
	if (c->sent)
		HASH_DELETE(hh, p->sent, c);
	else
		TAILQ_REMOVE(&p->waiting, c, link);
	CHECK(p->call_count > 0);
	p->call_count--;
	p->sent_bytes -= c->to - c->from;
	if (p->sent_bytes < LOOK_BYTES)
		env_timer_cancel(peer_env(p), &p->look);
	env_timer_cancel(peer_env(p), &c->deadline);
	c->done = true;
	c->result = result;
}

static void call_end_and_wake(struct call *c, int result)
{
	call_end(c, result);
	fiber_wake(c->fiber);
}

/* The deadline may come while the peer waits to try again: the last attempt counts. */
static int why_unsent(const struct net_peer *p)
{
	return peer_gives_up(p) ? p->owner.connect_err : ERR_UNREACHABLE;
}

static void on_deadline(struct env_timer *t)
{
	struct call *c = container_of(t, struct call, deadline);
	struct net_wait *w = c->wait;
	uint64_t now = env_mono_ns(peer_env(c->peer));
	uint64_t until = w->moved_ns ? w->moved_ns + w->quiet_ns : 0;

	if (until <= now && now < w->deadline_ns && c->sent && w->overdue)
		until = now + w->overdue(w);
	until = u64_min(until, w->deadline_ns);
	if (until > now)
		env_timer_set(peer_env(c->peer), t, until);
	else
		call_end_and_wake(c, c->sent ? ERR_TIMEOUT : why_unsent(c->peer));
}

/* Hands a waiting call to the connection. */
static int call_send(struct call *c)
{
	struct net_peer *p = c->peer;
	uint64_t from = net_conn_sent(p->conn);
	int err = net_send(p->conn, c->type, c->flags, c->id, c->parts, c->part_count);

	if (err)
		return err;
	TAILQ_REMOVE(&p->waiting, c, link);
	c->sent = true;
	HASH_ADD(hh, p->sent, id, sizeof(c->id), c);
	c->sent_ns = env_mono_ns(peer_env(p));
	c->from = from - u64_min(from, c->wait->pushed_bytes);
	c->to = net_conn_sent(p->conn);
	p->sent_bytes += c->to - c->from;
	if (p->sent_bytes >= LOOK_BYTES && !p->look.armed) {
		p->delivered = UINT64_MAX;
		env_timer_set(peer_env(p), &p->look, c->sent_ns + LOOK_NS);
	}
	return 0;
}

void calls_send_waiting(struct net_peer *p)
{
	struct call *c;

	while ((c = TAILQ_FIRST(&p->waiting))) {
		int err = call_send(c);

		if (err)
			call_end_and_wake(c, err);
	}
}

void calls_fail_sent(struct net_peer *p)
{
	while (p->sent)
		call_end_and_wake(p->sent, ERR_CLOSED);
}

void calls_fail_waiting(struct net_peer *p, int err)
{
	struct call *c;

	while ((c = TAILQ_FIRST(&p->waiting)))
		call_end_and_wake(c, err);
}

void calls_take_reply(struct net_peer *p, const struct net_frame *f)
{
	struct call *c;

	HASH_FIND(hh, p->sent, &f->id, sizeof(f->id), c);
	if (c && f->flags & NET_FLAG_REPLY) {
		p->answered_ns = u64_max(p->answered_ns, c->sent_ns);
		call_end_and_wake(c, buf_set(c->reply, f->body));
	} else if (c) {
		trace_hear(c->fiber, f->body);
	}
}

/* What forbids the call now, if anything. */
static int refuse(struct net_peer *p, uint64_t deadline_ns)
{
	if (fiber_interrupted())
		return ERR_INTERRUPTED;
	if (p->freed)
		return ERR_CLOSED;
	if (p->call_count >= NET_CALLS_MAX)
		return ERR_BUSY;
	if (env_mono_ns(peer_env(p)) >= deadline_ns)
		return p->conn ? ERR_TIMEOUT : why_unsent(p);
	return 0;
}

int net_call(struct net_peer *p, uint8_t type, const struct slice *parts, unsigned n,
	     uint64_t deadline_ns, struct buf *reply)
{
	struct net_wait w = {.until_ns = deadline_ns, .deadline_ns = deadline_ns};

	return net_call_waiting(p, type, parts, n, &w, reply);
}

int net_call_waiting(struct net_peer *p, uint8_t type, const struct slice *parts, unsigned n,
		     struct net_wait *w, struct buf *reply)
{
	uint64_t deadline_ns = u64_min(w->until_ns, w->deadline_ns);
	struct call c = {
		.wait = w,
		.peer = p,
		.fiber = fiber_self(),
		.type = type,
		.flags = NET_FLAG_LEVEL_8,
		.parts = parts,
		.part_count = n,
		.reply = reply,
		.deadline = {.fire = on_deadline},
	};
	int err;

	CHECK(c.fiber != NULL);
	err = refuse(p, deadline_ns);
	if (err)
		return err;
	c.id = trace_frame_id(c.fiber);
	if (c.id)
		c.flags |= NET_FLAG_TRACED;
	else
		c.id = ++p->last_call_id;
	p->call_count++;
	TAILQ_INSERT_TAIL(&p->waiting, &c, link);
	err = p->conn ? call_send(&c) : 0;
	if (err) {
		call_end(&c, err);
		return err;
	}
	if (deadline_ns != UINT64_MAX)
		env_timer_set(peer_env(p), &c.deadline, deadline_ns);
	while (!c.done) {
		fiber_park();
		if (!c.done && fiber_interrupted())
			call_end(&c, ERR_INTERRUPTED);
	}
	return c.result;
}
