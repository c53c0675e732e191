/* A node's part in pushes (README.md): it keeps and forwards blocks, and holds requests and Paxos
 * messages until their blocks have arrived. After Ghemawat et al., "The Google File System", 3.2.
 * Every function borrows its pointers for the call, unless it says otherwise. */
#ifndef PAXFS_KV_CHAIN_H
#define PAXFS_KV_CHAIN_H

#include "base/counted.h"
#include "base/env.h"
#include "kv/push_wire.h"

#define KV_CHAIN_BYTES_MAX	(64u * 1024u * 1024u) /* of a node's blocks */
#define KV_CHAIN_HELD_BYTES_MAX (32u * 1024u * 1024u) /* of all requests; of a link's messages */
#define KV_CHAIN_DOWN		SIZE_MAX

struct kv_chain;

struct kv_chain_peer {
	uint32_t node;
	uint64_t silent_ns, lag_bytes;
};

struct kv_chain_frame {
	uint64_t conn; /* on which it came */
	uint64_t id;
	uint16_t flags;
	uint8_t type;
	struct slice body;
	struct counted *memory; /* holds the body; the chain may take a reference. May be NULL */
};

struct kv_chain_io {
	/* Fills @out with the other members, and returns their number; 0 unless this node leads. */
	uint32_t (*followers)(void *ctx, uint32_t group,
			      struct kv_chain_peer out[GROUP_REPLICAS_MAX]);
	size_t (*unsent)(void *ctx, uint32_t node); /* bytes on the connection, or KV_CHAIN_DOWN */
	uint64_t (*sent)(void *ctx,
			 uint32_t node); /* bytes that it has taken in all, if it is up */
	uint64_t (*round_trip_ns)(void *ctx,
				  uint32_t node); /* of one that is up; 0: same machine */
	/* The frame may get lost. The last part may lie in @memory, which may be NULL. */
	void (*send)(void *ctx, uint32_t node, uint8_t type, const struct slice *parts,
		     unsigned count, struct counted *memory);
	/* A plain KV_EXEC, KV_LEASED or KV_PAXOS. May call kv_chain_pack() and kv_chain_holds().
	 * The chain then drops its reference to f->memory, and does not read that again. */
	void (*deliver)(void *ctx, const struct kv_chain_frame *f);
};

/* Borrows all three for its life. It draws no random number and sets no timer before a block comes.
 */
struct kv_chain *kv_chain_new(struct env *env, const struct kv_chain_io *io, void *ctx);
void kv_chain_free(struct kv_chain *ch);		    /* takes NULL */
void kv_chain_set_node(struct kv_chain *ch, uint32_t self); /* before the first frame */

/* ---- from clients ---- */

int kv_chain_push(struct kv_chain *ch, const struct kv_chain_frame *f); /* KV_PUSH; ERR_PROTO */
/* KV_PACKED. 0: it delivers the request, now or later. ERR_PROTO; ERR_BUSY: no block or no memory.
 */
int kv_chain_packed(struct kv_chain *ch, const struct kv_chain_frame *f);
/* A plain KV_EXEC or KV_LEASED. True: it delivers the request later. */
bool kv_chain_splits(struct kv_chain *ch, const struct kv_chain_frame *f);
void kv_chain_closed(struct kv_chain *ch, uint64_t conn); /* drops its requests and unused blocks */

/* ---- between nodes ---- */

/* KV_NODE_BLOCKS, KV_NODE_HAVE, KV_NODE_LACK or KV_NODE_PACKED. ERR_PROTO. */
int kv_chain_hear(struct kv_chain *ch, uint32_t from, const struct kv_chain_frame *f);
void kv_chain_link_lost(struct kv_chain *ch, uint32_t node); /* the connection to it has ended */

struct kv_chain_message {
	uint32_t to, group;
	uint8_t type;
	struct slice parts[2];
	struct counted *memory; /* holds parts[1]; the chain may take a reference. May be NULL */
};
/* May turn the KV_PAXOS @m into a KV_NODE_PACKED, whose bytes live until the next such call. */
void kv_chain_pack(struct kv_chain *ch, struct kv_chain_message *m);
void kv_chain_drop_entry(struct kv_chain *ch); /* its reference to `memory`, as each turn does */
bool kv_chain_holds(struct kv_chain *ch, const struct kv_chain_message *m); /* false: send it now */

/* ---- figures ---- */

struct kv_chain_stats {
	uint64_t memory_bytes;
	uint64_t pushed, split;	 /* blocks from clients: in pushes, and in plain requests */
	uint64_t routed, direct; /* blocks to other nodes: along their route, and beside it */
	uint64_t missing, races; /* frames that named a block in vain; races that the front lost */
	bool has_backlog;	 /* blocks have waited long for a link, within the last seconds */
};
struct kv_chain_stats kv_chain_stats(const struct kv_chain *ch);

#endif
