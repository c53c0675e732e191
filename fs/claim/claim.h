/* Changes that return from memory, under claims of their places (README.md). Fiber code. */
#ifndef PAXFS_FS_CLAIM_H
#define PAXFS_FS_CLAIM_H

#include "base/bytes.h"
#include "fs/fs_internal.h"
#include "txn/machine/overlay.h"

#define CLAIMS_MAX	  1024u
#define CLAIM_BURST_NS	  (100 * NS_PER_MS) /* two changes so close bring the first claim */
#define CLAIM_QUIET_NS	  (100 * NS_PER_MS) /* a claim waits so long for the mount's own requests */
#define CLAIM_RETRY_NS	  (100 * NS_PER_MS)
#define CLAIM_REFUSED_NS  (500 * NS_PER_MS) /* no claim after a refusal that will pass */
#define CLAIM_ALONE_NS	  (250 * NS_PER_MS) /* nobody has asked for so long: sharing has ended */
#define CLAIM_STALL_NS	  (250 * NS_PER_MS) /* of a batch in flight: then the queue may grow */
#define CLAIM_SIGNAL_NS	  (5 * NS_PER_S)    /* a write that has happened outlasts a signal */
#define CLAIM_FULL_NS	  (5 * NS_PER_S)    /* a batch without space is repeated so long */
#define CLAIM_BATCH_BYTES (WRITE_SIZE_MAX + WRITE_SIZE_MAX / 4)
#define CLAIM_QUEUE_BYTES (256ull * 1024) /* may wait, beside the throughput of a second */
#define CLAIM_ROOT_FIELDS 4u /* mutations with which a tenant writes its volume's root */
#define CLAIM_BATCH_CUTS  4u /* transactions with unknown ranges: groups read what they delete */
#define CLAIM_TINY_SIZE	  (4ull * BLOCK_SIZE) /* the range of such a file does not count there */
#define CLAIM_REPAID	  4u /* changes that are worth a claim */

static_assert(CLAIM_BATCH_BYTES + 256u * 1024u < COMMAND_SIZE_MAX, "a batch is one request");

struct claim_limits {	       /* tests may change them */
	uint64_t batch_ns;     /* from a batch's first change until it is due */
	uint64_t idle_ns;      /* a claim without a change ends */
	uint64_t wanted_ns;    /* no claim of a place that another client has wanted once */
	uint64_t shared_ns;    /* that pause doubles up to this */
	uint64_t memory_bytes; /* of the overlay, and again of the queue */
	uint64_t margin_bytes; /* with less free space, changes write through */
	uint32_t batch_items;  /* at most TXN_MUTS_MAX */
	uint32_t patch_bytes;  /* a batch has the whole block if more of it has changed */
	uint32_t sync_patches; /* after each sync, so many patches need no fetch */
	uint32_t few_claims;   /* below it, a new directory gets a place of its own */
	uint32_t place_inodes; /* then new directories move on to another place */
	uint32_t late_orphans; /* so many of a removal stay until their lookups expire */
};

enum claim_state { CLAIM_NONE, CLAIM_TAKING, CLAIM_HELD, CLAIM_DRAINING, CLAIM_RELEASING };

struct claim_place {
	struct fs_claims *claims;
	uint16_t number;
	enum claim_state state;
	uint32_t requests;	  /* ordinary ones that are under way, or wait for the release */
	uint32_t fetched, misses; /* of names, under this claim */
	bool loads_page;	  /* a large page of names is under way */
	uint32_t changes;	  /* by programs, likewise */
	uint32_t block_fetches;	  /* that are under way */
	bool ending;		  /* the claim will not be HELD again */
	bool is_shut_out;	  /* the nodes refuse the key, and so the release */
	uint64_t serial;	  /* counts its claims */
	uint64_t counted_serial;  /* the last claim under which the mount has counted the others */
	uint64_t alone_serial;	  /* the last one under which there were none */
	uint64_t batch;		  /* the last one with changes here */
	uint64_t blind_batch;	  /* the last one with blind patches here */
	uint64_t changed_ns;	  /* by a program */
	uint64_t barred_ns;	  /* no claim before */
	uint64_t wanted_ns;	  /* when this claim met another client; 0: it has not */
	uint64_t pause_ns;	  /* the last one for other clients; 0: the place is not shared */
	uint64_t lead_ns;	  /* how far the overlay's clock may be ahead of its group's */
	struct fiber_cond news;	  /* of the state, `requests`, or a lock record */
	LIST_ENTRY(claim_place) link;
};

struct claim_size {
	uint32_t items, cuts, group_count;
	uint32_t groups[TXN_GROUPS_MAX + 1];
	uint64_t bytes;
};

struct claim_batch {
	struct txn_mini m; /* while it is open, only the ranges */
	struct claim_size size;
	uint64_t number, due_ns;
	uint32_t changes; /* by programs */
	TAILQ_ENTRY(claim_batch) link;
	struct kv_ahead *ahead; /* owned, once it is cut; may be NULL */
};

struct claim_queue {
	TAILQ_HEAD(, claim_batch) cut; /* the oldest first */
	struct claim_batch *open;
	const struct claim_batch *flying;
	TAILQ_HEAD(, txn_entry) entries; /* of the open batch; they are `busy` */
	const struct txn_mini *writing;	 /* what the overlay carries out now */
	uint64_t last, landed;		 /* numbers of batches; a dropped one counts as landed */
	uint64_t sent_ns, drops;
	uint64_t rate, rate_ns; /* bytes that have landed in about the second before that time */
	bool sending; /* its fiber exists */
	struct fiber_cond work, progress;
};

struct fs_claims {
	struct txn_executor executor;
	struct txn_executor *store;
	struct fs *fs;
	struct claim_limits limits;
	struct txn_overlay *overlay;
	struct claim_queue queue;
	struct claim_place *places[FS_PLACE_COUNT / 256]; /* owned rows, made on demand */
	LIST_HEAD(, claim_place) all;			  /* with a claim */
	struct fiber_group fibers;
	uint64_t stamp, stamp_ns; /* the store's clock as estimated last, and when */
	uint64_t burst_end_ns;
	uint32_t blind_left; /* of limits.sync_patches */
	bool patches_blindly; /* the transaction that the overlay evaluates now */
	uint16_t root_file; /* place of the newest file made in place 0, until its first change */
	struct {
		uint16_t now, next; /* 0: none */
		uint32_t inodes;
	} home;	      /* of new directories */
	struct {
		uint64_t end_ns, orphans;
	} removal;    /* the present series of deletions (../hold/README.md, "Under a claim") */
	bool stopped; /* no new claims */
	bool failed;  /* changes of programs were dropped */
	bool abandoned;
};

/* Of keep.c. False also for a file with holes, whose record lacks the number of blocks. */
bool fs__attr_decode(struct fs *fs, fs_ino ino, struct slice record, struct fs_attr *a);

/* ---- for the rest of fs/; all do nothing without fs_options.cache_fsync ---- */

void fs__claims_open(struct fs *fs); /* puts its executor into fs->b */
/* Drains for at most @wait_ns (0: no limit) or until an interrupt, and drops the rest. Later
 * changes write through. */
void fs__claims_stop(struct fs *fs, uint64_t wait_ns);
void fs__claims_close(struct fs *fs);	      /* after that; waits for the releases */
void fs__claims_drop(struct fs *fs, int why); /* ends all claims without their batches */
void fs__claim_wanted(void *fs, uint16_t place, bool shared); /* a kv_wanted_fn */
bool fs__claims_queued(const struct fs *fs);		      /* would a drain wait? */
void fs__claims_new(const struct fs *fs, uint64_t number);    /* no key has this number yet */
/* Borrowed until the overlay executes again. NULL: only a transaction can tell. */
const struct txn_entry *fs__claimed_inode(struct fs *fs, fs_ino ino);
/* For a write that has happened: as fs_drain, but never ERR_INTERRUPTED, which invites a retry. */
int fs__claims_sync_write(struct fs *fs);
/* The place for a new inode that would get @usual. */
uint16_t fs__claims_place(const struct fs *fs, uint64_t counter, fs_ino parent, uint32_t mode,
			  uint16_t usual);
/* The backend's `watch` or `keep`, also of a key in a claimed place. The version may change at a
 * release, although the value does not. */
int fs__watch(struct fs *fs, struct slice key, bool keeps, uint64_t version, uint64_t wait_ns,
	      uint64_t *now);

/* ---- within this folder ---- */

static inline uint64_t claim__now(const struct fs_claims *c)
{
	return env_mono_ns(c->fs->b.env);
}

static inline uint64_t claim__deadline(const struct fs_claims *c, uint64_t wait_ns)
{
	return wait_ns ? claim__now(c) + wait_ns : FIBER_NO_DEADLINE;
}

/* Meta's keys count as place 0: nobody claims either. */
static inline uint16_t claim__place_of(struct slice key)
{
	return key.len < 2 || be16_get(key.p) >= FS_PLACE_COUNT ? 0 : be16_get(key.p);
}

/* 0 for meta's keys, and for the range of a whole number. */
static inline uint8_t claim__kind_of(struct slice key)
{
	return key.len < FS_KEY_HEAD || be16_get(key.p) >= FS_PLACE_COUNT ? 0
									  : key.p[FS_KEY_HEAD - 1];
}

static inline bool claim__answers(const struct claim_place *p)
{
	return p->state == CLAIM_HELD || p->state == CLAIM_DRAINING;
}

struct claim_place *claim__place(struct fs_claims *c, uint16_t place); /* lives as long as @c */
bool claim__may_take(struct claim_place *p);
void claim__take(struct claim_place *p);     /* does not wait; the state stays NONE if it cannot */
void claim__end(struct claim_place *p);	     /* does not wait; takes any state */
void claim__give_way(struct claim_place *p); /* the same, for a request of this mount */
void claim__end_all(struct fs_claims *c);
void claim__forget(struct claim_place *p); /* to RELEASING; the open batch has nothing there */
uint64_t claim__clock(struct fs_claims *c);
void claim__saw_stamp(struct fs_claims *c, uint64_t stamp);

struct txn_overlay *claim__overlay_new(struct fs_claims *c);
/* Fetches more than @m needs, if that saves later requests. 1: it has blocked. */
int claim__fetch_ahead(struct fs_claims *c, const struct txn_mini *m);
/* May the blind range @u hold many keys that the overlay lacks? */
bool claim__is_costly(struct fs_claims *c, const struct txn_mut *u);
/* As txn_overlay_step, but long reads of blocks that the overlay lacks pass it by. */
int claim__step(struct fs_claims *c, const struct txn_mini *m, struct txn_result *r);
bool claim__is_blind(void *claims, const struct txn_mut *u);
bool claim__may_patch_blindly(struct fs_claims *c, const struct txn_mini *m);

int claim__sender_start(struct fs_claims *c);
int claim__admit(void *claims, const struct txn_mini *m); /* ERR_LIMIT: no batch holds it */
void claim__changed(void *claims, struct txn_entry *e);
void claim__written(struct fs_claims *c, const struct txn_mini *m, uint64_t stamp, bool by_program);
int claim__wait_for_space(struct fs_claims *c, uint64_t deadline_ns); /* 1: it has blocked */
int claim__await(struct fs_claims *c, uint64_t batch, uint64_t deadline_ns);
/* The same, also without claims. ERR_OUTCOME: `queue.drops` has passed @drops. */
int claim__await_kept(struct fs *fs, uint64_t batch, uint64_t drops);

#endif
