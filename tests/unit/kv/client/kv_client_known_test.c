/* The client's memory against a plain table, under random facts. */
#include "base/err.h"
#include "base/random.h"
#include "kv/client/known.h"
#include "tests/lib/check.h"
#include "tests/lib/lease_text.h"

/* Facts and scans name even places. An odd one stands for all keys between its neighbours. */
enum { OBJECTS = 3, PLACES = 16 };
enum { UNKNOWN, ABSENT }; /* any other number is a version, and the value */

static uint64_t model[OBJECTS][PLACES], seed = 1;
static struct known known;

static unsigned below(unsigned n)
{
	return splitmix64(&seed) % n;
}

static uint32_t group_of(unsigned object)
{
	return 1 + object % 2;
}

static struct slice key_at(unsigned object, unsigned place)
{
	char word[] = {(char)('0' + object), place == PLACES ? 'E' : 'D', 0, 0};

	if (place % PLACES)
		word[2] = (char)('a' + place);
	return lease_key(word);
}

static void fill(unsigned object, unsigned from, unsigned to, uint64_t state)
{
	while (from < to)
		model[object][from++] = state;
}

static void learn_any(uint64_t version)
{
	unsigned object = below(OBJECTS), from = 2 * below(PLACES / 2);
	unsigned to = from + 2 + 2 * below((PLACES - from) / 2);
	struct kv_fact f = {.kind = KV_FACT_VALUE + below(below(8) ? 4 : 6),
			    .object = object,
			    .version = version,
			    .key = key_at(object, from),
			    .to = key_at(object, to),
			    .value = slice_of(&version, sizeof(version))};

	known_learn(&known, group_of(object), &f);
	if (f.kind == KV_FACT_VALUE)
		model[object][from] = version;
	else if (f.kind == KV_FACT_ABSENT || f.kind == KV_FACT_RANGE)
		fill(object, from, f.kind == KV_FACT_RANGE ? to : from + 1, ABSENT);
	else if (f.kind == KV_FACT_FORGET)
		model[object][from] = UNKNOWN;
	else
		fill(object, 0, PLACES, UNKNOWN);
	for (unsigned i = 0; f.kind == KV_FACT_FORGET_ALL && i < OBJECTS; i++)
		if (group_of(i) == group_of(object))
			fill(i, 0, PLACES, UNKNOWN);
}

static bool check_get(unsigned object, unsigned place)
{
	uint64_t want = model[object][place];
	struct txn_value v = {0};

	CHECK_FALSE(known_get(&known, group_of(object + 1), key_at(object, place), &v));
	CHECK_INT_EQ(known_get(&known, group_of(object), key_at(object, place), &v),
		     want != UNKNOWN);
	CHECK_ERR(v.status, want == ABSENT ? ERR_NOT_FOUND : 0);
	if (want > ABSENT) {
		CHECK_U64_EQ(v.version, want);
		CHECK_SLICE_EQ(v.value, slice_of(&want, sizeof(want)));
	}
	return want != UNKNOWN;
}

struct listing {
	uint64_t hash;
	unsigned left;
};

static bool list(void *ctx, struct slice key, const struct txn_value *v)
{
	struct listing *l = ctx;

	l->hash = txn_range_hash(l->hash, key, v->version);
	return --l->left > 0;
}

static void check_scan(unsigned object)
{
	unsigned from = 2 * below(PLACES / 2), to = from + 2 + 2 * below((PLACES - from) / 2);
	struct listing got = {.left = 1 + below(4)}, want = got;
	bool whole = true;

	for (unsigned i = from; i < to && whole && want.left > 0; i++) {
		whole = model[object][i] != UNKNOWN;
		if (model[object][i] > ABSENT)
			list(&want, key_at(object, i),
			     &(struct txn_value){.version = model[object][i]});
	}
	CHECK_INT_EQ(known_scan(&known, group_of(object), key_at(object, from), key_at(object, to),
				list, &got),
		     whole);
	CHECK_U64_EQ(got.hash, want.hash);
}

static void it_knows_exactly_what_it_was_told(void)
{
	known_init(&known);
	for (uint64_t version = ABSENT + 1; version < 4000; version++) {
		unsigned objects = 0;

		learn_any(version);
		for (unsigned object = 0; object < OBJECTS; object++) {
			bool any = false;

			for (unsigned place = 0; place < PLACES; place++)
				any |= check_get(object, place);
			objects += any;
			check_scan(object);
		}
		CHECK_U64_EQ(known_count(&known), objects);
	}
	known_trim(&known, 0);
	CHECK_U64_EQ(known.bytes, 0);
	CHECK_U64_EQ(known_count(&known), 0);
}

static void a_slide_only_forgets(void)
{
	unsigned kept = 0;

	memset(model, 0, sizeof(model));
	known_init(&known);
	for (uint64_t version = 2; version < 20000; version++) {
		unsigned object = below(OBJECTS);
		struct txn_value v;

		learn_any(version);
		if (below(16) == 0)
			known_slide(&known, group_of(object), key_at(object, below(PLACES)), below(6));
		for (unsigned place = 0; place < PLACES; place++) {
			if (known_get(&known, group_of(object), key_at(object, place), &v))
				kept += check_get(object, place);
		}
	}
	CHECK_TRUE(kept > 10000);
	known_trim(&known, 0);
	CHECK_U64_EQ(known.bytes, 0);
}

static const struct check_test tests[] = {
	CHECK_TEST(it_knows_exactly_what_it_was_told),
	CHECK_TEST(a_slide_only_forgets),
};
CHECK_MAIN(tests)
