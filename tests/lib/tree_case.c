#include "tests/lib/tree_case.h"

#include <stdio.h>

#include "fs/rights/acl.h"

void tc_set_acl(struct fsx_mount *m, fs_ino ino, const char *xattr, uint32_t uid)
{
	const struct fs_acl acl = {5,
				   {{FS_ACL_USER_OBJ, 7, UINT32_MAX},
				    {FS_ACL_USER, 6, uid},
				    {FS_ACL_GROUP_OBJ, 4, UINT32_MAX},
				    {FS_ACL_MASK, 7, UINT32_MAX},
				    {FS_ACL_OTHER, 1, UINT32_MAX}}};
	uint8_t b[FS_ACL_SIZE_MAX];

	CHECK_OK(fs_setxattr(m->fs, ino, slice_str(xattr), fs__acl_encode(&acl, b), 0));
}

static void plant_data(struct fsx_mount *m, fs_ino top)
{
	struct fs_file *f = fsc_open(m, fsc_file(m, top, "big", ""), FS_O_WRITE);
	struct buf b = BUF_INIT;
	fs_ino ino;

	for (uint32_t i = 0; i < 330000; i++)
		buf_add_be32(&b, i);
	fsc_write(f, 0, buf_slice(&b));
	fs_file_close(f);
	ino = fsc_file(m, top, "sparse", "");
	f = fsc_open(m, ino, FS_O_WRITE);
	fsc_write(f, 3 * BLOCK_SIZE + 5, slice_str("near"));
	fsc_write(f, STRIPE_SIZE - 70000, slice_of(b.data, 140000));
	fsc_write(f, 5ull * STRIPE_SIZE, slice_str("far"));
	fs_file_close(f);
	CHECK_OK(fs_setattr(m->fs, ino, FS_SET_SIZE, &(struct fs_attr){.size = 1ull << 34}, NULL));
	ino = fsc_file(m, top, "hole", "");
	CHECK_OK(fs_setattr(m->fs, ino, FS_SET_SIZE, &(struct fs_attr){.size = 100000}, NULL));
	fsc_file(m, top, "empty", "");
	buf_release(&b);
}

fs_ino tc_plant(struct fsx_mount *m, const char *name, unsigned files)
{
	struct fs_attr a = {.mode = 06750, .uid = 7, .gid = 3000000000u, .mtime_ns = -1500000000};
	fs_ino top = fsc_mkdir(m, FS_ROOT_INO, name), dir = fsc_mkdir(m, top, "acl");
	fs_ino many = fsc_mkdir(m, top, "many"), ino = fsc_file(m, top, "tool", "#!");
	char text[32];

	CHECK_OK(fs_setattr(m->fs, ino, FS_SET_MODE | FS_SET_UID | FS_SET_GID | FS_SET_MTIME, &a, NULL));
	CHECK_OK(fs_setxattr(m->fs, ino, slice_str(FS_X_CAPABILITY), slice_str("caps"), 0));
	CHECK_OK(fs_setxattr(m->fs, ino, slice_str("user.a=b"), slice_of("\0\n", 2), 0));
	CHECK_OK(fs_setxattr(m->fs, ino, slice_str("user.empty"), (struct slice){0}, 0));
	CHECK_OK(fsc_link(m, ino, dir, "second"));
	CHECK_OK(fsc_link(m, ino, many, "third"));
	fsc_file(m, dir, "older than the default ACL", "x");
	tc_set_acl(m, dir, FS_X_ACL_DEFAULT, 44);
	tc_set_acl(m, dir, FS_X_ACL_ACCESS, 45);
	fsc_file(m, fsc_mkdir(m, dir, "heir"), "\xff\n\\", "odd");
	fsc_file(m, top, "acl.txt", "sorts between acl and acl/heir as a string");
	fsc_file(m, top, "plain", "text");
	CHECK_OK(fs_symlink(m->fs, &fsc_cred, top, slice_str("up"), slice_str("../.."), NULL));
	CHECK_OK(fs_mknod(m->fs, &fsc_cred, top, slice_str("dev"), S_IFCHR | 0666, 0x103, NULL));
	CHECK_OK(fs_mknod(m->fs, &fsc_cred, top, slice_str("socket"), S_IFSOCK | 0666, 0, NULL));
	plant_data(m, top);
	for (unsigned i = 0; i < files; i++) {
		snprintf(text, sizeof(text), "f%u", i);
		fsc_file(m, i % 20 ? many : fsc_mkdir(m, many, text), text, text);
	}
	return top;
}

static void same_xattrs(struct fs *fs, fs_ino a, fs_ino b)
{
	struct buf names = BUF_INIT, x = BUF_INIT, y = BUF_INIT;

	CHECK_OK(fs_listxattr(fs, a, &names));
	CHECK_OK(fs_listxattr(fs, b, &x));
	CHECK_SLICE_EQ(buf_slice(&names), buf_slice(&x));
	for (size_t at = 0; at < names.len; at += strlen((char *)names.data + at) + 1) {
		CHECK_OK(fs_getxattr(fs, a, slice_str((char *)names.data + at), &x));
		CHECK_OK(fs_getxattr(fs, b, slice_str((char *)names.data + at), &y));
		CHECK_SLICE_EQ(buf_slice(&x), buf_slice(&y));
	}
	buf_release(&names);
	buf_release(&x);
	buf_release(&y);
}

static uint64_t seek(struct fs *fs, fs_ino ino, uint64_t from, bool hole)
{
	uint64_t at = UINT64_MAX;

	(void)fs_seek(fs, ino, from, hole, &at);
	return at;
}

static void same_data(struct fsx_mount *m, fs_ino a, fs_ino b)
{
	struct fs_file *f = fsc_open(m, a, FS_O_READ), *g = fsc_open(m, b, FS_O_READ);
	struct buf x = BUF_INIT, y = BUF_INIT;

	for (uint64_t end = 0;;) {
		uint64_t at = seek(m->fs, a, end, false);

		CHECK_U64_EQ(seek(m->fs, b, end, false), at);
		if (at == UINT64_MAX)
			break;
		end = seek(m->fs, a, at, true);
		CHECK_U64_EQ(seek(m->fs, b, at, true), end);
		CHECK_OK(fs_read_noatime(f, at, end - at, &x));
		CHECK_OK(fs_read_noatime(g, at, end - at, &y));
		CHECK_TRUE(slice_eq(buf_slice(&x), buf_slice(&y)));
	}
	fs_file_close(f);
	fs_file_close(g);
	buf_release(&x);
	buf_release(&y);
}

struct other {
	struct fsx_mount *m;
	fs_ino dir;
};

static bool same_child(void *ctx, const struct fs_dirent *d)
{
	const struct other *o = ctx;
	struct fs_attr a = {0};

	CHECK_OK(fs_lookup(o->m->fs, o->dir, d->name, &a));
	if (a.ino && !fs__name_is_dot(d->name))
		tc_expect_same(o->m, d->ino, a.ino);
	return true;
}

static void describe(struct fsx_mount *m, fs_ino ino, struct msg *out)
{
	struct fs_attr a = fsc_attr(m, ino);
	struct buf target = BUF_INIT;

	if (S_ISLNK(a.mode))
		CHECK_OK(fs_readlink(m->fs, ino, &target));
	buf_add_u8(&target, 0);
	msg_set(out, 0, "%o %u %u:%u %llx %llu %lld %s", a.mode, a.nlink, a.uid, a.gid,
		(unsigned long long)a.rdev, (unsigned long long)a.size, (long long)a.mtime_ns,
		(char *)target.data);
	buf_release(&target);
}

void tc_expect_same(struct fsx_mount *m, fs_ino a, fs_ino b)
{
	uint32_t mode = fsc_attr(m, a).mode;
	struct msg x, y;

	describe(m, a, &x);
	describe(m, b, &y);
	CHECK_STR_EQ(x.text, y.text);
	same_xattrs(m->fs, a, b);
	if (S_ISREG(mode))
		same_data(m, a, b);
	if (!S_ISDIR(mode))
		return;
	CHECK_INT_EQ(fsc_entries(m, a), fsc_entries(m, b));
	CHECK_OK(fs_readdir(m->fs, a, 0, false, same_child, &(struct other){m, b}));
}

static int read_walk(void *ctx, uint64_t *offset, struct slice *data, struct msg *m)
{
	return fs_tree_read(ctx, offset, data, m);
}

int tc_copy(struct fs_tree_walk *w, struct fs_tree_maker *k)
{
	for (;;) {
		const struct fs_tree_entry *e;
		int err = fs_tree_next(w, &e, NULL);

		if (err || !e)
			return err ? err : fs_tree_make_finish(k, NULL);
		err = fs_tree_make(k, e, read_walk, w, NULL);
		if (err)
			return err;
	}
}
