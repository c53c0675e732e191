/* Where the blocks of large files lie; puts and their syncs, also in a real directory. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/err.h"
#include "base/key_kind.h"
#include "base/random.h"
#include "cell/cell_ahead.h"
#include "cell/cell_internal.h"
#include "tests/lib/cell_fault.h"
#include "tests/lib/check.h"
#include "tests/lib/scratch.h"

#define MIB    32u /* cells */
#define EXTENT (4 * MIB)
#define STEP   (16 * MIB)

static struct cell_fault *disk;
static struct cell_store *store;
static uint8_t block[CELL_SIZE];

static void open_with(struct cell_config cfg)
{
	cell_store_close(store);
	CHECK_OK(cell_store_open(&cfg, &store, NULL));
	if (cfg.is_late)
		cell_store_allow_puts(store);
}

static void start(void)
{
	CHECK_OK(cell_store_start(store, NULL));
	cell_store_tend(store, UINT64_MAX, CELL_TRIM_NONE);
}

static void setup(void)
{
	disk = cell_fault_new(1);
	open_with((struct cell_config){.device = &disk->device, .inline_io = true, .is_late = true});
	start();
}

static void teardown(void)
{
	cell_store_close(store);
	store = NULL;
	cell_fault_free(disk);
}

static struct cell_stats figures(void)
{
	struct cell_stats all;

	cell__audit(store);
	cell_stats_get(store, &all);
	return all;
}

static bool try_put(uint64_t data_id, uint64_t number, struct cell_ref *ref)
{
	uint8_t key[KEY_KIND_AT + 9] = {[KEY_KIND_AT] = FS_KIND_BLOCK};

	be64_put(key + 2, data_id);
	be64_put(key + KEY_KIND_AT + 1, number);
	memcpy(block, key, sizeof(key));
	return cell_put(store, slice_of(key, sizeof(key)), block, ref);
}

static struct cell_ref put(uint64_t data_id, uint64_t number)
{
	struct cell_ref ref;

	CHECK(try_put(data_id, number, &ref));
	return ref;
}

static int get(struct cell_ref ref)
{
	return cell_read(store, &(struct cell_read){ref, block}, 1, true);
}

static void release(uint32_t cell)
{
	cell_drop(store, 1, &cell, 1);
	cell_flush_end(store, cell_flush_begin(store));
}

/* ---- extents ---- */

/* Writes new files in turns. Returns the jumps of the first one behind its first MiB. */
static unsigned write_files(unsigned files, unsigned blocks, enum cell_trim trim)
{
	static uint64_t data_id = 100;
	uint32_t last = 0, jumps = 0;

	for (unsigned i = 0; i < blocks; i++) {
		uint32_t cell = put(data_id, i).cell;

		jumps += i >= MIB && cell != last + 1;
		last = cell;
		for (unsigned k = 1; k < files; k++)
			(void)put(data_id + k, i);
		cell_store_tend(store, UINT64_MAX, trim);
	}
	data_id += files;
	return jumps;
}

/* Leaves 48 MiB free, in runs of 3 MiB. */
static void age(void)
{
	(void)write_files(1, CELLS_PER_FILE, CELL_TRIM_NONE);
	for (uint32_t cell = 0; cell < CELLS_PER_FILE; cell++)
		if (cell % EXTENT < 3 * MIB)
			release(cell);
}

static void parallel_files_get_their_own_extents(void)
{
	CHECK_INT_EQ(write_files(4, MIB + 2 * EXTENT + 1, CELL_TRIM_NONE), 3);
	CHECK_U64_EQ(figures().logged, 0);
	CHECK_U64_EQ(figures().free + figures().owned, disk->backed);
	cell_store_tend(store, 0, CELL_TRIM_ALL);
	CHECK_U64_EQ(figures().owned, disk->backed);
}

static void files_in_a_row_leave_no_gaps(void)
{
	for (unsigned i = 0; i < 20; i++)
		CHECK_INT_EQ(write_files(1, MIB + 3, CELL_TRIM_NONE), 0);
	CHECK_INT_EQ(put(1, 0).cell, 20 * (MIB + 3));
}

static void later_files_use_the_rests_of_extents(void)
{
	for (unsigned i = 0; i < 32; i++)
		(void)write_files(2, MIB + 1, CELL_TRIM_NONE);
	CHECK_U64_EQ(store->reserved, CELL_STREAMS * EXTENT - 64);
}

static void an_aged_store_grows_extents_while_it_is_trimmed(void)
{
	age();
	CHECK_TRUE(write_files(1, 48 * MIB, CELL_TRIM_IDLE) <= 4);
	CHECK_TRUE(figures().punched <= 2ull * STEP);
	CHECK_TRUE(store->extents >= 5);
}

static void only_a_tight_shared_disk_gets_short_runs_back(void)
{
	age();
	cell_store_tend(store, 0, CELL_TRIM_IDLE);
	store->is_late = false;
	for (unsigned i = 0; i < 2; i++)
		cell_store_tend(store, UINT64_MAX, CELL_TRIM_IDLE);
	CHECK_U64_EQ(figures().free, 48 * MIB);
	cell_store_tend(store, 1u << 20, CELL_TRIM_IDLE);
	CHECK_U64_EQ(figures().free, STEP);
}

static void random_overwrites_get_no_extents(void)
{
	uint64_t dice = 1;

	for (unsigned i = 0; i < 4 * EXTENT; i++) {
		release(put(1, 2ull * MIB + splitmix64(&dice) % 4096).cell);
		release(put(2, 2 * MIB + i / 8).cell); /* in pieces of 4 KiB */
	}
	CHECK_FALSE(store->wants_extents);
}

static void a_full_disk_uses_the_extents_of_other_files(void)
{
	struct cell_ref ref;

	(void)write_files(2, MIB + 1, CELL_TRIM_NONE);
	cell_store_tend(store, 0, CELL_TRIM_NONE);
	while (try_put(1, 0, &ref))
		continue;
	CHECK_U64_EQ(figures().owned, disk->backed);
}

static void a_freeze_ends_extents(void)
{
	CHECK_INT_EQ(put(1, MIB).cell, 0);
	cell_doubt(store, true);
	CHECK_INT_EQ(put(1, MIB + 1).cell, CELLS_PER_FILE);
	CHECK_U64_EQ(figures().logged, 0);
}

static struct cell_set *take(uint64_t data_id, uint64_t number)
{
	struct cell_origin origin = {data_id, number};

	return cell_set_new(store,
			    &(struct cell_source){block, (uint32_t[]){0}, 1, .origins = &origin});
}

/* Two files write a block each. Returns whether their cells are neighbours. */
static bool write_pair(uint64_t number, bool at_once)
{
	struct cell_set *sets[2];
	uint32_t distance;

	for (unsigned i = 0; i < 2; i++) {
		sets[i] = take(1 + i, number);
		if (!at_once)
			CHECK(cell_sets_write(&sets[i], 1, NULL) == 0);
	}
	CHECK(cell_sets_write(sets, 2, NULL) == 0);
	distance = cell_set_items(sets[1])->ref.cell - cell_set_items(sets[0])->ref.cell;
	for (unsigned i = 0; i < 2; i++)
		cell_set_unref(sets[i]);
	return distance == 1;
}

static void extents_split_no_write_of_the_log(void)
{
	uint64_t number = 0;

	CHECK_NULL(take(1, 0));
	open_with((struct cell_config){.device = &disk->device, .inline_io = true});
	start();
	while (number < 3ull * MIB)
		CHECK_TRUE(write_pair(number++, true));
	while (number < 6ull * MIB)
		(void)write_pair(number++, false);
	CHECK_FALSE(write_pair(number, false));
}

static void read_ahead_ends_with_the_extent(void)
{
	struct cell_ahead a = {0};
	uint32_t first;

	for (unsigned i = 0; i < 2 * EXTENT; i++) /* the kernel may have dropped the first pass */
		CHECK_INT_EQ(cell_ahead_note(&a, i % EXTENT, 1, &first), i % EXTENT ? 0 : EXTENT);
	CHECK_INT_EQ(cell_ahead_note(&a, 4 * EXTENT + 5, 4, &first), EXTENT);
	CHECK_INT_EQ(first, 4 * EXTENT);
	CHECK_INT_EQ(cell_ahead_note(&a, 9 * EXTENT + 5, 4, &first), 0);
	CHECK_INT_EQ(cell_ahead_note(&a, 2 * EXTENT + MIB, MIB, &first), 3 * MIB);
	CHECK_INT_EQ(cell_ahead_note(&a, 2 * EXTENT, MIB, &first), MIB);
	CHECK_INT_EQ(cell_ahead_note(&a, 3 * EXTENT - 1, MIB, &first), 1 + EXTENT);
	CHECK_INT_EQ(cell_ahead_note(&a, UINT32_MAX - MIB + 1, MIB, &first), MIB);
}

/* ---- puts ---- */

static enum cell_step failing_step;
static int step_error;

static int fail_step(void *ctx, enum cell_step step, uint32_t count)
{
	(void)ctx;
	(void)count;
	return step == failing_step ? step_error : 0;
}

static bool put_and_sync_end_the_process(void)
{
	int status = 0;
	pid_t child;

	(void)fflush(NULL);
	child = fork();
	if (child == 0) {
		struct cell_ref ref;

		(void)try_put(1, 0, &ref);
		cell_sync_puts(store);
		_exit(0);
	}
	return waitpid(child, &status, 0) == child && status != 0;
}

static void only_a_put_without_space_may_fail(void)
{
	struct cell_ref ref;

	disk->step = fail_step;
	failing_step = CELL_STEP_WRITE;
	step_error = ERR_IO;
	CHECK_TRUE(put_and_sync_end_the_process());
	step_error = ERR_NOSPACE;
	CHECK_FALSE(try_put(1, 0, &ref));
	CHECK_U64_EQ(figures().free, disk->backed);
	failing_step = CELL_STEP_SYNC;
	CHECK_TRUE(put_and_sync_end_the_process());
}

static void puts_do_not_outrun_the_disk(void)
{
	for (unsigned i = 0; i <= 128 * MIB; i++)
		release(put(1, 0).cell);
	CHECK_U64_EQ(figures().syncs, 1);
	CHECK_U64_EQ(figures().unsynced, 1);
}

static void *put_many(void *count)
{
	struct cell_ref ref;

	for (unsigned i = 0; i < EXTENT; i++)
		*(unsigned *)count += try_put(1, i, &ref);
	return NULL;
}

static void puts_wait_for_the_start_and_for_growth(void)
{
	for (unsigned stops = 0; stops < 2; stops++) {
		unsigned count = 0;
		pthread_t thread;

		open_with((struct cell_config){&disk->device, CELL_OCTET, .is_late = true});
		CHECK_OK(pthread_create(&thread, NULL, put_many, &count));
		if (stops)
			cell_store_stop(store);
		else
			start();
		CHECK_OK(pthread_join(thread, NULL));
		CHECK_INT_EQ(count, stops ? 0 : EXTENT);
	}
}

/* ---- the real device ---- */

static unsigned sync_calls;
static bool puts_in_sync;

int counted_fdatasync(int fd) __asm__("fdatasync");
int counted_fdatasync(int fd)
{
	if (puts_in_sync)
		(void)put(1, 0);
	puts_in_sync = false;
	sync_calls++;
	return fcntl(fd, F_GETFD) < 0 ? -1 : 0;
}

static unsigned synced_files(void)
{
	sync_calls = 0;
	cell_sync_puts(store);
	return sync_calls;
}

static void use_directory(const char *parent)
{
	struct cell_ref refs[40];
	char path[96];

	(void)put(1, 0);
	puts_in_sync = true;
	CHECK_INT_EQ(synced_files(), 1);
	CHECK_INT_EQ(synced_files(), 1);
	CHECK_INT_EQ(synced_files(), 0);
	for (uint32_t i = 0; i < 40; i++) { /* more files than may await a sync */
		cell_protect(store, i);
		refs[i] = put(1, i);
	}
	CHECK_INT_EQ(sync_calls, 32);
	for (uint32_t i = 0; i < 80; i++) /* these reads close all files that are synced */
		CHECK_OK(get(refs[i % 40]));
	CHECK_INT_EQ(synced_files(), 8);

	snprintf(path, sizeof(path), "%s/blocks/39", parent);
	refs[0] = put(2, 0);
	CHECK_OK(unlink(path));
	cell_sync_puts(store);
	CHECK_OK(access(path, F_OK));
	CHECK_OK(get(refs[0]));

	(void)put(3, 0);
	CHECK_OK(unlink(path));
	CHECK_OK(close(creat(path, 0600)));
	CHECK_TRUE(put_and_sync_end_the_process());
}

static void a_directory_syncs_each_put(void)
{
	char parent[] = "/tmp/paxfs-cells-XXXXXX";
	struct cell_device *d = cell_device_dir(mkdtemp(parent), "blocks");

	cell_device_dir_on_hard_disk(d);
	d->writable = true; /* puts need no direct I/O */
	open_with((struct cell_config){d, CELL_OCTET, .inline_io = true, .is_late = true});
	start();
	use_directory(parent);
	open_with((struct cell_config){.device = &disk->device});
	cell_device_free(d);
	scratch_remove(parent);
}

#define TEST(fn) CHECK_TEST_WITH(setup, teardown, fn)
static const struct check_test tests[] = {
	TEST(parallel_files_get_their_own_extents),
	TEST(files_in_a_row_leave_no_gaps),
	TEST(later_files_use_the_rests_of_extents),
	TEST(an_aged_store_grows_extents_while_it_is_trimmed),
	TEST(only_a_tight_shared_disk_gets_short_runs_back),
	TEST(random_overwrites_get_no_extents),
	TEST(a_full_disk_uses_the_extents_of_other_files),
	TEST(a_freeze_ends_extents),
	TEST(extents_split_no_write_of_the_log),
	TEST(read_ahead_ends_with_the_extent),
	TEST(only_a_put_without_space_may_fail),
	TEST(puts_do_not_outrun_the_disk),
	TEST(puts_wait_for_the_start_and_for_growth),
	TEST(a_directory_syncs_each_put),
};

CHECK_MAIN(tests)
