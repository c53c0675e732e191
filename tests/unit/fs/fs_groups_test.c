/* A store with more groups than one transaction may have, and a map that a mount learns of late. */
#include <stdio.h>

#include "base/bytes.h"
#include "tests/lib/view_case.h"

#define ROOT   FS_ROOT_INO
#define FILES  100u
#define GROUPS 256u

static void grow(struct fsx *x)
{
	for (uint32_t i = 1; i < GROUPS; i++) {
		uint8_t place[2];

		be16_put(place, (uint16_t)(i * (FS_PLACE_COUNT / GROUPS)));
		fsx_split(x, slice_of(place, sizeof(place)), 1 + i);
	}
}

/* As when the first answer to a request with many keys is ERR_WRONG_SHARD. */
static void grow_late(struct fsx *x, const struct txn_mini *m)
{
	if (m->cond_count + m->read_count + m->mut_count < FILES)
		return;
	x->before = NULL;
	grow(x);
}

/* One file in each of FILES directories. */
static void scatter(struct fsx_mount *m, fs_ino *dirs, fs_ino *files)
{
	for (uint32_t i = 0; i < FILES; i++) {
		char name[16];

		snprintf(name, sizeof(name), "d%u", i);
		dirs[i] = fsc_mkdir(m, ROOT, name);
		files[i] = fsc_file(m, dirs[i], "f", "text");
	}
}

static void remove_open_files(struct fsx_mount *holder, struct fsx_mount *remover,
			      struct fs_file **open)
{
	fs_ino dirs[FILES], files[FILES];

	scatter(remover, dirs, files);
	for (uint32_t i = 0; i < FILES; i++) {
		open[i] = fsc_open(holder, files[i], FS_O_READ);
		CHECK_OK(fsc_unlink(remover, dirs[i], "f"));
	}
}

static void close_all(struct fs_file **open)
{
	for (uint32_t i = 0; i < FILES; i++)
		fs_file_close(open[i]);
}

static void expect_reaped(struct fsx_mount *m)
{
	fsc_idle(m);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_REAP), 0);
}

static void let_go(struct fsx_mount *m)
{
	struct fs_file *open[FILES];

	grow(m->x);
	remove_open_files(fsx_mount(m->x), m, open);
	fsc_idle(m);
	close_all(open);
	expect_reaped(m);
}

static void sweep(struct fsx_mount *m)
{
	struct fsx_mount *n = fsx_mount(m->x);
	struct fs_file *open[FILES];

	grow(m->x);
	remove_open_files(n, n, open);
	fsx_kill(n);
	fsx_umount(n);
	expect_reaped(m);
}

static void stage(struct fsx_mount *m)
{
	fs_ino dirs[FILES], files[FILES];
	struct view_case c;

	vc_begin_with(&c, m, &(struct fs_view_options){.bytes_max = 8u << 20, .stage_bytes = 4 * FILES});
	m->x->before = grow_late;
	scatter(&c.in, dirs, files);
	fsc_idle(m);
	CHECK_TRUE(fsx_count(m->x, FS_KIND_BLOCK) > 0);
	CHECK_OK(vc_commit(&c));
	fsc_contents(m, files[FILES - 1], "text");
}

static void validate(struct fsx_mount *m)
{
	fs_ino dirs[FILES], files[FILES];
	struct view_case c;

	scatter(m, dirs, files);
	vc_begin(&c, m);
	for (uint32_t i = 0; i < FILES; i++)
		fsc_contents(&c.in, files[i], "text");
	m->x->before = grow_late;
	CHECK_OK(vc_validate(&c));
	CHECK_TRUE(!m->x->before);
	CHECK_OK(vc_commit(&c));
}

static void removed_files_of_many_groups_are_closed_at_once(void)
{
	fsc_run_on(fsx_new(1, 1), let_go);
}

static void a_dead_mount_leaves_files_in_many_groups(void)
{
	fsc_run_on(fsx_new(1, 1), sweep);
}

static void a_view_stages_by_an_old_map(void)
{
	fsc_run_on(fsx_new(1, 1), stage);
}

static void a_view_validates_by_an_old_map(void)
{
	fsc_run_on(fsx_new(1, 1), validate);
}

static const struct check_test tests[] = {
	CHECK_TEST(removed_files_of_many_groups_are_closed_at_once),
	CHECK_TEST(a_dead_mount_leaves_files_in_many_groups),
	CHECK_TEST(a_view_stages_by_an_old_map),
	CHECK_TEST(a_view_validates_by_an_old_map),
};
CHECK_MAIN(tests)
