/* The locks of a mount with a read-only key (README.md, "Readers"). The nodes judge its request
 * without reading the store, so the request must prove what it replaces. */
#include "fs/lock/lock_internal.h"

int lock__reader_want(struct fs_lock *want)
{
	want->no_cycle = true; /* it may write no key of meta */
	return want->mode == FS_LOCK_EXCLUSIVE ? ERR_READ_ONLY : 0;
}

static void add_proof(struct fs_op *op, struct slice key, const struct lock_table *old)
{
	struct buf value = BUF_INIT;

	lock_table_encode(&value, old);
	buf_must(&value);
	txn_if_field(&op->m, key, (struct txn_field){.width = (uint16_t)value.len},
		     buf_slice(&value));
	buf_release(&value);
}

void lock__reader_finish(struct fs_op *op, struct slice key, const struct lock_table *old,
			 const struct lock_table *new)
{
	if (!lock_table_empty(old))
		add_proof(op, key, old);
	if (!lock_table_empty(new))
		txn_set_now(&op->m, key, FS_F_LOCK_TAG);
}
