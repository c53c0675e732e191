/* Shared by tsm_coordinator.c, tsm_votes.c and tsm_request.c. */
#ifndef PAXFS_TXN_TSM_COORDINATOR_INTERNAL_H
#define PAXFS_TXN_TSM_COORDINATOR_INTERNAL_H

#include "txn/machine/tsm_internal.h"

/* Then only DECIDE ends it. Takes NULL. */
static inline bool txn__is_staged(const struct coord *c)
{
	return c && c->stages && c->own && c->own->vote.len > 0;
}

struct coord *txn__coord_any(struct tsm *t, struct txn_id id); /* also a PROPOSED one */
struct coord *txn__coord_keep(struct tsm *t, struct coord *c, struct slice bytes); /* its request */

void txn__coord_progress(struct tsm *t, struct coord *c);
void txn__coord_give_up(struct tsm *t, struct coord *c, int why); /* of a staged one */
void txn__end_if_acked(struct tsm *t, struct coord *c);
void txn__send_prepares(struct tsm *t, const struct coord *c);
void txn__send_end(struct tsm *t, uint32_t group, struct txn_id id);

#endif
