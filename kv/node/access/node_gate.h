/* The node's door (docs/internals/access.md). Shared inside kv/node/ only. */
#ifndef PAXFS_KV_NODE_GATE_H
#define PAXFS_KV_NODE_GATE_H

#include "kv/access/access_wire.h"
#include "kv/access/door.h"
#include "kv/access/token.h"
#include "net/net.h"

#define KV_USER_CONNS_MAX   128u	      /* of one local user, or one pass of a user */
#define KV_LOCAL_CONNS_MAX  512u	      /* of all local users: one person may have many uids */
#define KV_READER_CONNS_MAX 256u	      /* of one pass for read-only mounts */
#define KV_UNREAD_BYTES_MAX (48u << 20)	      /* of answers, in all those connections together */
#define KV_GUEST_FRAME_MAX  (COMMAND_SIZE_MAX + 65536u) /* bytes of a frame of theirs */
#define KV_LOOKS_AT_ONCE    256u	      /* costly calls of such a pass, or of all local users; */
#define KV_LOOK_NS	    (2 * NS_PER_MS)   /* then one in this time */
#define KV_LOOK_PACES	    251u	      /* passes with the same remainder share one */
#define KV_CATCH_UP_NS	    (500 * NS_PER_MS) /* after a start, passes wait so long for newer rosters */
#define KV_INFORMED_NS	    (KV_POLL_NS * 3 / 2) /* after a poll of the controller */
#define KV_HELD_BYTES_MAX   (64u * 1024u)     /* of a connection's frames meanwhile */

struct datadir_mended;
struct kv_caller;
struct kv_group_request;
struct kv_node;
struct node_conn;
struct node_peer;

struct datadir;

struct node_gate {
	struct kv_stance stance;
	struct net_guard inward, outward;
	struct net_guard as_closed; /* for an enrolled node that asks whether it missed the close */
	struct net_badge *badge;
	struct kv_keyfile keys; /* the file `key` */
	struct net_public key;
	struct kv_token token; /* until the node has that cluster's key */
	uint32_t owner;	       /* by its option or its file; or KV_NO_UID */
	bool on_loopback;      /* it listens on this machine alone */
	uint32_t era;	       /* changes when its calls show or trust something else */
	uint32_t revoked;      /* passes in the cluster's life */
	uint32_t admitted;     /* connections */
	struct env_timer catch_up;
	uint64_t informed_until_ns; /* later, an unknown key may have a credential */
	uint64_t look_ns[KV_LOOK_PACES];
	uint64_t refused[KV_REFUSALS];
};

struct conn_gate {
	enum kv_refusal why; /* a frame of it would be refused */
	bool admitted, ended, forgotten, uses_records, speaks_level_8;
	struct buf held; /* frames that wait while the node catches up */
	struct kv_present present;
};

/* ---- node_keys.c ---- */
int kv__keys_load(struct kv_node *n, const char *listen, struct msg *m);
/* Stores the cluster's key, and marks a node that closes by it. kv__gate_follow() is to follow. */
int kv__keys_enrol(struct kv_node *n, const uint8_t secret[NET_KEY_SIZE],
		   const struct net_secret *former, const struct net_public *creator, struct msg *m);
/* Stores a copy of @keys, and shows them on new connections. */
int kv__keys_replace(struct kv_node *n, const struct kv_keyfile *keys, struct msg *m);
void kv__keys_mend(struct kv_node *n, struct datadir_mended *sum); /* the file, from memory */
/* For calls before kv__keys_load(); the caller frees it. NULL: there is no key. */
struct net_badge *kv__keys_stored_badge(const struct datadir *d);
void kv__keys_take_stance(struct kv_node *n);
bool kv__keys_mark(struct kv_node *n); /* false: a closed node cannot mark its directory */
void kv__keys_free(struct kv_node *n);
int kv__not_on_loopback(struct msg *m); /* ERR_CONDITION, with advice */

/* ---- node_gate.c ---- */
struct net_guard *kv__gate_start(struct kv_node *n); /* gives the listener's guard */
uint32_t kv__gate_capacity(const struct kv_node *n, bool with_spare); /* in connections */
void kv__gate_open(struct kv_node *n, struct node_conn *c);
bool kv__gate_passes(struct kv_node *n, struct node_conn *c, const struct net_frame *f);
/* True: the call is answered, because its client is too old for the store's level. */
bool kv__gate_refuses_older(struct kv_node *n, const struct kv_caller *c);
bool kv__gate_has_room(struct kv_node *n, struct node_conn *c); /* for an answer; else it ends @c */
void kv__gate_follow(struct kv_node *n); /* roster or keys have changed */
void kv__gate_tell(struct kv_node *n, struct node_conn *c, struct slice roster); /* to an intro */
void kv__gate_welcome(struct kv_node *n, struct node_conn *c); /* to a hello that is accepted */
void kv__gate_hear(struct node_peer *p, struct slice roster);			 /* either answer */
struct node_conn *kv__conn_of(struct kv_node *n, const struct kv_caller *c);	 /* or NULL */
/* Answers ERR_ACCESS, or ERR_NOT_LEADER for a key that the node cannot know yet. Counts and logs. */
void kv__refuse(struct kv_node *n, const struct kv_caller *c, enum kv_refusal why);

/* ---- node_access.c ---- */
void kv__access_call(struct kv_node *n, const struct kv_caller *c, struct slice body);

/* ---- node_rotate.c ---- */
void kv__rotate_call(struct kv_node *n, const struct kv_caller *c, struct slice body);

#endif
