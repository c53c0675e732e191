/* A maker with a marker goes on after any failure, and spares the work of others. */
#include <stdio.h>

#include "fs/tree/fs_tree.h"
#include "tests/lib/tree_case.h"

#define ROOT FS_ROOT_INO

static int (*real_exec)(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r);
static int changes_left;
static unsigned blocks_written;

static int mortal_exec(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r)
{
	struct fs_key_parts p;

	if (m->mut_count > 0 && changes_left-- <= 0)
		return ERR_IO;
	for (uint32_t i = 0; i < m->mut_count; i++)
		blocks_written += m->muts[i].kind != TXN_CUT && fs__key_parse(m->muts[i].key, &p) &&
				  p.kind == FS_KIND_BLOCK;
	return real_exec(x, m, r);
}

/* The store takes only so many @changes. */
static int copy(struct fsx_mount *m, fs_ino top, const char *name, int changes)
{
	struct fs_tree_walk *w = fs_tree_walk_new(m->fs, top, NULL, NULL);
	struct fs_tree_maker *k = fs_tree_maker_new(m->fs, ROOT, slice_str(name));
	int err;

	if (fsc_ino(m, ROOT, name) && S_ISDIR(fsc_attr(m, top).mode)) {
		fs_tree_maker_free(k);
		k = fs_tree_maker_new(m->fs, fsc_ino(m, ROOT, name), slice_str(""));
	}
	fsc_idle(m);
	changes_left = changes;
	real_exec = m->executor.exec;
	m->executor.exec = mortal_exec;
	fs_tree_maker_mark(k, "marker");
	err = tc_copy(w, k);
	fs_tree_walk_free(w);
	fs_tree_maker_free(k);
	m->executor.exec = real_exec;
	return err;
}

static void fail_at_each_change(struct fsx_mount *m, fs_ino top)
{
	unsigned blocks;
	char name[16];
	int changes;

	blocks_written = 0;
	CHECK_OK(copy(m, top, "whole", 1000));
	blocks = blocks_written;
	changes = 1000 - changes_left - 3; /* the last ones may follow the marker's removal */
	CHECK_TRUE(changes > 3 && blocks > 0);
	for (int n = 0; n < changes; n++) {
		snprintf(name, sizeof(name), "%d", n);
		blocks_written = 0;
		CHECK_ERR(copy(m, top, name, n), ERR_IO);
		CHECK_OK(copy(m, top, name, 1000));
		CHECK_INT_EQ(blocks_written, blocks);
		CHECK_U64_EQ(fsc_ino(m, ROOT, "marker"), 0);
		tc_expect_same(m, top, fsc_ino(m, ROOT, name));
	}
}

FSC_CASE(a_tree_resumes_and_writes_each_block_once)
{
	fail_at_each_change(m, tc_plant(m, "t", 3));
}

FSC_CASE(a_single_file_resumes)
{
	fail_at_each_change(m, fsc_ino(m, tc_plant(m, "t", 0), "sparse"));
}

static void expect_spared(struct fsx_mount *m, fs_ino top, fs_ino dir, const char *name,
			  const char *text, uint32_t uid)
{
	struct fs_attr a = {.uid = uid, .mode = 0600};
	fs_ino ino;

	CHECK_OK(fsc_unlink(m, dir, name));
	fsc_file(m, fsc_ino(m, ROOT, "copy"), "marker", "");
	ino = fsc_file(m, dir, name, text);
	CHECK_OK(fs_setattr(m->fs, ino, FS_SET_UID | FS_SET_MODE, &a, NULL));
	CHECK_ERR(copy(m, top, "copy", 1000), ERR_EXISTS);
	CHECK_OK(fsc_rename(m, dir, name, ROOT, "aside", 0));
	CHECK_OK(copy(m, top, "copy", 1000));
	fsc_contents(m, ino, text);
	CHECK_INT_EQ(fsc_attr(m, ino).mode, S_IFREG | 0600);
	tc_expect_same(m, top, fsc_ino(m, ROOT, "copy"));
}

FSC_CASE(other_files_stay_as_they_are)
{
	fs_ino top = tc_plant(m, "t", 3), dir;

	CHECK_OK(copy(m, top, "copy", 1000));
	CHECK_ERR(copy(m, fsc_ino(m, top, "plain"), "t", 1000), ERR_EXISTS);
	dir = fsc_ino(m, ROOT, "copy");
	expect_spared(m, top, dir, "plain", "TE", 0);
	expect_spared(m, top, dir, "plain", "text and more", 0);
	expect_spared(m, top, dir, "plain", "te", 7);
	expect_spared(m, top, dir, "sparse", "in a hole", 0);
	expect_spared(m, top, dir, "up", "", 0);
	expect_spared(m, top, dir, "tool", "#!", 0);
	expect_spared(m, top, fsc_ino(m, dir, "acl"), "older than the default ACL", "", 0);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_tree_resumes_and_writes_each_block_once),
	CHECK_TEST(a_single_file_resumes),
	CHECK_TEST(other_files_stay_as_they_are),
};
CHECK_MAIN(tests)
