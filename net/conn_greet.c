/* The greeting: from an established socket to on_open, and on to net_conn_admit(). Each call of the
 * user's code may end the connection; its memory stays until the stream is gone. */
#include <sys/resource.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/mem.h"
#include "net/conn_private.h"
#include "net/frame.h"

#define ASK_AFTER_NS_MIN (50 * NS_PER_US)
#define ASK_AFTER_NS_MAX (20 * NS_PER_MS)

static void set_timer(struct net_conn *c, void (*fire)(struct env_timer *t), uint64_t after_ns)
{
	c->timer.fire = fire;
	env_timer_set(loop_env(c->hub->loop), &c->timer, conn_now(c) + after_ns);
}

void conn__end_greeting(struct net_conn *c, bool admitted)
{
	c->is_stranger = false;
	c->was_admitted |= admitted;
	if (c->timer.armed)
		env_timer_cancel(loop_env(c->hub->loop), &c->timer);
	lobby_leave(&c->hub->lobby, &c->guest, admitted);
}

void conn__refuse(struct net_conn *c, enum net_refusal why)
{
	static const int codes[] = {
		[NET_REFUSED_HANDSHAKE] = ERR_UNTRUSTED,
		[NET_REFUSED_SIZE] = ERR_TOO_BIG,
		[NET_REFUSED_TIME] = ERR_TIMEOUT,
		[NET_REFUSED_CROWD] = ERR_BUSY,
	};
	struct net_guard *g = c->handler.guard;

	loop__kick(c->hub->loop);
	if (!c->outgoing && g->refused)
		g->refused(g, why, c->remote);
	stream_break(c->stream, codes[why]);
}

static void open_if_trusted(struct net_conn *c)
{
	struct net_guard *g = c->handler.guard;

	c->greeting = GREETING_NONE;
	if (c->outgoing && g->trusts && !g->trusts(g, &c->who, c->remote))
		stream_break(c->stream, ERR_UNTRUSTED);
	else if (c->state == CONN_CONNECTING)
		conn__open(c);
}

/* ---- plaintext ---- */

static void ask_kernel(struct net_conn *c);

static void on_ask_again(struct env_timer *t)
{
	ask_kernel(container_of(t, struct net_conn, timer));
}

/* A server's socket has no user until the server accepts it, and no event tells the peer when. */
static void ask_kernel(struct net_conn *c)
{
	int fd = stream_fd(c->stream);
	bool known = true;

	if (stream_is_unix(c->stream))
		creds_of_unix(fd, &c->who);
	else if (c->owner->is_loopback)
		known = creds_of_loopback(fd, &c->who);
	if (known || !c->outgoing) {
		if (c->outgoing)
			conn__end_greeting(c, true);
		open_if_trusted(c);
		return;
	}
	c->greeting = GREETING_KERNEL;
	if (c->ask_after_ns < ASK_AFTER_NS_MAX)
		c->ask_after_ns += c->ask_after_ns / 2 + ASK_AFTER_NS_MIN;
	set_timer(c, on_ask_again, c->ask_after_ns);
}

/* ---- TLS ---- */

/* The server has answered, so its socket has a user by now. */
static uint32_t user_of_server(const struct net_conn *c)
{
	struct net_who plain = {.uid = UINT32_MAX};

	if (stream_is_unix(c->stream))
		creds_of_unix(stream_fd(c->stream), &plain);
	else if (c->owner->is_loopback)
		(void)creds_of_loopback(stream_fd(c->stream), &plain);
	mem_free((void *)plain.groups);
	return plain.uid;
}

static size_t shake(struct net_conn *c, struct slice in)
{
	uint64_t start = conn_now(c);
	struct slice rest = in;
	int err = tls_shake(c->tunnel->tls, &rest, &c->who);

	if (!err && c->outgoing)
		c->who.uid = user_of_server(c);
	c->has_turn = false;
	c->tls_bytes += in.len - rest.len;
	if (c->is_stranger)
		lobby_charge(&c->hub->lobby, &c->guest, conn_now(c) - start);
	if (c->tls_bytes > NET_STRANGER_BYTES)
		conn__refuse(c, NET_REFUSED_SIZE);
	else if (!err)
		open_if_trusted(c);
	else if (err != ERR_WOULD_BLOCK)
		conn__refuse(c, NET_REFUSED_HANDSHAKE);
	return in.len - rest.len;
}

static void on_turn(struct guest *g)
{
	struct net_conn *c = container_of(g, struct net_conn, guest);
	const struct net_badge *badge = c->handler.guard->badge;

	if (!c->tunnel && !badge) { /* the guard has changed */
		stream_break(c->stream, ERR_UNREACHABLE);
		return;
	}
	c->has_turn = true;
	if (!c->tunnel) {
		c->tunnel = tunnel_new(c->hub, c->stream, badge, !c->outgoing);
		if (c->outgoing)
			(void)shake(c, slice_of(NULL, 0));
	}
	stream_resume(c->stream);
}

static void wait_for_turn(struct net_conn *c)
{
	c->greeting = GREETING_TLS;
	c->guest.step = on_turn;
	stream_pause(c->stream);
	lobby_line_up(&c->hub->lobby, &c->guest);
}

/* OpenSSL gets no work before the first record is complete. */
static void read_first_bytes(struct net_conn *c, struct slice in)
{
	size_t record_size;

	c->greeting = GREETING_FIRST_BYTES;
	if (in.len < TLS_HEADER_SIZE)
		return;
	record_size = be16_get(in.p + TLS_HEADER_SIZE - 2);
	if (!frame_is_tls(in.p))
		ask_kernel(c);
	else if (record_size > TLS_RECORD_SIZE_MAX)
		conn__refuse(c, NET_REFUSED_HANDSHAKE);
	else if (in.len >= TLS_HEADER_SIZE + record_size)
		wait_for_turn(c);
}

size_t conn__greet_bytes(struct net_conn *c, struct slice in)
{
	if (c->has_turn)
		return shake(c, in);
	if (c->greeting == GREETING_TLS) {
		wait_for_turn(c);
	} else if (c->greeting == GREETING_KERNEL) {
		ask_kernel(c);
		if (c->state == CONN_CONNECTING) /* it spoke and left */
			stream_break(c->stream, ERR_UNREACHABLE);
	} else {
		read_first_bytes(c, in);
	}
	return 0;
}

/* ---- strangers ---- */

static void turn_out(struct net_conn *c, enum net_refusal why)
{
	if (c->greeting == GREETING_SILENCE)
		ask_kernel(c);
	if (c->is_stranger)
		conn__refuse(c, why);
}

static void on_time_up(struct env_timer *t)
{
	turn_out(container_of(t, struct net_conn, timer), NET_REFUSED_TIME);
}

static unsigned strangers_max(void)
{
	struct rlimit files;

	if (getrlimit(RLIMIT_NOFILE, &files) || files.rlim_cur / 4 > NET_STRANGERS_MAX)
		return NET_STRANGERS_MAX;
	return (unsigned)(files.rlim_cur / 4);
}

static void greet_stranger(struct net_conn *c)
{
	struct guest *surplus;

	c->is_stranger = true;
	if (c->handler.guard->badge)
		c->greeting = GREETING_SILENCE;
	else
		ask_kernel(c);
	if (!c->is_stranger)
		return;
	set_timer(c, on_time_up, NET_STRANGER_NS);
	surplus = lobby_enter(&c->hub->lobby, &c->guest, creds_origin_of(stream_fd(c->stream)),
			      strangers_max());
	if (surplus)
		turn_out(container_of(surplus, struct net_conn, guest), NET_REFUSED_CROWD);
}

void conn_greet(struct net_conn *c)
{
	const struct net_guard *g = c->handler.guard;

	if (!c->outgoing)
		(void)stream_remote(c->stream, c->remote); /* else it keeps the name it was given */
	if (!g)
		conn__open(c);
	else if (!c->outgoing)
		greet_stranger(c);
	else if (g->badge)
		wait_for_turn(c);
	else
		ask_kernel(c);
}

enum conn_greeting conn_greeting_of(const struct net_conn *c)
{
	return c->greeting;
}

/* ---- the user's calls ---- */

const struct net_who *net_conn_who(const struct net_conn *c)
{
	return &c->who;
}

void net_conn_admit(struct net_conn *c)
{
	conn__end_greeting(c, true);
}

void net_conn_carries_secrets(struct net_conn *c)
{
	if (c->tunnel)
		c->tunnel->in.secret = true;
	else
		stream_carries_secrets(c->stream);
}
