/* What a read-only credential may write: its own shared locks and holds (docs/internals/access.md,
 * "Readers"). Pure. */
#ifndef PAXFS_KV_NODE_ACCESS_READER_RULES_H
#define PAXFS_KV_NODE_ACCESS_READER_RULES_H

#include "txn/txn.h"

constexpr uint32_t KV_READER_FILE_LOCKS_MAX = 256; /* locks and waits of a credential in one file */
constexpr uint32_t KV_READER_FILE_FILL_MAX = 512; /* the rest of a lock record is left to writers */
constexpr uint32_t KV_READER_NEW_HOLDS_MAX = 64;  /* of one request */

enum kv_reader_account { KV_READER_LOCKS, KV_READER_HOLDS, KV_READER_ACCOUNTS };

struct kv_reader_terms { /* of an allowed request: what only the node can check */
	enum kv_reader_account account;
	/* It may leave `size` entries for each of these inodes. */
	uint64_t inodes[KV_READER_NEW_HOLDS_MAX];
	uint32_t count, size;
	uint64_t ended, ended_in; /* it drops this session's locks of that inode; 0: nobody's */
	bool wakes_mounts;	  /* it joins or leaves */
};

/* @m is the only part of a request of session @client. ERR_ACCESS; ERR_TOO_BIG: the file has too
 * many locks. */
int kv_reader_judge(const struct txn_mini *m, uint64_t client, struct kv_reader_terms *terms);

/* Adds to @m the read of the record that an inode of the terms stands for. */
void kv_reader_get(struct txn_mini *m, enum kv_reader_account account, uint64_t ino,
		   uint64_t session);
/* The entries that @session has in the result of that read. */
uint32_t kv_reader_size(const struct txn_value *v, enum kv_reader_account account,
			uint64_t session);

#endif
