/* Connects kv/chain/ to the node. Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_CHAIN_H
#define PAXFS_KV_NODE_CHAIN_H

#include "kv/chain/chain.h"

struct kv_node;
struct net_frame;
struct node_conn;

/* ---- node_chain.c ---- */
extern const struct kv_chain_io kv__chain_io;
/* For each frame that has passed the gate. False: it is not for the chain. */
bool kv__chain_takes(struct kv_node *n, struct node_conn *c, const struct net_frame *f);

/* ---- node_frames.c ---- */
void kv__dispatch(struct kv_node *n, struct node_conn *c, const struct net_frame *f);
/* Entries may share @memory, in which @body lies. That may be NULL. */
void kv__hear_paxos(struct kv_node *n, struct node_conn *c, struct slice body,
		    struct counted *memory);
void kv__refuse_conn(struct node_conn *c, const char *why);

#endif
