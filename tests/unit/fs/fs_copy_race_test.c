/* Copies whose steps meet changes of the source, delays and refusals. */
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

/* ---- the window ---- */

#define PIECES 12u

static unsigned sent, held, held_max;
static fs_ino target;
static uint64_t target_size, size_when_late; /* before the copy; when the late piece arrives */
static unsigned late_piece, refused_piece; /* counted from 1; 0: none */

/* Each write takes a millisecond to arrive, and the late one ten. */
static void delay_pieces(struct fsx *x, const struct txn_mini *t)
{
	unsigned piece;

	if (t->mut_count < WRITE_SIZE_MAX / BLOCK_SIZE)
		return;
	piece = ++sent;
	held_max = ++held > held_max ? held : held_max;
	x->in_before = false;
	CHECK_OK(fiber_sleep((piece == late_piece ? 10 : 1) * NS_PER_MS));
	x->in_before = true;
	held--;
	if (piece == late_piece)
		size_when_late = fsc_attr(other, target).size;
	x->full = piece == refused_piece;
}

/* Returns the pieces that it has copied, which must be all that the target has. */
static uint64_t copy_pieces(struct fsx_mount *m, unsigned late, unsigned refused)
{
	static uint8_t bytes[WRITE_SIZE_MAX];
	struct fs_file *to = fsc_open(m, fsc_file(m, FS_ROOT_INO, "to", ""), FS_O_READ | FS_O_WRITE);
	struct fs_file *from = fsc_open(m, fsc_file(m, FS_ROOT_INO, "from", ""), FS_O_READ | FS_O_WRITE);
	struct buf got = BUF_INIT;
	uint64_t copied = 0;

	other = m;
	target = fs_file_ino(to);
	for (uint64_t i = 0; i < PIECES; i++)
		fsc_write(from, i * sizeof(bytes),
			  slice_of(memset(bytes, 'a' + (int)i, sizeof(bytes)), sizeof(bytes)));
	CHECK_OK(fs_setattr(m->fs, target, FS_SET_SIZE, &(struct fs_attr){.size = target_size},
			    &(struct fs_attr){0}));
	sent = held_max = 0;
	late_piece = late;
	refused_piece = refused;
	m->x->before = delay_pieces;
	CHECK_OK(fs_copy_range(from, 0, to, 0, UINT32_MAX, NULL, &copied));
	m->x->before = NULL;
	m->x->full = false;
	CHECK_U64_EQ(fsc_attr(m, target).size, copied);
	CHECK_U64_EQ(fsc_attr(m, target).blocks, copied / 512);
	for (uint64_t i = 0; i < copied / sizeof(bytes); i++) {
		buf_reset(&got);
		CHECK_OK(fs_read_noatime(to, i * sizeof(bytes), sizeof(bytes), &got));
		CHECK_SLICE_EQ(buf_slice(&got),
			       slice_of(memset(bytes, 'a' + (int)i, sizeof(bytes)), sizeof(bytes)));
	}
	buf_release(&got);
	fs_file_close(from);
	fs_file_close(to);
	return copied / sizeof(bytes);
}

FSC_CASE(four_pieces_are_in_flight)
{
	CHECK_U64_EQ(copy_pieces(m, 0, 0), PIECES);
	CHECK_U64_EQ(held_max, 4);
	CHECK_U64_EQ(sent, PIECES);
}

FSC_CASE(only_the_pieces_behind_a_late_one_are_sent_again)
{
	CHECK_U64_EQ(copy_pieces(m, 3, 0), PIECES);
	CHECK_TRUE(sent > PIECES && sent <= PIECES + 3);
}

FSC_CASE(no_piece_is_stored_behind_a_refused_one)
{
	CHECK_U64_EQ(copy_pieces(m, 0, 3), 2);
}

FSC_CASE(an_end_that_was_there_before_lets_no_piece_overtake)
{
	target_size = 3 * WRITE_SIZE_MAX;
	CHECK_U64_EQ(copy_pieces(m, 2, 0), PIECES);
	CHECK_U64_EQ(size_when_late, target_size);
	target_size = 0;
}

FSC_CASE(pieces_in_any_order_and_under_faults_leave_no_gap)
{
	for (unsigned round = 0; round < 10; round++) {
		m->x->delay_ns = 3 * NS_PER_MS;
		m->x->no_timeouts = true;
		m->x->fault_percent = 10;
		CHECK_U64_EQ(copy_pieces(m, 0, 0), PIECES);
		m->x->fault_percent = 0;
		CHECK_OK(fs_unlink(m->fs, FS_ROOT_INO, slice_str("to")));
		CHECK_OK(fs_unlink(m->fs, FS_ROOT_INO, slice_str("from")));
	}
}

static const struct check_test tests[] = {
	CHECK_TEST(pieces_in_any_order_and_under_faults_leave_no_gap),
	CHECK_TEST(an_end_that_was_there_before_lets_no_piece_overtake),
	CHECK_TEST(four_pieces_are_in_flight),
	CHECK_TEST(only_the_pieces_behind_a_late_one_are_sent_again),
	CHECK_TEST(no_piece_is_stored_behind_a_refused_one),
	CHECK_TEST(a_truncated_source_is_no_hole),
};
CHECK_MAIN(tests)
