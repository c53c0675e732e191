#include "net/tunnel.h"

#include <string.h>

#include "base/mem.h"

#define REST_AFTER_NS (200 * NS_PER_MS)

static void on_rest(struct env_timer *timer)
{
	tls_rest(container_of(timer, struct tunnel, rest)->tls);
}

static void rest_later(struct tunnel *t)
{
	struct env *e = loop_env(t->hub->loop);

	if (!t->rest.armed)
		env_timer_set(e, &t->rest, env_mono_ns(e) + REST_AFTER_NS);
}

static int send_record(void *ctx, struct slice bytes)
{
	struct tunnel *t = ctx;
	uint8_t *at;
	int err = stream_reserve(t->stream, bytes.len, &at);

	if (!err)
		memcpy(at, bytes.p, bytes.len);
	return err;
}

int tunnel_flush(struct tunnel *t)
{
	size_t records = t->out.len / TLS_RECORD_SIZE_MAX + 1;
	int err;

	if (t->out.len == 0)
		return 0;
	hub_unqueue(t->hub, &t->item);
	rest_later(t);
	err = stream_make_room(t->stream, t->out.len + records * TLS_RECORD_OVERHEAD);
	if (!err)
		err = tls_write(t->tls, buf_slice(&t->out));
	hub_buf_put(t->hub, &t->out, t->in.secret);
	return err;
}

static void on_flush(struct hub_item *i)
{
	struct tunnel *t = container_of(i, struct tunnel, item);
	int err = tunnel_flush(t);

	if (err)
		stream_break(t->stream, err);
}

struct tunnel *tunnel_new(struct hub *h, struct stream *s, const struct net_badge *b, bool is_server)
{
	struct tunnel *t = mem_must_alloc(sizeof(*t));

	t->hub = h;
	t->stream = s;
	t->tls = tls_new(b, is_server, send_record, t);
	t->item.flush = on_flush;
	t->rest.fire = on_rest;
	return t;
}

void tunnel_free(struct tunnel *t)
{
	if (!t)
		return;
	hub_unqueue(t->hub, &t->item);
	hub_buf_put(t->hub, &t->out, t->in.secret);
	inbox_release(&t->in, t->hub);
	env_timer_cancel(loop_env(t->hub->loop), &t->rest);
	tls_free(t->tls);
	mem_free(t);
}

int tunnel_reserve(struct tunnel *t, size_t size, uint8_t **at)
{
	int err = hub_buf_room(t->hub, &t->out, size, t->in.secret);

	if (err)
		return err;
	*at = t->out.data + t->out.len;
	t->out.len += size;
	hub_queue(t->hub, &t->item);
	return 0;
}

int tunnel_receive(struct tunnel *t, struct slice in, inbox_take_fn *take, void *ctx)
{
	int err = 0;

	rest_later(t);
	while (!err && (in.len > 0 || tls_has_more(t->tls))) {
		uint8_t *at;
		size_t room;
		long n = inbox_room(&t->in, t->hub, &at, &room);

		if (n == 0)
			n = tls_read(t->tls, &in, at, room);
		if (n < 0)
			return (int)n;
		t->in.buf.len += (size_t)n;
		err = inbox_offer(&t->in, t->hub, take, ctx);
	}
	return err;
}
