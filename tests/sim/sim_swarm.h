/* One run: a cluster, a load and faults, all drawn from the seed ("swarm": each run has some kinds of
 * faults and lacks others, at rates of its own). Two phases: safety, in which anything may fail that
 * the fault atlas allows; liveness, in which a quorum is healed and all that is owed must happen in
 * bounded time. */
#ifndef PAXFS_TESTS_SIM_SIM_SWARM_H
#define PAXFS_TESTS_SIM_SIM_SWARM_H

#include <stdint.h>

#include "tests/sim/faults/sim_attack.h"
#include "tests/sim/faults/sim_traps.h"
#include "tests/sim/sim_cluster.h"
#include "tests/sim/sim_lease.h"
#include "tests/sim/workloads/sim_fs.h"
#include "tests/sim/world/sim.h"

enum sim_profile {
	SIM_SWARM, /* faults of all kinds */
	SIM_QUIET, /* none: for measuring */
};

enum sim_load {
	SIM_LOAD_DRAWN,
	SIM_LOAD_KV,
	SIM_LOAD_FS,
	SIM_LOAD_BOTH,
	SIM_LOAD_LEASES, /* scenes and their blows, few other calls, no other faults */
	SIM_LOAD_VIEWS,
	SIM_LOAD_CLOSE, /* mounts with and without cache=close */
	SIM_LOAD_FSYNC, /* mounts with cache=fsync, in one of the loads of mounts */
	SIM_LOAD_VOLUMES,
	SIM_LOAD_GUARDED,
	SIM_LOAD_TRACKERS,
	SIM_LOAD_TENANT,
	SIM_LOAD_WRITER,
};

enum sim_membership { SIM_MEMBERS_DRAWN, SIM_MEMBERS_FIXED, SIM_MEMBERS_CHANGING, SIM_MEMBERS_RESCUED };

struct sim_swarm_options {
	enum sim_profile profile;
	uint64_t safety_ns; /* 0: drawn */
	bool no_clients;    /* QUIET: an idle cluster */
	enum sim_load load;
	enum sim_membership members;
	uint32_t level;		       /* at which the store begins; 0: drawn */
	bool snapshots, shards, cells; /* else they are drawn */
	bool patches;		       /* many of them */
	bool has_door; /* else it is drawn */
	enum sim_door door;
	bool has_disks; /* likewise */
	enum sim_disks disks;
	enum sim_attack attack; /* instead of random faults */
};

struct sim_result {
	uint64_t simulated_ns, calls, ok, failed, unknown, judged;
	uint64_t fs_calls, fs_ok, fs_failed, fs_unknown, fs_judged;
	uint64_t steps, entries, batches, elections, snapshots;
	uint64_t hash;
	uint32_t first_level, level; /* in force when the safety phase begins, and when it ends */
	bool fenced; /* a change of a program that had lost its lock */
	bool volumes, scrubs, narrow_links;
	uint64_t faults[SIM_FAULT_COUNT];
	uint64_t leased_ns; /* of the safety phase, if mounts answered from memory */
	uint64_t sights[SIM_SIGHT_COUNT];
	uint64_t changing_ns; /* of the safety phase, if operators were at work */
	uint64_t moving_ns;   /* of the safety phase, if shards moved */
	struct sim_tally tally;
	struct sim_view_stats views;
	struct sim_close_stats close;
	uint64_t fsync[SIM_FSYNC_COUNT];
};

/* Runs until @done says so; false when that takes longer than @max_ns. */
bool sim_run_until(bool (*done)(void), uint64_t max_ns);

void sim_swarm_run(uint64_t seed, const struct sim_swarm_options *o, struct sim_result *out);

#endif
