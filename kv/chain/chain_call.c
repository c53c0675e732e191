/* Requests that wait until a majority has their blocks (README.md, "Requests"). */
#include "base/check.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/chain/chain_internal.h"

#define RACE_NS	   (10 * NS_PER_MS) /* beyond twice the usual wait */
#define PAUSE_NS   (50 * NS_PER_MS) /* without progress, beyond the usual wait */
#define STUCK_NS   (2 * NS_PER_S)
#define USUAL_FADE 8u  /* each request takes one part in so many off the usual wait */
#define RACE_EVERY 64u /* requests: the usual wait may be that of a slow front */

struct chain_call {
	TAILQ_ENTRY(chain_call) link;
	struct kv_chain_frame frame; /* whole, with a reference, until it is admitted */
	struct buf pieces;
	size_t size;
	uint32_t group;
	bool is_admitted; /* it stays until a far front has confirmed, and may race meanwhile */
	uint32_t missing; /* the fewest copies so far */
	uint64_t born_ns, progress_ns;
	uint64_t round_trip_ns; /* of the front: so much of the usual wait follows the admission */
	uint64_t race_ns;	/* its beginning; or 0 */
	bool is_overtaken;	/* a rival has all blocks, and the first follower has not */
};

struct standing {
	struct chain_order order;
	uint32_t missing[GROUP_REPLICAS_MAX]; /* blocks, by place in the order */
	uint32_t complete;		      /* followers that miss none */
	uint32_t ready; /* those, and far ones of the front to which all are sent */
};

void chain__call_add(struct kv_chain *ch, const struct kv_chain_frame *f, uint32_t group,
		     struct buf *pieces)
{
	struct chain_call *c = mem_must_alloc(sizeof(*c));

	CHECK(group < GROUPS_MAX);
	c->frame = *f;
	(void)counted_ref(f->memory);
	buf_move(&c->pieces, pieces);
	c->group = group;
	c->missing = UINT32_MAX;
	c->born_ns = chain__now(ch);
	c->size = sizeof(*c) + f->memory->buf.cap + c->pieces.cap;
	ch->call_bytes += c->size;
	TAILQ_INSERT_TAIL(&ch->calls, c, link);
	chain__sign(ch, buf_slice(&c->pieces), f->body);
	ch->calls_due_ns = 0;
	chain__wake_by(ch, c->born_ns);
	if (ch->call_bytes > KV_CHAIN_HELD_BYTES_MAX)
		chain__calls_turn(ch);
}

static void call_free(struct kv_chain *ch, struct chain_call *c)
{
	CHECK(ch->call_bytes >= c->size);
	ch->call_bytes -= c->size;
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

/* Are the followers behind the front enough to win a race? */
static bool has_rivals(const struct chain_order *order)
{
	return order->count >= 2 * order->front;
}

/* Should the follower at @place get @b from the leader, whatever its relay does? */
static bool goes_direct(const struct chain_call *c, const struct chain_order *order, uint32_t place,
			const struct chain_block *b)
{
	const struct chain_link *l = order->links[place];

	if (place >= order->front)
		return c->race_ns != 0;
	if (c->race_ns && (c->is_overtaken || !has_rivals(order)))
		return true;
	return place == 0 || chain__is_far(l) || chain__state(b, l) == CHAIN_NONE ||
	       memcmp(b->route.nodes, order->route.nodes, (place + 2) * sizeof(uint16_t)) != 0;
}

/* Also sends the blocks that go directly. */
static struct standing chase(struct kv_chain *ch, const struct chain_call *c)
{
	struct standing s = {.order = chain__order(ch, c->group)};
	struct slice rest = buf_slice(&c->pieces);
	uint32_t unsent[GROUP_REPLICAS_MAX] = {0};
	struct chain_block *b;

	while ((b = chain__next_block(ch, &rest)) != NULL) {
		for (uint32_t i = 0; i < s.order.count; i++) {
			struct chain_link *l = s.order.links[i];

			s.missing[i] += chain__state(b, l) < CHAIN_HAD;
			unsent[i] += chain__state(b, l) < CHAIN_SENT;
			if (goes_direct(c, &s.order, i, b))
				chain__send_direct(ch, b, l);
		}
	}
	for (uint32_t i = 0; i < s.order.count; i++) {
		bool needs_no_have = i < s.order.front && chain__is_far(s.order.links[i]);

		s.complete += s.missing[i] == 0;
		s.ready += (needs_no_have ? unsent[i] : s.missing[i]) == 0;
	}
	return s;
}

static void note_progress(struct chain_call *c, const struct standing *s, uint64_t now_ns)
{
	uint32_t missing = 0;

	for (uint32_t i = 0; i < s->order.count; i++) {
		missing += s->missing[i];
		c->is_overtaken |= s->missing[i] == 0 && s->missing[0] > 0;
	}
	if (missing >= c->missing)
		return;
	c->missing = missing;
	c->progress_ns = now_ns;
}

/* The wait before a race that has helped must not count as usual: each race would then begin later
 * than the last. */
static void learn_from(struct kv_chain *ch, const struct chain_call *c, const struct standing *s)
{
	uint64_t now = chain__now(ch), usual = ch->usual_wait_ns[c->group];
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
		ch->usual_wait_ns[c->group] =
			(now - c->race_ns) / 2 + (front_lost || !has_rivals(&s->order) ? 0 : usual);
	else
		ch->usual_wait_ns[c->group] = u64_max(now - c->born_ns, usual - usual / USUAL_FADE);
}

static bool is_late(const struct kv_chain *ch, const struct chain_call *c, uint64_t now_ns)
{
	uint64_t usual = ch->usual_wait_ns[c->group];

	if (!c->is_admitted)
		usual -= u64_min(usual, c->round_trip_ns);
	return (ch->admitted + 1) % RACE_EVERY == 0 || now_ns - c->born_ns >= 2 * usual + RACE_NS ||
	       now_ns - c->progress_ns >= u64_min(usual + PAUSE_NS, STUCK_NS / 2);
}

/* Its messages will carry the blocks that have not left. */
static void give_up(struct kv_chain *ch, const struct chain_call *c,
		    const struct chain_order *order)
{
	struct slice rest = buf_slice(&c->pieces);
	struct chain_block *b;

	while ((b = chain__next_block(ch, &rest)) != NULL)
		for (uint32_t i = 0; i < order->count; i++)
			if (chain__state(b, order->links[i]) < CHAIN_SENT)
				chain__set_state(b, order->links[i], CHAIN_NONE);
}

/* Admits the request if its time has come. True: nothing is left to wait for. */
static bool advance(struct kv_chain *ch, struct chain_call *c, const struct standing *s,
		    uint64_t now_ns)
{
	bool is_over = true;

	note_progress(c, s, now_ns);
	if (s->order.front > 0)
		c->round_trip_ns = s->order.links[s->order.front - 1]->round_trip_ns;
	if (s->complete >= s->order.front)
		learn_from(ch, c, s);
	else if (now_ns - c->progress_ns >= STUCK_NS)
		give_up(ch, c, &s->order);
	else
		is_over = ch->call_bytes > KV_CHAIN_HELD_BYTES_MAX;
	if (!c->is_admitted && (is_over || s->ready >= s->order.front)) {
		c->is_admitted = true;
		/* A later write of the same keys may have taken the signatures. */
		chain__sign(ch, buf_slice(&c->pieces), c->frame.body);
		ch->io->deliver(ch->ctx, &c->frame);
		counted_unref(c->frame.memory);
		c->frame = (struct kv_chain_frame){.conn = c->frame.conn};
	}
	return is_over;
}

/* The blocks of a request wait behind those of older ones for the same follower. So their progress
 * counts for it, and it awaits the result of their race. */
static void call_turn(struct kv_chain *ch, struct chain_call *c, uint64_t now_ns)
{
	const struct standing s = chase(ch, c);
	struct chain_elders none = {0};
	struct chain_elders *elders = s.order.count > 0 ? &s.order.links[0]->elders : &none;
	bool is_over;

	c->progress_ns = u64_max(c->progress_ns, elders->progress_ns);
	is_over = advance(ch, c, &s, now_ns);
	elders->progress_ns = c->progress_ns;
	if (is_over) {
		call_free(ch, c);
		return;
	}
	if (!elders->has_race && !c->race_ns && is_late(ch, c, now_ns))
		c->race_ns = now_ns;
	if (c->race_ns) {
		elders->has_race = true;
		(void)chase(ch, c);
	}
}

void chain__calls_turn(struct kv_chain *ch)
{
	uint64_t now = chain__now(ch);
	struct chain_call *c, *next;
	struct chain_link *l;

	SLIST_FOREACH(l, &ch->links, link)
		l->elders = (struct chain_elders){0};
	TAILQ_FOREACH_SAFE(c, &ch->calls, link, next)
		call_turn(ch, c, now);
	ch->calls_due_ns = now + CHAIN_TICK_NS;
}
