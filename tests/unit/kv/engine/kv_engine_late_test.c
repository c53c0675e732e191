/* RocksDB with late cells: no table may refer to a cell that a power cut tears. */
#include <rocksdb/c.h>

#include "base/err.h"
#include "kv/engine/engine_mend.h"
#include "kv/engine/rocks/engine_rocks.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_cells.h"

#define BLOCKS 16u

static struct engine_cells_fixture f;
static uint8_t value[ENGINE_HEAD_SIZE + CELL_SIZE];

static void setup(void)
{
	ecf_open(&f);
	f.is_late = true;
	ecf_crash(&f);
}

static void teardown(void)
{
	ecf_close(&f);
}

static void store(struct engine_group *g, uint8_t byte)
{
	memset(value, byte, sizeof(value));
	engine_begin(g);
	for (uint8_t key = 0; key < BLOCKS; key++)
		engine_put(g, TABLE_BLOCK, slice_of(&key, 1), slice_of(value, sizeof(value)));
	for (enum engine_table t = TABLE_TXN; t < TABLE_COUNT; t++)
		ef_put(g, t, "other", "table");
	engine_commit(g, engine_applied(g) + 1);
}

static void cut_power_and_find(uint8_t byte)
{
	struct buf got = BUF_INIT;

	f.disk->dead = true;
	ecf_crash(&f);
	f.disk->dead = false;
	memset(value, byte, sizeof(value));
	for (uint8_t key = 0; key < BLOCKS; key++) {
		CHECK_OK(engine_get(f.g, TABLE_BLOCK, slice_of(&key, 1), &got));
		CHECK_TRUE(slice_eq(buf_slice(&got), slice_of(value, sizeof(value))));
	}
	CHECK_U64_EQ(ecf_stats(&f).owned, BLOCKS);
	buf_release(&got);
}

static void a_power_cut_leaves_the_last_flush(void)
{
	for (uint8_t byte = 1; byte <= 3; byte++) {
		store(f.g, byte);
		CHECK_TRUE(engine_unflushed_bytes(f.fx.engine) >= (uint64_t)BLOCKS * CELL_SIZE);
		CHECK_U64_EQ(ecf_stats(&f).unsynced, BLOCKS);
		CHECK_OK(engine_flush(f.fx.engine));
	}
	store(f.g, 4);
	cut_power_and_find(3);
}

static void rocksdbs_own_flush_syncs_cells(void)
{
	store(f.g, 1);
	rocks__write_held(f.g);
	rocks__compact_at(rocks_of(f.fx.engine), ROCKS_TABLE(TABLE_DATA), slice_str("any"));
	cut_power_and_find(1);
}

static int put_during_sync(void *ctx, enum cell_step step, uint32_t count)
{
	struct cell_ref ref;

	(void)ctx;
	(void)count;
	return step != CELL_STEP_SYNC || cell_put(f.cells, slice_str("key"), value, &ref) ? 0 : ERR_IO;
}

static void the_tables_of_a_flush_share_one_sync(void)
{
	store(f.g, 1);
	f.disk->step = put_during_sync;
	CHECK_OK(engine_flush(f.fx.engine));
	CHECK_U64_EQ(ecf_stats(&f).syncs, 1);
	CHECK_U64_EQ(ecf_stats(&f).unsynced, 1);
}

static void an_installed_state_lies_in_synced_cells(void)
{
	struct engine_fixture source;
	struct engine_group *g;
	struct buf *chunks;
	size_t count;

	ef_open_mem(&source);
	g = engine_group_open(source.engine, 1);
	store(g, 7);
	chunks = ef_chunks(g, 1, &count);
	ef_install(f.g, chunks, count, 1);
	ef_chunks_free(chunks, count);
	ef_close(&source);
	cut_power_and_find(7);
}

static void a_mended_block_gets_a_fresh_cell(void)
{
	struct engine_key key = {.table = TABLE_BLOCK};
	struct engine_value sound = {0};

	store(f.g, 1);
	CHECK_OK(engine_flush(f.fx.engine));
	buf_add_u8(&key.bytes, 0);
	CHECK_OK(engine_mend_give(f.g, &key, 1, &sound));
	cell_fault_bytes(f.disk, 0)[0] ^= 1;
	CHECK_OK(engine_mend_take(f.g, &key, 0, &sound));
	CHECK_OK(engine_flush(f.fx.engine));
	cut_power_and_find(1);
	buf_release(&key.bytes);
	buf_release(&sound.bytes);
}

#define TEST(fn) CHECK_TEST_WITH(setup, teardown, fn)
static const struct check_test tests[] = {
	TEST(a_power_cut_leaves_the_last_flush),    TEST(rocksdbs_own_flush_syncs_cells),
	TEST(the_tables_of_a_flush_share_one_sync), TEST(an_installed_state_lies_in_synced_cells),
	TEST(a_mended_block_gets_a_fresh_cell),
};

CHECK_MAIN(tests)
