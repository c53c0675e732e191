#include "tests/lib/kv_engine_tables.h"

#include <rocksdb/c.h>
#include <stdio.h>
#include <unistd.h>

#include "base/check.h"
#include "base/logger.h"
#include "base/mem.h"
#include "kv/engine/rocks/engine_rocks.h"

#define OPTIONS                                                                                    \
	"disable_auto_compactions=true;level_compaction_dynamic_level_bytes=false;"                \
	"compression=kNoCompression;block_based_table_factory={block_size=512;format_version=5;"   \
	"index_type=kTwoLevelIndexSearch;metadata_block_size=64}"

static rocksdb_options_t *options;
static rocksdb_readoptions_t *reading;
static rocksdb_t *db;
static rocksdb_column_family_handle_t *families[ROCKS_FAMILIES];
static char *error;

static void check_calls(void)
{
	if (error)
		logger_die("%s", error);
}

static void open_db(const char *dir)
{
	rocksdb_options_t *plain = rocksdb_options_create();
	const rocksdb_options_t *all[ROCKS_FAMILIES];
	const char *names[ROCKS_FAMILIES];

	options = rocksdb_options_create();
	reading = rocksdb_readoptions_create();
	rocksdb_get_options_from_string(plain, OPTIONS, options, &error);
	rocksdb_options_destroy(plain);
	for (unsigned i = 0; i < ROCKS_FAMILIES; i++) {
		all[i] = options;
		names[i] = rocks__family_name(i);
	}
	db = rocksdb_open_column_families(options, dir, ROCKS_FAMILIES, names, all, families,
					  &error);
	check_calls();
}

static void close_db(void)
{
	check_calls();
	for (unsigned i = 0; i < ROCKS_FAMILIES; i++)
		rocksdb_column_family_handle_destroy(families[i]);
	rocksdb_close(db); /* flushes */
	rocksdb_readoptions_destroy(reading);
	rocksdb_options_destroy(options);
}

/* Frees @w. */
static void write_batch(rocksdb_writebatch_t *w)
{
	rocksdb_writeoptions_t *how = rocksdb_writeoptions_create();

	rocksdb_writeoptions_disable_WAL(how, 1);
	rocksdb_write(db, how, w, &error);
	rocksdb_writeoptions_destroy(how);
	rocksdb_writebatch_destroy(w);
}

/* ---- levels ---- */

/* Takes each seventh of the next @count records. */
static void write_table(const char *path, rocksdb_iterator_t *it, size_t count, unsigned level,
			struct table_file *out)
{
	rocksdb_envoptions_t *env = rocksdb_envoptions_create();
	rocksdb_sstfilewriter_t *w = rocksdb_sstfilewriter_create(env, options);
	uint64_t last;

	rocksdb_sstfilewriter_open(w, path, &error);
	for (size_t i = 0; i < count && rocksdb_iter_valid(it); i++, rocksdb_iter_next(it)) {
		size_t key_len, len;
		const char *key = rocksdb_iter_key(it, &key_len);
		const char *value = rocksdb_iter_value(it, &len);

		if (i % TABLES_LEVELS == level)
			rocksdb_sstfilewriter_put(w, key, key_len, value, len, &error);
	}
	rocksdb_sstfilewriter_file_size(w, &last); /* the last block is not written yet */
	CHECK(last > 1024);
	*out = (struct table_file){.blocks = {20, last / 2 + 20, last + 20}};
	rocksdb_sstfilewriter_finish(w, &error);
	rocksdb_sstfilewriter_destroy(w);
	rocksdb_envoptions_destroy(env);
}

/* RocksDB puts the file just above the tables that it overlaps. */
static void ingest(const char *path, unsigned family, unsigned level, struct table_file *out)
{
	rocksdb_ingestexternalfileoptions_t *how = rocksdb_ingestexternalfileoptions_create();
	const rocksdb_livefiles_t *files;
	int newest = 0;

	rocksdb_ingest_external_file_cf(db, families[family], &path, 1, how, &error);
	rocksdb_ingestexternalfileoptions_destroy(how);
	check_calls();
	files = rocksdb_livefiles(db);
	for (int i = 0; i < rocksdb_livefiles_count(files); i++) {
		if (strcmp(rocksdb_livefiles_name(files, i), out->name) < 0)
			continue;
		snprintf(out->name, sizeof(out->name), "%s", rocksdb_livefiles_name(files, i));
		newest = i;
	}
	CHECK(rocksdb_livefiles_level(files, newest) == (int)level);
	rocksdb_livefiles_destroy(files);
}

void tables_spread(const char *dir, enum engine_table table,
		   struct table_file out[TABLES_LEVELS][TABLES_PER_LEVEL])
{
	char *path = mem_must_printf("%s/spread", dir);
	rocksdb_writebatch_t *w = rocksdb_writebatch_create();
	unsigned family = ROCKS_TABLE(table);
	rocksdb_iterator_t *it;
	size_t count = 0;

	open_db(dir);
	it = rocksdb_create_iterator_cf(db, reading, families[family]); /* keeps the old state */
	for (rocksdb_iter_seek_to_first(it); rocksdb_iter_valid(it); rocksdb_iter_next(it))
		count++;
	rocksdb_writebatch_delete_range_cf(w, families[family], "", 0, "\377", 1);
	write_batch(w);
	rocksdb_compact_range_cf(db, families[family], NULL, 0, NULL, 0);
	for (unsigned level = TABLES_LEVELS; level-- > 0;) {
		rocksdb_iter_seek_to_first(it);
		for (unsigned i = 0; i < TABLES_PER_LEVEL; i++) {
			write_table(path, it, count / TABLES_PER_LEVEL + 1, level, &out[level][i]);
			ingest(path, family, level, &out[level][i]);
			CHECK(unlink(path) == 0);
		}
	}
	rocksdb_iter_destroy(it);
	close_db();
	mem_free(path);
}

/* ---- older programs ---- */

static void count_flush(rocksdb_writebatch_t *w)
{
	size_t len;
	char *count = rocksdb_get(db, reading, "flushes", 7, &len, &error);

	CHECK(count && len == 8);
	le64_put((uint8_t *)count, le64_get((uint8_t *)count) + 1);
	rocksdb_writebatch_put(w, "flushes", 7, count, len);
	rocksdb_free(count);
	write_batch(w);
	close_db();
}

void tables_flush_as_old(const char *dir)
{
	open_db(dir);
	count_flush(rocksdb_writebatch_create());
}

void tables_stage_as_old(const char *dir, uint32_t generation, const char *key)
{
	rocksdb_writebatch_t *w = rocksdb_writebatch_create();
	uint8_t from[ROCKS_KEY_MAX], to[ROCKS_KEY_MAX];
	size_t len = rocks__key(from, 1, generation, slice_str(key ? key : "")).len;

	open_db(dir);
	rocks__key(to, 1, generation + 1, slice_str(""));
	if (key)
		rocksdb_writebatch_put_cf(w, families[ROCKS_TABLE(TABLE_DATA)], (char *)from, len,
					  "old", 3);
	else
		rocksdb_writebatch_delete_range_cf(w, families[ROCKS_TABLE(TABLE_DATA)],
						   (char *)from, len, (char *)to, ROCKS_PREFIX);
	count_flush(w);
}
