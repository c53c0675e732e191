/* Asks a group which places it owns, whatever the layout says. */
#include "base/err.h"
#include "kv/client/client_internal.h"
#include "txn/machine/tsm.h"

/* After a change of members, a node of 0.7.0 answers any read with ERR_WRONG_SHARD once. */
int kv_client_holdings(struct kv_client *c, uint32_t group, struct tsm_holdings *out)
{
	uint64_t backoff = BACKOFF_NS_MIN, deadline = kv__deadline(c);
	struct buf request = BUF_INIT, reply = BUF_INIT;
	bool unknown = false;
	struct slice body;
	int err;

	tsm_read_holdings(&request);
	buf_must(&request);
	do {
		uint64_t version = c->layout.version;

		err = ERR_WRONG_SHARD;
		if (kv_layout_group(&c->layout, group))
			err = kv__call_group(c, group, KV_READ, buf_slice(&request), deadline, &unknown,
					     &reply, &body);
		if (!err)
			err = tsm_holdings_decode(body, out);
		if (err != ERR_WRONG_SHARD)
			break;
		err = kv__map_was_stale(c, version, &backoff, deadline);
	} while (!err);
	buf_release(&request);
	buf_release(&reply);
	return err;
}
