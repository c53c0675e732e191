/* Pinned orphans, and files that begin without a name. */
#include "fs/hold/hold.h"
#include "tests/lib/fs_case.h"

#define ROOT FS_ROOT_INO

static fs_ino last_pinned;

static void note_pin(void *ctx, fs_ino ino)
{
	(void)ctx;
	last_pinned = ino;
}

static struct fsx_mount *mount_for_kernel(struct fsx *x)
{
	struct fsx_mount *m = fsx_mount_with(x, &(struct fs_options){.keep_found = true});

	fs_pins_enable(m->fs, note_pin);
	return m;
}

static void expect_no_orphan(struct fsx_mount *m)
{
	fsc_idle(m);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_REAP) + fsx_count(m->x, FS_KIND_HOLD), 0);
	CHECK_U64_EQ(m->fs->stats.orphans_held, 0);
}

FSC_CASE(a_pin_outlasts_the_session)
{
	struct fsx_mount *user = mount_for_kernel(m->x);
	fs_ino ino = fsc_file(user, ROOT, "file", "text");

	CHECK_OK(fsc_unlink(user, ROOT, "file"));
	CHECK_U64_EQ(last_pinned, ino);
	fsc_idle(user);
	CHECK_ERR(fsc_link(user, ino, ROOT, "again"), ERR_NOT_FOUND);
	fsx_end_session(user);
	fsx_next_session(user);
	CHECK_OK(fiber_sleep(5 * HOLD_LOOK_NS));
	fsc_contents(user, ino, "text");
	fs_unpin(user->fs, ino);
	expect_no_orphan(user);
}

FSC_CASE(an_unmount_ends_all_pins)
{
	struct fsx_mount *user = mount_for_kernel(m->x);

	fsc_mkdir(user, ROOT, "dir");
	CHECK_OK(fsc_rmdir(user, ROOT, "dir"));
	fsc_idle(user);
	fsx_umount(user);
	expect_no_orphan(m);
}

static uint64_t writes_of_removals(struct fsx_mount *m)
{
	uint64_t before = m->x->writes;

	for (int i = 0; i < 300; i++) {
		fs_ino ino = fsc_file(m, ROOT, "file", "text");

		CHECK_OK(fsc_unlink(m, ROOT, "file"));
		fs_unpin(m->fs, ino);
	}
	expect_no_orphan(m);
	return m->x->writes - before;
}

FSC_CASE(a_short_pin_costs_no_write)
{
	uint64_t without = writes_of_removals(m);

	fs_pins_enable(m->fs, note_pin);
	CHECK_TRUE(writes_of_removals(m) <= without);
}

/* ---- temporary files ---- */

static fs_ino closed_tmpfile(struct fsx_mount *m)
{
	struct fs_file *f;
	struct fs_attr a;

	CHECK_OK(fs_tmpfile(m->fs, &fsc_cred, ROOT, 0666, FS_O_WRITE, &a, &f));
	CHECK_U64_EQ(a.nlink, 0);
	CHECK_U64_EQ(a.mode, S_IFREG | 0644);
	fsc_write(f, 0, slice_str("text"));
	fs_file_close(f);
	fsc_idle(m);
	return a.ino;
}

static int (*real_exec)(struct txn_executor *ex, const struct txn_mini *m, struct txn_result *r);
static bool write_happens;
static int write_error;

static int failing_exec(struct txn_executor *ex, const struct txn_mini *m, struct txn_result *r)
{
	if (m->mut_count == 0)
		return real_exec(ex, m, r);
	ex->exec = real_exec;
	if (write_happens)
		CHECK_OK(real_exec(ex, m, r));
	return write_error;
}

static void next_write_fails(struct fsx_mount *m, int err, bool happens)
{
	write_error = err;
	write_happens = happens;
	real_exec = m->executor.exec;
	m->executor.exec = failing_exec;
}

FSC_CASE(a_refused_link_can_be_repeated)
{
	struct fsx_mount *other = fsx_mount(m->x);
	fs_ino ino = closed_tmpfile(m), far = fsc_mkdir_far(m, ROOT, "far", ino);

	fsc_file(other, far, "taken", "");
	CHECK_ERR(fsc_link(m, ino, far, "taken"), ERR_EXISTS);
	CHECK_ERR(fsc_link(other, ino, far, "name"), ERR_STALE);
	next_write_fails(m, ERR_NOSPACE, false);
	CHECK_ERR(fsc_link(m, ino, far, "name"), ERR_NOSPACE);
	fsc_idle(m);
	CHECK_OK(fsc_link(m, ino, far, "name"));
	CHECK_OK(fsc_link(m, ino, ROOT, "name"));
	fs_unpin(m->fs, ino);
	expect_no_orphan(m);
	fsc_contents(other, ino, "text");
}

FSC_CASE(no_link_follows_the_end_of_the_session)
{
	fs_ino ino = closed_tmpfile(m);

	fsx_end_session(m);
	CHECK_ERR(fsc_link(m, ino, ROOT, "name"), ERR_NOT_FOUND);
	fsc_contents(m, ino, "text");
}

FSC_CASE(an_unanswered_link_that_happened_keeps_the_file)
{
	struct fsx_mount *other = fsx_mount(m->x);
	fs_ino ino = closed_tmpfile(m);

	next_write_fails(m, ERR_TIMEOUT, true);
	CHECK_ERR(fsc_link(m, ino, ROOT, "name"), ERR_TIMEOUT);
	fs_unpin(m->fs, ino);
	expect_no_orphan(m);
	fsc_contents(other, ino, "text");
}

FSC_CASE(an_unanswered_link_cannot_happen_later)
{
	fs_ino ino = closed_tmpfile(m);

	next_write_fails(m, ERR_TIMEOUT, false);
	CHECK_ERR(fsc_link(m, ino, ROOT, "name"), ERR_TIMEOUT);
	fsc_idle(m);
	CHECK_ERR(fsc_link(m, ino, ROOT, "name"), ERR_NOT_FOUND);
	fs_unpin(m->fs, ino);
	expect_no_orphan(m);
}

FSC_CASE(an_unanswered_creation_leaves_nothing)
{
	struct fs_file *f;
	struct fs_attr a;

	fsc_file(m, ROOT, "takes numbers", "");
	fsc_idle(m);
	next_write_fails(m, ERR_TIMEOUT, true);
	CHECK_ERR(fs_tmpfile(m->fs, &fsc_cred, ROOT, 0666, FS_O_WRITE, &a, &f), ERR_TIMEOUT);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_REAP), 1);
	expect_no_orphan(m);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_pin_outlasts_the_session),
	CHECK_TEST(an_unmount_ends_all_pins),
	CHECK_TEST(a_short_pin_costs_no_write),
	CHECK_TEST(a_refused_link_can_be_repeated),
	CHECK_TEST(no_link_follows_the_end_of_the_session),
	CHECK_TEST(an_unanswered_link_that_happened_keeps_the_file),
	CHECK_TEST(an_unanswered_link_cannot_happen_later),
	CHECK_TEST(an_unanswered_creation_leaves_nothing),
};
CHECK_MAIN(tests)
