/* The order in which a group's followers get its blocks (README.md, "Routes"). */
#include <stdlib.h>

#include "base/check.h"
#include "base/u64.h"
#include "kv/chain/chain_internal.h"

#define SILENT_NS  (500 * NS_PER_MS)
#define FAR_NS	   (2 * NS_PER_MS)
#define LOST_NS	   (10 * NS_PER_S)
#define MEASURE_NS (1 * NS_PER_S)
#define LAG_BYTES  (KV_CHAIN_BYTES_MAX / 2) /* new blocks would be gone before it needs them */

enum { BY_LAG, BY_RECENT_LOSS, BY_DISTANCE, BY_LOSS, BY_RING, CRITERIA };

struct candidate {
	struct chain_link *link;
	uint64_t rank[CRITERIA]; /* the lower, the earlier */
};

uint32_t chain__place(const struct chain_route *r, uint32_t node)
{
	for (uint32_t i = 0; i < GROUP_REPLICAS_MAX && r->nodes[i]; i++)
		if (r->nodes[i] == node)
			return i;
	return GROUP_REPLICAS_MAX;
}

bool chain__is_far(const struct chain_link *l)
{
	return l->round_trip_ns >= FAR_NS;
}

static struct candidate rank(struct kv_chain *ch, const struct kv_chain_peer *f)
{
	struct chain_link *l = chain__link(ch, f->node);
	uint64_t now = chain__now(ch);

	if (now >= l->measure_ns) {
		l->round_trip_ns = ch->io->round_trip_ns(ch->ctx, l->node);
		l->measure_ns = now + MEASURE_NS;
	}
	return (struct candidate){l,
				  {[BY_LAG] = f->lag_bytes,
				   [BY_RECENT_LOSS] = now - l->lost_ns < LOST_NS ? l->lost_ns : 0,
				   [BY_DISTANCE] = l->round_trip_ns / FAR_NS,
				   [BY_LOSS] = l->lost_ns,
				   [BY_RING] = (l->node + NODES_MAX - ch->self) % NODES_MAX}};
}

static int compare(const void *left, const void *right)
{
	const struct candidate *a = left, *b = right;

	for (unsigned i = 0; i < CRITERIA; i++)
		if (a->rank[i] != b->rank[i])
			return a->rank[i] < b->rank[i] ? -1 : 1;
	return 0;
}

struct chain_order chain__order(struct kv_chain *ch, uint32_t group)
{
	struct kv_chain_peer followers[GROUP_REPLICAS_MAX];
	struct candidate up[GROUP_REPLICAS_MAX];
	struct chain_order order = {.route = {{(uint16_t)ch->self}}};
	uint32_t all = ch->io->followers(ch->ctx, group, followers), count = 0, hops = 0;
	uint64_t least_lag = UINT64_MAX;
	bool has_wire = false;

	CHECK(ch->self != 0 && all < GROUP_REPLICAS_MAX);
	for (const struct kv_chain_peer *f = followers; f < followers + all; f++) {
		if (f->silent_ns >= SILENT_NS || !chain__is_up(ch, f->node))
			continue;
		up[count] = rank(ch, f);
		has_wire |= up[count++].link->round_trip_ns > 0;
		least_lag = u64_min(least_lag, f->lag_bytes);
	}
	if (!has_wire || 2 * count < all)
		return order;
	for (uint32_t i = 0; i < count; i++)
		up[i].rank[BY_LAG] = up[i].rank[BY_LAG] - least_lag >= LAG_BYTES;
	qsort(up, count, sizeof(up[0]), compare);
	order.front = (all + 1) / 2;
	for (uint32_t i = 0; i < count && (i < order.front || !up[i].rank[BY_LAG]); i++) {
		order.links[order.count++] = up[i].link;
		if (i == 0 || i >= order.front || !chain__is_far(up[i].link)) /* else: directly */
			order.route.nodes[++hops] = (uint16_t)up[i].link->node;
	}
	return order;
}
