/* The layout and the frame bodies of kv: every allocation fails once; then the call says ERR_NOMEM and
 * has left nothing behind. */
#include "base/err.h"
#include "base/mem.h"
#include "kv/node/node_wire.h"
#include "tests/lib/check.h"
#include "tests/lib/fault_every.h"

static void layouts(struct fault *f)
{
	struct kv_layout_node nodes[3] = {{.id = 1, .address = "127.0.0.1:1"},
					  {.id = 2, .address = "127.0.0.1:2"},
					  {.id = 3, .address = "127.0.0.1:3"}};
	struct kv_layout made = {0}, copy = {0}, back = {0};
	struct buf b = BUF_INIT;
	struct msg m = {""};
	int err;

	fault_arm(f);
	err = kv_layout_make(&made, (const uint8_t *)"0123456789abcdef", nodes, 3, 4, 3, &m);
	if (fault_hit(f, err))
		CHECK_OK(kv_layout_make(&made, (const uint8_t *)"0123456789abcdef", nodes, 3, 4, 3,
					&m));
	fault_arm(f);
	err = kv_layout_copy(&copy, &made);
	if (fault_hit(f, err)) {
		CHECK_NULL(copy.nodes);
		CHECK_OK(kv_layout_copy(&copy, &made));
	}
	fault_arm(f);
	kv_layout_encode(&b, &copy);
	if (fault_hit(f, buf_ok(&b) ? 0 : ERR_NOMEM)) {
		buf_reset(&b);
		kv_layout_encode(&b, &copy);
	}
	fault_arm(f);
	err = kv_layout_decode(buf_slice(&b), &back);
	if (fault_hit(f, err)) {
		CHECK_NULL(back.nodes);
		CHECK_OK(kv_layout_decode(buf_slice(&b), &back));
	}
	CHECK_INT_EQ(back.shard_count, made.shard_count);
	CHECK_STR_EQ(back.nodes[2].address, "127.0.0.1:3");
	kv_layout_release(&made);
	kv_layout_release(&copy);
	kv_layout_release(&back);
	buf_release(&b);
}

static void hellos(struct fault *f)
{
	struct kv_acks acks[40] = {{.group = 1}};
	struct kv_hello h = {.from = 1, .to = 2, .boot = 3, .acks = acks, .count = 40}, back = {0};
	struct buf b = BUF_INIT;
	int err;

	for (uint32_t i = 0; i < 40; i++)
		acks[i].group = i;
	fault_arm(f);
	kv_hello_encode(&b, &h);
	if (fault_hit(f, buf_ok(&b) ? 0 : ERR_NOMEM)) {
		buf_reset(&b);
		kv_hello_encode(&b, &h);
	}
	fault_arm(f);
	err = kv_hello_decode(buf_slice(&b), &back);
	if (fault_hit(f, err)) {
		CHECK_NULL(back.acks);
		CHECK_OK(kv_hello_decode(buf_slice(&b), &back));
	}
	CHECK_INT_EQ(back.count, 40);
	CHECK_INT_EQ(back.acks[39].group, 39);
	kv_hello_release(&back);
	buf_release(&b);
}

static void wire_forms(void)
{
	fault_every("layout: make, copy, encode, decode", layouts, NULL);
	fault_every("hello: encode, decode", hellos, NULL);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(NULL, fault_teardown, wire_forms),
};
CHECK_MAIN(tests)
