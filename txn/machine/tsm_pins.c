/* A group's part in snapshots (docs/internals/snapshots.md): the hold, its pins, and their commands.
 *
 *            HOLD, a higher id         HOLD, no writer is prepared
 *     FREE ------------------> DRAINING -------------------------> DRAINED
 *       ^                         | ABANDON                           | ABANDON; RELEASE: adds a pin
 *       '-------------------------'-----------------------------------'
 *
 * In STATE: "tp" be64 id -> a pin's stamp and bytes; "th" -> the rest of struct pins. */
#include "base/bytes.h"
#include "base/u64.h"
#include "txn/machine/tsm_seal_internal.h"

#define MS_NS	      1000000ull
#define SWEEP_NS      (10 * MS_NS) /* between two steps, at least */
#define REST_FACTOR   5u	   /* a pause is so many times as long as the step before it */
#define TURN_LOOK_NS  (50 * MS_NS) /* between two looks whether another group still sweeps */
#define SWEEP_LOST_NS (1000 * MS_NS) /* a step that is only slow would run twice if repeated */
#define HOLD_MS_MAX   60000u
#define PIN_KEY_SIZE  10u

/* ---- wire form ---- */

void tsm_command_pin(struct buf *out, const struct tsm_pin_command *c)
{
	enc_u64(out, CMD_PIN);
	enc_u64(out, c->op);
	enc_u64(out, c->sequence);
	enc_u64(out, c->id);
	enc_u64(out, c->number);
	if (c->patient)
		enc_bool(out, true);
}

void txn__dec_pin(struct dec *d, struct command *c)
{
	struct tsm_pin_command *p = &c->pin;

	p->op = (enum tsm_pin_op)dec_u64_max(d, TSM_PIN_HOLD_CLAIMED);
	p->sequence = c->id.sequence = dec_u64_max(d, TSM_READ_SEQ_BIT - 1);
	p->id = dec_u64_max(d, p->op == TSM_PIN_SEAL ? TSM_STAMP_MAX : UINT64_MAX);
	p->number = dec_u64_max(d, p->op == TSM_PIN_HOLD || p->op == TSM_PIN_HOLD_CLAIMED
					   ? HOLD_MS_MAX
					   : TSM_STAMP_MAX);
	p->patient = dec_rest(d).len > 0 && dec_bool(d);
	if (p->op == 0 || (p->op == TSM_PIN_BAR && p->number > TSM_BAR_MS_MAX))
		dec_fail(d);
}

bool tsm_command_holds_claimed(struct slice command)
{
	struct command c;

	return tsm_command_is_pin(command) && txn__command_decode(command, &c) == 0 &&
	       c.pin.op == TSM_PIN_HOLD_CLAIMED;
}

void tsm_read_at(struct buf *out, uint64_t id, struct slice part)
{
	enc_u64(out, PART_AT_PIN);
	enc_u64(out, id);
	buf_add_slice(out, part);
}

constexpr uint64_t UNNAMED_BIT = 1ull << 63; /* of a pin's bytes in a list */

static void list_encode(struct tsm *t, struct buf *out)
{
	const struct tsm_pins *l = &t->pins.list;

	enc_bool(out, txn__is_vacant(t));
	enc_u64(out, l->loose_bytes);
	enc_u64(out, l->count);
	for (uint32_t i = 0; i < l->count; i++) {
		enc_u64(out, l->items[i].id);
		enc_u64(out, l->items[i].stamp);
		enc_u64(out, l->items[i].bytes | (l->items[i].is_unnamed ? UNNAMED_BIT : 0));
	}
}

/* @target: of the parcel that ends with this list; or NULL. */
static int list_decode(struct dec *d, struct tsm *target, struct tsm_pins *out)
{
	struct tsm_pins l = {.vacant = dec_bool(d)};
	int err;

	l.loose_bytes = dec_u64(d);
	l.count = dec_count(d, TSM_PINS_MAX);
	l.items = mem_must_alloc((l.count + 1) * sizeof(*l.items));
	for (struct tsm_pin *p = l.items; p < l.items + l.count; p++) {
		p->id = dec_u64(d);
		p->stamp = dec_u64_max(d, TSM_STAMP_MAX);
		p->bytes = dec_u64(d);
		p->is_unnamed = p->bytes & UNNAMED_BIT;
		p->bytes &= ~UNNAMED_BIT;
		if (p->id <= (p > l.items ? p[-1].id : 0))
			dec_fail(d);
	}
	if (target)
		txn__seal_unpack(target, d);
	err = dec_end(d);
	if (err)
		mem_free(l.items);
	else
		*out = l;
	return err;
}

int tsm_pins_decode(struct slice reply, struct tsm_pins *out)
{
	struct dec d;
	int err = txn__reply_open(reply, &d);

	return err ? err : list_decode(&d, NULL, out);
}

struct tsm_pin *tsm_pins_find(const struct tsm_pins *l, uint64_t id)
{
	uint32_t lo = 0, hi = l->count;

	while (lo < hi) {
		uint32_t mid = lo + (hi - lo) / 2;

		if (l->items[mid].id < id)
			lo = mid + 1;
		else
			hi = mid;
	}
	return lo < l->count && l->items[lo].id == id ? &l->items[lo] : NULL;
}

/* ---- the pins ---- */

uint32_t txn__pins_below(const struct tsm *t, uint64_t stamp)
{
	const struct tsm_pins *l = &t->pins.list;
	uint32_t lo = 0, hi = l->count;

	while (lo < hi) {
		uint32_t mid = lo + (hi - lo) / 2;

		if (l->items[mid].stamp < stamp)
			lo = mid + 1;
		else
			hi = mid;
	}
	return lo;
}

/* The newest one with a stamp below @until; or NULL. */
static struct tsm_pin *pin_before(const struct tsm *t, uint64_t until)
{
	uint32_t count = txn__pins_below(t, until);

	return count > 0 ? &t->pins.list.items[count - 1] : NULL;
}

bool txn__pins_see(const struct tsm *t, uint64_t written, uint64_t until)
{
	const struct tsm_pin *p = pin_before(t, until);

	return p && written <= p->stamp;
}

static struct slice pin_key(uint8_t key[PIN_KEY_SIZE], uint64_t id)
{
	key[0] = 't';
	key[1] = 'p';
	be64_put(key + 2, id);
	return slice_of(key, PIN_KEY_SIZE);
}

static void pin_changed(struct tsm *t, struct tsm_pin *p)
{
	t->pins.dirty = true;
	if (p)
		p->dirty = true;
}

void txn__pins_charge(struct tsm *t, uint64_t until, int64_t bytes)
{
	struct tsm_pin *p = pin_before(t, until);
	uint64_t *account = p ? &p->bytes : &t->pins.list.loose_bytes;

	CHECK(t->in_entry && bytes != 0);
	*account += (uint64_t)bytes;
	t->pins.bytes += (uint64_t)bytes;
	pin_changed(t, p);
}

static void pin_add(struct tsm *t, struct tsm_pin pin)
{
	struct tsm_pins *l = &t->pins.list;

	l->items = mem_must_realloc(l->items, (l->count + 1) * sizeof(*l->items));
	l->items[l->count++] = pin;
	t->pins.bytes += pin.bytes;
}

void txn__pins_save(struct tsm *t)
{
	struct pins *s = &t->pins;
	uint8_t key[PIN_KEY_SIZE];

	s->short_of_space = false;
	if (!s->dirty)
		return;
	s->dirty = false;
	for (struct tsm_pin *p = s->list.items; p && p < s->list.items + s->list.count; p++) {
		if (!p->dirty)
			continue;
		p->dirty = false;
		buf_reset(&t->enc);
		enc_u64(&t->enc, p->stamp);
		enc_u64(&t->enc, p->bytes);
		if (p->is_unnamed)
			enc_bool(&t->enc, true);
		txn__store_put(t, TXN_TABLE_STATE, pin_key(key, p->id), buf_slice(&t->enc));
	}
	buf_reset(&t->enc);
	enc_u64(&t->enc, s->hold);
	enc_u64(&t->enc, s->hold_id);
	enc_u64(&t->enc, s->hold_ms);
	enc_u64(&t->enc, s->drained_clock);
	enc_u64(&t->enc, s->hidden);
	enc_u64(&t->enc, s->list.loose_bytes);
	enc_u64(&t->enc, s->sweeps);
	enc_bytes(&t->enc, buf_slice(&s->cursor));
	if (s->beside_claims)
		enc_bool(&t->enc, true);
	txn__store_put(t, TXN_TABLE_STATE, slice_str("th"), buf_slice(&t->enc));
}

void txn__pins_load(struct tsm *t, struct slice key, struct slice value)
{
	struct pins *s = &t->pins;
	struct tsm_pin pin = {0};
	struct dec d;

	dec_init(&d, value);
	if (slice_eq(key, slice_str("th"))) {
		s->hold = (enum hold_state)dec_u64_max(&d, HOLD_DRAINED);
		s->hold_id = dec_u64(&d);
		s->hold_ms = dec_u64_max(&d, HOLD_MS_MAX);
		s->drained_clock = dec_u64(&d);
		s->hidden = dec_u64(&d);
		s->bytes = s->list.loose_bytes = dec_u64(&d);
		s->sweeps = (uint32_t)dec_u64_max(&d, 2);
		if (buf_set(&s->cursor, dec_bytes(&d, TSM_POSITION_MAX)) != 0)
			txn__fail(t, ERR_NOMEM);
		s->beside_claims = dec_rest(&d).len > 0 && dec_bool(&d);
	} else if (slice_eq(key, slice_str("tz"))) {
		s->seal = dec_u64(&d);
		s->writer = dec_u64(&d);
	} else if (key.len == PIN_KEY_SIZE && key.p[1] == 'p') {
		pin.id = be64_get(key.p + 2);
		pin.stamp = dec_u64(&d);
		pin.bytes = dec_u64(&d);
		pin.is_unnamed = dec_rest(&d).len > 0 && dec_bool(&d);
		if (pin.stamp >= t->last || txn__pins_see(t, pin.stamp, UINT64_MAX))
			dec_fail(&d);
		pin_add(t, pin);
	} else {
		return;
	}
	if (dec_end(&d) != 0)
		txn__fail(t, ERR_CORRUPT);
}

void txn__pins_release(struct tsm *t)
{
	mem_free(t->pins.list.items);
	mem_free(t->marks.hints);
	buf_release(&t->pins.cursor);
	buf_release(&t->pins.key);
	buf_release(&t->pins.record);
}

/* ---- the hold ---- */

static bool is_meta(const struct tsm *t)
{
	return t->cfg.group == TSM_LARGE_GROUP;
}

bool txn__holds_writes(const struct tsm *t)
{
	return t->pins.hold != HOLD_FREE && !is_meta(t);
}

static bool writer_is_prepared(const struct tsm *t)
{
	for (const struct tx *tx = t->txs; tx; tx = tx->hh.next) {
		bool writes = tx->share ? tx->share->state != SHARE_ABORTED : tx->writes;

		if (writes && !tx->waiting && !tx->lock_only)
			return true;
	}
	return false;
}

static bool large_commit_runs(const struct tsm *t)
{
	for (const struct coord *c = t->coords; c; c = c->hh.next)
		if (c->part_count > 1 && c->parts[1].pieces > 0)
			return true;
	return false;
}

static void hold_set(struct tsm *t, enum hold_state state, uint64_t id)
{
	CHECK(id >= t->pins.hold_id);
	t->pins.hold = state;
	t->pins.beside_claims &= state != HOLD_FREE;
	t->pins.hold_id = id;
	t->pins.dirty = true;
}

/* Meta's hold pauses no write, so it lasts while its driver keeps asking. */
static int on_hold(struct tsm *t, const struct tsm_pin_command *c, uint64_t *clock)
{
	struct pins *s = &t->pins;

	if (c->id < s->hold_id || (c->id == s->hold_id && s->hold == HOLD_FREE))
		return ERR_ABORTED;
	if (c->op == TSM_PIN_HOLD && txn__claims_ask(t, 0, TXN_PLACES, !c->patient))
		return ERR_WOULD_BLOCK; /* their holders have changes in memory */
	if (c->id > s->hold_id || is_meta(t))
		txn__arm(t, &s->hold_due_ns, c->number * MS_NS);
	if (c->id > s->hold_id) {
		hold_set(t, HOLD_DRAINING, c->id);
		s->hold_ms = c->number;
		s->beside_claims = c->op == TSM_PIN_HOLD_CLAIMED;
	}
	if (s->hold == HOLD_DRAINING && !(is_meta(t) ? large_commit_runs(t) : writer_is_prepared(t))) {
		hold_set(t, HOLD_DRAINED, c->id);
		s->drained_clock = txn__stamp_next(t);
	}
	*clock = s->hold == HOLD_DRAINED ? s->drained_clock : 0;
	return 0;
}

static int on_release(struct tsm *t, const struct tsm_pin_command *c)
{
	struct pins *s = &t->pins;
	struct tsm_pin pin = {c->id, c->number, .dirty = true, .is_unnamed = s->beside_claims};

	if (tsm_pins_find(&s->list, c->id))
		return 0;
	if (is_meta(t) || c->id != s->hold_id || s->hold != HOLD_DRAINED || c->number < s->drained_clock)
		return ERR_ABORTED;
	CHECK(!txn__pins_see(t, c->number, UINT64_MAX));
	hold_set(t, HOLD_FREE, c->id);
	if (s->list.count >= TSM_PINS_MAX)
		return ERR_LIMIT;
	txn__stamp_raise(t, c->number + 1);
	pin_add(t, pin);
	txn__marks_begin(t, c->number);
	return 0;
}

/* ---- dropping ---- */

static uint64_t gap_between(struct period a, struct period b)
{
	uint64_t after = u64_max(a.after, b.after), upto = u64_min(a.upto, b.upto);

	return after > upto ? after - upto : 0;
}

static struct period span_of(struct period a, struct period b)
{
	return (struct period){u64_min(a.after, b.after), u64_max(a.upto, b.upto)};
}

/* A sweep that is under way goes on, so that frequent drops cannot keep it from the end. Until
 * then, the two passes leave out the widest gap: a pass by the index reads all of its span. */
static uint32_t choose_pass(struct tsm *t, struct period p)
{
	struct period *due = t->marks.sweep;
	uint64_t first = gap_between(p, due[0]), second = gap_between(p, due[1]);

	if (t->pins.cursor.len > 0)
		return 1;
	if (t->pins.sweeps == 0 || t->marks.since == 0 || span_of(p, due[0]).after < t->marks.since)
		return 0;
	if (t->pins.sweeps == 1)
		return first > 0;
	if (gap_between(due[0], due[1]) >= u64_min(first, second))
		return second < first;
	due[0] = span_of(due[0], due[1]);
	due[1] = p;
	return 1;
}

static void sweep_period(struct tsm *t, struct period p)
{
	uint32_t pass = choose_pass(t, p);
	struct period *due = &t->marks.sweep[pass];

	if (t->pins.sweeps > pass)
		p = span_of(p, *due);
	else
		t->pins.sweeps = pass + 1;
	*due = p;
	txn__marks_save(t);
	t->pins.dirty = true;
	txn__arm(t, &t->pins.sweep_due_ns, 0);
}

static void on_drop(struct tsm *t, uint64_t id)
{
	struct pins *s = &t->pins;
	struct tsm_pin *p = tsm_pins_find(&s->list, id), gone;
	uint8_t key[PIN_KEY_SIZE];

	if (!p)
		return;
	gone = *p;
	memmove(p, p + 1, (size_t)(s->list.items + --s->list.count - p) * sizeof(*p));
	txn__store_del(t, TXN_TABLE_STATE, pin_key(key, id));
	if (gone.bytes == 0)
		return;
	s->bytes -= gone.bytes;
	txn__pins_charge(t, gone.stamp, (int64_t)gone.bytes);
	/* A value that no other pin sees was replaced before the next one. */
	sweep_period(t, (struct period){gone.stamp,
					p < s->list.items + s->list.count ? p->stamp : t->last});
}

/* No pin sees loose bytes. Only those of an incoming range may outlast the last pass. */
static bool index_missed_garbage(const struct tsm *t)
{
	return t->pins.sweeps == 0 && t->pins.list.loose_bytes > 0 && t->marks.since > 0 &&
	       t->marks.sweep[0].after >= t->marks.since && t->moves.last.state != TSM_MOVE_TAKING;
}

static void on_sweep(struct tsm *t)
{
	struct pins *s = &t->pins;

	if (s->sweeps == 0 || t->moves.last.state == TSM_MOVE_FROZEN) /* the journal must come to rest */
		return;
	txn__history_sweep(t, &s->cursor);
	if (s->cursor.len == 0 && --s->sweeps > 0) {
		t->marks.sweep[0] = t->marks.sweep[1];
		txn__marks_save(t);
	}
	s->dirty = true;
	if (index_missed_garbage(t))
		sweep_period(t, PERIOD_ALWAYS);
	s->step_began_ns = s->cursor.len > 0 && t->cfg.sweeper ? t->now_ns : 0;
	txn__arm(t, &s->sweep_due_ns, s->step_began_ns ? MS_NS : SWEEP_NS);
	if (s->cursor.len == 0 && t->cfg.sweeper && t->cfg.sweeper->group == t->cfg.group) {
		t->cfg.sweeper->until_ns = 0;
		txn__arm(t, &s->sweep_due_ns, 2 * TURN_LOOK_NS); /* waiting groups come first */
	}
}

void txn__on_pin(struct tsm *t, const struct command *cmd)
{
	const struct tsm_pin_command *c = &cmd->pin;
	uint64_t clock = 0;
	int status = 0;

	switch (c->op) {
	case TSM_PIN_HOLD:
	case TSM_PIN_HOLD_CLAIMED:
		status = on_hold(t, c, &clock);
		break;
	case TSM_PIN_RELEASE:
		status = on_release(t, c);
		txn__claims_bar(t, 0);
		break;
	case TSM_PIN_ABANDON:
		if (c->id > 0 && c->id >= t->pins.hold_id)
			hold_set(t, HOLD_FREE, c->id);
		break;
	case TSM_PIN_DROP:
		on_drop(t, c->id);
		break;
	case TSM_PIN_SWEEP:
		on_sweep(t);
		break;
	case TSM_PIN_SHORT:
		t->pins.short_of_space = true;
		break;
	case TSM_PIN_SEAL:
		status = txn__on_seal(t, c);
		clock = t->pins.seal;
		break;
	case TSM_PIN_BAR:
		txn__claims_bar(t, c->number);
		clock = c->id > 0 && !txn__claims_ask(t, 0, TXN_PLACES, !c->patient);
		break;
	}
	if (c->sequence)
		txn__answer(t, cmd->id, status, clock);
}

/* ---- moves ---- */

/* An attempt that still holds the source may have pinned the target already. */
void txn__pins_pack(struct tsm *t, struct buf *out)
{
	enc_u64(out, t->last);
	enc_u64(out, t->pins.hold_id - (t->pins.hold != HOLD_FREE));
	list_encode(t, out);
	txn__seal_pack(t, out);
}

static int unpack(struct tsm *t, struct slice parcel, uint64_t *settled, struct tsm_pins *theirs)
{
	struct dec d;
	uint64_t clock;
	int err;

	dec_init(&d, parcel);
	clock = dec_u64_max(&d, TSM_STAMP_MAX);
	*settled = dec_u64(&d);
	err = list_decode(&d, t, theirs);
	if (!err)
		txn__stamp_raise(t, clock);
	return err;
}

/* It has taken part in every cut since its birth, so it lacks only older pins. */
int txn__pins_adopt(struct tsm *t, struct slice parcel)
{
	struct tsm_pins *l = &t->pins.list, theirs;
	uint64_t settled;
	int err = unpack(t, parcel, &settled, &theirs);

	CHECK(t->pins.hold == HOLD_FREE);
	if (err)
		return err;
	for (uint32_t i = theirs.count; i-- > 0 && l->count < TSM_PINS_MAX;) {
		struct tsm_pin p = {theirs.items[i].id, theirs.items[i].stamp, .dirty = true,
				    .is_unnamed = theirs.items[i].is_unnamed};

		if (p.stamp >= t->last ||
		    (l->count > 0 && (p.id >= l->items[0].id || p.stamp >= l->items[0].stamp)))
			continue;
		pin_add(t, p);
		memmove(l->items + 1, l->items, (l->count - 1) * sizeof(p));
		l->items[0] = p;
		hold_set(t, HOLD_FREE, p.id > t->pins.hold_id ? p.id : t->pins.hold_id);
	}
	mem_free(theirs.items);
	return 0;
}

void txn__pins_keep_only(struct tsm *t, const struct tsm_pins *kept, uint64_t upto)
{
	const struct tsm_pins *l = &t->pins.list;

	for (uint32_t i = l->count; i-- > 0;)
		if (l->items[i].id <= upto && !tsm_pins_find(kept, l->items[i].id))
			on_drop(t, l->items[i].id);
	if (t->pins.bytes > 0)
		sweep_period(t, PERIOD_ALWAYS);
}

/* The range has no history for a pin that the source has dropped or lost. */
int txn__pins_take(struct tsm *t, struct slice parcel)
{
	struct tsm_pins theirs;
	uint64_t settled;
	int err = unpack(t, parcel, &settled, &theirs);

	if (err)
		return err;
	txn__pins_keep_only(t, &theirs, settled);
	mem_free(theirs.items);
	return 0;
}

/* ---- the leader ---- */

static void propose_when_due(struct tsm *t, uint64_t *due_ns, uint64_t first_ns, enum tsm_pin_op op)
{
	struct buf b = BUF_INIT;

	if (!txn__due_again(t, due_ns, first_ns))
		return;
	tsm_command_pin(&b, &(struct tsm_pin_command){.op = op, .id = t->pins.hold_id});
	txn__propose(t, &b);
}

/* The first tick behind a step shows how long that step has kept the apply thread busy. */
static void rest_after_step(struct tsm *t)
{
	struct pins *s = &t->pins;
	uint64_t rest_ns = u64_min(REST_FACTOR * (t->now_ns - s->step_began_ns), SWEEP_LOST_NS);

	s->step_began_ns = 0;
	txn__arm(t, &s->sweep_due_ns, u64_max(rest_ns, SWEEP_NS - MS_NS));
}

/* With a step of each group in the apply thread's queue, every call would wait for all of them. */
static void sweep_in_turn(struct tsm *t)
{
	struct tsm_sweeper *turn = t->cfg.sweeper;
	uint64_t *due_ns = &t->pins.sweep_due_ns;
	bool due = *due_ns != 0 && txn__due(t, *due_ns);

	if (turn && due) {
		if (turn->group != t->cfg.group && t->now_ns < turn->until_ns) {
			txn__arm(t, due_ns, TURN_LOOK_NS);
			return;
		}
		*turn = (struct tsm_sweeper){t->cfg.group, t->now_ns + 2 * SWEEP_LOST_NS};
		if (t->pins.step_began_ns) {
			rest_after_step(t);
			return;
		}
	}
	propose_when_due(t, due_ns, SWEEP_NS, TSM_PIN_SWEEP);
	if (turn && due)
		txn__arm(t, due_ns, SWEEP_LOST_NS);
}

void txn__pins_tick(struct tsm *t)
{
	struct pins *s = &t->pins;

	if (s->hold != HOLD_FREE)
		propose_when_due(t, &s->hold_due_ns, s->hold_ms * MS_NS, TSM_PIN_ABANDON);
	if (s->sweeps > 0)
		sweep_in_turn(t);
}

/* ---- reads ---- */

int txn__pins_read(struct tsm *t, struct dec *d)
{
	uint64_t id = dec_u64(d);
	const struct tsm_pin *p = tsm_pins_find(&t->pins.list, id);
	struct slice part = dec_rest(d);

	if (d->err)
		return d->err;
	if (id == 0 && part.len == 0) {
		(void)txn__evaluate_nothing(t, 0);
		list_encode(t, &t->reply);
		return 0;
	}
	if (!txn__decode_part(t, part) || t->part.mut_count)
		return ERR_PROTO;
	if (!txn__part_owned(t))
		return ERR_WRONG_SHARD;
	if (!p)
		return ERR_STALE;
	t->pins.at = p->stamp;
	(void)txn__evaluate_read(t);
	t->pins.at = PIN_LIVE;
	return 0;
}
