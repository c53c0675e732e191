/* The bytes and the time that catch-ups, repairs and moves of groups still need. */
#include "base/u64.h"
#include "observe/health/census_judge.h"
#include "observe/health/status_size.h"

static uint64_t lag_of(const struct census *c, uint32_t node, uint32_t group)
{
	uint32_t leader = kv_survey_leader(&c->survey, &c->roster, group);
	const struct kv_group_report *lead = kv_survey_replica(&c->survey, leader, group);
	uint64_t own = kv_report_group(c->survey.of[node], group)->commit;

	return u64_max(lead ? lead->commit : c->log_start[group], own + 1) - own;
}

/* A patch has a known size only once it runs. The running ones stand for those that wait. */
static uint64_t bytes_per_slot(const struct census *c, uint32_t node)
{
	uint64_t bytes = 0, slots = 0;

	for (uint32_t i = 0; i < c->roster.group_count; i++) {
		const struct kv_group_report *x = kv_survey_replica(&c->survey, node, i);

		if (x && x->copied + x->to_copy > 0 && census_is_behind(c, node, i)) {
			bytes += x->copied + x->to_copy;
			slots += lag_of(c, node, i);
		}
	}
	return slots ? bytes / slots + 1 : 0;
}

static void add_node(const struct census *c, uint32_t node, struct census_backlog *b)
{
	uint64_t per_slot = bytes_per_slot(c, node);

	for (uint32_t i = 0; i < c->roster.group_count; i++) {
		const struct kv_group_report *x = kv_report_group(c->survey.of[node], i);
		uint64_t whole;

		if (!kv_roster_places(&c->roster.groups[i], node))
			continue;
		whole = census_group_bytes(c, i);
		if (x->to_copy > 0 || x->copy_rate > 0) {
			b->bytes += x->to_copy;
			b->rate += x->copy_rate;
		} else if (x->holds != KV_HOLDS_STATE || x->repair) {
			b->bytes += whole - u64_min(whole, x->copied);
		} else if (census_is_behind(c, node, i)) {
			b->bytes += per_slot ? u64_min(whole, per_slot * lag_of(c, node, i)) : whole;
		}
	}
}

/* The controller moves the groups of a leaving node a few at a time. */
static uint64_t bytes_to_leave(const struct census *c, uint32_t node)
{
	uint64_t bytes = 0;

	for (uint32_t i = 0; i < c->roster.group_count; i++) {
		const struct kv_roster_group *g = &c->roster.groups[i];

		if (kv_members_have(&g->members, node) && g->target.count == 0)
			bytes += census_group_bytes(c, i);
	}
	return bytes;
}

struct census_backlog census_backlog(const struct census *c, uint32_t node)
{
	const struct kv_roster *r = &c->roster;
	struct census_backlog b = {0};
	uint64_t leaving = 0;
	uint32_t active = 0;

	for (const struct kv_roster_node *n = r->nodes; n < r->nodes + r->node_count; n++) {
		const struct kv_report *report = c->survey.of[n->id];

		if (report && !report->fenced && (!node || n->id == node))
			add_node(c, n->id, &b);
		active += report && n->state == KV_NODE_ACTIVE;
		if (!node && n->state != KV_NODE_ACTIVE)
			leaving += bytes_to_leave(c, n->id);
	}
	if (b.bytes > 0 || active >= r->replicas) /* otherwise those groups have nowhere to go */
		b.bytes += leaving;
	b.seconds = b.rate && b.bytes ? (b.bytes - 1) / b.rate + 1 : 0;
	return b;
}

void census_tell_backlog(struct census_backlog b, struct msg *m)
{
	unsigned long long seconds = b.seconds;
	char size[16];

	if (b.bytes == 0)
		return;
	status_size(size, b.bytes);
	msg_add(m, "%s%s%s left to copy", m->text[0] ? "; " : "", seconds ? "" : "up to ", size);
	if (seconds >= 7200)
		msg_add(m, ", about %llu h", (seconds + 1800) / 3600);
	else if (seconds >= 120)
		msg_add(m, ", about %llu min", (seconds + 30) / 60);
	else if (seconds > 0)
		msg_add(m, ", about %llu s", seconds);
}
