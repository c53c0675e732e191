/* What pins a cell, which cells a set gets, and when their space returns; the real directory. */
#include <fcntl.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/vfs.h>
#include <time.h>
#include <unistd.h>

#include "base/err.h"
#include "base/random.h"
#include "cell/cell_internal.h"
#include "tests/lib/cell_fault.h"
#include "tests/lib/check.h"
#include "tests/lib/scratch.h"

#define BLOCKS 8u
#define STEP   32u

static struct cell_fault *disk;
static struct cell_store *store;
static uint8_t bytes[BLOCKS][CELL_SIZE];

static void open_on(struct cell_device *d)
{
	CHECK_OK(cell_store_open(&(struct cell_config){d, STEP, true, false}, &store, NULL));
}

static void start(void)
{
	CHECK_OK(cell_store_start(store, NULL));
	cell_store_tend(store, UINT64_MAX, CELL_TRIM_NONE);
}

static void reopen(struct cell_device *d)
{
	cell_store_close(store);
	open_on(d);
}

static void setup(void)
{
	disk = cell_fault_new(1);
	open_on(&disk->device);
	start();
}

static void teardown(void)
{
	cell_store_close(store);
	cell_fault_free(disk);
}

static struct cell_stats figures(void)
{
	struct cell_stats all;

	cell__audit(store);
	cell_stats_get(store, &all);
	return all;
}

static struct cell_set *take(void)
{
	static uint64_t serial;
	uint32_t offsets[BLOCKS];

	for (uint32_t i = 0; i < BLOCKS; i++) {
		serial++;
		memcpy(bytes[i], &serial, sizeof(serial));
		offsets[i] = i * CELL_SIZE;
	}
	return cell_set_new(store,
			    &(struct cell_source){(void *)bytes, offsets, BLOCKS, NULL, NULL, NULL});
}

static void put(struct cell_ref refs[BLOCKS])
{
	struct cell_set *set = take();
	struct cell_offer *offer = cell_offer_new(set, (void *)bytes);

	CHECK_OK(cell_sets_write(&set, 1, NULL));
	cell_set_unref(set);
	for (uint32_t i = 0; i < BLOCKS; i++)
		CHECK_TRUE(cell_claim(store, bytes[i], &refs[i]));
	cell_offer_free(offer);
}

static void drop_and_flush(uint32_t group, struct cell_ref ref)
{
	cell_drop(store, group, &ref.cell, 1);
	cell_flush_end(store, cell_flush_begin(store));
}

static int get(struct cell_ref ref, bool from_disk)
{
	static uint8_t got[CELL_SIZE + 1];

	return cell_read(store, &(struct cell_read){ref, got + 1}, 1, from_disk);
}

static bool survives_a_trim(struct cell_ref ref)
{
	cell_store_tend(store, 0, CELL_TRIM_ALL);
	cell_store_tend(store, UINT64_MAX, CELL_TRIM_NONE);
	return get(ref, false) == 0;
}

static void a_cell_is_given_once_and_only_when_synced(void)
{
	struct cell_set *set = take();
	struct cell_offer *offer = cell_offer_new(set, (void *)bytes);
	struct cell_ref ref, other;

	CHECK_FALSE(cell_claim(store, bytes[0], &ref));
	CHECK_OK(cell_sets_write(&set, 1, NULL));
	cell_set_unref(set);
	CHECK_TRUE(cell_claim(store, bytes[0], &ref));
	CHECK_FALSE(cell_claim(store, bytes[0], &other));
	drop_and_flush(1, ref);
	CHECK_FALSE(cell_claim(store, bytes[0], &other));
	CHECK_TRUE(survives_a_trim(ref)); /* the entry is still in memory */
	cell_offer_free(offer);
	CHECK_FALSE(cell_claim(store, bytes[1], &other));
	CHECK_FALSE(survives_a_trim(ref));
	CHECK_U64_EQ(disk->backed + figures().files, 0);
}

static void a_replay_gives_no_cell_that_has_a_key(void)
{
	const uint8_t first[CELL_BITMAP_BYTES] = {1};
	struct cell_ref refs[BLOCKS], ref;
	struct cell_offer *offer;
	struct cell_set *set;

	put(refs);
	reopen(&disk->device);
	CHECK_TRUE(survives_a_trim(refs[0])); /* before the start */
	CHECK_U64_EQ(cell_adopt(store, 0, first), 0);
	CHECK_U64_EQ(cell_adopt(store, 0, first), 1);
	set = cell_set_restore(store, (struct cell_item[]){{0, refs[0]}, {CELL_SIZE, refs[1]}}, 2);
	offer = cell_offer_new(set, (void *)bytes);
	cell_store_trim_now(store);
	CHECK_U64_EQ(disk->backed, 2);
	start();
	CHECK_FALSE(cell_claim(store, bytes[0], &ref));
	CHECK_TRUE(cell_claim(store, bytes[1], &ref));
	CHECK_FALSE(survives_a_trim(refs[2]));
	cell_offer_free(offer);
	cell_set_unref(set);
}

static void a_drop_waits_for_a_later_flush_and_for_older_holds(void)
{
	struct cell_hold *older = cell_hold_new(store, 1), *old = cell_hold_new(store, 1), *young;
	uint64_t early = cell_flush_begin(store);
	struct cell_ref refs[BLOCKS];

	put(refs);
	cell_drop(store, 2, &refs[0].cell, 1);
	cell_flush_end(store, early);
	CHECK_TRUE(survives_a_trim(refs[0]));
	drop_and_flush(1, refs[1]);
	CHECK_FALSE(survives_a_trim(refs[0]));
	young = cell_hold_new(store, 1);
	cell_hold_free(older);
	CHECK_TRUE(survives_a_trim(refs[1]));
	cell_hold_free(old);
	CHECK_FALSE(survives_a_trim(refs[1]));
	cell_hold_free(young);
}

static void only_the_files_of_that_moment_are_frozen(void)
{
	struct cell_ref old[BLOCKS], young[BLOCKS];

	put(old);
	reopen(&disk->device);
	cell_protect(store, cell_file_limit(store));
	start();
	put(young);
	drop_and_flush(1, young[0]);
	CHECK_FALSE(survives_a_trim(young[0]));
	CHECK_TRUE(survives_a_trim(old[0]));
	cell_doubt(store, true);
	cell_protect(store, 0);
	CHECK_TRUE(survives_a_trim(old[0]));
	cell_doubt(store, false);
	CHECK_FALSE(survives_a_trim(old[0]));
}

static void a_missing_file_keeps_its_name(void)
{
	struct cell_ref refs[BLOCKS];

	reopen(&disk->device);
	CHECK_U64_EQ(cell_adopt(store, 0, (uint8_t[CELL_BITMAP_BYTES]){1}), 0);
	start();
	put(refs);
	CHECK_U64_EQ(refs[0].cell, CELLS_PER_FILE);
}

static void a_wrong_checksum_gets_a_second_read(void)
{
	struct cell_ref refs[BLOCKS];

	put(refs);
	disk->stale_cache = true;
	CHECK_OK(get(refs[0], false));
	disk->stale_cache = false;
	cell_fault_bytes(disk, refs[0].cell)[100] ^= 4;
	CHECK_ERR(get(refs[0], false), ERR_CORRUPT);
	CHECK_ERR(get((struct cell_ref){UINT32_MAX, 0}, false), ERR_CORRUPT);
}

static int refuse_space(void *ctx, enum cell_step step, uint32_t count)
{
	(void)ctx;
	return step == CELL_STEP_BACK && count > 0 ? ERR_NOSPACE : 0;
}

static void a_set_gets_only_cells_that_have_space(void)
{
	cell_store_tend(store, (BLOCKS - 1) * CELL_SIZE, CELL_TRIM_NONE);
	CHECK_NULL(take());
	cell_store_tend(store, UINT64_MAX, CELL_TRIM_NONE);
	disk->step = refuse_space;
	CHECK_NULL(take());
	cell_store_tend(store, UINT64_MAX, CELL_TRIM_NONE);
	disk->step = NULL;
	disk->device.writable = false;
	CHECK_NULL(take());
	CHECK_U64_EQ(disk->backed, BLOCKS - 1);
}

static void sets_share_a_sync(void)
{
	struct cell_set *sets[12];

	for (unsigned i = 0; i < 12; i++)
		sets[i] = take();
	CHECK_OK(cell_sets_write(sets, 12, NULL));
	CHECK_U64_EQ(figures().syncs, 1);
	for (unsigned i = 0; i < 12; i++)
		cell_set_unref(sets[i]);
	cell_store_tend(store, 0, CELL_TRIM_IDLE);
	CHECK_U64_EQ(disk->backed, STEP);
}

static void equal_amounts_are_trimmed_in_a_row(void)
{
	struct cell_set *sets[32];

	for (unsigned i = 0; i < 32; i++)
		sets[i] = take();
	for (unsigned left = 32; left > 0;) {
		for (unsigned i = 0; i < 8; i++)
			cell_set_unref(sets[--left]);
		cell_store_tend(store, 0, CELL_TRIM_IDLE);
		CHECK_U64_EQ(figures().free, STEP);
	}
}

static void a_new_long_run_is_trimmed_although_as_much_was_taken(void)
{
	struct cell_set *sets[32];
	uint64_t punched;

	for (unsigned i = 0; i < 32; i++)
		sets[i] = take();
	for (unsigned i = 0; i < 32; i += 4)
		for (unsigned k = 0; k < 3; k++)
			cell_set_unref(sets[i + k]);
	cell_store_tend(store, 0, CELL_TRIM_IDLE);
	cell_store_tend(store, 0, CELL_TRIM_IDLE); /* finds only short runs */
	punched = figures().punched;
	sets[0] = take();
	cell_set_unref(sets[15]);
	sets[15] = sets[0];
	cell_store_tend(store, 0, CELL_TRIM_IDLE);
	CHECK_U64_EQ(figures().punched - punched, 7ull * BLOCKS);
	for (unsigned i = 3; i < 32; i += 4)
		cell_set_unref(sets[i]);
}

/* Single blocks die at random, so long runs are rare. The data spans two files. */
static void ten_overwrites_need_less_than_a_fifth_more(void)
{
	static struct cell_ref live[CELLS_PER_FILE];
	uint64_t dice = 1;

	for (uint32_t i = 0; i < CELLS_PER_FILE; i += BLOCKS)
		put(live + i);
	for (uint32_t i = 0; i < 10 * CELLS_PER_FILE; i += BLOCKS) {
		struct cell_ref fresh[BLOCKS];

		put(fresh);
		for (uint32_t k = 0; k < BLOCKS; k++) {
			struct cell_ref *old = &live[splitmix64(&dice) % CELLS_PER_FILE];

			drop_and_flush(1, *old);
			*old = fresh[k];
		}
	}
	CHECK_TRUE(disk->backed < CELLS_PER_FILE * 12 / 10);
	for (uint32_t i = 0; i < CELLS_PER_FILE; i++)
		CHECK_OK(get(live[i], false));
}

/* ---- the real device ---- */

static void use_directory(struct cell_device *d)
{
	struct cell_ref refs[40][BLOCKS];
	struct rlimit usual;
	uint64_t backed;

	reopen(d);
	start();
	CHECK_OK(getrlimit(RLIMIT_NOFILE, &usual));
	for (uint32_t i = 0; i < 40; i++) { /* more files than stay open */
		cell_protect(store, i);
		put(refs[i]);
	}
	cell_protect(store, 0);
	CHECK_OK(setrlimit(RLIMIT_NOFILE, &(struct rlimit){24, usual.rlim_max}));
	for (uint32_t i = 0; i < 80; i++)
		CHECK_OK(get(refs[i / 2][1], i % 2));
	CHECK_OK(setrlimit(RLIMIT_NOFILE, &usual));
	drop_and_flush(1, refs[0][1]);
	CHECK_FALSE(survives_a_trim(refs[0][1]));
	CHECK_TRUE(survives_a_trim(refs[0][2]));
	put(refs[0]);
	backed = figures().owned + figures().free;
	reopen(d); /* it tells holes from cells that were never written */
	CHECK_U64_EQ(figures().free, backed);
	start();
	CHECK_FALSE(survives_a_trim(refs[0][0]));
	put(refs[0]); /* in a new file of the same name */
	reopen(d);
	CHECK_U64_EQ(figures().files, 1);
	CHECK_OK(get(refs[0][0], false));
	reopen(&disk->device);
}

enum loss {
	BEFORE_WRITE,
	BEFORE_SCRUB,
	BEFORE_GROWTH,
	BEFORE_SHORTAGE,
	BEFORE_SYNC,
	REPLACED_BEFORE_SYNC,
	LOSSES
};

static const struct cell_device_ops *real_ops;
static char victim[96];
static enum loss loss;

static int remove_and_sync(struct cell_device *d, uint32_t file, struct msg *m)
{
	scratch_remove(victim);
	if (loss == REPLACED_BEFORE_SYNC)
		CHECK_OK(close(creat(victim, 0600)));
	d->ops = real_ops;
	return d->ops->sync(d, file, m);
}

/* The only descriptor to be had is that of another block file. */
static void scrub_without_descriptors(struct cell_device *d, struct cell_ref ref)
{
	static uint8_t block[CELL_SIZE];
	struct rlimit usual;
	int lowest;

	CHECK_OK(d->ops->back(d, CELLS_PER_FILE, STEP, NULL));
	CHECK_OK(d->ops->read(d, CELLS_PER_FILE, (void *[]){block}, 1, false));
	lowest = open("/", O_RDONLY | O_CLOEXEC);
	CHECK_OK(close(lowest));
	CHECK_OK(getrlimit(RLIMIT_NOFILE, &usual));
	CHECK_OK(setrlimit(RLIMIT_NOFILE, &(struct rlimit){lowest, usual.rlim_max}));
	CHECK_OK(get(ref, true));
	CHECK_OK(setrlimit(RLIMIT_NOFILE, &usual));
}

static void lose_open_file(const char *parent)
{
	struct cell_device *d = cell_device_dir(parent, "blocks");
	struct cell_ref old[BLOCKS], later[BLOCKS];
	struct cell_device_ops ops = *d->ops;

	real_ops = d->ops;
	ops.sync = remove_and_sync;
	reopen(d);
	start();
	put(old);
	CHECK_OK(get(old[1], false));
	snprintf(victim, sizeof(victim), "%s/blocks%s", parent, loss == BEFORE_SCRUB ? "" : "/0");
	if (loss < BEFORE_SYNC)
		scratch_remove(victim);
	else
		d->ops = &ops;
	if (loss == BEFORE_SCRUB)
		CHECK_OK(get(old[1], true));
	if (loss == BEFORE_SHORTAGE)
		scrub_without_descriptors(d, old[1]);
	if (loss == BEFORE_GROWTH)
		CHECK_OK(d->ops->back(d, 4 * STEP, STEP, NULL));
	put(later);
	CHECK_OK(get(old[1], false));
	CHECK_OK(get(later[1], false));
	reopen(&disk->device);
	cell_device_free(d);

	d = cell_device_dir(parent, "blocks");
	reopen(d);
	for (uint32_t i = 0; i < BLOCKS; i++) {
		CHECK_OK(get(later[i], true));
		CHECK_INT_EQ(get(old[i], true), loss == REPLACED_BEFORE_SYNC ? ERR_CORRUPT : 0);
	}
	reopen(&disk->device);
	cell_device_free(d);
}

static void only_ext4_and_xfs_get_cells(void)
{
	char paths[][32] = {"/dev/shm/paxfs-cells-XXXXXX", "/tmp/paxfs-cells-XXXXXX"};

	for (unsigned i = 0; i < 2; i++) {
		struct statfs fs = {0};
		struct cell_device *d;

		CHECK_TRUE(mkdtemp(paths[i]) && statfs(paths[i], &fs) == 0);
		d = cell_device_dir(paths[i], "blocks");
		CHECK_INT_EQ(d->writable,
			     fs.f_type == EXT4_SUPER_MAGIC || fs.f_type == XFS_SUPER_MAGIC);
		if (d->writable) {
			use_directory(d);
			for (loss = 0; loss < LOSSES; loss++)
				lose_open_file(paths[i]);
		}
		cell_device_free(d);
		scratch_remove(paths[i]);
	}
}

static void spoil_and_audit(void *which)
{
	struct cell_set *set = store->addresses->set;

	switch (*(int *)which) {
	case 0:
		store->files[0]->bits[CELL_OWNED][100] = 1;
		break;
	case 1:
		store->frozen_below = 1;
		break;
	case 2:
		cell__forget_drops(store);
		break;
	case 3:
		cell__mark(store, STAILQ_FIRST(&store->unflushed)->cells[0], CELL_DROPPED, false);
		break;
	case 4:
		set->given[0] = true;
		break;
	case 5:
		cell__mark(store, set->items[0].ref.cell, CELL_LOGGED, false);
		break;
	default:
		cell__mark(store, set->items[0].ref.cell, CELL_BACKED, false);
		break;
	}
	cell__audit(store);
}

static void the_audit_finds_broken_invariants(void)
{
	struct cell_ref refs[BLOCKS];
	struct cell_offer *offer;
	struct cell_set *set;

	put(refs);
	cell_drop(store, 1, &refs[0].cell, 1);
	set = take();
	offer = cell_offer_new(set, (void *)bytes);
	cell__audit(store);
	for (int which = 0; which < 7; which++)
		CHECK_ABORTS(spoil_and_audit, &which);
	cell_offer_free(offer);
	cell_set_unref(set);
}

/* ---- a large store ---- */

#define MANY_FILES 2000u

static uint8_t full[CELL_BITMAP_BYTES];

static int list_many(struct cell_device *d, cell_device_each *each, void *ctx, struct msg *m)
{
	(void)d;
	(void)m;
	for (uint32_t file = 0; file < MANY_FILES; file++)
		each(ctx, file, full);
	return 0;
}

static int change_nothing(struct cell_device *d, uint32_t cell, uint32_t count, struct msg *m)
{
	(void)d;
	(void)cell;
	(void)count;
	(void)m;
	return 0;
}

static void open_many(void)
{
	static const struct cell_device_ops ops = {
		.list = list_many, .back = change_nothing, .punch = change_nothing};
	static struct cell_device device = {&ops, true};

	memset(full, 0xff, sizeof(full));
	reopen(&device);
	for (unsigned engines = 0; engines < 2; engines++) {
		cell_disown_all(store);
		for (uint32_t file = 0; file < MANY_FILES; file++)
			CHECK_INT_EQ(cell_adopt(store, file, full), 0);
	}
}

/* Its four passes take less CPU time than half a pass over single cells. */
static void a_start_marks_cells_by_words(void)
{
	clock_t began = clock(), opened;

	open_many();
	opened = clock();
	for (uint32_t cell = 0; cell < MANY_FILES * CELLS_PER_FILE / 2; cell++)
		cell__mark(store, cell, CELL_LOGGED, true);
	CHECK_TRUE(opened - began < clock() - opened);
	CHECK_U64_EQ(figures().owned, MANY_FILES * CELLS_PER_FILE);
	CHECK_INT_EQ(cell_adopt(store, 1, (uint8_t[CELL_BITMAP_BYTES]){[9] = 7}), 3);
}

/* A look at the state of any file but the first two crashes. File 2 has short runs. */
static void searches_pass_over_files_that_have_nothing_to_give(void)
{
	static struct cell_file *hidden[MANY_FILES - 2];
	struct cell_set *set;

	open_many();
	start();
	for (uint32_t i = 0; i < 4 * STEP; i += 2)
		drop_and_flush(1, (struct cell_ref){.cell = 2 * CELLS_PER_FILE + i});
	cell_store_tend(store, UINT64_MAX, CELL_TRIM_IDLE);
	memcpy(hidden, store->files + 2, sizeof(hidden));
	memset(store->files + 2, 0x80, sizeof(hidden));
	set = take();
	for (uint32_t i = 0; i < 2 * STEP; i++)
		drop_and_flush(1, (struct cell_ref){.cell = CELLS_PER_FILE + i});
	cell_store_tend(store, UINT64_MAX, CELL_TRIM_IDLE);
	memcpy(store->files + 2, hidden, sizeof(hidden));
	CHECK_U64_EQ(figures().punched, 2 * STEP);
	CHECK_INT_EQ(cell_set_items(set)->ref.cell, MANY_FILES * CELLS_PER_FILE);
	cell_set_unref(set);
}

static void a_transfer_waits_for_the_cells_that_fit(void)
{
	struct cell_source from = {
		.bytes = (void *)bytes, .offsets = (uint32_t[]){0, CELL_SIZE}, .count = 2};
	struct cell_set *set;

	cell_store_close(store);
	CHECK_OK(cell_store_open(&(struct cell_config){.device = &disk->device, .step_cells = STEP},
				 &store, NULL));
	start();
	cell_store_tend(store, CELL_SIZE, CELL_TRIM_NONE);
	set = cell_set_await(store, &from);
	CHECK_TRUE(set != NULL && cell_set_count(set) == 1);
	CHECK_TRUE(cell_set_await(store, &from) == NULL);
	cell_set_unref(set);
}

#define TEST(fn) CHECK_TEST_WITH(setup, teardown, fn)
static const struct check_test tests[] = {
	TEST(a_cell_is_given_once_and_only_when_synced),
	TEST(a_replay_gives_no_cell_that_has_a_key),
	TEST(a_drop_waits_for_a_later_flush_and_for_older_holds),
	TEST(only_the_files_of_that_moment_are_frozen),
	TEST(a_missing_file_keeps_its_name),
	TEST(a_wrong_checksum_gets_a_second_read),
	TEST(a_set_gets_only_cells_that_have_space),
	TEST(sets_share_a_sync),
	TEST(equal_amounts_are_trimmed_in_a_row),
	TEST(a_new_long_run_is_trimmed_although_as_much_was_taken),
	TEST(ten_overwrites_need_less_than_a_fifth_more),
	TEST(only_ext4_and_xfs_get_cells),
	TEST(the_audit_finds_broken_invariants),
	TEST(a_start_marks_cells_by_words),
	TEST(searches_pass_over_files_that_have_nothing_to_give),
	TEST(a_transfer_waits_for_the_cells_that_fit),
};

CHECK_MAIN(tests)
