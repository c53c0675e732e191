/* KV_STEER: what operators and joining nodes ask of the steward. Every request may be repeated.
 *
 * The answer to one that is granted carries the cluster's papers. The body of ERR_NOT_LEADER is the
 * address to ask next, or empty. That of other errors is a sentence for people. */
#ifndef PAXFS_KV_STEER_H
#define PAXFS_KV_STEER_H

#include "kv/ask.h"
#include "kv/roster/report.h"
#include "kv/transport.h"

#define KV_WITHOUT_MAX 64u

enum kv_steer_op {
	/* In these two, `number` is a level. */
	KV_STEER_JOIN,	   /* birth, boot, address, label; node, or 0 for a new id. Also at each start */
	KV_STEER_FINISH,   /* without: puts that level in force; ERR_BUSY until it is */
	KV_STEER_DRAIN,	   /* node */
	KV_STEER_REPLACE,  /* node */
	KV_STEER_RESUME,   /* node: ends a drain or a replacement */
	KV_STEER_FORGET,   /* node */
	KV_STEER_LEAD,	   /* group, node */
	KV_STEER_MEMBERS,  /* group, members; the present ones undo a move */
	KV_STEER_BALANCE,  /* number: 0 is off; 1 is on, and frees what operators have pinned */
	KV_STEER_REPLICAS, /* number */

	/* Level 3. `from` and `to` are places, and name a shard as the caller has seen it. */
	KV_STEER_SPLIT, /* from, to; number: the first place of the upper part */
	KV_STEER_MERGE, /* from, to: of both; number: the boundary. If need be, one moves to the other */
	KV_STEER_MOVE,	/* from, to, group; its present group undoes a move */
	/* number: makes groups until the last one has this id. With a token in `move`, it fails if
	 * another request has made the group `from`. */
	KV_STEER_GROUPS,
	KV_STEER_DRAIN_GROUP, /* group; number: 1 begins that, 0 ends it */
	KV_STEER_SWITCHED,    /* from the source's leader: group, move. The target owns the shard */
	KV_STEER_ENDED,	      /* likewise: both groups have finished that move */
	KV_STEER_LAST = KV_STEER_ENDED,
};

struct kv_steer {
	enum kv_steer_op op;
	uint8_t cluster[KV_CLUSTER_ID_SIZE]; /* zeros: whichever it is */
	uint32_t node, group, number;
	uint32_t from, to;
	uint64_t move; /* its id */
	struct kv_members members;
	uint32_t without[KV_WITHOUT_MAX], without_count;
	uint64_t birth, boot;
	char address[ADDRESS_SIZE_MAX];
	char label[KV_LABEL_SIZE];
	struct net_public key; /* is not sent: the node takes it from the caller's connection */
};
void kv_steer_encode(struct buf *out, const struct kv_steer *q);
int kv_steer_decode(struct slice in, struct kv_steer *out); /* ERR_PROTO */
uint32_t kv_steer_level(const struct kv_steer *q);	    /* of JOIN and FINISH */

struct kv_papers { /* also the answer to KV_PAPERS */
	struct slice birth;  /* the kv_layout of the file `cluster` */
	struct slice roster; /* kv_roster */
};
void kv_papers_encode(struct buf *out, const struct kv_papers *p);
int kv_papers_decode(struct slice in, struct kv_papers *out); /* ERR_PROTO */

struct kv_steer_route {
	struct kv_transport *transport;
	struct env *env;
	const char *endpoints; /* "host:port,host:port", of any nodes */
	uint64_t deadline_ns;  /* mono */
};

/* Blocks the fiber until the steward has granted @q, and gives the encoded papers. Else @m says why:
 * ERR_UNREACHABLE, ERR_TIMEOUT (no steward, or it was busy until the deadline), ERR_NOT_READY,
 * ERR_INTERRUPTED, ERR_ACCESS or ERR_UNTRUSTED (of all endpoints), or a refusal as of kv_steer_apply. */
int kv_steer_call(const struct kv_steer_route *route, const struct kv_steer *q, struct buf *papers,
		  struct msg *m);
/* The same for any frame that the steward answers. It takes the transport of @route. */
int kv_steer_send(const struct kv_steer_route *route, struct kv_question q, struct buf *answer,
		  struct msg *m);

int kv_steer_check_cluster(const struct kv_roster *r, const struct kv_steer *q,
			   struct msg *m); /* ERR_IDENTITY */

/* Changes @r as @q asks, but for its version; not for FINISH. Else @r is spoilt, and @m says why:
 * ERR_NOT_FOUND (ids), ERR_INVAL, ERR_CONDITION (not in this state), ERR_NOSPACE, ERR_IDENTITY,
 * ERR_BUSY (soon). */
int kv_steer_apply(struct kv_roster *r, const struct kv_survey *s, const struct kv_steer *q,
		   struct msg *m);

/* ---- steer_shards.c ---- */
int kv_steer_apply_shards(struct kv_roster *r, const struct kv_survey *s, const struct kv_steer *q,
			  struct msg *m); /* its part for the requests about shards */
int kv_steer_apply_progress(struct kv_roster *r, const struct kv_steer *q,
			    struct msg *m); /* SWITCHED and ENDED need no survey */

#endif
