/* Pending changes of a mount with cache_close. */
#include <stdio.h>

#include "base/bytes.h"
#include "fs/rights/acl.h"
#include "tests/lib/pending_case.h"
#include "tests/lib/view_case.h"

static int put_how(const char *text, struct fs_write_how how)
{
	return fs_write_how(r.f, 0, slice_str(text), &how, NULL);
}

static void change(struct fsx_mount *by, unsigned set, struct fs_attr in)
{
	CHECK_OK(fs_setattr(by->fs, r.ino, set, &in, NULL));
}

static struct fs_stats stats(void)
{
	struct fs_stats s;

	fs_stats_get(r.c->fs, &s);
	return s;
}

static void check_same(struct fs_attr a, struct fs_attr b)
{
	CHECK_U64_EQ(a.size, b.size);
	CHECK_U64_EQ(a.mode, b.mode);
	CHECK_TRUE(a.uid == b.uid && a.gid == b.gid);
	CHECK_TRUE(a.atime_ns == b.atime_ns && a.mtime_ns == b.mtime_ns &&
		   a.ctime_ns == b.ctime_ns);
}

static int sync_f(void)
{
	return fs_fsync(r.f);
}

static int put_mib(void)
{
	return fs_write(r.f, 2 * sizeof(mib), slice_of(mib, sizeof(mib)), NULL);
}

/* ---- gathering ---- */

PENDING_CASE(cp_a_is_one_transaction)
{
	uint8_t acl[28] = {2, 0, 0, 0, 1, 0, 7, [12] = 4, 0, 4, [20] = 0x20}; /* u:rwx g:r o: */
	uint64_t writes = m->x->writes, version = fsc_attr(m, r.ino).data_version;
	struct fs_attr shown;

	for (size_t at = 8; at < sizeof(acl); at += 8)
		le32_put(acl + at, UINT32_MAX);
	CHECK_OK(put(r.f, 0, "one "));
	CHECK_OK(put(r.f, 4, "two"));
	change(r.c, FS_SET_ATIME | FS_SET_MTIME, (struct fs_attr){.atime_ns = 5, .mtime_ns = -7});
	change(r.c, FS_SET_UID | FS_SET_GID, (struct fs_attr){.uid = 3, .gid = 4});
	CHECK_OK(fs_setxattr(r.c->fs, r.ino, slice_str(FS_X_ACL_ACCESS), slice_of(acl, 28), 0));
	CHECK_OK(fs_lookup(r.c->fs, ROOT, slice_str("f"), &shown));
	CHECK_TRUE(shown.size == 7 && shown.mtime_ns == -7 && shown.uid == 3);
	CHECK_U64_EQ(shown.mode, S_IFREG | 0740);
	CHECK_TRUE(stats().pending_bytes == 7 && stats().pending_files == 1);
	CHECK_U64_EQ(m->x->writes, writes);
	CHECK_OK(fs_flush(r.f));
	CHECK_U64_EQ(m->x->writes, writes + 1);
	check_same(fsc_attr(m, r.ino), shown);
	CHECK_U64_EQ(fsc_attr(m, r.ino).data_version, version + 1);
	CHECK_TRUE(r.events[FS_FLUSH_BEGUN] == 1 && r.events[FS_FLUSH_WROTE] == 1);
	CHECK_TRUE(stats().pending_bytes == 0 && stats().pending_files == 0 &&
		   stats().flushes == 1);
	fsc_contents(m, r.ino, "one two");
}

PENDING_CASE(a_second_or_a_mebibyte_is_enough)
{
	CHECK_OK(put(r.f, 0, "x"));
	CHECK_OK(fiber_sleep(FS_PENDING_NS - STEP));
	CHECK_OK(put(r.f, 1, "y"));
	CHECK_U64_EQ(fsc_attr(m, r.ino).size, 0);
	CHECK_OK(fiber_sleep(2 * STEP));
	fsc_contents(m, r.ino, "xy");
	for (size_t at = 0; at < sizeof(mib); at += 4096)
		fsc_write(r.f, at, slice_of(mib, 4096));
	CHECK_OK(fiber_sleep(STEP));
	CHECK_U64_EQ(fsc_attr(m, r.ino).size, sizeof(mib));
	CHECK_U64_EQ(r.sent, 2);
}

PENDING_CASE(any_handle_waits_for_all_of_them)
{
	struct fs_file *reader = fsc_open(r.c, r.ino, FS_O_READ);

	CHECK_OK(put(r.f, 0, "a"));
	CHECK_OK(fs_fsync(reader));
	fsc_contents(m, r.ino, "a");
	CHECK_OK(put(r.f, 1, "b"));
	CHECK_OK(fs_flush(reader));
	fsc_contents(m, r.ino, "ab");
}

/* Many places, stripes and overlaps: as the same writes on a default mount. */
PENDING_CASE(scattered_writes_match_a_default_mount)
{
	struct fs_file *twin = fsc_open(m, fsc_file(m, ROOT, "twin", ""), RW);
	struct buf a = BUF_INIT, b = BUF_INIT;

	for (unsigned i = 0; i < 1500; i++) {
		uint64_t stripe = 1 + fsx_random(m->x) % (i < 700 ? 1 : 40);
		uint64_t at = stripe * STRIPE_SIZE - 40000 + fsx_random(m->x) % 80000;
		size_t len = 1 + fsx_random(m->x) % (i % 7 ? 300 : 9000);

		memset(mib, (int)i, len);
		fsc_write(r.f, at, slice_of(mib, len));
		fsc_write(twin, at, slice_of(mib, len));
	}
	for (uint64_t stripe = 1; stripe <= 40; stripe++) {
		CHECK_OK(fs_read(r.f, stripe * STRIPE_SIZE - 50000, 100000, &a));
		CHECK_OK(fs_read(twin, stripe * STRIPE_SIZE - 50000, 100000, &b));
		CHECK_SLICE_EQ(buf_slice(&a), buf_slice(&b));
	}
	CHECK_TRUE(r.sent < 200);
	buf_release(&a);
	buf_release(&b);
}

static int getattr_size(void)
{
	return (int)fsc_attr(r.c, r.ino).size;
}

static int lookup_size(void)
{
	struct fs_attr a;

	CHECK_OK(fs_lookup(r.c->fs, ROOT, slice_str("f"), &a));
	return (int)a.size;
}

static int stat_size(void)
{
	struct fs_attr a;

	CHECK_OK(fs_stat(r.c->fs, r.ino, &a));
	return (int)a.size;
}

PENDING_CASE(an_answer_that_a_flush_overtakes_misses_nothing)
{
	int (*const looks[])(void) = {getattr_size, lookup_size, stat_size};
	struct call k;

	fsc_idle(m); /* no other read is under way */
	for (int i = 0; i < 3; i++) {
		CHECK_OK(put(r.f, (uint64_t)i, "x"));
		r.hold_answer = true;
		begin_blocked(&k, looks[i]);
		CHECK_OK(fs_fsync(r.f));
		r.hold_answer = false;
		CHECK_INT_EQ(result_of(&k), i + 1);
	}
}

PENDING_CASE(pending_data_has_blocks)
{
	struct fs_attr a;

	change(m, FS_SET_SIZE, (struct fs_attr){.size = 10 * BLOCK_SIZE});
	CHECK_OK(put(r.f, 0, "x"));
	CHECK_OK(fs_stat(r.c->fs, r.ino, &a));
	CHECK_U64_EQ(a.blocks, 1); /* tar takes a file without blocks for one hole */
}

PENDING_CASE(calls_on_the_data_flush_first)
{
	struct fs_file *other = dirty_file(ROOT, "other");
	struct fs_data data = {0};
	uint64_t n;

	CHECK_OK(put(r.f, 0, "read"));
	fsc_contents(r.c, r.ino, "read");
	CHECK_OK(put(r.f, 4, "!"));
	CHECK_OK(fs_read_cached(r.f, 0, 9, false, &data));
	CHECK_U64_EQ(data.len, 5);
	buf_release(&data.own);
	CHECK_OK(put(r.f, 5, "?"));
	CHECK_OK(fs_seek(r.c->fs, r.ino, 0, true, &n));
	CHECK_U64_EQ(n, 6);
	CHECK_OK(put(r.f, 0, "truncated"));
	change(r.c, FS_SET_SIZE, (struct fs_attr){.size = 5});
	fsc_contents(r.c, r.ino, "trunc");
	CHECK_OK(put(r.f, 0, "XXXXXX"));
	CHECK_OK(fs_copy_range(other, 0, r.f, 0, 99, NULL, &n));
	fsc_contents(r.c, r.ino, "otherX");
	CHECK_OK(put(r.f, 0, "punched"));
	CHECK_OK(fs_fallocate(r.f, FS_FALLOC_ZERO_RANGE, 0, 7, NULL));
	CHECK_U64_EQ(stats().pending_files, 0);
	CHECK_OK(put(r.f, 0, "gone"));
	fs_file_close(fsc_open(r.c, r.ino, RW | FS_O_TRUNC));
	fsc_idle(m);
	fsc_contents(m, r.ino, "");
}

PENDING_CASE(some_writes_go_through_behind_the_others)
{
	CHECK_OK(put(r.f, 0, "....."));
	CHECK_OK(put_how("page", (struct fs_write_how){.within = true}));
	fsc_contents(m, r.ino, "page.");
	CHECK_OK(put(r.f, 5, "-"));
	CHECK_OK(put_how("end", (struct fs_write_how){.append = true}));
	fsc_contents(m, r.ino, "page.-end");
	CHECK_OK(put(r.f, 0, "xxxxx"));
	CHECK_OK(put_how("sync", (struct fs_write_how){.through = true}));
	fsc_contents(m, r.ino, "syncx-end");
}

/* ---- attributes ---- */

PENDING_CASE(the_call_chooses_the_times)
{
	int64_t ahead = (int64_t)env_wall_ns(&m->x->env) + (int64_t)NS_PER_S / 2;
	struct fs_attr a;

	change(r.c, FS_SET_CTIME, (struct fs_attr){.ctime_ns = ahead}); /* a fast clock has */
	change(r.c, FS_SET_MTIME, (struct fs_attr){.mtime_ns = 1});
	CHECK_OK(put(r.f, 0, "x"));
	a = fsc_attr(r.c, r.ino);
	CHECK_TRUE(a.ctime_ns > ahead + 1 && a.mtime_ns == a.ctime_ns);
	CHECK_OK(fiber_sleep(2 * FS_PENDING_NS));
	check_same(fsc_attr(m, r.ino), a);
}

PENDING_CASE(a_ctime_far_ahead_does_not_stop_the_times)
{
	int64_t ahead = (int64_t)env_wall_ns(&m->x->env) + 3600 * (int64_t)NS_PER_S, first;

	change(r.c, FS_SET_CTIME, (struct fs_attr){.ctime_ns = ahead});
	CHECK_OK(put(r.f, 0, "x"));
	first = fsc_attr(r.c, r.ino).mtime_ns;
	CHECK_OK(fiber_sleep(2 * NS_PER_S));
	CHECK_OK(put(r.f, 0, "y"));
	CHECK_TRUE(fsc_attr(r.c, r.ino).mtime_ns >= first + (int64_t)NS_PER_S);
}

PENDING_CASE(ctime_never_goes_back)
{
	int64_t later;

	CHECK_OK(put(r.f, 0, "x"));
	CHECK_OK(fiber_sleep(STEP));
	CHECK_OK(fsc_link(m, r.ino, ROOT, "g"));
	later = fsc_attr(m, r.ino).ctime_ns;
	CHECK_OK(fs_fsync(r.f));
	CHECK_TRUE(fsc_attr(m, r.ino).ctime_ns == later);
}

PENDING_CASE(attributes_wait_only_for_a_close_to_come)
{
	change(r.c, FS_SET_MODE, (struct fs_attr){.mode = 0600});
	CHECK_U64_EQ(fsc_attr(m, r.ino).mode & 07777, 0644);
	CHECK_OK(fs_flush(r.f));
	CHECK_U64_EQ(r.events[FS_FLUSH_SET], 1);
	change(r.c, FS_SET_MODE, (struct fs_attr){.mode = 0400}); /* before the RELEASE */
	CHECK_U64_EQ(fsc_attr(m, r.ino).mode & 07777, 0400);
}

static bool in_no_group(void *ctx, uint32_t gid)
{
	(void)ctx;
	(void)gid;
	return false;
}

static const struct fs_writer owner = {.in_group = in_no_group, .uid = 1000, .gid = 7};

PENDING_CASE(privileges_never_wait)
{
	CHECK_OK(put(r.f, 0, "a"));
	change(r.c, FS_SET_MODE, (struct fs_attr){.mode = 04755});
	CHECK_U64_EQ(fsc_attr(m, r.ino).mode & 07777, 04755);
	CHECK_OK(put_how("b", (struct fs_write_how){.writer = &owner}));
	CHECK_U64_EQ(fsc_attr(m, r.ino).mode & 07777, 0755);
	CHECK_OK(put(r.f, 0, "c"));
	CHECK_OK(fs_setxattr(r.c->fs, r.ino, slice_str(FS_X_CAPABILITY), slice_str("cap"), 0));
	fsc_contents(m, r.ino, "c");
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_XATTR), 1);
	CHECK_OK(put(r.f, 0, "d"));
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_XATTR), 0);
}

PENDING_CASE(a_flush_removes_privileges_that_came_meanwhile)
{
	CHECK_OK(put_how("user", (struct fs_write_how){.writer = &owner}));
	change(m, FS_SET_MODE, (struct fs_attr){.mode = 06744});
	CHECK_OK(fs_setxattr(m->fs, r.ino, slice_str(FS_X_CAPABILITY), slice_str("cap"), 0));
	CHECK_OK(put(r.f, 4, "root")); /* must not lend its rights to the bytes before */
	CHECK_OK(fs_fsync(r.f));
	CHECK_U64_EQ(fsc_attr(m, r.ino).mode & 07777, 0744);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_XATTR), 0);
	change(r.c, FS_SET_UID, (struct fs_attr){.uid = 0});
	change(m, FS_SET_MODE, (struct fs_attr){.mode = 04755});
	CHECK_OK(fs_fsync(r.f));
	CHECK_U64_EQ(fsc_attr(m, r.ino).mode & 07777, 0755);
}

PENDING_CASE(a_chmod_needs_the_owner_that_it_saw)
{
	const struct fs_attr in = {.mode = 0666};

	CHECK_OK(fs_setattr_by(r.c->fs, r.ino, FS_SET_MODE, &in, &owner, NULL));
	change(m, FS_SET_MODE, (struct fs_attr){.mode = 0600});
	CHECK_OK(fs_fsync(r.f));
	CHECK_U64_EQ(fsc_attr(m, r.ino).mode & 07777, 0666);
	CHECK_OK(fs_setattr_by(r.c->fs, r.ino, FS_SET_MODE, &in, &owner, NULL));
	change(m, FS_SET_UID | FS_SET_MODE, (struct fs_attr){.uid = 0, .mode = 0600});
	CHECK_ERR(fs_fsync(r.f), ERR_IO);
	CHECK_U64_EQ(fsc_attr(m, r.ino).mode & 07777, 0600);
}

/* ---- order and bounds ---- */

PENDING_CASE(one_flies_while_the_next_fills)
{
	struct call k;

	r.hold_flushes = true;
	fsc_write(r.f, 0, slice_of(mib, sizeof(mib)));
	fsc_write(r.f, sizeof(mib), slice_of(mib, sizeof(mib)));
	begin_blocked(&k, put_mib);
	CHECK_U64_EQ(r.flying, 1);
	CHECK_U64_EQ(stats().pending_bytes, 2 * sizeof(mib));
	r.hold_flushes = false;
	CHECK_OK(result_of(&k));
	CHECK_U64_EQ(fsc_attr(m, r.ino).size, 3 * sizeof(mib));
}

static struct fs_file *numbered_file(unsigned i)
{
	char name[16];

	snprintf(name, sizeof(name), "n%u", i);
	return fsc_open(r.c, fsc_file(r.c, ROOT, name, ""), RW);
}

static void fill_the_mount(struct fsx_mount *m, unsigned files, size_t len)
{
	r.hold_flushes = true;
	for (unsigned i = 0; i < files; i++)
		fsc_write(numbered_file(i), 0, slice_of(mib, len));
	CHECK_OK(put(r.f, 0, "through"));
	fsc_contents(m, r.ino, "through");
	CHECK_U64_EQ(stats().pending_bytes, files * len);
	r.hold_flushes = false;
}

PENDING_CASE(the_bytes_of_a_mount_are_bounded)
{
	fill_the_mount(m, FS_PENDING_BYTES_MAX / sizeof(mib), sizeof(mib));
}

PENDING_CASE(the_files_of_a_mount_are_bounded)
{
	fill_the_mount(m, FS_PENDING_FILES_MAX, 1);
}

PENDING_CASE(a_flush_outlives_those_who_wait)
{
	struct call k;

	r.hold_flushes = true;
	CHECK_OK(put(r.f, 0, "x"));
	begin_blocked(&k, sync_f);
	fiber_interrupt(k.fiber);
	CHECK_ERR(result_of(&k), ERR_INTERRUPTED);
	r.c->fs->o.flush_wait_ns = NS_PER_S;
	CHECK_ERR(fs_flush(r.f), ERR_TIMEOUT);
	r.hold_flushes = false;
	CHECK_OK(fs_fsync(r.f));
	fsc_contents(m, r.ino, "x");
	CHECK_U64_EQ(r.sent, 1);
}

/* ---- names, views ---- */

PENDING_CASE(a_new_name_shows_the_data)
{
	fs_ino inner = fs_file_ino(dirty_file(fsc_mkdir(m, ROOT, "d"), "inner"));

	CHECK_OK(put(r.f, 0, "a"));
	CHECK_OK(fsc_rename(r.c, ROOT, "f", ROOT, "g", 0));
	fsc_contents(m, r.ino, "a");
	CHECK_OK(put(r.f, 0, "b"));
	CHECK_OK(fsc_link(r.c, r.ino, ROOT, "h"));
	fsc_contents(m, r.ino, "b");
	CHECK_OK(put(r.f, 0, "c"));
	fsc_file(m, ROOT, "x", "");
	CHECK_OK(fsc_rename(r.c, ROOT, "x", ROOT, "g", FS_RENAME_EXCHANGE));
	fsc_contents(m, r.ino, "c");
	fsc_contents(m, inner, "");
	CHECK_OK(fsc_rename(r.c, ROOT, "d", ROOT, "e", 0));
	fsc_contents(m, inner, "inner");
}

PENDING_CASE(nobody_reaps_a_file_with_pending_changes)
{
	r.hold_flushes = true;
	CHECK_OK(put(r.f, 0, "x"));
	fs_file_close(r.f);
	CHECK_OK(fsc_unlink(m, ROOT, "f"));
	CHECK_OK(fiber_sleep(5 * NS_PER_S));
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_INODE), 2);
	r.hold_flushes = false;
	fsc_idle(m);
	CHECK_TRUE(stats().flushes == 1 && stats().lost_files == 0);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_INODE), 1);
}

PENDING_CASE(a_view_sees_them_and_conflicts_with_them)
{
	struct view_case v;

	CHECK_OK(put(r.f, 0, "before"));
	vc_begin(&v, r.c);
	fsc_contents(&v.in, r.ino, "before");
	fsc_file(&v.in, ROOT, "copy", "before");
	CHECK_OK(put(r.f, 0, "during"));
	CHECK_ERR(vc_commit(&v), ERR_CONFLICT);
	CHECK_U64_EQ(fsc_ino(m, ROOT, "copy"), 0);
}

/* ---- failures ---- */

PENDING_CASE(a_failure_stays_with_every_open_writer)
{
	struct fs_file *second = fsc_open(r.c, r.ino, RW), *late;
	struct fs_file *reader = fsc_open(r.c, r.ino, FS_O_READ);

	CHECK_OK(put(r.f, 0, "lost"));
	m->x->full = true;
	CHECK_OK(fiber_sleep(2 * FS_PENDING_NS));
	m->x->full = false;
	CHECK_TRUE(r.events[FS_FLUSH_FAILED] == 1 && stats().lost_files == 1);
	CHECK_U64_EQ(fsc_attr(r.c, r.ino).size, 0);
	for (int i = 0; i < 2; i++) {
		CHECK_ERR(put(second, 0, "x"), ERR_NOSPACE);
		CHECK_ERR(fs_fallocate(second, 0, 0, 1, NULL), ERR_NOSPACE);
		CHECK_ERR(fs_fsync(reader), ERR_NOSPACE);
		CHECK_ERR(fs_flush(r.f), ERR_NOSPACE);
		CHECK_OK(fs_flush(reader));
	}
	CHECK_ERR(fsc_rename(r.c, ROOT, "f", ROOT, "g", 0), ERR_NOSPACE);
	CHECK_ERR(fsc_link(r.c, r.ino, ROOT, "g"), ERR_NOSPACE);
	late = fsc_open(r.c, r.ino, RW);
	CHECK_OK(put(late, 0, "new"));
	fsc_contents(m, r.ino, "new"); /* the store was full a moment ago */
	fs_file_close(second);
	fs_file_close(r.f);
	CHECK_OK(fs_fsync(late));
}

PENDING_CASE(no_set_id_mode_follows_a_lost_chown)
{
	const struct fs_attr setid = {.mode = 04755, .size = 9};

	change(r.c, FS_SET_UID, (struct fs_attr){.uid = 3});
	r.c->lose_outcome = 1;
	CHECK_ERR(fs_setattr(r.c->fs, r.ino, FS_SET_MODE, &setid, NULL), ERR_IO);
	CHECK_ERR(fs_setattr(r.c->fs, r.ino, FS_SET_SIZE, &setid, NULL), ERR_IO);
	CHECK_ERR(fs_setxattr(r.c->fs, r.ino, slice_str(FS_X_CAPABILITY), slice_str("c"), 0),
		  ERR_IO);
	CHECK_U64_EQ(fsc_attr(m, r.ino).mode & 07777, 0644);
	change(r.c, FS_SET_SIZE, (struct fs_attr){.size = 0});
}

PENDING_CASE(a_loss_outlives_its_writer)
{
	struct fs_file *again = dirty_file(ROOT, "again");
	fs_ino emptied = fs_file_ino(again);

	CHECK_OK(put(r.f, 0, "x"));
	m->x->full = true;
	CHECK_ERR(fs_flush(r.f), ERR_NOSPACE);
	CHECK_ERR(fs_flush(again), ERR_NOSPACE);
	m->x->full = false;
	fs_file_close(r.f);
	fs_file_close(again);
	CHECK_ERR(fsc_rename(r.c, ROOT, "f", ROOT, "g", 0), ERR_NOSPACE);
	CHECK_OK(fsc_rename(r.c, ROOT, "f", ROOT, "g", 0));
	CHECK_OK(fs_fsync(fsc_open(r.c, emptied, RW | FS_O_TRUNC)));
}

static void lose_and_close(void)
{
	r.c->lose_outcome = 1;
	CHECK_ERR(fs_flush(r.f), ERR_IO);
	fs_file_close(r.f);
}

PENDING_CASE(a_truncation_does_not_make_up_for_a_lost_chmod)
{
	change(r.c, FS_SET_MODE, (struct fs_attr){.mode = 0600});
	lose_and_close();
	CHECK_U64_EQ(fsc_attr(m, r.ino).mode & 07777, 0644);
	CHECK_ERR(fs_file_open(r.c->fs, r.ino, RW | FS_O_TRUNC, &r.f), ERR_IO);
	CHECK_OK(fs_file_open(r.c->fs, r.ino, RW | FS_O_TRUNC, &r.f));
}

PENDING_CASE(a_truncation_that_fails_forgets_no_loss)
{
	CHECK_OK(put(r.f, 0, "x"));
	lose_and_close();
	r.c->lose_outcome = 1;
	CHECK_ERR(fs_setattr(r.c->fs, r.ino, FS_SET_SIZE, &(struct fs_attr){0}, NULL), ERR_OUTCOME);
	CHECK_ERR(fsc_rename(r.c, ROOT, "f", ROOT, "g", 0), ERR_IO);
	CHECK_U64_EQ(fsc_ino(m, ROOT, "g"), 0);
}

PENDING_CASE(a_rename_fails_with_its_flush)
{
	dirty_file(fsc_mkdir(m, ROOT, "d"), "inner");
	CHECK_OK(put(r.f, 0, "x"));
	m->x->full = true;
	CHECK_ERR(fsc_rename(r.c, ROOT, "f", ROOT, "g", 0), ERR_NOSPACE);
	CHECK_ERR(fsc_rename(r.c, ROOT, "d", ROOT, "e", 0), ERR_NOSPACE);
	m->x->full = false;
	CHECK_U64_EQ(r.sent, 4); /* two flushes, each once more as an overwrite */
}

static int space(void *ctx, uint64_t *total, uint64_t *free, uint64_t *least)
{
	(void)ctx;
	*total = *free = UINT32_MAX;
	*least = r.free_bytes;
	return 0;
}

PENDING_CASE(near_a_full_disk_writes_go_through)
{
	r.c->fs->b.space = space;
	r.free_bytes = FS_PENDING_BYTES_MAX / 2;
	CHECK_OK(put(r.f, 0, "a")); /* asks */
	CHECK_OK(fiber_sleep(STEP));
	CHECK_OK(put(r.f, 1, "b"));
	fsc_contents(m, r.ino, "ab");
}

/* Others may have filled the disk since. */
PENDING_CASE(old_figures_of_a_small_disk_are_not_trusted)
{
	struct fs_statfs s;

	r.c->fs->b.space = space;
	r.free_bytes = 4 * FS_PENDING_BYTES_MAX;
	CHECK_OK(fs_statfs(r.c->fs, &s));
	CHECK_FALSE(fs__space_is_short(r.c->fs, FS_PENDING_BYTES_MAX));
	r.c->fs->space.written += r.free_bytes;
	CHECK_TRUE(fs__space_is_short(r.c->fs, FS_PENDING_BYTES_MAX));
	r.c->fs->space.written = 0;
	CHECK_OK(fiber_sleep(NS_PER_S));
	CHECK_OK(put(r.f, 0, "a"));
	fsc_contents(m, r.ino, "a");
}

PENDING_CASE(nothing_follows_an_unknown_outcome)
{
	struct call k;

	r.hold_flushes = true;
	CHECK_OK(put(r.f, 0, "first"));
	begin_blocked(&k, sync_f);
	CHECK_OK(put(r.f, 0, "second"));
	r.c->lose_outcome = 1;
	r.c->outcome_done = true;
	r.hold_flushes = false;
	CHECK_ERR(result_of(&k), ERR_IO);
	fsc_idle(m);
	CHECK_U64_EQ(r.sent, 1);
	fsc_contents(m, r.ino, "first");
}

PENDING_CASE(a_rescue_drops_them)
{
	CHECK_OK(put(r.f, 0, "lost"));
	fs__rescued(r.c->fs);
	fsx_next_session(r.c);
	CHECK_ERR(fs_flush(r.f), ERR_IO);
	fsc_contents(m, r.ino, "");
}

PENDING_CASE(the_end_flushes_or_counts_the_loss)
{
	CHECK_OK(put(r.f, 0, "kept"));
	CHECK_U64_EQ(fs_flush_last(r.c->fs, NS_PER_S), 0);
	r.hold_flushes = true;
	CHECK_OK(put(r.f, 0, "lost"));
	dirty_file(ROOT, "other");
	CHECK_U64_EQ(fs_flush_last(r.c->fs, NS_PER_S), 2);
	CHECK_U64_EQ(r.events[FS_FLUSH_FAILED], 2);
	fsc_contents(m, r.ino, "kept");
}

static const struct check_test tests[] = {
	CHECK_TEST(cp_a_is_one_transaction),
	CHECK_TEST(a_second_or_a_mebibyte_is_enough),
	CHECK_TEST(any_handle_waits_for_all_of_them),
	CHECK_TEST(scattered_writes_match_a_default_mount),
	CHECK_TEST(an_answer_that_a_flush_overtakes_misses_nothing),
	CHECK_TEST(pending_data_has_blocks),
	CHECK_TEST(calls_on_the_data_flush_first),
	CHECK_TEST(some_writes_go_through_behind_the_others),
	CHECK_TEST(the_call_chooses_the_times),
	CHECK_TEST(a_ctime_far_ahead_does_not_stop_the_times),
	CHECK_TEST(ctime_never_goes_back),
	CHECK_TEST(attributes_wait_only_for_a_close_to_come),
	CHECK_TEST(privileges_never_wait),
	CHECK_TEST(a_flush_removes_privileges_that_came_meanwhile),
	CHECK_TEST(a_chmod_needs_the_owner_that_it_saw),
	CHECK_TEST(one_flies_while_the_next_fills),
	CHECK_TEST(the_bytes_of_a_mount_are_bounded),
	CHECK_TEST(the_files_of_a_mount_are_bounded),
	CHECK_TEST(a_flush_outlives_those_who_wait),
	CHECK_TEST(a_new_name_shows_the_data),
	CHECK_TEST(nobody_reaps_a_file_with_pending_changes),
	CHECK_TEST(a_view_sees_them_and_conflicts_with_them),
	CHECK_TEST(a_failure_stays_with_every_open_writer),
	CHECK_TEST(no_set_id_mode_follows_a_lost_chown),
	CHECK_TEST(a_loss_outlives_its_writer),
	CHECK_TEST(a_truncation_does_not_make_up_for_a_lost_chmod),
	CHECK_TEST(a_truncation_that_fails_forgets_no_loss),
	CHECK_TEST(a_rename_fails_with_its_flush),
	CHECK_TEST(near_a_full_disk_writes_go_through),
	CHECK_TEST(old_figures_of_a_small_disk_are_not_trusted),
	CHECK_TEST(nothing_follows_an_unknown_outcome),
	CHECK_TEST(a_rescue_drops_them),
	CHECK_TEST(the_end_flushes_or_counts_the_loss),
};
CHECK_MAIN(tests)
