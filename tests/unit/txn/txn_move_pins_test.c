/* Moves beside snapshots: history, pins and holds. */
#include "base/random.h"
#include "tests/lib/txn_movers.h"

#define S    txm.source
#define T    txm.target
#define KEYS 12u
#define PINS 3u

static struct slice block(const char *name)
{
	return txm_key(TXM_FROM, FS_KIND_BLOCK, name);
}

static uint64_t kept(const struct txm_group *g)
{
	return txn_mem_count(g->h.mem[0], TXN_TABLE_HISTORY) +
	       txn_mem_count(g->h.mem[0], TXN_TABLE_COPIES) + g->h.tsm[0]->pins.bytes +
	       g->h.tsm[0]->pins.hidden;
}

static void move(void)
{
	txm_begin();
	txm_give();
	txm_finish();
}

static void an_empty_group_adopts_the_pins_and_gets_the_history(void)
{
	uint64_t bytes;

	CHECK_OK(txm_put(S, block("a"), "old"));
	CHECK_OK(txm_put(S, block("b"), "old"));
	txm_pin(1, false);
	CHECK_OK(txm_put(S, block("a"), "new"));
	CHECK_OK(txm_put(S, block("b"), NULL));
	bytes = S->h.tsm[0]->pins.bytes;
	txm_vacate_target();
	txm_pin(2, true);
	move();
	txm_check_value(T, 1, block("a"), "old");
	txm_check_value(T, 1, block("b"), "old");
	txm_check_value(T, 2, block("a"), "new");
	txm_check_value(T, 0, block("b"), NULL);
	CHECK_U64_EQ(tsm_pins_find(&T->h.tsm[0]->pins.list, 1)->bytes, bytes);
	CHECK_U64_EQ(kept(S), 0);
}

static void the_target_drops_a_pin_that_the_source_lacks(void)
{
	CHECK_OK(txm_put(S, block("a"), "old"));
	txm_pin(1, true);
	CHECK_OK(txm_pin_command(S, TSM_PIN_DROP, 1, 0));
	CHECK_OK(txm_put(S, block("a"), "new"));
	move();
	txn_get(&txm.m, block("a"));
	CHECK_ERR(txm_read(T, 1), ERR_STALE);
}

static void a_cut_amid_the_switch_has_the_range(void)
{
	uint64_t stamp;

	CHECK_OK(txm_put(S, block("a"), "old"));
	txm_begin();
	txm_catch_up();
	CHECK_OK(txm_pin_command(T, TSM_PIN_HOLD, 1, 0));
	CHECK_OK(txm_pin_command(S, TSM_PIN_HOLD, 1, 0));
	stamp = txm.stamp;
	CHECK_OK(txm_pin_command(T, TSM_PIN_RELEASE, 1, stamp));
	txm_give();
	CHECK_OK(txm_tell(TSM_MOVE_TAKE));
	CHECK_OK(txm_put(T, block("a"), "new"));
	txm_check_value(T, 1, block("a"), "old");
}

static void a_held_target_neither_expects_nor_imports(void)
{
	txm.id++;
	CHECK_OK(txm_tell(TSM_MOVE_START));
	CHECK_OK(txm_pin_command(T, TSM_PIN_HOLD, 1, 0));
	CHECK_ERR(txm_tell(TSM_MOVE_EXPECT), ERR_BUSY);
	CHECK_OK(txm_pin_command(T, TSM_PIN_ABANDON, 1, 0));
	CHECK_OK(txm_tell(TSM_MOVE_EXPECT));
	CHECK_OK(txm_pin_command(T, TSM_PIN_HOLD, 2, 0));
	CHECK_OK(txm_read_page());
	CHECK_ERR(txm_tell(TSM_MOVE_IMPORT), ERR_BUSY);
}

/* ---- against a model ---- */

struct state {
	uint64_t id; /* of its pin; 0: none */
	char values[KEYS][12];
};

static struct state live, pins[PINS];
static uint64_t seed, last_pin;
static bool reverts;

static uint64_t pick(uint64_t n)
{
	return splitmix64(&seed) % n;
}

static struct slice key_at(uint64_t i)
{
	const char name[] = {(char)('a' + i), '\0'};

	return txm_key(TXM_FROM + (uint32_t)i % 2, i % 3 ? FS_KIND_BLOCK : 'T', name);
}

/* The model reads live keys, so the group is a standby only for this call. */
static void revert(uint64_t i)
{
	static uint64_t generation;
	const struct state *newest = pins;

	for (const struct state *p = pins; p < pins + PINS; p++)
		newest = p->id > newest->id ? p : newest;
	if (newest->id && *newest->values[i])
		strcpy(live.values[i], newest->values[i]);
	CHECK_OK(txm_pin_command(S, TSM_PIN_SEAL, ++generation * TSM_SEAL_MODES + TSM_SEAL_ALL,
				 TXM_CLIENT));
	txn_revert(&txm.m, key_at(i));
	CHECK_OK(txm_apply(S, txm_request(S, 0, false)));
	CHECK_OK(txm_pin_command(S, TSM_PIN_SEAL, ++generation * TSM_SEAL_MODES, 0));
}

/* The two groups drop a pin, and sweep, each in its own time. */
static void do_something(void)
{
	struct state *p = &pins[pick(PINS)];
	uint64_t i = pick(KEYS), what = pick(reverts ? 18 : 12);
	char *value = live.values[i];

	if (what < 8) {
		snprintf(value, sizeof(live.values[i]), "%u", (unsigned)pick(1000000));
		value[what < 3 ? 0 : sizeof(live.values[i]) - 1] = '\0';
		CHECK_OK(txm_put(S, key_at(i), *value ? value : NULL));
	} else if (what < 10) {
		(void)txm_follow(what == 8 ? S : T, NS_PER_S);
	} else if (what >= 12) {
		revert(i);
	} else if (p->id) {
		CHECK_OK(txm_pin_command(S, TSM_PIN_DROP, p->id, 0));
		CHECK_OK(txm_pin_command(T, TSM_PIN_DROP, p->id, 0));
		p->id = 0;
	} else {
		*p = live;
		p->id = ++last_pin;
		txm_pin(p->id, true);
	}
}

static void check_state(const struct state *s)
{
	for (uint64_t i = 0; i < KEYS; i++)
		txm_check_value(T, s->id, key_at(i), *s->values[i] ? s->values[i] : NULL);
}

static void move_beside_changes(void)
{
	txm_begin();
	for (unsigned step = 0; step < 6; step++) {
		CHECK_OK(txm_read_page());
		for (uint64_t n = pick(8); n > 0; n--)
			do_something();
		CHECK_OK(txm_tell(TSM_MOVE_IMPORT));
	}
	txm_give();
	txm_finish();
}

static void pins_read_the_same_after_many_moves_and_leave_nothing(void)
{
	size_t present = 0;

	for (unsigned round = 0; round < 60; round++) {
		move_beside_changes();
		check_state(&live);
		for (unsigned i = 0; i < PINS; i++)
			if (pins[i].id)
				check_state(&pins[i]);
		CHECK_U64_EQ(kept(S) + txn_mem_count(S->h.mem[0], TXN_TABLE_DATA), 0);
		txm_turn_round();
	}
	for (unsigned i = 0; i < PINS; i++)
		CHECK_OK(txm_pin_command(S, TSM_PIN_DROP, pins[i].id, 0));
	txm_settle(S);
	for (unsigned i = 0; i < KEYS; i++)
		present += *live.values[i] != '\0';
	CHECK_INT_EQ(txn_mem_count(S->h.mem[0], TXN_TABLE_DATA), present);
	CHECK_U64_EQ(kept(S), 0);
}

static void reverts_move_along_and_leave_nothing(void)
{
	memset(pins, 0, sizeof(pins));
	live = pins[0];
	reverts = S->h.marks = T->h.marks = true;
	pins_read_the_same_after_many_moves_and_leave_nothing();
}

static void the_target_sweeps_incoming_history_only_once_it_owns_it(void)
{
	CHECK_OK(txm_put(S, block("a"), "old"));
	txm_pin(1, true);
	CHECK_OK(txm_put(S, block("a"), NULL));
	txm_begin();
	txm_catch_up();
	CHECK_OK(txm_pin_command(T, TSM_PIN_DROP, 1, 0));
	txm_settle(T);
	CHECK_INT_EQ(txn_mem_count(T->h.mem[0], TXN_TABLE_HISTORY), 1);
	txm_give();
	txm_finish();
	txm_settle(T);
	CHECK_U64_EQ(kept(T) + txn_mem_count(T->h.mem[0], TXN_TABLE_DATA), 0);
}

#define TEST(fn) CHECK_TEST_WITH(txm_setup, txm_teardown, fn)
static const struct check_test tests[] = {
	TEST(an_empty_group_adopts_the_pins_and_gets_the_history),
	TEST(the_target_drops_a_pin_that_the_source_lacks),
	TEST(a_cut_amid_the_switch_has_the_range),
	TEST(a_held_target_neither_expects_nor_imports),
	TEST(pins_read_the_same_after_many_moves_and_leave_nothing),
	TEST(reverts_move_along_and_leave_nothing),
	TEST(the_target_sweeps_incoming_history_only_once_it_owns_it),
};

CHECK_MAIN(tests)
