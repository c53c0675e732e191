/* Blocks that travel ahead of the frame that contains them (kv/chain/README.md). Pure.
 *
 *   KV_PUSH    group be32 | first id be64 | ends u8 | blocks
 *   KV_PACKED  KV_EXEC or KV_LEASED u8 | the pieces of that body
 *   piece      length be32 | so many bytes | id of the block behind them be64, or 0
 */
#ifndef PAXFS_KV_PUSH_WIRE_H
#define PAXFS_KV_PUSH_WIRE_H

#include "base/buf.h"
#include "base/limits.h"

/* A body of KV_IDENTITY. A node that takes pushes answers with this word, all others as usual. */
#define KV_IDENTITY_PUSHES "pushes"

#define KV_PUSH_HEAD_SIZE  13u
#define KV_PUSH_BLOCKS_MAX 32u		     /* in one frame */
#define KV_PUSH_BYTES_MIN  (4u * BLOCK_SIZE) /* a smaller request travels plain */
#define KV_PUSH_IDS_KEPT   256u		     /* a request may name so many of the latest ids */

#define KV_FRAME_BLOCKS_MAX 8u /* that senders use; net_send() would copy more parts */

/* The blocks of a frame, for a link that carries @bytes in a few milliseconds. */
uint32_t kv_frame_blocks(uint64_t bytes);

struct kv_push {
	uint32_t group;
	uint64_t first;	     /* the other ids follow it. Above 0 and all earlier ids of the connection */
	bool ends;	     /* it has the last block of a request: followers confirm it at once */
	struct slice blocks; /* 1 to KV_PUSH_BLOCKS_MAX times BLOCK_SIZE bytes */
};
void kv_push_head(uint8_t out[KV_PUSH_HEAD_SIZE], const struct kv_push *p); /* all but the blocks */
int kv_push_decode(struct slice in, struct kv_push *out); /* ERR_PROTO; @out points into @in */
bool kv_push_is_valid(uint64_t first, size_t bytes);	  /* as the ids and blocks of one frame */

/* The next encoded value of BLOCK_SIZE bytes in *@rest, which then begins behind it; or NULL.
 * Other bytes that look like one count as a block too, which does no harm. */
const uint8_t *kv_next_block(struct slice *rest);

/* Returns the id of @block, or 0 to leave its bytes in the frame. */
typedef uint64_t kv_name_block_fn(void *ctx, const uint8_t *block);
/* Appends the pieces of @part to @out. Returns the number of blocks that @name has named. */
uint32_t kv_pack(struct slice part, kv_name_block_fn *name, void *ctx, struct buf *out);

struct kv_piece {
	struct slice bytes;
	uint64_t id;
};
void kv_piece_encode(struct buf *out, struct kv_piece piece);
bool kv_piece_next(struct slice *rest, struct kv_piece *out); /* false: no whole piece is left */
/* The size of the body that @pieces stand for. ERR_PROTO: malformed, empty, or above @size_max. */
int kv_pieces_size(struct slice pieces, size_t size_max, size_t *size);

#endif
