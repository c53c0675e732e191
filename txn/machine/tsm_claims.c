/* Claims (README.md, "Claims"): the replicated table, its commands, and the parts that may pass.
 * In TXN: K | place -> client, sequence, stamp. In STATE: "tb" -> the end of the bar; "tk" -> ever.
 */
#include "base/bytes.h"
#include "base/failpoint.h"
#include "base/timeouts.h"
#include "base/u64.h"
#include "txn/machine/tsm_seal_internal.h"

/* ---- wire form ---- */

void tsm_command_claim(struct buf *out, const struct txn_claim *c, uint64_t mark)
{
	enc_u64(out, CMD_CLAIM);
	enc_u64(out, c->session);
	enc_u64(out, c->sequence);
	enc_u64(out, c->place);
	enc_u64(out, mark);
}

void tsm_command_release(struct buf *out, const struct txn_claim *c, uint64_t sequence)
{
	enc_u64(out, CMD_RELEASE);
	enc_u64(out, c->session);
	enc_u64(out, sequence);
	enc_u64(out, c->place);
	enc_u64(out, c->sequence);
}

void txn__dec_claim(struct dec *d, struct command *c)
{
	uint64_t *earlier = c->kind == CMD_CLAIM ? &c->mark : &c->number;

	c->id.client = dec_u64_max(d, INT64_MAX);
	c->id.sequence = dec_u64(d);
	c->place = (uint16_t)dec_u64_max(d, TXN_PLACES - 1);
	*earlier = dec_u64(d);
	if (c->id.client == 0 || c->place == 0 || *earlier >= c->id.sequence)
		dec_fail(d);
	if (c->kind == CMD_CLAIM && c->id.sequence == UINT64_MAX) /* no release could follow */
		dec_fail(d);
}

uint16_t tsm_claim_place(struct slice command)
{
	struct command c;

	if (txn__command_kind(command) != CMD_CLAIM || txn__command_decode(command, &c) != 0)
		return 0;
	return c.place;
}

bool tsm_command_uses_claims(struct slice command)
{
	struct command c;

	if (txn__command_decode(command, &c) != 0)
		return false;
	if (c.kind == CMD_REQUEST || c.kind == CMD_PREPARE)
		return tsm_part_claimant(c.kind == CMD_REQUEST ? c.parts[0].body : c.body) != 0;
	return c.kind == CMD_CLAIM || c.kind == CMD_RELEASE || c.pin.op == TSM_PIN_BAR;
}

/* Leaves @d at the stamp floor of a part that has a claimant. */
static uint64_t dec_claimant(struct dec *d, struct slice part)
{
	dec_init(d, part);
	if (!(dec_u64(d) & PART_CLAIMED))
		return 0;
	for (unsigned i = 0; i < 3; i++) /* the counts */
		(void)dec_u64(d);
	return dec_u64(d);
}

uint64_t tsm_part_claimant(struct slice part)
{
	struct dec d;

	return dec_claimant(&d, part);
}

/* msgpack ends each number above UINT32_MAX with its eight bytes, so no length changes. */
void tsm_request_bound_floors(uint8_t *command, size_t len, uint64_t max, uint64_t instead)
{
	struct slice bytes = slice_of(command, len);
	struct command c;
	struct dec d;

	CHECK(instead <= max);
	if (txn__command_kind(bytes) != CMD_REQUEST || txn__command_decode(bytes, &c) != 0)
		return;
	for (uint32_t i = 0; i < c.part_count; i++)
		if (dec_claimant(&d, c.parts[i].body) && dec_u64(&d) > u64_max(max, UINT32_MAX))
			be64_put(command + (d.in.p - command) + d.off - 8, instead);
}

/* ---- the table ---- */

/* The index of the first claim at or behind @place. */
static uint32_t index_from(const struct claims *s, uint32_t place)
{
	uint32_t index = 0;

	for (uint32_t step = TXN_PLACES; s->count > 0 && step > 0; step /= 2)
		if (index + step <= s->count && s->items[index + step - 1].place < place)
			index += step;
	return index;
}

struct claim *txn__claim_find(const struct tsm *t, uint32_t place)
{
	const struct claims *s = &t->claims;
	uint32_t i = index_from(s, place);

	return i < s->count && s->items[i].place == place ? &s->items[i] : NULL;
}

/* A key of one byte lies at the end of the place before the first that begins with this byte. */
static uint32_t place_of(struct slice key)
{
	if (key.len >= 2)
		return be16_get(key.p);
	return key.len > 0 && key.p[0] > 0 ? key.p[0] * 256u - 1 : 0;
}

/* The place behind the last one of [@key, @to), or of @key if @to is empty. */
static uint32_t end_of(struct slice key, struct slice to)
{
	return slice_cmp(to, key) > 0 ? place_of(to) + (to.len != 2) : place_of(key) + 1;
}

bool tsm_is_claimed(const struct tsm *t, struct slice key, struct slice to)
{
	const struct claims *s = &t->claims;
	uint32_t i = index_from(s, place_of(key));

	return i < s->count && s->items[i].place < end_of(key, to);
}

static void claim_add(struct claims *s, struct claim k)
{
	uint32_t i = index_from(s, k.place);

	CHECK(i == s->count || s->items[i].place > k.place);
	s->items = mem_must_realloc(s->items, (s->count + 1) * sizeof(k));
	memmove(s->items + i + 1, s->items + i, (s->count++ - i) * sizeof(k));
	s->items[i] = k;
	s->changed = true;
}

static void claim_end(struct tsm *t, struct claim *k)
{
	struct claims *s = &t->claims;

	txn__store_del(t, TXN_TABLE_TXN, txn__key_u64(t, 'K', k->place));
	memmove(k, k + 1, (size_t)(s->items + --s->count - k) * sizeof(*k));
	s->changed = true;
	FAILPOINT(claim_released);
}

void txn__claims_note_closed(struct tsm *t)
{
	for (uint32_t i = 0; i < t->claims.count; i++) {
		struct claim *k = &t->claims.items[i];

		if (k->closed || !txn__client_closed(t, k->id.client))
			continue;
		k->closed = t->claims.changed = true;
		t->deadline_ns = u64_min(t->deadline_ns, t->now_ns);
	}
}

static void propose_release(struct tsm *t, const struct claim *k)
{
	struct txn_claim c = {
		.place = k->place, .session = k->id.client, .sequence = k->id.sequence};
	struct buf b = BUF_INIT;

	FAILPOINT(claim_expired);
	tsm_command_release(&b, &c, UINT64_MAX); /* no request takes its reply */
	txn__propose(t, &b);
}

/* The grace begins here, because the time may be old while an entry is applied. */
void txn__claims_tick(struct tsm *t)
{
	for (uint32_t i = 0; i < t->claims.count; i++) {
		struct claim *k = &t->claims.items[i];

		if (!k->closed)
			continue;
		if (k->release_ns <= t->now_ns) {
			if (k->release_ns)
				propose_release(t, k);
			k->release_ns = t->now_ns + CLAIM_GRACE_NS;
		}
		t->deadline_ns = u64_min(t->deadline_ns, k->release_ns);
	}
}

void txn__claim_load(struct tsm *t, struct slice key, struct slice value)
{
	uint64_t place = key.len == 9 ? be64_get(key.p + 1) : 0;
	struct claim k = {.place = (uint16_t)place};
	struct dec d;

	dec_init(&d, value);
	k.id.client = dec_u64(&d);
	k.id.sequence = dec_u64(&d);
	k.stamp = dec_u64(&d);
	k.closed = txn__client_closed(t, k.id.client);
	if (dec_end(&d) != 0 || place == 0 || place >= TXN_PLACES || k.id.client == 0)
		txn__fail(t, ERR_CORRUPT);
	else
		claim_add(&t->claims, k);
}

uint16_t txn__claims_want(struct tsm *t, uint32_t from, uint32_t to)
{
	return txn__claims_ask(t, from, to, true);
}

uint16_t txn__claims_ask(struct tsm *t, uint32_t from, uint32_t to, bool urgent)
{
	struct claims *s = &t->claims;
	uint16_t last = 0;

	for (uint32_t i = index_from(s, from); i < s->count && s->items[i].place < to; i++) {
		struct claim *k = &s->items[i];

		last = k->place;
		k->urgent |= urgent && t->leading;
		if (k->wanted || !t->leading)
			continue;
		k->wanted = s->changed = true;
		k->wanted_ns = t->now_ns;
		t->stats.claims_wanted++;
		FAILPOINT(claim_wanted);
	}
	return last;
}

static void state_put(struct tsm *t, const char *key, uint64_t *field, uint64_t value)
{
	if (*field == value)
		return;
	*field = value;
	buf_reset(&t->enc);
	enc_u64(&t->enc, value);
	txn__store_put(t, TXN_TABLE_STATE, slice_str(key), buf_slice(&t->enc));
}

/* ---- the bar ---- */

/* The bar of a leader whose clock ran ahead does not last. */
static bool is_barred(const struct tsm *t)
{
	return t->claims.bar_end - t->entry_clock - 1 < TSM_BAR_MS_MAX * NS_PER_MS;
}

void txn__claims_bar(struct tsm *t, uint64_t ms)
{
	uint64_t end = ms ? t->entry_clock + ms * NS_PER_MS : 0;

	CHECK(ms <= TSM_BAR_MS_MAX);
	if (ms == 0 || !is_barred(t) || end > t->claims.bar_end)
		state_put(t, "tb", &t->claims.bar_end, end);
}

/* ---- commands ---- */

static int claim_refusal(struct tsm *t, const struct command *c, const struct claim *old)
{
	uint8_t bytes[2];

	if (!txn__owns_places(t, c->place, c->place + 1u))
		return ERR_WRONG_SHARD;
	if (old && (old->id.client != c->id.client || old->id.sequence > c->id.sequence))
		return ERR_BUSY;
	if (is_barred(t) || t->pins.hold != HOLD_FREE || txn__is_sealed(t) ||
	    txn__is_frozen(t, txn__place_key(bytes, c->place), (struct slice){0}))
		return ERR_ABORTED;
	return txn__places_locked(t, c->place, c->place + 1u, false) ? ERR_WOULD_BLOCK : 0;
}

void txn__on_claim(struct tsm *t, const struct command *c)
{
	struct claim *old = txn__claim_find(t, c->place);
	uint64_t stamp;
	int status;

	if (!txn__client_admits(t, c))
		return;
	txn__coord_refused(t, c->id); /* a request with this id, that only the leader knows */
	status = claim_refusal(t, c, old);
	if (status) {
		t->stats.claims_refused++;
		txn__finish_status(t, c->id, (struct slice){0}, status);
		return;
	}
	if (old)
		claim_end(t, old);
	stamp = txn__stamp_next(t);
	claim_add(&t->claims, (struct claim){.place = c->place, .id = c->id, .stamp = stamp});
	buf_reset(&t->enc);
	enc_u64(&t->enc, c->id.client);
	enc_u64(&t->enc, c->id.sequence);
	enc_u64(&t->enc, stamp);
	txn__store_put(t, TXN_TABLE_TXN, txn__key_u64(t, 'K', c->place), buf_slice(&t->enc));
	state_put(t, "tk", &t->claims.ever, 1);
	t->stats.claims_granted++;
	FAILPOINT(claim_granted);
	(void)txn__evaluate_nothing(t, stamp);
	txn__finish(t, c->id, (struct slice){0}, buf_slice(&t->reply));
}

/* A release that overtakes its claim cancels it. */
void txn__on_release(struct tsm *t, const struct command *c)
{
	struct command cancel = {.id = txn_id_of(c->id.client, c->number), .why = ERR_ABORTED};
	struct claim *k = txn__claim_find(t, c->place);

	if (k && txn_id_eq(k->id, cancel.id))
		claim_end(t, k);
	else
		txn__on_cancel(t, &cancel);
	txn__answer(t, c->id, 0, 0);
}

/* ---- parts ---- */

static bool is_covered(struct tsm *t, struct slice key, struct slice to)
{
	for (uint32_t place = place_of(key); place < end_of(key, to); place++) {
		const struct claim *k = txn__claim_find(t, place);

		if (!k || k->id.client != t->part.claimant)
			return false;
	}
	return true;
}

static bool want_claims(struct tsm *t, struct slice key, struct slice to)
{
	uint32_t from = place_of(key), end = end_of(key, to);
	struct claim *k = txn__claim_find(t, txn__claims_want(t, from, end));

	if (!k)
		return true;
	t->claims.met = k->place;
	if (end - from > 1)
		txn__claims_propose_bar(t);
	else if (t->part.read_count + t->part.mut_count > 0) /* a watch may be the holder's own */
		k->shared = true;
	return true;
}

void txn__claims_shorten_scan(struct tsm *t)
{
	struct claims *s = &t->claims;
	struct txn_read *r = t->part.reads;
	struct slice to;
	uint16_t first;

	if (t->part.read_count != 1 || t->part.cond_count > 0 || t->part.claimant ||
	    !tsm_is_claimed(t, r->key, r->to))
		return;
	first = s->items[index_from(s, place_of(r->key))].place;
	if (first == place_of(r->key))
		return;
	to = r->to;
	r->to = txn__place_key(s->border, first);
	if ((txn__evaluate_read(t) == 0 && !s->page_full) || t->err)
		r->to = to;
	if (t->err == ERR_NOMEM) /* the trial has changed nothing */
		t->err = 0;
}

int txn__claims_refusal(struct tsm *t)
{
	t->claims.met = 0;
	if (t->part.claimant && txn__client_closed(t, t->part.claimant))
		return ERR_SESSION;
	if (t->part.claimant)
		return txn__all_keys(t, is_covered) ? 0 : ERR_STALE;
	if (t->claims.count > 0)
		(void)txn__all_keys(t, want_claims);
	return t->claims.met ? ERR_BUSY : 0;
}

bool txn__crosses_claim(struct tsm *t, struct slice referrer, struct slice key)
{
	if (t->part.claimant)
		return place_of(referrer) != place_of(key);
	if (t->pins.at != PIN_LIVE || !txn__claim_find(t, place_of(key)))
		return false;
	t->claims.met = (uint16_t)place_of(key);
	return true;
}
