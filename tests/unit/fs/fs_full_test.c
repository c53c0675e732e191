/* A store that takes no data: it is mounted, read, locked and emptied all the same. */
#include <stdio.h>

#include "fs/hold/hold.h"
#include "tests/lib/fs_case.h"

#define ROOT  FS_ROOT_INO
#define FILES 1000u /* more than one batch of orphans */

static void fill(struct fsx_mount *m)
{
	char name[16];

	for (unsigned i = 0; i < FILES; i++) {
		snprintf(name, sizeof(name), "f%u", i);
		(void)fsc_file(m, ROOT, name, "text");
	}
	m->x->full = true;
}

FSC_CASE(it_refuses_data)
{
	struct fs_file *f = fsc_open(m, fsc_file(m, ROOT, "f", "text"), FS_O_READ | FS_O_WRITE);

	m->x->full = true;
	CHECK_ERR(fs_write(f, 0, slice_str("more than there was"), NULL), ERR_NOSPACE);
	fs_file_close(f);
	fsc_contents(m, fsc_ino(m, ROOT, "f"), "text");
}

FSC_CASE(it_is_mounted_and_emptied)
{
	struct fsx_mount *n;
	char name[16];

	fill(m);
	n = fsx_mount(m->x); /* formats, too, and finds that it need not */
	for (unsigned i = 0; i < FILES; i++) {
		snprintf(name, sizeof(name), "f%u", i);
		CHECK_OK(fsc_unlink(n, ROOT, name));
	}
	fsc_idle(n);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_INODE), 1);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_REAP), 0);
}

FSC_CASE(many_files_that_are_open_elsewhere_are_kept)
{
	static struct fs_file *open[FILES];
	struct fsx_mount *n = fsx_mount(m->x);
	char name[16];

	fill(m);
	for (unsigned i = 0; i < FILES; i++) {
		snprintf(name, sizeof(name), "f%u", i);
		open[i] = fsc_open(n, fsc_ino(n, ROOT, name), FS_O_READ);
		CHECK_OK(fsc_unlink(m, ROOT, name));
	}
	fsc_idle(m);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_HOLD), FILES);
	for (unsigned i = 0; i < FILES; i++)
		fs_file_close(open[i]);
	fsc_idle(n);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_INODE), 1);
}

FSC_CASE(a_large_file_is_truncated)
{
	fs_ino f = fsc_file(m, ROOT, "f", "text");
	struct fs_attr large = {.size = 1u << 30}, empty = {0}, out;

	CHECK_OK(fs_setattr(m->fs, f, FS_SET_SIZE, &large, &out));
	m->x->full = true;
	CHECK_OK(fs_setattr(m->fs, f, FS_SET_SIZE, &empty, &out));
	fsc_idle(m);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_REAP), 0);
}

FSC_CASE(files_are_locked)
{
	struct fs_lock l = {.kind = FS_LOCK_POSIX, .mode = FS_LOCK_EXCLUSIVE, .end = UINT64_MAX,
			    .owner = 1};
	struct fs_lock_wait w = {0};
	fs_ino f = fsc_file(m, ROOT, "f", "text");

	m->x->full = true;
	CHECK_OK(fs_lock_set(m->fs, f, &l, &w));
	l.mode = FS_LOCK_NONE;
	CHECK_OK(fs_lock_set(m->fs, f, &l, &w));
}

static const struct check_test tests[] = {
	CHECK_TEST(it_refuses_data),
	CHECK_TEST(it_is_mounted_and_emptied),
	CHECK_TEST(many_files_that_are_open_elsewhere_are_kept),
	CHECK_TEST(a_large_file_is_truncated),
	CHECK_TEST(files_are_locked),
};
CHECK_MAIN(tests)
