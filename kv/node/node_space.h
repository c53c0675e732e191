/* The account of space, and admission by it (README.md, "Free space"). Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_SPACE_H
#define PAXFS_KV_NODE_SPACE_H

#include "kv/account.h"
#include "kv/replica/replica.h"

#define KV_SPACE_OLD_NS (100 * NS_PER_MS) /* then an account that has little left is made anew */
/* Of the log, all groups together, for members that lag. As much again is appended between two
 * flushes; the rest lets the log be written to in order. */
#define KV_RETAINED_SHARE 4u

struct kv_node;
struct node_group;
struct node_peer;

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
	bool untold; /* it has answered without an account */
};

struct node_space {
	struct space_credit own;
	struct space_wait log; /* for its own log */
	struct env_timer timer;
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
};

struct group_space {
	uint64_t lacks_ns; /* when a state transfer last found too little space; 0: it has not */
	uint64_t lacks_slot; /* of that state, if the log may still bring as much; or 0 */
	uint64_t outruns_ns; /* since when writers wait for a follower; 0: they do not */
};

/* ---- node_space.c: this node's disk ---- */
void kv__space_init(struct kv_node *n);
void kv__space_begin(struct kv_node *n); /* the node is up */
/* The account, at most @age_ns old. */
const struct kv_account *kv__space_look(struct kv_node *n, uint64_t age_ns);
void kv__space_encode(struct kv_node *n, struct buf *out); /* answers KV_REPORT_SPACE */
bool kv__space_is_ample(const struct kv_node *n, const struct kv_account *a);
/* May this node log @bytes of new data that a leader sends? @needed: the group's majority needs it. */
bool kv__space_takes(struct kv_node *n, uint64_t bytes, bool needed);
/* May a state transfer go on? @bytes: its size if it @begins; later 0. */
bool kv__space_fits(struct node_group *g, bool learner, bool begins, uint64_t bytes);
/* On the apply thread, before an entry of another leader: waits while a full disk frees space. */
void kv__space_await(struct kv_node *n);
bool kv__space_for_log(void *ctx, uint64_t bytes); /* of struct wal_config */
/* datadir_write, at the reserve's expense if the disk is full. Any thread. */
int kv__dir_write(struct kv_node *n, const char *name, struct slice payload, struct msg *m);

/* ---- node_admit.c: the members' disks ---- */
int kv__admit(void *ctx, uint32_t group, enum kv_need need, uint64_t bytes); /* of kv_replica_io */
/* An account of node @id is being made: all that is admitted from now on is not in it. */
void kv__credit_asked(struct kv_node *n, uint32_t id, struct space_credit *c);
void kv__credit_heard(struct kv_node *n, struct space_credit *c, const struct kv_account *a);
uint32_t kv__fit_successor(struct node_group *g); /* another member that is not down; or 0 */

#endif
