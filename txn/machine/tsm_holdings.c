/* Which places a group owns, and so which parts it takes. */
#include "base/bytes.h"
#include "txn/machine/tsm_seal_internal.h"

/* ---- places ---- */

struct slice txn__place_key(uint8_t bytes[2], uint32_t place)
{
	be16_put(bytes, (uint16_t)place);
	return slice_of(bytes, place > 0 ? 2 : 0);
}

bool txn__places_meet(uint32_t first, uint32_t end, struct slice key, struct slice to)
{
	uint8_t a[2], b[2];
	struct slice from = txn__place_key(a, first);

	return slice_cmp(key, txn__place_key(b, end)) < 0 &&
	       (to.len ? slice_cmp(to, from) > 0 : slice_cmp(key, from) >= 0);
}

bool txn__owns_places(struct tsm *t, uint32_t from, uint32_t to)
{
	uint8_t a[2], b[2];

	CHECK(from < to && to <= TXN_PLACES);
	return t->cfg.store->owns(t->cfg.store, txn__place_key(a, from), txn__place_key(b, to));
}

bool txn__is_vacant(struct tsm *t)
{
	return t->cfg.store->owns_any && !t->cfg.store->owns_any(t->cfg.store);
}

bool txn__is_frozen(const struct tsm *t, struct slice key, struct slice to)
{
	const struct tsm_move *m = &t->moves.last;

	return m->state == TSM_MOVE_FROZEN && txn__places_meet(m->from, m->to, key, to);
}

/* ---- parts ---- */

/* A restart computes locks and vote of a prepared part again. Its references must lead as far as they
 * did, although the group has gained places since. */
bool txn__owns(struct tsm *t, struct slice key, struct slice to)
{
	const struct moves *s = &t->moves;

	if (s->before_gain && txn__places_meet(s->gained_from, s->gained_to, key, to))
		return false;
	return t->cfg.store->owns(t->cfg.store, key, to);
}

bool txn__all_keys(struct tsm *t, bool (*fn)(struct tsm *t, struct slice key, struct slice to))
{
	const struct part *p = &t->part;

	for (uint32_t i = 0; i < p->cond_count; i++)
		if (!fn(t, p->conds[i].key, p->conds[i].to))
			return false;
	for (uint32_t i = 0; i < p->read_count; i++)
		if (p->reads[i].kind != TXN_GET_REF && !fn(t, p->reads[i].key, p->reads[i].to))
			return false;
	for (uint32_t i = 0; i < p->mut_count; i++)
		if (!fn(t, p->muts[i].key, p->muts[i].to))
			return false;
	return true;
}

bool txn__part_owned(struct tsm *t)
{
	return txn__all_keys(t, txn__owns);
}

static bool is_thawed(struct tsm *t, struct slice key, struct slice to)
{
	return !txn__is_frozen(t, key, to);
}

int txn__part_refusal(struct tsm *t, uint64_t client)
{
	int status = txn__part_owned(t) ? txn__claims_refusal(t) : ERR_WRONG_SHARD;

	if (status)
		return status;
	if (txn__seal_refuses(t, client))
		return ERR_READ_ONLY;
	txn__stamp_raise(t, t->part.stamp_floor);
	return t->moves.last.state != TSM_MOVE_FROZEN || txn__all_keys(t, is_thawed) ? 0 : ERR_BUSY;
}

/* ---- for fsck and a rescue ---- */

static bool has(const struct tsm_holdings *h, uint32_t place)
{
	return h->owned[place / 8] >> place % 8 & 1;
}

void tsm_holdings_get(struct tsm *t, struct tsm_holdings *out)
{
	*out = (struct tsm_holdings){.move = t->moves.last};
	for (uint32_t place = 0; place < TXN_PLACES; place++)
		if (txn__owns_places(t, place, place + 1))
			out->owned[place / 8] |= (uint8_t)(1u << place % 8);
}

enum origin { NOT_OWNED, OWNED, LEFTOVER, LOST };

static enum origin origin_of(struct tsm *t, const struct tsm_holdings *h, uint32_t place)
{
	const struct tsm_move *m = &t->moves.last;

	if (!has(h, place))
		return NOT_OWNED;
	if (txn__owns_places(t, place, place + 1))
		return OWNED;
	return m->state == TSM_MOVE_GIVEN && m->from <= place && place < m->to ? LEFTOVER : LOST;
}

void tsm_holdings_set(struct tsm *t, const struct tsm_holdings *h)
{
	struct tsm_pins sound = t->pins.list;

	CHECK(t->in_entry && t->cfg.group != TSM_LARGE_GROUP);
	for (uint32_t from = 0, to; from < TXN_PLACES; from = to) {
		enum origin origin = origin_of(t, h, from);

		for (to = from + 1; to < TXN_PLACES && origin_of(t, h, to) == origin;)
			to++;
		while (origin == LEFTOVER && sound.count > 0 &&
		       sound.items[sound.count - 1].stamp >= t->moves.given_clock)
			sound.count--;
		if (origin == LOST) {
			sound.count = 0;
			txn__clean_at_once(t, from, to);
		}
		if (origin != OWNED)
			t->cfg.store->assign(t->cfg.store, from, to, origin != NOT_OWNED);
	}
	if (txn__is_vacant(t)) /* it may lack some; EXPECT adopts only older ones than it has */
		sound.count = 0;
	t->moves.last = (struct tsm_move){.id = h->move.id};
	txn__clean_begin(t, 0, TXN_PLACES);
	txn__pins_keep_only(t, &sound, UINT64_MAX);
}

void tsm_read_holdings(struct buf *out)
{
	enc_u64(out, PART_HOLDINGS);
}

int txn__holdings_export(struct tsm *t, struct dec *d)
{
	struct tsm_holdings h;

	if (dec_end(d) != 0)
		return ERR_PROTO;
	tsm_holdings_get(t, &h);
	(void)txn__evaluate_nothing(t, 0);
	txn__enc_last_move(&t->reply, &h.move);
	enc_bytes(&t->reply, slice_of(h.owned, sizeof(h.owned)));
	return 0;
}

int tsm_holdings_decode(struct slice reply, struct tsm_holdings *out)
{
	struct dec d;
	int err = txn__reply_open(reply, &d);

	if (err)
		return err;
	txn__dec_last_move(&d, &out->move);
	dec_exactly(&d, out->owned, sizeof(out->owned));
	return dec_end(&d);
}
