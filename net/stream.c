#include "net/stream.h"

#include <errno.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/ioctl.h>
#include <uv.h>

#include "base/check.h"
#include "base/err.h"
#include "base/failpoint.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/u64.h"
#include "net/buf_queue.h"
#include "net/net_stats.h"
#include "net/offload.h"
#include "net/send_window.h"

#define USER_TIMEOUT_MS                                                                            \
	5000u	       /* sent bytes not acknowledged for so long: the connection is dead          \
			*/
#define KEEPALIVE_S 5u /* silence after which TCP probes */
#define UNIX_BUFFER (2 * 1024 * 1024) /* bytes on their way, as many as TCP allows itself */

#define BACKLOG_NS	(250 * NS_PER_MS) /* bytes that wait so long for the window are a backlog, */
#define BACKLOG_KEEP_NS (3 * NS_PER_S)	  /* which outlasts the pause between two messages */

#define PEEK_BYTES  2048u  /* of a frame that is probably large: they get copied to its own buffer */
#define PROBE_BYTES 16384u /* uv writes them to a full socket, and so tells when it has room again */

union handle {
	uv_handle_t any;
	uv_stream_t stream;
	uv_tcp_t tcp;
	uv_pipe_t pipe;
};

struct stream {
	union handle uv;
	struct hub *hub;
	const struct stream_ops *ops;
	void *ctx;
	bool is_unix;
	bool closing; /* uv_close was called */

	struct inbox in; /* in.secret holds for the other buffers too */
	bool read_large; /* the last read was of a large frame */

	struct buf out;	      /* gathers until the flush */
	struct buf writing;   /* what a flush could not write at once */
	size_t writing_off;   /* its first byte not known as written */
	size_t writing_end;   /* the bytes up to here are in the hands of uv or a worker */
	struct hub_item item; /* queued while given or out has bytes to flush */
	uv_write_t write_req; /* of writing */
	uv_connect_t connect_req;

	struct buf_queue given; /* leaves after `writing`, and before `out` */
	struct offload_job job; /* one write; it has no functions before stream_give() */
	int job_fd;
	ssize_t job_result; /* bytes written, or a status */
	bool was_full;	    /* the socket did not take all of the last job */

	bool has_window;
	struct send_window window;
	struct env_timer retry; /* set while the rest of `writing` waits for the window */
};

static int err_of_status(int status)
{
	switch (status) {
	case UV_EOF:
	case UV_ECONNRESET:
	case UV_ECONNABORTED:
	case UV_EPIPE:
		return ERR_CLOSED;
	case UV_ETIMEDOUT:
	case UV_EHOSTUNREACH:
		return ERR_TIMEOUT;
	case UV_ENOBUFS: /* our on_alloc had none */
		return ERR_NOMEM;
	default:
		return err_from_errno(-status);
	}
}

/* ---- close ---- */

static void on_closed(uv_handle_t *h)
{
	struct stream *s = h->data;

	inbox_release(&s->in, s->hub);
	hub_buf_put(s->hub, &s->out, s->in.secret);
	hub_buf_put(s->hub, &s->writing, s->in.secret);
	while (buf_queue_pop(&s->given, &s->writing, NULL))
		hub_buf_put(s->hub, &s->writing, s->in.secret);
	if (s->ops)
		s->ops->on_gone(s->ctx);
	mem_free(s);
}

static void begin_close(struct stream *s)
{
	CHECK(!s->closing);
	s->closing = true;
	if (s->job.active) /* the descriptor's number may soon be another file's */
		offload_finish(&s->job);
	hub_unqueue(s->hub, &s->item);
	env_timer_cancel(loop_env(s->hub->loop), &s->retry);
	uv_close(&s->uv.any, on_closed);
}

void stream_break(struct stream *s, int err)
{
	if (s->closing)
		return;
	begin_close(s);
	s->ops->on_down(s->ctx, err);
}

static bool write_at_once(struct stream *s, const struct buf *from)
{
	uv_buf_t b = uv_buf_init((char *)from->data, (unsigned)from->len);

	return b.len == 0 || uv_try_write(&s->uv.stream, &b, 1) == (int)b.len;
}

void stream_close(struct stream *s)
{
	struct buf next = BUF_INIT;
	bool has_no_gap;

	if (s->closing)
		return;
	has_no_gap = s->writing_end == s->writing.len && uv_is_writable(&s->uv.stream);
	if (s->job.active) {
		offload_finish(&s->job);
		has_no_gap &= s->job_result == (ssize_t)(s->writing_end - s->writing_off);
	}
	while (has_no_gap && buf_queue_pop(&s->given, &next, NULL))
		has_no_gap = write_at_once(s, &next);
	buf_release(&next);
	if (has_no_gap)
		(void)write_at_once(s, &s->out);
	begin_close(s);
}

/* ---- read ---- */

static void on_alloc(uv_handle_t *h, size_t suggested, uv_buf_t *b)
{
	struct stream *s = h->data;
	uint8_t *at = NULL;
	size_t room = 0;

	(void)suggested;
	(void)inbox_room(&s->in, s->hub, &at, &room); /* without room, uv reports UV_ENOBUFS */
	if (s->read_large && s->in.buf.len == 0)
		room = u64_min(room, PEEK_BYTES);
	*b = uv_buf_init((char *)at, (unsigned)room);
}

static void offer_bytes(struct stream *s)
{
	int err = inbox_offer(&s->in, s->hub, s->ops->on_bytes, s->ctx);

	if (err)
		stream_break(s, err);
}

static void on_read(uv_stream_t *h, ssize_t n, const uv_buf_t *b)
{
	struct stream *s = h->data;

	(void)b;
	if (n < 0) {
		stream_break(s, err_of_status((int)n));
		return;
	}
	if (n > 0)
		s->read_large = s->in.limit > HUB_BUF_SIZE;
	s->in.buf.len += (size_t)n;
	net_stat_add(NET_STAT_BYTES_IN, (uint64_t)n);
	offer_bytes(s);
}

void stream_pause(struct stream *s)
{
	(void)uv_read_stop(&s->uv.stream);
}

void stream_resume(struct stream *s)
{
	if (s->closing || uv_read_start(&s->uv.stream, on_alloc, on_read))
		stream_break(s, ERR_CLOSED);
	else
		offer_bytes(s);
}

/* ---- write ---- */

size_t stream_queued(const struct stream *s)
{
	return s->out.len + s->given.bytes + s->writing.len - s->writing_off;
}

size_t stream_unacknowledged(const struct stream *s)
{
	int held = 0;

	if (!s->is_unix) /* a Unix socket delivers what it takes */
		(void)ioctl(stream_fd(s), SIOCOUTQ, &held);
	if (s->job.active)
		return stream_queued(s) + (size_t)held;
	return s->out.len + s->given.bytes + s->writing.len - s->writing_end +
	       uv_stream_get_write_queue_size(&s->uv.stream) + (size_t)held;
}

int stream_make_room(struct stream *s, size_t size)
{
	return s->closing ? ERR_CLOSED : hub_buf_room(s->hub, &s->out, size, s->in.secret);
}

int stream_reserve(struct stream *s, size_t size, uint8_t **at)
{
	int err = stream_make_room(s, size);

	if (err)
		return err;
	*at = s->out.data + s->out.len;
	s->out.len += size;
	if (!s->writing.len)
		hub_queue(s->hub, &s->item);
	return 0;
}

static size_t admitted(struct stream *s, size_t bytes)
{
	if (!s->has_window)
		return bytes;
	return send_window_admit(&s->window, stream_fd(s), bytes, env_mono_ns(loop_env(s->hub->loop)));
}

static void on_written(uv_write_t *req, int status);

/* Gives uv or a worker as much of `writing` as the window admits. What is sent meanwhile gathers. */
static void write_rest(struct stream *s)
{
	size_t len = admitted(s, s->writing.len - s->writing_off);
	uv_buf_t b;
	int status;

	if (s->was_full)
		len = u64_min(len, PROBE_BYTES);
	s->was_full = false;
	s->writing_end = s->writing_off + len;
	if (len == 0) {
		if (s->window.sampled_ns - s->window.full_ns >= BACKLOG_NS)
			s->hub->backlog_until_ns = s->window.sampled_ns + BACKLOG_KEEP_NS;
		env_timer_set(loop_env(s->hub->loop), &s->retry, send_window_retry_ns(&s->window));
		return;
	}
	s->window.held += len;
	if (s->job.run && len >= OFFLOAD_BYTES_MIN) {
		offload_start(s->hub->offload, &s->job);
		return;
	}
	b = uv_buf_init((char *)s->writing.data + s->writing_off, (unsigned)len);
	status = uv_write(&s->write_req, &s->uv.stream, &b, 1, on_written);
	if (status < 0)
		stream_break(s, err_of_status(status));
}

static void on_retry(struct env_timer *t)
{
	write_rest(container_of(t, struct stream, retry));
}

void stream_use_send_window(struct stream *s)
{
	s->has_window = send_sample_take(stream_fd(s), &(struct send_sample){0}) == 0;
	s->retry.fire = on_retry;
}

static void end_write(struct stream *s, int status)
{
	if (s->closing)
		return;
	if (status < 0) {
		stream_break(s, err_of_status(status));
		return;
	}
	net_stat_add(NET_STAT_BYTES_OUT, s->writing_end - s->writing_off);
	s->writing_off = s->writing_end;
	if (s->writing_off < s->writing.len) {
		write_rest(s);
		return;
	}
	hub_buf_put(s->hub, &s->writing, s->in.secret);
	s->writing_off = s->writing_end = 0;
	if (stream_queued(s))
		hub_queue(s->hub, &s->item);
}

static void on_written(uv_write_t *req, int status)
{
	end_write(req->handle->data, status);
}

static void run_write(struct offload_job *j)
{
	struct stream *s = container_of(j, struct stream, job);

	s->job_result = send(s->job_fd, s->writing.data + s->writing_off,
			     s->writing_end - s->writing_off, MSG_DONTWAIT | MSG_NOSIGNAL);
	if (s->job_result < 0)
		s->job_result = errno == EAGAIN || errno == EINTR || errno == ENOBUFS ? 0 : -errno;
}

static void on_job_done(struct offload_job *j)
{
	struct stream *s = container_of(j, struct stream, job);
	size_t unwritten;

	if (s->job_result < 0) {
		end_write(s, (int)s->job_result);
		return;
	}
	unwritten = s->writing_end - s->writing_off - (size_t)s->job_result;
	s->was_full = unwritten > 0;
	s->writing_end -= unwritten;
	s->window.held -= unwritten;
	end_write(s, 0);
}

void stream_give(struct stream *s, struct buf *b)
{
	if (s->closing || b->len == 0)
		return;
	if (!s->job.run) {
		s->job = (struct offload_job){.run = run_write, .done = on_job_done};
		s->job_fd = stream_fd(s);
	}
	buf_queue_push(&s->given, &s->out, NULL);
	buf_queue_push(&s->given, b, NULL);
	if (!s->writing.len)
		hub_queue(s->hub, &s->item);
}

/* Returns the bytes that the socket took, or a status. */
static int try_write(struct stream *s, const uv_buf_t *bufs, unsigned count)
{
	size_t len = 0;
	int n;

	for (unsigned i = 0; i < count; i++)
		len += bufs[i].len;
	if (admitted(s, len) < len)
		return 0;
	FAILPOINT(net_before_write);
	n = uv_try_write(&s->uv.stream, bufs, count);
	FAILPOINT(net_after_write);
	if (n > 0) {
		net_stat_add(NET_STAT_BYTES_OUT, (uint64_t)n);
		s->window.held += (uint64_t)n;
	}
	return n == UV_EAGAIN ? 0 : n;
}

/* After an error all bytes wait for the flush, which fails too, and may call back. */
void stream_write(struct stream *s, const struct slice *parts, unsigned n)
{
	uv_buf_t bufs[STREAM_PARTS_MAX + 1] = {{.base = (char *)s->out.data, .len = s->out.len}};
	size_t left;
	int written;

	CHECK(!s->closing && !s->job.run && n <= STREAM_PARTS_MAX);
	for (unsigned i = 0; i < n; i++)
		bufs[i + 1] = uv_buf_init((char *)parts[i].p, (unsigned)parts[i].len);
	/* Only the flush wipes what it has written. */
	written = s->writing.len || s->in.secret ? 0 : try_write(s, bufs, n + 1);
	left = written > 0 ? (size_t)written : 0;
	buf_consume(&s->out, left);
	left -= u64_min(left, bufs[0].len);
	for (unsigned i = 0; i < n; i++) {
		if (left < parts[i].len)
			buf_add(&s->out, parts[i].p + left, parts[i].len - left);
		left -= u64_min(left, parts[i].len);
	}
	if (s->out.len == 0) {
		hub_unqueue(s->hub, &s->item);
		hub_buf_put(s->hub, &s->out, false);
	} else if (!s->writing.len) {
		hub_queue(s->hub, &s->item);
	}
}

static void flush(struct hub_item *i)
{
	struct stream *s = container_of(i, struct stream, item);
	uv_buf_t b = uv_buf_init((char *)s->out.data, (unsigned)s->out.len);
	int n;

	CHECK(!s->closing && stream_queued(s) && !s->writing.len);
	if (buf_queue_pop(&s->given, &s->writing, NULL)) {
		write_rest(s);
		return;
	}
	n = try_write(s, &b, 1);
	if (n < 0) {
		stream_break(s, err_of_status(n));
	} else if ((size_t)n == s->out.len) {
		hub_buf_put(s->hub, &s->out, s->in.secret);
	} else {
		buf_move(&s->writing, &s->out);
		s->writing_off = (size_t)n;
		write_rest(s);
	}
}

/* ---- open ---- */

static struct stream *stream_new(struct hub *h, const struct stream_ops *ops, void *ctx)
{
	struct stream *s = mem_must_alloc(sizeof(*s));

	s->hub = h;
	s->ops = ops;
	s->ctx = ctx;
	s->item.flush = flush;
	return s;
}

static int init_handle(struct stream *s, bool is_unix)
{
	uv_loop_t *l = loop__uv(s->hub->loop);
	int status = is_unix ? uv_pipe_init(l, &s->uv.pipe, 0) : uv_tcp_init(l, &s->uv.tcp);

	s->is_unix = is_unix;
	s->uv.any.data = s;
	return status;
}

/* Options fail only on a socket that is broken already; its first read will say so. */
static void set_options(struct stream *s)
{
	unsigned timeout_ms = USER_TIMEOUT_MS;
	int size = UNIX_BUFFER;
	uv_os_fd_t fd;

	if (s->is_unix) {
		(void)uv_send_buffer_size(&s->uv.any, &size);
		return;
	}
	(void)uv_tcp_nodelay(&s->uv.tcp, 1);
	(void)uv_tcp_keepalive(&s->uv.tcp, 1, KEEPALIVE_S);
	if (uv_fileno(&s->uv.any, &fd) == 0)
		(void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout_ms,
				 sizeof(timeout_ms));
}

/* The kernel may choose the port we connect to as our own, when nobody listens there. */
static bool is_connected_to_itself(struct stream *s)
{
	struct sockaddr_storage here = {0}, there = {0};
	int here_len = sizeof(here), there_len = sizeof(there);

	return !s->is_unix &&
	       uv_tcp_getsockname(&s->uv.tcp, (struct sockaddr *)&here, &here_len) == 0 &&
	       uv_tcp_getpeername(&s->uv.tcp, (struct sockaddr *)&there, &there_len) == 0 &&
	       here_len == there_len && memcmp(&here, &there, (size_t)here_len) == 0;
}

static void connected(struct stream *s, int status)
{
	if (s->closing)
		return;
	if (status == 0 && is_connected_to_itself(s))
		status = UV_ECONNREFUSED;
	if (status == 0) {
		set_options(s);
		status = uv_read_start(&s->uv.stream, on_alloc, on_read);
	}
	if (status == 0) {
		s->ops->on_up(s->ctx);
		return;
	}
	log_debug("connect: %s", uv_strerror(status));
	/* of a Unix socket that was removed: ENOENT */
	stream_break(s, status == UV_ECONNREFUSED || status == UV_ENOENT ? ERR_REFUSED
									 : ERR_UNREACHABLE);
}

static void on_connected(uv_connect_t *req, int status)
{
	connected(req->handle->data, status);
}

static void on_shortcut_taken(struct hub_item *i)
{
	i->flush = flush;
	connected(container_of(i, struct stream, item), 0);
}

/* @fd is connected already. The owner hears of it at the end of the turn. */
static void take_shortcut(struct stream *s, int fd)
{
	CHECK(uv_pipe_open(&s->uv.pipe, fd) == 0);
	s->item.flush = on_shortcut_taken;
	hub_queue(s->hub, &s->item);
}

/* Closes a stream that never came to be: without callbacks. */
static int give_up(struct stream *s, int status)
{
	s->ops = NULL;
	begin_close(s);
	return err_of_status(status);
}

int stream_connect(struct hub *h, const struct address *to, enum shortcut_kind kind,
		   const struct stream_ops *ops, void *ctx, struct stream **out)
{
	struct stream *s = stream_new(h, ops, ctx);
	int shortcut = shortcut_connect(to, kind);
	int status = init_handle(s, to->is_unix || shortcut >= 0); /* only TCP can fail */

	if (status) {
		mem_free(s);
		return err_of_status(status);
	}
	if (shortcut >= 0)
		take_shortcut(s, shortcut);
	else if (to->is_unix)
		uv_pipe_connect(&s->connect_req, &s->uv.pipe, to->sock.un.sun_path, on_connected);
	else
		status = uv_tcp_connect(&s->connect_req, &s->uv.tcp, &to->sock.any, on_connected);
	if (status)
		return give_up(s, status);
	*out = s;
	return 0;
}

int stream_accept(struct hub *h, struct uv_stream_s *server, const struct stream_ops *ops,
		  void *ctx, struct stream **out)
{
	struct stream *s = stream_new(h, ops, ctx);
	int status = init_handle(s, server->type == UV_NAMED_PIPE);

	if (status) {
		mem_free(s);
		return err_of_status(status);
	}
	status = uv_accept(server, &s->uv.stream);
	if (status == 0) {
		set_options(s);
		status = uv_read_start(&s->uv.stream, on_alloc, on_read);
	}
	if (status)
		return give_up(s, status);
	*out = s;
	return 0;
}

bool stream_remote(struct stream *s, char out[ADDRESS_SIZE_MAX])
{
	struct sockaddr_storage there = {0};
	int len = sizeof(there);

	if (s->is_unix || uv_tcp_getpeername(&s->uv.tcp, (struct sockaddr *)&there, &len))
		return false;
	address_format((struct sockaddr *)&there, out);
	return true;
}

int stream_fd(const struct stream *s)
{
	uv_os_fd_t fd;

	return uv_fileno(&s->uv.any, &fd) ? -1 : fd;
}

bool stream_is_unix(const struct stream *s)
{
	return s->is_unix;
}

void stream_carries_secrets(struct stream *s)
{
	s->in.secret = true;
}
