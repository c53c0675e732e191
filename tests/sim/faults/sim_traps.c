#include "tests/sim/faults/sim_traps.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "kv/engine/engine.h"
#include "tests/sim/faults/sim_attack.h"
#include "tests/sim/faults/sim_nemesis.h"
#include "tests/sim/sim_counts.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/sim_space.h"
#include "tests/sim/workloads/sim_fs.h"
#include "tests/sim/workloads/sim_load.h"
#include "tests/sim/world/sim_disk.h"

#define CROWD 20u

struct scene {
	uint32_t group, founder;
	struct sim_node *actor;
};

#define X(name, text) text,
static const char *const step_texts[] = {SIM_STEPS(X)};
static const char *const feat_texts[] = {SIM_FEATS(X)};
static const char *const shard_step_texts[] = {SIM_SHARD_STEPS(X)};
static const char *const shard_feat_texts[] = {SIM_SHARD_FEATS(X)};
#undef X

struct sim_tally sim_tally;
static uint64_t armed;
static uint32_t rate_ppm;
static bool actor_dies;
static struct {
	uint32_t group, node;
	uint64_t until_ns;
} muted;
static struct {
	const struct sim_epoch *epoch; /* in which they fell asleep; NULL: nobody sleeps */
	uint32_t count;
} sleepers;
static struct {
	bool awaiting;
	uint32_t ppm;
	enum sim_shard_step awaited;
} shard_traps;

/* ---- counts ---- */

void sim_tally_add(struct sim_tally *sum, const struct sim_tally *t)
{
	for (unsigned i = 0; i < SIM_STEP_COUNT; i++) {
		sum->taken[i] += t->taken[i];
		sum->struck[i] += t->struck[i];
	}
	for (unsigned i = 0; i < SIM_FEAT_COUNT; i++)
		sum->feats[i] += t->feats[i];
	for (unsigned i = 0; i < SIM_SHARD_STEP_COUNT; i++) {
		sum->shard_taken[i] += t->shard_taken[i];
		sum->shard_struck[i] += t->shard_struck[i];
	}
	for (unsigned i = 0; i < SIM_SHARD_FEAT_COUNT; i++)
		sum->shard_feats[i] += t->shard_feats[i];
}

void sim_tally_print(const struct sim_tally *t)
{
	if (t->taken[SIM_STEP_MARK] == 0 && t->struck[SIM_STEP_INSTALLED] == 0)
		return;
	printf("steps of changes (struck, of all):\n");
	for (unsigned i = 0; i < SIM_STEP_COUNT; i++)
		printf("  %-44s %" PRIu64 " of %" PRIu64 "\n", step_texts[i], t->struck[i],
		       t->taken[i]);
	printf("attacks on changes:\n");
	for (unsigned i = 0; i < SIM_FEAT_COUNT; i++)
		printf("  %-44s %" PRIu64 "\n", feat_texts[i], t->feats[i]);
}

void sim_tally_print_shards(const struct sim_tally *t)
{
	printf("steps of shards (struck, of all):\n");
	for (unsigned i = 0; i < SIM_SHARD_STEP_COUNT; i++)
		printf("  %-44s %" PRIu64 " of %" PRIu64 "\n", shard_step_texts[i], t->shard_struck[i],
		       t->shard_taken[i]);
	for (unsigned i = 0; i < SIM_SHARD_FEAT_COUNT; i++)
		printf("  %-44s %" PRIu64 "\n", shard_feat_texts[i], t->shard_feats[i]);
}

unsigned sim_tally_complain(const struct sim_tally *t)
{
	unsigned missing = 0;

	for (unsigned i = 0; i < SIM_SHARD_STEP_COUNT; i++) {
		if (t->shard_taken[i] > 0)
			continue;
		printf("FAILED: no seed reaches this step: %s\n", shard_step_texts[i]);
		missing++;
	}
	return missing;
}

/* ---- lost messages of one group ---- */

void sim_traps_mute(uint32_t group, uint32_t node, uint64_t ns)
{
	sim_trace("group %u loses the messages of node %u for %.3f s", group, node,
		  (double)ns / NS_PER_S);
	muted.group = group;
	muted.node = node;
	muted.until_ns = sim_now() + ns;
}

bool sim_traps_muting(void)
{
	return sim_now() < muted.until_ns;
}

bool sim_traps_mutes(const struct paxos_message *m)
{
	return sim_traps_muting() && m->group == muted.group &&
	       (!muted.node || m->from == muted.node || m->to == muted.node);
}

/* ---- blows ---- */

static uint64_t a_while(void)
{
	return sim_between(NS_PER_MS, sim_chance(500000) ? 200 * NS_PER_MS : 3 * NS_PER_S);
}

static uint64_t a_long_while(void)
{
	return sim_between(6 * NS_PER_S, 15 * NS_PER_S);
}

static void kill_for(const struct sim_node *n, uint64_t ns)
{
	if (n->proc && n->proc == sim_self())
		actor_dies = true;
	else
		sim_attack_kill(n->id, ns);
}

static bool hit(const struct sim_node *n, uint64_t ns)
{
	if (!n || !n->proc)
		return false;
	if (sim_chance(500000))
		kill_for(n, ns);
	else if (sim_chance(300000))
		sim_attack_cut(n->id, true, sim_chance(700000), ns);
	else if (sim_chance(300000))
		sim_attack_stall(n->id, ns);
	else
		sim_attack_freeze(n->id, ns);
	return true;
}

static void cut_power(void *ctx)
{
	(void)ctx;
	if ((!armed && !shard_traps.ppm) || !sim_nemesis_has_room())
		return;
	sim_fault_note(SIM_FAULT_POWER_CUT);
	for (uint32_t i = 1; i <= sim_cluster.machines; i++)
		kill_for(&sim_cluster.nodes[i], a_while());
}

/* A node that the move adds, or has added. Without a move: the node that started last. */
static struct sim_node *some_target(uint32_t group)
{
	const struct kv_roster_group *g = &sim_roster()->groups[group];
	const struct sim_epoch *before = sim_epoch_latest(group)->before;
	const struct kv_members *to = g->target.count ? &g->target : &g->members;
	const struct kv_members *from = g->target.count || !before ? &g->members : &before->members;
	struct sim_node *n = &sim_cluster.nodes[1];
	uint32_t count = 0;

	for (uint32_t i = 2; i <= sim_cluster.machines; i++)
		if (sim_cluster.nodes[i].up_since_ns > n->up_since_ns)
			n = &sim_cluster.nodes[i];
	for (uint32_t i = 0; i < to->count; i++)
		if (!kv_members_have(from, to->ids[i]) && sim_below(++count) == 0)
			n = sim_node_of(to->ids[i]);
	return n;
}

static const struct sim_node *victim(const struct scene *s, enum sim_feat role)
{
	switch (role) {
	case SIM_FEAT_AT_LEADER:
		return &sim_cluster.nodes[sim_cluster_leader(s->group)];
	case SIM_FEAT_AT_STEWARD:
		return &sim_cluster.nodes[sim_cluster_leader(0)];
	case SIM_FEAT_AT_TARGET:
		return some_target(s->group);
	case SIM_FEAT_AT_FOUNDER:
		return sim_node_of(s->founder ? s->founder : sim_epoch_latest(s->group)->founder);
	default:
		return s->actor;
	}
}

static bool blow(const struct scene *s)
{
	enum sim_feat role = (enum sim_feat)sim_between(SIM_FEAT_AT_ACTOR, SIM_FEAT_AT_ALL);
	uint32_t moving = 0;

	if (role == SIM_FEAT_AT_ALL && sim_chance(300000))
		cut_power(NULL);
	else if (role == SIM_FEAT_AT_ALL)
		sim_at(sim_now() + sim_below(3 * NS_PER_MS), cut_power, NULL);
	else if (!hit(victim(s, role), a_while()))
		return false;
	for (uint32_t i = 0; i < sim_roster()->group_count; i++)
		moving += sim_roster()->groups[i].move != KV_MOVE_STEADY;
	sim_tally.feats[role]++;
	sim_tally.feats[SIM_FEAT_CROWD] += moving >= CROWD;
	return true;
}

/* ---- plots ---- */

/* Only its proposer accepts the STOP, and the group elects nobody who could overwrite it. */
static bool strand_stop(const struct scene *s)
{
	if (sim_traps_muting())
		return false;
	sim_traps_mute(s->group, 0, sim_between(NS_PER_S, 3 * NS_PER_S));
	if (sim_chance(600000))
		sim_operator_undo(s->group);
	return true;
}

/* They have accepted the STOP at most, and do not hear that it is chosen. */
static bool hold_old_majority(const struct scene *s)
{
	const struct sim_epoch *e = sim_epoch_latest(s->group);
	const struct kv_members *old = &e->before->members;
	uint64_t ns = a_long_while();
	uint32_t count = 0;

	for (uint32_t i = 0; i < old->count; i++)
		if (!kv_members_have(&e->members, old->ids[i]) && sim_node_of(old->ids[i]) != s->actor)
			count += hit(sim_node_of(old->ids[i]), ns);
	sim_tally.feats[SIM_FEAT_OLD_MAJORITY] += 2 * count > old->count;
	return count > 0;
}

static bool hold_old_leader(const struct scene *s)
{
	return hit(victim(s, SIM_FEAT_AT_LEADER), a_long_while());
}

static bool fill_target(const struct scene *s)
{
	const struct sim_node *n = some_target(s->group);

	if (n)
		sim_space_fill(n, 0, sim_between(NS_PER_S, 6 * NS_PER_S));
	return n != NULL;
}

/* Its memory gets far ahead of its disk. */
static bool slow_target(const struct scene *s)
{
	const struct sim_node *n = some_target(s->group);

	if (!n)
		return false;
	sim_fault_note(SIM_FAULT_SLOW_DISK);
	sim_disk_faults(n->machine.disk)->slow_until_ns = sim_now() + 2 * NS_PER_S;
	sim_disk_faults(n->machine.disk)->slow_ns = sim_between(20 * NS_PER_MS, 500 * NS_PER_MS);
	return true;
}

static bool rot_source(const struct scene *s)
{
	struct sim_node *n = &sim_cluster.nodes[sim_cluster_leader(s->group)];

	if (!n->proc || !sim_roster_may_damage(n))
		return false;
	sim_fault_note(SIM_FAULT_ENGINE_ROT);
	n->damaged = n->cold_rot = true;
	return true;
}

SIM_WRAP(int, engine_snapshot_next, (struct engine_snapshot *s, size_t max, struct buf *out))
{
	const struct sim_node *n = sim_self()->user;

	return n && n->cold_rot && !sim_scans_are_short()
		       ? ERR_CORRUPT
		       : __real_engine_snapshot_next(s, max, out);
}

static void sleepers_wake(void *ctx)
{
	const struct sim_epoch *e = sleepers.epoch;

	(void)ctx;
	if (e->after && !kv_members_same(&e->members, &e->after->members))
		sim_tally.feats[SIM_FEAT_SLEPT] += sleepers.count;
	sleepers.epoch = NULL;
}

static bool lull_clients(const struct scene *s)
{
	uint64_t ns = a_long_while(), pauses = sim_fault_count(SIM_FAULT_PAUSE);

	if (sleepers.epoch)
		return false;
	sim_load_pause_one(ns);
	sim_fs_pause_one(ns);
	sleepers.epoch = sim_epoch_latest(s->group);
	sleepers.count = (uint32_t)(sim_fault_count(SIM_FAULT_PAUSE) - pauses);
	sim_at(sim_now() + ns, sleepers_wake, NULL);
	return true;
}

/* It dies before it cuts its log. Or the cut hangs, and the node falls behind once more. */
static bool prevent_cut(const struct scene *s)
{
	if (sim_chance(600000)) {
		kill_for(s->actor, 0);
		return true;
	}
	sim_attack_stall(s->actor->id, 2 * NS_PER_S);
	sim_traps_mute(s->group, sim_node_identity(s->actor).id, 1500 * NS_PER_MS);
	return true;
}

static bool prevent_second_install(const struct scene *s)
{
	if (sim_now() >= sim_disk_faults(s->actor->machine.disk)->log_stall_until_ns)
		return false;
	kill_for(s->actor, 0);
	return true;
}

/* ---- when ---- */

#define AT(step) (1u << SIM_STEP_##step)
#define SELDOM	 (AT(MARK) | AT(LEVEL) | AT(IN_FORCE) | AT(ID) | AT(PAPERS) | AT(UNDOING))

static const struct {
	uint32_t steps;
	bool (*spring)(const struct scene *s);
} traps[SIM_TRAP_COUNT] = {
	[SIM_TRAP_BLOW] = {UINT32_MAX, blow},
	[SIM_TRAP_MINORITY] = {AT(PROPOSED), strand_stop},
	[SIM_TRAP_OLD_MAJORITY] = {AT(CHOSEN), hold_old_majority},
	[SIM_TRAP_OLD_LEADER] = {AT(COPYING), hold_old_leader},
	[SIM_TRAP_NO_ROOM] = {AT(COPYING) | AT(FETCHED) | AT(DECIDED), fill_target},
	[SIM_TRAP_SLOW_TARGET] = {AT(COPYING) | AT(PROPOSED), slow_target},
	[SIM_TRAP_SLEEPER] = {AT(COPYING), lull_clients},
	[SIM_TRAP_UNCUT] = {AT(INSTALLED) | AT(DECIDED), prevent_cut},
	[SIM_TRAP_STILL_UNCUT] = {AT(FETCHED), prevent_second_install},
	[SIM_TRAP_ROTTEN_SOURCE] = {AT(COPYING), rot_source},
};

void sim_traps_set(uint64_t set, uint32_t ppm)
{
	armed = set;
	rate_ppm = ppm;
	muted.until_ns = 0;
}

static void die_if_hit(void)
{
	if (!actor_dies)
		return;
	actor_dies = false;
	sim_fault_note(SIM_FAULT_CRASH);
	sim_trace("dies in the trap");
	sim_proc_die("trapped");
}

void sim_step(enum sim_step step, uint32_t group, uint32_t founder)
{
	const struct scene s = {group, founder, sim_self()->user};

	sim_tally.taken[step]++;
	for (unsigned i = 0; i < SIM_TRAP_COUNT && sim_nemesis_has_room(); i++) {
		/* A move has many steps, and should get through some of them. */
		uint32_t ppm = i == SIM_TRAP_BLOW && !(SELDOM >> step & 1) ? rate_ppm / 4 : rate_ppm;

		if (!(armed >> i & 1) || !(traps[i].steps >> step & 1) || !sim_chance(ppm) ||
		    !traps[i].spring(&s))
			continue;
		sim_trace("trap %u, group %u: %s", i, group, step_texts[step]);
		sim_tally.struck[step]++;
		break;
	}
	die_if_hit();
}

/* ---- moves of shards ---- */

static bool hit_leader(uint32_t group, uint64_t ns)
{
	return hit(&sim_cluster.nodes[sim_cluster_leader(group)], ns);
}

static bool fill_member(uint32_t group)
{
	const struct kv_members *m = &sim_roster_newest()->groups[group].members;
	const struct sim_node *n = sim_node_of(m->ids[sim_below(m->count)]);

	if (!n)
		return false;
	sim_tally.shard_feats[SIM_SHARD_FEAT_FULL]++;
	sim_space_fill(n, 0, sim_between(NS_PER_S / 2, 4 * NS_PER_S));
	return true;
}

/* A source gives up on a target that is silent for 20 s. */
static bool mute_group(uint32_t group)
{
	if (sim_traps_muting())
		return false;
	sim_nemesis_spare_data();
	sim_traps_mute(group, 0, sim_chance(100000) ? 25 * NS_PER_S : a_while());
	return true;
}

static bool shard_blow(enum sim_shard_step step, uint32_t group)
{
	const struct kv_shard_move *m = kv_roster_move_of(sim_roster_newest(), group);
	uint32_t source = m ? m->source : group, target = m ? m->target : group;
	uint64_t kind = sim_below(12);

	if (target > sim_groups())
		return false;
	if (kind < 2 || (kind < 6 && step == SIM_SHARD_FREEZE))
		return sim_chance(500000) ? hit_leader(target, a_while()) : mute_group(target);
	if (kind < 5)
		return hit_leader(source, a_while());
	if (kind < 7)
		return hit_leader(0, a_while());
	if (kind < 9)
		return hit(sim_self()->user, a_while());
	if (kind == 9)
		sim_at(sim_now() + sim_below(3 * NS_PER_MS), cut_power, NULL);
	else if (kind == 10)
		return lull_clients(&(struct scene){.group = source});
	return kind == 9 || fill_member(target);
}

void sim_shard_traps_set(uint32_t ppm)
{
	shard_traps.ppm = ppm;
}

void sim_shard_step(enum sim_shard_step step, uint32_t group)
{
	bool seldom = step == SIM_SHARD_BORN || step == SIM_SHARD_FREEZE || step == SIM_SHARD_THAW;

	sim_tally.shard_taken[step]++;
	if (shard_traps.awaiting && step == shard_traps.awaited)
		sim_stop();
	if (!shard_traps.ppm || !sim_nemesis_has_room() ||
	    !sim_chance(shard_traps.ppm * (seldom ? 4 : 1)) || !shard_blow(step, group))
		return;
	sim_trace("trap, group %u: %s", group, shard_step_texts[step]);
	sim_tally.shard_struck[step]++;
	die_if_hit();
}

void sim_shard_traps_await(uint64_t ns)
{
	if (!sim_roster()->reshaped)
		return;
	shard_traps.awaited = (enum sim_shard_step)sim_between(SIM_SHARD_BORN, SIM_SHARD_LEAVE);
	shard_traps.awaiting = true;
	sim_run(sim_now() + ns);
	shard_traps.awaiting = false;
}
