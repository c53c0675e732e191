/* TLS on a stream: gathers the plaintext of a turn for one record, and decrypts into an inbox. */
#ifndef PAXFS_NET_TUNNEL_H
#define PAXFS_NET_TUNNEL_H

#include "net/stream.h"
#include "net/tls.h"

struct tunnel {
	struct hub *hub;
	struct stream *stream;
	struct tls *tls;
	struct inbox in; /* in.secret holds for `out` too */
	struct buf out;
	struct hub_item item; /* queued while out has bytes */
	struct env_timer rest; /* armed while TLS holds buffers */
};

struct tunnel *tunnel_new(struct hub *h, struct stream *s, const struct net_badge *b, bool is_server);
void tunnel_free(struct tunnel *t); /* takes NULL */

/* Decrypts all of @in and offers the plaintext to @take. 0 or a code. */
int tunnel_receive(struct tunnel *t, struct slice in, inbox_take_fn *take, void *ctx);

int tunnel_reserve(struct tunnel *t, size_t size, uint8_t **at); /* like stream_reserve() */
int tunnel_flush(struct tunnel *t); /* to the stream, before the turn ends; 0 or a code */

#endif
