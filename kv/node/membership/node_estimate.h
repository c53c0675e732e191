/* Which groups get a new estimate of their size. An estimate scans thousands of keys on the apply
 * thread, so a node with many groups must spread them over time. Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_ESTIMATE_H
#define PAXFS_KV_NODE_ESTIMATE_H

#include <stdint.h>

#define KV_STATUS_ESTIMATES 20u /* for one KV_STATUS: all groups of a new store */

struct kv_node;
struct node_group;

uint64_t kv__log_bytes(const struct node_group *g); /* `log_bytes` of its core's status */

/* Each round: estimates the groups that have no estimate, and the most overdue changed one. */
void kv__estimate_round(struct kv_node *n, uint64_t now_ns);
/* Sets chosen[id] for the groups with the oldest estimates, which the caller then renews. */
void kv__estimate_choose(struct kv_node *n, uint64_t now_ns, bool *chosen);

/* node_report.c: the part of the groups' estimates that a new member needs on its disk; at most 1. */
double kv__stored_part(const struct kv_node *n);

#endif
