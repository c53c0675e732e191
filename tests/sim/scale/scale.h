/* The cost model: the product's nodes and clients on simulated machines whose cores and disks take
 * time. docs/internals/balancing.md has the method and its limits. */
#ifndef PAXFS_TESTS_SIM_SCALE_H
#define PAXFS_TESTS_SIM_SCALE_H

#include "base/msg.h"
#include "tests/sim/world/sim.h"

#define SCALE_CORES	2u /* of each machine, as of the measured one */
#define SCALE_NODES_MAX 100u
#define SCALE_ROWS_MAX	256u

enum scale_event {		  /* that takes a node's CPU time */
		   SCALE_WRITE,	  /* to a socket, with the read at the other end */
		   SCALE_FRAME,	  /* sent or received */
		   SCALE_ENTRY,	  /* on one replica */
		   SCALE_COMMAND, /* on one replica */
		   SCALE_KIB,	  /* of values, on one replica */
		   SCALE_READ,
		   SCALE_WAKE, /* of the apply thread or the log's writer */
		   SCALE_SYNC,
		   SCALE_EVENTS,
};

struct scale_costs {
	double us[SCALE_EVENTS];
	double put_us, get_us; /* of a client */
	double disk_us;	       /* that a small synced write waits */
};

struct scale_load {
	uint32_t nodes, groups;
	bool reads;
	uint32_t callers; /* of each client process; each waits for its answer */
	uint32_t bytes;
};

/* ---- scale_fit.c ---- */

struct scale_row { /* of `bench/run.sh cost`; times and events are for one call */
	struct scale_load load;
	double per_second;
	double client_us, loop_us, apply_us, log_us, other_us;
	double loop_writes, apply_runs, log_writes, frames, entries;
};

struct scale_rows {
	struct scale_row at[SCALE_ROWS_MAX];
	uint32_t count;
};

int scale_read_rows(const char *path, struct scale_rows *out, struct msg *m);
bool scale_same_load(const struct scale_load *a, const struct scale_load *b);
int scale_fit(const struct scale_rows *rows, struct scale_costs *out, struct msg *m);

/* ---- scale_meter.c ---- */

struct scale_host { /* cores and a disk; zeroed */
	uint32_t running, syncing;
	struct scale_thread *queue; /* those that wait for a core */
	uint64_t busy_ns;
};

struct scale_process { /* the `user` of a sim_proc whose work takes time */
	struct scale_host *host;
	bool is_client;
};

/* Work takes time from now on. Borrows both. */
void scale_meter_start(const struct scale_costs *costs, const struct scale_load *load);

/* ---- scale_run.c ---- */

struct scale_setup {
	struct scale_load load;
	bool apart; /* a machine for each process, and clients for each node; else one for all */
	bool local; /* each client calls one group, as in one directory; else all groups */
	uint32_t joining; /* of the nodes: they join after `init`, and the balancer adds their groups */
	uint32_t calls; /* that are measured */
};

struct scale_result {
	double per_second;
	double cpu_us;	    /* of the nodes' machines, for one call */
	double busiest;	    /* share of its cores that the busiest of them uses */
	uint32_t leads_max; /* data groups of one node */
	double widest;	    /* the places of the group that has most, over the mean */
};

/* Makes the one world of this process. */
void scale_run(const struct scale_setup *setup, const struct scale_costs *costs,
	       struct scale_result *out);

#endif
