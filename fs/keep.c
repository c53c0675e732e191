/* Hearing of changes of an inode that others make: for copies of it which nobody asks about. */
#include "fs/claim/claim.h"

int fs_keep(struct fs *fs, fs_ino ino, uint64_t *version)
{
	struct fs_key k;

	if (!fs->b.keep || !fs->b.watch)
		return ERR_UNSUPPORTED;
	fs__key_inode(&k, ino);
	return fs__watch(fs, fs__key_slice(&k), true, *version, UINT64_MAX, version);
}

void fs_keep_end(struct fs *fs, fs_ino ino)
{
	struct fs_key k;
	uint64_t now;

	fs__key_inode(&k, ino);
	if (!fs_is_claimed(fs, ino))
		(void)fs->b.watch(fs->b.ctx, fs__key_slice(&k), 0, 0, &now);
}

bool fs_is_leased(struct fs *fs, fs_ino ino)
{
	struct fs_key k;

	fs__key_inode(&k, ino);
	return fs_is_claimed(fs, ino) ||
	       (fs->b.is_leased && fs->b.is_leased(fs->b.ctx, fs__key_slice(&k)));
}

bool fs__attr_decode(struct fs *fs, fs_ino ino, struct slice record, struct fs_attr *a)
{
	struct fs_inode rec;

	if (fs__inode_decode(record, &rec) != 0 || (rec.type == FS_T_FILE && rec.holes))
		return false;
	fs__attr(fs, ino, &rec, a);
	return true;
}

static bool leased_attr(struct fs *fs, fs_ino ino, struct fs_attr *a)
{
	struct slice value;
	struct fs_key k;

	fs__key_inode(&k, ino);
	return fs->b.leased_value &&
	       fs->b.leased_value(fs->b.ctx, fs__key_slice(&k), FS_STABLE_NS, &value) &&
	       fs__attr_decode(fs, ino, value, a);
}

bool fs_attr_is_stable(struct fs *fs, const struct fs_attr *a)
{
	struct fs_attr now;

	if (!(fs_is_claimed(fs, a->ino) ? fs_claimed_attr : leased_attr)(fs, a->ino, &now))
		return false;
	return now.nlink > 0 && memcmp(&now, a, sizeof(now)) == 0;
}
