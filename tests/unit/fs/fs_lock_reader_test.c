/* The locks of a mount with a read-only key (fs/lock/README.md, "Readers"). */
#include "tests/lib/lock_case.h"

constexpr size_t ENTRIES_MAX = 2;

static int (*plain_exec)(struct txn_executor *ex, const struct txn_mini *m, struct txn_result *r);

/* Like a node, it judges the new record without reading the store. */
static int capped_exec(struct txn_executor *ex, const struct txn_mini *m, struct txn_result *r)
{
	for (const struct txn_mut *u = m->muts; u < m->muts + m->mut_count; u++)
		if (key_kind(u->key) == FS_KIND_LOCK &&
		    u->value.len > FS_LOCK_HEAD + ENTRIES_MAX * FS_LOCK_SIZE)
			return r->status = ERR_TOO_BIG;
	return plain_exec(ex, m, r);
}

FSC_CASE(a_record_that_was_full_refuses_no_lock)
{
	const struct fs_options o = {.reader = true};
	struct fsx_mount *reader = fsx_mount_with(m->x, &o);
	fs_ino f = fsc_file(m, ROOT, "f", "");

	plain_exec = reader->executor.exec;
	reader->executor.exec = capped_exec;
	CHECK_OK(set(reader, f, posix(1, SH, 0, 0)));
	CHECK_OK(set(m, f, posix(1, SH, 0, 0)));
	CHECK_ERR(set(reader, f, posix(2, SH, 0, 0)), ERR_TOO_BIG);
	CHECK_OK(set(m, f, posix(1, NONE, 0, 0)));
	CHECK_OK(set(reader, f, posix(2, SH, 0, 0)));
	for (uint64_t owner = 1; owner <= 2; owner++)
		CHECK_OK(fs_lock_release(reader->fs, f, FS_LOCK_POSIX, owner));
	expect_nothing_left(m);
}

static const struct check_test tests[] = {CHECK_TEST(a_record_that_was_full_refuses_no_lock)};

CHECK_MAIN(tests)
