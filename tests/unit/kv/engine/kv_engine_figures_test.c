/* Work that must not grow with the number of files: figures, and the opens of scrubs. The cache. */
#include <rocksdb/c.h>

#include <dlfcn.h>
#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/env.h"
#include "base/err.h"
#include "kv/engine/rocks/engine_rocks.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_fixture.h"

#define MIB (1ull << 20)

static struct engine_fixture fx;
static struct engine_group *g;
static struct rocks *r;
static thread_local unsigned questions, walks, opens;

union real {
	void *found;
	int (*property)(rocksdb_t *, rocksdb_column_family_handle_t *, const char *, uint64_t *);
	void (*disable)(rocksdb_t *, char **);
};

int rocksdb_property_int_cf(rocksdb_t *db, rocksdb_column_family_handle_t *family, const char *name,
			    uint64_t *out)
{
	questions++;
	walks += strstr(name, "blob") != NULL;
	return (union real){dlsym(RTLD_NEXT, __func__)}.property(db, family, name, out);
}

void rocksdb_disable_file_deletions(rocksdb_t *db, char **text)
{
	opens++;
	(union real){dlsym(RTLD_NEXT, __func__)}.disable(db, text);
}

static void fill(enum engine_table t)
{
	uint64_t words[1024], state = 1;

	engine_begin(g);
	for (uint8_t key = 0; key < 128; key++) {
		for (size_t i = 0; i < 1024; i++)
			words[i] = ef_random(&state);
		engine_put(g, t, slice_of(&key, 1), slice_of(words, sizeof(words)));
	}
	engine_commit(g, 1);
	CHECK_OK(engine_flush(fx.engine));
}

static void setup(void)
{
	ef_open_rocks(&fx);
	r = rocks_of(fx.engine);
	g = engine_group_open(fx.engine, 1);
	fill(TABLE_BLOCK);
	questions = walks = opens = 0;
}

static void teardown(void)
{
	ef_close(&fx);
}

static void only_new_files_are_counted_anew(void)
{
	struct engine_size size = {0};
	struct engine_stats s;

	engine_stats_get(fx.engine, &s);
	CHECK_TRUE(s.block_bytes > MIB && s.disk_bytes > MIB && s.disk_bytes < 2 * MIB);
	CHECK_OK(engine_estimate(g, (struct slice){0}, (struct slice){0}, &size));
	CHECK_INT_EQ(questions, 0);
	for (unsigned i = 0; i < 100; i++) {
		(void)rocks__figures_update(r);
		(void)rocks__blobs_tend(r, UINT64_MAX);
	}
	CHECK_TRUE(walks < 50);
}

static void only_the_default_cache_grows_with_the_tables(void)
{
	size_t given = rocksdb_cache_get_capacity(r->cache);
	struct msg m;

	fill(TABLE_DATA);
	CHECK_U64_EQ(rocksdb_cache_get_capacity(r->cache), given);
	ef_shut(&fx);
	CHECK_OK(engine_rocks_open(&(struct engine_config){.dir = fx.dir}, &fx.engine, &m));
	r = rocks_of(fx.engine);
	g = engine_group_open(fx.engine, 1);
	CHECK_U64_EQ(rocksdb_cache_get_capacity(r->cache) / (MIB / 16), 48 * 16 + 1);
	pthread_mutex_lock(&r->figures.lock);
	r->figures.cache_max = 48 * MIB + MIB / 10;
	pthread_mutex_unlock(&r->figures.lock);
	fill(TABLE_HISTORY);
	CHECK_U64_EQ(rocksdb_cache_get_capacity(r->cache), 48 * MIB + MIB / 10);
}

static void the_cache_obeys_the_limit_of_an_outer_cgroup(void)
{
	char script[512];

	CHECK_U64_EQ(rocks__cache_max(fx.dir), sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE) / 8);
	snprintf(script, sizeof(script),
		 "cd %s && mkdir -p proc/self sys/fs/cgroup/a/b && echo 0::/a/b >proc/self/cgroup &&"
		 "cd sys/fs/cgroup/a && echo max >b/memory.max && echo 8000 >memory.max",
		 fx.dir);
	CHECK_INT_EQ(system(script), 0);
	CHECK_U64_EQ(rocks__cache_max(fx.dir), 1000);
}

/* Of ten blocks. */
static int check(unsigned table, const char *from)
{
	struct engine_checked found;
	struct engine_check *c = NULL;
	uint64_t read = 0;
	int err = engine_check_new(g, table, slice_str(from), 80000, &c);

	if (!err)
		err = engine_check_step(c, 10 * MIB, &read, &found);
	engine_check_free(c);
	return err;
}

static void a_scrub_opens_the_database_once_a_minute(void)
{
	CHECK_OK(check(0, ""));
	CHECK_OK(check(TABLE_BLOCK, "A"));
	CHECK_OK(check(TABLE_BLOCK, "K"));
	CHECK_INT_EQ(opens, 1);
	rocks__disk_tend(r, mono_clock_ns() + 60 * NS_PER_S);
	CHECK_U64_EQ(rocks__property(r, ROCKS_META, "rocksdb.is-file-deletions-enabled"), 1);
	CHECK_OK(check(TABLE_BLOCK, "U"));
	CHECK_INT_EQ(opens, 2);
	CHECK_OK(check(0, "")); /* the next scrub */
	CHECK_INT_EQ(opens, 3);
}

static void a_short_disk_gets_its_deleted_files_back(void)
{
	uint64_t end = mono_clock_ns() + 30 * NS_PER_S;

	CHECK_OK(check(0, ""));
	engine_promise(fx.engine, UINT64_MAX);
	rocks__room_changed(r);
	while (atomic_load(&r->parked.source) && mono_clock_ns() < end)
		rocks__pause();
	CHECK_TRUE(!atomic_load(&r->parked.source));
}

static void a_scrub_reads_an_installed_state(void)
{
	size_t count;
	struct buf *chunks = ef_chunks(g, MIB, &count);

	CHECK_OK(check(0, ""));
	ef_install(g, chunks, count, 1);
	ef_chunks_free(chunks, count);
	CHECK_OK(check(TABLE_BLOCK, "A"));
	CHECK_INT_EQ(opens, 2);
}

static void a_scrub_reports_damage_only_until_it_is_mended(void)
{
	char pattern[128];
	glob_t blobs;
	int fd;

	CHECK_OK(check(0, ""));
	snprintf(pattern, sizeof(pattern), "%s/*.blob", fx.dir);
	CHECK_INT_EQ(glob(pattern, 0, NULL, &blobs), 0);
	fd = open(blobs.gl_pathv[0], O_WRONLY);
	CHECK_INT_EQ(pwrite(fd, "damage", 6, 'F' * 8192), 6);
	close(fd);
	globfree(&blobs);
	CHECK_ERR(check(TABLE_BLOCK, "A"), ERR_CORRUPT);
	CHECK_OK(check(0, ""));
	fill(TABLE_BLOCK);
	CHECK_OK(check(TABLE_BLOCK, "A"));
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, only_new_files_are_counted_anew),
	CHECK_TEST_WITH(setup, teardown, only_the_default_cache_grows_with_the_tables),
	CHECK_TEST_WITH(setup, teardown, the_cache_obeys_the_limit_of_an_outer_cgroup),
	CHECK_TEST_WITH(setup, teardown, a_scrub_opens_the_database_once_a_minute),
	CHECK_TEST_WITH(setup, teardown, a_short_disk_gets_its_deleted_files_back),
	CHECK_TEST_WITH(setup, teardown, a_scrub_reads_an_installed_state),
	CHECK_TEST_WITH(setup, teardown, a_scrub_reports_damage_only_until_it_is_mended),
};
CHECK_MAIN(tests)
