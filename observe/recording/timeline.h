/* Throughput, load and latency of the last hour, in steps of 10 s. README.md has the JSON. Pure. */
#ifndef PAXFS_OBSERVE_RECORDING_TIMELINE_H
#define PAXFS_OBSERVE_RECORDING_TIMELINE_H

#include <jansson.h>

#include "base/env.h"
#include "base/metric.h"

#define TIMELINE_STEP_NS (10 * NS_PER_S)
#define TIMELINE_STEPS	360u
#define TIMELINE_SERIES	3u

enum timeline_way { TIMELINE_READ, TIMELINE_WRITTEN, TIMELINE_WAYS };

struct timeline_point {
	uint32_t count, mean_us, p99_us;
};

struct timeline_step {
	uint64_t number; /* counts the steps of the monotonic clock; 0: unused */
	struct timeline_point points[TIMELINE_SERIES];
	uint64_t bytes[TIMELINE_WAYS];
};

struct timeline { /* the owner sets the names, and zeroes the rest */
	const char *const *names; /* of the series, up to a NULL; static */
	uint64_t newest;	  /* a step's number */
	struct timeline_step ring[TIMELINE_STEPS];
};

uint64_t timeline_age_ns(const struct timeline *h, uint64_t now_ns); /* since the newest step ended */
/* The newest @steps, or as many as there are. The caller's. */
json_t *timeline_json(const struct timeline *h, uint64_t steps, uint64_t now_ns);
/* Adds the steps of such an answer, which another machine has just given. False: it has none. */
bool timeline_take(struct timeline *h, const json_t *answer, uint64_t now_ns);
/* Adds the hour up to sum->newest: counts add up, means are weighted, the worst p99 stays. */
void timeline_add(struct timeline *sum, const struct timeline *h);

struct timeline_totals { /* since the start */
	struct metric_histogram times[TIMELINE_SERIES];
	uint64_t bytes[TIMELINE_WAYS];
};
typedef void timeline_fn(void *ctx, struct timeline_totals *out); /* @out begins as zeros */

struct timeline_recorder { /* the owner sets the first three and history.names, and zeroes the rest */
	struct env *env;
	timeline_fn *read;
	void *ctx;
	struct timeline history;
	struct timeline_totals before;
	struct env_timer timer;
};

void timeline_start(struct timeline_recorder *r);
void timeline_stop(struct timeline_recorder *r);

#endif
