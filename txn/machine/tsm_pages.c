/* The contents of a moving range: the source's journal, the pages that carry it to the target, and the
 * clean-up. After the last page the target has the same records in DATA, HISTORY and COPIES.
 *
 * TXN: 'J' number be64 -> stage | key | the first bytes of what was written
 * position: stage u8 | the key at which that stage goes on
 * page: its position | the next position | {stage | key | value | a copied block}* */
#include "txn/machine/tsm_pages.h"

#include "base/bytes.h"
#include "txn/machine/tsm_internal.h"

#define PAGE_BYTES   (256u * 1024u) /* no record begins behind them: others wait for the apply thread */
#define CLEAN_BYTES  (1024u * 1024u) /* that one step passes over */
#define HEAD_BYTES   8u /* of a value: its version. They tell that a later entry has the key, too */

enum stage { STAGE_CLOSED = 1, STAGE_DATA, STAGE_HISTORY, STAGE_JOURNAL, STAGE_COUNTER };

/* Counters of volumes have no position of their own: the journal carries them all. */
static enum txn_table table_of(enum stage stage)
{
	if (stage == STAGE_COUNTER)
		return TXN_TABLE_STATE;
	return stage == STAGE_DATA ? TXN_TABLE_DATA : TXN_TABLE_HISTORY;
}

static void position_set(struct buf *out, enum stage stage, struct slice rest)
{
	buf_reset(out);
	buf_add_u8(out, (uint8_t)stage);
	buf_add_slice(out, rest);
	buf_must(out);
}

static enum stage stage_of(struct slice position, struct slice *rest)
{
	if (position.len == 0 || position.p[0] > STAGE_JOURNAL)
		return 0;
	*rest = slice_of(position.p + 1, position.len - 1);
	return position.p[0];
}

static uint64_t number_of(struct slice journal_key)
{
	return journal_key.len == 9 ? be64_get(journal_key.p + 1) : 0;
}

bool tsm_position_is_metas(struct slice position)
{
	struct slice rest;

	return stage_of(position, &rest) == STAGE_CLOSED;
}

/* A group that owns nothing may be younger than the end of a session. */
void txn__position_first(struct tsm *t, bool vacant)
{
	position_set(&t->moves.position, vacant ? STAGE_CLOSED : STAGE_DATA, (struct slice){0});
}

bool txn__position_is_end(const struct tsm *t, struct slice position)
{
	struct slice rest;

	return stage_of(position, &rest) == STAGE_JOURNAL && number_of(rest) == t->moves.journal_end;
}

/* ---- the journal ---- */

static struct slice journal_key(uint8_t key[9], uint64_t number)
{
	key[0] = 'J';
	be64_put(key + 1, number);
	return slice_of(key, 9);
}

static struct slice head_of(struct slice value)
{
	return slice_of(value.p, value.len < HEAD_BYTES ? value.len : HEAD_BYTES);
}

static bool moves_along(struct tsm *t, enum stage stage, struct slice key)
{
	const struct tsm_move *m = &t->moves.last;

	if (stage == STAGE_COUNTER)
		return txn__counter_within(m->from, m->to, key, (struct slice){0});
	return stage == STAGE_DATA ? txn__places_meet(m->from, m->to, key, (struct slice){0})
				   : txn__history_within(m->from, m->to, key);
}

void txn__journal_add(struct tsm *t, enum txn_table table, struct slice key, struct slice value)
{
	enum stage stage = table == TXN_TABLE_DATA ? STAGE_DATA : STAGE_HISTORY;
	struct buf entry = BUF_INIT;
	uint8_t at[9];

	CHECK(t->in_entry && txn__is_giving(&t->moves.last));
	stage = table == TXN_TABLE_STATE ? STAGE_COUNTER : stage;
	if (table != table_of(stage) || !moves_along(t, stage, key))
		return;
	enc_u64(&entry, stage);
	enc_bytes(&entry, key);
	enc_bytes(&entry, head_of(value));
	buf_must(&entry);
	t->cfg.store->put(t->cfg.store, TXN_TABLE_TXN, journal_key(at, t->moves.journal_end++),
			  buf_slice(&entry));
	t->moves.dirty = true;
	buf_release(&entry);
}

/* ---- walking over records ---- */

struct walk {
	struct tsm *t;
	enum stage stage;
	void (*visit)(struct walk *w, struct slice key, struct slice value);
	size_t bytes_max, bytes;
	uint32_t count;
	struct buf out;
	struct buf next; /* the key at which it has stopped; empty: it came to the end */
	struct buf value, copy;
	int err;
};

static bool walk_item(void *ctx, struct slice key, struct slice value)
{
	struct walk *w = ctx;

	if (w->count++ >= w->t->cfg.page_records || w->bytes >= w->bytes_max) {
		w->err = buf_set(&w->next, key);
		return false;
	}
	w->bytes += value.len;
	w->visit(w, key, value);
	return !w->err;
}

static void note_key(struct walk *w, struct slice key, struct slice value)
{
	(void)value;
	enc_bytes(&w->out, key);
}

/* Over what a stage has of the places [@first, @end), from the key @from on. */
static int walk(struct walk *w, uint32_t first, uint32_t end, struct slice from)
{
	struct txn_store *s = w->t->cfg.store;
	enum txn_table table = table_of(w->stage);
	struct slice low, high;
	uint8_t a[4], b[4];
	int err;

	low = w->stage == STAGE_DATA ? txn__place_key(a, first) : txn__history_bound(a, first);
	high = w->stage == STAGE_DATA ? txn__place_key(b, end) : txn__history_bound(b, end);
	if (w->stage == STAGE_CLOSED || w->stage == STAGE_JOURNAL) {
		table = w->stage == STAGE_CLOSED ? TXN_TABLE_REPLY : TXN_TABLE_TXN;
		low = slice_str(w->stage == STAGE_CLOSED ? "X" : "J");
		high = slice_str(w->stage == STAGE_CLOSED ? "Y" : "K");
	}
	if (slice_cmp(from, high) >= 0)
		return 0;
	s->need = w->visit == note_key ? TXN_NEED_LENGTH : TXN_NEED_ALL;
	err = s->scan(s, table, slice_cmp(from, low) > 0 ? from : low, high, walk_item, w);
	s->need = TXN_NEED_ALL;
	return err ? err : w->err ? w->err : buf_ok(&w->out) ? 0 : ERR_NOMEM;
}

static void walk_release(struct walk *w)
{
	buf_release(&w->out);
	buf_release(&w->next);
	buf_release(&w->value);
	buf_release(&w->copy);
}

/* ---- export ---- */

static void add_record(struct walk *w, enum stage stage, struct slice key, struct slice value)
{
	buf_reset(&w->copy);
	if (stage == STAGE_HISTORY && value.len > 0)
		w->err = txn__history_copy(w->t, key, value, &w->copy);
	enc_u64(&w->out, stage);
	enc_bytes(&w->out, key);
	enc_bytes(&w->out, value);
	enc_bytes(&w->out, buf_slice(&w->copy));
	w->bytes += key.len + w->copy.len;
}

static void export_entry(struct walk *w, struct slice entry)
{
	struct txn_store *s = w->t->cfg.store;
	struct slice key, head;
	enum stage stage;
	struct dec d;

	dec_init(&d, entry);
	stage = (enum stage)dec_u64_max(&d, STAGE_COUNTER);
	key = dec_bytes(&d, TSM_POSITION_MAX);
	head = dec_bytes(&d, HEAD_BYTES);
	buf_reset(&w->value);
	w->err = dec_end(&d) != 0 ? ERR_CORRUPT : s->get(s, table_of(stage), key, &w->value);
	if (w->err == ERR_NOT_FOUND || !w->err)
		w->err = buf_ok(&w->value) ? 0 : ERR_NOMEM;
	if (w->err || !slice_eq(head, head_of(buf_slice(&w->value))))
		return;
	w->bytes += w->value.len;
	add_record(w, stage, key, buf_slice(&w->value));
}

/* The first copy leaves out what the journal has, so that it does not chase a writer. */
static void export_record(struct walk *w, struct slice key, struct slice value)
{
	if (w->stage == STAGE_JOURNAL)
		export_entry(w, value);
	else if (w->stage != STAGE_DATA || txn__stored_stamp(value) <= w->t->moves.start_clock)
		add_record(w, w->stage, key, value);
}

void tsm_read_page(struct buf *out, uint64_t id, struct slice position)
{
	enc_u64(out, PART_PAGE);
	enc_u64(out, id);
	enc_bytes(out, position);
}

static void reply_page(struct tsm *t, struct slice position, const struct walk *w)
{
	struct slice rest = buf_slice(&w->next);
	struct buf next = BUF_INIT;
	uint8_t end[9];

	if (w->stage == STAGE_JOURNAL && rest.len == 0)
		rest = journal_key(end, t->moves.journal_end);
	position_set(&next, rest.len > 0 ? w->stage : w->stage + 1, rest);
	(void)txn__evaluate_nothing(t, 0);
	enc_u64(&t->reply,
		w->stage == STAGE_JOURNAL ? t->moves.journal_end - number_of(rest) : UINT64_MAX);
	enc_bool(&t->reply, w->stage == STAGE_JOURNAL && w->count == 0);
	enc_bytes(&t->reply, position);
	enc_bytes(&t->reply, buf_slice(&next));
	buf_add_slice(&t->reply, buf_slice(&w->out));
	buf_release(&next);
}

int txn__page_export(struct tsm *t, struct dec *d)
{
	const struct tsm_move *m = &t->moves.last;
	struct walk w = {.t = t, .visit = export_record, .bytes_max = PAGE_BYTES};
	uint64_t id = dec_u64(d);
	struct slice position = dec_bytes(d, TSM_POSITION_MAX), from = {0};
	uint8_t floor[8];
	int err;

	w.stage = stage_of(position, &from);
	if (dec_end(d) != 0 || !w.stage ||
	    (w.stage == STAGE_CLOSED) != (t->cfg.group == TSM_LARGE_GROUP))
		return ERR_PROTO;
	if (w.stage != STAGE_CLOSED && (id != m->id || !txn__is_giving(m)))
		return ERR_STALE;
	be64_put(floor, t->floor);
	if (w.stage == STAGE_CLOSED)
		add_record(&w, STAGE_CLOSED, slice_of(floor, sizeof(floor)), (struct slice){0});
	err = walk(&w, m->from, m->to, from);
	if (err)
		txn__fail(t, err);
	else
		reply_page(t, position, &w);
	walk_release(&w);
	return err;
}

int tsm_page_decode(struct slice reply, struct tsm_page *out)
{
	struct dec d;
	int err = txn__reply_open(reply, &d);

	if (err)
		return err;
	out->backlog = dec_u64(&d);
	out->empty = dec_bool(&d);
	out->bytes = dec_rest(&d);
	return d.err;
}

/* ---- import ---- */

/* @key: the floor, or that of a closed client's record. */
static void import_closed(struct tsm *t, struct slice key)
{
	struct command c = {.number = be64_get(key.p + key.len - 8) & INT64_MAX};

	c.id.client = c.number;
	if (key.len == 8)
		txn__on_floor(t, &c);
	else
		txn__on_close(t, &c);
}

static enum stage dec_record(struct dec *d, struct slice *key, struct slice *value,
			     struct slice *copy)
{
	enum stage stage = (enum stage)dec_u64_max(d, STAGE_COUNTER);

	*key = dec_bytes(d, TSM_POSITION_MAX);
	*value = dec_bytes(d, COMMAND_SIZE_MAX);
	*copy = dec_bytes(d, COMMAND_SIZE_MAX);
	return stage;
}

void tsm_command_imports(struct slice command, tsm_import_fn *fn, void *ctx)
{
	struct command c;
	struct dec d;

	if (txn__command_kind(command) != CMD_MOVE || txn__command_decode(command, &c) != 0 ||
	    c.move.op != TSM_MOVE_IMPORT)
		return;
	dec_init(&d, c.move.body);
	(void)dec_bytes(&d, TSM_POSITION_MAX);
	(void)dec_bytes(&d, TSM_POSITION_MAX);
	while (!d.err && dec_rest(&d).len > 0) {
		struct slice key, value, copy;
		enum stage stage = dec_record(&d, &key, &value, &copy);

		if (stage == STAGE_DATA && txn_key_is_block(key))
			fn(ctx, value);
		else if (stage == STAGE_HISTORY && copy.len > 0)
			fn(ctx, copy);
	}
}

static bool import_record(struct tsm *t, struct dec *d)
{
	struct slice key, value, copy;
	enum stage stage = dec_record(d, &key, &value, &copy);

	if (d->err || stage == 0 || stage == STAGE_JOURNAL)
		return false;
	if (stage == STAGE_CLOSED && key.len >= 8) {
		import_closed(t, key);
		return true;
	}
	if (stage == STAGE_CLOSED || !moves_along(t, stage, key))
		return false;
	if (stage != STAGE_COUNTER)
		txn__mark_import(t, stage == STAGE_DATA ? txn__key_in_place(key)
							: txn__history_place(key));
	if (stage == STAGE_HISTORY)
		return txn__history_import(t, key, value, copy);
	if (stage == STAGE_COUNTER ? !txn__counter_within(0, TXN_PLACES, key, value)
				   : key.len == 0 || key.len > KEY_SIZE_MAX ||
					     (value.len > 0 && !txn__stored_ok(value)))
		return false;
	if (value.len > 0)
		txn__store_put(t, table_of(stage), key, value);
	else
		txn__store_del(t, table_of(stage), key);
	return true;
}

int txn__page_import(struct tsm *t, struct slice page)
{
	struct moves *s = &t->moves;
	struct slice position, next;
	struct dec d;

	CHECK(s->last.state == TSM_MOVE_TAKING && !txn__holds_writes(t));
	dec_init(&d, page);
	position = dec_bytes(&d, TSM_POSITION_MAX);
	next = dec_bytes(&d, TSM_POSITION_MAX);
	if (d.err || !slice_eq(position, buf_slice(&s->position)))
		return d.err;
	while (dec_rest(&d).len > 0 && !t->err)
		if (!import_record(t, &d))
			return ERR_PROTO;
	if (buf_set(&s->position, next) != 0)
		txn__fail(t, ERR_NOMEM);
	s->last.bytes += page.len;
	s->dirty = true;
	return 0;
}

/* ---- the clean-up: the journal; then history and data of each run of places that are not owned ---- */

void txn__clean_begin(struct tsm *t, uint32_t from, uint32_t to)
{
	struct moves *s = &t->moves;

	CHECK(t->in_entry && from <= to);
	s->last.cleaning = s->dirty = true;
	s->clean_from = from;
	s->clean_to = to;
	position_set(&s->position, STAGE_JOURNAL, (struct slice){0});
}

static void delete_noted(struct tsm *t, const struct walk *w)
{
	struct dec d;

	for (dec_init(&d, buf_slice(&w->out)); dec_rest(&d).len > 0 && !t->err;) {
		struct slice key = dec_bytes(&d, SIZE_MAX);

		if (w->stage != STAGE_HISTORY)
			txn__store_del(t, w->stage == STAGE_DATA ? TXN_TABLE_DATA : TXN_TABLE_TXN, key);
		else if (!txn__history_import(t, key, (struct slice){0}, (struct slice){0}))
			txn__fail(t, ERR_CORRUPT);
	}
}

/* Remains of a copy would show files with wrong contents. Locks mean that no clean-up has begun. */
void txn__clean_at_once(struct tsm *t, uint32_t from, uint32_t to)
{
	struct buf next = BUF_INIT;

	for (enum stage stage = STAGE_HISTORY;
	     stage >= STAGE_DATA && !t->err && !txn__places_locked(t, from, to, false);) {
		struct walk w = {.t = t, .stage = stage, .visit = note_key, .bytes_max = CLEAN_BYTES};
		int err = walk(&w, from, to, buf_slice(&next));

		if (err)
			txn__fail(t, err);
		delete_noted(t, &w);
		if (w.next.len == 0 && stage == STAGE_DATA)
			txn__usage_delete(t, from, to);
		buf_move(&next, &w.next);
		stage -= next.len == 0;
		walk_release(&w);
	}
	buf_release(&next);
}

/* Moves clean_from to the next run, and returns its end. */
static uint32_t next_run(struct tsm *t)
{
	struct moves *s = &t->moves;
	uint32_t end;

	while (s->clean_from < s->clean_to && txn__owns_places(t, s->clean_from, s->clean_from + 1))
		s->clean_from++;
	for (end = s->clean_from; end < s->clean_to && !txn__owns_places(t, end, end + 1);)
		end++;
	return end;
}

/* A rescue can take places from a group while prepared parts still need their records. */
void txn__clean_step(struct tsm *t)
{
	struct moves *s = &t->moves;
	struct walk w = {.t = t, .visit = note_key, .bytes_max = CLEAN_BYTES};
	struct slice from = {0};
	uint32_t end;
	int err;

	if (!s->last.cleaning)
		return;
	s->dirty = true;
	end = next_run(t);
	w.stage = stage_of(buf_slice(&s->position), &from);
	if (w.stage != STAGE_JOURNAL && s->clean_from == end)
		s->last.cleaning = false;
	if (!s->last.cleaning ||
	    (s->clean_from < end && txn__places_locked(t, s->clean_from, end, false)))
		return;
	err = w.stage > STAGE_CLOSED ? walk(&w, s->clean_from, end, from) : ERR_CORRUPT;
	if (err)
		txn__fail(t, err);
	delete_noted(t, &w);
	if (w.next.len == 0 && w.stage == STAGE_DATA) {
		txn__usage_delete(t, s->clean_from, end);
		s->clean_from = end;
	}
	if (w.next.len == 0)
		w.stage = w.stage == STAGE_HISTORY ? STAGE_DATA : STAGE_HISTORY;
	position_set(&s->position, w.stage, buf_slice(&w.next));
	walk_release(&w);
}
