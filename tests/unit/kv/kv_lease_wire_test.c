/* Which keys can be leased, and the wire forms of leases. */
#include "base/err.h"
#include "kv/wire.h"
#include "tests/lib/check.h"
#include "tests/lib/lease_text.h"

#define BYTES(text) slice_of(text, sizeof(text) - 1)

static void only_inodes_names_and_attributes_can_be_leased(void)
{
	uint64_t object = 0;

	for (char word[] = "5A"; word[1] <= 'Z'; word[1]++)
		CHECK_INT_EQ(kv_lease_key(lease_key(word), &object), !!strchr("DIX", word[1]));
	CHECK_U64_EQ(object, 5);
	CHECK_FALSE(kv_lease_key(lease_key("5"), &object));
	CHECK_FALSE(kv_lease_key(BYTES("\0\1\0\0\0\0\0\0\0\5I"), &object)); /* at another place */
	CHECK_FALSE(kv_lease_key(BYTES("\200\0\200\0\0\0\0\0\0\5I"), &object));
}

static void a_write_names_all_that_it_may_change(void)
{
	static const struct {
		const char *key, *to;
		enum kv_fact_kind kind;
	} cases[] = {
		{"5Dx", "", KV_FACT_FORGET},	      {"5B", "", KV_FACT_NONE},
		{"5", "6", KV_FACT_FORGET_OBJECT},    {"5B", "5D", KV_FACT_NONE},
		{"5B", "5Da", KV_FACT_FORGET_OBJECT}, {"5E", "5I", KV_FACT_NONE},
		{"5E", "5J", KV_FACT_FORGET_OBJECT},  {"5Xa", "5Xb", KV_FACT_FORGET_OBJECT},
		{"5", "7", KV_FACT_FORGET_ALL},	      {"5Z", "6E", KV_FACT_FORGET_ALL},
		{"5", "5Z", KV_FACT_FORGET_OBJECT},   {"5", "6Z", KV_FACT_FORGET_ALL},
	};
	struct kv_fact f;

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		f = kv_fact_of_write(lease_key(cases[i].key), lease_key(cases[i].to));
		CHECK_INT_EQ(f.kind, cases[i].kind);
		if (f.kind == KV_FACT_FORGET || f.kind == KV_FACT_FORGET_OBJECT)
			CHECK_U64_EQ(f.object, 5);
	}
	f = kv_fact_of_write(BYTES("\0\0\0\0\0\0\0\0\1\377"), BYTES("\0\0\0\0\0\0\0\0\2"));
	CHECK_INT_EQ(f.kind, KV_FACT_FORGET_OBJECT);
	CHECK_U64_EQ(f.object, 0x1ff);
	CHECK_INT_EQ(kv_fact_of_write(BYTES("\200"), BYTES("\201")).kind, KV_FACT_NONE);
}

static void facts_and_wishes_stay_within_one_object_and_kind(void)
{
	static const char *const bad[] = {"5B",	    "5",	"5D..5F",   "5D..5Ea",
					  "5D..6E", "5Db..5Da", "5Da..5Da", "5B..5C"};
	static const char facts[] = "5I=a 5Dx- 5D..5E 5Xa? 5? ?", wishes[] = "5I 5Da..5Db/1025";

	CHECK_STR_EQ(lease_facts_text(lease_facts(facts)), facts);
	CHECK_STR_EQ(lease_wishes_text(lease_wishes(wishes)), wishes);
	for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
		CHECK_STR_EQ(lease_facts_text(lease_facts(bad[i])), "malformed");
		CHECK_STR_EQ(lease_wishes_text(lease_wishes(bad[i])), "malformed");
	}
	CHECK_STR_EQ(lease_wishes_text(lease_wishes("5D..5E/0")), "malformed");
	CHECK_STR_EQ(lease_wishes_text(lease_wishes("5D..5E/1026")), "malformed");
}

static void news_has_fixed_bytes(void)
{
	struct slice bytes = BYTES("\1\2\3\4\5\6\303\304\1\6");
	struct buf b = BUF_INIT;
	struct kv_news n;

	for (size_t len = 0; len < bytes.len; len++)
		CHECK_ERR(kv_news_decode(slice_of(bytes.p, len), &n), ERR_PROTO);
	CHECK_OK(kv_news_decode(bytes, &n));
	CHECK_TRUE(n.group == 1 && n.node == 2 && n.tenure.ballot == 3 && n.tenure.holder == 4);
	CHECK_TRUE(n.number == 5 && n.until_ns == 6 && n.awaited);
	CHECK_STR_EQ(lease_facts_text(n.facts), "?");
	kv_news_encode(&b, &n);
	CHECK_SLICE_EQ(buf_slice(&b), bytes);
	buf_reset(&b);
	n.group = GROUPS_MAX;
	kv_news_encode(&b, &n);
	CHECK_ERR(kv_news_decode(buf_slice(&b), &n), ERR_PROTO);
	buf_release(&b);
}

static void a_call_has_fixed_bytes(void)
{
	struct slice bytes = BYTES("\1\2\3\4\5\6\304\1wr"), rest;
	struct buf b = BUF_INIT;
	struct kv_leased q;

	for (size_t len = 0; len < bytes.len - 1; len++)
		CHECK_ERR(kv_leased_decode(slice_of(bytes.p, len), &q, &rest), ERR_PROTO);
	CHECK_ERR(kv_leased_decode(BYTES("\0\2\3\4\5\6\304\0"), &q, &rest), ERR_PROTO);
	CHECK_ERR(kv_leased_decode(BYTES("\6\2\3\4\5\6\304\0"), &q, &rest), ERR_PROTO);
	CHECK_OK(kv_leased_decode(bytes, &q, &rest));
	CHECK_TRUE(q.op == KV_LEASED_READ && q.tenure.ballot == 2 && q.tenure.holder == 3);
	CHECK_TRUE(q.seen == 4 && q.sent_ns == 5 && q.client == 6);
	kv_leased_encode(&b, &q);
	buf_add_slice(&b, rest);
	CHECK_SLICE_EQ(buf_slice(&b), bytes);
	buf_release(&b);
}

static void a_status_may_lack_the_figures(void)
{
	struct kv_node_status s = {.leases = {1, 2, 3, 4, 5, 6, 7, 8, 9}}, got;

	for (int has = 0; has < 2; has++) {
		struct buf b = BUF_INIT;

		s.has_leases = has;
		kv_node_status_encode(&b, &s);
		CHECK_OK(kv_node_status_decode(buf_slice(&b), &got));
		CHECK_INT_EQ(got.has_leases, has);
		CHECK_INT_EQ(memcmp(&got.leases, &s.leases, sizeof(s.leases)) == 0, has);
		kv_node_status_release(&got);
		buf_release(&b);
	}
}

static const struct check_test tests[] = {
	CHECK_TEST(only_inodes_names_and_attributes_can_be_leased),
	CHECK_TEST(a_write_names_all_that_it_may_change),
	CHECK_TEST(facts_and_wishes_stay_within_one_object_and_kind),
	CHECK_TEST(news_has_fixed_bytes),
	CHECK_TEST(a_call_has_fixed_bytes),
	CHECK_TEST(a_status_may_lack_the_figures),
};
CHECK_MAIN(tests)
