/* The trouble "large-place". The balancer cannot divide a place, so it fills its members' disks. */
#include "observe/health/health_internal.h"
#include "observe/health/status_size.h"

#define DISK_PART 0.25

struct large_place {
	uint32_t group, place, node;
	uint64_t bytes;
	double part; /* of that node's disk */
};

static void keep_worst(const struct census *c, json_t *told, struct large_place *worst)
{
	const struct kv_members *members;
	json_int_t bytes;
	int group, place;

	if (json_unpack(told, "{s:i, s:i, s:I}", "group", &group, "place", &place, "bytes", &bytes))
		return;
	if ((uint32_t)group >= c->roster.group_count)
		return;
	members = &c->roster.groups[group].members;
	for (uint32_t i = 0; i < members->count; i++) {
		const struct kv_report *r = c->survey.of[members->ids[i]];
		double part = r && r->disk_total ? (double)bytes / (double)r->disk_total : 0;

		if (part > worst->part)
			*worst = (struct large_place){(uint32_t)group, (uint32_t)place,
						      members->ids[i], (uint64_t)bytes, part};
	}
}

/* While each node holds all data, no other placement would gain space. */
static bool has_more_nodes(const struct kv_roster *r, uint32_t group)
{
	uint32_t active = 0;

	for (uint32_t i = 0; i < r->node_count; i++)
		active += r->nodes[i].state == KV_NODE_ACTIVE;
	return active > r->groups[group].members.count;
}

void health__judge_large_places(const struct health_facts *f, struct health *h)
{
	struct large_place worst = {.part = DISK_PART};
	struct msg m;
	char size[16];

	for (size_t i = 0; i < json_array_size(f->vitals); i++) {
		const json_t *list = json_object_get(json_array_get(f->vitals, i), "large_places");

		for (size_t k = 0; k < json_array_size(list); k++)
			keep_worst(f->census, json_array_get(list, k), &worst);
	}
	if (!worst.node)
		return;
	status_size(size, worst.bytes);
	msg_set(&m, 0,
		"place %04x of group %u holds %s, %.0f%% of the disk of node %u, and cannot be split",
		worst.place, worst.group, size, 100 * worst.part, worst.node);
	if (has_more_nodes(&f->census->roster, worst.group))
		health__find(h, HEALTH_WARNING, HEALTH_LARGE_PLACE, worst.node,
			     "%s: copy its files, and delete the originals", m.text);
	else
		health__note(h, "%s", m.text);
}
