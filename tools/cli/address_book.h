/* Remembers on disk the nodes to which a list of endpoints has led, if there are others than those of
 * the list, or if there was a rescue. It is a cache: nothing fails without it.
 * One file for each list, of two lines:
 *
 *     ENDPOINTS
 *     CLUSTER VERSION ADDRESSES
 *
 * $PAXFS_ADDRESS_FILE names one file for all lists. Its first line is empty, and it has every node. */
#ifndef PAXFS_TOOLS_CLI_ADDRESS_BOOK_H
#define PAXFS_TOOLS_CLI_ADDRESS_BOOK_H

#include "kv/kv.h"

/* Reads the file. A thread of its own writes what the memory learns. NULL: there is no place for it. */
struct kv_memory *address_book_open(const char *endpoints);
void address_book_close(struct kv_memory *m); /* waits for that thread; takes NULL */
/* A new cluster is at @endpoints: removes the file of each list that names one of them. */
void address_book_forget(const char *endpoints);

#endif
