/* Another mount changes a name between the kernel's lookup and its request. */
#include "fs/rights/fs_caller.h"
#include "tests/lib/fs_case.h"

enum { ME = 7, STRANGER = 8 };

static struct fs_powers powers;
static struct fsx_mount *other;
static fs_ino dir;

static const struct fs_powers *get_powers(struct fs_caller *c)
{
	(void)c;
	return &powers;
}

static struct fs_caller me = {.uid = ME, .gid = ME, .powers = get_powers};

static fs_ino give(fs_ino ino, uint32_t owner, uint32_t mode)
{
	struct fs_attr in = {.uid = owner, .gid = owner, .mode = mode}, out;

	CHECK_OK(fs_setattr(other->fs, ino, FS_SET_UID | FS_SET_GID | FS_SET_MODE, &in, &out));
	return ino;
}

/* The other mount replaces @name. */
static fs_ino plant(const char *name, uint32_t owner, uint32_t mode)
{
	fs_ino ino = S_ISDIR(mode) ? fsc_mkdir(other, dir, "new") : fsc_file(other, dir, "new", "kept");

	CHECK_OK(fsc_rename(other, dir, "new", dir, name, 0));
	return give(ino, owner, mode & ALLPERMS);
}

static void look_at_mine(struct fsx_mount *m, const char *name, uint32_t mode)
{
	plant(name, ME, mode);
	CHECK_OK(fsc_lookup(m, dir, name));
}

static void begin(struct fsx_mount *m, uint32_t mode)
{
	powers = (struct fs_powers){.knows_groups = true, .unprivileged = true};
	me.checked[1].dir = 0;
	other = fsx_mount(m->x);
	dir = give(fsc_mkdir(other, FS_ROOT_INO, "dir"), 0, mode);
	fsc_attr(m, dir);
}

static int create(struct fsx_mount *m, const char *name, unsigned flags)
{
	struct fs_file *f;
	struct fs_attr a;
	int err = fs_create_for(m->fs, &me, &fsc_cred, dir, slice_str(name), 0600, flags, &a, &f);

	if (!err)
		fs_file_close(f);
	return err;
}

static int move(struct fsx_mount *m, const char *from, fs_ino to_dir, const char *to, unsigned flags)
{
	return fs_rename_for(m->fs, &me, NULL, dir, slice_str(from), to_dir, slice_str(to), flags);
}

FSC_CASE(create_obeys_the_file_that_it_finds)
{
	static const uint32_t group = STRANGER;
	fs_ino ino;

	begin(m, 01777);
	ino = plant("f", STRANGER, 0624);
	CHECK_OK(create(m, "f", FS_O_READ));
	CHECK_ERR(create(m, "f", FS_O_WRITE), ERR_ACCESS);
	CHECK_ERR(create(m, "f", FS_O_READ | FS_O_TRUNC), ERR_ACCESS);
	powers.groups = &group;
	powers.group_count = 1;
	CHECK_OK(create(m, "f", FS_O_WRITE));
	CHECK_ERR(create(m, "f", FS_O_READ), ERR_ACCESS);
	powers.protected_regular = 1;
	CHECK_ERR(create(m, "f", FS_O_WRITE | FS_O_TRUNC), ERR_ACCESS);
	powers = (struct fs_powers){0};
	CHECK_ERR(create(m, "f", FS_O_READ), ERR_CONFLICT);
	powers.overrides_modes = true;
	CHECK_OK(create(m, "f", FS_O_READ | FS_O_WRITE));
	fsc_contents(m, ino, "kept");
}

FSC_CASE(create_opens_only_regular_files)
{
	begin(m, 0777);
	plant("d", ME, S_IFDIR | 0777);
	CHECK_ERR(create(m, "d", FS_O_READ), ERR_IS_DIR);
	CHECK_OK(fs_mknod(other->fs, &fsc_cred, dir, slice_str("p"), S_IFIFO | 0666, 0, NULL));
	CHECK_ERR(create(m, "p", FS_O_READ), ERR_CONFLICT);
}

FSC_CASE(the_sticky_bit_protects_a_new_inode)
{
	begin(m, 01777);
	look_at_mine(m, "mine", 0600);
	look_at_mine(m, "f", 0600);
	look_at_mine(m, "d", S_IFDIR | 0700);
	plant("f", STRANGER, 0666);
	plant("d", STRANGER, S_IFDIR | 0777);
	plant("late", STRANGER, 0666);
	CHECK_ERR(fs_unlink_for(m->fs, &me, dir, slice_str("f")), ERR_PERM);
	CHECK_ERR(fs_rmdir_for(m->fs, &me, dir, slice_str("d")), ERR_PERM);
	CHECK_ERR(move(m, "mine", dir, "late", 0), ERR_PERM);
	CHECK_ERR(move(m, "mine", dir, "f", FS_RENAME_EXCHANGE), ERR_PERM);
	CHECK_ERR(move(m, "f", dir, "free", 0), ERR_PERM);
	plant("f", ME, 0600); /* a hint must not refuse */
	CHECK_OK(fs_unlink_for(m->fs, &me, dir, slice_str("f")));
	powers = (struct fs_powers){0};
	CHECK_ERR(move(m, "mine", dir, "late", 0), ERR_CONFLICT);
	me.checked[1].dir = dir;
	me.checked[1].tag = fs_caller_tag(&(struct fs_attr){.uid = ME, .gid = ME});
	CHECK_ERR(move(m, "mine", dir, "late", 0), ERR_CONFLICT);
	me.checked[1].tag = fs_caller_tag(&(struct fs_attr){.uid = STRANGER, .gid = STRANGER});
	CHECK_OK(move(m, "mine", dir, "late", 0));
}

FSC_CASE(directories_must_be_writable)
{
	fs_ino to;

	begin(m, 0777);
	to = plant("to", ME, S_IFDIR | 0700);
	look_at_mine(m, "d", S_IFDIR | 0755);
	plant("d", STRANGER, S_IFDIR | 0755);
	CHECK_ERR(move(m, "d", to, "d", 0), ERR_ACCESS);
	CHECK_OK(move(m, "d", dir, "e", 0));
	look_at_mine(m, "f", 0600);
	give(dir, 0, 0755);
	plant("f", STRANGER, 0600);
	CHECK_ERR(fs_unlink_for(m->fs, &me, dir, slice_str("f")), ERR_ACCESS);
}

FSC_CASE(a_changed_directory_goes_back_to_the_kernel)
{
	begin(m, 0775);
	powers = (struct fs_powers){0};
	look_at_mine(m, "f", 0600);
	plant("f", STRANGER, 0600);
	CHECK_OK(fs_unlink_for(m->fs, &me, dir, slice_str("f")));
	look_at_mine(m, "f", 0600);
	give(dir, 0, 0);
	plant("f", STRANGER, 0600);
	CHECK_ERR(fs_unlink_for(m->fs, &me, dir, slice_str("f")), ERR_CONFLICT);
}

static bool never(void *ctx, uint32_t owner)
{
	(void)ctx;
	(void)owner;
	return false;
}

static const struct fs_writer writer = {.uid = ME, .acts_as_owner = never};

static int set_mode(struct fsx_mount *m, fs_ino ino, uint32_t mode)
{
	return fs_setattr_by(m->fs, ino, FS_SET_MODE, &(struct fs_attr){.mode = mode}, &writer, NULL);
}

FSC_CASE(a_former_owner_changes_no_mode)
{
	struct slice acl = slice_str("system.posix_acl_access");
	fs_ino ino;

	begin(m, 0777);
	ino = plant("f", ME, 0755);
	CHECK_OK(set_mode(m, ino, 0777));
	give(ino, STRANGER, 04777);
	CHECK_ERR(set_mode(m, ino, 06777), ERR_PERM);
	CHECK_ERR(fs_removexattr_by(m->fs, ino, acl, &writer), ERR_PERM);
	CHECK_OK(set_mode(m, ino, 0777)); /* as before a write */
	give(ino, STRANGER, 0700);
	CHECK_ERR(set_mode(m, ino, 0777), ERR_PERM);
	give(ino, ME, 0700); /* a hint must not refuse */
	CHECK_OK(set_mode(m, ino, 0777));
}

FSC_CASE(the_checks_need_no_request)
{
	uint64_t requests;

	begin(m, 01777);
	look_at_mine(m, "f", 0600);
	look_at_mine(m, "g", 0600);
	requests = m->fs->stats.requests;
	CHECK_OK(move(m, "f", dir, "h", 0));
	CHECK_OK(fs_unlink_for(m->fs, &me, dir, slice_str("g")));
	CHECK_U64_EQ(m->fs->stats.requests, requests + 2);
}

static const struct check_test tests[] = {
	CHECK_TEST(create_obeys_the_file_that_it_finds),
	CHECK_TEST(create_opens_only_regular_files),
	CHECK_TEST(the_sticky_bit_protects_a_new_inode),
	CHECK_TEST(directories_must_be_writable),
	CHECK_TEST(a_changed_directory_goes_back_to_the_kernel),
	CHECK_TEST(a_former_owner_changes_no_mode),
	CHECK_TEST(the_checks_need_no_request),
};
CHECK_MAIN(tests)
