/* What a group of a standby or of a demoted store refuses. */
#include "tests/lib/txn_movers.h"

#define S txm.source
#define T txm.target

static struct slice key(char kind)
{
	return txm_key(TXM_FROM, kind, "a");
}

static int seal(uint64_t generation, enum tsm_seal_mode mode, uint64_t writer)
{
	return txm_pin_command(S, TSM_PIN_SEAL, generation * TSM_SEAL_MODES + mode, writer);
}

static void a_standby_admits_its_writer_and_reads_at_pins(void)
{
	CHECK_OK(seal(1, TSM_SEAL_ALL, TXM_CLIENT));
	CHECK_OK(txm_put(S, key(FS_KIND_BLOCK), "step"));
	txm_pin(1, true);
	txm_check_value(S, 1, key(FS_KIND_BLOCK), "step");
	txn_get(&txm.m, key(FS_KIND_BLOCK));
	CHECK_ERR(txm_read(S, 0), ERR_READ_ONLY);
	CHECK_TRUE(tsm_write_pending(S->h.tsm[0], key(FS_KIND_INODE), (struct slice){0})); /* no lease */
	CHECK_OK(seal(2, TSM_SEAL_ALL, TXM_CLIENT + 9));
	CHECK_OK(seal(1, TSM_SEAL_ALL, TXM_CLIENT)); /* late */
	txh_restart(&S->h);
	CHECK_ERR(txm_put(S, key(FS_KIND_MOUNT), "x"), ERR_READ_ONLY);
	txn_delete(&txm.m, key(FS_KIND_BLOCK));
	CHECK_ERR(txm_prepare(S, 50), ERR_READ_ONLY);
	txn_delete(&txm.m, key(FS_KIND_BLOCK));
	CHECK_ERR(txm_piece(102), ERR_READ_ONLY);
	CHECK_OK(seal(3, TSM_SEAL_NONE, 0));
	txm_check_value(S, 0, key(FS_KIND_BLOCK), "step");
}

static void a_demoted_group_confirms_after_its_last_write(void)
{
	txn_put(&txm.m, key(FS_KIND_BLOCK), slice_str("last"));
	CHECK_OK(txm_prepare(S, 50));
	CHECK_ERR(seal(1, TSM_SEAL_FILES, 0), ERR_WOULD_BLOCK);
	CHECK_ERR(txm_put(S, key(FS_KIND_INODE), "y"), ERR_READ_ONLY);
	CHECK_ERR(txm_put(S, key(FS_KIND_REAP), "y"), ERR_READ_ONLY);
	CHECK_OK(txm_put(S, key(FS_KIND_LOCK), "y"));
	txm.stamp = tsm_clock(S->h.tsm[0]);
	txm_commit(S, 50);
	CHECK_OK(seal(1, TSM_SEAL_FILES, 0));
	txm_check_value(S, 0, key(FS_KIND_BLOCK), "last");
}

static void a_shard_takes_its_seal_along(void)
{
	txm_vacate_target();
	txm_begin();
	CHECK_OK(seal(1, TSM_SEAL_ALL, 0));
	txm_give();
	txm_finish();
	CHECK_ERR(txm_put(T, key(FS_KIND_BLOCK), "x"), ERR_READ_ONLY);
}

#define TEST(fn) CHECK_TEST_WITH(txm_setup, txm_teardown, fn)
static const struct check_test tests[] = {
	TEST(a_standby_admits_its_writer_and_reads_at_pins),
	TEST(a_demoted_group_confirms_after_its_last_write),
	TEST(a_shard_takes_its_seal_along),
};

CHECK_MAIN(tests)
