/* The sample of places, and what a leader reports from it. */
#include "kv/roster/load.h"
#include "tests/lib/check.h"

static struct kv_load load;

/* @count calls in one second, in turn to so many places from @first on. */
static void second(uint32_t count, uint32_t first, uint32_t places)
{
	for (uint32_t i = 0; i < count; i++) {
		uint16_t *sample = kv_load_count(&load);

		if (sample)
			*sample = (uint16_t)(first + i % places);
	}
	kv_load_age(&load, 1000);
}

static struct kv_shard_report describe(uint32_t from, uint32_t to)
{
	struct kv_shard_report s = {.from = from, .to = to};
	struct kv_load_view v;

	kv_load_view(&load, 0, &v);
	kv_load_describe(&v, &s);
	return s;
}

static bool near(uint64_t value, uint64_t wanted)
{
	return 5 * value >= 4 * wanted && 5 * value <= 6 * wanted;
}

static void the_median_halves_the_load(void)
{
	struct kv_shard_report s;

	kv_load_forget(&load);
	for (unsigned i = 0; i < 20; i++)
		second(50000, 1000, 200);
	s = describe(0, KV_PLACES);
	CHECK_TRUE(near(s.load, 50000) && near(s.by_load.below, 25000));
	CHECK_TRUE(near(s.by_load.place - 1000, 100) && s.hot == KV_NO_PLACE);
	CHECK_TRUE(near(describe(0, 1050).load, 12500));
	s = describe(2000, KV_PLACES);
	CHECK_TRUE(s.load == 0 && s.by_load.place == KV_NO_PLACE);
}

static void one_place_has_no_median(void)
{
	kv_load_forget(&load);
	second(KV_LOAD_HOT / 2, 7, 1);
	CHECK_INT_EQ(describe(0, 100).hot, KV_NO_PLACE);
	second(5000, 7, 1);
	CHECK_INT_EQ(describe(0, 100).hot, 7);
	CHECK_INT_EQ(describe(0, 100).by_load.place, KV_NO_PLACE);
	second(500, 8, 1);
	CHECK_INT_EQ(describe(0, 100).hot, 7);
	CHECK_INT_EQ(describe(0, 100).by_load.place, 8);
}

static void old_calls_fade(void)
{
	kv_load_forget(&load);
	second(20000, 0, 100);
	for (unsigned i = 0; i < 90; i++)
		second(50, 100, 100);
	CHECK_TRUE(describe(0, 100).load < 5 && near(describe(100, 200).load, 50));
}

/* The seconds, of at most 100, until @h is hot; answers leave after every @batch calls. */
static unsigned seconds_until_hot(struct kv_heat h, unsigned calls, unsigned batch)
{
	unsigned seconds = 0;

	for (; !kv_heat_is_hot(&h) && seconds < 100; seconds++) {
		struct kv_traffic t = {0};

		for (h.calls = 0; h.calls < calls; h.calls++) {
			t.unanswered &= h.calls % batch != 0;
			kv_traffic_count(&t);
		}
		kv_heat_end_round(&h, &t, 1000);
	}
	return seconds;
}

static void only_calls_that_queue_for_long_make_hot(void)
{
	struct kv_heat h = {0};

	CHECK_INT_EQ(seconds_until_hot(h, 20000, 1), 100);
	CHECK_INT_EQ(seconds_until_hot(h, KV_LOAD_HOT - 1, 8), 100);
	CHECK_INT_EQ(seconds_until_hot(h, KV_LOAD_HOT, 8), 30);
	kv_heat_inherit(&h);
	CHECK_INT_EQ(seconds_until_hot(h, KV_LOAD_HOT, 8), 15);
	kv_heat_end_round(&h, &(struct kv_traffic){0}, 10000);
	CHECK_INT_EQ(seconds_until_hot(h, KV_LOAD_HOT, 8), 25);
}

static const struct check_test tests[] = {
	CHECK_TEST(the_median_halves_the_load),
	CHECK_TEST(one_place_has_no_median),
	CHECK_TEST(old_calls_fade),
	CHECK_TEST(only_calls_that_queue_for_long_make_hot),
};
CHECK_MAIN(tests)
