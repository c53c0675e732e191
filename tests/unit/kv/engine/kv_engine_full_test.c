/* The engine on a small disk that gets full: a tmpfs in a mount namespace of this program. FULL_DISK=DIR
 * uses the empty file system of about 96 MiB at DIR instead. */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <unistd.h>

#include <rocksdb/c.h>

#include "base/bytes.h"
#include "base/env.h"
#include "base/err.h"
#include "kv/engine/rocks/engine_rocks.h"
#include "tests/lib/check.h"
#include "tests/lib/engine_mem.h"
#include "tests/lib/kv_engine_fixture.h"
#include "tests/lib/kv_engine_tables.h"
#include "tests/lib/scratch.h"

#define KIB	1024ull
#define MIB	(1024 * KIB)
#define BLOCK	(32 * KIB)
#define PER_MIB 32u /* blocks */
#define MEMORY	(24 * MIB)
#define RESERVE (16 * MIB) /* a flush may take 11 MiB of it, a compaction 5 */

static char disk[128], dir[160], other[160], reserve[160];
static struct engine *e;
static struct engine_group *g;
static uint64_t first_free;

static struct engine_space space(void)
{
	struct engine_space s;

	engine_space(e, &s);
	return s;
}

/* Flushes when the engine asks for it, as a node does. */
static bool goes_on(uint64_t since_ns)
{
	if (engine_wants_flush(e))
		(void)engine_flush(e);
	rocks__pause();
	return mono_clock_ns() - since_ns < 30 * NS_PER_S;
}

#define UNTIL(cond)                                                                                \
	for (uint64_t since = mono_clock_ns(); !(cond);)                                           \
	check_true(CHECK_AT("UNTIL(" #cond ")"), goes_on(since))

static void open_engine(void)
{
	struct engine_config cfg = {.dir = dir, .memory_bytes = MEMORY, .reserve_bytes = RESERVE};
	struct msg m;

	if (engine_rocks_open(&cfg, &e, &m) != 0)
		CHECK_FAIL("%s", m.text);
	g = engine_group_open(e, 1);
}

static void close_engine(void)
{
	engine_close(e);
	e = NULL;
}

static void setup(void)
{
	open_engine();
	first_free = space().free;
}

static void teardown(void)
{
	(void)unlink(other);
	close_engine();
	scratch_remove(dir);
	(void)unlink(reserve);
}

/* Another program takes the last byte. */
static void fill(void)
{
	int fd = open(other, O_WRONLY | O_CREAT, 0600);

	CHECK_TRUE(fd >= 0);
	for (off_t step = 16 * MIB; step >= 4096;)
		if (fallocate(fd, 0, lseek(fd, 0, SEEK_END), step) != 0)
			step /= 2;
	close(fd);
}

static void unfill(void)
{
	CHECK_INT_EQ(unlink(other), 0);
}

/* Each @step-th of the keys [first, first + count). A @size of 0 deletes. */
static void change(enum engine_table t, uint32_t first, uint32_t count, uint32_t step, size_t size)
{
	static uint8_t value[MIB];
	uint64_t seed = first + 1;
	uint8_t key[4];

	for (uint32_t i = first; i < first + count; i += step) {
		for (size_t at = 0; at < size && at < 4 * KIB; at += 8) /* tables compress */
			le64_put(value + at, ef_random(&seed));
		be32_put(key, i);
		engine_begin(g);
		if (size)
			engine_put(g, t, slice_of(key, 4), slice_of(value, size));
		else
			engine_del(g, t, slice_of(key, 4));
		engine_commit(g, engine_applied(g) + 1);
	}
}

static void put_mib(uint32_t first, uint32_t count)
{
	change(TABLE_BLOCK, first * PER_MIB, count * PER_MIB, 1, BLOCK);
}

static void del_mib(uint32_t first, uint32_t count)
{
	change(TABLE_BLOCK, first * PER_MIB, count * PER_MIB, 1, 0);
}

static void flush_and_settle(void)
{
	CHECK_OK(engine_flush(e));
	UNTIL(!space().freeing);
}

static int64_t used(void)
{
	struct engine_space s = space();

	return (int64_t)(first_free + s.reserve_missing - s.free);
}

/* The flush of 10 MiB takes all that it may of what the first one has left. */
static void starve(void)
{
	fill();
	put_mib(0, 5);
	CHECK_OK(engine_flush(e));
	put_mib(5, 10);
	CHECK_ERR(engine_flush(e), ERR_NOSPACE);
	CHECK_TRUE(space().starved);
}

/* ---- flushes ---- */

static void the_reserve_pays_for_a_flush_and_grows_again(void)
{
	uint64_t promised;

	fill();
	put_mib(0, 8);
	promised = space().unflushed;
	CHECK_OK(engine_flush(e));
	CHECK_U64_EQ(engine_durable(g), engine_applied(g));
	CHECK_TRUE(space().reserve_missing >= 8 * MIB && promised < 9 * MIB);
	CHECK_TRUE(space().reserve_missing - space().free <= promised + 256 * KIB); /* and options */
	CHECK_U64_EQ(space().unflushed, 0);
	unfill();
	UNTIL(space().reserve_missing == 0);
}

static void *commit_much(void *done)
{
	put_mib(15, 8);
	atomic_store((atomic_bool *)done, true);
	return NULL;
}

static void a_starved_flush_goes_on_by_itself(void)
{
	struct engine_snapshot *reader;
	atomic_bool done = false;
	pthread_t thread;
	uint32_t sum;

	starve();
	CHECK_TRUE(space().unflushed < 7 * MIB); /* it has written the rest */
	CHECK_FALSE(space().freeing);
	CHECK_INT_EQ(pthread_create(&thread, NULL, commit_much, &done), 0);
	UNTIL(engine_applied(g) > 16 * PER_MIB); /* memory has a place for these */
	CHECK_OK(engine_snapshot_new(g, &reader));
	engine_snapshot_free(reader);
	CHECK_ERR(engine_flush(e), ERR_NOSPACE);
	CHECK_FALSE(atomic_load(&done));
	unfill();
	pthread_join(thread, NULL);
	UNTIL(engine_flush(e) == 0);
	CHECK_FALSE(space().starved);
	sum = ef_checksum(g);
	close_engine();
	open_engine();
	CHECK_U64_EQ(engine_applied(g), 23 * PER_MIB);
	CHECK_INT_EQ(ef_checksum(g), sum);
}

static void a_starved_engine_stops_and_opens_again_and_again(void)
{
	starve();
	engine_stop_waiting(e);
	put_mib(15, 5); /* more than memory has a place for */
	CHECK_ERR(engine_flush(e), ERR_NOSPACE);
	for (int i = 0; i < 10; i++) {
		close_engine();
		fill();
		open_engine();
		CHECK_U64_EQ(engine_applied(g), 5 * PER_MIB);
	}
	fill();
	CHECK_TRUE(engine_lend(e, 2 * MIB)); /* for a segment of the log */
}

/* FULL_CLOSES=N lets the space end at more places. */
static void a_close_ends_any_wait(void)
{
	const char *text = getenv("FULL_CLOSES");
	unsigned closes = text ? (unsigned)strtoul(text, NULL, 10) : 1;

	for (unsigned i = 0; i < closes; i++) {
		fill();
		CHECK_TRUE(engine_lend(e, space().free + RESERVE - 3 * MIB - i * MIB / closes));
		fill();
		ef_work(g, i, 400);
		change(TABLE_DATA, 0, 700, 1, 3 * KIB);
		CHECK_ERR(engine_flush(e), ERR_NOSPACE);
		close_engine();
		unfill();
		open_engine();
		CHECK_U64_EQ(engine_applied(g), 0);
	}
}

static void a_loan_leaves_enough_to_open(void)
{
	fill();
	CHECK_FALSE(engine_lend(e, RESERVE));
	CHECK_TRUE(space().reserve_missing < MIB / 2); /* RocksDB may be storing its options */
	CHECK_TRUE(engine_lend(e, 15 * MIB));
	CHECK_TRUE(space().free >= 15 * MIB);
	for (fill(); engine_lend(e, 64 * KIB);)
		fill();
	close_engine();
	fill();
	open_engine();
}

static void the_reserve_pays_for_a_lost_current(void)
{
	char path[sizeof(dir) + sizeof("/CURRENT")];

	snprintf(path, sizeof(path), "%s/CURRENT", dir);
	CHECK_INT_EQ(unlink(path), 0);
	fill();
	close_engine();
	open_engine();
}

/* ---- space comes back ---- */

/* RocksDB has three threads for them. */
static void block_compactions(unsigned count)
{
	static const enum engine_table tables[] = {TABLE_DATA, TABLE_HISTORY, TABLE_TXN};

	for (unsigned i = 0; i < count; i++)
		change(tables[i], 0, 3000, 1, 3 * KIB);
	flush_and_settle();
	fill();
	for (unsigned i = 0; i < count; i++)
		change(tables[i], 0, 3000, 2999, 3 * KIB);
	CHECK_OK(engine_flush(e));
	UNTIL(atomic_load(&rocks_of(e)->reserve.compactions_waiting) == count);
}

static void deletes_free_a_disk_on_which_a_compaction_waits(void)
{
	put_mib(0, 20);
	block_compactions(1);
	del_mib(0, 20);
	UNTIL(space().free > 10 * MIB);
}

static void compactions_that_wait_hold_up_no_flush_and_no_close(void)
{
	uint32_t sum;

	change(TABLE_STATE, 0, 100, 1, 0); /* the keeper changes this family's options, and back */
	flush_and_settle();
	block_compactions(3);
	UNTIL(!space().freeing);
	for (unsigned i = 0; i < 40; i++) { /* RocksDB would stop writes at 36 new tables */
		change(TABLE_DATA, i, 1, 1, 100);
		change(TABLE_STATE, i, 1, 1, 100);
		CHECK_OK(engine_flush(e));
	}
	sum = ef_checksum(g);
	close_engine();
	open_engine();
	CHECK_INT_EQ(ef_checksum(g), sum);
}

static void freeing_lasts_from_the_delete_until_the_space_is_back(void)
{
	for (unsigned turn = 0; turn < 3; turn++) {
		put_mib(0, 20);
		flush_and_settle();
		del_mib(0, 20);
		UNTIL(!space().freeing);
		CHECK_TRUE(used() < (int64_t)MIB);
	}
}

static void pieces_of_large_commits_leave_nothing(void)
{
	static const enum engine_table tables[] = {TABLE_TXN, TABLE_QUEUE};

	for (unsigned i = 0; i < 2; i++) {
		change(tables[i], 0, 20, 1, MIB);
		flush_and_settle();
		CHECK_TRUE(used() > (int64_t)(20 * MIB - MIB / 2)); /* files of options */
		CHECK_TRUE(space().merging < MIB);
		change(tables[i], 100, 500, 1, 100);
		change(tables[i], 100, 500, 1, 0);
		CHECK_FALSE(space().freeing); /* small records come and go all the time */
		change(tables[i], 0, 20, 1, 0);
		UNTIL(!space().freeing);
		CHECK_TRUE(used() < (int64_t)MIB);
	}
}

/* The second turn finds a table on the last level. */
static void the_index_of_the_history_leaves_a_full_disk(void)
{
	for (unsigned turn = 0; turn < 2; turn++) {
		change(TABLE_STATE, 0, 2001, 1, 3 * KIB);
		flush_and_settle();
		fill();
		change(TABLE_STATE, 0, 2000, 1, 0);
		flush_and_settle();
		UNTIL(space().free > 4 * MIB);
		unfill();
	}
}

static void half_dead_files_are_emptied_on_a_full_disk(void)
{
	put_mib(0, 24);
	flush_and_settle();
	fill();
	change(TABLE_BLOCK, 0, 24 * PER_MIB, 2, 0);
	change(TABLE_BLOCK, 1, 24 * PER_MIB, 4, 0);
	UNTIL(!space().freeing);
	unfill();
	sync();
	CHECK_TRUE(used() < (int64_t)(11 * MIB)); /* less than 4 MiB of garbage may stay */
}

static void garbage_is_freed_once_the_space_is_promised(void)
{
	put_mib(0, 6);
	flush_and_settle();
	change(TABLE_BLOCK, 0, 5 * PER_MIB, 1, 0);
	flush_and_settle();
	CHECK_U64_EQ(space().garbage / MIB, 5);
	CHECK_TRUE(used() > (int64_t)(6 * MIB - MIB / 2)); /* files of options come and go */
	engine_promise(e, space().free);
	CHECK_TRUE(space().freeing);
	UNTIL(!space().freeing);
	CHECK_TRUE(used() < (int64_t)(2 * MIB) && space().garbage == 0);
}

/* ---- second states ---- */

static void a_full_disk_refuses_a_state_and_drops_one(void)
{
	struct engine_group *h = engine_group_open(e, 2);
	struct buf *chunks;
	size_t count;
	int err;

	put_mib(0, 20);
	flush_and_settle();
	chunks = ef_chunks(g, MIB, &count);
	fill();
	CHECK_OK(engine_install_begin(h));
	err = engine_install_chunk(h, buf_slice(&chunks[0]));
	ef_chunks_free(chunks, count);
	CHECK_ERR(err, ERR_NOSPACE);
	CHECK_OK(engine_replace(g, TABLE_STATE, slice_str("gone"), slice_str("")));
	UNTIL(!space().freeing);
	CHECK_TRUE(space().free > 19 * MIB);
}

static void a_starved_engine_refuses_to_replace(void)
{
	starve();
	CHECK_ERR(engine_replace(g, TABLE_STATE, slice_str("gone"), slice_str("")), ERR_NOSPACE);
	CHECK_STR_EQ(ef_get(g, TABLE_STATE, "gone"), "(none)");
}

static void a_stop_cancels_a_swap_that_lacks_space(void)
{
	struct engine_group *h = engine_group_open(e, 2);
	struct buf *chunks;
	size_t count;

	put_mib(0, 1);
	chunks = ef_chunks(g, MIB, &count);
	CHECK_OK(engine_install_begin(h));
	for (size_t i = 0; i < count; i++)
		CHECK_OK(engine_install_chunk(h, buf_slice(&chunks[i])));
	ef_chunks_free(chunks, count);
	flush_and_settle();
	UNTIL(atomic_load(&rocks_of(e)->room.usable) != UINT64_MAX); /* it has stored its options */
	CHECK_INT_EQ(unlink(reserve), 0); /* the engine still counts on it */
	fill();
	engine_stop_waiting(e);
	CHECK_ERR(engine_install_finish(h, PER_MIB), ERR_CANCELED);
	CHECK_U64_EQ(engine_durable(h), 0);
	close_engine();
	unfill();
	open_engine();
	CHECK_U64_EQ(engine_applied(g), PER_MIB);
	CHECK_U64_EQ(engine_applied(engine_group_open(e, 2)), 0);
}

static void a_purge_waits_for_space(void)
{
	CHECK_OK(engine_replace(g, TABLE_STATE, slice_str("second"), slice_str("generation")));
	close_engine();
	tables_stage_as_old(dir, 2, "deleted");
	tables_stage_as_old(dir, 2, NULL);
	fill();
	open_engine();
	CHECK_TRUE(!rocks__purge_tend(rocks_of(e), UINT64_MAX));
	ef_commit_put(g, 1, TABLE_DATA, "a", "1");
	CHECK_STR_EQ(ef_scan(g, TABLE_DATA, "", ""), "a=1");
	CHECK_OK(engine_flush(e));
	CHECK_TRUE(rocks__is_unpurged(rocks_of(e), ROCKS_TABLE(TABLE_DATA)));
	unfill();
	UNTIL(atomic_load(&rocks_of(e)->purge.families) == 0);
	CHECK_STR_EQ(ef_scan(g, TABLE_DATA, "", ""), "a=1");
}

/* ---- patches ---- */

/* Stages a patch of so many @mib for `g`. Returns the checksum that it leads to. */
static uint32_t stage_patch(uint32_t mib)
{
	struct engine_group *to = g;
	struct buf chunk = BUF_INIT;
	struct engine_snapshot *s;
	struct engine *source;
	uint64_t bytes;
	uint32_t crc;

	CHECK_OK(engine_mem_open(&source));
	g = engine_group_open(source, 1);
	CHECK_OK(engine_recount(g));
	put_mib(0, mib);
	crc = ef_checksum(g);
	CHECK_OK(engine_patch_new(g, 0, &s, &bytes));
	g = to;
	CHECK_OK(engine_recount(g));
	CHECK_OK(engine_patch_begin(g, 0));
	while (engine_snapshot_next(s, MIB, &chunk) == 0 && chunk.len > 0)
		CHECK_OK(engine_install_chunk(g, buf_slice(&chunk)));
	buf_release(&chunk);
	engine_snapshot_free(s);
	engine_close(source);
	flush_and_settle();
	return crc;
}

static void a_patch_without_space_for_its_move_is_not_decided(void)
{
	(void)stage_patch(8);
	fill();
	CHECK_ERR(engine_patch_decide(g, 8 * PER_MIB), ERR_NOSPACE);
	CHECK_STR_EQ(ef_scan(g, TABLE_BLOCK, "", ""), "");
	CHECK_OK(engine_install_begin(g));
	UNTIL(space().free > 7 * MIB);
}

static void a_patch_waits_for_space_and_frees_its_staged_copy(void)
{
	uint32_t crc = stage_patch(20);
	int err;

	CHECK_OK(engine_patch_decide(g, 20 * PER_MIB));
	fill();
	while ((err = engine_patch_move(g, MIB)) == ERR_BUSY)
		(void)engine_flush(e);
	CHECK_ERR(err, ERR_NOSPACE);
	unfill();
	UNTIL(engine_patch_move(g, MIB) == 0);
	CHECK_INT_EQ(ef_checksum(g), crc);
	UNTIL(used() < (int64_t)(24 * MIB));
}

static void each_open_on_a_full_disk_finishes_the_patch(void)
{
	uint32_t crc = stage_patch(16);

	CHECK_OK(engine_patch_decide(g, 16 * PER_MIB));
	for (unsigned i = 0; i < 2; i++)
		CHECK_ERR(engine_patch_move(g, 10 * MIB), ERR_BUSY);
	CHECK_OK(engine_flush(e));
	for (unsigned i = 0; i < 3; i++) {
		close_engine();
		fill();
		open_engine();
		CHECK_U64_EQ(engine_durable(g), 16 * PER_MIB);
		CHECK_INT_EQ(ef_checksum(g), crc);
	}
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, a_purge_waits_for_space),
	CHECK_TEST_WITH(setup, teardown, the_reserve_pays_for_a_flush_and_grows_again),
	CHECK_TEST_WITH(setup, teardown, a_starved_flush_goes_on_by_itself),
	CHECK_TEST_WITH(setup, teardown, a_starved_engine_stops_and_opens_again_and_again),
	CHECK_TEST_WITH(setup, teardown, a_close_ends_any_wait),
	CHECK_TEST_WITH(setup, teardown, a_loan_leaves_enough_to_open),
	CHECK_TEST_WITH(setup, teardown, the_reserve_pays_for_a_lost_current),
	CHECK_TEST_WITH(setup, teardown, deletes_free_a_disk_on_which_a_compaction_waits),
	CHECK_TEST_WITH(setup, teardown, compactions_that_wait_hold_up_no_flush_and_no_close),
	CHECK_TEST_WITH(setup, teardown, freeing_lasts_from_the_delete_until_the_space_is_back),
	CHECK_TEST_WITH(setup, teardown, pieces_of_large_commits_leave_nothing),
	CHECK_TEST_WITH(setup, teardown, the_index_of_the_history_leaves_a_full_disk),
	CHECK_TEST_WITH(setup, teardown, half_dead_files_are_emptied_on_a_full_disk),
	CHECK_TEST_WITH(setup, teardown, garbage_is_freed_once_the_space_is_promised),
	CHECK_TEST_WITH(setup, teardown, a_full_disk_refuses_a_state_and_drops_one),
	CHECK_TEST_WITH(setup, teardown, a_starved_engine_refuses_to_replace),
	CHECK_TEST_WITH(setup, teardown, a_stop_cancels_a_swap_that_lacks_space),
	CHECK_TEST_WITH(setup, teardown, a_patch_without_space_for_its_move_is_not_decided),
	CHECK_TEST_WITH(setup, teardown, a_patch_waits_for_space_and_frees_its_staged_copy),
	CHECK_TEST_WITH(setup, teardown, each_open_on_a_full_disk_finishes_the_patch),
};

/* ---- the disk ---- */

static bool write_map(const char *path, const char *text)
{
	FILE *f = fopen(path, "w");
	bool written = f && fputs(text, f) >= 0;

	return f && fclose(f) == 0 && written;
}

static bool become_root(void)
{
	char user[32], group[32];

	snprintf(user, sizeof(user), "0 %u 1", (unsigned)geteuid());
	snprintf(group, sizeof(group), "0 %u 1", (unsigned)getegid());
	return unshare(CLONE_NEWUSER | CLONE_NEWNS) == 0 && write_map("/proc/self/setgroups", "deny") &&
	       write_map("/proc/self/uid_map", user) && write_map("/proc/self/gid_map", group);
}

static bool mount_disk(void)
{
	return (unshare(CLONE_NEWNS) == 0 || become_root()) &&
	       mount("none", "/", "none", MS_REC | MS_PRIVATE, NULL) == 0 &&
	       mount("disk", disk, "tmpfs", 0, "size=96m") == 0;
}

/* Where nothing can be mounted. */
static void an_engine_in_memory_has_no_disk(void)
{
	CHECK_OK(engine_mem_open(&e));
	CHECK_U64_EQ(space().total, 0);
	CHECK_FALSE(engine_lend(e, 1));
	close_engine();
}

int main(int argc, char **argv)
{
	static const struct check_test without_disk[] = {CHECK_TEST(an_engine_in_memory_has_no_disk)};
	const char *given = getenv("FULL_DISK");
	int status;

	if (given)
		snprintf(disk, sizeof(disk), "%s", given);
	else
		scratch_make(disk, sizeof(disk), "full");
	snprintf(dir, sizeof(dir), "%s/engine", disk);
	snprintf(other, sizeof(other), "%s/other", disk);
	snprintf(reserve, sizeof(reserve), "%s/engine.reserve", disk);
	if (given || mount_disk()) {
		status = check_main(tests, sizeof(tests) / sizeof(tests[0]), argc, argv);
	} else {
		for (size_t i = 0; i < sizeof(tests) / sizeof(tests[0]); i++)
			printf("skip %s: tmpfs: %s: needs namespaces\n", tests[i].name, strerror(errno));
		status = check_main(without_disk, 1, argc, argv);
	}
	if (!given) {
		(void)umount2(disk, MNT_DETACH);
		(void)rmdir(disk);
	}
	return status;
}
