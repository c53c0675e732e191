/* What a group's state says about the group itself: records in TABLE_STATE, from level 2 on. */
#ifndef PAXFS_KV_APPLY_EPOCH_H
#define PAXFS_KV_APPLY_EPOCH_H

#include "consensus/paxos.h"
#include "kv/engine/engine.h"

#define STORE_KEY_EPOCH	  "kv/epoch"   /* paxos_epoch; absent in epoch 1 */
#define STORE_KEY_ROSTER  "kv/roster"  /* kv_roster, in meta */
#define STORE_KEY_HISTORY "kv/history" /* the list of paxos_history_add(); level 6 */
#define STORE_KEY_RETIRED "kv/retired" /* paxos_epoch: the tombstone, a state's only record */

/* Replaces *epoch if the state has a record or a tombstone. ERR_CORRUPT, ERR_IO. */
int apply_epoch_load(struct engine_group *g, struct paxos_epoch *epoch, bool *retired);
int apply_roster_load(struct engine_group *g, struct buf *out); /* empty: there is none */
int apply_history_load(struct engine_group *g, struct buf *out); /* likewise */

/* Inside a batch. A STOP of another epoch and a roster that is not newer do nothing. */
void apply_stop(struct engine_group *g, const struct paxos_entry *e, struct paxos_epoch *epoch);
int apply_roster(struct engine_group *g, const struct paxos_entry *e);

int apply_retire(struct engine_group *g, const struct paxos_epoch *epoch); /* as engine_replace */

#endif
