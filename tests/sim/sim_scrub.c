#include "tests/sim/sim_scrub.h"

#include "kv/node/node_internal.h"
#include "kv/replica/scrubber.h"
#include "tests/sim/faults/sim_attack.h"
#include "tests/sim/faults/sim_traps.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/sim_swarm.h"
#include "tests/sim/sim_watch.h"
#include "tests/sim/world/sim_disk.h"
#include "tests/sim/world/sim_internal.h"

#define PLANTED	    "sim/planted" /* a key that only scrubs and state transfers read */
#define FIND_MAX_NS (120 * NS_PER_S)

static struct {
	uint32_t group, node; /* node 0: nothing is planted */
	bool noted;
	bool is_value;	  /* all members have the key, so their tallies agree */
	uint64_t repairs; /* of that node, before */
	uint32_t frozen; /* the leader that was frozen afterwards; or 0 */
} plant;

static uint32_t bad_votes[NODES_MAX]; /* by node: unreadable ranges, and digests of the plant */

/* ---- checks ---- */

SIM_WRAP(void, kv_scrubber_vote,
	 (struct kv_scrubber *s, uint32_t node, const struct kv_scrub_vote *v, uint64_t now_ns))
{
	bool planted = plant.node && v->group == plant.group;

	bad_votes[node] += v->kind == KV_VOTE_UNREADABLE ||
			   (planted && node == plant.node && v->kind == KV_VOTE_DIGEST);
	bad_votes[node] += 2 * (v->kind == KV_VOTE_MENDED); /* the mend has read it again */
	sim_tally.feats[SIM_FEAT_DIGESTS] += v->kind == KV_VOTE_DIGEST;
	for (uint32_t i = 0; v->kind == KV_VOTE_DIGEST && i < s->voter_count; i++) {
		const struct kv_scrubber_voter *o = &s->voters[i];

		if (o->vote.kind == KV_VOTE_DIGEST && o->vote.crc != v->crc &&
		    memcmp(&o->vote.id, &v->id, sizeof(v->id)) == 0 &&
		    !(planted && (node == plant.node || o->node == plant.node)))
			sim_violation("group %u: nodes %u and %u digest one range differently", v->group,
				      node, o->node);
	}
	__real_kv_scrubber_vote(s, node, v, now_ns);
}

/* Then it cannot vote, and neither side may give it a copy. So no majority can name the planted one. */
static bool frozen_member_lacks_log(void)
{
	const struct sim_node *n = plant.frozen ? sim_node_of(plant.frozen) : NULL;

	return n && sim_node_well(n) && n->kv->list[plant.group]->transfer.lacks_ns != 0;
}

SIM_WRAP(const struct kv_scrub_command *, kv_scrubber_tick,
	 (struct kv_scrubber *s, const struct kv_scrubber_facts *f))
{
	const struct kv_scrub_command *c = __real_kv_scrubber_tick(s, f);

	if (!c)
		return NULL;
	for (uint32_t i = 0; i < c->record.note_count; i++) {
		const struct kv_scrub_note *n = &c->record.notes[i];

		if (n->fault != KV_SCRUB_ABSENT && bad_votes[n->node] < 2 &&
		    !(n->fault == KV_SCRUB_DISPUTED && plant.node))
			sim_violation("a scrub says, without two checks for it, that node %u %s",
				      n->node, kv_scrub_fault_text(n->fault));
		plant.noted |= n->node == plant.node &&
			       (n->fault == KV_SCRUB_DIVERGED ||
				(n->fault == KV_SCRUB_DISPUTED && frozen_member_lacks_log()));
		if (n->fault != KV_SCRUB_UNREADABLE && c->stop == n->node)
			sim_violation("a scrub stops node %u, whose copy is readable", n->node);
	}
	sim_tally.feats[SIM_FEAT_SCRUBBED] += s->record.running && !c->record.running;
	sim_tally.feats[SIM_FEAT_CONVICTED] += c->stop != 0;
	return c;
}

/* ---- running them ---- */

void sim_scrub_draw(struct sim_cluster_config *c)
{
	c->scrub_interval_ns = sim_between(NS_PER_S / 2, 8 * NS_PER_S);
	c->scrub_rate = 4096u << sim_below(10);
}

static void configure(uint64_t interval_ns)
{
	sim_cluster.cfg.scrub_interval_ns = interval_ns;
	sim_cluster.cfg.scrub_rate = 0;
	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		if (sim_cluster.nodes[i].kv) {
			sim_cluster.nodes[i].kv->cfg.scrub_interval_ns = interval_ns;
			sim_cluster.nodes[i].kv->cfg.scrub_rate = 0;
		}
	}
}

void sim_scrub_stop(void)
{
	configure(0);
}

static bool is_converged(void)
{
	return sim_cluster_converged() == 1;
}

static struct node_group *planted_copy(void)
{
	return sim_node_of(plant.node)->kv->list[plant.group];
}

static bool is_found(void)
{
	return plant.noted && !copy_may_drop(kv__copy(planted_copy()));
}

static bool is_repaired(void)
{
	const struct sim_node *n = sim_node_of(plant.node);

	return sim_node_well(n) &&
	       (plant.is_value || !sim_disk_engine_has(n->machine.disk, plant.group, PLANTED)) &&
	       (n->kv->repair.repairs > plant.repairs || !n->kv->groups[plant.group]);
}

static bool may_plant(const struct kv_members *m)
{
	for (uint32_t i = 0; i < m->count; i++) {
		const struct sim_node *n = sim_node_of(m->ids[i]);

		if (!n || n->damaged || !sim_node_well(n))
			return false;
	}
	return m->count >= 3 && sim_level_in_force() >= KV_LEVEL_SCRUB;
}

/* At slot 0, the planted record would pass for a new group's first state. */
static bool is_ready_to_plant(void)
{
	for (uint32_t i = 1; i <= sim_cluster.machines; i++) {
		const struct sim_node *n = &sim_cluster.nodes[i];

		for (uint32_t k = 0; sim_node_well(n) && k < n->kv->group_count; k++)
			if (n->kv->groups[k] &&
			    engine_applied(kv_apply_engine(n->kv->groups[k]->apply)) == 0)
				return false;
	}
	return true;
}

static void discard(struct sim_item *item)
{
	(void)item;
	if (kv__copy_discard(planted_copy()) != 0)
		sim_violation("node %u refuses to discard group %u", plant.node, plant.group);
}

static bool is_flushed(void)
{
	return sim_disk_engine_has(sim_node_of(plant.node)->machine.disk, plant.group, PLANTED);
}

static void keep_and_discard(void)
{
	struct sim_node *n = sim_node_of(plant.node);
	static struct sim_item command = {.run = discard};

	sim_run(sim_now() + 3 * NS_PER_S);
	sim_scrub_stop();
	if (!sim_run_until(is_flushed, FIND_MAX_NS) || !is_found())
		sim_violation("node %u has not kept its copy of group %u", plant.node, plant.group);
	sim__loop_post(n->loop, &command, sim_now());
}

static void put_plant(uint32_t node, const char *value)
{
	struct engine_group *g = kv_apply_engine(sim_node_of(node)->kv->groups[plant.group]->apply);

	engine_begin(g);
	engine_put(g, TABLE_STATE, slice_str(PLANTED), slice_str(value));
	engine_commit(g, engine_applied(g));
}

void sim_scrub_plant(void)
{
	uint32_t group = (uint32_t)sim_below(sim_groups() + 1), leader;
	const struct kv_members *m;

	if (!is_ready_to_plant())
		(void)sim_run_until(is_ready_to_plant, FIND_MAX_NS);
	if (!sim_run_until(is_converged, FIND_MAX_NS))
		sim_violation("replicas do not become equal");
	m = &sim_roster()->groups[group].members;
	if (!may_plant(m))
		return;
	plant.group = group;
	plant.node = m->ids[sim_below(m->count)];
	sim_trace("node %u gets a record in group %u that no other has", plant.node, group);
	plant.is_value = sim_seed() % 4 == 0;
	plant.repairs = sim_node_of(plant.node)->kv->repair.repairs;
	for (const uint32_t *id = m->ids; id < m->ids + m->count; id++)
		if (*id == plant.node || plant.is_value)
			put_plant(*id, *id == plant.node ? "x" : "y");
	configure(NS_PER_S);
	sim_run(sim_now() + sim_below(1200 * NS_PER_MS));
	leader = sim_cluster_leader(group);
	plant.frozen = leader && sim_chance(500000) ? leader : 0; /* its successor goes on */
	if (plant.frozen)
		sim_attack_freeze(leader, NS_PER_S);
	if (!sim_run_until(is_found, FIND_MAX_NS))
		sim_violation("no scrub finds the divergence of node %u in group %u", plant.node, group);
	keep_and_discard();
	if (!sim_run_until(is_repaired, FIND_MAX_NS) || !sim_run_until(is_converged, FIND_MAX_NS))
		sim_violation("node %u still differs in group %u", plant.node, group);
	sim_tally.feats[SIM_FEAT_PLANTED]++;
}
