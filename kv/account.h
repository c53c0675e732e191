/* A node's account of space, as it tells it to others (kv/space/README.md). */
#ifndef PAXFS_KV_ACCOUNT_H
#define PAXFS_KV_ACCOUNT_H

#include "base/codec.h"
#include "base/limits.h"

#define KV_ACCOUNT_BYTES_MAX (UINT64_MAX / 8) /* sums of a few figures do not wrap */

enum kv_need {			/* of space */
	       KV_NEED_NEW,	/* new data, on all members */
	       KV_NEED_AGAIN,	/* a second copy of stored data, which replaces the first */
	       KV_NEED_HISTORY, /* only a question: may writes keep old versions for a snapshot? */
	       KV_NEED_SENT,	/* new data that the leader has sent, on this node */
	       KV_NEED_OVERWRITE, /* as NEW, but the execution refuses it if it adds bytes */
};

static inline bool kv_need_is_new(enum kv_need need)
{
	return need == KV_NEED_NEW || need == KV_NEED_OVERWRITE;
}

struct kv_account {
	bool known;	   /* false: the disk's size is unknown, and the rest is zero */
	bool exhausted;	   /* it cannot keep what it has promised, and counts as down in all groups */
	bool freeing;	   /* deleted data is being freed: `writable` is about to grow */
	uint64_t disk;	   /* the same for the nodes that share a file system */
	uint32_t sharers;  /* those nodes, with this one. Each counts only its part of the free space */
	uint32_t leaders;  /* nodes that admit writes for it. Each may spend a part of each figure */
	uint64_t writable; /* bytes of new data that it can take */
	uint64_t spare;	   /* bytes that it can write a second time: decided commits, and history */
	uint64_t intake;   /* bytes that its log takes before it must be cut */
	uint64_t garbage;  /* bytes of deleted data that it frees by itself when it needs them */
	uint8_t behind[GROUPS_MAX / 8]; /* a bit for each group that it lacks the space to catch up in */
};

void kv_account_encode(struct buf *out, const struct kv_account *a); /* of a known one */
void kv_account_decode(struct dec *d, struct kv_account *out);

void kv_account_set_behind(struct kv_account *a, uint32_t group);
bool kv_account_is_behind(const struct kv_account *a, uint32_t group);
/* Does the node count as down in @group, for lack of space? */
bool kv_account_is_down(const struct kv_account *a, uint32_t group);
/* Bytes of new data that the node can take once it has freed its garbage. */
uint64_t kv_account_free(const struct kv_account *a);

#endif
