/* What KV_ACCESS and KV_CLAIM do to the roster. Each may be repeated. After an error, which
 * access_call.h lists, the roster is spoilt and @m says why. */
#ifndef PAXFS_KV_ACCESS_RULES_H
#define PAXFS_KV_ACCESS_RULES_H

#include "kv/access/access_wire.h"
#include "kv/roster/roster.h"

#define KV_REVOKED_MAX 256u /* passes that stay listed, beside those of the roster's nodes */

/* @caller is the number of the caller's pass, or 0. */
int kv_access_apply(struct kv_roster *r, const struct kv_access_request *q, uint32_t caller,
		    struct msg *m);

/* The pass that @key gets, or has got, for @token; or NULL. */
struct kv_pass *kv_access_offer(const struct kv_roster *r, const struct net_public *token,
				const struct net_public *key);
int kv_access_claim(struct kv_roster *r, const struct net_public *token, const struct net_public *key,
		    struct msg *m);
void kv_access_expire(struct kv_roster *r, uint64_t now_s); /* revokes the expired tokens */

bool kv_access_is_forgotten(const struct kv_roster *r, const struct net_public *key); /* as a node */

#endif
