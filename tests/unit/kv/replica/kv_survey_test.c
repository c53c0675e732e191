/* The facts that the apply side finds for wishes. */
#include "base/err.h"
#include "kv/replica/apply_survey.h"
#include "tests/lib/lease_text.h"
#include "tests/lib/txn_hand.h"

static struct txh h;
static struct buf facts;
static uint8_t filler[KV_LEASE_VALUE_MAX + 1];

static void execute(struct txn_mini *m)
{
	struct buf command =
		txh_request(&(struct txh_request){.client = 1, .sequence = h.slot + 1}, m);

	txh_apply(&h, &command);
	txn_mini_release(m);
}

static void prepare(const char *words)
{
	struct txn_mini m;
	struct buf command;

	lease_mini(&m, words);
	command = txh_prepare(txn_id_of(2, 1), 1, 0, false, &m);
	txh_apply(&h, &command);
	txn_mini_release(&m);
}

static void setup(void)
{
	struct txn_mini m;

	txh_open(&h);
	lease_mini(&m, "5I=a 5Da=@6 5Db=@7 5Dc=@9 5Xa=@6 6I=b");
	execute(&m);
}

static void teardown(void)
{
	buf_release(&facts);
	txh_close(&h);
}

static const char *survey(const char *wishes, bool of_client)
{
	buf_reset(&facts);
	apply_survey(h.tsm[0], txn_mem_store(h.mem[0]), lease_wishes(wishes), of_client, &facts);
	return lease_facts_text(buf_slice(&facts));
}

static void names_bring_their_inodes_to_clients(void)
{
	CHECK_STR_EQ(survey("5Da 5Dz 5Xa", true), "5Da=@6 6I=b 5Dz- 5Xa=@6");
	CHECK_STR_EQ(survey("5D..5E", true), "5D..5E 5Da=@6 6I=b 5Db=@7 5Dc=@9");
	CHECK_STR_EQ(survey("5Da", false), "5Da=@6");
}

static void a_listing_may_leave_inodes_out(void)
{
	struct kv_wish w = {lease_key("5D"), lease_key("5E"), .limit = 9, .inodes = 1};
	struct buf wishes = BUF_INIT;
	struct txn_mini m;

	lease_mini(&m, "7I=c");
	execute(&m);
	kv_wish_encode(&wishes, &w);
	CHECK_TRUE(slice_has_prefix(buf_slice(&wishes), lease_wishes("5D..5E/9")));
	buf_add_slice(&wishes, lease_wishes("5Db"));
	apply_survey(h.tsm[0], txn_mem_store(h.mem[0]), buf_slice(&wishes), true, &facts);
	CHECK_STR_EQ(lease_facts_text(buf_slice(&facts)),
		     "5D..5E 5Da=@6 6I=b 5Db=@7 5Dc=@9 5Db=@7 7I=c");
	buf_release(&wishes);
}

static void a_range_ends_before_the_first_key_that_it_lacks(void)
{
	CHECK_STR_EQ(survey("5Db..5E/1", true), "5Db..5Dc 5Db=@7");
	CHECK_STR_EQ(survey("5Db..5E/2", true), "5Db..5E 5Db=@7 5Dc=@9");
}

static void only_locks_for_writing_hide_keys(void)
{
	prepare("5I 6I=c 5X..5Y-");
	CHECK_STR_EQ(survey("5I 5Da 6I 5Xz 5Xb..5Xc", true), "5I=a 5Da=@6 6I? 5Xz?");
}

static void keys_of_others_and_failed_reads_are_unknown(void)
{
	CHECK_STR_EQ(survey("9I 9D..9E", true), "9I?");
	txn_mem_fail_nth(h.mem[0], 1, ERR_IO);
	CHECK_STR_EQ(survey("5I 6I", true), "5I? 6I=b");
	txn_mem_fail_nth(h.mem[0], 1, ERR_IO);
	CHECK_STR_EQ(survey("5D..5E", true), "");
}

static void a_large_value_is_unknown_in_its_range(void)
{
	struct txn_mini m;

	txn_mini_init(&m);
	txn_put(&m, lease_key("5Xb"), slice_of(filler, sizeof(filler)));
	execute(&m);
	CHECK_STR_EQ(survey("5X..5Y", true), "5X..5Y 5Xa=@6 5Xb?");
}

static void the_facts_of_a_read_are_bounded(void)
{
	struct txn_mini m;

	txn_mini_init(&m);
	for (unsigned i = 0; i < 200; i++) {
		char word[] = {'4', 'X', (char)('a' + i / 20), (char)('a' + i % 20), 0};

		txn_put(&m, lease_key(word), slice_of(filler, KV_LEASE_VALUE_MAX));
	}
	execute(&m);
	CHECK_CONTAINS(survey("4X..4Y 4X..4Y", true), "4X..4X");
	CHECK_TRUE(facts.len > 500000 && facts.len < 540000);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, names_bring_their_inodes_to_clients),
	CHECK_TEST_WITH(setup, teardown, a_listing_may_leave_inodes_out),
	CHECK_TEST_WITH(setup, teardown, a_range_ends_before_the_first_key_that_it_lacks),
	CHECK_TEST_WITH(setup, teardown, only_locks_for_writing_hide_keys),
	CHECK_TEST_WITH(setup, teardown, keys_of_others_and_failed_reads_are_unknown),
	CHECK_TEST_WITH(setup, teardown, a_large_value_is_unknown_in_its_range),
	CHECK_TEST_WITH(setup, teardown, the_facts_of_a_read_are_bounded),
};
CHECK_MAIN(tests)
