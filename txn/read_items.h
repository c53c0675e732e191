/* The conditions and reads of a request, for those who want its keys without a state machine. */
#ifndef PAXFS_TXN_READ_ITEMS_H
#define PAXFS_TXN_READ_ITEMS_H

#include "txn/txn.h"

/* Calls @fn once if @body is a part, also at a pin. @m lives for that call, and has no mutations.
 * The `from` of a reference is the index of an earlier read in @m. */
void txn_read_items(struct slice body, void (*fn)(void *ctx, const struct txn_mini *m), void *ctx);

#endif
