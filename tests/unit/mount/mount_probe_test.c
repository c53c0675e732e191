/* Whether a snapshot has the directory of -o subdir. */
#include "mount/views/mount_views.h"
#include "tests/lib/fs_damage.h"

FSC_CASE(a_loop_of_parents_hides_the_snapshot)
{
	static const struct mount_options options;
	static const struct mount_config cfg = {.options = &options};
	static struct mount_views views;
	static struct mount mt = {.cfg = &cfg, .views = &views};
	struct mount_snapshot s = {.view = {.mount = &mt, .snapshot = &s, .fs = m->fs}};

	mt.fs = m->fs;
	mt.top = fsc_mkdir(m, FS_ROOT_INO, "d");
	views.snapshots.named = &s;
	TAILQ_INIT(&views.snapshots.open);
	TAILQ_INSERT_TAIL(&views.snapshots.open, &s.view, link);
	fsd_set_field(m, mt.top, FS_F_PARENT, mt.top);
	CHECK_OK(mount__snapshots_probe(&mt, NULL));
	CHECK_TRUE(s.hidden);
	fsd_set_field(m, mt.top, FS_F_PARENT, FS_ROOT_INO);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_loop_of_parents_hides_the_snapshot),
};
CHECK_MAIN(tests)
