/* Whom a leader grants how much: sharing, contests, the bounds of its table, its figures. */
#include "base/bytes.h"
#include "tests/lib/kv_lessor_fixture.h"

#define MS NS_PER_MS

static void setup(void)
{
	klf_open(1, 100000);
}

static void teardown(void)
{
	klf_close();
}

/* Ann acknowledges at once. Returns her recall. */
static const char *overwrite(const char *words)
{
	uint64_t call;
	const char *recall;

	(void)klf_told(ANN);
	call = klf_write(PLAIN, words);
	recall = klf_told(ANN);
	klf_call(ANN, KV_LEASED_ACK);
	CHECK_TRUE(klf_done(call));
	return recall;
}

static void check_contest(uint64_t span_ns)
{
	CHECK_CONTAINS(klf_ask(ANN, "5I"), "5I");
	overwrite("5I=a");
	klf_pass(span_ns - 1);
	CHECK_STR_EQ(klf_ask(BOB, "5I"), "");
	CHECK_U64_EQ(klf_status().contested, 1);
	klf_pass(1);
	CHECK_U64_EQ(klf_status().contested, 0);
}

static void a_holder_that_does_not_ask_again_loses_the_object(void)
{
	klf_hold(ANN, "5D..5E");
	CHECK_STR_EQ(overwrite("5Dx=a"), "5Dx?");
	klf_hold(ANN, "5Dx");
	CHECK_STR_EQ(overwrite("5Dy=a"), "5Dy?");
	CHECK_STR_EQ(overwrite("5Dz=a 5I=a"), "5?");
	CHECK_STR_EQ(overwrite("5Dx=b"), "");
	CHECK_U64_EQ(klf_status().contested, 0);
}

static void contests_double_while_they_follow_each_other(void)
{
	for (uint64_t span = 20 * MS; span < 10 * NS_PER_S; span *= 2)
		check_contest(span);
	check_contest(10 * NS_PER_S);
	klf_pass(NS_PER_S);
	check_contest(20 * MS);
}

static void a_new_file_inherits_the_contest(void)
{
	klf_read(ANN, "5D..5E");
	overwrite("5Dx=@6 6I=a");
	overwrite("4Dx=@7 7I=a");
	CHECK_STR_EQ(klf_ask(BOB, "6I 7I"), "7I=a");
	klf_pass(20 * MS);
	CHECK_STR_EQ(klf_ask(BOB, "5Dx"), "5Dx=@6 6I=a");
}

static void a_deleted_inode_takes_its_grants_along(void)
{
	klf_write(ANN, "5I=a");
	CHECK_U64_EQ(klf_status().grants, 1);
	klf_write(ANN, "5I-");
	CHECK_STR_EQ(klf_told(ANN), "5I=a 5?");
	CHECK_U64_EQ(klf_status().grants, 0);
}

static void a_full_table_takes_the_oldest_grants_back(void)
{
	klf_close();
	klf_open(1, 8);
	klf_read(ANN, "1I 2I 3I 4I 5I 6I 7I 1I");
	(void)klf_told(ANN);
	CHECK_STR_EQ(klf_ask(BOB, "1I 2I"), "1I-");
	CHECK_STR_EQ(klf_told(ANN), "2?");
	CHECK_STR_EQ(klf_ask(BOB, "2I"), "");
	klf_pass(250 * MS);
	CHECK_STR_EQ(klf_ask(BOB, "2I"), "2I-");
	CHECK_U64_EQ(klf_status().grants, 7);
}

static void no_table_means_no_holders(void)
{
	klf_close();
	klf_open(1, 0);
	CHECK_TRUE(klf_done(klf_write(ANN, "5I=a")));
	klf_read(ANN, "5I");
	CHECK_U64_EQ(klf.holders[ANN].last.number, 0);
	CHECK_U64_EQ(klf_status().holders, 0);
}

static void figures_count_grants_recalls_and_waits(void)
{
	uint64_t empty = klf_status().bytes;
	struct kv_lease_status s;

	klf_hold(ANN, "5I 5Dx 6I");
	klf_hold(BOB, "5I");
	klf_write(PLAIN, "5I=a 5Dx=a");
	klf_call(ANN, KV_LEASED_ACK);
	klf_pass(3 * MS);
	klf_call(BOB, KV_LEASED_LEAVE);
	klf_pass(0);
	s = klf_status();
	CHECK_U64_EQ(s.holders, 1);
	CHECK_U64_EQ(s.grants, 2);
	CHECK_U64_EQ(s.grants_max, 100000);
	CHECK_U64_EQ(s.granted, 3);
	CHECK_U64_EQ(s.recalls, 2);
	CHECK_U64_EQ(s.waits, 1);
	CHECK_U64_EQ(s.wait_ns_p99, 4096 * NS_PER_US);
	CHECK_TRUE(s.bytes > empty);
	kv_lessor_totals_show(&(struct kv_lessor_totals){.waits = {[3] = 99, [9] = 1}}, &s);
	CHECK_U64_EQ(s.wait_ns_p99, 8 * NS_PER_US);
	kv_lessor_totals_show(&(struct kv_lessor_totals){.waits = {[3] = 98, [9] = 2}}, &s);
	CHECK_U64_EQ(s.wait_ns_p99, 512 * NS_PER_US);
}

static void lose_news(void *ctx, uint64_t conn, struct slice news)
{
	(void)ctx;
	(void)conn;
	(void)news;
}

static void the_grants_of_a_closed_holder_go_in_slices(void)
{
	static const struct kv_lessor_io io = {.send = lose_news};
	struct kv_lessor_totals totals = {0};
	struct kv_lessor_config cfg = {.grants_max = 100000, .io = &io, .totals = &totals};
	struct kv_lessor *l = kv_lessor_new(&cfg);
	uint8_t key[] = {[KV_OBJECT_SIZE] = FS_KIND_INODE};
	struct kv_fact f = {.kind = KV_FACT_ABSENT, .key = slice_of(key, sizeof(key))};
	struct buf facts = BUF_INIT;
	uint64_t left = 5000;

	for (uint64_t object = 0; object < left; object++) {
		be64_put(key + 2, object);
		kv_fact_encode(&facts, &f);
	}
	kv_lessor_heard(l, ANN, &(struct kv_leased){.op = KV_LEASED_READ}, 0);
	kv_lessor_grant(l, ANN, buf_slice(&facts), 0, 0);
	buf_release(&facts);
	kv_lessor_closed(l, ANN);
	while (kv_lessor_deadline(l) != UINT64_MAX) {
		uint64_t now_ns = kv_lessor_deadline(l);
		struct kv_lease_status s = {0};

		kv_lessor_tick(l, now_ns);
		CHECK_TRUE(kv_lessor_deadline(l) > now_ns);
		kv_lessor_count(l, now_ns, &s);
		CHECK_TRUE(s.grants < left && left - s.grants <= 2048);
		left = s.grants;
	}
	CHECK_U64_EQ(left, 0);
	kv_lessor_free(l);
}

/* Tells @count new objects. Returns the grants that @l then holds. */
static uint64_t grant_new(struct kv_lessor *l, uint32_t count, uint64_t now_ns)
{
	static uint64_t object;
	uint8_t key[] = {[KV_OBJECT_SIZE] = FS_KIND_INODE};
	struct kv_fact f = {.kind = KV_FACT_ABSENT, .key = slice_of(key, sizeof(key))};
	struct kv_lease_status s = {0};
	struct buf facts = BUF_INIT;

	while (count-- > 0) {
		be64_put(key + 2, ++object);
		kv_fact_encode(&facts, &f);
	}
	kv_lessor_tick(l, now_ns);
	kv_lessor_heard(l, ANN, &(struct kv_leased){.op = KV_LEASED_READ}, now_ns);
	kv_lessor_grant(l, ANN, buf_slice(&facts), 0, now_ns);
	buf_release(&facts);
	kv_lessor_count(l, now_ns, &s);
	return s.grants;
}

static void a_table_uses_what_the_others_leave(void)
{
	static const struct kv_lessor_io io = {.send = lose_news};
	struct kv_lessor_totals totals = {0};
	struct kv_grant_pool pool = {.max = 8000};
	struct kv_lessor_config cfg = {.grants_max = 500, .pool = &pool, .io = &io, .totals = &totals};
	struct kv_lessor *first = kv_lessor_new(&cfg), *second = kv_lessor_new(&cfg);
	uint64_t now_ns = 0;

	CHECK_U64_EQ(grant_new(first, 7000, now_ns), 7000);
	while (now_ns < 60 * NS_PER_S) { /* the first one is idle, and still makes room */
		now_ns += 100 * MS;
		kv_lessor_tick(first, now_ns);
		(void)grant_new(second, 100, now_ns);
		CHECK_TRUE(pool.used <= pool.max);
	}
	CHECK_TRUE(grant_new(second, 0, now_ns) > 3000 && grant_new(first, 0, now_ns) > 2000);
	kv_lessor_free(first);
	kv_lessor_free(second);
	CHECK_U64_EQ(pool.used, 0);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_table_uses_what_the_others_leave),
	CHECK_TEST_WITH(setup, teardown, a_holder_that_does_not_ask_again_loses_the_object),
	CHECK_TEST_WITH(setup, teardown, contests_double_while_they_follow_each_other),
	CHECK_TEST_WITH(setup, teardown, a_new_file_inherits_the_contest),
	CHECK_TEST_WITH(setup, teardown, a_deleted_inode_takes_its_grants_along),
	CHECK_TEST_WITH(setup, teardown, a_full_table_takes_the_oldest_grants_back),
	CHECK_TEST_WITH(setup, teardown, no_table_means_no_holders),
	CHECK_TEST_WITH(setup, teardown, figures_count_grants_recalls_and_waits),
	CHECK_TEST_WITH(setup, teardown, the_grants_of_a_closed_holder_go_in_slices),
};
CHECK_MAIN(tests)
