/* Change marks say between which pins a place has changed (docs/internals/changes.md). A mark only
 * grows, so it may say too much, but never too little.
 *
 * In STATE: 'w' place be16 -> {after | upto}*, ascending periods; "tw" -> struct marks. */
#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/u64.h"
#include "txn/machine/tsm_internal.h"
#include "txn/machine/tsm_query.h"

#define MARK_KEY_SIZE 3u
#define PERIODS_MAX   16u /* of one mark; then the oldest two become one */
#define BIRTH_SLOTS   8192u
#define BIRTH_SHIFT   5u /* 32 neighbouring blocks share a slot */

struct mark {
	struct period periods[PERIODS_MAX + 1];
	uint32_t count;
};

struct mark_hints {
	uint64_t pin_stamp;
	uint8_t marked[TXN_PLACES / 8]; /* these places have their mark for that pin */
	uint64_t births[BIRTH_SLOTS];	/* by hash: when a block was last created */
};

/* ---- records ---- */

static struct slice mark_key(uint8_t key[MARK_KEY_SIZE], uint32_t place)
{
	CHECK(place <= TXN_PLACES);
	key[0] = 'w';
	be16_put(key + 1, (uint16_t)place);
	return slice_of(key, MARK_KEY_SIZE);
}

static void enc_period(struct buf *out, struct period p)
{
	CHECK(p.after < p.upto);
	enc_u64(out, p.after);
	enc_u64(out, p.upto);
}

static struct period dec_period(struct dec *d)
{
	struct period p = {.after = dec_u64(d)};

	p.upto = dec_u64(d);
	if (p.after >= p.upto)
		dec_fail(d);
	return p;
}

static int mark_decode(struct slice record, struct mark *m)
{
	uint64_t end = 0;
	struct dec d;

	dec_init(&d, record);
	m->count = 0;
	do {
		struct period p = dec_period(&d);

		if (p.after < end)
			dec_fail(&d);
		end = p.upto;
		m->periods[m->count++] = p;
	} while (!d.err && m->count < PERIODS_MAX && dec_rest(&d).len > 0);
	return dec_end(&d) != 0 ? ERR_CORRUPT : 0;
}

/* Into t->pins.record. False: it is absent, or the store has failed. */
static bool state_get(struct tsm *t, struct slice key)
{
	int err;

	buf_reset(&t->pins.record);
	err = t->cfg.store->get(t->cfg.store, TXN_TABLE_STATE, key, &t->pins.record);
	if (!err && !buf_ok(&t->pins.record))
		err = ERR_NOMEM;
	if (err && err != ERR_NOT_FOUND)
		txn__fail(t, err);
	return !err;
}

void txn__marks_save(struct tsm *t)
{
	if (t->marks.since == 0)
		return;
	buf_reset(&t->enc);
	enc_u64(&t->enc, t->marks.since);
	enc_period(&t->enc, t->marks.sweep[0]);
	enc_period(&t->enc, t->marks.sweep[1]);
	txn__store_put(t, TXN_TABLE_STATE, slice_str("tw"), buf_slice(&t->enc));
}

void txn__marks_load(struct tsm *t)
{
	struct dec d;

	t->marks.opened_clock = t->last;
	if (!state_get(t, slice_str("tw")))
		return;
	dec_init(&d, buf_slice(&t->pins.record));
	t->marks.since = dec_u64(&d);
	t->marks.sweep[0] = dec_period(&d);
	t->marks.sweep[1] = dec_period(&d);
	if (dec_end(&d) != 0)
		txn__fail(t, ERR_CORRUPT);
}

/* ---- marking ---- */

void tsm_allow_marks(struct tsm *t, bool on)
{
	t->marks.allowed = on;
}

void txn__marks_begin(struct tsm *t, uint64_t stamp)
{
	CHECK(t->in_entry && stamp > 0);
	if (!t->marks.allowed || t->marks.since > 0)
		return;
	t->marks.since = stamp;
	t->marks.sweep[0] = t->marks.sweep[1] = PERIOD_ALWAYS;
	txn__marks_save(t);
}

uint32_t txn__key_in_place(struct slice key)
{
	if (key.len >= 2)
		return be16_get(key.p);
	return key.len > 0 && key.p[0] > 0 ? key.p[0] * 256u - 1 : 0;
}

/* A gap between two periods tells something only if two pins lie in it. */
static void mark_shorten(const struct tsm *t, struct mark *m)
{
	struct period *last = m->periods;

	for (const struct period *p = m->periods + 1; p < m->periods + m->count; p++) {
		if (txn__pins_below(t, p->after + 1) < txn__pins_below(t, last->upto) + 2)
			last->upto = p->upto;
		else
			*++last = *p;
	}
	m->count = (uint32_t)(last - m->periods) + 1;
	if (m->count > PERIODS_MAX) {
		m->periods[1].after = m->periods[0].after;
		memmove(m->periods, m->periods + 1, --m->count * sizeof(*last));
	}
}

/* No pin can come between the newest one and a change. So one stamp stands for all that time. */
static struct period since_newest_pin(const struct tsm *t)
{
	uint64_t stamp = t->pins.list.items[t->pins.list.count - 1].stamp;

	return (struct period){stamp, stamp + 1};
}

static void mark_add(struct tsm *t, uint32_t place, struct period p)
{
	struct mark m = {.count = 0};
	uint8_t key[MARK_KEY_SIZE];

	CHECK(t->in_entry && place < TXN_PLACES);
	if (state_get(t, mark_key(key, place)) && mark_decode(buf_slice(&t->pins.record), &m) != 0)
		txn__fail(t, ERR_CORRUPT);
	if (t->err)
		return;
	for (uint32_t i = 0; i < m.count; i++)
		if (m.periods[i].after <= p.after && p.upto <= m.periods[i].upto)
			return;
	for (; m.count > 0 && m.periods[m.count - 1].upto > p.after; m.count--) {
		p.after = u64_min(p.after, m.periods[m.count - 1].after);
		p.upto = u64_max(p.upto, m.periods[m.count - 1].upto);
	}
	m.periods[m.count++] = p;
	mark_shorten(t, &m);
	buf_reset(&t->enc);
	for (uint32_t i = 0; i < m.count; i++)
		enc_period(&t->enc, m.periods[i]);
	txn__store_put(t, TXN_TABLE_STATE, mark_key(key, place), buf_slice(&t->enc));
}

static uint32_t birth_slot(struct slice key)
{
	uint8_t last = (uint8_t)(key.p[key.len - 1] >> BIRTH_SHIFT);

	return crc32c(crc32c(0, key.p, key.len - 1), &last, 1) % BIRTH_SLOTS;
}

void txn__mark_write(struct tsm *t, struct slice key, bool creates, uint64_t stamp)
{
	uint32_t place = txn__key_in_place(key);
	struct mark_hints *h = t->marks.hints;
	struct period now;

	if (t->pins.list.count == 0 || place >= TXN_PLACES)
		return;
	now = since_newest_pin(t);
	if (!h)
		h = t->marks.hints = mem_must_alloc(sizeof(*h));
	if (creates && txn_key_is_block(key)) {
		uint64_t *birth = &h->births[birth_slot(key)];

		*birth = u64_max(*birth, stamp);
	}
	if (h->pin_stamp != now.after)
		memset(h->marked, 0, sizeof(h->marked));
	h->pin_stamp = now.after;
	if (t->marks.since == 0 || h->marked[place / 8] >> place % 8 & 1)
		return;
	h->marked[place / 8] |= (uint8_t)(1u << place % 8);
	mark_add(t, place, now);
}

/* Marks do not move, so the source may have changed the place between any two pins. */
void txn__mark_import(struct tsm *t, uint32_t place)
{
	if (t->marks.since > 0 && t->pins.list.count > 0)
		mark_add(t, place, (struct period){0, since_newest_pin(t).upto});
}

/* ---- asking ---- */

bool txn__block_may_be_new(const struct tsm *t, struct slice key, uint64_t stamp)
{
	CHECK(txn_key_is_block(key));
	if (stamp == 0 || stamp < t->marks.opened_clock || stamp < t->moves.gained_clock)
		return true;
	return t->marks.hints && t->marks.hints->births[birth_slot(key)] > stamp;
}

struct mark_search {
	struct period period;
	uint32_t place;
	bool found;
	int err;
};

static bool search_mark(void *ctx, struct slice key, struct slice record)
{
	struct mark_search *s = ctx;
	struct mark m;

	s->err = key.len == MARK_KEY_SIZE ? mark_decode(record, &m) : ERR_CORRUPT;
	if (s->err)
		return false;
	s->place = be16_get(key.p + 1);
	for (const struct period *p = m.periods; p < m.periods + m.count; p++)
		s->found |= p->after < s->period.upto && s->period.after < p->upto;
	return !s->found;
}

bool txn__marks_narrow(struct tsm *t, struct period p, uint32_t *from, uint32_t *to)
{
	uint8_t low[MARK_KEY_SIZE], high[MARK_KEY_SIZE];
	struct mark_search s = {.period = p};
	int err;

	if (*from >= *to || t->err)
		return false;
	if (t->marks.since == 0 || p.after < t->marks.since)
		return true;
	err = t->cfg.store->scan(t->cfg.store, TXN_TABLE_STATE, mark_key(low, *from),
				 mark_key(high, *to), search_mark, &s);
	if (err || s.err)
		txn__fail(t, err ? err : s.err);
	if (t->err || !s.found)
		return false;
	CHECK(*from <= s.place && s.place < *to);
	*from = s.place;
	*to = s.place + 1;
	return true;
}
