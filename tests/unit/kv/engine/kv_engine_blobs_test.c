/* Blob files that are partly dead: when and which ones are emptied (decisions on made-up files), what
 * that writes and frees in RocksDB, and what its compactions do to commits beside them. */
#include <rocksdb/c.h>

#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/env.h"
#include "base/err.h"
#include "kv/engine/rocks/engine_rocks.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_fixture.h"

#define MIB 1048576u

/* ---- when ---- */

static void garbage_may_wait_for_more(void)
{
	struct blob_watch w = {0};
	uint64_t now = 5 * NS_PER_S;

	CHECK_FALSE(blob_watch_look(&w, 1000 * MIB, 400 * MIB, UINT64_MAX, now));
	CHECK_FALSE(blob_watch_look(&w, 1000 * MIB, 400 * MIB, UINT64_MAX, now + 60 * NS_PER_S));
	CHECK_TRUE(blob_watch_look(&w, 1000 * MIB, 400 * MIB, UINT64_MAX, now + 120 * NS_PER_S));
}

static void garbage_that_went_by_itself_is_forgotten(void)
{
	struct blob_watch w = {0};

	CHECK_FALSE(blob_watch_look(&w, 1000 * MIB, 400 * MIB, UINT64_MAX, 1 * NS_PER_S));
	CHECK_FALSE(blob_watch_look(&w, 600 * MIB, 50 * MIB, UINT64_MAX, 100 * NS_PER_S));
	CHECK_FALSE(blob_watch_look(&w, 1000 * MIB, 400 * MIB, UINT64_MAX, 200 * NS_PER_S));
	CHECK_TRUE(blob_watch_look(&w, 1000 * MIB, 400 * MIB, UINT64_MAX, 320 * NS_PER_S));
}

static void it_goes_on_until_there_is_clearly_less(void)
{
	struct blob_watch w = {.since_ns = 1, .busy = true};

	CHECK_TRUE(blob_watch_look(&w, 1150 * MIB, 150 * MIB, UINT64_MAX, NS_PER_S));
	CHECK_FALSE(blob_watch_look(&w, 1100 * MIB, 100 * MIB, UINT64_MAX, NS_PER_S));
	CHECK_FALSE(blob_watch_look(&w, 1150 * MIB, 150 * MIB, UINT64_MAX, 1000 * NS_PER_S));
}

static void a_short_disk_does_not_wait(void)
{
	struct blob_watch w = {0};

	CHECK_TRUE(blob_watch_look(&w, 1000 * MIB, 20 * MIB, 50 * MIB, 1));
	CHECK_FALSE(blob_watch_look(&w, 1000 * MIB, 1 * MIB, 0, 2));
	CHECK_FALSE(blob_watch_look(&w, 1000 * MIB, 20 * MIB, 2000 * MIB, 3)); /* would not help */
}

/* ---- which ---- */

/* Files of 32 MiB, numbered 10, 20, ..., with so many MiB of garbage: "16 0 31". One table refers to
 * all. */
static void map_of(struct blob_map *m, const char *garbage)
{
	static struct blob_file files[64];
	static struct blob_table table;
	size_t n = 0;
	char *next;

	for (const char *p = garbage; *p; p = next, n++)
		files[n] = (struct blob_file){.number = 10 * (n + 1),
					      .bytes = 32 * MIB,
					      .garbage = strtoull(p, &next, 10) * MIB};
	files[0].tables = 1 * MIB;
	table = (struct blob_table){.number = 500, .bytes = 1 * MIB, .oldest = 10};
	*m = (struct blob_map){files, n, &table, 1};
}

static size_t plan(uint64_t room_mib, bool urgent, const char *garbage)
{
	struct blob_map m;

	map_of(&m, garbage);
	return blob_plan(&m, room_mib * MIB, urgent);
}

static void no_more_files_than_free_enough(void)
{
	CHECK_U64_EQ(plan(1000, false, "30 30 0 0 0 0 0 0"), 2);
	CHECK_U64_EQ(plan(1000, false, "28 28 28 28 28 28 28 28"), 8);
}

static void what_lives_in_front_is_moved_if_that_is_worth_it(void)
{
	CHECK_U64_EQ(plan(1000, false, "0 30 30 30"), 4);
	CHECK_U64_EQ(plan(1000, false, "0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 31"),
		     0);
}

static void it_takes_no_more_room_than_there_is(void)
{
	CHECK_U64_EQ(plan(40, false, "16 16 16 16 16 16"), 2);
	CHECK_U64_EQ(plan(17, true, "16 16 16 16 16 16"), 1);
	CHECK_U64_EQ(plan(16, true, "16 16 16 16 16 16"), 0);
}

static void a_short_disk_pays_more(void)
{
	CHECK_U64_EQ(plan(1000, false, "3 3 3 3"), 0);
	CHECK_TRUE(plan(1000, true, "3 3 3 3") > 0);
	CHECK_U64_EQ(plan(1000, true, "1 1 1 1"), 0);
}

static void large_tables_are_not_rewritten_for_a_few_files(void)
{
	struct blob_map m;

	map_of(&m, "16 16 16 16 16 16");
	m.files[0].tables = 1000 * MIB;
	CHECK_U64_EQ(blob_plan(&m, 10000ull * MIB, false), 0);
	m.files[0].tables = 100 * MIB; /* then as many as it is worth */
	CHECK_U64_EQ(blob_plan(&m, 10000ull * MIB, false), 6);
}

static uint64_t yield_mib(const char *garbage)
{
	struct blob_map m;

	map_of(&m, garbage);
	return blob_yield(&m).frees / MIB;
}

static void the_yield_leaves_out_garbage_that_costs_too_much(void)
{
	CHECK_U64_EQ(yield_mib("16 0 16 0"), 32);
	CHECK_U64_EQ(yield_mib("1 1 1 1"), 0);
	CHECK_U64_EQ(yield_mib("20 0 0 0 0 0 0 10"), 20);
	CHECK_U64_EQ(yield_mib("20 0 0 0 0 0 0 30"), 50);
}

/* ---- RocksDB's words ---- */

#define TEXT_TABLE                                                                                 \
	"--- level 0 --- version# 9 ---\n"                                                         \
	" 300:944[0 .. 0]['00A1' seq:0, type:17 .. '00F9' seq:0, type:17] blob_file:276(0)\n"      \
	" 301:50[0 .. 0]['00A1' seq:0, type:1 .. '00F9' seq:0, type:1](0)\n"
#define TEXT_FILE                                                                                  \
	"--- blob files --- version# 9 ---\n"                                                      \
	"blob_file_number: 276 total_blob_count: 2 total_blob_bytes: 900 checksum_method:  "       \
	"checksum_value:  linked_ssts: { 300 } garbage_blob_count: 1 garbage_blob_bytes: 400\n"

static void files_are_read_from_text(void)
{
	struct blob_map m;

	CHECK_OK(blob_map_parse(&m, TEXT_TABLE TEXT_FILE));
	CHECK_U64_EQ(m.file_count, 1);
	CHECK_U64_EQ(m.files[0].number, 276);
	CHECK_U64_EQ(m.files[0].bytes, 900);
	CHECK_U64_EQ(m.files[0].garbage, 400);
	CHECK_U64_EQ(m.files[0].tables, 944);
	CHECK_U64_EQ(m.table_count, 1);
	CHECK_TRUE(slice_eq(m.tables[0].key, slice_str("00A1")));
	CHECK_TRUE(blob_next_table(&m, 277) == &m.tables[0]);
	CHECK_TRUE(blob_next_table(&m, 276) == NULL);
	blob_map_release(&m);
}

static void other_text_is_refused(void)
{
	static const char *const texts[] = {
		"blobs: none\n",
		TEXT_TABLE, /* of a file that is not there */
		"blob_file_number: 276 total_blob_bytes: 900\n",
		"blob_file_number: 276 total_blob_bytes: 900 garbage_blob_bytes: 901\n",
		" 300:944[0 .. 0] blob_file:276(0)\n" TEXT_FILE,
	};
	struct blob_map m;

	for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
		CHECK_ERR(blob_map_parse(&m, texts[i]), ERR_CORRUPT);
	CHECK_OK(blob_map_parse(&m, ""));
	blob_map_release(&m);
}

/* ---- in RocksDB ---- */

#define BLOCK	 32768u
#define BLOCKS	 1536u /* 48 MiB */
#define IN_BATCH 16u

static struct engine_fixture fx;
static struct engine_group *g;

static void setup(void)
{
	ef_open_rocks(&fx);
	g = engine_group_open(fx.engine, 1);
}

/* Thousands of flushes: in memory, if there is such a place. */
static void setup_in_memory(void)
{
	snprintf(fx.dir, sizeof(fx.dir), "/dev/shm/paxfs-engine-XXXXXX");
	if (!mkdtemp(fx.dir)) {
		setup();
		return;
	}
	ef_reopen(&fx);
	g = engine_group_open(fx.engine, 1);
}

static void teardown(void)
{
	ef_close(&fx);
}

/* Neighbours in time are none in the order of keys. */
static struct slice key_of(uint32_t i, uint8_t key[8])
{
	be64_put(key, i * 0x9e3779b97f4a7c15ull);
	return slice_of(key, 8);
}

static void change(uint32_t step, void (*one)(uint32_t i))
{
	for (uint32_t i = 0; i < BLOCKS; i += step) {
		if (i % IN_BATCH == 0)
			engine_begin(g);
		one(i);
		if (i % IN_BATCH + step >= IN_BATCH)
			engine_commit(g, engine_applied(g) + 1);
	}
	CHECK_OK(engine_flush(fx.engine));
}

static void put_one(uint32_t i)
{
	static uint8_t value[BLOCK];
	uint8_t key[8];

	be32_put(value, i);
	engine_put(g, TABLE_BLOCK, key_of(i, key), slice_of(value, BLOCK));
}

static void del_one(uint32_t i)
{
	uint8_t key[8];

	engine_del(g, TABLE_BLOCK, key_of(i, key));
}

static uint64_t written(void) /* by this process so far, into files of whatever kind */
{
	char text[512], *at;
	int fd = open("/proc/self/io", O_RDONLY);
	ssize_t n = read(fd, text, sizeof(text) - 1);

	close(fd);
	text[n > 0 ? n : 0] = '\0';
	at = strstr(text, "wchar: ");
	return at ? strtoull(at + 7, NULL, 10) : 0;
}

static uint64_t on_disk(void)
{
	struct engine_stats s;

	engine_stats_get(fx.engine, &s);
	return s.disk_bytes;
}

/* As the deletes get there sooner or later: to the tables that have the keys. */
static void merge_deletes(void)
{
	struct rocks *r = rocks_of(fx.engine);
	uint8_t key[8], stored[ROCKS_KEY_MAX];

	rocks__compact_at(r, ROCKS_TABLE(TABLE_BLOCK),
			  rocks__key(stored, 1, ROCKS_FIRST_GENERATION, key_of(0, key)));
}

static void check_blocks(uint32_t step)
{
	struct buf b = BUF_INIT;
	uint8_t key[8];

	for (uint32_t i = 0; i < BLOCKS; i++) {
		int err = engine_get(g, TABLE_BLOCK, key_of(i, key), &b);

		if (i % step == 0)
			CHECK_ERR(err, ERR_NOT_FOUND);
		else if (err || b.len != BLOCK || be32_get(b.data) != i)
			CHECK_FAIL("block %u: %s", i, err_name(err));
	}
	buf_release(&b);
}

#define SMALL 3000u /* stays in a table */

static uint64_t store_values(uint32_t first, uint32_t count, uint32_t size)
{
	static uint8_t value[BLOCK];
	uint64_t seed = first + 1;
	uint8_t key[8];

	for (uint32_t i = first; i < first + count; i++) {
		for (uint32_t at = 0; at < SMALL; at += 8) /* tables compress */
			le64_put(value + at, ef_random(&seed));
		be64_put(key, i);
		engine_begin(g);
		engine_put(g, TABLE_BLOCK, slice_of(key, 8), slice_of(value, size));
		engine_commit(g, engine_applied(g) + 1);
	}
	return (uint64_t)count * size;
}

/* The engine has no other group. @slack: as if so much could be unknown garbage. */
static uint64_t estimated(uint32_t first, uint64_t slack)
{
	struct engine_size size = {0};
	struct engine_stats now;
	uint8_t from[8];

	be64_put(from, first);
	CHECK_OK(engine_flush(fx.engine));
	engine_estimate(g, slice_of(from, 8), (struct slice){0}, &size);
	engine_stats_get(fx.engine, &now);
	now.block_slack = slack;
	return engine_size_bytes(&size, &size, &now);
}

static bool is_near(uint64_t estimate, uint64_t truth, uint64_t percent)
{
	return estimate > truth / 100 * (100 - percent) && estimate < truth / 100 * (100 + percent);
}

/* The sample sees only large values, and the tables consist mostly of small ones. */
static void estimates_stay_within_what_is_stored(void)
{
	uint64_t stored = store_values(0, 1100, BLOCK);

	stored += store_values(1100, 2000, SMALL);
	CHECK_TRUE(is_near(estimated(0, 0), stored, 10));
}

static void estimates_include_large_values_behind_the_sample(void)
{
	uint64_t small = store_values(0, 1000, SMALL), large = store_values(1000, 1000, BLOCK);

	CHECK_TRUE(is_near(estimated(0, 0), small + large, 10));
	CHECK_TRUE(estimated(0, large * 2) < small * 2); /* the rest may be overwritten data */
}

/* Some of these ranges begin shortly before the end of a table's block. */
static void estimates_of_large_values_do_not_depend_on_the_start(void)
{
	(void)store_values(0, 1500, BLOCK);
	for (uint32_t first = 0; first < 500; first += 50)
		CHECK_TRUE(is_near(estimated(first, UINT64_MAX), (1500ull - first) * BLOCK, 35));
}

static void groups_share_what_the_engine_holds(void)
{
	const struct engine_size counted = {.bytes = 110, .blocks = 100};
	const struct engine_size a = {.bytes = 200, .blocks = 200, .guessed = 100};
	const struct engine_size b = {.bytes = 400, .blocks = 400, .guessed = 300};
	struct engine_size all = {0};

	engine_size_add(&all, &counted);
	engine_size_add(&all, &a);
	engine_size_add(&all, &b);
	CHECK_U64_EQ(engine_size_bytes(&all, &counted, &(struct engine_stats){.block_bytes = 900}), 110);
	CHECK_U64_EQ(engine_size_bytes(&all, &a, &(struct engine_stats){.block_bytes = 1100}), 300);
	CHECK_U64_EQ(engine_size_bytes(&all, &b, &(struct engine_stats){.block_bytes = 500}), 250);
	CHECK_U64_EQ(engine_size_bytes(&all, &b, &(struct engine_stats){.block_bytes = 200}), 100);
	CHECK_U64_EQ(engine_size_bytes(&all, &b, &(struct engine_stats){0}), 400); /* not known */
}

static void half_dead_files_go_at_little_cost(void)
{
	const uint64_t stored = (uint64_t)BLOCKS * BLOCK, lives = stored / 2;
	struct rocks *r = rocks_of(fx.engine);
	uint64_t before = written();
	unsigned steps = 0;

	change(1, put_one);
	CHECK_TRUE(written() - before < stored / 10 * 11);
	change(2, del_one); /* every second one: no file dies as a whole */
	merge_deletes();
	CHECK_TRUE(on_disk() > stored / 10 * 9);
	pthread_mutex_lock(&r->blobs_lock); /* as if it had waited */
	r->blobs[ROCKS_TABLE(TABLE_BLOCK)].watch = (struct blob_watch){.since_ns = 1, .busy = true};
	pthread_mutex_unlock(&r->blobs_lock);
	while (rocks__blobs_tend(r, UINT64_MAX))
		CHECK_TRUE(++steps < 100);
	CHECK_TRUE(on_disk() < lives / 10 * 13);
	CHECK_TRUE(written() - before < stored / 10 * 17);
	check_blocks(2);
	ef_reopen(&fx);
	g = engine_group_open(fx.engine, 1);
	check_blocks(2);
}

/* ---- a compaction beside commits and flushes ---- */

#define COMPACTIONS 100u
#define MANY	    500u /* records, so that a write is half way most of the time */
#define RARE	    10u	 /* slots between two that write another table than all do */

static atomic_bool stop;
static sem_t flushes_due;

/* Each slot writes the key that the compactions ask for. Now and then one is the first since a flush to
 * write another table. */
static void *commit_all_the_time(void *arg)
{
	uint8_t value[8], key[8];

	(void)arg;
	for (uint64_t slot = 1; !atomic_load(&stop); slot++) {
		be64_put(value, slot);
		engine_begin(g);
		engine_put(g, TABLE_BLOCK, slice_str("all"), slice_of(value, 8));
		for (uint32_t i = 0; i < MANY; i++)
			engine_put(g, TABLE_BLOCK, key_of(i, key), slice_of(value, 8));
		if (slot % RARE == 0)
			engine_put(g, (enum engine_table)(slot / RARE % TABLE_COUNT),
				   slice_str("some"), slice_of(value, 8));
		engine_commit(g, slot);
	}
	return NULL;
}

static void *flush_when_due(void *arg)
{
	(void)arg;
	while (sem_wait(&flushes_due) == 0 && !atomic_load(&stop))
		CHECK_OK(engine_flush(fx.engine));
	return NULL;
}

static uint64_t slot_on_disk(unsigned family, const char *key)
{
	struct rocks *r = rocks_of(fx.engine);
	uint8_t stored[ROCKS_KEY_MAX];
	struct buf b = BUF_INIT;
	int err = rocks__read(r, r->read_disk, family,
			      rocks__key(stored, 1, ROCKS_FIRST_GENERATION, slice_str(key)), &b);
	uint64_t slot = err ? 0 : be64_get(b.data);

	if (err != ERR_NOT_FOUND)
		CHECK_OK(err);
	buf_release(&b);
	return slot;
}

/* Nobody flushes meanwhile. */
static bool disk_is_whole(void)
{
	struct rocks *r = rocks_of(fx.engine);
	struct rocks_record rec = {0};
	int err = rocks__record_get(r, r->read_disk, 1, &rec);
	bool whole = slot_on_disk(ROCKS_TABLE(TABLE_BLOCK), "all") == rec.applied;

	if (err != ERR_NOT_FOUND)
		CHECK_OK(err);
	for (uint64_t s = rec.applied / RARE, n = 0; s > 0 && n < TABLE_COUNT; s--, n++)
		whole &= slot_on_disk(ROCKS_TABLE(s % TABLE_COUNT), "some") == s * RARE;
	return whole;
}

static void what_is_flushed_beside_compactions_is_whole(void)
{
	struct rocks *r = rocks_of(fx.engine);
	uint8_t stored[ROCKS_KEY_MAX];
	struct slice key = rocks__key(stored, 1, ROCKS_FIRST_GENERATION, slice_str("all"));
	pthread_t commits, flushes;
	bool whole = true;

	atomic_store(&stop, false);
	CHECK_INT_EQ(pthread_create(&commits, NULL, commit_all_the_time, NULL), 0);
	CHECK_INT_EQ(sem_init(&flushes_due, 0, 0), 0);
	CHECK_INT_EQ(pthread_create(&flushes, NULL, flush_when_due, NULL), 0);
	for (unsigned i = 0; i < COMPACTIONS && whole; i++) {
		sem_post(&flushes_due);
		rocks__compact_at(r, ROCKS_TABLE(TABLE_BLOCK), key);
		pthread_mutex_lock(&r->flush_lock);
		whole = disk_is_whole();
		pthread_mutex_unlock(&r->flush_lock);
	}
	atomic_store(&stop, true);
	sem_post(&flushes_due);
	pthread_join(commits, NULL);
	pthread_join(flushes, NULL);
	sem_destroy(&flushes_due);
	CHECK_TRUE(whole);
}

static const struct check_test tests[] = {
	CHECK_TEST(garbage_may_wait_for_more),
	CHECK_TEST(garbage_that_went_by_itself_is_forgotten),
	CHECK_TEST(it_goes_on_until_there_is_clearly_less),
	CHECK_TEST(a_short_disk_does_not_wait),
	CHECK_TEST(no_more_files_than_free_enough),
	CHECK_TEST(what_lives_in_front_is_moved_if_that_is_worth_it),
	CHECK_TEST(it_takes_no_more_room_than_there_is),
	CHECK_TEST(a_short_disk_pays_more),
	CHECK_TEST(large_tables_are_not_rewritten_for_a_few_files),
	CHECK_TEST(the_yield_leaves_out_garbage_that_costs_too_much),
	CHECK_TEST(files_are_read_from_text),
	CHECK_TEST(other_text_is_refused),
	CHECK_TEST_WITH(setup, teardown, estimates_stay_within_what_is_stored),
	CHECK_TEST_WITH(setup, teardown, estimates_include_large_values_behind_the_sample),
	CHECK_TEST_WITH(setup, teardown, estimates_of_large_values_do_not_depend_on_the_start),
	CHECK_TEST(groups_share_what_the_engine_holds),
	CHECK_TEST_WITH(setup, teardown, half_dead_files_go_at_little_cost),
	CHECK_TEST_WITH(setup_in_memory, teardown, what_is_flushed_beside_compactions_is_whole),
};
CHECK_MAIN(tests)
