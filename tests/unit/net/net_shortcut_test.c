/* The Unix socket beside a loopback address: who takes it, and who comes by TCP. */
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/err.h"
#include "net/shortcut.h"
#include "tests/lib/check.h"
#include "tests/lib/net_fixture.h"

static bool other_user; /* the process pretends not to be the user that its sockets report */
static bool unmapped;	/* it pretends to be in a user namespace that maps no user */

#define OVERFLOW_UID 65534u

uid_t geteuid(void)
{
	return unmapped ? OVERFLOW_UID : (uid_t)syscall(SYS_geteuid) + other_user;
}

int getsockopt(int fd, int level, int optname, void *optval, socklen_t *optlen)
{
	int status = (int)syscall(SYS_getsockopt, fd, level, optname, optval, optlen);

	if (unmapped && level == SOL_SOCKET && optname == SO_PEERCRED)
		((struct ucred *)optval)->uid = OVERFLOW_UID;
	return status;
}

static void setup(void)
{
	other_user = unmapped = false;
	net_fix_setup();
}

static struct address parsed(const char *text)
{
	struct address a;

	CHECK_OK(address_parse(text, &a, NULL));
	return a;
}

static void call_echo(void *arg)
{
	struct slice body = slice_str("by any way");
	struct buf reply = BUF_INIT;

	CHECK_OK(net_call(arg, FIX_ECHO, &body, 1, net_fix_in_ms(30000), &reply));
	CHECK_SLICE_EQ(buf_slice(&reply), body);
	buf_release(&reply);
}

/* A caller by TCP has a port of its own; one by a Unix socket is named after the listener. */
static bool a_call_takes_the_shortcut(void)
{
	struct net_peer *p = net_fix_peer();
	bool taken;

	net_fix_start(call_echo, p);
	net_fix_run_fibers();
	CHECK_STR_EQ(net_conn_remote(net_peer_conn(p)), fix.address);
	taken = strcmp(net_conn_remote(fix.server_conn), fix.address) == 0;
	net_peer_free(p);
	return taken;
}

static void the_same_user_takes_it(void)
{
	net_listener_add_shortcut(fix.server);
	CHECK_TRUE(a_call_takes_the_shortcut() || geteuid() == OVERFLOW_UID);
}

static void it_ends_with_its_listener(void)
{
	char address[sizeof(fix.address)];

	strcpy(address, fix.address);
	net_listener_add_shortcut(fix.server);
	net_fix_stop_server();
	net_fix_serve(address);
	CHECK_TRUE(!a_call_takes_the_shortcut());
}

static void another_user_comes_by_tcp(void)
{
	net_listener_add_shortcut(fix.server);
	other_user = true;
	CHECK_TRUE(!a_call_takes_the_shortcut());
	CHECK_INT_EQ(fix.opened, 1); /* the server has refused the first attempt, too */
}

static void an_unmapped_user_comes_by_tcp(void)
{
	net_listener_add_shortcut(fix.server);
	unmapped = true;
	CHECK_TRUE(!a_call_takes_the_shortcut());
}

static void another_user_with_the_name_gets_no_calls(void)
{
	struct address a = parsed(fix.address);
	int fd = shortcut_listen(&a, SHORTCUT_OWN);

	CHECK_TRUE(fd >= 0);
	other_user = true;
	net_listener_add_shortcut(fix.server);
	CHECK_TRUE(!a_call_takes_the_shortcut());
	close(fd);
}

static void a_peer_may_go_before_it_is_up(void)
{
	net_listener_add_shortcut(fix.server);
	net_peer_free(net_fix_peer());
	CHECK_TRUE(a_call_takes_the_shortcut() || geteuid() == OVERFLOW_UID);
}

static void only_loopback_has_one(void)
{
	struct address v4 = parsed("0.0.0.0:7000"), v6 = parsed("[::]:7000");

	CHECK_INT_EQ(shortcut_listen(&v4, SHORTCUT_OWN), -1);
	CHECK_INT_EQ(shortcut_listen(&v6, SHORTCUT_OWN), -1);
}

#define T(fn) CHECK_TEST_WITH(setup, net_fix_teardown, fn)

static const struct check_test tests[] = {
	T(the_same_user_takes_it),
	T(it_ends_with_its_listener),
	T(another_user_comes_by_tcp),
	T(an_unmapped_user_comes_by_tcp),
	T(another_user_with_the_name_gets_no_calls),
	T(a_peer_may_go_before_it_is_up),
	T(only_loopback_has_one),
};

CHECK_MAIN(tests)
