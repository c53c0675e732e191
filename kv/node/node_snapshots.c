/* While a node leads meta at level 3, a fiber of it takes and drops snapshots (kv/snapshots.h). */
#include "kv/node/node_internal.h"

static bool is_in_office(const struct kv_node *n)
{
	return !n->stopping && n->roster.level >= KV_LEVEL_LARGE &&
	       kv_replica_serving(n->list[0]->replica);
}

static void keep_main(struct kv_node *n, struct kv_client *c)
{
	uint32_t era = n->gate.era; /* its connections must not outlast a close */

	while (is_in_office(n) && era == n->gate.era)
		kv_snaps_keep(c, &n->sessions.snapshots);
	n->sessions.snapshots = (struct kv_snap_keeper){0};
	kv__tend_soon(n);
}

void kv__snapshots_tend(struct kv_node *n)
{
	if (is_in_office(n))
		kv__chore_start(n, &n->sessions.keeper, keep_main);
}
