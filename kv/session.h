/* Client ids, and the records of sessions (client/README.md, "Sessions"). Pure.
 *
 * Meta counts the ids that it issues. Until a store is closed, the count is the id. From then on:
 *
 *     id = cluster number * 10^15 + 10^14 + serial number * 10^5 + number of the pass
 *
 * So ids rise across a close and across rescues, and stay below 2^53 up to cluster number 8. */
#ifndef PAXFS_KV_SESSION_H
#define PAXFS_KV_SESSION_H

#include "base/buf.h"

#define KV_IDS_PER_NUMBER 1000000000000000ull /* a rescue begins at the next multiple */
#define KV_ID_PASSES	  100000u

/* The record: renewed (stamp) | opened (stamp) | patience (ns), each u64 le | name.
 * A mount that knows volumes ends its name with a NUL. Behind that NUL may follow the deferral
 * (ns, u64 le), whose last byte is a NUL, too. */
#define KV_SESSION_HEAD	    24u
#define KV_SESSION_HEAD_OLD 16u /* of one that does not say its patience */
#define KV_SESSION_NAME_MAX 255u

uint64_t kv_id_make(uint64_t count, uint32_t pass); /* of a closed store; 0: it has used up all */
bool kv_id_pass(uint64_t id, uint32_t *pass);	    /* false: it is from before the close */

void kv_session_key(struct buf *out, uint64_t id);
uint64_t kv_session_deferral(struct slice record); /* ns; 0: it has none */

#endif
