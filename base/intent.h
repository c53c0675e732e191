/* An intent tells a leader how to admit a transaction (docs/internals/quotas.md). It is the last
 * condition: that a key is absent which never exists. */
#ifndef PAXFS_BASE_INTENT_H
#define PAXFS_BASE_INTENT_H

#include "base/bytes.h"
#include "base/slice.h"

#define INTENT_KEY_SIZE 11u /* a place, the number 0, the intent */

enum intent {
	INTENT_FITS = 'f',	 /* the client has found that its net change fits all quotas */
	INTENT_OVERWRITES = 'o', /* it probably adds no data */
	INTENT_GRACE = 'g',	 /* it adds to a small file, and the mount has grace left */
};

/* The key lies in the place of @beside, so the transaction needs no further group. */
static inline struct slice intent_key(uint8_t key[INTENT_KEY_SIZE], struct slice beside,
				      enum intent intent)
{
	memcpy(key, beside.p, 2);
	be64_put(key + 2, 0);
	key[10] = (uint8_t)intent;
	return slice_of(key, INTENT_KEY_SIZE);
}

static inline bool intent_is(struct slice key, enum intent intent)
{
	return key.len == INTENT_KEY_SIZE && key.p[10] == intent && be64_get(key.p + 2) == 0;
}

#endif
