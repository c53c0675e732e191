/* The other nodes: links and greetings (README.md, "Identity rules").
 * Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_PEERS_H
#define PAXFS_KV_NODE_PEERS_H

#include "kv/node/membership/node_clones.h"
#include "kv/node/node_clock.h"
#include "kv/node/status/node_metrics.h"
#include "kv/node/node_space.h"
#include "kv/node/node_wire.h"
#include "net/net.h"

#define KV_HELLO_SIZE_MAX  (64u * 1024u)	/* GROUPS_MAX groups' acknowledgements */
#define KV_HELLO_BYTES_MAX (8u * 1024u * 1024u) /* of greetings kept before init */

#define KV_LARGE_SENT	   64u			/* messages that a link remembers */

struct kv_node;
struct node_conn;

struct node_peer { /* another node of the roster */
	struct kv_node *node;
	uint32_t id;
	struct net_peer *net; /* NULL: it is gone, or another node has its address */
	char recorded[ADDRESS_SIZE_MAX]; /* its address in the roster; a greeting may name a newer one */
	bool up;
	bool is_older;		 /* it has missed the upgrade, and the log says so */
	bool has_told;		 /* whether it has a newer roster, since this node's start */
	bool was_acked;		 /* this process has sent it an acknowledgement */
	bool called, alive;   /* for a rescue: its answer is due; it has answered, and may vote */
	uint64_t birth;	      /* of its data directory; 0: never heard of it */
	uint64_t boot;	      /* the latest that has acknowledged something */
	struct kv_acks *acks; /* by index in kv_node.list: what it acknowledged here */
	uint64_t send_ns;     /* in its last Paxos message */
	struct large_sent {
		uint64_t key, end; /* it ends at this byte of the connection */
	} large[KV_LARGE_SENT];
	uint32_t large_count;
	struct peer_clones clones;
	struct peer_probe probe;
	struct peer_clock clock;
	struct space_credit credit; /* of this connection */
	uint64_t disk;		    /* in its last account */
	uint64_t data_disk;	    /* if `disk` has only its block files; else 0 */
	uint64_t asks_ns;	    /* when it last asked for this node's account; or 0 */
	uint64_t report_ns; /* for a rebuild of this node's engine: when its last report came, */
	uint8_t stands_in[GROUPS_MAX]; /* and what that said: enum stand_in of node_rebuild.c */
};

struct node_peers {
	struct node_peer **list;
	uint32_t count;
	size_t hello_bytes;    /* of greetings kept before init */
	uint32_t refused_node; /* whose greeting was refused last, and logged then */
	uint64_t refused_ns;
};

/* ---- node_links.c ---- */
void kv__peers_make(struct kv_node *n); /* their memory; then peers_load; then connect */
int kv__peers_connect(struct kv_node *n);
void kv__peers_follow(struct kv_node *n); /* the roster has changed */
void kv__peers_add_group(struct kv_node *n); /* `list` has one more */
void kv__peers_free(struct kv_node *n);
struct node_peer *kv__peer(struct kv_node *n, uint32_t id); /* NULL: not another node */
void kv__peer_move(struct node_peer *p, const char *address);
int kv__peer_send(struct kv_node *n, uint32_t to, uint8_t type, const struct slice *parts,
		  unsigned count);
/* Is a large message with this @key still on the link? If not, the caller must send it next. */
bool kv__peer_is_sending(struct node_peer *p, struct slice key, size_t bytes);
void kv__peer_trickles(void *node, struct net_conn *net);
void kv__introduce_to_all(struct kv_node *n);
void kv__greet_all(struct kv_node *n); /* again, on the open connections */
void kv__intro(struct kv_node *n, struct node_conn *c, struct slice body);

/* ---- node_peers.c ---- */
void kv__send_hello(struct node_peer *p, struct net_conn *c);
void kv__hello(struct kv_node *n, struct node_conn *c, struct slice body);
void kv__hello_returned(struct node_peer *p, struct slice body); /* @p refuses this node's link */
void kv__hello_pending(struct kv_node *n); /* after init */
/* Before init: what the nodes of @cluster that said HELLO think of this one. ERR_AMNESIA: they know it
 * by another data directory. *greeted: one of them did say HELLO. */
int kv__hello_check(struct kv_node *n, const uint8_t cluster[KV_CLUSTER_ID_SIZE], bool *greeted,
		    struct msg *m);
bool kv__acknowledges(const struct paxos_message *m);
void kv__note_ack(struct kv_node *n, struct node_peer *p, uint64_t boot,
		  const struct paxos_message *m);
void kv__peers_encode(struct kv_node *n, struct buf *out); /* the file `peers` */
int kv__peers_load(struct kv_node *n, struct msg *m);
void kv__fence(struct kv_node *n, const char *why);
int kv__fence_load(struct kv_node *n, struct msg *m); /* as an earlier start was told */

#endif
