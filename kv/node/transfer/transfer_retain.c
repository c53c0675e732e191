/* The groups share one pool of retained log (README.md, "The retained log"). */
#include "base/mem.h"
#include "base/u64.h"
#include "kv/node/transfer/transfer_internal.h"

/* The groups without a receiver keep a quarter of the pool. */
static uint64_t urgent_pool(const struct kv_node *n)
{
	return n->transfer.log_pool / 4 * 3;
}

uint64_t kv__retain_for_transfer(const struct node_group *g)
{
	return u64_max(g->retain_bytes, urgent_pool(g->node) / KV_SNAPSHOT_SOURCES_MAX);
}

/* The bytes of log that a replica at @slot lacks; 0 if the log does not reach it anyway. */
static uint64_t lacked(const struct node_group *g, const struct paxos_status *s, uint64_t slot)
{
	return slot + 1 < s->log_start ? 0 : kv_replica_bytes_from(g->replica, slot + 1);
}

/* Bytes of the pool. @urgent: for the replicas that are catching up now. @wanted: for all. */
static void measure(const struct node_group *g, uint64_t *urgent, uint64_t *wanted)
{
	const struct snapshot_source *source;
	uint64_t absent = 0, live = 0, all;
	struct paxos_status s;

	kv_replica_status(g->replica, env_mono_ns(g->node->env), &s);
	TAILQ_FOREACH(source, &g->node->transfer.sources, link)
		if (source->group == g)
			live = u64_max(live, lacked(g, &s, source->slot));
	for (uint32_t i = 0; s.serving && i < s.member_count; i++) {
		const struct paxos_member_status *m = &s.members[i];
		uint64_t *need = m->silent_ns < INSTALL_NS ? &live : &absent;

		if (m->node != g->node->cfg.id && m->accepted < s.commit)
			*need = u64_max(*need, lacked(g, &s, m->accepted));
	}
	/* After a restart, a member asks again for the last entries that it had accepted. */
	all = u64_min(u64_max(live, absent) + g->retain_bytes,
		      kv_replica_bytes_from(g->replica, s.log_start));
	*urgent = live - u64_min(live, g->move_bytes);
	*wanted = all - u64_min(all, g->move_bytes);
}

static uint64_t sum_below(const uint64_t *lengths, uint32_t count, uint64_t limit)
{
	uint64_t sum = 0;

	for (uint32_t i = 0; i < count; i++)
		sum += u64_min(lengths[i], limit);
	return sum;
}

/* Shortens the longest of @lengths until all fit into @pool. Returns their sum. */
static uint64_t cut_longest(uint64_t *lengths, uint32_t count, uint64_t pool)
{
	uint64_t fits = 0, too_long = pool + 1;

	while (fits + 1 < too_long) {
		uint64_t limit = fits + (too_long - fits) / 2;

		if (sum_below(lengths, count, limit) <= pool)
			fits = limit;
		else
			too_long = limit;
	}
	for (uint32_t i = 0; i < count; i++)
		lengths[i] = u64_min(lengths[i], fits);
	return sum_below(lengths, count, fits);
}

void kv__retain_by_need(struct kv_node *n)
{
	uint32_t count = n->group_count;
	uint64_t *urgent = mem_must_alloc(sizeof(*urgent) * (2 * count + 1)),
		 *rest = urgent + count;
	uint64_t left = n->transfer.log_pool;

	for (uint32_t i = 0; i < count; i++)
		if (n->groups[i])
			measure(n->groups[i], &urgent[i], &rest[i]);
	left -= cut_longest(urgent, count, urgent_pool(n));
	for (uint32_t i = 0; i < count; i++)
		rest[i] -= u64_min(rest[i], urgent[i]);
	(void)cut_longest(rest, count, left);
	for (uint32_t i = 0; i < count; i++) {
		struct node_group *g = n->list[i];

		g->transfer.retained = urgent[i] + rest[i] + g->move_bytes;
		if (g->transfer.retained >= kv_replica_bytes_from(g->replica, 0)) /* it may grow */
			g->transfer.retained = u64_max(g->transfer.retained, g->retain_bytes);
	}
	mem_free(urgent);
	kv__groups_share(n);
}
