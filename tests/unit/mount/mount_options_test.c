/* What -o takes, and what it refuses. */
#include "base/err.h"
#include "mount/mount.h"
#include "tests/lib/check.h"

static struct mount_options o;

static void setup(void)
{
	mount_options_default(&o, true);
}

static void teardown(void)
{
	mount_options_release(&o);
}

static void defaults_of_root_and_of_others(void)
{
	struct mount_options u;

	CHECK_TRUE(o.allow_other && o.suid && o.dev && o.default_permissions && !o.read_only);
	mount_options_default(&u, false);
	CHECK_TRUE(!u.allow_other && !u.suid && !u.dev && u.default_permissions);
	mount_options_release(&u);
}

static void quotes_protect_commas(void)
{
	static const char *const cases[][2] = {
		{"subdir=\"/Smith, Ann\"", "/Smith, Ann"},
		{"noexec subdir=\"a,ro,\" ,nodev", "a,ro,"},
		{"subdir=\"\"\"a\"\",b\"\"\"", "\"a\",b\""},
		{"subdir=\"/a\"", "/a"},
		{"subdir=\"a\",nosuid", "\"a\""},
		{"subdir=/\"a\"", "/\"a\""},
		{"subdir=\"a\" b", "\"a\" b"},
		{"subdir=\"a,nosuid", "\"a"},
	};
	struct msg m = {""};

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		CHECK_OK(mount_options_parse(&o, cases[i][0], &m));
		CHECK_STR_EQ(o.subdir, cases[i][1]);
	}
	CHECK_FALSE(o.read_only || o.exec || o.dev || o.suid);
	CHECK_ERR(mount_options_parse(&o, "fsname=\"a,b\"", &m), ERR_USAGE);
	CHECK_CONTAINS(m.text, "without a comma");
}

static void takes_what_it_knows(void)
{
	struct msg m = {""};

	CHECK_OK(mount_options_parse(&o, "ro,noatime,nosuid,timeout=1.5,max_background=9", &m));
	CHECK_TRUE(o.read_only && o.noatime && !o.suid);
	CHECK_U64_EQ(o.timeout_ns, 1500000000u);
	CHECK_U64_EQ(o.max_background, 9);
	CHECK_U64_EQ(o.read_ahead_mib, 32);
	CHECK_OK(mount_options_parse(&o, "readahead=0", &m));
	CHECK_U64_EQ(o.read_ahead_mib, 0);
	CHECK_U64_EQ(o.max_inodes, 1000000);
	CHECK_OK(mount_options_parse(&o, "max_inodes=100,noprune", &m));
	CHECK_U64_EQ(o.max_inodes, 100);
	CHECK_TRUE(o.no_prune);
	CHECK_FALSE(o.no_direct_mmap);
	CHECK_OK(mount_options_parse(&o, "nodirectmmap", &m));
	CHECK_TRUE(o.no_direct_mmap);
	CHECK_U64_EQ(o.session_ns, 60000000000u);
	CHECK_OK(mount_options_parse(&o, "session_timeout=5", &m));
	CHECK_U64_EQ(o.session_ns, 5000000000u);
	CHECK_OK(mount_options_parse(&o, "rw,fsname=x,sync,dirsync", &m));
	CHECK_FALSE(o.read_only);
	CHECK_STR_EQ(o.fsname, "x");
	CHECK_STR_EQ(o.kernel, "sync,dirsync");
	CHECK_FALSE(o.strictatime);
	CHECK_OK(mount_options_parse(&o, "strictatime", &m));
	CHECK_TRUE(o.strictatime);
	CHECK_OK(mount_options_parse(&o, "nostrictatime", &m));
	CHECK_FALSE(o.strictatime);
}

static void takes_units_blanks_and_any_case(void)
{
	struct msg m = {""};

	CHECK_OK(mount_options_parse(&o, " RO, Sync noexec ,Timeout=2m ,lease_cache=1.5 GiB", &m));
	CHECK_TRUE(o.read_only && !o.exec);
	CHECK_STR_EQ(o.kernel, "sync");
	CHECK_U64_EQ(o.timeout_ns, 120000000000u);
	CHECK_U64_EQ(o.lease_cache_mib, 1536);
	CHECK_OK(mount_options_parse(&o, "readahead=512k,KeyFile=/My Key ,X-Any=A b", &m));
	CHECK_U64_EQ(o.read_ahead_mib, 1);
	CHECK_STR_EQ(o.key_file, "/My Key ");
	CHECK_ERR(mount_options_parse(&o, "slow=2d", &m), ERR_USAGE);
	CHECK_STR_EQ(m.text, "option slow must be a duration from 0 to 1d, not \"2d\" (example: 30s)");
}

static void drops_what_mount_hands_to_everybody(void)
{
	struct msg m = {""};

	CHECK_OK(mount_options_parse(&o,
				     "defaults,auto,noauto,user,users,owner,group,nofail,_netdev,"
				     "comment=a b,x-systemd.automount,,",
				     &m));
	CHECK_NULL(o.kernel);
}

static void the_last_word_on_access_times_counts(void)
{
	static const struct {
		const char *list;
		bool noatime, strictatime;
	} cases[] = {
		{"relatime", false, false},	       {"noatime", true, false},
		{"strictatime", false, true},	       {"noatime,strictatime", false, true},
		{"strictatime,noatime", true, false},  {"noatime,relatime", false, false},
		{"strictatime,atime", false, false},   {"norelatime", false, false},
		{"strictatime,nostrictatime", false, false},
		{"strictatime,lazytime,nodiratime,silent", false, true},
	};
	struct msg m = {""};

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		o.noatime = o.strictatime = false;
		CHECK_OK(mount_options_parse(&o, cases[i].list, &m));
		CHECK_TRUE(o.noatime == cases[i].noatime && o.strictatime == cases[i].strictatime);
		CHECK_NULL(o.kernel); /* libfuse knows none of these */
	}
}

static void refuses_the_unknown_by_name(void)
{
	static const char *const bad[] = {"frob", "ro,timeout=soon", "max_background=0",
					  "timeout=", "timeout=-1", "max_background=x",
					  "readahead=4097", "readahead=8G",
					  "max_inodes=99", "max_inodes=4294967296", "max_inodes=-1",
					  "session_timeout=4.9", "session_timeout=3601",
					  "session_timeout="};
	struct msg m;

	for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
		m.text[0] = '\0';
		CHECK_ERR(mount_options_parse(&o, bad[i], &m), ERR_USAGE);
		CHECK_TRUE(m.text[0] != '\0');
	}
	CHECK_ERR(mount_options_parse(&o, "ro,frob=1", &m), ERR_USAGE);
	CHECK_CONTAINS(m.text, "\"frob=1\"");
}

static void names_what_is_wrong_with_a_mount_point(void)
{
	struct msg m = {""};

	CHECK_TRUE(mount_check_point("/no/such/place", &m) != 0);
	CHECK_CONTAINS(m.text, "/");
	CHECK_TRUE(mount_check_point("/proc", &m) != 0);
}

static void takes_the_options_of_leases(void)
{
	static const char *const bad[] = {"lease_cache=0",    "lease_cache=65537",  "lease_cache",
					  "entry_timeout=-1", "attr_timeout=86401", "attr_timeout=nan",
					  "attr_timeout=",    "attr_timeouts=1"};
	struct msg m = {""};

	CHECK_TRUE(!o.no_lease && o.entry_timeout_ns == 0 && o.attr_timeout_ns == 0);
	CHECK_U64_EQ(o.lease_cache_mib, 64);
	CHECK_OK(mount_options_parse(&o, "nolease,lease_cache=1,entry_timeout=0.5", &m));
	CHECK_TRUE(o.no_lease);
	CHECK_OK(mount_options_parse(&o, "lease,attr_timeout=2", &m));
	CHECK_FALSE(o.no_lease);
	for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
		CHECK_ERR(mount_options_parse(&o, bad[i], &m), ERR_USAGE);
	CHECK_U64_EQ(o.lease_cache_mib, 1);
	CHECK_U64_EQ(o.entry_timeout_ns, 500000000u);
	CHECK_U64_EQ(o.attr_timeout_ns, 2000000000u);
}

static void takes_a_cache_mode(void)
{
	struct msg m;

	CHECK_FALSE(o.cache_close);
	CHECK_OK(mount_options_parse(&o, "cache=Close", &m));
	CHECK_TRUE(o.cache_close);
	CHECK_OK(mount_options_parse(&o, "cache=strict", &m));
	CHECK_FALSE(o.cache_close);
	CHECK_ERR(mount_options_parse(&o, "cache", &m), ERR_USAGE);
	CHECK_ERR(mount_options_parse(&o, "cache=loose", &m), ERR_USAGE);
	CHECK_CONTAINS(m.text, "option cache must be strict, close or fsync, not \"loose\"");
}

static void claims_shorten_the_session_timeout(void)
{
	static const struct {
		const char *more;
		bool claims;
		uint64_t seconds;
	} steps[] = {{"cache=fsync,locallocks", true, 10},
		     {"ro", false, 60},
		     {"rw,sync", false, 60},
		     {"async", true, 10},
		     {"cache=close", false, 60},
		     {"session_timeout=60,cache=fsync", true, 60},
		     {"dirsync,async", false, 60}};
	struct msg m;

	for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++) {
		CHECK_OK(mount_options_parse(&o, steps[i].more, &m));
		CHECK_U64_EQ(mount_options_claims(&o), steps[i].claims);
		CHECK_U64_EQ(o.session_ns, steps[i].seconds * 1000000000u);
		CHECK_U64_EQ(o.deferral_ns, steps[i].seconds == 10 ? 900000000000u : 0);
		CHECK_U64_EQ(o.lock_deferral_ns, i < 5 && !steps[i].claims ? 900000000000u : 0);
	}
	CHECK_FALSE(o.cache_close);
	CHECK_ERR(mount_options_parse(&o, "nolease", &m), ERR_USAGE);
	CHECK_CONTAINS(m.text, "leave out nolease");
}

static void takes_the_options_of_transactions(void)
{
	static const char *const bad[] = {"txn_memory=0",  "txn_max=0",	     "control_dir=",
					  "control_dir=.", "control_dir=..", "control_dir=a/b"};
	struct msg m = {""};

	CHECK_TRUE(o.txn_memory_mib == 256 && o.txn_max == 64 && !o.control_dir);
	CHECK_OK(mount_options_parse(&o, "txn_memory=1G,txn_max=3,control_dir=.Ctl", &m));
	CHECK_TRUE(o.txn_memory_mib == 1024 && o.txn_max == 3);
	CHECK_STR_EQ(o.control_dir, ".Ctl");
	for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
		CHECK_ERR(mount_options_parse(&o, bad[i], &m), ERR_USAGE);
}

static void a_snapshot_overrules_other_options(void)
{
	struct msg m = {""};

	CHECK_OK(mount_options_parse(&o, "snapshot=Daily-1:2", &m));
	CHECK_OK(mount_options_parse(&o, "rw,suid,dev", &m));
	CHECK_STR_EQ(o.snapshot, "Daily-1:2");
	CHECK_TRUE(o.read_only && o.local_locks && !o.suid && !o.dev);
	CHECK_ERR(mount_options_parse(&o, "snapshot=", &m), ERR_USAGE);
}

static void kernel_leases_need_exact_leases(void)
{
	static const char *const excluded[] = {"nolease", "cache=close", "export"};
	struct msg m;

	CHECK_FALSE(mount_options_kernel_leases(&o));
	CHECK_OK(mount_options_parse(&o, "cache=fsync", &m));
	CHECK_TRUE(mount_options_kernel_leases(&o));
	for (size_t i = 0; i < sizeof(excluded) / sizeof(*excluded); i++) {
		teardown();
		setup();
		CHECK_OK(mount_options_parse(&o, "kernel_leases", &m));
		CHECK_TRUE(mount_options_kernel_leases(&o));
		CHECK_ERR(mount_options_parse(&o, excluded[i], &m), ERR_USAGE);
		CHECK_CONTAINS(m.text, excluded[i]);
	}
}

static void notify_collects_its_paths(void)
{
	struct msg m;

	CHECK_INT_EQ(o.notify_count, 0);
	CHECK_OK(mount_options_parse(&o, "notify=/conf,notify,notify=/conf,notify=a..b", &m));
	CHECK_INT_EQ(o.notify_count, 3);
	CHECK_STR_EQ(o.notify[0], "/conf");
	CHECK_STR_EQ(o.notify[1], "/");
	CHECK_ERR(mount_options_parse(&o, "notify=..", &m), ERR_USAGE);
	CHECK_ERR(mount_options_parse(&o, "entry_timeout=1", &m), ERR_USAGE);
	CHECK_CONTAINS(m.text, "notify and entry_timeout");
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, notify_collects_its_paths),
	CHECK_TEST_WITH(setup, teardown, kernel_leases_need_exact_leases),
	CHECK_TEST_WITH(setup, teardown, defaults_of_root_and_of_others),
	CHECK_TEST_WITH(setup, teardown, takes_what_it_knows),
	CHECK_TEST_WITH(setup, teardown, quotes_protect_commas),
	CHECK_TEST_WITH(setup, teardown, takes_units_blanks_and_any_case),
	CHECK_TEST_WITH(setup, teardown, drops_what_mount_hands_to_everybody),
	CHECK_TEST_WITH(setup, teardown, the_last_word_on_access_times_counts),
	CHECK_TEST_WITH(setup, teardown, refuses_the_unknown_by_name),
	CHECK_TEST_WITH(setup, teardown, takes_the_options_of_leases),
	CHECK_TEST_WITH(setup, teardown, takes_a_cache_mode),
	CHECK_TEST_WITH(setup, teardown, claims_shorten_the_session_timeout),
	CHECK_TEST_WITH(setup, teardown, takes_the_options_of_transactions),
	CHECK_TEST_WITH(setup, teardown, a_snapshot_overrules_other_options),
	CHECK_TEST(names_what_is_wrong_with_a_mount_point),
};
CHECK_MAIN(tests)
