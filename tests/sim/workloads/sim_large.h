/* Large commits, in tiny pieces, by the clients of sim_load.c. Whoever reads their keys must see each
 * commit wholly or not at all, once, and only if it was not reported as failed. */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_LARGE_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_LARGE_H

#include <stdint.h>

struct kv_client;
struct txn_executor;

#define SIM_LARGE_PIECE_ITEMS 3u /* for kv_client_config */

/* On a fiber: one call of some kind; a read of all keys. */
void sim_large_call(struct kv_client *kv);
void sim_large_read(struct kv_client *kv);
/* The same of a snapshot: it may be old. Errors: those of @x. */
int sim_large_read_past(struct txn_executor *x);

#endif
