/* Answers a scan of keys with their number (TXN_SCAN_TALLY). It reads no block. */
#include "base/bytes.h"
#include "txn/machine/tsm_internal.h"

struct tally {
	struct buf last;
	uint32_t count;
	bool more;
};

/* All versions must agree on a stored reply, and a pin needs the header of each block. */
bool txn__is_tally(const struct tsm *t, const struct txn_read *r)
{
	return r->kind == TXN_SCAN_KEYS && r->limit == TXN_SCAN_TALLY && t->pins.unkept &&
	       t->pins.at == PIN_LIVE;
}

static bool tally_key(void *ctx, struct slice key, struct slice stored)
{
	struct tally *y = ctx;

	y->more = y->count == TXN_SCAN_ITEMS_MAX;
	if (y->more)
		return false;
	buf_reset(&y->last);
	buf_add_slice(&y->last, key);
	y->count++;
	y->more = !stored.p; /* a scan over several objects may pause at a key */
	return !y->more;
}

int txn__tally(struct tsm *t, const struct txn_read *r, bool *more)
{
	struct tally y = {.last = BUF_INIT};
	uint8_t count[4];
	int err;

	CHECK(txn__is_tally(t, r));
	t->cfg.store->need = TXN_NEED_LENGTH;
	err = txn__data_scan(t, r->key, r->to, tally_key, &y);
	t->cfg.store->need = TXN_NEED_ALL;
	buf_must(&y.last);
	if (y.count > 0) {
		le32_put(count, y.count);
		enc_u64(&t->reply, REPLY_ITEM);
		enc_bytes(&t->reply, buf_slice(&y.last));
		enc_u64(&t->reply, TXN_VERSION_OUTLINE);
		enc_bytes(&t->reply, slice_of(count, sizeof(count)));
	}
	buf_release(&y.last);
	*more = y.more;
	return err;
}
