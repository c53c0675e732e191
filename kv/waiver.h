/* Waivers on the wire (leases.md, "Waivers"): a client's word to one participant of its transaction
 * that it has forgotten the keys. Pure. */
#ifndef PAXFS_KV_WAIVER_H
#define PAXFS_KV_WAIVER_H

#include "kv/lease_wire.h"

struct kv_waiver {
	uint32_t group; /* the participant */
	struct kv_tenure tenure;
	uint64_t seen; /* the client forgot after this news of that group */
};

/* From a client: a list, in place of the wishes of a KV_LEASED_EXEC. */
void kv_waiver_encode(struct buf *out, const struct kv_waiver *w);
bool kv_waiver_next(struct dec *d, struct kv_waiver *out); /* false: the end, or d->err */

/* From the coordinator's leader: one waiver, with the id of its transaction. It travels as a
 * message between state machines, of a kind that none of them accepts. */
void kv_waiver_message_encode(struct buf *out, uint64_t client, uint64_t sequence,
			      const struct kv_waiver *w);
bool kv_waiver_message_decode(struct slice in, uint64_t *client, uint64_t *sequence,
			      struct kv_waiver *out); /* false: another message, or malformed */

#endif
