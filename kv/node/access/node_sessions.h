/* A node's part in the sessions of clients (docs/internals/access.md, "Sessions"). */
#ifndef PAXFS_KV_NODE_SESSIONS_H
#define PAXFS_KV_NODE_SESSIONS_H

#include "base/fiber_group.h"
#include "kv/kv.h"
#include "kv/node/access/confine.h"
#include "kv/node/access/warrant.h"
#include "kv/replica/replica.h"
#include "kv/snapshots.h"
#include "kv/wire.h"

#define KV_IDS_AHEAD_MAX       65536u /* beyond the last id of which a node knows: it asks meta */
#define KV_NUMBERS_AHEAD_MAX   (1u << 24) /* the same for the inode numbers that a tenant writes */
#define KV_KEPT_BYTES_MAX      (2ull * TXN_LARGE_BYTES_MAX) /* of all replicas; then tenants wait */
#define KV_READER_SESSIONS_MAX 256u   /* of one pass; it may open so many at once, then one a second */
#define KV_PACES	       251u   /* passes with the same remainder share one */
#define KV_LEAVERS_MAX	       64u    /* then the oldest one is left to its patience */
#define KV_CLOSINGS_MAX	       256u   /* that are under way; further ones get ERR_BUSY */

struct kv_node;
struct node_conn;
struct node_holder;

struct node_chore { /* a fiber with a client of the node's own cluster */
	struct kv_node *node;
	void (*fn)(struct kv_node *n, struct kv_client *c);
	struct kv_transport transport, *net;
	struct fiber *fiber; /* NULL before it runs */
	const char *session; /* the name of the client's session; NULL: it has none */
	bool running;
};

struct node_inquiry { /* a connection's last question to meta */
	uint64_t id;
	bool needs_record, open;
	int verdict;
};

struct node_inquest { /* a reader's last claim that a session with locks of an inode has ended */
	uint64_t id, ino;
	enum { INQUEST_NONE, INQUEST_OPEN, INQUEST_UNPROVEN, INQUEST_ENDED } state;
};

struct node_closing { /* meta has applied the CLOSE of this session */
	uint64_t id;
	uint32_t untold; /* the born groups below this id have yet to log it; 0: they have */
};

struct node_sessions {
	struct node_chore inquirer, burier, keeper, closer, janitor, auditor, coroner;
	struct kv_snap_keeper snapshots; /* the keeper's, while it runs */
	uint64_t issued; /* meta's count is at least this */
	uint64_t counter; /* and so is its counter of inode numbers */
	bool lacks_counter; /* a tenant waits for a newer one */
	uint64_t kept_bytes, summed_ns; /* of all replicas, and when it was summed */
	uint64_t pace_ns[KV_PACES];
	bool has_tidied; /* the janitor has finished since this node began to lead */
	struct node_holder *holders; /* node_holders.c */

	/* node_bury.c */
	struct env_timer look_timer;
	bool look_due, resting;
	uint64_t roster_seen, roster_ns; /* its version, and since when */
	uint64_t leavers[KV_LEAVERS_MAX];
	uint32_t leaver_count;

	/* node_defer.c */
	struct kv_client *watcher; /* the burier's, while it runs */
	struct fiber_group claim_search, space_search;
	uint64_t space_search_ns; /* the next one does not begin before */
	uint64_t most_free;	  /* bytes in the store, since some session is silent */

	/* node_close.c */
	struct node_closing closings[KV_CLOSINGS_MAX];
	uint32_t closing_count;
};

/* ---- node_chore.c ---- */
/* Unless it runs already. Once the node stops, its calls and sleeps end with ERR_INTERRUPTED. */
void kv__chore_start(struct kv_node *n, struct node_chore *k,
		     void (*fn)(struct kv_node *n, struct kv_client *c));
void kv__chore_start_as(struct kv_node *n, struct node_chore *k,
			void (*fn)(struct kv_node *n, struct kv_client *c), const char *session);

/* ---- node_open.c ---- */
void kv__open_client(struct kv_node *n, const struct kv_caller *c);
int kv__opened_id(struct kv_node *n, const struct kv_caller *c, struct slice reply, uint64_t *id);
/* Raises `issued` to meta's count. *alive, unless NULL: does @id have a record? */
int kv__ask_meta(struct kv_node *n, struct kv_client *c, uint64_t id, bool *alive);

/* ---- node_vet.c ---- */
/* False: it has answered the call. */
bool kv__vet(struct kv_node *n, struct kv_caller *c, const struct kv_group_request *q);
bool kv__vet_pace(struct kv_node *n, struct kv_identity who); /* may it take a step to a new session? */
struct node_conn *kv__vetted_conn(struct kv_node *n, const struct kv_caller *c); /* NULL: it may all */

/* ---- node_holders.c ---- */
bool kv__may_hold(const struct kv_node *n, const struct kv_pass *p); /* at this level; takes NULL */
bool kv__holder_charge(struct kv_node *n, uint32_t pass, const struct kv_warrant *w); /* false: full */
/* 0: @id has ended. ERR_PERM: it lives, or has no locks of @ino. ERR_BUSY: @q is open. */
int kv__holder_has_ended(struct node_inquest *q, uint64_t id, uint64_t ino);
int kv__holder_ask_end(struct kv_node *n, struct kv_client *c, struct node_inquest *q); /* answers it */
void kv__holders_free(struct kv_node *n);

/* ---- node_close.c ---- */
void kv__close_note(struct kv_node *n, struct kv_caller *c, struct slice command); /* a call to meta */
int kv__close_applied(struct kv_node *n, uint64_t id); /* the answer to its caller: 0 or ERR_BUSY */

/* ---- node_snapshots.c ---- */
void kv__snapshots_tend(struct kv_node *n);
struct kv_reserve_call;
void kv__unnamed_call(struct kv_node *n, const struct kv_caller *c, const struct kv_reserve_call *q);

/* ---- node_janitor.c ---- */
void kv__janitor_tend(struct kv_node *n);

/* ---- node_defer.c ---- */
void kv__defer_search(struct kv_node *n); /* begins to look for what silent sessions obstruct */
void kv__defer_expires(uint64_t id, const char *obstructs); /* of struct kv_burial */
/* A KV_READ of meta. True: it asks for a session that is about to expire, and should come again. */
bool kv__defer_delays(struct kv_node *n, const struct kv_caller *c, struct slice part);

/* ---- node_bury.c ---- */
void kv__bury_tend(struct kv_node *n);
void kv__bury_look_within(struct kv_node *n, uint64_t ns);
void kv__bury_leaver(struct kv_node *n, uint64_t id);

#endif
