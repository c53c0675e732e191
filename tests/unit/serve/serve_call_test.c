/* File calls: as whom a node runs them, and what the client does when nodes fail. */
#include "kv/wire.h"
#include "serve/serve_client.h"
#include "serve/serve_internal.h"
#include "tests/lib/fs_case.h"

static void only_a_machine_names_its_user(void)
{
	uint32_t wheel = 0, team = 8;
	struct fs_user root = {.cred.umask = 027, .groups = &wheel, .group_count = 1};
	struct net_who who = {
		.proof = NET_PROOF_UNIX, .uid = 6, .gid = 7, .groups = &team, .group_count = 1};
	struct kv_export export = {.uid = 4, .gid = 5, .read_only = true, .prefix = "p"};
	struct serve_user u = {.groups = BUF_INIT};

	CHECK_OK(serve__user_of(&who, NULL, &root, &u));
	CHECK_TRUE(u.fs.cred.uid == 6 && u.fs.cred.gid == 7 && u.fs.groups[0] == 8);
	who.proof = NET_PROOF_LOOPBACK;
	CHECK_ERR(serve__user_of(&who, NULL, &root, &u), ERR_ACCESS);
	who.proof = NET_PROOF_TLS;
	CHECK_OK(serve__user_of(&who, &export, &root, &u));
	CHECK_TRUE(u.fs.cred.uid == 4 && u.fs.cred.gid == 5 && u.fs.group_count == 0);
	CHECK_TRUE(u.fs.read_only && u.fs.prefix.len == 1 && u.fs.cred.umask == 027);
	export.uid = export.gid = KV_NO_UID;
	CHECK_TRUE(serve__user_of(&who, &export, &root, &u) == 0 && u.fs.cred.uid == 0);
	export.root_squash = true;
	CHECK_OK(serve__user_of(&who, &export, &root, &u));
	CHECK_TRUE(u.fs.cred.uid == 65534 && u.fs.cred.gid == 65534 && u.fs.groups[0] == 65534);
	root.cred.uid = KV_NO_UID;
	CHECK_ERR(serve__user_of(&who, &export, &root, &u), ERR_ACCESS);
	buf_release(&u.groups);
}

static void only_reads_name_a_snapshot(void)
{
	struct fs_kv_item it = {.path = slice_str("f")};
	struct serve_request q = {.call = {.items = &it, .count = 1}, .snapshot = "old"}, got;
	struct buf b = BUF_INIT;
	struct serve_room room;

	for (q.call.verb = FS_STAT; q.call.verb < FS_SWAP; q.call.verb++) {
		int err;

		buf_reset(&b);
		serve_request_encode(&b, &q);
		err = serve_request_decode(buf_slice(&b), &room, &got);
		CHECK_ERR(err, q.call.verb <= FS_LIST ? 0 : ERR_PROTO);
		CHECK_TRUE(err || strcmp(got.snapshot, "old") == 0);
	}
	buf_release(&b);
}

/* ---- two nodes that follow a script, with a letter for each request ---- */

static struct fs *store;
static const char *script; /* l: loses the answer; r: is not there; b: is busy; w: rewrites the file */
static char asked[16];	   /* the node of each request */
static uint8_t value[2 * FS_CALL_PART];

static void fill_file(uint8_t byte)
{
	memset(value, byte, sizeof(value));
	CHECK_OK(fs_kv_put(store, &fsc_cred, slice_str("f"), slice_of(value, sizeof(value)), false));
}

static int node_call(struct kv_transport *t, const char *address, uint8_t type,
		     const struct slice *parts, unsigned count, uint64_t deadline_ns, struct buf *reply)
{
	char fate = (char)(*script ? *script++ : '.');
	struct fs_answer a = {.ino = 0};
	struct buf body = BUF_INIT;
	struct serve_request q;
	struct serve_room room;

	CHECK(t && type == KV_FILE && count == 1 && deadline_ns && strlen(asked) + 1 < sizeof(asked));
	asked[strlen(asked)] = address[0];
	if (fate == 'r')
		return ERR_REFUSED;
	if (fate == 'w')
		fill_file(2);
	CHECK(serve_request_decode(parts[0], &room, &q) == 0);
	if (fate != 'b')
		serve_reply_encode(&body, q.behind ? 0 : fs_call_run_as(store, &q.user, &q.call, &a),
				   &a);
	kv_envelope_encode(reply, fate == 'b' ? ERR_BUSY : 0, 0, 0, buf_slice(&body));
	buf_release(&body);
	fs_answer_release(&a);
	return fate == 'l' ? ERR_CLOSED : 0;
}

static int play(struct fsx_mount *m, enum fs_verb verb, const char *fates, const char *nodes_asked)
{
	struct kv_layout_node nodes[] = {{1, "A"}, {2, "B"}};
	struct serve_client c = {.transport = &(struct kv_transport){.call = node_call},
				 .env = &m->x->env,
				 .layout = &(struct kv_layout){.nodes = nodes, .node_count = 2},
				 .timeout_ns = NS_PER_S};
	struct fs_kv_item it = {.path = slice_str("f"),
				.value = slice_of(value, verb == FS_PUT ? sizeof(value) : 0)};
	struct fs_answer a = {.ino = 0};
	int err;

	store = m->fs;
	script = fates;
	memset(asked, 0, sizeof(asked));
	fill_file(1);
	err = serve_call(&c, &(struct fs_call){.verb = verb, .items = &it, .count = 1}, &a);
	CHECK_SLICE_EQ(slice_str(asked), slice_str(nodes_asked));
	CHECK_TRUE(verb != FS_GET || slice_eq(buf_slice(&a.data), slice_of(value, sizeof(value))));
	fs_answer_release(&a);
	return err;
}

FSC_CASE(reads_go_to_the_next_node)
{
	CHECK_OK(play(m, FS_GET, ".l", "AAB"));
	CHECK_OK(play(m, FS_STAT, "rbl", "ABAB"));
}

FSC_CASE(parts_of_two_values_never_mix)
{
	CHECK_OK(play(m, FS_GET, ".w", "AAAA"));
}

FSC_CASE(a_change_begins_at_most_once)
{
	CHECK_ERR(play(m, FS_DEL, ".l", "AA"), ERR_TIMEOUT);
	CHECK_ERR(play(m, FS_PUT, "..l", "AAA"), ERR_TIMEOUT);
	CHECK_OK(play(m, FS_DEL, "l", "ABB"));
	CHECK_OK(play(m, FS_DEL, ".b.r", "AABBAA"));
	CHECK_OK(play(m, FS_PUT, ".l", "AABBB"));
}

static const struct check_test tests[] = {
	CHECK_TEST(only_a_machine_names_its_user),
	CHECK_TEST(only_reads_name_a_snapshot),
	CHECK_TEST(reads_go_to_the_next_node),
	CHECK_TEST(parts_of_two_values_never_mix),
	CHECK_TEST(a_change_begins_at_most_once),
};
CHECK_MAIN(tests)
