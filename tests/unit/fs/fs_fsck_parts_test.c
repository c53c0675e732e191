/* fsck with little memory. fsd_run_cases() also runs each kind of damage in parts. */
#include <malloc.h>
#include <stdio.h>

#include "base/u64.h"
#include "tests/lib/fs_damage.h"

#define ROOT FS_ROOT_INO

static const char *name_of(unsigned i)
{
	static char name[16];

	snprintf(name, sizeof(name), "%u", i);
	return name;
}

struct watch {
	uint64_t peak;
	struct fs_fsck_progress last;
};

static uint64_t heap_bytes(void)
{
	struct mallinfo2 info = mallinfo2();

	return info.uordblks + info.hblkhd;
}

static void note_progress(void *ctx, const struct fs_fsck_progress *p)
{
	struct watch *w = ctx;

	if (p->percent == 100)
		w->peak = u64_max(w->peak, heap_bytes());
	w->last = *p;
}

/* The last page of each scan is almost empty, so the heap then holds little but the tables. */
static void expect_bounded(struct fsx_mount *m, uint64_t inodes)
{
	struct watch w = {0};
	struct fs_fsck_options o = {.memory = 1u << 20, .progress = note_progress, .ctx = &w};
	uint64_t before = heap_bytes(), reads = m->x->reads;
	struct fs_fsck_result r;
	struct msg msg = {{0}};

	fsx_split(m->x, slice_str("\x7f\xff"), 1);
	CHECK_OK(fs_fsck(m->fs, &o, &r, &msg));
	CHECK_U64_EQ(r.problems, 0);
	CHECK_U64_EQ(r.files + r.directories, inodes + 1);
	CHECK_TRUE(w.peak <= before + o.memory);
	CHECK_TRUE(w.last.part >= 3 && w.last.part <= 8);
	CHECK_TRUE(w.last.parts >= w.last.part && w.last.parts <= w.last.part + 1);
	CHECK_TRUE(m->x->reads - reads < inodes / 20);
}

FSC_CASE(many_files_in_one_directory)
{
	for (unsigned i = 0; i < 12000; i++)
		(void)fsc_file(m, ROOT, name_of(i), "");
	expect_bounded(m, 12000);
}

FSC_CASE(only_directories)
{
	fs_ino dir = ROOT;

	for (unsigned i = 0; i < 15000; i++)
		dir = fsc_mkdir(m, i % 5 ? dir : ROOT, name_of(i));
	expect_bounded(m, 15000);
}

static void expect_problems(struct fsx_mount *m, uint64_t memory, const char *kinds, uint64_t count)
{
	struct fsd_told t;

	fsd_memory = memory;
	fsd_fsck(m, false, &t);
	CHECK_STR_EQ(t.kinds, kinds);
	CHECK_U64_EQ(t.r.problems, count);
	fsd_release(&t);
	fsd_fsck(m, true, &t);
	CHECK_U64_EQ(t.r.repaired, t.r.problems);
	fsd_release(&t);
	fsd_memory = 0;
	fsd_expect_clean(m);
}

/* With the second limit all rows fit, but not all suspects. */
FSC_CASE(more_suspects_than_fit)
{
	for (unsigned i = 0; i < 700; i++)
		(void)fsc_file(m, ROOT, name_of(i), "text");
	for (uint64_t memory = 32u << 10; memory <= 512u << 10; memory *= 16) {
		for (unsigned i = 0; i < 700; i++)
			fsd_set_field(m, fsc_ino(m, ROOT, name_of(i)), FS_F_NLINK, 3);
		expect_problems(m, memory, "link-count", 700);
	}
}

/* All counts are right, so only the search for loops can nominate its members. */
FSC_CASE(a_loop_through_many_parts)
{
	fs_ino top = fsc_mkdir(m, ROOT, "top"), low = top;
	struct fs_name n;

	for (unsigned i = 0; i < 30; i++)
		low = fsc_mkdir(m, low, "d");
	CHECK_OK(fs__name_init(m->fs, low, slice_str("top"), &n));
	fsd_drop_dentry(m, ROOT, "top");
	fsd_put_dentry(m, low, "top", top, FS_T_DIR);
	fsd_set_field(m, top, FS_F_PARENT, low);
	fsd_set_field(m, top, FS_F_NAME_HASH, n.hash);
	fsd_set_field(m, low, FS_F_NLINK, 3);
	fsd_set_field(m, ROOT, FS_F_NLINK, 2);
	expect_problems(m, 1000, "directory-loop", 1);
	CHECK_U64_EQ(fsc_attr(m, top).parent, fsc_ino(m, ROOT, "lost+found"));
}

FSC_CASE(a_file_and_its_data_in_different_parts)
{
	static const uint8_t value[200000] = {1};
	struct fs_inode rec;
	fs_ino ino = fsc_file(m, ROOT, "f", "text");

	CHECK_OK(fs_kv_put(m->fs, &fsc_cred, slice_str("/f"), slice_of(value, sizeof(value)),
			   false));
	fsc_idle(m);
	CHECK_OK(fs__inode_get(m->fs, ino, &rec));
	CHECK_TRUE(rec.data_id != ino);
	fsd_set_field(m, ino, FS_F_SIZE, 10);
	expect_problems(m, 1, "data-beyond-end", 1);
	fsd_set_field(m, ino, FS_F_SIZE, sizeof(value));
	expect_problems(m, 1, "holes-unmarked", 1);
}

static const struct check_test tests[] = {
	CHECK_TEST(many_files_in_one_directory),
	CHECK_TEST(only_directories),
	CHECK_TEST(more_suspects_than_fit),
	CHECK_TEST(a_loop_through_many_parts),
	CHECK_TEST(a_file_and_its_data_in_different_parts),
};
CHECK_MAIN(tests)
