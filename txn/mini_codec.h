/* The wire form of one group's part of a mini-transaction (a txn_part's body).
 *
 *     flags conds reads muts | cond... | read... | mut...
 *     cond: kind index key ...   read: kind index ...   mut: kind index key ...
 *
 * where `index` is the item's place in the whole mini-transaction, and what follows depends on the kind
 * (mini_codec.c). Only decoded parts that obey every limit reach the rest of txn/.
 */
#ifndef PAXFS_TXN_MINI_CODEC_H
#define PAXFS_TXN_MINI_CODEC_H

#include "txn/txn.h"

#define PART_WRITES    1u /* has mutations */
#define PART_ADDS_DATA 2u /* has mutations that may make data grow */
#define PART_FREES     4u /* has mutations that delete or shorten */
#define PART_VERDICTS  48u /* beside PART_ADDS_DATA: TSM_AT_QUOTA, TSM_NO_SPACE */
#define PART_CLAIMED   64u /* claimant and stamp floor follow the counts */

enum part_other { /* in no part: in the place of its flags, these begin other reads */
	PART_AT_PIN = 8,    /* tsm_read_at */
	PART_PAGE = 16,	    /* tsm_read_page */
	PART_HOLDINGS = 32, /* tsm_read_holdings */
	PART_CLAIMS = 128,  /* tsm_read_claims */
	PART_USAGE = 1024,  /* tsm_read_usage */
	PART_QUERY = 2048,  /* tsm_read_query */
	PART_STORED = 4096, /* tsm_read_stored */
	PART_LOCKED = 8192, /* tsm_read_locked_names */
	PART_HORIZON = 16384, /* tsm_read_horizon */
	PART_DELETED = 32768, /* tsm_read_deleted */
};

/* A decoded part. The arrays are kept from one decoding to the next; slices point into the body. */
struct part {
	uint32_t flags;
	uint64_t claimant, stamp_floor;
	struct txn_cond *conds;
	struct txn_read *reads;
	struct txn_mut *muts;
	struct slice mut_bytes; /* the mutations, as the body has them */
	uint32_t *cond_index, *read_index, *mut_index; /* places in the whole */
	uint32_t cond_count, read_count, mut_count;
	uint32_t cond_cap, read_cap, mut_cap;
	uint64_t rewritten; /* bytes that its patches store beside their own, by its last evaluation */
	bool reads_lost;    /* that evaluation has met a lost block, whose bytes it would return */
	bool patches_lost;  /* or to which it would add bytes */
};

void txn__part_release(struct part *p);
int txn__part_decode(struct part *p, struct slice body); /* ERR_PROTO */
struct slice txn__part_first_key(struct slice body);	/* also at a pin; empty: there is none */
/* The byte of the body that has the kind of the mutation with this @value; NULL: none has it. */
const uint8_t *txn__part_kind_at(const struct part *p, const uint8_t *value);

/* Encoding, item by item, after the head. */
void txn__part_head(struct buf *b, uint32_t flags, uint32_t conds, uint32_t reads, uint32_t muts);
void txn__part_cond(struct buf *b, const struct txn_cond *c, uint32_t index);
void txn__part_read(struct buf *b, const struct txn_read *r, uint32_t index);
void txn__part_mut(struct buf *b, const struct txn_mut *u, uint32_t index);
uint32_t txn__mut_flags(const struct txn_mut *u);

#endif
