/* A read from a copy has the result that the state machine gives. */
#include "base/bytes.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/random.h"
#include "tests/lib/txn_hand.h"

#define NAMES 8u

static struct txh h;
static struct txn_mini m;
static struct txn_result got, want;
static struct txf_key names[NAMES + 1];
static struct buf value;
static uint64_t seed = 1;
static unsigned looks, lacking; /* the view lacks what the look of that number asks for */

static bool view_get(struct txn_view *v, struct slice key, struct slice referrer,
		     struct txn_value *out)
{
	(void)v;
	*out = (struct txn_value){.status = ERR_ELSEWHERE};
	buf_reset(&value);
	mem_fail_pause(true);
	if (referrer.len == 0 || be16_get(referrer.p) == be16_get(key.p))
		out->status = txn_mem_record(h.mem[0], key, &value, &out->version, NULL);
	mem_fail_pause(false);
	out->value = buf_slice(&value);
	return ++looks != lacking;
}

static bool view_scan(struct txn_view *v, struct slice from, struct slice to, txn_view_fn *fn,
		      void *ctx)
{
	for (unsigned i = 0; i < NAMES; i++) {
		struct slice key = txf_slice(&names[i]);
		struct txn_value item;

		if (slice_cmp(key, from) < 0 || slice_cmp(key, to) >= 0)
			continue;
		if (!view_get(v, key, (struct slice){0}, &item))
			return false;
		if (item.status == 0 && !fn(ctx, key, &item))
			break;
	}
	return true;
}

static struct txn_view view = {.get = view_get, .scan = view_scan};

/* Of four names, one is absent, one has its inode here, one in another group, and one has none. */
static void setup(void)
{
	struct buf command;

	txh_open(&h);
	txn_mini_init(&m);
	txn_result_init(&got);
	txn_result_init(&want);
	for (unsigned i = 0; i <= NAMES; i++) {
		struct txf_key inode = txf_key(i % 4 == 2, 10 + i, 'I', "");
		uint8_t number[8] = {0};

		names[i] = txf_key(0, 5, 'D', (char[]){(char)('a' + i), 0});
		le64_put(number, be64_get(inode.bytes + 2));
		if (i % 4 != 0)
			txn_put(&m, txf_slice(&names[i]), slice_of(number, 8));
		if (i % 4 == 1)
			txn_put(&m, txf_slice(&inode), txf_slice(&names[i]));
	}
	command = txh_request(&(struct txh_request){.client = 1, .sequence = 1}, &m);
	txh_apply(&h, &command);
	CHECK_OK(txh_reply(&h, 1, 1));
	txn_mini_reset(&m);
	lacking = 0;
}

static void teardown(void)
{
	txn_result_release(&got);
	txn_result_release(&want);
	txn_mini_release(&m);
	buf_release(&value);
	txh_close(&h);
}

static void add_any_read(void)
{
	unsigned first = splitmix64(&seed) % NAMES, limit = splitmix64(&seed) % 4;
	struct slice from = txf_slice(&names[first]);
	struct slice to = txf_slice(&names[first + 1 + splitmix64(&seed) % (NAMES - first)]);

	switch (splitmix64(&seed) % 4) {
	case 0:
		txn_get_ref(&m, txn_get(&m, from), 0, 'I', (struct slice){0});
		break;
	case 1:
		txn_scan(&m, from, to, limit);
		break;
	case 2:
		txn_scan_keys(&m, from, to, limit);
		break;
	default:
		txn_scan_ref(&m, from, to, limit, 0, 'I', (struct slice){0});
	}
}

static void ask_the_machine(void)
{
	struct tsm_output out;
	struct buf part;

	txn_mini_reset(&m);
	for (unsigned i = 0; i < 3; i++)
		add_any_read();
	part = txh_part(&m);
	tsm_read(h.tsm[0], 1, buf_slice(&part), h.now_ns);
	buf_release(&part);
	CHECK_TRUE(tsm_output_next(h.tsm[0], &out));
	txn_result_prepare(&want, &m);
	CHECK_OK(txn_result_merge(&want, out.bytes));
}

static void check_value(const struct txn_value *a, const struct txn_value *b)
{
	CHECK_ERR(a->status, b->status);
	CHECK_U64_EQ(a->version, b->version);
	CHECK_SLICE_EQ(a->value, b->value);
}

static void check_results(void)
{
	CHECK_ERR(got.status, want.status);
	CHECK_U64_EQ(got.read_count, m.read_count);
	for (uint32_t i = 0; i < m.read_count; i++) {
		const struct txn_read_result *a = &got.reads[i], *b = &want.reads[i];

		check_value(&a->value, &b->value);
		CHECK_INT_EQ(a->more, b->more);
		CHECK_U64_EQ(a->item_count, b->item_count);
		for (uint32_t j = 0; j < a->item_count; j++) {
			CHECK_SLICE_EQ(a->items[j].key, b->items[j].key);
			CHECK_U64_EQ(a->items[j].version, b->items[j].version);
			CHECK_SLICE_EQ(a->items[j].value, b->items[j].value);
			check_value(&a->items[j].ref, &b->items[j].ref);
		}
	}
}

static void a_view_answers_as_the_machine_or_not_at_all(void)
{
	for (unsigned i = 0; i < 300; i++) {
		ask_the_machine();
		looks = 0;
		CHECK_TRUE(txn_view_read(&view, &m, &got));
		check_results();
		for (lacking = looks; lacking > 0; lacking--) {
			looks = 0;
			CHECK_FALSE(txn_view_read(&view, &m, &got));
		}
	}
}

static void a_failed_allocation_gives_no_wrong_answer(void)
{
	for (unsigned i = 0; i < 20; i++) {
		bool failed = true;

		ask_the_machine();
		for (unsigned long n = 1; failed; n++) {
			bool known;

			mem_fail_nth(n);
			known = txn_view_read(&view, &m, &got);
			failed = mem_fail_left() == 0;
			mem_fail_nth(0);
			CHECK_TRUE(known || failed);
			if (known)
				check_results();
		}
	}
}

static void the_rest_is_left_to_the_store(void)
{
	struct slice key = txf_slice(&names[1]), none = {0};

	txn_if_exists(&m, key);
	CHECK_FALSE(txn_view_read(&view, &m, &got));
	txn_mini_reset(&m);
	txn_delete(&m, key);
	CHECK_FALSE(txn_view_read(&view, &m, &got));
	txn_mini_reset(&m);
	txn_get_ref(&m, txn_get(&m, key), 1, 'I', none); /* beyond the value */
	CHECK_FALSE(txn_view_read(&view, &m, &got));
	txn_mini_reset(&m);
	txn_get_ref(&m, txn_get_ref(&m, txn_get(&m, key), 0, 'I', none), 0, 'I', none);
	CHECK_FALSE(txn_view_read(&view, &m, &got));
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, a_view_answers_as_the_machine_or_not_at_all),
	CHECK_TEST_WITH(setup, teardown, a_failed_allocation_gives_no_wrong_answer),
	CHECK_TEST_WITH(setup, teardown, the_rest_is_left_to_the_store),
};
CHECK_MAIN(tests)
