/* What the parts of a node share. Each part has its own struct and header (README.md, "Parts").
 * All of it belongs to the loop thread, except what the jobs of the two workers hold. */
#ifndef PAXFS_KV_NODE_INTERNAL_H
#define PAXFS_KV_NODE_INTERNAL_H

#include <uthash.h>

#include "kv/datadir/datadir.h"
#include "kv/node/node.h"
#include "kv/node/node_apply.h"
#include "kv/node/node_cells.h"
#include "kv/node/node_clock.h"
#include "kv/node/node_flush.h"
#include "kv/node/access/node_gate.h"
#include "kv/node/membership/node_load.h"
#include "kv/node/membership/node_membership.h"
#include "kv/node/status/node_metrics.h"
#include "kv/node/node_peers.h"
#include "kv/node/node_quotas.h"
#include "kv/node/repair/node_fork.h"
#include "kv/node/repair/node_repair.h"
#include "kv/node/membership/node_rescue.h"
#include "kv/node/repair/node_scrub.h"
#include "kv/node/access/node_sessions.h"
#include "kv/node/node_space.h"
#include "kv/node/status/node_status.h"
#include "kv/node/transfer/node_transfer.h"
#include "kv/replica/replica.h"
#include "kv/shard_mover.h"
#include "kv/wire.h"
#include "net/net.h"

#define KV_HINT_NS	 (1 * NS_PER_S) /* then others are tried, too */
#define KV_JOB_CALLS_MAX 64u		/* KV_DESCRIBE, KV_CHECKSUM under way */

struct node_conn { /* an incoming connection */
	uint64_t id;
	struct net_conn *net;
	struct kv_identity identity;
	struct conn_gate gate;
	uint32_t peer;	  /* the node that said HELLO on it; 0: none did */
	uint64_t boot;	  /* of that node, then */
	uint32_t mark;	  /* in its last HELLO */
	struct buf hello; /* said before this node was initialised */
	char *address;	  /* that its KV_NODE_INTRO named; NULL: it is no marked node */
	uint64_t rescue;  /* the token in the roster that came with it */
	bool shunned;	  /* that is not this node's token: its one-way frames are dropped */
	bool remembered; /* replicas may have watches or leases of it */
	uint64_t client; /* the session that last sent meta a request on it */
	struct node_inquiry inquiry;
	struct node_inquest inquest;
	struct kv_confine_terms terms; /* of a tenant's last frame */
	UT_hash_handle hh;
};

struct node_group { /* each group of the cluster has one, with or without a state */
	struct kv_node *node;
	uint32_t id;
	struct kv_replica *replica;
	struct kv_apply *apply;
	struct env_timer timer;
	TAILQ_ENTRY(node_group) touched;
	bool is_touched;
	bool has_later; /* jobs in node_apply.later */
	bool has_held;	/* jobs in node_cells.held */

	uint32_t seen_leader; /* as logged last */
	bool seen_serving;
	paxos_ballot seen_ballot;

	struct kv_apply_stats stats; /* of the last STATS job */
	struct group_counts counts;
	uint64_t estimated_ns, estimated_log_bytes;
	bool has_estimate; /* until then, its size counts as 0 */
	struct group_load load;
	uint64_t installed;		   /* see kv__installed_write */
	uint64_t retain_bytes, move_bytes; /* of the log: in all, and for its learners */
	uint64_t flush_ticket;
	uint64_t unreadable; /* the last slot that the log could not read */
	uint64_t founding; /* the slot of a rescue's state that is not on disk yet; or 0 */

	struct half_clock clock;
	struct group_transfer transfer;
	struct group_membership membership;
	struct group_scrub scrub;
	struct group_repair repair;
	struct fork fork;
	struct group_space space;
	struct {
		struct node_chore chore;
		struct kv_mover run;
		uint32_t era; /* of the gate: its connections must not outlast a close */
		uint64_t progress_ns; /* the last one, or when this node began to drive the move */
	} mover;
};

struct kv_node {
	struct kv_node_config cfg; /* strings owned */
	struct loop *loop;
	struct env *env;
	struct datadir dir;
	enum kv_node_failure failure; /* of the start */
	struct engine *engine;
	struct wal_device *device;
	struct wal *wal;
	struct loop_async *wal_async;
	struct work_queue *back;
	struct net_listener *listener;
	char address[ADDRESS_SIZE_MAX];
	struct node_conn *conns;
	struct loop_turn turn;
	bool appended; /* to the log, in this turn */
	uint64_t boot, started_ns;
	uint64_t anonymous; /* the last sequence given to a request of its own */

	bool has_layout;
	bool connected; /* its groups run, and it has peers */
	struct kv_layout birth, layout; /* the file `cluster`; what clients get */
	struct kv_roster roster;
	struct buf birth_bytes, layout_bytes, roster_bytes;
	struct node_group *groups[GROUPS_MAX]; /* by id; NULL: it has no state here */
	struct node_group **list;	       /* by id, all */
	uint32_t group_count;		       /* the roster may have more: see kv__groups_grow */
	bool growing;
	TAILQ_HEAD(, node_group) touched;
	uint32_t hint[GROUPS_MAX];  /* leaders of groups, from where their messages came, */
	uint64_t hint_ns[GROUPS_MAX]; /* and when */
	uint32_t round[GROUPS_MAX]; /* else: the member to try next */
	struct buf scratch;
	uint32_t job_calls;
	bool fenced; /* amnesia: every replica refuses */
	char fence[96];

	struct node_apply apply;
	struct node_cells cells;
	struct kv_chain *chain; /* NULL once it is closed */
	struct node_clock clock;
	struct node_flush flush;
	struct space_ledger space;
	struct env_timer space_timer;
	struct node_transfer transfer;
	struct node_load load;
	struct node_membership membership;
	struct node_repair repair;
	struct node_forks forks;
	struct node_rescue rescue;
	struct node_scrub scrub;
	struct node_file_check *file_check; /* NULL unless it is online */
	struct node_peers peers;
	struct node_gate gate;
	struct kv_grant_pool grants;
	struct env_timer log_idle;
	struct node_sessions sessions;
	struct node_quotas quotas;
	struct status_calls status;
	struct node_counts counts;
	struct node_calls *calls; /* NULL without cfg.tracer */

	/* node_stop.c */
	bool online; /* the start has succeeded */
	bool stopping, closed;
	struct fiber_group fibers; /* all of this node: a stop interrupts them, and waits for them */
	struct env_timer stop_timer;
	uint64_t stop_deadline_ns;
	void (*stop_done)(void *ctx);
	void *stop_ctx;
};

static inline struct engine_group *engine_of(const struct node_group *g)
{
	return kv_apply_engine(g->apply);
}

/* ---- node.c ---- */
bool kv__has(const struct kv_node *n, enum kv_feature f);	   /* a feature KV_BY_MARK */
bool kv__group_has(const struct node_group *g, enum kv_feature f); /* a feature KV_BY_EPOCH */
struct kv_time kv__now(struct kv_node *n);
void kv__touch(struct node_group *g); /* it may want to propose, or has another deadline */

/* ---- node_io.c: what replicas ask for ---- */
extern const struct kv_replica_io kv__node_io;
void kv__send_txn(struct kv_node *n, struct kv_txn_frame *f);
uint32_t kv__leader_of(struct kv_node *n, uint32_t group); /* 0: unknown */

/* ---- node_groups.c ---- */
int kv__groups_make(struct kv_node *n, struct msg *m); /* for n->layout */
int kv__groups_start(struct kv_node *n, struct msg *m);
/* Begins to make the groups that the roster on disk has, and `list` has not. */
void kv__groups_grow(struct kv_node *n);
void kv__groups_free(struct kv_node *n);
void kv__groups_share(struct kv_node *n); /* log and grants, among those that have a state */
bool kv__is_birth(const struct kv_layout *l); /* could `init` have made it? */
/* Writes the file `cluster`, and starts groups and peers. */
int kv__enter_cluster(struct kv_node *n, struct slice birth, struct msg *m);
/* KV_INIT. 0, ERR_PROTO, ERR_EXISTS_CLUSTER, ERR_IDENTITY, ...; @m may be given to the caller. */
int kv__init_cluster(struct kv_node *n, struct slice bytes, struct msg *m);

/* ---- node_files.c; @done is called on the loop, always ---- */
typedef void kv_file_done_fn(void *ctx, int err);
void kv__file_write(struct kv_node *n, const char *name, struct slice bytes, kv_file_done_fn *done,
		    void *ctx); /* @name is static, @bytes are copied */
/* Is the next record in @d, a file by group, that of @group? The file may be older than the group. */
bool kv__file_has(const struct kv_node *n, struct dec *d, uint32_t group);
void kv__installed_write(struct node_group *g, uint64_t slot, kv_file_done_fn *done, void *ctx);
int kv__installed_load(struct kv_node *n, struct msg *m); /* between replay and start */

/* ---- node_frames.c ---- */
extern const struct net_handler kv__server_handler; /* without its ctx */
void kv__answer(struct kv_node *n, const struct kv_caller *c, int err, uint32_t leader,
		struct slice body);
void kv__send_news(void *ctx, uint64_t id, struct slice news); /* of struct kv_replica_io */
void kv__answer_text(struct kv_node *n, const struct kv_caller *c, int err, const struct msg *m);

/* ---- node_mover.c ---- */
void kv__movers_tend(struct kv_node *n);
void kv__mover_metrics(struct kv_node *n, struct metrics *m);
size_t kv__mover_slows(const struct node_group *g); /* for kv_replica_slow */

/* ---- node_stop.c ---- */
bool kv__fiber_start(struct kv_node *n, fiber_fn *fn, void *arg); /* false: no memory */
void kv__stop_check(struct kv_node *n); /* something that a stop waits for has changed */

#endif
