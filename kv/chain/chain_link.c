/* Blocks between nodes, and what each node knows of the others' copies.
 *
 *   KV_NODE_BLOCKS              first id be64 | ends u8 | GROUP_REPLICAS_MAX nodes be16 | blocks
 *   KV_NODE_HAVE, KV_NODE_LACK  ids be64
 */
#include "base/bytes.h"
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/chain/chain_internal.h"
#include "kv/wire.h"

#define AT_ENDS	  8u
#define AT_ROUTE  9u
#define HEAD_SIZE (AT_ROUTE + sizeof(struct chain_route))

#define RECENT_NS	(100 * NS_PER_MS) /* `recent_bytes` is the throughput of this time */
#define UNSENT_SHARE	8u		  /* of that, the connection takes one part in so many, */
#define FRAME_SHARE	16u		  /* and so does a frame, beyond its first block */
#define RETRY_NS_MIN	(NS_PER_MS / 5)	  /* of a full connection */
#define RETRY_NS_MAX	(20 * NS_PER_MS)
#define HAVE_NS		(20 * NS_PER_MS)
#define BACKLOG_NS	(250 * NS_PER_MS)
#define BACKLOG_KEEP_NS (3 * NS_PER_S)

struct chain_link *chain__link(struct kv_chain *ch, uint32_t node)
{
	struct chain_link *l;

	CHECK(node > 0 && node < NODES_MAX && node != ch->self);
	if (ch->link_of[node])
		return ch->link_of[node];
	l = mem_must_alloc(sizeof(*l));
	l->node = node;
	TAILQ_INIT(&l->queue);
	TAILQ_INIT(&l->messages);
	SLIST_INSERT_HEAD(&ch->links, l, link);
	ch->link_of[node] = l;
	return l;
}

bool chain__is_up(const struct kv_chain *ch, uint32_t node)
{
	return ch->io->unsent(ch->ctx, node) != KV_CHAIN_DOWN;
}

/* ---- copies ---- */

/* That of @l, or a free one, or CHAIN_COPIES_MAX: the copy then stays CHAIN_NONE. */
static uint32_t copy_index(const struct chain_block *b, const struct chain_link *l)
{
	uint32_t i = 0;

	while (i < CHAIN_COPIES_MAX && b->copies[i].link && b->copies[i].link != l)
		i++;
	return i;
}

enum chain_state chain__state(const struct chain_block *b, const struct chain_link *l)
{
	uint32_t i = copy_index(b, l);

	return i < CHAIN_COPIES_MAX ? b->copies[i].state : CHAIN_NONE;
}

void chain__set_state(struct chain_block *b, struct chain_link *l, enum chain_state state)
{
	struct chain_copy *copy = b->copies + copy_index(b, l);

	if (copy == b->copies + CHAIN_COPIES_MAX)
		return;
	if (copy->state == CHAIN_QUEUED)
		TAILQ_REMOVE(&l->queue, copy, queue);
	*copy = (struct chain_copy){
		.block = b, .link = l, .state = state, .is_announced = copy->is_announced};
	if (state == CHAIN_QUEUED)
		TAILQ_INSERT_TAIL(&l->queue, copy, queue);
}

static void raise_state(struct chain_block *b, struct chain_link *l, enum chain_state state)
{
	if (chain__state(b, l) < state)
		chain__set_state(b, l, state);
}

/* A node before this one may have been skipped. It will say so by LACK. */
void chain__forward(struct kv_chain *ch, struct chain_block *b, const struct chain_route *route)
{
	uint32_t own = chain__place(route, ch->self);
	bool has_next = false;

	CHECK(own < GROUP_REPLICAS_MAX);
	for (uint32_t i = 0; i < own; i++)
		raise_state(b, chain__link(ch, route->nodes[i]), CHAIN_HAD);
	for (uint32_t i = own + 1; i < GROUP_REPLICAS_MAX && route->nodes[i]; i++) {
		bool is_next = !has_next && chain__is_up(ch, route->nodes[i]);

		b->route = *route;
		raise_state(b, chain__link(ch, route->nodes[i]),
			    is_next ? CHAIN_QUEUED : CHAIN_EXPECTED);
		has_next |= is_next;
	}
}

static void take_off_route(struct chain_route *r, uint32_t node)
{
	for (uint32_t i = chain__place(r, node); i < GROUP_REPLICAS_MAX; i++)
		r->nodes[i] = i + 1 < GROUP_REPLICAS_MAX ? r->nodes[i + 1] : 0;
}

void chain__send_direct(struct kv_chain *ch, struct chain_block *b, struct chain_link *l)
{
	uint32_t i = copy_index(b, l);

	if (i == CHAIN_COPIES_MAX || b->copies[i].state >= CHAIN_QUEUED)
		return;
	chain__set_state(b, l, CHAIN_QUEUED);
	b->copies[i].is_direct = true;
	take_off_route(&b->route, l->node); /* if the block has not left, no relay repeats it */
	chain__wake_by(ch, chain__now(ch));
}

void chain__announce(struct kv_chain *ch, struct chain_block *b, const struct chain_link *l)
{
	uint32_t i = copy_index(b, l);

	CHECK(i < CHAIN_COPIES_MAX && b->copies[i].state >= CHAIN_SENT);
	b->copies[i].is_announced = true;
	chain__check_spent(ch, b);
}

void kv_chain_link_lost(struct kv_chain *ch, uint32_t node)
{
	struct chain_link *l = ch->link_of[node];

	if (!l)
		return;
	for (struct chain_block *b = ch->blocks; b; b = b->hh.next)
		if (chain__state(b, l) == CHAIN_QUEUED || chain__state(b, l) == CHAIN_SENT)
			chain__set_state(b, l, CHAIN_EXPECTED);
	CHECK(TAILQ_EMPTY(&l->queue));
	chain__messages_drop(l);
	l->measure_ns = l->blocks_end = 0;
}

/* ---- sending ---- */

static bool shares_frame(const struct chain_copy *first, uint32_t count,
			 const struct chain_copy *next)
{
	const struct chain_block *b = first->block;

	return next && next->block->id == b->id + count && next->is_direct == first->is_direct &&
	       memcmp(&next->block->route, &b->route, sizeof(b->route)) == 0;
}

static void put_head(const struct kv_chain *ch, const struct chain_copy *first,
		     uint8_t head[HEAD_SIZE])
{
	const struct chain_route direct = {{(uint16_t)ch->self, (uint16_t)first->link->node}};
	const struct chain_route *route = first->is_direct ? &direct : &first->block->route;

	be64_put(head, first->block->id);
	head[AT_ENDS] = first->is_direct;
	for (uint32_t i = 0; i < GROUP_REPLICAS_MAX; i++)
		be16_put(head + AT_ROUTE + i * sizeof(uint16_t), route->nodes[i]);
}

static void send_frame(struct kv_chain *ch, struct chain_link *l)
{
	uint64_t most = kv_frame_blocks(l->recent_bytes / FRAME_SHARE);
	const struct chain_copy first = *TAILQ_FIRST(&l->queue);
	uint8_t head[HEAD_SIZE];
	struct slice parts[1 + KV_FRAME_BLOCKS_MAX] = {{head, sizeof(head)}};
	uint32_t count = 0, last = 0;

	put_head(ch, &first, head);
	for (; count < most && shares_frame(&first, count, TAILQ_FIRST(&l->queue)); count++) {
		struct chain_block *b = TAILQ_FIRST(&l->queue)->block;

		if (last == 0 || parts[last].p + parts[last].len != b->bytes)
			parts[++last].p = b->bytes;
		parts[last].len += BLOCK_SIZE;
		head[AT_ENDS] |= b->ends;
		chain__set_state(b, l, CHAIN_SENT);
		chain__check_spent(ch, b);
	}
	CHECK(count > 0);
	l->recent_bytes += (uint64_t)count * BLOCK_SIZE;
	*(first.is_direct ? &ch->stats.direct : &ch->stats.routed) += count;
	ch->io->send(ch->ctx, l->node, KV_NODE_BLOCKS, parts, last + 1,
		     first.block->batch->kept.memory);
	l->blocks_end = ch->io->sent(ch->ctx, l->node);
	if (chain__is_far(l))
		ch->calls_due_ns = 0;
}

/* If only other frames wait on the connection, blocks may add as many bytes. Otherwise a stream of
 * small writes would starve them. Returns the sum, or 0. */
static size_t fair_limit(const struct kv_chain *ch, const struct chain_link *l)
{
	size_t unsent = ch->io->unsent(ch->ctx, l->node);

	if (unsent == KV_CHAIN_DOWN || ch->io->sent(ch->ctx, l->node) < l->blocks_end + unsent)
		return 0;
	return 2 * unsent;
}

static void send_blocks(struct kv_chain *ch, struct chain_link *l, uint64_t now_ns)
{
	size_t fair = fair_limit(ch, l);

	while (!TAILQ_EMPTY(&l->queue)) {
		uint64_t idle_ns = now_ns - l->sent_ns;
		uint64_t recent = l->recent_bytes * RECENT_NS / (RECENT_NS + idle_ns);

		if (now_ns - TAILQ_FIRST(&l->queue)->block->batch->born_ns >= BACKLOG_NS)
			ch->backlog_until_ns = now_ns + BACKLOG_KEEP_NS;
		if (ch->io->unsent(ch->ctx, l->node) > u64_max(recent / UNSENT_SHARE, fair)) {
			chain__wake_by(ch,
				       now_ns + u64_min(RETRY_NS_MIN + idle_ns / 2, RETRY_NS_MAX));
			return;
		}
		l->recent_bytes = recent;
		l->sent_ns = now_ns;
		send_frame(ch, l);
	}
}

void chain__link_turn(struct kv_chain *ch, struct chain_link *l)
{
	const struct slice ids = buf_slice(&l->haves);
	uint64_t now;

	if (ids.len == 0 && TAILQ_EMPTY(&l->queue))
		return;
	now = chain__now(ch);
	if (ids.len > 0 && now >= l->haves_due_ns) {
		ch->io->send(ch->ctx, l->node, KV_NODE_HAVE, &ids, 1, NULL);
		buf_reset(&l->haves);
	} else if (ids.len > 0) {
		chain__wake_by(ch, l->haves_due_ns);
	}
	send_blocks(ch, l, now);
}

/* ---- receiving ---- */

static bool decode_route(const uint8_t *at, struct chain_route *route)
{
	for (uint32_t i = 0; i < GROUP_REPLICAS_MAX; i++) {
		uint16_t node = be16_get(at + i * sizeof(node));

		route->nodes[i] = node;
		if (node && (node >= NODES_MAX || chain__place(route, node) != i))
			return false;
	}
	return true;
}

/* Tells the leader, and the relays before @from, which may lead next. @from knows what it has sent,
 * and later nodes read the route. */
static void confirm(struct kv_chain *ch, const struct chain_block *b,
		    const struct chain_route *route, uint32_t from)
{
	uint64_t now = chain__now(ch), told = u64_max(chain__place(route, from), 1);

	for (uint32_t i = 0; i < told; i++) {
		struct chain_link *l = chain__link(ch, route->nodes[i]);

		if (l->haves.len == 0) {
			buf_reset(&l->haves); /* it may have lacked memory */
			l->haves_due_ns = now + HAVE_NS;
		}
		if (i == 0 && b->ends)
			l->haves_due_ns = now;
		buf_add_be64(&l->haves, b->id);
	}
}

int chain__hear_blocks(struct kv_chain *ch, uint32_t from, const struct kv_chain_frame *f)
{
	const uint8_t *head = f->body.p;
	struct chain_route route = {{0}};
	struct chain_batch *batch;

	if (f->body.len < HEAD_SIZE || !kv_push_is_valid(be64_get(head), f->body.len - HEAD_SIZE) ||
	    head[AT_ENDS] > 1 || !decode_route(head + AT_ROUTE, &route) ||
	    chain__place(&route, ch->self) == GROUP_REPLICAS_MAX ||
	    chain__place(&route, ch->self) < chain__place(&route, from))
		return ERR_PROTO;
	batch = chain__batch_new(ch, f, (uint32_t)(f->body.len / BLOCK_SIZE));
	if (!batch)
		return 0;
	for (uint32_t i = 0; i < batch->capacity; i++) {
		uint64_t id = be64_get(head) + i;
		struct chain_block *b = chain__block(ch, id);

		if (!b)
			b = chain__block_add(ch, batch, HEAD_SIZE + i * BLOCK_SIZE, id);
		b->ends |= head[AT_ENDS] && i + 1 == batch->capacity;
		confirm(ch, b, &route, from);
		chain__forward(ch, b, &route);
	}
	if (batch->count == 0)
		chain__batch_free(ch, batch);
	return 0;
}

static void hear_have(struct chain_link *l, struct chain_block *b, uint64_t now_ns)
{
	if (chain__state(b, l) < CHAIN_SENT) {
		l->relayed_ns = now_ns;
		l->relayed_born_ns = u64_max(l->relayed_born_ns, b->batch->born_ns);
	}
	chain__set_state(b, l, CHAIN_HAD);
}

/* A LACK of a block that is still on its way only says that a message has overtaken it. */
int chain__hear_ids(struct kv_chain *ch, uint32_t from, const struct kv_chain_frame *f)
{
	struct chain_link *l = chain__link(ch, from);
	uint64_t now = chain__now(ch);

	if (f->body.len % sizeof(uint64_t) != 0)
		return ERR_PROTO;
	ch->calls_due_ns = 0;
	for (size_t at = 0; at < f->body.len; at += sizeof(uint64_t)) {
		struct chain_block *b = chain__block(ch, be64_get(f->body.p + at));

		if (b && f->type == KV_NODE_HAVE)
			hear_have(l, b, now);
		else if (b && chain__state(b, l) >= CHAIN_SENT)
			chain__set_state(b, l, CHAIN_NONE);
	}
	return 0;
}
