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
		CHECK_OK(fiber_sleep(i % 4 ? 0 : NS_PER_S));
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
	CHECK_TRUE(m->fs->stats.requests - before < 530);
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

static int (*real_exec)(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r);
static uint64_t items;
static bool has_tallies;

static int metered_exec(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r)
{
	int err;

	if (m->read_count > 0 && m->reads[0].limit == TXN_SCAN_TALLY && !has_tallies)
		m->reads[0].limit = TXN_SCAN_PASSED_MAX / BLOCK_SIZE; /* as 0.4 with full blocks */
	err = real_exec(x, m, r);
	items += !err && m->read_count > 0 ? r->reads[0].item_count : 0;
	return err;
}

static uint64_t metered_sectors(struct fsx *x, fs_ino ino, bool tallies)
{
	struct fsx_mount *m = fsx_mount(x);

	real_exec = m->executor.exec;
	m->executor.exec = metered_exec;
	has_tallies = tallies;
	items = 0;
	return sectors(m, ino);
}

FSC_CASE(few_keys_travel)
{
	fs_ino ino = fsc_file(m, FS_ROOT_INO, "f", "");
	uint64_t exact = 20999 * SECTORS + 1, seen;

	for (unsigned i = 1; i <= 20; i++) {
		sprinkle(m, ino, i * STRIPE_SIZE, i * 100, BLOCK_SIZE);
		if (i == 5)
			CHECK_U64_EQ(metered_sectors(m->x, ino, false), 1499 * SECTORS + 1);
	}
	m->x->delay_ns = NS_PER_MS;
	CHECK_U64_EQ(metered_sectors(m->x, ino, true), exact);
	CHECK_TRUE(items < 50);
	seen = metered_sectors(m->x, ino, false);
	CHECK_TRUE(items < 5200);
	CHECK_TRUE(seen > exact / 10 * 9 && seen < exact / 10 * 11);
	CHECK_U64_EQ(metered_sectors(m->x, ino, false), seen);
}

struct opener {
	struct fsx_mount *m;
	fs_ino ino;
	unsigned right;
};

static void opener_main(void *arg)
{
	struct opener *o = arg;
	struct fs_attr a;

	if (fs_stat(o->m->fs, o->ino, &a) == 0 && a.blocks == 199 * SECTORS + 1)
		o->right++;
}

FSC_CASE(simultaneous_calls_share_a_count_even_if_the_first_gives_up)
{
	struct opener o = {.m = m, .ino = fsc_file(m, FS_ROOT_INO, "f", "")};
	struct fiber_group first = {0}, others = {0};
	uint64_t before;

	sprinkle(m, o.ino, 0, 200, STRIPE_SIZE);
	m->x->delay_ns = NS_PER_MS;
	before = m->fs->stats.requests;
	CHECK_OK(fiber_group_start(&first, m->x->fibers, opener_main, &o));
	CHECK_OK(fiber_sleep(3 * NS_PER_MS));
	for (unsigned i = 0; i < 32; i++)
		CHECK_OK(fiber_group_start(&others, m->x->fibers, opener_main, &o));
	CHECK_OK(fiber_sleep(3 * NS_PER_MS));
	fiber_group_interrupt(&first);
	fiber_group_join(&first);
	fiber_group_join(&others);
	CHECK_TRUE(o.right >= 32);
	CHECK_TRUE(m->fs->stats.requests - before < 400);
}

FSC_CASE(another_mounts_writes_do_not_cause_a_count_each)
{
	fs_ino ino = fsc_file(m, FS_ROOT_INO, "f", "");
	struct fsx_mount *reader = fsx_mount(m->x);
	uint64_t before = reader->fs->stats.requests;

	sprinkle(m, ino, 0, 200, STRIPE_SIZE);
	m->x->delay_ns = 25 * NS_PER_MS;
	for (unsigned i = 1; i <= 20; i++) {
		sprinkle(m, ino, i * BLOCK_SIZE, 1, 0);
		CHECK_TRUE(sectors(reader, ino) >= 200 * SECTORS);
	}
	CHECK_TRUE(reader->fs->stats.requests - before < 500);
	CHECK_OK(fiber_sleep(6 * NS_PER_S));
	CHECK_U64_EQ(sectors(reader, ino), 219 * SECTORS + 1);
}

static const struct check_test tests[] = {
	CHECK_TEST(the_first_count_is_exact),
	CHECK_TEST(a_huge_file_gets_one_close_estimate_at_a_bounded_cost),
	CHECK_TEST(a_writer_does_not_count_after_each_write),
	CHECK_TEST(few_keys_travel),
	CHECK_TEST(simultaneous_calls_share_a_count_even_if_the_first_gives_up),
	CHECK_TEST(another_mounts_writes_do_not_cause_a_count_each),
};
CHECK_MAIN(tests)
