/* A trusted mount meets the records of locks and orphans that a faulty tenant can write. */
#include <stdio.h>

#include "base/bytes.h"
#include "fs/hold/hold.h"
#include "tests/lib/fs_damage.h"
#include "tests/lib/lock_case.h"

static fs_ino file_in_volume(struct fsx_mount *m)
{
	return fsc_file(m, fsc_volume(m, "vol", VOLUME_FIRST), "file", "text");
}

/* ---- locks ---- */

static struct fs_lock entries[FS_LOCKS_MAX];

static void put_locks(struct fsx_mount *m, fs_ino ino, uint32_t held, uint32_t waiting)
{
	struct lock_table t = {.tag = 1,
			       .held = {entries, .count = held},
			       .waiters = {entries + held, .count = waiting}};
	struct buf value = BUF_INIT;
	struct fs_key k;

	lock_table_encode(&value, &t);
	fs__key_head(&k, fs__place(ino), ino, FS_KIND_LOCK);
	fsd_put(m, &k, buf_slice(&value));
	buf_release(&value);
}

/* The record gets @held copies of @l, and @waiting ones as waiters. Their owners rise by @step. */
static void forge_locks(struct fsx_mount *m, fs_ino ino, struct fs_lock l, uint32_t held,
			uint32_t waiting, uint64_t step)
{
	for (uint32_t i = 0; i < held + waiting; i++) {
		entries[i] = l;
		entries[i].owner += step * (i % held);
		entries[i].ticket = i < held ? 0 : i;
	}
	put_locks(m, ino, held, waiting);
}

FSC_CASE(the_id_of_a_future_session_breaks_no_lock_outside)
{
	fs_ino inside = file_in_volume(m), outside = fsc_file(m, ROOT, "db", "");
	struct fs_lock l = posix(1, EX, 0, 9);
	struct fsx_mount *later;

	l.session = m->x->sessions + 1;
	forge_locks(m, inside, l, 1, 0, 0);
	CHECK_OK(set(m, inside, posix(2, EX, 0, 9)));
	later = fsx_mount(m->x);
	CHECK_U64_EQ(later->fs->b.session, l.session);
	CHECK_OK(set(later, outside, posix(1, EX, 0, 9)));
	CHECK_ERR(set(m, outside, posix(2, EX, 0, 9)), ERR_WOULD_BLOCK);
}

static void overlapping_locks_of_one_owner_all_split(void)
{
	struct fs_lock all[FS_LOCKS_MAX / 2], hole = posix(1, NONE, 5, 5);
	struct lock_table t, forged = {1, .held = {all, .count = FS_LOCKS_MAX / 2 - 2}};

	for (uint32_t i = 0; i < forged.held.count; i++)
		all[i] = posix(1, EX, 0, 9);
	lock_table_init(&t);
	CHECK_OK(lock_table_copy(&t, &forged));
	CHECK_OK(lock_table_set(&t, &hole));
	CHECK_INT_EQ(t.held.count, 2 * forged.held.count);
	CHECK_TRUE(t.held.count <= t.held.cap);
	lock_table_release(&t);
}

/* The holders all wait for each other. The caller holds another range, which only @waiter wants. */
static bool finds_deadlock(struct fsx_mount *m, fs_ino ino, uint32_t waiter)
{
	const uint32_t half = FS_LOCKS_MAX / 2;
	struct fs_lock l = posix(1, EX, 0, 9);
	struct lock_call c = {m->fs, .n = lock__node_get(m->fs, ino)};
	bool found = false;

	l.session = m->fs->b.session;
	c.want = l;
	c.want.owner = half;
	c.want.since_ns = 1;
	forge_locks(m, ino, l, half, half, 1);
	entries[half - 1].start = entries[half + waiter].start = 20;
	entries[half - 1].end = entries[half + waiter].end = 29;
	put_locks(m, ino, half, half);
	CHECK_OK(lock__turn_take(c.n, NULL));
	CHECK_OK(lock__refresh(m->fs, c.n));
	CHECK_OK(lock__cycle(&c, &found));
	lock__turn_give(c.n);
	lock__node_put(m->fs, c.n);
	forge_locks(m, ino, l, 1, 0, 0);
	return found;
}

FSC_CASE(a_search_finds_a_near_deadlock_and_gives_up_on_a_far_one)
{
	fs_ino ino = file_in_volume(m);

	CHECK_TRUE(finds_deadlock(m, ino, 0));
	CHECK_FALSE(finds_deadlock(m, ino, FS_LOCKS_MAX / 2 - 2));
}

/* ---- orphans ---- */

FSC_CASE(any_byte_may_say_that_an_orphan_is_asked)
{
	fs_ino ino = file_in_volume(m);
	struct fs_file *file = fsc_open(m, ino, FS_O_READ);
	struct fs_key g;

	CHECK_OK(fsc_unlink(fsx_mount(m->x), fsc_ino(m, ROOT, "vol"), "file"));
	fsc_idle(m);
	fs__key_reap(&g, ino, FS_REAP_INODE);
	fsd_rec(m, &g)->value.data[FS_F_ASKED.offset] = 2;
	fs_file_close(file);
	pass(10 * NS_PER_S);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_HOLD), 0);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_REAP), 0);
	if (fsx_count(m->x, FS_KIND_REAP) > 0) /* or the failed case would never end */
		fsd_rec(m, &g)->value.data[FS_F_ASKED.offset] = 1;
}

static void reap_scattered(void *mount)
{
	struct fsx_mount *m = mount;
	struct hold_list inos = {0};
	fs_ino vol = fsc_volume(m, "vol", VOLUME_FIRST);

	for (unsigned i = 0; i < m->x->groups; i++) {
		char name[12];

		snprintf(name, sizeof(name), "%u", i);
		hold__add(&inos, fsc_file(m, vol, name, ""));
		fsd_drop_dentry(m, vol, name);
		fsd_set_field(m, inos.v[i], FS_F_NLINK, 0);
		fsd_set_field(m, inos.v[i], FS_F_DATA_ID,
			      fs__number(i * FS_PLACE_COUNT / m->x->groups, inos.v[i]));
		fsd_put_reap(m, inos.v[i], FS_REAP_INODE, m->fs->b.session);
	}
	CHECK_OK(hold__reap(m->fs, &inos));
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_REAP), 0);
	hold__release(&inos);
}

static void orphans_may_have_data_in_more_groups_than_a_transaction(void)
{
	struct fsx *x = fsx_new(2 * TXN_GROUPS_MAX, 1);

	fsx_call(x, reap_scattered, fsx_mount(x));
	fsx_free(x);
}

FSC_CASE(a_mount_keeps_few_of_its_batches_in_memory)
{
	const uint64_t count = HOLD_BATCHES_MAX + 10;
	uint8_t value[FS_QUEUE_SIZE];
	struct fs_key k;

	le64_put(value, m->fs->b.session);
	le64_put(value + 8, (uint64_t)VOLUME_FIRST << VOLUME_SHIFT | 99);
	for (uint64_t number = 1; number <= count; number++) {
		fs__key_batch(&k, number);
		fsd_put(m, &k, slice_of(value, sizeof(value)));
	}
	CHECK_OK(hold__adopt(m->fs, 0));
	CHECK_U64_EQ(hold__backlog(m->fs), HOLD_BATCHES_MAX);
	fs__queue_encode(value, &(struct fs_queue){.head = count, .changes = 1});
	fs__key_queue(&k);
	fsd_put(m, &k, slice_of(value, sizeof(value)));
	fsx_wake(m->x);
	pass(60 * NS_PER_S);
	CHECK_U64_EQ(fsx_count(m->x, FS_KIND_QUEUE), 1);
}

static const struct check_test tests[] = {
	CHECK_TEST(the_id_of_a_future_session_breaks_no_lock_outside),
	CHECK_TEST(overlapping_locks_of_one_owner_all_split),
	CHECK_TEST(a_search_finds_a_near_deadlock_and_gives_up_on_a_far_one),
	CHECK_TEST(any_byte_may_say_that_an_orphan_is_asked),
	CHECK_TEST(orphans_may_have_data_in_more_groups_than_a_transaction),
	CHECK_TEST(a_mount_keeps_few_of_its_batches_in_memory),
};

CHECK_MAIN(tests)
