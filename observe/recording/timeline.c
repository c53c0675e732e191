#include "observe/recording/timeline.h"

#include <math.h>

#include "base/list.h"

static const char *const way_names[TIMELINE_WAYS] = {"read", "written"};

static const struct timeline_step *find_step(const struct timeline *h, uint64_t number)
{
	const struct timeline_step *s = &h->ring[number % TIMELINE_STEPS];

	return number > 0 && s->number == number ? s : NULL;
}

static struct timeline_step *make_step(struct timeline *h, uint64_t number)
{
	struct timeline_step *s = &h->ring[number % TIMELINE_STEPS];

	if (s->number != number)
		*s = (struct timeline_step){.number = number};
	if (number > h->newest)
		h->newest = number;
	return s;
}

/* Numbers begin an hour before the clock does: a machine that has just booted takes older steps. */
static uint64_t number_at(uint64_t ns)
{
	return TIMELINE_STEPS + ns / TIMELINE_STEP_NS;
}

static uint32_t narrow(double value)
{
	return value <= 0 ? 0 : value >= UINT32_MAX ? UINT32_MAX : (uint32_t)(value + 0.5);
}

uint64_t timeline_age_ns(const struct timeline *h, uint64_t now_ns)
{
	uint64_t end_ns = h->newest ? (h->newest - TIMELINE_STEPS) * TIMELINE_STEP_NS : now_ns;

	return now_ns > end_ns ? now_ns - end_ns : 0;
}

/* ---- recording ---- */

/* Assumes that a bucket's events are spread evenly. None took longer than all together. */
static double p99_ns(const struct metric_histogram *h)
{
	double rank = ceil(0.99 * (double)metric_count(h)), low = 0, high = (double)h->sum_ns;
	uint32_t i = 0;

	for (; rank > (double)h->counts[i]; i++) {
		rank -= (double)h->counts[i];
		low = (double)metric_bounds_ns[i];
	}
	if (i == METRIC_BUCKETS - 1)
		return high / (double)h->counts[i];
	if (metric_bounds_ns[i] < h->sum_ns)
		high = (double)metric_bounds_ns[i];
	return low + (high - low) * rank / (double)h->counts[i];
}

static struct timeline_point point_between(const struct metric_histogram *before,
					  struct metric_histogram now)
{
	double count;

	for (uint32_t i = 0; i < METRIC_BUCKETS; i++)
		now.counts[i] -= before->counts[i];
	now.sum_ns -= before->sum_ns;
	count = (double)metric_count(&now);
	if (count < 1)
		return (struct timeline_point){0};
	return (struct timeline_point){narrow(count), narrow((double)now.sum_ns / count / NS_PER_US),
				      narrow(p99_ns(&now) / NS_PER_US)};
}

static void record(struct env_timer *t)
{
	struct timeline_recorder *r = container_of(t, struct timeline_recorder, timer);
	struct timeline_step *s = make_step(&r->history, number_at(env_mono_ns(r->env)));
	struct timeline_totals totals = {0};

	r->read(r->ctx, &totals);
	for (uint32_t i = 0; i < TIMELINE_SERIES; i++)
		s->points[i] = point_between(&r->before.times[i], totals.times[i]);
	for (uint32_t way = 0; way < TIMELINE_WAYS; way++)
		s->bytes[way] = totals.bytes[way] - r->before.bytes[way];
	r->before = totals;
	timeline_start(r);
}

void timeline_start(struct timeline_recorder *r)
{
	uint64_t steps = env_mono_ns(r->env) / TIMELINE_STEP_NS;

	r->timer.fire = record;
	env_timer_set(r->env, &r->timer, (steps + 1) * TIMELINE_STEP_NS);
}

void timeline_stop(struct timeline_recorder *r)
{
	env_timer_cancel(r->env, &r->timer);
}

/* ---- JSON ---- */

static json_t *series_json(const struct timeline *h, uint32_t series, uint64_t steps)
{
	json_t *count = json_array(), *mean = json_array(), *p99 = json_array();

	while (steps-- > 0) {
		const struct timeline_step *s = find_step(h, h->newest - steps);
		struct timeline_point p = s ? s->points[series] : (struct timeline_point){0};

		json_array_append_new(count, s ? json_integer(p.count) : json_null());
		json_array_append_new(mean, p.count ? json_integer(p.mean_us) : json_null());
		json_array_append_new(p99, p.count ? json_integer(p.p99_us) : json_null());
	}
	return json_pack("{s:o, s:o, s:o}", "count", count, "mean_us", mean, "p99_us", p99);
}

static json_t *bytes_json(const struct timeline *h, uint32_t way, uint64_t steps)
{
	json_t *list = json_array();

	while (steps-- > 0) {
		const struct timeline_step *s = find_step(h, h->newest - steps);

		if (s)
			json_array_append_new(list, json_integer((json_int_t)s->bytes[way]));
		else
			json_array_append_new(list, json_null());
	}
	return list;
}

json_t *timeline_json(const struct timeline *h, uint64_t steps, uint64_t now_ns)
{
	json_t *series = json_object(), *bytes = json_object();

	if (steps > TIMELINE_STEPS)
		steps = TIMELINE_STEPS;
	while (steps > 0 && !find_step(h, h->newest - steps + 1))
		steps--;
	for (uint32_t i = 0; h->names[i]; i++)
		json_object_set_new(series, h->names[i], series_json(h, i, steps));
	for (uint32_t way = 0; way < TIMELINE_WAYS; way++)
		json_object_set_new(bytes, way_names[way], bytes_json(h, way, steps));
	return json_pack("{s:i, s:I, s:o, s:o}", "step_seconds", (int)(TIMELINE_STEP_NS / NS_PER_S),
			 "age_ms", (json_int_t)(timeline_age_ns(h, now_ns) / NS_PER_MS), "series",
			 series, "bytes", bytes);
}

static uint32_t figure(const json_t *series, const char *field, size_t index)
{
	return narrow(json_number_value(json_array_get(json_object_get(series, field), index)));
}

static struct timeline_point point_at(const json_t *series, size_t index)
{
	return (struct timeline_point){figure(series, "count", index), figure(series, "mean_us", index),
				       figure(series, "p99_us", index)};
}

static void take_bytes(struct timeline_step *s, const json_t *bytes, size_t index)
{
	for (uint32_t way = 0; way < TIMELINE_WAYS; way++)
		s->bytes[way] = (uint64_t)json_integer_value(
			json_array_get(json_object_get(bytes, way_names[way]), index));
}

bool timeline_take(struct timeline *h, const json_t *answer, uint64_t now_ns)
{
	uint64_t age_ns = narrow(json_number_value(json_object_get(answer, "age_ms"))) * NS_PER_MS;
	uint64_t last = number_at(age_ns < now_ns ? now_ns - age_ns + TIMELINE_STEP_NS / 2 : 0);
	size_t steps = 0;

	for (uint32_t i = 0; h->names[i]; i++) {
		const json_t *s = json_object_get(json_object_get(answer, "series"), h->names[i]);
		const json_t *counts = json_object_get(s, "count");

		steps = json_array_size(counts);
		for (size_t k = 0; k < steps && steps <= TIMELINE_STEPS; k++) {
			struct timeline_step *step;

			if (!json_is_integer(json_array_get(counts, k)))
				continue;
			step = make_step(h, last - (steps - 1 - k));
			step->points[i] = point_at(s, k);
			take_bytes(step, json_object_get(answer, "bytes"), k);
		}
	}
	return steps > 0 && h->newest > 0;
}

/* ---- sums ---- */

static void add_point(struct timeline_point *sum, const struct timeline_point *p)
{
	double count = (double)sum->count + p->count;
	double us = (double)sum->count * sum->mean_us + (double)p->count * p->mean_us;

	if (p->count > 0)
		*sum = (struct timeline_point){narrow(count), narrow(us / count),
					      p->p99_us > sum->p99_us ? p->p99_us : sum->p99_us};
}

static void add_step(struct timeline_step *sum, const struct timeline_step *s)
{
	for (uint32_t i = 0; i < TIMELINE_SERIES; i++)
		add_point(&sum->points[i], &s->points[i]);
	for (uint32_t way = 0; way < TIMELINE_WAYS; way++)
		sum->bytes[way] += s->bytes[way];
}

void timeline_add(struct timeline *sum, const struct timeline *h)
{
	for (uint32_t back = 0; back < TIMELINE_STEPS; back++) {
		const struct timeline_step *s = find_step(h, sum->newest - back);

		if (s)
			add_step(make_step(sum, s->number), s);
	}
}
