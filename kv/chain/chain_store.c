/* The blocks in memory, by id and by signature. Large frames keep their buffers. */
#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "kv/chain/chain_internal.h"

#define KEEP_NS		(30 * NS_PER_S)
#define EXPIRY_NS	(1 * NS_PER_S)	     /* so much later, batches share a wake-up */
#define SPENT_BYTES_MAX (4u * 1024u * 1024u) /* more would cost page faults and cache misses */

/* A signature covers the key that stands before a block, and the block's first bytes. So it costs
 * no pass over the data, and equal blocks of a file have different ones. */
#define SIGNED_BEFORE 24u
#define SIGNED_BYTES  (SIGNED_BEFORE + 104u)

struct chain_batch *chain__batch_new(struct kv_chain *ch, const struct kv_chain_frame *f,
				     uint32_t capacity)
{
	struct counted_slice kept = {0};
	struct chain_batch *batch;

	CHECK(capacity > 0 && capacity <= f->body.len / BLOCK_SIZE);
	if (counted_slice_keep(&kept, f->body, f->memory, 0) != 0)
		return NULL;
	ch->block_bytes += kept.memory->buf.cap;
	while (ch->spent_bytes > SPENT_BYTES_MAX)
		chain__batch_free(ch, TAILQ_FIRST(&ch->spent));
	while (ch->block_bytes > KV_CHAIN_BYTES_MAX)
		chain__batch_free(ch, TAILQ_FIRST(&ch->batches));
	batch = mem_must_alloc(sizeof(*batch) + capacity * sizeof(batch->blocks[0]));
	batch->kept = kept;
	batch->capacity = capacity;
	batch->born_ns = chain__now(ch);
	TAILQ_INSERT_TAIL(&ch->batches, batch, link);
	chain__wake_by(ch, batch->born_ns);
	return batch;
}

static void unsign(struct kv_chain *ch, struct chain_block *b)
{
	if (!b || !b->is_signed)
		return;
	CHECK(ch->signatures);
	HASH_DELETE(by_signature, ch->signatures, b);
	b->is_signed = false;
}

static void remove_block(struct kv_chain *ch, struct chain_block *b)
{
	for (uint32_t i = 0; i < CHAIN_COPIES_MAX && b->copies[i].link; i++)
		chain__set_state(b, b->copies[i].link, CHAIN_NONE);
	unsign(ch, b);
	CHECK(ch->blocks);
	HASH_DELETE(hh, ch->blocks, b);
}

void chain__batch_free(struct kv_chain *ch, struct chain_batch *batch)
{
	CHECK(batch && ch->block_bytes >= batch->kept.memory->buf.cap);
	for (uint32_t i = 0; i < batch->count; i++)
		remove_block(ch, &batch->blocks[i]);
	if (batch->spent > 0 && batch->spent == batch->count) {
		ch->spent_bytes -= batch->kept.memory->buf.cap;
		TAILQ_REMOVE(&ch->spent, batch, spent_link);
	}
	ch->block_bytes -= batch->kept.memory->buf.cap;
	counted_slice_release(&batch->kept);
	TAILQ_REMOVE(&ch->batches, batch, link);
	CHECK(TAILQ_FIRST(&ch->batches) != batch && TAILQ_FIRST(&ch->spent) != batch);
	mem_free(batch);
}

void chain__check_spent(struct kv_chain *ch, struct chain_block *b)
{
	if (b->is_spent || !b->is_signed)
		return;
	for (const struct chain_copy *c = b->copies; c < b->copies + CHAIN_COPIES_MAX; c++)
		if (b->is_own ? c->state != CHAIN_NONE && !c->is_announced
			      : c->state == CHAIN_QUEUED)
			return;
	b->is_spent = true;
	if (++b->batch->spent < b->batch->count)
		return;
	ch->spent_bytes += b->batch->kept.memory->buf.cap;
	TAILQ_INSERT_TAIL(&ch->spent, b->batch, spent_link);
}

void chain__expire(struct kv_chain *ch)
{
	struct chain_batch *oldest;

	while ((oldest = TAILQ_FIRST(&ch->batches)) && chain__now(ch) >= oldest->born_ns + KEEP_NS)
		chain__batch_free(ch, oldest);
	if (oldest)
		chain__wake_by(ch, oldest->born_ns + KEEP_NS + EXPIRY_NS);
	else
		buf_release(&ch->packed);
}

/* ---- by id ---- */

struct chain_block *chain__block(struct kv_chain *ch, uint64_t id)
{
	struct chain_block *b;

	HASH_FIND(hh, ch->blocks, &id, sizeof(id), b);
	return b;
}

static uint64_t next_id(struct kv_chain *ch)
{
	if (ch->last_id == 0)
		ch->last_id = env_random(ch->env) >> 2;
	do
		ch->last_id++;
	while (chain__block(ch, ch->last_id));
	return ch->last_id;
}

struct chain_block *chain__block_add(struct kv_chain *ch, struct chain_batch *batch, size_t offset,
				     uint64_t id)
{
	struct chain_block *b = &batch->blocks[batch->count++];

	CHECK(batch->count <= batch->capacity);
	CHECK(offset + BLOCK_SIZE <= batch->kept.bytes.len);
	b->id = id ? id : next_id(ch);
	b->bytes = batch->kept.bytes.p + offset;
	b->batch = batch;
	b->is_own = id == 0;
	HASH_ADD(hh, ch->blocks, id, sizeof(b->id), b);
	return b;
}

struct chain_block *chain__next_block(struct kv_chain *ch, struct slice *pieces)
{
	struct chain_block *b = NULL;
	struct kv_piece piece;

	while (!b && kv_piece_next(pieces, &piece))
		b = chain__block(ch, piece.id);
	return b;
}

struct counted *chain__restore(struct kv_chain *ch, struct slice pieces, size_t size)
{
	struct kv_piece piece;
	struct counted *body;

	for (struct slice rest = pieces; kv_piece_next(&rest, &piece);)
		if (piece.id && !chain__block(ch, piece.id))
			return NULL;
	body = counted_new(size);
	if (!body)
		return NULL;
	while (kv_piece_next(&pieces, &piece)) {
		const struct chain_block *b = chain__block(ch, piece.id);

		buf_add_slice(&body->buf, piece.bytes);
		if (b)
			buf_add(&body->buf, b->bytes, BLOCK_SIZE);
	}
	CHECK(body->buf.len == size);
	return body;
}

/* ---- by signature ---- */

static uint32_t signature_of(struct slice within, const uint8_t *bytes)
{
	CHECK(bytes >= within.p && bytes + BLOCK_SIZE <= within.p + within.len);
	return crc32c(0, (size_t)(bytes - within.p) < SIGNED_BEFORE ? bytes : bytes - SIGNED_BEFORE,
		      SIGNED_BYTES);
}

struct chain_block *chain__recognise(struct kv_chain *ch, struct slice within, const uint8_t *bytes)
{
	uint32_t signature = signature_of(within, bytes);
	struct chain_block *b;

	HASH_FIND(by_signature, ch->signatures, &signature, sizeof(signature), b);
	return b;
}

/* The newest block takes a signature over. */
static void sign(struct kv_chain *ch, struct chain_block *b, struct slice body, size_t offset)
{
	unsign(ch, b);
	unsign(ch, chain__recognise(ch, body, body.p + offset));
	b->signature = signature_of(body, body.p + offset);
	b->is_signed = true;
	HASH_ADD(by_signature, ch->signatures, signature, sizeof(b->signature), b);
	chain__check_spent(ch, b);
}

void chain__sign(struct kv_chain *ch, struct slice pieces, struct slice body)
{
	struct kv_piece piece;
	size_t offset = 0;

	while (kv_piece_next(&pieces, &piece)) {
		struct chain_block *b = chain__block(ch, piece.id);

		offset += piece.bytes.len;
		if (b)
			sign(ch, b, body, offset);
		offset += piece.id ? BLOCK_SIZE : 0;
	}
	CHECK(offset == body.len);
}
