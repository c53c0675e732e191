/* Load and latency of the last hour, in steps of ten seconds. README.md has the JSON. Pure. */
#ifndef PAXFS_OBSERVE_HISTORY_H
#define PAXFS_OBSERVE_HISTORY_H

#include <jansson.h>

#include "base/env.h"
#include "base/metric.h"

#define HISTORY_STEP_NS (10 * NS_PER_S)
#define HISTORY_STEPS	360u
#define HISTORY_SERIES	3u

struct history_point {
	uint32_t count, mean_us, p99_us;
};

struct history_step {
	uint64_t number; /* counts the steps of the monotonic clock; 0: unused */
	struct history_point points[HISTORY_SERIES];
};

struct history { /* the owner sets the names, and zeroes the rest */
	const char *const *names; /* of the series, up to a NULL; static */
	uint64_t newest;	  /* a step's number */
	struct history_step ring[HISTORY_STEPS];
};

uint64_t history_age_ns(const struct history *h, uint64_t now_ns); /* since the newest step ended */
/* The newest @steps, or as many as there are. The caller's. */
json_t *history_json(const struct history *h, uint64_t steps, uint64_t now_ns);
/* Adds the steps of such an answer, which another machine has just given. False: it has none. */
bool history_take(struct history *h, const json_t *answer, uint64_t now_ns);
/* Adds the hour up to sum->newest: counts add up, means are weighted, the worst p99 stays. */
void history_add(struct history *sum, const struct history *h);

/* Fills one zeroed histogram for each series, with all events since the start. */
typedef void history_fn(void *ctx, struct metric_histogram *totals);

struct history_recorder { /* the owner sets the first three and history.names, and zeroes the rest */
	struct env *env;
	history_fn *read;
	void *ctx;
	struct history history;
	struct metric_histogram before[HISTORY_SERIES];
	struct env_timer timer;
};

void history_start(struct history_recorder *r);
void history_stop(struct history_recorder *r);

#endif
