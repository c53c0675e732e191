#include "tests/lib/guard_fixture.h"

#include "tests/lib/check.h"

struct guard_fix guarded;

static bool trusts(struct net_guard *g, const struct net_who *who, const char *address)
{
	CHECK_PTR_EQ(g, &guarded.client);
	(void)address;
	guarded.asked++;
	guarded.seen = *who;
	if (net_public_is_set(&guarded.pinned))
		return net_public_same(&guarded.pinned, &who->signer);
	return !(guarded.declined_proofs >> who->proof & 1);
}

static void refused(struct net_guard *g, enum net_refusal why, const char *address)
{
	CHECK_PTR_EQ(g, &guarded.server);
	(void)address;
	guarded.refusals[why]++;
}

void guard_fix_setup(void)
{
	guarded = (struct guard_fix){.server.refused = refused, .client.trusts = trusts};
	net_fix_setup();
	net_fix_stop_server();
	fix.guard = &guarded.server;
	net_fix_serve("127.0.0.1:0");
}

void guard_fix_setup_tls(void)
{
	struct net_secret *cluster = net_secret_random(), *node = net_secret_random();
	struct net_secret *user = net_secret_random();

	guard_fix_setup();
	guarded.cluster = net_secret_public(cluster);
	guarded.node = net_secret_public(node);
	guarded.user = net_secret_public(user);
	guarded.server.badge = guarded.node_badge = net_badge_new(node, cluster);
	guarded.client.badge = guarded.user_badge = net_badge_new(user, NULL);
	net_secret_free(cluster);
	net_secret_free(node);
	net_secret_free(user);
}

void guard_fix_teardown(void)
{
	net_peer_free(guarded.peer);
	net_badge_free(guarded.node_badge);
	net_badge_free(guarded.user_badge);
	net_fix_teardown();
}

static void unexpected_frame(void *ctx, struct net_conn *c, const struct net_frame *f)
{
	(void)ctx;
	CHECK_FAIL("frame %u from %s", f->type, net_conn_remote(c));
}

struct net_peer *guard_fix_peer(void)
{
	const struct net_handler h = {.on_frame = unexpected_frame, .guard = &guarded.client};
	struct net_peer *p = NULL;

	CHECK_OK(net_peer_new(fix.loop, fix.address, &h, &p));
	net_peer_fail_fast(p);
	return p;
}

struct echo {
	struct buf body, reply;
	uint64_t ms;
	int err;
};

static void call(void *arg)
{
	struct echo *e = arg;
	struct slice body = buf_slice(&e->body);

	e->err = net_call(guarded.peer, FIX_ECHO, &body, 1, net_fix_in_ms(e->ms), &e->reply);
	if (!e->err)
		CHECK_SLICE_EQ(buf_slice(&e->reply), body);
}

int guard_fix_echo_within(size_t size, uint64_t ms)
{
	struct echo e = {.ms = ms};

	for (size_t i = 0; i < size; i++)
		buf_add_u8(&e.body, 'a' + i % 23);
	if (!guarded.peer)
		guarded.peer = guard_fix_peer();
	net_fix_start(call, &e);
	net_fix_run_fibers();
	buf_release(&e.body);
	buf_release(&e.reply);
	return e.err;
}

int guard_fix_echo(size_t size)
{
	return guard_fix_echo_within(size, 20000);
}

struct goal {
	const unsigned *counter;
	unsigned least;
};

static bool is_reached(void *ctx)
{
	const struct goal *g = ctx;

	return *g->counter >= g->least;
}

void guard_fix_await(const unsigned *counter, unsigned least)
{
	net_fix_run_until(is_reached, &(struct goal){counter, least});
}
