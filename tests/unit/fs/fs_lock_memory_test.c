/* Files that serve as shared memory: the evidence, and the rule (fs/lock/README.md). */
#include "fs/lock/fs_memory.h"
#include "tests/lib/lock_case.h"

static unsigned told;
static uint64_t told_session;

static void shut_out(void *ctx, fs_ino ino, uint64_t session)
{
	(void)ctx;
	(void)ino;
	told++;
	told_session = session;
}

static struct fsx_mount *listener(struct fsx_mount *m)
{
	struct fsx_mount *n = other(m);

	n->fs->o.shut_out = shut_out;
	told = 0;
	return n;
}

/* Owner 1 ends with a shared lock of byte 0. */
static void open_as_lmdb(struct fsx_mount *m, fs_ino f)
{
	CHECK_OK(set(m, f, posix(1, EX, 0, 0)));
	fs_lock_note_stores(m->fs, f, 100, 107);
	CHECK_OK(set(m, f, posix(1, SH, 0, 0)));
}

static void close_all(struct fsx_mount *m, fs_ino f)
{
	for (uint64_t owner = 1; owner < 6; owner++)
		CHECK_OK(fs_lock_release(m->fs, f, FS_LOCK_POSIX, owner));
}

LOCK_CASE(the_mark_outlives_the_record)
{
	struct fsx_mount *n = listener(m);
	fs_ino f = fsc_file(m, ROOT, "f", "");

	open_as_lmdb(m, f);
	CHECK_TRUE(lock__node_find(m->fs, f)->delegated == keeping);
	close_all(m, f);
	expect_nothing_left(m);
	CHECK_OK(set(m, f, posix(2, SH, 0, 0)));
	CHECK_ERR(set(n, f, posix(1, SH, 9, 9)), ERR_WOULD_BLOCK);
	CHECK_ERR(flock_as(n, f, 1, SH), ERR_WOULD_BLOCK);
	CHECK_INT_EQ(in_the_way(n, f, posix(1, SH, 9, 9)).mode, EX);
	CHECK_U64_EQ(told, 1);
	CHECK_U64_EQ(told_session, m->b.session);
	close_all(m, f);
	CHECK_OK(set(n, f, posix(1, SH, 9, 9)));
	close_all(n, f);
	expect_nothing_left(m);
}

LOCK_CASE(of_two_earlier_lockers_the_older_goes_on)
{
	struct fsx_mount *n = other(m);
	fs_ino f = fsc_file(m, ROOT, "f", "");

	CHECK_TRUE(m->b.session < n->b.session);
	CHECK_OK(set(m, f, posix(1, SH, 9, 9)));
	open_as_lmdb(n, f); /* its downgrade still works */
	CHECK_ERR(set(n, f, posix(1, EX, 0, 0)), ERR_WOULD_BLOCK);
	CHECK_OK(set(m, f, posix(1, EX, 5, 5)));
	close_all(m, f);
	CHECK_OK(set(n, f, posix(1, EX, 0, 0)));
	CHECK_ERR(set(m, f, posix(1, EX, 5, 5)), ERR_WOULD_BLOCK);
	close_all(n, f);
}

LOCK_CASE(waiters_that_are_shut_out_hold_up_nobody)
{
	struct fsx_mount *n = other(m);
	fs_ino f = fsc_file(m, ROOT, "f", "");
	struct waiting outside[2], inside;

	open_as_lmdb(m, f);
	CHECK_OK(set(m, f, posix(2, EX, 5, 5)));
	for (uint64_t i = 0; i < 2; i++)
		start(&outside[i], n, f, posix(i + 1, EX, 5, 5));
	pass(500 * NS_PER_MS);
	start(&inside, m, f, posix(3, EX, 5, 5));
	pass(100 * NS_PER_MS);
	CHECK_OK(set(m, f, posix(2, NONE, 5, 5)));
	pass(100 * NS_PER_MS);
	CHECK_TRUE(inside.done && !outside[0].done && !outside[1].done);
	close_all(m, f);
	for (uint64_t i = 0; i < 2; i++) {
		expect_done(&outside[i], 0);
		CHECK_OK(set(n, f, posix(i + 1, NONE, 5, 5)));
	}
	expect_nothing_left(m);
}

LOCK_CASE(a_cycle_through_the_rule_is_a_deadlock)
{
	struct fsx_mount *n = other(m);
	fs_ino f = fsc_file(m, ROOT, "f", ""), g = fsc_file(m, ROOT, "g", "");
	struct waiting first, second;

	open_as_lmdb(m, f);
	CHECK_OK(set(n, g, posix(2, EX, 0, 0)));
	start(&first, n, f, posix(2, SH, 9, 9));
	pass(500 * NS_PER_MS);
	start(&second, m, g, posix(1, EX, 0, 0));
	expect_done(&second, ERR_DEADLOCK);
	close_all(m, f);
	expect_done(&first, 0);
	close_all(n, f);
	close_all(n, g);
}

LOCK_CASE(an_exempt_mount_takes_no_part)
{
	struct fsx_mount *n = other(m), *exempt = other(m);
	fs_ino f = fsc_file(m, ROOT, "f", "");

	exempt->fs->o.shared_maps = true;
	open_as_lmdb(exempt, f);
	CHECK_OK(set(m, f, posix(2, SH, 9, 9)));
	CHECK_OK(set(n, f, posix(2, SH, 9, 9)));
	close_all(exempt, f);
	close_all(n, f);
	open_as_lmdb(m, f);
	CHECK_OK(set(exempt, f, posix(1, SH, 0, 0)));
	close_all(m, f);
	CHECK_OK(set(n, f, posix(1, SH, 0, 0)));
	close_all(exempt, f);
	close_all(n, f);
}

LOCK_CASE(a_reader_is_shut_out_but_makes_no_home)
{
	struct fsx_mount *n = other(m);
	const struct fs_options o = {.reader = true};
	struct fsx_mount *reader = fsx_mount_with(m->x, &o);
	fs_ino f = fsc_file(m, ROOT, "f", "");
	struct waiting w;

	open_as_lmdb(m, f);
	CHECK_ERR(set(reader, f, posix(1, SH, 0, 0)), ERR_WOULD_BLOCK);
	CHECK_INT_EQ(in_the_way(reader, f, posix(1, SH, 0, 0)).mode, EX);
	start(&w, reader, f, posix(1, SH, 0, 0));
	pass(500 * NS_PER_MS);
	close_all(m, f);
	expect_done(&w, 0);
	CHECK_OK(set(n, f, posix(1, EX, 5, 5)));
	CHECK_ERR(set(reader, f, posix(1, SH, 9, 9)), ERR_WOULD_BLOCK);
	reader->fs->o.shared_maps = true;
	CHECK_OK(set(reader, f, posix(1, SH, 9, 9)));
	close_all(reader, f);
	close_all(n, f);
}

LOCK_CASE(after_the_death_of_the_home_a_waiter_fails)
{
	struct fsx_mount *home = other(m), *n = listener(m);
	fs_ino f = fsc_file(m, ROOT, "f", "");
	struct waiting w;

	open_as_lmdb(home, f);
	start(&w, n, f, posix(1, SH, 0, 0));
	pass(500 * NS_PER_MS);
	end_session(home);
	expect_done(&w, ERR_IO);
	CHECK_U64_EQ(told_session, 0);
	open_as_lmdb(n, f);
	start(&w, m, f, posix(1, SH, 0, 0));
	pass(500 * NS_PER_MS);
	close_all(n, f);
	expect_done(&w, 0);
	close_all(m, f);
}

LOCK_CASE(the_evidence_ends_with_the_exclusive_ranges)
{
	struct fsx_mount *n = other(m);
	fs_ino f = fsc_file(m, ROOT, "f", "");

	CHECK_OK(set(m, f, posix(2, SH, 50, 50)));
	CHECK_OK(set(m, f, posix(1, EX, 0, 0)));
	fs_lock_note_stores(m->fs, f, 100, 107);
	CHECK_OK(fs_lock_release(m->fs, f, FS_LOCK_POSIX, 1));
	CHECK_OK(set(m, f, posix(2, EX, 0, 0)));
	fs_lock_note_silent_store(m->fs, f, 0, 4095); /* counts only for a downgrade */
	CHECK_OK(set(m, f, posix(2, NONE, 0, 0)));
	CHECK_OK(set(n, f, posix(1, SH, 9, 9)));
	close_all(m, f);
	close_all(n, f);
}

LOCK_CASE(a_waiter_inherits_no_evidence)
{
	struct fsx_mount *n = other(m);
	fs_ino f = fsc_file(m, ROOT, "f", "");
	struct waiting w;

	CHECK_OK(set(m, f, posix(1, EX, 0, 0)));
	start(&w, m, f, posix(2, EX, 0, 0));
	pass(500 * NS_PER_MS);
	fs_lock_note_stores(m->fs, f, 100, 107);
	CHECK_OK(set(m, f, posix(1, NONE, 0, 0)));
	expect_done(&w, 0);
	CHECK_OK(set(m, f, posix(2, SH, 0, 0)));
	CHECK_OK(set(n, f, posix(1, SH, 0, 0)));
	close_all(m, f);
	close_all(n, f);
}

LOCK_CASE(no_name_hash_looks_like_the_mark)
{
	struct fsx_mount *n = other(m);

	for (char name[] = "a"; *name <= 'p'; ++*name) {
		fs_ino dir = fsc_mkdir(m, ROOT, name);

		CHECK_OK(set(m, dir, posix(1, SH, 0, 0)));
		CHECK_OK(set(n, dir, posix(1, SH, 0, 0)));
		close_all(m, dir);
		close_all(n, dir);
	}
}

#define BOTH(name) CHECK_TEST(name), CHECK_TEST(name##_kept)

static const struct check_test tests[] = {
	BOTH(the_mark_outlives_the_record),
	BOTH(of_two_earlier_lockers_the_older_goes_on),
	BOTH(waiters_that_are_shut_out_hold_up_nobody),
	BOTH(a_cycle_through_the_rule_is_a_deadlock),
	BOTH(an_exempt_mount_takes_no_part),
	BOTH(a_reader_is_shut_out_but_makes_no_home),
	BOTH(after_the_death_of_the_home_a_waiter_fails),
	BOTH(the_evidence_ends_with_the_exclusive_ranges),
	BOTH(a_waiter_inherits_no_evidence),
	BOTH(no_name_hash_looks_like_the_mark),
};

CHECK_MAIN(tests)
