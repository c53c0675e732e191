/* The inode of a file handle that holds only a part of its number. */
#include "fs/names/by_number.h"
#include "tests/lib/fs_case.h"

/* A copy of the root's record, under a number of a volume. */
static fs_ino plant_number(struct fsx_mount *m, uint64_t volume, fs_ino low)
{
	fs_ino ino = (VOLUME_FIRST + volume) << VOLUME_SHIFT | low;
	struct fs_key root, k;

	fs__key_inode(&root, FS_ROOT_INO);
	fs__key_inode(&k, ino);
	fsx_put(m->x, fs__key_slice(&k), buf_slice(&fsx_find(m->x, fs__key_slice(&root))->value));
	return ino;
}

FSC_CASE(a_short_number_finds_its_inode)
{
	const fs_ino inos[] = {plant_number(m, 0, 505), plant_number(m, 3, 501),
			       plant_number(m, 3, 509), plant_number(m, 2047, 503)};
	struct fs_attr a;
	struct fs_key k;

	for (unsigned i = 0; i < 4; i++) {
		CHECK_OK(fs_getattr_short(m->fs, inos[i] & FS_SHORT_MASK, &a));
		CHECK_U64_EQ(a.ino, inos[i]);
		CHECK_ERR(fs_getattr_short(m->fs, (inos[i] & FS_SHORT_MASK) + 1, &a), ERR_STALE);
	}
	for (unsigned i = 0; i < 4; i++) {
		fs__key_inode(&k, inos[i]);
		fsx_delete(m->x, fs__key_slice(&k));
	}
}

static const struct check_test tests[] = {
	CHECK_TEST(a_short_number_finds_its_inode),
};
CHECK_MAIN(tests)
