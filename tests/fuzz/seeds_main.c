/* Writes seeds into corpora: `seeds tests/fuzz/corpus`. Made by the encoders, so that fuzzers begin
 * behind the first checks. Each becomes a file seed-N of its target's folder. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "consensus/paxos.h"
#include "fs/format.h"
#include "kv/access/access_wire.h"
#include "kv/access/token.h"
#include "kv/layout.h"
#include "kv/node/node_wire.h"
#include "kv/node/transfer/snapshot_wire.h"
#include "kv/roster/steer.h"
#include "kv/scrub_wire.h"
#include "kv/wire.h"
#include "net/net.h"
#include "observe/recording/digest.h"
#include "serve/serve_wire.h"
#include "tests/fuzz/fuzz_txn.h"
#include "tests/lib/lease_text.h"
#include "tests/lib/txn_movers.h"
#include "tools/backup/backup_internal.h"

static const char *root;

/* Releases @b. The first byte of most inputs is a choice: @pick, when it is not negative. */
static void seed(const char *target, int pick, struct buf *b)
{
	static unsigned serial;
	char path[512];
	FILE *f;

	CHECK(buf_ok(b));
	snprintf(path, sizeof(path), "%s/%s", root, target);
	(void)mkdir(path, 0755);
	snprintf(path, sizeof(path), "%s/%s/seed-%u", root, target, serial++);
	f = fopen(path, "wb");
	if (!f) {
		perror(path);
		exit(1);
	}
	if (pick >= 0)
		fputc(pick, f);
	fwrite(b->data, 1, b->len, f);
	if (fclose(f) != 0) {
		perror(path);
		exit(1);
	}
	buf_release(b);
}

static void seed_text(const char *target, int pick, const char *text)
{
	struct buf b = BUF_INIT;

	buf_add_slice(&b, slice_str(text));
	seed(target, pick, &b);
}

static void frames(void)
{
	struct buf b = BUF_INIT;

	net_frame_encode(&b, 17, 0, 1, slice_str("body"));
	net_frame_encode(&b, 17, 1, 2, (struct slice){0});
	seed("frame", 3, &b);
	net_frame_encode(&b, 255, 0xffff, UINT64_MAX, slice_str("other"));
	seed("frame", 0x80, &b);
}

static void codec(void)
{
	struct buf b = BUF_INIT;
	static const uint8_t calls[16] = {0, 4, 5, 6, 7, 1, 2, 3};

	buf_add(&b, calls, sizeof(calls));
	enc_u64(&b, UINT64_MAX);
	enc_i64(&b, -5);
	enc_bool(&b, true);
	enc_str(&b, "text");
	enc_u64(&b, 2);
	enc_u64(&b, 100);
	seed("codec", -1, &b);
}

static void kv_bodies(void)
{
	struct kv_group_status g = {.group = 1, .leader = 2, .member_count = 3, .members = {1, 2, 3},
				    .note = "lags"};
	struct kv_node_status s = {.node = 1, .address = "127.0.0.1:7000", .version = "1",
				   .group_count = 1, .groups = &g};
	struct kv_acks acks = {.group = 1, .ballot = 65537, .slot = 9};
	struct kv_hello h = {.from = 1, .to = 2, .boot = 5, .count = 1, .acks = &acks, .mark = KV_LEVEL};
	struct kv_txn_frame t = {.to_group = 1, .from_group = 2, .bytes = slice_str("m")};
	struct kv_snapshot_request q = {.group = 1, .transfer = 7, .chunk = 2};
	struct kv_snapshot_reply r = {.transfer = 7, .chunk = 2, .applied = 9, .data = slice_str("d")};
	struct kv_watch_request w = {.version = 7, .wait_ns = 1000, .key = slice_str("key")};
	struct buf b = BUF_INIT;

	kv_envelope_encode(&b, ERR_NOT_LEADER, 2, 3, slice_str("body"));
	seed("kv_wire", 0, &b);
	kv_group_request_encode(&b, 3, slice_str("request"));
	seed("kv_wire", 1, &b);
	kv_node_status_encode(&b, &s);
	seed("kv_wire", 2, &b);
	kv_hello_encode(&b, &h);
	seed("kv_wire", 3, &b);
	kv_txn_frame_head(&b, &t);
	buf_add_slice(&b, t.bytes);
	seed("kv_wire", 4, &b);
	kv_snapshot_request_encode(&b, &q);
	seed("kv_wire", 5, &b);
	kv_snapshot_reply_encode(&b, &r);
	seed("kv_wire", 6, &b);
	kv_watch_request_encode(&b, &w);
	seed("kv_wire", 7, &b);
	kv_watch_reply_encode(&b, 7);
	seed("kv_wire", 8, &b);
	kv_stale_read_encode(&b, 5000, slice_str("part"));
	seed("kv_wire", 9, &b);
}

static void layouts(void)
{
	struct kv_layout_node nodes[3] = {{1, "127.0.0.1:1"}, {2, "127.0.0.1:2"}, {3, "[::1]:3"}};
	static const uint8_t cluster[KV_CLUSTER_ID_SIZE] = {1, 2, 3};
	struct kv_layout l;
	struct buf b = BUF_INIT;
	struct msg m;

	for (uint32_t replicas = 1; replicas <= 3; replicas += 2) {
		CHECK(kv_layout_make(&l, cluster, nodes, 3, 2, replicas, &m) == 0);
		buf_add(&b, "\x01\x00", 2); /* a key, then the layout */
		kv_layout_encode(&b, &l);
		seed("kv_layout", -1, &b);
		kv_layout_release(&l);
	}
}

static void consensus(void)
{
	struct paxos_entry *e = paxos_entry_new(PAXOS_COMMANDS, 65537, 5, 1, slice_str("command"));
	struct buf b = BUF_INIT;

	for (uint8_t type = PAXOS_PREVOTE; type <= PAXOS_TIMEOUT_NOW; type++) {
		struct paxos_message m = {.type = type, .group = 1, .from = 1, .to = 2, .epoch = 1,
					  .ballot = 65537, .first = 5, .entries = &e};

		m.count = type == PAXOS_ACCEPT || type == PAXOS_PROMISE || type == PAXOS_LEARN;
		paxos_message_encode(&m, &b);
		seed("paxos_wire", 0, &b);
	}
	paxos_entry_encode(e, &b);
	seed("paxos_wire", 1, &b);
	paxos_entry_unref(e);
}

/* A few hundred pseudo-random bytes, from which the makers of fuzz_txn.c make everything. */
static void transactions(void)
{
	uint8_t bytes[256];
	uint32_t x = 12345;

	for (unsigned i = 0; i < 24; i++) {
		struct buf b = BUF_INIT, item = BUF_INIT;
		struct fuzz_in in = {.left = slice_of(bytes, sizeof(bytes))};

		for (size_t k = 0; k < sizeof(bytes); k++)
			bytes[k] = (uint8_t)((x = x * 1664525 + 1013904223) >> 24);
		bytes[0] = (uint8_t)i;
		if (i % 3 == 0)
			fuzz_txn_command(&in, &b);
		else if (i % 3 == 1)
			fuzz_txn_message(&in, &b);
		else
			fuzz_txn_part(&in, &b, true);
		buf_add_slice(&item, buf_slice(&b));
		seed("txn_wire", (int)(i % 3), &b);
		if (i % 3 < 2) { /* as an operation of the machine */
			buf_add_u8(&b, i % 3 ? 5 : 0);
			fuzz_put_item(&b, buf_slice(&item));
			seed("tsm", -1, &b);
		}
		buf_release(&item);
	}
}

static void replies(void)
{
	struct reply_head done = {.stamp = 5},
			  failed = {.status = ERR_CONDITION, .failed = 1,
				    .current = {.version = 3, .value = slice_str("v")}};
	struct reply_value v = {.version = 3, .value = slice_str("value")};
	struct buf r = BUF_INIT, b = BUF_INIT;

	txn__reply_head(&r, &done);
	enc_u64(&r, REPLY_GET);
	enc_u64(&r, 0);
	txn__reply_value(&r, &v);
	enc_u64(&r, REPLY_SCAN);
	enc_u64(&r, 1);
	enc_u64(&r, REPLY_ITEM_REF);
	enc_str(&r, "key");
	enc_u64(&r, 1);
	enc_str(&r, "value");
	txn__reply_value(&r, &v);
	enc_u64(&r, REPLY_DONE);
	enc_u64(&r, REPLY_NUMBER);
	enc_u64(&r, 0);
	enc_u64(&r, 77);
	fuzz_put_item(&b, buf_slice(&r));
	buf_reset(&r);
	txn__reply_head(&r, &failed);
	fuzz_put_item(&b, buf_slice(&r));
	buf_release(&r);
	seed("txn_reply", 0x22, &b);
}

static void records(void)
{
	struct fs_inode i = {.perm = 0755, .type = FS_T_DIR, .nlink = 2, .parent = 1, .data_id = 9};
	struct fs_dentry d = {.ino = 5, .type = FS_T_FILE, .tie = 3};
	struct fs_reap r = {.what = FS_REAP_DATA, .session = 4, .since_ns = 5};
	struct fs_system s = {.version = FS_FORMAT_VERSION, .hash_key = {1, 2}};
	struct buf b = BUF_INIT;
	struct fs_key k;

	buf_resize(&b, FS_INODE_SIZE);
	fs__inode_encode(b.data, &i);
	seed("fs_format", 0, &b);
	buf_resize(&b, FS_DENTRY_SIZE);
	fs__dentry_encode(b.data, &d);
	seed("fs_format", 1, &b);
	buf_resize(&b, FS_REAP_SIZE);
	fs__reap_encode(b.data, &r);
	seed("fs_format", 2, &b);
	buf_resize(&b, FS_SYSTEM_SIZE);
	fs__system_encode(b.data, &s);
	seed("fs_format", 3, &b);
	fs__key_dentry(&k, 5, 77, slice_str("name"));
	buf_add_slice(&b, fs__key_slice(&k));
	seed("fs_format", 4, &b);
	buf_add(&b, k.b, k.len);
	seed("fs_format", 5, &b);
}

static void texts(void)
{
	static const struct {
		int pick;
		const char *text;
	} of_config[] = {
		{0, "1000"}, {1, "64K"}, {1, "18446744073709551615"}, {2, "1.5"}, {2, "1e9"},
		{3, "127.0.0.1:7000"}, {3, "[::1]:7000"}, {3, "unix:/tmp/x"},
		{4, "127.0.0.1:7000,[::1]:7001,,127.0.0.1:1"},
		{5, "ro,noatime,timeout=1.5,max_background=64,fsname=x,sync,_netdev,x-y=z,dev"},
	};

	for (size_t i = 0; i < sizeof(of_config) / sizeof(of_config[0]); i++)
		seed_text("config", of_config[i].pick, of_config[i].text);
}

static void files(void)
{
	struct kv_acks acks = {.group = 1, .ballot = 65537, .slot = 9};
	struct kv_hello h = {.from = 1, .to = 2, .to_boot = 5, .count = 1, .acks = &acks};
	struct buf b = BUF_INIT, one = BUF_INIT;

	enc_u64(&b, 1);
	enc_u64(&b, UINT64_MAX);
	enc_u64(&b, 1700000000);
	seed("files", 0x80, &b);
	kv_hello_encode(&one, &h);
	enc_u64(&b, 1);
	enc_bytes(&b, buf_slice(&one));
	seed("files", 0x81, &b);
	buf_release(&one);
	seed_text("files", 2, "{\"groups\": 4, \"mount\": \"/mnt\", \"nodes\": [{\"id\": 1, "
			      "\"address\": \"127.0.0.1:7000\"}, {\"id\": 2, \"address\": \"\"}]}");
	seed_text("files", 2, "{\"groups\": 1, \"mount\": null, \"nodes\": []}");
	seed_text("files", 3, "127.0.0.1:7000,127.0.0.1:7001\n");
	seed_text("files", 4, "1234 567890\n");
}

static void leased_call(enum kv_leased_op op, const char *words)
{
	struct kv_leased q = {.op = op, .sent_ns = 1, .wishes = lease_wishes("5Dx 5D..5E/2")};
	struct txn_part part = {.group = 1};
	struct tsm_request r = {.client = 3, .sequence = 1, .parts = &part, .part_count = 1};
	struct buf b = BUF_INIT, body = BUF_INIT;
	struct txn_mini m;

	lease_mini(&m, words);
	part.body = txh_part(&m);
	r.home = lease_key(words);
	kv_leased_encode(&body, &q);
	if (op == KV_LEASED_EXEC)
		tsm_request_encode(&r, &body);
	else
		buf_add_slice(&body, buf_slice(&part.body));
	buf_add_u8(&b, 0);
	fuzz_put_item(&b, buf_slice(&body));
	seed("kv_leased", 0x1a, &b); /* another holder writes first */
	buf_release(&body);
	buf_release(&part.body);
	txn_mini_release(&m);
}

static void leases(void)
{
	struct kv_news n = {.facts = lease_facts("5D..5E 5Dx=a 5Dy? 5Da..5Dz 6I- 5? 7I=b ?")};
	struct buf b = BUF_INIT;

	kv_news_encode(&b, &n);
	seed("kv_news", -1, &b);
	buf_add_slice(&b, n.facts);
	seed("kv_news", -1, &b);
	leased_call(KV_LEASED_READ, "5I");
	leased_call(KV_LEASED_EXEC, "5I=a 6..7-");
	seed_text("kv_leased", -1, "\x12\x29\x31\x39\x82\x33\x0c\x47\x42\x06\x62\x43");
}

/* A moment later. Releases @item. */
static void add_timed(struct buf *b, struct buf *item)
{
	buf_add_u8(b, 1);
	fuzz_put_item(b, buf_slice(item));
	buf_release(item);
}

static void add_reports(struct buf *b, uint64_t epoch, struct kv_members members)
{
	for (uint32_t id = 1; id <= 4; id++) {
		struct kv_group_report g = {KV_HOLDS_STATE, .epoch = epoch, .members = members,
					    .level = (uint32_t)epoch, .settled = true,
					    .serving = id == 1};
		struct kv_shard_report shard = {0, KV_PLACES, 9, 9, {1, 4}, {KV_NO_PLACE, 0}, 1};
		struct kv_report r = {.level = KV_LEVEL,   .mark = KV_LEVEL,  .node = id,
				      .roster_version = 9, .roster_saved = 9, .groups = &g,
				      .group_count = 1,	   .shards = &shard,  .shard_count = 1};
		struct buf item = BUF_INIT;

		r.account = (struct kv_account){.known = id == 1, .sharers = 1, .writable = 1 << 30};
		kv_report_encode(&item, &r);
		add_timed(b, &item);
	}
}

static void file_calls(void)
{
	struct fs_kv_item items[] = {{.path = slice_str("a/b")}, {.path = slice_str("c")}};
	struct serve_request q = {.user = {.groups = (uint32_t[]){7}, .group_count = 1}};
	struct buf b = BUF_INIT;

	for (enum fs_verb v = FS_WATCH; v <= FS_SWAP; v++) {
		q.call = (struct fs_call){.verb = v, .items = items, .count = v == FS_SWAP ? 2 : 1};
		serve_request_encode(&b, &q);
		seed("file_call", -1, &b);
	}
	q = (struct serve_request){.call = {FS_GET, items, 1}, .snapshot = "s"};
	serve_request_encode(&b, &q);
	seed("file_call", -1, &b);
	serve_reply_encode(&b, 0, &(struct fs_answer){.ino = 1});
	seed("file_call", -1, &b);
}

static void digests(void)
{
	static const struct digest g = {.name = "host:/mnt",
					.window_ns = 9,
					.call_count = 1,
					.dir_count = 1,
					.txns = {1, 2, 3},
					.cache = "fsync",
					.record_count = 2,
					.records = {{.call = "read", .path = "/\xff", .wait_count = 2}}};
	struct buf b = BUF_INIT;

	digest_encode(&b, &g);
	seed("digest", -1, &b);
}

static void rosters(void)
{
	struct kv_roster_node nodes[] = {
		{1, .address = "a"}, {2, .address = "b"}, {3, .address = "c"}, {4, .address = "d"}};
	struct kv_roster_group g = {.epoch = 2, .members = {3, {1, 2, 3}}};
	struct kv_roster r = {.version = 3, .replicas = 3, .balance = true, .nodes = nodes, 4, &g, 1};

	for (unsigned op = KV_STEER_JOIN; op <= KV_STEER_REPLICAS; op++) {
		struct kv_steer q = {op,	  .node = 3,
				     .number = 1, .members = {3, {1, 2, 4}},
				     .birth = 1,  .address = "e"};
		struct buf b = BUF_INIT, item = BUF_INIT;

		q.number = op == KV_STEER_FINISH ? KV_LEVEL : q.number;
		r.level = op == KV_STEER_FINISH ? 1 : KV_LEVEL_ROSTER;
		kv_roster_encode(&item, &r);
		fuzz_put_item(&b, buf_slice(&item));
		add_reports(&b, 2, g.members);
		buf_reset(&item);
		kv_steer_encode(&item, &q);
		add_timed(&b, &item);
		add_reports(&b, 3, q.members);
		seed("kv_roster", -1, &b);
	}
}

static void add_item(struct buf *b, struct buf *item)
{
	fuzz_put_item(b, buf_slice(item));
	buf_release(item);
}

static void passes(void)
{
	static const enum kv_access_op ops[] = {KV_ACCESS_CLOSE, KV_ACCESS_REVOKE, KV_ACCESS_GRANT};
	struct kv_pass all[] = {{2, .role = KV_ROLE_ADMIN, .key = {{1}}, .name = "a"},
				{2, .role = KV_ROLE_USER, .token = {{2}}, .name = "b"}};
	struct kv_access with = {.cluster = {{9}}, .passes = all, 2, &(struct kv_adopted){7, 0}, 1};
	struct buf b = BUF_INIT, item = BUF_INIT;

	for (unsigned i = 0; i < 3; i++) {
		kv_access_request_encode(&item, &(struct kv_access_request){ops[i], with, 0});
		add_item(&b, &item);
		fuzz_put_item(&b, slice_str("\2\3"));
	}
	kv_who_encode(&item, &(struct kv_who){.pass = all[1]});
	add_item(&b, &item);
	kv_visitor_encode(&item, &(struct kv_visitor){.address = "a", .present.name = "b"});
	add_item(&b, &item);
	seed("kv_access", -1, &b);
}

static void keys(void)
{
	struct net_secret secret = {{1}};
	struct kv_keyfile k = {&secret, net_secret_public(&secret), "a:1", &secret,
			       .creator = {{1}}, .next_secret = &secret, .next_number = 1};
	struct kv_token t = {k.cluster, &secret, "a:1"};
	char text[KV_KEYFILE_SIZE];
	struct buf b = BUF_INIT;

	fuzz_put_item(&b, slice_of(text, kv_keyfile_format(&k, text)));
	fuzz_put_item(&b, slice_of(text, kv_token_format(&t, text)));
	seed("kv_access", -1, &b);
}

static void scrubs(void)
{
	struct kv_scrub_command c = {.record = {.running = true, .note_count = 2}, .limit = 9};
	struct buf b = BUF_INIT;

	c.record.notes[1] = (struct kv_scrub_note){2, KV_SCRUB_DIVERGED, KV_SCRUB_AWAITED, true};
	kv_scrub_command_encode(&b, &c);
	seed("kv_scrub", -1, &b);
	kv_scrub_vote_encode(&b, &(struct kv_scrub_vote){.kind = KV_VOTE_DIGEST, .end.len = 3});
	seed("kv_scrub", -1, &b);
}

static void manifests(void)
{
	const struct fs_tree_run runs[] = {{0, 100}, {65536, 7}};
	const struct fs_tree_xattr x = {slice_str("user.a"), slice_str("b")};
	const struct fs_tree_entry all[] = {
		{.attr.mode = S_IFDIR},
		{.name = slice_str("d"), 1, .attr.mode = S_IFDIR, .xattrs = &x, 1},
		{.name = slice_str("f"), 2, .attr = {.mode = S_IFREG, .size = 70000}, .runs = runs, 2},
		{.name = slice_str("g"), 2, .attr.mode = S_IFREG, .link = ""},
		{.name = slice_str("l"), 1, .attr.mode = S_IFLNK, .target = slice_str("..")},
	};
	struct buf b = BUF_INIT;

	backup__put_head(&b, BACKUP_FORMAT,
			 &(struct backup_head){.id = 2, .base = 1, .sequence = 1, .entries = 5});
	for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++)
		backup__put_entry(&b, BACKUP_FORMAT, &all[i],
				  &(struct backup_contents){.place = {1, 0, 0, true}});
	seed("manifest", -1, &b);
}

static void add_all_serving(struct buf *b, const struct kv_roster *r)
{
	struct kv_group_report groups[4];
	struct kv_report report = {.level = KV_LEVEL, .mark = KV_LEVEL, .node = 1, .groups = groups};
	struct buf item = BUF_INIT;

	for (; report.group_count < r->group_count; report.group_count++)
		groups[report.group_count] =
			(struct kv_group_report){KV_HOLDS_STATE, .epoch = 2, .members = {1, {1}},
						 .level = KV_LEVEL, .serving = true};
	kv_report_encode(&item, &report);
	add_timed(b, &item);
}

/* Each request of level 3 meets a map with a born group and a merge under way. */
static void reshaped_rosters(void)
{
	const struct kv_roster_group first = {.epoch = 2, .members = {1, {1}}};
	struct kv_roster_group groups[] = {first, first, first, first};
	struct kv_shard shards[] = {{0, 1}, {8, 2}, {16, 1}, {24, 1}};
	struct kv_roster r = {.version = 9,
			      .level = KV_LEVEL_ROSTER,
			      .replicas = 1,
			      .nodes = &(struct kv_roster_node){1, .address = "a"},
			      .node_count = 1,
			      .groups = groups,
			      .group_count = 4,
			      .reshaped = true,
			      .shards = shards,
			      .shard_count = 4,
			      .moves = &(struct kv_shard_move){9, 8, 16, 2, 1, .joins = 8},
			      .move_count = 1};
	const struct kv_steer requests[] = {
		{KV_STEER_SPLIT, .from = 16, .number = 20, .to = 24},
		{KV_STEER_MERGE, .from = 16, .number = 20, .to = 24},
		{KV_STEER_SWITCHED, .group = 2, .move = 9},
		{KV_STEER_ENDED, .group = 2, .move = 9},
		{KV_STEER_MOVE, .from = 16, .to = 24, .group = 3},
		{KV_STEER_MOVE, .from = 16, .to = 24, .group = 1},
		{KV_STEER_DRAIN_GROUP, .group = 2, .number = 1},
		{KV_STEER_GROUPS, .from = 4, .number = 5, .move = 7}};
	struct buf b = BUF_INIT, item = BUF_INIT;

	groups[3].founders = first.members;
	groups[3].first_epoch = 2;
	kv_roster_encode(&item, &r);
	add_item(&b, &item);
	kv_papers_encode(&item, &(struct kv_papers){slice_str("b"), slice_str("r")});
	add_timed(&b, &item);
	add_all_serving(&b, &r);
	for (size_t i = 0; i < sizeof(requests) / sizeof(requests[0]); i++) {
		kv_steer_encode(&item, &requests[i]);
		add_timed(&b, &item);
	}
	seed("kv_roster", -1, &b);
}

static void pages(void)
{
	struct buf b = BUF_INIT;
	struct dec d;

	txm_setup();
	txm_vacate_target();
	for (unsigned i = 0; i < 2; i++) {
		(void)txm_put(txm.source, txm_key(TXM_FROM, 'T', "a"), "value");
		(void)txm_put(txm.source, txm_key(TXM_FROM, FS_KIND_BLOCK, "a"), "block");
		(void)txm_put(txm.source, txm_key(TXM_FROM, FS_KIND_BLOCK, "b"), i ? NULL : "gone");
		txm_pin(i + 1, false);
	}
	txm_begin();
	fuzz_put_item(&b, txm.source->is.parcel);
	while (txm_read_page() == 0 && !txm.page.empty && txm_tell(TSM_MOVE_IMPORT) == 0) {
		dec_init(&d, txm.page.bytes);
		(void)dec_bytes(&d, SIZE_MAX);
		(void)dec_bytes(&d, SIZE_MAX);
		fuzz_put_item(&b, dec_rest(&d));
	}
	seed("tsm_move", -1, &b);
	txm_teardown();
}

int main(int argc, char **argv)
{
	if (argc != 2) {
		fprintf(stderr, "seeds DIRECTORY\n");
		return 2;
	}
	root = argv[1];
	frames();
	codec();
	kv_bodies();
	layouts();
	consensus();
	transactions();
	replies();
	records();
	file_calls();
	texts();
	files();
	leases();
	rosters();
	passes();
	keys();
	digests();
	scrubs();
	manifests();
	reshaped_rosters();
	pages();
	return 0;
}
