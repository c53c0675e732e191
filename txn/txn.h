/* Transactions as clients see them: mini-transactions, their results, their wire form.
 *
 * A mini-transaction (Aguilera et al., "Sinfonia", SOSP 2007, section 2) is a list of conditions,
 * reads and mutations over any keys of any groups, checked and applied atomically: if every
 * condition holds, all reads are done, then all mutations; else nothing, and the result names the
 * first condition that failed with the current value. Mutations of one key apply in list order,
 * each seeing the one before. Reads see the state before the mutations. See machine/README.md.
 */
#ifndef PAXFS_TXN_TXN_H
#define PAXFS_TXN_TXN_H

#include <stdint.h>

#include "base/buf.h"
#include "base/codec.h"
#include "base/key_kind.h"
#include "base/limits.h"

/* Stored keys have the shape place(2) | number(8) | kind(1) | rest; transactions need to know only
 * that, for references. place = bits 62-48 of the number for most kinds. */
#define TXN_PLACES	   0x8000u /* of data; this one and all above are meta's */
#define TXN_KEY_HEAD	   11u /* bytes before the rest */

static inline bool txn_key_is_block(struct slice key)
{
	return key_kind(key) == FS_KIND_BLOCK;
}

/* A fixed-width little-endian field of a record. */
struct txn_field {
	uint16_t offset; /* bytes into the value */
	uint16_t width;	 /* 1, 2, 4 or 8 for ADD and MAX; 8 for TOUCH; any for SET and FIELD */
	bool commutes;	 /* FIELD only: ADD, MAX or TOUCH may change this field: the lock is S, not E */
};

enum txn_cond_kind {
	TXN_EXISTS = 1,
	TXN_ABSENT,
	TXN_VERSION,	 /* version == number (0 means absent) */
	TXN_FIELD,	 /* the field's bytes == value */
	TXN_FIELD_MIN,	 /* the field, unsigned, >= number (nlink > 0) */
	TXN_RANGE_EMPTY, /* [key, to) */
	TXN_RANGE_SAME,	 /* [key, to): count keys whose txn_range_hash is number */
};

struct txn_cond {
	enum txn_cond_kind kind;
	struct slice key, to;
	struct txn_field field;
	uint64_t number;
	uint32_t count;
	struct slice value;
};

enum txn_read_kind {
	TXN_GET = 1,
	TXN_GET_REF, /* the key is made from an 8-byte little-endian number at `offset` in the value
		      * that read `from` returned: place(number) | number | ref_kind | suffix.
		      * `from` must be an earlier read of the same mini-transaction. Absent when
		      * that one is absent; status ERR_ELSEWHERE when another group owns the key. */
	TXN_SCAN,    /* [key, to), at most `limit` items and about REPLY_SIZE_MAX / 2 bytes */
	TXN_SCAN_REF,  /* as SCAN, and for each item the record that the number at `offset` in its
			* value refers to (ref_kind, suffix), if this group owns it */
	TXN_SCAN_KEYS, /* as SCAN, but the items have no values: for ranges of large ones. The store
			* may read them all the same: ends after about TXN_SCAN_PASSED_MAX bytes of
			* them */
};

/* As the limit of a SCAN without mutations: TXN_SCAN_ITEMS_MAX items, and the store may *outline*
 * its blocks. Such an item has this version, and its value is the block's length, 4 bytes
 * little-endian. */
#define TXN_SCAN_OUTLINES   0x80001000u
#define TXN_VERSION_OUTLINE UINT64_MAX

/* Of an inode that was read ahead (machine/README.md). No condition matches it. */
#define TXN_VERSION_PROVISIONAL 1u

struct txn_read {
	enum txn_read_kind kind;
	struct slice key, to;
	uint32_t limit;
	uint32_t from;
	uint16_t offset;
	uint8_t ref_kind;
	struct slice suffix;
};

enum txn_mut_kind {
	TXN_PUT = 1,
	TXN_DELETE, /* absent is fine */
	TXN_DELETE_RANGE, /* [key, to), at most TXN_SCAN_ITEMS_MAX keys in one go: the rest stays, the
			   * result's number (see txn_result.numbers) is how many were deleted */
	TXN_PATCH,  /* write value at `number` bytes in; absent starts from zeros; extends */
	TXN_CUT,    /* shorten the value to `number` bytes if it is longer; absent is fine */
	TXN_OR,	    /* bitwise OR value into the record at offset 0, extending (stripe bitmaps) */
	TXN_ADD,    /* field += number (two's complement); result returned only if want_result */
	TXN_MAX,    /* field = max(field, number), unsigned */
	TXN_SET,    /* field = value */
	TXN_TOUCH,  /* an automatic time, in an 8-byte field: max(field, min(stamp, number)); but a
		     * field beyond the group's clock has been set by hand, and gives way
		     * (machine/README.md, "Time") */
	TXN_REVERT, /* in a standby: the key gets back the value that the group's newest pin sees, if
		     * any. It runs after all other mutations. Below level 7: ERR_PROTO */
	TXN_LOSE,   /* a PUT of a whole block that a salvage has given up; no client sends it. It stores
		     * a lost block, whose last slot (be64) begins the value. Needs level 9 */
};

struct txn_mut {
	enum txn_mut_kind kind;
	struct slice key, to;
	struct txn_field field;
	uint64_t number;
	bool now;	  /* SET (8-byte field): the operand is the execution stamp, ns; MAX too, but
			   * only in entries that older versions have logged */
	bool want_result; /* ADD: return the new value (takes X instead of I) */
	struct slice value;
};

/* Why a caller writes. An executor that queues changes orders them by it; it is never sent. */
enum txn_purpose {
	TXN_FOR_PROGRAM,   /* the default: a change that a program has asked for */
	TXN_FOR_REAPING,   /* it deletes garbage, or leads others to do so */
	TXN_FOR_RECORDS,   /* of locks and mounts */
	TXN_FOR_UNORDERED, /* access times and inode numbers, which may overtake other writes */
};

/* Lists of a mini-transaction. All slices passed to the add functions are copied into the arena,
 * except by txn_put_ref / txn_patch_ref, whose value must live until the execution returns. Adding
 * beyond TXN_*_MAX or without memory sets `err`, which the executor returns. */
struct txn_arena_chunk;
struct txn_mini {
	struct txn_cond *conds;
	struct txn_read *reads;
	struct txn_mut *muts;
	uint32_t cond_count, cond_cap, read_count, read_cap, mut_count, mut_cap;
	struct txn_arena_chunk *arena;
	int err;
	enum txn_purpose purpose; /* until the next reset */
	bool large; /* for txn_executor.commit: conditions and mutations beyond TXN_*_MAX */
	bool no_deadline; /* for txn_executor.exec: the client's timeout does not apply */
	bool keeps_interrupt; /* the fiber stays interrupted even if exec returns the store's answer */
	bool direct;	  /* the store itself must answer, not the memory of a claim's holder */
	bool takes_provisional; /* the caller uses no version of an inode; until the next reset */
	bool settled;	  /* for the executor of kv/feed.h: the read waits for locks */
	/* Not 0: a prefetch that expects a reply of this size, and leases only what it reads. */
	uint32_t prefetch_bytes;
	/* Its place in lines: the time of its first try, or a ticket (kv/reserve_wire.h); 0: now. A
	 * reset keeps it. */
	uint64_t age;
	/* Not 0: it runs under the claims of this session, which must cover all its keys. */
	uint64_t claimant;
	uint64_t stamp_floor; /* with a claimant: its stamp, and so each version, is above this */
};

void txn_mini_init(struct txn_mini *m); /* allocates nothing */
void txn_mini_reset(struct txn_mini *m); /* empties, keeps some memory */
void txn_mini_release(struct txn_mini *m);

/* Conditions: each returns its index. */
uint32_t txn_if_exists(struct txn_mini *m, struct slice key);
uint32_t txn_if_absent(struct txn_mini *m, struct slice key);
uint32_t txn_if_version(struct txn_mini *m, struct slice key, uint64_t version);
uint32_t txn_if_field(struct txn_mini *m, struct slice key, struct txn_field f, struct slice value);
uint32_t txn_if_field_u64(struct txn_mini *m, struct slice key, struct txn_field f, uint64_t value);
uint32_t txn_if_field_min(struct txn_mini *m, struct slice key, struct txn_field f, uint64_t min);
uint32_t txn_if_range_empty(struct txn_mini *m, struct slice from, struct slice to);
uint32_t txn_if_range_same(struct txn_mini *m, struct slice from, struct slice to, uint32_t count,
			   uint64_t hash);
/* Reads: each returns its index. */
uint32_t txn_get(struct txn_mini *m, struct slice key);
uint32_t txn_get_ref(struct txn_mini *m, uint32_t from, uint16_t offset, uint8_t kind,
		     struct slice suffix);
uint32_t txn_scan(struct txn_mini *m, struct slice from, struct slice to, uint32_t limit);
uint32_t txn_scan_keys(struct txn_mini *m, struct slice from, struct slice to, uint32_t limit);
uint32_t txn_scan_ref(struct txn_mini *m, struct slice from, struct slice to, uint32_t limit,
		      uint16_t offset, uint8_t kind, struct slice suffix);
/* Mutations: each returns its index. */
uint32_t txn_put(struct txn_mini *m, struct slice key, struct slice value);
uint32_t txn_put_ref(struct txn_mini *m, struct slice key, struct slice value);
/* As txn_put, for a small record that a full store must take, too: of sessions, mounts, locks. It
 * deletes first, and small requests that delete draw on what servers keep for them. Two mutations. */
uint32_t txn_put_always(struct txn_mini *m, struct slice key, struct slice value);
uint32_t txn_delete(struct txn_mini *m, struct slice key);
uint32_t txn_delete_range(struct txn_mini *m, struct slice from, struct slice to);
uint32_t txn_patch(struct txn_mini *m, struct slice key, uint64_t offset, struct slice value);
uint32_t txn_patch_ref(struct txn_mini *m, struct slice key, uint64_t offset, struct slice value);
uint32_t txn_revert(struct txn_mini *m, struct slice key);
uint32_t txn_cut(struct txn_mini *m, struct slice key, uint64_t size);
uint32_t txn_or(struct txn_mini *m, struct slice key, struct slice bits);
uint32_t txn_add(struct txn_mini *m, struct slice key, struct txn_field f, int64_t n,
		 bool want_result);
uint32_t txn_max(struct txn_mini *m, struct slice key, struct txn_field f, uint64_t n);
uint32_t txn_touch(struct txn_mini *m, struct slice key, struct txn_field f); /* now: the stamp */
uint32_t txn_touch_at(struct txn_mini *m, struct slice key, struct txn_field f, uint64_t ns);
uint32_t txn_set(struct txn_mini *m, struct slice key, struct txn_field f, struct slice value);
uint32_t txn_set_u64(struct txn_mini *m, struct slice key, struct txn_field f, uint64_t value);
uint32_t txn_set_now(struct txn_mini *m, struct slice key, struct txn_field f);

/* Replaces @key by the one that the reference in @value names. False: none, or @key has failed. */
bool txn_ref_key(const struct txn_read *r, struct slice value, struct buf *key);
uint32_t txn_scan_limit(const struct txn_read *r); /* items that it returns at most */
/* Is it a txn_touch_at? That tells of a past moment, and clients with leases may see it late. */
bool txn_mut_is_late(const struct txn_mut *u);

/* ---- results ---- */

struct txn_value {
	int status; /* 0, ERR_NOT_FOUND, ERR_ELSEWHERE (references), ERR_CORRUPT */
	uint64_t version;
	struct slice value; /* borrowed from the result */
};

struct txn_item { /* of a scan */
	struct slice key;
	uint64_t version;
	struct slice value;
	struct txn_value ref; /* SCAN_REF; else status ERR_NOT_FOUND */
};

struct txn_read_result {
	struct txn_value value; /* GET, GET_REF */
	struct txn_item *items; /* SCAN */
	uint32_t item_count;
	/* The range has further keys: go on behind the last item. If a live range spans objects,
	 * that item may have version 0. It is no record then, and says how far the scan has come. */
	bool more;
};

struct txn_result {
	int status;	       /* 0, ERR_CONDITION, ERR_ABSENT_RECORD, ERR_BAD_FIELD, ERR_NOSPACE,
				* ERR_ABORTED, ERR_DEADLOCK, ERR_BUSY, ERR_WRONG_SHARD, ... */
	uint32_t failed;       /* index of the condition (ERR_CONDITION) or mutation that failed */
	struct txn_value current; /* of the failed condition's key */
	uint64_t stamp;	       /* commit timestamp, ns; 0 if nothing was written */
	struct txn_read_result *reads; /* read_count of the mini-transaction, in its order */
	uint32_t read_count;
	uint64_t *numbers;     /* per mutation: ADD with want_result, DELETE_RANGE; else 0 */
	uint32_t mut_count;
	struct buf bytes;      /* what the slices point into; owned */
};

void txn_result_init(struct txn_result *r);
void txn_result_release(struct txn_result *r);

/* Order-dependent hash over (key, version) pairs for RANGE_SAME; start with 0. */
uint64_t txn_range_hash(uint64_t h, struct slice key, uint64_t version);

/* ---- reading from a copy ---- */

typedef bool txn_view_fn(void *ctx, struct slice key, const struct txn_value *v); /* false: stop */

struct txn_view { /* a part of the store, at one moment. Both return false for what it lacks */
	/* @referrer: the key whose value led to @key, or empty; *out is borrowed from the view */
	bool (*get)(struct txn_view *v, struct slice key, struct slice referrer,
		    struct txn_value *out);
	bool (*scan)(struct txn_view *v, struct slice from, struct slice to, txn_view_fn *fn,
		     void *ctx);
};

/* True: @m has only reads, @view has all that they need, and @r is their result. */
bool txn_view_read(struct txn_view *view, const struct txn_mini *m, struct txn_result *r);

/* ---- splitting and wire form ---- */

/* The part of a mini-transaction that concerns one group; items keep their index in the whole. */
typedef int txn_route_fn(void *ctx, struct slice key, struct slice to, uint32_t *group);

struct txn_part {
	uint32_t group;
	struct buf body; /* encoded; owned */
	bool writes;
};

/* Cuts @m by group (ranges must not cross groups: the router answers ERR_ELSEWHERE for that and the
 * caller splits the scan). GET_REF and SCAN_REF go with the read they refer to. @parts: room for
 * TXN_GROUPS_MAX; ERR_TOO_BIG when more groups or a part above COMMAND_SIZE_MAX. */
int txn_split(const struct txn_mini *m, txn_route_fn *route, void *ctx, struct txn_part *parts,
	      uint32_t *part_count);
void txn_parts_release(struct txn_part *parts, uint32_t count);

/* Results of parts, as encoded by the state machine, are merged back into one. */
void txn_result_prepare(struct txn_result *r, const struct txn_mini *m);
int txn_result_merge(struct txn_result *r, struct slice part_reply); /* ERR_PROTO, ERR_NOMEM */

/* ---- who executes ---- */

/* Anything that executes mini-transactions for fiber code: the routing client of kv/, or a test's
 * in-memory one. exec blocks the fiber and retries what can be retried (leader changes, stale maps,
 * deadlock aborts) with exactly-once effect. Returns r->status, or ERR_TIMEOUT, ERR_INTERRUPTED (then
 * the effect is unknown only if it wrote), ERR_SESSION (the session had ended: no effect, and the next
 * call goes under a new one), ERR_OUTCOME (it ended meanwhile: the effect is unknown), ERR_UNREACHABLE,
 * ERR_TOO_BIG. */
struct txn_lock { /* a lock transaction, named by its executor */
	uint64_t session; /* whose it is, where there are sessions */
	uint64_t sequence;
	uint32_t home_len;
	uint8_t home[KEY_SIZE_MAX]; /* its home key */
};

/* A transaction of any size and any number of groups: conditions and mutations, no reads. No mutation
 * wants a result, a range has at most TXN_SCAN_ITEMS_MAX keys, and no DELETE_RANGE overlaps another
 * mutation. Items may come in any order of keys; the mutations of one key apply in list order. */
struct txn_large {
	const struct txn_mini *m;
	/* The mutations from this index on are of keys that many others read. They are locked
	 * last, with the conditions on those keys, and carried out first. */
	uint32_t hot;
	/* @done of @total steps; on the loop's thread, and must not block. May be NULL. */
	void (*progress)(void *ctx, uint64_t done, uint64_t total);
	void *ctx;
	/* Conditions that take no locks. While all items of @m but the hot ones hold theirs,
	 * `check` is called until it has raised *@done from 0 to `check_count`. Each call sends its
	 * reads at once, of no key that @m changes. An error cancels the commit. Checks need level
	 * 3, and an @m that is not empty. */
	uint32_t check_count;
	int (*check)(const struct txn_large *l, uint32_t *done);
};

/* A claim gives one session all keys of one place, until it is released or the session is closed.
 * Only mini-transactions with that `claimant` pass it, and none of them ends it. They fail with
 * ERR_SESSION once the session has ended, and with ERR_STALE if a key lies in no claim of it. All
 * others wait, also those of the same session, and the holder hears that the claim is wanted. A
 * reference that crosses the border of a claimed place gives ERR_ELSEWHERE. */
struct txn_claim {
	uint16_t place;		    /* 1 to TXN_PLACES - 1 */
	uint64_t session, sequence; /* name it; sequence 0: there is nothing to release */
	uint64_t stamp;		    /* the group's clock: no version in the place is above it */
};

struct txn_executor {
	int (*exec)(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r);

	/* As exec; a transaction that exec can take goes as one request. It returns when all groups have
	 * carried it out. @r gets status, failed and stamp. These errors say that it had no effect, and
	 * never will: ERR_CONDITION, ERR_ABSENT_RECORD, ERR_NOSPACE, ERR_SESSION, ERR_ACCESS, ERR_NOMEM,
	 * ERR_CANCELED (interrupted, or too slow), ERR_LIMIT (TXN_LARGE_BYTES_MAX), ERR_LEVEL. After any
	 * other error the outcome is unknown. Only an executor without views may leave it NULL. */
	int (*commit)(struct txn_executor *x, const struct txn_large *l, struct txn_result *r);

	/* Claims c->place, and fills in the rest of @c. After any error, a sequence other than 0 says
	 * that the claim may exist and needs a release. It does not wait long for other clients.
	 * ERR_BUSY: another client has claimed the place, or watches a key there. ERR_ABORTED: locks,
	 * a snapshot or a move are in the way. ERR_LEVEL, and errors of exec. NULL: no claims. */
	int (*claim)(struct txn_executor *x, struct txn_claim *c);
	/* 0: the claim has ended, or its session has. Has no deadline, and works on a full store.
	 * After an error, call it again. */
	int (*release)(struct txn_executor *x, const struct txn_claim *c);

	/* The rest is for lock transactions; NULL if the executor has none. */

	/* Takes the locks that @m would need, checking and changing nothing (tsm_request.lock_only;
	 * home key: the first mutation's, else the first read's). Blocks; retries as exec does. */
	int (*lock)(struct txn_executor *x, const struct txn_mini *m, struct txn_lock *lock);
	/* As exec, under these locks (tsm_request.lock), with the lock's home key as home key (@m
	 * reads it, so that its group has a part). Always as a request, never as a local read. The
	 * locks end with it, unless it returns before it was decided. */
	int (*exec_locked)(struct txn_executor *x, const struct txn_mini *m,
			   const struct txn_lock *lock, struct txn_result *r);
	/* Gives them up (CANCEL of the lock transaction); does not wait. */
	void (*unlock)(struct txn_executor *x, const struct txn_lock *lock);
};

static inline int txn_exec(struct txn_executor *x, const struct txn_mini *m, struct txn_result *r)
{
	return x->exec(x, m, r);
}

/* As the limit of a SCAN_KEYS without mutations: TXN_SCAN_ITEMS_MAX keys, and the store may send a
 * *tally* instead. That is one item with the last key and TXN_VERSION_OUTLINE. Its value is the
 * number of keys, 4 bytes little-endian. Snapshots send the keys. */
#define TXN_SCAN_TALLY 0x80001001u

#endif
