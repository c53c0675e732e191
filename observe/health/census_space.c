/* What the nodes' disks and accounts of space mean. */
#include "observe/health/census_judge.h"

#define FULL_BYTES (8u << 20) /* writable; leaders share it, so writes of 1 MiB begin to fail */

uint32_t census_full_percent(const struct kv_report *r)
{
	if (r->disk_free >= r->disk_total)
		return 0;
	return 100 - (uint32_t)(100 * (double)r->disk_free / (double)r->disk_total);
}

uint64_t census_writable(const struct kv_report *r)
{
	return r->account.exhausted ? 0 : kv_account_free(&r->account);
}

bool census_is_full(const struct census *c, uint32_t id)
{
	const struct kv_report *r = c->survey.of[id];

	return r && r->account.known && !r->account.freeing && census_writable(r) < FULL_BYTES &&
	       census_share(c, id).replicas > 0;
}

bool census_counts_as_down(const struct census *c, uint32_t id, uint32_t group)
{
	return id < NODES_MAX && group < GROUPS_MAX && c->survey.of[id] &&
	       kv_account_is_down(&c->survey.of[id]->account, group);
}

bool census_tell_down(const struct census *c, uint32_t id, struct msg *m)
{
	uint32_t behind[GROUPS_MAX], count = 0;
	char ranges[64];

	if (c->survey.of[id] && c->survey.of[id]->account.exhausted) {
		msg_add(m, "counts as down");
		return true;
	}
	for (uint32_t i = 0; i < c->roster.group_count; i++)
		if (kv_members_have(&c->roster.groups[i].members, id) && census_counts_as_down(c, id, i))
			behind[count++] = i;
	if (count == 0)
		return false;
	reach_ranges(behind, count, ranges, sizeof(ranges));
	msg_add(m, "cannot catch up and counts as down in group%s %s", count == 1 ? "" : "s", ranges);
	return true;
}
