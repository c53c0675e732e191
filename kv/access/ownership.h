/* Whose a client id is. Pure. */
#ifndef PAXFS_KV_OWNERSHIP_H
#define PAXFS_KV_OWNERSHIP_H

#include "kv/access/access.h"
#include "kv/session.h"

/* The number of the pass. 0: a node or a local user has it, or `access close` gave it to nobody. */
uint32_t kv_id_owner(const struct kv_access *a, uint64_t id);

#endif
