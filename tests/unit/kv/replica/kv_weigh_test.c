/* The size of a shard, and its median. */
#include "base/bytes.h"
#include "kv/replica/apply_weigh.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_engine_fixture.h"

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
	engine_group_close(g);
	ef_close(&f);
}

static const struct check_test tests[] = {CHECK_TEST(the_median_follows_the_bytes)};
CHECK_MAIN(tests)
