/* One HTTP/2 connection, with one call at a time. */
#include <errno.h>
#include <nghttp2/nghttp2.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mono_clock.h"
#include "base/thread.h"
#include "base/u64.h"
#include "base/utf8.h"
#include "csi/grpc/grpc.h"

#define PREFIX_SIZE	 5u		  /* before a message: 1 if it is compressed, and its length */
#define REQUEST_SIZE_MAX (2u << 20)	  /* kubelet may add a Secret of 1 MiB */
#define TIMEOUT_NS_MAX	 (120 * NS_PER_S) /* kubelet's own */

struct connection {
	int fd;
	const struct grpc_service *service;
	nghttp2_session *session;
	bool overdue; /* the method still runs, and owns `call` and `result` */

	int32_t stream;
	const struct grpc_method *method;
	uint64_t timeout_ns;
	struct buf body;
	bool complete;
	struct grpc_call call;
	int result;
};

int grpc_reply(struct grpc_call *call, const ProtobufCMessage *message)
{
	size_t len = protobuf_c_message_get_packed_size(message);

	buf_resize(&call->reply, 1);
	buf_add_be32(&call->reply, (uint32_t)len);
	buf_add_zeros(&call->reply, len);
	buf_must(&call->reply);
	protobuf_c_message_pack(message, call->reply.data + PREFIX_SIZE);
	return 0;
}

unsigned grpc_timeout_s(const struct grpc_call *call, unsigned most_s)
{
	uint64_t now_s = mono_clock_ns() / NS_PER_S, end_s = call->deadline_ns / NS_PER_S;

	/* After its timeout, paxfs needs some seconds to find out which nodes are missing. */
	return end_s < now_s + 4 ? 1 : (unsigned)u64_min((end_s - now_s) / 4, most_s);
}

static uint64_t parse_timeout(const char *text)
{
	static const char units[] = "numSMH";
	static const uint64_t ns[] = {1, NS_PER_US, NS_PER_MS, NS_PER_S, 60 * NS_PER_S, 3600 * NS_PER_S};
	char *end;
	uint64_t count = strtoull(text, &end, 10);
	const char *unit = end != text && *end ? strchr(units, *end) : NULL;

	if (!unit || count > TIMEOUT_NS_MAX / ns[unit - units])
		return TIMEOUT_NS_MAX;
	return count * ns[unit - units];
}

static int on_begin(nghttp2_session *session, const nghttp2_frame *frame, void *user)
{
	struct connection *c = user;

	(void)session;
	if (frame->hd.stream_id == c->stream)
		return 0;
	c->stream = frame->hd.stream_id;
	c->method = NULL;
	c->timeout_ns = TIMEOUT_NS_MAX;
	c->complete = false;
	buf_reset(&c->body);
	return 0;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
		     size_t name_len, const uint8_t *value, size_t value_len, uint8_t flags, void *user)
{
	struct connection *c = user;

	(void)session, (void)frame, (void)flags;
	if (slice_eq(slice_of(name, name_len), slice_str("grpc-timeout")))
		c->timeout_ns = parse_timeout((const char *)value); /* nghttp2 adds a NUL */
	if (!slice_eq(slice_of(name, name_len), slice_str(":path")))
		return 0;
	for (const struct grpc_method *m = c->service->methods; m->path; m++)
		if (slice_eq(slice_of(value, value_len), slice_str(m->path)))
			c->method = m;
	return 0;
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t stream, const uint8_t *data,
		   size_t len, void *user)
{
	struct connection *c = user;

	(void)session, (void)flags;
	if (stream == c->stream && c->body.len <= REQUEST_SIZE_MAX)
		buf_add(&c->body, data, len);
	return 0;
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *user)
{
	struct connection *c = user;

	(void)session;
	if (frame->hd.stream_id != c->stream)
		return 0;
	if (frame->hd.type == NGHTTP2_DATA || frame->hd.type == NGHTTP2_HEADERS)
		c->complete = frame->hd.flags & NGHTTP2_FLAG_END_STREAM;
	else if (frame->hd.type == NGHTTP2_RST_STREAM)
		c->complete = false;
	return 0;
}

static ssize_t on_send(nghttp2_session *session, const uint8_t *data, size_t len, int flags, void *user)
{
	const struct connection *c = user;
	ssize_t sent = send(c->fd, data, len, MSG_NOSIGNAL);

	(void)session, (void)flags;
	return sent < 0 ? NGHTTP2_ERR_CALLBACK_FAILURE : sent;
}

static void *method_main(void *user)
{
	struct connection *c = user;

	c->result = c->method->run(&c->call);
	return NULL;
}

/* A thread runs the method, so that the client gets an answer even if a mount never gives one. */
static int run_method(struct connection *c, struct msg *m)
{
	pthread_t thread;

	c->call.deadline_ns = mono_clock_ns() + c->timeout_ns / 10 * 9;
	c->call.awaited = "the driver";
	buf_reset(&c->call.reply);
	buf_add_zeros(&c->call.reply, PREFIX_SIZE);
	buf_must(&c->call.reply);
	if (thread_start(NULL, THREAD_SAME_SIGNALS, method_main, c, &thread) != 0)
		return msg_set(m, ERR_NOMEM, "cannot start a thread");
	c->overdue = thread_join_until(thread, c->call.deadline_ns, NULL) != 0;
	if (c->overdue)
		return msg_set(m, ERR_TIMEOUT, "timed out while waiting for %s", c->call.awaited);
	*m = c->call.error;
	return c->result;
}

static int run_call(struct connection *c, struct msg *m)
{
	const struct buf *b = &c->body;
	ProtobufCMessage *request;
	int err;

	if (!c->method)
		return msg_set(m, ERR_UNSUPPORTED, "unknown method");
	if (b->len > REQUEST_SIZE_MAX || !buf_ok(b))
		return msg_set(m, ERR_TOO_BIG, "the request is too large");
	if (b->len < PREFIX_SIZE || be32_get(b->data + 1) != b->len - PREFIX_SIZE)
		return msg_set(m, ERR_PROTO, "the request is not one whole message");
	if (b->data[0])
		return msg_set(m, ERR_UNSUPPORTED, "compression is not supported");
	request = protobuf_c_message_unpack(c->method->request, NULL, b->len - PREFIX_SIZE,
					    b->data + PREFIX_SIZE);
	if (!request)
		return msg_set(m, ERR_PROTO, "cannot decode the request");
	c->call.request = request;
	err = run_method(c, m);
	if (!c->overdue)
		protobuf_c_message_free_unpacked(request, NULL);
	return err;
}

static const char *status_of(int err)
{
	switch (err) {
	case ERR_USAGE:
		return "3"; /* INVALID_ARGUMENT */
	case ERR_TIMEOUT:
		return "4"; /* DEADLINE_EXCEEDED */
	case ERR_NOT_FOUND:
		return "5";
	case ERR_EXISTS:
		return "6";
	case ERR_TOO_BIG:
		return "8"; /* RESOURCE_EXHAUSTED */
	case ERR_CONDITION:
		return "9"; /* FAILED_PRECONDITION */
	case ERR_UNSUPPORTED:
		return "12"; /* UNIMPLEMENTED */
	case ERR_PROTO:
		return "13"; /* INTERNAL */
	default:
		return "14"; /* UNAVAILABLE */
	}
}

static nghttp2_nv header(const char *name, const char *value)
{
	return (nghttp2_nv){(uint8_t *)name, (uint8_t *)value, strlen(name), strlen(value), 0};
}

static ssize_t read_reply(nghttp2_session *session, int32_t stream, uint8_t *to, size_t len,
			  uint32_t *flags, nghttp2_data_source *source, void *user)
{
	nghttp2_nv ok = header("grpc-status", "0");
	struct buf *reply = source->ptr;

	(void)user;
	len = (size_t)u64_min(len, reply->len);
	memcpy(to, reply->data, len);
	buf_consume(reply, len);
	if (reply->len == 0) {
		*flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
		if (nghttp2_submit_trailer(session, stream, &ok, 1) != 0)
			return NGHTTP2_ERR_CALLBACK_FAILURE;
	}
	return (ssize_t)len;
}

/* HTTP/2 also forbids a blank at either end of a value. */
static void percent_encode(const char *text, char *out)
{
	for (const char *at = text; *at; at++) {
		uint8_t byte = (uint8_t)*at;
		bool inner_blank = byte == ' ' && at != text && at[1];
		bool plain = inner_blank || (byte > ' ' && byte <= '~' && byte != '%');

		out += snprintf(out, 4, plain ? "%c" : "%%%02X", byte);
	}
	*out = '\0';
}

static int answer(struct connection *c)
{
	nghttp2_nv headers[4] = {header(":status", "200"), header("content-type", "application/grpc")};
	nghttp2_data_provider reply = {.source.ptr = &c->call.reply, .read_callback = read_reply};
	char printable[UTF8_ESCAPED_SIZE(MSG_SIZE)], encoded[3 * sizeof(printable)];
	struct msg m = {""};
	int err = run_call(c, &m);

	c->complete = false;
	if (!err)
		return nghttp2_submit_response(c->session, c->stream, headers, 2, &reply);
	utf8_escape(slice_str(m.text), utf8_printable, printable);
	log_warn("%s: " LOG_NAME, c->method ? c->method->path : "call", printable);
	percent_encode(printable, encoded);
	headers[2] = header("grpc-status", status_of(err));
	headers[3] = header("grpc-message", encoded);
	return nghttp2_submit_response(c->session, c->stream, headers, 4, NULL);
}

static bool open_session(struct connection *c)
{
	const nghttp2_settings_entry one_call = {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, 1};
	nghttp2_session_callbacks *callbacks = NULL;
	nghttp2_option *option = NULL;
	bool ok = nghttp2_session_callbacks_new(&callbacks) == 0 && nghttp2_option_new(&option) == 0;

	if (ok) {
		nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin);
		nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
		nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
		nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
		nghttp2_session_callbacks_set_send_callback(callbacks, on_send);
		/* kubelet may send the socket's path as :authority, which the checks of HTTP refuse. */
		nghttp2_option_set_no_http_messaging(option, 1);
		ok = nghttp2_session_server_new2(&c->session, callbacks, c, option) == 0 &&
		     nghttp2_submit_settings(c->session, NGHTTP2_FLAG_NONE, &one_call, 1) == 0;
	}
	nghttp2_option_del(option);
	nghttp2_session_callbacks_del(callbacks);
	return ok;
}

static bool receive(struct connection *c)
{
	uint8_t in[16384];
	ssize_t got = recv(c->fd, in, sizeof(in), 0);

	if (got < 0)
		return errno == EINTR;
	return got > 0 && nghttp2_session_mem_recv(c->session, in, (size_t)got) >= 0;
}

void grpc__converse(int fd, const struct grpc_service *service)
{
	static struct connection c; /* an overdue method outlives this function */
	bool ok;

	c.fd = fd;
	c.service = service;
	c.call.context = service->context;
	ok = open_session(&c);
	while (ok && nghttp2_session_send(c.session) == 0 && !c.overdue &&
	       nghttp2_session_want_read(c.session))
		ok = c.complete ? answer(&c) == 0 : receive(&c);
}
