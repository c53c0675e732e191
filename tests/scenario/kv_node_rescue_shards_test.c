/* Real nodes are rescued after their groups and shards have changed, and amid a move. */
#include <stdio.h>
#include <unistd.h>

#include "base/err.h"
#include "consensus/paxos.h"
#include "kv/roster/report.h"
#include "kv/roster/rescue.h"
#include "kv/shard_mover.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"
#include "wal/wal.h"
#include "wal/wal_device.h"

#define SHARD_END (KV_PLACES / KV_SHARDS_PER_GROUP) /* of the first one, which has `key` */

static struct kvf f;
static struct slice key;
static uint32_t doomed_founding; /* the group at which the command dies; 0: none */
#define AFTER_ALL_GROUPS GROUPS_MAX

/* ---- the operator ---- */

static bool is_granted(struct kvf *k, void *ctx)
{
	return kvf_steer(k, ctx) == 0;
}

static void steer(struct kv_steer q)
{
	CHECK_TRUE(kvf_wait(&f, is_granted, &q));
}

/* Takes the layout of node 1, too. */
static bool is_steady(struct kvf *k, void *ctx)
{
	struct buf reply = BUF_INIT;
	struct kv_roster r = {0};
	struct kv_papers papers;
	bool steady = kvf_call(k, 1, KV_PAPERS, (struct slice){0}, NS_PER_S, &reply, NULL) == 0 &&
		      kv_papers_decode(buf_slice(&reply), &papers) == 0 &&
		      kv_roster_decode(papers.roster, &r) == 0;

	if (steady)
		kv_roster_update_layout(&r, &k->layout);
	steady = steady && r.move_count == 0 && r.shards[0].group == *(const uint32_t *)ctx;
	kv_roster_release(&r);
	buf_release(&reply);
	return steady;
}

static void await_owner(uint32_t group)
{
	CHECK_TRUE(kvf_wait(&f, is_steady, &group));
}

static void move_to(uint32_t group)
{
	steer((struct kv_steer){KV_STEER_MOVE, .to = SHARD_END, .group = group});
	await_owner(group);
}

static bool is_placed(struct kvf *k, void *ctx)
{
	const struct kv_steer *q = ctx;
	const struct kv_layout_group *g;

	await_owner(1);
	g = kv_layout_group(&k->layout, q->group);
	return g && g->member_count == q->members.count &&
	       memcmp(g->members, q->members.ids, sizeof(*g->members) * g->member_count) == 0;
}

static void place(uint32_t group, struct kv_members members)
{
	struct kv_steer q = {KV_STEER_MEMBERS, .group = group, .members = members};

	steer(q);
	CHECK_TRUE(kvf_wait(&f, is_placed, &q));
}

static void put(const char *value)
{
	CHECK_OK(kvf_put(&f, key, slice_str(value)));
}

static bool is_served(struct kvf *k, void *ctx)
{
	return kvf_get(k, key, ctx) == 0;
}

static void check_value(const char *want)
{
	struct buf value = BUF_INIT;

	CHECK_TRUE(kvf_wait(&f, is_served, &value));
	CHECK_SLICE_EQ(buf_slice(&value), slice_str(want));
	buf_release(&value);
}

static bool has_dropped_group_2(struct kvf *k, void *ctx)
{
	struct kv_report r = {0};
	bool dropped = kvf_report(k, 1, NS_PER_S, &r) == 0 &&
		       kv_report_group(&r, 2)->holds == KV_HOLDS_NOTHING;

	(void)ctx;
	kv_report_release(&r);
	return dropped;
}

/* Group 2 is born, and only node @alone has it. */
static void begin(uint32_t alone)
{
	static uint8_t bytes[64];

	f.stays_open = true;
	kv_transport_net_fail_fast(f.transport);
	CHECK_OK(kvf_init(&f, 1, 3));
	steer((struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL_FLOOR});
	steer((struct kv_steer){.op = KV_STEER_BALANCE});
	key = kvf_key(&f, 1, "k", bytes);
	put("old");
	steer((struct kv_steer){KV_STEER_GROUPS, .number = 2});
	place(2, (struct kv_members){1, {alone}});
	if (alone != 1) /* a rescue refuses if a copy goes between its survey and its start */
		CHECK_TRUE(kvf_wait(&f, has_dropped_group_2, NULL));
	f.leader[2] = alone;
}

static int call_until_doom(struct kv_transport *t, const char *address, uint8_t type,
			   const struct slice *parts, unsigned count, uint64_t deadline_ns,
			   struct buf *reply)
{
	struct kv_rescue_request q;

	(void)t;
	CHECK_OK(kv_rescue_request_decode(parts[0], &q));
	if (doomed_founding && q.op == KV_RESCUE_FOUND && q.group == doomed_founding)
		return ERR_INTERRUPTED;
	if (doomed_founding == AFTER_ALL_GROUPS && q.op == KV_RESCUE_RELEASE)
		return ERR_INTERRUPTED;
	return f.transport->call(f.transport, address, type, parts, count, deadline_ns, reply);
}

/* Of nodes 2 and 3. Returns what the operator is told about the first shard. */
static struct kv_rescue_shard rescue(void)
{
	struct kv_transport mortal = {.call = call_until_doom};
	struct kv_rescue_config cfg = {&mortal, loop_env(f.loop), f.nodes[1].address, KVF_DEADLINE_NS,
				       .dead.has = {[2] = true, true}, .empty.has[2] = true};
	struct kv_rescue_shard shown = {0};
	struct kv_rescue *r;

	CHECK_OK(kv_rescue_survey(&cfg, &r, NULL));
	CHECK_TRUE(kv_rescue_next_shard(r, &shown));
	CHECK_OK(kv_rescue_gather(r, NULL));
	CHECK_ERR(kv_rescue_finish(r, NULL), doomed_founding ? ERR_INTERRUPTED : 0);
	kv_rescue_free(r);
	return shown;
}

/* ---- stories ---- */

static bool is_taken;

static enum kv_mover_wish until_taken(struct kv_mover *m)
{
	(void)m;
	return is_taken ? KV_MOVER_STOP : KV_MOVER_GO_ON;
}

static int taken(struct kv_mover *m)
{
	(void)m;
	is_taken = true;
	return ERR_INTERRUPTED;
}

/* No roster has this move. */
static int move_until_taken(void)
{
	struct kv_client_config cfg = {.endpoints = f.nodes[1].address,
				       .transport = f.transport,
				       .env = loop_env(f.loop),
				       .fibers = loop_fibers(f.loop),
				       .timeout_ns = KVF_DEADLINE_NS,
				       .connect_timeout_ns = KVF_DEADLINE_NS,
				       .name = "mover"};
	struct kv_mover m = {1000, 0, SHARD_END, 1, 2, .wish = until_taken, .switched = taken};
	struct kv_client *c;
	int err;

	is_taken = false;
	CHECK_OK(kv_client_open(&cfg, &c, NULL));
	err = kv_shard_move(c, &m);
	kv_client_close(c);
	return err;
}

static int examine(uint32_t group, struct kv_remains *out)
{
	struct kv_rescue_request q = {KV_RESCUE_EXAMINE, .halt.dead.has = {[2] = true, true},
				      .group = group, .mark = KV_LEVEL};
	struct buf b = BUF_INIT, reply = BUF_INIT;
	int err;

	kv_rescue_request_encode(&b, &q);
	err = kvf_call(&f, 1, KV_RESCUE, buf_slice(&b), KVF_DEADLINE_NS, &reply, NULL);
	if (!err)
		err = kv_remains_decode(buf_slice(&reply), out);
	buf_release(&b);
	buf_release(&reply);
	return err;
}

static void leftover_story(struct kvf *k)
{
	struct kv_rescue_shard s;

	begin(2);
	CHECK_ERR(move_until_taken(), ERR_INTERRUPTED);
	f.layout.shards[0].group = 2;
	put("new");
	CHECK_TRUE(kvf_wait_equal(k, 1));
	kvf_kill(k, 2);
	kvf_kill(k, 3);

	doomed_founding = 2;
	s = rescue();
	CHECK_TRUE(s.to == SHARD_END && s.group == 1 && s.fate == KV_SHARD_OUTDATED);
	doomed_founding = 0;
	CHECK_U64_EQ(rescue().group, 1);
	await_owner(1);
	check_value("old");
	CHECK_ERR(move_until_taken(), ERR_STALE);
	move_to(2);
	check_value("old");
}

static void a_leftover_replaces_a_lost_target(void)
{
	kvf_open(&f, 3, NULL);
	kvf_run(&f, leftover_story);
	kvf_close(&f);
}

static void stale_story(struct kvf *k)
{
	struct kv_rescue_shard s;
	struct buf value = BUF_INIT;
	struct kvf_node stale;

	begin(4);
	place(0, (struct kv_members){3, {2, 3, 4}});
	place(1, (struct kv_members){3, {1, 2, 3}});
	CHECK_TRUE(kvf_leader(k, 1) != 0);
	kvf_kill(k, 1);
	stale = f.nodes[1]; /* node 4 stands in as the operator's endpoint */
	memcpy(f.nodes[1].address, f.nodes[4].address, sizeof(stale.address));
	move_to(2);
	put("new");
	f.nodes[1] = stale;
	kvf_kill(k, 2);
	kvf_kill(k, 3);
	CHECK_OK(kvf_start(k, 1));

	s = rescue();
	CHECK_TRUE(s.to == SHARD_END && s.group == 2 && s.fate == KV_SHARD_KEPT);
	await_owner(2);
	check_value("new");
	f.layout.shards[0].group = 1;
	for (int i = 0; i < 2; i++)
		CHECK_ERR(kvf_get(k, key, &value), ERR_WRONG_SHARD);
	buf_release(&value);
	move_to(1);
	check_value("new");
}

static void a_stale_source_gives_its_shard_up(void)
{
	kvf_open(&f, 4, NULL);
	kvf_run(&f, stale_story);
	kvf_close(&f);
}

static bool tells_version(struct kvf *k, void *ctx)
{
	struct buf reply = BUF_INIT;
	struct kv_papers papers;
	bool told = kvf_call(k, 1, KV_PAPERS, (struct slice){0}, NS_PER_S, &reply, NULL) == 0 &&
		    kv_papers_decode(buf_slice(&reply), &papers) == 0;

	if (told)
		*(uint64_t *)ctx = kv_roster_version_of(papers.roster);
	buf_release(&reply);
	return told;
}

static uint64_t roster_version(void)
{
	uint64_t version = 0;

	CHECK_TRUE(kvf_wait(&f, tells_version, &version));
	return version;
}

/* An older file stands for a roster that meta applies while the node is halted. */
static void halted_story(struct kvf *k)
{
	char file[256], older[256];
	uint64_t newest;

	begin(2);
	snprintf(file, sizeof(file), "%s/roster", f.nodes[1].dir);
	snprintf(older, sizeof(older), "%s/older", f.root);
	kvf_copy(file, older);
	steer((struct kv_steer){KV_STEER_SPLIT, .number = 1, .to = SHARD_END});
	CHECK_TRUE(kvf_wait_equal(k, 0));
	newest = roster_version();
	kvf_kill(k, 2);
	kvf_kill(k, 3);
	doomed_founding = 1;
	(void)rescue();
	doomed_founding = 0;
	kvf_kill(k, 1);
	kvf_copy(older, file);
	snprintf(file, sizeof(file), "%s/roster.copy", f.nodes[1].dir);
	kvf_remove(file);
	CHECK_OK(kvf_start(k, 1));
	CHECK_TRUE(roster_version() < newest);
}

static void a_halted_node_takes_no_roster_from_metas_state(void)
{
	kvf_open(&f, 3, NULL);
	kvf_run(&f, halted_story);
	kvf_close(&f);
}

static bool has_no_group_2(struct kvf *k, void *ctx)
{
	struct kv_remains x;

	(void)k, (void)ctx;
	return examine(2, &x) == 0 && !x.sound;
}

static int ignore_record(void *ctx, const struct wal_record *r)
{
	(void)ctx, (void)r;
	return 0;
}

/* As if node 1 had heard the leader of the next epoch before it applied the STOP. */
static void promise_in_a_later_epoch(void)
{
	struct wal_config cfg = {.segment_size = f.cfg.segment_bytes, .size_max = UINT64_MAX};
	struct wal_record promise = {WAL_PROMISE, .group = 2,
				     .ballot = PAXOS_BALLOT(20ULL << PAXOS_EPOCH_SHIFT, 2)};
	char path[sizeof(f.nodes[1].dir) + 8];
	struct wal *w;

	snprintf(path, sizeof(path), "%s/log", f.nodes[1].dir);
	CHECK_OK(wal_device_dir(path, &cfg.device, NULL));
	CHECK_OK(wal_open(&cfg, ignore_record, NULL, &w, NULL));
	(void)wal_append(w, &promise);
	wal_close(w);
	wal_device_free(cfg.device);
}

static bool exists(struct kvf *k, void *path)
{
	(void)k;
	return access(path, F_OK) == 0;
}

static bool answers(struct kvf *k, void *ctx)
{
	(void)k, (void)ctx;
	return examine(0, &(struct kv_remains){}) == 0;
}

/* Node 1 dies when the new state is on its disk, and the note of the lost one still is. */
static void die_after_founding(void)
{
	char note[sizeof(f.nodes[1].dir) + 16], copy[sizeof(f.root) + 16];

	snprintf(note, sizeof(note), "%s/damaged", f.nodes[1].dir);
	snprintf(copy, sizeof(copy), "%s/damaged", f.root);
	CHECK_TRUE(kvf_wait(&f, exists, note));
	kvf_copy(note, copy);
	doomed_founding = AFTER_ALL_GROUPS;
	CHECK_U64_EQ(rescue().group, 1);
	doomed_founding = 0;
	kvf_kill(&f, 1);
	kvf_copy(copy, note);
	snprintf(note, sizeof(note), "%s/damaged.copy", f.nodes[1].dir);
	kvf_remove(note);
	CHECK_OK(kvf_start(&f, 1));
	CHECK_TRUE(kvf_wait(&f, answers, NULL));
}

static void lose_the_tombstone(struct kvf *k)
{
	begin(1);
	move_to(2);
	move_to(1);
	place(2, (struct kv_members){1, {2}});
	CHECK_TRUE(kvf_wait(k, has_no_group_2, NULL));
	CHECK_TRUE(kvf_wait_equal(k, 1));
	CHECK_INT_EQ(kvf_stop(k, 1), 0);
	kvf_kill(k, 2);
	kvf_kill(k, 3);
	promise_in_a_later_epoch();
	CHECK_OK(kvf_start(k, 1));
	CHECK_TRUE(kvf_wait(k, answers, NULL));
}

static void use_group_2_after_a_rescue(void)
{
	CHECK_U64_EQ(rescue().group, 1);
	move_to(2);
	check_value("old");
}

static void tombstone_story(struct kvf *k)
{
	lose_the_tombstone(k);
	die_after_founding();
	use_group_2_after_a_rescue();
}

static void former_member_story(struct kvf *k)
{
	lose_the_tombstone(k);
	use_group_2_after_a_rescue();
}

static void a_former_member_serves_without_a_restart(void)
{
	kvf_open(&f, 3, NULL);
	kvf_run(&f, former_member_story);
	kvf_close(&f);
}

static void a_group_starts_anew_over_its_tombstone(void)
{
	kvf_open(&f, 3, NULL);
	kvf_run(&f, tombstone_story);
	kvf_close(&f);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_group_starts_anew_over_its_tombstone),
	CHECK_TEST(a_former_member_serves_without_a_restart),
	CHECK_TEST(a_leftover_replaces_a_lost_target),
	CHECK_TEST(a_stale_source_gives_its_shard_up),
	CHECK_TEST(a_halted_node_takes_no_roster_from_metas_state),
};

CHECK_MAIN(tests)
