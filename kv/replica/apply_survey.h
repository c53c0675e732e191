/* Turns wishes into facts (kv/lease_wire.h): what the applied state of a group has under some keys.
 * Belongs to the apply thread. */
#ifndef PAXFS_KV_APPLY_SURVEY_H
#define PAXFS_KV_APPLY_SURVEY_H

#include "txn/machine/tsm.h"

/* Appends to @facts. Keys that a waiting or prepared transaction may write, and those that cannot
 * be read, are to be forgotten. @of_client: names bring their inodes along, and the size is
 * bounded. */
void apply_survey(struct tsm *t, struct txn_store *store, struct slice wishes, bool of_client,
		  struct buf *facts);

#endif
