/* The plot: a disaster, a rescue that is killed and begun again, the return of the dead, new nodes. */
#include "tests/sim/faults/sim_rescue.h"

#include "base/check.h"
#include "kv/node/node_internal.h"
#include "tests/sim/faults/sim_attack.h"
#include "tests/sim/faults/sim_nemesis.h"
#include "tests/sim/faults/sim_rot.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/sim_places.h"
#include "tests/sim/sim_space.h"
#include "tests/sim/sim_swarm.h"
#include "tests/sim/workloads/sim_door.h"
#include "tests/sim/workloads/sim_shards.h"
#include "tests/sim/workloads/sim_snaps.h"
#include "tests/sim/world/sim_disk.h"
#include "tests/sim/world/sim_net.h"

#define TROUBLE_NS (12 * NS_PER_S)  /* faults go on for at most so long after the disaster */
#define KNOCK_NS   (100 * NS_PER_MS)
#define OWED_NS	   (150 * NS_PER_S) /* for each later step: a group may rest for 64 s */

#define FOR_EACH_NODE(n)                                                                           \
	for (struct sim_node *n = sim_cluster.nodes + 1; n <= sim_cluster.nodes + sim_cluster.machines; \
	     n++)                                                                                  \
		if (!n->spare)

static struct {
	bool doomed[SIM_NODES_MAX + 1]; /* by machine */
	struct sim_machine machine;
	struct sim_client_env env;
	struct sim_proc *proc;
	struct kv_transport trapped;
	uint32_t trap_ppm;
	bool done;
} plot;

/* ---- the disaster ---- */

static void separate(bool cut)
{
	FOR_EACH_NODE(a)
		FOR_EACH_NODE(b)
			if (plot.doomed[a->id] != plot.doomed[b->id])
				sim_net_cut(a->id, b->id, cut);
}

static bool may_survive(const struct sim_node *n)
{
	return !n->damaged && sim_node_belongs(n) && sim_disk_small(n->machine.disk, "cluster").len > 0;
}

static void bury(struct sim_node *n)
{
	plot.doomed[n->id] = n->refused = true;
	if (n->proc)
		sim_node_kill(n);
}

/* The doomed may first go on alone, so that they take acknowledged changes along. */
static void strike(void)
{
	uint32_t ppm = sim_cluster.machines > 4 && sim_chance(700000) ? 400000 : 700000;
	struct sim_node *spared;

	FOR_EACH_NODE(n)
		plot.doomed[n->id] = sim_chance(ppm);
	if (sim_chance(500000) && sim_nemesis_has_room()) {
		separate(true);
		sim_run(sim_now() + sim_below(3 * NS_PER_S));
		separate(false);
	}
	sim_traps_set(0, 0);
	sim_operator_stop();
	sim_shards_stop();
	sim_nemesis_spare_data();
	sim_rot_mix();
	sim_rot_stop();
	do
		spared = sim_node_any();
	while (!may_survive(spared) || sim_rot_has_struck(spared) ||
	       (plot.doomed[spared->id] && sim_chance(950000)));
	plot.doomed[spared->id] = false;
	sim_trace("the disaster");
	FOR_EACH_NODE(n)
		if (plot.doomed[n->id] || !may_survive(n) ||
		    (sim_rot_has_struck(n) && !sim_rot_is_backed(n, spared)))
			bury(n);
}

/* ---- the operator ---- */

static void kill_survivor(void *ctx)
{
	(void)ctx;
	for (unsigned i = 0; i < 3; i++)
		sim_attack_kill(sim_node_any()->id, sim_below(500 * NS_PER_MS));
}

/* Before any request that changes something, the operator dies; or a survivor does, soon after. */
static int trapped_call(struct kv_transport *t, const char *address, uint8_t type,
			const struct slice *parts, unsigned count, uint64_t deadline_ns,
			struct buf *reply)
{
	struct kv_rescue_request q;

	(void)t;
	CHECK(kv_rescue_request_decode(parts[0], &q) == 0);
	if (q.op >= KV_RESCUE_HALT && q.op != KV_RESCUE_READ && sim_chance(plot.trap_ppm)) {
		sim_trace("trap at request %u of group %u", q.op, q.group);
		sim_fault_note(SIM_FAULT_RESCUE_KILL);
		plot.trap_ppm -= plot.trap_ppm / 4;
		if (sim_chance(500000))
			sim_proc_die("trapped");
		sim_at(sim_now() + sim_below(10 * NS_PER_MS), kill_survivor, NULL);
	}
	if (q.op == KV_RESCUE_LOOK) /* or the faults would end while it waits for the dead */
		deadline_ns = env_mono_ns(loop_env(plot.env.loop)) + KNOCK_NS;
	return plot.env.transport->call(plot.env.transport, address, type, parts, count, deadline_ns,
					reply);
}

/* As an operator would from the refusals. */
static void name_the_dead(struct kv_rescue_config *cfg, const struct kv_roster *r)
{
	memset(&cfg->dead, 0, sizeof(cfg->dead));
	for (uint32_t group = 0; r->group_count > 0 && group < SIM_GROUPS_MAX; group++)
		cfg->empty.has[group] = group < r->group_count;
	for (uint32_t i = 0; i < r->node_count; i++) {
		struct sim_node *n = sim_node_of(r->nodes[i].id);

		if (n && r->nodes[i].state == KV_NODE_GONE)
			bury(n);
		cfg->dead.has[r->nodes[i].id] = !n || plot.doomed[n->id];
	}
}

static int carry_out(struct kv_rescue *r, struct msg *m)
{
	static const enum sim_fault counts[] = {[KV_FATE_INTACT] = SIM_FAULT_RESCUE_INTACT,
						[KV_FATE_CUT] = SIM_FAULT_RESCUE_CUT,
						[KV_FATE_EMPTY] = SIM_FAULT_RESCUE_EMPTY};
	int err = kv_rescue_gather(r, m);

	if (err)
		return err;
	for (uint32_t i = 0; i < r->roster.group_count; i++) {
		const struct kv_rescue_group *g = &r->groups[i];

		sim_trace("group %u: fate %u, heir %u, %u members, slot %llu kept", i, g->fate, g->heir,
			  g->members.count, (unsigned long long)g->kept);
		sim_fault_note(counts[g->fate]);
		if (g->fate != KV_FATE_INTACT)
			sim_rescue_load_excuse(i);
	}
	if (r->doubts.len)
		sim_fault_note(SIM_FAULT_RESCUE_DOUBT);
	sim_tally.shard_feats[SIM_SHARD_FEAT_RESCUE] += sim_places_moving();
	sim_rescue_on_gathered(r);
	return kv_rescue_finish(r, m);
}

static void rescue(struct sim_client_env *e)
{
	static struct kv_rescue_config cfg = {.transport = &plot.trapped,
					      .endpoints = sim_cluster.endpoints,
					      .timeout_ns = 2 * NS_PER_S};

	cfg.env = loop_env(e->loop);
	for (uint32_t group = 0; group <= sim_cluster.cfg.groups; group++)
		cfg.empty.has[group] = true;
	while (!plot.done) {
		struct kv_rescue *r;
		struct msg m = {""};
		int err = kv_rescue_survey(&cfg, &r, &m);

		if (!err && r->needed)
			err = carry_out(r, &m);
		sim_trace("rescue: %s", err ? m.text : r->needed ? "done" : "not needed");
		name_the_dead(&cfg, &r->roster);
		kv_rescue_free(r);
		plot.done = !err;
		fiber_sleep(sim_below(200 * NS_PER_MS));
	}
}

static void start_operator(void (*fn)(struct sim_client_env *e))
{
	plot.env.fn = fn;
	plot.proc = sim_proc_start("rescuer", &plot.machine, sim_client_main, &plot.env);
}

static bool has_ended(void)
{
	return plot.proc->dead;
}

static bool is_rescued(void)
{
	if (has_ended() && !plot.done)
		start_operator(rescue);
	return has_ended();
}

/* ---- afterwards ---- */

static void await(bool (*done)(void), const char *complaint)
{
	if (!sim_run_until(done, OWED_NS))
		sim_violation("%s", complaint);
}

static const struct kv_roster *roster_now(void) /* or NULL */
{
	uint32_t leader = sim_cluster_leader(0);

	return leader ? &sim_cluster.nodes[leader].kv->roster : NULL;
}

static bool knows_survivor(const struct kv_node *kv)
{
	for (uint32_t i = 0; i < kv->peers.count; i++)
		FOR_EACH_NODE(n)
			if (!plot.doomed[n->id] && n->kv && kv->peers.list[i]->net &&
			    strcmp(net_peer_address(kv->peers.list[i]->net), n->kv->address) == 0)
				return true;
	return false;
}

static bool dead_are_fenced(void)
{
	FOR_EACH_NODE(n)
		if (plot.doomed[n->id] && n->kv && !n->kv->fenced && knows_survivor(n->kv))
			return false;
	return true;
}

/* At first they meet only each other, and the mounts. */
static void raise_the_dead(void)
{
	sim_trace("the dead return");
	separate(true);
	FOR_EACH_NODE(n) {
		if (plot.doomed[n->id] && may_survive(n)) {
			sim_fault_note(SIM_FAULT_RESCUE_RETURN);
			sim_node_start(n);
		}
	}
	sim_run(sim_now() + sim_between(100 * NS_PER_MS, 4 * NS_PER_S));
	separate(false);
	await(dead_are_fenced, "a dead node has met a survivor, and is not fenced");
}

static bool has_regrown(void)
{
	const struct kv_roster *r = roster_now();
	uint32_t active = 0;

	FOR_EACH_NODE(n) {
		uint32_t id = sim_node_identity(n).id;
		const struct kv_roster_node *listed = r ? kv_roster_node(r, id) : NULL;

		if (r && !listed && n->kv && n->kv->fenced)
			continue; /* no other survivor had heard of it */
		if (!listed || !sim_node_well(n) || r->level != KV_LEVEL_ROSTER)
			return false;
		if (plot.doomed[n->id] && kv_roster_node(sim_roster(), id))
			sim_violation("node id %u is given out twice", id);
		active += listed->state == KV_NODE_ACTIVE;
	}
	for (uint32_t i = 0; r && i < r->group_count; i++) {
		const struct kv_roster_group *g = &r->groups[i];

		if (g->move != KV_MOVE_STEADY ||
		    (!g->pinned && g->members.count < r->replicas && active >= r->replicas))
			return false;
		for (uint32_t k = 0; k < g->members.count; k++)
			if (!sim_node_of(g->members.ids[k]) && active >= g->members.count)
				return false;
	}
	return sim_cluster_converged() == 1;
}

static void recover(void)
{
	sim_fault_note(SIM_FAULT_RESCUE);
	if (sim_chance(700000))
		raise_the_dead();
	FOR_EACH_NODE(n) {
		if (plot.doomed[n->id]) {
			sim_node_scrap(n);
			sim_node_join(n, 0);
		}
	}
	sim_shards_start();
	sim_shard_traps_set(0);
	sim_run(sim_now() + 2 * NS_PER_S);
	sim_shards_stop();
}

void sim_rescue_run(void)
{
	sim_rescue_watch_start();
	sim_rescue_load_start();
	sim_run(sim_now() + sim_between(NS_PER_S, 5 * NS_PER_S));
	sim_shard_traps_await(5 * NS_PER_S);
	strike();
	plot.trapped.call = trapped_call;
	plot.trap_ppm = (uint32_t)sim_below(3) * 40000;
	sim_machine_init(&plot.machine, SIM_RESCUE_MACHINE, NULL);
	start_operator(rescue);
	if (sim_run_until(is_rescued, TROUBLE_NS))
		sim_run(sim_now() + sim_below(2 * NS_PER_S));
	sim_nemesis_heal_all();
	await(is_rescued, "the rescue does not end");
	if (sim_rescue_forked)
		recover();
	sim_door_set_busy(false);
	sim_snaps_stop();
	sim_rescue_load_finish();
	await(sim_rescue_load_finished, "the store does not serve after the disaster");
	if (!sim_rescue_forked)
		return;
	start_operator(sim_rescue_inspect);
	await(has_ended, "fsck does not end after the rescue");
	sim_space_renew_aid();
	await(has_regrown, "the groups do not get their copies back");
	sim_rot_mix();
	await(sim_rot_is_over, "a value is not mended after the rescue");
}
