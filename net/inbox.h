/* Bytes that have arrived and that nobody has taken yet. An empty inbox owns no memory. */
#ifndef PAXFS_NET_INBOX_H
#define PAXFS_NET_INBOX_H

#include "base/counted.h"
#include "net/hub.h"

struct inbox {
	struct buf buf; /* who fills the room adds to buf.len */
	size_t off;	/* bytes before it are taken */
	size_t limit;	/* the room ends at this offset */
	bool secret;	/* wipe bytes after use */
	struct counted *shared; /* not NULL: a reference that owns the memory of buf */
};

/* Takes what it can from the front of @in. Returns the bytes taken, or a code.
 * @want  in: 0; out: how many bytes the rest will be when it can be taken, at most FRAME_SIZE_MAX +
 * 64 KiB; 0 if it is too early to tell (then fewer than 64 KiB). */
typedef long inbox_take_fn(void *ctx, struct slice in, size_t *want);

int inbox_room(struct inbox *b, struct hub *h, uint8_t **at, size_t *size); /* 0 or ERR_NOMEM */
int inbox_offer(struct inbox *b, struct hub *h, inbox_take_fn *take, void *ctx); /* 0 or a code */
/* During an offer that takes all bytes up to the end of @last: as net_frame_memory. */
struct counted *inbox_share(struct inbox *b, struct slice last);
void inbox_release(struct inbox *b, struct hub *h);

#endif
