/* Backups of a file system in memory: chains of them, and damage at every byte. */
#include <sys/mman.h>
#include <unistd.h>

#include "tests/lib/tree_case.h"
#include "tools/backup/backup.h"

#define ROOT FS_ROOT_INO

static struct backup_progress progress;
static struct msg why;

static int to_file(void *ctx, struct slice data, struct msg *m)
{
	(void)m;
	return write(*(int *)ctx, data.p, data.len) == (ssize_t)data.len ? 0 : ERR_IO;
}

static int try_backup(struct backup_job j, const char *name, struct backup_file *f)
{
	static uint64_t ids;
	int fd = memfd_create("archive", 0), err;

	j.head.id = ++ids;
	j.scratch = memfd_create("scratch", 0);
	j.write = to_file;
	j.ctx = &fd;
	j.progress = &progress;
	*f = (struct backup_file){.fd = fd};
	err = backup_write(&j, &why);
	close(j.scratch);
	return err ? err : backup_open(f, fd, name, &progress, &why);
}

static struct backup_file backup(struct fsx_mount *m, fs_ino top, const char *name,
				 const struct backup_file *base)
{
	struct backup_file f;

	CHECK_OK(try_backup((struct backup_job){.fs = m->fs, .top = top, .base = base}, name, &f));
	return f;
}

static void expect_restores(struct fsx_mount *m, fs_ino top, const struct backup_file *f, uint32_t count)
{
	const char *name = f[count - 1].name;

	CHECK_OK(backup_check_order(f, count, &why));
	CHECK_OK(backup_verify(f, count, &progress, &why));
	CHECK_OK(backup_restore(m->fs, ROOT, slice_str(name), f, count, &progress, &why));
	tc_expect_same(m, top, fsc_ino(m, ROOT, name));
}

static void close_all(const struct backup_file *f, unsigned count)
{
	for (unsigned i = 0; i < count; i++)
		close(f[i].fd);
}

/* Size and mtime stay. */
static void change_secretly(struct fsx_mount *m, fs_ino ino)
{
	struct fs_attr a = fsc_attr(m, ino);
	struct fs_file *f = fsc_open(m, ino, FS_O_WRITE);

	fsc_write(f, 0, slice_str("T"));
	fs_file_close(f);
	CHECK_OK(fs_setattr(m->fs, ino, FS_SET_MTIME | FS_SET_CTIME, &a, NULL));
}

FSC_CASE(a_chain_restores_each_of_its_states)
{
	fs_ino top = tc_plant(m, "tree", 60);
	struct backup_file f[3] = {backup(m, top, "full", NULL)};

	expect_restores(m, top, f, 1);
	CHECK_OK(fsc_rename(m, top, "many", fsc_ino(m, top, "acl"), "moved", 0));
	change_secretly(m, fsc_ino(m, top, "plain"));
	tc_set_acl(m, fsc_ino(m, top, "big"), "system.posix_acl_access", 5);
	CHECK_OK(fsc_unlink(m, top, "tool"));
	fsc_mkdir(m, top, "tool");
	f[1] = backup(m, top, "first", &f[0]);
	CHECK_INT_EQ(f[1].head.stored_bytes, 4);
	expect_restores(m, top, f, 2);

	CHECK_OK(fsc_link(m, fsc_ino(m, top, "sparse"), top, "a new first name"));
	CHECK_OK(fsc_unlink(m, top, "big"));
	fsc_file(m, top, "big", "small");
	f[2] = backup(m, top, "second", &f[1]);
	CHECK_INT_EQ(f[2].head.stored_bytes, 5);
	expect_restores(m, top, f, 3);
	close_all(f, 3);
}

FSC_CASE(a_wrong_order_is_refused)
{
	struct backup_file f[5] = {backup(m, ROOT, "a", NULL)};

	f[1] = backup(m, ROOT, "b", &f[0]);
	f[2] = backup(m, ROOT, "c", &f[1]);
	f[3] = backup(m, ROOT, "x", NULL);
	f[4] = backup(m, ROOT, "y", &f[3]);
	CHECK_ERR(backup_check_order(f + 1, 2, &why), ERR_INVAL);
	CHECK_CONTAINS(why.text, "name its full backup first");
	CHECK_ERR(backup_check_order(f, 4, &why), ERR_INVAL);
	CHECK_CONTAINS(why.text, "x is a full backup");
	CHECK_ERR(backup_check_order((struct backup_file[]){f[0], f[2], f[1]}, 3, &why), ERR_INVAL);
	CHECK_CONTAINS(why.text, "number 1 must follow a");
	CHECK_ERR(backup_check_order((struct backup_file[]){f[0], f[4]}, 2, &why), ERR_INVAL);
	CHECK_CONTAINS(why.text, "y is not based on a");
	close_all(f, 5);
}

FSC_CASE(a_rescue_forces_a_full_backup_and_another_store_is_refused)
{
	struct backup_file f[3];
	struct backup_job j = {.fs = m->fs, .top = ROOT, .base = f, .head.cluster_number = 1};

	fsc_file(m, ROOT, "f", "text");
	f[0] = backup(m, ROOT, "before", NULL);
	CHECK_OK(try_backup(j, "after", &f[1]));
	CHECK_INT_EQ(f[1].head.sequence, 0);
	CHECK_INT_EQ(f[1].head.stored_bytes, 4);
	j.head.store[3] = 1;
	CHECK_ERR(try_backup(j, "other", &f[2]), ERR_IDENTITY);
	close_all(f, 3);
}

static int check(int fd)
{
	struct backup_file f;
	int err = backup_open(&f, fd, "it", &progress, &why);

	return err ? err : backup_verify(&f, 1, &progress, &why);
}

FSC_CASE(each_changed_byte_and_each_cut_is_found)
{
	struct backup_file f;
	unsigned missed = 0;

	fsc_file(m, ROOT, "f", "text");
	f = backup(m, ROOT, "it", NULL);
	for (off_t at = 0; at < (off_t)f.size; at++) {
		uint8_t was = 0, now;

		CHECK_INT_EQ(pread(f.fd, &was, 1, at), 1);
		now = was ^ (1u << at % 8);
		CHECK_INT_EQ(pwrite(f.fd, &now, 1, at), 1);
		missed += check(f.fd) == 0;
		CHECK_INT_EQ(pwrite(f.fd, &was, 1, at), 1);
	}
	CHECK_OK(check(f.fd));
	for (off_t size = (off_t)f.size - 1; size >= 0; size--) {
		CHECK_OK(ftruncate(f.fd, size));
		missed += check(f.fd) != ERR_CORRUPT;
	}
	CHECK_INT_EQ(missed, 0);
	close(f.fd);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_chain_restores_each_of_its_states),
	CHECK_TEST(a_wrong_order_is_refused),
	CHECK_TEST(a_rescue_forces_a_full_backup_and_another_store_is_refused),
	CHECK_TEST(each_changed_byte_and_each_cut_is_found),
};
CHECK_MAIN(tests)
