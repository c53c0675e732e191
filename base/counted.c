#include "base/counted.h"

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/u64.h"

struct counted_hook {
	struct counted_hook *next;
	void (*fn)(void *ctx);
	void *ctx;
};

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
	for (struct counted_hook *h; (h = c->hooks) != NULL; mem_free(h)) {
		c->hooks = h->next;
		h->fn(h->ctx);
	}
	buf_release(&c->buf);
	mem_free(c);
}

void counted_on_free(struct counted *c, void (*fn)(void *ctx), void *ctx)
{
	const struct counted_hook h = {c->hooks, fn, ctx};

	c->hooks = mem_must_dup(&h, sizeof(h));
}

static bool contains(const struct buf *b, struct slice s)
{
	uintptr_t at = (uintptr_t)s.p - (uintptr_t)b->data;

	return at <= b->len && s.len <= b->len - at;
}

int counted_slice_keep(struct counted_slice *s, struct slice bytes, struct counted *from,
		       size_t slack)
{
	CHECK(!s->memory);
	if (from && bytes.len >= COUNTED_SHARE_MIN && contains(&from->buf, bytes) &&
	    from->buf.cap - bytes.len <= u64_max(slack, from->buf.cap / 8)) {
		*s = (struct counted_slice){bytes, counted_ref(from)};
		return 0;
	}
	s->memory = counted_new(bytes.len);
	if (!s->memory)
		return ERR_NOMEM;
	buf_add_slice(&s->memory->buf, bytes);
	s->bytes = buf_slice(&s->memory->buf);
	return 0;
}

size_t counted_slice_slack(const struct counted_slice *s)
{
	return s->memory ? s->memory->buf.cap - s->bytes.len : 0;
}

void counted_slice_release(struct counted_slice *s)
{
	counted_unref(s->memory);
	*s = (struct counted_slice){0};
}
