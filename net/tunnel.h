/* TLS on a stream: gathers the plaintext of a turn for one record, and decrypts into an inbox. */
#ifndef PAXFS_NET_TUNNEL_H
#define PAXFS_NET_TUNNEL_H

#include "net/buf_queue.h"
#include "net/offload.h"
#include "net/stream.h"
#include "net/tls.h"

struct tunnel {
	struct hub *hub;
	struct stream *stream;
	struct tls *tls;
	struct inbox in; /* in.secret holds for all plaintext */
	struct buf_queue batches; /* full ones, which leave before `out` */
	struct buf out;
	struct hub_item item; /* queued when out gets bytes */
	struct env_timer rest; /* armed while TLS holds buffers */
	bool paused;	       /* the stream reads nothing until the job is done */

	struct offload_job job; /* while active, it owns `tls`, the room of `in`, and `work` */
	struct {
		struct buf plain;	      /* to encrypt; the loop may read its length */
		struct counted_slice tail;    /* the same, behind `plain` */
		struct counted_slice records; /* to decrypt */
		struct buf encrypted;
		size_t decrypted; /* bytes in the room of `in` */
		int err; /* stays */
	} work;
};

struct tunnel *tunnel_new(struct hub *h, struct stream *s, const struct net_badge *b, bool is_server);
void tunnel_free(struct tunnel *t); /* takes NULL */

/* For the stream's on_bytes, with its @want and result: decrypts all of @in or nothing yet, and
 * offers the plaintext to @take. */
long tunnel_receive(struct tunnel *t, struct slice in, size_t *want, inbox_take_fn *take, void *ctx);

int tunnel_reserve(struct tunnel *t, size_t size, uint8_t **at); /* like stream_reserve() */
/* Appends @bytes to those just reserved, and takes a reference of its own to their @memory. */
void tunnel_attach(struct tunnel *t, struct slice bytes, struct counted *memory);
size_t tunnel_queued(const struct tunnel *t); /* bytes that the stream has not got yet; takes NULL */
void tunnel_drain(struct tunnel *t);	      /* at the end: the stream gets them now, or never */

#endif
