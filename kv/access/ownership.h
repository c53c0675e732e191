/* Whose a client id is. Pure. */
#ifndef PAXFS_KV_OWNERSHIP_H
#define PAXFS_KV_OWNERSHIP_H

#include "kv/access/access.h"
#include "kv/session.h"

/* The number of the pass. 0: a node or a local user has it, or `access close` gave it to nobody. */
uint32_t kv_id_owner(const struct kv_access *a, uint64_t id);
/* 0 if @pass owns @id. ERR_SESSION: nobody has owned it since `access close`. Else ERR_ACCESS. */
int kv_id_check(const struct kv_access *a, uint64_t id, uint32_t pass);

#endif
