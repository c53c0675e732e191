/* Who is at the other end of a connection, and whom a listener or peer talks to (access.md). */
#ifndef PAXFS_NET_GUARD_H
#define PAXFS_NET_GUARD_H

#include "base/env.h"
#include "net/key.h"

#define NET_STRANGER_BYTES (64u * 1024u) /* that a connection may send before net_conn_admit() */
#define NET_STRANGER_NS	   (5 * NS_PER_S)
#define NET_STRANGERS_MAX  2048u /* per loop, and at most a quarter of the process's descriptors */
#define NET_STRANGERS_PER_ADDRESS 512u /* beyond either cap, an older stranger makes room */

struct net_conn;
struct net_peer;

enum net_proof {
	NET_PROOF_NONE,	    /* plaintext from elsewhere, or from a user whom the kernel cannot name */
	NET_PROOF_UNIX,	    /* plaintext; SO_PEERCRED names the user */
	NET_PROOF_LOOPBACK, /* plaintext TCP to a listener on loopback alone; inet_diag names the user */
	NET_PROOF_TLS,	    /* over any socket; only the key counts */
};

struct net_who {
	enum net_proof proof;
	uint32_t uid;		/* UNIX, LOOPBACK. TLS of a peer: the server's, or UINT32_MAX */
	uint32_t gid;		/* UNIX */
	const uint32_t *groups; /* UNIX */
	uint32_t group_count;
	struct net_public key;	  /* TLS: it has proved that it holds this one */
	struct net_public signer; /* TLS: has signed `key`; or none */
	struct net_public next_signer; /* the same, by a second certificate */
};

static inline bool net_who_is_signed_by(const struct net_who *who, const struct net_public *signer)
{
	return net_public_same(&who->signer, signer) || net_public_same(&who->next_signer, signer);
}

static inline bool net_who_has_user(const struct net_who *who) /* as its proof, instead of a key */
{
	return who->proof == NET_PROOF_UNIX || who->proof == NET_PROOF_LOOPBACK;
}

/* What one end shows in a handshake: a key, signed by @signer unless that is NULL. Both are copied. */
struct net_badge;
struct net_badge *net_badge_new(const struct net_secret *key, const struct net_secret *signer);
/* Adds a second certificate, before the first use. Takes NULL. */
void net_badge_add_signer(struct net_badge *b, const struct net_secret *next_signer);
void net_badge_free(struct net_badge *b); /* connections that use it live on; takes NULL */

enum net_refusal { NET_REFUSED_HANDSHAKE, NET_REFUSED_SIZE, NET_REFUSED_TIME, NET_REFUSED_CROWD };

/* Its user owns it, and may change it at any time: each new connection reads it. */
struct net_guard {
	/* A peer speaks TLS with a badge, and plaintext without. A listener with a badge takes both on
	 * one port; its on_open comes when the first bytes have told which, and `who` is known.
	 * A connection that is still silent when it meets a limit for strangers counts as plaintext: it
	 * gets its on_open then, and stays if that admits it. So idle clients keep their connections. */
	const struct net_badge *badge;

	/* Peers; may be NULL. Asked before on_open and before any frame leaves. After false, or a failed
	 * handshake, the peer tries again later; one that fails fast ends waiting calls with
	 * ERR_UNTRUSTED. If it declines the shortcut, the peer tries TCP. */
	bool (*trusts)(struct net_guard *g, const struct net_who *who, const char *address);

	/* Listeners; may be NULL. It has ended a connection that was not admitted, and logs nothing. */
	void (*refused)(struct net_guard *g, enum net_refusal why, const char *address);

	/* Its user raises it when connections that it has trusted must be made anew. */
	uint32_t generation;
};

const struct net_who *net_conn_who(const struct net_conn *c); /* lives as long as @c */

/* Of a listener with a guard: lifts the limits for strangers on bytes, time and number. */
void net_conn_admit(struct net_conn *c);
void net_conn_limit_frames(struct net_conn *c, size_t bytes); /* a larger one: NET_REFUSED_SIZE */

/* From now on, buffers that held bytes of @c are wiped after use, also the one of the present frame. */
void net_conn_carries_secrets(struct net_conn *c);

void net_peer_reconnect(struct net_peer *p); /* ends its connection or attempt: the guard has changed */

/* The user whose process listens at a loopback @address; false if there is none, or none with a name. */
bool net_user_at(const char *address, uint32_t *uid);
/* The user at the other end of an established loopback TCP socket. */
bool net_user_of(int fd, uint32_t *uid);

#endif
