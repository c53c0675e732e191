/* The holds of a mount with a read-only key (README.md, "Readers"). It may delete no file, so it
 * leaves the end of each hold to the janitor. */
#include "base/u64.h"
#include "fs/hold/hold.h"

static int release(struct fs_op *op, const fs_ino *inos, uint32_t count)
{
	struct fs_key k;

	fs__op_reset(op);
	for (uint32_t i = 0; i < count; i++) {
		fs__key_hold(&k, inos[i], op->session);
		txn_set_u64(&op->m, fs__key_slice(&k), FS_F_HELD_SINCE, FS_HOLD_RELEASED);
	}
	return fs__op_exec_for(op, TXN_FOR_RECORDS);
}

/* One H that the janitor has deleted fails the whole request. The others then go one by one. */
int hold__reader_let_go(struct fs *fs, const struct hold_list *inos)
{
	uint32_t step = HOLD_NOTE_MAX;
	struct fs_op op;
	int err = hold__turn_take(fs);

	if (err)
		return err;
	fs__op_begin(&op, fs);
	op.session = fs->holds->session;
	for (uint32_t at = 0; !err && at < inos->count;) {
		uint32_t count = (uint32_t)u64_min(step, inos->count - at);

		do
			err = release(&op, inos->v + at, count);
		while (fs__op_again(&op, &err));
		if (err == ERR_ABSENT_RECORD && count > 1)
			step = 1;
		else
			at += count;
		err = err == ERR_ABSENT_RECORD ? 0 : err;
	}
	fs__op_end(&op);
	hold__turn_give(fs);
	return err;
}

/* The janitor deletes the H of a reader that has no M. After an error, a cleaner does. */
void hold__reader_leave(struct fs *fs)
{
	struct fs_key mount, queue;
	struct fs_op op;
	int err;

	if (!fs->holds->session || fs->holds->lost)
		return;
	fs__key_mount(&mount, fs->holds->session);
	fs__key_queue(&queue);
	fs__op_begin(&op, fs);
	op.session = fs->holds->session;
	do {
		fs__op_reset(&op);
		txn_delete(&op.m, fs__key_slice(&mount));
		txn_add(&op.m, fs__key_slice(&queue), FS_F_CHANGES, 1, false);
		err = fs__op_exec_for(&op, TXN_FOR_RECORDS);
	} while (fs__op_again(&op, &err));
	fs__op_end(&op);
	fs->holds->session = 0;
}
