/* A small file and its copy restore each other, but an old copy never returns. */
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/err.h"
#include "base/logger.h"
#include "kv/datadir/datadir_copy.h"
#include "kv/datadir/datadir_identity.h"
#include "kv/features.h"
#include "tests/lib/check.h"
#include "tests/lib/scratch.h"

enum harm { OVERWRITE, SHORTEN, REMOVE, HARMS };

static char root[64];
static struct datadir dir;

static int reopen(void)
{
	datadir_close(&dir);
	return datadir_open(root, 1, 77, 88, &dir, NULL);
}

static void setup(void)
{
	logger_set_level(LOG_ERROR_);
	scratch_make(root, sizeof(root), "copy");
	CHECK_OK(reopen());
	CHECK_OK(datadir_identity_update(&dir, 1, KV_LEVEL_FILE_COPIES, NULL));
	CHECK_OK(datadir_write(&dir, "fenced", slice_str("first"), NULL));
}

static void teardown(void)
{
	datadir_close(&dir);
	scratch_remove(root);
}

static void spoil(const char *name, enum harm harm)
{
	int fd = openat(dir.fd, name, O_WRONLY);

	if (harm == OVERWRITE)
		CHECK_INT_EQ(pwrite(fd, "#", 1, 17), 1);
	else
		CHECK_OK(harm == SHORTEN ? ftruncate(fd, 0) : unlinkat(dir.fd, name, 0));
	close(fd);
}

static bool holds(const char *name, const char *text)
{
	struct buf b = BUF_INIT;
	bool does =
		datadir_read(&dir, name, &b, NULL) == 0 && slice_eq(buf_slice(&b), slice_str(text));

	buf_release(&b);
	return does;
}

static void a_start_restores_each_file(void)
{
	for (enum harm harm = 0; harm < HARMS; harm++) {
		spoil("node", harm);
		spoil("fenced", harm);
		CHECK_OK(reopen());
		CHECK_U64_EQ(dir.level, KV_LEVEL_FILE_COPIES);
		CHECK_TRUE(holds("fenced", "first"));
	}
}

static void a_mend_restores_file_or_copy(void)
{
	for (enum harm harm = 0; harm < HARMS; harm++) {
		spoil("fenced.copy", harm);
		CHECK_U64_EQ(datadir_mend(&dir).rewritten, harm != REMOVE);
		spoil("fenced", harm);
		CHECK_U64_EQ(datadir_mend(&dir).rewritten, 1);
		CHECK_TRUE(holds("fenced", "first"));
	}
	CHECK_U64_EQ(datadir_mend(&dir).rewritten, 0);
}

static void go_below_the_level(void)
{
	CHECK_OK(datadir_identity_update(&dir, 1, KV_LEVEL_FILE_COPIES - 1, NULL));
	CHECK_OK(datadir_write(&dir, "peers", slice_str("older"), NULL));
	CHECK_OK(datadir_write(&dir, "peers", slice_str("newer"), NULL));
}

static void an_older_level_trusts_a_current_copy(void)
{
	go_below_the_level();
	for (enum harm harm = 0; harm < HARMS; harm++) {
		spoil("node", harm);
		spoil("peers", harm);
		spoil("fenced", harm);
		(void)unlinkat(dir.fd, "fenced.tmp", 0);
		CHECK_OK(reopen());
		CHECK_TRUE(holds("peers", "newer") && holds("fenced", "first"));
	}
}

static void an_outdated_copy_stays_and_stops_the_start(void)
{
	go_below_the_level();
	CHECK_OK(datadir__write_one(&dir, "peers", slice_str("by 0.5.0"), NULL));
	for (enum harm harm = 0; harm < HARMS; harm++) {
		spoil("peers", harm);
		CHECK_ERR(datadir__mend_at_start(&dir, NULL), ERR_CORRUPT);
		CHECK_TRUE(holds("peers.copy", "newer"));
	}
}

static void a_stale_file_loses(void)
{
	CHECK_OK(linkat(dir.fd, "fenced", dir.fd, "backup", 0));
	CHECK_OK(datadir_write(&dir, "fenced", slice_str("second"), NULL));
	CHECK_OK(renameat(dir.fd, "backup", dir.fd, "fenced"));
	CHECK_U64_EQ(datadir_mend(&dir).rewritten, 1);
	CHECK_TRUE(holds("fenced", "second") && holds("fenced.copy", "second"));
}

static void a_restore_needs_no_write(void)
{
	(void)unlinkat(dir.fd, "fenced.tmp", 0);
	CHECK_OK(mkdirat(dir.fd, "fenced.tmp", 0700));
	CHECK_OK(mkdirat(dir.fd, "fenced.copy.tmp", 0700));
	spoil("fenced", OVERWRITE);
	CHECK_OK(reopen());
	CHECK_TRUE(holds("fenced", "first"));
	CHECK_U64_EQ(datadir_mend(&dir).damaged, 1);
}

static void a_sound_file_wins(void)
{
	CHECK_OK(datadir__write_one(&dir, "fenced", slice_str("second"), NULL));
	CHECK_OK(reopen());
	CHECK_TRUE(holds("fenced.copy", "second"));
}

static void a_failed_copy_does_not_stay_old(void)
{
	CHECK_OK(mkdirat(dir.fd, "fenced.copy.tmp", 0700));
	CHECK_OK(datadir_write(&dir, "fenced", slice_str("second"), NULL));
	CHECK_FALSE(datadir_has(&dir, "fenced.copy"));
}

static void both_are_lost(void)
{
	spoil("fenced", REMOVE);
	spoil("fenced.copy", OVERWRITE);
	CHECK_U64_EQ(datadir_mend(&dir).damaged, 1);
	CHECK_ERR(reopen(), ERR_CORRUPT);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, a_start_restores_each_file),
	CHECK_TEST_WITH(setup, teardown, a_mend_restores_file_or_copy),
	CHECK_TEST_WITH(setup, teardown, an_older_level_trusts_a_current_copy),
	CHECK_TEST_WITH(setup, teardown, an_outdated_copy_stays_and_stops_the_start),
	CHECK_TEST_WITH(setup, teardown, a_stale_file_loses),
	CHECK_TEST_WITH(setup, teardown, a_restore_needs_no_write),
	CHECK_TEST_WITH(setup, teardown, a_sound_file_wins),
	CHECK_TEST_WITH(setup, teardown, a_failed_copy_does_not_stay_old),
	CHECK_TEST_WITH(setup, teardown, both_are_lost),
};

CHECK_MAIN(tests)
