/* Asks a group which places it owns, whatever the layout says. */
#include "base/bytes.h"
#include "base/err.h"
#include "kv/client/client_internal.h"
#include "txn/machine/tsm.h"

struct asking {
	struct kv_client *c;
	uint32_t group;
	uint64_t deadline_ns;
	struct buf reply;
	struct slice body; /* in the reply */
};

static int ask(struct asking *a, const struct buf *request)
{
	bool unknown = false;

	return kv__call_group(a->c, a->group, KV_READ, buf_slice(request), a->deadline_ns, &unknown,
			      &a->reply, &a->body);
}

static int route_all(void *ctx, struct slice key, struct slice to, uint32_t *group)
{
	(void)key;
	(void)to;
	*group = ((const struct asking *)ctx)->group;
	return 0;
}

/* Scans the places [@from, @to). ERR_WRONG_SHARD: the group does not own them all. */
static int probe(struct asking *a, uint32_t from, uint32_t to)
{
	struct txn_part parts[TXN_GROUPS_MAX];
	uint32_t count = 0, failed;
	uint8_t first[2], end[2];
	struct txn_mini m;
	uint64_t stamp;
	int status = 0, err;

	be16_put(first, (uint16_t)from);
	be16_put(end, (uint16_t)to);
	txn_mini_init(&m);
	txn_scan_keys(&m, slice_of(first, 2), slice_of(end, 2), 1);
	err = txn_split(&m, route_all, a, parts, &count);
	if (!err)
		err = ask(a, &parts[0].body);
	if (!err)
		err = tsm_reply_head(a->body, &status, &stamp, &failed);
	txn_parts_release(parts, count);
	txn_mini_release(&m);
	return err ? err : status;
}

/* A released node cannot list its places. Beside it, shards are still those of `init`. */
static int probe_all(struct asking *a, struct tsm_holdings *out)
{
	*out = (struct tsm_holdings){0};
	for (uint32_t i = 0; i + 1 < a->c->layout.shard_count; i++) {
		const struct kv_layout_shard *s = &a->c->layout.shards[i];
		uint32_t from = kv_layout_place(s), to = kv_layout_place(s + 1);
		bool expected = s->group == a->group;
		int err = probe(a, from, to);

		if (err == ERR_WRONG_SHARD && expected)
			err = probe(a, from, to);
		if (err && err != ERR_WRONG_SHARD)
			return err;
		for (uint32_t place = from; !err && place < to && place < TXN_PLACES; place++)
			out->owned[place / 8] |= (uint8_t)(1u << place % 8);
	}
	return 0;
}

/* After a change of members, a node answers any read with ERR_WRONG_SHARD once. */
int kv_client_holdings(struct kv_client *c, uint32_t group, struct tsm_holdings *out)
{
	struct asking a = {c, group, kv__deadline(c), .reply = BUF_INIT};
	uint64_t backoff = BACKOFF_NS_MIN;
	struct buf request = BUF_INIT;
	int err;

	tsm_read_holdings(&request);
	buf_must(&request);
	do {
		uint64_t version = c->layout.version;

		err = kv_layout_group(&c->layout, group) ? ask(&a, &request) : ERR_WRONG_SHARD;
		if (!err)
			err = tsm_holdings_decode(a.body, out);
		if (err != ERR_WRONG_SHARD)
			break;
		err = kv__map_was_stale(c, version, &backoff, a.deadline_ns);
	} while (!err);
	if (err == ERR_PROTO)
		err = probe_all(&a, out);
	buf_release(&request);
	buf_release(&a.reply);
	return err;
}
