/* How credentials share a group's waiting calls. Each has the connection of its own number. */
#include "base/err.h"
#include "kv/feed_wire.h"
#include "kv/replica/call_pool.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_replica_fixture.h"

enum credential { GREEDY = 11, MODEST, TRUSTED, READER }; /* the first two are tenants */
enum pool { WATCHES, FEED, POOLS };

constexpr uint32_t HALF = KV_WATCHES_MAX / 2;
constexpr int WAITS = 1; /* as krf_answer says it */

static struct krf f;

static void setup(void)
{
	krf_open(&f, 1);
	(void)krf_elect(&f);
}

static void teardown(void)
{
	krf_close(&f);
}

static uint64_t send_body(enum credential who, struct buf *body)
{
	struct kv_caller c = {who, ++f.last_call, KV_WATCH, .tenant = who <= MODEST, .pass = who};

	kv_replica_watch(f.members[1].replica, &c, buf_slice(body),
			 &(struct kv_time){f.now_ns, f.now_ns});
	buf_release(body);
	return c.call;
}

/* Returns the call. It has news once "a" is written, or if it knows another @leader than 1. */
static uint64_t send_call(enum credential who, enum pool pool, uint32_t leader)
{
	struct kv_feed_request follow = {KV_FEED_FOLLOW, f.last_call + 1, .leader = leader};
	struct kv_watch_request watch = {.wait_ns = 10 * NS_PER_S};
	struct buf body = BUF_INIT;
	uint8_t key[64];

	watch.key = krf_key("a", key);
	if (pool == FEED)
		kv_feed_request_encode(&body, &follow);
	else
		kv_watch_request_encode(&body, &watch);
	return send_body(who, &body);
}

static int answer(uint64_t call)
{
	const struct krf_answer *a;

	krf_settle(&f);
	STAILQ_FOREACH(a, &f.members[1].answers, link)
		if (a->caller.call == call)
			return a->err;
	return WAITS;
}

static int ask(enum credential who, enum pool pool)
{
	return answer(send_call(who, pool, 1));
}

/* Returns the first call. */
static uint64_t take_seats(enum credential who, enum pool pool, uint32_t count)
{
	uint64_t first = f.last_call + 1;

	for (uint32_t i = 0; i < count; i++)
		(void)send_call(who, pool, 1);
	CHECK_INT_EQ(answer(f.last_call), WAITS);
	return first;
}

static void tenants_leave_half_to_others(void)
{
	for (enum pool pool = 0; pool < POOLS; pool++) {
		uint64_t first = take_seats(GREEDY, pool, HALF);

		CHECK_ERR(ask(GREEDY, pool), ERR_BUSY);
		CHECK_INT_EQ(ask(TRUSTED, pool), WAITS);
		CHECK_INT_EQ(answer(first), WAITS);
		kv_replica_forget(f.members[1].replica, GREEDY);
		CHECK_INT_EQ(ask(GREEDY, pool), WAITS);
		kv_replica_forget(f.members[1].replica, GREEDY);
	}
}

static void a_tenant_takes_from_the_tenant_that_has_most(void)
{
	for (enum pool pool = 0; pool < POOLS; pool++) {
		uint64_t trusted = take_seats(TRUSTED, pool, HALF);
		uint64_t greedy = take_seats(GREEDY, pool, HALF);

		CHECK_INT_EQ(ask(MODEST, pool), WAITS);
		CHECK_INT_EQ(ask(MODEST, pool), WAITS);
		CHECK_ERR(answer(greedy), ERR_BUSY);
		CHECK_ERR(answer(greedy + 1), ERR_BUSY);
		CHECK_INT_EQ(answer(greedy + 2), WAITS);
		CHECK_INT_EQ(answer(trusted), WAITS);
		CHECK_ERR(ask(GREEDY, pool), ERR_BUSY);
	}
}

static void no_credential_shuts_the_others_out(void)
{
	for (enum pool pool = 0; pool < POOLS; pool++) {
		uint64_t modest = take_seats(MODEST, pool, 3);
		uint64_t reader = take_seats(READER, pool, KV_WATCHES_MAX - 3);

		CHECK_INT_EQ(ask(TRUSTED, pool), WAITS);
		CHECK_INT_EQ(ask(GREEDY, pool), WAITS);
		CHECK_ERR(answer(reader + 1), ERR_BUSY);
		CHECK_INT_EQ(answer(modest), WAITS);
	}
}

static void no_seat_goes_back_and_forth(void)
{
	(void)take_seats(READER, WATCHES, HALF);
	(void)take_seats(TRUSTED, WATCHES, HALF - 1);
	(void)take_seats(MODEST, WATCHES, 1);
	CHECK_ERR(ask(TRUSTED, WATCHES), ERR_BUSY);
	CHECK_ERR(ask(READER, WATCHES), ERR_BUSY);
}

/* The pool stays full, because the other watches are for another key. */
static void a_call_without_a_seat_gets_the_news(void)
{
	uint8_t key[64];

	for (uint32_t i = 0; i < HALF; i++) {
		struct kv_watch_request q = {.key = krf_key("b", key), .wait_ns = 10 * NS_PER_S};
		struct buf body = BUF_INIT;

		kv_watch_request_encode(&body, &q);
		(void)send_body(GREEDY, &body);
	}
	CHECK_ERR(ask(GREEDY, WATCHES), ERR_BUSY);
	CHECK_OK(answer(krf_put(&f, 1, "a", "new")));
	CHECK_OK(ask(GREEDY, WATCHES));
	(void)take_seats(GREEDY, FEED, HALF);
	CHECK_OK(answer(send_call(GREEDY, FEED, 2)));
}

static void visits_are_limited_for_each_credential(void)
{
	(void)take_seats(GREEDY, WATCHES, HALF / 2);
	(void)take_seats(MODEST, WATCHES, HALF / 2);
	for (uint32_t i = 0; i < POOL_VISITS_MAX; i++)
		(void)send_call(GREEDY, WATCHES, 1);
	CHECK_INT_EQ(krf_answer(&f, f.last_call, NULL), WAITS);
	CHECK_ERR(krf_answer(&f, send_call(GREEDY, WATCHES, 1), NULL), ERR_BUSY);
	CHECK_INT_EQ(krf_answer(&f, send_call(MODEST, WATCHES, 1), NULL), WAITS);
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)

static const struct check_test tests[] = {
	T(tenants_leave_half_to_others),	T(a_tenant_takes_from_the_tenant_that_has_most),
	T(no_credential_shuts_the_others_out),	T(no_seat_goes_back_and_forth),
	T(a_call_without_a_seat_gets_the_news), T(visits_are_limited_for_each_credential),
};
CHECK_MAIN(tests)
