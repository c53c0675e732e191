/* Requests that wait until a majority has their blocks (README.md, "Requests"). */
#include "base/check.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/chain/chain_internal.h"

#define RACE_NS	   (10 * NS_PER_MS) /* beyond twice the usual wait */
#define STUCK_NS   (2 * NS_PER_S)
#define USUAL_FADE 8u  /* each request takes one part in so many off the usual wait */
#define RACE_EVERY 64u /* requests: the usual wait may be that of a slow front */

struct chain_call {
	TAILQ_ENTRY(chain_call) link;
	struct kv_chain_frame frame; /* whole, with a reference: it needs no block of the store */
	struct buf pieces;
	uint32_t group;
	uint32_t missing; /* the fewest copies so far */
	uint64_t born_ns, progress_ns;
	uint64_t race_ns; /* its beginning; or 0 */
};

struct standing {
	struct chain_order order;
	uint32_t missing[GROUP_REPLICAS_MAX]; /* blocks, by place in the order */
	uint32_t complete;		      /* followers that miss none */
};

static size_t size_of(const struct chain_call *c)
{
	return sizeof(*c) + c->frame.memory->buf.cap + c->pieces.cap;
}

void chain__call_add(struct kv_chain *ch, const struct kv_chain_frame *f, uint32_t group,
		     struct buf *pieces)
{
	struct chain_call *c = mem_must_alloc(sizeof(*c));

	c->frame = *f;
	(void)counted_ref(f->memory);
	buf_move(&c->pieces, pieces);
	c->group = group;
	c->missing = UINT32_MAX;
	c->born_ns = chain__now(ch);
	ch->call_bytes += size_of(c);
	TAILQ_INSERT_TAIL(&ch->calls, c, link);
	chain__wake_by(ch, c->born_ns);
}

static void call_free(struct kv_chain *ch, struct chain_call *c)
{
	CHECK(ch->call_bytes >= size_of(c));
	ch->call_bytes -= size_of(c);
	TAILQ_REMOVE(&ch->calls, c, link);
	counted_unref(c->frame.memory);
	buf_release(&c->pieces);
	mem_free(c);
}

void chain__calls_drop(struct kv_chain *ch, uint64_t conn)
{
	struct chain_call *c, *next;

	TAILQ_FOREACH_SAFE(c, &ch->calls, link, next)
		if (conn == 0 || c->frame.conn == conn)
			call_free(ch, c);
}

/* Should the follower at @place get @b from the leader, whatever its relay does? */
static bool goes_direct(const struct chain_call *c, const struct chain_order *order, uint32_t place,
			const struct chain_block *b)
{
	const struct chain_link *l = order->links[place];

	if (place >= order->front)
		return c->race_ns != 0;
	if (c->race_ns && order->count < 2 * order->front) /* the others are too few to win */
		return true;
	return place == 0 || chain__is_far(l) || chain__state(b, l) == CHAIN_NONE ||
	       memcmp(b->route.nodes, order->route.nodes, (place + 2) * sizeof(uint16_t)) != 0;
}

/* Also sends the blocks that go directly. */
static struct standing chase(struct kv_chain *ch, const struct chain_call *c)
{
	struct standing s = {.order = chain__order(ch, c->group)};
	struct slice rest = buf_slice(&c->pieces);
	struct chain_block *b;

	while ((b = chain__next_block(ch, &rest)) != NULL) {
		for (uint32_t i = 0; i < s.order.count; i++) {
			struct chain_link *l = s.order.links[i];
			bool needs_no_have = i < s.order.front && chain__is_far(l);

			s.missing[i] +=
				chain__state(b, l) < (needs_no_have ? CHAIN_SENT : CHAIN_HAD);
			if (goes_direct(c, &s.order, i, b))
				chain__send_direct(ch, b, l);
		}
	}
	for (uint32_t i = 0; i < s.order.count; i++)
		s.complete += s.missing[i] == 0;
	return s;
}

static void note_progress(struct chain_call *c, const struct standing *s, uint64_t now_ns)
{
	uint32_t missing = 0;

	for (uint32_t i = 0; i < s->order.count; i++)
		missing += s->missing[i];
	if (missing >= c->missing)
		return;
	c->missing = missing;
	c->progress_ns = now_ns;
}

/* The wait before a lost race must not count as usual: each race would then begin later than the
 * last. */
static void learn_from(struct kv_chain *ch, const struct chain_call *c, const struct standing *s)
{
	uint64_t now = chain__now(ch), usual = ch->usual_wait_ns;
	bool front_lost = false;

	for (uint32_t i = 0; c->race_ns && i < s->order.front; i++) {
		if (s->missing[i] == 0)
			continue;
		s->order.links[i]->lost_ns = now;
		front_lost = true;
	}
	ch->stats.races += front_lost;
	ch->admitted++;
	if (c->race_ns)
		ch->usual_wait_ns = (now - c->race_ns) / 2 + (front_lost ? 0 : usual);
	else
		ch->usual_wait_ns = u64_max(now - c->born_ns, usual - usual / USUAL_FADE);
}

static uint64_t patience_ns(const struct kv_chain *ch)
{
	return (ch->admitted + 1) % RACE_EVERY == 0 ? 0 : 2 * ch->usual_wait_ns + RACE_NS;
}

/* The blocks of a request wait behind those of older ones. So their progress counts for it, and it
 * awaits the result of their race. */
void chain__calls_turn(struct kv_chain *ch)
{
	uint64_t now = chain__now(ch), progress_ns = 0;
	struct chain_call *c, *next;
	bool has_race = false;

	TAILQ_FOREACH_SAFE(c, &ch->calls, link, next) {
		const struct standing s = chase(ch, c);
		bool has_majority = s.complete >= s.order.front;

		note_progress(c, &s, now);
		progress_ns = c->progress_ns = u64_max(c->progress_ns, progress_ns);
		if (has_majority && s.order.count > 0)
			learn_from(ch, c, &s);
		if (has_majority || now - progress_ns >= STUCK_NS) {
			chain__sign(ch, buf_slice(&c->pieces), c->frame.body);
			ch->io->deliver(ch->ctx, &c->frame);
			call_free(ch, c);
			continue;
		}
		if (!has_race && !c->race_ns && now - c->born_ns >= patience_ns(ch)) {
			c->race_ns = now;
			(void)chase(ch, c);
		}
		has_race |= c->race_ns != 0;
		chain__wake_by(ch, now + CHAIN_TICK_NS);
	}
}
