/* Room after deletes: when it is looked for, and that it comes. Small disks: system test room. */
#include <stdio.h>
#include <time.h>

#include "kv/engine/engine_room.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_fixture.h"

#define S   1000000000ull
#define MIB (1024ull * 1024)

/* ---- when ---- */

static struct engine_room room;
static struct engine_room_seen seen;

static void look_setup(void)
{
	room = (struct engine_room){0};
	seen = (struct engine_room_seen){
		.now_ns = 1000 * S, .disk_total = 100000 * MIB, .disk_free = 50000 * MIB};
}

static struct engine_room_todo look_after(uint64_t ns)
{
	seen.now_ns += ns;
	return engine_room_look(&room, &seen);
}

static void without_deletes_nothing_is_flushed(void)
{
	for (int i = 0; i < 100; i++)
		CHECK_FALSE(look_after(S).flush);
	seen.disk_free = 0;
	CHECK_FALSE(look_after(S).flush);
}

static void with_room_deletes_wait_a_minute(void)
{
	seen.deleted = 1;
	CHECK_FALSE(look_after(S).flush);
	CHECK_FALSE(look_after(59 * S).flush);
	CHECK_TRUE(look_after(S).flush);
	seen.deleted = 0; /* it was */
	CHECK_FALSE(look_after(S).flush);
	seen.deleted = 5;
	CHECK_FALSE(look_after(S).flush); /* a new minute */
	CHECK_TRUE(look_after(60 * S).flush);
}

static void short_of_room_they_do_not(void)
{
	seen.deleted = 1;
	seen.disk_free = 4000 * MIB;
	CHECK_TRUE(look_after(S).flush);
	CHECK_TRUE(room.is_short);
}

/* Each second there are some that no flush has met. */
static void deletes_without_end_share_flushes(void)
{
	unsigned flushes = 0;

	seen.deleted = 1;
	for (int i = 0; i < 600; i++)
		flushes += look_after(S).flush;
	CHECK_INT_EQ(flushes, 9);
	seen.disk_free = 4000 * MIB;
	for (int i = 0; i < 600; i++)
		flushes += look_after(S).flush;
	CHECK_INT_EQ(flushes, 9 + 120);
}

static void what_is_short_depends_on_the_disk(void)
{
	seen.disk_free = 5000 * MIB; /* much, whatever part of a large disk it is */
	(void)look_after(S);
	CHECK_FALSE(room.is_short);
	seen.disk_total = 8000 * MIB;
	seen.disk_free = 1001 * MIB;
	(void)look_after(S);
	CHECK_FALSE(room.is_short);
	seen.disk_free = 999 * MIB;
	(void)look_after(S);
	CHECK_TRUE(room.is_short);
	seen.disk_free = 1999 * MIB; /* it ends with twice as much */
	(void)look_after(S);
	CHECK_TRUE(room.is_short);
	seen.disk_free = 2000 * MIB;
	(void)look_after(S);
	CHECK_FALSE(room.is_short);
}

static void data_is_moved_now_and_then_and_at_once_when_short(void)
{
	seen.garbage = 100 * MIB;
	CHECK_TRUE(look_after(S).move);
	CHECK_FALSE(look_after(S).move);
	CHECK_TRUE(look_after(9 * S).move);
	seen.disk_free = 0;
	CHECK_TRUE(look_after(S).move);
	CHECK_TRUE(look_after(S).move);
	seen.garbage = 0;
	CHECK_FALSE(look_after(S).move);
}

static void short_of_room_large_deletes_are_flushed_several_times_a_second(void)
{
	seen.disk_free = 100 * MIB;
	seen.deleted = MIB;
	CHECK_TRUE(look_after(S).flush);
	CHECK_FALSE(look_after(S / 20).flush);
	CHECK_TRUE(look_after(S / 10).flush);
}

static void writes_are_flushed_once_they_fill_the_disk(void)
{
	seen.disk_free = 10 * MIB;
	seen.unflushed = 9 * MIB;
	CHECK_FALSE(look_after(S).flush);
	seen.unflushed = 11 * MIB;
	CHECK_TRUE(look_after(S).flush);
}

/* ---- that it comes ---- */

static struct engine_fixture fx;
static struct engine_group *g;

static void engine_setup(void)
{
	ef_open_rocks(&fx);
	g = engine_group_open(fx.engine, 1);
}

static void engine_teardown(void)
{
	ef_close(&fx);
}

#define BLOCKS 200u

static void commit_blocks(bool put)
{
	static uint8_t block[32768];
	char key[16];

	engine_begin(g);
	for (unsigned i = 0; i < BLOCKS; i++) {
		snprintf(key, sizeof(key), "block%u", i);
		block[0] = (uint8_t)i;
		if (put)
			engine_put(g, TABLE_BLOCK, slice_str(key), slice_of(block, sizeof(block)));
		else
			engine_del(g, TABLE_BLOCK, slice_str(key));
	}
	engine_commit(g, engine_applied(g) + 1);
}

static uint64_t disk_bytes(void)
{
	struct engine_stats s;

	engine_stats_get(fx.engine, &s);
	return s.disk_bytes;
}

static bool shrinks_to(uint64_t bytes)
{
	const struct timespec pause = {.tv_nsec = 10000000};

	for (int i = 0; i < 3000 && disk_bytes() > bytes; i++)
		(void)nanosleep(&pause, NULL);
	return disk_bytes() <= bytes;
}

static void deleted_data_leaves_the_disk_without_other_writes(void)
{
	commit_blocks(true);
	CHECK_OK(engine_flush(fx.engine));
	CHECK_TRUE(disk_bytes() > BLOCKS * 32768);
	commit_blocks(false);
	CHECK_OK(engine_flush(fx.engine));
	CHECK_TRUE(shrinks_to(MIB));
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(look_setup, NULL, without_deletes_nothing_is_flushed),
	CHECK_TEST_WITH(look_setup, NULL, with_room_deletes_wait_a_minute),
	CHECK_TEST_WITH(look_setup, NULL, short_of_room_they_do_not),
	CHECK_TEST_WITH(look_setup, NULL, deletes_without_end_share_flushes),
	CHECK_TEST_WITH(look_setup, NULL, what_is_short_depends_on_the_disk),
	CHECK_TEST_WITH(look_setup, NULL, data_is_moved_now_and_then_and_at_once_when_short),
	CHECK_TEST_WITH(look_setup, NULL,
			short_of_room_large_deletes_are_flushed_several_times_a_second),
	CHECK_TEST_WITH(look_setup, NULL, writes_are_flushed_once_they_fill_the_disk),
	CHECK_TEST_WITH(engine_setup, engine_teardown,
			deleted_data_leaves_the_disk_without_other_writes),
};
CHECK_MAIN(tests)
