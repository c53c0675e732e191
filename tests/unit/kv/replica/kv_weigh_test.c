/* The size of a shard, and its median. */
#include "base/bytes.h"
#include "kv/replica/apply_weigh.h"
#include "kv/replica/store_engine.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_fixture.h"
#include "txn/machine/tsm.h"

#define RECORDS 200u /* in each place */

static void fill(struct engine_group *g, uint32_t from, uint32_t to)
{
	uint64_t dice = from, value[32];
	uint8_t key[4];

	engine_begin(g);
	for (uint32_t i = from * RECORDS; i < to * RECORDS; i++) {
		be16_put(key, (uint16_t)(i / RECORDS));
		be16_put(key + 2, (uint16_t)(i % RECORDS));
		for (unsigned k = 0; k < 32; k++)
			value[k] = ef_random(&dice);
		engine_put(g, TABLE_DATA, slice_of(key, sizeof(key)), slice_of(value, sizeof(value)));
	}
	engine_commit(g, engine_applied(g) + 1);
}

static void the_median_follows_the_bytes(void)
{
	struct kv_weight w = {.from = 0, .to = 1000};
	struct engine_fixture f;
	struct engine_group *g;

	ef_open_rocks(&f);
	g = engine_group_open(f.engine, 1);
	fill(g, 100, 140);
	fill(g, 1000, 1040);
	CHECK_OK(engine_flush(f.engine));
	CHECK_OK(apply_weigh(g, &w));
	CHECK_TRUE(w.size.bytes > 1600000 && w.size.bytes < 2600000);
	CHECK_TRUE(w.median > 115 && w.median < 125 && w.below > 0.4 && w.below < 0.6);
	w = (struct kv_weight){.from = 139, .to = 140};
	CHECK_OK(apply_weigh(g, &w));
	CHECK_TRUE(w.size.keys == RECORDS && w.median == TXN_PLACES);
	CHECK_TRUE(w.large == 139 && w.large_size.keys == RECORDS);
	engine_group_close(g);
	ef_close(&f);
}

static void a_large_place_is_found_beside_the_median(void)
{
	struct kv_weight w = {.from = 0, .to = 1000};
	uint64_t dice = 1, value[32];
	struct engine_fixture f;
	struct engine_group *g;

	ef_open_rocks(&f);
	g = engine_group_open(f.engine, 1);
	fill(g, 100, 130);
	CHECK_OK(engine_flush(f.engine));
	CHECK_OK(apply_weigh(g, &w));
	CHECK_U64_EQ(w.large_size.bytes, 0);
	engine_begin(g);
	for (uint32_t i = 0; i < 10 * RECORDS; i++) {
		for (unsigned k = 0; k < 32; k++)
			value[k] = ef_random(&dice);
		engine_put(g, TABLE_DATA, slice_of((uint8_t[]){0, 200, i >> 8, i}, 4),
			   slice_of(value, sizeof(value)));
	}
	engine_commit(g, engine_applied(g) + 1);
	CHECK_OK(engine_flush(f.engine));
	CHECK_OK(apply_weigh(g, &w));
	CHECK_INT_EQ(w.large, 200);
	CHECK_TRUE(w.large_size.bytes > 420000 && w.large_size.bytes < 620000);
	w.large_bytes_min = 1000000;
	CHECK_OK(apply_weigh(g, &w));
	CHECK_U64_EQ(w.large_size.bytes, 0);
	engine_group_close(g);
	ef_close(&f);
}

static void keep_old_values(struct store_engine *s, uint8_t place)
{
	static const uint8_t value[10000];
	struct buf key = BUF_INIT;

	tsm_history_escape(&key, slice_of((uint8_t[]){0, place, 7}, 3));
	s->base.put(&s->base, TXN_TABLE_HISTORY, buf_slice(&key), slice_of(value, 1000));
	s->base.put(&s->base, TXN_TABLE_COPIES, buf_slice(&key), slice_of(value, 10000));
	buf_release(&key);
}

static void a_shard_weighs_what_snapshots_hold_of_it(void)
{
	struct kv_weight w = {.from = 2, .to = 5};
	struct engine_fixture f;
	struct store_engine s;

	ef_open_rocks(&f);
	store_engine_init(&s, engine_group_open(f.engine, 1));
	engine_begin(s.group);
	for (uint8_t place = 0; place < 8; place++)
		keep_old_values(&s, place);
	engine_commit(s.group, 1);
	CHECK_OK(apply_weigh(s.group, &w));
	CHECK_U64_EQ(w.size.bytes / 1000, 33);
	CHECK_U64_EQ(w.size.keys, 0);
	store_engine_release(&s);
	ef_close(&f);
}

static const struct check_test tests[] = {
	CHECK_TEST(the_median_follows_the_bytes),
	CHECK_TEST(a_large_place_is_found_beside_the_median),
	CHECK_TEST(a_shard_weighs_what_snapshots_hold_of_it),
};
CHECK_MAIN(tests)
