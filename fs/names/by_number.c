#include "fs/names/by_number.h"

#include "fs/fs_internal.h"

#define PATH_BYTES_MAX 65536u /* a longer way up is a loop */
#define ONE_VOLUME     (1ull << VOLUME_SHIFT)

uint64_t fs_fingerprint(const struct fs *fs, fs_ino ino)
{
	return fs__name_digest(fs->hash_key, ino, slice_str("/"));
}

/* The first number from @ino on that has a key in the place of @ino. ERR_STALE: there is none. */
static int seek_number(struct fs *fs, fs_ino ino, fs_ino *found)
{
	struct fs_key_parts parts;
	struct fs_key from, to;
	struct fs_op op;
	int err;

	fs__op_begin(&op, fs);
	fs__key_head(&from, fs__place(ino), ino, 0);
	fs__key_head(&to, fs__place(ino), ino | FS_COUNTER_MASK, UINT8_MAX);
	txn_scan_keys(&op.m, fs__key_slice(&from), fs__key_slice(&to), 1);
	err = fs__op_read(&op);
	if (!err && op.r.reads[0].item_count == 0)
		err = ERR_STALE;
	if (!err && !fs__key_parse(op.r.reads[0].items[0].key, &parts))
		err = ERR_CORRUPT;
	if (!err)
		*found = parts.number;
	fs__op_end(&op);
	return err;
}

/* Advances *@ino to the next volume in which its number has a key. ERR_STALE: there is none. */
static int next_candidate(struct fs *fs, fs_ino *ino)
{
	fs_ino first = VOLUME_FIRST * ONE_VOLUME, found = 0;
	fs_ino candidate = *ino & first ? *ino + ONE_VOLUME : *ino | first;

	while (candidate >> FS_NUMBER_BITS == *ino >> FS_NUMBER_BITS) {
		int err = seek_number(fs, candidate, &found);

		if (err || found == candidate) {
			*ino = candidate;
			return err;
		}
		candidate = (found & ~FS_SHORT_MASK) | (*ino & FS_SHORT_MASK);
		if (candidate < found)
			candidate += ONE_VOLUME;
	}
	return ERR_STALE;
}

int fs_getattr_short(struct fs *fs, fs_ino ino, struct fs_attr *a)
{
	unsigned count = 0;
	int err;

	do {
		struct fs_attr one;

		err = fs_getattr(fs, ino, &one);
		if (!err && count++ == 0)
			*a = one;
		if (!err || err == ERR_STALE)
			err = next_candidate(fs, &ino);
	} while (!err && count < 2);
	return err && err != ERR_STALE ? err : count == 1 ? 0 : ERR_STALE;
}

static void prepend(struct buf *path, struct slice name)
{
	struct buf longer = BUF_INIT;

	buf_add_u8(&longer, '/');
	buf_add_slice(&longer, name);
	buf_add_slice(&longer, buf_slice(path));
	buf_must(&longer);
	buf_move(path, &longer);
}

/* Puts "/name" of *@dir before @path, and goes up. ERR_ABORTED: it has just been renamed. */
static int step_up(struct fs_op *op, fs_ino *dir, struct buf *path)
{
	struct fs_inode rec;
	struct slice name;
	int err = fs__inode_get(op->fs, *dir, &rec);

	if (!err)
		err = rec.nlink ? fs__name_of(op, rec.parent, rec.name_hash, *dir, &name)
				: ERR_STALE;
	if (err)
		return err != ERR_NOT_FOUND ? err : op->conflicts < 8 ? ERR_ABORTED : ERR_STALE;
	prepend(path, name);
	*dir = rec.parent;
	return path->len < PATH_BYTES_MAX ? 0 : ERR_STALE;
}

bool fs_dir_seems_renamed(const struct fs *fs, fs_ino dir, struct slice name)
{
	struct fs_inode rec;
	struct fs_name n;

	return fs__hint_inode(fs, dir, &rec) && fs__name_init(fs, rec.parent, name, &n) == 0 &&
	       n.hash != rec.name_hash;
}

int fs_dir_path(struct fs *fs, fs_ino dir, struct buf *out)
{
	fs_ino top = fs->o.volume.root ? fs->o.volume.root : FS_ROOT_INO;
	struct fs_op op;
	int err = 0;

	buf_reset(out);
	fs__op_begin(&op, fs);
	while (dir != top && (!err || fs__op_again(&op, &err)))
		err = step_up(&op, &dir, out);
	fs__op_end(&op);
	if (!err && fs->o.volume.root)
		prepend(out, slice_str(fs->o.volume.path + 1));
	return err;
}
