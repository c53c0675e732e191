/* A server: the replicas of all its groups, its log and engine, its sockets. Wiring only: the
 * protocols are in consensus/ and txn/, joined per group by kv/replica.
 *
 * Threads: the loop's (network, consensus), the log writer (in wal/), one apply thread (txn/ and
 * the engine), one flush thread. */
#ifndef PAXFS_KV_NODE_H
#define PAXFS_KV_NODE_H

#include "base/buf.h"
#include "base/msg.h"
#include "base/slice.h"
#include "net/loop.h"

struct kv_deleted;
struct kv_janitor;
struct kv_layout;
struct kv_node;
struct kv_roster;
struct kv_token;
struct metric_histogram;
struct metrics;
struct net_guard;

#define KV_GRANTS_DEFAULT	 1000000u
#define KV_DEAD_AFTER_NS_DEFAULT (600 * NS_PER_S)
#define KV_MOVE_RATE_DEFAULT	 (16u * 1024u * 1024u)
#define KV_SCRUB_INTERVAL_NS_DEFAULT (7 * 86400 * NS_PER_S)
#define KV_SCRUB_RATE_DEFAULT	 (32u * 1024u * 1024u)

struct kv_file_call { /* a KV_FILE from the role user; borrowed, but `conn` lives until `closed` */
	struct kv_node *node;
	struct net_conn *conn;
	uint64_t id;
	struct slice body;
	uint32_t pass;
	const struct kv_export *export; /* of that pass; NULL: a local user */
	struct tracer *tracer;		/* the node's; may be NULL */
};

struct kv_file_hook { /* serve/, which answers on the connection itself */
	void (*call)(struct kv_file_hook *h, const struct kv_file_call *call);
	void (*closed)(struct kv_file_hook *h, struct net_conn *conn); /* of any role */
};

struct kv_observe_hook { /* observe/topic.h */
	int (*answer)(struct kv_observe_hook *h, struct slice request, struct buf *out);
};

enum kv_node_failure { /* of a start, for advice that only the caller can give */
	KV_FAILED_OTHERWISE,
	KV_FAILED_REPLACEABLE, /* its data is damaged, and is not known to be the only copy */
	KV_FAILED_KEYLESS,     /* it has lost its key to a closed store */
};

struct kv_digest_hook { /* observe/recording/board.h; the mount gets the result */
	int (*take)(struct kv_digest_hook *h, uint64_t conn, uint32_t pass, const char *volumes,
		    struct slice digest);
};

struct kv_node_config {
	uint32_t id;		/* 1 .. NODES_MAX-1; 0: that of the data directory, or by `join` */
	const char *listen;	/* "host:port" or "unix:/path"; port 0 is allowed */
	const char *advertise;	/* how others reach it; NULL: the listening address */
	const char *dir;	/* data directory, created if missing */
	const char *blocks;	/* a directory on another disk, for the block files; NULL: as before */
	const char *join;	/* addresses of other nodes, comma-separated; may be NULL */
	uint64_t memory_bytes;	/* engine budget; 0 = default */
	uint64_t log_bytes;	/* log budget; 0 = default */
	bool leases;		/* default true in kv_node_config_default */
	uint64_t grants_max;	/* objects that clients may lease, of all groups; 0: none */
	const char *label;	/* "rack=a", shorter than KV_LABEL_SIZE; NULL: as before */
	const char *machine;	/* likewise short; NULL: the IP address names the machine */
	uint64_t dead_after_ns; /* while it leads meta, a node that is silent so long is replaced */
	uint64_t move_rate;	/* bytes a second at which it copies groups to itself; 0: no limit */
	bool fixed_move_rate;	/* otherwise it goes faster to restore lost copies within a day */
	uint64_t scrub_interval_ns; /* between scrubs of the groups that it leads; 0: only on request */
	uint64_t scrub_rate;	/* bytes a second that it reads for scrubs; 0: no limit */

	/* docs/internals/access.md */
	bool has_owner; /* the store is local, and belongs to the user `owner` */
	uint32_t owner;
	const struct kv_token *token; /* to show at `join`; borrowed for the start; may be NULL */
	bool never_open;	      /* it starts only if it is closed, or has a token */
	bool no_keys;		      /* for the simulator: no cryptography, and no guards */

	/* May be NULL. Called on the loop when a blank node has joined (@err is 0), and each time that
	 * the cluster refuses it for a reason that an operator has to remove. */
	void (*on_join)(void *ctx, int err, const struct msg *why);
	/* May be NULL. Replaces the process by a new one with the same options, as after a crash;
	 * returns only if it cannot. Called on any thread, when the engine must be reopened. */
	void (*restart)(void *ctx);
	void *ctx;
	/* May be NULL. Called while the node searches for others; it must not block. Returns NULL, or
	 * a list that replaces `join`, and which the node frees. */
	char *(*look_up)(void);

	struct kv_file_hook *files; /* borrowed; NULL: the node refuses file calls */
	struct kv_observe_hook *observe; /* these three: borrowed; may be NULL */
	struct kv_digest_hook *digests;
	struct tracer *tracer;

	bool quotas; /* as controller, it sums the use of volumes; tests may leave it off */
	void (*weigh_deleted)(struct kv_deleted *d); /* with `quotas`; may be NULL */
	bool (*janitor)(const struct kv_janitor *j); /* writing tenants need it; may be NULL */

	/* For measuring what each idea is worth (docs/internals/costs.md). */
	bool no_batching;      /* one command for each entry */
	bool no_pipelining;    /* a group proposes an entry only when the one before is chosen */
	bool no_stable_leader; /* phase 1 for each entry */

	/* For tests of what takes long otherwise; 0 = default. */
	uint64_t flush_bytes;	/* unflushed in the engine: flush */
	uint64_t retain_bytes;	/* log kept for a lagging replica, per group */
	uint32_t segment_bytes; /* of the log's files */
};
void kv_node_config_default(struct kv_node_config *c);

/* Opens or creates the data directory (exclusive lock; identity file `node`: node id and, after
 * init, cluster id), replays, starts listening. Returns when the node is up; groups elect in their
 * own time. Errors with a message that names what and where: ERR_IDENTITY, ERR_LOCKED, ERR_CORRUPT,
 * ERR_ADDR_IN_USE, ERR_AMNESIA, ERR_IO. Each error sets @failure, which may be NULL. */
int kv_node_start(const struct kv_node_config *cfg, struct loop *l, struct kv_node **out,
		  enum kv_node_failure *failure, struct msg *m);
const char *kv_node_address(const struct kv_node *n);
uint32_t kv_node_id(const struct kv_node *n); /* 0: it has not joined yet */
const struct kv_layout *kv_node_layout(const struct kv_node *n); /* for this turn; NULL: none yet */
const struct kv_roster *kv_node_roster(const struct kv_node *n); /* the same */
/* For clients on the node's loop, which act as it. It follows the door, and lives as long as @n. */
struct net_guard *kv_node_guard(struct kv_node *n);

void kv_node_metrics(struct kv_node *n, struct metrics *out); /* from memory; never waits */
void kv_node_probe(struct kv_node *n); /* asks the others for clock and version, for later metrics */
uint64_t kv_resident_bytes(void);      /* of this process */

struct kv_group_load { /* requests that this node has answered as the leader, since its start */
	uint64_t reads, writes, ns;
	uint32_t running;
	bool leads;
};
bool kv_node_group_load(const struct kv_node *n, uint32_t group, struct kv_group_load *out);
/* How long those requests took in all groups, and the syncs of the log. Not after kv_node_stop(). */
void kv_node_times(struct kv_node *n, struct metric_histogram *reads, struct metric_histogram *writes,
		   struct metric_histogram *syncs);
/* @fn gets each line that the steward logs while this node leads meta. */
void kv_node_on_decision(struct kv_node *n, void (*fn)(void *ctx, const char *line), void *ctx);

struct datadir;
/* Of a stopped node: may a copy there be the only right one? In doubt, it may. */
bool kv_node_dir_keeps_copy(const struct datadir *dir);

/* Clean stop: hands leaderships over (at most @hand_over_ns), flushes, closes. @done is called on
 * the loop when all is closed; then kv_node_free. */
void kv_node_stop(struct kv_node *n, uint64_t hand_over_ns, void (*done)(void *ctx), void *ctx);
void kv_node_free(struct kv_node *n); /* after done; takes NULL */

#endif
