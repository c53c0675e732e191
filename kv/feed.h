/* A subscription to the changes of inodes and names (docs/internals/watchers.md).
 *
 * The subscriber reads through the feed's executor. If such a read has missed a write of an inode or
 * a name in a place that it has touched, a hint of that key or a reset follows. The reads take no
 * lease, pass all claims, and wait for the store until they are interrupted.
 */
#ifndef PAXFS_KV_FEED_H
#define PAXFS_KV_FEED_H

#include "kv/feed_wire.h"
#include "txn/txn.h"

struct kv_client;
struct kv_feed;

struct kv_feed_listener { /* neither function may block */
	/* It may be about any place, and may come twice. @key is borrowed. */
	void (*hint)(void *ctx, enum kv_hint_kind kind, struct slice key);
	void (*reset)(void *ctx); /* hints were lost */
	void *ctx;
	uint32_t volume; /* the only one whose keys it may hear of; or 0 */
};

struct kv_feed *kv_feed_open(struct kv_client *c, const struct kv_feed_listener *l); /* copies @l */
void kv_feed_close(struct kv_feed *f); /* from a fiber, after the last read; before the client */

/* Only for reads without references. Each group answers from a state of its own. A read ignores
 * locks, unless it is `settled`: then it waits for them, for about a second at most. */
struct txn_executor *kv_feed_executor(struct kv_feed *f);

/* Returns when the listener has a hint for each name that a transaction writes, if an earlier read
 * has seen any part of that transaction. ERR_INTERRUPTED, errors of a read. */
int kv_feed_sync(struct kv_feed *f);

/* ---- for writers ---- */

bool kv_client_has_subscribers(const struct kv_client *c); /* a recent answer has said so */
/* Passes @notices, a list of kv_hint_encode, to the subscribers. They may get lost. Blocks. */
void kv_client_notify(struct kv_client *c, struct slice notices);

#endif
