/* RocksDB must move no new table into the range of a running manual compaction. */
#include <pthread.h>
#include <rocksdb/c.h>
#include <stdatomic.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "kv/engine/rocks/engine_rocks.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_fixture.h"
#include "tests/lib/wrap.h"

static rocksdb_t *db;
static atomic_bool holds, is_held;

static unsigned char hold_first_key(void *state UNUSED, int level UNUSED, const char *key,
				    size_t key_len UNUSED, const char *value UNUSED,
				    size_t value_len UNUSED, char **new_value UNUSED,
				    size_t *new_len UNUSED, unsigned char *changed)
{
	*changed = 0;
	while (key[0] == 'a' && holds) {
		is_held = true;
		usleep(1000);
	}
	return 0;
}

static const char *filter_name(void *state UNUSED)
{
	return "hold";
}

static void filter_free(void *state UNUSED)
{
}

static void add_table(rocksdb_column_family_handle_t *family, const char *key)
{
	rocksdb_writeoptions_t *write = rocksdb_writeoptions_create();
	rocksdb_flushoptions_t *flush = rocksdb_flushoptions_create();
	char *error = NULL;

	rocksdb_put_cf(db, write, family, key, 1, "v", 1, &error);
	rocksdb_flush_cf(db, flush, family, &error);
	CHECK_TRUE(error == NULL);
	rocksdb_flushoptions_destroy(flush);
	rocksdb_writeoptions_destroy(write);
}

static void await_empty_level_0(rocksdb_column_family_handle_t *family)
{
	bool is_empty = false;

	for (time_t end = time(NULL) + 60; !is_empty && time(NULL) < end; usleep(1000)) {
		char *count = rocksdb_property_value_cf(db, family, "rocksdb.num-files-at-level0");

		is_empty = count[0] == '0';
		rocksdb_free(count);
	}
	CHECK_TRUE(is_empty);
}

static void *compact_all(void *family)
{
	rocksdb_compactoptions_t *how = rocksdb_compactoptions_create();

	rocksdb_compactoptions_set_exclusive_manual_compaction(how, 0);
	rocksdb_compactoptions_set_bottommost_level_compaction(how, 2);
	rocksdb_compact_range_cf_opt(db, family, how, NULL, 0, NULL, 0);
	rocksdb_compactoptions_destroy(how);
	return NULL;
}

/* Families take turns, so the compaction of @later shows that RocksDB has looked at @family. */
static void flush_into_a_gap(rocksdb_column_family_handle_t *family,
			     rocksdb_column_family_handle_t *later)
{
	pthread_t thread;

	add_table(family, "a");
	await_empty_level_0(family);
	add_table(family, "z");
	await_empty_level_0(family);
	holds = true;
	CHECK_INT_EQ(pthread_create(&thread, NULL, compact_all, family), 0);
	for (time_t end = time(NULL) + 60; !is_held && time(NULL) < end;)
		usleep(1000);
	CHECK_TRUE(is_held);
	add_table(family, "m");
	add_table(family, "n");
	add_table(family, "o");
	add_table(later, "b");
	await_empty_level_0(later);
	holds = false;
	pthread_join(thread, NULL);
	await_empty_level_0(family);
}

static void a_flush_beside_a_manual_compaction(void)
{
	rocksdb_cache_t *cache = rocksdb_cache_create_lru(1 << 20);
	rocksdb_options_t *o = rocks__library_load(NULL) ? NULL : rocks__options_new(1 << 20, cache);
	rocksdb_compactionfilter_t *filter =
		rocksdb_compactionfilter_create(NULL, filter_free, hold_first_key, filter_name);
	rocksdb_column_family_handle_t *family, *later;
	struct engine_fixture fx;
	char dir[sizeof(fx.dir) + 8], *error = NULL;

	ef_open_rocks(&fx);
	(void)snprintf(dir, sizeof(dir), "%s/other", fx.dir);
	rocksdb_options_set_max_background_jobs(o, 8);
	rocksdb_options_set_level0_file_num_compaction_trigger(o, 1);
	rocksdb_options_set_compaction_filter(o, filter);
	db = rocksdb_open(o, dir, &error);
	CHECK_TRUE(error == NULL);
	family = rocksdb_create_column_family(db, o, "family", &error);
	later = rocksdb_create_column_family(db, o, "later", &error);
	flush_into_a_gap(family, later);
	rocksdb_column_family_handle_destroy(family);
	rocksdb_column_family_handle_destroy(later);
	rocksdb_close(db);
	rocksdb_destroy_db(o, dir, &error);
	CHECK_TRUE(error == NULL);
	rocksdb_options_destroy(o);
	rocksdb_compactionfilter_destroy(filter);
	rocksdb_cache_destroy(cache);
	ef_close(&fx);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_flush_beside_a_manual_compaction),
};
CHECK_MAIN(tests)
