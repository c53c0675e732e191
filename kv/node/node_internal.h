/* Shared inside kv/node*.c and kv/snapshot_*.c only. All of it belongs to the loop thread, except what
 * the jobs of the two workers hold. */
#ifndef PAXFS_KV_NODE_INTERNAL_H
#define PAXFS_KV_NODE_INTERNAL_H

#include <uthash.h>

#include "kv/node/datadir.h"
#include "kv/node/node.h"
#include "kv/node/node_gate.h"
#include "kv/node/node_metrics.h"
#include "kv/node/node_sessions.h"
#include "kv/node/node_wire.h"
#include "kv/node/node_worker.h"
#include "kv/replica/replica.h"
#include "kv/roster/rescue_wire.h"
#include "kv/roster/steward.h"
#include "kv/wire.h"
#include "net/net.h"

#define KV_FLUSH_BYTES		(32u * 1024u * 1024u) /* unflushed in the engine */
#define KV_FLUSH_QUIET_NS	(5 * NS_PER_S)
#define KV_LOG_BYTES		(512ull * 1024 * 1024)
#define KV_HINT_NS		(1 * NS_PER_S) /* then others are tried, too */
#define KV_SNAPSHOT_SOURCES_MAX 4u
#define KV_SNAPSHOT_IDLE_NS	(30 * NS_PER_S)
#define KV_SNAPSHOT_ALONE_NS	(5 * NS_PER_S) /* not asked for so long: gives way to another */
#define KV_SNAPSHOT_FETCHES_MAX 2u
#define KV_STATUS_WAIT_NS	(250 * NS_PER_MS) /* for figures of the apply thread */
#define KV_STATUS_WAITS_MAX	64u
#define KV_JOB_CALLS_MAX	64u		      /* KV_DESCRIBE, KV_CHECKSUM under way */
#define KV_HELLO_SIZE_MAX	(64u * 1024u)	      /* GROUPS_MAX groups' acknowledgements */
#define KV_HELLO_BYTES_MAX	(8u * 1024u * 1024u) /* of greetings kept before init */
#define KV_ESTIMATE_NS		(5 * NS_PER_S)	  /* keys and bytes are at most this old */
#define KV_SLOW_SYNC_NS		(200 * NS_PER_MS) /* worth a log line */
#define KV_STALL_NS		(500 * NS_PER_MS) /* worth a status note */

struct snapshot_fetch;
struct snapshot_source;

struct node_conn { /* an incoming connection */
	uint64_t id;
	struct net_conn *net;
	struct kv_identity identity;
	struct conn_gate gate;
	uint32_t peer;	  /* the node that said HELLO on it; 0: none did */
	uint64_t boot;	  /* of that node, then */
	struct buf hello; /* said before this node was initialised */
	char *address;	  /* that its KV_NODE_INTRO named; NULL: it is no marked node */
	uint64_t rescue;  /* the token in the roster that came with it */
	bool shunned;	  /* that is not this node's token: its one-way frames are dropped */
	uint64_t layout_told, told_ns; /* when a read was last sent to fetch the layout, and which */
	bool remembered; /* replicas may have watches or leases of it */
	struct node_inquiry inquiry;
	UT_hash_handle hh;
};

struct node_group { /* each group of the cluster has one, with or without a state */
	struct kv_node *node;
	uint32_t id;
	const struct kv_layout_group *layout;
	struct kv_replica *replica;
	struct kv_apply *apply;
	struct env_timer timer;
	TAILQ_ENTRY(node_group) touched;
	bool is_touched;
	bool has_later; /* jobs in kv_node.later */

	uint32_t seen_leader; /* as logged last */
	bool seen_serving;
	paxos_ballot seen_ballot;

	struct kv_apply_stats stats; /* of the last STATS job */
	struct group_counts counts;
	uint64_t estimated_ns, estimated_log_bytes;
	struct {
		uint64_t calls, ms;
	} load;
	struct snapshot_fetch *fetch; /* NULL: none */
	uint64_t fetch_after_ns;      /* not before: a fetch has failed */
	uint64_t installed;	      /* see kv__installed_write */
	uint64_t snapshot_bytes;      /* of the last one that was sent whole */
	uint64_t retain_bytes, move_bytes; /* of the log: in all, and for its learners */
	uint64_t slow_until_ns;		   /* a learner is about to fall behind the log */

	/* node_tend.c */
	uint32_t source_turn;
	bool has_rubbish; /* it has no state, but the engine may hold parts of one */
	bool retiring, deleting; /* until it has its tombstone; while the job for that runs */
	bool no_room;
	uint64_t flush_ticket;

	uint64_t founding; /* the slot of a rescue's state that is not on disk yet; or 0 */
};

struct node_peer { /* another node of the roster */
	struct kv_node *node;
	uint32_t id;
	struct net_peer *net; /* NULL: it is gone, or another node has its address */
	char recorded[ADDRESS_SIZE_MAX]; /* its address in the roster; a greeting may name a newer one */
	bool up;
	bool has_told;		 /* whether it has a newer roster, since this node's start */
	struct net_peer *notice; /* tells a program of level 1 that a rescue gave it up; or NULL */
	uint64_t notice_conn;	 /* it lasts as long as this incoming connection */
	bool called, alive;   /* for a rescue: its answer is due; it has answered, and may vote */
	uint64_t birth;	      /* of its data directory; 0: never heard of it */
	uint64_t boot;	      /* the latest of which a HELLO has come */
	struct kv_acks *acks; /* by index in kv_node.list: what it acknowledged here */
	struct peer_probe probe;
};

struct kv_node {
	struct kv_node_config cfg; /* strings owned */
	struct loop *loop;
	struct env *env;
	struct datadir dir;
	struct engine *engine;
	struct wal_device *device;
	struct wal *wal;
	struct loop_async *wal_async;
	struct kv_worker *apply, *back;
	struct net_listener *listener;
	char address[ADDRESS_SIZE_MAX];
	struct node_conn *conns;
	struct node_gate gate;
	struct loop_turn turn;
	bool appended; /* to the log, in this turn */
	uint64_t boot, started_ns;
	uint64_t anonymous; /* the last sequence given to a request of its own */
	struct node_sessions sessions;
	struct node_counts counts;
	struct node_calls *calls; /* NULL without cfg.tracer */

	bool has_layout;
	bool connected; /* its groups run, and it has peers */
	struct kv_layout birth, layout; /* the file `cluster`; what clients get */
	struct kv_roster roster;
	bool outgrown; /* nodes or members are not those of birth, or once were not */
	struct buf birth_bytes, layout_bytes, roster_bytes;
	uint64_t roster_saved, roster_saving;  /* versions */
	struct node_group *groups[GROUPS_MAX]; /* by id; NULL: it has no state here */
	struct node_group **list;	       /* by id, all */
	uint32_t group_count;
	TAILQ_HEAD(, node_group) touched;
	struct node_peer **peers;
	uint32_t peer_count;
	uint32_t hint[GROUPS_MAX];  /* leaders of groups, from where their messages came, */
	uint64_t hint_ns[GROUPS_MAX]; /* and when */
	uint32_t round[GROUPS_MAX]; /* else: the member to try next */
	struct buf scratch;
	uint32_t job_calls;
	size_t hello_bytes; /* of greetings kept before init */
	bool fenced; /* amnesia: every replica refuses */
	char fence[96];
	uint32_t refused_node; /* whose greeting was refused last, and logged then */
	uint64_t refused_ns;

	/* node_apply.c */
	struct node_jobs {
		struct kv_work_list list;
		size_t count, bytes;
	} here, later;		 /* for the end of this turn; for the timer */
	uint64_t here_barred_ns; /* the loop runs no job before: one took too long */
	size_t open_bytes;	 /* of the entries in the engine's open batches */
	struct env_timer apply_timer;

	/* node_flush.c */
	struct env_timer flush_timer;
	bool flushing, flush_again;
	uint64_t flushes_begun, flushes; /* numbers of the last that began, and that succeeded */
	uint64_t flush_not_before_ns; /* the disk was full */
	bool trim_due; /* memory may be given back when it is quiet */
	uint64_t last_entry_ns;
	uint64_t room_ns;	 /* when a flush was last begun to make room */
	uint64_t appended_bytes; /* to the log since the last flush of the engine began */
	STAILQ_HEAD(, flush_wait) flush_waits, flush_next;
	bool peers_dirty;

	/* node_status.c */
	TAILQ_HEAD(, status_wait) status_waits;
	uint32_t status_count;

	/* snapshot_source.c, snapshot_fetch.c */
	TAILQ_HEAD(, snapshot_source) sources;
	uint32_t source_count, fetch_count;
	uint64_t last_transfer;
	struct env_timer source_timer;
	uint64_t move_ns; /* cfg.move_rate allows the next chunk then */

	/* node_tend.c, node_steward.c, node_report.c */
	struct env_timer tend_timer;
	struct kv_steward *steward;
	paxos_ballot steward_reign;
	void (*on_decision)(void *ctx, const char *line); /* may be NULL */
	void *decision_ctx;
	uint64_t polled_ns, measured_ns;
	struct engine_stats engine_stats; /* at measured_ns */

	/* node_rescue.c */
	struct kv_halt halt;
	uint64_t halted_below; /* as the replicas were told */

	/* node_join.c */
	bool joining, has_met, told_gone;
	struct fiber *join_fiber;

	/* node_stop.c */
	bool online; /* the start has succeeded */
	bool stopping, closed;
	struct env_timer stop_timer;
	uint64_t stop_deadline_ns;
	void (*stop_done)(void *ctx);
	void *stop_ctx;
};

/* ---- node.c ---- */
struct kv_time kv__now(struct kv_node *n);
void kv__touch(struct node_group *g); /* it may want to propose, or has another deadline */

/* ---- node_address.c ---- */
void kv__address_to_listen(const struct kv_node *n, char out[ADDRESS_SIZE_MAX]);
int kv__address_choose(struct kv_node *n, struct msg *m); /* n->address, once it listens */
/* Would the others of @l find this node? ERR_IDENTITY. */
int kv__address_check(const struct kv_node *n, const struct kv_layout *l, struct msg *m);

/* ---- node_io.c: what replicas ask for ---- */
extern const struct kv_replica_io kv__node_io;
void kv__send_txn(struct kv_node *n, struct kv_txn_frame *f);
uint32_t kv__leader_of(struct kv_node *n, uint32_t group); /* 0: unknown */

/* ---- node_apply.c ---- */
void kv__apply_init(struct kv_node *n);
void kv__node_schedule(struct kv_node *n, struct kv_job *job);
bool kv__apply_turn(struct kv_node *n);	  /* runs the loop's own jobs; false when there were none */
void kv__apply_commit(struct kv_node *n); /* the engine gets all that the loop has executed */
void kv__apply_stop(struct kv_node *n);	  /* the thread gets all that waits */

/* ---- node_groups.c ---- */
int kv__groups_make(struct kv_node *n, struct msg *m); /* for n->layout */
int kv__groups_start(struct kv_node *n, struct msg *m);
void kv__groups_free(struct kv_node *n);
void kv__groups_share(struct kv_node *n); /* log and grants, among those that have a state */
bool kv__is_birth(const struct kv_layout *l); /* could `init` have made it? */
/* Writes the file `cluster`, and starts groups and peers. */
int kv__enter_cluster(struct kv_node *n, struct slice birth, struct msg *m);
/* KV_INIT. 0, ERR_PROTO, ERR_EXISTS_CLUSTER, ERR_IDENTITY, ...; @m may be given to the caller. */
int kv__init_cluster(struct kv_node *n, struct slice bytes, struct msg *m);

/* ---- node_roster.c ---- */
int kv__layout_adopt(struct kv_node *n, struct slice bytes); /* the file `cluster`; ERR_PROTO */
int kv__roster_load(struct kv_node *n, struct msg *m);
int kv__roster_load_meta(struct kv_node *n, struct msg *m); /* before any job runs */
int kv__roster_write_first(struct kv_node *n, struct slice bytes, struct msg *m);
void kv__roster_save(struct kv_node *n);
void kv__roster_offer(struct kv_node *n, struct slice bytes); /* taken if it is newer */
int kv__roster_mark(struct kv_node *n, struct msg *m);
bool kv__is_marked(const struct kv_node *n);
void kv__roster_free(struct kv_node *n);
void kv__roster_without_passes(const struct kv_node *n, struct buf *out);
void kv__answer_papers(struct kv_node *n, const struct kv_caller *c);

/* ---- node_nudge.c ---- */
/* True: it has answered the call, to make an older client fetch the layout. */
bool kv__nudge(struct kv_node *n, const struct kv_caller *c, const struct kv_group_request *q);

/* ---- node_tend.c ---- */
void kv__tend_soon(struct kv_node *n);

/* ---- node_report.c ---- */
void kv__report_measure(struct kv_node *n);
void kv__report_encode(struct kv_node *n, struct buf *out);
void kv__estimate_size(struct node_group *g);
uint64_t kv__group_bytes(const struct node_group *g); /* by the last estimates of all groups */
bool kv__is_settled(const struct node_group *g, const struct paxos_status *s);

/* ---- node_steward.c ---- */
uint64_t kv__steward_tick(struct kv_node *n); /* returns when to tick again */
int kv__steward_frame(struct kv_node *n, uint32_t from, uint8_t type, struct slice body);
/* As kv_steward_amend(); or ERR_NOT_LEADER, which kv__steward_redirect() answers. */
int kv__steward_amend(struct kv_node *n, kv_amend_fn *amend, void *ctx, struct msg *m);
void kv__steward_redirect(struct kv_node *n, const struct kv_caller *c);
void kv__steer(struct kv_node *n, const struct kv_caller *c, struct slice body);

/* ---- node_files.c; @done is called on the loop, always ---- */
typedef void kv_file_done_fn(void *ctx, int err);
void kv__file_write(struct kv_node *n, const char *name, struct slice bytes, kv_file_done_fn *done,
		    void *ctx); /* @name is static, @bytes are copied */
void kv__installed_write(struct node_group *g, uint64_t slot, kv_file_done_fn *done, void *ctx);
int kv__installed_load(struct kv_node *n, struct msg *m); /* between replay and start */

/* ---- node_frames.c ---- */
extern const struct net_handler kv__server_handler; /* without its ctx */
void kv__answer(struct kv_node *n, const struct kv_caller *c, int err, uint32_t leader,
		struct slice body);
void kv__send_news(void *ctx, uint64_t id, struct slice news); /* of struct kv_replica_io */
void kv__answer_text(struct kv_node *n, const struct kv_caller *c, int err, const struct msg *m);

/* ---- node_links.c ---- */
void kv__peers_make(struct kv_node *n); /* their memory; then peers_load; then connect */
int kv__peers_connect(struct kv_node *n);
void kv__peers_follow(struct kv_node *n); /* the roster has changed */
void kv__peers_free(struct kv_node *n);
struct node_peer *kv__peer(struct kv_node *n, uint32_t id); /* NULL: not another node */
void kv__peer_move(struct node_peer *p, const char *address);
int kv__peer_send(struct kv_node *n, uint32_t to, uint8_t type, const struct slice *parts,
		  unsigned count);
void kv__introduce_to_all(struct kv_node *n);
void kv__intro(struct kv_node *n, struct node_conn *c, struct slice body);

/* ---- node_peers.c ---- */
void kv__send_hello(struct node_peer *p, struct net_conn *c);
void kv__hello(struct kv_node *n, struct node_conn *c, struct slice body);
void kv__hello_pending(struct kv_node *n); /* after init */
/* Before init: what the nodes of @cluster that said HELLO think of this one. ERR_AMNESIA: they know it
 * by another data directory. *greeted: one of them did say HELLO. */
int kv__hello_check(struct kv_node *n, const uint8_t cluster[KV_CLUSTER_ID_SIZE], bool *greeted,
		    struct msg *m);
void kv__note_ack(struct kv_node *n, struct node_peer *p, uint64_t boot,
		  const struct paxos_message *m);
void kv__peers_encode(struct kv_node *n, struct buf *out); /* the file `peers` */
int kv__peers_load(struct kv_node *n, struct msg *m);
void kv__fence(struct kv_node *n, const char *why);
int kv__fence_load(struct kv_node *n, struct msg *m); /* as an earlier start was told */

/* ---- node_flush.c ---- */
void kv__flush_init(struct kv_node *n);
void kv__flush_begin(struct kv_node *n); /* the node is up */
void kv__flush_note_entry(struct kv_node *n); /* an entry was applied */
void kv__flush_note_append(struct kv_node *n, size_t bytes);
void kv__flush_request(struct kv_node *n, const struct kv_caller *c); /* c may be NULL */
uint64_t kv__flush_soon(struct kv_node *n); /* it is done when n->flushes has reached the result */
/* The log lacks room: a flush lets it be cut. False: not yet. */
bool kv__flush_make_room(struct kv_node *n);
void kv__flush_peers(struct kv_node *n); /* writes the file `peers` soon */
void kv__flush_free(struct kv_node *n);

/* ---- node_status.c ---- */
void kv__status_request(struct kv_node *n, const struct kv_caller *c, struct slice body);
void kv__node_disk(const char *dir, struct kv_node_status *out); /* node_disk.c */
void kv__status_free(struct kv_node *n);

/* ---- snapshots ---- */
void kv__source_init(struct kv_node *n);
void kv__source_request(struct kv_node *n, const struct kv_caller *c, struct slice body);
void kv__source_free(struct kv_node *n); /* the background thread has ended */
bool kv__source_close(struct node_group *g); /* ends its transfers; true: one is still being read */
size_t kv__source_slows(struct node_group *g); /* for kv_replica_slow: writers outrun a learner */
void kv__source_asked(struct node_group *g, uint32_t peer, uint64_t slot); /* by a LEARN_REQUEST */
uint64_t kv__fetch_copied(const struct node_group *g);
void kv__fetch_cancel(struct node_group *g);
void kv__fetch_start(struct kv_node *n, struct node_group *g, uint32_t from);
void kv__take_state(struct node_group *g, uint64_t slot, const struct kv_time *t); /* the engine's */
void kv__fetch_cancel_all(struct kv_node *n);
/* "" or what the fetch is at. */
void kv__fetch_note(const struct node_group *g, uint64_t behind, char *out, size_t size);

/* ---- node_rescue.c, node_rescue_call.c ---- */
bool kv__is_halted(const struct kv_node *n);
int kv__rescue_load(struct kv_node *n, struct msg *m); /* before the replicas' first step */
void kv__rescue_restrain(struct kv_node *n);	       /* halts or frees the replicas */
int kv__rescue_halt(struct kv_node *n, const struct kv_halt *h); /* ERR_STALE, ERR_BUSY, ERR_IO */
/* The token of @roster, or 0. Fences this node if it has missed that rescue. */
uint64_t kv__rescue_meet(struct kv_node *n, struct slice roster);
bool kv__rescue_admits(struct kv_node *n, struct slice roster); /* meets it, too */
void kv__rescue_dismiss(struct kv_node *n, const struct node_conn *c, uint32_t node); /* @c is shunned */
void kv__rescue_conn_closed(struct kv_node *n, const struct node_conn *c);
void kv__rescue_hear(struct node_peer *p, struct slice answer); /* to KV_REPORT */
bool kv__rescue_shuns(struct kv_node *n, struct node_conn *c);	/* at its greeting */
void kv__rescue_greet_anew(struct kv_node *n);
void kv__rescue_flushed(struct node_group *g, const struct kv_time *t);
void kv__rescue_call(struct kv_node *n, const struct kv_caller *c, struct slice body);

/* ---- node_join.c ---- */
void kv__join_start(struct kv_node *n);
void kv__join_cancel(struct kv_node *n);

/* ---- node_stop.c ---- */
void kv__stop_check(struct kv_node *n); /* something that a stop waits for has changed */

#endif
