/* Another mount truncates the source between two steps of a copy. */
#include "tests/lib/fs_case.h"

#define SOURCE_SIZE (3 * (uint64_t)BLOCK_SIZE)

static struct fsx_mount *other;
static fs_ino source;
static uint64_t cut_size;
static unsigned steps_left;

static void resize(uint64_t size)
{
	struct fs_attr in = {.size = size}, out;

	CHECK_OK(fs_setattr(other->fs, source, FS_SET_SIZE, &in, &out));
}

static void cut_at_the_step(struct fsx *x, const struct txn_mini *t)
{
	(void)t;
	if (--steps_left > 0)
		return;
	x->before = NULL;
	resize(cut_size);
}

/* False: the copy has fewer steps. */
static bool copy_with_a_cut(struct fsx_mount *m, unsigned step)
{
	struct fs_file *from, *to;
	struct buf got = BUF_INIT;
	uint64_t copied = 0;

	source = fsc_file(other, FS_ROOT_INO, "from", "abcd");
	resize(SOURCE_SIZE);
	from = fsc_open(m, source, FS_O_READ);
	to = fsc_open(m, fsc_file(m, FS_ROOT_INO, "to", ""), FS_O_READ | FS_O_WRITE);
	steps_left = step;
	m->x->before = cut_at_the_step;
	CHECK_OK(fs_copy_range(from, 2, to, 0, SOURCE_SIZE, NULL, &copied));
	m->x->before = NULL;
	CHECK_OK(fs_read_noatime(to, 0, 2, &got));
	CHECK_TRUE(slice_eq(buf_slice(&got), slice_str(copied > 0 ? "cd" : "")));
	buf_release(&got);
	fs_file_close(from);
	fs_file_close(to);
	CHECK_OK(fsc_unlink(m, FS_ROOT_INO, "from"));
	CHECK_OK(fsc_unlink(m, FS_ROOT_INO, "to"));
	return steps_left == 0;
}

FSC_CASE(a_truncated_source_is_no_hole)
{
	other = fsx_mount(m->x);
	for (cut_size = 0; cut_size < 2; cut_size++) {
		unsigned step = 1;

		while (copy_with_a_cut(m, step))
			step++;
		CHECK_TRUE(step > 3);
	}
}

static const struct check_test tests[] = {
	CHECK_TEST(a_truncated_source_is_no_hole),
};
CHECK_MAIN(tests)
