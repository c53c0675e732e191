/* Shared inside txn/ only: the transaction state machine's memory. All of it is a cache of the
 * store, rebuilt by tsm_open, except what is marked "leader". README.md has the protocol.
 *
 *   tsm.c              life, entries, outputs, time
 *   tsm_command.c      codecs of commands and messages
 *   tsm_inspect.c      a client's command, as its driver may see it
 *   tsm_execute.c      evaluation of one part: conditions, reads, the reply
 *   tsm_mutate.c       its mutations
 *   tsm_tally.c        scans that only count
 *   tsm_locks.c        what a part locks, who holds it, who waits
 *   tsm_ranges.c       the interval tree of range locks
 *   tsm_queue.c        waiting commands
 *   tsm_clients.c      marks, closed clients, replies
 *   tsm_request.c      requests, CANCEL, CLOSE, FLOOR
 *   tsm_participant.c  two-phase commit: PREPARE, RESOLVE, OUTCOME, FORGET
 *   tsm_coordinator.c  two-phase commit: the coordinator's record, DECIDE, END
 *   tsm_votes.c        two-phase commit: the coordinator's leader
 *   tsm_large.c        large commits, the coordinator's side: BEGIN, COMMIT
 *   tsm_pieces.c       large commits, a group's side: PIECE, STEP, AWAIT
 *   tsm_pins.c         snapshots: the hold and the pins
 *   tsm_history.c      snapshots: old values, and reads at a pin
 *   tsm_marks.c        snapshots: which places have changed between them
 *   tsm_query.c        snapshots: changed keys, names of inodes, digests
 *   tsm_move.c         moves of places: states and commands
 *   tsm_pages.c        moves of places: journal, pages, clean-up
 *   tsm_holdings.c     the places that it owns
 *   tsm_usage.c        counters of volumes
 *   tsm_admit.c        what a full volume or store still takes
 *   tsm_claims.c       claims: the table, CLAIM, RELEASE, the bar
 *   tsm_parked.c       claims: who waits for one, and how its holder hears of that
 *   tsm_deadlock.c     probes
 *   tsm_reads.c        local reads
 *   tsm_ahead.c        local reads that pass decided parts
 *   tsm_horizon.c      horizons
 *   tsm_waits.c        what requests wait for
 *   tsm_load.c         rebuilding from the store
 *   tsm_rescue.c       clock and unfinished transactions, for a rescue
 *   tsm_audit.c        invariants, and lines for people
 */
#ifndef PAXFS_TXN_TSM_INTERNAL_H
#define PAXFS_TXN_TSM_INTERNAL_H

#include <uthash.h>
#include <bsd/sys/tree.h>

#include "base/check.h"
#include "base/codec.h"
#include "base/counted.h"
#include "base/env.h"
#include "base/err.h"
#include "base/list.h"
#include "base/mem.h"
#include "txn/arena.h"
#include "txn/mini_codec.h"
#include "txn/reply_codec.h"
#include "txn/machine/tsm.h"
#include "txn/machine/tsm_claims_internal.h"
#include "txn/machine/tsm_command_internal.h"
#include "txn/machine/tsm_id_internal.h"
#include "txn/machine/tsm_marks_internal.h"
#include "txn/machine/tsm_stored_internal.h"
#include "txn/machine/tsm_usage_internal.h"

#define TSM_PROBES_SEEN	 1024u /* probes that were passed on already and are remembered */
#define TSM_PROBE_HOPS	 32u
#define TSM_VOTE_SIZE_MAX (COMMAND_SIZE_MAX - 4096u) /* DECIDE carries the reply */
#define TSM_WAITING_BYTES_MAX (64ull * 1024 * 1024) /* parts in line; beyond it BUSY */
#define TSM_DELETED	 256u
#define TSM_LAZY_NS	 (20ull * 1000 * 1000)
#define TSM_STAMP_MAX	 (3ull << 62) /* far above any that a client can give a commit */
#define TSM_POSITION_MAX (2 * KEY_SIZE_MAX + 16u) /* bytes: a key of HISTORY, and a little more */
#define TSM_READ_SEQ_BIT (1ull << 63) /* sequences of reads that this machine proposed itself */

/* ---- locks ---- */

enum lock_mode { LOCK_E, LOCK_S, LOCK_I, LOCK_X };

static inline bool lock_modes_compatible(enum lock_mode a, enum lock_mode b)
{
	if (a == LOCK_X || b == LOCK_X)
		return false;
	return a == b || a == LOCK_E || b == LOCK_E;
}

struct want { /* one lock that a part needs */
	struct slice key, to; /* to.len: a range */
	enum lock_mode mode;
	bool derived; /* by a reference, from a value: not waited in line for */
};

struct want_set {
	struct want *items;
	uint32_t count, cap;
	struct txn_arena_chunk *keys; /* of derived ones */
};

struct lock { /* of one transaction: held, or asked for by a waiting one */
	TAILQ_ENTRY(lock) link;	  /* of its point or range */
	struct lock_point *point; /* one of these two */
	struct lock_range *range;
	enum lock_mode mode;
	bool counted; /* among those who wait there: each transaction once */
	struct tx *owner;
};

TAILQ_HEAD(lock_list, lock);

struct lock_point {
	RB_ENTRY(lock_point) node;
	struct lock_list locks;
	uint32_t waiting;
	uint32_t key_len;
	uint8_t key[];
};

RB_HEAD(lock_points, lock_point);

struct lock_range { /* a node of an AVL tree, by key and end */
	struct lock_range *child[2];
	struct slice key, to; /* in bytes */
	struct slice reach;   /* the largest end in its subtree */
	int height;
	struct lock_list locks;
	uint8_t bytes[];
};

/* ---- transactions in this group ---- */

enum tx_role {
	TX_SINGLE,	/* a request of one part */
	TX_COORDINATOR, /* own part of a transaction that this group coordinates */
	TX_PARTICIPANT, /* a part of another group's */
	TX_PIECE,	/* of a large commit */
};

TAILQ_HEAD(tx_list, tx);
TAILQ_HEAD(readings, reading);

struct tx { /* a part that waits for its locks, or holds them (is prepared) */
	UT_hash_handle hh; /* by id, not for anonymous ones */
	TAILQ_ENTRY(tx) link; /* waiting ones, in the order of their places; or asking ones */
	struct txn_id id;
	uint64_t slot;
	uint32_t index; /* with slot: its place */
	enum tx_role role;
	bool waiting; /* else prepared */
	bool lock_only, writes;
	bool staged; /* PARTICIPANT: its coordinator may answer before DECIDE */
	uint32_t coordinator;
	uint64_t age, stamp;
	uint64_t lock; /* sequence of the lock transaction whose locks do not bar it; 0: none */
	struct counted_slice command; /* the request, PREPARE or PIECE; COORDINATOR: empty */
	struct slice body;  /* points into the command of the tx or of its coord */
	uint64_t promised;  /* prepared: bytes that its commit stores a second time */
	uint64_t charge;    /* PIECE: bytes that it counts towards the cap */
	struct buf vote;    /* prepared: the reply of its part */
	struct lock *locks;
	uint32_t lock_count;
	struct share *share; /* PIECE */
	TAILQ_ENTRY(tx) sibling;
	struct tx *blocker; /* waiting: one that bars it. A note, see README */
	bool candidate;	    /* waiting: to be examined */
	TAILQ_ENTRY(tx) note; /* of blocker->barred or of the candidates, in their order */
	struct tx_list barred; /* those with this one as their blocker */
	struct readings barred_reads; /* leader: likewise */
	bool by_reference;  /* and that only by where a reference leads: data may change that */

	/* leader */
	uint64_t due_ns;   /* waiting: next probe; prepared participant: next ASK. 0: not armed */
	uint64_t since_ns; /* waiting: since when */
	uint64_t decided;  /* the stamp of its commit, if reads may pass it; else 0 */
	struct part part;  /* the body, once tsm_ahead.c has needed it */
	uint32_t tries;
};

enum share_state { SHARE_OPEN, SHARE_COMMITTED, SHARE_ABORTED };

struct share { /* the pieces of one large commit in this group; at least one */
	UT_hash_handle hh;
	struct txn_id id;
	enum share_state state;
	struct tx_list pieces; /* by sequence */
	uint32_t count;
	uint64_t bytes;
	uint64_t stamp;	 /* of the commit */
	uint64_t due_ns; /* leader: next ASK or STEP; 0: not armed */
};

/* The transaction that its coordinator knows. */
static inline struct txn_id txn__whole(const struct tx *tx)
{
	return tx->share ? tx->share->id : tx->id;
}

static inline bool txn__only_reads(const struct tx *tx)
{
	return !tx->writes && !tx->lock_only && !tx->share;
}

/* ---- two-phase commit ---- */

enum coord_state {
	COORD_PROPOSED, /* leader only: PREPAREs have left, the request is not executed yet */
	COORD_PREPARING,
	COORD_LOCKED,	 /* a lock transaction, granted */
	COORD_COMMITTED, /* decided; writers have not all acknowledged */
	COORD_OPEN,	 /* a large commit, undecided */
};

struct part_ref {
	uint32_t group;
	bool writes;
	struct slice body; /* in the command */
	uint32_t pieces;   /* of a large commit */
	/* leader */
	bool voted, acked;
	uint64_t fence; /* of its group at the vote; UINT64_MAX: the part is not staged */
	struct buf reply;
};

enum coord_role { /* of the leader, for a staged record */
	ROLE_HEIR,
	ROLE_ORIGIN,   /* this reign has staged it */
	ROLE_ANSWERED, /* and has told the client and the writers that it commits */
};

struct coord {
	UT_hash_handle hh;
	struct txn_id id;
	enum coord_state state;
	struct counted_slice command; /* the request */
	uint64_t age, lock;
	bool lock_only;
	bool stages; /* once its own part is prepared */
	struct slice home;
	struct part_ref *parts; /* [0] is this group's own */
	uint32_t part_count;
	struct tx *own;	 /* NULL once decided */
	uint64_t stamp; /* of the commit */

	/* leader */
	enum coord_role role;
	int given_up;	      /* staged: why somebody wants it aborted; or 0 */
	uint64_t carried_out; /* heir: the stamp at which a participant has committed it; or 0 */
	bool deciding; /* DECIDE is on its way through the log */
	bool ending;
	uint64_t due_ns;
	uint32_t tries;
};

struct outcome { /* of a participant that wrote: committed; kept until the coordinator says END */
	UT_hash_handle hh;
	struct txn_id id;
	uint32_t coordinator;
	bool staged;	 /* then its record has stamp and vote */
	bool ending;	 /* leader: its FORGET is on its way */
	uint64_t due_ns; /* leader: next ACK; 0: not armed */
	uint32_t tries;
};

/* ---- clients ---- */

struct kept_reply {
	RB_ENTRY(kept_reply) node;
	uint64_t sequence;
};

RB_HEAD(kept_replies, kept_reply);

struct client {
	UT_hash_handle hh;
	uint64_t id, mark;
	bool closed;
	struct kept_replies replies;
	uint32_t reply_count;
};

/* ---- local reads ---- */

struct reading {
	UT_hash_handle hh; /* by sequence, once proposed */
	TAILQ_ENTRY(reading) link;
	TAILQ_ENTRY(reading) note; /* of blocker->barred_reads, or of those to be tried */
	uint64_t token;
	struct buf part;
	struct tx *blocker; /* one that bars it; NULL: try it */
	uint64_t due_ns;    /* when to propose it, again */
	uint64_t sequence; /* as proposed; 0: not yet */
	bool may_read_ahead;
};

/* ---- snapshots ---- */

#define PIN_LIVE 0u /* in place of a pin's stamp: the present state */

enum hold_state { HOLD_FREE, HOLD_DRAINING, HOLD_DRAINED };

struct pins {
	struct tsm_pins list;
	enum hold_state hold;
	bool beside_claims; /* of that hold */
	uint64_t hold_id; /* the highest so far */
	uint64_t hold_ms, drained_clock;
	uint64_t bytes;	   /* of all history */
	uint64_t hidden;   /* blocks */
	uint32_t sweeps;   /* passes over the history that are still needed */
	struct buf cursor; /* of the present one */
	bool dirty;
	bool short_of_space; /* in this entry */
	uint64_t seal, writer; /* tsm_seal.c */
	bool bars_reverts;     /* the group's level is too low */

	uint64_t hold_due_ns, sweep_due_ns; /* leader; 0: not armed */
	uint64_t step_began_ns;		    /* of a sweep; 0: no pause is owed */

	/* scratch */
	uint64_t at;   /* the stamp at which the machine reads */
	size_t passed; /* by the scans of this part */
	bool unkept;   /* its reply is never stored or made again, so they may end early */
	struct buf key, record;
};

/* ---- moves ---- */

struct moves {
	struct tsm_move last;
	uint64_t start_clock, journal_end, freeze_ms; /* of a source */
	uint64_t given_clock;			      /* later pins may lack the target's writes */
	struct buf position;			      /* of the next IMPORT, or of the clean-up */
	uint32_t clean_from, clean_to;
	uint32_t gained_from, gained_to; /* by the last TAKE, */
	uint64_t gained_clock;		 /* and when */
	bool dirty;

	uint64_t thaw_due_ns, clean_due_ns; /* leader; 0: not armed */
	bool before_gain;		    /* scratch: the part at hand was prepared before that TAKE */
};

static inline bool txn__is_giving(const struct tsm_move *m)
{
	return m->state == TSM_MOVE_GIVING || m->state == TSM_MOVE_FROZEN;
}

/* ---- the machine ---- */

struct out_item {
	STAILQ_ENTRY(out_item) link;
	struct tsm_output out;
	struct buf bytes, gaps;
};

struct lazy { /* ids that wait to be put into one command */
	struct txn_id ids[TSM_LAZY_MAX];
	uint32_t count;
	uint64_t due_ns;
};

struct overlay_node;
RB_HEAD(overlay, overlay_node);

struct tsm {
	struct tsm_config cfg;

	/* the entry that is being executed */
	uint64_t slot, entry_clock;
	uint32_t index;
	bool in_entry;
	struct counted *lent; /* see tsm_lend */
	uint64_t slack;	      /* other bytes of entries that kept commands keep in memory */
	int err; /* of the store: sticky, the replica must stop */

	/* replicated, and in the store */
	uint64_t last; /* the group's clock: largest stamp given */
	bool last_dirty;
	uint64_t floor; /* client ids below are closed */
	uint64_t fence; /* the largest stamp of a staged record that an heir has asked about */
	struct tx *txs;
	struct tx_list waiting, candidates;
	struct tx_list asking; /* prepared participants: a tick looks at no piece */
	struct coord *coords;
	struct outcome *outcomes;
	struct client *clients;
	struct lock_points points;
	struct lock_range *ranges;
	struct share *shares;
	struct pins pins;
	struct marks marks;
	struct moves moves;
	struct claims claims;
	struct usage usage;
	uint64_t share_bytes;
	uint32_t ranges_waiting;
	uint32_t waiting_count, prepared_count, lock_count, reply_count;
	uint64_t waiting_bytes; /* of the parts in line */
	bool any_by_reference; /* some who wait may be barred only by_reference */

	/* Stamps of the last deletions, or later ones (each replica's own bounds): of all, and by what
	 * the keys begin with. */
	uint64_t deleted, deleted_near[TSM_DELETED], *deleted_names; /* the last: tsm_horizon.c */

	/* leader */
	bool leading;
	uint64_t now_ns, deadline_ns;
	struct readings readings, readings_free; /* all; those to be tried */
	struct reading *readings_proposed;
	uint32_t reading_count;
	uint64_t read_sequence, probe_serial;
	uint64_t probes_seen[TSM_PROBES_SEEN]; /* hashes of probe and transaction */
	struct lazy ends, forgets;
	struct {
		bool is_allowed;
		bool is_on, has_failed; /* for the read at hand */
	} ahead;
	uint64_t asks_again_until_ns; /* a subscriber, whose settled read has met a lock */

	/* scratch */
	struct part part;
	struct want_set wants;
	bool by_reference, overlap; /* of the last txn__blocker */
	struct buf value, reply, enc, store_key;
	struct buf gaps;	/* of `reply`, as in struct tsm_output */
	size_t gap_bytes;	/* that they stand for, during an evaluation */
	uint64_t block_version; /* no owned block has a higher one; replicas may differ in it */
	struct overlay overlay;
	uint64_t seen; /* of the last evaluation, see txn__evaluate_read */

	STAILQ_HEAD(, out_item) outs;
	struct out_item *taken; /* the one that the driver looks at */
	struct tsm_stats stats;
};

/* ---- tsm.c ---- */
uint64_t txn__stamp_next(struct tsm *t);
void txn__stamp_raise(struct tsm *t, uint64_t stamp);
void txn__fail(struct tsm *t, int err); /* the store failed */
int txn__command_keep(struct tsm *t, struct counted_slice *s, struct slice bytes); /* ERR_NOMEM */
void txn__command_drop(struct tsm *t, struct counted_slice *s);
/* Outputs; @b is emptied. Those of a leader are dropped when this replica does not lead. */
void txn__propose(struct tsm *t, struct buf *b);
void txn__propose_or_wait(struct tsm *t, struct buf *b, bool can_wait); /* tsm_output.can_wait */
void txn__propose_if_space(struct tsm *t, struct buf *b, uint64_t space); /* tsm_output.space */
void txn__send(struct tsm *t, uint32_t group, const struct message *m);
void txn__reply(struct tsm *t, struct txn_id id, struct slice reply);
void txn__read_done(struct tsm *t, uint64_t token, struct slice reply);
void txn__arm(struct tsm *t, uint64_t *due_ns, uint64_t after_ns);
void txn__look_soon(struct tsm *t);
/* For a tick: true after @first_ns, and then whenever a proposal may have been lost. */
bool txn__due_again(struct tsm *t, uint64_t *due_ns, uint64_t first_ns);
static inline bool txn__due(struct tsm *t, uint64_t due_ns)
{
	return due_ns <= t->now_ns;
}

/* Keys of the machine's own tables, in t->store_key. */
struct slice txn__key_id(struct tsm *t, char kind, struct txn_id id);
struct slice txn__key_u64(struct tsm *t, char kind, uint64_t v);
struct slice txn__key_place(struct tsm *t, uint64_t slot, uint32_t index);
void txn__store_put(struct tsm *t, enum txn_table table, struct slice key, struct slice value);
/* Puts what t->enc holds, followed by @tail. */
void txn__store_put_tail(struct tsm *t, enum txn_table table, struct slice key, struct slice tail);
void txn__store_del(struct tsm *t, enum txn_table table, struct slice key);

/* ---- tsm_execute.c, tsm_mutate.c ---- */
/* Checks the conditions of t->part, does its reads, tries its mutations. Leaves the part's reply in
 * t->reply (with @stamp if it writes), and the changes in t->overlay. Returns its status. */
int txn__evaluate(struct tsm *t, uint64_t stamp);
/* The same for a part of several: what no DECIDE could hold is ERR_TOO_BIG. */
int txn__evaluate_vote(struct tsm *t, uint64_t stamp);
void txn__deleted_load(struct tsm *t); /* after t->last */
/* As txn__evaluate, of a part that only reads; the reply ends with what was SEEN. Never to be stored. */
int txn__evaluate_read(struct tsm *t);
/* The same for a part whose conditions held when it got its locks. They are not looked at: a client may
 * have said of a field that nobody adds to it, and somebody has. */
int txn__evaluate_again(struct tsm *t, uint64_t stamp);
/* Writes the changes of the last evaluation, or forgets them. */
void txn__changes_write(struct tsm *t, uint64_t stamp);
void txn__changes_drop(struct tsm *t);
/* A part that only takes locks: an empty reply. */
int txn__evaluate_nothing(struct tsm *t, uint64_t stamp);
/* Carries out the mutations of t->part, whose locks guarantee that they can be. */
void txn__carry_out(struct tsm *t, uint64_t stamp);
/* The key that a reference in @value names, appended to @key (emptied first); false: no number there. */
bool txn__ref_key(struct tsm *t, const struct txn_read *r, struct slice value, struct buf *key);

/* ---- tsm_locks.c ---- */
/* What t->part needs, into t->wants. Lock transactions take no derived locks: the request that uses them
 * may change where a reference leads, and then a restart would find other locks than before. */
void txn__wants(struct tsm *t, bool lock_only);
/* Somebody who bars t->wants for a transaction at the place: a holder, or one that waits before it.
 * NULL: nobody. @self may be NULL. Sets t->by_reference: only a derived want is barred. If nobody
 * bars a piece, t->overlap says whether a prepared sibling writes a key that it writes. */
struct tx *txn__blocker(struct tsm *t, const struct tx *self, struct txn_id id, uint64_t lock,
			bool holders_only);
/* Calls fn for each holder that bars, perhaps several times. */
typedef void txn_holder_fn(void *ctx, const struct tx *holder);
void txn__holders(struct tsm *t, const struct tx *self, struct txn_id id, uint64_t lock,
		  txn_holder_fn *fn, void *ctx);
/* Is there no room in line for t->wants and a part of this size? */
bool txn__line_full(struct tsm *t, size_t part_len);
void txn__lock(struct tsm *t, struct tx *tx); /* registers t->wants for tx */
void txn__unlock(struct tsm *t, struct tx *tx);
void txn__changed(struct tsm *t); /* data has changed: references may lead elsewhere */
/* Does anybody, or any piece, hold or await a lock in the places [@from, @to)? */
bool txn__places_locked(struct tsm *t, uint32_t from, uint32_t to, bool by_pieces);
struct lock_point *txn__point_find(struct tsm *t, struct slice key); /* or NULL */
struct lock_point *txn__point_first(struct tsm *t);
struct lock_point *txn__point_next(struct lock_point *p);

/* ---- tsm_ranges.c ---- */
struct lock_range *txn__range_get(struct lock_range **root, struct slice key, struct slice to);
void txn__range_free(struct lock_range **root, struct lock_range *r);
/* Calls @fn, in order, for the ranges that meet [@key, @to), or @key if @to is empty, until it returns
 * true. Returns whether it did. */
typedef bool txn_range_fn(void *ctx, const struct lock_range *r);
bool txn__ranges_meet(const struct lock_range *root, struct slice key, struct slice to,
		      txn_range_fn *fn, void *ctx);

/* ---- tsm_queue.c ---- */
struct tx *txn__tx_find(struct tsm *t, struct txn_id id);
struct tx *txn__tx_new(struct tsm *t, struct txn_id id, enum tx_role role);
void txn__tx_free(struct tsm *t, struct tx *tx); /* with its locks */
bool txn__decode_part(struct tsm *t, struct slice body); /* into t->part */
/* Puts it in line at the present place, with its locks (t->wants). */
void txn__enqueue(struct tsm *t, struct tx *tx);
void txn__barred(struct tsm *t, struct tx *tx, struct tx *blocker); /* notes it */
void txn__unnote(struct tsm *t, struct tx *tx);
void txn__freed(struct tsm *t, struct tx *blocker); /* it bars nobody any longer */
void txn__candidate(struct tsm *t, struct tx *tx);
void txn__dequeue(struct tsm *t, struct tx *tx); /* it no longer waits; its locks are given back */
void txn__examine(struct tsm *t);		 /* runs those that nobody bars any longer */
void txn__requeue(struct tsm *t, struct tx *tx); /* after a restart, at t->slot, t->index */

/* ---- tsm_clients.c ---- */
struct client *txn__client(struct tsm *t, uint64_t id); /* made when missing */
struct client *txn__client_find(struct tsm *t, uint64_t id);
bool txn__client_closed(struct tsm *t, uint64_t id);
void txn__client_mark(struct tsm *t, struct client *c, uint64_t mark);
void txn__client_close(struct tsm *t, struct client *c);
void txn__client_drop(struct tsm *t, struct client *c);
bool txn__reply_kept(struct tsm *t, struct txn_id id);
/* Fetches a kept reply; the slice is valid until the store is read again. */
int txn__reply_get(struct tsm *t, struct txn_id id, struct slice *reply);
/* Keeps the reply and sends it. Anonymous: sends only. */
void txn__finish(struct tsm *t, struct txn_id id, struct slice home, struct slice reply);
void txn__finish_status(struct tsm *t, struct txn_id id, struct slice home, int status);
void txn__status_reply(struct buf *b, int status);
void txn__answer(struct tsm *t, struct txn_id id, int status, uint64_t stamp); /* is not kept */
void txn__clients_load_reply(struct tsm *t, struct txn_id id);

/* ---- tsm_request.c ---- */
bool txn__client_admits(struct tsm *t, const struct command *c); /* else it has been answered */
void txn__on_request(struct tsm *t, struct slice bytes, const struct command *c);
void txn__on_cancel(struct tsm *t, const struct command *c);
void txn__on_close(struct tsm *t, const struct command *c);
void txn__on_floor(struct tsm *t, const struct command *c);
void txn__on_drop(struct tsm *t, const struct command *c);
void txn__single_run(struct tsm *t, struct tx *tx); /* nobody bars it */
void txn__single_waits(struct tsm *t, struct slice command); /* from the queue */

/* ---- tsm_participant.c ---- */
void txn__on_prepare(struct tsm *t, struct slice bytes, const struct command *c);
void txn__on_resolve(struct tsm *t, const struct command *c);
void txn__on_outcome(struct tsm *t, const struct command *c);
void txn__on_forget(struct tsm *t, const struct command *c);
void txn__participant_run(struct tsm *t, struct tx *tx);
void txn__vote_send(struct tsm *t, uint32_t to, struct txn_id id, struct slice reply);
void txn__participant_load(struct tsm *t, struct slice record, struct txn_id id);
void txn__participant_again(struct tsm *t, struct slice command, uint64_t stamp);
void txn__participant_waits(struct tsm *t, struct slice command);
void txn__participant_message(struct tsm *t, const struct message *m);
void txn__participant_lead(struct tsm *t);
void txn__participant_tick(struct tsm *t);
/* Grants t->wants: the transaction is prepared, its reply t->reply. */
void txn__prepared(struct tsm *t, struct tx *tx, uint64_t stamp);
void txn__prepared_again(struct tsm *t, struct tx *tx, uint64_t stamp);

/* ---- tsm_coordinator.c, tsm_votes.c ---- */
struct coord *txn__coord_find(struct tsm *t, struct txn_id id); /* not PROPOSED ones */
struct coord *txn__coord_add(struct tsm *t, struct txn_id id, enum coord_state state);
void txn__decision_send(struct tsm *t, uint32_t group, struct txn_id id, bool commit, uint64_t stamp);
void txn__coord_begin(struct tsm *t, struct slice bytes, const struct command *c);
void txn__coord_own_run(struct tsm *t, struct tx *tx);
void txn__coord_abort(struct tsm *t, struct coord *c, struct slice reply);
void txn__coord_abort_status(struct tsm *t, struct coord *c, int status);
void txn__coord_unlock(struct tsm *t, struct txn_id lock); /* a lock transaction ends, if there */
void txn__coord_refused(struct tsm *t, struct txn_id id); /* a request that had been proposed */
void txn__coord_load(struct tsm *t, struct slice record, struct txn_id id);
void txn__coord_free(struct tsm *t, struct coord *c);
void txn__on_decide(struct tsm *t, const struct command *c);
void txn__on_end(struct tsm *t, const struct command *c);
void txn__coord_message(struct tsm *t, const struct message *m);
void txn__coord_proposed(struct tsm *t, struct slice bytes, const struct command *c);
void txn__coord_lead(struct tsm *t, bool leading);
void txn__coord_tick(struct tsm *t);
void txn__lazy_add(struct tsm *t, struct lazy *l, enum command_kind kind, struct txn_id id);
void txn__lazy_flush(struct tsm *t, struct lazy *l, enum command_kind kind);

/* ---- tsm_large.c ---- */
void txn__on_begin(struct tsm *t, struct slice bytes, const struct command *c);
void txn__on_commit(struct tsm *t, const struct command *c);
void txn__large_silent(struct tsm *t, const struct coord *c);
void txn__large_load(struct tsm *t, struct slice begin, struct txn_id id, uint64_t stamp);

/* ---- tsm_pieces.c ---- */
void txn__on_piece(struct tsm *t, struct slice bytes, const struct command *c);
void txn__on_step(struct tsm *t, const struct command *c);
void txn__on_await(struct tsm *t, const struct command *c);
void txn__piece_run(struct tsm *t, struct tx *tx); /* nobody bars it */
bool txn__share_decision(struct tsm *t, const struct message *m); /* false: of no large commit */
void txn__shares_tick(struct tsm *t);
void txn__shares_release(struct tsm *t); /* after their pieces */
void txn__piece_load(struct tsm *t, struct slice record, struct txn_id id);
void txn__piece_waits(struct tsm *t, struct slice command); /* from the queue */
void txn__share_load(struct tsm *t, struct slice record, struct txn_id id);

/* ---- tsm_pins.c ---- */
void txn__dec_pin(struct dec *d, struct command *c);
void txn__on_pin(struct tsm *t, const struct command *c);
bool txn__holds_writes(const struct tsm *t);
bool txn__pins_see(const struct tsm *t, uint64_t written, uint64_t until); /* a value of that time */
void txn__pins_charge(struct tsm *t, uint64_t until, int64_t bytes);
int txn__pins_read(struct tsm *t, struct dec *d); /* behind PART_AT_PIN. 0: t->reply is the answer */
/* The parcel that a source sends along with its range, and what the target does with it. ERR_PROTO. */
void txn__pins_pack(struct tsm *t, struct buf *out);
int txn__pins_adopt(struct tsm *t, struct slice parcel); /* while it owns nothing */
int txn__pins_take(struct tsm *t, struct slice parcel);
/* Drops the pins up to the id @upto that @kept lacks, and sweeps all history. */
void txn__pins_keep_only(struct tsm *t, const struct tsm_pins *kept, uint64_t upto);
void txn__pins_tick(struct tsm *t);
void txn__pins_save(struct tsm *t);					 /* at the end of an entry */
void txn__pins_load(struct tsm *t, struct slice key, struct slice value); /* takes all of STATE */
void txn__pins_release(struct tsm *t);

/* ---- tsm_history.c ---- */
/* Both read DATA at t->pins.at, and return as the store does. At a pin, or over several objects, a part
 * may pass over TXN_SCAN_PASSED_MAX bytes that it does not see. Then the scan *pauses*: it ends with a
 * call of @fn that has the last key it came to, and a value without bytes (p is NULL). */
typedef bool txn_data_fn(void *ctx, struct slice key, struct slice stored);
int txn__data_get(struct tsm *t, struct slice key, struct buf *out);
/* The earliest stamp that the history allows for a block of DATA or COPIES. */
int txn__history_written(struct txn_store *s, enum txn_table table, struct slice key, uint64_t *out,
			 bool *is_exact);
int txn__data_scan(struct tsm *t, struct slice from, struct slice to, txn_data_fn *fn, void *ctx);

struct replaced {
	uint64_t written; /* its stamp */
	uint32_t size;	  /* as stored */
	bool is_undated;
};
/* Before a write of @key, which has no value if @old is NULL. True: the deletion is done. */
bool txn__history_keep(struct tsm *t, struct slice key, const struct replaced *old, bool deletes,
		       uint64_t stamp);
void txn__history_revert(struct tsm *t, struct slice key); /* see TXN_REVERT */
/* One step: deletes what no pin sees, and moves @cursor on. It is empty at both ends. */
void txn__history_sweep(struct tsm *t, struct buf *cursor);

/* For moves; @kept is a key of HISTORY. */
struct slice txn__history_bound(uint8_t bytes[4], uint32_t place); /* the first key of a place */
bool txn__history_within(uint32_t from, uint32_t to, struct slice kept);
int txn__history_copy(struct tsm *t, struct slice kept, struct slice record, struct buf *out);
/* Replaces the record and its copied block; without @record, deletes them. False: malformed. */
bool txn__history_import(struct tsm *t, struct slice kept, struct slice record, struct slice block);

/* ---- tsm_move.c ---- */
void txn__dec_move(struct dec *d, struct command *c);
void txn__enc_last_move(struct buf *out, const struct tsm_move *m);
void txn__dec_last_move(struct dec *d, struct tsm_move *m);
void txn__on_move(struct tsm *t, const struct command *c);
void txn__moves_tick(struct tsm *t);
void txn__moves_save(struct tsm *t);					   /* at the end of an entry */
void txn__moves_load(struct tsm *t, struct slice key, struct slice value); /* takes all of STATE */

/* ---- tsm_pages.c ---- */
void txn__journal_add(struct tsm *t, enum txn_table table, struct slice key, struct slice value);
void txn__position_first(struct tsm *t, bool vacant);
bool txn__position_is_end(const struct tsm *t, struct slice position);
int txn__page_export(struct tsm *t, struct dec *d);	/* as txn__pins_read */
int txn__page_import(struct tsm *t, struct slice page); /* one of another position does nothing */
void txn__clean_begin(struct tsm *t, uint32_t from, uint32_t to);
void txn__clean_step(struct tsm *t);
void txn__clean_at_once(struct tsm *t, uint32_t from, uint32_t to);

/* ---- tsm_holdings.c ---- */
struct slice txn__place_key(uint8_t bytes[2], uint32_t place); /* its first key */
bool txn__places_meet(uint32_t first, uint32_t end, struct slice key, struct slice to);
bool txn__owns_places(struct tsm *t, uint32_t from, uint32_t to);
bool txn__is_vacant(struct tsm *t); /* it owns no place */
bool txn__is_frozen(const struct tsm *t, struct slice key, struct slice to);
bool txn__owns(struct tsm *t, struct slice key, struct slice to); /* as the part at hand sees it */
/* Does @fn hold for every key and range that t->part names? */
bool txn__all_keys(struct tsm *t, bool (*fn)(struct tsm *t, struct slice key, struct slice to));
/* Does this group own every key of t->part? */
bool txn__part_owned(struct tsm *t);
/* May t->part begin here? Then the clock passes its stamp floor. ERR_WRONG_SHARD, ERR_BUSY if it
 * touches a frozen range, ERR_READ_ONLY for a seal, or as txn__claims_refusal. */
int txn__part_refusal(struct tsm *t, uint64_t client);
int txn__holdings_export(struct tsm *t, struct dec *d); /* as txn__pins_read */

/* ---- tsm_deadlock.c ---- */
void txn__probe_start(struct tsm *t, struct tx *waiting);
void txn__probe_message(struct tsm *t, const struct message *m);

/* ---- tsm_reads.c ---- */
void txn__read_begin(struct tsm *t, uint64_t token, struct slice part, bool may_read_ahead);
void txn__read_refuse(struct tsm *t, uint64_t token, int status);
void txn__reads_examine(struct tsm *t);
void txn__reads_freed(struct tsm *t, struct tx *blocker);
void txn__reads_lead(struct tsm *t);
void txn__reads_tick(struct tsm *t);
void txn__reads_fail(struct tsm *t, int err);
bool txn__reads_answer(struct tsm *t, uint64_t sequence, struct slice reply);

/* ---- tsm_load.c ---- */
int txn__load(struct tsm *t);

/* ---- tsm_tally.c ---- */

bool txn__is_tally(const struct tsm *t, const struct txn_read *r);
int txn__tally(struct tsm *t, const struct txn_read *r, bool *more); /* adds to t->reply */

#endif
