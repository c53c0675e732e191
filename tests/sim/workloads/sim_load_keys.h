/* The keys of sim_load.c. */
#ifndef PAXFS_TESTS_SIM_WORKLOADS_SIM_LOAD_KEYS_H
#define PAXFS_TESTS_SIM_WORKLOADS_SIM_LOAD_KEYS_H

#include "base/bytes.h"
#include "txn/txn.h"

#define KEY_KIND 'Z' /* of no file system's */

enum what { REGISTER = 1, LIST, ACCOUNT, COUNTER, SET, BELL };

/* Spread over places, so over groups. */
static inline struct slice key_of(enum what what, uint64_t n, uint64_t rest, uint8_t out[64])
{
	uint64_t place = ((uint64_t)what * 7919 + n * 104729) % 0x8000;
	uint64_t number = place << 48 | (uint64_t)what << 32 | (n + 1);
	size_t len = TXN_KEY_HEAD;

	be16_put(out, (uint16_t)place);
	be64_put(out + 2, number);
	out[10] = KEY_KIND;
	if (what == SET) {
		be64_put(out + len, rest);
		len += 8;
	}
	return slice_of(out, len);
}

#endif
