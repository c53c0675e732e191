/* Counted buffers: which bytes are shared, and how long they live. */
#include "base/counted.h"
#include "base/err.h"
#include "base/mem.h"
#include "tests/lib/check.h"

#define SIZE (8 * COUNTED_SHARE_MIN)

static struct counted *filled(size_t size)
{
	struct counted *c = counted_new(size);

	for (size_t i = 0; i < size; i++)
		buf_add_u8(&c->buf, (uint8_t)(i % 251));
	CHECK_U64_EQ(c->buf.cap, size);
	return c;
}

static bool is_shared(struct counted *c, const uint8_t *p, size_t len)
{
	struct counted_slice s = {0};
	bool shared;

	CHECK_OK(counted_slice_keep(&s, slice_of(p, len), c, 0));
	CHECK_SLICE_EQ(s.bytes, slice_of(p, len));
	shared = s.bytes.p == p;
	counted_slice_release(&s);
	return shared;
}

static void only_most_of_a_large_buffer_is_shared(void)
{
	struct counted *c = filled(SIZE), *other = filled(SIZE), *small = filled(100);

	CHECK_TRUE(is_shared(c, c->buf.data + SIZE / 8, SIZE / 8 * 7));
	CHECK_FALSE(is_shared(c, c->buf.data, SIZE / 8 * 7 - 1));
	CHECK_FALSE(is_shared(c, other->buf.data, SIZE));
	CHECK_FALSE(is_shared(other, c->buf.data, SIZE));
	CHECK_FALSE(is_shared(NULL, c->buf.data, SIZE));
	CHECK_FALSE(is_shared(small, small->buf.data, 100));
	counted_unref(small);
	counted_unref(other);
	counted_unref(c);
}

static void count(void *calls)
{
	++*(int *)calls;
}

static void the_last_reference_frees_it(void)
{
	struct counted_slice s = {0};
	struct counted *c;
	int calls = 0;

	mem_count_live(true);
	c = filled(SIZE);
	CHECK_OK(counted_slice_keep(&s, slice_of(c->buf.data, SIZE / 2), c, SIZE / 2));
	CHECK_U64_EQ(counted_slice_slack(&s), SIZE / 2);
	counted_on_free(c, count, &calls);
	counted_on_free(c, count, &calls);
	counted_unref(c);
	CHECK_INT_EQ(calls, 0);
	CHECK_U64_EQ(s.bytes.p[250], 250);
	counted_slice_release(&s);
	CHECK_INT_EQ(calls, 2);
	CHECK_INT_EQ(mem_live(), 0);
	mem_count_live(false);
}

static void a_copy_may_fail(void)
{
	struct counted_slice s = {0};

	mem_fail_nth(1);
	CHECK_ERR(counted_slice_keep(&s, slice_str("x"), NULL, 0), ERR_NOMEM);
	CHECK_U64_EQ(s.bytes.len, 0);
}

static const struct check_test tests[] = {
	CHECK_TEST(only_most_of_a_large_buffer_is_shared),
	CHECK_TEST(the_last_reference_frees_it),
	CHECK_TEST(a_copy_may_fail),
};
CHECK_MAIN(tests)
