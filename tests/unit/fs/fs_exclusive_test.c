/* One mount at a time owns a directory. */
#include "tests/lib/lock_case.h"
#include "tests/lib/view_case.h"

static unsigned losses;

static void count_loss(void *ctx)
{
	(void)ctx;
	losses++;
}

static int take(struct fsx_mount *m, fs_ino dir)
{
	struct fs_exclusive x = {.dir = dir, .lost = count_loss};
	struct msg text;

	return fs_exclusive_take(m->fs, &x, NS_PER_S, &text);
}

static struct fs_file *owned_file(struct fsx_mount *m)
{
	losses = 0;
	CHECK_OK(take(m, ROOT));
	return fsc_open(m, fsc_file(m, ROOT, "f", "old"), FS_O_READ | FS_O_WRITE);
}

static void replace(struct fsx_mount *m)
{
	fsc_idle(m);
	fsx_end_session(m);
	CHECK_OK(take(fsx_mount(m->x), ROOT));
}

FSC_CASE(an_owner_keeps_others_out_in_each_session)
{
	struct fsx_mount *other = fsx_mount(m->x);
	struct fs_file *f = owned_file(m);

	CHECK_ERR(take(other, ROOT), ERR_EXISTS);
	fsx_next_session(m);
	fsc_idle(m);
	CHECK_ERR(take(other, ROOT), ERR_EXISTS);
	fsx_end_session(m);
	fsc_write(f, 0, slice_str("new"));
	CHECK_ERR(take(other, ROOT), ERR_EXISTS);
	CHECK_OK(take(other, fsc_mkdir(m, ROOT, "d")));
	CHECK_U64_EQ(losses, 0);
	fs_file_close(f);
}

FSC_CASE(a_former_owner_repeats_no_refused_write)
{
	struct fs_file *f = owned_file(m);

	replace(m);
	CHECK_ERR(fs_write(f, 0, slice_str("new"), NULL), ERR_READ_ONLY);
	fsc_contents(m, f->node->ino, "old");
	fsc_idle(m);
	CHECK_U64_EQ(losses, 1);
	fs_file_close(f);
}

FSC_CASE(a_former_owner_gets_no_lock)
{
	struct fs_lock lock = posix(1, SH, 0, 9);
	struct fs_file *f = owned_file(m);

	replace(m);
	CHECK_ERR(fs_file_lock(f, &lock, NULL), ERR_READ_ONLY);
	fs_file_close(f);
}

FSC_CASE(a_view_of_the_next_session_commits_nothing)
{
	struct view_case v;

	fs_file_close(owned_file(m));
	replace(m);
	m->x->delay_ns = NS_PER_MS;
	fsx_next_session(m);
	vc_begin(&v, m);
	fsc_mkdir(&v.in, ROOT, "late");
	CHECK_ERR(vc_commit(&v), ERR_READ_ONLY);
	CHECK_ERR(fsc_lookup(m, ROOT, "late"), ERR_NOT_FOUND);
}

struct rival {
	struct fsx_mount *mount;
	fs_ino dir;
	int err;
};

static void rival_main(void *arg)
{
	struct rival *r = arg;

	r->err = take(r->mount, r->dir);
}

FSC_CASE(one_wins_the_race_after_a_session)
{
	unsigned kept = 0, rounds = 40;

	m->x->delay_ns = NS_PER_MS;
	for (unsigned i = 0; i < rounds; i++) {
		fs_ino dir = fsc_mkdir(m, ROOT, (char[]){(char)('A' + i), '\0'});
		struct rival r = {.mount = fsx_mount(m->x), .dir = dir};
		struct fsx_mount *owner = fsx_mount(m->x);
		int err;

		CHECK_OK(take(owner, dir));
		fsx_next_session(owner);
		fsx_start(m->x, rival_main, &r);
		pass(2 * NS_PER_S);
		err = fs_setxattr(owner->fs, dir, slice_str("user.a"), slice_str("b"), 0);
		CHECK_ERR(err, r.err ? 0 : ERR_READ_ONLY);
		kept += err == 0;
	}
	CHECK_TRUE(kept > 0 && kept < rounds);
}

static unsigned count_records(struct fsx *x)
{
	struct fs_key prefix;
	struct fsx_rec *r;
	unsigned count = 0;

	fs__meta_key(&prefix, "exclusive/");
	RB_FOREACH(r, fsx_tree, &x->tree)
		count += slice_has_prefix(buf_slice(&r->key), fs__key_slice(&prefix));
	return count;
}

FSC_CASE(only_records_of_removed_directories_go)
{
	CHECK_OK(take(m, ROOT));
	for (unsigned i = 0; i < 40; i++) {
		CHECK_OK(take(fsx_mount(m->x), fsc_mkdir(m, ROOT, "d")));
		CHECK_OK(fsc_rmdir(m, ROOT, "d"));
		fsc_idle(m);
	}
	CHECK_TRUE(count_records(m->x) < 12);
	CHECK_ERR(take(fsx_mount(m->x), ROOT), ERR_EXISTS);
}

static const struct check_test tests[] = {
	CHECK_TEST(an_owner_keeps_others_out_in_each_session),
	CHECK_TEST(a_former_owner_repeats_no_refused_write),
	CHECK_TEST(a_former_owner_gets_no_lock),
	CHECK_TEST(a_view_of_the_next_session_commits_nothing),
	CHECK_TEST(one_wins_the_race_after_a_session),
	CHECK_TEST(only_records_of_removed_directories_go),
};
CHECK_MAIN(tests)
