/* KV_ROTATE: the steps by which a cluster gets a new key (docs/internals/access.md). Level 5. */
#ifndef PAXFS_KV_ROTATION_H
#define PAXFS_KV_ROTATION_H

#include "kv/roster/steer.h"

/* A node's stage follows from its key file and its roster.
 *
 *   ONE_KEY --PREPARE--> PREPARED --COMMIT--> SWITCHED --CONFIRM--> CONFIRMED --FINISH--> ONE_KEY
 *                         '--^ PREPARE of a later run */
enum kv_rotation_stage {
	KV_ROTATION_ONE_KEY,
	KV_ROTATION_PREPARED,  /* it shows both signatures, and only the old one grants rights */
	KV_ROTATION_SWITCHED,  /* only the new one does */
	KV_ROTATION_CONFIRMED, /* that roster is on its disk */
};

enum kv_rotation_step { /* each may be repeated */
			KV_ROTATE_LOOK,
			KV_ROTATE_BEGIN, /* to the steward: takes `number`, so that no earlier run
					    can commit */
			KV_ROTATE_PREPARE,
			KV_ROTATE_COMMIT, /* to the steward */
			KV_ROTATE_CONFIRM,
			KV_ROTATE_FINISH,
};

struct kv_rotation { /* the request; PREPARE has the new secret behind it, as raw bytes */
	enum kv_rotation_step step;
	uint32_t number;	   /* of this run: one more than the last pass that it has seen */
	struct net_public cluster; /* the old key; from PREPARE on: the new one */

	/* COMMIT */
	bool force; /* even if a group loses its majority */
	uint32_t node_count, revoked_count;
	struct net_public keys[NODES_MAX]; /* in the roster's order; none: the node is left out */
	uint32_t revoked[KV_PASSES_MAX];   /* numbers of passes */
};
void kv_rotation_encode(struct buf *out, const struct kv_rotation *q);
/* @secret points into @in. ERR_PROTO, which spoils @out. */
int kv_rotation_decode(struct slice in, struct kv_rotation *out, struct slice *secret);

struct kv_rotation_state { /* the answer to each step */
	enum kv_rotation_stage stage;
	struct net_public key; /* the node's own */
};
void kv_rotation_state_encode(struct buf *out, const struct kv_rotation_state *s);
int kv_rotation_state_decode(struct slice in, struct kv_rotation_state *out); /* ERR_PROTO */

/* BEGIN or COMMIT, as kv_access_apply(). ERR_CONDITION: the roster has changed under the run. */
int kv_rotation_apply(struct kv_roster *r, const struct kv_rotation *q, uint32_t caller,
		      struct msg *m);
/* Records that @node has another key now. Its pass follows, unless @key has one. */
void kv_rotation_rebind(struct kv_roster *r, struct kv_roster_node *node,
			const struct net_public *key);
bool kv_rotation_may_keep(const struct kv_roster *r, const struct kv_roster_node *node);

#endif
