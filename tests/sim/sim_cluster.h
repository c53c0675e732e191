/* A simulated cluster: machines 1..n run the product's node process; clients run on machines of their
 * own. One cluster per world. */
#ifndef PAXFS_TESTS_SIM_SIM_CLUSTER_H
#define PAXFS_TESTS_SIM_SIM_CLUSTER_H

#include "kv/client/trust.h"
#include "kv/layout.h"
#include "tests/sim/world/sim.h"

#define SIM_NODES_MAX	   7u /* machines for nodes */
#define SIM_GROUPS_MAX	   32u /* meta included */
#define SIM_CLIENT_MACHINE 8u /* the first of them */
#define SIM_PORT	   7000u

struct kv_node;
struct kv_transport;
struct loop;

enum sim_door { SIM_DOOR_OPEN, SIM_DOOR_CLOSED, SIM_DOOR_CLOSING };
enum sim_disks { SIM_DISKS_UNKNOWN, SIM_DISKS_HUGE, SIM_DISKS_SMALL }; /* their sizes */

struct sim_cluster_config {
	enum sim_door door;
	enum sim_disks disks;
	uint32_t nodes, groups, replicas; /* groups: of data, that `init` makes */
	uint32_t level;	/* at which `init` stops. Below KV_LEVEL, the store is an old one */
	bool is_unfinished; /* with level 1: the store is new, and `init` was interrupted */
	bool cells;	/* most disks can have them */
	bool leases;
	bool volumes;	     /* clients make some, and the controller enforces quotas */
	bool quotas;	     /* it does so without that load */
	uint64_t grants_max; /* of a node; 0: the default */
	uint32_t segment_bytes;
	uint64_t log_bytes, flush_bytes, retain_bytes; /* small: then logs are cut, snapshots sent */
	uint64_t scrub_interval_ns, scrub_rate;	       /* as a node's options */

	/* for changing members */
	uint32_t members_min; /* that operators ask for, 1 or 3; 0: members never change */
	uint32_t spares;      /* machines */
	uint64_t dead_after_ns, move_rate; /* 0: the default */
};

struct sim_node {
	struct sim_machine machine;
	uint32_t id;	       /* of the machine; sim_node_identity() has that of the node */
	uint32_t given_id;     /* --id, or 0 */
	bool joins;	       /* --join, with all machines */
	bool spare;	       /* nothing runs here, and the disk is blank */
	bool usurps;	       /* its blank disk asks for the id of a lost one */
	bool away;	       /* for the liveness phase */
	struct sim_proc *proc; /* NULL while down */
	struct kv_node *kv;    /* of that process, once it is up */
	struct loop *loop;
	bool damaged; /* its disk was tampered with: it may refuse to start or to take part */
	bool forgetful; /* and not only its engine: the log may lack what it acknowledged */
	bool log_rot_only; /* one byte of its log is all its damage: it forgets nothing if it starts
			    */
	bool cold_rot;	/* in records that only snapshots read */
	bool refused; /* it did not start */
	bool stopping;
	uint64_t up_since_ns, down_since_ns;
};

struct sim_cluster {
	struct sim_cluster_config cfg;
	struct sim_node nodes[SIM_NODES_MAX + 1]; /* by machine */
	uint32_t machines;			  /* spare ones included */
	uint64_t scrapped_ns;			  /* when a disk was last taken away */
	struct kv_layout layout;
	char endpoints[128];
	bool ready; /* initialised, formatted */
};

extern struct sim_cluster sim_cluster;

/* Machines, disks, all nodes started, and a process that initialises them. */
void sim_cluster_start(const struct sim_cluster_config *cfg);

void sim_node_start(struct sim_node *n);
void sim_node_kill(struct sim_node *n);	 /* SIGKILL, or power */
void sim_node_stop(struct sim_node *n);	 /* cleanly; it is down some time later */
bool sim_node_up(const struct sim_node *n);
bool sim_node_well(const struct sim_node *n); /* up, and no replica of it refuses */
uint32_t sim_groups(void);		      /* of data, by now */
uint32_t sim_cluster_leader(uint32_t group);  /* a machine that is up and serves it, or 0 */

struct sim_identity { /* the file `node`; zeros: there is none */
	uint32_t id, level;
	uint64_t birth;
};
struct sim_identity sim_node_identity(const struct sim_node *n);
struct sim_node *sim_node_of(uint32_t id); /* that has this node's directory; NULL: it is lost */
struct sim_node *sim_node_any(void);	   /* no spare one */
bool sim_node_belongs(const struct sim_node *n); /* it is or will be a node, and is not forgotten */
bool sim_node_all_up(void);

void sim_node_join(struct sim_node *spare, uint32_t id);    /* starts it with --join; 0: no --id */
void sim_node_scrap(struct sim_node *n);		    /* its disk is lost: it is spare now */
void sim_node_swap(struct sim_node *a, struct sim_node *b); /* each restarts with the other's disk */

/* All up nodes have applied the same slots, and then their states are equal: 1; not yet: 0. Unequal
 * states are a violation. Nodes that refused are left out. */
int sim_cluster_converged(void);

/* For processes of clients: a loop, a transport, and @fn on a fiber; ends when it returns. */
struct sim_client_env {
	struct loop *loop;
	struct kv_transport *transport;
	struct kv_trust trust; /* unless the store stays open */
	void (*fn)(struct sim_client_env *e);
	void *arg;
};
void sim_client_main(void *sim_client_env); /* for sim_proc_start; the env outlives the process */

#endif
