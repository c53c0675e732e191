/* Paxos messages that name their blocks (README.md, "Messages").
 *
 *   KV_NODE_PACKED  checksum be32 | the pieces of a KV_PAXOS
 *
 * The checksum is the CRC32C of the named blocks' CRC32Cs, each be32. The frame's covers the rest.
 */
#include "base/bytes.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/chain/chain_internal.h"
#include "kv/wire.h"

#define CRC_SIZE sizeof(uint32_t)
#define HOLD_NS	 (60 * NS_PER_MS) /* heartbeats wait too, and followers suspect after 150 ms */
#define LATE_NS	 (250 * NS_PER_MS)

struct chain_message {
	TAILQ_ENTRY(chain_message) link;
	uint32_t group;
	uint8_t type;
	uint64_t due_ns;
	struct buf body;
};

static struct slice pieces_of(struct slice packed)
{
	CHECK(packed.len >= CRC_SIZE);
	return slice_of(packed.p + CRC_SIZE, packed.len - CRC_SIZE);
}

static uint32_t add_crc(uint32_t checksum, uint32_t crc)
{
	uint8_t bytes[CRC_SIZE];

	be32_put(bytes, crc);
	return crc32c(checksum, bytes, sizeof(bytes));
}

/* ---- packing ---- */

/* An entry goes to each follower. While its bytes cannot change, one comparison serves them all. */
static void keep_entry(struct kv_chain *ch, struct counted *memory)
{
	if (ch->entry == memory)
		return;
	counted_unref(ch->entry);
	ch->entry = memory ? counted_ref(memory) : NULL;
	ch->entry_count++;
	if (memory)
		chain__wake_by(ch, chain__now(ch) + HOLD_NS);
}

void kv_chain_drop_entry(struct kv_chain *ch)
{
	keep_entry(ch, NULL);
}

struct packer {
	struct kv_chain *chain;
	const struct chain_link *link;
	struct slice part;
	bool is_kept; /* `part` lies in the chain's `entry` */
	uint32_t checksum;
};

static struct chain_block *known_block(const struct packer *p, const uint8_t *bytes)
{
	struct chain_block *b = chain__recognise(p->chain, p->part, bytes);

	return b && chain__state(b, p->link) != CHAIN_NONE ? b : NULL;
}

static uint64_t name_block(void *packer, const uint8_t *bytes)
{
	struct packer *p = packer;
	struct chain_block *b = known_block(p, bytes);

	if (!b)
		return 0;
	if (b->twin != bytes || b->twin_entry != p->chain->entry_count) {
		if (memcmp(b->bytes, bytes, BLOCK_SIZE) != 0)
			return 0;
		b->crc = crc32c(0, bytes, BLOCK_SIZE);
		b->twin = p->is_kept ? bytes : NULL;
		b->twin_entry = p->chain->entry_count;
	}
	p->checksum = add_crc(p->checksum, b->crc);
	return b->id;
}

/* Spares other messages a copy. */
static bool has_known_block(struct packer *p, struct slice part)
{
	const uint8_t *bytes;

	p->part = part;
	while ((bytes = kv_next_block(&part)) != NULL)
		if (known_block(p, bytes))
			return true;
	return false;
}

void kv_chain_pack(struct kv_chain *ch, struct kv_chain_message *m)
{
	struct packer p = {.chain = ch, .link = ch->link_of[m->to]};

	CHECK(m->type == KV_PAXOS);
	if (!ch->signatures || !p.link ||
	    (!has_known_block(&p, m->parts[0]) && !has_known_block(&p, m->parts[1])))
		return;
	keep_entry(ch, m->memory);
	buf_reset(&ch->packed);
	buf_add_zeros(&ch->packed, CRC_SIZE);
	for (unsigned i = 0; i < 2; i++) {
		p.part = m->parts[i];
		p.is_kept = i == 1 && m->memory;
		(void)kv_pack(p.part, name_block, &p, &ch->packed);
	}
	if (!buf_ok(&ch->packed))
		return;
	be32_put(ch->packed.data, p.checksum);
	m->type = KV_NODE_PACKED;
	m->parts[0] = buf_slice(&ch->packed);
	m->parts[1] = (struct slice){0};
}

/* ---- holding ---- */

/* A follower that is only slow gets no second copy: that would slow it down further. */
static bool relay_has_failed(const struct kv_chain *ch, const struct chain_link *l,
			     const struct chain_block *b)
{
	uint64_t now = chain__now(ch), born_ns = b->batch->born_ns;

	return now - born_ns >= LATE_NS &&
	       (now - l->relayed_ns >= LATE_NS || l->relayed_born_ns > born_ns);
}

/* Also sends the blocks that no relay will bring. If none is missing, they count as announced. */
static bool awaits_blocks(struct kv_chain *ch, struct chain_link *l, uint8_t type,
			  struct slice body)
{
	struct slice pieces = type == KV_NODE_PACKED ? pieces_of(body) : (struct slice){0};
	struct slice rest = pieces;
	struct chain_block *b;
	bool awaits = false;

	while ((b = chain__next_block(ch, &rest)) != NULL) {
		if (chain__state(b, l) >= CHAIN_SENT)
			continue;
		awaits = true;
		if (chain__state(b, l) == CHAIN_EXPECTED && relay_has_failed(ch, l, b))
			chain__send_direct(ch, b, l);
	}
	while (!awaits && (b = chain__next_block(ch, &pieces)) != NULL)
		chain__announce(ch, b, l);
	return awaits;
}

static const struct chain_message *first_of_group(const struct chain_link *l, uint32_t group)
{
	const struct chain_message *held = TAILQ_FIRST(&l->messages);

	while (held && held->group != group)
		held = TAILQ_NEXT(held, link);
	return held;
}

static void message_free(struct chain_link *l, struct chain_message *held)
{
	l->message_bytes -= held->body.cap;
	TAILQ_REMOVE(&l->messages, held, link);
	CHECK(TAILQ_FIRST(&l->messages) != held);
	buf_release(&held->body);
	mem_free(held);
}

bool kv_chain_holds(struct kv_chain *ch, const struct kv_chain_message *m)
{
	struct chain_link *l = ch->link_of[m->to];
	struct chain_message *held;

	if (!l || (!awaits_blocks(ch, l, m->type, m->parts[0]) && !first_of_group(l, m->group)))
		return false;
	held = mem_must_alloc(sizeof(*held));
	held->group = m->group;
	held->type = m->type;
	held->due_ns = chain__now(ch) + HOLD_NS;
	buf_add_slice(&held->body, m->parts[0]);
	buf_add_slice(&held->body, m->parts[1]);
	l->message_bytes += held->body.cap;
	TAILQ_INSERT_TAIL(&l->messages, held, link);
	chain__wake_by(ch, held->due_ns);
	if (!buf_ok(&held->body) || l->message_bytes > KV_CHAIN_HELD_BYTES_MAX)
		message_free(l, held);
	return true;
}

static bool names_queued_block(struct kv_chain *ch, const struct chain_link *l, struct slice pieces)
{
	const struct chain_block *b;

	while ((b = chain__next_block(ch, &pieces)) != NULL)
		if (chain__state(b, l) == CHAIN_QUEUED)
			return true;
	return false;
}

/* A message that is due leaves without HAVE: a far follower has the blocks by the time it arrives.
 * It is dropped if it would overtake them for sure. */
void chain__messages_turn(struct kv_chain *ch, struct chain_link *l)
{
	struct chain_message *held, *next;

	TAILQ_FOREACH_SAFE(held, &l->messages, link, next) {
		const struct slice body = buf_slice(&held->body);

		if (first_of_group(l, held->group) != held)
			continue;
		if (awaits_blocks(ch, l, held->type, body) && chain__now(ch) < held->due_ns) {
			chain__wake_by(ch, held->due_ns);
			continue;
		}
		if (held->type != KV_NODE_PACKED || !names_queued_block(ch, l, pieces_of(body)))
			ch->io->send(ch->ctx, l->node, held->type, &body, 1, NULL);
		message_free(l, held);
	}
}

void chain__messages_drop(struct chain_link *l)
{
	while (!TAILQ_EMPTY(&l->messages))
		message_free(l, TAILQ_FIRST(&l->messages));
	CHECK(l->message_bytes == 0);
}

/* ---- receiving ---- */

static void send_lack(struct kv_chain *ch, uint32_t to, struct slice pieces)
{
	struct buf ids = BUF_INIT;
	struct kv_piece piece;

	while (kv_piece_next(&pieces, &piece))
		if (piece.id && !chain__block(ch, piece.id))
			buf_add_be64(&ids, piece.id);
	ch->stats.missing++;
	ch->io->send(ch->ctx, to, KV_NODE_LACK, &(struct slice){ids.data, ids.len}, 1, NULL);
	buf_release(&ids);
}

/* Nothing tells which of the blocks is wrong. */
static void drop_blocks(struct kv_chain *ch, struct slice pieces)
{
	const struct chain_block *b;

	while ((b = chain__next_block(ch, &pieces)) != NULL)
		chain__batch_free(ch, b->batch);
}

static uint32_t checksum_of(struct slice pieces, const uint8_t *restored)
{
	struct kv_piece piece;
	uint32_t checksum = 0;

	while (kv_piece_next(&pieces, &piece)) {
		restored += piece.bytes.len;
		if (piece.id == 0)
			continue;
		checksum = add_crc(checksum, crc32c(0, restored, BLOCK_SIZE));
		restored += BLOCK_SIZE;
	}
	return checksum;
}

int chain__hear_packed(struct kv_chain *ch, uint32_t from, const struct kv_chain_frame *f)
{
	struct kv_chain_frame plain = {.conn = f->conn, .type = KV_PAXOS};
	struct slice pieces;
	size_t size;

	if (f->body.len < CRC_SIZE ||
	    kv_pieces_size(pieces_of(f->body), FRAME_SIZE_MAX, &size) != 0)
		return ERR_PROTO;
	pieces = pieces_of(f->body);
	plain.memory = chain__restore(ch, pieces, size);
	if (!plain.memory) {
		send_lack(ch, from, pieces);
		return 0;
	}
	plain.body = buf_slice(&plain.memory->buf);
	if (checksum_of(pieces, plain.body.p) == be32_get(f->body.p)) {
		chain__sign(ch, pieces, plain.body);
		ch->io->deliver(ch->ctx, &plain);
	} else {
		drop_blocks(ch, pieces);
		send_lack(ch, from, pieces);
	}
	counted_unref(plain.memory);
	return 0;
}
