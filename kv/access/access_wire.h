/* Bodies of the frames KV_WHO to KV_ACCESS. Pure. kv/roster/access_call.h makes the calls. */
#ifndef PAXFS_KV_ACCESS_WIRE_H
#define PAXFS_KV_ACCESS_WIRE_H

#include "kv/access/access.h"
#include "kv/layout.h"

/* Must the connection of such a call wipe its buffers (net_conn_carries_secrets)? */
bool kv_frame_has_secret(uint8_t type);

struct kv_who {		   /* answers KV_WHO; a caller without a role gets ERR_ACCESS instead */
	enum kv_door door; /* that the node obeys */
	enum kv_role role; /* of the caller */
	uint32_t owner;	   /* or KV_NO_UID */
	uint32_t node;	   /* 0: it has not joined yet */
	uint64_t roster_version;   /* that it obeys; 0: it is blank */
	uint64_t roster_saved;	   /* that it has on disk, with the mark of a closed directory */
	struct net_public key;	   /* the node's */
	struct net_public cluster; /* none: it is not enrolled */
	struct kv_pass pass;	   /* the caller's; or zeros */
	bool may_hold;		   /* only after KV_WHO_HOLDS: a read-only caller gets locks and holds */
};
#define KV_WHO_HOLDS "holds" /* as the body; nodes of 0.7.0 ignore it */
void kv_who_encode(struct buf *out, const struct kv_who *w);
int kv_who_decode(struct slice in, struct kv_who *out); /* ERR_PROTO */

struct kv_present { /* KV_PRESENT -> no body. The node keeps the last one of each connection. */
	struct net_public key;
	uint64_t client; /* its session; or 0 */
	char name[KV_ACCESS_NAME_SIZE]; /* for its pass: kv_access_name_ok(), or "" */
};
void kv_present_encode(struct buf *out, const struct kv_present *p);
int kv_present_decode(struct slice in, struct kv_present *out); /* ERR_PROTO */

/* With this body, `stays` says that the program speaks level 8, and `present.client` may also be the
 * session that has last sent meta a request on the connection. */
#define KV_VISITORS_LEVEL_8 "level 8"

struct kv_visitor { /* KV_VISITORS answers a row of these: all connections but links and the caller's */
	char address[ADDRESS_SIZE_MAX];
	uint32_t uid;		   /* as the kernel names it; or KV_NO_UID */
	uint32_t pass;		   /* or 0 */
	bool uses_records;	   /* it has read, written or leased */
	bool stays;		   /* it gets in without a pass when the store is closed */
	struct kv_present present; /* or zeros */
};
void kv_visitor_encode(struct buf *out, const struct kv_visitor *v);
/* The caller frees *out with mem_free(). ERR_PROTO. */
int kv_visitors_decode(struct slice in, struct kv_visitor **out, uint32_t *count);

/* Secrets travel as raw bytes, so that no encoder copies them.
 *   KV_ENROL   the cluster's secret | the creator's public key -> no body
 *   KV_SECRET  no body -> the cluster's secret | the former one, until a rotation is finished
 *   KV_CLAIM   the token's secret | kv_claim -> no body
 *              ... | kv_steer: binds nothing, and says whether that join would be refused */
struct kv_claim {
	uint8_t cluster[KV_CLUSTER_ID_SIZE]; /* zeros: whichever it is */
	uint8_t as_node;		     /* 1: a node shows it, 0: a client */
};

enum kv_access_op {
	KV_ACCESS_GRANT,  /* passes: role, name, export, and key or token. All of them, or none */
	KV_ACCESS_REVOKE, /* passes: number */
	KV_ACCESS_CLOSE,  /* cluster; passes as for GRANT, with an admin's key among them; adopted */
};

struct kv_access_request { /* KV_ACCESS -> kv_papers; errors as for KV_STEER. It may be repeated. */
	enum kv_access_op op;
	struct kv_access with; /* here, `adopted[].pass` is an index into `passes` */
	uint32_t lifetime_s;   /* of the tokens of a GRANT; 0: they never expire */
};
/* All read-only passes get `withholds` of the first one, which needs level 9. */
void kv_access_request_encode(struct buf *out, const struct kv_access_request *q);
/* The caller releases out->with. ERR_PROTO. */
int kv_access_request_decode(struct slice in, struct kv_access_request *out);

#endif
