/* The counters of volumes.
 *
 * STATE: 'u' | place be16 | volume be16 -> bytes be64 | inodes be64; absent if both are 0. */
#include "txn/machine/tsm_usage.h"

#include "base/mem.h"
#include "base/u64.h"
#include "txn/machine/tsm_internal.h"

#define COUNTER_KEY   5u
#define COUNTER_SIZE  16u
#define SUMMED_NS     NS_PER_S	     /* then leaders know that a counter has fallen, */
#define REAPED_NS     (3 * NS_PER_S) /* or that a deleted file counts no more */
#define SUM_OF_PLACES ((uint64_t)TXN_PLACES * (TXN_PLACES + 1) / 2)

/* ---- counters ---- */

static struct slice counter_key(uint8_t key[COUNTER_KEY], uint32_t place, uint32_t volume)
{
	key[0] = 'u';
	be16_put(key + 1, (uint16_t)place);
	be16_put(key + 3, (uint16_t)volume);
	return slice_of(key, COUNTER_KEY);
}

bool txn__counter_within(uint32_t from, uint32_t to, struct slice key, struct slice value)
{
	return key.len == COUNTER_KEY && key.p[0] == 'u' && from <= be16_get(key.p + 1) &&
	       be16_get(key.p + 1) < to && be16_get(key.p + 3) - VOLUME_FIRST < VOLUME_IDS &&
	       (value.len == 0 || value.len == COUNTER_SIZE);
}

static struct volume_size counter_of(struct slice value)
{
	if (value.len != COUNTER_SIZE)
		return (struct volume_size){0};
	return (struct volume_size){be64_get(value.p), be64_get(value.p + 8)};
}

static void adjust_total(struct tsm *t, struct slice key, struct volume_size was,
			 struct volume_size now)
{
	uint32_t place = be16_get(key.p + 1);
	struct tsm_volume *v;

	if (!t->usage.totals || !txn__owns_places(t, place, place + 1))
		return;
	v = &t->usage.totals->of[be16_get(key.p + 3) - VOLUME_FIRST];
	v->used.bytes += now.bytes - was.bytes;
	v->used.inodes += now.inodes - was.inodes;
	v->changes++;
}

/* A damaged number from before level 4 may look like a volume's, so no counter goes below 0. */
void txn__usage_write(struct tsm *t)
{
	struct usage *u = &t->usage;
	uint8_t bytes[COUNTER_KEY], value[COUNTER_SIZE];
	struct slice key = counter_key(bytes, u->place, u->volume);
	struct volume_size was, now;
	int err;

	if (!u->volume)
		return;
	buf_reset(&t->enc);
	err = t->cfg.store->get(t->cfg.store, TXN_TABLE_STATE, key, &t->enc);
	if (err != ERR_NOT_FOUND && (err || t->enc.len != COUNTER_SIZE))
		txn__fail(t, err ? err : buf_ok(&t->enc) ? ERR_CORRUPT : ERR_NOMEM);
	was = counter_of(buf_slice(&t->enc));
	now.bytes = u64_max(was.bytes + u->added.bytes, u->freed.bytes) - u->freed.bytes;
	now.inodes = u64_max(was.inodes + u->added.inodes, u->freed.inodes) - u->freed.inodes;
	be64_put(value, now.bytes);
	be64_put(value + 8, now.inodes);
	if (now.bytes || now.inodes)
		txn__store_put(t, TXN_TABLE_STATE, key, slice_of(value, sizeof(value)));
	else
		txn__store_del(t, TXN_TABLE_STATE, key);
	adjust_total(t, key, was, now);
	*u = (struct usage){.on = u->on, .totals = u->totals};
}

uint32_t txn__reap_volume(struct slice key, bool staged)
{
	if (key.len != TXN_KEY_HEAD + 1 || be16_get(key.p) >= TXN_PLACES ||
	    key_kind(key) != FS_KIND_REAP || (key.p[TXN_KEY_HEAD] == FS_REAP_STAGED) != staged)
		return 0;
	return volume_of(be64_get(key.p + 2));
}

static void note_freeing(struct tsm *t, uint32_t volume, uint64_t within_ns)
{
	struct tsm_volume *v;

	if (!volume || !t->usage.totals)
		return;
	v = &t->usage.totals->of[volume - VOLUME_FIRST];
	v->freed_ns = u64_max(v->freed_ns, t->now_ns + within_ns);
}

void txn__usage_note(struct tsm *t, struct slice key, size_t old_len, size_t new_len)
{
	struct usage *u = &t->usage;
	uint32_t volume = u->on && old_len != new_len ? volume_of_key(key) : 0;

	if (old_len == USAGE_ABSENT && new_len != USAGE_ABSENT)
		note_freeing(t, txn__reap_volume(key, false), REAPED_NS);
	if (!volume)
		return;
	if (old_len != USAGE_ABSENT && (new_len == USAGE_ABSENT || new_len < old_len))
		note_freeing(t, volume, SUMMED_NS);
	if (u->volume != volume || u->place != be16_get(key.p))
		txn__usage_write(t);
	u->volume = volume;
	u->place = be16_get(key.p);
	if (old_len != USAGE_ABSENT)
		volume_charge(&u->freed, key, old_len);
	if (new_len != USAGE_ABSENT)
		volume_charge(&u->added, key, new_len);
}

void tsm_count_volumes(struct tsm *t, bool on)
{
	t->usage.on = on;
}

/* ---- the counters of a range of places ---- */

static bool copy_counter(void *ctx, struct slice key, struct slice value)
{
	enc_bytes(ctx, key);
	enc_bytes(ctx, value);
	return buf_ok(ctx);
}

/* A scan must not write, so @fn gets copies. */
static void for_counters(struct tsm *t, uint32_t from, uint32_t to,
			 void (*fn)(struct tsm *t, struct slice key, struct slice value))
{
	uint8_t a[COUNTER_KEY], b[COUNTER_KEY];
	struct buf all = BUF_INIT;
	struct dec d;
	int err = t->cfg.store->scan(t->cfg.store, TXN_TABLE_STATE, counter_key(a, from, 0),
				     counter_key(b, to, 0), copy_counter, &all);

	if (err || !buf_ok(&all))
		txn__fail(t, err ? err : ERR_NOMEM);
	for (dec_init(&d, buf_slice(&all)); !t->err && dec_rest(&d).len > 0;) {
		struct slice key = dec_bytes(&d, SIZE_MAX), value = dec_bytes(&d, SIZE_MAX);

		if (txn__counter_within(from, to, key, value))
			fn(t, key, value);
		else
			txn__fail(t, ERR_CORRUPT);
	}
	buf_release(&all);
}

static void journal_counter(struct tsm *t, struct slice key, struct slice value)
{
	txn__journal_add(t, TXN_TABLE_STATE, key, value);
}

void txn__usage_journal(struct tsm *t)
{
	for_counters(t, t->moves.last.from, t->moves.last.to, journal_counter);
}

static void delete_counter(struct tsm *t, struct slice key, struct slice value)
{
	(void)value;
	txn__store_del(t, TXN_TABLE_STATE, key);
}

void txn__usage_delete(struct tsm *t, uint32_t from, uint32_t to)
{
	for_counters(t, from, to, delete_counter);
}

/* ---- reports ---- */

void txn__usage_forget(struct tsm *t)
{
	mem_free(t->usage.totals);
	t->usage.totals = NULL;
}

static void total_counter(struct tsm *t, struct slice key, struct slice value)
{
	adjust_total(t, key, (struct volume_size){0}, counter_of(value));
}

static void make_totals(struct tsm *t)
{
	struct tsm_usage *sum = t->usage.totals = mem_must_alloc(sizeof(*sum));

	sum->epoch = t->last + t->slot;
	for (uint32_t n = 1; n <= TXN_PLACES; n++)
		sum->places += txn__owns_places(t, n - 1, n) ? (uint64_t)n * n * n : 0;
	for_counters(t, 0, TXN_PLACES, total_counter);
	if (t->err)
		txn__usage_forget(t);
}

/* The sum of the first cubes is the square of the sum of their bases. */
bool tsm_usage_is_whole(const struct tsm_usage *sum)
{
	return sum->places == SUM_OF_PLACES * SUM_OF_PLACES;
}

void tsm_read_usage(struct buf *out)
{
	enc_u64(out, PART_USAGE);
}

void tsm_read_freeing(struct buf *out, uint32_t volume)
{
	tsm_read_usage(out);
	enc_u64(out, volume - VOLUME_FIRST);
}

int txn__usage_export(struct tsm *t, struct dec *d)
{
	uint64_t one = dec_rest(d).len > 0 ? dec_u64_max(d, VOLUME_IDS - 1) : VOLUME_IDS;
	const struct tsm_usage *sum;

	if (dec_end(d) != 0 || !t->usage.on)
		return t->usage.on ? ERR_PROTO : ERR_LEVEL;
	if (!t->usage.totals)
		make_totals(t);
	sum = t->usage.totals;
	if (!sum)
		return t->err;
	if (one < VOLUME_IDS)
		return txn__evaluate_nothing(t,
					     u64_max(sum->of[one].freed_ns, t->now_ns) - t->now_ns);
	(void)txn__evaluate_nothing(t, 0);
	enc_u64(&t->reply, sum->places);
	enc_u64(&t->reply, sum->epoch);
	for (uint32_t i = 0; i < VOLUME_IDS; i++) {
		if (sum->of[i].changes == 0)
			continue;
		enc_u64(&t->reply, i);
		enc_u64(&t->reply, sum->of[i].used.bytes);
		enc_u64(&t->reply, sum->of[i].used.inodes);
		enc_u64(&t->reply, sum->of[i].changes);
	}
	return 0;
}

int tsm_usage_add(struct slice reply, struct tsm_usage *sum)
{
	struct dec d;
	int err = txn__reply_open(reply, &d);

	if (err)
		return err;
	sum->places += dec_u64(&d);
	sum->epoch += dec_u64(&d);
	while (!d.err && dec_rest(&d).len > 0) {
		struct tsm_volume *v = &sum->of[dec_u64_max(&d, VOLUME_IDS - 1)];

		v->used.bytes += dec_u64(&d);
		v->used.inodes += dec_u64(&d);
		v->changes += dec_u64(&d);
	}
	return d.err;
}
