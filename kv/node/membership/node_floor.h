/* A node raises an older store to KV_LEVEL_FLOOR (docs/internals/membership.md, "Levels").
 * Shared inside kv/node/ only.
 *
 * The checks ask the store's nodes, and write nothing. They give ERR_CONDITION, with advice, if a node
 * runs a program that the mark would cut off. A silent node counts as stopped. */
#ifndef PAXFS_KV_NODE_FLOOR_H
#define PAXFS_KV_NODE_FLOOR_H

#include "base/msg.h"

struct kv_node;

/* These two belong to a start, and do nothing for a directory that needs no mark. */
int kv__floor_check(const char *path, struct msg *m); /* before the opening, which may write */
int kv__floor_mark(struct kv_node *n, struct msg *m); /* with an open engine, for its reserve */

/* For a blank node, on a fiber. It has the mark from its first start, and greets with it. */
int kv__floor_check_join(struct kv_node *n, const char *addresses, struct msg *m);

#endif
