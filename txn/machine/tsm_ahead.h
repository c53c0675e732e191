/* Reading ahead (README.md): a leader shows the writes of decided parts before they are carried out. */
#ifndef PAXFS_TXN_TSM_AHEAD_H
#define PAXFS_TXN_TSM_AHEAD_H

#include "base/buf.h"

struct tsm;
struct tx;

/* While it is on, tsm_read may read ahead. Its reply may then have TXN_VERSION_PROVISIONAL. */
void tsm_allow_ahead(struct tsm *t, bool on);
/* Reads @key of TXN_TABLE_DATA ahead. ERR_BUSY: tsm_write_pending, and the result is not known yet.
 * Errors of the store do not fail the machine. */
int tsm_get_ahead(struct tsm *t, struct slice key, struct buf *stored);

/* ---- inside the machine ---- */

bool txn__writes_watched(struct tsm *t, struct tx *tx);
void txn__decided(struct tsm *t, struct tx *tx, uint64_t stamp); /* @tx is sure to commit */
/* Applies the decided parts to @stored, which the store has returned with @err. ERR_BUSY: it cannot. */
int txn__apply_decided(struct tsm *t, struct slice key, int err, struct buf *stored);
bool txn__read_ahead(struct tsm *t); /* evaluates t->part as a read; false: it must wait */

#endif
