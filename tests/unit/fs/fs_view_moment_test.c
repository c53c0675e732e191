/* A view shows one moment, or is doomed (fs/view/README.md, "One moment"). */
#include "tests/lib/view_case.h"

#define ROOT FS_ROOT_INO

static int look_up(struct view_case *c, fs_ino dir, const char *name)
{
	return fs_lookup(c->in.fs, dir, slice_str(name), &(struct fs_attr){0});
}

static void rewrite(struct fsx_mount *m, fs_ino ino)
{
	struct fs_file *f = fsc_open(m, ino, FS_O_WRITE);

	fsc_write(f, 0, slice_str("new"));
	fs_file_close(f);
}

FSC_CASE(a_file_of_a_later_moment_dooms_the_view)
{
	fs_ino a = fsc_file(m, ROOT, "a", "old"), b = fsc_file(m, ROOT, "b", "old");
	struct view_case mixed, later;

	vc_begin(&mixed, m);
	vc_begin(&later, m);
	CHECK_OK(look_up(&mixed, ROOT, "a"));
	rewrite(m, a);
	rewrite(m, b);
	CHECK_ERR(look_up(&mixed, ROOT, "b"), ERR_CONFLICT);
	CHECK_ERR(vc_commit(&mixed), ERR_CONFLICT);
	CHECK_STR_EQ(mixed.text, "a;");
	fsc_contents(&later.in, fsc_ino(&later.in, ROOT, "b"), "new");
	CHECK_OK(vc_commit(&later));
}

FSC_CASE(a_moving_name_is_never_absent_twice)
{
	fs_ino a = fsc_mkdir(m, ROOT, "a"), b = fsc_mkdir(m, ROOT, "b");
	struct view_case c;

	fsc_file(m, b, "x", "");
	vc_begin(&c, m);
	CHECK_OK(look_up(&c, ROOT, "a"));
	CHECK_OK(look_up(&c, ROOT, "b"));
	CHECK_ERR(look_up(&c, a, "x"), ERR_NOT_FOUND);
	CHECK_OK(fs_rename(m->fs, b, slice_str("x"), a, slice_str("x"), 0));
	CHECK_ERR(look_up(&c, b, "x"), ERR_CONFLICT);
	CHECK_ERR(vc_commit(&c), ERR_CONFLICT);
}

FSC_CASE(other_names_of_a_busy_directory_do_no_harm)
{
	struct view_case c;

	vc_begin(&c, m);
	CHECK_ERR(look_up(&c, ROOT, "absent"), ERR_NOT_FOUND);
	fsc_file(m, ROOT, "late", "");
	CHECK_OK(look_up(&c, ROOT, "late"));
	fsc_file(&c.in, ROOT, "mine", "");
	CHECK_OK(vc_commit(&c));
}

FSC_CASE(a_view_without_changes_commits_at_its_moment)
{
	fs_ino a = fsc_file(m, ROOT, "a", "old");
	struct view_case c;

	vc_begin(&c, m);
	fsc_contents(&c.in, fsc_ino(&c.in, ROOT, "a"), "old");
	rewrite(m, a);
	CHECK_OK(vc_commit(&c));
}

FSC_CASE(a_validation_tells_that_the_moment_is_over)
{
	fs_ino a = fsc_file(m, ROOT, "a", "old");
	struct view_case c;

	vc_begin(&c, m);
	CHECK_OK(look_up(&c, ROOT, "a"));
	CHECK_OK(vc_validate(&c));
	rewrite(m, a);
	CHECK_ERR(vc_validate(&c), ERR_CONFLICT);
	fs_view_free(c.view);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_file_of_a_later_moment_dooms_the_view),
	CHECK_TEST(a_moving_name_is_never_absent_twice),
	CHECK_TEST(other_names_of_a_busy_directory_do_no_harm),
	CHECK_TEST(a_view_without_changes_commits_at_its_moment),
	CHECK_TEST(a_validation_tells_that_the_moment_is_over),
};
CHECK_MAIN(tests)
