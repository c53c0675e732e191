/* The missing directories of a put: they appear with its files, or not at all. */
#include <stdio.h>

#include "fs/names/new_dirs.h"
#include "tests/lib/tree_case.h"

#define ROOT	FS_ROOT_INO
#define S(text) slice_str(text)

/* Each word is a path to put, or with "-" one to delete. */
static int mput(struct fsx_mount *m, const char *words)
{
	struct fs_kv_item items[FS_CALL_ITEMS_MAX];
	uint32_t count = 0;

	for (size_t n; (n = strcspn(words += strspn(words, " "), " ")) > 0; words += n) {
		bool absent = words[0] == '-';

		items[count++] = (struct fs_kv_item){.path = slice_of(words + absent, n - absent),
						     .value = S("v"),
						     .absent = absent};
	}
	return fs_kv_mput(m->fs, &fsc_cred, items, count, true, NULL);
}

static struct fs_attr attr_of(struct fsx_mount *m, const char *path)
{
	struct fs_attr a = {0};

	CHECK_OK(fs_path_lookup(m->fs, S(path), false, &a));
	return a;
}

FSC_CASE(a_failure_leaves_none)
{
	fs_ino d = fsc_mkdir(m, ROOT, "d");

	fsc_file(m, ROOT, "file", "text");
	CHECK_OK(fs_symlink(m->fs, &fsc_cred, ROOT, S("link"), S("d/far/k"), NULL));
	CHECK_ERR(mput(m, "d/new/deep/k file/below"), ERR_NOT_DIR);
	CHECK_ERR(mput(m, "link d"), ERR_IS_DIR);
	CHECK_ERR(mput(m, "d/new/k d/new/k"), ERR_INVAL);
	CHECK_ERR(mput(m, "d/new/k -d/new/k"), ERR_INVAL);
	CHECK_ERR(mput(m, "d/new d/new/k"), ERR_IS_DIR);
	CHECK_ERR(mput(m, "d/new/a/k d/new/a"), ERR_IS_DIR);
	CHECK_ERR(fs_kv_put(m->fs, &fsc_cred, S("d/new/dir/"), S("v"), true), ERR_IS_DIR);
	CHECK_ERR(fs_kv_cas(m->fs, &fsc_cred, S("d/new/../../file"), true, S(""), S("v"), NULL),
		  ERR_CONDITION);
	CHECK_ERR(fs_kv_swap(m->fs, S("file"), S("d/new/k")), ERR_NOT_FOUND);
	CHECK_U64_EQ(fsc_entries(m, d), 0);
}

FSC_CASE(one_write_makes_all)
{
	static const uint8_t large[3 * WRITE_SIZE_MAX] = {1};
	uint64_t writes;

	CHECK_OK(mput(m, "first")); /* reserves numbers */
	CHECK_OK(fs_symlink(m->fs, &fsc_cred, ROOT, S("link"), S("a/far/k"), NULL));
	writes = m->x->writes;
	CHECK_OK(mput(m, "a/b/k a/b/l a/c/../k e/k link -first"));
	CHECK_U64_EQ(m->x->writes, writes + 1);
	CHECK_U64_EQ(attr_of(m, "a").nlink, 5);
	CHECK_U64_EQ(attr_of(m, "/").nlink, 4);
	fsc_contents(m, attr_of(m, "a/far/k").ino, "v");
	CHECK_OK(fs_kv_put(m->fs, &fsc_cred, S("x/y/k"), slice_of(large, sizeof(large)), true));
	CHECK_U64_EQ(attr_of(m, "x/y/k").size, sizeof(large));
}

FSC_CASE(they_inherit_as_by_mkdir)
{
	fs_ino tops[2] = {fsc_mkdir(m, ROOT, "planned"), fsc_mkdir(m, ROOT, "made")};
	static const char *const paths[] = {"a", "a/b", "a/b/k"};

	for (unsigned i = 0; i < 2; i++) {
		CHECK_OK(fs_setattr(m->fs, tops[i], FS_SET_MODE | FS_SET_GID,
				    &(struct fs_attr){.mode = 02775, .gid = 55}, NULL));
		tc_set_acl(m, tops[i], FS_X_ACL_DEFAULT, 5);
	}
	CHECK_OK(fs_mkdir(m->fs, &fsc_cred, tops[1], S("a"), 0777, NULL));
	CHECK_OK(fs_mkdir(m->fs, &fsc_cred, attr_of(m, "made/a").ino, S("b"), 0777, NULL));
	CHECK_OK(mput(m, "planned/a/b/k made/a/b/k"));
	for (unsigned i = 0; i < 6; i++) {
		struct buf lists[2] = {BUF_INIT, BUF_INIT};
		struct fs_attr a[2];
		char path[32];

		for (unsigned t = 0; t < 2; t++) {
			snprintf(path, sizeof(path), "%s/%s", t ? "made" : "planned", paths[i / 2]);
			a[t] = attr_of(m, path);
			(void)fs_getxattr(m->fs, a[t].ino,
					  S(i % 2 ? FS_X_ACL_DEFAULT : FS_X_ACL_ACCESS), &lists[t]);
		}
		CHECK_U64_EQ(a[0].mode, a[1].mode);
		CHECK_U64_EQ(a[0].gid, 55);
		CHECK_TRUE(lists[0].len > 0 || i == 5);
		CHECK_SLICE_EQ(buf_slice(&lists[0]), buf_slice(&lists[1]));
		buf_release(&lists[0]);
		buf_release(&lists[1]);
	}
}

FSC_CASE(all_items_may_have_their_own_directories)
{
	char words[FS_CALL_ITEMS_MAX * 16] = "";

	for (unsigned i = 0; i < FS_CALL_ITEMS_MAX; i++)
		sprintf(words + strlen(words), "d%u/deep/k ", i);
	CHECK_OK(mput(m, words));
	CHECK_U64_EQ(fsc_entries(m, ROOT), FS_CALL_ITEMS_MAX);
	for (char *k = words; (k = strchr(k, 'k')) != NULL;)
		*k = 'l';
	CHECK_OK(mput(m, words)); /* so a rival that makes the directories first does no harm */
}

FSC_CASE(a_user_has_a_limit)
{
	char path[2 * FS_NEW_DIRS_USER_MAX + 4] = "";
	struct fs_kv_item item = {.value = S("v")};
	struct fs_call put = {.verb = FS_PUT, .items = &item, .count = 1};
	struct fs_user root = {.cred.umask = 022};
	struct fs_answer a = {.ino = 0};

	for (unsigned i = 0; i <= FS_NEW_DIRS_USER_MAX; i++)
		strcat(path, "d/");
	item.path = S(strcat(path, "k"));
	CHECK_ERR(fs_call_run_as(m->fs, &root, &put, &a), ERR_TOO_BIG);
	CHECK_U64_EQ(fsc_entries(m, ROOT), 0);
	item.path = S(path + 2);
	CHECK_OK(fs_call_run_as(m->fs, &root, &put, &a));
}

static void colliding(struct fsx_mount *m)
{
	CHECK_OK(mput(m, "a b c"));
	CHECK_OK(mput(m, "-b"));
	CHECK_OK(mput(m, "f d/f d/x/k e/k d/y/k g"));
	CHECK_U64_EQ(fsc_entries(m, ROOT), 6);
}

static void names_with_one_hash_get_other_ties(void)
{
	struct fsx *x = fsx_new(4, 1);

	x->hash_mask = 0;
	fsc_run_on(x, colliding);
}

static struct fsx_mount *rival;
static void (*interference)(void);

static void before_the_write(struct fsx *x, const struct txn_mini *m)
{
	if (m->mut_count < 10)
		return;
	x->before = NULL;
	interference();
}

static int mput_against(struct fsx_mount *m, const char *words, void (*fn)(void))
{
	interference = fn;
	m->x->before = before_the_write;
	return mput(m, words);
}

static void make_directory(void)
{
	CHECK_OK(mput(rival, "a/b/theirs"));
}

static void make_file(void)
{
	CHECK_OK(mput(rival, "taken"));
}

static void set_group(void)
{
	CHECK_OK(fs_setattr(rival->fs, attr_of(rival, "a").ino, FS_SET_MODE | FS_SET_GID,
			    &(struct fs_attr){.mode = 02755, .gid = 55}, NULL));
}

static void remove_parent(void)
{
	CHECK_OK(fsc_rmdir(rival, ROOT, "gone"));
}

FSC_CASE(a_rival_makes_the_call_plan_anew)
{
	rival = fsx_mount(m->x);
	CHECK_OK(mput_against(m, "a/b/mine", make_directory));
	CHECK_U64_EQ(fsc_entries(m, attr_of(m, "a/b").ino), 2);
	CHECK_ERR(mput_against(m, "other/k taken/k", make_file), ERR_NOT_DIR);
	CHECK_ERR(fsc_lookup(m, ROOT, "other"), ERR_NOT_FOUND);
	CHECK_OK(mput_against(m, "a/c/k", set_group));
	CHECK_U64_EQ(attr_of(m, "a/c/k").gid, 55);
	fsc_mkdir(m, ROOT, "gone");
	CHECK_OK(mput_against(m, "gone/d/k", remove_parent));
	fsc_contents(m, attr_of(m, "gone/d/k").ino, "v");
}

static const struct check_test tests[] = {
	CHECK_TEST(a_failure_leaves_none),
	CHECK_TEST(one_write_makes_all),
	CHECK_TEST(they_inherit_as_by_mkdir),
	CHECK_TEST(all_items_may_have_their_own_directories),
	CHECK_TEST(a_user_has_a_limit),
	CHECK_TEST(names_with_one_hash_get_other_ties),
	CHECK_TEST(a_rival_makes_the_call_plan_anew),
};
CHECK_MAIN(tests)
