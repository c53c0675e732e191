/* The state machine's seal (docs/internals/sites.md). */
#ifndef PAXFS_TXN_TSM_SEAL_INTERNAL_H
#define PAXFS_TXN_TSM_SEAL_INTERNAL_H

#include "txn/machine/tsm_internal.h"

bool txn__is_sealed(const struct tsm *t);
bool txn__is_standby(const struct tsm *t);
bool txn__seal_refuses(const struct tsm *t, uint64_t client); /* t->part; 0 for a local read */
int txn__on_seal(struct tsm *t, const struct tsm_pin_command *c);
/* The last fields of a parcel. The target takes the seal if it is newer. */
void txn__seal_pack(const struct tsm *t, struct buf *out);
void txn__seal_unpack(struct tsm *t, struct dec *d);

#endif
