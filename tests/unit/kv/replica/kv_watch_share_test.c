/* The share that tenants get of a group's waiting calls. */
#include "base/err.h"
#include "kv/feed_wire.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_replica_fixture.h"

#define TENANT	3u /* connections */
#define TRUSTED 4u

static struct krf f;

static void setup(void)
{
	krf_open(&f, 1);
}

static void teardown(void)
{
	krf_close(&f);
}

/* Sends a watch, or a call of the feed. Returns whether it waits; otherwise it has got ERR_BUSY. */
static bool parks(uint64_t conn, bool at_feed)
{
	struct kv_caller c = {conn, ++f.last_call, KV_WATCH, .tenant = conn == TENANT};
	struct kv_feed_request follow = {.op = KV_FEED_FOLLOW, .subscriber = c.call, .leader = 1};
	struct kv_watch_request watch = {.wait_ns = NS_PER_S};
	struct buf body = BUF_INIT;
	uint8_t key[64];
	int answer;

	watch.key = krf_key("a", key);
	if (at_feed)
		kv_feed_request_encode(&body, &follow);
	else
		kv_watch_request_encode(&body, &watch);
	kv_replica_watch(f.members[1].replica, &c, buf_slice(&body),
			 &(struct kv_time){f.now_ns, f.now_ns});
	buf_release(&body);
	answer = krf_answer(&f, c.call, NULL);
	CHECK_TRUE(answer == 1 || answer == ERR_BUSY);
	return answer == 1;
}

static void tenants_leave_half_to_others(void)
{
	(void)krf_elect(&f);
	for (int at_feed = 0; at_feed < 2; at_feed++) {
		for (uint32_t i = 0; i < KV_WATCHES_MAX / 2; i++)
			CHECK_TRUE(parks(TENANT, at_feed));
		CHECK_FALSE(parks(TENANT, at_feed));
		CHECK_TRUE(parks(TRUSTED, at_feed));
		kv_replica_forget(f.members[1].replica, TENANT);
		CHECK_TRUE(parks(TENANT, at_feed));
	}
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, tenants_leave_half_to_others),
};
CHECK_MAIN(tests)
