/* Figures in, account out. A segment has 100 bytes here, so the margin has 300. */
#include "kv/space/space.h"
#include "tests/lib/check.h"

#define ROWS(table) (sizeof(table) / sizeof((table)[0]))

static struct space_ledger ledger;
static struct space_figures figures;
static struct space_orders orders;
static struct kv_account account;

static void setup(void)
{
	ledger = (struct space_ledger){.segment = 100};
}

static void audit(void *arg)
{
	(void)arg;
	space_audit_account(&ledger, &figures, &account);
}

static void look(struct space_figures f, uint32_t sharers, uint64_t second)
{
	figures = f;
	figures.now_ns = second * NS_PER_S;
	figures.reserve = 400;
	figures.log_size = f.log_size ? f.log_size : 200;
	figures.log_max = 3200;
	account = (struct kv_account){.known = true, .sharers = sharers, .leaders = 1};
	orders = space_plan(&ledger, &figures, &account);
	space_settle(&ledger, &figures, &account);
	audit(NULL);
}

static void figures_give_accounts(void)
{
	static const struct {
		const char *name;
		struct space_figures in;
		uint64_t writable, spare, budget;
		bool exhausted;
	} rows[] = {
		{"large", {.free = 100000}, 96700, 50000, 3200, false},
		{"a sixteenth for the log", {.free = 15800}, 14700, 7900, 1000, false},
		{"small", {.free = 2000}, 1400, 1000, 500, false},
		{"unflushed", {.free = 2000, .pending = 200}, 1200, 900, 500, false},
		{"only a flush tells", {.free = 2000, .pending = 800}, 600, 1000, 500, false},
		{"reserve", {.free = 2000, .reserve_missing = 200}, 1200, 900, 500, false},
		{"prepared", {.free = 2000, .prepared = 200}, 1200, 1000, 500, false},
		{"fetching", {.free = 2000, .fetching = 200}, 1200, 1000, 500, false},
		{"merging", {.free = 2000, .merging = 200}, 1200, 1000, 500, false},
		{"cells", {.free = 2000, .retains_cells = true}, 1275, 1000, 500, false},
		{"pinned cells", {.free = 15800, .pinned = 900}, 15200, 7900, 1000, false},
		{"a grown log", {.free = 2000, .log_size = 900}, 1700, 1000, 900, false},
		{"full", {.free = 600}, 0, 300, 500, false},
		{"at the floor", {.free = 100}, 0, 50, 200, false},
		{"below the floor", {.free = 99}, 0, 299, 200, true},
		{"overdrawn", {.reserve_missing = 400}, 0, 0, 200, true},
		{"a flush waits", {.free = 2000, .starved = true}, 1400, 2200, 500, true},
		{"refuses entries", {.free = 2000, .refuses = true}, 1400, 2200, 500, true},
		{"behind", {.free = 700, .lacks = true}, 100, 350, 500, false},
		{"behind and full", {.free = 699, .lacks = true}, 99, 899, 500, true},
	};

	for (size_t i = 0; i < ROWS(rows); i++) {
		setup();
		look(rows[i].in, 1, 1);
		if (account.writable != rows[i].writable || account.spare != rows[i].spare ||
		    ledger.budget != rows[i].budget || account.exhausted != rows[i].exhausted)
			CHECK_FAIL("%s: writable %d, spare %d, budget %d, exhausted %d",
				   rows[i].name, (int)account.writable, (int)account.spare,
				   (int)ledger.budget, account.exhausted);
	}
}

static void the_node_gets_its_orders(void)
{
	look((struct space_figures){.free = 100000}, 1, 1);
	CHECK_FALSE(orders.paces_log || orders.flush || orders.wants_garbage);
	CHECK_U64_EQ(orders.log_limit, 100100);
	look((struct space_figures){.free = 6000, .pending = 800}, 3, 1);
	CHECK_TRUE(orders.paces_log && orders.flush && account.freeing);
	CHECK_U64_EQ(orders.log_limit, 500);
	CHECK_U64_EQ(orders.promise, 6000 - 600);
	ledger.unfit_ns = NS_PER_S;
	look(figures, 3, 2);
	CHECK_U64_EQ(orders.promise, 6000);
}

static void exhaustion_ends_with_space_or_time(void)
{
	static const struct {
		uint64_t second, free;
		bool exhausted;
	} steps[] = {{1, 99, true}, {2, 199, true},  {3, 200, false}, {4, 100, false},
		     {5, 99, true}, {14, 100, true}, {15, 100, false}};

	for (size_t i = 0; i < ROWS(steps); i++) {
		look((struct space_figures){.free = steps[i].free}, 1, steps[i].second);
		CHECK_INT_EQ(account.exhausted, steps[i].exhausted);
	}
}

static void entries_and_states_fit_to_the_byte(void)
{
	look((struct space_figures){.free = 2000, .prepared = 10, .fetching = 20}, 1, 1);
	for (uint64_t over = 0; over <= 1; over++) {
		CHECK_INT_EQ(space_takes(&ledger, 1890 + over, false), !over);
		CHECK_INT_EQ(space_takes(&ledger, 2200 + over, true), !over);
		CHECK_INT_EQ(space_fits(&ledger, true, true, 1420 + over), !over);
		CHECK_INT_EQ(space_fits(&ledger, false, true, 1955 + over), !over);
		CHECK_INT_EQ(space_fits_on_loan(&ledger, 2180 + over), !over);
	}
}

static void only_a_shrunk_group_on_a_full_disk_borrows(void)
{
	static const struct {
		uint64_t free, offered;
		bool lends;
	} rows[] = {{0, 749, true}, {0, 750, false}, {24, 26, true},
		    {25, 26, false}, {49, 25, true}, {50, 25, false}};

	for (size_t i = 0; i < ROWS(rows); i++) {
		look((struct space_figures){.free = rows[i].free}, 1, 1);
		CHECK_INT_EQ(space_lends(&ledger, 1000, rows[i].offered), rows[i].lends);
	}
}

static void the_audit_finds_wrong_accounts(void)
{
	static const struct {
		uint64_t *figure, wrong;
	} rows[] = {{&account.intake, UINT64_MAX},
		    {&account.writable, 1401},
		    {&figures.prepared, 1},
		    {&account.spare, 2001},
		    {&ledger.budget, 100}};

	for (size_t i = 0; i < ROWS(rows); i++) {
		look((struct space_figures){.free = 2000}, 1, 1);
		*rows[i].figure = rows[i].wrong;
		CHECK_ABORTS(audit, NULL);
	}
	look(figures, 1, 1);
	account.exhausted = true;
	CHECK_ABORTS(audit, NULL);
}

static uint64_t look_at_two(uint64_t data_free, struct space_block_figures b)
{
	look((struct space_figures){.free = data_free}, 1, 1);
	b.data_share = data_free;
	return space_add_blocks(&ledger, &b, &account);
}

static void two_disks_give_one_account(void)
{
	static const struct {
		uint64_t data_free;
		struct space_block_figures in;
		uint64_t writable, garbage, growth;
		bool data_limits, freeing;
	} rows[] = {
		{25600, {.share = 900100, .dropped = 7}, 899800, 7, 450000, false, false},
		{25599, {.share = 900100, .dropped = 7}, 23899, 0, 450000, true, false},
		{2000, {.share = 1300, .dropped = 900}, 1000, 400, 600, true, false},
		{2000, {.share = 1300, .pending = 30, .fetching = 200}, 770, 0, 600, false, false},
		{25600, {.share = 300}, 0, 0, 100, false, false},
		{25600, {.free_cells = 500}, 200, 0, 0, false, false},
		{25600, {.dropped = 500, .unflushed = 500}, 0, 500, 0, false, true},
		{25600, {.share = 400, .pending = 100}, 0, 0, 150, false, true},
	};

	for (size_t i = 0; i < ROWS(rows); i++) {
		CHECK_U64_EQ(look_at_two(rows[i].data_free, rows[i].in), rows[i].growth);
		CHECK_U64_EQ(account.writable, rows[i].writable);
		CHECK_U64_EQ(account.garbage, rows[i].garbage);
		CHECK_INT_EQ(ledger.blocks.data_limits, rows[i].data_limits);
		CHECK_INT_EQ(account.freeing, rows[i].freeing);
		CHECK_TRUE(!account.exhausted);
	}
}

static void a_state_may_be_larger_than_the_first_disk(void)
{
	const struct space_block_figures large = {.share = 90000, .data_total = 800, .fetching = 40000};

	(void)look_at_two(700, large);
	CHECK_TRUE(space_fits(&ledger, true, true, 49750) && !space_fits(&ledger, true, true, 49751));
	CHECK_TRUE(space_fits(&ledger, false, true, 49900) && !space_fits(&ledger, false, true, 49901));
	CHECK_TRUE(space_fits(&ledger, false, false, 500) && !space_fits(&ledger, false, false, 501));
	(void)look_at_two(699, large);
	CHECK_TRUE(!space_fits(&ledger, true, false, 0) && space_fits(&ledger, false, false, 0));
	(void)look_at_two(199, large);
	CHECK_TRUE(!space_fits(&ledger, false, false, 0));
	(void)look_at_two(2000, (struct space_block_figures){0});
	CHECK_TRUE(!space_fits(&ledger, true, true, 1000) && space_fits(&ledger, false, true, 1000));
}

static const struct check_test tests[] = {
	CHECK_TEST(figures_give_accounts),
	CHECK_TEST(only_a_shrunk_group_on_a_full_disk_borrows),
	CHECK_TEST_WITH(setup, NULL, the_node_gets_its_orders),
	CHECK_TEST_WITH(setup, NULL, exhaustion_ends_with_space_or_time),
	CHECK_TEST_WITH(setup, NULL, entries_and_states_fit_to_the_byte),
	CHECK_TEST_WITH(setup, NULL, two_disks_give_one_account),
	CHECK_TEST_WITH(setup, NULL, a_state_may_be_larger_than_the_first_disk),
	CHECK_TEST_WITH(setup, NULL, the_audit_finds_wrong_accounts),
};
CHECK_MAIN(tests)
