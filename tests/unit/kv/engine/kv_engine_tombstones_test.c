/* What merges of tombstones write and free, in a family that has grown large since its open. */
#include <rocksdb/c.h>

#include <stdio.h>
#include <stdlib.h>
#include <sys/statvfs.h>

#include "base/env.h"
#include "kv/engine/rocks/engine_rocks.h"
#include "kv/engine/rocks/engine_rocks_tombstones.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_fixture.h"

#define MIB	(1ull << 20)
#define RECORDS 49152u /* of 1 KiB */
#define FAMILY	ROCKS_TABLE(TABLE_DATA)

static struct engine_fixture fx;
static struct engine_group *g;
static struct rocks *r;

/* The real disk may be short of space. */
int statvfs(const char *path, struct statvfs *out)
{
	(void)path;
	*out = (struct statvfs){.f_frsize = MIB, .f_blocks = 100000, .f_bavail = 50000};
	return 0;
}

static void commit(unsigned first, unsigned count, bool put)
{
	static uint64_t state = 1;
	uint64_t words[128];
	char key[16];

	engine_begin(g);
	for (unsigned i = first; i < first + count; i++) {
		snprintf(key, sizeof(key), "%08u", i);
		for (size_t k = 0; k < 128; k++)
			words[k] = ef_random(&state);
		if (put)
			engine_put(g, TABLE_DATA, slice_str(key), slice_of(words, sizeof(words)));
		else
			engine_del(g, TABLE_DATA, slice_str(key));
	}
	engine_commit(g, engine_applied(g) + 1);
}

static void settle(void)
{
	uint64_t end = mono_clock_ns() + 120 * NS_PER_S;

	CHECK_OK(engine_flush(fx.engine));
	rocks__room_changed(r);
	while (atomic_load(&r->room.settled) != atomic_load(&r->room.changes)) {
		CHECK_TRUE(mono_clock_ns() < end);
		rocks__pause();
	}
}

/* In a table that spans the family. */
static void delete_records(unsigned first, unsigned count)
{
	commit(0, 1, true);
	commit(first, count, false);
	commit(RECORDS, 1, true);
	settle();
}

static bool has_tombstones(void)
{
	char *text = rocksdb_property_value_cf(r->db, r->families[FAMILY],
					       "rocksdb.aggregated-table-properties");
	bool has = !strstr(text, "# deletions=0;");

	rocksdb_free(text);
	return has;
}

static uint64_t bytes_written(void)
{
	char text[512] = "";
	FILE *f = fopen("/proc/self/io", "re");

	CHECK_TRUE(f && fread(text, 1, sizeof(text) - 1, f) > 0);
	fclose(f);
	return strtoull(strstr(text, "wchar:") + strlen("wchar:"), NULL, 10);
}

static void setup_empty(void)
{
	ef_open_rocks(&fx);
	r = rocks_of(fx.engine);
	g = engine_group_open(fx.engine, 1);
}

/* With a table between the first level and the last, as in a store of 1 GB. */
static void setup_large(void)
{
	const char *name = "max_bytes_for_level_base", *value = "8388608";

	setup_empty();
	for (unsigned i = 0; i < RECORDS; i += 1024)
		commit(i, 1024, true);
	rocks__compact(r, FAMILY, slice_str(""), slice_str("\xff"));
	CHECK_TRUE(rocks__set_options(r, FAMILY, 1, &name, &value));
	for (unsigned i = 0; i < 4; i++)
		delete_records(0, 0);
}

static void teardown(void)
{
	ef_close(&fx);
}

static void few_deletes_write_little_and_many_free_their_space(void)
{
	uint64_t before = bytes_written();

	for (unsigned i = 1; i <= 6; i++)
		delete_records(i * 7000, 40);
	CHECK_U64_EQ((bytes_written() - before) / MIB, 0);
	delete_records(1, 4096);
	CHECK_FALSE(has_tombstones());
	CHECK_TRUE(rocks__files(r, FAMILY).tables < 46 * MIB);
}

static void few_deletes_are_merged_in_time(void)
{
	struct rocks_tombstones t = {0};
	uint64_t now = 0;

	delete_records(1, 40);
	CHECK_TRUE(has_tombstones());
	/* An ordinary compaction may already have moved them down one level. */
	for (unsigned level = 0; level < 2 && has_tombstones(); level++) {
		now += 100 * NS_PER_S;
		CHECK_INT_EQ(rocks__tombstones_tend(r, FAMILY, &t, false, now), ROCKS_MERGE_NONE);
		now += 300 * NS_PER_S;
		CHECK_INT_EQ(rocks__tombstones_tend(r, FAMILY, &t, false, now), ROCKS_MERGE_RUNS);
		settle();
	}
	CHECK_FALSE(has_tombstones());
}

static void a_short_disk_merges_the_deletes_that_have_waited(void)
{
	delete_records(1, 40);
	engine_promise(fx.engine, UINT64_MAX);
	while (atomic_load(&r->room.usable) == UINT64_MAX)
		rocks__pause();
	settle();
	CHECK_FALSE(has_tombstones());
}

static void a_small_family_merges_few_deletes_at_once(void)
{
	commit(0, 3500, true);
	settle();
	for (unsigned i = 1; i <= 2; i++) { /* at first, all tables are on level 0 */
		delete_records(i * 100, 32);
		CHECK_FALSE(has_tombstones());
	}
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup_large, teardown, few_deletes_write_little_and_many_free_their_space),
	CHECK_TEST_WITH(setup_large, teardown, few_deletes_are_merged_in_time),
	CHECK_TEST_WITH(setup_large, teardown, a_short_disk_merges_the_deletes_that_have_waited),
	CHECK_TEST_WITH(setup_empty, teardown, a_small_family_merges_few_deletes_at_once),
};
CHECK_MAIN(tests)
