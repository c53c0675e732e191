/* Puts the nodes' answers into a census. */
#include "base/err.h"
#include "observe/health/census_judge.h"

int census_use_report(struct census *c, uint32_t id, int err, struct slice answer)
{
	struct kv_report *r = &c->nodes[id].report;

	if (!err)
		err = kv_report_decode(answer, r);
	if (!err && (r->node != id || !kv_report_fits(r, &c->roster))) {
		err = r->group_count ? ERR_IDENTITY : ERR_NOT_READY;
		kv_report_release(r);
	}
	if (!err)
		c->survey.of[id] = r;
	return err;
}

uint64_t census_disk_used(const struct kv_node_status *s)
{
	return s->engine_disk_bytes + s->wal_bytes;
}

void census_use_logs(struct census *c, const struct kv_node_status *s)
{
	for (const struct kv_group_status *g = s->groups; g < s->groups + s->group_count; g++)
		if (g->group < GROUPS_MAX && g->leader && g->log_start > c->log_start[g->group])
			c->log_start[g->group] = g->log_start;
}

void census_use_status(struct census *c, const struct kv_node_status *s)
{
	struct census_node *n = &c->nodes[s->node];

	memcpy(n->version, s->version, sizeof(n->version));
	n->disk_used = census_disk_used(s);
	census_use_logs(c, s);
	for (uint32_t i = 0; i < s->group_count; i++) /* these sizes are newer */
		if (s->groups[i].group < n->report.group_count)
			n->report.groups[s->groups[i].group].bytes = s->groups[i].bytes;
}

void census_drop_reports(struct census *c)
{
	for (uint32_t id = 0; id < NODES_MAX; id++) {
		kv_report_release(&c->nodes[id].report);
		c->survey.of[id] = NULL;
	}
}
