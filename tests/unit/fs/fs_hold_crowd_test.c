/* Many mounts: lazy cursors, and one sweep for all dead ones. */
#include "fs/hold/fs_inherit.h"
#include "fs/hold/hold.h"
#include "tests/lib/fs_case.h"

#define ROOT FS_ROOT_INO

static uint64_t free_bytes, space_calls;

static int space(void *ctx, uint64_t *total, uint64_t *free, uint64_t *least)
{
	(void)ctx;
	space_calls++;
	*total = *free = *least = free_bytes;
	return 0;
}

static void add_mounts(struct fsx_mount *m, unsigned count)
{
	free_bytes = HOLD_LAZY_FREE;
	while (count-- > 0) {
		m = fsx_mount(m->x);
		m->fs->b.space = space;
	}
	CHECK_OK(fiber_sleep(NS_PER_S));
}

static void delete_files(struct fsx_mount *m, unsigned count)
{
	while (count-- > 0) {
		(void)fsc_file(m, ROOT, "f", "text");
		CHECK_OK(fsc_unlink(m, ROOT, "f"));
		CHECK_OK(fiber_sleep(150 * NS_PER_MS));
	}
}

static void expect_orphans(struct fsx_mount *m, uint64_t after_ns, size_t count)
{
	CHECK_OK(fiber_sleep(after_ns));
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_REAP), count);
}

/* ---- cursors ---- */

FSC_CASE(idle_mounts_do_not_multiply_deletes)
{
	uint64_t writes;

	add_mounts(m, 50);
	writes = m->x->writes;
	delete_files(m, 40);
	expect_orphans(m, HOLD_LAZY_NS, 0);
	CHECK_TRUE(m->x->writes - writes <= 40 * 7 + 50 * 3);
}

/* Each such question goes to all nodes. */
FSC_CASE(a_writing_mount_rarely_asks_for_free_space)
{
	struct fsx_mount *writer = fsx_mount(m->x);

	writer->fs->b.space = space;
	add_mounts(m, HOLD_CROWD);
	delete_files(m, 2);
	space_calls = 0;
	for (char name[] = "A"; name[0] < 'K'; name[0]++) {
		(void)fsc_file(writer, ROOT, name, "text");
		delete_files(m, 1);
	}
	CHECK_U64_EQ(space_calls, 0);
}

FSC_CASE(few_mounts_free_space_at_once)
{
	add_mounts(m, HOLD_CROWD - 1);
	delete_files(m, 3);
	expect_orphans(m, HOLD_GATHER_NS, 0);
}

FSC_CASE(a_nearly_full_store_frees_space_at_once)
{
	add_mounts(m, HOLD_CROWD);
	free_bytes = HOLD_LAZY_FREE - 1;
	delete_files(m, 3);
	expect_orphans(m, HOLD_GATHER_NS, 0);
}

/* The holder's own batch carries its cursor, and the other mounts store theirs at once. */
FSC_CASE(a_lazy_mount_stores_its_hold_before_its_cursor)
{
	struct fsx_mount *holder = fsx_mount(m->x);
	fs_ino ino = fsc_file(m, ROOT, "held", "text");
	struct fs_file *file = fsc_open(holder, ino, FS_O_READ);

	add_mounts(m, HOLD_CROWD);
	free_bytes = 0;
	delete_files(m, 2);
	expect_orphans(m, HOLD_GATHER_NS, 1); /* only the holder is lazy */
	CHECK_OK(fsc_unlink(m, ROOT, "held"));
	CHECK_OK(fiber_sleep(2 * HOLD_GATHER_NS));
	delete_files(holder, 1);
	expect_orphans(m, 2 * HOLD_LAZY_NS, 1);
	fsc_contents(holder, ino, "text");
	fs_file_close(file);
	expect_orphans(m, NS_PER_S, 0);
}

FSC_CASE(a_refused_cursor_is_sent_again)
{
	add_mounts(m, 3);
	m->x->no_timeouts = true;
	for (unsigned i = 0; i < 10; i++) {
		(void)fsc_file(m, ROOT, "f", "text");
		CHECK_OK(fsc_unlink(m, ROOT, "f"));
		m->x->fault_percent = 30;
		CHECK_OK(fiber_sleep(NS_PER_S));
		m->x->fault_percent = 0;
		expect_orphans(m, 5 * NS_PER_S, 0);
	}
}

/* ---- sweeps ---- */

static unsigned sweeps;
static struct fsx_mount *latecomer;

/* Only a sweep finds its orphan. */
static struct fsx_mount *mount_with_orphan(struct fsx *x)
{
	struct fsx_mount *n = fsx_mount(x);

	(void)fsc_open(n, fsc_file(n, ROOT, "f", "text"), FS_O_READ);
	CHECK_OK(fsc_unlink(n, ROOT, "f"));
	return n;
}

static void die(struct fsx_mount *n)
{
	fsx_end_session(n);
	fsx_kill(n);
}

/* The latecomer dies when the sweep has passed the root's place. */
static void watch_sweeps(struct fsx *x, const struct txn_mini *t)
{
	(void)x;
	if (t->read_count != 1 || t->reads[0].key.len != 2)
		return;
	if (be16_get(t->reads[0].key.p) == 0) {
		sweeps++;
	} else if (latecomer) {
		die(latecomer);
		latecomer = NULL;
		CHECK_OK(fiber_sleep(HOLD_LOOK_NS));
	}
}

FSC_CASE(one_sweep_serves_all_dead_mounts_and_reads_no_data)
{
	static const uint8_t block[BLOCK_SIZE];
	struct fs_file *file = fsc_open(m, fsc_file(m, ROOT, "data", ""), FS_O_WRITE);
	struct fsx_mount *dead[12];
	size_t mounts;

	for (unsigned i = 0; i < 32; i++)
		fsc_write(file, i * sizeof(block), slice_of(block, sizeof(block)));
	fs_file_close(file);
	add_mounts(m, 3);
	mounts = fsx_count(m->x, FS_KIND_MOUNT);
	for (unsigned i = 0; i < 12; i++)
		dead[i] = mount_with_orphan(m->x);
	for (unsigned i = 0; i < 12; i++)
		die(dead[i]);
	m->x->passed = sweeps = 0;
	m->x->before = watch_sweeps;
	m->x->delay_ns = 500 * NS_PER_MS; /* all living mounts look during the clean-up */
	expect_orphans(m, 120 * NS_PER_S, 0);
	m->x->delay_ns = 0;
	CHECK_U64_EQ(sweeps, 1);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_MOUNT), mounts);
	CHECK_TRUE(m->x->passed < sizeof(block));
}

FSC_CASE(a_mount_that_dies_during_a_sweep_gets_another)
{
	struct fsx_mount *first = mount_with_orphan(m->x);

	latecomer = mount_with_orphan(m->x);
	latecomer->fs->holds->cleaning = true;		/* so that it never becomes the cleaner */
	for (unsigned i = 0; i < TXN_GROUPS_MAX; i++) { /* the sweep reads G records in such lots */
		(void)fsc_open(latecomer, fsc_file(latecomer, ROOT, "f", ""), FS_O_READ);
		CHECK_OK(fsc_unlink(latecomer, ROOT, "f"));
	}
	die(first);
	sweeps = 0;
	m->x->before = watch_sweeps;
	expect_orphans(m, 60 * NS_PER_S, 0);
	CHECK_U64_EQ(sweeps, 2);
}

/* In four minutes, a mount reads the queue about 16 times. A look for the dead takes two scans. */
FSC_CASE(a_crowd_shares_the_looks_for_dead_mounts)
{
	uint64_t reads;

	add_mounts(m, 50);
	reads = m->x->reads;
	CHECK_OK(fiber_sleep(240 * NS_PER_S));
	CHECK_TRUE(m->x->reads - reads <= 50 * 16 * 2);
}

static uint64_t draw_no_look(struct env *env)
{
	(void)env;
	return HOLD_CROWD;
}

FSC_CASE(an_unlucky_survivor_still_looks_for_dead_mounts)
{
	struct fsx_mount *dead[2 * HOLD_CROWD];

	for (unsigned i = 0; i < 2 * HOLD_CROWD; i++)
		dead[i] = mount_with_orphan(m->x);
	m->x->env.random = draw_no_look;
	for (unsigned i = 0; i < 2 * HOLD_CROWD; i++)
		die(dead[i]);
	expect_orphans(m, 2 * HOLD_LOOK_NS, 2 * HOLD_CROWD);
	expect_orphans(m, 5 * HOLD_LOOK_NS, 0);
}

static void stage(struct fsx_mount *m)
{
	uint64_t counter;
	struct fs_op op;

	CHECK_OK(fs__ino_next(m->fs, &counter));
	fs__op_begin(&op, m->fs);
	fs__put_reap(&op, fs__number(7, counter), FS_REAP_STAGED);
	CHECK_OK(fs__op_exec(&op));
	fs__op_end(&op);
}

/* The session of `m` stands for one of the other site, whose id a living mount has here. */
FSC_CASE(a_promotion_reaps_only_inherited_garbage)
{
	fs_ino ino = fsc_file(m, ROOT, "old", "text");
	size_t mounts;
	struct fsx_mount *later;
	struct fs_file *file;

	stage(m);
	CHECK_OK(fs_inherit_garbage(&m->fs->b));
	later = fsx_mount(m->x);
	later->fs->holds->cleaning = true;
	mounts = fsx_count(m->x, FS_KIND_MOUNT);
	stage(later);
	file = fsc_open(later, ino, FS_O_READ);
	CHECK_OK(fsc_unlink(later, ROOT, "old"));
	expect_orphans(m, 0, 3);
	expect_orphans(m, 60 * NS_PER_S, 2);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_MOUNT), mounts - 1);
	fsc_contents(later, ino, "text");
	fs_file_close(file);
	expect_orphans(m, 5 * NS_PER_S, 1);
	die(later);
	expect_orphans(m, 60 * NS_PER_S, 0);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_promotion_reaps_only_inherited_garbage),
	CHECK_TEST(an_unlucky_survivor_still_looks_for_dead_mounts),
	CHECK_TEST(a_crowd_shares_the_looks_for_dead_mounts),
	CHECK_TEST(idle_mounts_do_not_multiply_deletes),
	CHECK_TEST(a_writing_mount_rarely_asks_for_free_space),
	CHECK_TEST(few_mounts_free_space_at_once),
	CHECK_TEST(a_nearly_full_store_frees_space_at_once),
	CHECK_TEST(a_lazy_mount_stores_its_hold_before_its_cursor),
	CHECK_TEST(a_refused_cursor_is_sent_again),
	CHECK_TEST(one_sweep_serves_all_dead_mounts_and_reads_no_data),
	CHECK_TEST(a_mount_that_dies_during_a_sweep_gets_another),
};
CHECK_MAIN(tests)
