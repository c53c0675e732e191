/* Buffers that wait in order, so that nobody must copy them into one. */
#ifndef PAXFS_NET_BUF_QUEUE_H
#define PAXFS_NET_BUF_QUEUE_H

#include "base/counted.h"

struct buf_queue { /* zeros: empty */
	struct buf_queue_item *first, *last;
	size_t bytes;
};

/* If @b has bytes, takes its memory, and the reference of the @tail that follows them (may be NULL). */
void buf_queue_push(struct buf_queue *q, struct buf *b, const struct counted_slice *tail);
/* Gives both to the caller. @tail may be NULL if the queue has none. False: it is empty. */
bool buf_queue_pop(struct buf_queue *q, struct buf *out, struct counted_slice *tail);

#endif
