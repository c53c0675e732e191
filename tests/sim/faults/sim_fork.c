/* The *old* node and the *witnesses* choose entries while the *laggards* are down. The old node is
 * rolled back, and goes on with the laggards. Then the witnesses return. */
#include "tests/sim/faults/sim_fork.h"

#include "base/bytes.h"
#include "kv/kv.h"
#include "kv/node/node_internal.h"
#include "tests/sim/faults/sim_rescue.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/sim_swarm.h"
#include "tests/sim/workloads/sim_filler.h"
#include "tests/sim/workloads/sim_shards.h"
#include "tests/sim/world/sim_disk.h"
#include "tests/sim/world/sim_internal.h"

#define OWED_NS (120 * NS_PER_S)

enum role { OLD = 1, WITNESS = 2, LAGGARD = 4, ALL = 7 };

#define FOR_EACH(n, roles)                                                                         \
	for (struct sim_node *(n) = next_of(NULL, roles); (n); (n) = next_of(n, roles))

bool sim_fork_begun;

static struct {
	enum role roles[SIM_NODES_MAX + 1];
	uint64_t common[SIM_GROUPS_MAX]; /* the other side has nothing above this slot */
	uint64_t kept[SIM_NODES_MAX + 1][SIM_GROUPS_MAX]; /* the slot of a forked copy; or 0 */
	uint64_t proved[SIM_NODES_MAX + 1][SIM_GROUPS_MAX]; /* no restart takes that copy below it */
	bool witnesses_reshaped; /* their roster has changed while the laggards were down */
	bool rescued;
	struct sim_machine machine;
	struct sim_client_env env;
	struct sim_proc *writer;
} plot;

static struct sim_node *next_of(const struct sim_node *n, unsigned roles)
{
	for (uint32_t id = n ? n->id + 1 : 1; id <= sim_cluster.machines; id++)
		if (plot.roles[id] & roles)
			return &sim_cluster.nodes[id];
	return NULL;
}

static struct paxos_status status_of(const struct sim_node *n, uint32_t group)
{
	struct paxos_status s;

	kv_replica_status(n->kv->list[group]->replica, 0, &s);
	return s;
}

static void await(bool (*done)(void), const char *complaint)
{
	if (!sim_run_until(done, OWED_NS))
		sim_violation("fork: %s", complaint);
}

/* ---- nodes and writers ---- */

static bool all_have_settled(void)
{
	FOR_EACH(n, ALL)
		if (n->proc && (!n->kv || n->stopping))
			return false;
	return true;
}

static void start(unsigned roles)
{
	FOR_EACH(n, roles) {
		n->refused = false;
		sim_node_start(n);
	}
	await(all_have_settled, "a node does not start");
}

static void crash(unsigned roles)
{
	FOR_EACH(n, roles) {
		n->refused = true; /* nothing else starts it */
		sim_node_kill(n);
	}
}

static void stop(unsigned roles)
{
	FOR_EACH(n, roles) {
		n->refused = true;
		sim_node_stop(n);
	}
	await(all_have_settled, "a node does not stop");
}

static void write_key(struct kv_client *kv, uint32_t place)
{
	uint8_t key[TXN_KEY_HEAD] = {[TXN_KEY_HEAD - 1] = 'Z'}, value[200] = {0};
	struct txn_result result;
	struct txn_mini m;

	be16_put(key, (uint16_t)place);
	be64_put(value, sim_random());
	txn_mini_init(&m);
	txn_result_init(&result);
	txn_put(&m, slice_of(key, sizeof(key)), slice_of(value, sizeof(value)));
	if (txn_exec(kv_client_executor(kv), &m, &result) != 0)
		sim_violation("fork: a write fails");
	txn_result_release(&result);
	txn_mini_release(&m);
}

static void write_keys(struct sim_client_env *e)
{
	struct kv_client *kv = sim_filler_connect(e, "forker", 0);

	for (uint64_t left = sim_below(4) ? sim_below(30) : 300; left > 0; left--)
		write_key(kv, (uint32_t)sim_below(TXN_PLACES));
	kv_client_close(kv);
}

static void write_to_all_shards(struct sim_client_env *e)
{
	struct kv_client *kv = sim_filler_connect(e, "forker", 0);

	for (uint32_t i = 0; i < sim_roster_newest()->shard_count; i++)
		write_key(kv, sim_roster_newest()->shards[i].from);
	kv_client_close(kv);
}

static bool is_done(void)
{
	for (uint32_t group = 0; group <= sim_groups(); group++)
		if (!sim_cluster_leader(group))
			return false;
	return plot.writer->dead;
}

static void run_client(void (*fn)(struct sim_client_env *e))
{
	plot.env.fn = fn;
	plot.writer = sim_proc_start("forker", &plot.machine, sim_client_main, &plot.env);
	await(is_done, "the majority does not serve");
}

static void write_some(void)
{
	run_client(write_keys);
}

/* The fork may come at any step of the move, or after it. */
static void move_a_shard(struct sim_client_env *e)
{
	const struct kv_roster *r = sim_roster();
	uint32_t i = (uint32_t)sim_below(r->shard_count);
	struct kv_steer q = {.op = KV_STEER_MOVE,
			     .from = r->shards[i].from,
			     .to = kv_roster_shard_end(r, i),
			     .group = 1 + r->shards[i].group % sim_groups()};

	if (sim_steer(e, &q) == 0)
		(void)fiber_sleep(sim_below(sim_chance(500000) ? 20 * NS_PER_MS : 500 * NS_PER_MS));
}

/* ---- the fork ---- */

static bool cast(void)
{
	const struct sim_cluster_config *c = &sim_cluster.cfg;
	uint32_t first = (uint32_t)sim_below(c->nodes);

	if (c->members_min || c->nodes < 3 || c->replicas != c->nodes || c->disks == SIM_DISKS_SMALL ||
	    !kv_has(sim_level_in_force(), KV_FEATURE_HISTORIES))
		return false;
	for (uint32_t i = 0; i < c->nodes; i++)
		plot.roles[1 + (first + i) % c->nodes] = i == 0 ? OLD : i % 2 ? WITNESS : LAGGARD;
	FOR_EACH(n, ALL)
		if (n->damaged || !sim_node_well(n))
			return false;
	return true;
}

/* Mostly as if they had crashed before they saved `peers`: then no greeting fences the old node. */
static void stop_witnesses(const struct sim_node *old, uint64_t common_version)
{
	bool forget = sim_chance(750000), crashes = sim_chance(500000);

	sim_run(sim_now() + NS_PER_S);
	FOR_EACH(n, WITNESS) {
		struct node_peer *p = kv__peer(n->kv, sim_node_identity(old).id);

		plot.witnesses_reshaped |= n->kv->roster.version > common_version;
		for (uint32_t group = 0; group <= sim_groups(); group++) {
			const struct paxos_status s = status_of(n, group);
			uint64_t proved = crashes ? s.recorded : s.applied;

			plot.proved[n->id][group] = proved;
			plot.kept[n->id][group] = proved > plot.common[group] ? s.applied : 0;
			if (forget)
				p->acks[group] = (struct kv_acks){.group = group};
		}
	}
	if (crashes)
		crash(WITNESS);
	else
		stop(WITNESS);
}

static void split(struct sim_node *old)
{
	uint64_t version = old->kv->roster.version;
	struct sim_disk *copy;

	FOR_EACH(n, OLD | LAGGARD)
		for (uint32_t group = 0; group <= sim_groups(); group++)
			if (status_of(n, group).last > plot.common[group])
				plot.common[group] = status_of(n, group).last;
	crash(OLD | LAGGARD);
	copy = sim_disk_copy(old->machine.disk);
	start(OLD);
	write_some();
	if (sim_shards_enabled() && sim_chance(500000))
		run_client(move_a_shard);
	crash(OLD);
	stop_witnesses(old, version);
	sim_trace("node %u returns from an old copy, and its witnesses are down", old->id);
	sim_fork_begun = sim_rescue_forked = sim_lease_unchecked = old->damaged = true;
	sim_disk_restore(old->machine.disk, copy);
	sim_disk_free(copy);
	for (uint64_t reigns = sim_between(1, 3); reigns > 0; reigns--) {
		start(OLD | LAGGARD);
		write_some();
		if (reigns > 1)
			crash(OLD | LAGGARD);
	}
}

/* ---- the judge ---- */

static bool all_are_kept(void)
{
	bool all = true;

	FOR_EACH(n, WITNESS) {
		for (uint32_t group = 0; group <= sim_groups(); group++) {
			const struct paxos_status s = status_of(n, group);
			uint64_t slot = plot.kept[n->id][group];

			if (slot && s.commit < plot.proved[n->id][group])
				sim_violation("fork: group %u of node %u falls back", group, n->id);
			if (slot && s.applied > slot)
				sim_violation("fork: group %u of node %u goes on", group, n->id);
			all &= !slot || n->kv->list[group]->fork.stage == FORK_KEPT;
		}
	}
	return all;
}

static void discard_all(struct sim_client_env *e)
{
	FOR_EACH(n, WITNESS) {
		for (uint32_t group = 0; n->kv && group <= sim_groups(); group++) {
			struct buf body = BUF_INIT, reply = BUF_INIT;

			if (n->kv->list[group]->fork.stage != FORK_KEPT)
				continue;
			buf_add_slice(&body, slice_str(KV_SCRUB_DISCARD));
			enc_u64(&body, group);
			enc_u64(&body, n->kv->cfg.id);
			(void)kv_client_admin(e->transport, loop_env(e->loop), n->kv->address, KV_SCRUB,
					      buf_slice(&body), NS_PER_S, &reply);
			buf_release(&body);
			buf_release(&reply);
		}
	}
}

static bool all_are_replaced(void)
{
	bool all = true;

	FOR_EACH(n, WITNESS)
		for (uint32_t group = 0; group <= sim_groups(); group++)
			all &= n->kv->list[group]->fork.stage == FORK_NONE;
	plot.env.fn = discard_all;
	if (!all && plot.writer->dead)
		plot.writer = sim_proc_start("operator", &plot.machine, sim_client_main, &plot.env);
	return all && plot.writer->dead;
}

static bool is_converged(void)
{
	return all_are_replaced() && sim_cluster_converged() == 1;
}

static void find_damage(struct sim_item *item)
{
	struct kv_node *kv = ((struct sim_node *)sim_self()->user)->kv;
	struct kv_time t = kv__now(kv);

	(void)item;
	kv_replica_damaged(kv->list[0]->replica, "a finding of the simulator", &t);
}

/* Does a witness or a laggard keep a copy of each forked group, and know the other as its rival? */
static bool all_are_noticed(void)
{
	FOR_EACH(w, WITNESS) {
		for (uint32_t group = 0; group <= sim_groups(); group++) {
			const struct fork *f = &w->kv->list[group]->fork;
			bool noticed = !plot.kept[w->id][group];

			FOR_EACH(l, LAGGARD)
				noticed |= kv_members_have(&f->rivals, l->kv->cfg.id) &&
					   (fork_keeps(f) || fork_keeps(&l->kv->list[group]->fork));
			if (!noticed)
				return false;
		}
	}
	return true;
}

/* A log that proves only the common slots lets the old node join the witnesses. */
static bool has_changed_sides(const struct sim_node *old, const uint64_t proved[SIM_GROUPS_MAX])
{
	bool changed = false;

	for (uint32_t group = 0; group <= sim_groups(); group++) {
		FOR_EACH(n, LAGGARD) {
			if (!kv_members_have(&n->kv->list[group]->fork.rivals, old->kv->cfg.id))
				continue;
			if (proved[group] > plot.common[group])
				sim_violation("fork: group %u of node %u changes sides", group, old->id);
			changed = true;
		}
	}
	return changed;
}

/* Nobody leads, so a witness looks for a source before it knows that its side has lost.
 * False: the old node has joined the witnesses in some group. */
static bool return_damaged(const struct sim_node *old)
{
	static struct sim_item items[SIM_NODES_MAX + 1];
	uint64_t proved[SIM_GROUPS_MAX] = {0};

	for (uint32_t group = 0; group <= sim_groups(); group++)
		proved[group] = status_of(old, group).recorded;
	sim_run(sim_now() + NS_PER_S); /* the laggards hear which slots are chosen */
	crash(OLD);
	sim_run(sim_now() + 2 * NS_PER_S);
	start(WITNESS);
	FOR_EACH(n, WITNESS) {
		items[n->id].run = find_damage;
		sim__loop_post(n->loop, &items[n->id], sim_now());
	}
	await(all_are_kept, "a damaged copy with another history does not stop");
	start(OLD);
	sim_run(sim_now() + 10 * NS_PER_S);
	await(all_are_noticed, "a crash of the old node ends one of the histories");
	return !has_changed_sides(old, proved);
}

static void rescue_if_needed(struct sim_client_env *e)
{
	struct kv_rescue_config cfg = {.transport = e->transport,
				       .env = loop_env(e->loop),
				       .endpoints = sim_cluster.endpoints,
				       .timeout_ns = 2 * NS_PER_S};
	struct kv_rescue *r;
	struct msg m = {""};
	int err;

	FOR_EACH(n, WITNESS)
		cfg.dead.has[sim_node_identity(n).id] = true;
	err = kv_rescue_survey(&cfg, &r, &m);
	plot.rescued = !err && r->needed;
	if (plot.rescued && (err = kv_rescue_gather(r, &m)) == 0)
		err = kv_rescue_finish(r, &m);
	if (err)
		sim_violation("fork: the rescue fails: %s", m.text);
	sim_trace("rescue: %s", plot.rescued ? "done" : "not needed");
	kv_rescue_free(r);
}

/* The witnesses have spread their newer roster. If it does not fit the history that went on,
 * `paxfs groups discard` refuses, and advises a rescue. False: it fits, and the witnesses are back. */
static bool give_up_witnesses(void)
{
	stop(WITNESS);
	run_client(rescue_if_needed);
	run_client(write_to_all_shards);
	if (plot.rescued)
		return true;
	start(WITNESS);
	await(all_are_kept, "a restart forgets it");
	return false;
}

void sim_fork_run(void)
{
	struct sim_node *old = cast() ? next_of(NULL, OLD) : NULL;

	if (!old)
		return;
	sim_fault_note(SIM_FAULT_FORK);
	sim_machine_init(&plot.machine, SIM_RESCUE_MACHINE, NULL);
	split(old);
	if (!sim_chance(300000))
		start(WITNESS);
	else if (!return_damaged(old))
		return;
	await(all_are_kept, "a copy with another history does not stop");
	sim_run(sim_now() + 2 * NS_PER_S);
	crash(WITNESS);
	start(WITNESS);
	await(all_are_kept, "a restart forgets it");
	if (old->kv->fenced) /* neither side has a majority */
		return;
	if (plot.witnesses_reshaped && give_up_witnesses())
		return;
	write_some();
	await(all_are_kept, "a kept copy takes part again");
	(void)sim_run_until(all_are_replaced, sim_below(NS_PER_S));
	crash(WITNESS);
	start(WITNESS);
	await(all_are_replaced, "a discarded copy is not replaced");
	crash(LAGGARD);
	write_some();
	start(LAGGARD);
	await(is_converged, "replicas do not become equal");
}
