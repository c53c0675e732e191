#include "tests/lib/fs_dice.h"

#include "base/crc32c.h"

#define NAMES_MAX 2048u

static uint64_t roll(struct dice *d, uint64_t below)
{
	d->state = d->state * 6364136223846793005ull + 1442695040888963407ull;
	return (d->state >> 33) % below;
}

static struct slice any_name(struct dice *d)
{
	return slice_of(&"abcd"[roll(d, 4)], 1);
}

static fs_ino any_dir(struct fs *fs, struct dice *d)
{
	fs_ino dir = FS_ROOT_INO;
	struct fs_attr a;

	for (uint64_t depth = roll(d, 3); depth > 0; depth--)
		if (fs_lookup(fs, dir, any_name(d), &a) == 0 && S_ISDIR(a.mode))
			dir = a.ino;
	return dir;
}

static uint64_t any_offset(struct dice *d)
{
	return (roll(d, 4) == 0 ? STRIPE_SIZE - BLOCK_SIZE : 0) + roll(d, 3ull * BLOCK_SIZE);
}

static int change_contents(struct fs *fs, fs_ino ino, struct dice *d)
{
	static uint8_t bytes[3 * BLOCK_SIZE];
	uint64_t kind = roll(d, 6), offset = any_offset(d), len = 1 + roll(d, sizeof(bytes));
	struct fs_file *f;
	int err;

	memset(bytes, (int)(1 + roll(d, 255)), len);
	err = fs_file_open(fs, ino, FS_O_WRITE | (kind == 0 ? FS_O_TRUNC : 0), &f);
	if (err)
		return err;
	if (kind == 1)
		err = fs_setattr(fs, ino, FS_SET_SIZE, &(struct fs_attr){.size = offset}, NULL);
	else if (kind == 2)
		err = fs_fallocate(f, FS_FALLOC_PUNCH_HOLE | FS_FALLOC_KEEP_SIZE, offset, len,
				   NULL);
	else
		err = fs_write(f, kind == 0 ? 0 : offset, slice_of(bytes, len), NULL);
	fs_file_close(f);
	return err;
}

static int change_inode(struct fs *fs, const struct fs_attr *a, struct dice *d)
{
	struct fs_attr out;
	fs_ino dir;

	switch (roll(d, S_ISREG(a->mode) ? 12 : 3)) {
	case 0:
		return fs_setattr(fs, a->ino, FS_SET_MODE,
				  &(struct fs_attr){.mode = (uint32_t)roll(d, 0777)}, NULL);
	case 1:
		return fs_setxattr(fs, a->ino, slice_str("user.x"), any_name(d), 0);
	case 2:
		return fs_removexattr(fs, a->ino, slice_str("user.x"));
	case 3:
		dir = any_dir(fs, d);
		return fs_link(fs, a->ino, dir, any_name(d), &out);
	default:
		return change_contents(fs, a->ino, d);
	}
}

int fsc_any_call(struct fs *fs, struct dice *d)
{
	fs_ino dir = any_dir(fs, d), to = any_dir(fs, d);
	struct slice name = any_name(d), other = any_name(d);
	struct fs_attr a;
	int err;

	switch (roll(d, 16)) {
	case 0:
		return fs_mkdir(fs, &fsc_cred, dir, name, 0755, &a);
	case 1:
	case 2:
	case 3:
		return fs_mknod(fs, &fsc_cred, dir, name, S_IFREG | 0644, 0, &a);
	case 4:
		return fs_symlink(fs, &fsc_cred, dir, name, other, &a);
	case 5:
		return fs_unlink(fs, dir, name);
	case 6:
		return fs_rmdir(fs, dir, name);
	case 7:
	case 8:
		return fs_rename(fs, dir, name, to, other, (unsigned)roll(d, 3));
	default:
		err = fs_lookup(fs, dir, name, &a);
		return err ? err : change_inode(fs, &a, d);
	}
}

/* ---- a digest of the tree; it reads all that calls can have written ---- */

static uint32_t digest_file(struct fs *fs, fs_ino ino, uint32_t sum)
{
	struct buf b = BUF_INIT;
	struct fs_file *f = NULL;

	CHECK_OK(fs_file_open(fs, ino, FS_O_READ, &f));
	for (uint64_t at = 0; f && at < STRIPE_SIZE; at += STRIPE_SIZE - BLOCK_SIZE) {
		CHECK_OK(fs_read_noatime(f, at, 6ull * BLOCK_SIZE, &b));
		sum = crc32c(sum, b.data, b.len);
	}
	if (f)
		fs_file_close(f);
	buf_release(&b);
	return sum;
}

static uint32_t digest_inode(struct fs *fs, fs_ino ino, bool *is_dir, uint32_t sum)
{
	struct buf value = BUF_INIT;
	struct fs_attr a = {0};
	uint64_t facts[4];

	CHECK_OK(fs_getattr(fs, ino, &a));
	facts[0] = a.mode;
	facts[1] = a.nlink;
	facts[2] = a.size;
	facts[3] = fs_getxattr(fs, ino, slice_str("user.x"), &value) == 0 ? value.data[0] : 0;
	buf_release(&value);
	sum = crc32c(sum, facts, sizeof(facts));
	*is_dir = S_ISDIR(a.mode);
	return S_ISREG(a.mode) ? digest_file(fs, ino, sum) : sum;
}

uint32_t fsc_digest(struct fs *fs)
{
	fs_ino queue[NAMES_MAX] = {FS_ROOT_INO};
	uint32_t sum = 0, count = 1;

	for (uint32_t i = 0; i < count; i++) {
		bool is_dir;

		sum = digest_inode(fs, queue[i], &is_dir, sum);
		for (const char *name = "abcd"; is_dir && *name; name++) {
			struct fs_attr a;

			if (fs_lookup(fs, queue[i], slice_of(name, 1), &a) != 0)
				continue;
			sum = crc32c(sum, name, 1);
			queue[count++] = a.ino;
		}
	}
	return sum;
}
