/* The parts of commits that are decided, and that no replica has carried out yet. */
#ifndef PAXFS_TESTS_SIM_DECIDED_H
#define PAXFS_TESTS_SIM_DECIDED_H

#include "txn/mini_codec.h"

bool sim_decided_is_new(uint64_t client, uint64_t sequence); /* true once for each id */
/* The result lives until the next call. */
const struct part *sim_decided_add(uint32_t group, uint64_t stamp, struct slice body);
void sim_decided_remove(uint32_t group, uint64_t stamp, const struct part *p); /* if it is there */
/* Changes @stored, a value with its header or nothing, as these parts will. It ignores the mutations
 * that no leader may show ahead. */
void sim_decided_apply(struct slice key, struct buf *stored);

#endif
