#include "kv/push_wire.h"

#include <string.h>

#include "base/bytes.h"
#include "base/err.h"

#define AT_FIRST      4u
#define AT_ENDS	      12u
#define PIECE_FIXED   (sizeof(uint32_t) + sizeof(uint64_t))
#define PIECES_MAX    (2 * FRAME_SIZE_MAX / BLOCK_SIZE)
#define MSGPACK_BIN16 0xc5u

static_assert(BLOCK_SIZE > UINT8_MAX && BLOCK_SIZE <= UINT16_MAX, "a block is encoded as bin 16");

/* Each hop awaits a whole frame. On a fast link, the CPU time of small frames weighs more. */
uint32_t kv_frame_blocks(uint64_t bytes)
{
	uint64_t blocks = 1 + bytes / BLOCK_SIZE;

	return blocks < KV_FRAME_BLOCKS_MAX / 2 ? (uint32_t)blocks : KV_FRAME_BLOCKS_MAX;
}

void kv_push_head(uint8_t out[KV_PUSH_HEAD_SIZE], const struct kv_push *p)
{
	be32_put(out, p->group);
	be64_put(out + AT_FIRST, p->first);
	out[AT_ENDS] = p->ends;
}

bool kv_push_is_valid(uint64_t first, size_t bytes)
{
	return first > 0 && first <= INT64_MAX && bytes > 0 && bytes % BLOCK_SIZE == 0 &&
	       bytes / BLOCK_SIZE <= KV_PUSH_BLOCKS_MAX;
}

int kv_push_decode(struct slice in, struct kv_push *out)
{
	if (in.len < KV_PUSH_HEAD_SIZE || be32_get(in.p) >= GROUPS_MAX || in.p[AT_ENDS] > 1 ||
	    !kv_push_is_valid(be64_get(in.p + AT_FIRST), in.len - KV_PUSH_HEAD_SIZE))
		return ERR_PROTO;
	*out = (struct kv_push){.group = be32_get(in.p),
				.first = be64_get(in.p + AT_FIRST),
				.ends = in.p[AT_ENDS],
				.blocks = {in.p + KV_PUSH_HEAD_SIZE, in.len - KV_PUSH_HEAD_SIZE}};
	return 0;
}

const uint8_t *kv_next_block(struct slice *rest)
{
	uint8_t head[1 + sizeof(uint16_t)] = {MSGPACK_BIN16};
	const uint8_t *at = rest->p, *last;

	if (rest->len < sizeof(head) + BLOCK_SIZE)
		return NULL;
	be16_put(head + 1, BLOCK_SIZE);
	last = at + rest->len - sizeof(head) - BLOCK_SIZE;
	/* memmem() takes several times as long for so short a needle. */
	for (; (at = memchr(at, MSGPACK_BIN16, (size_t)(last + 1 - at))) != NULL; at++) {
		if (memcmp(at, head, sizeof(head)) != 0)
			continue;
		*rest = slice_of(at + sizeof(head) + BLOCK_SIZE, (size_t)(last - at));
		return at + sizeof(head);
	}
	return NULL;
}

void kv_piece_encode(struct buf *out, struct kv_piece piece)
{
	buf_add_be32(out, (uint32_t)piece.bytes.len);
	buf_add_slice(out, piece.bytes);
	buf_add_be64(out, piece.id);
}

uint32_t kv_pack(struct slice part, kv_name_block_fn *name, void *ctx, struct buf *out)
{
	struct slice rest = part;
	const uint8_t *block;
	uint32_t named = 0;

	while ((block = kv_next_block(&rest)) != NULL) {
		uint64_t id = name(ctx, block);

		if (id == 0)
			continue;
		kv_piece_encode(out, (struct kv_piece){{part.p, (size_t)(block - part.p)}, id});
		part = rest;
		named++;
	}
	if (part.len > 0)
		kv_piece_encode(out, (struct kv_piece){part, 0});
	return named;
}

bool kv_piece_next(struct slice *rest, struct kv_piece *out)
{
	struct slice bytes;

	if (rest->len < PIECE_FIXED || be32_get(rest->p) > rest->len - PIECE_FIXED)
		return false;
	bytes = slice_of(rest->p + sizeof(uint32_t), be32_get(rest->p));
	*out = (struct kv_piece){bytes, be64_get(rest->p + sizeof(uint32_t) + bytes.len)};
	*rest = slice_of(rest->p + PIECE_FIXED + bytes.len, rest->len - PIECE_FIXED - bytes.len);
	return true;
}

int kv_pieces_size(struct slice pieces, size_t size_max, size_t *size)
{
	struct kv_piece piece;
	size_t sum = 0;

	for (uint32_t i = 0; i < PIECES_MAX && kv_piece_next(&pieces, &piece); i++)
		sum += piece.bytes.len + (piece.id ? BLOCK_SIZE : 0);
	if (pieces.len > 0 || sum == 0 || sum > size_max)
		return ERR_PROTO;
	*size = sum;
	return 0;
}
