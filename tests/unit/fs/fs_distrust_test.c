/* Trusted programs meet the records that a faulty tenant can write in its volume. */
#include "fs/fsck/fsck.h"
#include "fs/rights/file_call.h"
#include "fs/tree/fs_tree_compare.h"
#include "fs/tree/fs_tree_empty.h"
#include "fs/tree/tree_internal.h"
#include "fs/view/view_internal.h"
#include "fs/volume.h"
#include "kv/feed.h"
#include "tests/lib/fs_damage.h"
#include "tests/lib/view_case.h"
#include "tests/lib/wrap.h"

#define ROOT FS_ROOT_INO

static fs_ino vol;
static bool had_writer;

/* As FSC_CASE, with the volume "/vol". The forged records may stay. */
#define TENANT_CASE(name)                                                                          \
	static void name##_in(struct fsx_mount *m);                                                \
	static void name##_fiber(void *m)                                                          \
	{                                                                                          \
		vol = fsc_volume(m, "vol", VOLUME_FIRST);                                          \
		name##_in(m);                                                                      \
	}                                                                                          \
	static void name(void)                                                                     \
	{                                                                                          \
		struct fsx *x = fsx_new(4, 1);                                                     \
                                                                                                   \
		had_writer = true;                                                                 \
		fsx_call(x, name##_fiber, fsx_mount(x));                                           \
		fsx_free(x);                                                                       \
	}                                                                                          \
	static void name##_in(struct fsx_mount *m)

/* A file in the volume that has the place and the counter of @model. */
static fs_ino forge_twin(struct fsx_mount *m, uint64_t model)
{
	fs_ino ino = model | (fs_ino)VOLUME_FIRST << VOLUME_SHIFT;
	struct fs_inode rec = {.type = FS_T_FILE, .perm = 0644, .nlink = 1, .data_id = ino};
	uint8_t value[FS_INODE_SIZE];
	struct fs_key k;

	fs__inode_encode(value, &rec);
	fs__key_inode(&k, ino);
	fsd_put(m, &k, slice_of(value, sizeof(value)));
	return ino;
}

static void forge_name(struct fsx_mount *m, uint64_t hash, const char *name, fs_ino dir)
{
	uint8_t value[FS_DENTRY_SIZE];
	struct fs_key k;

	fs__key_dentry(&k, vol, hash, slice_str(name));
	fs__dentry_encode(value, &(struct fs_dentry){.ino = dir, .type = FS_T_DIR});
	fsd_put(m, &k, slice_of(value, sizeof(value)));
}

/* ---- walks ---- */

/* Each path of a backup's walk, with '!' for a flaw, '@' for an attribute and '*' for a run. */
static const char *walk(struct fsx_mount *m)
{
	static struct msg text;
	struct fs_tree_walk *w = fs_tree_walk_new(m->fs, vol, NULL, NULL);
	const struct fs_tree_entry *e = NULL;

	text.text[0] = 0;
	fs_tree_walk_tolerate(w);
	while (fs_tree_next(w, &e, NULL) == 0 && e)
		msg_add(&text, "%s%s%s%s ", e->path, e->flaw ? "!" : "", e->xattr_count ? "@" : "",
			e->run_count ? "*" : "");
	fs_tree_walk_free(w);
	return text.text;
}

TENANT_CASE(a_walk_enters_a_directory_under_its_own_name)
{
	fs_ino b = fsc_mkdir(m, vol, "b"), c = fsc_mkdir(m, b, "c");

	(void)fsc_file(m, c, "f", "");
	fsd_put_dentry(m, vol, "a", b, FS_T_DIR);
	fsd_put_dentry(m, vol, "c", c, FS_T_DIR);
	CHECK_STR_EQ(walk(m), " a! b b/c b/c/f c! ");
}

TENANT_CASE(colliding_names_enter_a_directory_once)
{
	fs_ino a;

	m->fs->hash_mask = 0;
	a = fsc_mkdir(m, vol, "a");
	(void)fsc_file(m, a, "f", "");
	fsd_put_dentry(m, vol, "b", a, FS_T_DIR);
	CHECK_STR_EQ(walk(m), " a a/f b! ");
}

TENANT_CASE(a_forged_size_gives_no_zeros)
{
	fs_ino empty = fsc_file(m, vol, "f", "");

	fsd_set_field(m, empty, FS_F_SIZE, FS_FILE_SIZE_MAX);
	CHECK_STR_EQ(walk(m), " f ");
}

TENANT_CASE(only_a_device_has_a_device_number)
{
	const struct txn_field rdev = {.offset = 24, .width = 8};
	const struct fs_tree_entry *e = NULL;
	struct fs_tree_walk *w;

	fsd_set_field(m, fsc_file(m, vol, "f", ""), rdev, 1ull << 40 | 5);
	w = fs_tree_walk_new(m->fs, vol, NULL, NULL);
	for (int i = 0; i < 2; i++) {
		CHECK_OK(fs_tree_next(w, &e, NULL));
		CHECK_U64_EQ(e->attr.rdev, 0);
	}
	fs_tree_walk_free(w);
}

TENANT_CASE(a_forged_attribute_makes_no_volume)
{
	CHECK_OK(fs_setxattr(m->fs, fsc_mkdir(m, vol, "d"), slice_str(TREE_X_VOLUME),
			     slice_str("1 1"), 0));
	CHECK_STR_EQ(walk(m), " d ");
}

TENANT_CASE(a_target_with_a_nul_is_a_flaw)
{
	struct fs_attr a;

	CHECK_OK(fs_symlink(m->fs, &fsc_cred, vol, slice_str("l"), slice_of("\0x", 2), &a));
	CHECK_STR_EQ(walk(m), " l! ");
}

/* The plan would take mode 0 for a vanished entry, but the copy would not. */
TENANT_CASE(a_restore_refuses_an_inode_without_a_type)
{
	fs_ino file = fsc_file(m, fsc_mkdir(m, vol, "d"), "f", "");
	struct fs_tree_pair pair = {.old = m->fs, .root = ROOT, .path = "vol/d"};
	struct view_case v;
	struct msg why;

	fsd_set_field(m, file, FS_F_TYPE, 0);
	fsd_set_field(m, file, FS_F_PERM, 0);
	vc_begin(&v, m);
	pair.new = v.in.fs;
	CHECK_ERR(fs_tree_restore(&pair, &(struct fs_tree_restore){.to = "copy"}, &why),
		  ERR_CORRUPT);
	fs_view_free(v.view);
}

TENANT_CASE(emptying_enters_no_directory_under_a_wrong_hash)
{
	fs_ino d = fsc_mkdir(m, vol, "d");

	(void)fsc_file(m, d, "f", "");
	forge_name(m, FS_HASH_FIRST, "again", d);
	CHECK_ERR(fs_tree_empty(m->fs, vol, NULL, NULL), ERR_CORRUPT);
}

static bool count_entry(void *ctx, const struct fs_dirent *d UNUSED)
{
	return ++*(unsigned *)ctx > 0;
}

/* Behind a page of such names, the listing would begin again. */
TENANT_CASE(a_listing_refuses_the_highest_hash)
{
	unsigned count = 0;

	forge_name(m, ~FS_TIE_MASK, "last", fsc_mkdir(m, vol, "d"));
	CHECK_ERR(fs_readdir(m->fs, vol, 0, false, count_entry, &count), ERR_CORRUPT);
}

/* ---- views ---- */

TENANT_CASE(a_view_tells_equal_counters_apart)
{
	fs_ino twin = forge_twin(m, m->fs->pool.next), made;
	struct view_case v;

	fsd_put_dentry(m, vol, "twin", twin, FS_T_FILE);
	vc_begin(&v, m);
	made = fsc_file(&v.in, ROOT, "new", "text");
	CHECK_U64_EQ(fs_counter_of(made), fs_counter_of(twin));
	CHECK_TRUE(fs__view_is_fresh(v.view, made) && !fs__view_is_fresh(v.view, twin));
	CHECK_OK(fsc_unlink(&v.in, vol, "twin"));
	CHECK_TRUE(fs__view_is_fresh(v.view, fsc_file(&v.in, vol, "inside", "")));
	CHECK_OK(vc_commit(&v));
	fsc_contents(m, fsc_ino(m, ROOT, "new"), "text");
}

static struct view_case racing;

static void drop_meanwhile(struct fsx *x UNUSED, const struct txn_mini *mini)
{
	if (mini->read_count > 0 && key_kind(mini->reads[0].key) == FS_KIND_XATTR)
		view__drop_inode(racing.view, view__parts(mini->reads[0].key).number);
}

/* The view deletes an inode in the background if it takes it for its own. */
TENANT_CASE(a_view_survives_the_loss_of_an_inode_in_a_read)
{
	fs_ino file = fsc_file(m, vol, "f", "");
	struct buf names = BUF_INIT;

	CHECK_OK(fs_setxattr(m->fs, file, slice_str("user.x"), slice_str("1"), 0));
	vc_begin(&racing, m);
	m->x->before = drop_meanwhile;
	CHECK_ERR(fs_listxattr(racing.in.fs, file, &names), ERR_CONFLICT);
	m->x->before = NULL;
	buf_release(&names);
	fs_view_free(racing.view);
}

WRAP(int, kv_volume_add, struct kv_client *c UNUSED, struct volume_size quota UNUSED,
     uint64_t *root)
{
	*root |= (uint64_t)(VOLUME_FIRST + 1) << VOLUME_SHIFT;
	return 0;
}

TENANT_CASE(a_view_makes_a_volume)
{
	struct view_case v;
	struct fs_attr a;

	vc_begin(&v, m);
	m->fs->b.client = (void *)&vol;
	CHECK_OK(fs_volume_make(v.in.fs, &fsc_cred, ROOT, slice_str("new"), (struct volume_size){0},
				&a));
	m->fs->b.client = NULL;
	(void)fsc_file(&v.in, a.ino, "f", "text");
	CHECK_OK(vc_commit(&v));
	fsc_contents(m, fsc_ino(m, a.ino, "f"), "text");
}

/* ---- users ---- */

static int stat_below(struct fsx_mount *m, const char *prefix, const char *path)
{
	struct fs_kv_item item = {.path = slice_str(path)};
	struct fs_call q = {.verb = FS_STAT, .items = &item, .count = 1};
	struct fs_answer a = {0};
	int err = fs_call_run_as(m->fs, &(struct fs_user){.prefix = slice_str(prefix)}, &q, &a);

	buf_release(&a.data);
	return err;
}

TENANT_CASE(a_user_never_climbs_out_of_the_volume)
{
	fs_ino d = fsc_mkdir(m, fsc_mkdir(m, vol, "home"), "d");

	(void)fsc_file(m, ROOT, "secret", "");
	fsd_set_field(m, d, FS_F_PARENT, vol);
	CHECK_ERR(stat_below(m, "/vol/home", "d/../../secret"), ERR_ACCESS);
	CHECK_OK(stat_below(m, "/vol", "home/../../home"));
	CHECK_OK(stat_below(m, "/", "vol/../secret"));
}

/* ---- fsck ---- */

WRAP(int, kv_volume_get, struct kv_client *c UNUSED, uint32_t id UNUSED, struct kv_volume *out)
{
	*out = (struct kv_volume){.root = vol, .had_writer = had_writer};
	return 0;
}

WRAP(bool, kv_client_has_subscribers, const struct kv_client *c UNUSED)
{
	return false;
}

/* Returns how many problems it leaves. */
static uint64_t repair(struct fsx_mount *m)
{
	struct fsd_told t;

	m->fs->b.client = (void *)&vol;
	fsd_fsck(m, true, &t);
	m->fs->b.client = NULL;
	fsd_release(&t);
	return t.r.problems - t.r.repaired;
}

TENANT_CASE(a_file_named_lost_and_found_sends_nothing_outside)
{
	(void)fsc_file(m, vol, "lost+found", "");
	(void)forge_twin(m, ROOT);
	CHECK_U64_EQ(repair(m), 0);
	CHECK_INT_EQ(fsc_entries(m, ROOT), 1);
	CHECK_TRUE(fsc_ino(m, vol, "#1") != 0);
}

static void zero_links(struct fsx *x, const struct txn_mini *mini UNUSED)
{
	fsd_set_field(LIST_FIRST(&x->mounts), vol, FS_F_NLINK, 0);
}

TENANT_CASE(a_root_without_links_sends_nothing_outside)
{
	(void)forge_twin(m, ROOT);
	m->x->before = zero_links;
	(void)repair(m);
	m->x->before = NULL;
	CHECK_U64_EQ(repair(m), 0);
	CHECK_INT_EQ(fsc_entries(m, ROOT), 1);
	CHECK_TRUE(fsc_ino(m, fsc_ino(m, vol, "lost+found"), "#1") != 0);
}

TENANT_CASE(a_root_with_a_name_is_never_reaped)
{
	struct fs_inode rec;

	fsd_set_field(m, vol, FS_F_NLINK, 0);
	CHECK_OK(fs__inode_decode(buf_slice(&fsd_inode(m, vol)->value), &rec));
	CHECK_ERR(ck__fix_no_reap(&(struct ck){.fs = m->fs}, vol, &rec), ERR_CONDITION);
	CHECK_INT_EQ(fsx_count(m->x, FS_KIND_REAP), 0);
}

TENANT_CASE(files_of_a_deleted_volume_stay_without_a_name)
{
	fs_ino twin = forge_twin(m, ROOT);

	CHECK_OK(fsc_rmdir(m, ROOT, "vol"));
	fsc_idle(m);
	CHECK_U64_EQ(repair(m), 1);
	fsd_put_dentry(m, vol, "f", twin, FS_T_FILE); /* fsck makes the root anew */
	CHECK_U64_EQ(repair(m), 1);
	CHECK_INT_EQ(fsc_entries(m, ROOT), 0);
	had_writer = false;
	CHECK_U64_EQ(repair(m), 0);
	CHECK_INT_EQ(fsc_entries(m, fsc_ino(m, ROOT, "lost+found")), 1);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_walk_enters_a_directory_under_its_own_name),
	CHECK_TEST(colliding_names_enter_a_directory_once),
	CHECK_TEST(a_forged_size_gives_no_zeros),
	CHECK_TEST(only_a_device_has_a_device_number),
	CHECK_TEST(a_forged_attribute_makes_no_volume),
	CHECK_TEST(a_target_with_a_nul_is_a_flaw),
	CHECK_TEST(a_restore_refuses_an_inode_without_a_type),
	CHECK_TEST(emptying_enters_no_directory_under_a_wrong_hash),
	CHECK_TEST(a_listing_refuses_the_highest_hash),
	CHECK_TEST(a_view_tells_equal_counters_apart),
	CHECK_TEST(a_view_survives_the_loss_of_an_inode_in_a_read),
	CHECK_TEST(a_view_makes_a_volume),
	CHECK_TEST(a_user_never_climbs_out_of_the_volume),
	CHECK_TEST(a_file_named_lost_and_found_sends_nothing_outside),
	CHECK_TEST(a_root_without_links_sends_nothing_outside),
	CHECK_TEST(a_root_with_a_name_is_never_reaped),
	CHECK_TEST(files_of_a_deleted_volume_stay_without_a_name),
};
CHECK_MAIN(tests)
