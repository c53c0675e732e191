/* The counters of volumes, for the other files of this folder. */
#ifndef PAXFS_TXN_TSM_USAGE_INTERNAL_H
#define PAXFS_TXN_TSM_USAGE_INTERNAL_H

#include "txn/machine/tsm_usage.h"

#define USAGE_ABSENT SIZE_MAX /* in place of a value's length */

struct usage {
	bool on;
	struct tsm_usage *totals; /* of the owned places; NULL until a read asks for them */

	/* scratch: the change of one counter */
	uint32_t place, volume;
	struct volume_size added, freed;
};

/* For each key that a transaction writes; then txn__usage_write. Both use t->enc. */
void txn__usage_note(struct tsm *t, struct slice key, size_t old_len, size_t new_len);
void txn__usage_write(struct tsm *t);

/* The volume of @key if that is the G record of @staged data, or else of garbage; otherwise 0. */
uint32_t txn__reap_volume(struct slice key, bool staged);

/* Is it a counter of the places [@from, @to), or its deletion? */
bool txn__counter_within(uint32_t from, uint32_t to, struct slice key, struct slice value);
void txn__usage_journal(struct tsm *t); /* a move begins: its journal gets the range's counters */
void txn__usage_delete(struct tsm *t, uint32_t from, uint32_t to);
void txn__usage_forget(struct tsm *t);		     /* the totals, when the owned places change */
int txn__usage_export(struct tsm *t, struct dec *d); /* as txn__pins_read */

/* ---- tsm_admit.c ---- */

struct growth_sum { /* of the keys that t->part changes */
	int64_t bytes, volume_bytes;
	bool history; /* a snapshot needs an old value */
};

/* @written: the stamp of the old value. */
void txn__growth_add(struct tsm *t, struct growth_sum *sum, struct slice key, uint64_t written,
		     size_t old_len, size_t new_len);
int txn__growth_refusal(const struct tsm *t, const struct growth_sum *sum); /* or 0 */

#endif
