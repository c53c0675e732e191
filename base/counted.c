#include "base/counted.h"

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"

struct counted *counted_adopt(struct buf *b)
{
	struct counted *c = mem_must_realloc(NULL, sizeof(*c)); /* faster than zeroed memory */

	*c = (struct counted){.refs = 1, .buf = *b};
	buf_init(b);
	return c;
}

struct counted *counted_new(size_t cap)
{
	struct buf b = {.data = mem_try_alloc(cap), .cap = cap};

	return b.data ? counted_adopt(&b) : NULL;
}

struct counted *counted_ref(struct counted *c)
{
	uint32_t before = __atomic_fetch_add(&c->refs, 1, __ATOMIC_RELAXED);

	CHECK(before > 0);
	return c;
}

void counted_unref(struct counted *c)
{
	uint32_t before;

	if (!c)
		return;
	before = __atomic_fetch_sub(&c->refs, 1, __ATOMIC_ACQ_REL);
	CHECK(before > 0);
	if (before > 1)
		return;
	buf_release(&c->buf);
	mem_free(c);
}

static bool contains(const struct buf *b, struct slice s)
{
	uintptr_t at = (uintptr_t)s.p - (uintptr_t)b->data;

	return at <= b->len && s.len <= b->len - at;
}

struct counted *counted_share(struct counted *c, struct slice bytes)
{
	if (!c || bytes.len < COUNTED_SHARE_MIN || bytes.len < c->buf.cap - c->buf.cap / 8 ||
	    !contains(&c->buf, bytes))
		return NULL;
	return counted_ref(c);
}

int counted_slice_keep(struct counted_slice *s, struct slice bytes, struct counted *from)
{
	CHECK(!s->memory);
	s->memory = counted_share(from, bytes);
	if (s->memory) {
		s->bytes = bytes;
		return 0;
	}
	s->memory = counted_new(bytes.len);
	if (!s->memory)
		return ERR_NOMEM;
	buf_add_slice(&s->memory->buf, bytes);
	s->bytes = buf_slice(&s->memory->buf);
	return 0;
}

void counted_slice_release(struct counted_slice *s)
{
	counted_unref(s->memory);
	*s = (struct counted_slice){0};
}
