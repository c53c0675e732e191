/* Views: what commits, what conflicts, and what is left behind (fs/view/README.md). */
#include <stdio.h>

#include "tests/lib/view_case.h"

#define ROOT FS_ROOT_INO
#define MIB  (1u << 20)

static void rewrite(struct fsx_mount *m, fs_ino ino, const char *text)
{
	struct fs_file *f = fsc_open(m, ino, FS_O_WRITE | FS_O_TRUNC);

	fsc_write(f, 0, slice_str(text));
	fs_file_close(f);
}

static void set_mode(struct fsx_mount *m, fs_ino ino, uint32_t mode)
{
	CHECK_OK(fs_setattr(m->fs, ino, FS_SET_MODE, &(struct fs_attr){.mode = mode}, NULL));
}

/* Returns the first error. */
static int fill(struct fsx_mount *m, fs_ino ino, uint64_t offset, unsigned mib)
{
	static uint8_t bytes[MIB];
	struct fs_file *f = fsc_open(m, ino, FS_O_WRITE);
	int err = 0;

	memset(bytes, 'x', sizeof(bytes));
	for (uint64_t i = 0; i < mib && !err; i++)
		err = fs_write(f, offset + i * MIB, slice_of(bytes, MIB), NULL);
	fs_file_close(f);
	return err;
}

static void expect_conflict(struct view_case *c, const char *paths)
{
	CHECK_ERR(vc_commit(c), ERR_CONFLICT);
	CHECK_STR_EQ(c->text, paths);
}

/* Only a view that changes something has its reads checked at the commit. */
static void begin_changed(struct view_case *c, struct fsx_mount *m, const char *name)
{
	vc_begin(c, m);
	fsc_file(&c->in, ROOT, name, "");
}

FSC_CASE(changes_appear_with_one_write)
{
	fs_ino a = fsc_mkdir(m, ROOT, "a"), b = fsc_mkdir_far(m, ROOT, "b", a);
	fs_ino old = fsc_file(m, a, "old", "1"), made;
	struct fs_attr shown, after;
	struct view_case c;
	uint64_t writes;

	fsc_idle(m);
	writes = m->x->writes;
	vc_begin(&c, m);
	rewrite(&c.in, fsc_ino(&c.in, a, "old"), "2");
	made = fsc_file(&c.in, b, "new", "3");
	shown = fsc_attr(&c.in, made);
	fsc_contents(m, old, "1");
	CHECK_U64_EQ(fsc_ino(m, b, "new"), 0);
	CHECK_U64_EQ(m->x->writes, writes);
	CHECK_OK(fiber_sleep(NS_PER_MS));
	CHECK_OK(vc_commit(&c));
	CHECK_U64_EQ(m->x->writes, writes + 1);
	after = fsc_attr(m, fsc_ino(m, b, "new"));
	CHECK_U64_EQ(after.ino, made);
	CHECK_INT_EQ(after.mtime_ns, shown.mtime_ns);
	CHECK_TRUE(after.ctime_ns > shown.ctime_ns);
	CHECK_INT_EQ(after.btime_ns, after.ctime_ns);
	CHECK_INT_EQ(fsc_attr(m, old).ctime_ns, after.ctime_ns);
	CHECK_TRUE(fsc_attr(m, b).mtime_ns > shown.mtime_ns);
	fsc_contents(m, old, "2");
	fsc_contents(m, made, "3");
}

FSC_CASE(touch_gives_changes_the_time_of_the_commit)
{
	fs_ino dir = fsc_mkdir(m, ROOT, "d"), written = fsc_file(m, ROOT, "written", "1");
	fs_ino mode = fsc_file(m, ROOT, "mode", "1"), read = fsc_file(m, ROOT, "read", "1");
	struct fs_attr mode_before = fsc_attr(m, mode), read_before = fsc_attr(m, read);
	const struct fs_attr long_ago = {.mtime_ns = 5};
	fs_ino touched[4] = {dir, written};
	struct view_case c;
	int64_t meanwhile;

	vc_begin(&c, m);
	rewrite(&c.in, fsc_ino(&c.in, ROOT, "written"), "2");
	set_mode(&c.in, fsc_ino(&c.in, ROOT, "mode"), 0600);
	fsc_contents(&c.in, fsc_ino(&c.in, ROOT, "read"), "1");
	touched[2] = fsc_file(&c.in, ROOT, "made", "3");
	touched[3] = fsc_mkdir(&c.in, ROOT, "made.d");
	CHECK_OK(fs_setattr(c.in.fs, touched[2], FS_SET_MTIME, &long_ago, NULL));
	CHECK_OK(fs_setattr(c.in.fs, fsc_ino(&c.in, ROOT, "d"), FS_SET_MTIME, &long_ago, NULL));
	CHECK_OK(fiber_sleep(NS_PER_S));
	meanwhile = fsc_attr(m, fsc_file(m, ROOT, "stamp", "")).mtime_ns;
	CHECK_OK(fiber_sleep(NS_PER_MS));
	fs_view_touch(c.view);
	CHECK_OK(vc_commit(&c));
	CHECK_TRUE(fsc_attr(m, mode).ctime_ns > meanwhile);
	for (size_t i = 0; i < 4; i++) {
		CHECK_INT_EQ(fsc_attr(m, touched[i]).mtime_ns, fsc_attr(m, mode).ctime_ns);
		CHECK_INT_EQ(fsc_attr(m, touched[i]).ctime_ns, fsc_attr(m, mode).ctime_ns);
	}
	CHECK_INT_EQ(fsc_attr(m, mode).mtime_ns, mode_before.mtime_ns);
	CHECK_INT_EQ(fsc_attr(m, read).ctime_ns, read_before.ctime_ns);
}

FSC_CASE(a_lost_update_is_a_conflict)
{
	fs_ino dir = fsc_mkdir(m, ROOT, "d"), n = fsc_file(m, dir, "n", "1");
	struct view_case c;

	vc_begin(&c, m);
	fsc_contents(&c.in, fsc_ino(&c.in, fsc_ino(&c.in, ROOT, "d"), "n"), "1");
	rewrite(m, n, "5");
	rewrite(&c.in, n, "2");
	expect_conflict(&c, "d/n;");
	fsc_contents(m, n, "5");
}

/* A commit can leave a ctime ahead of the store's stamps. The next change keeps it. */
FSC_CASE(a_first_attribute_conflicts_without_a_new_ctime)
{
	fs_ino f = fsc_file(m, ROOT, "f", "1");
	struct fs_attr before = fsc_attr(m, f);
	struct view_case c;

	vc_begin(&c, m);
	rewrite(&c.in, fsc_ino(&c.in, ROOT, "f"), "2");
	CHECK_OK(fs_setxattr(m->fs, f, slice_str("user.a"), slice_str("b"), 0));
	CHECK_OK(fs_setattr(m->fs, f, FS_SET_CTIME, &before, NULL));
	CHECK_INT_EQ(fsc_attr(m, f).ctime_ns, before.ctime_ns);
	expect_conflict(&c, "f;");
}

FSC_CASE(phantoms_are_conflicts)
{
	fs_ino dir = fsc_mkdir(m, ROOT, "d");
	struct view_case listed, missed, made;

	begin_changed(&listed, m, "1");
	begin_changed(&missed, m, "2");
	vc_begin(&made, m);
	CHECK_INT_EQ(fsc_entries(&listed.in, fsc_ino(&listed.in, ROOT, "d")), 0);
	CHECK_U64_EQ(fsc_ino(&missed.in, fsc_ino(&missed.in, ROOT, "d"), "x"), 0);
	fsc_file(&made.in, fsc_ino(&made.in, ROOT, "d"), "x", "mine");
	fsc_file(m, dir, "x", "");
	expect_conflict(&listed, "d;");
	expect_conflict(&missed, "d/x;");
	expect_conflict(&made, "d/x;");
}

FSC_CASE(different_names_and_reads_of_others_do_not_conflict)
{
	fs_ino shared = fsc_file(m, ROOT, "shared", "text");
	struct view_case a, b;

	vc_begin(&a, m);
	vc_begin(&b, m);
	fsc_mkdir(&a.in, ROOT, "a");
	fsc_mkdir(&b.in, ROOT, "b");
	fsc_contents(&a.in, fsc_ino(&a.in, ROOT, "shared"), "text");
	set_mode(&b.in, fsc_ino(&b.in, ROOT, "shared"), 0600);
	fsc_contents(m, shared, "text");
	fsc_mkdir(m, ROOT, "c");
	fsc_idle(m); /* the access time is written */
	CHECK_OK(vc_commit(&a));
	CHECK_OK(vc_commit(&b));
	CHECK_INT_EQ(fsc_attr(m, ROOT).nlink, 5);
	CHECK_TRUE(fsc_attr(m, shared).atime_ns > fsc_attr(m, shared).btime_ns);
}

FSC_CASE(subdirectories_that_came_later_can_be_removed)
{
	fs_ino dir = fsc_mkdir(m, ROOT, "d");
	struct view_case c;

	vc_begin(&c, m);
	CHECK_U64_EQ(fsc_ino(&c.in, ROOT, "d"), dir);
	fsc_mkdir(m, dir, "a");
	fsc_mkdir(m, dir, "b");
	CHECK_OK(fsc_rmdir(&c.in, dir, "a"));
	CHECK_OK(fsc_rmdir(&c.in, dir, "b"));
	CHECK_INT_EQ(fsc_attr(&c.in, dir).nlink, 2);
	CHECK_OK(vc_commit(&c));
}

FSC_CASE(a_cached_mode_shows_no_later_secret)
{
	fs_ino dir = fsc_mkdir(m, ROOT, "d"), file = fsc_file(m, ROOT, "f", "public");
	struct view_case names, bytes;
	struct buf b = BUF_INIT;
	struct fs_file *f;

	vc_begin(&names, m);
	vc_begin(&bytes, m);
	CHECK_U64_EQ(fsc_ino(&names.in, ROOT, "d"), dir);
	f = fsc_open(&bytes.in, fsc_ino(&bytes.in, ROOT, "f"), FS_O_READ);
	set_mode(m, dir, 0700);
	fsc_file(m, dir, "secret", "");
	rewrite(m, file, "secret");
	CHECK_ERR(fsc_lookup(&names.in, dir, "secret"), ERR_CONFLICT);
	CHECK_ERR(fs_read(f, 0, 6, &b), ERR_CONFLICT);
	CHECK_ERR(vc_validate(&names), ERR_CONFLICT);
	CHECK_STR_EQ(names.text, "d;");
	fs_view_free(names.view);
	expect_conflict(&bytes, "f;");
	buf_release(&b);
}

FSC_CASE(moves_make_no_cycle)
{
	fs_ino a = fsc_mkdir(m, ROOT, "a"), b = fsc_mkdir(m, ROOT, "b"),
	       deep = fsc_mkdir(m, b, "c");
	struct fs_order before, after;
	struct view_case c;

	vc_begin(&c, m);
	CHECK_OK(fsc_rename(&c.in, ROOT, "a", deep, "a", 0)); /* it has not looked "b" up */
	CHECK_OK(fsc_rename(m, ROOT, "b", a, "b", 0));
	CHECK_ERR(vc_commit(&c), ERR_CONFLICT);
	CHECK_OK(fs__order_begin(m->fs, &before));
	vc_begin(&c, m);
	CHECK_OK(fsc_rename(&c.in, b, "c", ROOT, "c", 0));
	CHECK_OK(vc_commit(&c));
	CHECK_OK(fs__order_begin(m->fs, &after));
	CHECK_TRUE(after.version != before.version);
}

FSC_CASE(a_directory_keeps_a_time_that_was_set_last)
{
	fs_ino set = fsc_mkdir(m, ROOT, "set"), touched = fsc_mkdir(m, ROOT, "touched");
	struct fs_attr time = {.mtime_ns = 42};
	struct view_case c;

	vc_begin(&c, m);
	fsc_file(&c.in, set, "f", "");
	CHECK_OK(fs_setattr(c.in.fs, set, FS_SET_MTIME, &time, NULL));
	CHECK_OK(fs_setattr(c.in.fs, touched, FS_SET_MTIME, &time, NULL));
	fsc_file(&c.in, touched, "f", "");
	CHECK_OK(fiber_sleep(NS_PER_S));
	CHECK_OK(vc_commit(&c));
	CHECK_INT_EQ(fsc_attr(m, set).mtime_ns, 42);
	CHECK_U64_EQ((uint64_t)fsc_attr(m, touched).mtime_ns, m->x->stamp);
}

FSC_CASE(a_lock_outside_stops_the_commit)
{
	struct fs_lock l = {.kind = FS_LOCK_POSIX, .mode = FS_LOCK_EXCLUSIVE, .end = 9, .owner = 1};
	struct fsx_mount *other = fsx_mount_with(m->x, &(struct fs_options){.keep_locks = true});
	fs_ino db = fsc_file(m, ROOT, "db", "");
	struct view_case c;

	CHECK_OK(fs_lock_set(other->fs, db, &l, NULL));
	for (int held = 1; held >= 0; held--) {
		vc_begin(&c, m);
		l.owner = 1;
		CHECK_OK(fs_lock_set(c.in.fs, fsc_ino(&c.in, ROOT, "db"), &l, NULL));
		l.owner = 2;
		CHECK_ERR(fs_lock_set(c.in.fs, db, &l, NULL), ERR_WOULD_BLOCK);
		CHECK_OK(fs_lock_release(c.in.fs, db, l.kind, 1));
		CHECK_ERR(vc_commit(&c), held ? ERR_CONFLICT : 0);
		CHECK_STR_EQ(c.text, held ? "locked db;" : "");
		CHECK_OK(fs_lock_release(other->fs, db, l.kind, 1)); /* its delegation stays */
	}
}

FSC_CASE(a_file_that_is_open_outside_outlives_its_name)
{
	struct fsx_mount *other = fsx_mount(m->x);
	fs_ino a = fsc_file(m, ROOT, "a", "one"), b = fsc_file(m, ROOT, "b", "two");
	struct fs_file *here = fsc_open(m, a, FS_O_READ), *there = fsc_open(other, b, FS_O_READ);
	struct view_case c;

	vc_begin(&c, m);
	CHECK_OK(fsc_unlink(&c.in, ROOT, "a"));
	CHECK_OK(fsc_unlink(&c.in, ROOT, "b"));
	CHECK_OK(vc_commit(&c));
	fsc_idle(m);
	fsc_contents(m, a, "one");
	fsc_contents(other, b, "two");
	fs_file_close(here);
	fs_file_close(there);
	fsc_idle(m);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_BLOCK), 0);
}

FSC_CASE(open_writers_delay_the_commit)
{
	struct view_case c;
	struct fs_file *f;

	vc_begin(&c, m);
	f = fsc_open(&c.in, fsc_file(&c.in, ROOT, "f", ""), FS_O_WRITE);
	CHECK_ERR(vc_commit(&c), ERR_BUSY);
	fsc_write(f, 0, slice_str("late"));
	fs_file_close(f);
	CHECK_OK(vc_commit(&c));
	fsc_contents(m, fsc_ino(m, ROOT, "f"), "late");
}

FSC_CASE(new_contents_need_little_memory)
{
	fs_ino empty = fsc_file(m, ROOT, "empty", ""), small = fsc_file(m, ROOT, "small", "x"),
	       temp;
	struct view_case c;

	vc_begin_with(&c, m, &(struct fs_view_options){.bytes_max = 8ull * MIB});
	temp = fsc_file(&c.in, ROOT, "temp", "");
	CHECK_OK(fill(&c.in, temp, STRIPE_SIZE - 5ull * MIB, 10));
	CHECK_TRUE(fsx_count(m->x, FS_KIND_BLOCK) > 100);
	CHECK_OK(fsc_unlink(&c.in, ROOT, "temp"));
	fsc_idle(m);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_BLOCK), 1);
	CHECK_OK(fill(&c.in, empty, 0, 10));
	rewrite(&c.in, small, "y");
	CHECK_OK(fill(&c.in, small, 0, 10));
	CHECK_U64_EQ(fsc_attr(m, empty).size, 0);
	CHECK_OK(vc_commit(&c));
	CHECK_U64_EQ(fsc_attr(m, small).size, 10ull * MIB);
}

FSC_CASE(changed_blocks_beyond_the_cap_doom_the_view)
{
	fs_ino file = fsc_file(m, ROOT, "f", "x");
	struct view_case c;

	vc_begin_with(&c, m, &(struct fs_view_options){.bytes_max = 8ull * MIB});
	CHECK_ERR(fill(&c.in, file, 1, 10), ERR_LIMIT);
	CHECK_ERR(vc_commit(&c), ERR_LIMIT);
	fsc_contents(m, file, "x");
}

FSC_CASE(a_commit_that_grows_too_large_dooms_the_view_at_once)
{
	const struct fs_view_options o = {.bytes_max = 256ull * MIB, .commit_bytes_max = 4ull * MIB};
	fs_ino file = fsc_file(m, ROOT, "f", "x");
	struct fs_view_stats stats;
	struct view_case c;

	vc_begin_with(&c, m, &o);
	CHECK_OK(fill(&c.in, fsc_file(&c.in, ROOT, "new", ""), 0, 12)); /* it does not count */
	CHECK_OK(fill(&c.in, fsc_ino(&c.in, ROOT, "f"), 1, 3));
	CHECK_ERR(fill(&c.in, file, 4 * MIB, 3), ERR_LIMIT);
	fs_view_stats_get(c.view, &stats);
	CHECK_TRUE(stats.too_large);
	CHECK_ERR(vc_commit(&c), ERR_LIMIT);
	fsc_contents(m, file, "x");
}

FSC_CASE(names_count_towards_the_commit)
{
	const struct fs_view_options o = {.bytes_max = 256ull * MIB, .commit_bytes_max = MIB / 8};
	const struct fs_cred root = {0};
	struct view_case c;
	struct fs_attr a;
	unsigned made = 0;
	char name[16];
	int err = 0;

	vc_begin_with(&c, m, &o);
	for (; !err && made < 1000; made++) { /* about 300 bytes each */
		snprintf(name, sizeof(name), "%u", made);
		err = fs_mknod(c.in.fs, &root, ROOT, slice_str(name), S_IFREG | 0600, 0, &a);
	}
	CHECK_ERR(err, ERR_LIMIT);
	CHECK_TRUE(made > 300);
	CHECK_ERR(vc_commit(&c), ERR_LIMIT);
}

FSC_CASE(trouble_with_staged_data_dooms_the_view)
{
	static const int reasons[] = {ERR_NOSPACE, ERR_SESSION, ERR_CONFLICT};

	for (unsigned i = 0; i < 3; i++) {
		struct view_case c;
		fs_ino file;

		vc_begin_with(&c, m, &(struct fs_view_options){.bytes_max = 8ull * MIB});
		file = fsc_file(&c.in, ROOT, "f", "");
		CHECK_OK(fill(&c.in, file, 0, 8));
		fsc_idle(m);
		m->x->full = reasons[i] == ERR_NOSPACE;
		if (!m->x->full)
			CHECK_OK(fs__reap_now(m->fs, file, FS_REAP_STAGED));
		if (reasons[i] != ERR_CONFLICT)
			CHECK_ERR(fill(&c.in, file, 8ull * MIB, 8), reasons[i]);
		else
			CHECK_OK(fs_setattr(c.in.fs, file, FS_SET_SIZE,
					    &(struct fs_attr){.size = BLOCK_SIZE}, NULL));
		CHECK_ERR(vc_commit(&c), reasons[i]);
		m->x->full = false;
		fsc_idle(m);
		CHECK_U64_EQ(fsx_count(m->x, FS_KIND_BLOCK), 0);
	}
}

FSC_CASE(the_end_of_the_session_dooms_the_view)
{
	struct view_case c;

	vc_begin(&c, m);
	fsc_file(&c.in, ROOT, "f", "text");
	fsx_end_session(m);
	fsx_next_session(m);
	CHECK_ERR(vc_commit(&c), ERR_SESSION);
	CHECK_U64_EQ(fsc_ino(m, ROOT, "f"), 0);
	fsc_idle(m);
}

FSC_CASE(a_commit_without_an_answer_is_no_conflict)
{
	struct view_case c;

	vc_begin(&c, m);
	fsc_file(&c.in, ROOT, "f", "text");
	m->lose_reply = 1;
	CHECK_ERR(vc_commit(&c), ERR_OUTCOME);
	fsc_contents(m, fsc_ino(m, ROOT, "f"), "text");
}

FSC_CASE(the_diff_names_each_change_once)
{
	fs_ino dir = fsc_mkdir(m, ROOT, "d"), sub = fsc_mkdir(m, dir, "sub");
	static const char *const names[] = {"edited", "gone", "moved", "read", "replaced", "back"};
	struct view_case c;

	for (unsigned i = 0; i < 6; i++)
		fsc_file(m, dir, names[i], "text");
	fsc_file(m, sub, "f", "");
	vc_begin(&c, m);
	CHECK_U64_EQ(fsc_ino(&c.in, ROOT, "d"), dir);
	fsc_contents(&c.in, fsc_ino(&c.in, dir, "read"), "text");
	CHECK_STR_EQ(vc_diff(&c), "");
	rewrite(&c.in, fsc_ino(&c.in, dir, "edited"), "new");
	CHECK_OK(fs_setxattr(c.in.fs, fsc_ino(&c.in, dir, "edited"), slice_str("user.a"),
			     slice_str("b"), 0));
	CHECK_OK(fsc_unlink(&c.in, dir, "gone"));
	CHECK_OK(fsc_rename(&c.in, dir, "moved", fsc_mkdir(&c.in, ROOT, "new"), "here", 0));
	fsc_file(&c.in, dir, "temp", "new");
	CHECK_OK(fsc_rename(&c.in, dir, "temp", dir, "replaced", 0));
	CHECK_OK(fsc_rename(&c.in, dir, "back", dir, "away", 0));
	CHECK_OK(fsc_rename(&c.in, dir, "away", dir, "back", 0));
	CHECK_OK(fsc_unlink(&c.in, sub, "f"));
	CHECK_OK(fsc_rmdir(&c.in, dir, "sub"));
	set_mode(&c.in, ROOT, 0700);
	CHECK_STR_EQ(vc_diff(&c), "M ./;M d/edited;D d/gone;M d/replaced;D d/sub/;D d/sub/f;A new/;"
				  "R d/moved new/here;");
	CHECK_OK(vc_commit(&c));
}

FSC_CASE(a_directory_of_many_pages)
{
	fs_ino dir = fsc_mkdir(m, ROOT, "d");
	struct view_case stale, c;
	char name[16];

	for (unsigned i = 0; i < 2500; i++) {
		snprintf(name, sizeof(name), "%u", i);
		fsc_file(m, dir, name, "");
	}
	begin_changed(&stale, m, "1");
	vc_begin(&c, m);
	CHECK_INT_EQ(fsc_entries(&stale.in, fsc_ino(&stale.in, ROOT, "d")), 2500);
	CHECK_OK(vc_validate(&stale));
	for (unsigned i = 0; i < 2500; i++) {
		snprintf(name, sizeof(name), "%u", i);
		CHECK_OK(fsc_unlink(&c.in, dir, name));
	}
	CHECK_OK(fsc_rmdir(&c.in, ROOT, "d"));
	CHECK_OK(vc_commit(&c));
	expect_conflict(&stale, "d;");
	fsc_idle(m);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_INODE), 1);
}

FSC_CASE(a_listing_after_many_creates_is_one_fetch)
{
	fs_ino dir = fsc_mkdir(m, ROOT, "d");
	struct view_case c;
	uint64_t reads;
	char name[16];

	fsc_file(m, dir, "old", "");
	vc_begin(&c, m);
	for (unsigned i = 0; i < 100; i++) {
		snprintf(name, sizeof(name), "%u", i);
		fsc_file(&c.in, dir, name, "");
	}
	reads = m->x->reads;
	CHECK_INT_EQ(fsc_entries(&c.in, dir), 101);
	CHECK_U64_EQ(m->x->reads - reads, 2); /* and the look at the owner */
	CHECK_OK(vc_commit(&c));
}

FSC_CASE(a_refused_rmdir_depends_on_one_name)
{
	fs_ino dir = fsc_mkdir(m, ROOT, "d");
	struct view_case added, emptied;

	fsc_file(m, dir, "kept", "");
	begin_changed(&added, m, "1");
	begin_changed(&emptied, m, "2");
	CHECK_ERR(fsc_rmdir(&added.in, ROOT, "d"), ERR_NOT_EMPTY);
	CHECK_ERR(fsc_rmdir(&emptied.in, ROOT, "d"), ERR_NOT_EMPTY);
	fsc_file(m, dir, "other", "");
	CHECK_OK(vc_commit(&added));
	CHECK_OK(fsc_unlink(m, dir, "kept"));
	CHECK_OK(fsc_unlink(m, dir, "other"));
	expect_conflict(&emptied, "d/kept;");
}

FSC_CASE(stat_of_a_file_whose_holes_were_filled_is_no_change)
{
	fs_ino file = fsc_file(m, ROOT, "f", "");
	struct view_case c;
	struct fs_attr a;

	CHECK_OK(fill(m, file, MIB, 1));
	CHECK_OK(fill(m, file, 0, 1));
	vc_begin(&c, m);
	CHECK_OK(fs_stat(c.in.fs, file, &a));
	CHECK_OK(fs_stat(m->fs, file, &a));
	m->x->full = true; /* it writes nothing */
	CHECK_OK(vc_commit(&c));
	m->x->full = false;
}

FSC_CASE(a_file_that_is_sized_first_is_staged)
{
	fs_ino cut = fsc_file(m, ROOT, "cut", ""), allocated = fsc_file(m, ROOT, "allocated", "");
	struct view_case c;
	struct fs_file *f;

	vc_begin_with(&c, m, &(struct fs_view_options){.bytes_max = 8ull * MIB});
	CHECK_OK(fs_setattr(c.in.fs, cut, FS_SET_SIZE, &(struct fs_attr){.size = MIB}, NULL));
	CHECK_OK(fill(&c.in, cut, 0, 10));
	f = fsc_open(&c.in, allocated, FS_O_WRITE);
	CHECK_OK(fs_fallocate(f, 0, 0, MIB, NULL));
	fs_file_close(f);
	CHECK_OK(fill(&c.in, allocated, 0, 10));
	CHECK_OK(vc_commit(&c));
}

FSC_CASE(a_found_file_outlives_its_name)
{
	fs_ino files[2] = {fsc_file(m, ROOT, "old", "text")};
	struct buf b = BUF_INIT;
	struct view_case c;

	vc_begin(&c, m);
	files[1] = fsc_file(&c.in, ROOT, "new", "text");
	CHECK_OK(fsc_unlink(&c.in, ROOT, "old"));
	CHECK_OK(fsc_unlink(&c.in, ROOT, "new"));
	for (unsigned i = 0; i < 2; i++) {
		struct fs_file *f = fsc_open(&c.in, files[1 - i], FS_O_READ | FS_O_FOUND);

		fsc_idle(m);
		CHECK_OK(fs_read(f, 0, 4, &b));
		CHECK_SLICE_EQ(buf_slice(&b), slice_str("text"));
		fs_file_close(f);
	}
	CHECK_OK(vc_commit(&c));
	buf_release(&b);
}

FSC_CASE(a_full_store_takes_a_commit_that_frees_space)
{
	fs_ino file = fsc_file(m, ROOT, "f", "");
	struct view_case c;

	CHECK_OK(fill(m, file, 0, 1));
	m->x->full = true;
	vc_begin(&c, m);
	fs_file_close(fsc_open(&c.in, file, FS_O_WRITE | FS_O_TRUNC));
	CHECK_OK(vc_commit(&c));
	m->x->full = false;
}

FSC_CASE(an_ended_view_is_stale)
{
	fs_ino dir = fsc_mkdir(m, ROOT, "d");
	struct view_case c;

	vc_begin(&c, m);
	fsc_file(&c.in, dir, "f", "");
	CHECK_OK(fsc_lookup(&c.in, dir, "f"));
	CHECK_OK(fs_view_commit(c.view, &(struct fs_view_report){0}));
	CHECK_ERR(fsc_unlink(&c.in, dir, "f"), ERR_STALE);
	fs_view_free(c.view);
}

FSC_CASE(a_diff_has_a_limit)
{
	char name[FS_NAME_MAX + 1] = "";
	struct view_case c;
	fs_ino dir = ROOT;

	memset(name, 'x', FS_NAME_MAX);
	vc_begin_with(&c, m, &(struct fs_view_options){.bytes_max = MIB});
	for (unsigned i = 0; i < 400; i++)
		dir = fsc_mkdir(&c.in, dir, name);
	CHECK_ERR(fs_view_diff(c.view, NULL, NULL), ERR_LIMIT);
	CHECK_OK(vc_commit(&c));
}

static const struct check_test tests[] = {
	CHECK_TEST(changes_appear_with_one_write),
	CHECK_TEST(touch_gives_changes_the_time_of_the_commit),
	CHECK_TEST(a_lost_update_is_a_conflict),
	CHECK_TEST(a_first_attribute_conflicts_without_a_new_ctime),
	CHECK_TEST(phantoms_are_conflicts),
	CHECK_TEST(different_names_and_reads_of_others_do_not_conflict),
	CHECK_TEST(subdirectories_that_came_later_can_be_removed),
	CHECK_TEST(a_cached_mode_shows_no_later_secret),
	CHECK_TEST(moves_make_no_cycle),
	CHECK_TEST(a_directory_keeps_a_time_that_was_set_last),
	CHECK_TEST(a_lock_outside_stops_the_commit),
	CHECK_TEST(a_file_that_is_open_outside_outlives_its_name),
	CHECK_TEST(open_writers_delay_the_commit),
	CHECK_TEST(new_contents_need_little_memory),
	CHECK_TEST(changed_blocks_beyond_the_cap_doom_the_view),
	CHECK_TEST(a_commit_that_grows_too_large_dooms_the_view_at_once),
	CHECK_TEST(names_count_towards_the_commit),
	CHECK_TEST(trouble_with_staged_data_dooms_the_view),
	CHECK_TEST(the_end_of_the_session_dooms_the_view),
	CHECK_TEST(a_commit_without_an_answer_is_no_conflict),
	CHECK_TEST(the_diff_names_each_change_once),
	CHECK_TEST(a_directory_of_many_pages),
	CHECK_TEST(a_listing_after_many_creates_is_one_fetch),
	CHECK_TEST(a_refused_rmdir_depends_on_one_name),
	CHECK_TEST(stat_of_a_file_whose_holes_were_filled_is_no_change),
	CHECK_TEST(a_file_that_is_sized_first_is_staged),
	CHECK_TEST(a_found_file_outlives_its_name),
	CHECK_TEST(a_full_store_takes_a_commit_that_frees_space),
	CHECK_TEST(an_ended_view_is_stale),
	CHECK_TEST(a_diff_has_a_limit),
};
CHECK_MAIN(tests)
