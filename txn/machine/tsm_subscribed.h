/* Shared by tsm_reads.c and tsm_subscribed.c. */
#ifndef PAXFS_TXN_MACHINE_TSM_SUBSCRIBED_H
#define PAXFS_TXN_MACHINE_TSM_SUBSCRIBED_H

#include "txn/machine/tsm_seal_internal.h"

struct tx *txn__read_blocker(struct tsm *t); /* a holder that bars the read in t->part; or NULL */
int txn__stored_export(struct tsm *t, struct dec *d); /* both as txn__pins_read */
int txn__locked_export(struct tsm *t, struct dec *d);

#endif
