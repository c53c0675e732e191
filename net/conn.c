#include "net/conn.h"

#include <stdatomic.h>
#include <stdio.h>

#include "base/check.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/u64.h"
#include "net/conn_private.h"
#include "net/frame.h"
#include "net/net_stats.h"
#include "net/send_window.h"

#define HEALTHY_AGE_NS	     (100 * NS_PER_MS)
#define TRICKLE_NS	     (25 * NS_PER_MS)
#define BAD_FRAME_LOGS_PER_S 5u
#define STRANGER_LOG_NS	     (60 * NS_PER_S)

static_assert(NET_SEND_QUEUE_MAX > FRAME_SIZE_MAX + 1024u, "an empty queue takes any frame");
static_assert(NET_SEND_QUEUE_MAX <= UINT32_MAX / 2, "uv buffer lengths are 32 bits on the way");

static _Atomic uint64_t last_id;

/* ---- ends ---- */

static void leave_owner(struct net_conn *c)
{
	CHECK(c->state != CONN_DEAD && c->owner != NULL);
	c->state = CONN_DEAD;
	LIST_REMOVE(c, link);
	c->owner = NULL;
	conn__end_greeting(c, false);
}

static void close_stream(struct net_conn *c)
{
	if (c->tunnel)
		tunnel_drain(c->tunnel);
	stream_close(c->stream);
}

/* The last word to the user about an opened connection. */
static void deliver_close(struct net_conn *c, int err)
{
	CHECK(c->state == CONN_OPEN || c->state == CONN_CLOSING);
	leave_owner(c);
	net_stat_add(NET_STAT_DISCONNECTS, 1);
	loop__kick(c->hub->loop);
	if (c->handler.on_close)
		c->handler.on_close(c->handler.ctx, c, err);
}

void conn_abort(struct net_conn *c)
{
	CHECK(c->state == CONN_CONNECTING);
	leave_owner(c);
	stream_close(c->stream);
}

void conn_owner_release(struct conn_owner *o)
{
	struct net_conn *c;

	while ((c = LIST_FIRST(&o->conns))) {
		if (c->state == CONN_CONNECTING) {
			conn_abort(c);
			continue;
		}
		close_stream(c);
		deliver_close(c, ERR_CLOSED);
	}
}

void net_close(struct net_conn *c)
{
	if (c->state != CONN_OPEN)
		return;
	c->state = CONN_CLOSING;
	conn__end_greeting(c, false);
	close_stream(c);
	c->owner->broken(c->owner, c);
}

/* ---- the stream's calls ---- */

static void conn_on_up(void *ctx)
{
	struct net_conn *c = ctx;

	net_stat_add(NET_STAT_CONNECTS, 1);
	conn_greet(c);
}

static void conn_on_down(void *ctx, int err)
{
	struct net_conn *c = ctx;
	struct conn_owner *o = c->owner;

	if (c->state == CONN_CONNECTING) {
		leave_owner(c);
		o->connect_err = err;
		o->broken(o, c);
		return;
	}
	CHECK(c->state == CONN_OPEN);
	if (c->tunnel)
		tunnel_drain(c->tunnel);
	o->broken(o, c);
	deliver_close(c, err);
}

static void conn_on_gone(void *ctx)
{
	struct net_conn *c = ctx;

	if (c->state == CONN_CLOSING)
		deliver_close(c, ERR_CLOSED);
	CHECK(c->state == CONN_DEAD);
	tunnel_free(c->tunnel);
	mem_free((void *)c->who.groups);
	mem_free(c);
}

/* A peer comes back to its address again and again: one line a while is enough. */
static void tell_stranger(struct net_conn *c, struct slice in)
{
	uint64_t now = conn_now(c), last = c->owner->stranger_at_ns;
	char what[FRAME_STRANGER_SIZE];

	if (last && now - last < STRANGER_LOG_NS)
		return;
	c->owner->stranger_at_ns = now;
	frame_stranger(in, what);
	log_warn("%s is not the port of a paxfs node: " LOG_NAME, c->remote, what);
}

static void refuse_frame(struct net_conn *c, int err, struct slice in)
{
	static struct logger_limit limit;

	net_stat_add(NET_STAT_BAD_FRAMES, 1);
	if (c->outgoing && !c->had_frame && err == ERR_PROTO) {
		tell_stranger(c, in);
		return;
	}
	logger_write_limited(&limit, BAD_FRAME_LOGS_PER_S, LOG_WARN_,
			     "bad frame from %s: %s; connection closed", c->remote, err_text(err));
}

static void handle_frame(struct net_conn *c, const struct net_frame *f)
{
	struct conn_owner *o = c->owner;

	c->had_frame = true;
	if (o->frame && o->frame(o, f))
		return;
	c->handler.on_frame(c->handler.ctx, c, f);
}

static bool is_too_much(const struct net_conn *c, struct slice next)
{
	if (c->is_stranger)
		return c->frame_bytes + frame_size(next) > NET_STRANGER_BYTES;
	return c->frame_size_max && frame_size(next) > c->frame_size_max;
}

static long take_frames(void *ctx, struct slice in, size_t *want)
{
	struct net_conn *c = ctx;
	uint64_t frames = 0;
	size_t off = 0;
	long n = 0;

	while (c->state == CONN_OPEN) {
		struct slice rest = slice_of(in.p + off, in.len - off);
		struct net_frame f;

		n = net_frame_parse(rest, &f);
		if (n >= 0 && is_too_much(c, rest)) {
			conn__refuse(c, NET_REFUSED_SIZE);
			break;
		}
		if (n <= 0) {
			*want = n == 0 ? frame_size(rest) : 0;
			break;
		}
		off += (size_t)n;
		c->frame_bytes += (size_t)n;
		frames++;
		handle_frame(c, &f);
	}
	net_stat_add(NET_STAT_FRAMES_IN, frames);
	if (n >= 0)
		return c->state == CONN_OPEN ? (long)off : ERR_CLOSED;
	refuse_frame(c, (int)n, in);
	return n;
}

/* Records count too: a stranger can send some that hold no frame. */
static long take_records(struct net_conn *c, struct slice in, size_t *want)
{
	uint64_t start = c->is_stranger ? conn_now(c) : 0;
	long taken = tunnel_receive(c->tunnel, in, want, take_frames, c);

	if (start && !c->was_admitted)
		lobby_charge(&c->hub->lobby, &c->guest, conn_now(c) - start);
	if (taken < 0)
		return taken;
	c->tls_bytes += (size_t)taken;
	if (c->is_stranger && c->tls_bytes > NET_STRANGER_BYTES)
		conn__refuse(c, NET_REFUSED_SIZE);
	return taken;
}

static void note_read(struct net_conn *c, bool partial)
{
	bool slow = c->partial_ns && conn_now(c) - c->partial_ns >= TRICKLE_NS;

	if (!partial)
		c->partial_ns = 0;
	else if (slow || !c->partial_ns)
		c->partial_ns = conn_now(c);
	if (!slow || c->state != CONN_OPEN)
		return;
	if (c->owner->trickle)
		c->owner->trickle(c->owner);
	if (c->handler.on_trickle)
		c->handler.on_trickle(c->handler.ctx, c);
}

static long conn_on_bytes(void *ctx, struct slice in, size_t *want)
{
	struct net_conn *c = ctx;
	size_t greeting = c->state == CONN_CONNECTING ? conn__greet_bytes(c, in) : 0;
	size_t before = c->frame_bytes;
	long taken;

	if (c->state != CONN_OPEN)
		return (long)greeting;
	if (!c->tunnel) {
		taken = take_frames(c, in, want);
		note_read(c, taken < (long)in.len);
		return taken;
	}
	taken = take_records(c, slice_of(in.p + greeting, in.len - greeting), want);
	if (!c->tunnel->paused) /* a wait for a worker says nothing about the link */
		note_read(c, c->tunnel->in.buf.len > c->tunnel->in.off ||
				     (in.len > greeting && c->frame_bytes == before));
	return taken < 0 ? taken : (long)greeting + taken;
}

static const struct stream_ops stream_ops = {
	.on_up = conn_on_up,
	.on_bytes = conn_on_bytes,
	.on_down = conn_on_down,
	.on_gone = conn_on_gone,
};

/* ---- begins ---- */

void conn_owner_init(struct conn_owner *o, struct loop *l, const struct net_handler *h)
{
	CHECK(h->on_frame != NULL);
	o->hub = hub_of(l);
	o->handler = *h;
	LIST_INIT(&o->conns);
}

static struct net_conn *conn_new(struct conn_owner *o, const char *name)
{
	struct net_conn *c = mem_must_alloc(sizeof(*c));

	c->state = CONN_CONNECTING;
	c->owner = o;
	c->hub = o->hub;
	c->handler = o->handler;
	c->id = atomic_fetch_add_explicit(&last_id, 1, memory_order_relaxed) + 1;
	snprintf(c->remote, sizeof(c->remote), "%s", name);
	LIST_INSERT_HEAD(&o->conns, c, link);
	return c;
}

static void conn_discard(struct net_conn *c)
{
	leave_owner(c);
	mem_free(c);
}

int conn_connect(struct conn_owner *o, const struct address *to, enum shortcut_kind kind,
		 const char *name, struct net_conn **out)
{
	struct net_conn *c = conn_new(o, name);
	int err;

	c->outgoing = true;
	err = stream_connect(o->hub, to, kind, &stream_ops, c, &c->stream);

	if (err)
		conn_discard(c);
	else
		*out = c;
	return err;
}

int conn_accept(struct conn_owner *o, struct uv_stream_s *server, const char *name,
		struct net_conn **out)
{
	struct net_conn *c = conn_new(o, name);
	int err = stream_accept(o->hub, server, &stream_ops, c, &c->stream);

	if (err)
		conn_discard(c);
	else
		*out = c;
	return err;
}

void conn__open(struct net_conn *c)
{
	CHECK(c->state == CONN_CONNECTING);
	c->state = CONN_OPEN;
	c->opened_ns = conn_now(c);
	if (c->outgoing)
		(void)stream_remote(c->stream, c->remote); /* else it keeps the name it was given */
	loop__kick(c->hub->loop);
	if (c->owner->opened)
		c->owner->opened(c->owner, c);
	if (c->handler.on_open)
		c->handler.on_open(c->handler.ctx, c);
	if (c->state == CONN_OPEN && c->owner->ready)
		c->owner->ready(c->owner, c);
}

bool conn_had_frame(const struct net_conn *c)
{
	return c->had_frame;
}

bool conn_was_brief(const struct net_conn *c)
{
	return conn_now(c) - c->opened_ns < HEALTHY_AGE_NS;
}

bool conn_is_unix(const struct net_conn *c)
{
	return stream_is_unix(c->stream);
}

int conn_fd(const struct net_conn *c)
{
	return stream_fd(c->stream);
}

/* ---- the user's calls ---- */

size_t net_conn_unsent(const struct net_conn *c)
{
	if (c->state != CONN_OPEN)
		return 0;
	return stream_queued(c->stream) + tunnel_queued(c->tunnel);
}

uint64_t net_conn_sent(const struct net_conn *c)
{
	return c->sent;
}

uint64_t net_conn_delivered(const struct net_conn *c)
{
	size_t left = stream_unacknowledged(c->stream) + tunnel_queued(c->tunnel);

	return c->sent - u64_min(c->sent, left);
}

void net_conn_use_send_window(struct net_conn *c)
{
	stream_use_send_window(c->stream);
}

bool net_has_backlog(struct loop *l)
{
	return env_mono_ns(loop_env(l)) < hub_of(l)->backlog_until_ns;
}

void net_conn_limit_frames(struct net_conn *c, size_t bytes)
{
	c->frame_size_max = bytes;
}

struct counted *net_frame_memory(struct net_conn *c, struct slice body)
{
	return c->hub->offered ? inbox_share(c->hub->offered, body) : NULL;
}

static int send_large(struct net_conn *c, const struct net_frame *f, const struct slice *parts,
		      unsigned n, size_t body_len)
{
	uint8_t header[FRAME_HEADER_SIZE];
	struct slice all[STREAM_PARTS_MAX] = {{header, sizeof(header)}};
	int err = stream_make_room(c->stream, sizeof(header) + body_len);

	if (err)
		return err;
	frame_put_header(header, f, parts, n, body_len);
	memcpy(all + 1, parts, n * sizeof(*parts));
	stream_write(c->stream, all, n + 1);
	c->sent += sizeof(header) + body_len;
	net_stat_add(NET_STAT_FRAMES_OUT, 1);
	return 0;
}

void net_lend(struct loop *l, struct counted *memory)
{
	hub_of(l)->lent = memory;
}

/* A part that fills less than half of its memory would keep too much alive. */
static bool is_worth_keeping(const struct hub *h, struct slice part)
{
	const struct buf *b = h->offload && h->lent ? &h->lent->buf : NULL;

	return b && part.len >= u64_max(OFFLOAD_BYTES_MIN, b->cap / 2) && part.len <= b->len &&
	       (uintptr_t)part.p - (uintptr_t)b->data <= b->len - part.len;
}

static int send_lent(struct net_conn *c, const struct net_frame *f, const struct slice *parts,
		     unsigned n, size_t body_len)
{
	uint8_t *at;
	int err = tunnel_reserve(c->tunnel, FRAME_HEADER_SIZE + body_len - parts[n - 1].len, &at);

	if (err)
		return err;
	frame_put_header(at, f, parts, n, body_len);
	at += FRAME_HEADER_SIZE;
	for (unsigned i = 0; i < n - 1; i++)
		if (parts[i].len)
			at = mempcpy(at, parts[i].p, parts[i].len);
	tunnel_attach(c->tunnel, parts[n - 1], c->hub->lent);
	c->sent += FRAME_HEADER_SIZE + body_len;
	net_stat_add(NET_STAT_FRAMES_OUT, 1);
	return 0;
}

int net_send(struct net_conn *c, uint8_t type, uint16_t flags, uint64_t id,
	     const struct slice *parts, unsigned n)
{
	struct net_frame f = {.type = type, .flags = flags, .id = id};
	size_t body_len = 0, size;
	uint8_t *at;
	int err;

	if (c->state != CONN_OPEN)
		return ERR_CLOSED;
	for (unsigned i = 0; i < n; i++) {
		if (parts[i].len > FRAME_BODY_MAX - body_len)
			return ERR_TOO_BIG;
		body_len += parts[i].len;
	}
	size = FRAME_HEADER_SIZE + body_len;
	if (net_conn_unsent(c) + size > NET_SEND_QUEUE_MAX)
		return ERR_BUSY;
	if (size > HUB_BUF_SIZE && !c->tunnel && n < STREAM_PARTS_MAX)
		return send_large(c, &f, parts, n, body_len);
	if (c->tunnel && n > 0 && is_worth_keeping(c->hub, parts[n - 1]))
		return send_lent(c, &f, parts, n, body_len);
	err = c->tunnel ? tunnel_reserve(c->tunnel, size, &at) : stream_reserve(c->stream, size, &at);
	if (err)
		return err;
	frame_put(at, &f, parts, n, body_len);
	c->sent += size;
	net_stat_add(NET_STAT_FRAMES_OUT, 1);
	return 0;
}

void net_conn_set_user(struct net_conn *c, void *user)
{
	c->user = user;
}

void *net_conn_user(const struct net_conn *c)
{
	return c->user;
}

const char *net_conn_remote(const struct net_conn *c)
{
	return c->remote;
}

uint64_t net_conn_id(const struct net_conn *c)
{
	return c->id;
}
