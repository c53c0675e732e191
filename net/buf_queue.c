#include "net/buf_queue.h"

#include "base/mem.h"

struct buf_queue_item {
	struct buf_queue_item *next;
	struct buf buf;
	struct counted_slice tail;
};

void buf_queue_push(struct buf_queue *q, struct buf *b, const struct counted_slice *tail)
{
	struct buf_queue_item *i;

	if (b->len == 0)
		return;
	i = mem_must_alloc(sizeof(*i));
	if (tail)
		i->tail = *tail;
	q->bytes += b->len + i->tail.bytes.len;
	buf_move(&i->buf, b);
	if (q->first)
		q->last->next = i;
	else
		q->first = i;
	q->last = i;
}

bool buf_queue_pop(struct buf_queue *q, struct buf *out, struct counted_slice *tail)
{
	struct buf_queue_item *i = q->first;

	if (!i)
		return false;
	q->first = i->next;
	q->bytes -= i->buf.len + i->tail.bytes.len;
	if (tail)
		*tail = i->tail;
	buf_move(out, &i->buf);
	mem_free(i);
	return true;
}
