/* kv/engine: small batches and large prepared records, which the engine holds in memory. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>

#include "base/err.h"
#include "kv/engine/engine_internal.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_fixture.h"

#define MIB (1024u * 1024u)

static struct engine_fixture fx, model;
static struct engine_group *g, *same; /* on disk, in memory */
static uint8_t large[MIB];

static void setup(void)
{
	ef_open_rocks(&fx);
	ef_open_mem(&model);
	g = engine_group_open(fx.engine, 1);
	same = engine_group_open(model.engine, 1);
}

static void teardown(void)
{
	ef_close(&fx);
	ef_close(&model);
}

/* Odd slots prepare, even slots decide. */
static void apply_to(struct engine_group *to, uint64_t last)
{
	for (uint64_t slot = engine_applied(to) + 1; slot <= last; slot++) {
		char number[24];

		snprintf(number, sizeof(number), "%llu", (unsigned long long)slot);
		engine_begin(to);
		engine_put(to, TABLE_TXN, slice_str("C"), slice_of(large, slot % 2 ? MIB : 1));
		ef_put(to, TABLE_DATA, number, "x");
		ef_put(to, TABLE_STATE, "slot", number);
		if (slot % 2)
			ef_del(to, TABLE_STATE, "even");
		else
			ef_put(to, TABLE_STATE, "even", "yes");
		engine_commit(to, slot);
		CHECK_STR_EQ(ef_get(to, TABLE_STATE, "slot"), number);
		CHECK_STR_EQ(ef_get(to, TABLE_STATE, "even"), slot % 2 ? "(none)" : "yes");
	}
}

/* After a crash, the state is that of one slot. Returns the slot. */
static uint64_t crash(void)
{
	ef_reopen(&fx);
	g = engine_group_open(fx.engine, 1);
	apply_to(same, engine_applied(g));
	CHECK_INT_EQ(ef_checksum(g), ef_checksum(same));
	return engine_applied(g);
}

static void a_replaced_record_takes_no_memory(void)
{
	struct engine_stats s;

	apply_to(g, 40);
	engine_stats_get(fx.engine, &s);
	CHECK_TRUE(s.memory_bytes < 5 * MIB);
	CHECK_TRUE(s.unflushed_bytes < MIB);
}

static void overlapping_records_take_no_memory_either(void)
{
	for (uint8_t i = 3; i < 43; i++) {
		engine_begin(g);
		if (i < 40)
			engine_put(g, TABLE_TXN, slice_of(&i, 1), slice_of(large, MIB));
		engine_del(g, TABLE_TXN, slice_of(&(uint8_t){i - 3}, 1));
		engine_commit(g, i);
	}
	CHECK_U64_EQ(engine_durable(g), 0);
	CHECK_TRUE(engine_unflushed_bytes(fx.engine) < MIB);
	CHECK_STR_EQ(ef_scan(g, TABLE_TXN, "", ""), "");
}

static void commit_small(uint64_t slot)
{
	engine_begin(g);
	ef_put(g, TABLE_REPLY, "mark", slot % 2 ? "odd" : "even");
	engine_commit(g, slot);
}

static void small_batches_are_combined(void)
{
	for (uint64_t slot = 1; slot <= 1001; slot++) {
		commit_small(slot);
		CHECK_STR_EQ(ef_scan(g, TABLE_REPLY, "", "mark"), "");
	}
	CHECK_STR_EQ(ef_scan(g, TABLE_REPLY, "mark", ""), "mark=odd");
	CHECK_TRUE(engine_unflushed_bytes(fx.engine) < 1000);
	CHECK_OK(engine_flush(fx.engine));
	engine_begin(g);
	engine_commit(g, 1002); /* an empty batch must become durable, too */
	CHECK_OK(engine_flush(fx.engine));
	ef_reopen(&fx);
	g = engine_group_open(fx.engine, 1);
	CHECK_U64_EQ(engine_applied(g), 1002);
	CHECK_STR_EQ(ef_get(g, TABLE_REPLY, "mark"), "odd");
}

static void a_small_batch_that_frees_space_is_not_held(void)
{
	apply_to(g, 1);
	CHECK_OK(engine_flush(fx.engine));
	engine_begin(g);
	ef_put(g, TABLE_TXN, "C", "decided");
	engine_commit(g, 2);
	CHECK_FALSE(g->holds_batch);
	commit_small(3);
	CHECK_TRUE(g->holds_batch);
	engine_begin(g);
	ef_del(g, TABLE_DATA, "1");
	engine_commit(g, 4);
	CHECK_FALSE(g->holds_batch);
}

static void scans_and_snapshots_see_a_held_batch(void)
{
	struct buf *chunks;
	size_t count;

	apply_to(g, 3);
	CHECK_STR_EQ(ef_scan(g, TABLE_DATA, "", ""), "1=x 2=x 3=x");
	apply_to(g, 5);
	chunks = ef_chunks(g, MIB, &count);
	ef_install(same, chunks, count, 5);
	ef_chunks_free(chunks, count);
	CHECK_STR_EQ(ef_scan(same, TABLE_STATE, "", ""), "slot=5");
}

static void a_flush_makes_a_held_batch_durable(void)
{
	apply_to(g, 1);
	CHECK_TRUE(engine_unflushed_bytes(fx.engine) >= MIB);
	CHECK_OK(engine_flush(fx.engine));
	CHECK_U64_EQ(engine_durable(g), 1);
	CHECK_U64_EQ(engine_unflushed_bytes(fx.engine), 0);
	CHECK_U64_EQ(crash(), 1);
}

/* Another group fills the memtables, so that its commit flushes. */
static void a_flush_without_the_held_batch_leaves_the_slot_before(void)
{
	struct engine_group *other = engine_group_open(fx.engine, 2);

	apply_to(g, 3);
	for (uint64_t slot = 1; engine_durable(other) == 0; slot++) {
		engine_begin(other);
		engine_put(other, TABLE_BLOCK, slice_str("b"), slice_of(large, MIB));
		engine_commit(other, slot);
	}
	CHECK_U64_EQ(engine_durable(g), 2);
	CHECK_U64_EQ(crash(), 2);
}

static void an_installed_snapshot_replaces_a_held_batch(void)
{
	struct buf *chunks;
	size_t count;

	apply_to(g, 3);
	apply_to(same, 6);
	chunks = ef_chunks(same, MIB, &count);
	ef_install(g, chunks, count, 6);
	ef_chunks_free(chunks, count);
	CHECK_STR_EQ(ef_get(g, TABLE_STATE, "slot"), "6");
	CHECK_U64_EQ(crash(), 6);
}

static atomic_bool flushed;

static void *flush_often(void *failures)
{
	for (unsigned i = 0; i < 20; i++) {
		uint64_t applied = engine_applied(g);

		*(unsigned *)failures += engine_flush(fx.engine) != 0 || engine_durable(g) < applied;
	}
	atomic_store(&flushed, true);
	return NULL;
}

static void flushes_go_on_beside_commits(void)
{
	unsigned failures = 0;
	pthread_t thread;

	apply_to(g, 1);
	CHECK_INT_EQ(pthread_create(&thread, NULL, flush_often, &failures), 0);
	while (!atomic_load(&flushed))
		apply_to(g, engine_applied(g) + 1);
	CHECK_INT_EQ(pthread_join(thread, NULL), 0);
	CHECK_INT_EQ(failures, 0);
	CHECK_TRUE(crash() > 0);
}

#define TEST(fn) CHECK_TEST_WITH(setup, teardown, fn)
static const struct check_test tests[] = {
	TEST(a_replaced_record_takes_no_memory),
	TEST(overlapping_records_take_no_memory_either),
	TEST(small_batches_are_combined),
	TEST(a_small_batch_that_frees_space_is_not_held),
	TEST(scans_and_snapshots_see_a_held_batch),
	TEST(a_flush_makes_a_held_batch_durable),
	TEST(a_flush_without_the_held_batch_leaves_the_slot_before),
	TEST(an_installed_snapshot_replaces_a_held_batch),
	TEST(flushes_go_on_beside_commits),
};
CHECK_MAIN(tests)
