/* A client takes the place of one in another process (fs/handover/README.md). Fiber code. */
#ifndef PAXFS_KV_SUCCESSION_H
#define PAXFS_KV_SUCCESSION_H

#include "kv/kv.h"

/* The two steps of kv_client_evict; each may be repeated. After the first, no request of the session
 * takes effect. The second deletes its record, and so frees its locks and orphans. */
int kv_client_fence(struct kv_client *c, uint64_t id);
int kv_client_forget(struct kv_client *c, uint64_t id);

/* Appends the session to @out. The bytes are part of a stored format. */
void kv_client_save(const struct kv_client *c, struct buf *out);
/* Gives all leases back, and takes none until the second call. The first blocks for a round trip. */
void kv_client_end_leases(struct kv_client *c);
void kv_client_resume_leases(struct kv_client *c);

/* Asks meta, without an effect on the session. ERR_ACCESS: it belongs to another credential. */
int kv_client_may_continue(struct kv_client *c, uint64_t id);
int kv_client_check_saved(struct slice saved); /* ERR_PROTO */
/* Continues a checked session, which is unsure until its next renewal. Never blocks. */
void kv_client_continue(struct kv_client *c, struct slice saved);

#endif
