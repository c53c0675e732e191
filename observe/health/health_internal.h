/* Shared inside observe/health/health*.c only. */
#ifndef PAXFS_OBSERVE_HEALTH_HEALTH_INTERNAL_H
#define PAXFS_OBSERVE_HEALTH_HEALTH_INTERNAL_H

#include "observe/health/health.h"

void health__find(struct health *h, enum health_level level, enum health_trouble trouble, uint32_t node,
		  const char *fmt, ...) __attribute__((format(printf, 5, 6)));
void health__note(struct health *h, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

void health__judge_status(const struct health_facts *f, struct health *h);
void health__judge_space(const struct health_facts *f, const struct kv_node_status *s, struct health *h);
void health__judge_kept(const struct census *c, struct health *h);
void health__judge_placement(const struct census *c, struct health *h);
void health__judge_tokens(const struct health_facts *f, struct health *h); /* needs the census */
void health__judge_large_places(const struct health_facts *f, struct health *h); /* likewise */
void health__judge_rotation(const struct health_facts *f, struct health *h);
void health__judge_vitals(const struct health_facts *f, struct health *h);
void health__judge_mirror(const struct health_facts *f, struct health *h);
json_int_t health__vital(const struct health_facts *f, uint32_t node, const char *field); /* or 0 */

#endif
