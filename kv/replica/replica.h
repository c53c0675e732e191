/* One group on this node, loop side: its Paxos core, the commands that wait to be proposed, and the
 * calls that wait for an answer. Sans-I/O: time is an argument; log, network, apply thread and callers
 * are reached through struct kv_replica_io. The node wires it to threads and sockets, the simulator to
 * a virtual network and disk with apply run at once.
 *
 *            kv_replica_exec / read / admin            kv_replica_message
 *                      │                                      │
 *                 queue, waits ──kv_replica_turn──► paxos_step ──► log, send
 *                      ▲                                      │ committed
 *                      └───────── kv_replica_done ◄── job ◄───┘
 */
#ifndef PAXFS_KV_REPLICA_H
#define PAXFS_KV_REPLICA_H

#include "base/trace.h"
#include "consensus/paxos.h"
#include "kv/account.h"
#include "kv/lease/lessor.h"
#include "kv/replica/apply.h"
#include "wal/wal.h"

#define KV_QUEUE_COMMANDS_MAX 16384u		  /* of one group, waiting to be proposed */
#define KV_QUEUE_BYTES_MAX    (64u * 1024u * 1024u)
#define KV_WAITS_MAX	      65536u		  /* calls of one group that wait for a reply */
#define KV_READS_MAX	      65536u
#define KV_READ_BYTES_MAX     (16u * 1024u * 1024u) /* of a group's reads; then it takes only */
#define KV_SMALL_READ_BYTES   512u		  /* those of this size */
#define KV_WATCHES_MAX	      16384u /* calls of one group that wait for a key to change */
#define KV_KEEP_NS	      (100ull * 1000 * 1000) /* a write waits so long for who keeps its reply */
#define KV_WATCH_NS_MAX	      (30ull * 1000 * 1000 * 1000) /* then they ask again */
#define KV_APPLY_LAG_MAX      4096u		  /* entries scheduled and not applied */
#define KV_REPROPOSE_NS	      (1000ull * 1000 * 1000) /* a retry proposes again after so long */
#define KV_WIND_UP_NS	      (5ull * 1000 * 1000) /* a command that can wait does so for company */
#define KV_FORGET_NS	      (50ull * 1000 * 1000) /* END and FORGET do, on a slow disk */
#define KV_CALLERS_MAX	      4u		  /* that wait for the same request */
#define KV_MESSAGES_MAX	      16384u		  /* of other groups, given to the apply side */
#define KV_MESSAGE_BYTES_MAX  (32u * 1024u * 1024u)

static_assert(KV_QUEUE_BYTES_MAX >= 2 * ENTRY_SIZE_MAX, "a full entry can gather behind another");

struct kv_time {
	uint64_t mono_ns, wall_ns;
};

struct kv_clock {
	uint64_t entry_ns;  /* the time of an entry that is proposed now */
	uint64_t floor_max; /* a mount's stamp floor above this becomes entry_ns */
	bool unsure;	    /* commands wait; the driver calls kv_replica_turn when that ends */
};

struct kv_caller { /* whom an answer goes to; the driver's meaning */
	uint64_t conn, call;
	uint8_t type; /* enum kv_frame */
	bool leased;  /* it came inside a KV_LEASED, and its answer renews the lease */
	bool nameless; /* the session that its KV_LEASED names is not its own */
	bool tenant;   /* its key is confined to volumes */
	uint32_t pass; /* as in struct kv_identity */
	uint64_t trace; /* the id that it brought; or 0 */
	uint64_t closes; /* the session of another client that its CLOSE ends; or 0 */
	struct node_call *running; /* until it is answered; may be NULL */
};

struct cell_source;
struct kv_replica;

/* None of these may call back into the replica before it has returned to its caller; a driver that
 * runs a job at once gives it to kv_replica_done later. Slices are borrowed for the call. */
struct kv_replica_io {
	uint64_t (*log_append)(void *ctx, const struct wal_record *r); /* -> batch number */
	/* As cell_set_new, for the next log_append. May be NULL. */
	struct cell_set *(*take_cells)(void *ctx, const struct cell_source *from);
	bool (*log_busy)(void *ctx);
	bool (*log_slow)(void *ctx); /* as wal_is_slow; NULL: never */
	bool (*log_can_take)(void *ctx, uint64_t bytes); /* reserve and all */
	/* 0, and @bytes count as spent; ERR_BUSY: ask again soon; ERR_NOSPACE. Of any group. */
	int (*admit)(void *ctx, uint32_t group, enum kv_need need, uint64_t bytes);
	/* For tsm_request_stage: the number of groups, or 0 below its level. May be NULL. */
	uint32_t (*staging_groups)(void *ctx);
	/* As tsm_command_judge. May be NULL. */
	int (*judge_quota)(void *ctx, struct slice command, uint32_t *verdict);
	/* May be NULL: then the wall clock and all stamps count. It may only look at @r.
	 * @members: of the applied epoch; 0 in the group's first one. */
	struct kv_clock (*clock)(void *ctx, struct kv_replica *r, uint32_t members,
				 const struct kv_time *t);
	int (*log_read)(void *ctx, uint32_t group, uint64_t slot, uint64_t *ballot,
			struct buf *payload);
	void (*log_truncate)(void *ctx, uint32_t group, uint64_t slot);
	void (*send)(void *ctx, const struct paxos_message *m);
	void (*send_txn)(void *ctx, uint32_t from_group, uint32_t to_group, struct slice bytes);
	void (*send_news)(void *ctx, uint64_t conn, struct slice news);
	void (*schedule)(void *ctx, struct kv_job *job); /* takes the job */
	void (*reply)(void *ctx, struct kv_replica *r, const struct kv_caller *c, int err,
		      struct slice body);
	void (*changed)(void *ctx, struct kv_replica *r); /* role, leader, serving, refusal */
	void (*snapshot)(void *ctx, struct kv_replica *r, uint32_t from_node);
};

struct kv_replica_config {
	struct paxos_config paxos; /* read_entry is filled in */
	struct kv_apply *apply;	   /* borrowed */
	uint64_t grants_max;	   /* 0: clients get no leases */
	uint32_t batch_bytes_max;  /* of an entry of several commands; 0: ENTRY_SIZE_MAX */
	const struct kv_replica_io *io;
	void *io_ctx;
	void *user; /* kv_replica_user() */
	bool no_batching, no_pipelining; /* as in struct kv_node_config */
};

int kv_replica_new(const struct kv_replica_config *cfg, struct kv_replica **out);
void kv_replica_free(struct kv_replica *r); /* callers must have been answered; takes NULL */

/* Start: each record of the log, then start. ERR_PROTO for an entry that is none, ERR_CORRUPT. */
int kv_replica_restore(struct kv_replica *r, const struct wal_record *rec);
/* Before that record is restored: its entry writes lost blocks instead of those at @offsets. Writes in
 * the log, and in the @added slots behind it, count as made before the loss. */
void kv_replica_salvage(struct kv_replica *r, const struct wal_record *rec, const uint32_t *offsets,
			uint32_t count, uint64_t added);
int kv_replica_start(struct kv_replica *r, const struct kv_time *t);

/* ---- what happens to it ---- */

/* Asks @node for a verdict on this history. kv_replica_message returns it. */
void kv_replica_compare(struct kv_replica *r, uint32_t node, const struct kv_time *t);
/* @repair_floor: no earlier state may replace a forked one; 0 for PAXOS_ORDINARY. */
void kv_replica_set_side(struct kv_replica *r, enum paxos_side side, uint64_t repair_floor);

enum paxos_verdict kv_replica_message(struct kv_replica *r, const struct paxos_message *m,
				      const struct kv_time *t);
bool kv_replica_synced(struct kv_replica *r, uint64_t batch,
		       const struct kv_time *t); /* true: it had waited for that */
void kv_replica_tick(struct kv_replica *r, const struct kv_time *t); /* paxos and tsm deadlines */
void kv_replica_peer(struct kv_replica *r, uint32_t node, bool up, const struct kv_time *t);
void kv_replica_trickle(struct kv_replica *r, uint32_t node, uint64_t send_ns,
			const struct kv_time *t); /* see PAXOS_EV_TRICKLE */
void kv_replica_durable(struct kv_replica *r, uint64_t slot, const struct kv_time *t);
void kv_replica_installed(struct kv_replica *r, uint64_t slot, const struct kv_time *t);
void kv_replica_hand_over(struct kv_replica *r, const struct kv_time *t);

/* A job has run. Frees it. */
void kv_replica_done(struct kv_replica *r, struct kv_job *job, const struct kv_time *t);
/* After kv_gaps_fill, in any order. @x stays the caller's. */
struct kv_gaps;
void kv_replica_filled(struct kv_replica *r, struct kv_gaps *x, const struct kv_time *t);

/* End of the loop's turn: proposes what has gathered. */
void kv_replica_turn(struct kv_replica *r, const struct kv_time *t);

/* ---- changes of members: replica_epoch.c ---- */

struct kv_replica_shares { /* of what the node's replicas have together */
	uint64_t retain_bytes;
	bool for_learners; /* as in paxos_set_retention */
	uint64_t grants_max; /* from the next reign on */
	struct kv_grant_pool *grant_pool; /* likewise; borrowed; may be NULL */
};
void kv_replica_set_shares(struct kv_replica *r, const struct kv_replica_shares *s);
void kv_replica_set_boot(struct kv_replica *r, uint64_t boot);
/* Commands of at least @bytes that add data get ERR_BUSY; 0: none do. */
void kv_replica_slow(struct kv_replica *r, size_t bytes);
/* These two do nothing unless it leads, and may fail later: the caller looks, and asks again. */
void kv_replica_hand_to(struct kv_replica *r, uint32_t node, const struct kv_time *t);
void kv_replica_change(struct kv_replica *r, const struct paxos_epoch *next, const struct kv_time *t);
int kv_replica_propose_roster(struct kv_replica *r, struct slice roster, const struct kv_time *t);
/* A command of the node's own, which nobody answers. It is lost with the leadership. */
void kv_replica_propose(struct kv_replica *r, struct slice command, const struct kv_time *t);
/* It takes part in nothing until kv_replica_installed; then its state may be deleted. */
void kv_replica_retire(struct kv_replica *r, const struct kv_time *t);

/* ---- a rescue: replica_rescue.c; pages are of struct kv_relic, from @slot on ---- */

void kv_replica_halt(struct kv_replica *r, uint64_t below, const struct kv_time *t); /* PAXOS_EV_HALT */
void kv_replica_tail(struct kv_replica *r, struct paxos_tail *out);
int kv_replica_relics(struct kv_replica *r, uint64_t slot, struct buf *out); /* ERR_NOMEM */
/* ERR_BUSY: not all are on their way to the state yet. ERR_PROTO, ERR_INVAL. */
int kv_replica_dictate(struct kv_replica *r, uint64_t slot, struct slice page, const struct kv_time *t);

/* ---- calls; each is answered by io->reply, at once or later ---- */

/* Until the next such call, a large command that ends @memory stays there. The replica then takes a
 * reference, and changes @memory after the command's call. Nobody else may use it then. Takes NULL. */
void kv_replica_lend(struct kv_replica *r, struct counted *memory);
void kv_replica_exec(struct kv_replica *r, const struct kv_caller *c, struct slice command,
		     const struct kv_time *t);
void kv_replica_read(struct kv_replica *r, const struct kv_caller *c, struct slice part,
		     const struct kv_time *t);
/* @body: kv_stale_read. Leader or not; ERR_NOT_LEADER unless it can prove that it is fresh enough. */
void kv_replica_read_stale(struct kv_replica *r, const struct kv_caller *c, struct slice body,
			   const struct kv_time *t);
/* @body: kv_leased, and the call that it carries. */
void kv_replica_leased(struct kv_replica *r, const struct kv_caller *c, struct slice body,
		       const struct kv_time *t);
/* @body: kv_watch_request. Answered with the key's version (kv_watch_reply) when it is another one, by a
 * read, with ERR_TIMEOUT when the wait is over, ERR_BUSY if it has no seat. Or a kv_feed_request. */
void kv_replica_watch(struct kv_replica *r, const struct kv_caller *c, struct slice body,
		      const struct kv_time *t);
void kv_replica_forget(struct kv_replica *r, uint64_t conn); /* closed: its watches end, unanswered */
struct kv_reserve_call;
void kv_replica_reserve(struct kv_replica *r, const struct kv_caller *c, const struct kv_reserve_call *q,
			const struct kv_time *t);
/* CLOSE, FLOOR: answered when applied, without a reply of its own. */
void kv_replica_admin(struct kv_replica *r, const struct kv_caller *c, struct slice command,
		      const struct kv_time *t);
/* A message of another group's state machine; dropped unless this replica leads, or when too many wait:
 * it is sent again. */
void kv_replica_txn(struct kv_replica *r, struct slice bytes);

/* Answers all waiting calls with @err and drops the queue. */
void kv_replica_fail_calls(struct kv_replica *r, int err);

/* From now on it takes part in nothing: @why is the status note. @code: ERR_AMNESIA, ERR_CORRUPT. */
void kv_replica_refuse(struct kv_replica *r, int code, const char *why);

/* ---- damage: replica_damage.c; README.md, "Damage" ---- */

enum kv_damage { /* stored in the file `damaged` */
	KV_SOUND,
	KV_UNREADABLE, /* a part of the state fails its checksum; what can be read is right */
	KV_DIVERGED,   /* the state differs from that of the others: nothing of it is to be trusted */
	KV_LOST,       /* the state is gone, or cannot be opened */
};

/* Report a confirmed finding. The replica stops applying and serving, but goes on voting, and the node
 * repairs it. @why is copied into the log and the status note. Reporting twice does no harm. */
void kv_replica_damaged(struct kv_replica *r, const char *why, const struct kv_time *t);
void kv_replica_diverged(struct kv_replica *r, const char *why, const struct kv_time *t);

/* KV_SOUND also for a replica that takes part in nothing: no repair helps that one. */
enum kv_damage kv_replica_damage(const struct kv_replica *r, const char **why);
/* A peer has sound data that does not fit here. For a while, reads of the damage are left to it. */
void kv_replica_copy_offered(struct kv_replica *r, uint64_t now_ns);

/* Between restore and start: the log does not continue the state, or there is no usable state. */
bool kv_replica_is_lost(const struct kv_replica *r);
bool kv_replica_has_bad_cell(const struct kv_replica *r); /* in an entry that the state lacks */
/* The state has passed the end of that entry's epoch, by a STOP or by a rescue. */
bool kv_replica_is_void(const struct kv_replica *r, const struct wal_record *rec);
/* Then this replaces kv_replica_start. @known: number and members of an epoch of the group.
 * @installed: the slot of the last install that was begun. True: it votes; otherwise only after its
 * repair. */
bool kv_replica_start_lost(struct kv_replica *r, const struct paxos_epoch *known, uint64_t installed,
			   const struct kv_time *t);

/* May a state of @slot replace the damaged one? ERR_BUSY: no, but its owner can catch up from this
 * replica's log. ERR_STALE: it cannot. */
int kv_replica_may_repair(const struct kv_replica *r, uint64_t slot);
/* The state of @slot has replaced the damaged one. */
void kv_replica_repaired(struct kv_replica *r, uint64_t slot, const struct kv_time *t);
bool kv_replica_is_stuck(const struct kv_replica *r); /* its state machine has failed */
/* After KV_JOB_REOPEN has found the engine at @slot: the replica is no longer stuck, and applies
 * the abandoned entries again. Returns as io->log_read. */
int kv_replica_replay(struct kv_replica *r, uint64_t slot);
/* Before kv_replica_installed: a patch has passed the entry that this stuck replica failed. */
void kv_replica_patched(struct kv_replica *r);
/* For want of a sound replica, this one applies and serves again, still damaged. False: it cannot. */
bool kv_replica_resume(struct kv_replica *r, const struct kv_time *t);
/* The damage is gone: all of a resumed state was read, or a tombstone has replaced the state. */
void kv_replica_cleared(struct kv_replica *r, const struct kv_time *t);

/* ---- looking in ---- */

uint64_t kv_replica_deadline(const struct kv_replica *r); /* mono; when to call kv_replica_tick */
uint32_t kv_replica_group(const struct kv_replica *r);
void *kv_replica_user(const struct kv_replica *r);
bool kv_replica_serving(const struct kv_replica *r);
uint64_t kv_replica_stamp_max(struct kv_replica *r, const struct kv_time *t); /* of a stamp floor */
uint32_t kv_replica_leader(const struct kv_replica *r, uint64_t now_ns); /* 0: unknown */
void kv_replica_status(const struct kv_replica *r, uint64_t now_ns, struct paxos_status *out);
int kv_replica_refused(const struct kv_replica *r, const char **why); /* 0: it may serve */
bool kv_replica_wants_turn(const struct kv_replica *r);
bool kv_replica_is_subscribed(const struct kv_replica *r); /* somebody uses its feed */
void kv_replica_lease_status(const struct kv_replica *r, uint64_t now_ns, struct kv_lease_status *sum,
			     struct kv_lessor_totals *totals); /* adds to both */

struct kv_replica_load {
	uint64_t reads, writes, watches;		       /* calls that came while it led */
	uint64_t queued_commands, queued_bytes, queued_reads; /* now */
	uint64_t imported; /* bytes so far of a shard that moves to this group */
	uint64_t unapplied_bytes, prepared_bytes; /* that the engine has yet to store */
	uint64_t kept_bytes; /* of memory, for undecided transactions, their locks, and replies */
	uint64_t starved_ns; /* when it last refused its leader's entries for a full disk; or 0 */
};
struct kv_replica_load kv_replica_load(const struct kv_replica *r);
uint64_t kv_replica_lag_bytes(const struct kv_replica *r, uint32_t node); /* as paxos_lag_bytes */
uint64_t kv_replica_bytes_from(const struct kv_replica *r, uint64_t slot); /* as paxos_bytes_from */

struct kv_waiter {
	const struct kv_caller *caller; /* NULL: it is the transaction that follows */
	uint64_t client, sequence;
	struct trace_place place;
	uint64_t slot;	    /* of the entry that it waits for; 0: none. The rest is about that entry: */
	uint32_t unreached; /* a follower that is needed, and has not confirmed its receipt; or 0 */
	uint32_t writer_count, writers[GROUP_REPLICAS_MAX]; /* followers that are writing it */
};
typedef void kv_waiter_fn(void *ctx, const struct kv_waiter *w);
/* Calls @fn for what waits at a leader; the last word about each counts. @waits: of a KV_JOB_WAITS. */
void kv_replica_waiters(struct kv_replica *r, struct slice waits, uint64_t now_ns, kv_waiter_fn *fn,
			void *ctx);
bool kv_status_has_majority(const struct paxos_status *s, uint64_t silent_ns); /* heard so lately */

/* What the log held at the start: what an old copy of the directory would lack. */
void kv_replica_restored(const struct kv_replica *r, paxos_ballot *promise, uint64_t *slot);

#endif
