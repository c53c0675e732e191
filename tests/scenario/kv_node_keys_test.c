/* Real nodes get, keep and lose their keys (docs/internals/access.md, rules 3 to 7). */
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "kv/node/node_wire.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"

static const char *file_of(struct kvf *f, uint32_t id, const char *name)
{
	static char path[160];

	snprintf(path, sizeof(path), "%s/%s", f->nodes[id].dir, name);
	return path;
}

static struct kv_who who_of(struct kvf *f, uint32_t id)
{
	struct kv_steer_route route = kvf_route(f);
	struct kv_who who = {0};

	while (kv_who_call(&route, f->nodes[id].address, &who, NULL) == ERR_CLOSED)
		continue; /* the connection to an earlier process */
	return who;
}

static int fetch_secret(struct guest *g)
{
	struct kv_steer_route route = guest_route(g, 1);
	struct net_secret *secret = NULL;
	int err = kv_secret_call(&route, route.endpoints, &secret, NULL);

	if (!err)
		CHECK_MEM_EQ(secret, g->f->cluster, sizeof(*secret));
	net_secret_free(secret);
	return err;
}

static int enrol(struct guest *g, uint32_t id, const struct net_secret *cluster)
{
	struct kv_steer_route route = guest_route(g, id);

	return kv_enrol_call(&route, route.endpoints, cluster, &g->key, NULL);
}

static void write_to_all(struct kvf *f)
{
	uint8_t key[64];

	CHECK_OK(kvf_put(f, kvf_key(f, 1, "k", key), slice_str("v")));
	CHECK_TRUE(kvf_wait_equal(f, 1));
}

/* ---- enrolment ---- */

/* Taken for true, this greeting would make the node refuse its init. */
static int greet_in_plaintext(struct kvf *f)
{
	const struct kv_hello lie = {.cluster = "kv-fixture", .from = 2, .to = 1, .to_birth = 7};
	struct buf body = BUF_INIT, frame = BUF_INIT;
	int fd = kvf_socket(f, 1, true, geteuid());

	kv_hello_encode(&body, &lie);
	net_frame_encode(&frame, KV_NODE_HELLO, 0, 0, buf_slice(&body));
	CHECK_INT_EQ(write(fd, frame.data, frame.len), frame.len);
	buf_resize(&body, (size_t)2 * NET_KEY_SIZE);
	CHECK_OK(kvf_socket_call(fd, KV_ENROL, buf_slice(&body), &frame));
	CHECK_U64_EQ(kvf_refused(f, 1, KV_REFUSED_ROLE), 1);
	buf_release(&body);
	buf_release(&frame);
	return fd;
}

static void creator_story(struct kvf *f)
{
	struct net_secret *other = net_secret_random();
	int fd = greet_in_plaintext(f);
	struct guest first, second;

	guest_open(&first, f, NULL);
	guest_open(&second, f, NULL);
	CHECK_OK(enrol(&first, 1, f->cluster));
	CHECK_ERR(enrol(&second, 1, other), ERR_ACCESS);
	CHECK_ERR(enrol(&first, 1, other), ERR_EXISTS_CLUSTER);
	if (!check_failures())
		CHECK_OK(kvf_init(f, 1, 1));
	kvf_kill(f, 1);
	kvf_start_all(f);
	CHECK_ERR(guest_role(&second, 1), ERR_ACCESS);
	CHECK_OK(fetch_secret(&first));
	CHECK_OK(kvf_steer(f, &(struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL}));
	CHECK_OK(kvf_shut(f));
	CHECK_ERR(fetch_secret(&first), ERR_ACCESS);
	guest_close(&first);
	guest_close(&second);
	net_secret_free(other);
	close(fd);
}

/* As the clients inside a node see it when it closes. Only TLS can enrol. */
static void upgrade_story(struct kvf *f)
{
	const struct net_badge *badge = f->guard.badge;

	f->guard.badge = NULL;
	CHECK_ERR(kvf_enrol(f, 1), ERR_ACCESS);
	f->guard.badge = badge;
	CHECK_OK(kvf_enrol(f, 1));
}

static void full_disk_story(struct kvf *f)
{
	kvf_kill(f, 1);
	kvf_remove(file_of(f, 1, "key"));
	CHECK_OK(symlink("/dev/full", file_of(f, 1, "key.tmp")));
	CHECK_OK(kvf_start(f, 1));
	CHECK_OK(symlink("/dev/full", file_of(f, 1, "key.tmp"))); /* a failed write removes it */
	CHECK_ERR(kvf_enrol(f, 1), ERR_NOSPACE);
	CHECK_INT_EQ(who_of(f, 1).door, KV_DOOR_OPEN);
	CHECK_OK(kvf_enrol(f, 1));

	kvf_kill(f, 1);
	CHECK_OK(chmod(file_of(f, 1, "key"), 0640));
	CHECK_ERR(kvf_start(f, 1), ERR_PERM);
	kvf_kill(f, 1);
	kvf_remove(file_of(f, 1, "key"));
	CHECK_ERR(kvf_start(f, 1), ERR_IDENTITY);
	CHECK_CONTAINS(f->error.text, "--token-file");
}

/* ---- closing, and tokens of nodes ---- */

static void start_with_token(struct kvf *f, uint32_t id, struct kv_pass *pass)
{
	struct kv_token token;

	kvf_offer(f, pass, &token);
	f->cfg.token = &token;
	f->cfg.join = f->nodes[1].address;
	CHECK_OK(kvf_start(f, id));
	f->cfg.token = NULL;
	kv_token_release(&token);
}

static void check_visitors(struct kvf *f, struct guest *g)
{
	const struct kv_present present = {.key = g->key, .client = 77, .name = "web1"};
	int fd = kvf_socket(f, 1, true, geteuid());
	struct buf body = BUF_INIT, reply = BUF_INIT;
	struct kv_visitor *all = NULL;
	uint32_t count = 0, found = 0;

	kv_present_encode(&body, &present);
	CHECK_OK(kvf_socket_call(fd, KV_PRESENT, buf_slice(&body), &reply));
	CHECK_OK(kvf_call(f, 1, KV_VISITORS, (struct slice){0}, KVF_DEADLINE_NS, &reply, NULL));
	CHECK_OK(kv_visitors_decode(buf_slice(&reply), &all, &count));
	for (uint32_t i = 0; i < count; i++)
		found += net_public_same(&all[i].present.key, &g->key) && all[i].present.client == 77 &&
			 !all[i].stays;
	CHECK_INT_EQ(found, 1);
	mem_free(all);
	buf_release(&body);
	buf_release(&reply);
	close(fd);
}

/* Until it hears from the controller, it answers "try again". */
static bool third_refuses(struct kvf *f, void *guest)
{
	int role = guest_role(guest, 3);

	(void)f;
	CHECK_TRUE(role < 0);
	return role == ERR_ACCESS;
}

static void away_story(struct kvf *f)
{
	struct kv_pass own = {.role = KV_ROLE_ADMIN, .key = {{2}}, .name = "bystander"};
	const struct kv_access_request q = {
		KV_ACCESS_CLOSE,
		{.cluster = net_secret_public(f->cluster), .passes = &own, .pass_count = 1},
		0};
	struct kv_steer_route route;
	struct kv_roster r;
	struct guest g;

	f->stays_open = true;
	CHECK_OK(kvf_create(f, 3));
	kvf_stop(f, 3);
	CHECK_OK(kvf_enrol(f, 1));
	CHECK_OK(kvf_enrol(f, 2));
	guest_open(&g, f, NULL);
	check_visitors(f, &g);
	CHECK_INT_EQ(guest_role(&g, 1), KV_ROLE_NODE);
	CHECK_ERR(fetch_secret(&g), ERR_ACCESS);
	route = guest_route(&g, kvf_leader(f, 0));
	CHECK_ERR(kv_access_call(&route, &q, &r, NULL), ERR_ACCESS);
	CHECK_OK(kvf_shut(f));
	write_to_all(f);

	CHECK_OK(kvf_start(f, 3));
	CHECK_TRUE(kvf_wait_logged(f, 1, "cannot prove"));
	CHECK_INT_EQ(who_of(f, 3).door, KV_DOOR_OPEN); /* nobody has told it anything */
	kvf_kill(f, 3);
	start_with_token(f, 3, &(struct kv_pass){.role = KV_ROLE_NODE, .name = "away"});
	CHECK_TRUE(kvf_wait(f, third_refuses, &g));
	write_to_all(f);

	kvf_kill(f, 3);
	kvf_remove(file_of(f, 3, "key"));
	start_with_token(f, 3, &(struct kv_pass){.role = KV_ROLE_NODE, .name = "lost"});
	write_to_all(f);
	guest_close(&g);
}

/* It has the cluster's key, but no node is there to tell it of the close. */
static void missed_close_story(struct kvf *f)
{
	struct kv_token token = {net_secret_public(f->cluster), net_secret_random(), "127.0.0.1:1"};

	f->stays_open = true;
	CHECK_OK(kvf_create(f, 1));
	CHECK_OK(kvf_enrol(f, 1));
	f->cfg.token = &token;
	for (int start = 0; start < 2; start++) {
		kvf_kill(f, 1);
		CHECK_OK(kvf_start(f, 1));
		CHECK_INT_EQ(who_of(f, 1).door, KV_DOOR_CLOSED);
		f->cfg.token = NULL;
	}
	kv_token_release(&token);
}

/* The others look for node 3 at its old address, and refuse its plaintext from the new one. */
static void moved_story(struct kvf *f)
{
	f->stays_open = true;
	CHECK_OK(kvf_create(f, 3));
	write_to_all(f);
	CHECK_TRUE(kvf_wait_equal(f, 0));
	for (uint32_t id = 1; id <= 3; id++)
		CHECK_OK(kvf_enrol(f, id));
	kvf_stop(f, 3);
	CHECK_OK(kvf_shut(f));

	memcpy(f->nodes[3].address, "127.0.0.2", strlen("127.0.0.2")); /* with the same port */
	f->cfg.join = f->nodes[1].address;
	CHECK_OK(kvf_start(f, 3));
	CHECK_TRUE(kvf_wait_logged(f, 3, "the access mode is now closed"));
	f->client = 0; /* nobody has renewed the session during that wait */
	if (!check_failures())
		write_to_all(f);
}

static void make_blank(struct kvf *f, uint32_t id)
{
	char root[sizeof(f->root)];

	memcpy(root, f->root, sizeof(root)); /* else gcc -O1 suspects an overlap */
	f->count = id;
	snprintf(f->nodes[id].dir, sizeof(f->nodes[id].dir), "%s/n%u", root, id);
	f->cfg.join = f->nodes[1].address;
}

static void join_story(struct kvf *f)
{
	struct kv_pass pass = {.role = KV_ROLE_NODE, .name = "two"};
	struct kv_token token;
	struct guest g;

	CHECK_OK(kvf_create(f, 1));
	CHECK_OK(kvf_steer(f, &(struct kv_steer){.op = KV_STEER_BALANCE}));
	kvf_offer(f, &pass, &token);
	make_blank(f, 2);
	f->cfg.token = &token;
	kvf_signal(f, 1, SIGSTOP);
	CHECK_OK(kvf_start(f, 2));
	guest_open(&g, f, NULL);
	CHECK_ERR(enrol(&g, 2, token.secret), ERR_ACCESS);
	guest_close(&g);
	kvf_signal(f, 1, SIGCONT);
	CHECK_TRUE(kvf_wait_logged(f, 2, "joined the cluster"));
	kvf_kill(f, 2);
	CHECK_OK(kvf_start(f, 2)); /* with the used token */
	kv_token_release(&token);

	guest_open_node(&g, f, 2);
	CHECK_INT_EQ(guest_role(&g, 1), KV_ROLE_NODE);
	CHECK_OK(kvf_steer(f, &(struct kv_steer){.op = KV_STEER_FORGET, .node = 2}));
	CHECK_ERR(guest_role(&g, 1), ERR_ACCESS);
	guest_close(&g);
}

static bool fourth_has_key(struct kvf *f, void *ctx)
{
	(void)ctx;
	return kvf_logged(f, 4, "the cluster's key: ed25519") > 0;
}

/* Each call of the frozen node takes a second. */
static void silent_addresses_story(struct kvf *f)
{
	const char *frozen = f->nodes[2].address;
	struct kv_token token;
	char *join;

	CHECK_OK(kvf_create(f, 3));
	kvf_offer(f, &(struct kv_pass){.role = KV_ROLE_NODE, .name = "four"}, &token);
	join = mem_must_printf("%s,%s,%s,%s,%s,%s", frozen, frozen, frozen, frozen, frozen,
			       f->nodes[1].address);
	make_blank(f, 4);
	f->cfg.token = &token;
	f->cfg.join = join;
	kvf_signal(f, 2, SIGSTOP);
	CHECK_OK(kvf_start(f, 4));
	CHECK_TRUE(kvf_wait(f, fourth_has_key, NULL));
	kv_token_release(&token);
	mem_free(join);
}

static void local_story(struct kvf *f)
{
	f->cfg.has_owner = true;
	f->cfg.owner = 4711;
	f->stays_open = true;
	kv_transport_net_guard(f->transport, NULL);
	for (int start = 0; start < 2; start++) {
		kvf_kill(f, 1);
		CHECK_OK(kvf_start(f, 1));
		f->cfg.has_owner = false;
	}
	CHECK_OK(kvf_create(f, 1));
	make_blank(f, 2);
	CHECK_OK(kvf_start(f, 2));
	CHECK_TRUE(kvf_wait_logged(f, 2, "joined the cluster"));
	CHECK_INT_EQ(who_of(f, 2).door, KV_DOOR_LOCAL);
	CHECK_INT_EQ(who_of(f, 2).owner, 4711);
	kvf_kill(f, 2);
	strcpy(f->nodes[2].address, "0.0.0.0:0");
	CHECK_ERR(kvf_start(f, 2), ERR_CONDITION);
	CHECK_CONTAINS(f->error.text, "access close");
}

/* ---- tokens of clients, and revoking ---- */

static int claim(struct guest *g, const struct kv_token *t, bool as_node)
{
	struct kv_steer_route route = guest_route(g, 2);

	return kv_claim_call(&route, t->secret, &(struct kv_claim){.as_node = as_node}, NULL);
}

static void revoke_story(struct kvf *f)
{
	struct kv_pass pass = {.role = KV_ROLE_MOUNT, .name = "web"};
	struct kv_steer_route route;
	struct guest first, second;
	struct kv_token token;
	struct kv_who who;

	CHECK_OK(kvf_create(f, 3));
	guest_open(&first, f, NULL);
	guest_open(&second, f, NULL);
	kvf_offer(f, &pass, &token);
	CHECK_ERR(claim(&second, &token, true), ERR_INVAL);
	CHECK_OK(claim(&first, &token, false));
	CHECK_OK(kvf_access(f, KV_ACCESS_GRANT, &pass)); /* again, to wait for all */
	CHECK_ERR(claim(&second, &token, false), ERR_ACCESS);
	kvf_stop(f, 3);
	CHECK_OK(kvf_start(f, 3));
	CHECK_INT_EQ(guest_role(&first, 3), KV_ROLE_MOUNT);
	kvf_stop(f, 3);

	route = guest_route(&first, 1);
	for (uint32_t id = 1; id <= 2; id++)
		CHECK_OK(kv_who_call(&route, f->nodes[id].address, &who, NULL));
	CHECK_OK(kvf_access(f, KV_ACCESS_REVOKE, &pass));
	for (uint32_t id = 1; id <= 2; id++)
		CHECK_TRUE(kv_who_call(&route, f->nodes[id].address, &who, NULL) != 0);
	CHECK_OK(kvf_start(f, 3));
	CHECK_TRUE(guest_role(&first, 3) < 0);
	kv_token_release(&token);
	guest_close(&first);
	guest_close(&second);
}

static bool third_admits(struct kvf *f, void *guest)
{
	int role = guest_role(guest, 3);

	(void)f;
	CHECK_TRUE(role != ERR_ACCESS);
	return role == KV_ROLE_MOUNT;
}

static void missed_grant_story(struct kvf *f)
{
	struct kv_pass pass = {.role = KV_ROLE_MOUNT, .name = "web"};
	struct guest g, stranger;

	CHECK_OK(kvf_create(f, 3));
	guest_open(&g, f, NULL);
	guest_open(&stranger, f, NULL);
	kvf_stop(f, 3);
	pass.key = g.key;
	CHECK_OK(kvf_access(f, KV_ACCESS_GRANT, &pass));
	kvf_kill_all(f);
	CHECK_OK(kvf_start(f, 3));
	CHECK_ERR(guest_role(&g, 3), ERR_NOT_LEADER);
	CHECK_ERR(guest_role(&stranger, 3), ERR_NOT_LEADER);
	CHECK_OK(kvf_start(f, 1));
	CHECK_TRUE(kvf_wait(f, third_admits, &g));
	CHECK_TRUE(kvf_wait(f, third_refuses, &stranger));
	guest_close(&g);
	guest_close(&stranger);
}

/* ---- tests ---- */

#define STORY(name, nodes, story)                                                                  \
	static void name(void)                                                                     \
	{                                                                                          \
		static struct kvf f;                                                               \
                                                                                                   \
		kvf_open(&f, nodes, NULL);                                                         \
		kvf_run(&f, story);                                                                \
		kvf_close(&f);                                                                     \
	}

STORY(a_node_obeys_its_first_creator, 1, creator_story)
STORY(a_badge_ends_plaintext, 1, upgrade_story)
STORY(only_a_closed_node_needs_its_key_file, 1, full_disk_story)
STORY(a_member_returns_with_a_token, 3, away_story)
STORY(a_token_closes_an_enrolled_node, 1, missed_close_story)
STORY(a_member_that_moved_learns_of_the_close, 3, moved_story)
STORY(a_node_joins_and_is_forgotten, 1, join_story)
STORY(a_new_node_inherits_the_local_door, 1, local_story)
STORY(revoking_reaches_all_nodes, 3, revoke_story)
STORY(a_node_that_missed_a_grant_says_try_again, 3, missed_grant_story)
STORY(a_join_passes_silent_addresses, 3, silent_addresses_story)

static const struct check_test tests[] = {
	CHECK_TEST(a_node_obeys_its_first_creator),
	CHECK_TEST(a_badge_ends_plaintext),
	CHECK_TEST(only_a_closed_node_needs_its_key_file),
	CHECK_TEST(a_member_returns_with_a_token),
	CHECK_TEST(a_token_closes_an_enrolled_node),
	CHECK_TEST(a_member_that_moved_learns_of_the_close),
	CHECK_TEST(a_node_joins_and_is_forgotten),
	CHECK_TEST(a_new_node_inherits_the_local_door),
	CHECK_TEST(revoking_reaches_all_nodes),
	CHECK_TEST(a_node_that_missed_a_grant_says_try_again),
	CHECK_TEST(a_join_passes_silent_addresses),
};
CHECK_MAIN(tests)
