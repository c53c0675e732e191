#include "fs/hold/fs_inherit.h"
#include "fs/hold/hold.h"

/* Batches from the store's last time as a source may list inodes that have their names again. */
static int leave_to_cleaner(struct fs_op *op, uint64_t counter)
{
	uint8_t record[FS_MOUNT_SIZE] = {0};
	struct fs_key from, to, mount;

	fs__op_reset(op);
	fs__key_batch(&from, 0);
	fs__key_batch(&to, UINT64_MAX);
	txn_delete_range(&op->m, fs__key_slice(&from), fs__key_slice(&to));
	fs__key_mount(&mount, HOLD_OTHER_SITE | counter);
	txn_put_always(&op->m, fs__key_slice(&mount), slice_of(record, sizeof(record)));
	return fs__op_exec_for(op, TXN_FOR_REAPING);
}

int fs_inherit_garbage(const struct fs_backend *b)
{
	struct fs fs = {.b = *b};
	uint64_t counter = 0;
	struct fs_op op;
	int err;

	fs__op_begin(&op, &fs);
	err = fs__counter_get(&fs, &counter);
	for (bool more = !err; more;) {
		err = leave_to_cleaner(&op, counter);
		more = err ? fs__op_again(&op, &err) : op.r.numbers[0] >= TXN_SCAN_ITEMS_MAX;
	}
	fs__op_end(&op);
	return err;
}
