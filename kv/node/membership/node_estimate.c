#include "kv/node/membership/node_estimate.h"

#include "kv/node/node_internal.h"

#define ESTIMATE_NS_MIN (10 * NS_PER_S) /* between estimates of a group that has grown much, */
#define ESTIMATE_NS_MAX (60 * NS_PER_S) /* or changed at all */
#define GROWN_BYTES	(1024u * 1024u)

uint64_t kv__log_bytes(const struct node_group *g)
{
	struct paxos_status s;

	kv_replica_status(g->replica, 0, &s);
	return s.log_bytes;
}

static void estimate(struct node_group *g)
{
	g->estimated_log_bytes = kv__log_bytes(g);
	kv__estimate_size(g);
}

/* How often its interval has passed since the last estimate. */
static uint64_t overdue(const struct node_group *g, uint64_t now_ns)
{
	uint64_t grown = kv__log_bytes(g) - g->estimated_log_bytes;

	if (grown == 0)
		return 0;
	return (now_ns - g->estimated_ns) /
	       (grown > kv__group_bytes(g) / 8 + GROWN_BYTES ? ESTIMATE_NS_MIN : ESTIMATE_NS_MAX);
}

void kv__estimate_round(struct kv_node *n, uint64_t now_ns)
{
	struct node_group *first = NULL;
	uint64_t most = 0;

	for (uint32_t i = 0; i < n->group_count; i++) {
		struct node_group *g = n->groups[i];
		uint64_t times = g && g->estimated_ns ? overdue(g, now_ns) : 0;

		if (g && !g->estimated_ns)
			estimate(g);
		if (times > most) {
			most = times;
			first = g;
		}
	}
	if (first)
		estimate(first);
}

void kv__estimate_choose(struct kv_node *n, uint64_t now_ns, bool *chosen)
{
	for (unsigned count = 0; count < KV_STATUS_ESTIMATES; count++) {
		struct node_group *oldest = NULL;

		for (uint32_t i = 0; i < n->group_count; i++) {
			struct node_group *g = n->groups[i];

			if (g && (!oldest || g->estimated_ns < oldest->estimated_ns))
				oldest = g;
		}
		if (!oldest ||
		    (oldest->estimated_ns && now_ns - oldest->estimated_ns <= KV_ESTIMATE_NS))
			return;
		oldest->estimated_ns = now_ns;
		chosen[oldest->id] = true;
	}
}
