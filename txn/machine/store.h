/* What the transaction state machine needs from below: ordered tables with an open batch. kv/
 * implements it on its engine; tests on a tree. Reads see the writes of the open batch. */
#ifndef PAXFS_TXN_STORE_H
#define PAXFS_TXN_STORE_H

#include "base/buf.h"

enum txn_table {
	TXN_TABLE_DATA,	 /* user keys; value = version be64 | timestamp be64 | bytes */
	TXN_TABLE_TXN,	 /* T: prepared transactions, outcomes */
	TXN_TABLE_QUEUE, /* Q: waiting commands in order, with their bodies */
	TXN_TABLE_REPLY, /* R: replies by client and sequence; client marks */
	TXN_TABLE_STATE, /* the group's clock and the like; keys begin with 't', 'u' or 'w' */
	TXN_TABLE_HISTORY, /* old values that pins need */
	TXN_TABLE_COPIES,  /* and those of blocks */
};

/* What the reader needs of the blocks in DATA and COPIES. A value always has its true length, but
 * the bytes that are not needed may be anything. A store may give more, so no result may depend on
 * them. */
enum txn_need {
	TXN_NEED_ALL,
	TXN_NEED_HEADER, /* version and timestamp */
	TXN_NEED_LENGTH, /* version and timestamp may be 0 */
	TXN_NEED_NOTHING, /* and a scan may leave blocks out */
};

struct txn_store {
	enum txn_need need; /* the caller sets it for its gets and scans, and resets it */
	/* After a get of a block with TXN_NEED_HEADER. 0: the value is whole. Otherwise BLOCK_SIZE
	 * bytes are missing, and the driver can fetch them by this number. */
	uint64_t ticket;
	bool takes_gaps; /* the driver fills the gaps of local reads now: see struct tsm_output */
	/* 0, ERR_NOT_FOUND, ERR_CORRUPT, ERR_IO */
	int (*get)(struct txn_store *s, enum txn_table t, struct slice key, struct buf *out);
	void (*put)(struct txn_store *s, enum txn_table t, struct slice key, struct slice value);
	/* A put of @head followed by @tail, which saves a copy of large values. May be NULL. */
	void (*put_joined)(struct txn_store *s, enum txn_table t, struct slice key,
			   struct slice head, struct slice tail);
	/* Moves the block @key from DATA to the key @copy of COPIES, or @back, if that is cheaper than
	 * a get and a put. False: nothing has changed. The caller then replaces or deletes the key
	 * that the block has left. May be NULL. */
	bool (*move_block)(struct txn_store *s, struct slice key, struct slice copy, bool back);
	void (*del)(struct txn_store *s, enum txn_table t, struct slice key);
	/* Calls fn for each key of [from, to) in order until it returns false; an empty @to is "to
	 * the end". fn must not write. */
	int (*scan)(struct txn_store *s, enum txn_table t, struct slice from, struct slice to,
		    bool (*fn)(void *ctx, struct slice key, struct slice value), void *ctx);
	/* Does this group own all of [key, to) (just @key when @to is empty), by its replicated
	 * state? */
	bool (*owns)(struct txn_store *s, struct slice key, struct slice to);
	/* From now on it owns the places [@from, @to), or it does not. Part of the open batch. */
	void (*assign)(struct txn_store *s, uint32_t from, uint32_t to, bool owned);
	bool (*owns_any)(struct txn_store *s); /* NULL: it does */
	/* A key of DATA counts as deleted now, but stays for a pin; or it is back. May be NULL. */
	void (*hidden)(struct txn_store *s, struct slice key);
	/* Before a put: the caller knows that @key is absent, which saves a lookup. May be NULL. */
	void (*absent)(struct txn_store *s, enum txn_table t, struct slice key);
};

#endif
