/* What the mount concludes from the flags and probes of real kernels. */
#include "mount/mount_features.h"
#include "tests/lib/check.h"

static struct mount_evidence linux_7_3(void)
{
	return (struct mount_evidence){.minor = 46,
				       .offered = MOUNT_HAS_EXPIRE_ONLY,
				       .max_background = 64,
				       .takes_prune = true,
				       .has_mount_ids = true};
}

static void either_sign_means_late_write_back(void)
{
	struct mount_evidence e = linux_7_3();

	CHECK_FALSE(mount_features_of(&e).writes_late);
	e.may_copy_pages = true;
	CHECK_TRUE(mount_features_of(&e).writes_late);
	e.may_copy_pages = false;
	e.minor = 41;
	CHECK_TRUE(mount_features_of(&e).writes_late);
}

static void names_drift_before_linux_6_14(void)
{
	struct mount_evidence e = linux_7_3();

	e.minor = 42;
	CHECK_FALSE(mount_features_of(&e).names_drift);
	e.minor = 41;
	CHECK_TRUE(mount_features_of(&e).names_drift);
}

static void writes_run_in_parallel_from_linux_6_9_on(void)
{
	struct mount_evidence e = linux_7_3();

	e.minor = 40;
	CHECK_TRUE(mount_features_of(&e).parallel_writes);
	e.minor = 39;
	CHECK_FALSE(mount_features_of(&e).parallel_writes);
}

static void a_backport_counts(void)
{
	struct mount_evidence e = linux_7_3();

	e.minor = 36; /* RHEL 9 */
	CHECK_TRUE(mount_features_of(&e).expires_names && mount_features_of(&e).prunes);
	CHECK_FALSE(mount_features_of(&e).large_folios);
	e.offered = MOUNT_HAS_SYNCFS;
	CHECK_TRUE(mount_features_of(&e).large_folios);
	CHECK_FALSE(mount_features_of(&e).expires_names);
}

static void rhel_8_and_linux_5_10_are_too_old(void)
{
	struct mount_evidence e = {.minor = 34, .has_mount_ids = true};

	CHECK_TRUE(mount_features_of(&e).is_supported);
	e.has_mount_ids = false;
	CHECK_FALSE(mount_features_of(&e).is_supported);
	e = (struct mount_evidence){.minor = 32, .has_mount_ids = true};
	CHECK_FALSE(mount_features_of(&e).is_supported);
}

static void the_limit_for_users_lowers_the_background(void)
{
	struct mount_evidence e = linux_7_3();

	CHECK_U64_EQ(mount_features_of(&e).background, 64);
	e.user_background = 1000;
	CHECK_U64_EQ(mount_features_of(&e).background, 64);
	e.user_background = 12;
	CHECK_U64_EQ(mount_features_of(&e).background, 12);
}

static const struct check_test tests[] = {
	CHECK_TEST(either_sign_means_late_write_back),
	CHECK_TEST(names_drift_before_linux_6_14),
	CHECK_TEST(writes_run_in_parallel_from_linux_6_9_on),
	CHECK_TEST(a_backport_counts),
	CHECK_TEST(rhel_8_and_linux_5_10_are_too_old),
	CHECK_TEST(the_limit_for_users_lowers_the_background),
};
CHECK_MAIN(tests)
