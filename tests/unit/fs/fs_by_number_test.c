/* The inode of a file handle that holds only a part of its number. */
#include "fs/names/by_number.h"
#include "tests/lib/fs_damage.h"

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

FSC_CASE(an_ambiguous_short_number_finds_nothing)
{
	const fs_ino inos[] = {plant_number(m, 0, 505), plant_number(m, 1, 505),
			       plant_number(m, 2047, 507)};
	const fs_ino outside = plant_number(m, 0, 507) ^ (fs_ino)VOLUME_FIRST << VOLUME_SHIFT;
	struct fs_key from, to;
	struct fs_attr a;

	fs__key_inode(&from, outside | (fs_ino)VOLUME_FIRST << VOLUME_SHIFT);
	fs__key_inode(&to, outside);
	fsd_move(m, &from, &to);
	CHECK_ERR(fs_getattr_short(m->fs, 505, &a), ERR_STALE);
	CHECK_ERR(fs_getattr_short(m->fs, 507, &a), ERR_STALE);
	for (unsigned i = 0; i < 3; i++)
		fsd_delete_inode(m, inos[i]);
	CHECK_OK(fs_getattr_short(m->fs, 507, &a));
	fsd_delete_inode(m, outside);
}

static const struct check_test tests[] = {
	CHECK_TEST(an_ambiguous_short_number_finds_nothing),
	CHECK_TEST(a_short_number_finds_its_inode),
};
CHECK_MAIN(tests)
