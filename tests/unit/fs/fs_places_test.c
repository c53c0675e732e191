/* Where new directories lie: most near their parent, and yet a large tree in all groups. */
#include <stdio.h>

#include "base/bytes.h"
#include "tests/lib/view_case.h"

#define ROOT   FS_ROOT_INO
#define GROUPS 16u
#define WINDOW 64u

struct census {
	unsigned in_group[GROUPS + 1], at_place[FS_PLACE_COUNT];
	unsigned groups, places; /* that have any */
	unsigned far;		 /* in another group than the parent */
};

static struct census census;

static fs_ino counted_mkdir(struct fsx_mount *m, fs_ino parent, unsigned number)
{
	char name[16];
	fs_ino dir;

	snprintf(name, sizeof(name), "d%u", number);
	dir = fsc_mkdir(m, parent, name);
	census.groups += census.in_group[fsc_group(m, dir)]++ == 0;
	census.places += census.at_place[fs__place(dir)]++ == 0;
	census.far += fsc_group(m, dir) != fsc_group(m, parent);
	return dir;
}

static void run(fsc_fn *fn)
{
	struct fsx *x = fsx_new(GROUPS, 1);

	census = (struct census){0};
	x->near = true;
	fsc_run_on(x, fn);
}

#define PLACES_CASE(name)                                                                          \
	static void name##_in(struct fsx_mount *m);                                                \
	static void name(void)                                                                     \
	{                                                                                          \
		run(name##_in);                                                                    \
	}                                                                                          \
	static void name##_in(struct fsx_mount *m)

PLACES_CASE(the_top_level_spreads_evenly)
{
	for (unsigned i = 0; i < 50 * GROUPS; i++)
		counted_mkdir(m, ROOT, i);
	for (unsigned group = 1; group <= GROUPS; group++)
		CHECK_TRUE(census.in_group[group] > 25 && census.in_group[group] < 75);
}

PLACES_CASE(a_wide_tree_reaches_all_groups_with_few_two_phase_commits)
{
	fs_ino top = fsc_mkdir(m, ROOT, "top");
	uint64_t cross = m->x->cross;

	for (unsigned i = 0; i < 2000; i++)
		counted_mkdir(m, top, i);
	CHECK_U64_EQ(census.groups, GROUPS);
	CHECK_TRUE(census.far > 2000 / 24 && census.far < 2000 / 12);
	CHECK_U64_EQ(m->x->cross - cross, census.far);
}

PLACES_CASE(a_deep_tree_spreads_evenly)
{
	fs_ino top = fsc_mkdir(m, ROOT, "top");

	for (unsigned branch = 0; branch < 20; branch++) {
		fs_ino dir = top;

		for (unsigned depth = 0; depth < 150; depth++)
			dir = counted_mkdir(m, dir, branch);
	}
	CHECK_U64_EQ(census.groups, GROUPS);
	CHECK_TRUE(census.far < 3000 / 12);
	for (unsigned group = 1; group <= GROUPS; group++)
		CHECK_TRUE(census.in_group[group] < 3000 / 4);
}

/* Each mount uses only the first of the numbers that it reserves. */
PLACES_CASE(mounts_that_make_one_directory_each_reach_all_groups)
{
	fs_ino top = fsc_mkdir(m, ROOT, "top");

	for (unsigned i = 0; i < 1600; i++) {
		struct fsx_mount *brief = fsx_mount(m->x);

		counted_mkdir(brief, top, i);
		fsx_umount(brief);
	}
	CHECK_U64_EQ(census.groups, GROUPS);
	CHECK_TRUE(census.far > 1600 / 24 && census.far < 1600 / 12);
}

/* The balancer cuts between places, so no place may have much of a tree. */
PLACES_CASE(siblings_fill_the_window_and_avoid_the_parents_place)
{
	fs_ino top = fsc_mkdir(m, ROOT, "top");
	unsigned first = fs__place(top) / WINDOW * WINDOW;

	for (unsigned i = 0; i < 1000; i++)
		counted_mkdir(m, top, i);
	for (unsigned place = first; place < first + WINDOW; place++) {
		CHECK_TRUE((census.at_place[place] == 0) == (place == fs__place(top)));
		CHECK_TRUE(census.at_place[place] < 40);
	}
}

PLACES_CASE(a_tree_leaves_a_window_that_was_split)
{
	fs_ino top = fsc_mkdir(m, ROOT, "top");
	uint16_t half = fs__place(top) / (WINDOW / 2) * (WINDOW / 2) ^ WINDOW / 2;
	uint32_t home = fsc_group(m, top);
	unsigned in_half = 0;
	uint8_t border[2];

	be16_put(border, half + WINDOW / 2);
	fsx_split(m->x, slice_of(border, 2), fsx_group_of(m->x, slice_of(border, 2)));
	be16_put(border, half);
	fsx_split(m->x, slice_of(border, 2), home % GROUPS + 1);
	for (unsigned i = 0; i < 1000; i++)
		counted_mkdir(m, top, i);
	for (unsigned place = half; place < half + WINDOW / 2; place++)
		in_half += census.at_place[place];
	CHECK_TRUE(in_half < 5);
	CHECK_TRUE(census.in_group[home] > 400 && census.in_group[home] < 600);
	CHECK_TRUE(census.places > 450);
}

PLACES_CASE(a_view_places_directories_in_the_same_way)
{
	fs_ino top = fsc_mkdir(m, ROOT, "top");
	struct view_case c;

	vc_begin(&c, m);
	for (unsigned i = 0; i < 320; i++)
		counted_mkdir(&c.in, top, i);
	CHECK_OK(vc_commit(&c));
	CHECK_TRUE(census.far > 5 && census.far < 40);
}

static const struct check_test tests[] = {
	CHECK_TEST(the_top_level_spreads_evenly),
	CHECK_TEST(a_wide_tree_reaches_all_groups_with_few_two_phase_commits),
	CHECK_TEST(a_deep_tree_spreads_evenly),
	CHECK_TEST(mounts_that_make_one_directory_each_reach_all_groups),
	CHECK_TEST(siblings_fill_the_window_and_avoid_the_parents_place),
	CHECK_TEST(a_tree_leaves_a_window_that_was_split),
	CHECK_TEST(a_view_places_directories_in_the_same_way),
};
CHECK_MAIN(tests)
