/* observe/http: methods, who is an admin, and limits. */
#include <errno.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/err.h"
#include "observe/http.h"
#include "tests/lib/check.h"
#include "tests/lib/net_fixture.h"

static struct http *http;
static bool waits;

struct reading {
	int fd;
	size_t len;
	char text[4096];
};

static void on_who(void *ctx, struct http_call *call)
{
	(void)ctx;
	buf_add_slice(&call->body, slice_str(call->is_admin ? "<admin>" : "<guest>"));
}

static void on_wait(void *ctx, struct http_call *call)
{
	waits = true;
	while (!fiber_interrupted())
		fiber_park();
	on_who(ctx, call);
	waits = false;
}

static void setup(void)
{
	net_fix_setup();
	CHECK_OK(http_listen(fix.loop, "127.0.0.1:0", &http, NULL));
	snprintf(fix.address, sizeof(fix.address), "%s", http_address(http));
	http_route(http, "/who", on_who, NULL);
	http_route(http, "/wait", on_wait, NULL);
}

static void close_main(void *arg)
{
	http_close(arg);
	CHECK_FALSE(waits);
}

static void teardown(void)
{
	net_fix_start(close_main, http);
	net_fix_run_fibers();
	net_fix_teardown();
}

static bool has_ended(void *ctx)
{
	struct reading *r = ctx;
	ssize_t n;

	while ((n = recv(r->fd, r->text + r->len, sizeof(r->text) - 1 - r->len, MSG_DONTWAIT)) > 0)
		r->len += n;
	return n == 0 || errno != EAGAIN;
}

static const char *ask(const char *line, const char *host)
{
	static struct reading r;

	r = (struct reading){.fd = net_fix_raw()};
	dprintf(r.fd, "%s HTTP/1.1\r\nConnection: close\r\nHost: %s\r\n\r\n", line, host);
	net_fix_run_until(has_ended, &r);
	close(r.fd);
	return r.text;
}

static void it_only_reads(void)
{
	CHECK_CONTAINS(ask("GET /who?a=b", "x"), " 200 ");
	CHECK_CONTAINS(ask("HEAD /who", "x"), "Content-Length: 7");
	CHECK_NULL(strchr(ask("HEAD /who", "x"), '<'));
	CHECK_CONTAINS(ask("POST /who", "x"), " 405 ");
	CHECK_CONTAINS(ask("GET /else", "x"), " 404 ");
	CHECK_STR_EQ(ask("GET /who", "x\r\nContent-Length: 4\r\n\r\nbody"), "");
}

static void a_foreign_host_name_makes_a_guest(void)
{
	static const char *const own[] = {"localhost", "LocalHost:1", "127.0.0.1:80", "[::1]:80"};
	static const char *const foreign[] = {"", "[", "localhost.example", "127.0.0.1.example:80"};

	for (unsigned i = 0; i < 4; i++) {
		CHECK_CONTAINS(ask("GET /who", own[i]), "<admin>");
		CHECK_CONTAINS(ask("GET /who", foreign[i]), "<guest>");
	}
	CHECK_CONTAINS(ask("GET /who", "unix:80"), "<guest>");
	CHECK_CONTAINS(ask("GET /who", "localhost\r\nX-Forwarded-For: 192.0.2.1"), "<guest>");
}

static void a_flood_has_to_wait(void)
{
	uint64_t start = net_fix_now();

	for (unsigned i = 0; i < HTTP_BURST; i++) {
		CHECK_CONTAINS(ask("GET /who", "x"), " 200 ");
		CHECK_CONTAINS(ask("GET /else", "x"), " 404 ");
	}
	CHECK_TRUE(net_fix_now() - start >= HTTP_BURST * HTTP_CALL_NS);
}

static void idle_connections_make_room(void)
{
	uint64_t start = net_fix_now();
	int fds[4 * HTTP_CONNS_MAX];
	unsigned ended = 0;

	for (unsigned i = 0; i < 4 * HTTP_CONNS_MAX; i++)
		fds[i] = net_fix_raw();
	CHECK_CONTAINS(ask("GET /who", "x"), " 200 ");
	CHECK_TRUE(net_fix_now() - start < HTTP_CONN_NS);
	for (unsigned i = 0; i < 4 * HTTP_CONNS_MAX; i++) {
		ended += has_ended(&(struct reading){.fd = fds[i]});
		close(fds[i]);
	}
	CHECK_U64_EQ(ended, 3 * HTTP_CONNS_MAX + 1);
}

static bool is_set(void *flag)
{
	return *(bool *)flag;
}

static void a_waiting_call_outlives_its_caller_until_the_close(void)
{
	int fd = net_fix_raw();

	dprintf(fd, "GET /wait HTTP/1.1\r\nHost: x\r\n\r\n");
	net_fix_run_until(is_set, &waits);
	close(fd);
	idle_connections_make_room();
	CHECK_TRUE(waits);
}

static void bad_addresses(void)
{
	struct http *other;

	CHECK_ERR(http_listen(fix.loop, fix.address, &other, NULL), ERR_ADDR_IN_USE);
	CHECK_ERR(http_listen(fix.loop, "9100", &other, NULL), ERR_INVAL);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, it_only_reads),
	CHECK_TEST_WITH(setup, teardown, a_foreign_host_name_makes_a_guest),
	CHECK_TEST_WITH(setup, teardown, a_flood_has_to_wait),
	CHECK_TEST_WITH(setup, teardown, idle_connections_make_room),
	CHECK_TEST_WITH(setup, teardown, a_waiting_call_outlives_its_caller_until_the_close),
	CHECK_TEST_WITH(setup, teardown, bad_addresses),
};

CHECK_MAIN(tests)
