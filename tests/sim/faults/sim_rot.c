#include "tests/sim/faults/sim_rot.h"

#include "base/list.h"
#include "base/mem.h"
#include "kv/node/node_internal.h"
#include "tests/sim/faults/sim_attack.h"
#include "tests/sim/faults/sim_mend.h"
#include "tests/sim/faults/sim_nemesis.h"
#include "tests/sim/faults/sim_rescue.h"
#include "tests/sim/sim_cells.h"
#include "tests/sim/sim_cluster.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/world/sim_disk.h"
#include "tests/sim/world/sim_internal.h"

#define LOOK_NS (200 * NS_PER_MS)

enum blow { BLOW_FINDING, BLOW_DIVERGENCE, BLOW_ENGINE, BLOW_RECORDS };

static struct {
	bool on, looking;
	bool mixed; /* only values rot, beside the faults that destroy other data */
	bool lost[SIM_NODES_MAX + 1]; /* an engine, ever */
	struct victim {
		bool is;
		bool hidden; /* it may have unreadable records that nobody has met */
		uint64_t clean_ns; /* when a scrub found none of them any more; or 0 */
		bool diverged[GROUPS_MAX], noted[GROUPS_MAX]; /* until an install; on its disk */
	} victims[SIM_NODES_MAX + 1];
} rot;

/* ---- what happens on a node's loop ---- */

struct visit {
	struct sim_item item;
	struct sim_node *node;
	uint32_t group;
	enum blow blow; /* BLOW_RECORDS: look for unreadable ones, as a scrub does */
};

static void scrub(struct sim_node *n, const struct kv_time *t)
{
	bool clean = true;
	uint32_t crc;

	for (uint32_t i = 0; i < n->kv->group_count; i++) {
		struct node_group *g = n->kv->groups[i];

		if (g && engine_checksum(kv_apply_engine(g->apply), &crc) != 0) {
			kv_replica_damaged(g->replica, "found by a scrub", t);
			clean = false;
		}
	}
	if (clean && rot.victims[n->id].hidden)
		rot.victims[n->id].clean_ns = sim_now();
	rot.victims[n->id].hidden &= !clean;
}

static void visit_run(struct sim_item *item)
{
	struct visit v = *container_of(item, struct visit, item);
	struct kv_node *kv = v.node->kv;
	struct node_group *g = kv && !kv->closed ? kv->groups[v.group] : NULL;
	struct kv_time t;

	mem_free(container_of(item, struct visit, item));
	if (!kv || kv->closed)
		return;
	t = kv__now(kv);
	if (v.blow == BLOW_RECORDS)
		scrub(v.node, &t);
	else if (g && v.blow == BLOW_FINDING)
		kv_replica_damaged(g->replica, "found by a scrub", &t);
	else if (g)
		kv_replica_diverged(g->replica, "found by a scrub", &t);
	if (g && v.blow == BLOW_DIVERGENCE && !sim_cluster.cfg.members_min)
		rot.victims[v.node->id].diverged[v.group] = true;
}

static void visit(struct sim_node *n, uint32_t group, enum blow blow)
{
	struct visit *v = mem_must_alloc(sizeof(*v));

	*v = (struct visit){.item.run = visit_run, .node = n, .group = group, .blow = blow};
	sim__loop_post(n->loop, &v->item, sim_now());
}

/* ---- checks ---- */

void sim_rot_on_installed(const struct sim_disk *d, uint32_t group)
{
	for (uint32_t i = 1; i <= sim_cluster.machines; i++)
		if (sim_cluster.nodes[i].machine.disk == d)
			rot.victims[i].diverged[group] = rot.victims[i].noted[group] = false;
}

/* Only a crash before the note is written may forget a divergence. */
static void check_diverged(const struct sim_node *n, struct victim *v)
{
	for (uint32_t i = 0; i < n->kv->group_count; i++) {
		const struct node_group *g = n->kv->list[i];

		if (v->noted[i] && !kv_replica_refused(g->replica, NULL))
			sim_violation("group %u: node %u uses a state that has diverged", i, n->id);
		v->noted[i] |= v->diverged[i] && g->repair.noted == KV_DIVERGED &&
			       !n->kv->repair.dirty && !n->kv->repair.writing;
	}
}

static bool is_repaired(const struct sim_node *n)
{
	if (!sim_node_belongs(n) || n->damaged) /* nobody counts on it */
		return true;
	if (!sim_node_up(n) || rot.victims[n->id].hidden || n->kv->repair.dirty ||
	    n->kv->repair.writing)
		return false;
	return kv__repair_count(n->kv) == 0;
}

bool sim_rot_lost_engine(const struct sim_node *n)
{
	return rot.lost[n->id];
}

bool sim_rot_is_over(void)
{
	for (uint32_t i = 1; i <= sim_cluster.machines; i++)
		if (rot.victims[i].is)
			return false;
	return true;
}

bool sim_rot_needs(const struct sim_node *n)
{
	for (uint32_t i = 1; rot.mixed && i <= sim_cluster.machines; i++)
		if (i != n->id && rot.victims[i].is)
			return true;
	return false;
}

bool sim_rot_has_struck(const struct sim_node *n)
{
	return rot.victims[n->id].is;
}

void sim_rot_on_scrap(const struct sim_node *n)
{
	rot.victims[n->id] = (struct victim){0};
}

void sim_rot_on_swap(const struct sim_node *a, const struct sim_node *b)
{
	struct victim v = rot.victims[a->id];

	rot.victims[a->id] = rot.victims[b->id];
	rot.victims[b->id] = v;
}

/* ---- blows ---- */

/* Could @n go on from its own disk and the logs of the others? */
static bool is_current(const struct sim_node *n)
{
	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		const struct sim_node *o = &sim_cluster.nodes[i];

		for (uint32_t group = 0; !o->spare && group <= sim_groups(); group++) {
			struct paxos_status s;

			if (!sim_node_up(o) || o->kv->group_count <= group)
				return false;
			kv_replica_status(o->kv->list[group]->replica, 0, &s);
			if (sim_disk_engine_slot(n->machine.disk, group) + 1 < s.log_start)
				return false;
		}
	}
	return true;
}

/* One node at a time; or all but one, if that one is current and the others stop at once. */
static bool may_strike(const struct sim_node *n, enum blow blow)
{
	bool keeper = false;

	if (sim_rot_is_over())
		return !sim_cluster.cfg.members_min || sim_roster_may_damage(n);
	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		const struct sim_node *o = &sim_cluster.nodes[i];

		if (rot.victims[i].hidden)
			return false;
		keeper |= o != n && !rot.victims[i].is && is_current(o);
	}
	return keeper && blow != BLOW_RECORDS && !sim_cluster.cfg.members_min;
}

static void restart(void *ctx)
{
	if (rot.on)
		sim_attack_kill(((struct sim_node *)ctx)->id, 5 * NS_PER_MS);
}

/* Otherwise a repair is over before anything can happen to it. */
static void hold_up(struct sim_node *n)
{
	sim_attack_cut(n->id, true, true, sim_between(NS_PER_S, 4 * NS_PER_S));
	sim_at(sim_now() + sim_between(LOOK_NS, NS_PER_S), restart, n);
}

static void strike(struct sim_node *n, enum blow blow)
{
	struct victim *v = &rot.victims[n->id];
	uint32_t cell;

	if (!sim_node_up(n) || n->kv->group_count == 0 || !may_strike(n, blow))
		return;
	/* With a lagging log, it acknowledges what only its engine has. Losing that is amnesia. */
	if (blow >= BLOW_ENGINE && (wal_busy(n->kv->wal) || n->kv->appended))
		return;
	v->is = true;
	if (blow == BLOW_FINDING || blow == BLOW_DIVERGENCE) {
		sim_fault_note(SIM_FAULT_FINDING);
		visit(n, (uint32_t)sim_below(n->kv->group_count), blow);
		if (sim_chance(300000))
			hold_up(n);
		return;
	}
	if (blow == BLOW_RECORDS && sim_cells_pick(n, &cell) && sim_chance(700000)) {
		v->hidden |= sim_disk_rot_cell(n->machine.disk, cell);
		blow = BLOW_FINDING; /* and no record rots */
	}
	sim_attack_kill(n->id, sim_between(5 * NS_PER_MS, NS_PER_S));
	if (blow == BLOW_ENGINE) {
		sim_disk_lose_engine(n->machine.disk);
		*v = (struct victim){.is = true};
		rot.lost[n->id] = true;
	}
	for (uint64_t k = sim_between(1, 8); blow == BLOW_RECORDS && k > 0; k--)
		v->hidden |= sim_disk_rot_engine(n->machine.disk);
}

static bool rot_values(struct sim_node *n, unsigned half)
{
	if (!sim_node_up(n) || !sim_mend_rot(n, half))
		return false;
	rot.victims[n->id].is = rot.victims[n->id].hidden = true;
	if (sim_chance(200000))
		hold_up(n);
	else if (sim_chance(500000)) /* it falls behind */
		sim_attack_cut(n->id, true, true, sim_between(LOOK_NS, NS_PER_S));
	if (sim_chance(500000))
		visit(n, 0, BLOW_RECORDS);
	return true;
}

/* Two nodes lose different values. A third one is current, but often away, so that they need each
 * other. */
static void strike_values(struct sim_node *n)
{
	struct sim_node *second = &sim_cluster.nodes[n->id % sim_cluster.machines + 1];
	struct sim_node *third = &sim_cluster.nodes[second->id % sim_cluster.machines + 1];
	unsigned half = (unsigned)sim_below(2);

	if (!sim_node_up(n) || !may_strike(n, BLOW_RECORDS) || !rot_values(n, half))
		return;
	if (!sim_cluster.cfg.members_min && is_current(third) && rot_values(second, !half) &&
	    sim_chance(500000))
		sim_attack_cut(third->id, true, true, sim_between(NS_PER_S, 3 * NS_PER_S));
}

/* Has @o applied all that @n has flushed of @group, in the same epoch? */
static bool backs(const struct sim_node *o, const struct sim_node *n, uint32_t group)
{
	struct paxos_status own, other;

	if (o == n || o->damaged || !sim_node_well(o) || !o->kv->groups[group])
		return false;
	kv_replica_status(n->kv->groups[group]->replica, 0, &own);
	kv_replica_status(o->kv->groups[group]->replica, 0, &other);
	return own.epoch == other.epoch &&
	       engine_applied(kv_apply_engine(o->kv->groups[group]->apply)) >=
		       sim_disk_engine_slot(n->machine.disk, group);
}

bool sim_rot_is_backed(const struct sim_node *n, const struct sim_node *by)
{
	for (uint32_t group = 0; n->kv && group < n->kv->group_count; group++) {
		bool found = !n->kv->groups[group];

		for (uint32_t i = 1; !found && i <= sim_cluster.machines; i++)
			found = (!by || by->id == i) && backs(&sim_cluster.nodes[i], n, group);
		if (!found)
			return false;
	}
	return n->kv != NULL;
}

/* A damaged node that still takes part could help @n to leave the last sound one behind. */
static bool may_mix(const struct sim_node *n)
{
	if (n->damaged)
		return !n->cold_rot;
	if (sim_cluster.cfg.members_min && !sim_rescue_forked && !sim_roster_may_damage(n))
		return false;
	for (uint32_t i = 1; i <= sim_cluster.machines; i++)
		if (sim_cluster.nodes[i].damaged && !sim_cluster.nodes[i].refused)
			return false;
	return sim_rot_is_over() && sim_rot_is_backed(n, NULL);
}

void sim_rot_mix(void)
{
	struct sim_node *n = rot.mixed ? sim_node_any() : NULL;

	if (!n || !sim_node_up(n) || !may_mix(n) || !sim_mend_rot(n, (unsigned)sim_below(2)))
		return;
	rot.victims[n->id].is = rot.victims[n->id].hidden = true;
}

static void strike_some(void)
{
	if (sim_chance(600000))
		strike_values(sim_node_any());
	for (unsigned k = 0; k < 3 && sim_chance(400000); k++)
		strike(sim_node_any(), (enum blow)sim_below(BLOW_RECORDS + 1));
}

/* A scrub sees a mend before it is durable. A crash may undo it, and the node's note of the damage. */
static void doubt_scrub(const struct sim_node *n, struct victim *v)
{
	if (!v->is)
		v->clean_ns = 0;
	if (!v->clean_ns || v->clean_ns >= n->up_since_ns)
		return;
	v->hidden = true;
	v->clean_ns = 0;
}

static void look(void *ctx)
{
	(void)ctx;
	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		struct sim_node *n = &sim_cluster.nodes[i];
		struct victim *v = &rot.victims[i];

		doubt_scrub(n, v);
		if (sim_node_up(n))
			check_diverged(n, v);
		if (sim_node_up(n) && v->hidden && sim_chance(200000))
			visit(n, 0, BLOW_RECORDS);
		v->is &= !is_repaired(n);
	}
	if (rot.on && !rot.mixed)
		strike_some();
	else if (rot.on && sim_chance(250000))
		sim_rot_mix();
	sim_at(sim_now() + LOOK_NS, look, NULL);
}

static void start(void)
{
	rot.on = true;
	if (!rot.looking)
		look(NULL);
	rot.looking = true;
}

void sim_rot_start_mixed(void)
{
	rot.mixed = true;
	start();
}

void sim_rot_start(void)
{
	if (sim_chance(700000))
		sim_nemesis_start_harmless();
	start();
}

void sim_rot_stop(void)
{
	rot.on = false;
}
