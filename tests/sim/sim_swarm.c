#include "tests/sim/sim_swarm.h"

#include <string.h>

#include "base/check.h"
#include "tests/sim/faults/sim_lease_blows.h"
#include "tests/sim/faults/sim_fork.h"
#include "tests/sim/faults/sim_nemesis.h"
#include "tests/sim/faults/sim_rescue.h"
#include "tests/sim/faults/sim_rot.h"
#include "tests/sim/sim_cells.h"
#include "tests/sim/sim_counts.h"
#include "tests/sim/sim_cluster.h"
#include "tests/sim/sim_members.h"
#include "tests/sim/sim_places.h"
#include "tests/sim/sim_scrub.h"
#include "tests/sim/sim_space.h"
#include "tests/sim/sim_watch.h"
#include "tests/sim/workloads/sim_blocks.h"
#include "tests/sim/workloads/sim_door.h"
#include "tests/sim/workloads/sim_filler.h"
#include "tests/sim/workloads/sim_fs_handover.h"
#include "tests/sim/workloads/sim_load.h"
#include "tests/sim/workloads/sim_shards.h"
#include "tests/sim/workloads/sim_snaps.h"
#include "tests/sim/workloads/sim_guarded.h"
#include "tests/sim/workloads/sim_tenant.h"
#include "tests/sim/workloads/sim_trackers.h"
#include "tests/sim/workloads/sim_volumes.h"
#include "tests/sim/world/sim_disk.h"
#include "tests/sim/world/sim_net.h"

#define READY_MAX_NS	(60 * NS_PER_S)
#define SAFETY_MIN_NS	(10 * NS_PER_S)
#define SAFETY_MAX_NS	(60 * NS_PER_S)
#define LEASES_NS	(180 * NS_PER_S) /* the safety phase of SIM_LOAD_LEASES */
#define VIEWS_CALM_NS	(2 * NS_PER_S)
#define FSYNC_MILD_NS	(30 * NS_PER_S) /* without random faults, */
#define FSYNC_CHANGES	800u		/* or until mounts have made so many in memory */
#define OWED_MAX_NS	(40 * NS_PER_S) /* until all calls have returned, a quorum being healthy */
#define DEAD_MAX_NS	(75 * NS_PER_S) /* until locks of a dead client are free: its session must die */
#define CONVERGE_MAX_NS (60 * NS_PER_S)
#define REST_MAX_NS	(240 * NS_PER_S) /* until all changes have ended: a group may rest for 64 s */
#define INSPECT_MAX_NS	(900 * NS_PER_S) /* sessions of mounts that died end meanwhile */
#define LOOK_NS		(100 * NS_PER_MS)

static uint64_t one_of(const uint64_t *list, size_t n)
{
	return list[sim_below(n)];
}

#define ONE_OF(...)                                                                                 \
	one_of((const uint64_t[]){__VA_ARGS__},                                                     \
	       sizeof((const uint64_t[]){__VA_ARGS__}) / sizeof(uint64_t))

static void draw_cluster(struct sim_cluster_config *c, const struct sim_swarm_options *o)
{
	bool quiet = o->profile == SIM_QUIET;

	c->nodes = quiet ? 3 : (uint32_t)ONE_OF(1, 3, 3, 3, 3, 3, 3, 5);
	c->replicas = c->nodes == 5 ? (uint32_t)ONE_OF(3, 5) : c->nodes;
	c->groups = quiet ? 2 : (uint32_t)ONE_OF(1, 2, 2, 3, 4);
	c->leases = quiet || sim_chance(800000);
	c->segment_bytes = quiet ? 0 : (uint32_t)ONE_OF(256, 512, 1024) * 1024;
	c->log_bytes = quiet ? 0 : ONE_OF(8, 16, 64) << 20;
	c->flush_bytes = quiet ? 0 : ONE_OF(16, 64, 512, 4096) * 1024;
	c->retain_bytes = quiet ? 0 : ONE_OF(4, 64, 1024) * 1024;
}

static void draw_load(struct sim_load_config *l, const struct sim_swarm_options *o)
{
	bool quiet = o->profile == SIM_QUIET;

	l->clients = o->no_clients ? 0 : quiet ? 1 : (uint32_t)sim_between(1, 4);
	l->fibers = quiet ? 1 : (uint32_t)sim_between(1, 4);
	l->think_min_ns = 0;
	l->think_max_ns = quiet ? 400 * NS_PER_MS : ONE_OF(2, 20, 100, 500) * NS_PER_MS;
	l->timeout_ns = ONE_OF(0, 0, 3, 15) * NS_PER_S;
	l->registers = (uint32_t)ONE_OF(0, 2, 5, 10);
	l->lists = (uint32_t)ONE_OF(0, 3, 6);
	l->accounts = (uint32_t)ONE_OF(0, 3, 8);
	l->counters = (uint32_t)ONE_OF(0, 2, 4);
	l->sets = (uint32_t)ONE_OF(1, 2);
	l->list_len_max = 200;
	l->bells = (uint32_t)ONE_OF(0, 1, 2, 4);
}

/* By the seed alone, so that `--load` with the drawn kind changes no run. */
static enum sim_load draw_kind(uint64_t seed, const struct sim_swarm_options *o)
{
	static const enum sim_load special[] = {SIM_LOAD_VIEWS, SIM_LOAD_CLOSE, SIM_LOAD_FSYNC};
	static const enum sim_load plain[] = {SIM_LOAD_FS, SIM_LOAD_FS, SIM_LOAD_BOTH, SIM_LOAD_KV,
					      SIM_LOAD_KV};
	bool is_free = !o->attack && !o->has_door && !o->has_disks;
	uint64_t h = (seed + 1) * 0x9e3779b97f4a7c15ull;

	if (o->load != SIM_LOAD_DRAWN || o->profile == SIM_QUIET)
		return o->load ? o->load : SIM_LOAD_KV;
	if (is_free && seed % 11 == 0)
		return SIM_LOAD_VOLUMES;
	if (is_free && seed % 17 == 3)
		return SIM_LOAD_GUARDED;
	if (is_free && seed % 19 == 2)
		return SIM_LOAD_TRACKERS;
	if (is_free && seed % 29 == 6)
		return SIM_LOAD_TENANT;
	if (is_free && seed % 29 == 7)
		return SIM_LOAD_WRITER;
	if (!o->attack && (h >> 42) % 5 < 3)
		return special[(h >> 42) % 5];
	return plain[(h ^ h >> 29) % 5];
}

static void draw_fs(struct sim_fs_config *f, enum sim_load kind, const struct sim_swarm_options *o)
{
	bool quiet = o->profile == SIM_QUIET;

	*f = (struct sim_fs_config){.mounts = 0};
	if (kind == SIM_LOAD_KV || o->no_clients)
		return;
	f->mounts = quiet ? 2 : (uint32_t)sim_between(1, 4);
	f->fibers = quiet ? 1 : (uint32_t)sim_between(1, 4);
	f->think_max_ns = quiet ? 400 * NS_PER_MS : ONE_OF(5, 20, 100, 500) * NS_PER_MS;
	f->timeout_ns = ONE_OF(0, 0, 3, 15) * NS_PER_S;
	f->locks = (uint32_t)ONE_OF(2, 10, 20, 60);
	f->registers = 6;
	f->logs = 3;
	f->lease_bytes = 1 << 20;
}

static void draw_leases(struct sim_cluster_config *c, struct sim_fs_config *f)
{
	c->grants_max = ONE_OF(0, 0, 0, 0, 0, 0, 4, 8, 8, 16) * (c->groups + 1);
	f->lease_bytes = ONE_OF(600, 3000, 1 << 20, 1 << 20, 1 << 20);
	f->unleased_ppm = (uint32_t)ONE_OF(0, 300000, 600000);
	f->interval_ns = ONE_OF(0, 500, 2000, 8000) * NS_PER_MS;
}

/* Small, so that an hour is cheap: the heartbeats of each replica cost time. */
static void draw_leases_only(struct sim_cluster_config *c, struct sim_fs_config *f)
{
	c->nodes = c->replicas = sim_chance(40000) ? 5 : (uint32_t)ONE_OF(1, 3, 3, 3, 3);
	c->groups = (uint32_t)ONE_OF(1, 2, 2);
	c->leases = true;
	c->segment_bytes = 256 * 1024;
	if (c->spares)
		c->spares = 2;
	draw_leases(c, f);
	f->mounts = (uint32_t)ONE_OF(2, 2, 3);
	f->fibers = (uint32_t)ONE_OF(1, 1, 2);
	f->think_max_ns = 10 * NS_PER_S;
	f->interval_ns = 3 * NS_PER_S;
	sim_net_faults()->delay_max_ns = ONE_OF(120, 1000, 5000) * NS_PER_US;
}

/* Few calls at a time keep the search for their order short. */
static void draw_views(struct sim_fs_config *f)
{
	f->views = true;
	f->pieces_ppm = 800000;
	f->mounts = (uint32_t)sim_between(2, 4);
	f->fibers = (uint32_t)sim_between(1, 2);
	f->think_max_ns = ONE_OF(20, 100, 500) * NS_PER_MS;
	f->interval_ns = 0;
}

static void draw_close(struct sim_cluster_config *c, struct sim_fs_config *f,
		       const struct sim_swarm_options *o)
{
	c->segment_bytes = 2 << 20; /* its files have whole blocks, and a move's page must fit */
	f->close = true;
	f->strikes = o->profile == SIM_SWARM && sim_chance(700000);
	f->mounts = (uint32_t)sim_between(2, 4);
	f->fibers = (uint32_t)sim_between(1, 3);
	f->think_max_ns = ONE_OF(50, 200, 500) * NS_PER_MS;
	f->interval_ns = 0;
}

/* Workers make bursts of calls, so they rest for longer. */
static void draw_fsync(struct sim_cluster_config *c, struct sim_fs_config *f,
		       const struct sim_swarm_options *o)
{
	uint64_t beside = sim_below(5);

	f->mounts = (uint32_t)sim_between(2, 4);
	if (beside == 0)
		draw_views(f);
	else if (beside == 1)
		draw_close(c, f, o);
	c->segment_bytes = 2 << 20; /* a batch must fit */
	f->fsync = true;
	f->strikes = o->profile == SIM_SWARM && sim_chance(700000);
	f->think_max_ns = f->fibers * ONE_OF(50, 150, 400) * NS_PER_MS;
	f->locks /= 4; /* waits for them end the bursts */
}

static bool has_tenant(enum sim_load kind)
{
	return kind == SIM_LOAD_TENANT || kind == SIM_LOAD_WRITER;
}

/* These loads have mounts of their own. */
static bool stands_alone(enum sim_load kind)
{
	return kind == SIM_LOAD_VOLUMES || kind == SIM_LOAD_GUARDED || kind == SIM_LOAD_TRACKERS ||
	       has_tenant(kind);
}

/* Tenants and the evictor need the admin role, and these loads need free space. */
static void draw_volumes(enum sim_load kind, struct sim_cluster_config *c, struct sim_fs_config *f)
{
	if (!stands_alone(kind))
		return;
	c->volumes = kind == SIM_LOAD_VOLUMES;
	c->quotas = kind == SIM_LOAD_WRITER;
	c->door = has_tenant(kind) ? SIM_DOOR_CLOSED : SIM_DOOR_OPEN;
	c->leases |= has_tenant(kind);
	c->disks = c->disks == SIM_DISKS_SMALL ? SIM_DISKS_HUGE : c->disks;
	c->segment_bytes = 2 << 20;
	*f = (struct sim_fs_config){0};
}

/* By the seed alone, so that `--members fixed` changes no other run. */
static bool members_change(uint64_t seed, const struct sim_swarm_options *o)
{
	if (o->attack || o->profile == SIM_QUIET)
		return sim_attack_changes_members(o->attack);
	if (o->members == SIM_MEMBERS_RESCUED)
		return seed % 4 != 0;
	if (o->members || o->load == SIM_LOAD_LEASES)
		return o->members == SIM_MEMBERS_CHANGING;
	return seed % 4 == 3;
}

/* By the seed alone, so that `--door open` changes no other run. */
static enum sim_door draw_door(uint64_t seed, const struct sim_swarm_options *o)
{
	if (o->has_door || o->attack || o->profile == SIM_QUIET)
		return o->door;
	seed += seed / 3; /* seed % 3 also selects large commits */
	return (enum sim_door)(seed % 3);
}

/* By the seed alone, so that `--disks unknown` changes no other run. */
static void draw_disks(uint64_t seed, const struct sim_swarm_options *o, struct sim_cluster_config *c)
{
	static const enum sim_disks kinds[] = {SIM_DISKS_UNKNOWN, SIM_DISKS_HUGE, SIM_DISKS_HUGE,
					       SIM_DISKS_SMALL};
	bool drawn = !o->has_disks && o->profile == SIM_SWARM && o->load != SIM_LOAD_LEASES;

	c->disks = drawn ? kinds[seed * 0x9e3779b97f4a7c15ull >> 32 & 3] : o->disks;
	if (c->disks == SIM_DISKS_SMALL ? c->segment_bytes < 2 << 20 : c->disks && !c->segment_bytes)
		c->segment_bytes = 512 * 1024; /* a page of the filler's values must fit */
	if (c->disks != SIM_DISKS_SMALL)
		return;
	c->retain_bytes = 0; /* it follows the log's budget */
	if (c->move_rate)
		c->move_rate = 4 << 20;
}

/* By the seed alone. */
static void draw_cells(uint64_t seed, const struct sim_swarm_options *o,
		       struct sim_cluster_config *c)
{
	c->cells = o->cells || (o->profile == SIM_SWARM && o->load != SIM_LOAD_LEASES &&
				seed * 0x9e3779b97f4a7c15ull >> 37 & 1);
	if (!c->cells)
		return;
	c->segment_bytes = 2 << 20; /* an entry of whole blocks must fit */
	if (c->log_bytes && c->log_bytes < 16 << 20)
		c->log_bytes = 16 << 20;
	if (c->move_rate)
		c->move_rate = 4 << 20;
}

static bool scrubs(uint64_t seed, const struct sim_swarm_options *o)
{
	return o->profile == SIM_SWARM && seed % 7 < 4;
}

/* By the seed alone: each of the two in every second one. */
static void draw_admins(uint64_t seed, const struct sim_swarm_options *o,
			const struct sim_load_config *l)
{
	bool drawn = !o->members && !o->attack && o->profile == SIM_SWARM;
	uint64_t h = seed * 0x9e3779b97f4a7c15ull;
	bool snapshots = o->snapshots || (drawn && h >> 63);
	bool shards = o->shards || (drawn && h >> 62 & 1);

	if (snapshots)
		sim_snaps_enable(l);
	if (shards)
		sim_shards_enable();
}

static void draw_changes(struct sim_cluster_config *c, enum sim_load kind)
{
	c->members_min = (uint32_t)ONE_OF(1, 3);
	c->spares = (uint32_t)sim_between(c->nodes == 1 ? 2 : 1, SIM_NODES_MAX - c->nodes);
	c->dead_after_ns = ONE_OF(0, 2, 5) * NS_PER_S;
	c->move_rate = ONE_OF(0, 1) * (kind == SIM_LOAD_KV ? 16 : 1024) * 1024;
}

/* Few faults hold the load up in an attack, and the time is better spent on changes. */
static void lighten(struct sim_load_config *l, struct sim_fs_config *f)
{
	l->think_max_ns = l->clients * l->fibers * ONE_OF(20, 100) * NS_PER_MS;
	f->think_max_ns = f->mounts * f->fibers * ONE_OF(100, 300) * NS_PER_MS;
}

static void start_changes(void)
{
	uint64_t tasks = sim_random(), traps = sim_random();

	tasks |= sim_random();
	sim_operator_start(tasks, ONE_OF(100, 300, 1000) * NS_PER_MS);
	sim_traps_set(traps, (uint32_t)ONE_OF(0, 30000, 100000));
}

static bool has_queued_enough(void)
{
	return sim_fs_stats.fsync[SIM_FSYNC_QUEUED] >= FSYNC_CHANGES;
}

/* By the seed alone: three in eight. */
static bool values_rot(uint64_t seed)
{
	return (seed * 0x9e3779b97f4a7c15ull >> 48 & 7) < 3;
}

static void start_faults(uint64_t seed, const struct sim_swarm_options *o,
			 const struct sim_fs_config *fs)
{
	sim_door_set_busy(true);
	sim_snaps_start();
	sim_shards_start();
	if (o->attack)
		sim_attack_start(o->attack);
	if (o->attack || o->profile == SIM_QUIET)
		return;
	if (sim_cluster.cfg.members_min)
		start_changes();
	if (fs->interval_ns)
		sim_blows_start();
	if (fs->fsync) /* under random faults, few changes follow each other closely */
		(void)sim_run_until(has_queued_enough, FSYNC_MILD_NS);
	if (o->load == SIM_LOAD_LEASES || sim_shards_alone())
		return;
	sim_nemesis_start();
	if (values_rot(seed))
		sim_rot_start_mixed();
}

bool sim_run_until(bool (*done)(void), uint64_t max_ns)
{
	uint64_t until = sim_now() + max_ns;

	while (!done()) {
		if (sim_now() >= until)
			return false;
		sim_run(sim_now() + LOOK_NS);
	}
	return true;
}

static bool is_ready(void)
{
	return sim_cluster.ready;
}

static bool is_finished(void)
{
	return sim_load_finished() && sim_fs_finished() && sim_filler_finished() &&
	       sim_blocks_finished() && sim_volumes_finished() && sim_guarded_finished() &&
	       sim_trackers_finished() && sim_tenant_finished();
}

static uint64_t oldest_ns(void)
{
	uint64_t a = sim_load_oldest_ns(), b = sim_fs_oldest_ns();

	return !a || (b && b < a) ? b : a;
}

static bool is_converged(void)
{
	return sim_rot_is_over() && sim_cluster_converged() == 1;
}

static bool is_at_rest(void)
{
	return !sim_roster_unrest();
}

/* The liveness phase, and the recovery of all nodes. */
static void heal(void)
{
	uint64_t owed;

	sim_attack_stop();
	sim_blows_stop();
	sim_traps_set(0, 0);
	sim_operator_stop();
	sim_upgrade_stop();
	sim_door_set_busy(false);
	sim_snaps_stop();
	sim_shards_stop();
	sim_nemesis_heal_quorum();
	sim_load_finish();
	sim_fs_finish();
	sim_filler_finish();
	sim_blocks_finish();
	sim_volumes_finish();
	sim_guarded_finish();
	sim_trackers_finish();
	sim_tenant_finish();
	sim_space_heal(sim_snaps_are_enabled());
	owed = OWED_MAX_NS;
	if (!sim_run_until(is_finished, owed) && /* a mount may learn only now that it was cut off */
	    (sim_fault_count(SIM_FAULT_CLIENT_CRASH) || sim_fs_was_cut_off())) {
		(void)sim_run_until(is_finished, DEAD_MAX_NS);
		owed += DEAD_MAX_NS;
	}
	if (!is_finished()) {
		sim_fs_tell();
		sim_violation("calls have not returned %llu s after a quorum was healed; oldest since "
			      "%.3f",
			      (unsigned long long)(owed / NS_PER_S),
			      (double)oldest_ns() / NS_PER_S);
	}
	sim_trackers_judge(); /* before nodes restart, because a reset would hide a lost hint */
	sim_upgrade_await();
	sim_scrub_stop();
	sim_nemesis_heal_all();
	if (!sim_run_until(is_at_rest, REST_MAX_NS))
		sim_violation("the cluster does not come to rest: %s", sim_roster_unrest());
	sim_counts_await();
	if (!sim_run_until(is_converged, CONVERGE_MAX_NS))
		sim_violation("replicas do not become equal");
	sim_places_judge();
	sim_cells_judge();
	sim_counts_judge();
}

/* One seed in ten; half of them have changed their members. */
static bool has_second_act(uint64_t seed, const struct sim_swarm_options *o)
{
	bool drawn = !o->members && !o->attack && o->profile == SIM_SWARM && o->load != SIM_LOAD_LEASES;

	return drawn ? seed % 10 == 9 : o->members == SIM_MEMBERS_RESCUED;
}

static bool second_act(uint64_t seed, const struct sim_swarm_options *o)
{
	if (!has_second_act(seed, o))
		return false;
	if (scrubs(seed, o))
		sim_scrub_draw(&sim_cluster.cfg);
	start_faults(seed, o, &(struct sim_fs_config){0});
	sim_rescue_run();
	if (sim_rescue_forked)
		sim_places_judge();
	return true;
}

static void last_acts(uint64_t seed, const struct sim_swarm_options *o)
{
	bool struck;

	sim_volumes_judge();
	sim_tenant_judge(has_second_act(seed, o));
	struck = second_act(seed, o);
	sim_snaps_end(struck);
	sim_space_end_aid();
	if (!struck)
		sim_filler_trial();
	if (!struck && scrubs(seed, o))
		sim_scrub_plant();
	else if (!struck && o->profile == SIM_SWARM)
		sim_fork_run();
}

static void fill_result(struct sim_result *r, uint64_t judged, uint64_t fs_judged)
{
	*r = (struct sim_result){
		.simulated_ns = sim_now(),
		.calls = sim_load_stats.calls,
		.ok = sim_load_stats.ok,
		.failed = sim_load_stats.failed,
		.unknown = sim_load_stats.unknown,
		.judged = judged,
		.fs_calls = sim_fs_stats.calls,
		.fs_ok = sim_fs_stats.ok,
		.fs_failed = sim_fs_stats.failed,
		.fs_unknown = sim_fs_stats.unknown,
		.fs_judged = fs_judged,
		.steps = sim_watch_stats.steps,
		.entries = sim_watch_stats.entries,
		.batches = sim_watch_stats.batches,
		.elections = sim_watch_stats.elections,
		.snapshots = sim_watch_stats.snapshots,
		.hash = sim_trace_hash(),
		.tally = sim_tally,
		.views = sim_fs_stats.views,
		.close = sim_fs_stats.close,
	};
	for (unsigned i = 0; i < SIM_FAULT_COUNT; i++)
		r->faults[i] = sim_fault_count(i);
	memcpy(r->fsync, sim_fs_stats.fsync, sizeof(r->fsync));
	memcpy(r->sights, sim_sights, sizeof(r->sights));
}

/* By the seed alone: a third of the stores are old, unless their load needs the newest level. */
static uint32_t draw_level(uint64_t seed, enum sim_load kind, const struct sim_swarm_options *o)
{
	uint64_t h = seed * 0xd1342543de82ef95ull >> 32;
	uint32_t higher = KV_LEVEL_SHARDS + (uint32_t)(h / 9 % (KV_LEVEL - KV_LEVEL_SHARDS));

	if (kind == SIM_LOAD_FSYNC || stands_alone(kind))
		return KV_LEVEL;
	if (o->level)
		return o->level;
	if (o->attack == SIM_ATTACK_upgrade)
		return 1;
	if (o->attack == SIM_ATTACK_finish)
		return higher;
	if (o->attack || o->patches || o->profile == SIM_QUIET || kind == SIM_LOAD_LEASES || h % 3)
		return KV_LEVEL;
	return h % 9 ? higher : 1;
}

static void choose_age(uint64_t seed, enum sim_load kind, const struct sim_swarm_options *o,
		       struct sim_cluster_config *c)
{
	c->level = draw_level(seed, kind, o);
	if (c->level == 1 && c->door == SIM_DOOR_CLOSED)
		c->level = KV_LEVEL_SHARDS;
	c->is_unfinished = c->level == 1 && seed % 5 == 0;
}

static void favour_patches(struct sim_cluster_config *c)
{
	c->flush_bytes = 4 * 1024;
	c->retain_bytes = 1;
	sim_nemesis_favour_lags();
}

/* In a third of the seeds with mounts. The load of leases must stay cheap. */
static bool has_subscriber(enum sim_load kind, const struct sim_fs_config *fs)
{
	return (fs->mounts || sim_cluster.cfg.volumes) && kind != SIM_LOAD_LEASES &&
	       (sim_seed() * 0x9e3779b97f4a7c15ull >> 24) % 3 == 0;
}

static void start_loads(enum sim_load kind, const struct sim_load_config *load,
			const struct sim_fs_config *fs)
{
	sim_load_start(load);
	sim_fs_start(fs);
	sim_volumes_start();
	if (kind == SIM_LOAD_GUARDED)
		sim_guarded_start();
	if (has_tenant(kind))
		sim_tenant_start(kind == SIM_LOAD_WRITER);
	if (!sim_run_until(sim_fs_ready, READY_MAX_NS))
		sim_violation("the first directories could not be made");
	if (kind == SIM_LOAD_TRACKERS || has_subscriber(kind, fs))
		sim_trackers_start(kind == SIM_LOAD_TRACKERS);
	if (fs->views || fs->close || fs->fsync || sim_cluster.cfg.volumes || kind == SIM_LOAD_GUARDED ||
	    kind == SIM_LOAD_TRACKERS)
		sim_run(sim_now() + VIEWS_CALM_NS); /* most conflicts come while all goes fast */
	sim_filler_start();
	sim_blocks_start();
}

/* From the end of the safety phase on. */
static void conclude(uint64_t seed, const struct sim_swarm_options *o, uint64_t safety,
		     struct sim_result *out)
{
	uint64_t leased = sim_sights[SIM_SIGHT_ANSWER] ? safety : 0, judged, fs_judged;
	const struct sim_cluster_config cluster = sim_cluster.cfg;
	bool narrow_links = sim_net_faults()->bandwidth != 0;
	uint32_t level = sim_level_in_force();

	heal();
	sim_snaps_audit();
	sim_fs_inspect();
	if (!sim_run_until(sim_fs_inspected, INSPECT_MAX_NS))
		sim_violation("the file system cannot be checked");
	judged = sim_load_judge();
	fs_judged = sim_fs_judge();
	last_acts(seed, o);
	fill_result(out, judged, fs_judged);
	out->leased_ns = leased;
	out->moving_ns = sim_tally.shard_taken[SIM_SHARD_RECORDED] ? safety : 0;
	out->changing_ns = cluster.members_min ? safety : 0;
	out->first_level = cluster.level;
	out->level = level;
	out->volumes = cluster.volumes;
	out->fenced = sim_guarded_refusals() > 0;
	out->scrubs = cluster.scrub_interval_ns != 0;
	out->narrow_links = narrow_links;
}

/* In three of eight seeds. The load of leases must keep its scenes. */
static uint64_t draw_handovers(uint64_t seed, enum sim_load kind, const struct sim_swarm_options *o)
{
	uint64_t n = seed * 0x9e3779b97f4a7c15ull >> 35 & 7;

	if (o->profile != SIM_SWARM || o->attack || kind == SIM_LOAD_LEASES)
		return 0;
	return n < 3 ? NS_PER_S << n : 0;
}

void sim_swarm_run(uint64_t seed, const struct sim_swarm_options *o, struct sim_result *out)
{
	struct sim_cluster_config cluster = {0};
	struct sim_load_config load;
	struct sim_fs_config fs;
	enum sim_load kind;
	uint64_t safety = o->safety_ns;

	kind = draw_kind(seed, o);
	cluster.door = draw_door(seed, o);
	sim_world_init(seed);
	sim_watch_init();
	draw_cluster(&cluster, o);
	draw_load(&load, o);
	if (members_change(seed, o))
		draw_changes(&cluster, kind);
	else if (o->attack)
		kind = SIM_LOAD_KV;
	if (o->attack)
		sim_attack_configure(o->attack, &cluster, &load);
	choose_age(seed, kind, o, &cluster);
	load.large = o->attack ? o->attack == SIM_ATTACK_finish
			       : seed % 3 == 0 && o->profile == SIM_SWARM;
	if (kind != SIM_LOAD_KV && kind != SIM_LOAD_BOTH)
		load.clients = 0;
	draw_fs(&fs, kind, o);
	if (kind == SIM_LOAD_LEASES)
		draw_leases_only(&cluster, &fs);
	else if (fs.mounts && o->profile == SIM_SWARM)
		draw_leases(&cluster, &fs);
	if (kind == SIM_LOAD_VIEWS)
		draw_views(&fs);
	if (kind == SIM_LOAD_CLOSE)
		draw_close(&cluster, &fs, o);
	if (kind == SIM_LOAD_FSYNC)
		draw_fsync(&cluster, &fs, o);
	if (sim_attack_changes_members(o->attack))
		lighten(&load, &fs);
	if (scrubs(seed, o))
		sim_scrub_draw(&cluster);
	draw_admins(seed, o, &load);
	draw_cells(seed, o, &cluster);
	draw_disks(seed, o, &cluster);
	draw_volumes(kind, &cluster, &fs);
	/* The balancer may move a shard in any run. A page has 256 KiB and one more record. */
	if (!o->attack && cluster.segment_bytes == 256 * 1024)
		cluster.segment_bytes *= 2;
	hsim_interval_ns = draw_handovers(seed, kind, o);
	if (o->patches)
		favour_patches(&cluster);
	if (!safety)
		safety = kind == SIM_LOAD_LEASES ? LEASES_NS
						 : sim_between(SAFETY_MIN_NS, SAFETY_MAX_NS);
	sim_cluster_start(&cluster);
	sim_trace("%u nodes, %u groups, %u replicas, leases %s; %u clients of %u fibers; "
		  "%u mounts of %u",
		  cluster.nodes, cluster.groups + 1, cluster.replicas, cluster.leases ? "on" : "off",
		  load.clients, load.fibers, fs.mounts, fs.fibers);
	if (!sim_run_until(is_ready, READY_MAX_NS))
		sim_violation("the cluster did not become ready");
	start_loads(kind, &load, &fs);
	if (o->profile != SIM_QUIET)
		sim_upgrade_start();
	start_faults(seed, o, &fs);
	sim_run(sim_now() + safety);
	conclude(seed, o, safety, out);
}
