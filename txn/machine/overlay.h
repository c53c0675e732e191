/* An overlay: a private copy of the keys that a transaction uses, on which mini-transactions
 * execute as they do in a group. It fetches the keys and ranges that it lacks, and keeps each as it
 * first saw it. It holds no lock and writes nothing: its owner turns the entries into a commit.
 * Fiber code.
 */
#ifndef PAXFS_TXN_OVERLAY_H
#define PAXFS_TXN_OVERLAY_H

#include <bsd/sys/tree.h>

#include "base/list.h"
#include "txn/txn.h"

struct txn_overlay;

struct txn_entry { /* what is known of one key */
	RB_ENTRY(txn_entry) node;
	struct slice key;
	uint64_t base_version, version; /* in the store, and here; 0: absent */
	struct slice base, value;	/* owned by the overlay; a bulk key keeps no base */
	bool dirty;			/* a mutation has written it */
	bool unloaded;			/* only the store has its value */

	/* for the owner */
	bool busy, takes_data;
	uint32_t weight;
	uint32_t changed_from, changed_to; /* bytes of the value */
	TAILQ_ENTRY(txn_entry) link;
};

struct txn_range { /* each key that the store had in [from, to) has an entry */
	RB_ENTRY(txn_range) node;
	struct slice from, to;
};

/* Absent unless the overlay has written it; also the range that it begins. */
#define TXN_KEY_PRIVATE 1u
#define TXN_KEY_BULK 2u /* large: scans pass over its value */

struct txn_overlay_owner {
	unsigned (*traits)(void *ctx, struct slice key); /* TXN_KEY_* */
	/* Executes @m, which only reads, in the store. May block, and may use the overlay. It may
	 * answer only the first reads, or return 1 for none. */
	int (*fetch)(void *ctx, const struct txn_mini *m, struct txn_result *r);
	/* A mutation has written @e, which may be freed afterwards if it is absent. May be NULL. */
	void (*changed)(void *ctx, struct txn_entry *e);
	/* These three may be NULL, too. A reference to a key that is not owned gives ERR_ELSEWHERE. */
	bool (*owns)(void *ctx, struct slice key);
	/* True: @u needs no fetch. A blind DELETE_RANGE deletes only the keys that have entries. */
	bool (*is_blind)(void *ctx, const struct txn_mut *u);
	int (*admit)(void *ctx, const struct txn_mini *m); /* before @m is written; an error stops it */
	void *ctx;
};

struct txn_overlay *txn_overlay_new(const struct txn_overlay_owner *owner);
void txn_overlay_free(struct txn_overlay *o); /* takes NULL */

/* As txn_exec, without blocking; or 1: it has only fetched, and must be called again. The stamp is at
 * least @now_ns, and above all versions so far. ERR_CONFLICT: an unloaded key is gone. After
 * ERR_NOMEM the overlay may stay unusable. */
int txn_overlay_step(struct txn_overlay *o, const struct txn_mini *m, uint64_t now_ns,
		     struct txn_result *r);
/* Fetches a few GETs and scans, with references within their place. Returns as the owner's fetch. */
int txn_overlay_load(struct txn_overlay *o, const struct txn_mini *m);
/* The keys in [from, to) that have no entry are absent. */
void txn_overlay_cover(struct txn_overlay *o, struct slice from, struct slice to);
/* Removes the entries and ranges in [from, to). No range may cross its ends. */
void txn_overlay_forget(struct txn_overlay *o, struct slice from, struct slice to);

/* Entries and ranges are borrowed until the overlay executes again; NULL: there is none. */
struct txn_entry *txn_overlay_find(struct txn_overlay *o, struct slice key);
struct txn_entry *txn_overlay_seek(struct txn_overlay *o, struct slice key); /* the first >= @key */
struct txn_entry *txn_overlay_next(struct txn_entry *e);
/* The first range that ends behind @key. */
struct txn_range *txn_overlay_range(struct txn_overlay *o, struct slice key);
bool txn_overlay_covers(struct txn_overlay *o, struct slice key); /* does a range? */

/* The store has the present value of @e. Frees the value, and the entry if nothing needs it. */
void txn_overlay_unload(struct txn_overlay *o, struct txn_entry *e);
void txn_overlay_remove(struct txn_overlay *o, struct txn_entry *e);

/* Add the condition that the store is as it was seen. */
void txn_overlay_if_entry(struct txn_mini *m, const struct txn_entry *e);
void txn_overlay_if_range(struct txn_overlay *o, struct txn_mini *m, const struct txn_range *r);
/* Adds the PUT or DELETE of @e, if it needs one. A PUT borrows the value. */
void txn_overlay_write(struct txn_mini *m, const struct txn_entry *e);

uint64_t txn_overlay_bytes(const struct txn_overlay *o);   /* of memory */
uint64_t txn_overlay_changes(const struct txn_overlay *o); /* dirty entries */
uint64_t txn_overlay_stamp(const struct txn_overlay *o);   /* later changes get higher ones */

#endif
