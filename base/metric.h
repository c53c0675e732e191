/* Metrics. Each layer counts in plain fields of its own. A scrape puts them into a
 * struct metrics, which orders and prints them. */
#ifndef PAXFS_BASE_METRIC_H
#define PAXFS_BASE_METRIC_H

#include "base/buf.h"
#include "base/metric_names.h"

#define METRIC_BUCKETS 17u

extern const uint64_t metric_bounds_ns[METRIC_BUCKETS]; /* inclusive; the last is UINT64_MAX */

struct metric_histogram { /* of durations; zero-initialise */
	uint64_t counts[METRIC_BUCKETS]; /* not cumulative */
	uint64_t sum_ns;
};
void metric_observe(struct metric_histogram *h, uint64_t ns);
void metric_merge(struct metric_histogram *sum, const struct metric_histogram *h);
uint64_t metric_count(const struct metric_histogram *h);

/* Failed checksums of the whole process; from any thread. */
enum metric_damage { DAMAGE_NETWORK, DAMAGE_LOG, DAMAGE_ENGINE, DAMAGE_SNAPSHOT, DAMAGES };
void metric_note_damage(enum metric_damage where);
uint64_t metric_damages(enum metric_damage where);

static inline double metric_seconds(uint64_t ns)
{
	return (double)ns / 1e9;
}

#define METRIC_ID(name, type, label, label2, help) METRIC_##name,
enum metric { METRIC_LIST(METRIC_ID) METRICS };
#undef METRIC_ID

struct metrics { /* one scrape; zero-initialise */
	struct buf lines[METRICS];
};
void metrics_release(struct metrics *m);

/* @a and @b are the values of the metric's labels, and NULL where it has none. They are the program's
 * own words and numbers, never a user's. */
void metrics_put(struct metrics *m, enum metric id, const char *a, const char *b, uint64_t value);
void metrics_put_seconds(struct metrics *m, enum metric id, const char *a, double seconds);
void metrics_put_histogram(struct metrics *m, enum metric id, const char *a,
			   const struct metric_histogram *h);
void metrics_put_all(struct metrics *m, const struct metrics *more);

enum metrics_format { METRICS_PROMETHEUS, METRICS_OPEN }; /* text 0.0.4, OpenMetrics 1.0.0 */
/* Appends to @out, and marks it failed if memory ran out at any time. */
void metrics_print(const struct metrics *m, enum metrics_format format, struct buf *out);

#endif
