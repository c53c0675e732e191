/* Asks for the weight of a place. */
#include "base/bytes.h"
#include "base/err.h"
#include "kv/client/client_internal.h"
#include "kv/places.h"
#include "txn/machine/tsm.h"

#define WEIGH_NS (5 * NS_PER_S)

/* Any member may send this answer to point to a new layout. */
static bool is_wrong_shard(struct slice answer)
{
	uint64_t stamp;
	uint32_t failed;
	int status;

	return tsm_reply_head(answer, &status, &stamp, &failed) == 0 && status == ERR_WRONG_SHARD;
}

/* @body points into @reply. The call is urgent, so that it does not queue behind file data. */
static int ask_leader(struct kv_client *c, uint32_t group, struct slice request,
		      uint64_t deadline_ns, struct buf *reply, struct slice *body)
{
	struct kv_call call = {.group = group, .type = KV_READ, .request = request, .urgent = true};
	uint64_t backoff_ns = BACKOFF_NS_MIN;
	int err;

	do {
		err = kv__call(c, &call, deadline_ns, &(bool){false}, reply, body);
		if (err || !is_wrong_shard(*body))
			return err;
		err = kv__pause(c, &backoff_ns, deadline_ns);
	} while (!err);
	return err;
}

int kv_client_weigh(struct kv_client *c, uint16_t place, uint64_t *bytes)
{
	uint8_t request[KV_WEIGHT_REQUEST_SIZE] = {KV_WEIGHT_TAG};
	struct buf reply = BUF_INIT;
	struct slice body;
	uint32_t group;
	int err;

	be16_put(request + 1, place);
	group = kv_layout_group_of(&c->layout, slice_of(request + 1, sizeof(place)));
	err = ask_leader(c, group, slice_of(request, sizeof(request)),
			 env_mono_ns(c->cfg.env) + WEIGH_NS, &reply, &body);
	if (!err && (body.len != KV_WEIGHT_REPLY_SIZE || body.p[0] != KV_WEIGHT_TAG))
		err = ERR_PROTO;
	if (!err)
		*bytes = be64_get(body.p + 1);
	buf_release(&reply);
	return err;
}
