/* Real nodes with damaged replicas and broken engines, whose peers cannot help, or not yet. */
#include <fcntl.h>
#include <glob.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/err.h"
#include "kv/engine/engine.h"
#include "kv/node/node_internal.h"
#include "kv/roster/rescue.h"
#include "kv/scrub_wire.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"
#include "tests/lib/kv_verdicts.h"
#include "tests/lib/repair_case.h"
#include "tests/lib/spoil.h"

#define RESUMED "group=1: no repair is possible now; this replica serves"
#define WAITS	"runs without compaction until"
#define GOES	"it restarts, and rebuilds"

/* ---- sources ---- */

static bool log_is_cut(struct kvf *k, void *ctx)
{
	return kvf_cut_log(k, *(uint32_t *)ctx, 1) > 30;
}

static void stale_story(struct kvf *k)
{
	begin();
	kvf_kill(k, 1);
	put_some(50);
	for (uint32_t id = 2; id <= 3; id++)
		CHECK_TRUE(kvf_wait(k, log_is_cut, &id));
	stop_all();
	CHECK_OK(kvf_start(k, 1));
	start_damaged(2, KV_DIVERGED);
	CHECK_TRUE(kvf_wait_logged(k, 1, "group=1: node 2 fetches"));
	start_damaged(3, KV_UNREADABLE);
	CHECK_TRUE(kvf_wait_logged(k, 3, RESUMED));
}

static void a_rejected_state_holds_nobody_up(void)
{
	run(3, 4096, stale_story);
}

/* Two of five elect no leader, so node 1 cannot catch up. */
static void stalled_story(struct kvf *k)
{
	begin();
	CHECK_OK(kvf_stop(k, 1));
	put_some(5);
	CHECK_TRUE(kvf_wait_equal(k, 1));
	stop_all();
	CHECK_OK(kvf_start(k, 1));
	start_damaged(2, KV_UNREADABLE);
	CHECK_TRUE(kvf_wait_logged(k, 2, RESUMED));
}

static void a_stalled_source_holds_nobody_up(void)
{
	run(5, 0, stalled_story);
}

static void diverge(uint32_t id)
{
	CHECK_OK(kvf_stop(&f, id));
	CHECK_OK(spoil_group(path_of(id, "engine"), 1, "x"));
	CHECK_OK(kvf_start(&f, id));
}

/* Node 1 knows of the dispute from the log, node 2 from its engine. */
static void disputed_story(struct kvf *k)
{
	begin();
	diverge(2);
	CHECK_OK(kvf_stop(k, 3));
	CHECK_TRUE(kvf_wait(k, kvf_is_scrubbed, NULL));
	CHECK_TRUE(kvf_wait_equal(k, 0));
	put_some(1);
	CHECK_OK(kvf_stop(k, 2));
	CHECK_OK(kvf_start(k, 2));
	start_damaged(3, KV_UNREADABLE);
	CHECK_TRUE(kvf_wait_logged(k, 3, RESUMED));
	CHECK_U64_EQ(kvf_logged(k, 3, "repairing this replica"), 0);
}

static void a_disputed_state_is_not_copied(void)
{
	run(3, 0, disputed_story);
}

static void outvote_node_2(struct kvf *k)
{
	begin();
	diverge(2);
	CHECK_TRUE(kvf_wait(k, kvf_is_scrubbed, NULL));
	CHECK_TRUE(kvf_wait(k, kvf_keeps_copy, &(uint32_t){2}));
}

static void kept_story(struct kvf *k)
{
	outvote_node_2(k);
	CHECK_OK(kvf_stop(k, 2));
	start_damaged(2, KV_UNREADABLE);
	CHECK_TRUE(kvf_wait_logged(k, 2, RESUMED));
	CHECK_ERR(kvf_discard(k, 2, "\1"), ERR_PROTO);
	CHECK_ERR(kvf_discard(k, 2, "\1\3"), ERR_IDENTITY);
	CHECK_ERR(kvf_discard(k, 2, "\77\2"), ERR_NO_GROUP);
	CHECK_U64_EQ(kvf_logged(k, 2, "repairing this replica"), 0);
	CHECK_OK(kvf_discard(k, 2, "\1\2"));
	CHECK_TRUE(kvf_wait_equal(k, 1));
}

static void a_bad_sector_does_not_give_up_a_kept_copy(void)
{
	run(3, 0, kept_story);
}

static void replay_story(struct kvf *k)
{
	outvote_node_2(k);
	stop_all();
	kvf_remove(path_of(2, "engine"));
	kvf_start_all(k);
	CHECK_TRUE(kvf_wait_equal(k, 1));
	CHECK_FALSE(kvf_keeps_copy(k, &(uint32_t){2}));
}

static void a_new_engine_has_no_old_verdict(void)
{
	run(3, 0, replay_story);
}

static bool awaits_verdict(struct kvf *k, void *ctx)
{
	(void)kvf_is_scrubbed(k, ctx);
	return access(path_of(2, "kept"), F_OK) == 0;
}

/* Differing tallies start a second scrub. If node 3 leaves before that verdict, it keeps its copy. */
static bool is_left_to_node_1(struct kvf *k, void *ctx)
{
	(void)ctx;
	(void)kvf_steer(k, &(struct kv_steer){KV_STEER_MEMBERS, .group = 1, .members = {1, {1}}});
	for (uint32_t id = 1; id <= 3; id++)
		if (kvf_logged(k, id, "has the members 1"))
			return kvf_logged(k, 3, "group=1: its replica on this node is deleted") ||
			       kvf_keeps_copy(k, &(uint32_t){3});
	return false;
}

static void missed_story(struct kvf *k)
{
	begin();
	stop_all();
	for (uint32_t id = 1; id <= 3; id++)
		CHECK_OK(spoil_group(path_of(id, "engine"), 1, id == 2 ? "x" : "y"));
	k->cfg.scrub_rate = 20000; /* each check takes a while */
	kvf_start_all(k);
	CHECK_TRUE(kvf_wait(k, awaits_verdict, NULL));
	kvf_kill(k, 2);
	CHECK_TRUE(kvf_wait(k, kvf_is_scrubbed, NULL));
	CHECK_TRUE(kvf_wait(k, is_left_to_node_1, NULL));
	CHECK_OK(kvf_start(k, 2));
	CHECK_TRUE(kvf_wait_equal(k, 0));
	CHECK_TRUE(kvf_wait(k, kvf_keeps_copy, &(uint32_t){2}));
	CHECK_U64_EQ(kvf_logged(k, 2, "is deleted"), 0);
}

static void a_former_member_that_has_missed_the_verdict_keeps_its_copy(void)
{
	run(3, 0, missed_story);
}

/* ---- mends ---- */

#define MENDED "group=1: this replica is repaired: "
#define COPIES "group=1: this replica is repaired\n"

static struct slice block_key(char name)
{
	static uint8_t bytes[64];
	struct slice key = kvf_key(&f, 1, (char[]){name, 0}, bytes);

	bytes[TXN_KEY_HEAD - 1] = FS_KIND_BLOCK;
	return key;
}

static struct slice block_of(char name)
{
	static char bytes[BLOCK_SIZE];

	return slice_of(memset(bytes, name, sizeof(bytes)), sizeof(bytes));
}

static void execute(struct txn_mini *m)
{
	struct txn_result r;

	txn_result_init(&r);
	CHECK_OK(kvf_exec(&f, m, &r));
	txn_result_release(&r);
	txn_mini_release(m);
}

/* 'a' to 'd' lie in cells, if the disk can have any; 'x' to 'z' are blobs. */
static void begin_with_blocks(void)
{
	struct txn_mini m;

	begin();
	for (const char *name = "ABCDEFGHabcd"; *name;) { /* the first ones make the files grow */
		txn_mini_init(&m);
		for (int i = 0; i < 4; i++, name++)
			txn_put(&m, block_key(*name), block_of(*name));
		execute(&m);
		put_some(3);
	}
	for (const char *name = "xyz"; *name; name++)
		CHECK_OK(kvf_put(&f, block_key(*name), block_of(*name)));
	CHECK_TRUE(kvf_wait_equal(&f, 1));
	for (uint32_t id = 1; id <= f.count; id++)
		CHECK_OK(
			kvf_call(&f, id, KV_FLUSH, (struct slice){0}, KVF_DEADLINE_NS, NULL, NULL));
}

static void spoil(uint32_t id, const char *names)
{
	for (; *names; names++)
		CHECK_TRUE(spoil_run(f.nodes[id].dir, "{engine/*.blob,blocks/*}", *names));
}

static int read_all(uint32_t id)
{
	struct buf body = BUF_INIT;
	int err;

	kv_group_request_encode(&body, 1, (struct slice){0});
	err = kvf_call(&f, id, KV_CHECKSUM, buf_slice(&body), KVF_DEADLINE_NS, NULL, NULL);
	buf_release(&body);
	return err;
}

static bool meets_damage(struct kvf *k, void *id)
{
	(void)k;
	return read_all(*(uint32_t *)id) == ERR_CORRUPT;
}

static void check_mended(uint32_t id)
{
	CHECK_TRUE(kvf_wait_logged(&f, id, MENDED));
	CHECK_TRUE(kvf_wait_equal(&f, 1));
	CHECK_U64_EQ(kvf_logged(&f, id, COPIES), 0);
}

static void read_story(struct kvf *k)
{
	struct buf got = BUF_INIT;
	uint32_t id;

	begin_with_blocks();
	spoil(id = kvf_leader(k, 1), "by");
	CHECK_OK(kvf_get(k, block_key('b'), &got));
	CHECK_TRUE(slice_eq(buf_slice(&got), block_of('b')));
	buf_release(&got);
	(void)read_all(id); /* in case that another node has taken the lead */
	CHECK_TRUE(kvf_wait_logged(k, id, MENDED "2 damaged values"));
	kvf_kill_all(k);
	CHECK_OK(kvf_start(k, id));
	CHECK_TRUE(kvf_wait_equal(k, 1));
}

static void a_read_leads_to_a_durable_mend(void)
{
	run(3, 0, read_story);
}

/* The condition reads the block, and leaves it as it is. */
static void entry_story(struct kvf *k)
{
	struct txn_mini m;

	begin_with_blocks();
	kvf_kill(k, 3);
	spoil(1, "a");
	spoil(2, "x");
	put_some(3);
	txn_mini_init(&m);
	txn_if_field(&m, block_key('a'), (struct txn_field){0, 4, false}, slice_str("aaaa"));
	txn_if_field(&m, block_key('x'), (struct txn_field){0, 4, false}, slice_str("xxxx"));
	txn_put(&m, block_key('n'), slice_str("new"));
	execute(&m);
	check_mended(1);
	check_mended(2);
}

static void two_stuck_replicas_mend_each_other(void)
{
	run(3, 0, entry_story);
}

/* The others have applied the entry that node 2 is stuck on, so the old value is gone. */
static void changed_story(struct kvf *k)
{
	struct txn_mini m;

	begin_with_blocks();
	CHECK_OK(kvf_stop(k, 2));
	spoil(2, "x");
	txn_mini_init(&m);
	txn_patch(&m, block_key('x'), 1000, slice_str("new"));
	execute(&m);
	CHECK_OK(kvf_start(k, 2));
	check_mended(2);
}

static void a_patch_replaces_a_bad_key_that_has_changed(void)
{
	run(3, 0, changed_story);
}

/* After the restart, no list proves anything about the slots that node 2 has missed. */
static void slots_story(struct kvf *k)
{
	begin_with_blocks();
	kvf_kill_all(k);
	CHECK_OK(kvf_start(k, 2));
	spoil(2, "y");
	CHECK_TRUE(kvf_wait(k, meets_damage, &(uint32_t){2}));
	CHECK_TRUE(kvf_wait_logged(k, 2, RESUMED));
	CHECK_OK(kvf_stop(k, 2));
	CHECK_OK(kvf_start(k, 1));
	CHECK_OK(kvf_start(k, 3));
	put_some(5);
	CHECK_TRUE(kvf_wait_equal(k, 1));
	stop_all();
	CHECK_OK(kvf_start(k, 1));
	CHECK_OK(kvf_start(k, 2));
	check_mended(2);
}

static void the_earlier_replica_keeps_its_bad_keys_and_catches_up(void)
{
	run(3, 0, slots_story);
}

static void survivors_story(struct kvf *k)
{
	begin_with_blocks();
	CHECK_OK(kvf_stop(k, 3));
	spoil(1, "ax");
	spoil(2, "by");
	start_damaged(3, KV_DIVERGED);
	CHECK_TRUE(kvf_wait_logged(k, 3, COPIES));
	CHECK_TRUE(kvf_wait_equal(k, 1));
	check_mended(1);
	check_mended(2);
}

static void a_source_mends_what_its_transfer_meets(void)
{
	run(3, 0, survivors_story);
}

static void scrub_story(struct kvf *k)
{
	begin_with_blocks();
	kvf_kill(k, 3);
	spoil(1, "c");
	spoil(2, "z");
	CHECK_TRUE(kvf_wait(k, kvf_is_scrubbed, NULL));
	CHECK_TRUE(kvf_logged(k, 1, "on node 1 is repaired") +
		   kvf_logged(k, 2, "on node 1 is repaired"));
	check_mended(1);
	check_mended(2);
}

static void a_scrub_mends_without_a_sound_majority(void)
{
	run(3, 0, scrub_story);
}

static void check_no_mend(uint32_t id)
{
	spoil(id, "a");
	CHECK_TRUE(kvf_wait(&f, meets_damage, &id));
	CHECK_TRUE(kvf_wait_logged(&f, id, RESUMED));
	CHECK_U64_EQ(kvf_logged(&f, id, "is repaired"), 0);
}

static void diverged_story(struct kvf *k)
{
	begin_with_blocks();
	stop_all();
	CHECK_OK(kvf_start(k, 1));
	spoil(1, "a");
	start_damaged(2, KV_DIVERGED);
	check_no_mend(1);
}

static void a_diverged_replica_gives_no_mend(void)
{
	run(3, 0, diverged_story);
}

static void start_halted(uint32_t id, struct kv_id_set salvaged)
{
	struct buf halt = BUF_INIT;

	kv_halt_encode(&halt, &(struct kv_halt){.token = 1, .number = 1});
	kv_salvaged_encode(&halt, &salvaged);
	write_file(id, "rescue", buf_slice(&halt));
	buf_release(&halt);
	CHECK_OK(kvf_start(&f, id));
}

static void halted_story(struct kvf *k)
{
	begin_with_blocks();
	stop_all();
	start_halted(2, (struct kv_id_set){0});
	CHECK_OK(kvf_start(k, 1));
	check_no_mend(1);
}

static void a_halted_replica_gives_no_mend(void)
{
	run(3, 0, halted_story);
}

static void dispute_story(struct kvf *k)
{
	begin_with_blocks();
	diverge(2);
	CHECK_OK(kvf_stop(k, 3));
	CHECK_TRUE(kvf_wait(k, kvf_is_scrubbed, NULL));
	check_no_mend(kvf_leader(k, 1) == 1 ? 2 : 1);
}

static void a_disputed_replica_gives_no_mend(void)
{
	run(3, 0, dispute_story);
}

/* ---- rebuilds ---- */

/* Its turn has come, and peers have sent whole copies of all groups. */
static void allow_rebuild(uint32_t id)
{
	uint8_t ones[GROUPS_MAX + 1];

	memset(ones, 1, sizeof(ones));
	write_file(id, "engine/BROKEN", slice_of(ones, sizeof(ones)));
}

/* Their permissions have expired. */
static void turns_story(struct kvf *k)
{
	const struct timespec long_ago[2] = {{.tv_sec = 1}, {.tv_sec = 1}};

	begin();
	stop_all();
	for (uint32_t id = 2; id <= 3; id++) {
		allow_rebuild(id);
		CHECK_OK(utimensat(AT_FDCWD, path_of(id, "engine/BROKEN"), long_ago, 0));
		CHECK_OK(kvf_start(k, id));
		CHECK_TRUE(kvf_wait_logged(k, id, WAITS));
	}
	put_some(1);
	CHECK_OK(kvf_start(k, 1));
	for (uint32_t id = 2; id <= 3; id++) {
		CHECK_TRUE(kvf_wait_logged(k, id, GOES));
		put_some(1);
		CHECK_U64_EQ(kvf_logged(k, 3, GOES), id == 3);
		CHECK_OK(kvf_stop(k, id));
		CHECK_OK(kvf_start(k, id));
		CHECK_TRUE(kvf_wait_logged(k, id, "removed the old engine"));
	}
	CHECK_TRUE(kvf_wait_equal(k, 1));
}

static void rebuilds_take_turns(void)
{
	run(3, 0, turns_story);
}

static void no_copy_story(struct kvf *k)
{
	struct buf copied = BUF_INIT;
	struct datadir d = {0};

	begin_with_blocks();
	stop_all();
	spoil(2, "a");
	write_file(2, "engine/BROKEN", slice_str(""));
	CHECK_OK(kvf_start(k, 2));
	CHECK_OK(kvf_start(k, 1));
	CHECK_TRUE(kvf_wait_equal(k, 1));
	check_mended(2);
	CHECK_OK(kvf_start(k, 3));
	CHECK_TRUE(kvf_wait_logged(k, 2, GOES));
	CHECK_OK(kvf_stop(k, 2));
	CHECK_OK(datadir_open(f.nodes[2].dir, 2, 0, 0, &d, NULL));
	CHECK_OK(datadir_read(&d, "engine/BROKEN", &copied, NULL));
	CHECK_TRUE(copied.len > 1 && !copied.data[1]);
	buf_release(&copied);
	datadir_close(&d);
}

static void a_mend_lets_no_rebuild_drop_its_group(void)
{
	run(3, 0, no_copy_story);
}

/* In the middle of the largest table. */
static void flip(uint32_t id)
{
	struct stat st, largest = {0};
	const char *path = "";
	glob_t tables;
	int fd;

	CHECK_OK(glob(path_of(id, "engine/*.sst"), 0, NULL, &tables));
	for (size_t i = 0; i < tables.gl_pathc; i++) {
		if (stat(tables.gl_pathv[i], &st) == 0 && st.st_size > largest.st_size) {
			largest = st;
			path = tables.gl_pathv[i];
		}
	}
	fd = open(path, O_WRONLY);
	CHECK_TRUE(pwrite(fd, "these are wrong", 15, largest.st_size / 2) == 15);
	close(fd);
	globfree(&tables);
}

static void only_copy_story(struct kvf *k)
{
	begin();
	put_some(50);
	stop_all();
	flip(1);
	allow_rebuild(1);
	CHECK_OK(kvf_start(k, 1));
	CHECK_U64_EQ(kvf_logged(k, 1, "group 1 must be repaired first"), 1);
}

static void a_rebuild_keeps_an_only_copy(void)
{
	run(1, 0, only_copy_story);
}

static void former_story(struct kvf *k)
{
	const uint8_t turn[GROUPS_MAX + 1] = {[GROUPS_MAX] = 1};

	outvote_node_2(k);
	put_some(50);
	CHECK_TRUE(kvf_wait(k, is_left_to_node_1, NULL));
	CHECK_TRUE(kvf_wait_equal(k, 0));
	CHECK_OK(kvf_stop(k, 2));
	flip(2);
	write_file(2, "engine/BROKEN", slice_of(turn, sizeof(turn)));
	CHECK_OK(kvf_start(k, 2));
	CHECK_U64_EQ(kvf_logged(k, 2, "group 1 must be repaired first"), 1);
	CHECK_TRUE(kvf_wait_equal(k, 0));
	CHECK_TRUE(kvf_keeps_copy(k, &(uint32_t){2}));
	CHECK_OK(kvf_discard(k, 2, "\1\2"));
	CHECK_TRUE(kvf_wait_logged(k, 2, GOES));
	CHECK_OK(kvf_stop(k, 2));
	CHECK_OK(kvf_start(k, 2));
	CHECK_TRUE(kvf_wait_logged(k, 2, "removed the old engine"));
}

static void a_rebuild_waits_for_the_kept_copy_of_a_former_member(void)
{
	run(3, 0, former_story);
}

static void half_built_story(struct kvf *k)
{
	begin();
	stop_all();
	write_file(1, "engine/BROKEN", slice_str(""));
	CHECK_OK(mkdir(path_of(1, "engine.new"), 0700));
	write_file(1, "engine.new/000009.blob", slice_str("data"));
	CHECK_OK(kvf_start(k, 1));
	CHECK_TRUE(kvf_wait_logged(k, 1, WAITS));
	CHECK_TRUE(access(path_of(1, "engine.new"), F_OK) != 0);
}

static void an_interrupted_rebuild_gives_its_space_back(void)
{
	run(3, 0, half_built_story);
}

static void stopped_story(struct kvf *k)
{
	(void)k;
	begin();
	stop_all();
	CHECK_OK(mkdir(path_of(1, "engine.damaged"), 0700));
	write_file(1, "engine.damaged/old", slice_str("data"));
}

static void stop_loop(void *loop)
{
	loop_stop(loop);
}

/* Such a replica reports no damage, because no repair would help it. */
static void the_old_engine_stays_while_a_replica_refuses(void)
{
	struct kv_node *n;

	kvf_open(&f, 1, NULL);
	kvf_run(&f, stopped_story);
	f.cfg.dir = f.nodes[1].dir;
	f.cfg.listen = f.nodes[1].address;
	if (kv_node_start(&f.cfg, f.loop, &n, NULL, NULL) != 0)
		abort();
	kv_replica_refuse(n->list[1]->replica, ERR_CORRUPT, "log entries are missing");
	kv__rebuild_tend(n);
	CHECK_TRUE(n->repair.has_aside);
	kv_node_stop(n, 0, stop_loop, f.loop);
	loop_run(f.loop);
	kv_node_free(n);
	kvf_close(&f);
}

/* ---- rescues ---- */

static void the_last_copy_is_the_heir_even_if_damaged(void)
{
	struct kv_remains none = {0}, sound = {.sound = true, .commit = 5};
	struct kv_remains damaged = {.sound = true, .damaged = true, .commit = 9};
	struct kv_survivor two[] = {{.look.node = 3, .remains = &none, .group_count = 1},
				    {.look.node = 4, .remains = &damaged, .group_count = 1}};
	struct kv_rescue r = {.survivors = two,
			      .survivor_count = 2,
			      .groups = &(struct kv_rescue_group){0},
			      .roster = {.groups = &(struct kv_roster_group){0}, .group_count = 1}};
	struct msg why = {""};

	kv_rescue_plan(&r);
	CHECK_U64_EQ(r.groups[0].heir, 4);
	CHECK_U64_EQ(r.groups[0].fate, KV_FATE_CUT);
	two[0].remains = &sound;
	kv_rescue_plan(&r);
	CHECK_U64_EQ(r.groups[0].heir, 3);
	CHECK_TRUE(!damaged.sound);
	two[0].remains = &none;
	kv_rescue_plan(&r);
	CHECK_ERR(kv_rescue_check(&r, &why), ERR_CONDITION);
	CHECK_CONTAINS(why.text, "only a damaged copy, on node 4");
}

/* Node 2 misses a change of 'z', and more than the log keeps. The halt keeps it behind. */
static void leave_node_2_behind(bool salvaged)
{
	kv_transport_net_fail_fast(f.transport);
	begin_with_blocks();
	CHECK_OK(kvf_stop(&f, 2));
	CHECK_OK(kvf_put(&f, block_key('z'), block_of('w')));
	put_some(50);
	CHECK_TRUE(kvf_wait_equal(&f, 1));
	for (uint32_t id = 1; id <= 3; id += 2) {
		CHECK_OK(kvf_call(&f, id, KV_FLUSH, (struct slice){0}, KVF_DEADLINE_NS, NULL, NULL));
		CHECK_TRUE(kvf_wait(&f, log_is_cut, &id));
	}
	start_halted(2, (struct kv_id_set){.has[1] = salvaged});
}

/* Returns the heir of group 1. */
static uint32_t rescue(enum kv_fate fate)
{
	struct kv_rescue_config cfg = {f.transport, loop_env(f.loop), f.nodes[1].address,
				       .timeout_ns = KVF_DEADLINE_NS,
				       .dead.has[3] = !f.nodes[3].pid};
	struct msg why = {""};
	struct kv_rescue *r;
	uint32_t heir = 0;

	if (kv_rescue_survey(&cfg, &r, &why) == 0 && kv_rescue_gather(r, &why) == 0 &&
	    kv_rescue_finish(r, &why) == 0) {
		CHECK_U64_EQ(r->groups[1].fate, fate);
		heir = r->groups[1].heir;
	}
	CHECK_STR_EQ(heir ? "" : why.text, "");
	kv_rescue_free(r);
	return heir;
}

static void heir_story(struct kvf *k)
{
	leave_node_2_behind(false);
	kvf_kill(k, 3);
	spoil(1, "ax");
	CHECK_U64_EQ(rescue(KV_FATE_INTACT), 1);
	CHECK_TRUE(kvf_wait_logged(k, 2, "from node 1 installed"));
	check_mended(1);
}

static void a_lagging_survivor_mends_the_heir(void)
{
	run(3, 4096, heir_story);
}

static void outdated_story(struct kvf *k)
{
	leave_node_2_behind(false);
	kvf_kill(k, 3);
	spoil(1, "w");
	CHECK_U64_EQ(rescue(KV_FATE_INTACT), 1);
	CHECK_TRUE(kvf_wait_logged(k, 1, RESUMED));
	CHECK_U64_EQ(kvf_logged(k, 1, "is repaired"), 0);
	CHECK_U64_EQ(rescue(KV_FATE_CUT), 2);
	CHECK_U64_EQ(kvf_leader(k, 1), 2);
	CHECK_OK(read_all(2));
}

static void only_a_second_rescue_goes_back_to_an_outdated_value(void)
{
	run(3, 4096, outdated_story);
}

static void salvaged_story(struct kvf *k)
{
	leave_node_2_behind(true);
	spoil(1, "x");
	spoil(3, "x");
	CHECK_TRUE(rescue(KV_FATE_INTACT) != 2);
	CHECK_TRUE(kvf_wait_logged(k, 1, RESUMED));
	CHECK_U64_EQ(kvf_logged(k, 1, "is repaired"), 0);
}

static void a_salvaged_survivor_mends_no_blob(void)
{
	run(3, 4096, salvaged_story);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_rejected_state_holds_nobody_up),
	CHECK_TEST(a_stalled_source_holds_nobody_up),
	CHECK_TEST(a_disputed_state_is_not_copied),
	CHECK_TEST(a_bad_sector_does_not_give_up_a_kept_copy),
	CHECK_TEST(a_new_engine_has_no_old_verdict),
	CHECK_TEST(a_former_member_that_has_missed_the_verdict_keeps_its_copy),
	CHECK_TEST(a_read_leads_to_a_durable_mend),
	CHECK_TEST(two_stuck_replicas_mend_each_other),
	CHECK_TEST(a_patch_replaces_a_bad_key_that_has_changed),
	CHECK_TEST(the_earlier_replica_keeps_its_bad_keys_and_catches_up),
	CHECK_TEST(a_source_mends_what_its_transfer_meets),
	CHECK_TEST(a_scrub_mends_without_a_sound_majority),
	CHECK_TEST(a_diverged_replica_gives_no_mend),
	CHECK_TEST(a_disputed_replica_gives_no_mend),
	CHECK_TEST(a_halted_replica_gives_no_mend),
	CHECK_TEST(a_mend_lets_no_rebuild_drop_its_group),
	CHECK_TEST(rebuilds_take_turns),
	CHECK_TEST(a_rebuild_keeps_an_only_copy),
	CHECK_TEST(a_rebuild_waits_for_the_kept_copy_of_a_former_member),
	CHECK_TEST(an_interrupted_rebuild_gives_its_space_back),
	CHECK_TEST(the_old_engine_stays_while_a_replica_refuses),
	CHECK_TEST(the_last_copy_is_the_heir_even_if_damaged),
	CHECK_TEST(a_lagging_survivor_mends_the_heir),
	CHECK_TEST(only_a_second_rescue_goes_back_to_an_outdated_value),
	CHECK_TEST(a_salvaged_survivor_mends_no_blob),
};

CHECK_MAIN(tests)
