/* What the analysers read in place of uthash.h (analyse.sh): the real macros are beyond them, and give
 * false alarms wherever they are used. */
#ifndef PAXFS_LINT_UTHASH_H
#define PAXFS_LINT_UTHASH_H

#include <stddef.h>

struct hash_place {
	void *next;
	unsigned keylen;
};
#define UT_hash_handle		 struct hash_place
#define UT_hash_table		 struct hash_place
#define UT_hash_bucket		 struct hash_place
#define HASH_INITIAL_NUM_BUCKETS 32U

void *hash_find(const void *head, const void *key, size_t len);
void hash_change(void *head, void *element);
unsigned hash_count(const void *head);

#define HASH_FIND(hh, head, key, len, out)	((out) = hash_find(head, key, len))
#define HASH_FIND_STR(head, key, out)		((out) = hash_find(head, key, 0))
#define HASH_FIND_PTR(head, key, out)		((out) = hash_find(head, key, 0))
#define HASH_ADD(hh, head, field, len, element) hash_change(&(head), element)
#define HASH_ADD_KEYPTR(hh, head, key, len, element) hash_change(&(head), element)
#define HASH_ADD_STR(head, field, element)	hash_change(&(head), element)
#define HASH_ADD_PTR(head, field, element)	hash_change(&(head), element)
#define HASH_DELETE(hh, head, element)		hash_change(&(head), element)
#define HASH_DEL(head, element)			hash_change(&(head), element)
#define HASH_CLEAR(hh, head)			((head) = NULL)
#define HASH_COUNT(head)			hash_count(head)
#define HASH_OVERHEAD(hh, head)			((size_t)hash_count(head))
#define HASH_ITER(hh, head, element, after)                                                        \
	for ((element) = (head); (element) && ((after) = (element)->hh.next, 1); (element) = (after))

#endif
