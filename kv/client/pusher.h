/* Sends the blocks of requests ahead of them, on one connection (README.md, "Pushes"). */
#ifndef PAXFS_KV_CLIENT_PUSHER_H
#define PAXFS_KV_CLIENT_PUSHER_H

#include "kv/push_wire.h"
#include "kv/transport.h"
#include "net/net.h"

#define KV_REQUEST_BLOCKS_MAX (COMMAND_SIZE_MAX / BLOCK_SIZE)

struct kv_blocks {
	const uint8_t *at[KV_REQUEST_BLOCKS_MAX]; /* borrowed */
	uint32_t count, group;
	uint64_t conn, first_id; /* once they are pushed; else 0 */
};

struct kv_push_plan {
	uint32_t group;
	uint32_t frame_blocks;	 /* 1 to KV_FRAME_BLOCKS_MAX */
	struct kv_blocks *ahead; /* borrowed; may be NULL */
};

struct kv_pusher { /* zeros for each new connection */
	bool is_welcome;
	uint64_t ask_ns; /* no further question before; 0: it has not asked */
	uint64_t last_id;
};

/* Before each call until it is welcome: asks whether the node takes pushes, if that is due. */
void kv__pusher_ask(struct kv_pusher *p, struct net_conn *c, const struct kv_request *q,
		    uint64_t now_ns);
void kv__pusher_hear(struct kv_pusher *p, struct slice reply);

/* Both need a node that takes pushes. Errors of net_send, and of net_call_waiting. */
int kv__pusher_send(struct kv_pusher *p, struct net_conn *c, struct kv_blocks *b,
		    uint32_t frame_blocks);
int kv__pusher_call(struct kv_pusher *p, struct net_peer *peer, const struct kv_request *q,
		    struct net_wait *w, struct buf *reply);

#endif
