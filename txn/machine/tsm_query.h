/* Reads that page through a range of keys: changes, names and digests (docs/internals/changes.md).
 * kv/changes.h says what they return.
 *
 * request: PART_QUERY | the fields of struct tsm_query
 * reply:   head | the fields of struct tsm_query_page | {key | size + 1, or 0 | value}*
 */
#ifndef PAXFS_TXN_TSM_QUERY_H
#define PAXFS_TXN_TSM_QUERY_H

#include "txn/machine/tsm.h"

/* In place of a pin's id. */
#define TSM_STATE_EMPTY 0u
#define TSM_STATE_LIVE	UINT64_MAX

#define TSM_QUERY_VALUE_MAX  512u		  /* bytes: a page leaves longer values out */
#define TSM_QUERY_EFFORT_MAX (2u * 1024u * 1024u) /* bytes: other calls wait for the apply thread */
#define TSM_QUERY_BOUND_MAX  (KEY_SIZE_MAX + 1u)  /* bytes: the successor of a key */
#define TSM_QUERY_FEW_BYTES  (32u * 1024u)

enum tsm_query_op {
	TSM_QUERY_CHANGES,
	TSM_QUERY_CHANGED_KEYS,
	TSM_QUERY_FEW_CHANGES, /* a page above TSM_QUERY_FEW_BYTES has no items, but their `bytes` */
	TSM_QUERY_NAMES,
	TSM_QUERY_DIGEST,
	TSM_QUERY_HASHES,
};

struct tsm_query {
	enum tsm_query_op op;
	uint64_t have, want; /* states; only changes use `have` */
	uint64_t salt;
	uint32_t skipped_kinds; /* bit 0 stands for 'A' */
	uint32_t effort;	/* 1 to TSM_QUERY_EFFORT_MAX */
	uint32_t page_bytes;	/* no item begins behind them; 0: no limit */
	struct slice from, to;
	struct slice inodes; /* be64 each, ascending */
};

struct tsm_query_page {
	struct slice next; /* above `from`, and at most `to` */
	uint64_t visited;
	uint64_t sum, keys, bytes; /* the digest */
	uint32_t count;
	struct dec items; /* for tsm_query_item_decode; then call dec_end */
};

struct tsm_query_item {
	struct slice key, value;
	bool exists;
	uint32_t size;
};

void tsm_read_query(struct buf *out, const struct tsm_query *q);
bool tsm_read_is_query(struct slice body);
/* ERR_PROTO, or the reply's status. @out points into @reply. */
int tsm_query_decode(struct slice reply, struct tsm_query_page *out);
struct tsm_query_item tsm_query_item_decode(struct dec *items);

/* If @on, the group marks changed places from its next pin on. All replicas must agree on the slot. */
void tsm_allow_marks(struct tsm *t, bool on);
/* Unless @on, a part with TXN_REVERT is malformed, as for older replicas. A new machine allows it. */
void tsm_allow_reverts(struct tsm *t, bool on);

#endif
