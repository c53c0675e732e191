/* A byte stream over a socket: connect, accept, read, coalesced writes, close. Knows nothing of
 * frames or TLS. */
#ifndef PAXFS_NET_STREAM_H
#define PAXFS_NET_STREAM_H

#include "base/buf.h"
#include "net/address.h"
#include "net/inbox.h"
#include "net/shortcut.h"

struct stream;
struct uv_stream_s;

/* Called from the loop, and from stream_resume() and stream_break(). */
struct stream_ops {
	/* The connection of stream_connect() is up; bytes may follow. */
	void (*on_up)(void *ctx);

	inbox_take_fn *on_bytes; /* a code breaks the stream */

	/* The stream failed or ended: ERR_CLOSED, ERR_TIMEOUT, what on_bytes returned...; of a
	 * connect, ERR_UNREACHABLE. Not after stream_close(). Only on_gone follows. */
	void (*on_down)(void *ctx, int err);

	void (*on_gone)(void *ctx); /* the last call; the stream's memory goes */
};

/* 0, or a code when not even an attempt could be made; then no callback comes. */
int stream_connect(struct hub *h, const struct address *to, enum shortcut_kind kind,
		   const struct stream_ops *ops, void *ctx, struct stream **out);
int stream_accept(struct hub *h, struct uv_stream_s *server, const struct stream_ops *ops,
		  void *ctx, struct stream **out);

/* The remote address, of an Internet stream; false for Unix sockets or when it is gone already. */
bool stream_remote(struct stream *s, char out[ADDRESS_SIZE_MAX]);

int stream_fd(const struct stream *s); /* borrowed; -1 if it has none */
bool stream_is_unix(const struct stream *s);
void stream_carries_secrets(struct stream *s); /* it wipes its buffers after use */
void stream_use_send_window(struct stream *s); /* see send_window.h */

/* Stops reading, and goes on: first with the bytes that on_bytes has left. */
void stream_pause(struct stream *s);
void stream_resume(struct stream *s);

/* Bytes that wait to be written. */
size_t stream_queued(const struct stream *s);
size_t stream_unacknowledged(const struct stream *s); /* those, and what the kernel still holds */

/* Room for exactly @size bytes, which the caller fills at once; they leave at the end of the turn.
 * 0, ERR_NOMEM, ERR_CLOSED. */
int stream_reserve(struct stream *s, size_t size, uint8_t **at);
int stream_make_room(struct stream *s, size_t size); /* for several of those calls */

/* After stream_make_room for all @parts: writes at once what the socket takes, behind the bytes
 * that wait, and copies only the rest. */
#define STREAM_PARTS_MAX 10u
void stream_write(struct stream *s, const struct slice *parts, unsigned n);

/* Takes the memory of @b, whose bytes leave behind those that wait. From now on, the hub's workers
 * make the large writes, and stream_write() is forbidden. A closed stream leaves @b alone. */
void stream_give(struct stream *s, struct buf *b);

/* Writes what it can without waiting, and closes. on_gone follows, from the loop. */
void stream_close(struct stream *s);
void stream_break(struct stream *s, int err); /* closes, and calls on_down; no-op when closed */

#endif
