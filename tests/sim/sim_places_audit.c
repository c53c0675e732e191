/* Reads the records that tsm_history.c, tsm_pins.c and tsm_pages.c describe, with none of their code. */
#include <inttypes.h>

#include "base/bytes.h"
#include "base/codec.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/replica/store_engine.h"
#include "tests/sim/sim_places.h"
#include "tests/sim/world/sim.h"

#define COPIES	    0xc0u /* the first byte of their keys in TABLE_BLOCK */
#define RECORD_HEAD 20u	  /* all that the history has of a block */

struct account {
	uint64_t stamp, stored, counted;
};

struct audit {
	struct store_engine store;
	uint32_t group;
	struct account *accounts; /* loose bytes, then the pins */
	uint32_t count;
	uint64_t hidden, hidden_stored, copies, copies_named, digest;
	uint64_t uncounted; /* a checksum: the keys of volumes, less their counters */
	uint64_t indexed_since;
	uint64_t unindexed; /* a checksum: the history since then, less the index */
	bool unreadable;
};

typedef void record_fn(struct audit *a, struct slice key, struct slice value);

static bool each(struct audit *a, enum engine_table t, struct slice from, struct slice to,
		 record_fn *fn)
{
	struct engine_iter *it = engine_iter_new(a->store.group, t, from, to);
	int err;

	for (; engine_iter_valid(it); engine_iter_next(it))
		fn(a, engine_iter_key(it), engine_iter_value(it));
	err = engine_iter_err(it);
	engine_iter_free(it);
	return !err;
}

static bool all(struct audit *a, enum engine_table t, const char *from, const char *to, record_fn *fn)
{
	return each(a, t, slice_str(from), slice_str(to), fn);
}

/* ---- digests ---- */

static bool is_hidden(struct audit *a, struct slice key)
{
	struct buf kept = BUF_INIT, record = BUF_INIT;
	int err;

	for (size_t i = 0; i < key.len; i++) {
		buf_add_u8(&kept, key.p[i]);
		if (key.p[i] == 0)
			buf_add_u8(&kept, 0xff);
	}
	buf_add_be16(&kept, 0);
	buf_add_be64(&kept, UINT64_MAX);
	err = engine_get(a->store.group, TABLE_HISTORY, buf_slice(&kept), &record);
	buf_release(&kept);
	buf_release(&record);
	a->unreadable |= err && err != ERR_NOT_FOUND;
	return !err;
}

static void digest_key(struct audit *a, struct slice key, struct slice value)
{
	a->digest += crc32c(~crc32c(0, key.p, key.len), value.p, value.len);
}

static void digest_block(struct audit *a, struct slice key, struct slice value)
{
	if (!is_hidden(a, key))
		digest_key(a, key, value);
}

bool sim_places_digest(struct engine_group *g, uint32_t from, uint32_t to, uint64_t *out)
{
	struct audit a = {.store.group = g};
	uint8_t lo[2], hi[2];

	be16_put(lo, (uint16_t)from);
	be16_put(hi, (uint16_t)to);
	if (!each(&a, TABLE_DATA, slice_of(lo, 2), slice_of(hi, 2), digest_key) ||
	    !each(&a, TABLE_BLOCK, slice_of(lo, 2), slice_of(hi, 2), digest_block))
		return false;
	*out = a.digest;
	return !a.unreadable;
}

/* ---- the audit ---- */

static void must_own(struct audit *a, const uint8_t place[2], const char *what)
{
	if (!a->store.base.owns(&a->store.base, slice_of(place, 2), (struct slice){0}))
		sim_violation("group %u keeps %s of the place %04x, which it does not own", a->group,
			      what, be16_get(place));
}

static void must_own_escaped(struct audit *a, const uint8_t *key, const char *what)
{
	must_own(a, (const uint8_t[]){key[0], key[key[0] == 0 ? 2 : 1]}, what);
}

static uint64_t weight(const uint8_t *place, uint64_t volume, uint64_t bytes, uint64_t inodes)
{
	return (bytes + (inodes << 32)) * (crc32c((uint32_t)volume, place, 2) | 1);
}

static void weigh_key(struct audit *a, struct slice key, size_t len)
{
	uint64_t volume = key.len > 10 ? be16_get(key.p + 4) >> 4 : 0;

	if (volume >= 2048 && key.p[10] && strchr("BDIX", key.p[10]) && !is_hidden(a, key))
		a->uncounted += weight(key.p, volume, len + (key.p[10] == 'B' ? 0 : key.len),
				       key.p[10] == 'I');
}

static void on_counter(struct audit *a, struct slice key, struct slice value)
{
	must_own(a, key.p + 1, "a counter");
	a->uncounted -=
		weight(key.p + 1, be16_get(key.p + 3), be64_get(value.p), be64_get(value.p + 8));
}

static void on_key(struct audit *a, struct slice key, struct slice value)
{
	if (key.p[0] == COPIES) {
		must_own_escaped(a, key.p + 1, "a copy");
		a->copies++;
	} else {
		must_own(a, key.p, "a key");
		weigh_key(a, key, value.len - 16);
	}
}

static void on_journal(struct audit *a, struct slice key, struct slice value)
{
	(void)key;
	(void)value;
	sim_violation("group %u keeps a journal after its move", a->group);
}

static void on_pin(struct audit *a, struct slice key, struct slice value)
{
	struct account *pin = &a->accounts[a->count++];
	struct dec d;

	(void)key;
	dec_init(&d, value);
	pin->stamp = dec_u64(&d);
	pin->stored = dec_u64(&d);
}

static void on_sums(struct audit *a, struct slice key, struct slice value)
{
	struct dec d;

	(void)key;
	dec_init(&d, value);
	for (unsigned i = 0; i < 4; i++) /* the hold */
		(void)dec_u64(&d);
	a->hidden_stored = dec_u64(&d);
	a->accounts[0].stored = dec_u64(&d);
}

static void on_marks(struct audit *a, struct slice key, struct slice value)
{
	struct dec d;

	(void)key;
	dec_init(&d, value);
	a->indexed_since = dec_u64(&d);
}

static void on_index(struct audit *a, struct slice key, struct slice value)
{
	(void)value;
	a->unindexed -= crc32c(key.p[9], key.p + 1, 8);
}

static void on_history(struct audit *a, struct slice key, struct slice record)
{
	uint64_t until = be64_get(record.p + 8);
	bool hidden = be64_get(key.p + key.len - 8) == UINT64_MAX;
	uint32_t i = a->count - 1;

	must_own_escaped(a, key.p, "history");
	while (i > 0 && a->accounts[i].stamp >= until)
		i--;
	a->accounts[i].counted += be32_get(record.p + 16);
	a->hidden += hidden;
	if (a->indexed_since > 0 && until > a->indexed_since)
		a->unindexed += crc32c(hidden, record.p + 8, 8);
	a->copies_named += !hidden && record.len == RECORD_HEAD;
}

static void check_accounts(const struct audit *a)
{
	for (const struct account *x = a->accounts; x < a->accounts + a->count; x++)
		if (x->counted != x->stored)
			sim_violation("group %u has %" PRIu64 " bytes of history behind the stamp "
				      "%" PRIu64 ", and accounts for %" PRIu64,
				      a->group, x->counted, x->stamp, x->stored);
	if (a->uncounted && !a->unreadable)
		sim_violation("the counters of volumes in group %u differ from its keys", a->group);
	if (a->unindexed)
		sim_violation("the index of group %u differs from its history", a->group);
	if (a->hidden != a->hidden_stored)
		sim_violation("group %u has %" PRIu64 " hidden blocks, and accounts for %" PRIu64,
			      a->group, a->hidden, a->hidden_stored);
	if (a->copies != a->copies_named)
		sim_violation("group %u has %" PRIu64 " copies of blocks, and history for %" PRIu64,
			      a->group, a->copies, a->copies_named);
}

void sim_places_audit(struct engine_group *g, uint32_t group)
{
	struct audit a = {.group = group, .count = 1};

	a.accounts = mem_must_alloc((TSM_PINS_MAX + 1) * sizeof(*a.accounts));
	store_engine_init(&a.store, g);
	if (store_engine_load(&a.store) == 0 && all(&a, TABLE_DATA, "", "", on_key) &&
	    all(&a, TABLE_BLOCK, "", "", on_key) && all(&a, TABLE_TXN, "J", "K", on_journal) &&
	    all(&a, TABLE_STATE, "tp", "tq", on_pin) && all(&a, TABLE_STATE, "th", "ti", on_sums) &&
	    all(&a, TABLE_STATE, "tw", "tx", on_marks) && all(&a, TABLE_STATE, "x", "y", on_index) &&
	    all(&a, TABLE_HISTORY, "", "", on_history) &&
	    all(&a, TABLE_STATE, "u", "v", on_counter))
		check_accounts(&a);
	store_engine_release(&a.store);
	mem_free(a.accounts);
}
