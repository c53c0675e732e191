#include "net/inbox.h"

#include <string.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"

int inbox_room(struct inbox *b, struct hub *h, uint8_t **at, size_t *size)
{
	if (b->buf.cap == 0) {
		int err = hub_buf_get(h, HUB_BUF_SIZE, &b->buf);

		if (err)
			return err;
		b->limit = HUB_BUF_SIZE;
	}
	CHECK(b->buf.len < b->limit && b->limit <= b->buf.cap);
	*at = b->buf.data + b->buf.len;
	*size = b->limit - b->buf.len;
	return 0;
}

struct counted *inbox_share(struct inbox *b, struct slice last)
{
	struct buf memory = b->buf;

	if (b->secret || last.len <= HUB_BUF_SIZE || last.p + last.len != memory.data + memory.len)
		return NULL;
	if (!b->shared)
		b->shared = counted_adopt(&memory);
	return b->shared;
}

void inbox_release(struct inbox *b, struct hub *h)
{
	if (b->shared) {
		counted_unref(b->shared);
		b->shared = NULL;
		buf_init(&b->buf);
	}
	hub_buf_put(h, &b->buf, b->secret);
	b->off = 0;
}

/* Moves the rest to the front, into a buffer of @cap bytes if the present one is smaller. It leaves no
 * copy behind: an unfinished frame may turn out to hold a secret. */
static int move_rest(struct inbox *b, struct hub *h, size_t cap)
{
	size_t rest = b->buf.len - b->off;

	if (cap > b->buf.cap) {
		struct buf larger = {.data = mem_try_alloc(cap), .cap = cap}; /* to be shared */

		if (!larger.data)
			return ERR_NOMEM;
		memcpy(larger.data, b->buf.data + b->off, rest);
		hub_buf_put(h, &b->buf, true);
		b->buf = larger;
	} else {
		memmove(b->buf.data, b->buf.data + b->off, rest);
		explicit_bzero(b->buf.data + rest, b->off);
	}
	b->buf.len = rest;
	b->off = 0;
	return 0;
}

int inbox_offer(struct inbox *b, struct hub *h, inbox_take_fn *take, void *ctx)
{
	size_t want = 0, len = b->buf.len - b->off;
	struct inbox *outer = h->offered; /* a tunnel offers while its stream does */
	long taken;
	int err = 0;

	h->offered = b;
	taken = len ? take(ctx, slice_of(b->buf.data + b->off, len), &want) : 0;
	h->offered = outer;
	if (taken < 0)
		return (int)taken;
	CHECK((size_t)taken <= len);
	b->off += (size_t)taken;
	if (b->off == b->buf.len) {
		inbox_release(b, h);
		return 0;
	}
	CHECK(!b->shared);
	if (b->buf.len == b->buf.cap || b->off + want > b->buf.cap)
		err = move_rest(b, h, want);
	/* Of a large frame read no further than its end: the buffer is then empty, and goes back. */
	b->limit = want > HUB_BUF_SIZE ? b->off + want : b->buf.cap;
	return err;
}
