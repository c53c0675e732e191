/* Shared inside kv/replica/replica*.c only. */
#ifndef PAXFS_KV_REPLICA_INTERNAL_H
#define PAXFS_KV_REPLICA_INTERNAL_H

#include <bsd/sys/tree.h>
#include <uthash.h>

#include "kv/replica/call_pool.h"
#include "kv/replica/replica.h"

#define BAD_READS_MAX 16u

enum command_from { COMMAND_CLIENT, COMMAND_OWN, COMMAND_ADMIN };

struct command { /* waits to be proposed */
	STAILQ_ENTRY(command) link;
	TAILQ_ENTRY(command) recalling; /* while holders are to forget what it writes */
	struct kv_lessor_write write;
	enum command_from from;
	bool parts; /* of several groups */
	bool uses_claims;
	bool can_wait; /* see tsm_output */
	struct kv_caller caller; /* not of OWN */
	uint64_t client, sequence; /* of CLIENT */
	size_t len;
	uint8_t *data;   /* behind this struct, */
	struct counted *entry; /* or at its end, behind space for the head of an entry's data */
};
STAILQ_HEAD(command_list, command);

struct wait_key {
	uint64_t client, sequence;
};

struct wait { /* calls that wait for the reply of one request */
	struct wait_key key;
	struct kv_caller callers[KV_CALLERS_MAX];
	uint32_t caller_count;
	uint32_t crc;	    /* of the command queued last: a retry has the same, a CANCEL another */
	uint64_t queued_ns; /* when it was */
	uint64_t slot;	    /* of a large one; UINT64_MAX until it is proposed. Of others: 0 */
	bool at_quota;	    /* the verdict on that command */
	bool uses_claims;   /* see tsm_command_uses_claims */
	uint16_t claims;    /* this place; 0: it is no CLAIM */
	bool awaits;	    /* the end of a large commit: for what earlier jobs wrote, too */
	UT_hash_handle hh;
};

struct watch_key;

struct read {
	uint64_t token;
	struct watch_key *watch; /* on whose behalf it is; NULL: a caller's */
	struct kv_caller caller;
	uint64_t slot; /* serve once applied */
	bool ready;    /* the core said so */
	bool under_lease;
	bool scheduled;
	bool without_gaps;
	TAILQ_ENTRY(read) blocked; /* ready, but its slot is not scheduled yet */
	UT_hash_handle hh;
	struct buf wishes; /* until a job takes them */
	uint32_t wished;
	size_t charge; /* bytes of part and wishes */
	size_t len;
	uint8_t part[];
};

struct admin_wait { /* proposed: answered when its slot is applied */
	STAILQ_ENTRY(admin_wait) link;
	uint64_t slot;
	struct kv_caller caller;
};

RB_HEAD(watch_tree, watch);

struct kept; /* the replies of a job that wait for keepers */
struct kept_link;
struct keeper;
struct kv_keep { /* of a watched key: replica_keep.c */
	uint64_t writes; /* how many there were */
	uint64_t looked; /* how many the look under way, or the last one, has seen */
	TAILQ_HEAD(, keeper) keepers;
	STAILQ_HEAD(, kept_link) replies;
};

struct persist_mark { /* records up to `seq` are in the log's batch */
	uint64_t batch, seq;
};

struct kv_replica {
	uint32_t group, self;
	struct paxos *paxos;
	struct kv_apply *apply;
	const struct kv_replica_io *io;
	void *io_ctx;
	void *user;

	bool started, leading, serving; /* leading: role; serving: as told to the apply side */
	int refused; /* it serves no call */
	bool silent; /* nor does it vote, for good */
	char why[96];
	bool dormant;
	size_t slowed_bytes;
	struct paxos_epoch state_epoch; /* as of the last job */

	/* log */
	struct persist_mark *marks; /* a ring would do; a queue from `mark_first` is simpler */
	size_t mark_first, mark_count, mark_cap;
	struct buf scratch;
	bool has_offered; /* its entries in memory may pin cells */
	SLIST_HEAD(, salvage) salvages; /* entries whose blocks this start has given up */

	/* commands */
	struct command_list queue;
	TAILQ_HEAD(, command) recalling;
	size_t queue_count, queue_bytes; /* of both */
	struct wait *waits;
	STAILQ_HEAD(, admin_wait) admins;
	uint64_t proposed; /* highest slot proposed by this reign */
	uint64_t hold_until_ns; /* the queue only winds up, and waits for company; else 0 */
	bool holds_idly;	/* ... and none of its commands frees a lock */
	bool has_waiters;	/* for locks, as of the last job */
	bool pinned; /* the group has a part of a snapshot */
	uint64_t imported, prepared_bytes, kept_bytes, starved_ns; /* see struct kv_replica_load */
	uint32_t batch_bytes_max;
	struct counted *lent; /* see kv_replica_lend */
	bool no_batching, no_pipelining;

	/* reads */
	struct read *reads;
	size_t read_bytes; /* the sum of their charges */
	uint64_t read_token;
	TAILQ_HEAD(, read) blocked;

	/* watches: replica_watch.c */
	struct watch_key *watched;
	TAILQ_HEAD(, watch_key) watch_due; /* to be looked at, at the end of the turn */
	struct watch_tree watches;	   /* by time */
	uint64_t watch_order;
	struct call_pool watch_pool;
	TAILQ_HEAD(, keeper) keepers_awaited; /* by time */
	bool ending;

	/* the feed: replica_feed.c */
	struct kv_ring *ring; /* while somebody subscribes */
	uint64_t hints;	      /* that any ring has got */

	struct reservations *reservations; /* replica_reserve.c; NULL: none */

	/* leases: replica_lease.c */
	struct kv_lessor *lessor; /* while leading */
	uint64_t grants_max, quiet_until_ns;
	struct kv_grant_pool *grant_pool; /* borrowed; may be NULL */
	struct kv_lessor_totals lease_totals;

	/* apply */
	uint64_t scheduled, applied; /* slots */
	uint64_t apply_deadline_ns;
	bool tick_scheduled;
	size_t message_count, message_bytes; /* jobs under way */

	/* histories: replica_history.c */
	struct buf state_history; /* as of the last job that showed it */
	uint64_t reconnected;	  /* while it serves: a bit for each such peer, by its id */
	bool nonce_due;		  /* a connection has changed since the last nonce */
	uint64_t repair_floor;	  /* non-zero: it is forked */

	/* damage: replica_damage.c */
	enum kv_damage damage;
	bool stuck; /* as in struct kv_job */
	uint32_t bad_reads[BAD_READS_MAX], bad_read_count; /* CRCs of the last that met damage */
	uint64_t patient_until_ns; /* until then, such reads are left to the peers */
	uint64_t bad_read_ns;	   /* when the last of them ran */

	uint64_t read_calls, write_calls, watch_calls; /* while leading */

	/* what the log held */
	bool restored_any;
	paxos_ballot restored_promise;
	uint64_t restored_slot;
	uint64_t restored_cut;		     /* the log lacks the slots up to here */
	uint64_t unreadable_slot; /* the last entry with a bad cell that the engine lacks */
	uint64_t halted_below;		     /* as of the last kv_replica_halt */
	uint64_t restored_epoch, epoch_first; /* of its latest entries; the first slot of these */
};

struct kv_clock kv__clock(struct kv_replica *r, const struct kv_time *t);

/* Steps the core and carries out what it says. 0, or the core's error. */
int kv__step(struct kv_replica *r, struct paxos_event *ev, const struct kv_time *t,
	     struct paxos_update *up);

void kv__reply(struct kv_replica *r, const struct kv_caller *c, int err, struct slice body);
void kv__schedule(struct kv_replica *r, struct kv_job *job);

void kv__stop_serving(struct kv_replica *r, int code);

/* ---- replica_damage.c ---- */
void kv__damage_restore(struct kv_replica *r, const struct wal_record *rec);
void kv__damage_met(struct kv_replica *r, const struct kv_job *job, const struct kv_time *t);
/* Has this read just met damage, so that its caller should try again later? */
bool kv__damage_defers(const struct kv_replica *r, struct slice part, uint64_t now_ns);

/* ---- replica_exec.c ---- */
/* @leased: what came before it; NULL: nothing */
void kv__exec_call(struct kv_replica *r, const struct kv_caller *c, struct slice command,
		   const struct kv_leased *leased, const struct kv_time *t);
void kv__enqueue_own(struct kv_replica *r, struct slice command, bool can_wait,
		     const struct kv_time *t);
void kv__exec_cleared(struct kv_replica *r, struct command *c); /* its recalls have ended */
void kv__exec_reply(struct kv_replica *r, const struct wait_key *key, struct slice body);
/* As kv__exec_reply, if the request uses claims: it waits for no keeper, because that keeper's look
 * waits for the claim. Else false. */
bool kv__exec_reply_claim(struct kv_replica *r, const struct wait_key *key, struct slice body);
uint64_t kv__exec_conn(struct kv_replica *r, const struct wait_key *key); /* who called last; or 0 */
bool kv__exec_awaits(struct kv_replica *r, const struct wait_key *key);
void kv__exec_applied(struct kv_replica *r);	      /* r->applied has grown */
void kv__exec_fail(struct kv_replica *r, int err); /* all waiting calls and the queue */

/* ---- replica_lease.c ---- */
void kv__lease_begin(struct kv_replica *r, paxos_ballot ballot);
void kv__lease_end(struct kv_replica *r); /* after kv__exec_fail */
bool kv__lease_take_waiver(struct kv_replica *r, struct slice message); /* false: it is none */
void kv__lease_surveyed(struct kv_replica *r, const struct kv_job *job, const struct kv_time *t);

/* ---- replica_read.c ---- */
void kv__read_call(struct kv_replica *r, const struct kv_caller *c, struct slice part,
		   struct slice wishes, const struct kv_time *t);
void kv__read_ready(struct kv_replica *r, const struct paxos_read_ready *ready);
void kv__read_scheduled(struct kv_replica *r); /* r->scheduled has grown */
void kv__read_done(struct kv_replica *r, uint64_t token, struct slice body,
		   const struct kv_time *t);
void kv__read_fail(struct kv_replica *r, int err);
void kv__read_fail_one(struct kv_replica *r, uint64_t token, int err);
/* A read on behalf of @k: its end is told by kv__watch_looked or kv__watch_failed, maybe before this
 * returns. */
void kv__read_watch(struct kv_replica *r, struct watch_key *k, struct slice part,
		    const struct kv_time *t);

/* ---- replica_reserve.c ---- */
/* True: @command of a client must wait, and its caller gets an answer. */
bool kv__reserve_delays(struct kv_replica *r, const struct kv_caller *c, struct slice command,
			const struct kv_time *t);
/* True: @command of the state machine is a PREPARE that must wait, and has got its vote. */
bool kv__reserve_refuses(struct kv_replica *r, struct slice command, const struct kv_time *t);
void kv__reserve_examine(struct kv_replica *r, const struct kv_time *t);
void kv__reserve_fail(struct kv_replica *r, int err);

/* ---- replica_space.c ---- */
/* As io->admit. @repeats: its waiting twin has paid for all but one more entry. Adds to
 * *@verdict what the log must say with the command. */
int kv__space_for_call(struct kv_replica *r, struct slice command, bool adds_data, bool repeats,
		       uint32_t *verdict);
/* For a command of the state machine, which stores @bytes. False: it is to be dropped. */
bool kv__space_for_own(struct kv_replica *r, struct slice command, uint64_t bytes);
bool kv__space_for_message(struct kv_replica *r, const struct paxos_message *m,
			   const struct kv_time *t);

/* ---- replica_keep.c ---- */
void kv__keep_init(struct kv_keep *k);
bool kv__keep_idle(const struct kv_keep *k);
bool kv__keep_has_other(const struct kv_keep *k, uint64_t conn);
/* The key was written by a job. If somebody keeps it *h is made, or gets one more key to wait for. */
void kv__keep_written(struct kv_replica *r, struct kv_keep *k, struct kept **h,
		      const struct kv_time *t);
/* Has somebody else than @conn to hear of it? */
bool kv__keep_waits(const struct kept *h, uint64_t conn);
void kv__keep_reply(struct kept *h, const struct wait_key *key, struct slice body);
/* Answers when all keepers but @conn have heard of all writes so far. */
void kv__keep_reply_last(struct kv_replica *r, uint64_t conn, const struct wait_key *key,
			 struct slice body);
void kv__keep_taken(struct kv_replica *r, struct kept *h); /* all results of the job; takes NULL */
/* The watch of a keeper begins; has seen that the version is the caller's; or tells of @version, as the
 * look that has just ended saw it; has ended. */
void kv__keep_comes(struct kv_replica *r, struct kv_keep *k, uint64_t conn, uint64_t version,
		    const struct kv_time *t);
void kv__keep_is_current(struct kv_replica *r, struct kv_keep *k, uint64_t conn,
			 const struct kv_time *t);
void kv__keep_told(struct kv_keep *k, uint64_t conn, uint64_t version);
void kv__keep_leaves(struct kv_replica *r, struct kv_keep *k, uint64_t conn, const struct kv_time *t);
void kv__keep_ends(struct kv_replica *r, struct kv_keep *k, uint64_t conn); /* keeps no more */
void kv__keep_drop(struct kv_replica *r, struct kv_keep *k); /* all; no reply is sent */
struct kv_keep *kv__keep_tick(struct kv_replica *r, const struct kv_time *t); /* who lost one; or NULL */
uint64_t kv__keep_deadline(const struct kv_replica *r);

/* ---- replica_watch.c ---- */
void kv__watch_count_write(struct kv_replica *r, struct slice key, struct kept **h,
			   const struct kv_time *t);
void kv__watch_looked(struct kv_replica *r, struct watch_key *k, struct slice body,
		      const struct kv_time *t);
void kv__watch_failed(struct kv_replica *r, struct watch_key *k, int err);
void kv__watch_written(struct kv_replica *r, struct slice key);
/* @conn has claimed @place, so its watches there end. False, and none ends: another watches there. */
bool kv__watch_yield(struct kv_replica *r, uint16_t place, uint64_t conn);
void kv__watch_turn(struct kv_replica *r, const struct kv_time *t);
void kv__watch_tick(struct kv_replica *r, const struct kv_time *t);
uint64_t kv__watch_deadline(const struct kv_replica *r);
void kv__watch_fail(struct kv_replica *r, int err); /* after kv__read_fail */

/* ---- replica_feed.c: all but the first two need a ring ---- */
void kv__feed_call(struct kv_replica *r, const struct kv_caller *c, struct slice body,
		   const struct kv_time *t);
bool kv__feed_is_due(const struct kv_replica *r);
void kv__feed_turn(struct kv_replica *r, const struct kv_time *t);
void kv__feed_done(struct kv_replica *r, const struct kv_job *job);
void kv__feed_role(struct kv_replica *r, const struct kv_time *t); /* or the leader has changed */
void kv__feed_tick(struct kv_replica *r, const struct kv_time *t);
uint64_t kv__feed_deadline(const struct kv_replica *r);
void kv__feed_forget(struct kv_replica *r, uint64_t conn);
void kv__feed_fail(struct kv_replica *r, int err);

/* ---- replica_cells.c ---- */
struct cell_set *kv__cells_take(struct kv_replica *r, struct paxos_entry *e); /* NULL: none */
/* Decodes a replayed entry that has cells. *@out is NULL if one of them is damaged. */
int kv__cells_restore(struct kv_replica *r, const struct wal_record *rec, struct paxos_entry **out);
void kv__salvage_entry(struct kv_replica *r, struct paxos_entry *e); /* just decoded from the log */
void kv__salvage_start(struct kv_replica *r); /* the whole log is restored */
void kv__salvage_release(struct kv_replica *r);

/* ---- replica_history.c ---- */
void kv__history_peer(struct kv_replica *r, uint32_t node, bool up);
void kv__history_before_entry(struct kv_replica *r, const struct kv_time *t);
void kv__history_hear(struct kv_replica *r, const struct paxos_message *m, const struct kv_time *t);

#endif
