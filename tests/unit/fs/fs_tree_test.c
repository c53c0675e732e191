/* The walk and the maker of whole trees. */
#include <stdio.h>

#include "fs/rights/acl.h"
#include "fs/tree/fs_tree.h"
#include "fs/tree/fs_tree_empty.h"
#include "tests/lib/tree_case.h"
#include "tests/lib/view_case.h"

#define ROOT FS_ROOT_INO

static int copy(struct fs *from, fs_ino top, struct fs *to, fs_ino dir, const char *name)
{
	struct fs_tree_walk *w = fs_tree_walk_new(from, top, NULL, NULL);
	struct fs_tree_maker *k = fs_tree_maker_new(to, dir, slice_str(name));
	int err = tc_copy(w, k);

	fs_tree_walk_free(w);
	fs_tree_maker_free(k);
	return err;
}

FSC_CASE(a_copy_is_equal_and_inherits_nothing)
{
	fs_ino top = tc_plant(m, "from", 700), dir = fsc_mkdir(m, ROOT, "to");

	tc_set_acl(m, dir, FS_X_ACL_DEFAULT, 9);
	m->x->delay_ns = NS_PER_MS;
	CHECK_OK(copy(m->fs, top, m->fs, dir, "copy"));
	CHECK_OK(copy(m->fs, fsc_ino(m, top, "plain"), m->fs, dir, "file"));
	m->x->delay_ns = 0;
	tc_expect_same(m, top, fsc_ino(m, dir, "copy"));
	tc_expect_same(m, fsc_ino(m, top, "plain"), fsc_ino(m, dir, "file"));
	CHECK_ERR(copy(m->fs, top, m->fs, dir, "copy"), ERR_EXISTS);
}

FSC_CASE(a_copy_goes_into_a_view)
{
	fs_ino top = tc_plant(m, "from", 50), dir = fsc_mkdir(m, ROOT, "to");
	struct view_case c;

	m->x->delay_ns = NS_PER_MS;
	vc_begin(&c, m);
	CHECK_OK(copy(m->fs, top, c.in.fs, dir, ""));
	CHECK_INT_EQ(fsc_entries(m, dir), 0);
	CHECK_OK(vc_commit(&c));
	tc_expect_same(m, top, dir);
}

static unsigned all_but_many(void *ctx, const struct fs_tree_entry *e)
{
	(void)ctx;
	return strcmp(e->path, "many") == 0 ? 0 : FS_TREE_ALL;
}

FSC_CASE(entries_come_in_order_and_data_may_be_left)
{
	struct fs_tree_walk *w = fs_tree_walk_new(m->fs, tc_plant(m, "t", 30), all_but_many, NULL);
	const struct fs_tree_entry *e = NULL;
	struct msg paths = {""}, last = {""};
	struct slice data = {0};
	uint64_t offset;

	m->x->delay_ns = NS_PER_MS;
	while (fs_tree_next(w, &e, NULL) == 0 && e) {
		CHECK_TRUE(e->depth == 0 || fs_tree_path_cmp(last.text, e->path) < 0);
		msg_set(&last, 0, "%s", e->path);
		msg_add(&paths, "%s%s%s;", e->path, e->link ? "=" : "", e->link ? e->link : "");
		if (strcmp(e->path, "plain") != 0)
			continue;
		CHECK_OK(fs_tree_read(w, &offset, &data, NULL));
		CHECK_SLICE_EQ(data, slice_str("text"));
		CHECK_OK(fs_tree_read(w, &offset, &data, NULL));
		CHECK_INT_EQ(data.len, 0);
	}
	CHECK_STR_EQ(paths.text, ";acl;acl/heir;acl/heir/\xff\n\\;acl/older than the default ACL;"
				 "acl/second;acl.txt;big;dev;empty;hole;many;plain;socket;sparse;"
				 "tool=acl/second;up;");
	fs_tree_walk_free(w);
}

FSC_CASE(small_files_share_requests)
{
	fs_ino many = fsc_ino(m, tc_plant(m, "t", 600), "many");
	struct fs_tree_walk *w = fs_tree_walk_new(m->fs, many, NULL, NULL);
	uint64_t before = m->x->execs, offset, files = 0;
	const struct fs_tree_entry *e = NULL;
	struct slice data;

	while (fs_tree_next(w, &e, NULL) == 0 && e)
		files += fs_tree_read(w, &offset, &data, NULL) == 0 && data.len > 0;
	CHECK_INT_EQ(files, 601);
	CHECK_TRUE(m->x->execs - before < 200);
	fs_tree_walk_free(w);
}

FSC_CASE(the_maker_refuses_what_leaves_the_top)
{
	const struct fs_tree_entry top = {.path = "", .attr.mode = S_IFDIR | 0755};
	const struct fs_tree_entry up = {"up", slice_str("up"), 1, .attr.mode = S_IFLNK,
					 .target = slice_str("..")};
	const struct fs_tree_entry bad[] = {
		{"x", slice_str(".."), 1, .attr.mode = S_IFDIR},
		{"x", slice_str(""), 1, .attr.mode = S_IFDIR},
		{"x", slice_str("up/x"), 1, .attr.mode = S_IFREG},
		{"x", slice_str("x"), 2, .attr.mode = S_IFREG}, /* below the symlink */
		{"x", slice_str("x"), 0, .attr.mode = S_IFDIR},
		{"x", slice_str("x"), 1, .attr.mode = 0644},
		{"x", slice_str("x"), 1, .attr = {.ino = ROOT, .mode = S_IFREG}, .link = ""},
	};

	for (unsigned i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
		char name[] = {(char)('a' + i), 0};
		struct fs_tree_maker *k = fs_tree_maker_new(m->fs, ROOT, slice_str(name));
		struct msg why = {""};

		CHECK_OK(fs_tree_make(k, &top, NULL, NULL, NULL));
		CHECK_OK(fs_tree_make(k, &up, NULL, NULL, NULL));
		(void)fs_tree_make(k, &bad[i], NULL, NULL, NULL);
		CHECK_ERR(fs_tree_make_finish(k, &why), ERR_INVAL);
		CHECK_STR_EQ(why.text, "x: invalid argument");
		fs_tree_maker_free(k);
	}
	CHECK_ERR(fsc_lookup(m, ROOT, "x"), ERR_NOT_FOUND);
}

static struct fiber *victim;
static uint64_t due;

static void interrupt_when_due(struct fsx *x, const struct txn_mini *mini)
{
	(void)mini;
	if (victim && x->execs >= due) {
		fiber_interrupt(victim);
		victim = NULL;
	}
}

FSC_CASE(a_copy_can_be_interrupted_anywhere)
{
	fs_ino top = tc_plant(m, "from", 10);
	unsigned n = 0;
	char name[16];
	int err;

	m->x->delay_ns = NS_PER_MS;
	m->x->before = interrupt_when_due;
	do {
		snprintf(name, sizeof(name), "%u", n);
		victim = fiber_self();
		due = m->x->execs + n;
		err = copy(m->fs, top, m->fs, ROOT, name);
		victim = NULL;
		fiber_interrupt_clear();
		n += 7;
	} while (err == ERR_INTERRUPTED);
	CHECK_OK(err);
	CHECK_TRUE(n > 70);
	CHECK_INT_EQ(m->fs->stats.open_files, 0);
}

FSC_CASE(a_walk_refuses_paths_without_end)
{
	struct fs_attr top = {.ino = 0}, a = {.ino = ROOT};
	char name[FS_NAME_MAX];

	memset(name, 'n', sizeof(name));
	for (unsigned i = 0; i < FS_TREE_PATH_MAX / FS_NAME_MAX + 4; i++) {
		CHECK_OK(fs_mkdir(m->fs, &(struct fs_cred){0}, a.ino, slice_of(name, sizeof(name)), 0755,
				  &a));
		if (i == 0)
			top = a;
	}
	CHECK_ERR(copy(m->fs, top.ino, m->fs, ROOT, "copy"), ERR_NAME_TOO_LONG);
}

FSC_CASE(emptying_resumes_and_stays_below_its_top)
{
	fs_ino top = tc_plant(m, "t", 300), kept = fsc_file(m, ROOT, "kept", "text");
	unsigned runs = 0;
	int err;

	CHECK_OK(fsc_link(m, kept, top, "link"));
	m->x->delay_ns = NS_PER_MS;
	m->x->before = interrupt_when_due;
	do {
		victim = fiber_self();
		due = m->x->execs + runs++;
		err = fs_tree_empty(m->fs, top, NULL, NULL);
		victim = NULL;
		fiber_interrupt_clear();
	} while (err == ERR_INTERRUPTED);
	CHECK_OK(err);
	CHECK_TRUE(runs > 10);
	CHECK_INT_EQ(fsc_entries(m, top), 0);
	fsc_contents(m, fsc_ino(m, ROOT, "kept"), "text");
}

static void note_deleted(void *ctx, uint64_t deleted)
{
	*(uint64_t *)ctx = deleted;
}

FSC_CASE(emptying_goes_deeper_than_a_walk)
{
	fs_ino top = fsc_mkdir(m, ROOT, "t"), dir = top;
	unsigned depth = FS_TREE_PATH_MAX / 16;
	uint64_t deleted = 0;

	for (unsigned i = 0; i < depth; i++)
		dir = fsc_mkdir(m, dir, "more than 16 bytes");
	CHECK_OK(fs_tree_empty(m->fs, top, note_deleted, &deleted));
	CHECK_INT_EQ(deleted, depth);
	CHECK_OK(fsc_rmdir(m, ROOT, "t"));
}

static void refill(void *ctx, uint64_t deleted)
{
	fs_ino dir = fsc_ino(ctx, ROOT, "d");

	(void)deleted;
	if (fsc_entries(ctx, dir) == 0)
		(void)fsc_file(ctx, dir, "f", "");
}

FSC_CASE(emptying_ends_beside_a_writer)
{
	(void)fsc_mkdir(m, ROOT, "d");
	CHECK_ERR(fs_tree_empty(m->fs, ROOT, refill, m), ERR_NOT_EMPTY);
}

static const struct check_test tests[] = {
	CHECK_TEST(emptying_resumes_and_stays_below_its_top),
	CHECK_TEST(emptying_goes_deeper_than_a_walk),
	CHECK_TEST(emptying_ends_beside_a_writer),
	CHECK_TEST(a_walk_refuses_paths_without_end),
	CHECK_TEST(a_copy_is_equal_and_inherits_nothing),
	CHECK_TEST(a_copy_goes_into_a_view),
	CHECK_TEST(entries_come_in_order_and_data_may_be_left),
	CHECK_TEST(small_files_share_requests),
	CHECK_TEST(the_maker_refuses_what_leaves_the_top),
	CHECK_TEST(a_copy_can_be_interrupted_anywhere),
};
CHECK_MAIN(tests)
