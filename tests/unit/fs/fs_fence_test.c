/* Which locks keep the fence standing, and which changes it stops. Thread 1 holds the locks. */
#include "fs/fence/fs_fence.h"
#include "tests/lib/fs_case.h"

#define HOLDER 1u
#define OTHER  2u
#define END    UINT64_MAX
#define RDWR   (FS_O_READ | FS_O_WRITE)

static struct fs_fence fence;
static struct fs_grant grants[8];
static uint32_t adopted, caller, judged;
static struct fiber *program;
static struct fsx_mount *here;
static struct fs_file *locked;

static void grow(struct fs_fence *x)
{
	CHECK_TRUE(adopted < 8);
	fs_fence_adopt(x, &grants[adopted++]);
}

static uint32_t who_calls(struct fs_fence *x)
{
	return x ? caller : 0;
}

static int judge(struct fs_fence *x, uint32_t thread)
{
	judged++;
	if (!thread && fiber_self() == program)
		thread = who_calls(x);
	return thread == HOLDER ? ERR_LOCK_LOST : 0;
}

static void begin(struct fsx_mount *m, bool cache_close)
{
	static const struct fs_fence_ops ops = {grow, NULL, who_calls, judge};

	fs_fence_release(&fence);
	memset(grants, 0, sizeof(grants));
	fence.ops = &ops;
	adopted = judged = 0;
	caller = HOLDER;
	program = fiber_self();
	here = fsx_mount_with(m->x,
			      &(struct fs_options){.fence = &fence, .cache_close = cache_close});
	locked = fsc_open(here, fsc_file(m, FS_ROOT_INO, "lock", ""), RDWR);
}

static struct fs_lock range(uint64_t start, uint64_t end)
{
	return (struct fs_lock){FS_LOCK_POSIX, FS_LOCK_EXCLUSIVE, .start = start, .end = end};
}

static void note(uint64_t session, struct fs_lock l)
{
	fs_fence_locked(here->fs, session, &l, &(struct fs_grant){.ino = fs_file_ino(locked)});
}

static void lock(struct fs_lock l)
{
	CHECK_OK(fs_file_lock(locked, &l, NULL));
	note(fs_session(here->fs), l);
}

static void unlock(struct fs_lock l)
{
	l.mode = FS_LOCK_NONE;
	(void)fs_file_lock(locked, &l, NULL);
	fs_fence_unlocked(here->fs, fs_file_ino(locked), &l);
}

static void lose(void)
{
	fsx_end_session(here);
	CHECK_OK(fs__session_confirm(here->fs));
}

static int change(const char *name)
{
	struct fs_attr a;

	return fs_mkdir(here->fs, &fsc_cred, FS_ROOT_INO, slice_str(name), 0755, &a);
}

static void end(void)
{
	(void)fs_file_lost_lock(locked);
	lock(range(0, END)); /* removes the locks of ended sessions */
	unlock(range(0, END));
	CHECK_TRUE(!fs_fence_stands(&fence));
	fs_file_close(locked);
}

FSC_CASE(a_refused_call_is_not_sent_again)
{
	begin(m, false);
	lock(range(0, END));
	CHECK_OK(change("held"));
	CHECK_U64_EQ(judged, 0);
	fsx_end_session(here);
	CHECK_INT_EQ(change("late"), ERR_LOCK_LOST);
	caller = OTHER;
	CHECK_OK(change("late"));
	end();
}

FSC_CASE(it_stands_until_the_last_byte_is_unlocked)
{
	struct fs_lock of_child = range(0, END);

	begin(m, false);
	for (uint64_t i = 0; i < 100; i++)
		lock(range(i, i));
	lock(range(200, END));
	unlock(range(10, 19));
	lose();
	of_child.owner++;
	unlock(of_child);
	unlock(range(200, END));
	unlock(range(50, 59));
	lock(range(0, 9));
	unlock(range(20, 99));
	unlock(range(1, 9));
	CHECK_INT_EQ(change("d"), ERR_LOCK_LOST);
	unlock(range(0, 0));
	CHECK_OK(change("d"));
	end();
}

FSC_CASE(a_failed_unlock_keeps_its_grant)
{
	const struct fs_lock all = range(0, END);

	begin(m, false);
	lock(all);
	fs_fence_unlocked(here->fs, fs_file_ino(locked), &all);
	lose();
	CHECK_INT_EQ(change("d"), ERR_LOCK_LOST);
	end();
}

FSC_CASE(a_lock_is_lost_before_its_answer)
{
	const struct fs_lock all = range(0, END);
	uint64_t session;

	begin(m, false);
	session = fs_session(here->fs);
	CHECK_OK(fs_file_lock(locked, &all, NULL));
	lose();
	note(session, all);
	CHECK_INT_EQ(change("d"), ERR_LOCK_LOST);
	end();
}

static struct fs_file *gather(struct fsx_mount *m, const char *name, uint32_t first,
			      uint32_t second)
{
	struct fs_file *f = fsc_open(here, fsc_file(m, FS_ROOT_INO, name, "old"), RDWR);

	caller = first;
	fsc_write(f, 0, slice_str("n"));
	caller = second;
	fsc_write(f, 1, slice_str("ew"));
	return f;
}

static void expect(struct fsx_mount *m, struct fs_file *f, bool lands)
{
	CHECK_INT_EQ(fs_fsync(f), lands ? 0 : ERR_IO);
	fsc_contents(m, fs_file_ino(f), lands ? "new" : "old");
	fs_file_close(f);
}

FSC_CASE(only_pending_changes_of_others_land)
{
	struct fs_file *own, *mixed, *unknown, *other;

	begin(m, true);
	lock(range(0, END));
	own = gather(m, "own", HOLDER, HOLDER);
	mixed = gather(m, "mixed", HOLDER, OTHER);
	unknown = gather(m, "unknown", 0, 0);
	other = gather(m, "other", OTHER, OTHER);
	lose();
	expect(m, own, false);
	expect(m, mixed, false);
	expect(m, unknown, false);
	expect(m, other, true);
	end();
}

FSC_CASE(a_close_does_not_clear_pending_changes)
{
	struct fs_file *own;

	begin(m, true);
	lock(range(0, END));
	own = gather(m, "own", HOLDER, HOLDER);
	lose();
	fs_fence_closed(&fence, fs_file_ino(locked), 0, FS_GRANT_LOST);
	expect(m, own, false);
	end();
}

static const struct check_test tests[] = {
	CHECK_TEST(a_refused_call_is_not_sent_again),
	CHECK_TEST(it_stands_until_the_last_byte_is_unlocked),
	CHECK_TEST(a_failed_unlock_keeps_its_grant),
	CHECK_TEST(a_lock_is_lost_before_its_answer),
	CHECK_TEST(only_pending_changes_of_others_land),
	CHECK_TEST(a_close_does_not_clear_pending_changes),
};
CHECK_MAIN(tests)
