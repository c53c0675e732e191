/* Read-ahead: what it fetches, the memory that it takes, and that it never shows old bytes. */
#include "base/bytes.h"
#include "fs/data/read_ahead.h"
#include "tests/lib/fs_case.h"

#define MIB    (1024ull * 1024)
#define STEP   (128ull * 1024) /* as the kernel reads */
#define MEMORY (4 * MIB)
#define PIECES (MEMORY / FS_AHEAD_PIECE)
#define SIZE   (12 * MIB + 1000)

static struct {
	struct fsx_mount *m, *other;
	fs_ino ino;
	uint64_t base;		/* the file is a hole up to here */
	struct fs_file *writer; /* on the other mount */
	uint8_t bytes[SIZE];	/* from base on */
	uint64_t size;		/* of them */
	struct fiber *program;
	uint64_t asked, fetched; /* blocks: by the program itself, in the background */
	uint64_t lent;		 /* bytes that were not copied */
	unsigned running;
	uint64_t done, begun; /* writes */
} w;

static void count_blocks(struct fsx *x, const struct txn_mini *mini)
{
	uint64_t *count = fiber_self() == w.program ? &w.asked : &w.fetched;

	(void)x;
	for (uint32_t i = 0; i < mini->read_count; i++)
		*count += mini->reads[i].key.len > TXN_KEY_HEAD &&
			  mini->reads[i].key.p[TXN_KEY_HEAD - 1] == FS_KIND_BLOCK;
	CHECK_TRUE(w.m->fs->ahead.pieces <= PIECES);
}

static struct fs_file *begin(struct fsx_mount *m, uint64_t base)
{
	memset(&w, 0, sizeof(w));
	w.m = m;
	w.other = fsx_mount(m->x);
	w.base = base;
	w.size = SIZE;
	w.program = fiber_self();
	for (size_t i = 0; i < SIZE; i += 8)
		le64_put(w.bytes + i, fsx_random(m->x));
	w.ino = fsc_file(w.other, FS_ROOT_INO, "f", "");
	w.writer = fsc_open(w.other, w.ino, FS_O_WRITE);
	fsc_write(w.writer, base, slice_of(w.bytes, SIZE));
	m->fs->o.read_ahead_bytes = MEMORY;
	m->x->delay_ns = NS_PER_MS;
	m->x->before = count_blocks;
	return fsc_open(m, w.ino, FS_O_READ);
}

static void end(struct fs_file *f)
{
	fs_file_close(f);
	fs_file_close(w.writer);
	fsc_idle(w.m);
	CHECK_U64_EQ(w.m->fs->ahead.pieces, 0);
	CHECK_U64_EQ(w.m->fs->ahead.reader_count, 0);
	w.m->x->before = NULL;
}

static void read_by(struct fs_file *f, uint64_t from, uint64_t to, size_t step)
{
	struct buf b = BUF_INIT;
	struct fs_data d = {0};

	for (uint64_t at = from; at < to; at += step) {
		size_t len = w.size - at < step ? w.size - at : step;

		buf_reset(&b);
		if (at / step % 3 == 1)
			CHECK_OK(fs_read_noatime(f, w.base + at, step, &b));
		else
			CHECK_OK(fs_read_pages(f, w.base + at, step, false, &d));
		CHECK_OK(fs_data_append(&d, &b));
		w.lent += d.len - d.own.len;
		fs_data_release(&d);
		CHECK_TRUE(slice_eq(buf_slice(&b), slice_of(w.bytes + at, len)));
	}
	buf_release(&b);
}

/* Reads up to @to, and lets the pieces behind it arrive. */
static void run_up(struct fs_file *f, uint64_t from, uint64_t to)
{
	read_by(f, from, to, STEP);
	fsc_idle(w.m);
	CHECK_TRUE(f->ahead.count > 0 && f->ahead.flights == 0);
}

FSC_CASE(a_sequential_reader_gets_each_block_once_and_ahead)
{
	struct fs_file *f = begin(m, STRIPE_SIZE - 5 * MIB);

	read_by(f, 0, SIZE, STEP);
	CHECK_TRUE(w.asked <= MIB / BLOCK_SIZE);
	CHECK_U64_EQ(w.asked + w.fetched, SIZE / BLOCK_SIZE + 1);
	CHECK_TRUE(w.lent > SIZE / 2);
	CHECK_U64_EQ(m->fs->ahead.pieces, 0);
	end(f);
}

FSC_CASE(reads_of_any_size_get_their_bytes)
{
	static const size_t steps[] = {5000, BLOCK_SIZE + 1, 700001, MIB, 3 * MIB + 5};
	struct fs_file *f = begin(m, STRIPE_SIZE - 5 * MIB - 77);

	for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++) {
		w.asked = w.fetched = 0;
		read_by(f, 0, SIZE, steps[i]);
		CHECK_TRUE(w.fetched > w.asked);
	}
	end(f);
}

FSC_CASE(nothing_is_fetched_for_seeks_or_without_memory)
{
	struct fs_file *f = begin(m, 0);

	for (uint64_t at = 0; at < SIZE; at += MIB + STEP)
		read_by(f, at, at + 1, MIB);
	m->fs->o.read_ahead_bytes = 0;
	read_by(f, 0, SIZE, STEP);
	CHECK_U64_EQ(w.fetched, 0);
	end(f);
}

FSC_CASE(the_next_read_shows_a_change_by_another_mount)
{
	struct fs_file *f = begin(m, 0);
	struct fs_attr in = {.size = 6 * MIB + 9}, a;

	run_up(f, 0, 2 * MIB);
	w.bytes[2 * MIB + 3]++;
	fsc_write(w.writer, 2 * MIB, slice_of(w.bytes + 2 * MIB, 4));
	run_up(f, 2 * MIB, 4 * MIB);
	memset(w.bytes + 4 * MIB, 0, MIB);
	CHECK_OK(fs_fallocate(w.writer, FS_FALLOC_PUNCH_HOLE | FS_FALLOC_KEEP_SIZE, 4 * MIB, MIB, NULL));
	read_by(f, 4 * MIB, 5 * MIB, MIB); /* more than was fetched */
	run_up(f, 5 * MIB, 6 * MIB);
	CHECK_OK(fs_setattr(w.other->fs, w.ino, FS_SET_SIZE, &in, &a));
	w.size = in.size;
	read_by(f, 6 * MIB, w.size, STEP);
	run_up(f, 4 * MIB, 6 * MIB);
	fsc_write(w.writer, w.size, slice_of(w.bytes + w.size, 100));
	w.size += 100;
	read_by(f, 6 * MIB, w.size, STEP);
	end(f);
}

FSC_CASE(readers_share_the_memory)
{
	struct fs_file *f = begin(m, 0), *g = fsc_open(m, w.ino, FS_O_READ);

	read_by(f, 0, 8 * MIB + STEP, STEP);
	CHECK_U64_EQ(f->ahead.count, PIECES);
	read_by(g, 0, 7 * MIB + STEP, STEP);
	CHECK_U64_EQ(f->ahead.count, PIECES / 2);
	CHECK_U64_EQ(g->ahead.count, PIECES / 2);
	CHECK_OK(fiber_sleep(FS_AHEAD_IDLE_NS));
	read_by(g, 7 * MIB + STEP, 8 * MIB + STEP, STEP);
	CHECK_U64_EQ(f->ahead.count, 0);
	CHECK_U64_EQ(g->ahead.count, PIECES);
	read_by(f, 8 * MIB + STEP, SIZE, STEP);
	fs_file_close(g);
	end(f);
}

FSC_CASE(slow_answers_mean_fewer_requests)
{
	struct fs_file *f = begin(m, 0);

	read_by(f, 0, 5 * MIB, STEP);
	CHECK_U64_EQ(m->fs->ahead.flights_max, FS_AHEAD_FLIGHTS_MAX);
	m->x->delay_ns = 10 * FS_AHEAD_SLOW_NS;
	read_by(f, 5 * MIB, 7 * MIB, STEP);
	for (uint64_t at = 7 * MIB; at < SIZE; at += MIB) {
		uint64_t before = w.fetched;

		read_by(f, at, at + 1, MIB);
		CHECK_TRUE(w.fetched - before <= FS_AHEAD_PIECE / BLOCK_SIZE);
	}
	m->x->delay_ns = 0;
	end(f);
}

static void lose_fetches(struct fsx *x, const struct txn_mini *mini)
{
	count_blocks(x, mini);
	w.m->lose_reply = fiber_self() != w.program;
}

FSC_CASE(a_failed_fetch_fails_no_read)
{
	struct fs_file *f = begin(m, 0);

	m->x->delay_ns = 0;
	m->x->before = lose_fetches;
	read_by(f, 0, 4 * MIB, STEP);
	m->x->before = NULL;
	CHECK_TRUE(w.fetched > 0);
	CHECK_U64_EQ(w.asked, 4 * MIB / BLOCK_SIZE);
	end(f);
}

static void interrupt_and_linger(struct fsx *x, const struct txn_mini *mini)
{
	(void)mini;
	if (fiber_self() == w.program)
		return;
	x->before = NULL;
	CHECK_OK(fiber_sleep(NS_PER_S));
	fiber_interrupt(w.program);
	CHECK_OK(fiber_sleep(NS_PER_MS));
}

FSC_CASE(a_waiting_read_is_interrupted_and_its_file_closed)
{
	struct fs_file *f = begin(m, 0);
	struct buf b = BUF_INIT;
	int err = 0;

	m->x->before = interrupt_and_linger;
	for (uint64_t at = 0; at < SIZE && !err; at += STEP)
		err = fs_read_noatime(f, at, STEP, &b);
	CHECK_ERR(err, ERR_INTERRUPTED);
	fiber_interrupt_clear();
	CHECK_TRUE(f->ahead.flights > 0);
	buf_release(&b);
	end(f);
}

/* ---- races: write n fills the third MiB with the byte n ---- */

static void write_next(void)
{
	memset(w.bytes, (int)++w.begun, MIB);
	fsc_write(w.writer, w.base + 2 * MIB, slice_of(w.bytes, MIB));
	w.done++;
}

static void racing_reader(void *arg)
{
	const size_t step = 3 * STEP / 2; /* often from two pieces */
	struct fs_file *f = arg;
	struct buf b = BUF_INIT;

	while (w.done < 100) {
		uint64_t at = f->ahead.next - w.base, done = w.done;

		if (at > 3 * MIB - step)
			at = MIB / 2;
		CHECK_OK(fs_read_noatime(f, w.base + at, step, &b));
		if (at < 2 * MIB)
			continue;
		CHECK_TRUE(b.len == step && memcmp(b.data, b.data + 1, step - 1) == 0);
		CHECK_TRUE(done <= b.data[0] && b.data[0] <= w.begun);
	}
	buf_release(&b);
	w.running--;
	fiber_wake(w.program);
}

static void race(struct fsx_mount *m, uint64_t base, bool same_mount)
{
	struct fs_file *f = begin(m, base);
	unsigned met = 0;

	if (same_mount) {
		fs_file_close(w.writer);
		w.writer = fsc_open(m, w.ino, FS_O_WRITE);
	}
	write_next();
	for (w.running = 0; w.running < 3; w.running++)
		fsx_start(m->x, racing_reader, f);
	while (w.done < 100) {
		CHECK_OK(fiber_sleep(fsx_random(m->x) % (20 * NS_PER_MS)));
		met += f->ahead.count > 0;
		write_next();
	}
	while (w.running > 0)
		fiber_park();
	CHECK_TRUE(met > 20);
	end(f);
}

FSC_CASE(reads_beside_a_writer_are_whole_and_fresh)
{
	race(m, 0, false);
}

FSC_CASE(so_they_are_in_a_far_stripe)
{
	race(m, STRIPE_SIZE, false);
}

FSC_CASE(so_they_are_beside_a_writer_of_the_same_mount)
{
	race(m, STRIPE_SIZE, true);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_sequential_reader_gets_each_block_once_and_ahead),
	CHECK_TEST(reads_of_any_size_get_their_bytes),
	CHECK_TEST(nothing_is_fetched_for_seeks_or_without_memory),
	CHECK_TEST(the_next_read_shows_a_change_by_another_mount),
	CHECK_TEST(readers_share_the_memory),
	CHECK_TEST(slow_answers_mean_fewer_requests),
	CHECK_TEST(a_failed_fetch_fails_no_read),
	CHECK_TEST(a_waiting_read_is_interrupted_and_its_file_closed),
	CHECK_TEST(reads_beside_a_writer_are_whole_and_fresh),
	CHECK_TEST(so_they_are_in_a_far_stripe),
	CHECK_TEST(so_they_are_beside_a_writer_of_the_same_mount),
};
CHECK_MAIN(tests)
