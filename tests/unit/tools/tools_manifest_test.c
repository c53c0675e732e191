/* Archives that are cut short within a crafted file, which must not pass for the manifest. */
#include <sys/mman.h>
#include <unistd.h>

#include "tests/lib/fs_case.h"
#include "tools/backup/backup_internal.h"

#define ROOT FS_ROOT_INO

static struct msg why;
static struct backup_progress progress;

static int append(void *file, struct slice data, struct msg *m)
{
	const struct backup_file *f = file;

	(void)m;
	CHECK_INT_EQ(write(f->fd, data.p, data.len), data.len);
	return 0;
}

static struct backup_file backup(struct fsx_mount *m, fs_ino top)
{
	struct backup_file f = {.name = "it", .fd = memfd_create("archive", 0)};
	struct backup_job j = {m->fs,
			       top,
			       .head.id = fsx_random(m->x) | 1,
			       .write = append,
			       .ctx = &f,
			       .scratch = memfd_create("scratch", 0),
			       .progress = &progress};

	CHECK_OK(backup_write(&j, &why));
	close(j.scratch);
	CHECK_OK(backup_open(&f, &progress, &why));
	return f;
}

static void overwrite(const struct backup_file *f, uint64_t at, struct slice bytes)
{
	CHECK_INT_EQ(pwrite(f->fd, bytes.p, bytes.len, (off_t)at), bytes.len);
}

/* The archives of 0.6.0 have none. */
static void remove_id(struct backup_file *f)
{
	struct buf b = BUF_INIT;

	CHECK_OK(backup__read(f, 0, BACKUP_TAR_BLOCK, &b, &why));
	pax__put_id(b.data, 0);
	overwrite(f, 0, buf_slice(&b));
	buf_release(&b);
}

/* Cuts @f at @at, and ends it with its own records and a trailer that has the right offset, and the
 * right checksum of the first @summed bytes. */
static void end_with_forgery(const struct backup_file *f, uint64_t at, uint64_t summed)
{
	struct backup_trailer t = {at, f->records_end - f->manifest_at, .format = f->format};
	struct buf b = BUF_INIT;

	CHECK_OK(backup__crc(f, 0, summed, &progress, &t.archive_crc, &why));
	CHECK_OK(backup__crc(f, f->manifest_at, f->records_end, &progress, &t.manifest_crc, &why));
	CHECK_OK(backup__read(f, f->manifest_at, t.records_len, &b, &why));
	backup__put_trailer(&b, &t);
	buf_add_zeros(&b, BACKUP_TAR_END);
	CHECK_OK(ftruncate(f->fd, (off_t)at));
	overwrite(f, at, buf_slice(&b));
	buf_release(&b);
}

static uint64_t data_of(const struct backup_file *f, int nth)
{
	struct backup_reader r = {.file = f};
	bool end;

	for (int i = 0; i < nth; i++)
		CHECK_OK(backup__next(&r, &end, &why));
	backup__reader_release(&r);
	return r.contents.place.offset;
}

static void expect_no_manifest(struct backup_file f)
{
	f = (struct backup_file){.name = "it", .fd = f.fd};
	CHECK_ERR(backup_open(&f, &progress, &why), ERR_CORRUPT);
	CHECK_CONTAINS(why.text, "not its own");
	CHECK_ERR(backup_salvage(&f, &progress), ERR_CORRUPT);
	close(f.fd);
}

static fs_ino roomy_file(struct fsx_mount *m, fs_ino dir, const char *name, uint32_t uid)
{
	char text[16 * BACKUP_TAR_BLOCK] = "";
	fs_ino file = fsc_file(m, dir, name, memset(text, 'x', sizeof(text) - 1));

	CHECK_OK(fs_setattr(m->fs, file, FS_SET_UID, &(struct fs_attr){.uid = uid}, NULL));
	return file;
}

/* Entry @nth of @top is a file, whose contents become a manifest. The archive ends there. */
static void forge_manifest(struct fsx_mount *m, fs_ino top, int nth)
{
	struct backup_file f = backup(m, top);
	uint64_t at = data_of(&f, nth);

	remove_id(&f);
	end_with_forgery(&f, at, at);
	expect_no_manifest(f);
}

/* tar splits a long path, or leaves its front out, so the name field has only its last part. */
FSC_CASE(a_file_does_not_pass_for_the_lost_manifest)
{
	char name[200] = "";

	roomy_file(m, fsc_mkdir(m, ROOT, "plain"), "f", 7);
	forge_manifest(m, fsc_ino(m, ROOT, "plain"), 2);
	roomy_file(m, fsc_mkdir(m, ROOT, "named"), BACKUP_MANIFEST, 7);
	forge_manifest(m, fsc_ino(m, ROOT, "named"), 2);
	for (size_t len = 99; len < sizeof(name); len += 100) {
		fs_ino top = fsc_mkdir(m, ROOT, memset(name, 'x', len));

		roomy_file(m, fsc_mkdir(m, top, name), BACKUP_MANIFEST, 0);
		forge_manifest(m, top, 3);
	}
}

FSC_CASE(a_damaged_first_header_lets_no_file_pass)
{
	struct backup_file f;

	roomy_file(m, ROOT, "f", 7);
	f = backup(m, ROOT);
	overwrite(&f, 0, slice_str("rot"));
	end_with_forgery(&f, data_of(&f, 2), data_of(&f, 2));
	expect_no_manifest(f);
}

/* root has unpacked another archive here, and a later file has the forgery. */
FSC_CASE(an_earlier_file_with_the_name_lets_no_file_pass)
{
	struct backup_file f;

	roomy_file(m, ROOT, BACKUP_MANIFEST, 0);
	roomy_file(m, ROOT, "f", 7);
	f = backup(m, ROOT);
	remove_id(&f);
	end_with_forgery(&f, data_of(&f, 3), data_of(&f, 2));
	expect_no_manifest(f);
}

FSC_CASE(an_attribute_does_not_pass_for_the_manifest)
{
	static const uint8_t value[16 * BACKUP_TAR_BLOCK];
	struct backup_file f, small;
	struct buf records = BUF_INIT;
	uint64_t start;

	small = backup(m, ROOT);
	CHECK_OK(fs_setxattr(m->fs, fsc_file(m, ROOT, "f", "text"), slice_str("user.a"),
			     slice_of(value, sizeof(value)), 0));
	f = backup(m, ROOT);
	remove_id(&f);
	start = f.manifest_at;
	CHECK_OK(backup__read(&small, small.manifest_at, small.records_end - small.manifest_at,
			      &records, &why));
	f.manifest_at += 2 * BACKUP_TAR_BLOCK;
	f.records_end = f.manifest_at + records.len;
	overwrite(&f, f.manifest_at, buf_slice(&records));
	end_with_forgery(&f, f.manifest_at, start);
	expect_no_manifest(f);
	buf_release(&records);
	close(small.fd);
}

/* One of its files is an archive itself. */
FSC_CASE(an_archive_without_an_id_opens_despite_any_damaged_header)
{
	static const uint8_t zeros[BACKUP_TAR_BLOCK];
	fs_ino inner = fsc_mkdir(m, ROOT, "inner");
	struct fs_file *file = fsc_open(m, fsc_file(m, ROOT, "a.tar", ""), FS_O_WRITE);
	struct backup_file f = backup(m, inner), g;
	struct buf b = BUF_INIT;

	CHECK_OK(backup__read(&f, 0, f.size, &b, &why));
	fsc_write(file, 0, buf_slice(&b));
	fs_file_close(file);
	close(f.fd);
	f = backup(m, ROOT);
	remove_id(&f);
	g = (struct backup_file){.name = "it", .fd = f.fd};
	CHECK_OK(backup_open(&g, &progress, &why));
	CHECK_INT_EQ(g.state, BACKUP_UNCHECKED);
	for (uint64_t at = 0; at < f.manifest_at; at += BACKUP_TAR_BLOCK) {
		CHECK_OK(backup__read(&f, at, BACKUP_TAR_BLOCK, &b, &why));
		overwrite(&f, at, slice_of(zeros, sizeof(zeros)));
		g = (struct backup_file){.name = "it", .fd = f.fd};
		CHECK_OK(backup_open(&g, &progress, &why));
		CHECK_U64_EQ(g.head.id, f.head.id);
		overwrite(&f, at, buf_slice(&b));
	}
	buf_release(&b);
	close(f.fd);
}

/* The forger knows the whole archive up to its file, except for the id. */
FSC_CASE(an_archive_that_is_cut_short_takes_no_other_manifest)
{
	struct backup_file f[2];
	struct buf b = BUF_INIT;

	fsc_file(m, ROOT, "f", "text");
	for (int i = 0; i < 2; i++)
		f[i] = backup(m, ROOT);
	CHECK_OK(backup__read(&f[0], 0, BACKUP_TAR_BLOCK, &b, &why));
	CHECK_INT_EQ(pwrite(f[1].fd, b.data, b.len, 0), b.len);
	f[1] = (struct backup_file){.name = "it", .fd = f[1].fd};
	CHECK_ERR(backup_open(&f[1], &progress, &why), ERR_CORRUPT);
	CHECK_CONTAINS(why.text, "not its own");
	buf_release(&b);
	close(f[0].fd);
	close(f[1].fd);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_file_does_not_pass_for_the_lost_manifest),
	CHECK_TEST(a_damaged_first_header_lets_no_file_pass),
	CHECK_TEST(an_earlier_file_with_the_name_lets_no_file_pass),
	CHECK_TEST(an_attribute_does_not_pass_for_the_manifest),
	CHECK_TEST(an_archive_without_an_id_opens_despite_any_damaged_header),
	CHECK_TEST(an_archive_that_is_cut_short_takes_no_other_manifest),
};
CHECK_MAIN(tests)
