#include "kv/client/pusher.h"

#include "base/check.h"
#include "base/err.h"
#include "base/u64.h"
#include "kv/wire.h"

#define ASK_AGAIN_NS (10 * NS_PER_S) /* an upgrade may have finished by then */

static_assert(KV_FRAME_BLOCKS_MAX <= KV_PUSH_BLOCKS_MAX, "a node takes each frame");
static_assert(2 * KV_REQUEST_BLOCKS_MAX <= KV_PUSH_IDS_KEPT, "a node keeps two requests' blocks");

/* A client finds a leader with a small call, so the answer is there before the first large one. */
void kv__pusher_ask(struct kv_pusher *p, struct net_conn *c, const struct kv_request *q,
		    uint64_t now_ns)
{
	struct slice word = slice_str(KV_IDENTITY_PUSHES);
	bool is_due = p->ask_ns ? q->push && now_ns >= p->ask_ns
				: q->type == KV_READ || q->type == KV_EXEC || q->type == KV_LEASED;

	if (is_due && net_send(c, KV_IDENTITY, 0, NET_ID_NO_CALL, &word, 1) == 0)
		p->ask_ns = now_ns + ASK_AGAIN_NS;
}

void kv__pusher_hear(struct kv_pusher *p, struct slice reply)
{
	struct kv_envelope e;

	p->is_welcome = kv_envelope_decode(reply, &e) == 0 && e.err == 0 &&
			slice_eq(e.body, slice_str(KV_IDENTITY_PUSHES));
}

int kv__pusher_send(struct kv_pusher *p, struct net_conn *c, struct kv_blocks *b,
		    uint32_t frame_blocks)
{
	uint64_t first_id = p->last_id + 1;

	CHECK(p->is_welcome);
	CHECK(frame_blocks >= 1 && frame_blocks <= KV_FRAME_BLOCKS_MAX);
	p->last_id += b->count;
	for (uint32_t done = 0; done < b->count; done += frame_blocks) {
		uint32_t count = (uint32_t)u64_min(frame_blocks, b->count - done);
		struct kv_push push = {
			.group = b->group, .first = first_id + done, .ends = done + count == b->count};
		uint8_t head[KV_PUSH_HEAD_SIZE];
		struct slice parts[1 + KV_FRAME_BLOCKS_MAX] = {{head, sizeof(head)}};
		int err;

		kv_push_head(head, &push);
		for (uint32_t i = 0; i < count; i++)
			parts[1 + i] = slice_of(b->at[done + i], BLOCK_SIZE);
		err = net_send(c, KV_PUSH, 0, 0, parts, 1 + count);
		if (err)
			return err;
	}
	b->conn = net_conn_id(c);
	b->first_id = first_id;
	return 0;
}

struct packing {
	const struct kv_blocks *ahead; /* that the node should have; or NULL */
	bool is_named[KV_REQUEST_BLOCKS_MAX]; /* of those */
	struct kv_blocks fresh;
	uint64_t last_id; /* before the fresh ones */
};

/* The request may have its blocks in another order, and bytes that only look like a block. */
static uint64_t name_block(void *packing, const uint8_t *block)
{
	struct packing *k = packing;

	for (uint32_t i = 0; k->ahead && i < k->ahead->count; i++) {
		if (k->is_named[i] || memcmp(k->ahead->at[i], block, BLOCK_SIZE) != 0)
			continue;
		k->is_named[i] = true;
		return k->ahead->first_id + i;
	}
	if (k->fresh.count == KV_REQUEST_BLOCKS_MAX)
		return 0;
	k->fresh.at[k->fresh.count++] = block;
	return k->last_id + k->fresh.count;
}

static bool node_has_ahead(const struct kv_pusher *p, const struct net_conn *c,
			   const struct kv_push_plan *plan)
{
	const struct kv_blocks *b = plan->ahead;

	return b && b->conn == net_conn_id(c) && b->group == plan->group &&
	       p->last_id + KV_REQUEST_BLOCKS_MAX < b->first_id + KV_PUSH_IDS_KEPT;
}

/* Nothing blocks before the request is sent, so it takes the connection of its blocks. */
int kv__pusher_call(struct kv_pusher *p, struct net_peer *peer, const struct kv_request *q,
		    struct net_wait *w, struct buf *reply)
{
	struct net_conn *c = net_peer_conn(peer);
	struct packing k = {.ahead = node_has_ahead(p, c, q->push) ? q->push->ahead : NULL,
			    .fresh.group = q->push->group,
			    .last_id = p->last_id};
	struct buf packed = BUF_INIT;
	int err;

	if (fiber_interrupted())
		return ERR_INTERRUPTED;
	buf_add_u8(&packed, q->type);
	w->pushed_bytes = 0;
	for (unsigned i = 0; i < q->part_count; i++)
		w->pushed_bytes += (size_t)kv_pack(q->parts[i], name_block, &k, &packed) * BLOCK_SIZE;
	err = buf_ok(&packed) ? kv__pusher_send(p, c, &k.fresh, q->push->frame_blocks) : ERR_NOMEM;
	if (!err)
		err = net_call_waiting(peer, KV_PACKED, &(struct slice){packed.data, packed.len}, 1, w,
				       reply);
	buf_release(&packed);
	return err;
}
