#include "kv/node/status/node_mirrors.h"

#include <stdio.h>

#include "base/bytes.h"
#include "base/u64.h"
#include "kv/node/node_internal.h"
#include "kv/site.h"

const struct kv_sites *kv_node_sites(struct kv_node *n)
{
	if (n->group_count == 0 || !kv_replica_serving(n->list[0]->replica))
		return NULL;
	return n->sessions.snapshots.sites;
}

static bool find_standby(struct kv_node *n, uint32_t index, struct kv_follower *out)
{
	const struct kv_sites *s = kv_node_sites(n);

	if (s && kv_site_is_standby(&s->own)) {
		*out = (struct kv_follower){.every_ns = s->own.every_ns,
					    .since_ns = s->own.since_ns,
					    .base_time_ns = s->own.base.time_ns};
		memcpy(out->store, n->layout.cluster, sizeof(out->store));
		return index == 0 && (out->since_ns || out->base_time_ns);
	}
	if (!s || index >= s->followers.count)
		return false;
	*out = s->followers.items[index];
	return true;
}

bool kv_node_mirror_lag(struct kv_node *n, uint32_t index, struct kv_mirror_lag *out)
{
	uint64_t now_ns = env_wall_ns(n->env);
	struct kv_follower f;

	if (!find_standby(n, index, &f))
		return false;
	*out = (struct kv_mirror_lag){.has_step = f.base_time_ns != 0,
				      .base_dropped = f.dropped_ns != 0,
				      .every_ns = f.every_ns};
	out->lag_ns = now_ns - u64_min(now_ns, out->has_step ? f.base_time_ns : f.since_ns);
	snprintf(out->standby, sizeof(out->standby), "%08x", be32_get(f.store));
	return true;
}

void kv_node_mirror_metrics(struct kv_node *n, struct metrics *m)
{
	struct kv_mirror_lag l;

	for (uint32_t i = 0; kv_node_mirror_lag(n, i, &l); i++) {
		metrics_put_seconds(m, METRIC_mirror_lag_seconds, l.standby,
				    metric_seconds(l.lag_ns));
		metrics_put_seconds(m, METRIC_mirror_interval_seconds, l.standby,
				    metric_seconds(l.every_ns));
	}
}
