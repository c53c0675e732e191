/* The steward lives as long as one reign of meta's leader. It polls the nodes, records in the roster
 * what has happened, and orders what is to happen next. All that it must not forget stands in the
 * roster, so the next steward goes on where this one stopped. Polls, reports and orders may be lost. */
#ifndef PAXFS_KV_STEWARD_H
#define PAXFS_KV_STEWARD_H

#include "kv/roster/steer.h"

#define KV_POLL_NS   (1 * NS_PER_S)
#define KV_SILENT_NS (3500 * NS_PER_MS) /* a node with an older report is silent */

struct kv_order { /* KV_NODE_ORDER, for the leader of a group */
	uint32_t group;
	uint64_t epoch;		   /* it is void in any other */
	struct kv_members members; /* of the next epoch; none: only hand over */
	uint32_t leader;	   /* who leads then */
	uint64_t leader_boot;
};
void kv_order_encode(struct buf *out, const struct kv_order *o);
int kv_order_decode(struct slice in, struct kv_order *out); /* ERR_PROTO */

struct kv_steward_io { /* only poll may call the steward: kv_steward_report */
	void (*poll)(void *ctx, uint32_t node, bool with_roster);
	void (*order)(void *ctx, uint32_t node, const struct kv_order *o);
	int (*propose)(void *ctx, struct slice roster); /* for meta's log */
	int (*mark)(void *ctx, uint32_t level, struct msg *m); /* also ends KV_ROSTER_BORN */
	void (*note)(void *ctx, const char *line);	/* for the node's log */
};

/* A slow heir hands group 0 back, and that ends the reign which would have learned from it. So a node
 * keeps one of these for each other node, from one of its stewards to the next. */
struct kv_heir {
	uint64_t boot;	     /* of the heir */
	uint64_t ordered_ns; /* when this node last handed it the group */
	uint64_t pause_ns;   /* from the start of a later reign to the next try */
};

struct kv_steward_config {
	const struct kv_roster *roster; /* borrowed; always the latest */
	uint64_t commit;		/* of group 0, when this leader began to serve */
	struct kv_heir *heirs;		/* borrowed; NODES_MAX of them, by id */
	uint64_t dead_after_ns;
	bool has_owner; /* its node has one, so the store is local at least */
	uint32_t owner;
	const struct kv_steward_io *io;
	void *ctx;
};

struct kv_steward;

struct kv_steward *kv_steward_new(const struct kv_steward_config *cfg, uint64_t now_ns);
void kv_steward_free(struct kv_steward *s); /* takes NULL */

/* Takes the contents of @r. */
void kv_steward_report(struct kv_steward *s, struct kv_report *r, uint64_t now_ns);
/* Until it reports again, the node does not count for the majority of a new group. */
void kv_steward_disconnected(struct kv_steward *s, uint32_t node);
uint64_t kv_steward_tick(struct kv_steward *s, uint64_t now_ns); /* returns when to tick again */

/* 0: the roster says what @q asks for. ERR_BUSY: not yet, ask again. Else as kv_steer_apply. */
int kv_steward_steer(struct kv_steward *s, const struct kv_steer *q, uint64_t now_ns, struct msg *m);

/* The same for a change that needs no reports. @amend makes it in a copy of the roster, or fails. */
typedef int kv_amend_fn(void *ctx, struct kv_roster *next, struct msg *m);
int kv_steward_amend(struct kv_steward *s, kv_amend_fn *amend, void *ctx, struct msg *m);

#endif
