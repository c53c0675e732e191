/* The calls to a group over about the last KV_LOAD_WINDOW_MS, and a sample of their places. Zeroed, it
 * has seen none. */
#ifndef PAXFS_KV_LOAD_H
#define PAXFS_KV_LOAD_H

#include "kv/roster/report.h"

#define KV_LOAD_WINDOW_MS 10000u
#define KV_LOAD_SAMPLES	  1024u /* a tenth of the load is then known within a fifth */

struct kv_load {
	uint64_t calls, ms; /* older ones count less and less */
	uint64_t random;
	uint16_t places[KV_LOAD_SAMPLES]; /* of as many of these calls as fit, in random order */
};

/* Counts a call. Unless the result is NULL, the caller stores the call's place there, or KV_NO_PLACE. */
uint16_t *kv_load_count(struct kv_load *l);
void kv_load_age(struct kv_load *l, uint64_t ms);
void kv_load_forget(struct kv_load *l);

struct kv_traffic { /* reads and writes at a node, in one round of measuring */
	uint64_t calls, queued;
	bool unanswered; /* since the last of them came; the node clears it with any answer */
};
void kv_traffic_count(struct kv_traffic *t);

struct kv_heat { /* of a group */
	uint64_t calls; /* reads and writes of this round */
	uint64_t ms;	/* grows while it is busy and calls queue at the node, else shrinks */
};
void kv_heat_end_round(struct kv_heat *h, const struct kv_traffic *t, uint64_t ms);
void kv_heat_inherit(struct kv_heat *h); /* it has got places, perhaps hot ones */
bool kv_heat_is_hot(const struct kv_heat *h);

struct kv_load_view {
	double each; /* calls a second that a sample stands for */
	uint32_t count;
	uint16_t places[KV_LOAD_SAMPLES]; /* ascending */
};
void kv_load_view(const struct kv_load *l, uint64_t ms_since_aged, struct kv_load_view *out);
uint64_t kv_load_between(const struct kv_load_view *v, uint32_t from, uint32_t to); /* calls a second */
void kv_load_describe(const struct kv_load_view *v, struct kv_shard_report *s); /* load, by_load, hot */

#endif
