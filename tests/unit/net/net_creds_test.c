/* Whom the kernel names at the other end. Without root, all sockets belong to the test's own user. */
#include <grp.h>
#include <netinet/in.h>
#include <sched.h>
#include <stdio.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "net/creds.h"
#include "net/shortcut.h"
#include "tests/lib/check.h"
#include "tests/lib/forked.h"
#include "tests/lib/guard_fixture.h"
#include "tests/lib/skip.h"

#define SOMEBODY 12345
#define NOBODY	 65534

static uid_t become(uid_t uid)
{
	if (getuid() == 0)
		CHECK_OK(seteuid(uid));
	else
		check_skip("needs root");
	return geteuid();
}

static struct address server_address(void)
{
	struct address a;

	CHECK_OK(address_parse(fix.address, &a, NULL));
	return a;
}

static const struct net_who *call_as(uid_t uid, enum net_proof proof)
{
	const struct net_who *who;

	net_peer_free(guarded.peer);
	uid = become(uid);
	guarded.peer = guard_fix_peer();
	become(0);
	CHECK_OK(guard_fix_echo(1));
	who = net_conn_who(fix.server_conn);
	CHECK_INT_EQ(who->proof, proof);
	CHECK_INT_EQ(who->uid, uid);
	CHECK_INT_EQ(guarded.seen.proof, proof);
	CHECK_INT_EQ(guarded.seen.uid, getuid());
	return who;
}

static void serve(const char *address)
{
	net_fix_stop_server();
	net_fix_serve(address);
}

static void loopback_names_both_users(void)
{
	call_as(SOMEBODY, NET_PROOF_LOOPBACK);
	call_as(NOBODY, NET_PROOF_LOOPBACK);
}

static void so_does_ipv6(void)
{
	struct sockaddr_in6 a = {.sin6_family = AF_INET6, .sin6_addr = IN6ADDR_LOOPBACK_INIT};
	int fd = socket(AF_INET6, SOCK_STREAM, 0);
	int missing = bind(fd, (struct sockaddr *)&a, sizeof(a));
	uint32_t uid;

	close(fd);
	if (missing) {
		check_skip("no IPv6");
		return;
	}
	serve("[::1]:0");
	call_as(SOMEBODY, NET_PROOF_LOOPBACK);
	CHECK_TRUE(net_user_at(fix.address, &uid));
}

static void a_listener_on_all_interfaces_names_nobody(void)
{
	struct address a;

	serve("0.0.0.0:0");
	a = server_address();
	snprintf(fix.address, sizeof(fix.address), "127.0.0.1:%u", address_port(&a));
	CHECK_OK(guard_fix_echo(1));
	CHECK_INT_EQ(net_conn_who(fix.server_conn)->proof, NET_PROOF_NONE);
}

static void the_shortcut_names_every_user_and_his_groups(void)
{
	gid_t groups[256] = {7, 8, 9};
	const struct net_who *who;

	if (getuid() == 0)
		CHECK_OK(setgroups(3, groups));
	net_listener_add_shortcut(fix.server);
	call_as(NOBODY, NET_PROOF_UNIX);
	who = call_as(SOMEBODY, NET_PROOF_UNIX);
	CHECK_INT_EQ(who->gid, getegid());
	CHECK_INT_EQ(who->group_count, getgroups(256, groups));
	CHECK_MEM_EQ(who->groups, groups, who->group_count * sizeof(gid_t));
}

static void a_path_names_its_user(void)
{
	char address[64];

	snprintf(address, sizeof(address), "unix:/tmp/paxfs-creds-%d", getpid());
	serve(address);
	call_as(0, NET_PROOF_UNIX);
}

static void a_declined_shortcut_leads_to_tcp(void)
{
	net_listener_add_shortcut(fix.server);
	guarded.declined_proofs = 1 << NET_PROOF_UNIX;
	call_as(0, NET_PROOF_LOOPBACK);
	guarded.declined_proofs |= 1 << NET_PROOF_LOOPBACK;
	net_peer_reconnect(guarded.peer);
	CHECK_ERR(guard_fix_echo(1), ERR_UNTRUSTED);
	CHECK_INT_EQ(fix.frames, 1);
}

static void a_squatter_gets_no_call_even_from_the_trusting(void)
{
	struct address a = server_address();
	int fd;

	if (become(SOMEBODY) == getuid()) {
		check_skip("needs root");
		return;
	}
	fd = shortcut_listen(&a, SHORTCUT_ALL);
	become(0);
	CHECK_TRUE(fd >= 0);
	call_as(0, NET_PROOF_LOOPBACK);
	close(fd);
}

/* Replaces the server by a socket that accepts nothing by itself. */
static int listen_by_hand(void)
{
	struct address a = server_address();
	int fd = socket(AF_INET, SOCK_STREAM, 0);

	net_fix_stop_server();
	CHECK_OK(bind(fd, &a.sock.any, sizeof(a.sock)));
	CHECK_OK(listen(fd, 8));
	return fd;
}

static void a_frozen_server_is_unreachable_until_it_accepts(void)
{
	uint32_t owner = become(SOMEBODY), uid = 0;
	int server = listen_by_hand(), fd;

	CHECK_TRUE(net_user_at(fix.address, &uid) && uid == owner);
	CHECK_ERR(guard_fix_echo_within(1, 20), ERR_UNREACHABLE);
	CHECK_INT_EQ(guarded.asked, 0);
	fd = accept(server, NULL, NULL);
	become(0);
	guard_fix_await(&guarded.asked, 1);
	CHECK_INT_EQ(guarded.seen.uid, owner);
	close(server);
	CHECK_FALSE(net_user_at(fix.address, &uid));
	close(fd);
}

static void a_closed_caller_is_not_root(void)
{
	int server = listen_by_hand();
	uint32_t caller = become(SOMEBODY), uid = 0;
	int client = net_fix_raw(), fd = accept(server, NULL, NULL);

	become(0);
	CHECK_TRUE(net_user_of(fd, &uid) && uid == caller);
	close(client);
	CHECK_FALSE(net_user_of(fd, &uid));
	close(fd);
	close(server);
}

#define NO_NAMESPACES 77

static void ask_from_a_namespace(void *ctx)
{
	int server = *(int *)ctx, client = net_fix_raw(), pair[2];
	struct net_who who = {0};
	uint32_t uid;

	CHECK(accept(server, NULL, NULL) >= 0 && socketpair(AF_UNIX, SOCK_STREAM, 0, pair) == 0);
	CHECK(net_user_of(client, &uid));
	if (unshare(CLONE_NEWUSER))
		_exit(NO_NAMESPACES);
	creds_of_unix(pair[0], &who);
	CHECK(creds_of_loopback(client, &who) && who.proof == NET_PROOF_NONE);
	CHECK(!net_user_at(fix.address, &uid));
	_exit(0);
}

static void an_unmapped_user_has_no_proof(void)
{
	char text[1024];
	int server = listen_by_hand();
	int status = forked(ask_from_a_namespace, &server, text, sizeof(text));

	close(server);
	if (status == NO_NAMESPACES)
		check_skip("no user namespace: needs namespaces");
	else if (status)
		CHECK_FAIL("%s", text);
}

#define TEST(fn) CHECK_TEST_WITH(guard_fix_setup, guard_fix_teardown, fn)

static const struct check_test tests[] = {
	TEST(loopback_names_both_users),
	TEST(so_does_ipv6),
	TEST(a_listener_on_all_interfaces_names_nobody),
	TEST(the_shortcut_names_every_user_and_his_groups),
	TEST(a_path_names_its_user),
	TEST(a_declined_shortcut_leads_to_tcp),
	TEST(a_squatter_gets_no_call_even_from_the_trusting),
	TEST(a_frozen_server_is_unreachable_until_it_accepts),
	TEST(a_closed_caller_is_not_root),
	TEST(an_unmapped_user_has_no_proof),
};
CHECK_MAIN(tests)
