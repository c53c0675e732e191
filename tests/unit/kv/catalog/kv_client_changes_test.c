/* A pager before a node that answers what the test says. */
#include "base/err.h"
#include "kv/changes.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_client_fixture.h"
#include "txn/machine/tsm.h"

static struct kcf k;
static struct buf answer;

static int call(struct kv_transport *t, const char *address, uint8_t type, const struct slice *parts,
		unsigned count, uint64_t deadline_ns, struct buf *reply)
{
	(void)t;
	if (type != KV_READ)
		return k.transport.call(&k.transport, address, type, parts, count, deadline_ns, reply);
	buf_reset(reply);
	kv_envelope_encode(reply, 0, 0, k.layout.version, buf_slice(&answer));
	return 0;
}

/* Each letter of @keys is a deleted key. */
static int next_page(struct kv_pager *p, int status, const char *keys, const char *next)
{
	buf_reset(&answer);
	tsm_reply_encode_error(&answer, status);
	enc_str(&answer, next);
	for (unsigned i = 0; i < 4; i++) /* visited, and the digest */
		enc_u64(&answer, 0);
	enc_u64(&answer, strlen(keys));
	for (; *keys; keys++) {
		enc_bytes(&answer, slice_of(keys, 1));
		enc_u64(&answer, 0);
		enc_str(&answer, "");
	}
	return kv_changes_next(p, 1, 2);
}

static void bad_pages(struct kcf *f)
{
	static const char *const pages[][2] = {{"", "b"},  {"", "g"},	{"a", "e"},
					       {"e", "e"}, {"cc", "e"}, {"dc", "e"}};
	struct kv_pager p;

	kcf_client(f, false);
	kv_pager_init(&p, f->client, slice_str("b"), slice_str("f"));
	for (size_t i = 0; i < sizeof(pages) / sizeof(pages[0]); i++) {
		CHECK_ERR(next_page(&p, 0, pages[i][0], pages[i][1]), ERR_PROTO);
		CHECK_INT_EQ(p.count, 0);
	}
	CHECK_ERR(next_page(&p, ERR_PROTO, "", "f"), ERR_PROTO);
	CHECK_ERR(next_page(&p, ERR_BUSY, "", "f"), ERR_TIMEOUT);
	CHECK_OK(next_page(&p, 0, "be", "f"));
	CHECK_TRUE(p.count == 2 && p.done);
	kv_pager_release(&p);
}

static void a_bad_page_gives_no_key_and_leaves_the_cursor(void)
{
	static struct kv_transport transport = {.call = call};

	kcf_open(&k);
	k.cfg.transport = &transport;
	k.cfg.timeout_ns = NS_PER_S;
	kcf_run(&k, bad_pages);
	kcf_close(&k);
	buf_release(&answer);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_bad_page_gives_no_key_and_leaves_the_cursor),
};

CHECK_MAIN(tests)
