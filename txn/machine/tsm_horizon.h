/* Horizons (README.md): a client learns that a value is old enough to fit those that it has read. */
#ifndef PAXFS_TXN_TSM_HORIZON_H
#define PAXFS_TXN_TSM_HORIZON_H

#include "base/buf.h"

struct tsm;
struct dec;

/* Both make a body for tsm_read, which never waits. The answer is the stamp for tsm_reply_head.
 *
 * All later writes of @places get higher versions. They are pairs of first place and end, in the
 * form of base/codec.h. ERR_WRONG_SHARD: the group lacks one. */
void tsm_read_horizon(struct buf *out, struct slice places);
/* No dentry with the directory and hash of @key was deleted after the answer. */
void tsm_read_deleted(struct buf *out, struct slice key);

/* ---- inside the machine ---- */

int txn__horizon_export(struct tsm *t, struct dec *d);
int txn__deleted_export(struct tsm *t, struct dec *d);
void txn__name_deleted(struct tsm *t, struct slice key, uint64_t stamp); /* takes any key */

#endif
