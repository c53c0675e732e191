/* The key-value store as its users see it: a routing client, and an embedded node.
 *
 * The client finds leaders, follows redirects, caches the shard map, and retries idempotently; its
 * calls block the calling fiber, never the loop. All functions run on the loop's thread.
 */
#ifndef PAXFS_KV_KV_H
#define PAXFS_KV_KV_H

#include "base/msg.h"
#include "kv/layout.h"
#include "kv/transport.h"
#include "txn/txn.h"

struct kv_client;

/* For ERR_NOT_READY; takes the endpoints twice. */
#define KV_ADVICE_CREATE                                                                           \
	"the store at %s is not initialised: if these are all its nodes, run `paxfs create "       \
	"--endpoints %s`; otherwise add the others to that list"

/* The session was closed by others, and a new one has taken its place (client/README.md, "Sessions"). */
struct kv_session_change {
	uint64_t was, now; /* ids */
	uint32_t calls;	   /* under way under the old one: some may end with ERR_OUTCOME */
	bool rescued;	   /* a rescue closed it: the store may have lost what this client saw */
};
/* On the loop's thread, in the fiber that found out: must not block. */
typedef void kv_session_fn(void *ctx, const struct kv_session_change *x);

#define KV_SESSION_NS_MIN     (5 * NS_PER_S)
#define KV_SESSION_NS_MAX     (3600 * NS_PER_S)
#define KV_SESSION_NS_DEFAULT (60 * NS_PER_S)

/* What earlier clients with the same endpoints knew: it finds a store whose nodes have all changed. */
struct kv_memory {
	const char *addresses;		     /* asked after the endpoints; may be "" */
	uint8_t cluster[KV_CLUSTER_ID_SIZE]; /* their answers count only if they are of this one */
	void (*learn)(struct kv_memory *m, const struct kv_layout *l); /* each new one; must not block */
	/* ERR_UNREACHABLE, with @why: @l is from before a rescue that it knows of. */
	int (*check)(struct kv_memory *m, const struct kv_layout *l, struct msg *why);
	void (*used)(struct kv_memory *m); /* `addresses` have led to the store, and no endpoint */
};

struct kv_client_config {
	const char *endpoints;		 /* "host:port,host:port" numeric: any subset of the nodes */
	struct kv_memory *memory;	 /* borrowed; may be NULL */
	struct kv_transport *transport;	 /* borrowed; kv_transport_net_new() for real sockets */
	struct env *env;		 /* borrowed */
	struct fiber_sched *fibers;	 /* borrowed: for keep-alives */
	uint64_t timeout_ns;		 /* of one exec; 0 = wait as long as it takes */
	uint64_t connect_timeout_ns;	 /* of kv_client_open; 0 = as long as it takes */
	const char *name;		 /* shown in `paxfs clients`: host, mount point; may be NULL */
	bool session;			 /* register with meta and keep alive (mounts; writers) */
	bool knows_volumes;		 /* a mount says so in the record of its session */
	bool outwaits_claims; /* an exec that waits for a claim may take a dozen timeouts */
	bool is_impatient;    /* the timeout also ends a wait for a reservation */
	uint64_t session_ns; /* others close it after so long a silence; 0: the default */
	uint64_t deferral_ns; /* a longer silence, allowed while the session obstructs nobody; or 0 */
	uint64_t lock_deferral_ns; /* instead: the same, but only after kv_client_note_locks */
	uint64_t lease_bytes; /* memory for answers under leases (leases.md); 0: no leases. Only the
			       * first client of a transport that asks for leases gets them */
	uint32_t piece_items; /* for tests: larger commits go in pieces of this size; 0: the default */
	/* A write waits for this client to forget something. Fibers that this starts send their first
	 * request before the acknowledgement. Called outside of fibers; may be NULL. */
	void (*recalled)(void *ctx);
	/* The client no longer knows this inode under a lease. Called before any request can
	 * acknowledge that. It must neither block nor use the client; may be NULL. */
	void (*forgot)(void *ctx, uint64_t inode);
	void *recalled_ctx; /* of both */
	/* Called while the client searches for nodes. Returns NULL, or a list that replaces
	 * `endpoints`, and which the client frees. It must not block; may be NULL. */
	char *(*look_up)(void);
};

/* Must be called from a fiber. Fetches the layout, and with `session` opens a client id.
 * ERR_UNREACHABLE, ERR_NOT_READY (not initialised), ERR_TIMEOUT, ERR_INVAL, with a message. */
int kv_client_open(const struct kv_client_config *cfg, struct kv_client **out, struct msg *m);
void kv_client_close(struct kv_client *c); /* from a fiber; ends the session; takes NULL */

/* Executes mini-transactions (txn/txn.h), of any number of groups. Read-only ones over several
 * groups read twice until versions agree, and log nothing. Scans over shards of several groups must
 * be cut by the caller with kv_client_range. */
struct txn_executor *kv_client_executor(struct kv_client *c);

/* From now on any replica may answer a read of one group, if it was current at most @max_stale_ns ago;
 * 0: only leaders answer. Later reads may see earlier states, so this is not for mounts. */
void kv_client_allow_stale(struct kv_client *c, uint64_t max_stale_ns);

/* An executor that reads a snapshot (snapshots.h), without locks and leases. It reads meta's keys as
 * they are now. ERR_READ_ONLY for mutations; ERR_STALE once the snapshot is dropped. */
struct kv_pinned {
	struct txn_executor executor;
	struct kv_client *client; /* borrowed */
	uint64_t id;
};
void kv_pinned_init(struct kv_pinned *p, struct kv_client *c, uint64_t id);

/* Blocks the calling fiber until @key's version is not @version (0: absent), at most @wait_ns. 0 with
 * the version now in *now (0: absent): it differed at one moment between call and return (linearizable,
 * as a read is). ERR_TIMEOUT after @wait_ns; ERR_INTERRUPTED; else as a read. Costs the servers nothing
 * while nothing changes. */
int kv_client_watch(struct kv_client *c, struct slice key, uint64_t version, uint64_t wait_ns,
		    uint64_t *now);

/* The same for who keeps copies of what @key stands for. A write of @key by others returns once this
 * client has called again with the version that it was told, having refreshed its copies; or after
 * 100 ms. One caller for each key; a kv_client_watch of the key ends it, also one that does not wait. */
int kv_client_keep(struct kv_client *c, struct slice key, uint64_t version, uint64_t wait_ns,
		   uint64_t *now);
/* Is @key under a lease now? Then `recalled` is called before another client changes it. */
bool kv_client_is_leased(struct kv_client *c, struct slice key);
/* The value of @key, if its lease lasts for @span_ns more; borrowed until the next call. */
bool kv_client_leased_value(struct kv_client *c, struct slice key, uint64_t span_ns,
			    struct slice *value);

/* @fn hears that somebody waits for a claim of this client, perhaps more than once. It must not
 * block. NULL: nobody hears. When the client claims a place, its own watches there end with
 * ERR_CANCELED, and do not count as waiting. @shared: another client works in the place; else a
 * scan, a watch, a snapshot or a move only passes by. */
typedef void kv_wanted_fn(void *ctx, uint16_t place, bool shared);
void kv_client_on_wanted(struct kv_client *c, kv_wanted_fn *fn, void *ctx);
/* Shows the claims in @group by place, without making them wanted. `stamp` says since when, in ns
 * of wall time. @k is borrowed for the call. */
typedef void kv_claim_fn(void *ctx, const struct txn_claim *k, bool wanted);
int kv_client_claims(struct kv_client *c, uint32_t group, kv_claim_fn *fn, void *ctx);

/* The present layout; valid until the next call that may block. */
const struct kv_layout *kv_client_layout(struct kv_client *c);

/* How far from @from one group's ownership reaches: the scan [from, *end) is one request. @end is
 * a slice of the layout; empty: to the end of the key space. */
void kv_client_range(struct kv_client *c, struct slice from, struct slice *end);

/* The size of the store's disks, as far as its data can use them, and what a user can store yet. The
 * member that is full first bounds both. Asks every node;
 * those that do not answer within a second are left out. ERR_UNREACHABLE when none does,
 * ERR_INTERRUPTED. */
struct kv_space {
	uint64_t total, free; /* bytes */
	uint64_t least;	      /* free for keys that all go to the fullest member */
	uint32_t disks;
};
int kv_client_space(struct kv_client *c, struct kv_space *out);

uint64_t kv_client_id(const struct kv_client *c); /* 0 without a session */
/* Somebody has closed it, and this client has noticed: at its next write, or within some seconds. */
bool kv_client_session_lost(const struct kv_client *c);

/* @fn hears of every change from now on; NULL: nobody does. */
void kv_client_on_session(struct kv_client *c, kv_session_fn *fn, void *ctx);
/* Blocks until it is certain that the session was not closed for its silence before this call began
 * (mostly it is, without a request), or that it was, and @fn has heard so. 0 without a session. */
int kv_client_session_confirm(struct kv_client *c);
bool kv_client_session_is_sure(const struct kv_client *c); /* without a request */

/* Has session @id a deferral, and fails to renew? That may take 3 s to tell. A caller that can wait
 * should then keep away from its claims: meeting one would end the session. */
int kv_client_is_silent(struct kv_client *c, uint64_t id, bool *silent);
int kv_client_obstructed_by(struct kv_client *c, uint64_t id); /* voids its deferral until it renews */
bool kv_client_has_deferral(const struct kv_client *c); /* or may have one soon */
/* Says whether the session holds or awaits file locks. Never blocks: its record follows. */
void kv_client_note_locks(struct kv_client *c, bool any);
/* Ends the session of another client, wherever it is: from then on every group refuses what it sends.
 * ERR_NOT_FOUND: there is no such session. */
int kv_client_evict(struct kv_client *c, uint64_t id);
/* For meta's leader: has the groups from @first up to, but without, @end log the CLOSE of session @id.
 * ERR_STALE: the client's layout lacks some of them. */
int kv_client_close_in(struct kv_client *c, uint64_t id, uint32_t first, uint32_t end);

struct kv_burial {
	/* Ends a session before its patience does. Asked for each, oldest first; may be NULL. */
	bool (*is_over)(struct kv_burial *b, uint64_t id);
	uint64_t floor_max; /* lower ids have had time to get their records */
	/* Hears why a session with a deferral expires. NULL: the caller looks for no obstructions, so
	 * deferrals do not count. */
	void (*expires)(uint64_t id, const char *obstructs);
	uint32_t silent; /* out: sessions whose kv_deferral is silent */
};
struct kv_deferral { /* what the watcher knows since the session's last renewal */
	bool silent, overdue;  /* for half of its timeout; for all of it */
	const char *obstructs; /* set by the caller, to a static text: the deferral is void */
	uint64_t awaited_ns;   /* the caller's */
};
/* NULL: no look has met session @id with a deferral. Valid until the calling fiber blocks. */
struct kv_deferral *kv_client_deferral(struct kv_client *c, uint64_t id);
/* For meta's leader: looks at all sessions once, buries the dead, and raises the floor. Returns the time
 * within which to call it again. */
uint64_t kv_client_bury(struct kv_client *c, struct kv_burial *b);

/* Which places @group owns by its own word (txn/machine/tsm.h), at any level. Errors as of a read. */
struct tsm_holdings;
int kv_client_holdings(struct kv_client *c, uint32_t group, struct tsm_holdings *out);

/* The node believed to lead a group, 0 if unknown. */
uint32_t kv_client_leader(struct kv_client *c, uint32_t group);

/* One call to one node, by address ("host:port"), with the envelope taken off: for administration
 * (status, init, identity). 0, the envelope's err, or a transport error. */
int kv_client_admin(struct kv_transport *t, struct env *env, const char *address, uint8_t type,
		    struct slice body, uint64_t timeout_ns, struct buf *reply);

/* Send KV_DIGEST or KV_VITALS to the layout's node number @turn, which wraps. Return as above. */
int kv_client_digest(struct kv_client *c, uint32_t turn, struct slice digest, uint64_t timeout_ns);
int kv_client_vitals(struct kv_client *c, uint32_t turn, uint64_t timeout_ns, struct buf *reply);

/* Runs @fn for each index below @n, in a fiber each, and waits for all. Returns the first error. */
typedef int kv_fan_fn(void *ctx, uint32_t index);
int kv_fan_out(uint32_t n, kv_fan_fn *fn, void *ctx);

struct kv_client_stats {
	uint64_t calls, retries, redirects, map_refreshes, reads, execs, cross_group, watches;
	uint64_t sessions_lost;
	uint64_t lease_hits, lease_recalls; /* reads answered from memory; recalls acknowledged */
	uint64_t lease_objects, lease_bytes; /* in memory now */
};
void kv_client_stats_get(const struct kv_client *c, struct kv_client_stats *out);

#endif
