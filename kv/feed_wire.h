/* The feed of changes (docs/internals/watchers.md): the bodies of its calls. Pure.
 *
 * A call is a KV_WATCH whose body begins with KV_FEED_TAG.
 *
 *   KV_FEED_POLL     -> is_reset | cursor | {kind | key}*
 *   KV_FEED_FOLLOW   -> the group's leader, once it is another one than `leader`
 *   KV_FEED_NOTICES  -> no body
 */
#ifndef PAXFS_KV_FEED_WIRE_H
#define PAXFS_KV_FEED_WIRE_H

#include "base/codec.h"
#include "base/limits.h"

#define KV_FEED_TAG	    0xc1u /* no value of base/codec.h begins with it */
#define KV_FEED_WAIT_NS	    (20 * NS_PER_S) /* then the node answers a parked call */
#define KV_FEED_BITS	    1024u
#define KV_FEED_NOTICES_MAX 4096u /* of one call */

/* In place of the leader in the envelope of a success: somebody subscribes to the group. */
#define KV_FEED_SUBSCRIBED (NODES_MAX - 1)

enum kv_hint_kind { /* a hint about an inode or a name; all but the first are notices */
	KV_HINT_WRITTEN,
	KV_HINT_OPEN,	/* a mount still has the file open for writing */
	KV_HINT_DONE,	/* a command or a commit has made its change */
	KV_HINT_CLOSED, /* a mount has closed a descriptor that could write */
};

struct kv_feed_filter { /* a set of places, and all that are equal to one modulo KV_FEED_BITS */
	uint8_t bits[KV_FEED_BITS / 8];
};
bool kv_feed_filter_has(const struct kv_feed_filter *f, struct slice key);
void kv_feed_filter_add(struct kv_feed_filter *f, struct slice key);
bool kv_feed_filters_meet(const struct kv_feed_filter *a, const struct kv_feed_filter *b);

struct kv_feed_cursor {
	uint64_t slot;		 /* the subscriber knows of all writes up to it */
	uint64_t ballot, serial; /* and of this leader's notices up to there; ballot 0: no cursor */
};

enum kv_feed_op { KV_FEED_POLL, KV_FEED_FOLLOW, KV_FEED_NOTICES };

struct kv_feed_request {
	enum kv_feed_op op;
	uint64_t subscriber; /* random; a call replaces its earlier one of the same kind */
	struct kv_feed_cursor cursor;
	struct kv_feed_filter filter;
	bool waits;	      /* the poll does, until it has a hint */
	uint32_t leader;      /* of KV_FEED_FOLLOW */
	uint32_t volume;      /* the poll wants only its hints; 0: all */
	struct slice notices; /* {kind | key}* */
};

static inline bool kv_feed_is_request(struct slice body)
{
	return body.len > 0 && body.p[0] == KV_FEED_TAG;
}

void kv_feed_request_encode(struct buf *out, const struct kv_feed_request *q);
int kv_feed_request_decode(struct slice in, struct kv_feed_request *out); /* ERR_PROTO */

void kv_feed_cursor_encode(struct buf *out, const struct kv_feed_cursor *c);
struct kv_feed_cursor kv_feed_cursor_decode(struct dec *d);

bool kv_hint_is_about(struct slice key); /* the key of an inode or a name */
void kv_hint_encode(struct buf *out, enum kv_hint_kind kind, struct slice key);
/* False at the end, or after an error of @d. @key points into the input. */
bool kv_hint_next(struct dec *d, enum kv_hint_kind *kind, struct slice *key);

#endif
