/* Keys, facts, wishes and transactions of lease tests, as words with spaces between them.
 *
 *     5I  5Dname   a key: the object's digit, the kind, the rest. Object 9 lies in the last shard
 *     5I=a         a value, or a PUT; the value @6 refers to object 6
 *     5I-          absent, or a DELETE
 *     5D..5E       a range, or a SCAN; 5D..5E- deletes it, 5D..5E/2 has a limit
 *     5I?  5?  ?   forget a key, an object, everything
 *     5I~          an access time that is written late
 *
 * Results are borrowed, and live for the next 300 words. */
#ifndef PAXFS_TESTS_LIB_LEASE_TEXT_H
#define PAXFS_TESTS_LIB_LEASE_TEXT_H

#include "kv/lease_wire.h"
#include "txn/txn.h"

struct slice lease_key(const char *word);
struct slice lease_facts(const char *words);
struct slice lease_wishes(const char *words);
void lease_mini(struct txn_mini *m, const char *words); /* initialises @m */

const char *lease_facts_text(struct slice facts);
const char *lease_wishes_text(struct slice wishes);

#endif
