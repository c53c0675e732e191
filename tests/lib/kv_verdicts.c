#include "tests/lib/kv_verdicts.h"

#include <stdio.h>

#include "kv/scrub_wire.h"
#include "tests/lib/check.h"

bool kvf_is_scrubbed(struct kvf *k, void *ctx)
{
	struct buf reply = BUF_INIT;
	bool ended = false;
	struct dec d;

	(void)ctx;
	if (kvf_call(k, kvf_leader(k, 1), KV_SCRUB, slice_str("\1\1"), NS_PER_S, &reply, NULL) == 0)
		for (dec_init(&d, buf_slice(&reply)); !d.err && dec_rest(&d).len > 0;) {
			uint64_t group = dec_u64(&d);
			struct kv_scrub s;

			kv_scrub_decode(&d, &s);
			ended |= group == 1 && s.number >= 1 && !s.running;
		}
	buf_release(&reply);
	return ended;
}

bool kvf_keeps_copy(struct kvf *k, void *node)
{
	uint32_t id = *(uint32_t *)node;
	struct buf reply = BUF_INIT;
	struct kv_report r = {0};
	bool kept;

	CHECK_OK(kvf_call(k, id, KV_REPORT, slice_str(KV_REPORT_WHOLE), KVF_DEADLINE_NS, &reply, NULL));
	CHECK_OK(kv_report_decode(buf_slice(&reply), &r));
	kept = kv_report_group(&r, 1)->kept == id;
	kv_report_release(&r);
	buf_release(&reply);
	return kept;
}

int kvf_discard(struct kvf *k, uint32_t id, const char *group_and_node)
{
	char body[32];

	snprintf(body, sizeof(body), KV_SCRUB_DISCARD "%s", group_and_node);
	return kvf_call(k, id, KV_SCRUB, slice_str(body), KVF_DEADLINE_NS, NULL, NULL);
}
