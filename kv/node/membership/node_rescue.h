/* A node's part in a rescue (docs/internals/rescue-protocol.md).
 * Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_RESCUE_H
#define PAXFS_KV_NODE_RESCUE_H

#include "kv/roster/rescue_wire.h"

struct kv_caller;
struct kv_node;
struct kv_time;
struct node_conn;
struct node_group;
struct node_peer;

struct node_rescue {
	struct kv_halt halt;
	uint64_t halted_below; /* as the replicas were told */
	bool demanded;	       /* this process has made `halt` */
	bool released_whole;   /* a rescue has released this process, with no salvaged copy */
	/* Groups whose copy here has given up blocks. Empty unless the node is halted. */
	struct kv_id_set salvaged;
};

/* ---- node_rescue.c, node_rescue_call.c ---- */
bool kv__is_halted(const struct kv_node *n);
int kv__rescue_load(struct kv_node *n, struct msg *m); /* before the replicas' first step */
void kv__rescue_restrain(struct kv_node *n);	       /* halts or frees the replicas */
int kv__rescue_halt(struct kv_node *n, const struct kv_halt *h); /* ERR_STALE, ERR_BUSY, ERR_IO */
/* A rescue may add entries from any other log to a salvaged copy, but not more than so many. They
 * too were written before its losses. */
uint64_t kv__rescue_slots_added(const struct kv_node *n, uint32_t group);
/* In the replay: marks @group as salvaged, and halts this node until a rescue has run. */
int kv__rescue_demand(struct kv_node *n, uint32_t group);
int kv__rescue_demand_now(struct kv_node *n, uint32_t group); /* the same, in a running node */
/* The token of @roster, or 0. Fences this node if it has missed that rescue. */
uint64_t kv__rescue_meet(struct kv_node *n, struct slice roster);
bool kv__rescue_admits(struct kv_node *n, struct slice roster); /* meets it, too */
void kv__rescue_hear(struct node_peer *p, struct slice answer); /* to KV_REPORT */
bool kv__rescue_shuns(struct kv_node *n, struct node_conn *c);	/* at its greeting */
void kv__rescue_greet_anew(struct kv_node *n);
void kv__rescue_flushed(struct node_group *g, const struct kv_time *t);
void kv__rescue_call(struct kv_node *n, const struct kv_caller *c, struct slice body);

#endif
