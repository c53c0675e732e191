/* Every frame type from every kind of caller, at a real node (access.md, rules 1 and 2). */
#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "kv/node/access/node_gate.h"
#include "net/frame.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"
#include "tests/lib/skip.h"

#define OWNER	 4711
#define NEIGHBOUR 4712

/* The table "Roles" of access.md, as numbers on the wire. Below 16 are the one-way frames. */
#define LOOKS	16, 20, 22, 32, 33, 36, 46
#define RECORDS 17, 18, 19, 28, 29, 30, 31, 37, 45, 55, 61
#define PUSHES	73, 74
static const char nothing[] = {0};
static const char of_users[] = {LOOKS, 43, 0};
static const char of_readers[] = {LOOKS, RECORDS, 0};
static const char of_mounts[] = {LOOKS, RECORDS, PUSHES, 0};
static const char of_admins[] = {
	LOOKS, RECORDS, PUSHES, 21, 24, 25, 26, 27, 34, 35, 38, 42, 44, 51, 72, 0};

struct caller {
	const char *may;
	enum kv_refusal why;
	const char *line;    /* in the log */
	struct guest *guest; /* NULL: plaintext */
	bool tcp;
	uid_t uid;
	bool connected;
	int fd;
};

static struct kvf kvf;

/* ---- the walk ---- */

static int call(struct caller *c, uint8_t type, struct buf *reply)
{
	if (!c->connected && c->guest)
		(void)guest_route(c->guest, 1);
	else if (!c->connected)
		c->fd = kvf_socket(&kvf, 1, c->tcp, c->uid);
	c->connected = true;
	if (!c->guest)
		return kvf_socket_call(c->fd, type, (struct slice){0}, reply);
	return c->guest->transport->call(c->guest->transport, kvf.nodes[1].address, type, NULL, 0,
					 kvf_route(&kvf).deadline_ns, reply);
}

static void hang_up(struct caller *c)
{
	if (c->connected && !c->guest)
		close(c->fd);
	c->connected = false;
}

static void expect_refusal(struct caller *c, uint8_t type, struct buf *reply)
{
	struct kv_envelope e;
	int err = call(c, type, reply);

	if (type < 16 ? err != ERR_CLOSED
		      : err || kv_envelope_decode(buf_slice(reply), &e) != 0 || e.err != ERR_ACCESS ||
				e.leader || e.map_version || e.body.len)
		CHECK_FAIL("frame %u is not refused, or not in silence (%s)", type, c->line);
	if (c->may == nothing && !c->guest)
		CHECK_ERR(call(c, KV_WHO, reply), ERR_CLOSED);
	if (c->may == nothing || type < 16)
		hang_up(c);
}

/* A push that passes the door gets no answer, and an empty one ends the connection. */
static void expect_malformed_push(struct caller *c, struct buf *reply)
{
	CHECK_ERR(call(c, KV_PUSH, reply), ERR_CLOSED);
	hang_up(c);
}

/* Nodes ration the handshakes of strangers, and each of their frames needs one. So the four strangers
 * share the types among them, unless PAXFS_ALL_FRAMES is set. */
static void walk(struct caller c)
{
	uint64_t counted = kvf_refused(&kvf, 1, c.why), tokens = kvf_refused(&kvf, 1, KV_REFUSED_TOKEN);
	unsigned failures = check_failures(), lines = kvf_logged(&kvf, 1, c.line);
	struct buf reply = BUF_INIT;
	int step = c.guest && c.may == nothing && !getenv("PAXFS_ALL_FRAMES") ? 4 : 1;
	static int walks;
	struct kv_envelope e;

	for (int type = 255 - walks++ % step; type >= 0 && check_failures() == failures; type -= step) {
		bool refused = !memchr(c.may, type, strlen(c.may));

		tokens += type == KV_CLAIM;
		counted += refused && type != KV_CLAIM;
		if (refused)
			expect_refusal(&c, type, &reply);
		else if (type == KV_PUSH)
			expect_malformed_push(&c, &reply);
		else if (call(&c, type, &reply) != 0 || kv_envelope_decode(buf_slice(&reply), &e) != 0 ||
			 e.err == ERR_ACCESS)
			CHECK_FAIL("frame %d is refused", type);
	}
	CHECK_U64_EQ(kvf_refused(&kvf, 1, c.why), counted);
	CHECK_U64_EQ(kvf_refused(&kvf, 1, KV_REFUSED_TOKEN), tokens);
	CHECK_TRUE(kvf_logged(&kvf, 1, c.line) > 0 && kvf_logged(&kvf, 1, c.line) < lines + 100);
	hang_up(&c);
	buf_release(&reply);
}

/* ---- keys ---- */

static void walk_key(struct guest *g, const char *may, enum kv_refusal why, const char *line)
{
	walk((struct caller){.may = may, .why = why, .line = line, .guest = g});
	guest_close(g);
}

static struct kv_pass admit(struct guest *g, enum kv_role role)
{
	struct kv_pass pass = {.role = role, .name = {(char)('a' + role)}};

	guest_open(g, &kvf, NULL);
	pass.key = g->key;
	CHECK_OK(kvf_access(&kvf, KV_ACCESS_GRANT, &pass));
	return pass;
}

static uint32_t passes_seen_by(struct guest *g)
{
	struct buf reply = BUF_INIT;
	struct kv_envelope e = {0};
	struct kv_papers p = {0};
	struct kv_roster r = {0};
	uint32_t count;

	CHECK_OK(call(&(struct caller){.guest = g}, KV_PAPERS, &reply));
	CHECK_OK(kv_envelope_decode(buf_slice(&reply), &e));
	CHECK_OK(kv_papers_decode(e.body, &p));
	CHECK_OK(kv_roster_decode(p.roster, &r));
	count = r.access.pass_count;
	kv_roster_release(&r);
	buf_release(&reply);
	return count;
}

static void roles_story(struct kvf *f)
{
	static const char *const may[] = {nothing, of_users, of_readers, of_mounts, of_admins};
	struct guest g;

	CHECK_OK(kvf_create(f, 1));
	for (enum kv_role role = KV_ROLE_USER; role <= KV_ROLE_ADMIN; role++) {
		(void)admit(&g, role);
		CHECK_INT_EQ(passes_seen_by(&g), role == KV_ROLE_ADMIN ? 5 : 0);
		walk_key(&g, may[role], KV_REFUSED_ROLE, "its role does not allow");
	}
}

static struct guest foreigner;

static void foreign_story(struct kvf *f)
{
	struct kv_pass pass = {.role = KV_ROLE_ADMIN, .name = "first", .key = foreigner.key};

	CHECK_OK(kvf_init(f, 1, 1));
	CHECK_OK(kvf_steer(f, &(struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL}));
	CHECK_OK(kvf_access(f, KV_ACCESS_CLOSE, &pass));
}

static struct guest foreign_node;

static void strangers_story(struct kvf *f)
{
	struct kv_pass pass;
	struct guest g;

	CHECK_OK(kvf_create(f, 1));
	guest_open(&g, f, NULL);
	walk_key(&g, nothing, KV_REFUSED_UNKNOWN_KEY, "has no credential");
	walk_key(&foreigner, nothing, KV_REFUSED_UNKNOWN_KEY, "has no credential");
	walk_key(&foreign_node, nothing, KV_REFUSED_UNKNOWN_KEY, "has no credential");
	pass = admit(&g, KV_ROLE_ADMIN);
	CHECK_OK(kvf_access(f, KV_ACCESS_REVOKE, &pass));
	walk_key(&g, nothing, KV_REFUSED_REVOKED, "is revoked");
}

/* ---- plaintext ---- */

static void walk_user(uid_t uid, bool tcp, const char *may)
{
	if (geteuid() != 0 && uid != geteuid())
		check_skip("needs root");
	else
		walk((struct caller){.may = may,
				     .why = may == nothing ? KV_REFUSED_NO_KEY : KV_REFUSED_ROLE,
				     .line = may == nothing ? "shows no key" : "its role does not allow",
				     .tcp = tcp,
				     .uid = uid});
}

static void plaintext_story(struct kvf *f)
{
	CHECK_OK(kvf_create(f, 1));
	walk_user(geteuid(), true, nothing);
	walk_user(geteuid(), false, of_admins);
	walk_user(NEIGHBOUR, false, nothing);
}

static void crowd(struct kvf *f)
{
	struct buf reply = BUF_INIT;
	int fds[KV_USER_CONNS_MAX + 2];

	for (unsigned i = 0; i < KV_USER_CONNS_MAX + 2; i++) {
		fds[i] = kvf_socket(f, 1, false, NEIGHBOUR + 1 + (i > KV_USER_CONNS_MAX));
		CHECK_ERR(kvf_socket_call(fds[i], KV_WHO, (struct slice){0}, &reply),
			  i == KV_USER_CONNS_MAX ? ERR_CLOSED : 0);
	}
	for (unsigned i = 0; i < KV_USER_CONNS_MAX + 2; i++)
		close(fds[i]);
	CHECK_U64_EQ(kvf_refused(f, 1, KV_REFUSED_CROWD), 1);
	buf_release(&reply);
}

/* With subordinate ids, one person is many users. */
static void crowd_of_users(struct kvf *f)
{
	struct buf reply = BUF_INIT;
	int fds[KV_LOCAL_CONNS_MAX + 2];
	unsigned admitted = 0;

	for (unsigned i = 0; i <= KV_LOCAL_CONNS_MAX; i++) {
		fds[i] = kvf_socket(f, 1, false, NEIGHBOUR + i);
		admitted += kvf_socket_call(fds[i], KV_WHO, (struct slice){0}, &reply) == 0;
	}
	CHECK_INT_EQ(admitted, KV_LOCAL_CONNS_MAX);
	fds[KV_LOCAL_CONNS_MAX + 1] = kvf_socket(f, 1, false, OWNER);
	CHECK_OK(kvf_socket_call(fds[KV_LOCAL_CONNS_MAX + 1], KV_WHO, (struct slice){0}, &reply));
	for (unsigned i = 0; i < KV_LOCAL_CONNS_MAX + 2; i++)
		close(fds[i]);
	buf_release(&reply);
}

static void flood(struct kvf *f)
{
	uint64_t begin = env_mono_ns(loop_env(f->loop)), served = 0, earned;
	int fd = kvf_socket(f, 1, false, NEIGHBOUR);
	struct buf reply = BUF_INIT;
	struct kv_envelope e = {0};

	for (unsigned i = 0; i < 4 * KV_LOOKS_AT_ONCE; i++) {
		CHECK_OK(kvf_socket_call(fd, KV_STATUS, slice_str(KV_STATUS_SPACE), &reply));
		CHECK_OK(kv_envelope_decode(buf_slice(&reply), &e));
		served += e.err == 0;
	}
	CHECK_TRUE(served > KV_LOOKS_AT_ONCE / 2);
	earned = (env_mono_ns(loop_env(f->loop)) - begin) / KV_LOOK_NS;
	CHECK_TRUE(served <= KV_LOOKS_AT_ONCE + earned + 1);
	close(fd);
	buf_release(&reply);
}

/* It announces a huge frame; then it asks and asks, and reads no answer. */
static void greed(struct kvf *f)
{
	struct buf body = BUF_INIT, frames = BUF_INIT;
	int fd = kvf_socket(f, 1, false, NEIGHBOUR);

	buf_add_zeros(&body, KV_GUEST_FRAME_MAX);
	CHECK_ERR(kvf_socket_call(fd, KV_WHO, buf_slice(&body), &frames), ERR_CLOSED);
	close(fd);
	fd = kvf_socket(f, 1, false, NEIGHBOUR);
	for (unsigned i = 0; i < KV_UNREAD_BYTES_MAX / 100; i++)
		net_frame_encode(&frames, KV_PAPERS, 0, 1, (struct slice){0});
	CHECK_TRUE(send(fd, frames.data, frames.len, MSG_NOSIGNAL) < (ssize_t)frames.len);
	close(fd);
	CHECK_U64_EQ(kvf_refused(f, 1, KV_REFUSED_SIZE), 2);
	buf_release(&body);
	buf_release(&frames);
}

static bool has_ended_a_third(struct kvf *f, void *ctx)
{
	(void)ctx;
	return kvf_refused(f, 1, KV_REFUSED_SIZE) > 2;
}

/* Each of them stays below the limit. */
static void greed_of_two(struct kvf *f)
{
	int fds[] = {kvf_socket(f, 1, false, NEIGHBOUR), kvf_socket(f, 1, false, NEIGHBOUR + 1)};
	struct buf reply = BUF_INIT, frames = BUF_INIT;

	CHECK_OK(kvf_socket_call(fds[0], KV_PAPERS, (struct slice){0}, &reply));
	while (frames.len / FRAME_HEADER_SIZE * (reply.len + FRAME_HEADER_SIZE) <
	       KV_UNREAD_BYTES_MAX / 4 * 3)
		net_frame_encode(&frames, KV_PAPERS, 0, 1, (struct slice){0});
	for (unsigned i = 0; i < 2; i++)
		(void)send(fds[i], frames.data, frames.len, MSG_NOSIGNAL);
	CHECK_TRUE(kvf_wait(f, has_ended_a_third, NULL));
	close(fds[0]);
	close(fds[1]);
	buf_release(&reply);
	buf_release(&frames);
}

static void local_story(struct kvf *f)
{
	struct guest g;

	f->stays_open = true;
	CHECK_OK(kvf_create(f, 1));
	walk_user(NEIGHBOUR, false, of_users);
	walk_user(NEIGHBOUR, true, of_users);
	guest_open(&g, f, NULL);
	CHECK_ERR(guest_role(&g, 1), ERR_ACCESS);
	guest_close(&g);

	CHECK_OK(kvf_enrol(f, 1));
	CHECK_OK(kvf_shut(f));
	walk_user(NEIGHBOUR, false, of_users);
	walk_user(OWNER, false, of_admins);
	walk_user(OWNER, true, nothing);
	greed(f);
	crowd(f);
	greed_of_two(f);
	flood(f);
	crowd_of_users(f);
}

/* ---- a recorded connection ---- */

struct tap {
	int listener, node;
	struct buf heard; /* from the caller */
};

static void *tap_main(void *arg)
{
	struct tap *t = arg;
	struct pollfd ends[2] = {{accept(t->listener, NULL, NULL), POLLIN, 0}, {t->node, POLLIN, 0}};
	char chunk[4096];

	while (poll(ends, 2, -1) > 0) {
		int from = ends[0].revents == 0;
		ssize_t n = read(ends[from].fd, chunk, sizeof(chunk));

		if (n <= 0 || send(ends[!from].fd, chunk, n, MSG_NOSIGNAL) != n)
			break;
		if (from == 0)
			buf_add(&t->heard, chunk, n);
	}
	close(ends[0].fd);
	close(t->node);
	close(t->listener);
	return NULL;
}

/* An admin sends all calls through a tap, and then a one-way frame, which ends the connection. */
static struct buf record(struct kvf *f)
{
	struct tap t = {socket(AF_INET, SOCK_STREAM, 0), kvf_socket(f, 1, true, geteuid()), BUF_INIT};
	struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	socklen_t len = sizeof(at);
	struct buf reply = BUF_INIT;
	struct kv_steer_route route;
	char address[32];
	pthread_t thread;
	struct guest g;

	CHECK(bind(t.listener, (struct sockaddr *)&at, len) == 0 && listen(t.listener, 1) == 0);
	CHECK(getsockname(t.listener, (struct sockaddr *)&at, &len) == 0);
	snprintf(address, sizeof(address), "127.0.0.1:%u", ntohs(at.sin_port));
	CHECK(pthread_create(&thread, NULL, tap_main, &t) == 0);
	(void)admit(&g, KV_ROLE_ADMIN);
	route = guest_route(&g, 1);
	for (int type = 255; type >= 15; type -= type - 1 == KV_PUSH ? 2 : 1)
		CHECK_ERR(g.transport->call(g.transport, address, type, NULL, 0, route.deadline_ns,
					    &reply),
			  type == 15 ? ERR_CLOSED : 0);
	guest_close(&g);
	pthread_join(thread, NULL);
	buf_release(&reply);
	return t.heard;
}

static uint64_t frames_in_and_out(struct kvf *f)
{
	struct kv_node_status s = {0};

	CHECK_OK(kvf_status(f, 1, &s));
	kv_node_status_release(&s);
	return s.frames_in + s.frames_out;
}

static void replay_story(struct kvf *f)
{
	struct buf heard;
	char chunk[4096];
	uint64_t frames;
	int fd;

	CHECK_OK(kvf_create(f, 1));
	heard = record(f);
	frames = frames_in_and_out(f);
	fd = kvf_socket(f, 1, true, geteuid());
	CHECK_INT_EQ(send(fd, heard.data, heard.len, MSG_NOSIGNAL), heard.len);
	while (read(fd, chunk, sizeof(chunk)) > 0)
		continue;
	close(fd);
	CHECK_TRUE(frames_in_and_out(f) - frames < 20); /* the node may still register itself */
	CHECK_U64_EQ(kvf_refused(f, 1, KV_REFUSED_HANDSHAKE), 1);
	CHECK_INT_EQ(kvf_logged(f, 1, "handshake failed"), 1);
	buf_release(&heard);
}

/* ---- tests ---- */

static void run(void (*story)(struct kvf *f), const struct kv_node_config *cfg)
{
	kvf_open(&kvf, 1, cfg);
	kvf_run(&kvf, story);
	kvf_close(&kvf);
}

static void each_role_gets_its_frames(void)
{
	run(roles_story, NULL);
}

static void strangers_get_nothing(void)
{
	kvf_open(&kvf, 1, NULL);
	guest_open(&foreigner, &kvf, NULL);
	kvf_run(&kvf, foreign_story);
	guest_open_node(&foreign_node, &kvf, 1);
	kvf_close(&kvf);
	run(strangers_story, NULL);
}

static void plaintext_needs_the_unix_socket(void)
{
	run(plaintext_story, NULL);
}

static void local_users_are_users(void)
{
	struct kv_node_config cfg;

	kv_node_config_default(&cfg);
	cfg.has_owner = true;
	cfg.owner = OWNER;
	if (geteuid() == 0)
		run(local_story, &cfg);
	else
		check_skip("needs root");
}

static void a_replay_does_nothing(void)
{
	run(replay_story, NULL);
}

static const struct check_test tests[] = {
	CHECK_TEST(each_role_gets_its_frames),	     CHECK_TEST(strangers_get_nothing),
	CHECK_TEST(plaintext_needs_the_unix_socket), CHECK_TEST(local_users_are_users),
	CHECK_TEST(a_replay_does_nothing),
};
CHECK_MAIN(tests)
