/* Interactive transactions over an executor. Tests use them to attack conditions and lock
 * transactions.
 *
 * begin, then get / scan / put in any order, then commit. Optimistic: reads remember
 * versions (absence too, scans as RANGE_SAME), own writes are seen, commit is one mini-transaction
 * with them as conditions. ERR_CONDITION from commit: a conflict; the caller runs it again, giving
 * the old object to txn_retry, which after TXN_OPTIMISTIC_TRIES conflicts locks the keys that the
 * last try used up front. */
#ifndef PAXFS_TESTS_TXN_INTERACTIVE_H
#define PAXFS_TESTS_TXN_INTERACTIVE_H

#include "txn/txn.h"

#define TXN_OPTIMISTIC_TRIES 3u

struct txn_interactive;
struct txn_interactive *txn_begin(struct txn_executor *x);
int txn_i_get(struct txn_interactive *t, struct slice key, struct buf *value, uint64_t *version);
typedef bool txn_scan_fn(void *ctx, struct slice key, struct slice value); /* false: stop */
int txn_i_scan(struct txn_interactive *t, struct slice from, struct slice to, uint32_t limit,
	       txn_scan_fn *fn, void *ctx);
int txn_i_put(struct txn_interactive *t, struct slice key, struct slice value);
int txn_commit(struct txn_interactive *t, uint64_t *stamp);
int txn_retry(struct txn_interactive *t);      /* after a conflict: forget reads and writes */
void txn_rollback(struct txn_interactive *t); /* and free; takes NULL; also after commit */

#endif
