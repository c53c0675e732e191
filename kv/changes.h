/* Queries that the nodes answer page by page: the keys that differ between two snapshots, the names
 * of inodes, and digests (docs/internals/changes.md). They cover the keys of all groups but meta.
 *
 *	kv_pager_init(&p, client, from, to);
 *	while (!p.done && (err = kv_changes_next(&p, base.id, next.id)) == 0)
 *		use(p.items, p.count);
 *	kv_pager_release(&p);
 *
 * Each call is one request, which blocks the fiber and needs no session. Pagers of disjoint ranges
 * may run side by side. After an error the pager has no items, and the call can be repeated.
 * Errors are those of a read, and:
 *   ERR_STALE        a snapshot is gone
 */
#ifndef PAXFS_KV_CHANGES_H
#define PAXFS_KV_CHANGES_H

#include "base/buf.h"
#include "base/key_kind.h"

/* In place of a snapshot's id. */
#define KV_STATE_EMPTY 0u	  /* a store without keys */
#define KV_STATE_LIVE  UINT64_MAX /* the stored state; no query shows its values */

#define KV_CHANGE_VALUE_MAX 512u   /* bytes: a page leaves longer values out */
#define KV_NAMES_INODES_MAX 65536u /* each request carries all of them */

#define KV_FEW_CHANGES_BYTES (32u << 10)

#define KV_KIND_BIT(kind) (1u << ((kind) - 'A'))
/* Locks, mounts and their open files mean nothing at another site. */
#define KV_KINDS_OF_SITE                                                                           \
	(KV_KIND_BIT(FS_KIND_LOCK) | KV_KIND_BIT(FS_KIND_HOLD) | KV_KIND_BIT(FS_KIND_MOUNT) |      \
	 KV_KIND_BIT(FS_KIND_QUEUE))

struct kv_client;

struct kv_page_item {
	struct slice key;
	bool exists;	    /* false: the wanted state lacks the key */
	uint32_t size;	    /* of its value */
	struct slice value; /* empty if left out: then read it with a kv_pinned */
};

/* The digest of a range is the sum of its parts' digests, however the range is cut. It depends on
 * keys, values and the salt, but not on versions. */
struct kv_digest {
	uint64_t sum, keys, bytes;
};

struct kv_pager {
	/* The caller may set these before any call. */
	uint32_t skipped_kinds; /* KV_KIND_BITs. Without blocks, the nodes read much less */
	uint32_t effort;	/* for shorter pages: about the bytes that a node reads. 0: 2 MiB */
	uint32_t page_bytes;	/* a page also ends once its items have this size. 0: no limit */
	bool keys_only;		/* kv_changes_next leaves all values out */

	/* The last page. It may be empty although more follow. */
	struct kv_page_item *items; /* ascending, each key once; they last until the next call */
	uint32_t count;
	struct kv_digest digest; /* of this page: see kv_digest_next */
	struct buf cursor; /* all keys below it are done; at most KEY_SIZE_MAX + 1 bytes */
	bool done;
	uint64_t visited; /* records that the nodes have looked at, for all pages */

	/* private */
	struct kv_client *client;
	struct buf to, reply;
};

/* For the keys of [@from, @to), which it copies; an empty one is no bound. Any key or former cursor
 * may be a bound, also one of another store. */
void kv_pager_init(struct kv_pager *p, struct kv_client *c, struct slice from, struct slice to);
void kv_pager_release(struct kv_pager *p);

/* The keys to put or delete so that the state @have becomes @want, with their values in @want.
 * Either state may be the older one. A key that was rewritten with the same value counts as changed.
 *
 * With a live @have, the call waits while transactions hold locks in the rest of the shard. It
 * misses later writes below the cursor, and changes that the holder of a claim has not sent.
 * A live @want needs `keys_only`, and waits for nothing: call kv_changes_settle first. */
int kv_changes_next(struct kv_pager *p, uint64_t have, uint64_t want);
/* Likewise, but items of more than KV_FEW_CHANGES_BYTES stay at the node, and p->digest.bytes is their
 * size. The cursor passes them, so another pager can fetch that range while this one goes on. */
int kv_changes_scout(struct kv_pager *p, uint64_t have, uint64_t want);

/* Returns when the stored state has each change that a read could see before the call. Like a read
 * of all keys, it ends all claims. With @spares_claims, a claim gives ERR_WOULD_BLOCK instead. */
int kv_changes_settle(struct kv_client *c, bool spares_claims);

/* The dentries of a snapshot that lead to one of @inodes, which ascend strictly. The nodes read all
 * records of the range but blocks. */
int kv_names_next(struct kv_pager *p, uint64_t snapshot, const uint64_t *inodes, uint32_t count);

/* Sets p->digest for the keys from the old cursor to the new one. Choose @salt at random. */
int kv_digest_next(struct kv_pager *p, uint64_t snapshot, uint64_t salt);
/* Likewise, with an item for each key. Its `value` is the record's hash, of 8 bytes. */
int kv_hashes_next(struct kv_pager *p, uint64_t snapshot, uint64_t salt);
/* Adds the digests of all remaining pages to @sum. */
int kv_digest_rest(struct kv_pager *p, uint64_t snapshot, uint64_t salt, struct kv_digest *sum);

#endif
