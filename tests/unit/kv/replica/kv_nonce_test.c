/* A leader whose connections change may run from an old image of its memory. It begins a new reign. */
#include "kv/features.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_replica_fixture.h"

static struct krf f;

static struct kv_time now(void)
{
	return (struct kv_time){f.now_ns, f.now_ns + 1000 * NS_PER_S};
}

static struct paxos_status status_of(uint32_t id)
{
	struct paxos_status s;

	kv_replica_status(f.members[id].replica, f.now_ns, &s);
	return s;
}

static void setup(void)
{
	const struct paxos_epoch e = {.number = 2,
				      .members = {1, 2, 3},
				      .member_count = 3,
				      .founder = 1,
				      .level = KV_LEVEL_HISTORIES};
	struct kv_time t;

	krf_open(&f, 3);
	CHECK_U64_EQ(krf_elect(&f), 1);
	t = now();
	kv_replica_change(f.members[1].replica, &e, &t);
	krf_pass(&f, NS_PER_S);
	CHECK_U64_EQ(krf_elect(&f), 1);
}

static void teardown(void)
{
	krf_close(&f);
}

static void link_to(uint32_t id, bool up)
{
	struct kv_time t = now();

	kv_replica_peer(f.members[1].replica, id, up, &t);
}

static void cut_off(uint32_t id, bool cut)
{
	f.members[id].cut = cut;
	link_to(id, !cut);
}

static void put(void)
{
	uint64_t call = krf_put(&f, 1, "key", "value");

	krf_pass(&f, 100 * NS_PER_MS);
	CHECK_OK(krf_answer(&f, call, NULL));
}

/* Node 2 claims one entry more than the image has, in the same reign. */
static void one_lost_entry_shows(void)
{
	struct paxos_message m = {PAXOS_COMPARE, .group = KRF_GROUP, .from = 2, .to = 1, .epoch = 2};
	struct kv_time t;

	m.reign = (struct paxos_reign){.slot = status_of(2).commit, .id = status_of(2).history};
	m.commit = m.reign.slot + 1;
	cut_off(2, true);
	put();
	t = now();
	CHECK_U64_EQ(kv_replica_message(f.members[1].replica, &m, &t), PAXOS_DIFFERS);
	cut_off(2, false); /* in truth it only lags */
	CHECK_TRUE(krf_equal(&f));
}

static void a_flapping_peer_costs_no_nonce_until_it_answers(void)
{
	uint64_t reign;

	cut_off(2, true);
	link_to(2, true);
	put();
	reign = status_of(1).history;
	link_to(2, false);
	link_to(2, true);
	put();
	CHECK_U64_EQ(status_of(1).history, reign);
	cut_off(2, false);
	CHECK_TRUE(krf_equal(&f));
	CHECK_TRUE(status_of(1).history != reign);
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)

static const struct check_test tests[] = {
	T(one_lost_entry_shows),
	T(a_flapping_peer_costs_no_nonce_until_it_answers),
};
CHECK_MAIN(tests)
