#include "kv/replica/apply_gaps.h"

#include "base/check.h"
#include "base/mem.h"

struct kv_gaps *kv_gaps_new(struct engine_group *g, const struct tsm_output *o)
{
	struct kv_gaps *x = mem_must_alloc(sizeof(*x) + o->bytes.len + o->gaps.len);

	x->token = o->token;
	x->fetch = engine_fetch_new(g);
	x->bytes = slice_of(memcpy(x->data, o->bytes.p, o->bytes.len), o->bytes.len);
	x->gaps = slice_of(memcpy(x->data + o->bytes.len, o->gaps.p, o->gaps.len), o->gaps.len);
	return x;
}

static size_t whole_size(const struct kv_gaps *x)
{
	size_t size = x->bytes.len;
	struct dec d;

	for (dec_init(&d, x->gaps); dec_rest(&d).len > 0; size += BLOCK_SIZE) {
		(void)dec_u64(&d);
		(void)dec_u64(&d);
	}
	return size;
}

void kv_gaps_fill(struct kv_gaps *x)
{
	size_t done = 0;
	struct dec d;

	x->err = buf_reserve(&x->reply, whole_size(x));
	if (x->err)
		return;
	for (dec_init(&d, x->gaps); dec_rest(&d).len > 0;) {
		size_t at = (size_t)dec_u64(&d);

		CHECK(done <= at && at <= x->bytes.len);
		buf_add(&x->reply, x->bytes.p + done, at - done);
		engine_fetch_add(x->fetch, dec_u64(&d), x->reply.data + x->reply.len);
		x->reply.len += BLOCK_SIZE;
		done = at;
	}
	buf_add(&x->reply, x->bytes.p + done, x->bytes.len - done);
	x->err = engine_fetch_run(x->fetch);
}

void kv_gaps_free(struct kv_gaps *x)
{
	engine_fetch_free(x->fetch);
	buf_release(&x->reply);
	mem_free(x);
}

struct kv_gaps *kv_gaps_take(struct work_list *list)
{
	struct work_item *w = STAILQ_FIRST(list);

	if (!w)
		return NULL;
	STAILQ_REMOVE_HEAD(list, link);
	return container_of(w, struct kv_gaps, work);
}
