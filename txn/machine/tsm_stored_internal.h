/* tsm_stored.c: the values of DATA, as they are stored. Part of tsm_internal.h. */
#ifndef PAXFS_TXN_TSM_STORED_INTERNAL_H
#define PAXFS_TXN_TSM_STORED_INTERNAL_H

#include "txn/machine/tsm.h"

/* The value under @key without its header; 0, ERR_NOT_FOUND. The stored value is then in t->value,
 * and may be a lost block. */
int txn__get(struct tsm *t, struct slice key, uint64_t *version, struct slice *value);
/* As tsm_stored_value, but a lost block has a version and a length, too. */
struct slice txn__stored_outline(struct slice stored, uint64_t *version);
bool txn__stored_is_undated(struct slice stored); /* lost, and its stamp is only a lower bound */
uint64_t txn__lost_version(struct tsm_loss at, bool is_dated); /* as a lost block stores it */
/* Was this entry in the log when a block was given up? @lost: what that block has as its version.
 */
bool txn__precedes_loss(const struct tsm *t, uint64_t lost);
bool txn__stored_ok(struct slice stored);
uint64_t txn__stored_stamp(struct slice stored); /* 0 if it is damaged */

#endif
