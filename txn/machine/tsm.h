/* The transaction state machine of one group: executes the log's commands deterministically, keeps
 * locks, prepared transactions, waiting commands and replies (all in the store: memory is a cache),
 * and, while this replica leads, drives two-phase commit. Sans-I/O, single-threaded.
 *
 * A log entry's data is a batch: a sequence of enc_bytes(command). The driver executes an entry by
 * tsm_begin_entry, tsm_apply for each command, tsm_end_entry, all inside one engine batch, then
 * commits the batch, then carries out the outputs. Everything that happens on every replica is a
 * function of entries and store alone; outputs are acted upon by the leader only (the driver drops
 * them elsewhere), and may be lost: ticks make them again.
 */
#ifndef PAXFS_TXN_TSM_H
#define PAXFS_TXN_TSM_H

#include "txn/machine/store.h"
#include "txn/txn.h"

struct tsm;

/* Of the leaders that share this, one at a time sweeps its history. Zero-initialise. */
struct tsm_sweeper {
	uint32_t group;
	uint64_t until_ns; /* others wait so long, unless that group renews or ends its turn */
};

struct tsm_config {
	uint32_t group;
	struct txn_store *store;     /* borrowed */
	uint64_t read_wait_ns_max;   /* a local read waits this long for locks in leader memory; then
				      * it is proposed, and queues for S like any command */
	uint64_t lock_wait_ns_max;   /* backstop: a waiting command is CANCELled */
	uint64_t probe_after_ns;     /* first deadlock probe of a waiting command */
	uint64_t resend_ns;	     /* of PREPARE, vote, decision, until answered */
	uint64_t large_bytes_max;    /* of one large commit's pieces; the same on all replicas */
	uint32_t page_records;	     /* in one step of a move, or of its clean-up; likewise */
	struct tsm_sweeper *sweeper; /* borrowed, by machines that never run at once; or NULL */

	/* A leader calls these two, unless they are NULL. They may only look at the machine. */
	bool (*is_watched)(void *ctx, struct slice key); /* empty: is any key? */
	void (*decided)(void *ctx, struct slice key);	 /* tsm_get_ahead may know its next value */
	void *ctx;
};
void tsm_config_default(struct tsm_config *c);

enum tsm_output_kind {
	TSM_PROPOSE, /* bytes: a command for this group's own log */
	TSM_SEND,    /* bytes: a message for the leader of `group` (give to its tsm_message) */
	TSM_REPLY,   /* client, sequence: bytes are the encoded reply of that request */
	TSM_READ_DONE, /* token: bytes are the encoded reply of that tsm_read */
};

struct tsm_output {
	enum tsm_output_kind kind;
	uint32_t group;
	uint64_t client, sequence, token;
	uint64_t space;	    /* PROPOSE: bytes of data that it stores; see tsm_prepare_refuse */
	bool can_wait;	    /* PROPOSE: no client waits for it, unless tsm_has_waiters */
	struct slice bytes; /* borrowed until the next call that may produce outputs */
	/* READ_DONE: {offset u64 | ticket u64}*, ascending. `bytes` lacks one block at each offset.
	 */
	struct slice gaps;
};

int tsm_open(const struct tsm_config *cfg, struct tsm **out); /* ERR_CORRUPT, ERR_NOMEM, ERR_IO */
void tsm_close(struct tsm *t);				      /* takes NULL */

/* ---- requests from clients, in their wire form ---- */

/* A request of one mini-transaction: made by the client with tsm_request_encode, proposed by the
 * leader as it is (it is the command), with 1 part: executed in this group; with several: this
 * group, owner of the home key, coordinates. */
struct tsm_request {
	uint64_t client, sequence; /* the transaction id. client 0: anonymous, one part, executed
				    * without a reply record: reads, and what may run twice (the
				    * node's own ADD that issues client ids); the reply goes out
				    * with client 0 and `sequence`, which the driver makes unique */
	uint64_t mark;		   /* replies of sequences <= mark may be forgotten */
	uint64_t age;		   /* stamp of the first attempt: older wins in a deadlock */
	struct slice home;	   /* home key, fixed at first send */
	const struct txn_part *parts;
	uint32_t part_count;	   /* parts[0] is the coordinator's own */
	bool lock_only; /* LOCK: check and change nothing, hold the locks that the parts would need
			 * until this client's request with lock = this sequence is decided, or
			 * CANCEL of this id, or CLOSE */
	uint64_t lock;	/* sequence of this client's lock transaction, of the same coordinator group:
			 * its locks do not bar this request, and end with it. 0: none. When it is
			 * gone: ERR_CONDITION with failed = UINT32_MAX */
	size_t *gap; /* not NULL: the first part's body is left out, and belongs at this offset */
};
void tsm_request_encode(const struct tsm_request *q, struct buf *out);

/* Cheap checks before a command from a client is proposed (shape, sizes, kind: clients may send
 * only requests, and CANCELs and locks of their own id). ERR_PROTO, ERR_TOO_BIG. Fills the id, and
 * whether it adds data (to be refused with ERR_NOSPACE when a disk is full). */
int tsm_request_check(struct slice command, uint64_t *client, uint64_t *sequence, bool *adds_data);

bool tsm_command_adds_data(struct slice command); /* the same of any kind; a small PREPARE does not */
/* Bytes that its patches of blocks may store in this group, beside their own. 0 if they are few. */
uint64_t tsm_command_rewrites(struct slice command);
/* The groups, beside its coordinator, that a request adds data to. Returns how many. */
uint32_t tsm_request_fills(struct slice command, uint32_t groups[TXN_GROUPS_MAX]);
/* A proposal that lacks space is dropped, and made again later. But a PREPARE gets the vote @status:
 * this makes that message of @group, for the leader of *@to. False: @command is no PREPARE. */
bool tsm_prepare_refuse(struct slice command, uint32_t group, int status, struct buf *out,
			uint32_t *to);

/* The place of the first key that a request, or the body for tsm_read, names. They check little, and
 * give TXN_PLACES for meta's keys and for all else. */
uint32_t tsm_command_place(struct slice command);
uint32_t tsm_read_place(struct slice part);

/* Is it a request of several parts (to be shown to tsm_request_proposed)? */
bool tsm_request_several(struct slice command);
/* Level 9: makes a request that writes over several groups a staged one (README.md), unless it uses a
 * lock transaction, or names a group from @group_count on. Others stay as they are. */
void tsm_request_stage(uint8_t *command, size_t len, uint32_t group_count);
/* Does another group log a command of the same transaction at about the same time? */
bool tsm_command_has_sibling(struct slice command);

bool tsm_command_only_forgets(struct slice command); /* END and FORGET: they free no lock */

/* Calls @fn with the mutations that @command, of any kind, may bring to this group, if it has any. They
 * are borrowed for the call. FREEZE counts as a write of all keys. */
typedef void tsm_mutations_fn(void *ctx, uint64_t client, const struct txn_mut *muts, uint32_t count);
void tsm_command_mutations(struct slice command, tsm_mutations_fn *fn, void *ctx);
struct tsm_writer {
	uint64_t client, age;
	const struct txn_mut *muts; /* borrowed */
	uint32_t mut_count;
};
/* The same for a write that can wait: one of a session, without claims and earlier locks. */
typedef void tsm_writer_fn(void *ctx, const struct tsm_writer *w);
void tsm_command_writer(struct slice command, tsm_writer_fn *fn, void *ctx);
uint64_t tsm_prepare_sequence(struct slice command); /* of its transaction; 0: it is no PREPARE */

/* Of a client's command; slices point into it. Those of large commits look like requests that lock and
 * write. */
struct tsm_outline {
	enum { TSM_REQUEST, TSM_CANCEL, TSM_CLOSE, TSM_FLOOR, TSM_PIN, TSM_MOVE } kind;
	uint64_t client, sequence;
	bool notifies; /* a CANCEL, of another group, as only a leader's does */

	/* of a request */
	enum { TSM_OF_PARTS, TSM_OF_PIECE, TSM_OF_LARGE, TSM_OF_CLAIM } form;
	uint64_t stamp; /* of a COMMIT */
	uint64_t mark, lock;
	bool lock_only;
	bool writes; /* a part says so; its group refuses one that lies */
	uint32_t part_count, last_group;
	struct slice home, part; /* of the group that was asked for; or empty */
};
/* Decodes no part, and allocates nothing. ERR_PROTO, ERR_TOO_BIG. */
int tsm_command_outline(struct slice command, uint32_t group, struct tsm_outline *out);
/* Returns what @fn does, or ERR_PROTO. @items are borrowed for the call. */
typedef int tsm_part_fn(void *ctx, const struct txn_mini *items);
int tsm_part_show(struct slice part, tsm_part_fn *fn, void *ctx);
int tsm_request_show(struct slice command, tsm_part_fn *fn, void *ctx); /* each part, until an error */

struct tsm_reach { /* what the answer to a read can tell */
	enum {
		TSM_REACH_STORE,  /* anything; or the read is malformed */
		TSM_REACH_PART,	  /* what `part` names, now or at a pin */
		TSM_REACH_VOLUME, /* only of `volume` */
		TSM_REACH_LISTS,  /* the group's claims, its pins, or its clock */
	} kind;
	struct slice part;
	uint32_t volume;
};
struct tsm_reach tsm_read_reach(struct slice body);

/* A reply that the driver itself makes for a request (ERR_NOT_LEADER, ERR_NOSPACE, ...). */
void tsm_reply_encode_error(struct buf *out, int err);

/* ---- large commits (README.md), in their wire form ---- */

#define TSM_LARGE_GROUP	  0u /* coordinates them all */
#define TSM_SILENCE_NS	  (5000ull * 1000 * 1000) /* it cancels one that has sent no BEGIN for so long */
#define TSM_PIECE_CHARGE  4096u /* bytes that a piece counts beside its body */
#define TSM_ITEM_CHARGE	  128u	/* and for the lock of each item */

struct tsm_large {
	uint64_t client, sequence; /* its id; the next sequence belongs to it too */
	uint64_t mark, age;	   /* as of a request */
};

/* To the coordinator. @pieces: how many each of the groups below @groups will get. BEGIN is also the
 * heartbeat. Both commands, and CANCEL, are answered with the decision: an error, or the commit's stamp.
 * Status 0 without a stamp answers a BEGIN, perhaps an earlier one, and says that it is undecided. */
void tsm_command_begin(struct buf *out, const struct tsm_large *l, const uint32_t *pieces,
		       uint32_t groups);
void tsm_command_commit(struct buf *out, const struct tsm_large *l, uint64_t stamp);
/* To each group. A piece has a @sequence of its own, and higher ones are carried out first. Its reply is
 * its vote. The reply to AWAIT has, in place of a stamp, the number of pieces that are left. */
void tsm_command_piece(struct buf *out, const struct tsm_large *l, uint64_t sequence,
		       struct slice part);
void tsm_command_await(struct buf *out, const struct tsm_large *l);

/* Of these replies. ERR_PROTO. */
int tsm_reply_head(struct slice reply, int *status, uint64_t *stamp, uint32_t *failed);

bool tsm_command_is_large(struct slice command); /* one of these four: they need level 3 */
bool tsm_command_awaits(struct slice command);

/* ---- pins (docs/internals/snapshots.md), in their wire form ---- */

#define TSM_PINS_MAX 4096u /* of one group */

/* Replies are for tsm_reply_head. ERR_ABORTED: the attempt `id` is over in this group. */
enum tsm_pin_op {
	/* Refuses new writes for at most `number` ms; meta refuses new large commits instead. Once the
	 * old ones have ended, the reply's stamp is the group's clock. Until then it is 0: ask again. */
	TSM_PIN_HOLD = 1,
	TSM_PIN_RELEASE, /* ends the hold, and pins the stamp `number` */
	TSM_PIN_ABANDON, /* ends this attempt and all earlier ones */
	TSM_PIN_DROP,

	/* only from the group's own leader */
	TSM_PIN_SWEEP,
	TSM_PIN_SHORT, /* of space: the rest of this entry begins no write that adds history */

	/* Level 4: refuses new claims for `number` ms. With an id, it also makes all claims wanted, and
	 * the stamp is 0 until none is left. A group with claims answers HOLD with ERR_WOULD_BLOCK. */
	TSM_PIN_BAR,

	/* Level 6: raises the group's seal to `id`, with the writer `number`. The stamp is the seal that
	 * the group has. ERR_WOULD_BLOCK: it has this one, but claims or older writes remain. */
	TSM_PIN_SEAL,

	TSM_PIN_HOLD_CLAIMED, /* Level 9: as HOLD, but claims stay, and nobody asks for them */
};

/* A seal is generation * TSM_SEAL_MODES + mode (docs/internals/sites.md). */
enum tsm_seal_mode { TSM_SEAL_NONE, TSM_SEAL_FILES, TSM_SEAL_ALL, TSM_SEAL_MODES };

struct tsm_pin_command {
	enum tsm_pin_op op;
	uint64_t sequence; /* as of an anonymous request; 0: nobody waits for a reply */
	uint64_t id, number;
	bool patient; /* HOLD and BAR ask for claims, but lists do not show those as wanted */
};
void tsm_command_pin(struct buf *out, const struct tsm_pin_command *c);
bool tsm_command_is_seal(struct slice command);
bool tsm_command_holds_claimed(struct slice command);
bool tsm_read_is_pinned(struct slice body); /* it shows no live value, and waits for nobody */
bool tsm_command_is_pin(struct slice command); /* it needs level 3 */

struct tsm_pin {
	uint64_t id, stamp;
	uint64_t bytes; /* of values that were replaced between it and the next pin */
	bool dirty;	/* the machine's own */
	bool is_unnamed; /* from TSM_PIN_HOLD_CLAIMED: it is no snapshot */
};

struct tsm_pins {
	struct tsm_pin *items; /* ids and stamps ascend; owned */
	uint32_t count;
	uint64_t loose_bytes; /* replaced before the first pin: a sweep frees them */
	bool vacant;	      /* in a reply: the group owns no key, so no snapshot needs it */
};

/* Makes the body for tsm_read that reads @part at a pin. It waits for no lock. ERR_STALE: no such pin.
 * With id 0 and no part, the reply lists the pins. */
void tsm_read_at(struct buf *out, uint64_t id, struct slice part);
int tsm_pins_decode(struct slice reply, struct tsm_pins *out);	     /* ERR_PROTO; its status */
struct tsm_pin *tsm_pins_find(const struct tsm_pins *l, uint64_t id); /* or NULL */

/* ---- moves of places between groups (docs/internals/shards.md), in their wire form ---- */

enum tsm_move_state {
	TSM_MOVE_NONE,	  /* the group has had no move since its birth or the last rescue */
	TSM_MOVE_GIVING,  /* of the source */
	TSM_MOVE_FROZEN,
	TSM_MOVE_GIVEN,	  /* it still has a complete copy */
	TSM_MOVE_LEFT,	  /* it deletes that copy, or has done so */
	TSM_MOVE_TAKING,  /* of the target */
	TSM_MOVE_TAKEN,
	TSM_MOVE_ABORTED, /* of either */
};

struct tsm_move { /* a group's last move */
	uint64_t id;
	enum tsm_move_state state;
	uint32_t from, to; /* places */
	bool cleaning;	   /* it deletes keys that it does not own, and begins no move meanwhile */
	uint64_t bytes;	   /* TAKING: imported so far */
};

enum tsm_move_op {
	TSM_MOVE_START = 1, /* to the source: from, to */
	TSM_MOVE_FREEZE,    /* number: the limit in ms */
	TSM_MOVE_THAW,
	TSM_MOVE_GIVE,	  /* body: the target's position */
	TSM_MOVE_ABORT,	  /* unless it is given */
	TSM_MOVE_LEAVE,	  /* the target has taken it */
	TSM_MOVE_EXPECT,  /* to the target: from, to; body: the source's parcel */
	TSM_MOVE_IMPORT,  /* body: a page */
	TSM_MOVE_TAKE,	  /* body: the source's parcel */
	TSM_MOVE_DISCARD, /* the source has aborted it */
	TSM_MOVE_CLEAN,	  /* only from the group's own leader */
};

struct tsm_move_command {
	enum tsm_move_op op;
	uint64_t sequence; /* as of an anonymous request; 0: nobody waits for a reply */
	uint64_t id, number;
	uint32_t from, to;
	struct slice body;
};
void tsm_command_move(struct buf *out, const struct tsm_move_command *c);
bool tsm_command_is_move(struct slice command); /* it needs level 3 */

struct tsm_move_reply { /* to each of them; slices point into the reply */
	struct tsm_move move;
	struct slice position; /* TAKING: where the next page begins */
	struct slice parcel;   /* of a source: its clock and its pins */
};
/* ERR_PROTO, or its status. ERR_STALE: the group has had a later move. ERR_BUSY: not now. */
int tsm_move_reply_decode(struct slice reply, struct tsm_move_reply *out);

/* Makes the body for tsm_read that exports the page at @position. If tsm_position_is_metas, meta has it,
 * else the source. */
void tsm_read_page(struct buf *out, uint64_t id, struct slice position);
bool tsm_position_is_metas(struct slice position);

struct tsm_page {
	struct slice bytes; /* for IMPORT */
	bool empty;	    /* the target has everything */
	uint64_t backlog;   /* changes behind this page; UINT64_MAX while the first copy is made */
};
int tsm_page_decode(struct slice reply, struct tsm_page *out); /* ERR_PROTO, or its status */

struct tsm_holdings {
	struct tsm_move move;
	uint8_t owned[TXN_PLACES / 8]; /* bit p % 8 of byte p / 8: place p */
};
void tsm_read_holdings(struct buf *out);			       /* the body for tsm_read */
int tsm_holdings_decode(struct slice reply, struct tsm_holdings *out); /* ERR_PROTO, or its status */

/* ---- claims (README.md), in their wire form ---- */

#define TSM_BAR_MS_MAX	  3000u
#define TSM_POLL_NS	  (200ull * 1000 * 1000) /* the longest wait of a poll */
#define TSM_NONE_WANTED	  1u			 /* the digest of claims that nobody waits for */
#define TSM_CLAIM_WATCHED ERR_CANCELED /* from the driver: the claim may exist, and must not be used */

/* Replies are for tsm_reply_head. ERR_BUSY: another has claimed the place. ERR_WOULD_BLOCK: it has
 * locks. ERR_ABORTED: claims are barred. A release has a later @sequence of its own, and never fails. */
void tsm_command_claim(struct buf *out, const struct txn_claim *c, uint64_t mark);
void tsm_command_release(struct buf *out, const struct txn_claim *c, uint64_t sequence);
uint16_t tsm_claim_place(struct slice command);	    /* 0: it is no CLAIM */
bool tsm_command_uses_claims(struct slice command); /* these two, a bar, or a claimant's part */
uint64_t tsm_part_claimant(struct slice part);	    /* or 0 */
/* Overwrites each stamp floor above @max with @instead. Other commands stay as they are. */
void tsm_request_bound_floors(uint8_t *command, size_t len, uint64_t max, uint64_t instead);

/* Makes the body for tsm_read that lists all claims. With a @session it is a poll: it lists only the
 * wanted claims of that session, and waits while their digest is @known. */
void tsm_read_claims(struct buf *out, uint64_t session, uint64_t known);
bool tsm_read_is_claims(struct slice body);
/* @flag: in a list, the claim is wanted; in a poll, it is shared (README.md). */
typedef void tsm_claim_fn(void *ctx, const struct txn_claim *c, bool flag);
/* ERR_PROTO, or its status. ERR_SESSION: the session is closed. */
int tsm_claims_decode(struct slice reply, uint64_t *digest, tsm_claim_fn *fn, void *ctx);

/* ---- execution ---- */

/* The next commands lie in @memory, which is borrowed until the next call; NULL: anywhere. The
 * machine may take references to it, instead of copying the commands that it keeps. */
struct counted;
void tsm_lend(struct tsm *t, struct counted *memory);

void tsm_begin_entry(struct tsm *t, uint64_t slot, uint64_t clock_ns);
/* 0, or ERR_CORRUPT / ERR_IO from the store: the replica must stop. A malformed command is executed
 * as nothing, identically on every replica. */
int tsm_apply(struct tsm *t, struct slice command);
int tsm_end_entry(struct tsm *t); /* writes the clock and what else is dirty */

/* ---- leadership and time (leader's memory, not replicated) ---- */

/* The leader's time, for what the calls without one arm; optional, before any call. */
void tsm_set_time(struct tsm *t, uint64_t now_ns);
void tsm_set_leading(struct tsm *t, bool leading, uint64_t now_ns); /* rebuilds from the store */
void tsm_tick(struct tsm *t, uint64_t now_ns);
uint64_t tsm_next_deadline(const struct tsm *t); /* mono ns; UINT64_MAX: none */
int tsm_message(struct tsm *t, struct slice bytes, uint64_t now_ns); /* ERR_PROTO */

/* The leader has proposed @command. If it is a request of several parts, the PREPAREs leave now, while
 * the coordinator's own log write is under way: two rounds to the answer instead of three. Others are
 * ignored. */
void tsm_request_proposed(struct tsm *t, struct slice command, uint64_t now_ns);

/* A local, linearizable read (the driver has established lease or read index and applied slot): one
 * part with conditions and reads only. Answers by TSM_READ_DONE with @token: at once, or when
 * conflicting locks (X, I) are gone, or ERR_NOT_LEADER when leadership ends; after read_wait_ns_max
 * the read goes on as a command of the log, which may also end in ERR_BUSY or ERR_ABORTED. */
void tsm_read(struct tsm *t, uint64_t token, struct slice part, uint64_t now_ns);

/* Bodies for tsm_read that pass all claims, never wait and log nothing.
 * The first reads @part from the applied state. If it is @settled, a lock gives ERR_BUSY. */
void tsm_read_stored(struct buf *out, bool settled, struct slice part);
/* Lists the dentries that prepared transactions write, as far as its limit allows. */
void tsm_read_locked_names(struct buf *out, uint32_t volume); /* 0: of the whole store */
int tsm_locked_names_decode(struct slice reply, void (*fn)(void *ctx, struct slice key), void *ctx);

/* May a prepared or waiting transaction, a claimant or the next owner write @key, or
 * [@key, @to) if @to is not empty? */
bool tsm_write_pending(struct tsm *t, struct slice key, struct slice to);
bool tsm_is_claimed(const struct tsm *t, struct slice key, struct slice to);
/* The user's bytes in a value of TXN_TABLE_DATA; p is NULL if it is damaged or lost. */
struct slice tsm_stored_value(struct slice stored, uint64_t *version);
bool tsm_stored_is_lost(struct slice stored);
struct tsm_loss { /* the end of the group's log when a block is given up */
	uint32_t group;
	uint64_t last_slot;
};
/* Makes the lost block that stands for the unreadable one at @key of DATA or COPIES. It writes
 * nothing, and needs no machine. Errors of the store. */
int tsm_give_up(struct txn_store *s, enum txn_table table, struct slice key, struct tsm_loss at,
		struct buf *out);
/* Changes @command in place, so that it writes a lost block instead of the one at @offset. That is the
 * value of a PUT of tsm_command_mutations, or a block of tsm_command_imports. It may be repeated. */
void tsm_command_lose(uint8_t *command, size_t len, size_t offset, struct tsm_loss at);

bool tsm_has_waiters(const struct tsm *t); /* for locks: parts, reads, a hold or a freeze */

/* Not 0: what is stored could not be read. The machine must stop, and what it put out since the last
 * look is not to be believed. tsm_end_entry() says it too; reads and ticks have only this. */
int tsm_failed(const struct tsm *t);

/* Takes the next output; false when there is none. */
bool tsm_output_next(struct tsm *t, struct tsm_output *out);

/* ---- commands that are not client requests ---- */

/* CLOSE(client): in meta and every group that it used; refuses it for good. CANCEL(id). FLOOR: ids
 * below are closed and their state may go. */
void tsm_command_close(struct buf *out, uint64_t client);
void tsm_command_cancel(struct buf *out, uint64_t client, uint64_t sequence, int why);
void tsm_command_floor(struct buf *out, uint64_t lowest_live);

struct tsm_stats {
	uint64_t commands, commits, aborts, conflicts, deadlocks, waits;
	uint64_t prepared, waiting, locks, replies, reads_waiting;
	uint64_t prepared_bytes;  /* of those that write: their commits store them a second time */
	uint64_t kept_bytes;	  /* of the commands of all undecided transactions */
	uint64_t oldest_prepared; /* changes when that transaction makes progress; 0: none */
	uint64_t pins;
	uint64_t claims, claims_granted, claims_refused, claims_wanted;
	struct tsm_move move;
};
void tsm_stats_get(const struct tsm *t, struct tsm_stats *out);

/* Appends the prefix under which the tables HISTORY and COPIES keep the old values of @key. */
void tsm_history_escape(struct buf *out, struct slice key);

/* Lists locks and in-doubt transactions for operators and fsck: fn per line. */
void tsm_describe(const struct tsm *t, void (*fn)(void *ctx, const char *line), void *ctx);

/* ---- for records of slow calls ---- */

/* The transaction whose reply or vote waits for @command. False: there is none. */
bool tsm_command_id(struct slice command, uint64_t *client, uint64_t *sequence);
enum tsm_step { TSM_STEP_OTHER, TSM_STEP_PREPARE, TSM_STEP_VOTE, TSM_STEP_DECISION };
enum tsm_step tsm_message_id(struct slice message, uint64_t *client, uint64_t *sequence);

struct tsm_wait {
	uint64_t client, sequence, token; /* of a transaction, or of a read */
	bool for_vote;			  /* of `group`; else for a lock of the client `holder` */
	uint32_t group;
	uint64_t holder;
	bool for_claim; /* of `holder` */
};
void tsm_waits(const struct tsm *t, struct buf *out); /* appends these structs */

/* ---- for a rescue ---- */

uint64_t tsm_clock(const struct tsm *t);	 /* the largest stamp so far */
void tsm_clock_leap(struct tsm *t, uint64_t ns); /* inside an entry */

void tsm_holdings_get(struct tsm *t, struct tsm_holdings *out);
/* Inside an entry: the group owns the places of @h->owned, and deletes the keys of all others. Places of
 * which it has no complete copy begin empty. It drops the pins that are wrong for a place that it gains.
 * It forgets its move, and refuses ids up to @h->move.id. Open the machine anew afterwards, because
 * derived locks depend on ownership. */
void tsm_holdings_set(struct tsm *t, const struct tsm_holdings *h);

struct tsm_unfinished { /* a two-phase commit that writes */
	uint64_t client, sequence;
	uint32_t other; /* the group that it still needs */
	bool committed; /* here */
};
typedef void tsm_unfinished_fn(void *ctx, const struct tsm_unfinished *u);
void tsm_unfinished(const struct tsm *t, tsm_unfinished_fn *fn, void *ctx);
/* No transaction here, also none that only reads, waits for a group from this id on. */
uint32_t tsm_groups_needed(const struct tsm *t);

/* Aborts when an invariant is broken (tests, simulator). */
void tsm_audit(const struct tsm *t);

#endif
