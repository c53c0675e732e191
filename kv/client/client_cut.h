/* Cutting a large commit into pieces. */
#ifndef PAXFS_KV_CLIENT_CUT_H
#define PAXFS_KV_CLIENT_CUT_H

#include "kv/kv.h"

#define KV_CUT_NONE UINT32_MAX

/* An item is the index of a condition, or cond_count + that of a mutation. */
struct kv_piece {
	uint32_t first, last; /* items, chained by kv_cut.next */
	uint32_t conds, muts;
	uint32_t weight, bytes; /* estimates of the group's work, in items, and of its size */
	uint32_t next;		/* the next piece of its queue */
};

struct kv_queue { /* of pieces */
	uint32_t first, last;
};

struct kv_cut {
	const struct txn_mini *m;
	uint32_t *next;
	struct kv_piece *pieces;
	uint32_t piece_count, piece_cap;
	uint32_t counts[GROUPS_MAX];
	struct kv_queue queues[2][GROUPS_MAX]; /* cold, hot */
};

/* All items of a key go into one piece, and each queue is in the order of keys. Sleeps now and then, so
 * that the loop goes on. ERR_LIMIT, ERR_NOMEM, ERR_INTERRUPTED, ERR_ELSEWHERE (a range crosses groups).
 * Release @cut, which was zeroed, in any case. */
int kv__cut(struct kv_cut *cut, struct kv_client *c, const struct txn_large *l);
void kv__cut_release(struct kv_cut *cut);

/* Fills @out, which was initialised, with the items of @p. Their bytes stay the caller's. ERR_NOMEM. */
int kv__piece_items(const struct kv_cut *cut, const struct kv_piece *p, struct txn_mini *out);
/* The index in the caller's list of condition, or mutation, @index of @p; UINT32_MAX: there is none. */
uint32_t kv__piece_index(const struct kv_cut *cut, const struct kv_piece *p, bool cond,
			 uint32_t index);

#endif
