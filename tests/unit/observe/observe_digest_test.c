/* From a mount's figures to the lists that readers get. */
#include "base/err.h"
#include "observe/recording/board.h"
#include "observe/recording/busy.h"
#include "observe/recording/calls.h"
#include "tests/lib/check.h"

static struct busy busy = {.root = 1};
static struct digest digest;
static uint32_t pass;
static uint64_t now_ns = NS_PER_S;

static struct {
	struct board *board;
	struct kv_node_config cfg;
	struct topics topics;
} nodes[2];

static uint64_t clock_of(struct env *e)
{
	return e ? now_ns : 0;
}

static void cancel(struct env *e, struct env_timer *t)
{
	CHECK_TRUE(e && !t->armed);
}

static void setup(void)
{
	static struct env env = {.mono_ns = clock_of, .random = clock_of, .timer_cancel = cancel};

	memset(&digest, 0, sizeof(digest));
	pass = 0;
	for (int i = 0; i < 2; i++) {
		topics_init(&nodes[i].topics);
		nodes[i].board = board_new(&env, TRACE_SLOW_NS);
		board_attach(nodes[i].board, &nodes[i].cfg, &nodes[i].topics, NULL);
	}
}

static void teardown(void)
{
	board_free(nodes[0].board);
	board_free(nodes[1].board);
}

static int tell(int node, uint64_t conn, uint64_t instance)
{
	struct buf b = BUF_INIT;
	int err;

	digest.instance = instance;
	digest.uptime_ns = now_ns += NS_PER_MS;
	digest_encode(&b, &digest);
	err = nodes[node].cfg.digests->take(nodes[node].cfg.digests, conn, pass, "", buf_slice(&b));
	buf_release(&b);
	return err;
}

/* Readers get @count items, and the first has @flag as @set. */
static void expect(const char *topic, size_t count, const char *flag, bool set)
{
	struct kv_answer of[2] = {0};
	struct kv_answers all = {.of = of, .count = 2};
	json_t *list;

	for (int i = 0; i < 2; i++)
		CHECK_OK(nodes[i].topics.hook.answer(&nodes[i].topics.hook, slice_str(topic),
						     &of[i].frame));
	for (int i = 0; i < 2; i++)
		of[i].e.body = buf_slice(&of[i].frame);
	list = topic[0] == 'm' ? calls_newest_mounts(&all) : calls_join_slow(&all, NULL);
	CHECK_INT_EQ(json_array_size(list), count);
	CHECK_INT_EQ(calls_flag(json_array_get(list, 0), flag), set);
	json_decref(list);
	kv_answer_release(&of[0]);
	kv_answer_release(&of[1]);
}

static void the_newest_digest_counts(void)
{
	digest.record_count = 1;
	digest.records[0].running = true;
	CHECK_OK(tell(0, 1, 7));
	now_ns += 5 * NS_PER_S;
	expect("mounts", 1, "silent", true);
	expect("slow", 1, "running", true);
	digest.records[0].running = false;
	digest.idle = true;
	CHECK_OK(tell(1, 1, 7));
	now_ns += DIGEST_IDLE_NS;
	expect("mounts", 1, "silent", false);
	expect("slow", 1, "running", false);
	now_ns += DIGEST_IDLE_NS;
	CHECK_OK(tell(0, 2, 8)); /* mounted again, after a kill */
	expect("mounts", 1, "silent", false);
	now_ns += BOARD_FORGET_NS;
	expect("mounts", 0, "silent", false);
}

static void nobody_displaces_a_living_mount(void)
{
	for (uint64_t i = 1; i <= 300; i++)
		CHECK_OK(tell(0, 1, 1000 + i));
	for (uint64_t i = 2; i <= BOARD_MOUNTS_MAX; i++)
		CHECK_OK(tell(0, i, i));
	CHECK_ERR(tell(0, 999, 999), ERR_BUSY);
	now_ns += 2 * DIGEST_IDLE_NS;
	CHECK_OK(tell(0, 999, 999));
}

static void one_pass_leaves_room_for_others(void)
{
	pass = 1;
	for (uint64_t i = 1; i <= BOARD_MOUNTS_MAX; i++)
		CHECK_INT_EQ(tell(0, i, i), i <= BOARD_PASS_MAX ? 0 : ERR_BUSY);
	pass = 2;
	CHECK_OK(tell(0, 998, 998));
	pass = 1;
	now_ns += 2 * DIGEST_IDLE_NS;
	CHECK_OK(tell(0, 999, 999));
}

static void losses_take_all_places(int node, uint64_t places)
{
	digest.lost = 0;
	for (uint64_t i = 1; i <= places; i++)
		CHECK_OK(tell(node, i, i));
	digest.lost = 1;
	digest.lost_age_ns = BOARD_LOSS_NS;
	CHECK_ERR(tell(node, 999, 999), ERR_BUSY);
	digest.lost_age_ns = 0;
	CHECK_OK(tell(node, 1, 1));
	digest.lost = 0;
	for (uint64_t i = 2; i <= places; i++) /* now the loss is the oldest report */
		CHECK_OK(tell(node, i, i));
	digest.lost = 1;
	for (uint64_t i = 1; i <= places; i++)
		CHECK_INT_EQ(tell(node, 1000 + i, 1000 + i), i < places ? 0 : ERR_BUSY);
	digest.lost = 0;
	now_ns += 2 * DIGEST_IDLE_NS;
	CHECK_ERR(tell(node, 999, 999), ERR_BUSY);
	now_ns += BOARD_LOSS_NS;
	CHECK_OK(tell(node, 999, 999));
}

static void a_recent_loss_outranks_other_reports(void)
{
	losses_take_all_places(0, BOARD_MOUNTS_MAX);
	pass = 1;
	losses_take_all_places(1, BOARD_PASS_MAX);
}

static void a_console_gets_short_answers(void)
{
	struct kv_observe_hook *h = &nodes[0].topics.hook;
	struct buf b = BUF_INIT;

	digest.call_count = DIGEST_CALLS_MAX;
	digest.dir_count = DIGEST_DIRS_MAX;
	for (; digest.record_count < DIGEST_RUNNING_MAX; digest.record_count++)
		digest.records[digest.record_count].running = true;
	for (uint64_t i = 1; i <= BOARD_MOUNTS_MAX; i++)
		CHECK_OK(tell(0, i, i));
	CHECK_OK(h->answer(h, slice_str("mounts brief"), &b));
	CHECK_OK(h->answer(h, slice_str("slow 10"), &b));
	CHECK_TRUE(b.len < BOARD_MOUNTS_MAX * 700);
	expect("slow 10", 1, "running", true);
	buf_release(&b);
}

static void the_mode_and_the_transactions_arrive(void)
{
	struct buf b = BUF_INIT;

	memcpy(digest.cache, "fsync", sizeof("fsync"));
	digest.read_only = true;
	digest.txns[DIGEST_TXN_STAGED_BYTES] = 7;
	digest_encode(&b, &digest);
	CHECK_ERR(digest_decode(slice_of(b.data, b.len - 1), &digest), ERR_PROTO);
	digest = (struct digest){0};
	CHECK_OK(digest_decode(buf_slice(&b), &digest));
	CHECK_U64_EQ(digest.txns[DIGEST_TXN_STAGED_BYTES], 7);
	CHECK_STR_EQ(digest.cache, "fsync");
	CHECK_OK(tell(0, 1, 1));
	expect("mounts brief", 1, "read_only", true);
	digest.cache[0] = '/';
	CHECK_ERR(tell(0, 1, 1), ERR_PROTO);
	buf_release(&b);
}

static void two_nodes_take_200_mounts_of_one_pass(void)
{
	pass = 1;
	for (uint64_t i = 1; i <= 200; i++)
		CHECK_TRUE(tell(0, i, i) == 0 || tell(1, i, i) == 0);
	expect("mounts brief", 200, "silent", false);
}

static void the_largest_digest_fits(void)
{
	memset(digest.cache, 'c', sizeof(digest.cache) - 1);
	for (uint32_t i = 0; i < DIGEST_TXNS; i++)
		digest.txns[i] = INT64_MAX;
	for (; digest.mapped_count < DIGEST_MAPPED_MAX; digest.mapped_count++)
		digest.mapped[digest.mapped_count] = (struct digest_mapped){INT64_MAX, INT64_MAX};
	digest.record_count = DIGEST_RUNNING_MAX + TRACE_KEPT;
	for (struct trace_record *r = digest.records; r < digest.records + digest.record_count; r++) {
		memset(r->path, 0xff, TRACE_PATH_SIZE - 1);
		for (; r->wait_count < TRACE_WAITS_MAX; r->wait_count++)
			r->waits[r->wait_count] = (struct trace_wait){{0, ~0u, ~0u, ~0u, ~0ull}, ~0ull};
	}
	CHECK_OK(tell(0, 1, 1));
	expect("slow", 1, "running", false);
	digest.records[0].call[0] = '<';
	CHECK_ERR(tell(0, 1, 1), ERR_PROTO);
}

static void deep_answers_are_refused(void)
{
	char text[4000];
	json_t *json;

	memset(text, '[', 2000);
	memset(text + 2000, ']', 2000);
	CHECK_NULL(topic_parse(slice_of(text, sizeof(text))));
	text[1] = text[3] = text[3998] = '"'; /* now the brackets are a name */
	text[2] = '\\';
	json = topic_parse(slice_of(text, sizeof(text)));
	CHECK_INT_EQ(json_array_size(json), 1);
	json_decref(json);
}

static void a_busy_directory_stands_out_among_thousands(void)
{
	const struct digest_load call = {.calls = 1};

	busy_learn(&busy, 2, 1, "a", true);
	busy_learn(&busy, 3, 2, "b", true);
	for (uint64_t i = 0; i < 10000; i++)
		busy_count(&busy, i > 1000 && i % 10 == 0 ? 3 : 100 + i, &call);
	busy_take(&busy, &digest);
	CHECK_STR_EQ(digest.dirs[0].path, "/a/b");
	CHECK_U64_EQ(digest.dirs[0].load.calls, 899);
	busy_take(&busy, &digest);
	CHECK_INT_EQ(digest.dir_count, 0);
}

static void a_path_ends_where_memory_or_room_does(void)
{
	char path[TRACE_PATH_SIZE], name[256] = "";

	busy_path(&busy, 1, NULL, path);
	CHECK_STR_EQ(path, "/");
	busy_learn(&busy, 5, 4, "c", true);
	busy_path(&busy, 5, "f", path);
	CHECK_STR_EQ(path, ".../c/f");
	memset(name, 'n', 255);
	busy_learn(&busy, 4, 5, name, true); /* renames by others can leave a circle */
	busy_path(&busy, 5, NULL, path);
	CHECK_MEM_EQ(path, ".../c/nnn", 9);
	CHECK_CONTAINS(path, "n.../c");
}

static void fenced_processes_fit_a_full_digest(void)
{
	static struct digest got;
	struct buf b = BUF_INIT;

	digest.record_count = DIGEST_RUNNING_MAX + TRACE_KEPT;
	for (uint32_t i = 0; i < digest.record_count; i++) {
		memset(digest.records[i].path, 'r', TRACE_PATH_SIZE - 1);
		digest.records[i].wait_count = TRACE_WAITS_MAX;
	}
	for (; digest.fenced_count < DIGEST_FENCED_MAX; digest.fenced_count++) {
		struct digest_fenced *f = &digest.fenced[digest.fenced_count];

		f->pid = 100 + digest.fenced_count;
		memset(f->path, 'f', TRACE_PATH_SIZE - 1);
	}
	for (digest.lost = 0; digest.lost < 2; digest.lost++) {
		digest_encode(&b, &digest);
		CHECK_OK(digest_decode(buf_slice(&b), &got));
		CHECK_U64_EQ(got.lost, digest.lost);
		CHECK_U64_EQ(got.fenced_count, DIGEST_FENCED_MAX);
		CHECK_U64_EQ(got.fenced[DIGEST_FENCED_MAX - 1].pid, 100 + DIGEST_FENCED_MAX - 1);
		buf_release(&b);
	}
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, fenced_processes_fit_a_full_digest),
	CHECK_TEST_WITH(setup, teardown, the_newest_digest_counts),
	CHECK_TEST_WITH(setup, teardown, nobody_displaces_a_living_mount),
	CHECK_TEST_WITH(setup, teardown, one_pass_leaves_room_for_others),
	CHECK_TEST_WITH(setup, teardown, a_recent_loss_outranks_other_reports),
	CHECK_TEST_WITH(setup, teardown, a_console_gets_short_answers),
	CHECK_TEST_WITH(setup, teardown, the_mode_and_the_transactions_arrive),
	CHECK_TEST_WITH(setup, teardown, two_nodes_take_200_mounts_of_one_pass),
	CHECK_TEST_WITH(setup, teardown, the_largest_digest_fits),
	CHECK_TEST(deep_answers_are_refused),
	CHECK_TEST(a_busy_directory_stands_out_among_thousands),
	CHECK_TEST(a_path_ends_where_memory_or_room_does),
};

CHECK_MAIN(tests)
