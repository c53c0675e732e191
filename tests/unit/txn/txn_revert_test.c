/* TXN_REVERT gives a key of a standby back the value that the newest pin sees. */
#include "base/bytes.h"
#include "base/volume_id.h"
#include "tests/lib/txn_movers.h"

#define S txm.source

static const char kinds[] = {FS_KIND_BLOCK, FS_KIND_XATTR};

static struct slice key(char kind, const char *name) /* in a volume */
{
	struct slice k = txm_key(TXM_FROM, kind, name);

	be64_put((uint8_t *)k.p + 2, be64_get(k.p + 2) | (uint64_t)VOLUME_FIRST << VOLUME_SHIFT);
	CHECK(volume_of_key(k) == VOLUME_FIRST);
	return k;
}

static void put(const char *name, const char *value) /* of each kind */
{
	for (size_t i = 0; i < sizeof(kinds); i++)
		CHECK_OK(txm_put(S, key(kinds[i], name), value));
}

static int revert(const char *name)
{
	for (size_t i = 0; i < sizeof(kinds); i++)
		txn_revert(&txm.m, key(kinds[i], name));
	return txm_apply(S, txm_request(S, 0, false));
}

static void check(uint64_t pin, const char *name, const char *want)
{
	for (size_t i = 0; i < sizeof(kinds); i++)
		txm_check_value(S, pin, key(kinds[i], name), want);
}

static void seal(uint64_t generation, enum tsm_seal_mode mode, uint64_t writer)
{
	CHECK_OK(txm_pin_command(S, TSM_PIN_SEAL, generation * TSM_SEAL_MODES + mode, writer));
}

static void check_live(const char *name, const char *want) /* it ends the standby */
{
	seal(9, TSM_SEAL_NONE, 0);
	check(0, name, want);
}

static void setup(void)
{
	txm_setup();
	S->h.marks = S->h.counts = true;
	seal(1, TSM_SEAL_ALL, TXM_CLIENT);
	put("a", "old");
	txm_pin(1, false);
}

static bool add_record(void *out, struct slice k, struct slice value)
{
	enc_bytes(out, k);
	enc_bytes(out, value);
	return true;
}

/* Keys with their versions, history, its index, the pins' sums, and the volumes' counters. */
static struct buf contents(void)
{
	static const struct {
		enum txn_table table;
		const char *from, *to;
	} parts[] = {{TXN_TABLE_DATA, "", ""},	  {TXN_TABLE_HISTORY, "", ""},
		     {TXN_TABLE_COPIES, "", ""},  {TXN_TABLE_STATE, "th", "ti"},
		     {TXN_TABLE_STATE, "tp", "tq"}, {TXN_TABLE_STATE, "u", "v"},
		     {TXN_TABLE_STATE, "x", "y"}};
	struct txn_store *s = txn_mem_store(S->h.mem[0]);
	struct buf all = BUF_INIT;

	for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++)
		CHECK_OK(s->scan(s, parts[i].table, slice_str(parts[i].from), slice_str(parts[i].to),
				 add_record, &all));
	return all;
}

static void check_contents(struct buf want) /* releases @want */
{
	struct buf have = contents();

	CHECK_TRUE(slice_eq(buf_slice(&have), buf_slice(&want)));
	buf_release(&have);
	buf_release(&want);
}

static void no_trace_stays_of_a_deletion_or_overwrite(void)
{
	static const char *const changes[][2] = {
		{NULL, NULL}, {"longer", "x"}, {NULL, "again"}, {"longer", NULL}};

	put("a", "newer");
	txm_pin(2, false);
	for (size_t i = 0; i < sizeof(changes) / sizeof(changes[0]); i++) {
		struct buf before = contents();

		put("a", changes[i][0]);
		put("a", changes[i][1]);
		CHECK_OK(revert("a"));
		CHECK_OK(revert("a"));
		check_contents(before);
	}
	check(1, "a", "old");
	check_live("a", "newer");
}

static void what_the_newest_pin_lacks_stays_as_it_is(void)
{
	struct buf before;

	put("a", NULL);
	txm_pin(2, false);
	put("b", "created");
	before = contents();
	CHECK_OK(revert("a"));
	CHECK_OK(revert("b"));
	check_contents(before);
}

static void the_records_of_a_dropped_pin_mask_no_later_one(void)
{
	put("a", "second");
	txm_pin(2, false);
	put("a", "third");
	txm_pin(3, false);
	put("a", NULL);
	CHECK_OK(txm_pin_command(S, TSM_PIN_DROP, 2, 0));
	CHECK_OK(txm_pin_command(S, TSM_PIN_DROP, 3, 0));
	CHECK_OK(revert("a"));
	CHECK_U64_EQ(S->h.tsm[0]->pins.bytes + S->h.tsm[0]->pins.hidden, 0);
	put("a", "fourth");
	check(1, "a", "old");
	txm_settle(S);
	check_live("a", "fourth");
}

static void it_works_while_space_is_short(void)
{
	struct buf command = BUF_INIT;

	put("a", "new");
	tsm_command_pin(&command, &(struct tsm_pin_command){.op = TSM_PIN_SHORT});
	txh_add(&S->h, &command);
	CHECK_OK(revert("a"));
	check_live("a", "old");
}

static void only_the_writer_of_a_standby_reverts(void)
{
	put("a", "new");
	seal(2, TSM_SEAL_ALL, TXM_CLIENT + 9);
	CHECK_ERR(revert("a"), ERR_READ_ONLY);
	seal(3, TSM_SEAL_NONE, 0);
	CHECK_OK(revert("a"));
	check_live("a", "new");
}

static void a_prepared_revert_outlasts_a_restart(void)
{
	put("a", NULL);
	seal(2, TSM_SEAL_ALL, TXM_CLIENT + 1);
	for (size_t i = 0; i < sizeof(kinds); i++)
		txn_revert(&txm.m, key(kinds[i], "a"));
	CHECK_OK(txm_prepare(S, 50));
	txh_restart(&S->h);
	txm_commit(S, 50);
	check_live("a", "old");
}

/* An older leader may log it, and older replicas cannot decode it. */
static void below_its_level_it_is_malformed(void)
{
	put("a", "new");
	S->h.bars_reverts = true;
	CHECK_ERR(revert("a"), ERR_PROTO);
	check_live("a", "new");
}

#define TEST(fn) CHECK_TEST_WITH(setup, txm_teardown, fn)
static const struct check_test tests[] = {
	TEST(no_trace_stays_of_a_deletion_or_overwrite),
	TEST(what_the_newest_pin_lacks_stays_as_it_is),
	TEST(the_records_of_a_dropped_pin_mask_no_later_one),
	TEST(it_works_while_space_is_short),
	TEST(only_the_writer_of_a_standby_reverts),
	TEST(a_prepared_revert_outlasts_a_restart),
	TEST(below_its_level_it_is_malformed),
};

CHECK_MAIN(tests)
