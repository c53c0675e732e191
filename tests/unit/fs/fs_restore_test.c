/* Diffs and restores. A second store with a copy of the first one's records is the snapshot. */
#include <stdio.h>

#include "fs/rights/acl.h"
#include "fs/tree/fs_tree.h"
#include "fs/tree/fs_tree_compare.h"
#include "tests/lib/tree_case.h"
#include "tests/lib/view_case.h"

#define ROOT FS_ROOT_INO

struct story {
	struct fsx_mount *m;
	struct fsx_mount frozen; /* borrows the clock and the fibers of `m` */
	struct fsx records;	 /* only its tree is its own */
	fs_ino top;
	struct msg changes;
};

static int frozen_exec(struct txn_executor *x, const struct txn_mini *mini, struct txn_result *r)
{
	txn_result_prepare(r, mini);
	return fsx_run_mini(&container_of(x, struct story, frozen.executor)->records, mini, r);
}

static void freeze(struct story *s)
{
	struct fs_backend b = s->m->b;
	struct fsx_rec *r;

	s->records = *s->m->x;
	RB_INIT(&s->records.tree);
	RB_FOREACH(r, fsx_tree, &s->m->x->tree)
		fsx_put(&s->records, buf_slice(&r->key), buf_slice(&r->value));
	s->frozen.executor.exec = frozen_exec;
	b.executor = &s->frozen.executor;
	b.on_session = NULL;
	CHECK_OK(fs_open(&b, &(struct fs_options){.observer = true}, &s->frozen.fs, NULL));
}

static void begin(struct story *s, struct fsx_mount *m)
{
	*s = (struct story){.m = m, .top = tc_plant(m, "t", 3)};
	freeze(s);
}

static void end(struct story *s)
{
	struct fsx_rec *r;

	fs_close(s->frozen.fs);
	while ((r = RB_MIN(fsx_tree, &s->records.tree)) != NULL)
		fsx_delete(&s->records, buf_slice(&r->key));
}

static void note(void *ctx, const struct fs_view_change *c)
{
	msg_add(ctx, "%c %s%s%s%s;", c->kind, c->from ? c->from : "", c->from ? " " : "", c->path,
		c->dir ? "/" : "");
}

static struct fs_tree_pair pair_of(struct story *s, struct fs *new, const char *path)
{
	s->changes.text[0] = '\0';
	return (struct fs_tree_pair){.old = s->frozen.fs,
				     .root = FS_ROOT_INO,
				     .new = new,
				     .new_is_live = new == s->m->fs,
				     .path = path,
				     .change = note,
				     .ctx = &s->changes};
}

static const char *diff(struct story *s)
{
	struct fs_tree_pair p = pair_of(s, s->m->fs, "");

	CHECK_OK(fs_tree_diff(&p, NULL));
	return s->changes.text;
}

static int restore_in(struct story *s, struct view_case *c, const char *path, const char *to)
{
	struct fs_tree_pair p;

	vc_begin_with(c, s->m, &(struct fs_view_options){.bytes_max = 256u << 20, .locks_max = 1});
	p = pair_of(s, c->in.fs, path);
	return fs_tree_restore(&p, &(struct fs_tree_restore){.to = to}, NULL);
}

static int restore(struct story *s, const char *path, const char *to)
{
	struct view_case c;
	int err = restore_in(s, &c, path, to);

	if (!err)
		return vc_commit(&c);
	fs_view_free(c.view);
	return err;
}

static fs_ino at(struct story *s, const char *path)
{
	struct fs_attr a = {.ino = 0};

	(void)fs_path_lookup(s->m->fs, slice_str(path), false, &a);
	return a.ino;
}

/* Against a plain copy of the snapshot's tree, with checks that share no code with the restore. */
static void expect_restored(struct story *s, const char *path)
{
	struct fs_tree_walk *w = fs_tree_walk_new(s->frozen.fs, s->top, NULL, NULL);
	struct fs_tree_maker *k = fs_tree_maker_new(s->m->fs, ROOT, slice_str("reference"));

	CHECK_OK(fs_tree_copy(w, k, NULL, NULL, NULL));
	fs_tree_walk_free(w);
	fs_tree_maker_free(k);
	tc_expect_same(s->m, at(s, "reference"), at(s, path));
}

static void set(struct story *s, const char *path, unsigned what, struct fs_attr a)
{
	CHECK_OK(fs_setattr(s->m->fs, at(s, path), what, &a, NULL));
}

static void overwrite_keeping_time(struct story *s, const char *path, uint64_t offset, const char *text)
{
	struct fs_attr before = fsc_attr(s->m, at(s, path));
	struct fs_file *f = fsc_open(s->m, before.ino, FS_O_WRITE);

	fsc_write(f, offset, slice_str(text));
	fs_file_close(f);
	set(s, path, FS_SET_MTIME, before);
}

FSC_CASE(a_diff_trusts_no_times)
{
	struct story s;

	begin(&s, m);
	set(&s, "t/big", FS_SET_ATIME, (struct fs_attr){.atime_ns = 5});
	overwrite_keeping_time(&s, "t/acl.txt", 0, "sorts");
	CHECK_STR_EQ(diff(&s), "");
	overwrite_keeping_time(&s, "t/plain", 0, "TEXT");
	overwrite_keeping_time(&s, "t/sparse", 9ull * STRIPE_SIZE, "x");
	set(&s, "t/dev", FS_SET_UID, (struct fs_attr){.uid = 1});
	CHECK_OK(fs_setxattr(m->fs, at(&s, "t/tool"), slice_str("user.empty"), slice_str("1"), 0));
	CHECK_STR_EQ(diff(&s), "M t/acl/second;M t/dev;M t/many/third;M t/plain;M t/sparse;M t/tool;");
	end(&s);
}

FSC_CASE(a_renamed_directory_is_one_change)
{
	struct story s;

	begin(&s, m);
	overwrite_keeping_time(&s, "t/many/f1", 0, "x");
	CHECK_OK(fsc_unlink(m, at(&s, "t/many"), "f2"));
	CHECK_OK(fsc_rename(m, s.top, "many", fsc_mkdir(m, ROOT, "new"), "few", 0));
	CHECK_OK(fsc_rename(m, s.top, "plain", s.top, "simple", 0));
	fsc_mkdir(m, s.top, "plain");
	CHECK_STR_EQ(diff(&s), "A new/;R t/many new/few/;M new/few/f1;D t/many/f2;A t/plain/;"
			       "R t/plain t/simple;");
	end(&s);
}

static struct story *racing;

static void delete_during_diff(struct fsx *x, const struct txn_mini *mini)
{
	struct fs_key k;

	fs__key_inode(&k, at(racing, "t/up"));
	if (mini->read_count == 1 && slice_eq(mini->reads[0].key, fs__key_slice(&k))) {
		x->before = NULL;
		fsx_delete(x, fs__key_slice(&k));
	}
}

FSC_CASE(a_file_may_vanish_during_a_diff)
{
	struct story s;
	struct fs_key k;

	begin(&s, m);
	racing = &s;
	fs__key_inode(&k, at(&s, "t/up"));
	m->x->before = delete_during_diff;
	CHECK_TRUE(strstr(diff(&s), " t/up;") != NULL);
	fsx_put(m->x, fs__key_slice(&k), buf_slice(&fsx_find(&s.records, fs__key_slice(&k))->value));
	end(&s);
}

static void make_a_mess(struct story *s)
{
	struct fsx_mount *m = s->m;

	overwrite_keeping_time(s, "t/plain", 0, "TEXT");
	set(s, "t/big", FS_SET_MODE | FS_SET_UID, (struct fs_attr){.mode = 0777});
	CHECK_OK(fs_setxattr(m->fs, at(s, "t/big"), slice_str("user.new"), slice_str("1"), 0));
	tc_set_acl(m, s->top, FS_X_ACL_DEFAULT, 9);
	CHECK_OK(fs_removexattr(m->fs, at(s, "t/acl"), slice_str(FS_X_ACL_DEFAULT)));
	CHECK_OK(fsc_rename(m, s->top, "many", s->top, "empty", FS_RENAME_EXCHANGE));
	CHECK_OK(fsc_unlink(m, s->top, "sparse"));
	CHECK_OK(fsc_unlink(m, s->top, "up"));
	CHECK_OK(fs_symlink(m->fs, &fsc_cred, s->top, slice_str("up"), slice_str("../.x"), NULL));
	fsc_file(m, fsc_mkdir(m, at(s, "t/acl/heir"), "newer"), "file", "newer");
}

FSC_CASE(a_restore_is_exact_and_keeps_what_is_equal)
{
	fs_ino big, text, sparse;
	struct story s;

	begin(&s, m);
	big = at(&s, "t/big");
	text = at(&s, "t/acl.txt");
	sparse = at(&s, "t/sparse");
	make_a_mess(&s);
	m->x->delay_ns = NS_PER_MS;
	CHECK_OK(restore(&s, "", NULL));
	m->x->delay_ns = 0;
	CHECK_TRUE(at(&s, "t/big") != big && at(&s, "t/acl.txt") == text);
	CHECK_TRUE(at(&s, "t/sparse") != sparse);
	CHECK_STR_EQ(diff(&s), "");
	CHECK_OK(restore(&s, "t", NULL));
	CHECK_STR_EQ(s.changes.text, "");
	expect_restored(&s, "t");
	end(&s);
}

FSC_CASE(hard_links_come_back_and_part_again)
{
	struct fs_attr empty;
	struct story s;

	begin(&s, m);
	CHECK_OK(fsc_unlink(m, at(&s, "t/acl"), "second")); /* the first name */
	CHECK_OK(fsc_link(m, at(&s, "t/plain"), ROOT, "outside"));
	set(&s, "t/plain", FS_SET_MODE, (struct fs_attr){.mode = 0600});
	empty = fsc_attr(m, at(&s, "t/empty"));
	CHECK_OK(fsc_unlink(m, s.top, "empty"));
	CHECK_OK(fsc_link(m, at(&s, "t/hole"), s.top, "empty"));
	CHECK_OK(restore(&s, "t", NULL));
	expect_restored(&s, "t");
	CHECK_TRUE(at(&s, "t/tool") == at(&s, "t/acl/second") && at(&s, "t/empty") != empty.ino);
	CHECK_INT_EQ(fsc_attr(m, at(&s, "outside")).mode, S_IFREG | 0600);
	end(&s);
}

FSC_CASE(parents_come_back_but_symlinks_are_not_followed)
{
	struct story s;

	begin(&s, m);
	CHECK_OK(fsc_rename(m, ROOT, "t", ROOT, "moved", 0));
	CHECK_OK(fs_symlink(m->fs, &fsc_cred, ROOT, slice_str("t"), slice_str("moved"), NULL));
	CHECK_ERR(restore(&s, "t/acl/heir", NULL), ERR_NOT_DIR);
	CHECK_OK(fsc_unlink(m, ROOT, "t"));
	CHECK_OK(restore(&s, "t/acl/heir", NULL));
	CHECK_INT_EQ(fsc_entries(m, at(&s, "t/acl")), 1);
	CHECK_INT_EQ(fsc_attr(m, at(&s, "t/acl")).mode, fsc_attr(m, at(&s, "moved/acl")).mode);
	CHECK_INT_EQ(fsc_attr(m, at(&s, "t")).uid, fsc_cred.uid);
	tc_expect_same(m, at(&s, "t/acl/heir"), at(&s, "moved/acl/heir"));
	CHECK_ERR(restore(&s, "moved", NULL), ERR_NOT_FOUND);
	CHECK_ERR(restore(&s, "t", "moved"), ERR_EXISTS);
	CHECK_ERR(restore(&s, "t", ""), ERR_EXISTS);
	CHECK_OK(restore(&s, "t", "a/b/c"));
	expect_restored(&s, "a/b/c");
	end(&s);
}

FSC_CASE(a_change_to_a_file_that_stays_is_a_conflict)
{
	struct view_case c;
	struct story s;

	begin(&s, m);
	CHECK_OK(fsc_unlink(m, s.top, "plain"));
	CHECK_OK(restore_in(&s, &c, "t", NULL));
	CHECK_U64_EQ(at(&s, "t/plain"), 0);
	overwrite_keeping_time(&s, "t/many/f1", 0, "x");
	CHECK_ERR(vc_commit(&c), ERR_CONFLICT);
	CHECK_U64_EQ(at(&s, "t/plain"), 0);
	end(&s);
}

FSC_CASE(a_check_of_many_requests_skips_none)
{
	struct story s = {.m = m, .top = tc_plant(m, "t", 3000)};
	struct view_case c;
	char path[32];

	freeze(&s);
	for (unsigned i = 1; i < 3000; i += 160) { /* a request checks 170 files */
		CHECK_OK(restore_in(&s, &c, "t", NULL));
		snprintf(path, sizeof(path), "t/many/f%u", i);
		overwrite_keeping_time(&s, path, 0, "x");
		CHECK_ERR(vc_commit(&c), ERR_CONFLICT);
		CHECK_CONTAINS(c.text, path);
	}
	end(&s);
}

FSC_CASE(a_name_that_came_and_went_is_a_conflict)
{
	struct view_case c;
	struct story s;

	begin(&s, m);
	CHECK_OK(fsc_unlink(m, s.top, "plain"));
	CHECK_OK(restore_in(&s, &c, "t", NULL));
	fsc_file(m, at(&s, "t/many"), "brief", "");
	CHECK_OK(fsc_unlink(m, at(&s, "t/many"), "brief"));
	CHECK_ERR(vc_commit(&c), ERR_CONFLICT);
	CHECK_STR_EQ(c.text, "t/many;");
	end(&s);
}

static uint32_t locked;

static int count_locks(struct txn_executor *x, const struct txn_large *l, struct txn_result *r)
{
	(void)x, (void)r;
	CHECK_INT_EQ(l->hot, l->m->mut_count); /* the directory, too, is locked before the check */
	locked = l->m->cond_count + l->m->mut_count;
	return ERR_CANCELED;
}

static uint32_t locks_of_one_change(struct fsx_mount *m, const char *top, unsigned files)
{
	struct story s = {.m = m, .top = tc_plant(m, top, files)};

	freeze(&s);
	CHECK_OK(fsc_unlink(m, s.top, "plain"));
	m->executor.commit = count_locks;
	CHECK_ERR(restore(&s, top, NULL), ERR_CANCELED);
	end(&s);
	return locked;
}

FSC_CASE(files_that_stay_are_not_locked)
{
	uint32_t few = locks_of_one_change(m, "a", 3);

	CHECK_TRUE(few > 0);
	CHECK_INT_EQ(locks_of_one_change(m, "b", 600), few);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_diff_trusts_no_times),
	CHECK_TEST(a_renamed_directory_is_one_change),
	CHECK_TEST(a_file_may_vanish_during_a_diff),
	CHECK_TEST(a_restore_is_exact_and_keeps_what_is_equal),
	CHECK_TEST(hard_links_come_back_and_part_again),
	CHECK_TEST(parents_come_back_but_symlinks_are_not_followed),
	CHECK_TEST(a_change_to_a_file_that_stays_is_a_conflict),
	CHECK_TEST(a_check_of_many_requests_skips_none),
	CHECK_TEST(a_name_that_came_and_went_is_a_conflict),
	CHECK_TEST(files_that_stay_are_not_locked),
};
CHECK_MAIN(tests)
