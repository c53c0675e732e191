/* Another mount changes the source between two steps of a copy. */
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

/* ---- reading ahead ---- */

#define PIECES 3u

static unsigned pieces_read, pieces_written, read_ahead;
static bool overwrites;

static void write_piece(uint64_t piece, uint8_t byte)
{
	static uint8_t bytes[WRITE_SIZE_MAX];
	struct fs_file *f = fsc_open(other, source, FS_O_WRITE);

	memset(bytes, byte, sizeof(bytes));
	fsc_write(f, piece * WRITE_SIZE_MAX, slice_of(bytes, sizeof(bytes)));
	fs_file_close(f);
}

/* The second piece changes after it has been read, and before the first one is written. */
static void watch_pieces(struct fsx *x, const struct txn_mini *t)
{
	pieces_read += t->read_count >= WRITE_SIZE_MAX / BLOCK_SIZE;
	if (t->mut_count < WRITE_SIZE_MAX / BLOCK_SIZE)
		return;
	x->in_before = false;
	CHECK_OK(fiber_sleep(NS_PER_MS));
	x->in_before = true;
	read_ahead += pieces_read > ++pieces_written;
	if (overwrites && pieces_written == 1)
		write_piece(1, 'n');
}

FSC_CASE(the_next_piece_is_read_during_a_write_and_is_never_stale)
{
	struct fs_file *to = fsc_open(m, fsc_file(m, FS_ROOT_INO, "to", ""), FS_O_READ | FS_O_WRITE);
	struct buf got = BUF_INIT;
	struct fs_file *from;
	uint64_t copied = 0;

	other = fsx_mount(m->x);
	source = fsc_file(other, FS_ROOT_INO, "from", "");
	for (unsigned piece = 0; piece < PIECES; piece++)
		write_piece(piece, 'o');
	from = fsc_open(m, source, FS_O_READ);
	for (int round = 0; round < 2; round++) {
		overwrites = round == 1;
		pieces_read = pieces_written = read_ahead = 0;
		m->x->before = watch_pieces;
		CHECK_OK(fs_copy_range(from, 0, to, 0, UINT32_MAX, NULL, &copied));
		m->x->before = NULL;
		CHECK_U64_EQ(copied, (uint64_t)PIECES * WRITE_SIZE_MAX);
		CHECK_U64_EQ(pieces_read, PIECES + overwrites);
		CHECK_TRUE(read_ahead >= PIECES - 1);
		buf_reset(&got);
		CHECK_OK(fs_read_noatime(to, WRITE_SIZE_MAX, 1, &got));
		CHECK_SLICE_EQ(buf_slice(&got), slice_str(overwrites ? "n" : "o"));
	}
	buf_release(&got);
	fs_file_close(from);
	fs_file_close(to);
}

static const struct check_test tests[] = {
	CHECK_TEST(the_next_piece_is_read_during_a_write_and_is_never_stale),
	CHECK_TEST(a_truncated_source_is_no_hole),
};
CHECK_MAIN(tests)
