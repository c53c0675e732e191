/* Condenses roster and survey into what the planner's rules ask about. */
#include <float.h>

#include "base/env.h"
#include "base/mem.h"
#include "base/u64.h"
#include "kv/roster/plan/plan_internal.h"

#define YOUNG_NS	 (10 * NS_PER_S)
#define BEHIND_NS	 NS_PER_S
#define BEHIND_SLOTS	 4096u /* wide, because reports differ in age */
#define MARGIN_PART	 20u   /* of a disk stays free, if its node has no account */
#define MARGIN_BYTES_MAX (4ull << 30)
#define DOUBT_PART	 64u /* of a disk */
#define DOUBT_BYTES_MAX	 (16ull << 20)
#define LARGE_PART	 8u  /* of the mean disk */
#define SIZE_DOUBT	 1.5 /* a group's size is rough, and grows during the copy */

/* ---- nodes ---- */

static double room_of(const struct kv_report *report)
{
	uint64_t margin = report->disk_total / MARGIN_PART;

	if (report->account.known)
		return (double)kv_account_free(&report->account);
	if (report->disk_total == 0)
		return DBL_MAX;
	return (double)report->disk_free -
	       (double)(margin < MARGIN_BYTES_MAX ? margin : MARGIN_BYTES_MAX);
}

bool kv_plan_is_full(const struct kv_report *report)
{
	if (report->account.known)
		return report->account.exhausted || kv_account_free(&report->account) == 0;
	return room_of(report) < 0;
}

static struct plan_disk *disk_of(const struct plan *p, struct plan_node *n)
{
	const struct kv_report *own = p->survey->of[n->id];

	for (struct plan_node *first = p->nodes; own && own->account.known && first < n; first++) {
		const struct kv_report *other = p->survey->of[first->id];

		if (other && other->account.known && other->account.disk == own->account.disk)
			return first->disk;
	}
	return &n->own_disk;
}

static void draw_nodes(struct plan *p)
{
	double sum = 0;
	uint32_t known = 0;

	for (uint32_t i = 0; i < p->roster->node_count; i++) {
		const struct kv_roster_node *listed = &p->roster->nodes[i];
		const struct kv_report *report = p->survey->of[listed->id];
		struct plan_node *n = &p->nodes[i];

		p->node[listed->id] = n;
		n->id = listed->id;
		n->state = listed->state;
		n->disk = disk_of(p, n);
		if (!report) {
			p->silence |= n->state == KV_NODE_ACTIVE;
			continue;
		}
		n->usable = n->state == KV_NODE_ACTIVE && !report->fenced;
		n->room = room_of(report);
		n->doubt = (double)u64_min(report->disk_total / DOUBT_PART, DOUBT_BYTES_MAX);
		n->full = kv_plan_is_full(report);
		n->weight = n->usable ? (double)report->disk_total : 0;
		sum += n->weight;
		known += n->weight > 0;
	}
	for (struct plan_node *n = p->nodes; n < p->nodes_end; n++)
		if (n->weight == 0)
			n->weight = known ? sum / known : 1;
}

const char *plan__trouble(const struct plan *p, const struct plan_group *g, uint32_t node)
{
	const struct kv_report *report = p->survey->of[node];

	switch (p->node[node]->state) {
	case KV_NODE_ACTIVE:
		if (report && report->fenced)
			return "has lost data";
		if (report && kv_report_group(report, g->id)->holds != KV_HOLDS_DAMAGED)
			return "has run out of free space";
		return "has a damaged replica";
	case KV_NODE_DRAINING:
		return "is draining";
	case KV_NODE_DEAD:
		return "is dead";
	default:
		return "is being replaced";
	}
}

/* ---- groups ---- */

static bool keeps_up(const struct plan *p, const struct plan_group *g, uint32_t node)
{
	const struct kv_group_report *own = kv_survey_replica(p->survey, node, g->id);
	const struct kv_group_report *lead = kv_survey_replica(p->survey, g->leader, g->id);

	if (node == g->leader)
		return true;
	if (!own || !lead || own->epoch != lead->epoch ||
	    own->applied + BEHIND_SLOTS < lead->commit)
		return false;
	for (uint32_t i = 0; i < lead->members.count; i++)
		if (lead->members.ids[i] == node && lead->silent_ns[i] > BEHIND_NS)
			return false;
	return true;
}

static bool lacks_space(const struct plan *p, const struct plan_group *g, uint32_t node)
{
	return p->survey->of[node] && kv_account_is_down(&p->survey->of[node]->account, g->id);
}

static enum plan_health examine(const struct plan *p, const struct plan_group *g, uint32_t node)
{
	const struct kv_report *report = p->survey->of[node];
	bool active = p->node[node]->state == KV_NODE_ACTIVE;
	bool learns = !kv_members_have(&p->roster->groups[g->id].members, node);

	if (report && (report->fenced || kv_report_group(report, g->id)->holds == KV_HOLDS_DAMAGED))
		return PLAN_LOST;
	if (lacks_space(p, g, node))
		return PLAN_LOST;
	if (!report || (!learns && kv_report_group(report, g->id)->holds != KV_HOLDS_STATE))
		return active ? PLAN_SILENT : PLAN_LOST;
	if (!active)
		return PLAN_LEAVING;
	if (!learns && !keeps_up(p, g, node))
		return PLAN_BEHIND;
	return report->uptime_ns < YOUNG_NS ? PLAN_YOUNG : PLAN_FIT;
}

static void draw_group(struct plan *p, uint32_t id)
{
	const struct kv_roster_group *listed = &p->roster->groups[id];
	struct plan_group *g = &p->groups[id];

	g->id = id;
	g->members = listed->move == KV_MOVE_COPYING ? listed->target : listed->members;
	g->leader = kv_survey_leader(p->survey, p->roster, id);
	g->wish = listed->leader;
	g->pinned = listed->pinned;
	g->calm = listed->move == KV_MOVE_STEADY && g->leader && !p->survey->rests[id];
	for (uint32_t i = 0; i < listed->members.count; i++) {
		const struct kv_group_report *x =
			kv_survey_replica(p->survey, listed->members.ids[i], id);

		if (!x)
			continue;
		g->bytes = x->bytes > g->bytes ? x->bytes : g->bytes;
		g->load += (double)x->load;
	}
	for (uint32_t i = 0; i < g->members.count; i++) {
		uint32_t node = g->members.ids[i];

		g->health[i] = examine(p, g, node);
		p->node[node]->full |= lacks_space(p, g, node);
	}
}

/* A node deletes its replica some time after the move. Until then, it must not give one more for it. */
static void draw_vacated(const struct plan *p, struct plan_node *n)
{
	const struct kv_report *report = p->survey->of[n->id];

	for (uint32_t id = 0; report && report->account.known && id < plan__group_count(p); id++) {
		const struct kv_group_report *x = kv_report_group(report, id);

		if (x->holds == KV_HOLDS_STATE && !kv_members_have(&p->groups[id].members, n->id))
			n->vacated += (double)x->bytes;
	}
}

/* The part of @g that the free space of @node does not show yet. */
static uint64_t yet_to_copy(const struct plan *p, const struct plan_group *g, uint32_t node)
{
	const struct kv_report *report = p->survey->of[node];
	const struct kv_group_report *x;

	if (!report || !report->account.known)
		return g->bytes;
	x = kv_report_group(report, g->id);
	return x->holds == KV_HOLDS_STATE || x->copied > 0 ? 0 : g->bytes;
}

static void draw_transfers(struct plan *p, const struct plan_group *g)
{
	const struct kv_roster_group *listed = &p->roster->groups[g->id];

	for (uint32_t i = 0; i < listed->target.count; i++) {
		struct plan_node *n = p->node[listed->target.ids[i]];

		if (kv_members_have(&listed->members, n->id))
			continue;
		n->room -= (double)yet_to_copy(p, g, n->id);
		n->transfers++;
		if (g->leader)
			p->node[g->leader]->transfers++;
	}
	for (uint32_t i = 0; g->leader && i < listed->members.count; i++) {
		uint32_t id = listed->members.ids[i];

		if (p->node[id]->state == KV_NODE_DEAD && !kv_members_have(&g->members, id))
			p->dead = id;
	}
}

enum plan_health plan__health(const struct plan_group *g, uint32_t node)
{
	for (uint32_t i = 0; i < g->members.count; i++)
		if (g->members.ids[i] == node)
			return g->health[i];
	return PLAN_FIT;
}

bool plan__votes(enum plan_health h)
{
	return h != PLAN_SILENT && h != PLAN_LOST;
}

double plan__room_needed(double bytes)
{
	return bytes * SIZE_DOUBT;
}

uint32_t plan__group_count(const struct plan *p)
{
	return (uint32_t)(p->groups_end - p->groups);
}

/* ---- the whole ---- */

void plan__tally(struct plan *p)
{
	for (struct plan_node *n = p->nodes; n < p->nodes_end; n++) {
		n->replicas = n->leads = n->may_lead = 0;
		n->load = n->kept = 0;
		n->has_meta = kv_members_have(&p->groups[0].members, n->id);
	}
	for (const struct plan_group *g = p->groups; g < p->groups_end; g++) {
		for (uint32_t i = 0; i < g->members.count; i++) {
			p->node[g->members.ids[i]]->replicas++;
			p->node[g->members.ids[i]]->may_lead += g->id != 0 && !g->calm;
		}
		if (g->id != 0 && g->leader) {
			p->node[g->leader]->leads += g->calm;
			p->node[g->leader]->load += g->load;
		}
	}
	plan__tally_disks(p);
}

/* A file with near stripes grows in one group. It reaches all disks only if that gives parts away while
 * they still have space. */
static double large_bytes(const struct plan *p)
{
	uint32_t active = 0, known = 0;
	double sum = 0;

	for (const struct plan_node *n = p->nodes; n < p->nodes_end; n++) {
		uint64_t size = n->usable ? p->survey->of[n->id]->disk_total : 0;

		active += n->state == KV_NODE_ACTIVE;
		known += size > 0;
		sum += (double)size;
	}
	if (known == 0 || active <= p->roster->replicas)
		return PLAN_LARGE;
	return sum / known / LARGE_PART < PLAN_LARGE ? sum / known / LARGE_PART : PLAN_LARGE;
}

struct plan *plan__new(const struct kv_roster *r, const struct kv_survey *s)
{
	struct plan *p = mem_must_alloc(sizeof(*p));

	p->roster = r;
	p->survey = s;
	p->nodes = mem_must_alloc(sizeof(*p->nodes) * r->node_count);
	p->nodes_end = p->nodes + r->node_count;
	p->groups = mem_must_alloc(sizeof(*p->groups) * r->group_count);
	p->groups_end = p->groups + r->group_count;
	draw_nodes(p);
	plan__draw_domains(p);
	for (uint32_t id = 0; id < r->group_count; id++) {
		draw_group(p, id);
		if (r->groups[id].move == KV_MOVE_COPYING || r->groups[id].move == KV_MOVE_UNDOING)
			draw_transfers(p, &p->groups[id]);
	}
	for (struct plan_node *n = p->nodes; n < p->nodes_end; n++)
		draw_vacated(p, n);
	p->large = large_bytes(p);
	plan__draw_map(p);
	plan__tally(p);
	return p;
}

void plan__free(struct plan *p)
{
	mem_free(p->nodes);
	mem_free(p->groups);
	mem_free(p->shards);
	mem_free(p);
}

/* ---- looking ahead ---- */

/* A guess: the group chooses the successor of a leader that leaves. */
static void keep_a_leader(struct plan_group *g)
{
	if (!g->leader || kv_members_have(&g->members, g->leader))
		return;
	g->leader = 0;
	for (uint32_t i = 0; !g->leader && i < g->members.count; i++)
		if (plan__votes(g->health[i]))
			g->leader = g->members.ids[i];
}

void plan__skip_waits(struct plan *p)
{
	p->dead = 0;
	p->skips_waits = true;
	for (struct plan_node *n = p->nodes; n < p->nodes_end; n++)
		n->transfers = 0;
	for (struct plan_group *g = p->groups; g < p->groups_end; g++) {
		for (uint32_t i = 0; i < g->members.count; i++)
			if (g->health[i] == PLAN_YOUNG)
				g->health[i] = PLAN_FIT;
		keep_a_leader(g);
		g->calm = g->leader != 0;
		g->trades = g->shunned = false;
	}
	plan__tally(p);
}

void plan__set_members(struct plan *p, struct plan_group *g, const struct kv_members *to)
{
	const struct plan_group before = *g;

	for (uint32_t i = 0; i < before.members.count; i++) {
		p->node[before.members.ids[i]]->room += (double)g->bytes;
		p->node[before.members.ids[i]]->replicas--;
	}
	g->members = *to;
	for (uint32_t i = 0; i < to->count; i++) {
		p->node[to->ids[i]]->room -= (double)g->bytes;
		p->node[to->ids[i]]->replicas++;
		g->health[i] = plan__health(&before, to->ids[i]);
	}
	keep_a_leader(g);
}
