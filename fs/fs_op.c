/* Execution of one call's mini-transaction, retries and waiting. */
#include "base/trace.h"
#include "base/u64.h"
#include "fs/names/spread.h"
#include "fs/notify/notices.h"
#include "fs/quota.h"

#define BACKOFF_FREE  3u /* conflicts before the first wait */
#define BACKOFF_BASE  (100 * NS_PER_US)
#define BACKOFF_MAX   (20 * NS_PER_MS)
#define BACKOFF_STEPS 8u
#define BACKOFF_SKIPS 16u /* conflicts before some waits are left out */

int fs__wait_until(struct fiber_cond *c, uint64_t deadline_ns)
{
	struct trace_span span;
	int err;

	if (fiber_interrupted())
		return ERR_INTERRUPTED;
	trace_enter(&span, (struct trace_place){.where = TRACE_QUEUE});
	err = fiber_cond_wait(c, deadline_ns);
	trace_leave(&span);
	return err;
}

void fs__op_begin(struct fs_op *op, struct fs *fs)
{
	op->fs = fs;
	op->conflicts = 0;
	op->epoch = fs->epoch;
	op->guard = op->written = 0;
	op->session = 0;
	op->author = NULL;
	txn_mini_init(&op->m);
	txn_result_init(&op->r);
}

void fs__op_reset(struct fs_op *op)
{
	op->written = 0;
	txn_mini_reset(&op->m);
	txn_result_release(&op->r);
	txn_result_init(&op->r);
}

void fs__op_end(struct fs_op *op)
{
	txn_result_release(&op->r);
	txn_mini_release(&op->m);
}

static int exec(struct fs_op *op)
{
	struct fs *fs = op->fs;
	uint64_t epoch = fs->epoch;
	struct txn_large large = {.m = &op->m, .hot = op->m.mut_count};
	struct fs_node *n;
	int err;

	if (fs->abandoned)
		return ERR_INTERRUPTED;
	err = fs__check_system(fs);
	if (!err)
		err = fs__check_numbers(fs, &op->m);
	if (err)
		return err;
	if (op->guard && fs__locks_lost(fs, op->guard, op->epoch))
		return ERR_LOCK_LOST;
	if (op->session && op->session != fs->b.session)
		return ERR_SESSION;
	fs->stats.requests++;
	if (op->m.mut_count > 0 && !op->m.age) /* after a conflict, it keeps its place in line */
		op->m.age = env_wall_ns(fs->b.env);
	err = fs__exec_within_quota(op, op->m.large ? &large : NULL);
	op->m.age = err ? op->m.age : 0;
	n = !err && op->written ? fs__node_find(fs, op->written) : NULL;
	if (n)
		n->writes++;
	for (uint32_t i = 0; i < op->m.mut_count; i++)
		fs->space.written += op->m.muts[i].key.len + op->m.muts[i].value.len;
	if (!err)
		fs__volumes_sent(fs, &op->m);
	if (err == ERR_SESSION && fs->epoch != epoch && !op->session)
		err = ERR_ABORTED; /* nothing was done: built anew, under the present session */
	if (err == ERR_CONDITION)
		fs->stats.conflicts++;
	if (err == ERR_NOSPACE) {
		fs__space_refused(fs);
		fs__spread_no_space(fs, &op->m);
	}
	return err;
}

/* A write that a pause has kept was built for the session of that time. */
int fs__op_exec(struct fs_op *op)
{
	struct fs *fs = op->fs;
	uint64_t epoch = fs->epoch;
	bool writes = op->m.mut_count > 0;
	struct fs_tracker *tracker;
	int err = 0;

	if (writes && op->m.purpose == TXN_FOR_PROGRAM)
		err = fs__fence_check(fs, op->author);
	while (!err && writes && fs->handover.paused)
		err = fs__wait(&fs->handover.resumed);
	if (!err && fs->epoch != epoch)
		err = op->session ? ERR_SESSION : ERR_ABORTED;
	if (err)
		return err;
	tracker = writes && op->m.purpose == TXN_FOR_PROGRAM ? fs->notify.tracker : NULL;
	if (tracker)
		fs__tracker_before(tracker, &op->m);
	fs->handover.writes += writes;
	err = exec(op);
	fs->handover.writes -= writes;
	if (tracker && tracker == fs->notify.tracker)
		fs__tracker_after(tracker, &op->m, err ? NULL : &op->r);
	if (writes)
		fs__notice_writers(fs);
	return err;
}

int fs__op_exec_for(struct fs_op *op, enum txn_purpose purpose)
{
	op->m.purpose = purpose;
	return fs__op_exec(op);
}

uint64_t fs__clock(const struct fs *fs)
{
	return u64_max(env_wall_ns(fs->b.env),
		       half_clock_read(&fs->store_clock, env_mono_ns(fs->b.env)));
}

bool fs__err_transient(int err)
{
	return err == ERR_ABORTED || err == ERR_DEADLOCK || err == ERR_BUSY ||
	       err == ERR_WRONG_SHARD;
}

bool fs__err_of_state(int err)
{
	switch (err) {
	case ERR_CONDITION:
	case ERR_ABSENT_RECORD:
	case ERR_NOT_FOUND:
	case ERR_EXISTS:
	case ERR_NOT_DIR:
	case ERR_IS_DIR:
	case ERR_NOT_EMPTY:
	case ERR_STALE:
	case ERR_INVAL:
	case ERR_CORRUPT:
		return true;
	default:
		return false;
	}
}

/* A try after a wait relies on a record from before it, so it always loses to a steady writer. But
 * it brings a fresh record. */
static bool skips_wait(const struct fs_op *op)
{
	return op->conflicts > BACKOFF_SKIPS && op->r.status == ERR_CONDITION &&
	       env_random(op->fs->b.env) % 2 == 0;
}

int fs__op_conflict(struct fs_op *op)
{
	struct env *env = op->fs->b.env;
	struct trace_span span;
	uint64_t top;
	unsigned step;
	int err;

	op->fs->stats.retries++;
	if (fiber_interrupted())
		return ERR_INTERRUPTED;
	if (++op->conflicts > FS_CONFLICTS_MAX)
		return ERR_BUSY;
	if (op->conflicts <= BACKOFF_FREE || skips_wait(op))
		return 0;
	step = op->conflicts - BACKOFF_FREE - 1;
	top = BACKOFF_BASE << (step < BACKOFF_STEPS ? step : BACKOFF_STEPS);
	if (top > BACKOFF_MAX)
		top = BACKOFF_MAX;
	trace_enter(&span, (struct trace_place){.where = TRACE_CONFLICT});
	err = fiber_sleep(top / 2 + env_random(env) % (top / 2));
	trace_leave(&span);
	return err;
}

bool fs__op_again(struct fs_op *op, int *err)
{
	if (!fs__err_transient(*err))
		return false;
	*err = fs__op_conflict(op);
	return *err == 0;
}

int fs__delete_record(struct fs *fs, const struct fs_key *k, enum txn_purpose purpose)
{
	struct fs_op op;
	int err;

	fs__op_begin(&op, fs);
	do {
		fs__op_reset(&op);
		txn_delete(&op.m, fs__key_slice(k));
		err = fs__op_exec_for(&op, purpose);
	} while (fs__op_again(&op, &err));
	fs__op_end(&op);
	return err;
}

int fs__op_read(struct fs_op *op)
{
	for (;;) {
		int err = fs__op_exec(op);

		if (!fs__err_transient(err))
			return err;
		err = fs__op_conflict(op);
		if (err)
			return err;
		txn_result_release(&op->r);
		txn_result_init(&op->r);
	}
}

int fs__op_current_inode(struct fs_op *op, fs_ino ino, struct fs_inode *rec)
{
	return fs__inode_take(op->fs, ino, &op->r.current, rec);
}

/* ---- background fibers ---- */

static void task_fiber(void *arg)
{
	struct fs_task *t = arg;

	t->run(t->fs, t);
	mem_free(t);
}

int fs__background(struct fs *fs, void (*run)(struct fs *fs, struct fs_task *t), uint64_t arg)
{
	struct fs_task *t;
	int err;

	if (fs->closing)
		return ERR_CANCELED;
	t = mem_must_alloc(sizeof(*t));
	*t = (struct fs_task){.fs = fs, .run = run, .arg = arg};
	err = fiber_group_start(&fs->tasks, fs->b.fibers, task_fiber, t);
	if (err)
		mem_free(t);
	return err;
}

bool fs__task_sleep(struct fs_task *t, uint64_t ns)
{
	if (t->stop)
		return false;
	t->sleeping = true;
	(void)fiber_sleep(ns);
	t->sleeping = false;
	if (t->stop)
		fiber_interrupt_clear();
	return !t->stop;
}
