/* Reservoir sampling (Vitter 1985, algorithm R). The count of calls fades, so new calls displace old
 * ones at the same pace. */
#include "kv/roster/load.h"

#include <stdlib.h>

#include "base/failpoint.h"
#include "base/random.h"
#include "base/u64.h"

#define HOT_MS	   FAILPOINT_TUNE("PAXFS_HOT_MS", 30000)
#define QUEUE_PART 4u /* calls queue if one in so many follows another, with no answer between */

uint16_t *kv_load_count(struct kv_load *l)
{
	uint64_t last = l->calls++, at = (splitmix64(&l->random) >> 32) * l->calls >> 32;

	if (last < KV_LOAD_SAMPLES) /* shuffled, for fading drops those at the end */
		l->places[last] = l->places[at];
	return at < KV_LOAD_SAMPLES ? &l->places[at] : NULL;
}

void kv_load_age(struct kv_load *l, uint64_t ms)
{
	l->ms += ms;
	if (l->ms > KV_LOAD_WINDOW_MS) {
		l->calls = l->calls * KV_LOAD_WINDOW_MS / l->ms;
		l->ms = KV_LOAD_WINDOW_MS;
	}
}

void kv_load_forget(struct kv_load *l)
{
	l->calls = l->ms = 0;
}

void kv_traffic_count(struct kv_traffic *t)
{
	t->calls++;
	t->queued += t->unanswered;
	t->unanswered = true;
}

/* One caller that waits for each answer makes no group hot, however fast it is. */
void kv_heat_end_round(struct kv_heat *h, const struct kv_traffic *t, uint64_t ms)
{
	if (t->queued * QUEUE_PART > t->calls && h->calls * 1000 >= KV_LOAD_HOT * ms)
		h->ms = u64_min(h->ms + ms, HOT_MS + HOT_MS / 4);
	else
		h->ms -= u64_min(h->ms, ms);
	h->calls = 0;
}

void kv_heat_inherit(struct kv_heat *h)
{
	h->ms = u64_max(h->ms, HOT_MS / 2);
}

bool kv_heat_is_hot(const struct kv_heat *h)
{
	return h->ms >= HOT_MS;
}

static int ascending(const void *a, const void *b)
{
	return *(const uint16_t *)a - *(const uint16_t *)b;
}

void kv_load_view(const struct kv_load *l, uint64_t ms_since_aged, struct kv_load_view *out)
{
	double rate = (double)l->calls * 1000 / (double)(l->ms + ms_since_aged + 1);

	out->count = (uint32_t)u64_min(l->calls, KV_LOAD_SAMPLES);
	out->each = out->count ? rate / out->count : 0;
	memcpy(out->places, l->places, sizeof(l->places[0]) * out->count);
	qsort(out->places, out->count, sizeof(out->places[0]), ascending);
}

static uint32_t count_below(const struct kv_load_view *v, uint32_t place)
{
	uint32_t lo = 0, hi = v->count;

	while (lo < hi) {
		uint32_t mid = lo + (hi - lo) / 2;

		if (v->places[mid] < place)
			lo = mid + 1;
		else
			hi = mid;
	}
	return lo;
}

uint64_t kv_load_between(const struct kv_load_view *v, uint32_t from, uint32_t to)
{
	return (uint64_t)(v->each * (count_below(v, to) - count_below(v, from)));
}

/* The split lies halfway between the median place and the next one in use, on its better side. */
void kv_load_describe(const struct kv_load_view *v, struct kv_shard_report *s)
{
	uint32_t first = count_below(v, s->from), end = count_below(v, s->to), median, lo, hi, cut;

	s->load = kv_load_between(v, s->from, s->to);
	s->by_load = (struct kv_median){KV_NO_PLACE, 0};
	s->hot = KV_NO_PLACE;
	if (first == end)
		return;
	median = v->places[(first + end) / 2];
	lo = count_below(v, median);
	hi = count_below(v, median + 1);
	if (2 * (hi - lo) > end - first && v->each * (hi - lo) >= KV_LOAD_HOT)
		s->hot = median;
	cut = lo - first >= end - hi ? lo : hi;
	if (cut == first)
		return;
	s->by_load.place = (v->places[cut - 1] + v->places[cut] + 1u) / 2;
	s->by_load.below = kv_load_between(v, s->from, s->by_load.place);
}
