/* Scrubs and kept copies of group 1, among the nodes of a fixture. */
#ifndef PAXFS_TESTS_LIB_KV_VERDICTS_H
#define PAXFS_TESTS_LIB_KV_VERDICTS_H

#include "tests/lib/kv_fixture.h"

/* For kvf_wait. */
bool kvf_is_scrubbed(struct kvf *k, void *ctx); /* asks for the first scrub; true: it has ended */
bool kvf_keeps_copy(struct kvf *k, void *node); /* @node: a uint32_t */

int kvf_discard(struct kvf *k, uint32_t id, const char *group_and_node); /* a byte for each */

#endif
