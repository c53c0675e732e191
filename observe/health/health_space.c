/* The trouble "full". A node's account of space decides it, if the census has one. */
#include "observe/health/health_internal.h"
#include "observe/health/status_size.h"

#define FLUSH_BYTES    (32u << 20) /* a flush of the engine needs so much */
#define SCARCE_PERCENT 15u
#define SCARCE_BYTES   (64ull << 30) /* more is enough, however large the disk */

/* A new node may be of no help later: each of its groups still has a member that is full. */
#define EARLY_STEP "delete files, enlarge the disk, or add nodes"
#define LATE_STEP  "delete files, or enlarge the disk"

struct named_disk {
	uint32_t node;
	const char *name;
	uint64_t total, free;
};

static struct named_disk main_disk(const struct health_facts *f, const struct kv_node_status *s)
{
	bool has_two = health__vital(f, s->node, "blocks_total") > 0;
	const char *name = health__vital(f, s->node, "blocks_unused") ? "--data disk" : "--blocks disk";

	return (struct named_disk){s->node, has_two ? name : "disk", s->disk_total, s->disk_free};
}

static struct named_disk data_disk(const struct health_facts *f, uint32_t node)
{
	return (struct named_disk){node, "--data disk", (uint64_t)health__vital(f, node, "data_total"),
				   (uint64_t)health__vital(f, node, "data_free")};
}

static struct named_disk fuller_disk(const struct health_facts *f, const struct kv_node_status *s)
{
	return health__vital(f, s->node, "data_limits") ? data_disk(f, s->node) : main_disk(f, s);
}

static void find(struct health *h, bool critical, struct named_disk d, const char *state,
		 const char *step)
{
	char left[16], all[16];

	status_size(left, d.free);
	status_size(all, d.total);
	health__find(h, critical ? HEALTH_CRITICAL : HEALTH_WARNING, HEALTH_FULL, d.node,
		     "the %s of node %u is %s: %s of %s free; %s", d.name, d.node, state, left, all,
		     step);
}

static bool is_scarce(const struct health_facts *f, const struct kv_node_status *s, uint64_t garbage)
{
	uint64_t left = s->disk_free + garbage;

	return (left < SCARCE_BYTES && left < s->disk_total / 100 * SCARCE_PERCENT) ||
	       (health__vital(f, s->node, "reserve_used") && !health__vital(f, s->node, "data_short"));
}

/* Such a node may give up its reserve, have free space again, and still refuse writes. */
static void judge_without_account(const struct health_facts *f, const struct kv_node_status *s,
				  struct health *h)
{
	if (s->disk_free < FLUSH_BYTES || health__vital(f, s->node, "no_room"))
		find(h, true, main_disk(f, s), "full", LATE_STEP);
	else if (is_scarce(f, s, 0))
		find(h, false, main_disk(f, s), "nearly full", EARLY_STEP);
}

/* False: the node counts as down nowhere. */
static bool judge_down(const struct health_facts *f, const struct kv_node_status *s, struct health *h)
{
	const struct census *c = f->census;
	const struct kv_account *a = &c->survey.of[s->node]->account;
	uint32_t stopped[GROUPS_MAX], count = 0;
	struct msg text = {"the node "};
	bool is_behind = false;
	char ranges[64];

	if (!census_tell_down(c, s->node, &text))
		return false;
	for (uint32_t i = 0; i < c->roster.group_count; i++) {
		const struct kv_members *members = &c->roster.groups[i].members;

		is_behind |= kv_account_is_behind(a, i);
		if (kv_members_have(members, s->node) && kv_account_is_down(a, i) &&
		    2 * census_copies(c, i) <= members->count)
			stopped[count++] = i;
	}
	if (count > 0) {
		reach_ranges(stopped, count, ranges, sizeof(ranges));
		msg_add(&text, ", and writes to group%s %s fail", count == 1 ? "" : "s", ranges);
	}
	msg_add(&text, ": free space outside the store, delete files in it, or enlarge the disk");
	if (count == 0 && is_behind)
		msg_add(&text, "; if it stays behind, replace the node with an empty one, once "
			       "`paxfs scrub --wait` finds the other nodes' copies sound");
	find(h, count > 0, fuller_disk(f, s), "full", text.text);
	return true;
}

void health__judge_space(const struct health_facts *f, const struct kv_node_status *s, struct health *h)
{
	const struct kv_report *r = f->census && s->node < NODES_MAX ? f->census->survey.of[s->node]
								     : NULL;
	struct msg step;
	char size[16];

	if (s->disk_total == 0)
		return;
	if (!r || !r->account.known) {
		judge_without_account(f, s, h);
		return;
	}
	if (judge_down(f, s, h))
		return;
	status_size(size, census_writable(r));
	msg_set(&step, 0, "it takes %s more: " EARLY_STEP, size);
	if (census_is_full(f->census, s->node)) {
		find(h, true, fuller_disk(f, s), "full", "writes to its groups fail: " LATE_STEP);
		return;
	}
	if (census_writable(r) < FLUSH_BYTES) {
		find(h, false, fuller_disk(f, s), "nearly full", step.text);
		return;
	}
	if (is_scarce(f, s, r->account.garbage))
		find(h, false, main_disk(f, s), "nearly full", step.text);
	if (health__vital(f, s->node, "data_short"))
		find(h, false, data_disk(f, s->node), "short of space",
		     "with under 4G for each of its nodes, it limits what their --blocks disks take: "
		     "delete small files, or enlarge it");
}

void health_put_space(json_t *node, const struct kv_report *r)
{
	if (r->disk_total)
		json_object_set_new(node, "disk_full_percent", json_integer(census_full_percent(r)));
	if (!r->account.known)
		return;
	json_object_set_new(node, "disk_writable_bytes", json_integer((json_int_t)census_writable(r)));
	json_object_set_new(node, "disk_exhausted", json_boolean(r->account.exhausted));
}
