/* The id of a transaction, or of a claim. */
#ifndef PAXFS_TXN_TSM_ID_INTERNAL_H
#define PAXFS_TXN_TSM_ID_INTERNAL_H

#include <stdint.h>

struct txn_id {
	uint64_t client, sequence;
};

static inline struct txn_id txn_id_of(uint64_t client, uint64_t sequence)
{
	return (struct txn_id){.client = client, .sequence = sequence};
}

static inline bool txn_id_eq(struct txn_id a, struct txn_id b)
{
	return a.client == b.client && a.sequence == b.sequence;
}

#endif
