/* Whom a client talks to, and how: rules 8 and 9 of access.md. transport_net.c greets each new
 * connection with KV_WHO, and sends nothing else before trust.c has judged the answer.
 *
 *   PROBE ---------------> PLAIN --refused--> TRIAL --refused--> ERR_ACCESS
 *     |    no known signer   |                  |
 *     | a known signer       | a known id       | admitted
 *     +----------------------+------------------+--> PINNED, for all addresses and for good */
#ifndef PAXFS_KV_TRUST_H
#define PAXFS_KV_TRUST_H

#include "kv/access/access_wire.h"
#include "net/guard.h"

enum kv_approach {
	KV_APPROACH_PLAIN,
	KV_APPROACH_PROBE,  /* TLS: is it a pinned cluster at a new address? */
	KV_APPROACH_TRIAL,  /* TLS: does the cluster admit the key? */
	KV_APPROACH_ENROL,  /* TLS, with the first key that each address shows */
	KV_APPROACH_PINNED, /* TLS, with keys that `cluster` has signed */
};

enum kv_trouble {
	KV_TROUBLE_NONE,
	KV_TROUBLE_FULL,    /* the node takes no more clients */
	KV_TROUBLE_CLUSTER, /* the other end does not show the expected key */
	KV_TROUBLE_USER,    /* the wrong local user listens there */
	KV_TROUBLE_ROLE,    /* the node refuses a call */
	KV_TROUBLE_UNKNOWN, /* the node cannot tell yet whether the key has a credential */
	KV_TROUBLE_REFUSED, /* the node refuses the client */
};

struct kv_pin {
	struct net_public key;
	uint8_t cluster[KV_CLUSTER_ID_SIZE]; /* zeros: not known yet */
};

struct kv_trust { /* Its user owns it and all that it points to. It serves one transport. */
	const char *endpoints;
	const struct kv_pin *pins;
	uint32_t pin_count;
	uint32_t self; /* uid */
	bool has_key;  /* one that a store may know */
	struct kv_present present; /* a mount sets all but `client` */

	/* None of these may block a fiber. */
	const struct net_badge *(*badge)(struct kv_trust *t); /* each lives as long as @t */
	void (*learn)(struct kv_trust *t, const struct kv_layout *l); /* NULL: a new `cluster` */
	void (*troubled)(struct kv_trust *t);

	/* The user may set these at any time; so does trust.c. */
	struct net_public cluster;
	/* While `only_key` is set, TLS must also show that key, or one that `or_signer` signed. */
	struct net_public only_key, or_signer;
	bool enrolling;
	bool is_operator; /* greets with KV_WHO_OPERATOR */
	bool local;	 /* only root, `self` and `runner` may serve */
	uint32_t runner; /* or KV_NO_UID */

	/* results */
	struct net_public former; /* `cluster`, before it last followed a rotation */
	bool greeted;
	bool runner_guessed; /* he was the first to answer */
	struct kv_who who;   /* of the last greeting */
	enum kv_trouble trouble;
	char trouble_at[ADDRESS_SIZE_MAX];
};

/* ---- for transport_net.c ---- */

enum kv_approach kv__trust_approach(const struct kv_trust *t); /* the first one, to a new address */
bool kv__trust_allows(const struct kv_trust *t, enum kv_approach how, const struct net_who *who);
/* The same for a new connection to @address. It also checks the user behind TLS. */
bool kv__trust_accepts(const struct kv_trust *t, enum kv_approach how, const struct net_who *who,
		       const char *address);

/* A squatter would call his store open. Before another local user is believed, nodes of root and of the
 * own user get their say. This gives the next of those in *@rest, a list of endpoints. */
bool kv__trust_next_witness(const struct kv_trust *t, const struct net_who *who, const char **rest,
			    char out[ADDRESS_SIZE_MAX]);

void kv__trust_greeted(struct kv_trust *t, const struct net_who *who, const struct kv_who *answer);
void kv__trust_pin(struct kv_trust *t, const struct net_who *who);
/* Replaces the pin if the cluster has rotated its key. @who is allowed, and has sent @answer. */
bool kv__trust_follow(struct kv_trust *t, const struct net_who *who, const struct kv_who *answer);
bool kv__trust_layout(struct kv_trust *t, struct slice layout); /* false: ask again, by TLS */
void kv__trust_trouble(struct kv_trust *t, enum kv_trouble what, const char *address);

#endif
