/* kv/engine on disk with more records than its cache holds: lookups and estimates read little. */
#include <dirent.h>
#include <fcntl.h>
#include <glob.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/err.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_fixture.h"

#define ROUNDS	  5u
#define PER_ROUND 150000u
#define PER_BATCH 1000u
#define LOOKUPS	  2000u

static struct engine_fixture fx;

/* Spread over all of the key space, the same each time. */
static struct slice key_of(uint64_t i, uint8_t key[16])
{
	be64_put(key, i * 0x9e3779b97f4a7c15ull);
	be64_put(key + 8, i * 0xc2b2ae3d27d4eb4full);
	return slice_of(key, 16);
}

static void fill(struct engine_group *g)
{
	uint64_t i = 0;
	uint8_t key[16];

	for (unsigned r = 0; r < ROUNDS; r++) {
		for (unsigned b = 0; b < PER_ROUND / PER_BATCH; b++) {
			engine_begin(g);
			for (unsigned k = 0; k < PER_BATCH; k++)
				engine_put(g, TABLE_DATA, key_of(i++, key), slice_str("v"));
			engine_commit(g, i / PER_BATCH);
		}
		CHECK_OK(engine_flush(fx.engine));
	}
}

/* Tables with data in them: small ones hold totals and the like. */
static unsigned large_tables(void)
{
	char path[512];
	unsigned n = 0;
	struct dirent *e;
	struct stat st;
	DIR *d = opendir(fx.dir);

	while (d && (e = readdir(d)) != NULL) {
		snprintf(path, sizeof(path), "%s/%s", fx.dir, e->d_name);
		if (strstr(e->d_name, ".sst") && stat(path, &st) == 0 && st.st_size > 100000)
			n++;
	}
	if (d)
		closedir(d);
	return n;
}

/* What RocksDB does in the background, of itself. */
static bool merged(void)
{
	struct timespec ms = {.tv_nsec = 10000000};

	for (unsigned i = 0; i < 12000; i++) {
		if (large_tables() < ROUNDS)
			return true;
		nanosleep(&ms, NULL);
	}
	return false;
}

static uint64_t bytes_read(void) /* of this process so far, from files of whatever kind */
{
	char text[256];
	int fd = open("/proc/self/io", O_RDONLY);
	ssize_t n = read(fd, text, sizeof(text) - 1);

	close(fd);
	text[n > 0 ? n : 0] = '\0';
	return strncmp(text, "rchar: ", 7) == 0 ? strtoull(text + 7, NULL, 10) : 0;
}

static void lookups_read_little(void)
{
	struct engine_group *g;
	struct buf value = BUF_INIT;
	uint64_t before, bytes;
	uint8_t key[16];

	ef_open_rocks(&fx);
	g = engine_group_open(fx.engine, 1);
	fill(g);
	CHECK_TRUE(merged());
	before = bytes_read();
	CHECK_TRUE(before > 0);
	for (uint64_t i = 0; i < LOOKUPS; i++) {
		CHECK_OK(engine_get(g, TABLE_DATA, key_of(i * 371, key), &value));
		CHECK_ERR(engine_get(g, TABLE_DATA, key_of(1000000 + i, key), &value), ERR_NOT_FOUND);
	}
	bytes = bytes_read() - before;
	printf("     %" PRIu64 " bytes a lookup\n", bytes / (2 * LOOKUPS));
	CHECK_TRUE(bytes / (2 * LOOKUPS) < 65536);
	buf_release(&value);
	ef_close(&fx);
}

static struct slice block_key(uint32_t i, uint8_t key[4])
{
	be32_put(key, i);
	return slice_of(key, 4);
}

/* Blocks from 0 on, of random bytes: each @nth has @other bytes. Returns their size. */
static uint64_t store_blocks(uint32_t count, uint32_t size, uint32_t nth, uint32_t other)
{
	static uint64_t value[4096];
	uint64_t dice = 1, bytes = 0;
	struct engine_group *g;
	uint8_t key[4];

	ef_open_rocks(&fx);
	g = engine_group_open(fx.engine, 1);
	for (uint32_t i = 0; i < count; i++) {
		uint32_t len = i % nth ? size : other;

		for (unsigned k = 0; k < 512; k++)
			value[k] = ef_random(&dice);
		engine_begin(g);
		engine_put(g, TABLE_BLOCK, block_key(i, key), slice_of(value, len));
		engine_commit(g, i + 1);
		bytes += sizeof(key) + len;
	}
	CHECK_OK(engine_flush(fx.engine));
	ef_reopen(&fx);
	return bytes;
}

/* Returns the bytes that it read. */
static uint64_t estimate_all(struct engine_size *size)
{
	struct engine_group *g = engine_group_open(fx.engine, 1);
	uint64_t before = bytes_read(), bytes;
	struct buf value = BUF_INIT;
	uint8_t key[4];

	CHECK_OK(engine_estimate(g, (struct slice){0}, (struct slice){0}, size));
	bytes = bytes_read() - before;
	CHECK_OK(engine_get(g, TABLE_BLOCK, block_key(1, key), &value)); /* reads work again */
	buf_release(&value);
	ef_close(&fx);
	return bytes;
}

static void an_estimate_counts_large_values_without_reading_them(void)
{
	uint64_t stored = store_blocks(900, 32768, 30, 2000);
	struct engine_size size = {0};

	CHECK_TRUE(estimate_all(&size) < 128 * 1024);
	CHECK_U64_EQ(size.keys, 900);
	CHECK_U64_EQ(size.bytes, stored);
}

static void gets_of_lengths_read_no_blob(void)
{
	uint64_t stored = store_blocks(600, 32768, 30, 2000), before = bytes_read(), ticket;
	struct engine_group *g = engine_group_open(fx.engine, 1);
	struct buf value = BUF_INIT;
	uint8_t key[4];

	for (uint32_t i = 0; i < 600; i++) {
		CHECK_OK(engine_get_block(g, block_key(i, key), ENGINE_LENGTH, &value, &ticket));
		CHECK_INT_EQ(value.len, i % 30 ? 32768 : 2000);
	}
	CHECK_ERR(engine_get_block(g, block_key(600, key), ENGINE_LENGTH, &value, &ticket),
		  ERR_NOT_FOUND);
	CHECK_TRUE(bytes_read() - before < stored / 100);
	buf_release(&value);
	ef_close(&fx);
}

static void an_estimate_reads_few_small_values(void)
{
	uint64_t stored = store_blocks(4000, 3000, 100, 32768);
	struct engine_size size = {0};

	CHECK_TRUE(estimate_all(&size) < 320 * 1024);
	CHECK_TRUE(size.bytes > stored / 10 * 8 && size.bytes < stored / 10 * 12);
}

/* Its iterators without checksums must parse none of it. */
static void an_estimate_reports_a_damaged_table(void)
{
	struct engine_size size = {0};
	char pattern[128];
	glob_t tables;

	(void)store_blocks(60, 1000, 2, 8192);
	snprintf(pattern, sizeof(pattern), "%s/*.sst", fx.dir);
	CHECK_INT_EQ(glob(pattern, 0, NULL, &tables), 0);
	for (size_t i = 0; i < tables.gl_pathc; i++) {
		int fd = open(tables.gl_pathv[i], O_WRONLY);

		if (lseek(fd, 0, SEEK_END) > 30000)
			CHECK_INT_EQ(pwrite(fd, "damage", 6, 20000), 6);
		close(fd);
	}
	globfree(&tables);
	CHECK_ERR(engine_estimate(engine_group_open(fx.engine, 1), (struct slice){0}, (struct slice){0},
				  &size),
		  ERR_CORRUPT);
	CHECK_TRUE(size.keys > 0 && size.keys < 60);
	ef_close(&fx);
}

static const struct check_test tests[] = {
	CHECK_TEST(lookups_read_little),
	CHECK_TEST(an_estimate_counts_large_values_without_reading_them),
	CHECK_TEST(gets_of_lengths_read_no_blob),
	CHECK_TEST(an_estimate_reads_few_small_values),
	CHECK_TEST(an_estimate_reports_a_damaged_table),
};
CHECK_MAIN(tests)
