/* Shared by tsm_execute.c, tsm_mutate.c and tsm_ahead.c. */
#ifndef PAXFS_TXN_TSM_EXECUTE_INTERNAL_H
#define PAXFS_TXN_TSM_EXECUTE_INTERNAL_H

#include "txn/machine/tsm_internal.h"

int txn__scan_for(struct tsm *t, enum txn_need need, struct slice from, struct slice to,
		  txn_data_fn *fn, void *ctx);
void txn__deleted(struct tsm *t, struct slice key, uint64_t stamp); /* later reads report it as SEEN */
uint64_t txn__field_get(struct slice value, struct txn_field f);

int txn__mutate(struct tsm *t, const struct txn_mut *u, uint64_t stamp, uint64_t *number);
/* Changes @stored, which is empty for an absent key, as the commit of @p will. False: it cannot tell. */
bool txn__preview(struct tsm *t, const struct part *p, uint64_t stamp, struct slice key,
		  struct buf *stored);
int txn__lack_of_space(struct tsm *t); /* 0, ERR_QUOTA, ERR_NOSPACE */

#endif
