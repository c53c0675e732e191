/* Checks of ranges: what their digests cover, and that no cache hides damage from them. */
#include <dlfcn.h>
#include <fcntl.h>
#include <glob.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/err.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_fixture.h"

static struct engine_fixture fx, other;
static struct engine_group *g;

static void setup(void)
{
	ef_open_rocks(&fx);
	g = engine_group_open(fx.engine, 1);
}

static void teardown(void)
{
	ef_close(&fx);
	ef_close(&other);
}

static int finish(struct engine_check *c, struct engine_checked *out)
{
	uint64_t read = 0;
	int err;

	while ((err = engine_check_step(c, 10000, &read, out)) == ERR_BUSY)
		continue;
	return err;
}

/* Checks all of @group in ranges of @limit bytes, and sums their results up. */
static int check_all(struct engine_group *group, uint64_t limit, struct engine_checked *sum)
{
	struct buf key = BUF_INIT;
	int err = 0;

	for (*sum = (struct engine_checked){0}; !err && sum->table < TABLE_COUNT;) {
		struct engine_checked found = {0};
		struct engine_check *c = NULL;

		err = engine_check_new(group, sum->table, buf_slice(&key), limit, &c);
		if (!err)
			err = finish(c, &found);
		if (!err)
			err = buf_set(&key, found.key);
		sum->crc = sum->crc * 31 + found.crc;
		sum->bytes += found.bytes;
		sum->table = found.table;
		engine_check_free(c);
	}
	buf_release(&key);
	return err;
}

static void ranges_cover_all_tables_once(void)
{
	struct engine_checked whole, parts, in_memory;
	struct engine_group *twin;

	ef_open_mem(&other);
	twin = engine_group_open(other.engine, 1);
	ef_work(g, 1, 40);
	CHECK_OK(engine_flush(fx.engine));
	ef_work(g, 1, 60);
	ef_work(twin, 1, 60);
	CHECK_OK(check_all(g, UINT64_MAX, &whole));
	CHECK_U64_EQ(whole.crc, ef_checksum(g));
	CHECK_OK(check_all(g, whole.bytes / 8, &parts));
	CHECK_U64_EQ(parts.bytes, whole.bytes);
	CHECK_OK(check_all(twin, whole.bytes / 8, &in_memory));
	CHECK_U64_EQ(in_memory.crc, parts.crc);
	for (enum engine_table t = 0; t < TABLE_COUNT; t++) {
		parts = in_memory;
		ef_commit_put(twin, 60, t, "one more", "");
		CHECK_OK(check_all(twin, whole.bytes / 8, &in_memory));
		CHECK_TRUE(in_memory.crc != parts.crc);
	}
}

static void a_check_sees_the_state_of_its_making(void)
{
	struct engine_checked found;
	struct engine_check *c;

	ef_work(g, 1, 30);
	CHECK_OK(engine_check_new(g, 0, (struct slice){0}, UINT64_MAX, &c));
	ef_work(g, 1, 60);
	CHECK_OK(engine_flush(fx.engine));
	CHECK_OK(finish(c, &found));
	engine_check_free(c);
	CHECK_U64_EQ(found.crc, ef_work_checksum(1, 30));
	CHECK_ERR(engine_check_new(g, TABLE_COUNT, (struct slice){0}, 1, &c), ERR_INVAL);
}

static void fill(enum engine_table t, unsigned count, size_t size)
{
	static uint64_t words[2048];
	uint64_t state = 1;
	char key[16];

	engine_begin(g);
	for (unsigned i = 0; i < count; i++) {
		for (size_t k = 0; k < size / 8; k++)
			words[k] = ef_random(&state);
		snprintf(key, sizeof(key), "%06u", i);
		engine_put(g, t, slice_str(key), slice_of(words, size));
	}
	engine_commit(g, 1);
	CHECK_OK(engine_flush(fx.engine));
}

static void read_through_the_cache(enum engine_table t)
{
	struct engine_iter *it = engine_iter_new(g, t, (struct slice){0}, (struct slice){0});

	while (engine_iter_valid(it))
		engine_iter_next(it);
	CHECK_OK(engine_iter_err(it));
	engine_iter_free(it);
}

static void flip(int fd, off_t at)
{
	uint8_t byte = 0;

	CHECK_INT_EQ(pread(fd, &byte, 1, at), 1);
	byte ^= 0x10;
	CHECK_INT_EQ(pwrite(fd, &byte, 1, at), 1);
}

static int open_largest(const char *pattern)
{
	struct stat st, most = {0};
	size_t best = 0;
	char path[128];
	glob_t files;
	int fd;

	snprintf(path, sizeof(path), "%s/%s", fx.dir, pattern);
	CHECK_INT_EQ(glob(path, 0, NULL, &files), 0);
	for (size_t i = 0; i < files.gl_pathc; i++) {
		if (stat(files.gl_pathv[i], &st) == 0 && st.st_size > most.st_size) {
			most = st;
			best = i;
		}
	}
	fd = open(files.gl_pathv[best], O_RDWR);
	globfree(&files);
	return fd;
}

/* Flips a bit in so many @places of a file, one at a time. Returns how many a check finds. */
static unsigned count_found_flips(const char *pattern, unsigned places)
{
	int fd = open_largest(pattern);
	off_t size = lseek(fd, 0, SEEK_END);
	struct engine_checked sum;
	unsigned found = 0;

	for (off_t i = 0; i < places; i++) {
		flip(fd, size * (2 * i + 1) / places / 2);
		found += check_all(g, UINT64_MAX, &sum) == ERR_CORRUPT;
		flip(fd, size * (2 * i + 1) / places / 2);
	}
	close(fd);
	CHECK_OK(check_all(g, UINT64_MAX, &sum));
	return found;
}

static long rocksdb_major(void)
{
	static const char name[] = "rocksdb_version=";
	int fd = open_largest("OPTIONS-*");
	char head[1024] = "";
	const char *at;

	CHECK_TRUE(read(fd, head, sizeof(head) - 1) > 0);
	close(fd);
	at = strstr(head, name);
	CHECK_NOT_NULL(at);
	return at ? strtol(at + strlen(name), NULL, 10) : 0;
}

/* The table is so small that filter, index and properties get their share. RocksDB does without a
 * filter whose few bytes of index are damaged, and says nothing; version 9 does so for all of it. */
static void cached_tables_hide_no_damage(void)
{
	fill(TABLE_HISTORY, 200, 8);
	read_through_the_cache(TABLE_HISTORY);
	CHECK_TRUE(count_found_flips("*.sst", 40) >= (rocksdb_major() < 9 ? 39 : 37));
	ef_commit_put(g, 2, TABLE_HISTORY, "no compaction has", "met the damage");
	CHECK_OK(engine_flush(fx.engine));
}

static void damage_in_blob_files_is_found(void)
{
	fill(TABLE_BLOCK, 20, 8192);
	read_through_the_cache(TABLE_BLOCK);
	CHECK_INT_EQ(count_found_flips("*.blob", 7), 7);
}

static void a_check_leaves_the_cache_alone(void)
{
	struct engine_stats before, after;
	struct engine_checked sum;

	fill(TABLE_DATA, 2000, 1024);
	engine_stats_get(fx.engine, &before);
	CHECK_OK(check_all(g, UINT64_MAX, &sum));
	engine_stats_get(fx.engine, &after);
	CHECK_TRUE(after.memory_bytes < before.memory_bytes + sum.bytes / 10);
	read_through_the_cache(TABLE_DATA);
	engine_stats_get(fx.engine, &after);
	CHECK_TRUE(after.memory_bytes > before.memory_bytes + sum.bytes / 2);
}

static atomic_bool churned;

static void *churn(void *unused)
{
	for (uint64_t slot = 5; slot <= 100; slot += 5) {
		ef_work(g, 1, slot);
		CHECK_OK(engine_flush(fx.engine));
	}
	churned = true;
	return unused;
}

static void files_that_compactions_delete_are_no_damage(void)
{
	struct engine_checked sum;
	pthread_t writer;
	int err = 0;

	CHECK_INT_EQ(pthread_create(&writer, NULL, churn, NULL), 0);
	while (!churned && !err)
		err = check_all(g, UINT64_MAX, &sum);
	pthread_join(writer, NULL);
	CHECK_OK(err);
}

static char doomed[128]; /* a file that the next close deletes */

/* Stands for a RocksDB 11.1.1, which deletes the writer's new files when a reader closes. */
void rocksdb_close(void *db);
void rocksdb_close(void *db)
{
	union {
		void *found;
		void (*close)(void *);
	} real = {dlsym(RTLD_NEXT, "rocksdb_close")};

	if (doomed[0])
		unlink(doomed);
	doomed[0] = '\0';
	real.close(db);
}

static void the_end_of_a_check_deletes_no_file(void)
{
	struct engine_checked sum;
	char path[sizeof(doomed)];

	fill(TABLE_BLOCK, 20, 8192);
	snprintf(path, sizeof(path), "%s/CURRENT", fx.dir);
	memcpy(doomed, path, sizeof(path));
	CHECK_OK(check_all(g, UINT64_MAX, &sum));
	CHECK_STR_EQ(doomed, "");
	CHECK_INT_EQ(unlink(path), 0);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, ranges_cover_all_tables_once),
	CHECK_TEST_WITH(setup, teardown, a_check_sees_the_state_of_its_making),
	CHECK_TEST_WITH(setup, teardown, cached_tables_hide_no_damage),
	CHECK_TEST_WITH(setup, teardown, damage_in_blob_files_is_found),
	CHECK_TEST_WITH(setup, teardown, a_check_leaves_the_cache_alone),
	CHECK_TEST_WITH(setup, teardown, files_that_compactions_delete_are_no_damage),
	CHECK_TEST_WITH(setup, teardown, the_end_of_a_check_deletes_no_file),
};
CHECK_MAIN(tests)
