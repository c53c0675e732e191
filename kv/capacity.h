/* The store's size and free space, for callers that have a layout but no client. */
#ifndef PAXFS_KV_CAPACITY_H
#define PAXFS_KV_CAPACITY_H

#include "kv/kv.h"

/* As kv_client_space. Borrows @l only until the call first blocks. */
int kv_capacity_ask(struct kv_transport *t, struct env *env, const struct kv_layout *l,
		    struct kv_space *out);

#endif
