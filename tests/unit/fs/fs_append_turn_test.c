/* Mounts that append to one file in tight loops, over links of different lengths. */
#include "base/u64.h"
#include "fs/data/append_turn.h"
#include "tests/lib/fs_case.h"

#define MOUNTS 8u
#define MS     NS_PER_MS

static struct writer {
	struct fsx_mount *m;
	struct fs_file *file;
	uint64_t trip_ns, longest_ns, count;
	bool dies; /* as soon as it has a turn */
} writers[MOUNTS];
static unsigned writer_count;
static uint64_t end_ns;
static fs_ino ino;
static int (*real_exec)(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r);

static int far_exec(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r)
{
	struct writer *w = writers;
	int err;

	while (&w->m->executor != x)
		w++;
	if (w->dies && fs__is_turn(w->file->node->seen.atime_set))
		return ERR_TIMEOUT;
	(void)fiber_sleep(w->trip_ns / 2);
	err = real_exec(x, m, r);
	(void)fiber_sleep(w->trip_ns / 2);
	return err;
}

static void begin(struct fsx_mount *m)
{
	writer_count = 0;
	real_exec = m->executor.exec;
	ino = fsc_file(m, FS_ROOT_INO, "log", "");
}

static struct writer *add_writer(struct fsx_mount *m, uint64_t trip_ns)
{
	struct writer *w = &writers[writer_count++];

	*w = (struct writer){.m = fsx_mount(m->x), .trip_ns = trip_ns};
	w->file = fsc_open(w->m, ino, FS_O_WRITE | FS_O_APPEND);
	return w;
}

static void append_loop(void *arg)
{
	struct writer *w = arg;
	uint8_t byte = (uint8_t)(w - writers);
	int err = 0;

	w->m->executor.exec = far_exec;
	while (!err && w->m->x->now_ns < end_ns) {
		uint64_t begin_ns = w->m->x->now_ns;

		err = fs_write(w->file, 0, slice_of(&byte, 1), NULL);
		w->count += !err;
		w->longest_ns = u64_max(w->longest_ns, w->m->x->now_ns - begin_ns);
	}
	CHECK_ERR(err, w->dies ? ERR_TIMEOUT : 0);
	w->m->executor.exec = real_exec;
	fs_file_close(w->file);
}

/* Afterwards the file has each acknowledged byte once, and no turn. */
static void race(struct fsx_mount *m, uint64_t ns)
{
	struct fs_file *f = fsc_open(m, ino, FS_O_READ);
	uint64_t counts[MOUNTS] = {0};
	struct buf b = BUF_INIT;

	end_ns = m->x->now_ns + ns;
	for (unsigned i = 0; i < writer_count; i++)
		fsx_start(m->x, append_loop, &writers[i]);
	CHECK_OK(fiber_sleep(ns + 10 * NS_PER_S));
	CHECK_OK(fs_read(f, 0, WRITE_SIZE_MAX, &b));
	for (size_t i = 0; i < b.len; i++)
		counts[b.data[i] % MOUNTS]++;
	for (unsigned i = 0; i < writer_count; i++)
		CHECK_U64_EQ(counts[i], writers[i].count);
	CHECK_FALSE(fs__is_turn(f->node->seen.atime_set));
	buf_release(&b);
	fs_file_close(f);
}

FSC_CASE(a_lone_append_takes_one_request)
{
	begin(m);
	add_writer(m, MS);
	race(m, 100 * MS);
	CHECK_U64_EQ(writers[0].count, 100);
}

FSC_CASE(an_equal_mount_gets_through)
{
	begin(m);
	add_writer(m, MS);
	add_writer(m, MS);
	race(m, 500 * MS);
	CHECK_TRUE(writers[0].longest_ns <= 10 * MS && writers[1].longest_ns <= 10 * MS);
}

FSC_CASE(a_far_mount_needs_five_round_trips)
{
	begin(m);
	add_writer(m, 20 * MS);
	add_writer(m, 1500 * MS);
	race(m, 20 * NS_PER_S);
	CHECK_TRUE(writers[0].longest_ns <= 2 * writers[1].trip_ns);
	CHECK_TRUE(writers[1].longest_ns <= 5 * writers[1].trip_ns);
}

FSC_CASE(far_mounts_get_through_a_crowd)
{
	begin(m);
	for (unsigned i = 0; i < MOUNTS; i++)
		add_writer(m, (i < 2 ? 50 + i : i) * MS);
	race(m, 5 * NS_PER_S);
	for (unsigned i = 0; i < MOUNTS; i++)
		CHECK_TRUE(writers[i].longest_ns <= 500 * MS);
}

FSC_CASE(the_turn_of_a_dead_mount_expires)
{
	begin(m);
	add_writer(m, MS);
	add_writer(m, 10 * MS)->dies = true;
	race(m, 500 * MS);
	CHECK_TRUE(writers[0].longest_ns >= 128 * MS && writers[0].count >= 360);
}

static int full_exec(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r)
{
	return m->mut_count > 0 ? ERR_QUOTA : real_exec(x, m, r);
}

FSC_CASE(appends_that_fail_wait_once_for_an_abandoned_turn)
{
	struct writer *w = writers;
	uint64_t begin_ns = m->x->now_ns;
	struct fs_op op;

	begin(m);
	fs__op_begin(&op, m->fs);
	fs__set_inode(&op, ino, FS_F_ATIME_SET, UINT64_MAX); /* the longest turn */
	CHECK_OK(fs__op_exec(&op));
	fs__op_end(&op);
	add_writer(m, 0)->m->executor.exec = full_exec;
	for (unsigned i = 0; i < 3; i++)
		CHECK_ERR(fs_write(w->file, 0, slice_str("a"), NULL), ERR_QUOTA);
	w->m->executor.exec = real_exec;
	CHECK_OK(fs_write(w->file, 0, slice_str("a"), NULL));
	CHECK_U64_EQ((m->x->now_ns - begin_ns) / NS_PER_S, 32);
	fs_file_close(w->file);
}

/* The near mount must not have to wait until the turn expires. */
static void cut_beside_appends(struct fsx_mount *m, uint64_t from, uint64_t to)
{
	struct fs_attr a = {.size = from};
	struct writer *near, *far;

	begin(m);
	CHECK_OK(fs_setattr(m->fs, ino, FS_SET_SIZE, &a, NULL));
	near = add_writer(m, MS);
	far = add_writer(m, 10 * MS);
	fs_file_close(far->file);
	end_ns = m->x->now_ns + 300 * MS;
	fsx_start(m->x, append_loop, near);
	far->m->executor.exec = far_exec;
	a.size = to;
	CHECK_OK(fs_setattr(far->m->fs, ino, FS_SET_SIZE, &a, NULL));
	CHECK_TRUE(m->x->now_ns < end_ns);
	far->m->executor.exec = real_exec;
	CHECK_OK(fiber_sleep(NS_PER_S));
	CHECK_TRUE(near->longest_ns <= 50 * MS);
	a = fsc_attr(m, ino);
	CHECK_TRUE(a.size > to && a.size < to + near->count);
}

FSC_CASE(a_small_log_is_emptied)
{
	cut_beside_appends(m, 1, 0);
}

FSC_CASE(a_large_log_is_emptied)
{
	cut_beside_appends(m, 3 * STRIPE_SIZE, 0);
}

FSC_CASE(a_log_is_shortened)
{
	cut_beside_appends(m, 1000, 10);
}

/* As the client does when a signal comes, and the request is executed before its CANCEL. */
static int signalled_exec(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r)
{
	int err;

	if (writers[1].count++ < 2)
		fsc_write(writers[1].file, 0, slice_str("b"));
	err = real_exec(x, m, r);
	if (m->keeps_interrupt)
		fiber_interrupt(fiber_self());
	return err;
}

FSC_CASE(a_signal_ends_only_an_append_that_has_lost)
{
	struct writer *w = writers;

	begin(m);
	add_writer(m, 0);
	add_writer(m, 0);
	w->m->executor.exec = signalled_exec;
	CHECK_ERR(fs_write(w->file, 0, slice_str("a"), NULL), ERR_INTERRUPTED);
	fiber_interrupt_clear();
	writers[1].count = 1;
	CHECK_OK(fs_write(w->file, 0, slice_str("a"), NULL));
	CHECK_FALSE(fiber_interrupted());
	w->m->executor.exec = real_exec;
	fsc_contents(m, ino, "bbba");
	fs_file_close(writers[0].file);
	fs_file_close(writers[1].file);
}

FSC_CASE(a_read_after_a_turn_sets_the_access_time)
{
	struct fs_inode rec, in_turn;

	begin(m);
	CHECK_OK(fs__inode_get(m->fs, ino, &rec));
	in_turn = rec;
	in_turn.atime_set = 1ull << 63;
	fs__atime_touch(m->fs, ino, &in_turn);
	fs__atime_touch(m->fs, ino, &rec);
	CHECK_TRUE(fsc_attr(m, ino).atime_ns > rec.mtime_ns);
}

static void append_x(void *file)
{
	fsc_write(file, 0, slice_str("x"));
	fs_file_close(file);
}

/* Another mount appends "x" after "a". The parts "b" and "c" follow after @pause_ns each. */
static void append_in_parts(struct fsx_mount *m, uint64_t pause_ns, const char *wanted)
{
	struct fs_write_how how = {.append = true, .continues = true};
	struct fs_file *f, *other;

	begin(m);
	f = fsc_open(m, ino, FS_O_WRITE);
	other = add_writer(m, 0)->file;
	CHECK_OK(fs_write_how(f, 0, slice_str("a"), &how, NULL));
	fsx_start(m->x, append_x, other);
	for (const char *part = "bc"; *part; part++) {
		CHECK_OK(fiber_sleep(pause_ns));
		how.continues = part[1] != '\0';
		CHECK_OK(fs_write_how(f, 0, slice_of(part, 1), &how, NULL));
	}
	CHECK_OK(fiber_sleep(NS_PER_S));
	fsc_contents(m, ino, wanted);
	fs_file_close(f);
}

FSC_CASE(the_parts_of_an_append_stay_together)
{
	append_in_parts(m, 3 * NS_PER_S, "abcx");
}

FSC_CASE(a_missing_part_blocks_nobody_for_long)
{
	append_in_parts(m, 5 * NS_PER_S, "axbc");
}

FSC_CASE(a_write_for_the_end_overwrites_nothing)
{
	const struct fs_write_how how = {.if_at_end = true};
	struct fs_file *f;
	uint64_t execs;

	begin(m);
	f = fsc_open(m, ino, FS_O_WRITE);
	execs = m->x->execs;
	CHECK_OK(fs_write_how(f, 0, slice_str("a"), &how, NULL));
	CHECK_U64_EQ(m->x->execs, execs + 1);
	append_x(add_writer(m, 0)->file);
	CHECK_ERR(fs_write_how(f, 1, slice_str("b"), &how, NULL), ERR_CONDITION);
	fsc_contents(m, ino, "ax");
	fs_file_close(f);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_lone_append_takes_one_request),
	CHECK_TEST(an_equal_mount_gets_through),
	CHECK_TEST(a_far_mount_needs_five_round_trips),
	CHECK_TEST(far_mounts_get_through_a_crowd),
	CHECK_TEST(the_turn_of_a_dead_mount_expires),
	CHECK_TEST(appends_that_fail_wait_once_for_an_abandoned_turn),
	CHECK_TEST(a_small_log_is_emptied),
	CHECK_TEST(a_large_log_is_emptied),
	CHECK_TEST(a_log_is_shortened),
	CHECK_TEST(a_signal_ends_only_an_append_that_has_lost),
	CHECK_TEST(a_read_after_a_turn_sets_the_access_time),
	CHECK_TEST(the_parts_of_an_append_stay_together),
	CHECK_TEST(a_missing_part_blocks_nobody_for_long),
	CHECK_TEST(a_write_for_the_end_overwrites_nothing),
};
CHECK_MAIN(tests)
