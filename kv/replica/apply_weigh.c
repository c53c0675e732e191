#include "kv/replica/apply_weigh.h"

#include "base/bytes.h"
#include "kv/replica/store_engine.h"

#define LARGE_PARTS 5u /* a place with a quarter of a disk has over a fifth of its shard */

struct quantile {
	uint32_t place;
	double below, through; /* parts of the bytes: without that place, and with it */
};

/* The empty key is below that of place 0. */
static struct slice key_of(uint32_t place, uint8_t key[2])
{
	be16_put(key, (uint16_t)place);
	return slice_of(key, place ? 2 : 0);
}

/* The part of @table's bytes in @w that lies before @place. Records that are only in memory count as
 * lying evenly. */
static double part_below(struct engine_group *g, enum engine_table table, const struct kv_weight *w,
			 uint32_t place)
{
	uint8_t from[2], at[2], to[2];
	uint64_t all = engine_stored(g, table, key_of(w->from, from), key_of(w->to, to));
	uint64_t below = engine_stored(g, table, key_of(w->from, from), key_of(place, at));

	if (all == 0)
		return (double)(place - w->from) / (w->to - w->from);
	return below < all ? (double)below / (double)all : 1;
}

static double bytes_below(struct engine_group *g, const struct kv_weight *w, uint32_t place)
{
	double blocks = (double)w->size.blocks / (double)w->size.bytes;

	return blocks * part_below(g, TABLE_BLOCK, w, place) +
	       (1 - blocks) * part_below(g, TABLE_DATA, w, place);
}

static struct quantile find_quantile(struct engine_group *g, const struct kv_weight *w, double part)
{
	uint32_t lo = w->from, hi = w->to;
	double at_lo = 0, at_hi = 1;

	while (hi - lo > 1) {
		uint32_t mid = lo + (hi - lo) / 2;
		double below = bytes_below(g, w, mid);

		*(below < part ? &lo : &hi) = mid;
		*(below < part ? &at_lo : &at_hi) = below;
	}
	return (struct quantile){lo, at_lo, at_hi};
}

static void find_median(struct engine_group *g, struct kv_weight *w)
{
	struct quantile q = find_quantile(g, w, 0.5);

	if (q.below <= 0 && q.through >= 1)
		return;
	w->median = q.below > 1 - q.through ? q.place : q.place + 1;
	w->below = w->median == q.place ? q.below : q.through;
}

/* A place with over a fifth of the bytes covers one of the four quintiles. */
static int find_large(struct engine_group *g, struct kv_weight *w)
{
	uint8_t from[2], to[2];
	double most = 0;

	if (w->to == w->from + 1) {
		w->large = w->from;
		w->large_size = w->size;
		return 0;
	}
	for (uint32_t i = 1; i < LARGE_PARTS; i++) {
		struct quantile q = find_quantile(g, w, (double)i / LARGE_PARTS);

		if (q.through - q.below > most) {
			most = q.through - q.below;
			w->large = q.place;
		}
	}
	if (most * LARGE_PARTS < 1 || most * (double)w->size.bytes < (double)w->large_bytes_min)
		return 0;
	return store_engine_estimate(g, key_of(w->large, from), key_of(w->large + 1, to),
				     &w->large_size);
}

int apply_weigh(struct engine_group *g, struct kv_weight *w)
{
	uint8_t from[2], to[2];
	int err;

	*w = (struct kv_weight){.from = w->from,
				.to = w->to,
				.median = TXN_PLACES,
				.large_bytes_min = w->large_bytes_min};
	err = store_engine_estimate(g, key_of(w->from, from), key_of(w->to, to), &w->size);
	if (w->size.bytes > 0)
		find_median(g, w);
	if (!err && w->size.bytes > w->large_bytes_min)
		err = find_large(g, w);
	return err;
}
