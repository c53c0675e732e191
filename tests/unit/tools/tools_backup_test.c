/* Backups of a file system in memory: chains of them, and damage at every byte. */
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/u64.h"
#include "tests/lib/tree_case.h"
#include "tools/backup/backup_internal.h"

#define ROOT FS_ROOT_INO

static struct msg why, omitted;

static void on_omission(struct backup_progress *p, const char *path, enum fs_tree_flaw flaw)
{
	(void)p;
	msg_add(&omitted, "%.12s:%d ", path, flaw);
}

static struct backup_progress progress = {.omitted = on_omission};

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
	*f = (struct backup_file){.name = name, .fd = fd};
	err = backup_write(&j, &why);
	close(j.scratch);
	return err ? err : backup_open(f, &progress, &why);
}

static struct backup_file backup(struct fsx_mount *m, fs_ino top, const char *name,
				 const struct backup_file *base)
{
	struct backup_job j = {m->fs, top, .base = base, .witnessed = true, .base_witnessed = true};
	struct backup_file f;

	CHECK_OK(try_backup(j, name, &f));
	return f;
}

static struct msg named;

static void on_damage(void *ctx, const char *path, const struct backup_file *archive, bool certain)
{
	(void)ctx;
	msg_add(&named, "%s:%s%s ", archive->name, path, certain ? "" : "?");
}

static int restore(struct fsx_mount *m, struct backup_file *f, uint32_t count, const char *path,
		   const char *name)
{
	struct backup_selection s = {f, count, path, &progress, .damaged = on_damage};

	named.text[0] = 0;
	return backup_restore(&s, m->fs, ROOT, slice_str(name), &why);
}

static void expect_restores(struct fsx_mount *m, fs_ino top, struct backup_file *f, uint32_t count)
{
	const char *name = f[count - 1].name;

	CHECK_OK(backup_check_order(f, count, &why));
	CHECK_OK(backup_verify(f, count, &progress, &why));
	CHECK_OK(restore(m, f, count, "", name));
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
	struct backup_file f = {.name = "it", .fd = fd};
	int err = backup_open(&f, &progress, &why);

	return err ? err : backup_verify(&f, 1, &progress, &why);
}

static bool is_salvaged(int fd)
{
	struct backup_file f = {.name = "it", .fd = fd};

	return backup_salvage(&f, &progress) == 0 && backup_verify(&f, 1, &progress, &why) == 0;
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
		missed += is_salvaged(f.fd) != (at >= (off_t)f.manifest_at);
		CHECK_INT_EQ(pwrite(f.fd, &was, 1, at), 1);
	}
	CHECK_OK(check(f.fd));
	for (off_t size = (off_t)f.size - 1; size >= 0; size--) {
		CHECK_OK(ftruncate(f.fd, size));
		missed += check(f.fd) != ERR_CORRUPT;
		missed += is_salvaged(f.fd) != (size >= (off_t)f.manifest_at + BACKUP_TAR_BLOCK);
	}
	CHECK_INT_EQ(missed, 0);
	close(f.fd);
}

/* The file may be a forged copy of the inode of a deleted volume. */
FSC_CASE(a_tenant_inherits_no_data_from_before_its_grant)
{
	static struct kv_volumes volumes;
	fs_ino top = fsc_volume(m, "vol", VOLUME_FIRST);
	struct backup_job j = {m->fs, top, .witnessed = true, .base_witnessed = true};
	struct backup_file f[4];

	fsc_file(m, top, "f", "text");
	j.volumes = &volumes;
	for (int i = 0; i < 4; i++) {
		volumes.of[0] = (struct kv_volume){.root = top, .had_writer = i >= 2};
		CHECK_OK(try_backup(j, "it", &f[i]));
		CHECK_INT_EQ(f[i].head.stored_bytes, i % 2 ? 0 : 4);
		j.base = &f[i];
	}
	expect_restores(m, top, f, 4);
	for (int i = 0; i < 4; i++)
		close(f[i].fd);
}

FSC_CASE(a_lost_archive_does_not_hide_a_foreign_one)
{
	fs_ino top = fsc_mkdir(m, ROOT, "tree"), other = fsc_mkdir(m, ROOT, "other");
	struct backup_file f[4], chain[3];

	fsc_file(m, top, "a", "ours");
	fsc_file(m, other, "a", "else");
	f[0] = backup(m, top, "full", NULL);
	f[1] = backup(m, top, "first", &f[0]);
	f[2] = chain[2] = backup(m, top, "second", &f[1]);
	f[3] = chain[0] = backup(m, other, "foreign", NULL);
	chain[1] = (struct backup_file){.name = "lost", .fd = -1, .state = BACKUP_DAMAGED};
	CHECK_OK(backup_verify(chain, 1, &progress, &why));
	CHECK_OK(backup_salvage(&chain[2], &progress));
	CHECK_OK(restore(m, chain, 3, "", "with checksums"));
	CHECK_STR_EQ(named.text, "foreign:a ");

	CHECK_INT_EQ(pwrite(f[2].fd, "x", 1, (off_t)f[2].manifest_at), 1);
	CHECK_OK(backup_salvage(&chain[2], &progress));
	CHECK_OK(restore(m, chain, 3, "", "without"));
	CHECK_STR_EQ(named.text, "lost:a? ");
	close_all(f, 4);
}

FSC_CASE(one_path_comes_with_files_whose_first_name_is_elsewhere)
{
	fs_ino top = tc_plant(m, "tree", 5), many = fsc_ino(m, top, "many");
	struct backup_file f[2] = {backup(m, top, "full", NULL)};

	CHECK_OK(fsc_rename(m, top, "tool", many, "tool", 0));
	CHECK_OK(fsc_rename(m, top, "sparse", many, "sparse", 0));
	CHECK_OK(fsc_rename(m, many, "f1", top, "many.txt", 0));
	f[1] = backup(m, top, "first", &f[0]);
	CHECK_OK(restore(m, f, 2, "many", "dir"));
	CHECK_OK(fsc_unlink(m, fsc_ino(m, top, "acl"), "second"));
	tc_expect_same(m, many, fsc_ino(m, ROOT, "dir"));
	CHECK_OK(restore(m, f, 2, "many/tool", "file"));
	CHECK_INT_EQ(fsc_attr(m, fsc_ino(m, ROOT, "file")).size, 2);
	CHECK_ERR(restore(m, f, 2, "many/f1", "gone"), ERR_NOT_FOUND);
	CHECK_ERR(restore(m, f, 2, "man", "gone"), ERR_NOT_FOUND);
	close_all(f, 2);
}

FSC_CASE(an_archive_that_cannot_be_read_costs_only_its_files)
{
	fs_ino top = fsc_mkdir(m, ROOT, "tree");
	struct backup_file f[2];

	CHECK_OK(fsc_link(m, fsc_file(m, top, "a", "old"), top, "z"));
	f[0] = backup(m, top, "full", NULL);
	fsc_file(m, top, "new", "new");
	f[1] = backup(m, top, "first", &f[0]);
	close(f[0].fd);
	f[0].fd = -1;
	CHECK_ERR(backup_verify(f, 2, &progress, &why), ERR_CORRUPT);
	CHECK_OK(restore(m, f, 2, "", "rest"));
	CHECK_STR_EQ(named.text, "full:a full:z ");
	CHECK_INT_EQ(fsc_attr(m, fsc_ino(m, fsc_ino(m, ROOT, "rest"), "new")).size, 3);
	CHECK_OK(restore(m, f, 2, "z", "one"));
	CHECK_STR_EQ(named.text, "full:z ");
	close(f[1].fd);
}

static void expect_omitted(const char *text)
{
	CHECK_STR_EQ(omitted.text, text);
	omitted.text[0] = 0;
}

/* As a client that bypasses fs could. */
static struct fs_key forge_name(struct fsx_mount *m, fs_ino dir, struct slice name, fs_ino ino)
{
	static uint64_t hash = FS_HASH_FIRST;
	uint8_t value[FS_DENTRY_SIZE];
	struct fs_key k;

	fs__key_dentry(&k, dir, hash += FS_TIES_MAX, name);
	fs__dentry_encode(value, &(struct fs_dentry){.ino = ino, .type = FS_T_FILE});
	fsx_put(m->x, fs__key_slice(&k), slice_of(value, sizeof(value)));
	return k;
}

FSC_CASE(forged_names_stay_out_of_the_archive)
{
	fs_ino top = fsc_mkdir(m, ROOT, "tree"), d = fsc_mkdir(m, top, "d");
	fs_ino file = fsc_file(m, d, "f", "text");
	const struct fs_key forged[] = {forge_name(m, d, slice_str(""), file),
					forge_name(m, d, slice_str(".."), top),
					forge_name(m, d, slice_str("../../x"), file),
					forge_name(m, d, slice_of("a\0..", 4), file),
					forge_name(m, d, slice_str("f"), file),
					forge_name(m, d, slice_str("loop"), top),
					forge_name(m, top, slice_str("gone"), file + 999)};
	const char *all = "d/:2 d/..:2 d/..?..?x:2 d/a?..:2 d/f:2 d/loop:3 gone:3 ";
	struct backup_file f = backup(m, top, "it", NULL);
	struct buf members = BUF_INIT;

	expect_omitted(all);
	CHECK_OK(backup__read(&f, 0, f.manifest_at, &members, &why));
	CHECK_TRUE(!memmem(members.data, members.len, "..", 2));
	for (size_t i = 0; i < sizeof(forged) / sizeof(forged[0]); i++)
		fsx_delete(m->x, fs__key_slice(&forged[i]));
	CHECK_OK(restore(m, &f, 1, "", "copy"));
	expect_omitted(all);
	tc_expect_same(m, top, fsc_ino(m, ROOT, "copy"));
	CHECK_OK(restore(m, &f, 1, "d/f", "file"));
	expect_omitted("");
	CHECK_ERR(restore(m, &f, 1, "gone/below", "none"), ERR_NOT_FOUND);
	CHECK_CONTAINS(why.text, "it omits gone");
	buf_release(&members);
	close(f.fd);
}

FSC_CASE(undecodable_entries_cost_only_themselves)
{
	fs_ino top = fsc_mkdir(m, ROOT, "tree"), file = fsc_file(m, top, "f", "text");
	struct fs_key bad[4] = {forge_name(m, top, slice_str("value"), file)};
	struct backup_file f;
	char name[16];

	for (unsigned i = 0; i < 300; i++) { /* more than a page */
		snprintf(name, sizeof(name), "%u", i);
		(void)fsc_file(m, top, name, "");
	}
	fs__key_dentry(&bad[1], top, 0, slice_str("hash"));
	fs__key_dentry(&bad[2], top, 0, slice_str("f"));
	fs__key_head(&bad[3], fs__place(top), top, FS_KIND_DENTRY);
	for (unsigned i = 1; i < 4; i++)
		fsx_put(m->x, fs__key_slice(&bad[i]),
			buf_slice(&fsx_find(m->x, fs__key_slice(&bad[0]))->value));
	fsx_put(m->x, fs__key_slice(&bad[0]), slice_str("?"));
	f = backup(m, top, "it", NULL);
	expect_omitted(":2 f:2 hash:3 value:3 ");
	for (unsigned i = 0; i < 4; i++)
		fsx_delete(m->x, fs__key_slice(&bad[i]));
	CHECK_OK(restore(m, &f, 1, "", "copy"));
	expect_omitted(":2 f:2 hash:3 value:3 ");
	tc_expect_same(m, top, fsc_ino(m, ROOT, "copy"));
	close(f.fd);
}

static void a_page_may_end_with_the_longest_key(void)
{
	struct fs_key last = {.len = KEY_SIZE_MAX}, next;

	memset(last.b, UINT8_MAX, sizeof(last.b));
	last.b[0] = last.b[1] = 'a';
	fs__key_behind(&next, fs__key_slice(&last), false);
	CHECK_TRUE(slice_eq(fs__key_slice(&next), slice_str("ab")));
}

FSC_CASE(a_file_comes_back_without_its_excess_of_attributes)
{
	static const uint8_t value[FS_XATTR_SIZE_MAX];
	fs_ino top = fsc_mkdir(m, ROOT, "tree"), file = fsc_file(m, top, "a", "text");
	struct backup_file f;
	struct buf acl = BUF_INIT;
	struct fs_key invalid;
	char name[16];

	CHECK_OK(fsc_link(m, file, top, "b"));
	tc_set_acl(m, file, "system.posix_acl_access", 5);
	for (unsigned i = 0; i <= FS_TREE_XATTRS_MAX / sizeof(value); i++) {
		snprintf(name, sizeof(name), "user.%u", i);
		CHECK_OK(fs_setxattr(m->fs, file, slice_str(name), slice_of(value, sizeof(value)), 0));
	}
	CHECK_OK(fs_setxattr(m->fs, top, slice_str("user.a"), slice_str("1"), 0));
	fs__key_xattr(&invalid, top, slice_str("odd.name"));
	fsx_put(m->x, fs__key_slice(&invalid), slice_str("1"));
	f = backup(m, top, "it", NULL);
	fsx_delete(m->x, fs__key_slice(&invalid));
	expect_omitted(":4 a:4 ");
	CHECK_OK(restore(m, &f, 1, "", "all"));
	expect_omitted(":4 a:4 ");
	CHECK_OK(restore(m, &f, 1, "b", "one"));
	expect_omitted("b:4 ");
	file = fsc_ino(m, ROOT, "one");
	fsc_contents(m, file, "text");
	CHECK_OK(fs_getxattr(m->fs, file, slice_str("system.posix_acl_access"), &acl));
	buf_release(&acl);
	close(f.fd);
}

static int (*real_exec)(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r);
static int until_failure, failure;

static int failing_exec(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r)
{
	return --until_failure == 0 ? failure : real_exec(x, m, r);
}

FSC_CASE(a_failed_request_is_no_omission)
{
	struct backup_job j = {.fs = m->fs, .top = tc_plant(m, "tree", 3)};
	struct backup_file f;

	fsc_idle(m);
	real_exec = m->executor.exec;
	m->executor.exec = failing_exec;
	for (int n = 2; until_failure <= 0; n++) {
		int err;

		until_failure = n / 2;
		failure = n % 2 ? ERR_CORRUPT : ERR_STALE;
		err = try_backup(j, "it", &f);
		CHECK_INT_EQ(err, until_failure > 0 ? 0 : failure);
		close(f.fd);
	}
	m->executor.exec = real_exec;
	expect_omitted("");
}

static struct backup_file compressed(const struct backup_file *plain)
{
	struct backup_file f = {.name = "it", .fd = memfd_create("packed", 0)};
	struct buf b = BUF_INIT;
	struct compression *c;

	CHECK_OK(compression__begin("gzip", &c, &why));
	for (uint64_t at = 0, end = plain->manifest_at; at < end; at = end, end = plain->size) {
		CHECK_OK(backup__read(plain, at, end - at, &b, &why));
		CHECK_TRUE(compression__pack(c, &b));
		CHECK_OK(to_file(&f.fd, buf_slice(&b), NULL));
	}
	compression__free(c);
	buf_release(&b);
	CHECK_OK(compression__open(&f, &why));
	CHECK_TRUE(compression__can_seek(f.frames));
	CHECK_OK(backup_open(&f, &progress, &why));
	return f;
}

FSC_CASE(a_restore_notices_damage_that_follows_its_check)
{
	struct backup_file f[2];

	fsc_file(m, ROOT, "file", "text");
	f[0] = backup(m, ROOT, "plain", NULL);
	f[1] = compressed(&f[0]);
	CHECK_OK(backup_verify(&f[1], 1, &progress, &why));
	CHECK_INT_EQ(pwrite(f[1].fd, "\xff\xff", 2, 10), 2); /* behind gzip's header */
	CHECK_INT_EQ(restore(m, &f[1], 1, "", "again"), ERR_CORRUPT);
	CHECK_TRUE(strstr(why.text, "after its check") != NULL);
	compression__free(f[1].frames);
	close_all(f, 2);
}

/* ---- layers ---- */

#define IMAGE_SIZE (34u * BLOCK_SIZE)
#define NIGHTS	   12u

static struct backup_job blocks_job(struct fsx_mount *m, fs_ino top, const struct backup_file *base)
{
	static uint64_t snapshots;

	return (struct backup_job){.fs = m->fs,
				   .top = top,
				   .base = base,
				   .witnessed = true,
				   .base_witnessed = true,
				   .head = {.snapshot = ++snapshots, .stamp = m->x->version}};
}

/* Makes f[@n], and returns the bytes of its data. */
static uint64_t backup_blocks(struct fsx_mount *m, fs_ino top, struct backup_file *f, unsigned n)
{
	static const char *const names[NIGHTS] = {"0", "1", "2", "3", "4",  "5",
						  "6", "7", "8", "9", "10", "11"};

	CHECK_OK(try_backup(blocks_job(m, top, n ? &f[n - 1] : NULL), names[n], &f[n]));
	return f[n].head.stored_bytes;
}

static void scribble(struct fsx_mount *m, fs_ino ino, uint64_t offset, uint64_t len)
{
	struct fs_file *f = fsc_open(m, ino, FS_O_WRITE);
	static uint64_t words[BLOCK_SIZE / 8];

	for (uint64_t at = 0; at < len; at += BLOCK_SIZE) {
		for (size_t i = 0; i < BLOCK_SIZE / 8; i++)
			words[i] = fsx_random(m->x);
		fsc_write(f, offset + at, slice_of(words, u64_min(len - at, BLOCK_SIZE)));
	}
	fs_file_close(f);
}

static void resize(struct fsx_mount *m, fs_ino ino, uint64_t size)
{
	CHECK_OK(fs_setattr(m->fs, ino, FS_SET_SIZE, &(struct fs_attr){.size = size}, NULL));
}

static fs_ino plant_image(struct fsx_mount *m, fs_ino top)
{
	fs_ino image = fsc_file(m, top, "image", "");

	scribble(m, image, 0, IMAGE_SIZE);
	CHECK_OK(fsc_link(m, image, top, "link"));
	return image;
}

FSC_CASE(a_layer_has_only_the_changed_blocks)
{
	fs_ino top = fsc_mkdir(m, ROOT, "tree"), image = plant_image(m, top);
	struct backup_file f[6];

	CHECK_INT_EQ(backup_blocks(m, top, f, 0), IMAGE_SIZE);
	change_secretly(m, image);
	CHECK_INT_EQ(backup_blocks(m, top, f, 1), BLOCK_SIZE);
	CHECK_INT_EQ(backup_blocks(m, top, f, 2), 0);
	resize(m, image, IMAGE_SIZE - BLOCK_SIZE + 10);
	CHECK_INT_EQ(backup_blocks(m, top, f, 3), 10);
	resize(m, image, IMAGE_SIZE); /* the full backup has other bytes there */
	CHECK_INT_EQ(backup_blocks(m, top, f, 4), BLOCK_SIZE);
	expect_restores(m, top, f, 5);

	f[5] = backup(m, top, "without layers", &f[4]);
	CHECK_INT_EQ(f[5].head.stored_bytes, IMAGE_SIZE);
	CHECK_INT_EQ(f[5].format, BACKUP_FORMAT);
	expect_restores(m, top, f, 6);
	close_all(f, 6);
}

static void change_at_random(struct fsx_mount *m, fs_ino ino)
{
	uint64_t offset = fsx_random(m->x) % (IMAGE_SIZE + BLOCK_SIZE);
	uint64_t len = 1 + fsx_random(m->x) % (4 * BLOCK_SIZE), dice = fsx_random(m->x) % 16;
	struct fs_file *f = fsc_open(m, ino, FS_O_WRITE);

	if (dice < 4)
		CHECK_OK(fs_fallocate(f, FS_FALLOC_PUNCH_HOLE | FS_FALLOC_KEEP_SIZE, offset, len,
				      NULL));
	else if (dice < 8)
		resize(m, ino, IMAGE_SIZE - 2 * BLOCK_SIZE + len);
	else if (dice == 8)
		resize(m, ino, offset);
	else
		scribble(m, ino, dice == 9 ? STRIPE_SIZE - len / 2 : offset, len);
	fs_file_close(f);
}

static void back_up_random_nights(struct fsx_mount *m)
{
	fs_ino top = fsc_mkdir(m, ROOT, "tree");
	const fs_ino files[] = {plant_image(m, top), fsc_file(m, top, "sparse", "")};
	struct backup_file f[NIGHTS];

	for (unsigned n = 0; n < NIGHTS; n++) {
		for (uint64_t left = fsx_random(m->x) % 8; left > 0; left--)
			change_at_random(m, files[fsx_random(m->x) % 2]);
		(void)backup_blocks(m, top, f, n);
		expect_restores(m, top, f, n + 1);
	}
	close_all(f, NIGHTS);
}

static void layers_restore_each_state_of_random_histories(void)
{
	for (uint64_t seed = 1; seed <= 6; seed++)
		fsc_run_on(fsx_new(4, seed), back_up_random_nights);
}

FSC_CASE(a_layer_needs_a_base_of_an_earlier_snapshot)
{
	fs_ino top = fsc_mkdir(m, ROOT, "tree"), image = plant_image(m, top);
	struct backup_file f[4] = {backup(m, top, "without a stamp", NULL)};
	struct backup_job earlier = blocks_job(m, top, &f[2]);

	change_secretly(m, image);
	CHECK_INT_EQ(backup_blocks(m, top, f, 1), IMAGE_SIZE);
	change_secretly(m, image);
	CHECK_INT_EQ(backup_blocks(m, top, f, 2), BLOCK_SIZE);
	change_secretly(m, image);
	earlier.head.stamp = m->x->version;
	CHECK_OK(try_backup(earlier, "earlier", &f[3]));
	CHECK_INT_EQ(f[3].head.stored_bytes, IMAGE_SIZE);
	close_all(f, 4);
}

FSC_CASE(a_base_without_a_witness_proves_only_equal_times)
{
	fs_ino top = fsc_mkdir(m, ROOT, "tree"), image = plant_image(m, top);
	fs_ino file = fsc_file(m, top, "file", "text");
	struct backup_job j;
	struct backup_file f[3];
	struct fs_key k;

	(void)backup_blocks(m, top, f, 0);
	change_secretly(m, image);
	j = blocks_job(m, top, &f[0]);
	j.witnessed = j.base_witnessed = false;
	CHECK_OK(try_backup(j, "all again", &f[1]));
	CHECK_INT_EQ(f[1].head.stored_bytes, IMAGE_SIZE + 4);

	change_secretly(m, file);
	CHECK_OK(fsc_link(m, file, top, "a new ctime"));
	fs__key_inode(&k, file);
	fsx_find(m->x, fs__key_slice(&k))->value.data[FS_F_DATA_VERSION.offset]--;
	j.base = &f[1];
	CHECK_OK(try_backup(j, "by times", &f[2]));
	CHECK_INT_EQ(f[2].head.stored_bytes, 4);
	close_all(f, 3);
}

FSC_CASE(a_damaged_layer_costs_its_file_until_it_is_replaced)
{
	fs_ino top = fsc_mkdir(m, ROOT, "tree"), image = plant_image(m, top);
	struct backup_file f[4];

	for (unsigned n = 0; n < 4; n++) {
		scribble(m, image, n % 2 * BLOCK_SIZE, 1);
		(void)backup_blocks(m, top, f, n);
	}
	CHECK_OK(backup_verify(f, 4, &progress, &why));
	CHECK_INT_EQ(pwrite(f[1].fd, "damage", 6, BLOCK_SIZE / 2), 6);
	CHECK_ERR(restore(m, f, 3, "link", "late"), ERR_CORRUPT);
	CHECK_CONTAINS(why.text, "1 changed or became unreadable");
	f[1].state = BACKUP_UNCHECKED;
	CHECK_OK(restore(m, f, 3, "", "early"));
	CHECK_STR_EQ(named.text, "1:image 1:link ");
	CHECK_OK(restore(m, f, 4, "", "replaced"));
	tc_expect_same(m, top, fsc_ino(m, ROOT, "replaced"));
	close_all(f, 4);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_chain_restores_each_of_its_states),
	CHECK_TEST(a_wrong_order_is_refused),
	CHECK_TEST(a_rescue_forces_a_full_backup_and_another_store_is_refused),
	CHECK_TEST(each_changed_byte_and_each_cut_is_found),
	CHECK_TEST(a_tenant_inherits_no_data_from_before_its_grant),
	CHECK_TEST(a_lost_archive_does_not_hide_a_foreign_one),
	CHECK_TEST(one_path_comes_with_files_whose_first_name_is_elsewhere),
	CHECK_TEST(an_archive_that_cannot_be_read_costs_only_its_files),
	CHECK_TEST(forged_names_stay_out_of_the_archive),
	CHECK_TEST(undecodable_entries_cost_only_themselves),
	CHECK_TEST(a_page_may_end_with_the_longest_key),
	CHECK_TEST(a_file_comes_back_without_its_excess_of_attributes),
	CHECK_TEST(a_failed_request_is_no_omission),
	CHECK_TEST(a_restore_notices_damage_that_follows_its_check),
	CHECK_TEST(a_layer_has_only_the_changed_blocks),
	CHECK_TEST(layers_restore_each_state_of_random_histories),
	CHECK_TEST(a_layer_needs_a_base_of_an_earlier_snapshot),
	CHECK_TEST(a_base_without_a_witness_proves_only_equal_times),
	CHECK_TEST(a_damaged_layer_costs_its_file_until_it_is_replaced),
};
CHECK_MAIN(tests)
