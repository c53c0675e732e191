/* Backups of a volume in which a tenant has forged inodes. */
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tests/lib/fs_damage.h"
#include "tools/backup/backup_internal.h"

#define ROOT FS_ROOT_INO

static struct msg why;
static struct backup_progress progress;

static int to_file(void *ctx, struct slice data, struct msg *m)
{
	(void)m;
	return write(*(int *)ctx, data.p, data.len) == (ssize_t)data.len ? 0 : ERR_IO;
}

static struct backup_file backup(struct fsx_mount *m, const struct backup_file *base)
{
	struct backup_file f = {.name = "archive", .fd = memfd_create("archive", 0)};
	struct backup_job j = {m->fs, ROOT, .base = base, .write = to_file, .ctx = &f.fd};

	j.head.id = base ? 2 : 1;
	j.scratch = memfd_create("scratch", 0);
	j.progress = &progress;
	CHECK_OK(backup_write(&j, &why));
	close(j.scratch);
	CHECK_OK(backup_open(&f, &progress, &why));
	return f;
}

/* Each file gets one wrong field of 8 bytes, in two generations. */
static void forge_and_restore(void *arg)
{
	static const uint64_t values[] = {0, UINT64_MAX, 1ull << 63, 1ull << 40, INT64_MAX};
	static const uint32_t types[] = {S_IFREG, S_IFDIR, S_IFLNK, S_IFCHR, S_IFIFO};
	struct fsx_mount *m = arg;
	fs_ino top = fsc_volume(m, "vol", VOLUME_FIRST), inos[400];
	struct backup_file f[2];
	struct backup_selection all = {.files = f, .count = 2, .path = "", .progress = &progress};
	char name[16];

	(void)fsc_file(m, ROOT, "z", "outside");
	for (unsigned i = 0; i < 400; i++) {
		struct fs_attr a;

		snprintf(name, sizeof(name), "%u", i);
		if (types[i % 5] == S_IFLNK)
			CHECK_OK(fs_symlink(m->fs, &fsc_cred, top, slice_str(name), slice_str("t"),
					    &a));
		else
			a.ino = fsc_file(m, top, name, "text");
		fsd_set_field(m, inos[i] = a.ino, FS_F_TYPE, FS_TYPE(types[i % 5]));
	}
	f[0] = backup(m, NULL);
	for (unsigned i = 0; i < 400; i++) {
		struct txn_field field = {.offset = (uint16_t)(i / 25 * 8), .width = 8};

		if (field.offset != FS_F_DATA_ID.offset && field.offset != FS_F_PARENT.offset)
			fsd_set_field(m, inos[i], field, values[i / 5 % 5]);
	}
	f[1] = backup(m, &f[0]);
	CHECK_OK(backup_restore(&all, m->fs, ROOT, slice_str("copy"), &why));
	fsc_contents(m, fsc_ino(m, fsc_ino(m, ROOT, "copy"), "z"), "outside");
	close(f[0].fd);
	close(f[1].fd);
}

static void forged_inodes_cost_only_themselves(void)
{
	struct fsx *x = fsx_new(4, 1);

	fsx_call(x, forge_and_restore, fsx_mount(x));
	fsx_free(x);
}

static const struct check_test tests[] = {
	CHECK_TEST(forged_inodes_cost_only_themselves),
};
CHECK_MAIN(tests)
