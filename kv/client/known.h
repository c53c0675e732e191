/* What leaders have told a client (kv/lease_wire.h): each key is present, absent or unknown. Knows
 * nothing of time. To forget is always right, so the least recently used objects go when memory is
 * short. Values are borrowed until the next change. */
#ifndef PAXFS_KV_KNOWN_H
#define PAXFS_KV_KNOWN_H

#include "base/list.h"
#include "kv/lease_wire.h"
#include "txn/txn.h"

struct known_object;

struct known {
	struct known_object *objects;
	TAILQ_HEAD(, known_object) by_use; /* the oldest first */
	uint64_t bytes;
	void (*forgot)(void *ctx,
		       uint64_t inode); /* its record goes, or is replaced; may be NULL */
	void *ctx;
};

void known_init(struct known *k);
void known_trim(struct known *k, uint64_t bytes_max); /* to 0: releases all */
uint64_t known_count(const struct known *k);	      /* of objects */

void known_learn(struct known *k, uint32_t group, const struct kv_fact *f);

/* As those of struct txn_view. False: unknown. */
bool known_get(struct known *k, uint32_t group, struct slice key, struct txn_value *out);
bool known_scan(struct known *k, uint32_t group, struct slice from, struct slice to,
		txn_view_fn *fn, void *ctx);

struct known_gap {     /* a stretch of one object and kind whose keys are unknown */
	uint32_t keys; /* that the object has in memory */
	uint32_t steps; /* the last lookups of its names, as far as they went in the order of the keys */
	size_t len;
	uint8_t from[KEY_SIZE_MAX];
};
/* Fills @out for @key, which must be leasable. False: it lies in no gap, and `from` is @key. */
bool known_gap(struct known *k, uint32_t group, struct slice key, struct known_gap *out);

/* Gives names around the known @name, as long as most of them lack their inodes: first those behind
 * it, then those before it. @fn gets the inode's key, and returns false to stop. A directory earns
 * such calls by the names that it learns and answers, so a cache that is too small wastes little. */
void known_lacking_inodes(struct known *k, uint32_t group, struct slice name,
			  bool (*fn)(void *ctx, struct slice inode), void *ctx);
/* Counts the @names that a walk asks for from @name on. True: they have reached @step again. */
bool known_note_walk(struct known *k, uint32_t group, struct slice name, uint32_t names, uint32_t step);
/* Forgets names of the directory of @name, those farthest before it first, until @keys are left. If
 * most lie behind it, it forgets all. */
void known_slide(struct known *k, uint32_t group, struct slice name, uint32_t keys);

#endif
