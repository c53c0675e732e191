/* Frames on a stream. A connection belongs to an owner, a listener or a peer, which hears of it
 * before the user's handler does. State diagram: net/README.md. */
#ifndef PAXFS_NET_CONN_H
#define PAXFS_NET_CONN_H

#include "base/list.h"
#include "net/address.h"
#include "net/hub.h"
#include "net/net.h"
#include "net/shortcut.h"

enum conn_greeting { /* what an established socket waits for before on_open */
	GREETING_NONE,
	GREETING_SILENCE,     /* listeners: any byte */
	GREETING_FIRST_BYTES, /* listeners: enough to tell plaintext from TLS */
	GREETING_KERNEL,      /* peers: the server's accept() */
	GREETING_TLS,
};

struct conn_owner {
	struct hub *hub;
	struct net_handler handler;
	LIST_HEAD(conn_list, net_conn) conns; /* whose on_close was not called yet */
	bool is_loopback;	 /* its address: the kernel can name the users of TCP */
	int connect_err;	 /* why the last attempt to connect failed */
	uint64_t stranger_at_ns; /* when it was told last that no node answers there; 0: never */

	/* None of these calls the user. All but broken may be NULL. */
	void (*opened)(struct conn_owner *o, struct net_conn *c); /* before on_open */
	void (*ready)(struct conn_owner *o, struct net_conn *c);  /* after it, if still open */
	bool (*frame)(struct conn_owner *o,
		      const struct net_frame *f); /* true: it was for the owner */
	void (*trickle)(struct conn_owner *o);	  /* before on_trickle */
	/* Not usable any more, or never was; before on_close. Once. Not from conn_owner_release().
	 */
	void (*broken)(struct conn_owner *o, struct net_conn *c);
};

void conn_owner_init(struct conn_owner *o, struct loop *l, const struct net_handler *h);

/* Ends all its connections, on_close included; the owner's memory may go then. */
void conn_owner_release(struct conn_owner *o);

/* Begins to connect; opened or broken follows. @name is for logs. 0 or a code (then nothing). */
int conn_connect(struct conn_owner *o, const struct address *to, enum shortcut_kind kind,
		 const char *name, struct net_conn **out);

/* Takes a waiting connection from @server; conn_greet() or conn_abort() is to follow. */
struct uv_stream_s;
int conn_accept(struct conn_owner *o, struct uv_stream_s *server, const char *name,
		struct net_conn **out);
void conn_greet(struct net_conn *c);

enum conn_greeting conn_greeting_of(const struct net_conn *c);
bool conn_is_unix(const struct net_conn *c);
int conn_fd(const struct net_conn *c);

/* Ends a connection that is not open yet, without a word to anyone. */
void conn_abort(struct net_conn *c);

bool conn_had_frame(const struct net_conn *c);
bool conn_was_brief(const struct net_conn *c);

#endif
