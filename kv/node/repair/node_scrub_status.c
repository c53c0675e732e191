/* What a node tells about scrubs: log lines, vitals, metrics. The leader speaks for a group. */
#include <stdio.h>

#include "base/logger.h"
#include "kv/node/node_internal.h"
#include "kv/node/status/node_vitals.h"
#include "kv/replica/scrubber.h"

#define OVERDUE_INTERVALS 2u
#define OVERDUE_NS_MIN	  (60 * NS_PER_S) /* with a short interval, a scrub takes most of the time */

static void log_note(struct node_group *g, const struct kv_scrub_note *was,
		     const struct kv_scrub_note *is)
{
	const char *fault = kv_scrub_fault_text(is->fault);

	if (was && was->fault == is->fault && was->outcome == is->outcome)
		return;
	if (kv_scrub_note_is_damage(is) && !(was && kv_scrub_note_is_damage(was)))
		g->node->scrub.findings++;
	if (is->fault == KV_SCRUB_ABSENT)
		log_warn("group=%u: scrub: the copy on node %u %s", g->id, is->node, fault);
	else if (is->outcome == KV_SCRUB_REPAIRED)
		log_info("group=%u: scrub: the copy on node %u is repaired", g->id, is->node);
	else if (is->outcome != KV_SCRUB_REPAIRING)
		log_error("group=%u: scrub: the copy on node %u %s; %s", g->id, is->node, fault,
			  is->outcome == KV_SCRUB_LEFT ? "it cannot be repaired now, and goes on serving"
						       : "it stops for its repair");
}

/* Notes keep their places during a scrub. */
void kv__scrub_log(struct node_group *g, const struct kv_scrub *was, const struct kv_scrub *is)
{
	for (uint32_t i = 0; i < is->note_count; i++)
		log_note(g, i < was->note_count ? &was->notes[i] : NULL, &is->notes[i]);
	if (was->running && !is->running)
		log_info("group=%u: scrub %llu has ended: %llu bytes checked", g->id,
			 (unsigned long long)is->number, (unsigned long long)is->bytes);
}

static const struct kv_scrub *record_of(const struct node_group *g)
{
	return g->scrub.scrubber && kv_replica_serving(g->replica) ? &g->scrub.scrubber->record : NULL;
}

static uint64_t age_ns(const struct kv_node *n, const struct kv_scrub *r)
{
	uint64_t now = env_wall_ns(n->env), since = r->complete_ns ? r->complete_ns : r->first_ns;

	return since && now > since ? now - since : 0;
}

struct kv_scrub_vitals kv_node_scrub_vitals(struct kv_node *n)
{
	struct kv_scrub_vitals v = {0};

	for (uint32_t i = 0; i < n->group_count; i++) {
		const struct kv_scrub *r = record_of(n->list[i]);

		if (!r)
			continue;
		v.running += r->running;
		v.incomplete += r->complete_ns == 0;
		v.complete += r->complete_ns != 0;
		if (r->complete_ns && age_ns(n, r) > v.complete_age_ns)
			v.complete_age_ns = age_ns(n, r);
		if (age_ns(n, r) > v.age_ns) {
			v.age_ns = age_ns(n, r);
			v.age_group = i;
		}
		if (kv_scrub_damaged(r)) {
			v.damaged_node = kv_scrub_damaged(r);
			v.damaged_group = i;
		}
	}
	v.overdue = n->cfg.scrub_interval_ns > 0 && v.age_ns > OVERDUE_NS_MIN &&
		    v.age_ns / OVERDUE_INTERVALS > n->cfg.scrub_interval_ns;
	return v;
}

void kv__scrub_metrics(struct kv_node *n, struct metrics *m)
{
	metrics_put(m, METRIC_scrub_read_bytes, NULL, NULL, n->scrub.read_bytes);
	metrics_put(m, METRIC_scrub_findings, NULL, NULL, n->scrub.findings);
	metrics_put_seconds(m, METRIC_scrub_interval_seconds, NULL,
			    metric_seconds(n->cfg.scrub_interval_ns));
	for (uint32_t i = 0; i < n->group_count; i++) {
		const struct kv_scrub *r = record_of(n->list[i]);
		char id[12];

		if (!r)
			continue;
		snprintf(id, sizeof(id), "%u", i);
		metrics_put(m, METRIC_group_scrub_running, id, NULL, r->running);
		metrics_put(m, METRIC_group_scrub_damaged, id, NULL, kv_scrub_damaged(r) != 0);
		metrics_put_seconds(m, METRIC_group_scrub_age_seconds, id, metric_seconds(age_ns(n, r)));
	}
}
