/* Long queues for one lock: what a hand-over costs, and who notices a silent waiter. */
#include "base/mem.h"
#include "tests/lib/lock_case.h"
#include "tests/lib/sample.h"

#define MOMENT_NS (200 * NS_PER_US)
#define WAITERS	  256u

struct queue {
	struct fsx_mount *holder;
	fs_ino f;
	struct fs_lock held;
	unsigned count;
	struct waiting w[WAITERS];
};

/* Waiter i is on mount i modulo @mounts. With 0 mounts, all are on that of the holder. */
static struct queue *queue_up(struct fsx_mount *m, uint8_t kind, unsigned count, unsigned mounts)
{
	struct queue *q = mem_must_alloc(sizeof(*q));
	struct fs_lock l = {.kind = kind, .mode = EX, .end = UINT64_MAX, .owner = 1};
	struct fsx_mount *all[WAITERS] = {m};
	static unsigned serial;
	char name[] = {(char)('a' + serial++ % 26), 0};

	m->x->delay_ns = 0;
	for (unsigned i = 0; i < mounts; i++)
		all[i] = other(m);
	*q = (struct queue){m, fsc_file(m, ROOT, name, ""), l, .count = count};
	CHECK_OK(set(m, q->f, l));
	for (unsigned i = 0; i < count; i++) {
		l.owner++;
		start(&q->w[i], all[mounts ? i % mounts : 0], q->f, l);
		pass(MOMENT_NS);
	}
	return q;
}

static void hand_to(struct queue *q, unsigned next, uint64_t within_ns)
{
	CHECK_FALSE(q->w[next].done);
	CHECK_OK(fs_lock_release(q->holder->fs, q->f, q->held.kind, q->held.owner));
	pass(within_ns);
	CHECK_TRUE(q->w[next].done);
	CHECK_OK(q->w[next].err);
	q->holder = q->w[next].m;
	q->held = q->w[next].l;
}

static void drain(struct queue *q, unsigned next)
{
	for (; next < q->count; next++)
		hand_to(q, next, MOMENT_NS);
	CHECK_OK(fs_lock_release(q->holder->fs, q->f, q->held.kind, q->held.owner));
	expect_nothing_left(q->holder);
	mem_free(q);
}

static uint64_t cost(struct fsx_mount *m, uint8_t kind, unsigned count, unsigned mounts)
{
	struct queue *q = queue_up(m, kind, count, mounts < count ? mounts : count);
	uint64_t before = m->x->execs + m->x->watches, requests;

	hand_to(q, 0, MOMENT_NS);
	requests = m->x->execs + m->x->watches - before;
	drain(q, 1);
	return requests;
}

FSC_CASE(a_hand_over_costs_the_same_with_any_queue)
{
	const unsigned many = sample_of(WAITERS), mounts[] = {0, 1, 2, many};

	keeping = m->fs->o.keep_locks = false;
	for (unsigned i = 0; i < sizeof(mounts) / sizeof(mounts[0]); i++)
		for (uint8_t kind = FS_LOCK_FLOCK; kind <= FS_LOCK_POSIX; kind++)
			CHECK_U64_EQ(cost(m, kind, many, mounts[i]), cost(m, kind, 4, mounts[i]));
}

LOCK_CASE(the_queue_moves_up_past_waiters_that_leave)
{
	struct queue *q = queue_up(m, FS_LOCK_FLOCK, 9, 3);

	for (unsigned i = 0; i < 5; i++) {
		fs_lock_interrupt(&q->w[i].w);
		pass(MOMENT_NS);
		CHECK_ERR(q->w[i].err, ERR_INTERRUPTED);
	}
	drain(q, 5);
}

LOCK_CASE(a_far_waiter_passes_dead_ones)
{
	struct queue *q = queue_up(m, FS_LOCK_FLOCK, 6, 6);

	for (unsigned i = 0; i < 4; i++)
		end_session(q->w[i].m);
	hand_to(q, 4, 2 * FS_LOCK_WATCH_NS);
	drain(q, 5);
}

/* The holder may be waiting for what that reader holds elsewhere. */
LOCK_CASE(a_reader_passes_a_far_writer_of_its_mount)
{
	struct queue *q = queue_up(m, FS_LOCK_POSIX, 3, 3);
	struct fs_lock shared = q->held;
	struct waiting reader;

	shared.mode = SH;
	CHECK_OK(set(m, q->f, shared));
	shared.owner = 9;
	start(&reader, q->w[2].m, q->f, shared);
	pass(FS_LOCK_PATIENCE_NS + FS_LOCK_WATCH_NS);
	CHECK_TRUE(reader.done);
	CHECK_OK(fs_lock_release(reader.m->fs, q->f, shared.kind, shared.owner));
	drain(q, 0);
}

static void take_and_release(void *arg)
{
	struct waiting *w = arg;

	waiting_fiber(w);
	CHECK_OK(fs_lock_release(w->m->fs, w->f, w->l.kind, w->l.owner));
}

static int watch_slowly(void *ctx, struct slice key, uint64_t version, uint64_t wait_ns, uint64_t *now)
{
	int err = fsx_watch(((struct fsx_mount *)ctx)->x, key, version, wait_ns, now);

	return fiber_sleep(NS_PER_MS) ? ERR_INTERRUPTED : err;
}

/* Far mounts often read the record between a release and the next grant. */
FSC_CASE(a_long_wait_keeps_the_order)
{
	enum { COUNT = 128, ON_A_MOUNT = 4 };
	struct waiting *w = mem_must_alloc(COUNT * sizeof(*w));
	fs_ino f = fsc_file(m, ROOT, "f", "");
	uint64_t served = 0;

	keeping = m->fs->o.keep_locks = false;
	m->x->delay_ns = 0;
	CHECK_OK(set(m, f, posix(1, EX, 0, 0)));
	for (unsigned i = 0; i < COUNT; i++) {
		w[i] = (struct waiting){i % ON_A_MOUNT ? w[i - 1].m : other(m), f,
					posix(2 + i, EX, 0, 0), .next = &served};
		w[i].m->fs->b.watch = watch_slowly;
		fsx_start(m->x, take_and_release, &w[i]);
		pass(10 * NS_PER_MS);
	}
	m->x->delay_ns = 10 * NS_PER_MS;
	CHECK_OK(set(m, f, posix(1, NONE, 0, 0)));
	while (served < COUNT)
		pass(NS_PER_S);
	pass(NS_PER_S);
	for (unsigned i = 0; i < COUNT; i++)
		CHECK_U64_EQ(w[i].order, i + 1);
	expect_nothing_left(m);
	mem_free(w);
}

static void one_write_rings_few_bells(void)
{
	struct lock_table t;
	unsigned rung = 0;

	lock_table_init(&t);
	for (unsigned i = 0; i < FS_LOCKS_MAX; i++) {
		struct fs_lock w = posix(i, SH, i, i);

		w.notice = LOCK_FAR;
		CHECK_OK(lock_table_wait(&t, &w));
	}
	lock__move_up(&t);
	for (unsigned i = 0; i < FS_LOCKS_MAX; i++)
		rung += t.waiters.v[i].notice == LOCK_RUNG;
	CHECK_TRUE(rung > 0 && rung < TXN_MUTS_MAX / 2);
	lock_table_release(&t);
}

/* A read-only mount writes 0 there, and rings no bell when it leaves. */
static void waiters_without_a_place_make_nobody_far(void)
{
	struct lock_call c = {.want = posix(9, EX, 0, 0)};
	struct lock_table t;

	lock_table_init(&t);
	for (uint8_t i = 1; i <= 4; i++) {
		struct fs_lock w = posix(i, EX, 0, 0);

		CHECK_INT_EQ(lock__place_in_queue(&c, &t), LOCK_NEAR);
		w.ticket = i;
		w.notice = i <= 2 ? 0 : LOCK_NEAR;
		CHECK_OK(lock_table_wait(&t, &w));
	}
	CHECK_INT_EQ(lock__place_in_queue(&c, &t), LOCK_FAR);
	lock_table_release(&t);
}

FSC_CASE(a_silent_reader_holds_up_no_other)
{
	fs_ino f = fsc_file(m, ROOT, "f", ""), g = fsc_file(m, ROOT, "g", "");
	struct fsx_mount *silent;
	uint64_t began_ns;

	keeping = m->fs->o.keep_locks = true;
	silent = other(m);
	CHECK_OK(flock_as(silent, f, 1, SH));
	CHECK_OK(flock_as(silent, g, 1, EX)); /* with a delegation */
	CHECK_OK(flock_as(silent, g, 1, SH));
	fsx_kill(silent);
	began_ns = m->x->now_ns;
	CHECK_OK(flock_as(m, f, 1, SH));
	CHECK_OK(flock_as(m, g, 1, SH));
	CHECK_TRUE(m->x->now_ns - began_ns < FS_LOCK_RECALL_NS);
	CHECK_ERR(flock_as(m, f, 1, EX), ERR_WOULD_BLOCK);
}

/* ---- under a delegation ---- */

static uint32_t waiters_in_record(struct fsx_mount *m, fs_ino f)
{
	struct fsx_mount *n = other(m);
	struct lock_node *node = lock__node_get(n->fs, f);
	uint32_t count;

	CHECK_OK(lock__refresh(n->fs, node));
	count = node->table.waiters.count;
	lock__node_put(n->fs, node);
	return count;
}

/* The holder goes to the end of the queue, and the next one gets the lock. Returns the requests. */
static uint64_t take_turns(struct queue *q, unsigned *next, unsigned turns)
{
	struct fsx *x = q->holder->x;
	uint64_t before = x->execs;

	for (unsigned i = 0; i < turns; i++, *next = (*next + 1) % q->count) {
		struct fs_lock former = q->held;

		hand_to(q, *next, NS_PER_MS);
		start(&q->w[*next], q->holder, q->f, former);
		pass(NS_PER_MS);
	}
	return x->execs - before;
}

static void end_turns(struct queue *q, unsigned next)
{
	for (unsigned i = 0; i < q->count; i++)
		hand_to(q, (next + i) % q->count, NS_PER_MS);
	drain(q, q->count);
}

FSC_CASE(the_processes_of_one_mount_take_turns_in_memory)
{
	keeping = m->fs->o.keep_locks = true;
	for (uint8_t kind = FS_LOCK_FLOCK; kind <= FS_LOCK_POSIX; kind++) {
		struct queue *q = queue_up(m, kind, 7, 0);
		struct fs_lock stranger = q->held;
		unsigned next = 0;

		stranger.owner = 99;
		CHECK_ERR(set(m, q->f, stranger), ERR_WOULD_BLOCK);
		CHECK_U64_EQ(take_turns(q, &next, 100), 0);
		/* every 2 s, the mount shows its locks */
		CHECK_TRUE(take_turns(q, &next, 5000) <= 5 * 4);
		end_turns(q, next);
	}
}

FSC_CASE(another_mount_joins_the_end_of_a_queue_in_memory)
{
	keeping = m->fs->o.keep_locks = true;
	for (uint8_t kind = FS_LOCK_FLOCK; kind <= FS_LOCK_POSIX; kind++) {
		struct queue *q = queue_up(m, kind, 5, 0);
		struct fs_lock l = q->held;

		CHECK_U64_EQ(waiters_in_record(m, q->f), 0);
		for (; q->count < 8; q->count++) {
			l.owner = 50 + q->count;
			start(&q->w[q->count], q->count == 5 ? other(m) : m, q->f, l);
			pass(MOMENT_NS);
		}
		CHECK_U64_EQ(waiters_in_record(m, q->f), 8);
		drain(q, 0);
	}
}

FSC_CASE(a_long_wait_reaches_the_record)
{
	keeping = m->fs->o.keep_locks = true;
	for (uint8_t kind = FS_LOCK_FLOCK; kind <= FS_LOCK_POSIX; kind++) {
		struct queue *q = queue_up(m, kind, 3, 0);

		pass((kind == FS_LOCK_POSIX ? FS_LOCK_HIDDEN_NS : FS_LOCK_KEEP_NS) - NS_PER_MS);
		CHECK_U64_EQ(waiters_in_record(m, q->f), 0);
		pass(2 * NS_PER_MS);
		CHECK_U64_EQ(waiters_in_record(m, q->f), 3);
		CHECK_U64_EQ(index_entries(m->x), kind == FS_LOCK_POSIX ? 3 : 0);
		drain(q, 0);
	}
}

FSC_CASE(a_busy_queue_returns_to_memory)
{
	keeping = m->fs->o.keep_locks = true;
	for (uint8_t kind = FS_LOCK_FLOCK; kind <= FS_LOCK_POSIX; kind++) {
		struct queue *q = queue_up(m, kind, 7, 0);
		unsigned next = 0;

		pass(FS_LOCK_KEEP_NS + FS_LOCK_COOL_NS / 2);
		CHECK_TRUE(take_turns(q, &next, 10) >= 10);
		pass(FS_LOCK_COOL_NS);
		(void)take_turns(q, &next, 10);
		CHECK_U64_EQ(take_turns(q, &next, 100), 0);
		CHECK_U64_EQ(index_entries(m->x), 0);
		end_turns(q, next);
	}
}

/* Waiters for different ranges are no twins, so far ones listen for their bells. */
FSC_CASE(a_queue_with_listeners_loses_no_time)
{
	struct queue *q;

	keeping = m->fs->o.keep_locks = true;
	q = queue_up(m, FS_LOCK_POSIX, 0, 0);
	for (; q->count < 8; q->count++) {
		start(&q->w[q->count], m, q->f, posix(2 + q->count, EX, 0, q->count));
		pass(MOMENT_NS);
	}
	pass(FS_LOCK_COOL_NS - NS_PER_S / 10);
	hand_to(q, 0, MOMENT_NS);
	pass(NS_PER_S / 2);
	drain(q, 1);
}

FSC_CASE(too_many_waiters_for_memory_keep_their_order)
{
	struct queue *q;

	keeping = m->fs->o.keep_locks = true;
	q = queue_up(m, FS_LOCK_POSIX, FS_LOCK_HIDDEN_MAX + 1, 0);
	CHECK_U64_EQ(waiters_in_record(m, q->f), q->count);
	drain(q, 0);
}

FSC_CASE(a_full_store_takes_the_waiters_one_by_one)
{
	struct queue *q;

	keeping = m->fs->o.keep_locks = true;
	q = queue_up(m, FS_LOCK_POSIX, 40, 0);
	m->x->full = true;
	pass(2 * FS_LOCK_HIDDEN_NS);
	CHECK_U64_EQ(waiters_in_record(m, q->f), q->count);
	for (unsigned i = 0; i < q->count; i++) {
		fs_lock_interrupt(&q->w[i].w);
		expect_done(&q->w[i], ERR_INTERRUPTED);
	}
	drain(q, q->count);
}

FSC_CASE(a_lost_session_wakes_the_waiters_in_memory)
{
	struct queue *q;

	keeping = m->fs->o.keep_locks = true;
	q = queue_up(m, FS_LOCK_FLOCK, 3, 0);
	fsx_next_session(m);
	pass(MOMENT_NS);
	for (unsigned i = 0; i < q->count; i++) {
		CHECK_TRUE(q->w[i].done);
		CHECK_ERR(q->w[i].err, ERR_SESSION);
	}
	CHECK_OK(set(m, q->f, q->held));
	drain(q, q->count);
}

static const struct check_test tests[] = {
	CHECK_TEST(the_processes_of_one_mount_take_turns_in_memory),
	CHECK_TEST(another_mount_joins_the_end_of_a_queue_in_memory),
	CHECK_TEST(a_long_wait_reaches_the_record),
	CHECK_TEST(a_busy_queue_returns_to_memory),
	CHECK_TEST(a_queue_with_listeners_loses_no_time),
	CHECK_TEST(too_many_waiters_for_memory_keep_their_order),
	CHECK_TEST(a_full_store_takes_the_waiters_one_by_one),
	CHECK_TEST(a_lost_session_wakes_the_waiters_in_memory),
	CHECK_TEST(a_hand_over_costs_the_same_with_any_queue),
	CHECK_TEST(the_queue_moves_up_past_waiters_that_leave),
	CHECK_TEST(the_queue_moves_up_past_waiters_that_leave_kept),
	CHECK_TEST(a_far_waiter_passes_dead_ones),
	CHECK_TEST(a_far_waiter_passes_dead_ones_kept),
	CHECK_TEST(a_reader_passes_a_far_writer_of_its_mount),
	CHECK_TEST(a_reader_passes_a_far_writer_of_its_mount_kept),
	CHECK_TEST(a_long_wait_keeps_the_order),
	CHECK_TEST(one_write_rings_few_bells),
	CHECK_TEST(waiters_without_a_place_make_nobody_far),
	CHECK_TEST(a_silent_reader_holds_up_no_other),
};
CHECK_MAIN(tests)
