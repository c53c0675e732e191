/* Change marks and queries: against a model, and what they cost. */
#include "base/bytes.h"
#include "base/random.h"
#include "tests/lib/txn_movers.h"
#include "txn/machine/tsm_query.h"

#define S    txm.source
#define T    txm.target
#define KEYS 12u
#define PINS 4u

static struct {
	char text[4096]; /* name=value for each item, or name- if it is absent */
	uint64_t pages, items, visited, sum, keys;
} got;

static void setup(void)
{
	txm_setup();
	S->h.marks = T->h.marks = true;
}

static void add_text(char text[4096], struct slice key, bool exists, struct slice value)
{
	size_t len = strlen(text);

	snprintf(text + len, 4096 - len, "%.*s%c%.*s ", (int)(key.len - TXN_KEY_HEAD),
		 (const char *)key.p + TXN_KEY_HEAD, exists ? '=' : '-', (int)value.len,
		 value.len ? (const char *)value.p : "");
}

static int read_page(struct txm_group *g, const struct tsm_query *q, struct buf *next)
{
	struct buf body = BUF_INIT;
	struct tsm_query_page page;
	struct tsm_output o;
	int err;

	tsm_read_query(&body, q);
	tsm_read(g->h.tsm[0], 1, buf_slice(&body), g->h.now_ns);
	buf_release(&body);
	CHECK(tsm_output_next(g->h.tsm[0], &o));
	err = tsm_query_decode(o.bytes, &page);
	if (err)
		return err;
	for (uint32_t i = 0; i < page.count; i++) {
		struct tsm_query_item item = tsm_query_item_decode(&page.items);

		add_text(got.text, item.key, item.exists, item.value);
	}
	CHECK_OK(dec_end(&page.items));
	got.pages++;
	got.items += page.count;
	got.visited += page.visited;
	got.sum += page.sum;
	got.keys += page.keys;
	return buf_set(next, page.next);
}

/* Of the places that move. @between runs after each page, unless it is NULL. */
static int query(struct txm_group *g, struct tsm_query q, void (*between)(void))
{
	struct buf cursor = BUF_INIT;
	uint8_t end[2];
	int err = 0;

	memset(&got, 0, sizeof(got));
	q.effort = q.effort ? q.effort : TSM_QUERY_EFFORT_MAX;
	q.to = txn__place_key(end, TXM_TO);
	for (buf_add_be16(&cursor, TXM_FROM); !err && !slice_eq(buf_slice(&cursor), q.to);) {
		q.from = buf_slice(&cursor);
		err = read_page(g, &q, &cursor);
		if (between)
			between();
	}
	buf_release(&cursor);
	return err;
}

static const char *changes(struct txm_group *g, uint64_t have, uint64_t want)
{
	CHECK_OK(query(g, (struct tsm_query){.have = have, .want = want}, NULL));
	return got.text;
}

static void put(uint32_t place, char kind, const char *name, const char *value)
{
	CHECK_OK(txm_put(S, txm_key(place, kind, name), value));
}

static void put_many(uint32_t place, char kind, unsigned count)
{
	for (unsigned i = 0; i < count; i++) {
		char name[16];

		snprintf(name, sizeof(name), "%u", i);
		txn_put(&txm.m, txm_key(place, kind, name), slice_str("many"));
		if (txm.m.mut_count == 200 || i + 1 == count)
			CHECK_OK(txm_apply(S, txm_request(S, 0, false)));
	}
}

static void move(void)
{
	txm_begin();
	txm_give();
	txm_finish();
}

/* ---- changes ---- */

static void a_move_hides_no_change(void)
{
	put(2, 'T', "gone", "old");
	txm_pin(1, true);
	put(1, FS_KIND_BLOCK, "born", "new");
	put(2, 'T', "gone", NULL);
	txm_pin(2, true);
	txm_pin(3, true);
	move();
	CHECK_STR_EQ(changes(T, 1, 2), "born=new gone- ");
	CHECK_STR_EQ(changes(T, 2, 1), "born- gone=old ");
	CHECK_ERR(query(S, (struct tsm_query){.have = 1, .want = 2}, NULL), ERR_WRONG_SHARD);
}

static void a_place_that_changed_only_before_and_after_is_not_read(void)
{
	txm_pin(1, false);
	put_many(1, 'T', 100);
	txm_pin(2, false);
	put(2, 'T', "a", "new");
	txm_pin(3, false);
	put_many(1, 'T', 100);
	CHECK_STR_EQ(changes(S, 2, 3), "a=new ");
	CHECK_U64_EQ(got.visited, 1);
}

static void a_full_mark_loses_no_period(void)
{
	for (uint64_t id = 1; id <= 60; id++) {
		txm_pin(id, false);
		if (id % 2)
			put(1, 'T', "a", "v");
	}
	for (uint64_t id = 1; id < 59; id++)
		CHECK_STR_EQ(changes(S, id, id + 1), id % 2 ? "a=v " : "");
	CHECK_U64_EQ(got.visited, 0);
}

static void old_blocks_are_looked_up_only_after_a_restart(void)
{
	struct tsm_query q = {.have = 1, .want = 2, .effort = 10000};

	put_many(1, FS_KIND_BLOCK, 100);
	txm_pin(1, false);
	put(1, FS_KIND_BLOCK, "born", "new");
	txm_pin(2, false);
	CHECK_OK(query(S, q, NULL));
	CHECK_U64_EQ(got.pages, 1);
	txh_restart(&S->h);
	CHECK_OK(query(S, q, NULL));
	CHECK_TRUE(got.pages > 1);
	CHECK_STR_EQ(got.text, "born=new ");
}

static void a_row_of_new_blocks_needs_few_lookups(void)
{
	txm_pin(1, false);
	put_many(1, FS_KIND_BLOCK, 100);
	txm_pin(2, false);
	CHECK_OK(query(S, (struct tsm_query){TSM_QUERY_CHANGED_KEYS, 1, 2, .effort = 25000}, NULL));
	CHECK_U64_EQ(got.items, 100);
	CHECK_U64_EQ(got.pages, 1);
}

static void a_row_of_new_blocks_omits_old_deleted_and_later_ones(void)
{
	put(1, FS_KIND_BLOCK, "70", "old");
	txm_pin(1, false);
	put_many(1, FS_KIND_BLOCK, 10);
	txm_pin(2, false);
	put(1, FS_KIND_BLOCK, "5", NULL);
	txm_pin(3, false);
	put(1, FS_KIND_BLOCK, "80", "later");
	CHECK_STR_EQ(changes(S, 2, 1), "0- 1- 2- 3- 4- 5- 6- 7- 8- 9- ");
	CHECK_STR_EQ(changes(S, 3, 1), "0- 1- 2- 3- 4- 6- 7- 8- 9- ");
}

static void a_page_that_names_much_data_is_not_withheld(void)
{
	static char value[4096];
	char name[200];

	memset(value, 'x', sizeof(value) - 1);
	for (unsigned i = 0; i < 300; i++) {
		snprintf(name, sizeof(name), "%0150u", i);
		put(1, FS_KIND_BLOCK, name, value);
	}
	txm_pin(1, false);
	CHECK_OK(query(S, (struct tsm_query){TSM_QUERY_FEW_CHANGES, .want = 1}, NULL));
	CHECK_U64_EQ(got.items, 300);
	CHECK_U64_EQ(got.pages, 2);
}

static void pins_from_before_the_upgrade_need_no_marks(void)
{
	size_t records;

	S->h.marks = false;
	txm_pin(1, false);
	records = txn_mem_count(S->h.mem[0], TXN_TABLE_STATE);
	put(1, 'T', "a", "new");
	CHECK_INT_EQ(txn_mem_count(S->h.mem[0], TXN_TABLE_STATE), records);
	CHECK_U64_EQ(S->h.tsm[0]->marks.since, 0);
	S->h.marks = true;
	txm_pin(2, false);
	CHECK_STR_EQ(changes(S, 1, 2), "a=new ");
}

static void the_live_state_waits_for_a_prepared_writer(void)
{
	txm_pin(1, false);
	txn_put(&txm.m, txm_key(2, 'T', "a"), slice_str("new"));
	CHECK_OK(txm_prepare(S, 1));
	CHECK_ERR(query(S, (struct tsm_query){.have = TSM_STATE_LIVE, .want = 1}, NULL), ERR_BUSY);
	CHECK_OK(query(S, (struct tsm_query){TSM_QUERY_CHANGED_KEYS, 1, .want = TSM_STATE_LIVE}, NULL));
	txm_commit(S, 1);
	CHECK_STR_EQ(changes(S, TSM_STATE_LIVE, 1), "a- ");
	CHECK_ERR(query(S, (struct tsm_query){.have = 1, .want = TSM_STATE_LIVE}, NULL), ERR_PROTO);
	CHECK_ERR(query(S, (struct tsm_query){.have = 2, .want = 1}, NULL), ERR_STALE);
}

static void a_page_leaves_out_skipped_kinds_and_long_values(void)
{
	static char value[TSM_QUERY_VALUE_MAX + 2];
	struct tsm_query q = {.want = 1, .skipped_kinds = 1u << (FS_KIND_LOCK - 'A')};

	put(1, FS_KIND_BLOCK, "long", memset(value, 'x', sizeof(value) - 1));
	put(1, FS_KIND_LOCK, "lock", "v");
	put(1, 'T', "short", "v");
	txm_pin(1, false);
	CHECK_OK(query(S, q, NULL));
	CHECK_STR_EQ(got.text, "long= short=v ");
	put(1, FS_KIND_LOCK, "lock", NULL);
	q.op = TSM_QUERY_CHANGED_KEYS;
	q.page_bytes = 1;
	CHECK_OK(query(S, q, NULL));
	CHECK_U64_EQ(got.pages, 2);
	CHECK_STR_EQ(got.text, "long= short= ");
}

static void no_failed_read_of_the_store_gives_a_short_page(void)
{
	unsigned nth = 0;
	int err;

	put(1, FS_KIND_BLOCK, "a", "old");
	txm_pin(1, false);
	put(1, FS_KIND_BLOCK, "a", NULL);
	put(2, FS_KIND_BLOCK, "b", "new");
	txm_pin(2, false);
	do {
		txh_restart(&S->h);
		txn_mem_fail_nth(S->h.mem[0], ++nth, ERR_IO);
		err = query(S, (struct tsm_query){.have = 2, .want = 1}, NULL);
		CHECK_ERR(tsm_failed(S->h.tsm[0]), err);
	} while (err == ERR_IO);
	CHECK_TRUE(nth > 8);
	CHECK_STR_EQ(got.text, "a=old b- ");
}

/* ---- names and digests ---- */

static void names_are_those_of_the_pin_and_the_inodes(void)
{
	struct tsm_query q = {TSM_QUERY_NAMES, .want = 1, .effort = 1};

	put(1, FS_KIND_DENTRY, "a", "10000000");
	put(1, FS_KIND_DENTRY, "b", "20000000");
	put(1, FS_KIND_XATTR, "x", "10000000");
	put(2, FS_KIND_DENTRY, "c", "30000000");
	txm_pin(1, false);
	put(2, FS_KIND_DENTRY, "c", NULL);
	put(2, FS_KIND_DENTRY, "d", "30000000");
	q.inodes = slice_str("0000000100000003");
	CHECK_OK(query(S, q, NULL));
	CHECK_STR_EQ(got.text, "a=10000000 c=30000000 ");
}

static uint64_t digest(uint64_t state, uint64_t salt, uint32_t effort)
{
	struct tsm_query q = {TSM_QUERY_DIGEST, .want = state, .salt = salt, .effort = effort};

	CHECK_OK(query(S, q, NULL));
	return got.sum;
}

static void a_digest_depends_on_keys_values_and_salt_alone(void)
{
	const uint64_t sum = 0x2b049a703a1a482e;

	for (uint64_t id = 1; id <= 3; id++) {
		put(1, FS_KIND_BLOCK, "a", id == 2 ? "two" : "one");
		put(2, FS_KIND_BLOCK, "b", id == 2 ? "one" : "two");
		txm_pin(id, false);
	}
	CHECK_U64_EQ(digest(1, 7, 0), sum); /* other versions of paxfs compute it, too */
	CHECK_U64_EQ(digest(3, 7, 1), sum);
	CHECK_U64_EQ(digest(TSM_STATE_LIVE, 7, 0), sum);
	CHECK_TRUE(digest(2, 7, 0) != sum);
	CHECK_TRUE(digest(1, 8, 0) != sum);
}

static void a_digest_goes_on_behind_many_newer_keys(void)
{
	static char value[VALUE_SIZE_MAX];

	put(2, 'T', "z", "old");
	txm_pin(1, false);
	memset(value, 'x', sizeof(value) - 1);
	for (char name[2] = {1}; name[0] < 70; name[0]++)
		put(1, 'T', name, value);
	(void)digest(1, 0, 0);
	CHECK_U64_EQ(got.pages, 2);
	CHECK_U64_EQ(got.keys, 1);
}

/* ---- sweeps ---- */

static size_t old_values(struct txm_group *g)
{
	return txn_mem_count(g->h.mem[0], TXN_TABLE_HISTORY);
}

static uint64_t entries_to_sweep(struct txm_group *g, uint64_t id)
{
	uint64_t slot;

	txm_settle(g);
	CHECK_OK(txm_pin_command(g, TSM_PIN_DROP, id, 0));
	slot = g->h.slot;
	txm_settle(g);
	return g->h.slot - slot;
}

/* Only pin 2 sees three of the old values. All lie in one place. */
static void keep_three_among_1200(void)
{
	put_many(1, 'T', 600);
	txm_pin(1, true);
	put_many(1, 'T', 600);
	put(1, 'T', "a", "old");
	put(1, FS_KIND_BLOCK, "hidden", "old");
	put(1, FS_KIND_BLOCK, "uncovered", "old");
	txm_pin(2, true);
	put(1, 'T', "a", "new");
	put(1, FS_KIND_BLOCK, "hidden", NULL);
	put(1, FS_KIND_BLOCK, "uncovered", NULL);
	txm_pin(3, true);
	put(1, FS_KIND_BLOCK, "uncovered", "new");
	put_many(1, 'T', 600);
	CHECK_INT_EQ(old_values(S), 1203);
}

static void a_sweep_skips_older_and_newer_history(void)
{
	keep_three_among_1200();
	CHECK_U64_EQ(entries_to_sweep(S, 2), 1);
	CHECK_INT_EQ(old_values(S), 1200);
	CHECK_U64_EQ(entries_to_sweep(S, 3), 2);
	CHECK_INT_EQ(old_values(S), 600);
}

static uint64_t entries_to_sweep_three(uint64_t base, const uint64_t ids[3])
{
	uint64_t slot;

	txm_settle(S);
	for (unsigned i = 0; i < 3; i++)
		CHECK_OK(txm_pin_command(S, TSM_PIN_DROP, base + ids[i], 0));
	slot = S->h.slot;
	txm_settle(S);
	return S->h.slot - slot;
}

/* Each pin keeps one value, and each third of six 1,200 more. */
static void drops_that_come_together_skip_the_history_between_them(void)
{
	static const uint64_t orders[][3] = {{2, 4, 6}, {6, 2, 4}, {4, 6, 2}};

	put(1, 'T', "a", "first");
	put_many(1, 'T', 1200);
	for (uint64_t turn = 0; turn < 3; turn++) {
		for (uint64_t pin = 1; pin <= 6; pin++) {
			txm_pin(turn * 6 + pin, false);
			if (pin == 3)
				put_many(1, 'T', 1200);
			put(1, 'T', "a", "next");
		}
		CHECK_U64_EQ(entries_to_sweep_three(turn * 6, orders[turn]), 2);
		CHECK_INT_EQ(old_values(S), (turn + 1) * 1203);
	}
}

static bool find_hidden_entry(void *out, struct slice entry, struct slice value)
{
	(void)value;
	if (entry.p[9])
		CHECK_OK(buf_set(out, entry));
	return true;
}

static void a_stray_entry_frees_no_record_twice(void)
{
	struct buf entry = BUF_INIT;

	keep_three_among_1200();
	for (unsigned i = 0; i < 2; i++) {
		struct txn_store *store = S->h.tsm[i]->cfg.store;

		CHECK_OK(store->scan(store, TXN_TABLE_STATE, slice_str("x"), slice_str("y"),
				     find_hidden_entry, &entry));
		CHECK_TRUE(entry.len > 0);
		be64_put(entry.data + 1, be64_get(entry.data + 1) + 1);
		txn_mem_begin(S->h.mem[i]);
		store->put(store, TXN_TABLE_STATE, buf_slice(&entry), slice_str(""));
		txn_mem_commit(S->h.mem[i]);
	}
	buf_release(&entry);
	CHECK_U64_EQ(entries_to_sweep(S, 2), 1);
	CHECK_U64_EQ(S->h.tsm[0]->pins.hidden, 0);
	CHECK_INT_EQ(old_values(S), 1200);
}

static void the_index_follows_a_move(void)
{
	keep_three_among_1200();
	move();
	CHECK_U64_EQ(entries_to_sweep(T, 2), 1);
	CHECK_INT_EQ(old_values(T), 1200);
	txm_settle(S);
	CHECK_TRUE(txn_mem_count(S->h.mem[0], TXN_TABLE_STATE) < 20);
}

static void a_pin_from_before_the_index_is_swept(void)
{
	S->h.marks = false;
	keep_three_among_1200();
	S->h.marks = true;
	txm_pin(4, false);
	CHECK_U64_EQ(entries_to_sweep(S, 2), 3);
	CHECK_INT_EQ(old_values(S), 1200);
}

static void pretend_marks_since_the_start(struct tsm *t, struct txn_mem *mem)
{
	txn_mem_begin(mem);
	t->in_entry = t->marks.allowed = true;
	txn__marks_begin(t, 1);
	t->in_entry = false;
	txn_mem_commit(mem);
}

static void a_value_that_the_index_lacks_goes_with_the_oldest_pin(void)
{
	S->h.marks = false;
	keep_three_among_1200();
	for (unsigned i = 0; i < 2; i++)
		pretend_marks_since_the_start(S->h.tsm[i], S->h.mem[i]);
	(void)entries_to_sweep(S, 2);
	CHECK_INT_EQ(old_values(S), 1203);
	(void)entries_to_sweep(S, 1);
	CHECK_INT_EQ(old_values(S), 600);
}

static void a_drop_amid_a_sweep_gets_a_pass_of_its_own(void)
{
	txm_pin(1, false);
	put_many(2, 'T', 600);
	put(1, 'T', "a", "old");
	txm_pin(2, false);
	put_many(2, 'T', 600);
	txm_pin(3, false);
	put(1, 'T', "a", "new");
	CHECK_OK(txm_pin_command(S, TSM_PIN_DROP, 2, 0));
	CHECK_OK(txm_pin_command(S, TSM_PIN_SWEEP, 0, 0));
	CHECK_OK(txm_pin_command(S, TSM_PIN_DROP, 3, 0));
	txm_settle(S);
	CHECK_INT_EQ(old_values(S), 0);
}

/* ---- against a model ---- */

struct state {
	uint64_t id;
	char values[KEYS][12]; /* no value comes twice */
};

static struct state states[PINS + 1], *const live = &states[PINS];
static uint64_t seed;
static unsigned serial;

static uint64_t pick(uint64_t n)
{
	return splitmix64(&seed) % n;
}

static struct slice key_at(uint64_t i) /* ascending */
{
	const char name[] = {(char)('a' + i), '\0'};

	return txm_key(TXM_FROM + (uint32_t)i / 6, i % 6 < 3 ? FS_KIND_BLOCK : 'T', name);
}

static void write_one(void)
{
	uint64_t i = pick(KEYS);
	char *value = live->values[i];

	snprintf(value, sizeof(live->values[i]), "%u", ++serial);
	if (pick(5) < 2)
		*value = '\0';
	txm.mark = txm.sequence;
	CHECK_OK(txm_put(S, key_at(i), *value ? value : NULL));
}

static void compare_two(void)
{
	const struct state *have = &states[pick(PINS + 1)], *want = &states[pick(PINS)];
	struct tsm_query q = {.have = have->id, .want = want->id, .effort = 1u << pick(16)};
	char text[4096] = "";

	q.page_bytes = (uint32_t)pick(4) * 20;
	for (uint64_t i = 0; i < KEYS; i++)
		if (strcmp(have->values[i], want->values[i]) != 0)
			add_text(text, key_at(i), *want->values[i], slice_str(want->values[i]));
	CHECK_OK(query(S, q, have != live && pick(8) == 0 ? write_one : NULL));
	CHECK_STR_EQ(got.text, text);
}

static bool check_needed(void *ctx, struct slice key, uint64_t written, uint64_t until,
			 bool is_undated, size_t bytes)
{
	(void)key;
	(void)is_undated;
	(void)bytes;
	CHECK_TRUE(txn__pins_see(ctx, written, until));
	return true;
}

static void do_something(void)
{
	struct state *p = &states[pick(PINS)];
	uint64_t what = pick(20);

	if (what < 9) {
		write_one();
	} else if (what < 11) {
		txm_settle(S);
		CHECK_OK(txn__history_scan(S->h.tsm[0], (struct slice){0}, (struct slice){0},
					   check_needed, S->h.tsm[0]));
	} else if (what == 11) {
		txh_restart(&S->h);
	} else if (p->id) {
		CHECK_OK(txm_pin_command(S, TSM_PIN_DROP, p->id, 0));
		CHECK_OK(txm_pin_command(T, TSM_PIN_DROP, p->id, 0));
		*p = (struct state){.id = TSM_STATE_EMPTY};
	} else {
		*p = *live;
		p->id = ++serial;
		txm_pin(p->id, true);
	}
	compare_two();
}

static void changes_and_sweeps_are_exact_through_upgrades_and_moves(void)
{
	live->id = TSM_STATE_LIVE;
	for (unsigned round = 0; round < 150; round++) {
		txm.groups[1].h.marks = round > 2;
		txm.groups[2].h.marks = round > 5;
		txm_begin();
		for (unsigned step = 0; step < 5; step++) {
			CHECK_OK(txm_read_page());
			for (uint64_t n = pick(20); n > 0; n--)
				do_something();
			CHECK_OK(txm_tell(TSM_MOVE_IMPORT));
		}
		txm_give();
		txm_finish();
		txm_turn_round();
	}
}

#define TEST(fn) CHECK_TEST_WITH(setup, txm_teardown, fn)
static const struct check_test tests[] = {
	TEST(a_move_hides_no_change),
	TEST(a_place_that_changed_only_before_and_after_is_not_read),
	TEST(a_full_mark_loses_no_period),
	TEST(old_blocks_are_looked_up_only_after_a_restart),
	TEST(a_row_of_new_blocks_needs_few_lookups),
	TEST(a_row_of_new_blocks_omits_old_deleted_and_later_ones),
	TEST(a_page_that_names_much_data_is_not_withheld),
	TEST(pins_from_before_the_upgrade_need_no_marks),
	TEST(the_live_state_waits_for_a_prepared_writer),
	TEST(a_page_leaves_out_skipped_kinds_and_long_values),
	TEST(no_failed_read_of_the_store_gives_a_short_page),
	TEST(names_are_those_of_the_pin_and_the_inodes),
	TEST(a_digest_depends_on_keys_values_and_salt_alone),
	TEST(a_digest_goes_on_behind_many_newer_keys),
	TEST(a_sweep_skips_older_and_newer_history),
	TEST(drops_that_come_together_skip_the_history_between_them),
	TEST(a_stray_entry_frees_no_record_twice),
	TEST(the_index_follows_a_move),
	TEST(a_pin_from_before_the_index_is_swept),
	TEST(a_value_that_the_index_lacks_goes_with_the_oldest_pin),
	TEST(a_drop_amid_a_sweep_gets_a_pass_of_its_own),
	TEST(changes_and_sweeps_are_exact_through_upgrades_and_moves),
};

CHECK_MAIN(tests)
