/* Locks whose release comes after close(2) has returned. r.c holds them, and `m` wants them. */
#include "tests/lib/pending_case.h"

static const struct fs_lock whole = {.kind = FS_LOCK_FLOCK, .mode = EX, .end = UINT64_MAX, .owner = 1};
static struct fsx_mount *asker;

static int try_flock(void)
{
	return flock_as(asker, r.ino, 2, EX);
}

static int release(void)
{
	return fs_lock_release(r.c->fs, r.ino, whole.kind, whole.owner);
}

static void take_and_close(struct fsx_mount *m, struct fs_lock l)
{
	asker = m;
	CHECK_OK(fs_file_lock(r.f, &l, NULL));
	fs_file_closing(r.f);
}

static uint64_t refusal_ms(void)
{
	uint64_t begin_ns = env_mono_ns(asker->fs->b.env);

	CHECK_ERR(try_flock(), ERR_WOULD_BLOCK);
	return (env_mono_ns(asker->fs->b.env) - begin_ns) / NS_PER_MS;
}

static void try_before_a_slow_release(struct fsx_mount *m)
{
	struct call trying, closing;

	take_and_close(m, whole);
	CHECK_OK(put(r.f, 0, "x"));
	r.hold_flushes = true;
	begin_blocked(&trying, try_flock);
	begin_blocked(&closing, release);
	pass(800 * NS_PER_MS);
	CHECK_FALSE(trying.done);
	r.hold_flushes = false;
	CHECK_OK(result_of(&closing));
	CHECK_OK(result_of(&trying));
	fsc_contents(m, r.ino, "x");
}

PENDING_CASE(a_try_waits_for_the_release)
{
	try_before_a_slow_release(m);
}

PENDING_CASE(a_delegation_hands_the_notice_over)
{
	r.c->fs->o.keep_locks = true;
	try_before_a_slow_release(m);
}

static int mode_in_the_way(void)
{
	return in_the_way(asker, r.ino, posix(2, EX, 0, 9)).mode;
}

PENDING_CASE(a_question_waits_too)
{
	struct call asking;

	take_and_close(m, posix(1, EX, 0, 9));
	begin_blocked(&asking, mode_in_the_way);
	CHECK_OK(fs_lock_release(r.c->fs, r.ino, FS_LOCK_POSIX, 1));
	CHECK_U64_EQ(result_of(&asking), NONE);
}

PENDING_CASE(a_stuck_release_gets_one_second)
{
	struct call closing;

	take_and_close(m, whole);
	CHECK_OK(put(r.f, 0, "x"));
	r.hold_flushes = true;
	begin_blocked(&closing, release);
	CHECK_U64_EQ(refusal_ms() / 100, 10);
	r.hold_flushes = false;
	CHECK_OK(result_of(&closing));
}

PENDING_CASE(a_notice_ends_if_the_close_was_not_the_last)
{
	take_and_close(m, whole);
	CHECK_TRUE(refusal_ms() < 110);
	CHECK_TRUE(refusal_ms() < 10);
}

PENDING_CASE(one_lock_without_a_notice_refuses_at_once)
{
	struct fs_lock shared = whole;

	shared.mode = SH;
	take_and_close(m, shared);
	CHECK_OK(flock_as(fsx_mount(m->x), r.ino, 3, SH));
	CHECK_TRUE(refusal_ms() < 10);
}

/* The children of a script inherit its descriptor. The rounds wrap in this time. */
static int close_copies(void)
{
	for (int i = 0; i < 1000; i++) {
		fs_file_closing(r.f);
		pass(30 * NS_PER_MS);
	}
	return 0;
}

PENDING_CASE(later_closes_do_not_prolong_a_try)
{
	struct call script;

	take_and_close(m, whole);
	begin_blocked(&script, close_copies);
	while (!script.done) {
		uint64_t ms = refusal_ms();

		CHECK_TRUE(ms < 220 && (ms >= 100 || script.done));
	}
}

PENDING_CASE(a_close_writes_only_if_it_must)
{
	struct fs_file *unlocked = fsc_open(r.c, r.ino, RW);
	struct fs_lock brief = whole;
	uint64_t requests;

	asker = m;
	brief.notice = 1;
	CHECK_OK(fs_file_lock(r.f, &brief, NULL));
	requests = r.c->fs->stats.requests;
	fs_file_closing(r.f);
	CHECK_U64_EQ(r.c->fs->stats.requests, requests);
	CHECK_TRUE(refusal_ms() >= 90);
	pass(NS_PER_S);
	fs_file_closing(unlocked);
	CHECK_TRUE(refusal_ms() < 10);
}

PENDING_CASE(a_notice_ends_with_its_session)
{
	take_and_close(m, whole);
	fsx_end_session(r.c);
	CHECK_OK(try_flock());
	pass(NS_PER_S);
	CHECK_OK(flock_as(m, r.ino, 2, NONE));
	expect_nothing_left(m);
}

static int try_first_range(void)
{
	struct fs_lock first = posix(1, EX, 0, 9);

	return fs_file_lock(r.f, &first, NULL);
}

/* Two processes share the open file. One locks and unlocks while the other waits. */
PENDING_CASE(a_file_learns_of_the_loss_of_an_awaited_lock)
{
	struct fs_lock held = posix(3, EX, 0, 9), second = posix(2, EX, 10, 19);
	struct fs_file *holder = fsc_open(m, r.ino, RW);
	struct call trying;

	CHECK_OK(fs_file_lock(holder, &held, NULL));
	fs_file_closing(holder);
	begin_blocked(&trying, try_first_range);
	CHECK_OK(fs_file_lock(r.f, &second, NULL));
	CHECK_OK(fs_lock_release(r.c->fs, r.ino, FS_LOCK_POSIX, second.owner));
	CHECK_OK(fs_lock_release(m->fs, r.ino, FS_LOCK_POSIX, held.owner));
	CHECK_OK(result_of(&trying));
	fsx_end_session(r.c);
	fsx_next_session(r.c);
	CHECK_ERR(put(r.f, 0, "x"), ERR_LOCK_LOST);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_file_learns_of_the_loss_of_an_awaited_lock),
	CHECK_TEST(a_try_waits_for_the_release),
	CHECK_TEST(a_delegation_hands_the_notice_over),
	CHECK_TEST(a_question_waits_too),
	CHECK_TEST(a_stuck_release_gets_one_second),
	CHECK_TEST(a_notice_ends_if_the_close_was_not_the_last),
	CHECK_TEST(one_lock_without_a_notice_refuses_at_once),
	CHECK_TEST(later_closes_do_not_prolong_a_try),
	CHECK_TEST(a_close_writes_only_if_it_must),
	CHECK_TEST(a_notice_ends_with_its_session),
};
CHECK_MAIN(tests)
