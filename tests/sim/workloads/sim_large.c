/* Three things are kept in every group. Cells and the names of a set belong to one *edition*, which a
 * commit replaces if it is still the one that was read. Tallies are counted up blindly, all at once.
 * Small transactions move amounts between their second fields, and so get in the commits' way. */
#include "tests/sim/workloads/sim_large.h"

#include "base/bytes.h"
#include "base/err.h"
#include "base/mem.h"
#include "kv/kv.h"
#include "tests/sim/world/sim.h"

#define CELLS	 10u
#define TALLIES	 6u
#define NAMES	 4u
#define KEY_KIND 'Z'

enum what { CELL = 0x1a0, TALLY, NAME };
enum fate { UNKNOWN, SEEN, FAILED };

static const struct txn_field count_field = {0, 8, true}, amount_field = {8, 8, true};

static struct edition {
	enum fate fate;
	uint64_t depth; /* how many came before it */
} *editions;		/* by number; 0 is that of the empty store */
static uint64_t edition_count = 1;
static uint64_t newest;		     /* of those that were seen or acknowledged */
static uint64_t count_min, count_max; /* of the tallies */

struct key {
	uint8_t bytes[TXN_KEY_HEAD + 8];
};

static struct slice key_of(enum what what, uint64_t n, struct key *k)
{
	uint64_t object = what == NAME ? 0 : n, place = (what * 7919ull + object * 104729) % 0x8000;

	be16_put(k->bytes, (uint16_t)place);
	be64_put(k->bytes + 2, place << 48 | (uint64_t)what << 32 | (object + 1));
	k->bytes[10] = KEY_KIND;
	be64_put(k->bytes + TXN_KEY_HEAD, n);
	return slice_of(k->bytes, sizeof(k->bytes));
}

static uint64_t depth_of(uint64_t edition)
{
	return edition ? editions[edition].depth : 0;
}

static void note_seen(uint64_t edition)
{
	if (edition && editions[edition].fate == FAILED)
		sim_violation("large: a commit that failed has had an effect");
	if (edition != newest && depth_of(edition) == depth_of(newest))
		sim_violation("large: two commits have replaced the same edition");
	if (edition)
		editions[edition].fate = SEEN;
	if (depth_of(edition) > depth_of(newest))
		newest = edition;
}

/* ---- reading ---- */

struct look {
	struct txn_result r; /* cells, tallies, names */
	uint64_t edition;
};

static uint64_t field_of(const struct look *l, uint32_t read, struct txn_field f)
{
	const struct txn_value *v = &l->r.reads[read].value;

	return v->status ? 0 : le64_get(v->value.p + f.offset);
}

static void judge_edition(struct look *l, uint64_t depth_min)
{
	const struct txn_read_result *names = &l->r.reads[CELLS + TALLIES];

	l->edition = field_of(l, 0, count_field);
	for (uint32_t i = 0; i < CELLS; i++)
		if (field_of(l, i, count_field) != l->edition)
			sim_violation("large: a read saw cells of two editions");
	if (names->item_count != (l->edition ? NAMES : 0))
		sim_violation("large: a read saw %u names", names->item_count);
	for (uint32_t i = 0; i < names->item_count; i++)
		if (be64_get(names->items[i].key.p + TXN_KEY_HEAD) != l->edition * NAMES + i)
			sim_violation("large: a read saw names of another edition");
	if (depth_of(l->edition) < depth_min)
		sim_violation("large: a read saw an edition that had been replaced");
	note_seen(l->edition);
}

static void judge_tallies(const struct look *l, uint64_t min)
{
	uint64_t count = field_of(l, CELLS, count_field), sum = 0;

	for (uint32_t i = CELLS; i < CELLS + TALLIES; i++) {
		if (field_of(l, i, count_field) != count)
			sim_violation("large: a read saw tallies that differ");
		sum += field_of(l, i, amount_field);
	}
	if (sum != 0 || count < min || count > count_max)
		sim_violation("large: a read saw %llu commits, not %llu to %llu, and the sum %lld",
			      (unsigned long long)count, (unsigned long long)min,
			      (unsigned long long)count_max, (long long)sum);
}

static int look_with(struct txn_executor *x, struct look *l, uint64_t depth_min, uint64_t min)
{
	struct txn_mini m;
	struct key a, b;
	int err;

	txn_mini_init(&m);
	txn_result_init(&l->r);
	for (uint32_t i = 0; i < CELLS; i++)
		txn_get(&m, key_of(CELL, i, &a));
	for (uint32_t i = 0; i < TALLIES; i++)
		txn_get(&m, key_of(TALLY, i, &a));
	txn_scan(&m, key_of(NAME, 0, &a), key_of(NAME, UINT64_MAX, &b), 2 * NAMES);
	err = txn_exec(x, &m, &l->r);
	txn_mini_release(&m);
	if (!err) {
		judge_edition(l, depth_min);
		judge_tallies(l, min);
	}
	return err;
}

static int look(struct kv_client *kv, struct look *l)
{
	return look_with(kv_client_executor(kv), l, depth_of(newest), count_min);
}

int sim_large_read_past(struct txn_executor *x)
{
	struct look l;
	int err = look_with(x, &l, 0, 0);

	txn_result_release(&l.r);
	return err;
}

void sim_large_read(struct kv_client *kv)
{
	struct look l;

	(void)look(kv, &l);
	txn_result_release(&l.r);
}

/* ---- committing ---- */

static bool had_no_effect(int err)
{
	return err == ERR_CONDITION || err == ERR_ABSENT_RECORD || err == ERR_NOSPACE ||
	       err == ERR_SESSION || err == ERR_NOMEM || err == ERR_CANCELED || err == ERR_LIMIT ||
	       err == ERR_LEVEL;
}

/* Counts all tallies up, too, if @counts. Releases @m. */
static int commit(struct kv_client *kv, struct txn_mini *m, bool counts)
{
	struct txn_executor *x = kv_client_executor(kv);
	struct txn_large l = {.m = m, .hot = m->mut_count};
	struct txn_result r;
	struct key k;
	int err;

	for (uint32_t i = 0; counts && i < TALLIES; i++)
		txn_add(m, key_of(TALLY, i, &k), count_field, 1, false);
	count_max += counts;
	txn_result_init(&r);
	err = x->commit(x, &l, &r);
	sim_note("large commit: %s", err_text(err));
	sim_hash(&err, sizeof(err));
	if (err && !had_no_effect(err) && err != ERR_OUTCOME)
		sim_violation("large: a commit ended with %s", err_text(err));
	count_min += counts && !err;
	count_max -= counts && had_no_effect(err);
	txn_result_release(&r);
	txn_mini_release(m);
	return err;
}

static void if_unchanged(struct txn_mini *m, const struct look *l)
{
	const struct txn_read_result *names = &l->r.reads[CELLS + TALLIES];
	uint64_t hash = 0;
	struct key a, b;

	if (sim_chance(500000)) { /* either is enough */
		for (uint32_t i = 0; i < CELLS; i++)
			txn_if_version(m, key_of(CELL, i, &a), l->r.reads[i].value.version);
		return;
	}
	for (uint32_t i = 0; i < names->item_count; i++)
		hash = txn_range_hash(hash, names->items[i].key, names->items[i].version);
	txn_if_range_same(m, key_of(NAME, 0, &a), key_of(NAME, UINT64_MAX, &b), names->item_count,
			  hash);
}

static void replace(struct kv_client *kv, const struct look *l)
{
	uint64_t edition = edition_count++;
	uint8_t value[16] = {0};
	struct txn_mini m;
	struct key k;
	int err;

	editions = mem_must_realloc(editions, edition_count * sizeof(*editions));
	editions[edition] = (struct edition){UNKNOWN, depth_of(l->edition) + 1};
	txn_mini_init(&m);
	if_unchanged(&m, l);
	for (uint32_t i = 0; !l->edition && i < TALLIES; i++)
		txn_put(&m, key_of(TALLY, i, &k), slice_of(value, sizeof(value)));
	for (uint32_t i = 0; i < CELLS; i++) {
		txn_put(&m, key_of(CELL, i, &k), slice_of(value, 8));
		txn_set_u64(&m, key_of(CELL, i, &k), count_field, edition);
	}
	for (uint32_t i = 0; i < NAMES; i++) {
		txn_delete(&m, key_of(NAME, l->edition * NAMES + i, &k));
		txn_put(&m, key_of(NAME, edition * NAMES + i, &k), slice_str("x"));
	}
	err = commit(kv, &m, sim_chance(500000));
	if (had_no_effect(err) && editions[edition].fate == SEEN)
		sim_violation("large: a commit that has had an effect ended with %s", err_text(err));
	if (had_no_effect(err))
		editions[edition].fate = FAILED;
	if (!err)
		note_seen(edition);
}

static void validate(struct kv_client *kv, const struct look *l)
{
	bool replaced = depth_of(newest) > depth_of(l->edition);
	struct txn_mini m;
	struct key k;

	txn_mini_init(&m);
	if_unchanged(&m, l);
	for (uint32_t i = 0; i < CELLS; i++)
		txn_if_absent(&m, key_of(CELL, CELLS + i, &k));
	if (commit(kv, &m, false) == 0 && replaced)
		sim_violation("large: the conditions of a commit held for a replaced edition");
}

static void transfer(struct kv_client *kv)
{
	struct txn_result r;
	struct txn_mini m;
	struct key k;

	txn_mini_init(&m);
	txn_result_init(&r);
	txn_add(&m, key_of(TALLY, sim_below(TALLIES), &k), amount_field, 1, true);
	txn_add(&m, key_of(TALLY, sim_below(TALLIES), &k), amount_field, -1, true);
	(void)txn_exec(kv_client_executor(kv), &m, &r);
	txn_result_release(&r);
	txn_mini_release(&m);
}

void sim_large_call(struct kv_client *kv)
{
	uint64_t kind = sim_below(8);
	struct txn_mini m;
	struct look l;

	txn_mini_init(&m);
	if (kind < 2) {
		transfer(kv);
	} else if (kind == 2) {
		(void)commit(kv, &m, true);
	} else {
		int err = look(kv, &l);

		if (!err && kind < 6)
			replace(kv, &l);
		else if (!err && kind == 6)
			validate(kv, &l);
		txn_result_release(&l.r);
	}
}
