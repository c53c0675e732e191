/* A connection, shared by conn.c (its frames) and conn_greet.c (who is at the other end). */
#ifndef PAXFS_NET_CONN_PRIVATE_H
#define PAXFS_NET_CONN_PRIVATE_H

#include "net/conn.h"
#include "net/tunnel.h"

enum conn_state {
	CONN_CONNECTING, /* or accepted, or greeting: the user does not know it yet */
	CONN_OPEN,	 /* the only state in which the user may send */
	CONN_CLOSING,	 /* net_close() was called; on_close is due */
	CONN_DEAD,	 /* on_close was called, or never will be; owner is NULL */
};

struct net_conn {
	enum conn_state state;
	struct conn_owner *owner;
	LIST_ENTRY(net_conn) link; /* of the owner's, while not dead */
	struct hub *hub;
	struct stream *stream; /* alive as long as the connection's memory */
	struct tunnel *tunnel; /* NULL: plaintext */
	struct net_handler handler;
	uint64_t id;
	void *user;
	uint64_t opened_ns;
	uint64_t sent;	     /* bytes of frames */
	uint64_t partial_ns; /* each read since then has ended within a frame; or 0 */
	bool outgoing;
	bool had_frame;
	char remote[ADDRESS_SIZE_MAX];

	struct net_who who; /* owns the groups */
	enum conn_greeting greeting;
	struct guest guest;
	struct env_timer timer; /* a stranger's time is up, or a peer asks the kernel again */
	uint64_t ask_after_ns;
	bool has_turn; /* for a step of the handshake */
	bool is_stranger, was_admitted;
	size_t frame_bytes, tls_bytes; /* received; limited for a stranger */
	size_t frame_size_max;	       /* 0: as for all */
};

static inline uint64_t conn_now(const struct net_conn *c)
{
	return env_mono_ns(loop_env(c->hub->loop));
}

void conn__open(struct net_conn *c);

/* Takes the bytes of a connection that is not open yet, and may open or end it. Returns how many. */
size_t conn__greet_bytes(struct net_conn *c, struct slice in);
void conn__end_greeting(struct net_conn *c, bool admitted);
void conn__refuse(struct net_conn *c, enum net_refusal why); /* ends a stranger's connection */

#endif
