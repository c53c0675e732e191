/* st_blocks of large files with holes. */
#include "tests/lib/fs_case.h"

#define SECTORS (BLOCK_SIZE / 512)

static uint64_t sectors(struct fsx_mount *m, fs_ino ino)
{
	struct fs_attr a = {0};

	CHECK_OK(fs_stat(m->fs, ino, &a));
	return a.blocks;
}

/* A byte in each of @count blocks, @gap bytes apart. */
static void sprinkle(struct fsx_mount *m, fs_ino ino, uint64_t from, uint64_t count, uint64_t gap)
{
	struct fs_file *f = fsc_open(m, ino, FS_O_WRITE);

	for (uint64_t i = 0; i < count; i++)
		fsc_write(f, from + i * gap, slice_str("x"));
	fs_file_close(f);
}

FSC_CASE(the_first_count_is_exact)
{
	fs_ino ino = fsc_file(m, FS_ROOT_INO, "f", "");

	m->x->delay_ns = NS_PER_MS;
	for (unsigned i = 0, blocks = 0; i < 80; i++) {
		sprinkle(m, ino, 2 * i * STRIPE_SIZE, i % 3 + 1, BLOCK_SIZE);
		blocks += i % 3 + 1;
		CHECK_U64_EQ(sectors(m, ino), (blocks - 1) * SECTORS + 1);
	}
}

FSC_CASE(a_huge_file_gets_one_close_estimate_at_a_bounded_cost)
{
	fs_ino ino = fsc_file(m, FS_ROOT_INO, "f", "");
	uint64_t before, seen;

	sprinkle(m, ino, 0, 9000, STRIPE_SIZE);
	sprinkle(m, ino, BLOCK_SIZE, 3000, STRIPE_SIZE);
	m->x->delay_ns = NS_PER_MS;
	before = m->fs->stats.requests;
	seen = sectors(m, ino);
	CHECK_TRUE(m->fs->stats.requests - before < 4200);
	CHECK_TRUE(seen > 11900 * SECTORS && seen < 12100 * SECTORS);
	CHECK_U64_EQ(sectors(m, ino), seen);
	CHECK_U64_EQ(sectors(fsx_mount(m->x), ino), seen);
}

FSC_CASE(a_writer_does_not_count_after_each_write)
{
	fs_ino ino = fsc_file(m, FS_ROOT_INO, "f", "");
	struct fs_file *f = fsc_open(m, ino, FS_O_WRITE);
	uint64_t before;

	sprinkle(m, ino, 0, 200, STRIPE_SIZE);
	m->x->delay_ns = NS_PER_MS;
	before = m->fs->stats.requests;
	for (unsigned i = 1; i <= 20; i++) {
		fsc_write(f, i * BLOCK_SIZE, slice_str("x"));
		CHECK_TRUE(sectors(m, ino) >= 200 * SECTORS);
	}
	CHECK_TRUE(m->fs->stats.requests - before < 400);
	fs_file_close(f);
	CHECK_U64_EQ(sectors(m, ino), 219 * SECTORS + 1);
}

static const struct check_test tests[] = {
	CHECK_TEST(the_first_count_is_exact),
	CHECK_TEST(a_huge_file_gets_one_close_estimate_at_a_bounded_cost),
	CHECK_TEST(a_writer_does_not_count_after_each_write),
};
CHECK_MAIN(tests)
