/* The frames of clients. Their ids end here: all other files know only those of the nodes. */
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/chain/chain_internal.h"
#include "kv/wire.h"

#define NAMES		 (KV_PUSH_IDS_KEPT + KV_PUSH_BLOCKS_MAX) /* a batch goes with its first block */
#define REQUEST_SIZE_MAX (COMMAND_SIZE_MAX + 2 * BLOCK_SIZE)	 /* with the heads before it */

struct chain_client { /* a connection that has pushed */
	uint64_t conn;
	uint64_t next; /* the lowest id that it may still use */
	struct chain_name {
		uint64_t theirs, ours;
	} names[NAMES]; /* by `theirs`, modulo NAMES */
	UT_hash_handle hh;
};

static struct chain_client *find_client(struct kv_chain *ch, uint64_t conn)
{
	struct chain_client *c;

	HASH_FIND(hh, ch->clients, &conn, sizeof(conn), c);
	return c;
}

static struct chain_client *client_of(struct kv_chain *ch, uint64_t conn)
{
	struct chain_client *c = find_client(ch, conn);

	if (c)
		return c;
	c = mem_must_alloc(sizeof(*c));
	c->conn = conn;
	HASH_ADD(hh, ch->clients, conn, sizeof(c->conn), c);
	return c;
}

static void drop_if_unused(struct kv_chain *ch, const struct chain_name *name)
{
	const struct chain_block *b = chain__block(ch, name->ours);

	if (b && !b->batch->is_named)
		chain__batch_free(ch, b->batch);
}

void kv_chain_closed(struct kv_chain *ch, uint64_t conn)
{
	struct chain_client *c = find_client(ch, conn);

	CHECK(conn != 0);
	chain__calls_drop(ch, conn);
	if (!c)
		return;
	for (uint32_t i = 0; i < NAMES; i++)
		drop_if_unused(ch, &c->names[i]);
	HASH_DEL(ch->clients, c);
	mem_free(c);
}

void chain__clients_free(struct kv_chain *ch)
{
	struct chain_client *c, *next;

	HASH_ITER(hh, ch->clients, c, next)
		kv_chain_closed(ch, c->conn);
}

int kv_chain_push(struct kv_chain *ch, const struct kv_chain_frame *f)
{
	struct chain_client *c = client_of(ch, f->conn);
	struct chain_batch *batch;
	struct chain_order order;
	struct kv_push push;
	uint32_t count;

	if (kv_push_decode(f->body, &push) != 0 || push.first < c->next)
		return ERR_PROTO;
	count = (uint32_t)(push.blocks.len / BLOCK_SIZE);
	c->next = push.first + count;
	for (uint64_t id = push.first; id < c->next; id++)
		drop_if_unused(ch, &c->names[id % NAMES]);
	batch = chain__batch_new(ch, f, count);
	order = chain__order(ch, push.group);
	for (uint32_t i = 0; batch && i < count; i++) {
		struct chain_block *b =
			chain__block_add(ch, batch, KV_PUSH_HEAD_SIZE + i * BLOCK_SIZE, 0);

		c->names[(push.first + i) % NAMES] = (struct chain_name){push.first + i, b->id};
		b->ends = push.ends && i + 1 == count;
		chain__forward(ch, b, &order.route);
	}
	ch->stats.pushed += count;
	return 0;
}

/* ---- requests ---- */

/* Appends @pieces to @out with the nodes' ids. False: a block or the memory is missing. */
static bool translate(struct kv_chain *ch, uint64_t conn, struct slice pieces, struct buf *out)
{
	const struct chain_client *c = find_client(ch, conn);
	struct kv_piece piece;

	while (kv_piece_next(&pieces, &piece)) {
		const struct chain_name *name = c ? &c->names[piece.id % NAMES] : NULL;
		struct chain_block *b =
			name && name->theirs == piece.id ? chain__block(ch, name->ours) : NULL;

		if (piece.id && !b)
			return false;
		if (b) {
			b->batch->is_named = true;
			piece.id = b->id;
		}
		kv_piece_encode(out, piece);
	}
	return buf_ok(out);
}

static int take_request(struct kv_chain *ch, struct kv_chain_frame *plain, struct buf *pieces)
{
	struct kv_group_request request;

	plain->body = buf_slice(&plain->memory->buf);
	if (kv_group_request_decode(plain->body, &request) != 0)
		return ERR_PROTO;
	chain__call_add(ch, plain, request.group, pieces);
	return 0;
}

int kv_chain_packed(struct kv_chain *ch, const struct kv_chain_frame *f)
{
	struct kv_chain_frame plain = {.conn = f->conn, .id = f->id, .flags = f->flags};
	struct buf ours = BUF_INIT;
	struct chain_link *l;
	struct slice theirs;
	size_t size;
	int err;

	if (f->body.len == 0 || (f->body.p[0] != KV_EXEC && f->body.p[0] != KV_LEASED))
		return ERR_PROTO;
	plain.type = f->body.p[0];
	theirs = slice_of(f->body.p + 1, f->body.len - 1);
	if (kv_pieces_size(theirs, REQUEST_SIZE_MAX, &size) != 0)
		return ERR_PROTO;
	SLIST_FOREACH(l, &ch->links, link) /* the copy below would delay its last blocks */
		chain__link_turn(ch, l);
	if (translate(ch, f->conn, theirs, &ours))
		plain.memory = chain__restore(ch, buf_slice(&ours), size);
	ch->stats.missing += !plain.memory;
	err = plain.memory ? take_request(ch, &plain, &ours) : ERR_BUSY;
	counted_unref(plain.memory);
	buf_release(&ours);
	return err;
}

struct splitter {
	struct kv_chain *chain;
	struct chain_batch *batch;
	struct chain_order order;
};

/* A repeated request shares the blocks of its original, and so joins it in time for the reply. */
static uint64_t split_off(void *ctx, const uint8_t *bytes)
{
	struct splitter *s = ctx;
	size_t offset = (size_t)(bytes - s->batch->kept.bytes.p);
	struct chain_block *b = chain__recognise(s->chain, s->batch->kept.bytes, bytes);

	if (b && b->is_own && !b->is_spent && memcmp(b->bytes, bytes, BLOCK_SIZE) == 0)
		return b->id;
	b = chain__block_add(s->chain, s->batch, offset, 0);
	chain__forward(s->chain, b, &s->order.route);
	return b->id;
}

bool kv_chain_splits(struct kv_chain *ch, const struct kv_chain_frame *f)
{
	struct splitter s = {.chain = ch};
	struct kv_chain_frame kept = *f;
	struct kv_group_request request;
	struct buf pieces = BUF_INIT;
	uint32_t count = 0;

	if (f->body.len < KV_PUSH_BYTES_MIN || f->body.len > REQUEST_SIZE_MAX ||
	    kv_group_request_decode(f->body, &request) != 0)
		return false;
	s.order = chain__order(ch, request.group);
	for (struct slice rest = f->body; s.order.count > 0 && kv_next_block(&rest);)
		count++;
	s.batch = count > 0 ? chain__batch_new(ch, f, count) : NULL;
	if (!s.batch)
		return false;
	kept.body = s.batch->kept.bytes;
	kept.memory = s.batch->kept.memory;
	ch->stats.split += kv_pack(kept.body, split_off, &s, &pieces);
	if (!buf_ok(&pieces)) {
		buf_release(&pieces);
		chain__batch_free(ch, s.batch);
		return false;
	}
	chain__call_add(ch, &kept, request.group, &pieces);
	if (s.batch->count > 0)
		s.batch->blocks[s.batch->count - 1].ends = true;
	else
		chain__batch_free(ch, s.batch);
	return true;
}
