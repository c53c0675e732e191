/* A scan gives all living records or an error: with a damaged block on any level, and with the
 * range deletes of aborted transfers. */
#include <fcntl.h>
#include <rocksdb/c.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/env.h"
#include "base/err.h"
#include "kv/engine/engine_mend.h"
#include "kv/engine/rocks/engine_rocks.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_fixture.h"
#include "tests/lib/kv_engine_tables.h"

#define RECORDS 840u
#define NONE	((struct slice){0})

static struct engine_fixture fx;
static struct engine_group *g;
static struct table_file files[TABLES_LEVELS][TABLES_PER_LEVEL];
static uint32_t sound_crc;

static void reopen(bool no_compaction)
{
	struct engine_config cfg = {.dir = fx.dir, .no_compaction = no_compaction};
	struct msg m;

	ef_shut(&fx);
	CHECK_OK(engine_rocks_open(&cfg, &fx.engine, &m));
	g = engine_group_open(fx.engine, 1);
}

static void replace(const char *key)
{
	CHECK_OK(engine_replace(g, TABLE_DATA, slice_str(key), slice_str("new")));
}

static void setup(void)
{
	ef_open_rocks(&fx);
	g = engine_group_open(fx.engine, 1);
}

static void teardown(void)
{
	ef_close(&fx);
}

/* ---- damage ---- */

static void setup_levels(void)
{
	uint8_t key[4], value[64] = {0};

	setup();
	replace("second generation");
	engine_begin(g);
	for (unsigned i = 0; i < RECORDS; i++) {
		be32_put(key, i);
		engine_put(g, TABLE_BLOCK, slice_of(key, 4), slice_of(value, sizeof(value)));
	}
	engine_commit(g, 1);
	sound_crc = ef_checksum(g);
	CHECK_OK(engine_flush(fx.engine));
	ef_shut(&fx);
	tables_spread(fx.dir, TABLE_BLOCK, files);
}

/* False: the file ends before @at. */
static bool flip(const struct table_file *f, uint64_t at)
{
	char path[128];
	uint8_t byte = 0;
	bool done;
	int fd;

	snprintf(path, sizeof(path), "%s%s", fx.dir, f->name);
	fd = open(path, O_RDWR);
	CHECK_TRUE(fd >= 0);
	done = pread(fd, &byte, 1, (off_t)at) == 1 &&
	       pwrite(fd, &(uint8_t){byte ^ 1}, 1, (off_t)at) == 1;
	close(fd);
	return done;
}

/* A caller may stop at any record, so none may be missing before the error either. */
static int scan(enum engine_need need)
{
	struct engine_iter *it = engine_iter_blocks(g, NONE, NONE, need);
	unsigned count = 0;
	int err;

	for (; engine_iter_valid(it) && be32_get(engine_iter_key(it).p) == count; count++)
		engine_iter_next(it);
	err = engine_iter_err(it);
	engine_iter_free(it);
	if (!err)
		CHECK_INT_EQ(count, RECORDS);
	return err;
}

static int transfer(void)
{
	struct engine_snapshot *s;
	struct buf chunk = BUF_INIT;
	int err;

	CHECK_OK(engine_snapshot_new(g, &s));
	do
		err = engine_snapshot_next(s, 4096, &chunk);
	while (!err && chunk.len > 0);
	engine_snapshot_free(s);
	buf_release(&chunk);
	return err;
}

static int scrub(uint32_t *crc)
{
	struct engine_checked result = {0};
	struct engine_check *c;
	uint64_t bytes = 0;
	int err;

	CHECK_OK(engine_check_new(g, 0, NONE, UINT32_MAX, &c));
	err = engine_check_step(c, UINT32_MAX, &bytes, &result);
	engine_check_free(c);
	*crc = result.crc;
	return err;
}

static void empty_the_cache(void)
{
	rocksdb_cache_set_capacity(rocks_of(fx.engine)->cache, 0);
	rocksdb_cache_set_capacity(rocks_of(fx.engine)->cache, 8u << 20);
}

static void check_block(const struct table_file *f, uint64_t at)
{
	uint32_t crc;

	CHECK_TRUE(flip(f, at));
	empty_the_cache();
	CHECK_ERR(scan(ENGINE_LENGTH), ERR_CORRUPT);
	CHECK_ERR(scan(ENGINE_ALL), ERR_CORRUPT);
	CHECK_ERR(engine_checksum(g, &crc), ERR_CORRUPT);
	CHECK_ERR(transfer(), ERR_CORRUPT);
	CHECK_TRUE(flip(f, at));
	CHECK_OK(scan(ENGINE_ALL));
	CHECK_TRUE(flip(f, at)); /* behind the cache */
	CHECK_ERR(scrub(&crc), ERR_CORRUPT);
	CHECK_TRUE(flip(f, at));
}

static void each_block_on_each_level(void)
{
	reopen(true);
	for (unsigned level = 0; level < TABLES_LEVELS; level++)
		for (unsigned i = 0; i < TABLES_PER_LEVEL; i++)
			for (unsigned block = 0; block < 3; block++)
				check_block(&files[level][i], files[level][i].blocks[block]);
	CHECK_INT_EQ(ef_checksum(g), sound_crc);
}

/* Damage stops the purge, so the rebuild of such an engine scans it unpurged. */
static void each_block_of_an_older_engine(void)
{
	tables_flush_as_old(fx.dir);
	each_block_on_each_level();
	CHECK_TRUE(rocks__is_unpurged(rocks_of(fx.engine), ROCKS_TABLE(TABLE_BLOCK)));
}

static void the_index_of_a_table(void)
{
	const struct table_file *f = &files[3][1];

	reopen(true);
	for (uint64_t at = f->blocks[2]; flip(f, at); at += 13) {
		int err;

		empty_the_cache();
		err = scan(ENGINE_ALL);
		CHECK_TRUE(err == 0 || err == ERR_CORRUPT);
		CHECK_TRUE(flip(f, at));
	}
}

/* Each round merges the levels above the damaged one. */
static void a_compaction_drops_nothing(void)
{
	for (unsigned round = 0; round < 3 * TABLES_LEVELS; round++) {
		const struct table_file *f = &files[round / 3][1];
		struct rocks *r;

		reopen(true);
		r = rocks_of(fx.engine);
		CHECK_INT_EQ(ef_checksum(g), sound_crc);
		CHECK_TRUE(flip(f, f->blocks[round % 3]));
		rocks__compact(r, ROCKS_TABLE(TABLE_BLOCK), slice_str(""), slice_str("\377"));
		CHECK_TRUE(rocks__property(r, ROCKS_META, "rocksdb.background-errors") > 0);
		CHECK_TRUE(flip(f, f->blocks[round % 3]));
	}
	CHECK_INT_EQ(ef_checksum(g), sound_crc);
}

/* Its only table has records of group 1 alone, and its block is in the cache. */
static void a_purge_removes_the_table_that_a_neighbour_reads(void)
{
	struct engine_group *owner = g;
	struct table_file f = {0};
	const rocksdb_livefiles_t *tables;
	uint32_t crc;

	engine_begin(g);
	engine_put(g, TABLE_BLOCK, slice_str("key"), slice_str("value"));
	engine_commit(g, 1);
	g = engine_group_open(fx.engine, 0);
	engine_begin(g);
	engine_commit(g, 1);
	CHECK_OK(engine_flush(fx.engine));
	tables = rocksdb_livefiles(rocks_of(fx.engine)->db);
	for (int i = 0; i < rocksdb_livefiles_count(tables); i++)
		if (strcmp(rocksdb_livefiles_column_family_name(tables, i), "block") == 0)
			snprintf(f.name, sizeof(f.name), "%s", rocksdb_livefiles_name(tables, i));
	rocksdb_livefiles_destroy(tables);
	engine_iter_free(engine_iter_blocks(owner, NONE, NONE, ENGINE_ALL));
	CHECK_TRUE(flip(&f, 5));
	CHECK_ERR(scrub(&crc), ERR_CORRUPT);
	CHECK_OK(engine_replace(owner, TABLE_DATA, slice_str("a"), slice_str("new")));
	CHECK_ERR(scrub(&crc), ERR_CORRUPT);
	engine_purge_damage(fx.engine);
	for (uint64_t end = mono_clock_ns() + 20 * NS_PER_S; scrub(&crc) != 0; rocks__pause())
		CHECK_TRUE(mono_clock_ns() < end);
}

/* ---- range deletes ---- */

static void abort_transfer(const char *key)
{
	CHECK_OK(engine_install_begin(g));
	rocks__install_put(g, (struct engine_pos){TABLE_DATA, slice_str(key)}, slice_str("staged"));
	rocks__install_write(g);
	CHECK_OK(engine_flush(fx.engine));
}

/* Scans, views and checks show @key alone. */
static void check_only(const char *key)
{
	struct engine_digest want = {0};
	struct buf *chunks;
	size_t count;
	uint32_t crc;

	engine__digest_add(&want, (struct engine_pos){TABLE_DATA, slice_str(key)},
			   slice_str("new"));
	CHECK_INT_EQ(ef_checksum(g), want.crc);
	CHECK_OK(scrub(&crc));
	CHECK_INT_EQ(crc, want.crc);
	chunks = ef_chunks(g, 1, &count);
	ef_chunks_free(chunks, count);
	CHECK_INT_EQ(count, 2);
}

static unsigned unpurged(void)
{
	return atomic_load(&rocks_of(fx.engine)->purge.families);
}

static void await_purge(void)
{
	for (uint64_t end = mono_clock_ns() + 60 * NS_PER_S; unpurged(); rocks__pause())
		CHECK_TRUE(mono_clock_ns() < end);
}

static void an_aborted_transfer_keeps_its_number(void)
{
	for (unsigned round = 0; round < 4; round++) {
		uint32_t aborted;

		abort_transfer("a");
		aborted = rocks_group(g)->staged;
		reopen(round % 2 == 0);
		CHECK_INT_EQ(unpurged(), 0);
		replace("b");
		check_only("b");
		CHECK_TRUE(rocks_group(g)->generation > aborted);
	}
}

static void so_does_one_of_an_older_program(void)
{
	ef_shut(&fx);
	tables_stage_as_old(fx.dir, 2, "a");
	reopen(false);
	replace("b");
	check_only("b");
	CHECK_INT_EQ(rocks_group(g)->generation, 3);
}

/* The second round is a downgrade and back. */
static void reused_numbers_are_purged(void)
{
	for (uint32_t generation = 2; generation < 4; generation++) {
		ef_shut(&fx);
		tables_stage_as_old(fx.dir, generation, "a");
		tables_stage_as_old(fx.dir, generation, "z");
		tables_stage_as_old(fx.dir, generation, NULL);
		reopen(true);
		replace("b");
		CHECK_INT_EQ(rocks_group(g)->generation, generation);
		check_only("b");
		reopen(true);
		check_only("b");
		reopen(false);
		await_purge();
		check_only("b");
		CHECK_OK(engine_flush(fx.engine));
		reopen(true);
		CHECK_INT_EQ(unpurged(), 0);
		check_only("b");
	}
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup_levels, teardown, each_block_on_each_level),
	CHECK_TEST_WITH(setup_levels, teardown, each_block_of_an_older_engine),
	CHECK_TEST_WITH(setup_levels, teardown, the_index_of_a_table),
	CHECK_TEST_WITH(setup_levels, teardown, a_compaction_drops_nothing),
	CHECK_TEST_WITH(setup, teardown, a_purge_removes_the_table_that_a_neighbour_reads),
	CHECK_TEST_WITH(setup, teardown, an_aborted_transfer_keeps_its_number),
	CHECK_TEST_WITH(setup, teardown, so_does_one_of_an_older_program),
	CHECK_TEST_WITH(setup, teardown, reused_numbers_are_purged),
};
CHECK_MAIN(tests)
