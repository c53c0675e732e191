/* Counts what the members of a group say about their copies. */
#ifndef PAXFS_KV_REPAIR_MAJORITY_H
#define PAXFS_KV_REPAIR_MAJORITY_H

#include <stdint.h>

struct majority {
	uint32_t votes;	 /* members that have voted */
	uint32_t agreed; /* with the most frequent vote */
	uint32_t best;	 /* the first member with that vote; 0 without votes */
	bool decides;	 /* over half of all members agree */
};

/* Members are indexes. One that has not voted agrees with nobody, not even with itself. */
typedef bool majority_agree_fn(const void *votes, uint32_t a, uint32_t b);
struct majority majority_count(const void *votes, uint32_t members, majority_agree_fn *agree);

#endif
