/* The rules of kv/replica/RESERVATIONS.md. Caller, token and session N have ticket N. */
#include "base/err.h"
#include "kv/replica/reservations.h"
#include "tests/lib/check.h"

#define INODE(n) slice_of("\0\5\0\5\0\0\0\0\0" n "I", TXN_KEY_HEAD)

constexpr int WAITS = 1;
constexpr uint64_t WRITER = 9;

static struct reservations *table;
static struct reservations_time now;
static int answers[WRITER + 1];
static uint64_t last_slot;

static void answer(void *ctx, const struct kv_caller *c, int err)
{
	(void)ctx;
	answers[c->call] = err;
}

static uint64_t last_write(void *ctx, struct slice key, enum kv_reserve_mode mode)
{
	(void)ctx, (void)key, (void)mode;
	return last_slot;
}

static void setup(void)
{
	table = reservations_new(&(struct reservations_io){answer, last_write, NULL});
	now = (struct reservations_time){NS_PER_S, KV_TICKET_MIN, 0};
	last_slot = 0;
}

static void teardown(void)
{
	reservations_free(table, ERR_NOT_LEADER);
}

static void pass_ms(uint64_t ms)
{
	now.mono_ns += ms * NS_PER_MS;
	(void)reservations_examine(table, now);
}

static int call_with(uint64_t who, enum kv_reserve_op op, struct kv_reserve_key key)
{
	answers[who] = WAITS;
	reservations_call(table, &(struct kv_caller){.call = who},
			  &(struct kv_reserve_call){op, who, KV_TICKET_MIN + who, who, .key = key},
			  now);
	pass_ms(0);
	return answers[who];
}

static int call(uint64_t who, enum kv_reserve_op op)
{
	return call_with(who, op, (struct kv_reserve_key){0});
}

static int reserve(uint64_t who, struct slice inode)
{
	return call_with(who, KV_RESERVE_KEY,
			 (struct kv_reserve_key){inode, KV_RESERVE_FILE, true, false});
}

static bool delays_field(uint64_t age, struct slice inode, uint16_t offset)
{
	const struct txn_mut u = {.kind = TXN_TOUCH, .key = inode, .field = {offset, 8}};

	answers[WRITER] = WAITS;
	return reservations_delay(table, &(struct tsm_writer){WRITER, age, &u, 1},
				  &(struct kv_caller){.call = WRITER}, now);
}

/* An age of 1 comes from a clock that is far behind. */
static bool delays_write(struct slice inode)
{
	return delays_field(1, inode, FS_INODE_MTIME_AT);
}

static void only_writes_of_reserved_fields_wait(void)
{
	CHECK_OK(reserve(2, INODE("a")));
	CHECK_TRUE(!delays_write(INODE("b")));
	CHECK_TRUE(!delays_field(1, INODE("a"), FS_INODE_MTIME_AT - 8)); /* the access time */
	CHECK_TRUE(!delays_field(KV_TICKET_MIN + 2, INODE("a"), FS_INODE_MTIME_AT));
	CHECK_TRUE(delays_write(INODE("a")));
	CHECK_OK(call(2, KV_RESERVE_RELEASE));
	CHECK_ERR(answers[WRITER], ERR_BUSY);
	CHECK_TRUE(!delays_write(INODE("a")));
}

static void a_waiting_write_goes_before_later_holders(void)
{
	CHECK_OK(reserve(1, INODE("a")));
	CHECK_TRUE(delays_write(INODE("a")));
	CHECK_INT_EQ(reserve(5, INODE("a")), WAITS);
	CHECK_OK(call(1, KV_RESERVE_RELEASE));
	CHECK_INT_EQ(answers[5], WAITS);
	CHECK_TRUE(!delays_write(INODE("a")));
	last_slot = 7;
	pass_ms(0);
	CHECK_INT_EQ(answers[5], WAITS);
	now.applied = 7;
	pass_ms(0);
	CHECK_OK(answers[5]);
}

static void the_older_holder_ends_a_cycle(void)
{
	CHECK_OK(reserve(1, INODE("a")));
	CHECK_OK(reserve(2, INODE("b")));
	CHECK_INT_EQ(reserve(1, INODE("b")), WAITS);
	CHECK_TRUE(!delays_field(KV_TICKET_MIN + 2, INODE("b"), FS_INODE_MTIME_AT));
	CHECK_INT_EQ(reserve(2, INODE("a")), WAITS);
	pass_ms(500);
	CHECK_OK(reserve(1, INODE("b")));
	CHECK_INT_EQ(reserve(2, INODE("a")), WAITS);
}

static void a_silent_holder_ends_within_a_second(void)
{
	CHECK_OK(reserve(1, INODE("a")));
	pass_ms(700);
	CHECK_TRUE(delays_write(INODE("a")));
	pass_ms(100);
	CHECK_TRUE(!delays_write(INODE("a")));
}

static void a_living_holder_ends_when_others_have_waited_for_30_s(void)
{
	CHECK_OK(reserve(1, INODE("a")));
	for (unsigned tenths = 0; tenths < 700; tenths++) {
		CHECK_OK(call(1, KV_RESERVE_RENEW));
		CHECK_TRUE(tenths != 5 ||
			   delays_field(2, INODE("a"), FS_INODE_MTIME_AT)); /* it gives up */
		CHECK_TRUE(tenths < 400 || delays_write(INODE("a")));
		pass_ms(100);
	}
	CHECK_TRUE(!delays_write(INODE("a")));
	CHECK_ERR(call(1, KV_RESERVE_RENEW), ERR_CANCELED);
	CHECK_ERR(reserve(1, INODE("b")), ERR_CANCELED);
}

static void a_tenant_has_a_limit_of_its_own(void)
{
	uint8_t key[TXN_KEY_HEAD] = {[KEY_KIND_AT] = FS_KIND_INODE};
	const struct kv_reserve_call q = {KV_RESERVE_KEY, 1, KV_TICKET_MIN,
					  .key = {slice_of(key, sizeof(key))}};

	for (uint32_t i = 0; i <= KV_TENANT_RESERVATIONS_MAX; i++) {
		memcpy(key + 2, &i, sizeof(i));
		reservations_call(table, &(struct kv_caller){.call = 1, .tenant = true, .pass = 4},
				  &q, now);
		pass_ms(0);
		CHECK_ERR(answers[1], i < KV_TENANT_RESERVATIONS_MAX ? 0 : ERR_LIMIT);
	}
	CHECK_OK(reserve(2, INODE("a")));
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)
static const struct check_test tests[] = {
	T(only_writes_of_reserved_fields_wait),
	T(a_waiting_write_goes_before_later_holders),
	T(the_older_holder_ends_a_cycle),
	T(a_silent_holder_ends_within_a_second),
	T(a_living_holder_ends_when_others_have_waited_for_30_s),
	T(a_tenant_has_a_limit_of_its_own),
};
CHECK_MAIN(tests)
