/* An inode that loses its name between a lookup and the rest of the system call. */
#include "fs/hold/hold.h"
#include "tests/lib/fs_case.h"

#define ROOT FS_ROOT_INO

static struct fsx_mount *mount_for_kernel(struct fsx *x)
{
	return fsx_mount_with(x, &(struct fs_options){.keep_found = true});
}

static void make_link(struct fsx_mount *m, const char *name, const char *target)
{
	CHECK_OK(fs_symlink(m->fs, &fsc_cred, ROOT, slice_str(name), slice_str(target), NULL));
}

static void expect_target(struct fsx_mount *m, fs_ino link, const char *target)
{
	struct buf b = BUF_INIT;

	CHECK_OK(fs_readlink(m->fs, link, &b));
	CHECK_SLICE_EQ(buf_slice(&b), slice_str(target));
	buf_release(&b);
}

static void expect_deleted(struct fsx_mount *m, fs_ino ino)
{
	struct fs_attr a;

	fsc_idle(m);
	CHECK_ERR(fs_getattr(m->fs, ino, &a), ERR_STALE);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_REAP) + fsx_count(m->x, FS_KIND_HOLD), 0);
}

static void replace_all(struct fsx_mount *m)
{
	make_link(m, "next", "text");
	CHECK_OK(fsc_rename(m, ROOT, "next", ROOT, "link", 0));
	fsc_file(m, ROOT, "next", "text");
	CHECK_OK(fsc_rename(m, ROOT, "next", ROOT, "file", 0));
	fsc_mkdir(m, ROOT, "next");
	CHECK_OK(fsc_rename(m, ROOT, "next", ROOT, "dir", 0));
}

static void use_replaced(struct fsx_mount *user, struct fsx_mount *swapper)
{
	fs_ino link = fsc_ino(user, ROOT, "link"), file = fsc_ino(user, ROOT, "file");
	fs_ino dir = fsc_ino(user, ROOT, "dir");
	struct buf b = BUF_INIT;
	struct fs_file *f;

	replace_all(swapper);
	CHECK_OK(fiber_sleep(HOLD_FOUND_NS * 9 / 10)); /* every mount has been asked */
	expect_target(user, link, "text");
	CHECK_U64_EQ(fsc_attr(user, dir).nlink, 0);
	CHECK_ERR(fs_getxattr(user->fs, file, slice_str("user.a"), &b), ERR_NO_DATA);
	CHECK_OK(fs_file_open(user->fs, file, FS_O_READ | FS_O_FOUND, &f));
	fsc_idle(user);
	CHECK_OK(fs_read(f, 0, 10, &b));
	CHECK_SLICE_EQ(buf_slice(&b), slice_str("text"));
	fs_file_close(f);
	expect_deleted(user, link);
	buf_release(&b);
}

FSC_CASE(replaced_inodes_stay_for_a_moment)
{
	struct fsx_mount *user = mount_for_kernel(m->x);

	replace_all(m);
	use_replaced(user, user);
	use_replaced(user, mount_for_kernel(m->x));
}

FSC_CASE(an_observer_follows_a_replaced_symlink)
{
	struct fs_options o = {.keep_found = true, .observer = true};
	struct fsx_mount *observer = fsx_mount_with(m->x, &o);
	fs_ino link, file;
	struct fs_attr a;

	replace_all(m);
	link = fsc_ino(observer, ROOT, "link");
	file = fsc_ino(observer, ROOT, "file");
	replace_all(mount_for_kernel(m->x));
	expect_target(observer, link, "text");
	CHECK_ERR(fs_getattr(observer->fs, file, &a), ERR_STALE);
}

/* The file is an orphan already, but no batch has named it yet. */
FSC_CASE(a_reader_opens_a_file_that_was_just_replaced)
{
	struct fs_options o = {.keep_found = true, .reader = true};
	struct fsx_mount *reader = fsx_mount_with(m->x, &o);
	struct buf b = BUF_INIT;
	struct fs_file *f;
	fs_ino file;

	replace_all(m);
	file = fsc_ino(reader, ROOT, "file");
	replace_all(m);
	CHECK_U64_EQ(fsc_attr(reader, file).nlink, 0);
	CHECK_OK(fs_file_open(reader->fs, file, FS_O_READ | FS_O_FOUND, &f));
	fsc_idle(reader);
	CHECK_OK(fs_read(f, 0, 10, &b));
	CHECK_SLICE_EQ(buf_slice(&b), slice_str("text"));
	fs_file_close(f);
	buf_release(&b);
	fsc_idle(reader);
	CHECK_OK(hold__let_go(m->fs, &(struct hold_list){.v = &file, .count = 1},
			      reader->b.session)); /* as the janitor */
	expect_deleted(m, file);
}

static int (*prompt_exec)(struct txn_executor *ex, const struct txn_mini *m, struct txn_result *r);
static struct fsx_mount *overtaker;

/* The next answer arrives when its inode has been replaced and deleted. */
static int late_exec(struct txn_executor *ex, const struct txn_mini *m, struct txn_result *r)
{
	int err = prompt_exec(ex, m, r);

	ex->exec = prompt_exec;
	replace_all(overtaker);
	fsc_idle(overtaker);
	return err;
}

FSC_CASE(a_lookup_that_was_overtaken_looks_again)
{
	struct fsx_mount *user = mount_for_kernel(m->x);

	replace_all(m);
	fsc_idle(m);
	overtaker = m;
	prompt_exec = user->executor.exec;
	user->executor.exec = late_exec;
	fsc_contents(user, fsc_ino(user, ROOT, "file"), "text");
}

FSC_CASE(the_number_of_kept_inodes_is_limited)
{
	for (fs_ino ino = 2; ino < 2 * HOLD_FOUND_MAX; ino++)
		CHECK_TRUE(fs__hold_lookup(m->fs, ino));
	CHECK_U64_EQ(HASH_COUNT(m->fs->nodes), HOLD_FOUND_MAX);
	fsc_idle(m);
	CHECK_U64_EQ(HASH_COUNT(m->fs->nodes), 0);
}

FSC_CASE(an_unmount_leaves_no_orphan)
{
	struct fsx_mount *user = mount_for_kernel(m->x);
	fs_ino file = fsc_file(m, ROOT, "file", "text");

	CHECK_U64_EQ(fsc_ino(user, ROOT, "file"), file);
	CHECK_OK(fsc_unlink(user, ROOT, "file"));
	CHECK_OK(fiber_sleep(HOLD_FOUND_NS / 2));
	fsx_umount(user);
	expect_deleted(m, file);
}

static const struct check_test tests[] = {
	CHECK_TEST(replaced_inodes_stay_for_a_moment),
	CHECK_TEST(an_observer_follows_a_replaced_symlink),
	CHECK_TEST(a_reader_opens_a_file_that_was_just_replaced),
	CHECK_TEST(a_lookup_that_was_overtaken_looks_again),
	CHECK_TEST(the_number_of_kept_inodes_is_limited),
	CHECK_TEST(an_unmount_leaves_no_orphan),
};
CHECK_MAIN(tests)
