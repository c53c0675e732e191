/* Shared inside kv/client*.c only. */
#ifndef PAXFS_KV_CLIENT_INTERNAL_H
#define PAXFS_KV_CLIENT_INTERNAL_H

#include "base/fiber_group.h"
#include "base/list.h"
#include "kv/client/client_window.h"
#include "kv/client/known.h"
#include "kv/kv.h"
#include "kv/session.h"
#include "kv/wire.h"

/* One attempt waits this long for an answer before another replica is asked; a frozen leader is
 * noticed by its followers in about the same time. Doubles up to the maximum: a request that waits
 * for a lock is resent (idempotently), not failed. */
#define ATTEMPT_NS_MIN	 (300 * NS_PER_MS)
#define ATTEMPT_NS_MAX	 (2 * NS_PER_S)
#define LATE_NS		 (1 * NS_PER_S) /* an answer that may be late is lost when it is so late */
#define WATCH_ROUND_NS	 (5 * NS_PER_S) /* a watch is asked anew: the leader may be frozen */
#define BACKOFF_NS_MIN	 (2 * NS_PER_MS)
#define BACKOFF_NS_MAX	 (100 * NS_PER_MS)
#define NOMEM_TRIES	 4u /* of a call that has no memory for the request or its answer */
#define FRUITLESS_TRIES	 3u /* of a call; then the members of its group may be others by now */
#define REFUSED_TRIES	 3u
#define REFUSED_NS	 (400 * NS_PER_MS) /* a node may lag so long behind a grant */
#define MERGE_TRIES	 4u
#define CANCEL_NS	 (2 * NS_PER_S) /* how long an interrupted write waits for its fate */
#define SPACE_NS	 (1 * NS_PER_S) /* how long a node may take to say what room it has */
#define UNLOCK_NS	 (5 * NS_PER_S) /* how long locks are asked to be given up */
#define SUSPECT_NS	 (250 * NS_PER_MS) /* a node that broke off is not asked again so soon */
#define SILENT_NS	 (100 * NS_PER_MS) /* nor one that was silent while an attempt ran out */
#define DOWN_NS		 (500 * NS_PER_MS) /* added to both while it has no connection: an election */
#define SESSION_RENEW_NS (10 * NS_PER_S) /* at least every so often, */
#define SESSION_RENEWALS 6u /* and so many times within its time */
#define SESSION_RENEWED	 ((struct txn_field){.offset = 0, .width = 8})

struct kv_inflight { /* a write whose reply has not been seen */
	uint64_t sequence;
	TAILQ_ENTRY(kv_inflight) link;
};
TAILQ_HEAD(kv_inflight_list, kv_inflight);

struct kv_leased_read { /* that is under way; all zeros at first */
	struct buf head;
	bool has_range; /* among its wishes; it is then in `range_wishes` */
	uint64_t object; /* of the first range */
	LIST_ENTRY(kv_leased_read) link;
};

struct kv_client {
	struct txn_executor executor;
	struct kv_client_config cfg; /* endpoints and name owned */
	char **endpoints;
	unsigned endpoints_given; /* the others are remembered */
	unsigned endpoint_count, endpoint_next;
	struct kv_layout layout;
	bool has_layout;
	uint64_t version_told; /* the highest of a layout that an answer has named */
	uint32_t number, session_number; /* the highest cluster number met; that of the session */
	uint32_t node_number[NODES_MAX]; /* in each node's last answer */
	bool fetching;		/* a fiber asks for the layout, */
	uint32_t layout_source; /* of this node; 0: of any */
	uint64_t search_ns;	/* the next one does not begin before */
	uint32_t leader[GROUPS_MAX]; /* believed leader, 0 unknown */
	uint32_t round[GROUPS_MAX];  /* next member to try when it is not known */
	bool used[GROUPS_MAX];	     /* groups that may hold replies of this session */
	uint64_t suspect_ns[NODES_MAX]; /* until then others are asked first */
	uint64_t heard_ns[NODES_MAX];	/* when the node answered last, whatever it was */
	uint64_t probe_ns[GROUPS_MAX];	 /* until then no overdue call asks who leads */
	uint32_t hints[GROUPS_MAX];	 /* answers that have named a leader, suspect or not */
	struct kv_window window;
	TAILQ_HEAD(, kv_ahead) aheads; /* announced batches; only the first may be pushed */
	struct env_timer ahead_timer;
	uint64_t refused_ns; /* since when nodes refuse this client, and no call has worked; or 0 */
	uint64_t full_until_ns; /* till then ERR_NOSPACE is final at once */

	uint64_t reservation_waits; /* answers that have said KV_RESERVED */
	uint64_t subscribed_ns; /* when an answer last told of subscribers; or 0 */

	uint64_t max_stale_ns; /* client_stale.c; 0: off */
	uint32_t stale_node;   /* is asked first */

	bool leasing;
	struct kv_lease *leases; /* by group: client_lease.c */
	struct known known;
	LIST_HEAD(, kv_leased_read) range_wishes;
	uint64_t examines_until_ns; /* a program examines the files that it lists */

	struct kv_claims *claims; /* client_claim.c; NULL before the first */
	kv_wanted_fn *wanted_fn;
	void *wanted_ctx;

	uint64_t id; /* session; 0: none yet */
	bool session_lost; /* others closed it; the next one will take its place */
	uint64_t session_ns; /* seen unchanged for so long it is closed */
	uint64_t shortest_ns; /* the least such time of all sessions, as seen last */
	uint64_t confirmed_ns; /* when the last renewal that was done was sent: mono */
	bool renewing; /* a fiber does it */
	uint64_t floor_told; /* the last floor that this client told all groups */
	struct kv_watched *watched; /* sessions of all clients, by id: client_bury.c */
	uint64_t looks, looked_ns;  /* at them, so far; when the last one began */
	bool opening; /* a fiber is opening it */
	uint64_t sequence;
	struct kv_inflight_list inflight; /* ascending */
	bool closing;
	struct fiber_group keeper; /* the keep-alive fiber, or none */
	bool keeper_sleeps;
	struct { /* README.md, "A deferral for locks" */
		bool any, lately; /* locks: now; since the last renewal */
		bool stored;	  /* the record has the deferral, unless this is ... */
		bool unsure;
		uint64_t retry_ns; /* after a failure: no write before this time */
	} locks;
	kv_session_fn *session_fn;
	void *session_ctx;
	struct fiber_group background; /* fibers of this client that nobody waits for, but close */
	struct kv_client_stats stats;
	uint64_t frame_bytes; /* of pushes, by the speed of the last pushed request */
	bool has_pushed; /* a request; until then, it ignores announcements */
};

/* The end of everything this call may wait for; UINT64_MAX: no end. */
uint64_t kv__deadline(const struct kv_client *c);

/* One call to the leader of @group, retried over its replicas until a replica accepts it, with the
 * envelope taken off into @body (a slice of @reply). *unknown is set when an earlier attempt may
 * have been executed although no answer came. Returns the envelope's err for those that retrying
 * cannot mend, else ERR_TIMEOUT, ERR_INTERRUPTED. */
int kv__call_group(struct kv_client *c, uint32_t group, uint8_t type, struct slice request,
		   uint64_t deadline_ns, bool *unknown, struct buf *reply, struct slice *body);

struct kv_call {
	uint32_t group;
	uint8_t type;
	struct slice leased; /* a kv_leased to go before the request, at nodes that know it; or empty */
	struct slice request;
	struct slice rest[2]; /* of the request, for kv__call; may be empty */
	size_t reply_bytes;   /* an estimate; 0: few */
	uint64_t answer_ns;   /* for kv__call_node: the node may hold its answer back for so long */
	bool urgent;	      /* see struct kv_request */
	struct kv_blocks *ahead; /* from kv__ahead_take; may be NULL */
};
int kv__call(struct kv_client *c, const struct kv_call *call, uint64_t deadline_ns, bool *unknown,
	     struct buf *reply, struct slice *body); /* as kv__call_group */
/* One attempt, at @node. Returns a transport error, or the envelope's. */
int kv__call_node(struct kv_client *c, const struct kv_call *call, uint32_t node, uint64_t deadline_ns,
		  struct buf *reply, struct slice *body);
/* One attempt, at @node, whose answer does not matter. */
void kv__call_once(struct kv_client *c, const struct kv_call *call, uint32_t node, uint64_t timeout_ns);

/* As kv__call_group, for a call that the node answers late, after @answer_ns at most.
 * Its ERR_TIMEOUT is final, and comes from the leader. */
int kv__call_group_late(struct kv_client *c, uint32_t group, uint8_t type, struct slice request,
			uint64_t answer_ns, uint64_t deadline_ns, struct buf *reply,
			struct slice *body);

void kv__set_endpoints(struct kv_client *c, const char *list); /* adds the remembered ones */
int kv__layout_fetch_first(struct kv_client *c, uint64_t deadline_ns, struct msg *m);

/* Notes the cluster number in @version. False: a rescue has given up whoever says so. */
bool kv__layout_meet(struct kv_client *c, uint64_t version);

/* Adopts the layout of the node at @address, if that is newer. Waits ATTEMPT_NS_MIN at most. */
int kv__layout_fetch(struct kv_client *c, const char *address);

/* Asks @node for its layout, or with 0 the next of all known nodes. Does not block. */
void kv__layout_fetch_soon(struct kv_client *c, uint32_t node);

/* Waits a little, doubling *backoff; ERR_TIMEOUT past the deadline, ERR_INTERRUPTED. */
int kv__pause(struct kv_client *c, uint64_t *backoff_ns, uint64_t deadline_ns);
/* After ERR_NOSPACE. 0: it has waited, and another try may work. *since_ns: of the call, 0 at first. */
int kv__space_pause(struct kv_client *c, uint64_t *since_ns, uint64_t deadline_ns);
void kv__space_note_delete(struct kv_client *c);

int kv__exec(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r);

/* As client @client: the session that is being opened, or 0, anonymously: a mini-transaction of one
 * group that may run twice. */
int kv__exec_as(struct kv_client *c, const struct txn_mini *m, uint64_t client, uint64_t deadline_ns,
		struct txn_result *r);

/* Cuts @m by the present layout; the part of the group of @home, if given, goes first. Does not
 * block. ERR_INVAL when there is no such part. */
int kv__split(struct kv_client *c, const struct txn_mini *m, struct slice home,
	      struct txn_part *parts, uint32_t *n);

struct kv_write { /* a request that is logged */
	struct kv_client *c;
	const struct txn_mini *m;
	struct txn_part *parts; /* parts[0]: the home key's group */
	uint32_t part_count;
	uint64_t client; /* 0: anonymous */
	struct slice home;
	uint64_t age, deadline_ns;
	bool lock_only;
	uint64_t lock;

	uint64_t sequence; /* out: of the last try */
	bool unknown;	   /* out: an earlier attempt at it may have been executed */
	bool undecided;	   /* out: it failed, and may be executed yet */
};
/* One try under a sequence of its own, with retries at every replica. Its result is merged into @r. */
int kv__write_once(struct kv_write *w, struct txn_result *r);

uint64_t kv__mark(const struct kv_client *c); /* all replies up to this sequence have come */
bool kv__worth_another_try(int status);
/* After ERR_WRONG_SHARD under the layout @version. */
int kv__map_was_stale(struct kv_client *c, uint64_t version, uint64_t *backoff_ns,
		      uint64_t deadline_ns);

struct slice kv__home_of(const struct txn_mini *m); /* the key whose group coordinates @m */

/* ---- client_ahead.c: none of these blocks ---- */
uint32_t kv__frame_blocks(const struct kv_client *c); /* for a push at the present throughput */
void kv__note_pushed(struct kv_client *c, size_t bytes, uint64_t took_ns); /* after a request */
void kv__ahead_soon(struct kv_client *c); /* pushes the first announced batch, if there is space */
/* The announced blocks of @m, only once; or NULL. Borrowed while @m runs. */
struct kv_blocks *kv__ahead_take(struct kv_client *c, const struct txn_mini *m);
void kv__ahead_release(struct kv_client *c);

/* ---- client_read.c ---- */
size_t kv__reply_bytes(const struct kv_client *c, const struct txn_mini *m, uint32_t group);
/* Has @r a provisional version, which @m cannot use? */
bool kv__lacks_versions(const struct txn_mini *m, const struct txn_result *r);
/* @starved: set when too many rounds did not agree, and then @r is no answer. */
int kv__read(struct kv_client *c, const struct txn_mini *m, struct txn_part *parts, uint32_t n,
	     uint64_t deadline_ns, bool *starved, struct txn_result *r);

/* ---- client_stale.c ---- */
/* Asks each member once at most. False: none has answered @m, and @r is no result. */
bool kv__read_stale(struct kv_client *c, const struct txn_mini *m, const struct txn_part *parts,
		    uint32_t count, uint64_t deadline_ns, struct txn_result *r);

/* ---- client_lease.c: none of these blocks ---- */
void kv__lease_open(struct kv_client *c);
void kv__lease_leave(struct kv_client *c);
void kv__lease_forget(struct kv_client *c); /* all leases, and all that it knows under them */
/* True: @m only reads, and @r is its result, from memory. */
bool kv__lease_answer(struct kv_client *c, const struct txn_mini *m, struct txn_result *r);
/* Fill the head with the kv_leased for a request to @group, or leave it empty. Before a write, the
 * client forgets what that may change. */
void kv__lease_for_read(struct kv_client *c, uint32_t group, const struct txn_mini *m,
			struct kv_leased_read *read);
void kv__lease_for_write(struct kv_client *c, const struct txn_part *parts, uint32_t part_count,
			 const struct txn_mini *m, struct buf *head); /* to the group of parts[0] */

/* ---- client_wish.c ---- */
/* Appends the wishes that go with the reads of @m. False: none of them can be leased. */
bool kv__wishes(struct kv_client *c, uint32_t group, const struct txn_mini *m,
		struct kv_leased_read *read, struct buf *out);
void kv__leased_read_release(struct kv_leased_read *read);

/* ---- client_commit.c: see struct txn_executor ---- */
int kv__commit(struct txn_executor *x, const struct txn_large *l, struct txn_result *r);

/* ---- client_claim.c: see struct txn_executor ---- */
int kv__claim(struct txn_executor *x, struct txn_claim *k);
int kv__release(struct txn_executor *x, const struct txn_claim *k);
bool kv__claims_trusted(const struct kv_client *c); /* can nobody else have their places yet? */
/* 0: the session was alive when this began, or it is known to be lost. */
int kv__claims_confirm(struct kv_client *c, uint64_t deadline_ns);
bool kv__claim_is_wanted(const struct kv_write *w); /* any, in the groups of its last try */
uint64_t kv__claim_of(const struct kv_client *c, struct slice key); /* its sequence; 0: none is held */

/* ---- client_reserve.c ---- */
struct kv_reserve_call;
/* @answer: what follows the tag; may be NULL. ERR_LEVEL: the node knows no such calls. */
int kv__reserve_call(struct kv_client *c, uint32_t group, const struct kv_reserve_call *q,
		     uint64_t deadline_ns, struct buf *answer);
/* After ERR_ABORTED: waits while reservations in @groups delay this client's write of @age. */
void kv__await_reservations(struct kv_client *c, const uint32_t *groups, uint32_t count, uint64_t age,
			    uint64_t *deadline_ns);

/* ---- client_lock.c: see struct txn_executor ---- */
int kv__lock(struct txn_executor *x, const struct txn_mini *m, struct txn_lock *lock);
int kv__exec_locked(struct txn_executor *x, const struct txn_mini *m, const struct txn_lock *lock,
		    struct txn_result *r);
void kv__unlock(struct txn_executor *x, const struct txn_lock *lock);

/* ---- fibers: client_fan.c, client.c ---- */

/* A fiber that nobody waits for but kv_client_close. ERR_NOMEM. */
int kv__background_start(struct kv_client *c, fiber_fn *fn, void *arg);

/* ---- sessions: client_session.c ---- */
/* Opens the session if there is none, or if it was lost. */
int kv__session_open(struct kv_client *c, uint64_t deadline_ns);
/* Before a call that writes: ERR_SESSION when another session than the present one, which was lost, has
 * taken its place. */
int kv__session_for_call(struct kv_client *c, uint64_t deadline_ns);
/* 0: at this moment nobody has closed the session for its silence, or it is another one by now. */
int kv__session_confirm(struct kv_client *c, uint64_t deadline_ns);
void kv__session_refused(struct kv_client *c, uint64_t client); /* by a group: it is closed */
/* Takes over @id, which another process has opened under the cluster number @number. */
void kv__session_continue(struct kv_client *c, uint64_t id, uint32_t number);
void kv__session_close(struct kv_client *c);
/* CLOSE of @id: in meta first, then in @groups. */
int kv__session_end(struct kv_client *c, uint64_t id, const uint32_t *groups, uint32_t n,
		    uint64_t deadline_ns);
int kv__session_delete(struct kv_client *c, uint64_t id, uint64_t renewed);
/* A command to meta, then to @groups. */
int kv__tell_all(struct kv_client *c, struct slice command, const uint32_t *groups, uint32_t n,
		 uint64_t deadline_ns);
/* Groups other than meta: all of them, or only those in @used. */
uint32_t kv__list_groups(const struct kv_client *c, const bool *used, uint32_t *out);

/* ---- client_bury.c ---- */
uint64_t kv__look_period(const struct kv_client *c);
void kv__bury_dead(struct kv_client *c); /* unless the nodes do it */
void kv__bury_release(struct kv_client *c);

#endif
