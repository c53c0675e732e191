/* The reads of subscribers (docs/internals/watchers.md), which disturb no writer. */
#include "base/volume_id.h"
#include "txn/machine/tsm_subscribed.h"

#define LOCKS_SEEN_MAX	 65536u /* a large commit may have millions */
#define LOCKED_BYTES_MAX (1u << 20)
#define ASKS_AGAIN_NS	 (200ull * 1000 * 1000) /* twice the longest pause of a client */

void tsm_read_stored(struct buf *out, bool settled, struct slice part)
{
	enc_u64(out, PART_STORED);
	enc_bool(out, settled);
	enc_bytes(out, part);
}

int txn__stored_export(struct tsm *t, struct dec *d)
{
	bool settled = dec_bool(d);
	struct slice part = dec_bytes(d, COMMAND_SIZE_MAX);

	CHECK(!t->in_entry);
	if (dec_end(d) != 0 || !txn__decode_part(t, part) || t->part.mut_count || t->part.claimant)
		return ERR_PROTO;
	if (!txn__part_owned(t))
		return ERR_WRONG_SHARD;
	if (txn__seal_refuses(t, 0))
		return ERR_READ_ONLY;
	if (settled && txn__read_blocker(t)) {
		t->asks_again_until_ns = t->now_ns + ASKS_AGAIN_NS;
		return ERR_BUSY;
	}
	(void)txn__evaluate_read(t);
	txn__changes_drop(t);
	return 0;
}

void tsm_read_locked_names(struct buf *out, uint32_t volume)
{
	enc_u64(out, PART_LOCKED);
	enc_u64(out, volume);
}

static bool is_held_to_write(const struct lock_point *p)
{
	const struct lock *l;

	TAILQ_FOREACH(l, &p->locks, link)
		if (l->mode == LOCK_X && !l->owner->waiting)
			return true;
	return false;
}

int txn__locked_export(struct tsm *t, struct dec *d)
{
	struct lock_point *p = txn__point_first(t);
	uint32_t volume = dec_u32(d);

	if (dec_end(d) != 0)
		return ERR_PROTO;
	(void)txn__evaluate_nothing(t, 0);
	for (uint32_t i = 0; p && i < LOCKS_SEEN_MAX && t->reply.len < LOCKED_BYTES_MAX; i++) {
		struct slice key = slice_of(p->key, p->key_len);

		if (key_kind(key) == FS_KIND_DENTRY && is_held_to_write(p) &&
		    (!volume || volume_of_key(key) == volume))
			enc_bytes(&t->reply, key);
		p = txn__point_next(p);
	}
	return 0;
}

int tsm_locked_names_decode(struct slice reply, void (*fn)(void *ctx, struct slice key), void *ctx)
{
	struct dec d;
	int err = txn__reply_open(reply, &d);

	while (!err && dec_rest(&d).len > 0) {
		struct slice key = dec_bytes(&d, KEY_SIZE_MAX);

		err = d.err;
		if (!err)
			fn(ctx, key);
	}
	return err;
}
