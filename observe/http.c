/* The library has no thread here: the loop watches its epoll descriptor.
 *
 *   IDLE --headers--> ASKED --a route's fiber starts--> RUNNING --it returns--> ANSWERED --> IDLE
 *
 * The library suspends a RUNNING connection, and never closes a suspended one. */
#include "observe/http.h"

#include <errno.h>
#include <stdio.h>
#include <strings.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/fiber_group.h"
#include "base/list.h"
#include "base/mem.h"
#include "net/address.h"
#include "net/guard.h"
#include "observe/http_library.h"

#define PLAIN_TEXT "text/plain; charset=utf-8"

struct route {
	const char *path;
	http_fn *fn;
	void *ctx;
};

struct visit { /* a connection */
	struct http *http;
	struct MHD_Connection *conn;
	int fd;
	enum { IDLE, ASKED, RUNNING, ANSWERED } state;
	const struct route *route;
	struct http_call call;
	struct fiber *fiber;
	struct env_timer deadline; /* not armed: the connection was cut off */
	TAILQ_ENTRY(visit) link;
};

struct http {
	struct http_library mhd;
	struct MHD_Daemon *daemon;
	struct loop *loop;
	struct loop_poll *poll;
	struct env_timer again;
	char address[ADDRESS_SIZE_MAX];
	uint32_t owner;
	struct route routes[HTTP_ROUTES_MAX];
	unsigned route_count;
	uint64_t booked_ns; /* the calls so far have used up the time until then */
	TAILQ_HEAD(, visit) visits;
	struct fiber_group calls;
	bool closing;
};

/* ---- driving the library ---- */

static void run_after(struct http *h, uint64_t ns)
{
	struct env *env = loop_env(h->loop);

	env_timer_set(env, &h->again, env_mono_ns(env) + ns);
}

static void run(void *ctx)
{
	struct http *h = ctx;
	MHD_UNSIGNED_LONG_LONG ms;

	h->mhd.run(h->daemon);
	if (h->mhd.get_timeout(h->daemon, &ms) == MHD_YES)
		run_after(h, ms * NS_PER_MS);
}

static void run_again(struct env_timer *t)
{
	run(container_of(t, struct http, again));
}

/* ---- connections ---- */

/* The library's own timeout would begin anew with each byte. */
static void cut_off(struct env_timer *t)
{
	struct visit *v = container_of(t, struct visit, deadline);

	env_timer_cancel(loop_env(v->http->loop), t);
	(void)shutdown(v->fd, SHUT_RDWR);
}

static void set_deadline(struct visit *v)
{
	struct env *env = loop_env(v->http->loop);

	env_timer_set(env, &v->deadline, env_mono_ns(env) + HTTP_CONN_NS);
}

static void make_room(struct http *h)
{
	struct visit *v, *oldest = NULL;
	unsigned count = 0;

	TAILQ_FOREACH(v, &h->visits, link) {
		count += v->deadline.armed;
		if (v->deadline.armed && (!oldest || v->deadline.at_ns < oldest->deadline.at_ns))
			oldest = v;
	}
	if (oldest && count >= HTTP_CONNS_MAX)
		cut_off(&oldest->deadline);
}

static void on_connection(void *ctx, struct MHD_Connection *conn, void **user,
			  enum MHD_ConnectionNotificationCode event)
{
	struct http *h = ctx;
	struct visit *v = *user;

	if (event == MHD_CONNECTION_NOTIFY_STARTED) {
		make_room(h);
		*user = v = mem_must_alloc(sizeof(*v));
		*v = (struct visit){.http = h, .conn = conn, .deadline.fire = cut_off};
		v->fd = h->mhd.get_connection_info(conn, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
		TAILQ_INSERT_TAIL(&h->visits, v, link);
		set_deadline(v);
		return;
	}
	CHECK(v->state != RUNNING);
	env_timer_cancel(loop_env(h->loop), &v->deadline);
	TAILQ_REMOVE(&h->visits, v, link);
	buf_release(&v->call.body);
	mem_free(v);
	run_after(h, 0); /* at its limit, the library listens again only in its next run */
}

/* ---- who calls ---- */

static const char *header(const struct visit *v, const char *name)
{
	const char *value = v->http->mhd.lookup_connection_value(v->conn, MHD_HEADER_KIND, name);

	return value ? value : "";
}

/* Any other name may belong to a foreign site that resolves it to loopback (DNS rebinding). */
static bool is_own_host(const char *host)
{
	size_t len = host[0] == '[' ? strcspn(host, "]") + 1 : strcspn(host, ":");
	char text[ADDRESS_SIZE_MAX];
	struct address a;

	snprintf(text, sizeof(text), "%.*s:0", (int)len, host);
	return strcasecmp(text, "localhost:0") == 0 || (!address_parse(text, &a, NULL) && !a.is_unix);
}

/* A proxy that runs as root speaks for strangers. */
static bool is_forwarded(const struct visit *v)
{
	return *header(v, "Forwarded") || *header(v, "X-Forwarded-For") || *header(v, "X-Real-IP") ||
	       *header(v, "Via");
}

static bool is_admin(const struct visit *v)
{
	uint32_t uid;

	return is_own_host(header(v, MHD_HTTP_HEADER_HOST)) && !is_forwarded(v) &&
	       net_user_of(v->fd, &uid) && (uid == 0 || uid == geteuid() || uid == v->http->owner);
}

/* ---- calls ---- */

static enum MHD_Result answer(struct visit *v, unsigned status, const char *type, struct slice body)
{
	const char *const headers[][2] = {
		{"Content-Type", type},
		{"Allow", "GET, HEAD"},
		{"Cache-Control", "no-store"},
		{"X-Content-Type-Options", "nosniff"},
		{"Content-Security-Policy",
		 "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
		 "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
		 "require-trusted-types-for 'script'"},
	};
	const struct http_library *mhd = &v->http->mhd;
	struct MHD_Response *r = mhd->create_response_from_buffer(body.len, (void *)(uintptr_t)body.p,
								  MHD_RESPMEM_MUST_COPY);
	enum MHD_Result ok = r ? MHD_YES : MHD_NO;

	for (size_t i = 0; i < sizeof(headers) / sizeof(headers[0]) && ok; i++)
		ok = mhd->add_response_header(r, headers[i][0], headers[i][1]);
	if (ok)
		ok = mhd->queue_response(v->conn, status, r);
	mhd->destroy_response(r);
	buf_release(&v->call.body);
	v->state = IDLE;
	set_deadline(v);
	return ok;
}

static enum MHD_Result refuse(struct visit *v, unsigned status, const char *text)
{
	return answer(v, status, PLAIN_TEXT, slice_str(text));
}

/* Anybody may call, and the loop also sends the store's heartbeats. */
static int await_turn(struct http *h)
{
	uint64_t now = env_mono_ns(loop_env(h->loop)), free_ns = now + HTTP_BURST * HTTP_CALL_NS;

	h->booked_ns = (h->booked_ns > now ? h->booked_ns : now) + HTTP_CALL_NS;
	return h->booked_ns > free_ns ? fiber_sleep(h->booked_ns - free_ns) : 0;
}

static void serve_nothing(void *ctx, struct http_call *call)
{
	(void)ctx;
	call->status = MHD_HTTP_NOT_FOUND;
	buf_add_slice(&call->body, slice_str("no such page; try / or /metrics\n"));
}

static void call_main(void *arg)
{
	struct visit *v = arg;
	struct http *h = v->http;

	v->fiber = fiber_self();
	if (!h->closing && await_turn(h) == 0)
		v->route->fn(v->route->ctx, &v->call);
	v->fiber = NULL;
	v->state = ANSWERED;
	h->mhd.resume_connection(v->conn);
	run_after(h, 0);
}

static enum MHD_Result start_call(struct visit *v, const char *path)
{
	static const struct route nowhere = {.path = "", .fn = serve_nothing};
	struct http *h = v->http;
	unsigned i = 0;

	while (i < h->route_count && strcmp(h->routes[i].path, path) != 0)
		i++;
	if (fiber_group_start(&h->calls, loop_fibers(h->loop), call_main, v) != 0)
		return MHD_NO;
	v->route = i < h->route_count ? &h->routes[i] : &nowhere;
	v->call = (struct http_call){.path = v->route->path,
				     .accept = header(v, MHD_HTTP_HEADER_ACCEPT),
				     .is_admin = is_admin(v),
				     .status = MHD_HTTP_OK,
				     .type = PLAIN_TEXT};
	v->state = RUNNING;
	h->mhd.suspend_connection(v->conn);
	return MHD_YES;
}

static enum MHD_Result on_request(void *ctx, struct MHD_Connection *conn, const char *path,
				  const char *method, const char *version, const char *upload,
				  size_t *upload_size, void **user)
{
	struct http *h = ctx;
	struct visit *v =
		h->mhd.get_connection_info(conn, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context;

	(void)version;
	(void)upload;
	(void)user;
	if (v->state == RUNNING)
		return MHD_YES;
	if (h->closing || *upload_size > 0)
		return MHD_NO;
	if (strcmp(method, MHD_HTTP_METHOD_GET) != 0 && strcmp(method, MHD_HTTP_METHOD_HEAD) != 0)
		return refuse(v, MHD_HTTP_METHOD_NOT_ALLOWED, "only GET and HEAD are allowed\n");
	if (v->state == IDLE) { /* an answer at this point would close the connection */
		v->state = ASKED;
		return MHD_YES;
	}
	if (v->state == ASKED)
		return start_call(v, path);
	if (!buf_ok(&v->call.body))
		return refuse(v, MHD_HTTP_SERVICE_UNAVAILABLE, "out of memory\n");
	return answer(v, v->call.status, v->call.type, buf_slice(&v->call.body));
}

const char *http_argument(const struct http_call *call, const char *name)
{
	const struct visit *v = container_of((uintptr_t)call, struct visit, call);

	return v->http->mhd.lookup_connection_value(v->conn, MHD_GET_ARGUMENT_KIND, name);
}

/* ---- the server ---- */

/* Returns the descriptor, or an error. */
static int open_socket(const char *address, char bound[ADDRESS_SIZE_MAX], struct msg *m)
{
	struct address a;
	socklen_t size = sizeof(a.sock);
	int fd, yes = 1, err = address_parse(address, &a, m);

	if (err)
		return err;
	if (a.is_unix)
		return msg_set(m, ERR_INVAL, "%s: give HOST:PORT", address);
	fd = socket(a.sock.any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof(yes)) ||
	    bind(fd, &a.sock.any, size) || listen(fd, SOMAXCONN) ||
	    getsockname(fd, &a.sock.any, &size)) {
		err = errno == EADDRINUSE ? ERR_ADDR_IN_USE : ERR_IO;
		msg_set(m, err, "%s: %s", address, strerror(errno));
		if (fd >= 0)
			close(fd);
		return err;
	}
	address_format(&a.sock.any, bound);
	return fd;
}

static int start(struct http *h, const char *address, struct msg *m)
{
	int fd = open_socket(address, h->address, m);

	if (fd < 0)
		return fd;
	h->daemon = h->mhd.start_daemon(MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME, 0, NULL, NULL,
					on_request, h, MHD_OPTION_LISTEN_SOCKET, fd,
					MHD_OPTION_CONNECTION_LIMIT, 2 * HTTP_CONNS_MAX,
					MHD_OPTION_NOTIFY_CONNECTION, on_connection, h, MHD_OPTION_END);
	if (h->daemon)
		fd = h->mhd.get_daemon_info(h->daemon, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd;
	if (!h->daemon || loop_poll_new(h->loop, fd, run, h, &h->poll) != 0)
		return msg_set(m, ERR_IO, "%s: cannot start the HTTP server", address);
	return 0;
}

int http_listen(struct loop *l, const char *address, struct http **out, struct msg *m)
{
	struct http *h = mem_must_alloc(sizeof(*h));
	int err = http__library_load(&h->mhd, m);

	h->loop = l;
	h->again.fire = run_again;
	TAILQ_INIT(&h->visits);
	if (!err)
		err = start(h, address, m);
	if (err)
		http_close(h);
	else
		*out = h;
	return err;
}

const char *http_address(const struct http *h)
{
	return h->address;
}

void http_set_owner(struct http *h, uint32_t uid)
{
	h->owner = uid;
}

void http_route(struct http *h, const char *path, http_fn *fn, void *ctx)
{
	CHECK(h->route_count < HTTP_ROUTES_MAX);
	h->routes[h->route_count++] = (struct route){path, fn, ctx};
}

void http_close(struct http *h)
{
	struct visit *v;

	if (!h)
		return;
	h->closing = true;
	TAILQ_FOREACH(v, &h->visits, link)
		if (v->fiber)
			fiber_interrupt(v->fiber);
	fiber_group_join(&h->calls);
	loop_poll_free(h->poll);
	if (h->daemon)
		h->mhd.stop_daemon(h->daemon);
	env_timer_cancel(loop_env(h->loop), &h->again);
	mem_free(h);
}
