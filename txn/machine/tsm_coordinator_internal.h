/* Shared by tsm_coordinator.c and tsm_votes.c. */
#ifndef PAXFS_TXN_TSM_COORDINATOR_INTERNAL_H
#define PAXFS_TXN_TSM_COORDINATOR_INTERNAL_H

#include "txn/machine/tsm_internal.h"

struct coord *txn__coord_any(struct tsm *t, struct txn_id id); /* also a PROPOSED one */
struct coord *txn__coord_keep(struct tsm *t, struct coord *c, struct slice bytes); /* its request */

void txn__coord_progress(struct tsm *t, struct coord *c);
void txn__send_prepares(struct tsm *t, const struct coord *c);
void txn__send_end(struct tsm *t, uint32_t group, struct txn_id id);

#endif
