/* Version 3 of the file system: the step to it, and where the stripes of new files lie. */
#include "base/bytes.h"
#include "kv/layout.h"
#include "tests/lib/fs_case.h"

#define GIB_STRIPES 16u
#define STRIPES	    130u /* each place of a window gets two */

static uint64_t least_free;

static bool is_wide(void *ctx)
{
	(void)ctx;
	return true;
}

static int space(void *ctx, uint64_t *total, uint64_t *free, uint64_t *least)
{
	(void)ctx;
	*total = *free = 1ull << 42;
	*least = least_free;
	return 0;
}

static void set_counter(struct fsx *x, uint64_t counter)
{
	struct fs_key k;
	uint8_t b[8];

	le64_put(b, counter);
	fs__meta_key(&k, KV_KEY_INODES);
	fsx_put(x, fs__key_slice(&k), slice_of(b, sizeof(b)));
}

static uint32_t version_of(const struct fsx_mount *m)
{
	uint32_t version = 0;

	CHECK_OK(fs_read_version(&m->b, &version, NULL));
	return version;
}

/* Writes each stripe's number into it. Returns how many of these writes needed several groups. */
static uint64_t write_stripes(struct fsx_mount *m, fs_ino ino, uint64_t first, uint64_t end)
{
	struct fs_file *f = fsc_open(m, ino, FS_O_WRITE);
	uint64_t before = m->x->cross;

	for (uint64_t stripe = first; stripe < end; stripe++)
		fsc_write(f, stripe * STRIPE_SIZE, slice_of(&stripe, sizeof(stripe)));
	fs_file_close(f);
	return m->x->cross - before;
}

static void check_stripes(struct fsx_mount *m, fs_ino ino, uint64_t end)
{
	struct fs_file *f = fsc_open(m, ino, FS_O_READ);
	struct buf got = BUF_INIT;

	for (uint64_t stripe = 0; stripe < end; stripe++) {
		buf_reset(&got);
		CHECK_OK(fs_read_noatime(f, stripe * STRIPE_SIZE, sizeof(stripe), &got));
		CHECK_SLICE_EQ(buf_slice(&got), slice_of(&stripe, sizeof(stripe)));
	}
	buf_release(&got);
	fs_file_close(f);
}

static struct fsx_mount *raised(struct fsx_mount *m)
{
	CHECK_OK(fs_raise_both(&m->b, NULL));
	return fsx_mount(m->x);
}

/* ---- places ---- */

/* Stores have these places, so none may change. */
static void the_places_are_those_of_the_format(void)
{
	const uint64_t old = fs__number(0x1234, 5000), hashed = old + FS_COUNTER_STEP - 1;

	CHECK_U64_EQ(fs_counter_of(hashed) % FS_NEAR_KINDS, FS_NEAR_NONE);
	for (uint64_t stripe = 1; stripe < STRIPES; stripe++) {
		uint64_t in_twin = 0x1240 + (fs__place_hash(hashed + 2, 0) + stripe) % 64;

		CHECK_U64_EQ(fs__stripe_place(old, stripe), fs__place_hash(old, stripe));
		CHECK_U64_EQ(fs__stripe_place(hashed, stripe), fs__place_hash(hashed, stripe));
		CHECK_U64_EQ(fs__stripe_place(hashed + 2, stripe), in_twin);
		if (stripe < GIB_STRIPES)
			CHECK_U64_EQ(fs__stripe_place(hashed + 1, stripe) / 64, 0x1240 / 64);
		else
			CHECK_U64_EQ(fs__stripe_place(hashed + 1, stripe),
				     fs__place_hash(hashed + 1, stripe));
	}
	CHECK_U64_EQ(fs_ino_shown(hashed | (uint64_t)VOLUME_FIRST << VOLUME_SHIFT), 4999);
}

FSC_CASE(no_write_needs_a_second_group)
{
	fs_ino old = fsc_file(m, FS_ROOT_INO, "old", ""), new;
	struct fsx_mount *later = raised(m);
	struct fs_attr a = {.size = 70 * STRIPE_SIZE + 8};

	new = fsc_file(later, FS_ROOT_INO, "new", "");
	CHECK_TRUE(fs_ino_shown(new) > fs_ino_shown(old) && fs_ino_shown(new) < 10000);
	CHECK_U64_EQ(write_stripes(later, new, 0, STRIPES), 0);
	CHECK_TRUE(write_stripes(later, old, 0, STRIPES) > STRIPES / 2);
	check_stripes(m, new, STRIPES); /* a mount from before the step */
	check_stripes(m, old, STRIPES);
	CHECK_OK(fs_setattr(m->fs, new, FS_SET_SIZE, &a, &a));
	check_stripes(m, new, 71);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_BLOCK), STRIPES + 71);
	CHECK_OK(fsc_unlink(later, FS_ROOT_INO, "new"));
}

FSC_CASE(a_wide_store_keeps_one_gib_near_unless_it_is_tight)
{
	for (int is_tight = 0; is_tight <= 1; is_tight++) {
		struct fsx_mount *wide = raised(m);
		struct fs_statfs s;
		fs_ino ino;

		least_free = is_tight ? 1ull << 30 : 1ull << 40;
		wide->fs->b.is_wide = is_wide;
		wide->fs->b.space = space;
		CHECK_OK(fs_statfs(wide->fs, &s));
		ino = fsc_file(wide, FS_ROOT_INO, is_tight ? "tight" : "wide", "");
		CHECK_U64_EQ(write_stripes(wide, ino, 0, GIB_STRIPES) > 0, is_tight);
		CHECK_TRUE(write_stripes(wide, ino, GIB_STRIPES, STRIPES) > STRIPES / 2);
		check_stripes(m, ino, STRIPES);
	}
}

/* ---- the step ---- */

FSC_CASE(the_step_may_be_repeated)
{
	uint64_t before = 0, after = 0;

	CHECK_U64_EQ(version_of(fsx_mount(m->x)), 2);
	CHECK_OK(fs__counter_get(m->fs, &before));
	for (int round = 0; round < 2; round++) {
		CHECK_OK(fs_raise_version(&m->b, NULL));
		CHECK_U64_EQ(version_of(m), 3);
		CHECK_OK(fs__counter_get(m->fs, &after));
		CHECK_U64_EQ(after, before + (round ? FS_COUNTER_STEP : 0));
		CHECK_OK(fs_raise_both(&m->b, NULL));
	}
}

FSC_CASE(a_rescue_restores_the_half_of_the_step_that_it_lost)
{
	uint64_t counter = 0;

	CHECK_OK(fs_restore_version(&m->b, NULL));
	CHECK_U64_EQ(version_of(m), 2);
	set_counter(m->x, FS_COUNTER_STEP + 5000);
	CHECK_OK(fs_restore_version(&m->b, NULL));
	CHECK_U64_EQ(version_of(m), 3);
	set_counter(m->x, 7000);
	CHECK_OK(fs_restore_version(&m->b, NULL));
	CHECK_OK(fs__counter_get(m->fs, &counter));
	CHECK_U64_EQ(counter, FS_COUNTER_STEP + 7000);
}

/* A file of version 2 with such a number has hashed stripes. */
FSC_CASE(version_2_refuses_the_numbers_of_version_3)
{
	const fs_ino high = fs__number(0, FS_COUNTER_STEP + 2);
	fs_ino old = fsc_file(m, FS_ROOT_INO, "old", "abc");
	struct msg why = {""};
	struct fs_attr a;

	CHECK_ERR(fs_getattr(m->fs, high, &a), ERR_STALE); /* above the counter: damage */
	set_counter(m->x, FS_COUNTER_STEP + 5000);
	CHECK_ERR(fs_getattr(m->fs, high, &a), ERR_UNSUPPORTED);
	CHECK_ERR(fs_mkdir(fsx_mount(m->x)->fs, &fsc_cred, FS_ROOT_INO, slice_str("d"), 0755, &a),
		  ERR_UNSUPPORTED);
	fsc_contents(m, old, "abc");
	CHECK_ERR(fs_raise_version(&m->b, &why), ERR_RANGE);
	CHECK_CONTAINS(why.text, "too many inode numbers");
	CHECK_U64_EQ(version_of(m), 2);
}

static const struct check_test tests[] = {
	CHECK_TEST(the_places_are_those_of_the_format),
	CHECK_TEST(no_write_needs_a_second_group),
	CHECK_TEST(a_wide_store_keeps_one_gib_near_unless_it_is_tight),
	CHECK_TEST(the_step_may_be_repeated),
	CHECK_TEST(a_rescue_restores_the_half_of_the_step_that_it_lost),
	CHECK_TEST(version_2_refuses_the_numbers_of_version_3),
};
CHECK_MAIN(tests)
