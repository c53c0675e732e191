#include "observe/health/reach_judge.h"

#include <stdio.h>

#include "base/err.h"

#define NODES_TOLD 8u /* by name, of those that do not answer */

void reach_take_status(struct reach_node *n, struct kv_answer *a, const char *address)
{
	*n = (struct reach_node){.id = a->node, .address = address};
	if (!a->err)
		kv_answer_fail(a, kv_node_status_decode(a->e.body, &n->status));
	if (!a->err && n->status.node != n->id) {
		kv_node_status_release(&n->status);
		kv_answer_fail(a, ERR_IDENTITY);
	}
	n->err = a->err;
	n->frozen = a->frozen;
	memcpy(n->why, a->why, sizeof(n->why));
}

const struct kv_group_status *reach_group(const struct reach *r, uint32_t group, uint32_t *node)
{
	const struct kv_group_status *best = NULL;

	for (uint32_t i = 0; i < r->count; i++) {
		for (uint32_t j = 0; !r->nodes[i].err && j < r->nodes[i].status.group_count; j++) {
			const struct kv_group_status *g = &r->nodes[i].status.groups[j];

			if (g->group != group)
				continue;
			if (!best || (g->serving && !best->serving) ||
			    (g->serving == best->serving && g->ballot > best->ballot)) {
				best = g;
				*node = r->nodes[i].id;
			}
		}
	}
	return best;
}

void reach_ranges(const uint32_t *sorted, uint32_t count, char *out, size_t size)
{
	size_t len = 0;

	out[0] = '\0';
	for (uint32_t i = 0, last; i < count && len + 24 < size; i = last + 1) {
		last = i;
		while (last + 1 < count && sorted[last + 1] == sorted[last] + 1)
			last++;
		if (last == i)
			snprintf(out + len, size - len, "%s%u", i ? ", " : "", sorted[i]);
		else
			snprintf(out + len, size - len, "%s%u%s%u", i ? ", " : "", sorted[i],
				 last == i + 1 ? ", " : "-", sorted[last]);
		len = strlen(out);
	}
}

static uint32_t answering(const struct reach *r, const struct kv_layout_group *g)
{
	uint32_t n = 0;

	for (uint32_t i = 0; i < g->member_count; i++)
		for (uint32_t j = 0; j < r->count; j++)
			n += r->nodes[j].id == g->members[i] && !r->nodes[j].err;
	return n;
}

/* Groups that miss their majority in the same way, told together. */
bool reach_lacks_majority(const struct reach *r, struct msg *m)
{
	const struct kv_layout *l = &r->layout;
	bool any = false;

	for (uint32_t members = 1; members <= GROUP_REPLICAS_MAX; members++) {
		for (uint32_t up = 0; up <= members / 2; up++) {
			uint32_t ids[GROUPS_MAX], n = 0;
			char ranges[128];

			for (uint32_t i = 0; i < l->group_count; i++)
				if (l->groups[i].member_count == members &&
				    answering(r, &l->groups[i]) == up)
					ids[n++] = l->groups[i].id;
			if (n == 0)
				continue;
			reach_ranges(ids, n, ranges, sizeof(ranges));
			msg_add(m, "%s%u of %u node%s answer%s for group%s %s",
				any ? "; " : "no majority: ", up, members, members == 1 ? "" : "s",
				up == 1 ? "s" : "", n == 1 ? "" : "s", ranges);
			any = true;
		}
	}
	return any;
}

static bool tell_leaderless(const struct reach *r, struct msg *m)
{
	for (uint32_t i = 0; i < r->layout.group_count; i++) {
		uint32_t id = r->layout.groups[i].id, node;
		const struct kv_group_status *g = reach_group(r, id, &node);

		if (g && g->serving)
			continue;
		msg_add(m, "group %u has no leader at the moment", id);
		if (g && g->note[0])
			msg_add(m, ": node %u: %s", node, g->note);
		return true;
	}
	return false;
}

int reach_judge(const struct reach *r, struct msg *m)
{
	uint32_t down = 0;
	bool frozen = false;

	msg_set(m, 0, "%s", "");
	if (!reach_lacks_majority(r, m) && !tell_leaderless(r, m))
		return 0;
	for (uint32_t i = 0; i < r->count; i++) {
		const struct reach_node *n = &r->nodes[i];

		frozen |= n->frozen && down < NODES_TOLD;
		if (n->err && down++ < NODES_TOLD)
			msg_add(m, "%s node %u at %s: %s", down == 1 ? ";" : ",", n->id, n->address,
				n->why);
	}
	if (down > NODES_TOLD)
		msg_add(m, ", and %u more", down - NODES_TOLD);
	msg_add(m, "%s", frozen ? REACH_IF_FROZEN : "");
	return ERR_UNREACHABLE;
}
