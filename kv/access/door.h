/* Whom a node lets in, what each frame needs, and whom the node trusts (access.md). Pure. */
#ifndef PAXFS_KV_DOOR_H
#define PAXFS_KV_DOOR_H

#include "kv/access/access.h"
#include "kv/wire.h"
#include "net/guard.h"

struct kv_stance {		       /* of one node */
	enum kv_door door;	       /* the stricter of its directory's and its roster's */
	const struct kv_access *listed; /* by its roster */
	uint32_t self, owner;	       /* users; `owner` may be KV_NO_UID */
	bool knows_users;	       /* it listens on this machine alone, and waits for no token */
	struct net_public cluster, creator;
};

/* @why is the reason for refusing a frame of this caller. */
struct kv_identity kv_door_judge(const struct kv_stance *s, const struct net_who *who,
				 enum kv_refusal *why);
bool kv_door_allows(enum kv_role role, uint8_t type);
/* May it fetch the cluster's key, and close the store? An open door is not enough for that. */
bool kv_door_is_keeper(const struct kv_stance *s, const struct net_who *who);
bool kv_door_trusts(const struct kv_stance *s, const struct net_who *who, const char *address);

#endif
