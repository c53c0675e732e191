/* The open engine writes a damaged MANIFEST or CURRENT anew. An open refuses a short one. */
#include <fcntl.h>
#include <glob.h>
#include <rocksdb/c.h>
#include <signal.h>
#include <stdio.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/metric.h"
#include "kv/engine/rocks/engine_rocks.h"
#include "kv/engine/rocks/engine_rocks_seal.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_fixture.h"

#define MANIFEST "MANIFEST-*"

enum way { FLIP, CUT, EMPTY, EXTEND, REMOVE, UNREADABLE, WAYS };

static struct engine_fixture fx;
static struct engine_group *g;
static uint64_t slot;

static void work(void)
{
	ef_work(g, 1, slot += 3);
	CHECK_OK(engine_flush(fx.engine));
}

static void setup(void)
{
	ef_open_rocks(&fx);
	g = engine_group_open(fx.engine, 1);
	slot = 0;
	work();
}

static void teardown(void)
{
	ef_close(&fx);
}

static const char *path_of(const char *pattern) /* the last match; valid until the next call */
{
	static char path[128];
	glob_t files;

	(void)snprintf(path, sizeof(path), "%s/%s", fx.dir, pattern);
	CHECK_INT_EQ(glob(path, 0, NULL, &files), 0);
	(void)snprintf(path, sizeof(path), "%s", files.gl_pathv[files.gl_pathc - 1]);
	globfree(&files);
	return path;
}

static void damage(const char *pattern, enum way way)
{
	const char *path = path_of(pattern);
	int fd = open(path, O_RDWR);
	off_t size = lseek(fd, 0, SEEK_END);
	uint8_t byte = 0;

	CHECK_INT_EQ(pread(fd, &byte, 1, size / 2), 1);
	byte ^= 1;
	if (way == FLIP || way == EXTEND)
		CHECK_INT_EQ(pwrite(fd, &byte, 1, way == FLIP ? size / 2 : size + 100000), 1);
	else if (way == CUT || way == EMPTY)
		CHECK_INT_EQ(ftruncate(fd, way == CUT ? size / 2 : 0), 0);
	else
		CHECK_INT_EQ(unlink(path), 0);
	if (way == UNREADABLE) /* a read of address 0 fails with EIO */
		CHECK_INT_EQ(symlink("/proc/self/mem", path), 0);
	close(fd);
}

static int scrub(void)
{
	struct engine_checked result;
	struct engine_check *c;
	uint64_t bytes = 0;
	int err;

	CHECK_OK(engine_check_new(g, 0, (struct slice){0}, UINT32_MAX, &c));
	err = engine_check_step(c, UINT32_MAX, &bytes, &result);
	engine_check_free(c);
	return err;
}

/* With @mends 0, the files were as sound before the close as a crash needs them. */
static void reopen(unsigned mends)
{
	uint64_t before = metric_damages(DAMAGE_ENGINE);

	ef_reopen(&fx);
	g = engine_group_open(fx.engine, 1);
	CHECK_U64_EQ(metric_damages(DAMAGE_ENGINE) - before, mends);
	CHECK_U64_EQ(engine_applied(g), slot);
	CHECK_U64_EQ(ef_checksum(g), ef_work_checksum(1, slot));
}

static void a_scrub_mends_each_damage(void)
{
	for (unsigned i = 0; i < 2 * WAYS; i++) {
		uint64_t before = metric_damages(DAMAGE_ENGINE);

		damage(i < WAYS ? MANIFEST : "CURRENT", i % WAYS);
		work();
		CHECK_OK(scrub());
		CHECK_U64_EQ(metric_damages(DAMAGE_ENGINE), before + 1);
	}
	work();
	reopen(0);
}

static void a_close_mends_both_files(void)
{
	damage(MANIFEST, FLIP);
	damage("CURRENT", REMOVE);
	reopen(2);
}

static void a_failed_mend_convicts_no_group(void)
{
	struct rlimit usual;
	int err;

	damage(MANIFEST, FLIP);
	CHECK_TRUE(signal(SIGXFSZ, SIG_IGN) != SIG_ERR);
	CHECK_INT_EQ(getrlimit(RLIMIT_FSIZE, &usual), 0);
	CHECK_INT_EQ(setrlimit(RLIMIT_FSIZE, &(struct rlimit){100, usual.rlim_max}), 0);
	err = scrub();
	CHECK_INT_EQ(setrlimit(RLIMIT_FSIZE, &usual), 0);
	CHECK_ERR(err, ERR_IO);
	work();
	reopen(1);
}

/* The manifest holds the first and the last key of each table. */
static void flush_long_key(size_t len)
{
	struct rocks *r = rocks_of(fx.engine);
	char *key = mem_must_alloc(len), *text = NULL;

	rocksdb_put_cf(r->db, r->write, r->families[ROCKS_META], key, len, "", 0, &text);
	CHECK_NULL(text);
	mem_free(key);
	work();
}

static void the_copy_follows_a_new_manifest(void)
{
	char *first = mem_must_strdup(path_of(MANIFEST));
	struct rocks *r = rocks_of(fx.engine);

	for (unsigned i = 0; i < 40 && strcmp(path_of(MANIFEST), first) == 0; i++)
		flush_long_key(2u << 20);
	CHECK_TRUE(strcmp(path_of(MANIFEST), first) != 0);
	mem_free(first);
	rocksdb_cancel_all_background_work(r->db, 1);
	damage(MANIFEST, FLIP);
	damage("CURRENT", FLIP);
	reopen(2);
}

static void *write_on(void *done)
{
	for (unsigned i = 0; i < 15; i++)
		work();
	atomic_store((atomic_bool *)done, true);
	return NULL;
}

static void mends_beside_flushes_lose_nothing(void)
{
	atomic_bool done = false;
	pthread_t writer;
	int err = 0;

	CHECK_INT_EQ(pthread_create(&writer, NULL, write_on, &done), 0);
	while (!err && !atomic_load(&done)) {
		damage(MANIFEST, REMOVE);
		err = rocks__manifest_mend(rocks_of(fx.engine)->manifest);
	}
	pthread_join(writer, NULL);
	CHECK_OK(err);
	reopen(0);
}

struct played { /* the test plays RocksDB */
	char dir[96];
	struct rocks_manifest *manifest;
	int fd;
};

static void play_open(struct played *p)
{
	char path[128];

	CHECK_TRUE(snprintf(p->dir, sizeof(p->dir), "%s/other", fx.dir) < (int)sizeof(p->dir));
	CHECK_INT_EQ(mkdir(p->dir, 0700), 0);
	p->manifest = rocks__manifest_new(fx.engine, p->dir);
	(void)snprintf(path, sizeof(path), "%s/MANIFEST-000001", p->dir);
	p->fd = open(path, O_WRONLY | O_CREAT, 0600);
	CHECK_INT_EQ(write(p->fd, "seen", 4), 4);
	(void)snprintf(path, sizeof(path), "%s/CURRENT", p->dir);
	close(creat(path, 0600));
	CHECK_INT_EQ(rename(path, path), 0);
}

static void play_close(struct played *p, off_t size)
{
	struct stat st;

	close(p->fd);
	rocks__manifest_free(p->manifest);
	CHECK_TRUE(stat(path_of("other/" MANIFEST), &st) == 0 && st.st_size == size);
}

static void an_incomplete_copy_replaces_nothing(void)
{
	struct played p;

	play_open(&p);
	CHECK_INT_EQ(dprintf(p.fd, "unseen"), 6); /* a call without a hook */
	CHECK_OK(rocks__manifest_mend(p.manifest));
	play_close(&p, 10);
}

static void reopen_descriptors(const char *dir, int flags)
{
	int fresh = open(dir, flags);
	struct stat want, st;

	CHECK_INT_EQ(fstat(fresh, &want), 0);
	for (int fd = 0; fd < 1024; fd++)
		if (fstat(fd, &st) == 0 && st.st_dev == want.st_dev && st.st_ino == want.st_ino)
			CHECK_INT_EQ(dup2(fresh, fd), fd);
	close(fresh);
}

static void a_failed_sync_of_the_directory_is_repeated(void)
{
	struct played p;

	play_open(&p);
	CHECK_OK(rocks__manifest_mend(p.manifest));
	damage("other/" MANIFEST, FLIP);
	reopen_descriptors(p.dir, O_PATH); /* only their syncs fail */
	CHECK_ERR(rocks__manifest_mend(p.manifest), ERR_IO);
	CHECK_ERR(rocks__manifest_mend(p.manifest), ERR_IO);
	CHECK_INT_EQ(write(p.fd, "early", 5), -1);
	reopen_descriptors(p.dir, O_RDONLY);
	CHECK_INT_EQ(write(p.fd, "late", 4), 4);
	CHECK_OK(rocks__manifest_mend(p.manifest));
	play_close(&p, 8);
}

static void a_cut_manifest_costs_no_table(void)
{
	struct msg m = {0};
	struct stat older;
	char newest[128];

	CHECK_INT_EQ(stat(path_of(MANIFEST), &older), 0);
	work();
	ef_shut(&fx);
	(void)snprintf(newest, sizeof(newest), "%s", path_of("*.sst"));
	CHECK_INT_EQ(truncate(path_of(MANIFEST), older.st_size), 0);
	CHECK_ERR(ef_try_open(&fx, &m), ERR_CORRUPT);
	CHECK_CONTAINS(m.text, "is damaged or cut short");
	CHECK_INT_EQ(access(newest, F_OK), 0);
}

static void a_torn_end_and_a_bad_seal_stop_no_open(void)
{
	int fd = open(path_of(MANIFEST), O_WRONLY | O_APPEND);

	ef_shut(&fx);
	CHECK_INT_EQ(write(fd, "torn", 4), 4);
	close(fd);
	reopen(0);
	work();
	ef_shut(&fx);
	fd = open(path_of("SEAL"), O_WRONLY);
	CHECK_INT_EQ(pwrite(fd, "long", 4, ROCKS_MANIFEST_NAME_SIZE), 4);
	close(fd);
	reopen(0);
}

static void the_seal_restores_current(void)
{
	static const enum way ways[] = {FLIP, CUT, EMPTY, REMOVE, UNREADABLE};
	struct msg m;
	int fd;

	for (size_t i = 0; i < sizeof(ways) / sizeof(ways[0]); i++) {
		ef_shut(&fx);
		damage("CURRENT", ways[i]);
		reopen(1);
	}
	ef_shut(&fx);
	fd = open(path_of("CURRENT"), O_WRONLY);
	CHECK_TRUE(dprintf(fd, "MANIFEST-999999\n") > 0); /* a later one, which is lost */
	close(fd);
	CHECK_ERR(ef_try_open(&fx, &m), ERR_CORRUPT);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, a_scrub_mends_each_damage),
	CHECK_TEST_WITH(setup, teardown, a_close_mends_both_files),
	CHECK_TEST_WITH(setup, teardown, a_failed_mend_convicts_no_group),
	CHECK_TEST_WITH(setup, teardown, the_copy_follows_a_new_manifest),
	CHECK_TEST_WITH(setup, teardown, mends_beside_flushes_lose_nothing),
	CHECK_TEST_WITH(setup, teardown, an_incomplete_copy_replaces_nothing),
	CHECK_TEST_WITH(setup, teardown, a_failed_sync_of_the_directory_is_repeated),
	CHECK_TEST_WITH(setup, teardown, a_cut_manifest_costs_no_table),
	CHECK_TEST_WITH(setup, teardown, a_torn_end_and_a_bad_seal_stop_no_open),
	CHECK_TEST_WITH(setup, teardown, the_seal_restores_current),
};
CHECK_MAIN(tests)
