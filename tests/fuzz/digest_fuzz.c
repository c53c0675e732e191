/* KV_DIGEST: whatever a node takes from a mount, it can give to readers. */
#include "observe/recording/calls.h"
#include "observe/recording/slow.h"
#include "tests/fuzz/fuzz.h"

static struct digest digest;

static int code(struct slice in, struct buf *out)
{
	int err = digest_decode(in, &digest);

	if (!err)
		digest_encode(out, &digest);
	return err;
}

static void check_readable(json_t *json)
{
	struct kv_answer a = {0};

	CHECK(topic_put_json(&a.frame, json) == 0);
	a.e.body = buf_slice(&a.frame);
	json = topic_json(&a);
	CHECK(json != NULL);
	json_decref(json);
	kv_answer_release(&a);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	json_t *records;

	fuzz_round_trip(code, slice_of(data, size));
	if (digest_decode(slice_of(data, size), &digest) != 0)
		return 0;
	records = json_array();
	slow_add_records(records, &digest, 0, UINT32_MAX);
	CHECK(json_array_size(records) == digest.record_count);
	check_readable(calls_join_records(records, NULL));
	check_readable(records);
	check_readable(slow_mount_json(&digest, 0, true));
	return 0;
}
