/* Copies that differ, and wait for an operator. */
#include "kv/roster/kept.h"
#include "observe/health/health_internal.h"

static void judge_copy(const struct census *c, uint32_t group, uint32_t node, struct health *h)
{
	if (!kv_is_kept(&c->survey, &c->roster, group, node))
		return;
	health__find(h, HEALTH_WARNING, HEALTH_KEPT_COPY, node,
		     "the copy of group %u on node %u differs, and may be the only right one: check "
		     "it, and if it is wrong, run `paxfs groups discard %u %u`",
		     group, node, group, node);
}

void health__judge_kept(const struct census *c, struct health *h)
{
	for (uint32_t group = 0; group < c->roster.group_count; group++)
		for (uint32_t i = 0; i < c->roster.node_count; i++)
			judge_copy(c, group, c->roster.nodes[i].id, h);
}
