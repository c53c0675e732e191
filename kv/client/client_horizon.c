/* Asks groups for horizons (txn/machine/README.md). */
#include "base/bytes.h"
#include "base/err.h"
#include "kv/client/client_internal.h"
#include "kv/reserve.h"
#include "txn/machine/tsm.h"
#include "txn/machine/tsm_horizon.h"

/* Releases @request. A node of 0.7.0 takes it for a malformed part. */
static int ask(struct kv_client *c, uint32_t group, struct buf *request, uint64_t deadline_ns,
	       uint64_t *stamp)
{
	struct buf reply = BUF_INIT;
	struct slice body;
	uint32_t failed;
	int status = 0, err;

	buf_must(request);
	err = kv__call_group(c, group, KV_READ, buf_slice(request), deadline_ns, &(bool){false},
			     &reply, &body);
	if (!err)
		err = tsm_reply_head(body, &status, stamp, &failed);
	buf_release(request);
	buf_release(&reply);
	return err == ERR_ACCESS || status == ERR_PROTO ? ERR_LEVEL : err ? err : status;
}

static uint32_t first_place(const struct kv_layout *l, uint32_t shard)
{
	if (shard == l->shard_count)
		return TXN_PLACES;
	return l->shards[shard].from_len < 2 ? 0 : be16_get(l->shards[shard].from);
}

/* The request names the places, so the answer holds whatever the layout becomes. */
static int ask_group(struct kv_client *c, uint32_t group, uint64_t deadline_ns, uint64_t *horizons)
{
	const struct kv_layout *l = &c->layout;
	struct buf places = BUF_INIT, request = BUF_INIT;
	uint64_t horizon = 0;
	struct dec d;
	int err;

	for (uint32_t i = 0; first_place(l, i) < TXN_PLACES; i++) {
		if (l->shards[i].group != group)
			continue;
		enc_u64(&places, first_place(l, i));
		enc_u64(&places, first_place(l, i + 1));
	}
	buf_must(&places);
	tsm_read_horizon(&request, buf_slice(&places));
	err = ask(c, group, &request, deadline_ns, &horizon);
	for (dec_init(&d, buf_slice(&places)); !err && dec_rest(&d).len > 0;)
		for (uint64_t place = dec_u64(&d), end = dec_u64(&d); place < end; place++)
			horizons[place] = horizon;
	buf_release(&places);
	return err;
}

struct survey {
	struct kv_client *c;
	uint64_t *horizons;
};

static int ask_briefly(void *ctx, uint32_t index)
{
	const struct survey *s = ctx;

	(void)ask_group(s->c, index + 1, env_mono_ns(s->c->cfg.env) + ATTEMPT_NS_MIN, s->horizons);
	return 0;
}

static bool asks_again(struct kv_client *c, int *err, uint64_t version, uint64_t *backoff_ns,
		       uint64_t deadline_ns)
{
	if (*err != ERR_WRONG_SHARD)
		return false;
	*err = kv__map_was_stale(c, version, backoff_ns, deadline_ns);
	return *err == 0;
}

int kv_client_horizons(struct kv_client *c, uint32_t place, uint64_t horizons[TXN_PLACES])
{
	uint64_t backoff = BACKOFF_NS_MIN, deadline = kv__deadline(c), version;
	uint8_t key[2];
	int err;

	if (place == TXN_PLACES)
		return kv_fan_out(c->layout.group_count - 1, ask_briefly,
				  &(struct survey){c, horizons});
	be16_put(key, (uint16_t)place);
	do {
		version = c->layout.version;
		err = ask_group(c, kv_layout_group_of(&c->layout, slice_of(key, sizeof(key))),
				deadline, horizons);
	} while (asks_again(c, &err, version, &backoff, deadline));
	return err;
}

int kv_client_deleted(struct kv_client *c, struct slice key, uint64_t *stamp)
{
	uint64_t backoff = BACKOFF_NS_MIN, deadline = kv__deadline(c), version;
	int err;

	do {
		struct buf request = BUF_INIT;

		version = c->layout.version;
		tsm_read_deleted(&request, key);
		err = ask(c, kv_layout_group_of(&c->layout, key), &request, deadline, stamp);
	} while (asks_again(c, &err, version, &backoff, deadline));
	return err;
}
