/* A writer with one batch in flight announces the next one, so that its blocks fill the link while
 * the writer waits (kv/client/README.md, "Pushes"). That changes nothing in the store. */
#ifndef PAXFS_KV_AHEAD_H
#define PAXFS_KV_AHEAD_H

struct kv_ahead;
struct kv_client;
struct txn_mini;

/* A later transaction will write the whole blocks of @m, from the same memory. Those are borrowed
 * until kv_ahead_free, and must not change; the rest of @m is borrowed for the call. Never blocks.
 * The caller owns the result. NULL: @c is NULL, or pushing would gain nothing. */
struct kv_ahead *kv_ahead_new(struct kv_client *c, const struct txn_mini *m);
void kv_ahead_free(struct kv_ahead *a); /* not while that transaction runs; takes NULL */

#endif
