#include "base/check.h"
#include "base/mem.h"
#include "kv/chain/chain_internal.h"
#include "kv/wire.h"

void chain__wake_by(struct kv_chain *ch, uint64_t at_ns)
{
	if (!ch->timer.armed || at_ns < ch->timer.at_ns)
		env_timer_set(ch->env, &ch->timer, at_ns);
}

/* Links come first, because requests and messages may wait only until their blocks are sent. */
static void on_turn(struct env_timer *t)
{
	struct kv_chain *ch = container_of(t, struct kv_chain, timer);
	struct chain_link *l;

	SLIST_FOREACH(l, &ch->links, link) {
		chain__link_turn(ch, l);
		chain__messages_turn(ch, l);
	}
	if (chain__now(ch) >= ch->calls_due_ns)
		chain__calls_turn(ch);
	if (!TAILQ_EMPTY(&ch->calls))
		chain__wake_by(ch, ch->calls_due_ns);
	kv_chain_drop_entry(ch);
	chain__expire(ch);
}

struct kv_chain *kv_chain_new(struct env *env, const struct kv_chain_io *io, void *ctx)
{
	struct kv_chain *ch = mem_must_alloc(sizeof(*ch));

	ch->env = env;
	ch->io = io;
	ch->ctx = ctx;
	ch->timer.fire = on_turn;
	TAILQ_INIT(&ch->batches);
	TAILQ_INIT(&ch->spent);
	TAILQ_INIT(&ch->calls);
	return ch;
}

void kv_chain_set_node(struct kv_chain *ch, uint32_t self)
{
	CHECK(self > 0 && self < NODES_MAX);
	ch->self = self;
}

void kv_chain_free(struct kv_chain *ch)
{
	struct chain_link *l, *next;

	if (!ch)
		return;
	kv_chain_drop_entry(ch);
	chain__calls_drop(ch, 0);
	chain__clients_free(ch);
	while (!TAILQ_EMPTY(&ch->batches))
		chain__batch_free(ch, TAILQ_FIRST(&ch->batches));
	CHECK(ch->block_bytes == 0 && ch->spent_bytes == 0 && ch->call_bytes == 0);
	CHECK(!ch->blocks && !ch->signatures);
	SLIST_FOREACH_SAFE(l, &ch->links, link, next) {
		CHECK(TAILQ_EMPTY(&l->queue));
		chain__messages_drop(l);
		buf_release(&l->haves);
		mem_free(l);
	}
	env_timer_cancel(ch->env, &ch->timer);
	buf_release(&ch->packed);
	mem_free(ch);
}

int kv_chain_hear(struct kv_chain *ch, uint32_t from, const struct kv_chain_frame *f)
{
	CHECK(ch->self != 0 && from != ch->self);
	if (f->type == KV_NODE_PACKED)
		return chain__hear_packed(ch, from, f);
	chain__wake_by(ch, chain__now(ch));
	if (f->type == KV_NODE_BLOCKS)
		return chain__hear_blocks(ch, from, f);
	CHECK(f->type == KV_NODE_HAVE || f->type == KV_NODE_LACK);
	return chain__hear_ids(ch, from, f);
}

struct kv_chain_stats kv_chain_stats(const struct kv_chain *ch)
{
	struct kv_chain_stats stats = ch->stats;
	const struct chain_link *l;

	stats.memory_bytes = ch->block_bytes + ch->call_bytes;
	SLIST_FOREACH(l, &ch->links, link)
		stats.memory_bytes += l->message_bytes;
	stats.has_backlog = chain__now(ch) < ch->backlog_until_ns;
	return stats;
}
