/* The calls of access control (access.md). Each blocks its fiber, and may be repeated. After an
 * error @m says why; a refusal is ERR_ACCESS.
 *
 * `create` and `access close` go through the nodes in the order of their ids:
 *   1. kv_who_call() to each. If one is enrolled, kv_secret_call() gives the key of the earlier run.
 *   2. kv_enrol_call() to each.
 *   3. `create` only: what `init` does, and KV_STEER_FINISH.
 *   4. kv_access_call() with KV_ACCESS_CLOSE, then kv_who_call() until `roster_saved` has caught up.
 * Step 1 to 4 need TLS, but a local store also takes them from its owner in plaintext. Once the roster
 * is closed, only nodes get the secret: a caller whose kv_who has a pass skips to the end. */
#ifndef PAXFS_KV_ACCESS_CALL_H
#define PAXFS_KV_ACCESS_CALL_H

#include "kv/access/access_wire.h"
#include "kv/roster/rotation.h"
#include "kv/roster/steer.h"

/* ---- one attempt, at the node at @address, until the deadline of @route ---- */

int kv_who_call(const struct kv_steer_route *route, const char *address, struct kv_who *out,
		struct msg *m);

/* @creator is the caller's key. ERR_EXISTS_CLUSTER: the node has another cluster key. ERR_CONDITION: it
 * has no id, or its store is at level 1. */
int kv_enrol_call(const struct kv_steer_route *route, const char *address,
		  const struct net_secret *cluster, const struct net_public *creator, struct msg *m);

/* The caller frees *out. ERR_NOT_FOUND: the node is not enrolled. */
int kv_secret_call(const struct kv_steer_route *route, const char *address, struct net_secret **out,
		   struct msg *m);

/* The same. It also sets *former, if the nodes still show the signature of a former key. */
int kv_secrets_call(const struct kv_steer_route *route, const char *address,
		    struct net_secret **out, struct net_secret **former, struct msg *m);

/* @secret is for PREPARE; else NULL. ERR_BUSY: the node lags. ERR_CONDITION. */
int kv_rotate_call(const struct kv_steer_route *route, const char *address,
		   const struct kv_rotation *q, const struct net_secret *secret,
		   struct kv_rotation_state *out, struct msg *m);

/* ---- to the steward, as kv_steer_call() ---- */

int kv_rotate_steer(const struct kv_steer_route *route, const struct kv_rotation *q, struct msg *m);

/* Gives the roster that has the change; the caller releases it. ERR_EXISTS (name or key), ERR_INVAL,
 * ERR_NOT_FOUND (number), ERR_NOSPACE, ERR_CONDITION (an unclosed store; the caller's own pass). */
int kv_access_call(const struct kv_steer_route *route, const struct kv_access_request *q,
		   struct kv_roster *out, struct msg *m);

/* Binds a token to the key of the route's TLS. ERR_ACCESS: it is unknown, used or revoked. ERR_EXISTS:
 * the key has another pass. ERR_INVAL, ERR_IDENTITY: @claim does not fit. */
int kv_claim_call(const struct kv_steer_route *route, const struct net_secret *token,
		  const struct kv_claim *claim, struct msg *m);

/* Would the cluster refuse this @join of a blank node? It binds nothing. ERR_ACCESS: the token is no
 * good. */
int kv_claim_check_call(const struct kv_steer_route *route, const struct net_secret *token,
			const struct kv_steer *join, struct msg *m);

#endif
