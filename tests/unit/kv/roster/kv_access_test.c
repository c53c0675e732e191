/* Key files, tokens, the roster's access part, and the rules for passes and trust. */
#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "kv/access/door.h"
#include "kv/access/token.h"
#include "kv/roster/access_rules.h"
#include "kv/roster/rescue.h"
#include "kv/roster/rotation.h"
#include "kv/roster/steer.h"
#include "tests/lib/check.h"

#define KEY(n)	  ((struct net_public){{(n) % 256, (n) / 256}})
#define CLUSTER	  KEY(9000)
#define GRANT(...) change(KV_ACCESS_GRANT, (struct kv_pass){__VA_ARGS__})
#define REVOKE(n) change(KV_ACCESS_REVOKE, (struct kv_pass){.number = (n)})

static struct kv_roster r;

/* ---- texts ---- */

static void key_files_come_back(void)
{
	struct kv_keyfile k = {net_secret_random(), {{0}}, "a:1,b:2", net_secret_random(),
			       .creator = KEY(1)}, got;
	char text[KV_KEYFILE_SIZE];
	size_t len;

	k.cluster = net_secret_public(k.cluster_secret);
	memset(k.endpoints, 'x', sizeof(k.endpoints) - 1);
	len = kv_keyfile_format(&k, text);
	CHECK_TRUE(len < sizeof(text));
	CHECK_OK(kv_keyfile_parse(slice_of(text, len - 1), &got));
	CHECK_MEM_EQ(got.key, k.key, NET_KEY_SIZE);
	CHECK_MEM_EQ(got.cluster_secret, k.cluster_secret, NET_KEY_SIZE);
	CHECK_STR_EQ(got.endpoints, k.endpoints);
	CHECK_TRUE(net_public_same(&got.creator, &k.creator));
	kv_keyfile_release(&got);
	CHECK_ERR(kv_keyfile_parse(slice_of(text, 40), &got), ERR_CORRUPT);
	k.cluster = KEY(2);
	CHECK_ERR(kv_keyfile_parse(slice_of(text, kv_keyfile_format(&k, text)), &got), ERR_CORRUPT);
	kv_keyfile_release(&k);
}

static void key_files_survive_editors_and_mail(void)
{
	static const char *const marks[] = {"\r\n\r\n", "\n\t ", "\xef\xbb\xbf", "\xc2\xa0"};
	struct kv_keyfile k = {net_secret_random(), .endpoints = "cluster:1,secret:2",
			       .creator = KEY(1)};
	char file[KV_KEYFILE_SIZE], text[2 * KV_KEYFILE_SIZE];
	int len = (int)kv_keyfile_format(&k, file);

	kv_keyfile_release(&k);
	for (size_t i = 0; i < sizeof(marks) / sizeof(marks[0]); i++) {
		for (int at = 0; at <= len; at++) {
			snprintf(text, sizeof(text), "%.*s%s%s", at, file, marks[i], file + at);
			CHECK_OK(kv_keyfile_parse(slice_str(text), &k));
			kv_keyfile_format(&k, text);
			CHECK_STR_EQ(text, file);
			kv_keyfile_release(&k);
		}
	}
	file[30] = ' '; /* a digit is missing */
	CHECK_ERR(kv_keyfile_parse(slice_str(file), &k), ERR_CORRUPT);
}

static void key_files_take_comments(void)
{
	struct kv_keyfile k;

	CHECK_OK(kv_keyfile_parse(slice_str("# a\r\n#\npaxfs-key 1 # b\n\n# endpoints c:1\n"
					    "endpoints unix:/d#e, # f\r\n g:1\n\t# h"), &k));
	CHECK_STR_EQ(k.endpoints, "unix:/d#e,g:1");
	CHECK_ERR(kv_keyfile_parse(slice_str("# paxfs-key 1\n"), &k), ERR_CORRUPT);
}

static void tokens_notice_each_slip(void)
{
	struct kv_token t = {CLUSTER, net_secret_random(), "[::1]:1,b:2"}, got;
	char text[KV_TOKEN_SIZE];
	size_t len = kv_token_format(&t, text);

	for (size_t i = 0; i < len; i++) {
		CHECK_ERR(kv_token_parse(slice_of(text, i), &got), i ? ERR_INVAL : ERR_NOT_FOUND);
		text[i] ^= 1;
		CHECK_ERR(kv_token_parse(slice_of(text, len), &got), ERR_INVAL);
		text[i] ^= 1;
	}
	text[len] = '\n';
	CHECK_OK(kv_token_parse(slice_of(text, len + 1), &got));
	CHECK_MEM_EQ(got.secret, t.secret, NET_KEY_SIZE);
	CHECK_TRUE(net_public_same(&got.cluster, &t.cluster));
	CHECK_STR_EQ(got.endpoints, t.endpoints);
	kv_token_release(&got);
	kv_token_release(&t);
}

static void tokens_survive_editors_and_mail(void)
{
	static const char *const marks[] = {"\n", "\r\n\r\n", "\n\t ", "\xef\xbb\xbf", "\xc2\xa0"};
	struct kv_token t = {CLUSTER, net_secret_random(), "[::1]:1,b:2"}, got;
	char token[KV_TOKEN_SIZE], text[2 * KV_TOKEN_SIZE];
	int len = (int)kv_token_format(&t, token);

	for (size_t i = 0; i < sizeof(marks) / sizeof(marks[0]); i++) {
		CHECK_ERR(kv_token_parse(slice_str(marks[i]), &got), ERR_NOT_FOUND);
		for (int at = 0; at <= len; at++) {
			snprintf(text, sizeof(text), "%.*s%s%s", at, token, marks[i], token + at);
			CHECK_OK(kv_token_parse(slice_str(text), &got));
			CHECK_MEM_EQ(got.secret, t.secret, NET_KEY_SIZE);
			CHECK_STR_EQ(got.endpoints, t.endpoints);
			kv_token_release(&got);
		}
	}
	memset(text + len, 'a', sizeof(text) - (size_t)len);
	CHECK_ERR(kv_token_parse(slice_of(text, sizeof(text)), &got), ERR_INVAL);
	kv_token_release(&t);
}

/* ---- passes ---- */

/* As pass 1 would ask: request and roster go through their codecs. */
static int apply(const struct kv_access_request *q)
{
	struct kv_access_request got;
	struct buf b = BUF_INIT;
	struct kv_roster next;
	int err;

	kv_access_request_encode(&b, q);
	CHECK_OK(kv_access_request_decode(buf_slice(&b), &got));
	kv_roster_copy(&next, &r);
	err = kv_access_apply(&next, &got, 1, NULL);
	buf_reset(&b);
	kv_roster_encode(&b, err ? &r : &next);
	kv_roster_release(&r);
	CHECK_OK(kv_roster_decode(buf_slice(&b), &r));
	kv_roster_release(&next);
	kv_access_release(&got.with);
	buf_release(&b);
	return err;
}

static int change(enum kv_access_op op, struct kv_pass p)
{
	return apply(&(struct kv_access_request){
		op, .with = {.cluster = CLUSTER, .passes = &p, .pass_count = 1}});
}

static void setup(void)
{
	struct kv_roster_node nodes[] = {{1, .address = "a"}, {2, .address = "b"}};
	struct kv_roster_group g = {.epoch = 2, .members = {1, {1}}};
	struct kv_pass passes[] = {{.role = KV_ROLE_ADMIN, .key = KEY(1), .name = "boss"},
				   {.role = KV_ROLE_MOUNT, .key = KEY(2), .name = "web"}};
	const struct kv_access_request close = {
		KV_ACCESS_CLOSE,
		{.cluster = CLUSTER, .passes = passes, 2, &(struct kv_adopted){77, 1}, 1},
		0};

	kv_roster_copy(&r, &(struct kv_roster){
				   .version = 3, .level = 2, .replicas = 1, .nodes = nodes, 2, &g, 1});
	CHECK_ERR(change(KV_ACCESS_GRANT, passes[0]), ERR_CONDITION);
	CHECK_ERR(change(KV_ACCESS_CLOSE, passes[1]), ERR_INVAL);
	CHECK_OK(apply(&close));
	CHECK_OK(apply(&close));
}

static void teardown(void)
{
	kv_roster_release(&r);
}

static void closing_adopts_and_a_rescue_keeps_it(void)
{
	struct kv_rescue rescue = {.roster = r, .groups = &(struct kv_rescue_group){0}};
	struct kv_roster after;

	kv_rescue_roster(&rescue, &after);
	kv_roster_release(&r);
	r = after;
	CHECK_INT_EQ(r.access.door, KV_DOOR_CLOSED);
	CHECK_INT_EQ(r.access.pass_count, 2);
	CHECK_INT_EQ(r.access.adopted[0].client, 77);
	CHECK_STR_EQ(kv_access_pass(&r.access, r.access.adopted[0].pass)->name, "web");
}

static void names_and_keys_are_unique(void)
{
	struct kv_pass user = {.role = KV_ROLE_USER,
			       .key = KEY(3),
			       .name = "ann",
			       .export = {5, 6, {7, 8}, 2, true, false, "/home"}};

	CHECK_OK(change(KV_ACCESS_GRANT, user));
	CHECK_OK(change(KV_ACCESS_GRANT, user));
	CHECK_INT_EQ(r.access.last_number, 3);
	CHECK_STR_EQ(r.access.passes[2].export.prefix, "/home");
	user.export.groups[1]++;
	CHECK_ERR(change(KV_ACCESS_GRANT, user), ERR_EXISTS);
	CHECK_ERR(GRANT(.role = KV_ROLE_MOUNT, .key = KEY(4), .name = "web"), ERR_EXISTS);
	CHECK_ERR(GRANT(.role = KV_ROLE_ADMIN, .key = KEY(2), .name = "other"), ERR_EXISTS);
	CHECK_ERR(GRANT(.role = KV_ROLE_MOUNT, .key = KEY(4), .name = "a\033b"), ERR_INVAL);
	CHECK_ERR(GRANT(.role = KV_ROLE_MOUNT, .name = "keyless"), ERR_INVAL);
	CHECK_ERR(REVOKE(1), ERR_CONDITION);
	CHECK_ERR(REVOKE(4), ERR_NOT_FOUND);
	CHECK_OK(REVOKE(2));
	CHECK_OK(GRANT(.role = KV_ROLE_READER, .key = KEY(2), .name = "web"));
	CHECK_OK(REVOKE(2)); /* a late repeat spares the new pass */
	CHECK_INT_EQ(kv_access_by_key(&r.access, &KEY(2))->state, KV_PASS_VALID);
	CHECK_TRUE(kv_access_is_revoked(&r.access, 2));
}

static void a_token_binds_once(void)
{
	CHECK_OK(GRANT(.role = KV_ROLE_ADMIN, .token = KEY(50), .name = "new"));
	CHECK_ERR(kv_access_claim(&r, &KEY(51), &KEY(3), NULL), ERR_ACCESS);
	CHECK_ERR(kv_access_claim(&r, &KEY(50), &KEY(2), NULL), ERR_EXISTS);
	CHECK_OK(REVOKE(2));
	CHECK_OK(kv_access_claim(&r, &KEY(50), &KEY(2), NULL));
	CHECK_OK(kv_access_claim(&r, &KEY(50), &KEY(2), NULL));
	CHECK_ERR(kv_access_claim(&r, &KEY(50), &KEY(3), NULL), ERR_ACCESS);
	CHECK_INT_EQ(kv_access_by_key(&r.access, &KEY(2))->role, KV_ROLE_ADMIN);
	CHECK_OK(REVOKE(3));
	CHECK_ERR(kv_access_claim(&r, &KEY(50), &KEY(2), NULL), ERR_ACCESS);
	CHECK_ERR(GRANT(.role = KV_ROLE_ADMIN, .token = KEY(50), .name = "new"), ERR_EXISTS);
}

static void revoked_passes_leave_but_those_of_nodes(void)
{
	CHECK_OK(GRANT(.role = KV_ROLE_NODE, .key = KEY(3), .name = "node"));
	r.nodes[1].key = KEY(3);
	CHECK_OK(REVOKE(3));
	for (unsigned n = 4; n < KV_REVOKED_MAX + 20; n++) {
		CHECK_OK(GRANT(.role = KV_ROLE_MOUNT, .key = KEY(n), .name = "job"));
		CHECK_OK(REVOKE(n));
	}
	CHECK_INT_EQ(r.access.pass_count, KV_REVOKED_MAX + 3);
	CHECK_NOT_NULL(kv_access_pass(&r.access, 3));
	CHECK_TRUE(kv_access_is_revoked(&r.access, 4));
	CHECK_FALSE(kv_access_is_revoked(&r.access, r.access.last_number + 1));
	CHECK_ERR(GRANT(.role = KV_ROLE_READER, .key = KEY(3), .name = "back"), ERR_INVAL);
}

/* ---- doors ---- */

static void nodes_trust_only_their_own(void)
{
	struct kv_stance s = {KV_DOOR_CLOSED, &r.access, 10, 11, true, CLUSTER, KEY(8)};
	struct net_who who = {NET_PROOF_TLS, .key = KEY(3), .signer = KEY(9)};

	CHECK_OK(GRANT(.role = KV_ROLE_NODE, .key = KEY(3), .name = "node"));
	CHECK_FALSE(kv_door_trusts(&s, &who, "a"));
	who.signer = CLUSTER;
	CHECK_TRUE(kv_door_trusts(&s, &who, "a"));
	CHECK_OK(REVOKE(3));
	CHECK_FALSE(kv_door_trusts(&s, &who, "a"));
	CHECK_FALSE(kv_door_trusts(&s, &(struct net_who){.proof = NET_PROOF_UNIX}, "a"));

	s.door = KV_DOOR_LOCAL;
	CHECK_FALSE(kv_door_trusts(&s, &(struct net_who){0}, "a"));
	for (uint32_t uid = 0; uid < 13; uid++)
		CHECK_INT_EQ(kv_door_trusts(&s, &(struct net_who){NET_PROOF_LOOPBACK, .uid = uid}, "a"),
			     uid == 0 || uid == 10 || uid == 11);
}

static void a_caller_without_a_name_is_not_root(void)
{
	struct kv_stance s = {KV_DOOR_LOCAL, &r.access, 10, 11, true, CLUSTER, KEY(8)};
	enum kv_refusal why;

	for (; s.door <= KV_DOOR_CLOSED; s.door++)
		CHECK_INT_EQ(kv_door_judge(&s, &(struct net_who){0}, &why).role, KV_ROLE_NONE);
	s.door = KV_DOOR_CLOSED;
	s.knows_users = false;
	CHECK_INT_EQ(kv_door_judge(&s, &(struct net_who){.proof = NET_PROOF_UNIX}, &why).role,
		     KV_ROLE_NONE);
}

static void a_visitor_cannot_redraw_the_list(void)
{
	struct buf b = BUF_INIT;
	struct kv_visitor *v;
	uint32_t count;

	kv_visitor_encode(&b, &(struct kv_visitor){.address = "a\r\033[8m\233"});
	CHECK_OK(kv_visitors_decode(buf_slice(&b), &v, &count));
	CHECK_STR_EQ(v->address, "a??[8m?");
	mem_free(v);
	buf_release(&b);
}

/* Anybody can hand an open store a roster, and a close would keep its passes. */
static void only_a_closed_roster_has_passes(void)
{
	r.access.door = KV_DOOR_LOCAL;
	r.access.has_owner = true;
	r.access.cluster = KEY(0);
	CHECK_FALSE(kv_access_ok(&r.access));
	r.access.pass_count = r.access.last_number = 0;
	CHECK_TRUE(kv_access_ok(&r.access));
}

static void only_unused_tokens_expire(void)
{
	CHECK_OK(GRANT(.role = KV_ROLE_MOUNT, .token = KEY(30), .name = "unused"));
	CHECK_OK(GRANT(.role = KV_ROLE_MOUNT, .token = KEY(40), .name = "used"));
	r.access.passes[2].offered_s = r.access.passes[3].offered_s = 100;
	r.access.passes[2].expires_s = r.access.passes[3].expires_s = 200;
	CHECK_OK(GRANT(.role = KV_ROLE_MOUNT, .token = KEY(50), .name = "lasting"));
	CHECK_INT_EQ(r.access.passes[2].offered_s, 100);
	CHECK_INT_EQ(r.access.adopted_count, 1);
	CHECK_OK(kv_access_claim(&r, &KEY(40), &KEY(41), NULL));
	kv_access_expire(&r, 199);
	CHECK_INT_EQ(r.access.passes[2].state, KV_PASS_OFFERED);
	kv_access_expire(&r, 200);
	CHECK_INT_EQ(r.access.passes[2].state, KV_PASS_REVOKED);
	CHECK_INT_EQ(r.access.passes[3].state, KV_PASS_VALID);
	CHECK_INT_EQ(r.access.passes[4].state, KV_PASS_OFFERED);
}

static void a_rotation_leaves_the_role_node_to_fresh_keys(void)
{
	static struct kv_rotation q = {KV_ROTATE_COMMIT, .node_count = 2};

	CHECK_OK(GRANT(.role = KV_ROLE_NODE, .key = KEY(10), .name = "node1"));
	CHECK_OK(GRANT(.role = KV_ROLE_NODE, .key = KEY(20), .name = "node2"));
	r.nodes[0].key = KEY(10);
	r.nodes[1].key = KEY(20);
	q.number = r.access.last_number;
	q.cluster = KEY(9001);
	q.keys[0] = KEY(11);
	q.keys[1] = KEY(21);
	kv_rotation_rebind(&r, &r.nodes[1], &KEY(10)); /* a registration, after the plan */
	CHECK_OK(kv_rotation_apply(&r, &q, 1, NULL));
	CHECK_INT_EQ(r.access.passes[1].state, KV_PASS_VALID);
	CHECK_INT_EQ(r.access.passes[2].state, KV_PASS_VALID);
	CHECK_INT_EQ(r.access.passes[3].state, KV_PASS_REVOKED);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_visitor_cannot_redraw_the_list),
	CHECK_TEST(key_files_come_back),
	CHECK_TEST(key_files_take_comments),
	CHECK_TEST(key_files_survive_editors_and_mail),
	CHECK_TEST(tokens_notice_each_slip),
	CHECK_TEST(tokens_survive_editors_and_mail),
	CHECK_TEST_WITH(setup, teardown, closing_adopts_and_a_rescue_keeps_it),
	CHECK_TEST_WITH(setup, teardown, names_and_keys_are_unique),
	CHECK_TEST_WITH(setup, teardown, a_token_binds_once),
	CHECK_TEST_WITH(setup, teardown, revoked_passes_leave_but_those_of_nodes),
	CHECK_TEST_WITH(setup, teardown, nodes_trust_only_their_own),
	CHECK_TEST_WITH(setup, teardown, a_caller_without_a_name_is_not_root),
	CHECK_TEST_WITH(setup, teardown, only_a_closed_roster_has_passes),
	CHECK_TEST_WITH(setup, teardown, only_unused_tokens_expire),
	CHECK_TEST_WITH(setup, teardown, a_rotation_leaves_the_role_node_to_fresh_keys),
};
CHECK_MAIN(tests)
