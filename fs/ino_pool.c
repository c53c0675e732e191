/* Inode numbers in hand: ranges reserved from the cluster's counter, used once. */
#include "fs/fs_internal.h"

#include "base/bytes.h"
#include "base/trace.h"
#include "fs/names/spread.h"
#include "kv/layout.h"

void fs__meta_key(struct fs_key *k, const char *name)
{
	struct buf b = BUF_INIT;

	kv_meta_key(&b, name);
	buf_must(&b);
	k->len = 0;
	fs__key_bytes(k, buf_slice(&b));
	buf_release(&b);
}

int fs__counter_get(struct fs *fs, uint64_t *counter)
{
	const struct txn_value *v;
	struct fs_key k;
	struct fs_op op;
	int err;

	fs__op_begin(&op, fs);
	fs__meta_key(&k, KV_KEY_INODES);
	txn_get(&op.m, fs__key_slice(&k));
	err = fs__op_read(&op);
	if (!err) {
		v = fs__op_value(&op, 0);
		err = v->status ? v->status : v->value.len == 8 ? 0 : ERR_CORRUPT;
		if (!err)
			*counter = le64_get(v->value.p);
	}
	fs__op_end(&op);
	return err;
}

/* How many numbers pass for each one that is used. */
static uint32_t stride(const struct fs *fs)
{
	return fs->pool.end > FS_COUNTER_STEP ? FS_NEAR_KINDS : 1;
}

/* One entry: the counter moves on by a batch, and the batch is ours. One that may have been reserved
 * without our knowing is nobody's. */
static int reserve(struct fs *fs, uint64_t *next, uint64_t *end)
{
	uint32_t batch = FS_INO_BATCH * stride(fs);
	struct fs_key k;
	struct fs_op op;
	int err;

	fs__op_begin(&op, fs);
	fs__meta_key(&k, KV_KEY_INODES);
	do {
		fs__op_reset(&op);
		txn_add(&op.m, fs__key_slice(&k), FS_F_COUNTER, batch, true);
		err = fs__op_exec_for(&op, TXN_FOR_UNORDERED);
	} while ((fs__err_transient(err) || err == ERR_OUTCOME) && !(err = fs__op_conflict(&op)));
	if (!err && op.r.numbers[0] > FS_COUNTER_MASK)
		err = ERR_NOSPACE;
	if (!err) {
		*end = op.r.numbers[0] + 1;
		*next = *end - batch;
	}
	fs__op_end(&op);
	return err;
}

/* Calls that wait for the numbers show only a queue, so the filling is a call of its own. */
static int reserve_traced(struct fs *fs, uint64_t *next, uint64_t *end)
{
	struct tracer *tracer = fs->pool.tracer;
	struct trace trace;
	int err;

	if (!tracer)
		return reserve(fs, next, end);
	trace_begin(&trace, tracer, tracer_new_id(tracer), "reserve_inodes");
	fiber_set_trace(&trace);
	err = reserve(fs, next, end);
	fiber_set_trace(NULL);
	(void)trace_end(&trace);
	return err;
}

static void fill(struct fs *fs, struct fs_task *t)
{
	uint64_t next = 0, end = 0;

	(void)t;
	if (fs->is_version_3)
		(void)fs__spread_near(fs); /* its figures arrive with the numbers */
	fs->pool.err = reserve_traced(fs, &next, &end);
	if (!fs->pool.err) {
		fs->pool.spare_next = next;
		fs->pool.spare_end = end;
	}
	fs->pool.filling = false;
	fiber_cond_broadcast(&fs->pool.waiters);
}

static int start_filling(struct fs *fs)
{
	const struct trace *call = fiber_trace(fiber_self());
	int err;

	if (fs->pool.filling || fs->pool.spare_next < fs->pool.spare_end)
		return 0;
	fs->pool.tracer = call ? call->tracer : NULL;
	err = fs__background(fs, fill, 0);
	if (!err)
		fs->pool.filling = true;
	return err;
}

/* Nothing in hand: waits for the filling, which one failure of which ends the call. */
static int wait_filled(struct fs *fs)
{
	int err = start_filling(fs);

	if (err)
		return err;
	while (fs->pool.filling) {
		err = fs__wait(&fs->pool.waiters);
		if (err)
			return err;
	}
	return fs->pool.spare_next < fs->pool.spare_end || fs->pool.next < fs->pool.end
		       ? 0
		       : fs->pool.err;
}

static int take(struct fs *fs, uint64_t *counter)
{
	while (fs->pool.next == fs->pool.end) {
		if (fs->pool.spare_next == fs->pool.spare_end) {
			int err = wait_filled(fs);

			if (err)
				return err;
			continue;
		}
		fs->pool.next = fs->pool.spare_next;
		fs->pool.end = fs->pool.spare_end;
		fs->pool.spare_next = fs->pool.spare_end;
	}
	*counter = fs->pool.next++;
	if (fs->pool.end - fs->pool.next < (uint64_t)FS_INO_LOW * stride(fs))
		(void)start_filling(fs); /* early; a failure shows when the numbers run out */
	return 0;
}

int fs__ino_next(struct fs *fs, uint64_t *counter)
{
	int err;

	if (fs->view)
		fs = fs->live;
	do
		err = take(fs, counter);
	while (!err && *counter >= FS_COUNTER_STEP && *counter % FS_NEAR_KINDS != fs__spread_near(fs));
	return err;
}

int fs__ino_beside(struct fs *fs, uint64_t number, uint64_t *counter)
{
	int err = fs__ino_next(fs, counter);

	if (err)
		return err;
	if (volume_of(number) && *counter >> VOLUME_SHIFT)
		return ERR_NOSPACE;
	*counter |= (uint64_t)volume_of(number) << VOLUME_SHIFT;
	return fs->view ? fs__view_number(fs->view, *counter) : 0;
}
