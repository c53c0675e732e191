/* KV_FILE: the round trip of requests and replies, and the limits on which a node relies. */
#include "serve/serve_wire.h"
#include "tests/fuzz/fuzz.h"

static int code_request(struct slice in, struct buf *out)
{
	struct serve_request q;
	struct serve_room room;
	int err = serve_request_decode(in, &room, &q);

	if (err)
		return err;
	CHECK(q.call.count >= (q.call.verb == FS_SWAP ? 2u : 1u));
	CHECK(q.call.verb == FS_PUT || (q.before == 0 && q.behind == 0));
	CHECK(q.call.items[0].value.len + q.before + q.behind <= SERVE_PUT_MAX);
	CHECK(!q.snapshot[0] || q.call.verb <= FS_LIST);
	CHECK(q.user.prefix.len == 0 && q.user.cred.umask <= 0777);
	serve_request_encode(out, &q);
	return 0;
}

static int code_reply(struct slice in, struct buf *out)
{
	struct fs_answer a = {.ino = 0};
	int result, err = serve_reply_decode(in, &result, &a);
	struct fs_entry e;
	struct dec d;

	if (!err)
		serve_reply_encode(out, result, &a);
	dec_init(&d, buf_slice(&a.data));
	while (fs_entry_next(&d, &e))
		CHECK(e.bytes.len < a.data.len);
	fs_answer_release(&a);
	return err;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	fuzz_round_trip(code_request, slice_of(data, size));
	fuzz_round_trip(code_reply, slice_of(data, size));
	return 0;
}
