/* A peer, shared by net_peer.c (its connection) and net_call.c (its calls). */
#ifndef PAXFS_NET_NET_PEER_H
#define PAXFS_NET_NET_PEER_H

#include "base/err.h"
#include "net/conn.h"

struct call;

struct net_peer {
	struct conn_owner owner;
	struct address to;
	char address[ADDRESS_SIZE_MAX];

	struct net_conn *conn;	     /* open; or NULL */
	struct net_conn *connecting; /* or NULL. Neither: the timer runs */
	struct env_timer timer;	     /* limit of the attempt, or time of the next */
	uint64_t wait_ns;	     /* before the next attempt, if that must wait */
	bool freed;
	bool fail_fast; /* a refused connection ends the calls that wait for it */
	bool has_more_time; /* this attempt, for its greeting */
	unsigned hang_ups;  /* attempts in a row that the server ended during the handshake */
	unsigned brief;    /* connections in a row that ended soon after they opened */

	/* Calls in flight: in `sent` by id, or in `waiting` for a connection. */
	struct call *sent;
	TAILQ_HEAD(call_queue, call) waiting;
	unsigned call_count;
	uint64_t last_call_id;

	size_t sent_bytes;     /* of the requests in `sent` */
	struct env_timer look; /* runs while many of those bytes may be on their way */
	uint64_t delivered;    /* at the last look; UINT64_MAX before the first */
	uint64_t answered_ns;  /* when the latest call that has its reply was sent */
};

static inline struct env *peer_env(const struct net_peer *p)
{
	return loop_env(p->owner.hub->loop);
}

/* Does the failure of the last attempt end the calls that wait? */
static inline bool peer_gives_up(const struct net_peer *p)
{
	return p->fail_fast &&
	       (p->owner.connect_err == ERR_REFUSED || p->owner.connect_err == ERR_UNTRUSTED);
}

void calls_init(struct net_peer *p);
void calls_send_waiting(struct net_peer *p); /* over p->conn, in order */
void calls_fail_sent(struct net_peer *p);    /* the connection broke: ERR_CLOSED */
void calls_fail_waiting(struct net_peer *p, int err);
void calls_note_trickle(struct conn_owner *o);
void calls_take_reply(struct net_peer *p, const struct net_frame *f); /* dropped if nobody waits */

#endif
