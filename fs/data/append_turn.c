/* A turn only decides who tries next. The condition on the size keeps appends apart without it. */
#include "fs/data/append_turn.h"

#include "base/trace.h"
#include "base/u64.h"

#define LOSSES_MAX    3u /* before an append takes a turn */
#define SPAN_MIN      7u /* a turn expires after 2^span ms */
#define SPAN_KEPT     12ull /* outlasts a change of the leader */
#define SPAN_MAX      15u
#define DOUBLINGS_MAX 3u /* of the span, for an append whose earlier turns were of no use */
#define RANK_SHIFT    31u
#define SPAN_SHIFT    27u
#define TOP_BYTE      ((struct txn_field){.offset = FS_F_ATIME_SET.offset + 7, .width = 1})

static void count_loss(const struct fs_node *n, struct fs_appender *a)
{
	if (a->losses++ == 0)
		a->rank = (1ull << 32) | (uint32_t)~n->seen.data_version;
}

void fs__turn_lost(struct fs *fs, const struct fs_node *n, struct fs_appender *a)
{
	uint64_t took_ns = env_mono_ns(fs->b.env) - a->try_ns;

	a->fastest_ns = a->fastest_ns ? u64_min(a->fastest_ns, took_ns) : took_ns;
	count_loss(n, a);
}

static uint64_t new_turn(struct env *env, const struct fs_appender *a)
{
	uint64_t span = SPAN_MIN;

	while (span < SPAN_MAX && NS_PER_MS << span < 2 * a->fastest_ns)
		span++;
	span = u64_min(span + u64_min(a->turns, DOUBLINGS_MAX), SPAN_MAX);
	return a->rank << RANK_SHIFT | span << SPAN_SHIFT | env_random(env) % (1u << SPAN_SHIFT);
}

/* No append can make this fail. Afterwards n->seen has this turn, or one of a higher rank. */
static int take(struct fs_op *op, struct fs_node *n, struct fs_appender *a)
{
	uint64_t turn = new_turn(op->fs->b.env, a);
	struct fs_inode rec;
	struct fs_key k;
	int err;

	fs__op_reset(op);
	fs__key_inode(&k, n->ino);
	txn_get(&op->m, fs__key_slice(&k));
	txn_max(&op->m, fs__key_slice(&k), FS_F_ATIME_SET, turn);
	err = fs__op_exec(op);
	if (!err)
		err = fs__inode_take(op->fs, n->ino, fs__op_value(op, 0), &rec);
	if (err)
		return err == ERR_ABSENT_RECORD || err == ERR_NOT_FOUND ? ERR_STALE : err;
	if (turn >= rec.atime_set) {
		a->turns++;
		a->passes = rec.atime_set = turn;
		fs__hint_inode_suppose(op->fs, n->ino, &rec);
	}
	return 0;
}

/* A new size shows that somebody ignores the turn: then waiting would not help its owner.
 * A call that fails leaves the turn in place, so the next call continues its wait. */
static int wait_out(struct fs *fs, struct fs_node *n, struct fs_appender *a)
{
	uint64_t turn = n->seen.atime_set, size = n->seen.size;
	uint64_t span_ns = NS_PER_MS << (turn >> SPAN_SHIFT & SPAN_MAX);
	uint64_t now_ns = env_mono_ns(fs->b.env);
	uint64_t begin_ns = n->turn == turn ? n->turn_ns : now_ns;
	uint64_t waited_ns = u64_min(now_ns - begin_ns, span_ns);
	struct trace_span span;
	struct fs_inode rec;
	int err;

	n->turn = turn;
	n->turn_ns = begin_ns;
	do {
		trace_enter(&span, (struct trace_place){.where = TRACE_CONFLICT});
		err = fiber_sleep(u64_min(NS_PER_MS + waited_ns / 4, span_ns - waited_ns));
		trace_leave(&span);
		if (!err)
			err = fs__inode_get(fs, n->ino, &rec); /* into n->seen, too */
		if (err)
			return err;
		waited_ns = env_mono_ns(fs->b.env) - begin_ns;
	} while (rec.atime_set == turn && rec.size == size && waited_ns < span_ns);
	a->passes = turn;
	count_loss(n, a);
	return 0;
}

int fs__turn_await(struct fs_op *op, struct fs_node *n, struct fs_appender *a)
{
	int err = 0;

	while (!err && fs__has_turns(op->fs)) {
		uint64_t set = n->seen.atime_set;

		if (fs__is_turn(set) && set == a->passes)
			break;
		if (a->losses >= LOSSES_MAX && a->rank > set >> RANK_SHIFT)
			err = take(op, n, a);
		else if (fs__is_turn(set))
			err = wait_out(op->fs, n, a);
		else
			break;
	}
	a->try_ns = env_mono_ns(op->fs->b.env);
	return err;
}

uint64_t fs__turn_add(struct fs_op *op, const struct fs_node *n)
{
	uint64_t set = n->seen.atime_set;

	if (!fs__has_turns(op->fs))
		return 0;
	if (!fs__is_turn(set)) { /* with the whole stamp, a loop of utimens could starve appends */
		fs__if_inode_u64(op, n->ino, TOP_BYTE, set >> 56);
		return 0;
	}
	fs__if_inode_u64(op, n->ino, FS_F_ATIME_SET, set);
	fs__set_inode_now(op, n->ino, FS_F_ATIME_SET);
	return set;
}

uint64_t fs__turn_keep(struct fs_op *op, struct fs_node *n)
{
	uint64_t turn = UINT64_MAX << RANK_SHIFT | SPAN_KEPT << SPAN_SHIFT |
			env_random(op->fs->b.env) % (1u << SPAN_SHIFT);

	CHECK(fs__has_turns(op->fs));
	fs__set_inode(op, n->ino, FS_F_ATIME_SET, turn);
	n->kept_turn = turn;
	return turn;
}

int fs__turn_end(struct fs *fs, const struct fs_node *n)
{
	struct fs_op op;
	int err;

	if (!fs__is_turn(n->kept_turn) || n->seen.atime_set != n->kept_turn)
		return 0;
	fs__op_begin(&op, fs);
	(void)fs__turn_add(&op, n);
	err = fs__op_exec(&op);
	fs__op_end(&op);
	return err == ERR_CONDITION || fs__err_transient(err) ? 0 : err;
}
