/* Counts the records that a node has let each read-only credential store. Pure.
 *
 * The node does not learn whether a request has succeeded, nor who deletes a record. So the ledger
 * counts too much, until an audit has read the records. */
#ifndef PAXFS_KV_NODE_ACCESS_READER_LEDGER_H
#define PAXFS_KV_NODE_ACCESS_READER_LEDGER_H

#include <uthash.h>

#include "base/env.h"
#include "kv/node/access/reader_rules.h"

constexpr uint32_t KV_READER_ENTRIES_MAX = 16384;	/* of a credential, in each account */
constexpr uint64_t KV_READER_SETTLED_NS = 2 * NS_PER_S; /* by then, a request has been applied */

struct kv_ledger_line {
	uint64_t ino, session; /* its key */
	uint64_t charged_ns;
	uint32_t size;
	UT_hash_handle hh;
};

struct kv_ledger { /* one account of one credential; zeros: an empty one */
	struct kv_ledger_line *lines;
	uint32_t sum; /* of their sizes */
};

/* False: the account would exceed its limit, and stays as it was. */
bool kv_ledger_charge(struct kv_ledger *l, const struct kv_reader_terms *t, uint64_t session,
		      uint64_t now_ns);
bool kv_ledger_needs_audit(const struct kv_ledger *l);
/* A read that began at @read_ns has found @size entries. It may free @line. */
void kv_ledger_correct(struct kv_ledger *l, struct kv_ledger_line *line, uint32_t size,
		       uint64_t read_ns);
void kv_ledger_release(struct kv_ledger *l);

#endif
