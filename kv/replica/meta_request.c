#include "kv/replica/meta_request.h"

#include "base/err.h"

static int route_to_meta(void *ctx, struct slice key, struct slice to, uint32_t *group)
{
	(void)ctx;
	(void)key;
	(void)to;
	*group = 0;
	return 0;
}

int kv_meta_request(const struct txn_mini *m, struct slice home, uint64_t sequence, uint64_t age,
		    struct buf *out)
{
	struct txn_part parts[TXN_GROUPS_MAX];
	struct tsm_request q = {.sequence = sequence, .age = age, .home = home, .parts = parts};
	int err = m->err ? m->err : txn_split(m, route_to_meta, NULL, parts, &q.part_count);

	if (err)
		return err;
	tsm_request_encode(&q, out);
	txn_parts_release(parts, q.part_count);
	return buf_ok(out) ? 0 : ERR_NOMEM;
}
