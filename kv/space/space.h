/* The rules of free space: figures in, accounts and verdicts out (README.md). Sizes are in bytes,
 * and times are monotonic. No function keeps a pointer. */
#ifndef PAXFS_KV_SPACE_SPACE_H
#define PAXFS_KV_SPACE_SPACE_H

#include "base/env.h"
#include "kv/account.h"

/* In log segments. */
#define SPACE_MARGIN	3 /* stays free on a full disk: for deletes, and for what leaders misjudge */
#define SPACE_RECOVERED 2 /* with this balance, a node is exhausted no more */
#define SPACE_FLOOR	1 /* below it, the node is exhausted */

#define SPACE_LACKS_NS	 (10 * NS_PER_S)       /* so long, a low balance or a failed transfer counts */
#define SPACE_SLOW_NS	 (3 * NS_PER_S)	       /* writers wait so long for a slow member */
#define SPACE_TRUSTED_NS (2 * KV_SPACE_OLD_NS) /* an older account refuses nothing for good */
#define KV_SPACE_OLD_NS (100 * NS_PER_MS) /* then an account that has little left is made anew */
/* Of the log, all groups together, for members that lag. As much again is appended between two
 * flushes; the rest lets the log be written to in order. */
#define KV_RETAINED_SHARE 4u

struct space_cost {
	uint64_t stored; /* bytes in the engine */
	uint64_t logged;
};

struct space_wait {
	uint64_t since_ns; /* new data is held up; 0: it is not */
	uint64_t last_ns;
};

struct space_credit { /* what this node knows of a member's disk, also of its own */
	struct kv_account account;
	uint64_t heard_ns;
	uint64_t lacked_ns;	 /* when a command last found too little in it */
	struct space_cost owed;	 /* admitted here, and not in the account */
	struct space_cost asked; /* the same for the account that is on its way */
	uint64_t lag;		 /* of `owed`, bytes of entries that it had not received */
	struct space_wait wait, loan_wait; /* of new data, and of overwrites */
	bool is_slow; /* writers no longer wait for it */
	bool untold; /* it has no account: the size of its disk is unknown */
};

struct space_blocks { /* the ledger of a second disk, which has only the block files */
	bool counts;	  /* false: the node has one disk, and the rest is zero */
	bool data_short;  /* the first disk has so little left that it bounds `writable`, too */
	bool data_limits; /* it is the lower bound */
	int64_t balance;  /* with the free cells; less all that is on its way, also by transfers */
	uint64_t writable; /* by this disk alone */
	uint64_t data_kept; /* of the first disk's surplus: a learner must leave it to the writers */
};

struct space_ledger { /* of this node */
	struct space_credit own;
	struct space_wait log; /* for its own log */
	bool lent; /* the reserve has paid for the log at this start */
	int64_t balance;   /* less what was appended since the last look */
	int64_t surplus;   /* `writable`, or how much is lacking */
	uint64_t reserve;  /* the part of the engine's that a majority may need for chosen entries */
	uint64_t prepared; /* that transactions will write a second time */
	uint64_t fetching; /* that state transfers have yet to bring */
	uint64_t unfit_ns; /* when one last found too little space */
	uint64_t short_ns; /* when the balance was last below the floor; 0: it has recovered */
	uint64_t budget;   /* of the log */
	uint64_t segment;  /* bytes of one; the unit of all margins */
	uint64_t total, free; /* of the disk; both 0: not known */
	struct space_blocks blocks;
};

struct space_figures { /* one look at the disk, and at all that will write to it */
	uint64_t now_ns, free;
	uint64_t reserve, reserve_missing, merging; /* as in struct engine_space */
	uint64_t pending;	    /* logged, fetched or applied, but not flushed */
	uint64_t prepared;	    /* transactions write it a second time */
	uint64_t fetching;	    /* the rest of state transfers */
	uint64_t log_size, log_max; /* of its segments: now, and by the configuration */
	uint64_t pinned;	    /* cells that only the log keeps */
	bool retains_cells;	    /* the log keeps cells for members that lag */
	bool starved;		    /* a flush waits for space */
	bool refuses;		    /* the log or a replica refuses entries */
	bool lacks;		    /* a replica cannot fetch a state */
};

struct space_block_figures { /* one look at the second disk */
	uint64_t share, data_share; /* this node's part of the free space here, and on the first disk */
	uint64_t data_total;	    /* its part of the first disk's size */
	uint64_t free_cells, dropped, unflushed; /* as in struct cell_stats */
	uint64_t pending;			 /* logged or fetched, but in no cell yet */
	uint64_t fetching;			 /* in place of that of struct space_figures */
};

struct space_orders { /* to the node */
	uint64_t log_limit; /* the log may grow to this size for the sake of a leader */
	uint64_t promise;   /* free space that the engine must not count on */
	bool paces_log;	    /* `intake` must be the space in the log */
	bool wants_garbage; /* a state transfer may fit without it */
	bool flush;
};

struct space_request {
	uint64_t now_ns, bytes;
	enum kv_need need; /* not KV_NEED_SENT */
	uint32_t group, count;
	struct space_credit *members[GROUP_REPLICAS_MAX]; /* NULL: that member is not up */
	bool leads;					  /* this node leads the group */
};

static inline bool space_is_recent(uint64_t then_ns, uint64_t now_ns, uint64_t span_ns)
{
	return then_ns != 0 && now_ns - then_ns < span_ns;
}

/* ---- space_ledger.c: this node's disk ---- */
/* Both make the account @a, which comes with its `sharers`. In between, the caller carries out the
 * orders and sets `intake`; it may then set a->freeing and f->refuses. */
struct space_orders space_plan(struct space_ledger *s, const struct space_figures *f,
			       struct kv_account *a);
void space_settle(const struct space_ledger *s, const struct space_figures *f, struct kv_account *a);
/* Turns the settled account of the first disk into that of both. Returns how much the block files may
 * grow. */
uint64_t space_add_blocks(struct space_ledger *s, const struct space_block_figures *b,
			  struct kv_account *a);
bool space_is_ample(const struct space_ledger *s, const struct kv_account *a);
/* May this node log @bytes of new data that a leader sends? @needed: the group's majority needs it. */
bool space_takes(const struct space_ledger *s, uint64_t bytes, bool needed);
/* May a state transfer go on? @bytes: its size if it @begins; later 0. */
bool space_fits(const struct space_ledger *s, bool learner, bool begins, uint64_t bytes);
/* Does the reserve pay for a member's transfer? It holds @own bytes of a group that now has @offered. */
bool space_lends(const struct space_ledger *s, uint64_t own, uint64_t offered);
bool space_fits_on_loan(const struct space_ledger *s, uint64_t bytes); /* as space_fits */

/* ---- space_admit.c: the members' disks. A verdict is 0, ERR_BUSY or ERR_NOSPACE ---- */
int space_admit(struct space_ledger *s, const struct space_request *r); /* 0 charges the members */
int space_admit_log(struct space_ledger *s, bool has_space, uint64_t now_ns); /* by its own log */
struct space_cost space_cost_of(const struct space_ledger *s, const struct space_request *r);
bool space_wants_account(const struct space_ledger *s, const struct space_credit *c, uint64_t now_ns);
bool space_is_fit(const struct space_credit *c, uint32_t group); /* up, and does not count as down */

/* ---- space_audit.c: for tests; a broken invariant aborts ---- */
void space_audit_account(const struct space_ledger *s, const struct space_figures *f,
			 const struct kv_account *a); /* after space_settle */
/* After space_admit. @before has copies of the members' credits, in their order. */
void space_audit_verdict(const struct space_request *r, const struct space_credit *before, int verdict);

#endif
