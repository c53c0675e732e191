/* KV_READ_STALE: a replica answers only with a value that was current within the bound. */
#include <stdio.h>

#include "base/err.h"
#include "base/random.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_replica_fixture.h"
#include "txn/machine/tsm_internal.h"

#define BOUND_NS NS_PER_S
#define FRESH_NS (300 * NS_PER_MS) /* enough for a proof */
#define MEMBERS	 3u
#define ROUNDS	 400u

static struct krf f;
static uint32_t leader, follower;
static bool slow[MEMBERS + 1]; /* messages to it wait in `delayed` */
static STAILQ_HEAD(, krf_packet) delayed;

static struct kv_time now(void)
{
	return (struct kv_time){f.now_ns, f.now_ns};
}

static bool divert(struct krf_packet *p)
{
	if (!slow[p->to])
		return false;
	STAILQ_INSERT_TAIL(&delayed, p, link);
	return true;
}

/* The delayed messages arrive, and nothing else happens. */
static void catch_up(uint32_t id)
{
	slow[id] = false;
	STAILQ_CONCAT(&delayed, &f.net);
	STAILQ_CONCAT(&f.net, &delayed);
	krf_pass(&f, 0);
}

static void put(const char *value)
{
	uint64_t call = krf_put(&f, krf_elect(&f), "k", value);

	krf_pass(&f, NS_PER_MS);
	CHECK_OK(krf_answer(&f, call, NULL));
}

/* The value's first byte, or an error. */
static int get(uint32_t id, uint64_t bound_ns)
{
	uint64_t call = krf_get_stale(&f, id, "k", bound_ns);
	struct buf value = BUF_INIT;
	int err;

	while (krf_answer(&f, call, NULL) == 1 && krf_run_job(&f, id))
		continue;
	err = krf_answer(&f, call, &value);
	if (!err && value.len)
		err = value.data[0];
	buf_release(&value);
	return err;
}

static void setup(void)
{
	STAILQ_INIT(&delayed);
	memset(slow, 0, sizeof(slow));
	krf_open(&f, MEMBERS);
	f.divert = divert;
	f.others = true;
	leader = krf_elect(&f);
	follower = leader % MEMBERS + 1;
	put("a");
	krf_pass(&f, FRESH_NS);
}

static void teardown(void)
{
	STAILQ_CONCAT(&f.net, &delayed);
	krf_close(&f);
}

static void all_answer_in_an_idle_group(void)
{
	krf_pass(&f, 10 * BOUND_NS);
	for (uint32_t id = 1; id <= MEMBERS; id++)
		CHECK_INT_EQ(get(id, 150 * NS_PER_MS), 'a');
	CHECK_INT_EQ(get(follower, 1), ERR_NOT_LEADER);
}

static void without_a_leader_they_answer_until_the_bound(void)
{
	for (uint32_t id = 1; id <= MEMBERS; id++)
		f.members[id].cut = true;
	for (unsigned ms = 0; ms < 700; ms++) {
		uint64_t calls[] = {krf_get_stale(&f, leader, "k", BOUND_NS),
				    krf_get_stale(&f, follower, "k", BOUND_NS)};

		f.members[leader].hold_jobs = f.members[follower].hold_jobs = true;
		krf_pass(&f, NS_PER_MS); /* roles change meanwhile */
		f.members[leader].hold_jobs = f.members[follower].hold_jobs = false;
		krf_settle(&f);
		CHECK_OK(krf_answer(&f, calls[0], NULL));
		CHECK_OK(krf_answer(&f, calls[1], NULL));
	}
	CHECK_TRUE(!kv_replica_serving(f.members[leader].replica));
	krf_pass(&f, 200 * NS_PER_MS); /* with the margin for slow clocks, the bound is over */
	CHECK_INT_EQ(get(follower, BOUND_NS), ERR_NOT_LEADER);
	krf_pass(&f, 250 * NS_PER_MS); /* the leader had its lease so much longer */
	CHECK_INT_EQ(get(leader, BOUND_NS), ERR_NOT_LEADER);
}

static void delayed_heartbeats_prove_nothing(void)
{
	slow[follower] = true;
	f.members[follower].running = false; /* frozen */
	krf_pass(&f, FRESH_NS);
	f.members[follower].cut = true;
	f.divert = NULL;
	put("b");
	krf_pass(&f, 2 * BOUND_NS);
	f.members[follower].running = true;
	f.members[follower].cut = false;
	catch_up(follower);
	CHECK_INT_EQ(get(follower, BOUND_NS), ERR_NOT_LEADER);
	krf_pass(&f, BOUND_NS);
	CHECK_INT_EQ(get(follower, BOUND_NS), 'b');
}

static void a_deposed_leader_proves_nothing(void)
{
	struct kv_time t;

	f.members[leader].running = false; /* frozen */
	put("b");
	krf_pass(&f, 2 * BOUND_NS);
	f.members[leader].running = true;
	t = now();
	kv_replica_peer(f.members[leader].replica, follower, true, &t);
	CHECK_TRUE(kv_replica_serving(f.members[leader].replica));
	CHECK_INT_EQ(get(leader, BOUND_NS), ERR_NOT_LEADER);
}

/* It has a lease, but does not know yet that "b" is chosen. */
static void a_new_leader_proves_nothing_before_it_serves(void)
{
	struct paxos_status s = {0};

	put("b");
	krf_stop(&f, leader);
	while (s.role != PAXOS_LEADER) {
		krf_pass(&f, KRF_HOP_NS / 2);
		kv_replica_status(f.members[follower].replica, f.now_ns, &s);
	}
	f.members[follower].hold_log = f.members[follower % MEMBERS + 1].hold_log = true;
	krf_pass(&f, 2 * BOUND_NS);
	CHECK_INT_EQ(get(follower, BOUND_NS), ERR_NOT_LEADER);
	CHECK_INT_EQ(get(follower % MEMBERS + 1, BOUND_NS), ERR_NOT_LEADER);
}

static void a_follower_that_lags_does_not_answer(void)
{
	f.members[follower].brimful = true; /* it hears heartbeats, but takes no entries */
	put("b");
	krf_pass(&f, 2 * BOUND_NS);
	CHECK_INT_EQ(get(follower, BOUND_NS), ERR_NOT_LEADER);
	CHECK_INT_EQ(get(follower, 3 * BOUND_NS), 'a');
}

static void a_restart_forgets_the_proof(void)
{
	slow[follower] = true;
	krf_pass(&f, FRESH_NS);
	krf_stop(&f, follower);
	krf_start(&f, follower);
	catch_up(follower);
	CHECK_INT_EQ(get(follower, 100 * BOUND_NS), ERR_NOT_LEADER);
}

static int route(void *ctx, struct slice key, struct slice to, uint32_t *group)
{
	(void)ctx;
	(void)key;
	(void)to;
	*group = KRF_GROUP;
	return 0;
}

static void a_prepared_write_is_left_to_the_leader(void)
{
	struct message prepare = {.kind = MSG_PREPARE, .from = 2, .id = txn_id_of(9, 1)};
	struct txn_part parts[TXN_GROUPS_MAX];
	struct buf b = BUF_INIT;
	struct txn_mini m;
	uint8_t k[64];
	uint32_t n = 0;

	txn_mini_init(&m);
	txn_put(&m, krf_key("k", k), slice_str("b"));
	CHECK_OK(txn_split(&m, route, NULL, parts, &n));
	prepare.body = buf_slice(&parts[0].body);
	txn__enc_message(&b, &prepare);
	kv_replica_txn(f.members[leader].replica, buf_slice(&b));
	krf_pass(&f, 2 * BOUND_NS);
	CHECK_INT_EQ(get(follower, BOUND_NS), ERR_NOT_LEADER);
	buf_release(&b);
	txn_parts_release(parts, n);
	txn_mini_release(&m);
}

static void damaged_retired_and_halted_replicas_do_not_answer(void)
{
	struct kv_time t = now();
	uint32_t third = follower % MEMBERS + 1;

	kv_replica_damaged(f.members[follower].replica, "planted", &t);
	CHECK_TRUE(get(follower, BOUND_NS) < 0);
	kv_replica_retire(f.members[third].replica, &t);
	CHECK_INT_EQ(get(third, BOUND_NS), ERR_NOT_LEADER);
	kv_replica_halt(f.members[leader].replica, 2, &t);
	CHECK_INT_EQ(get(leader, BOUND_NS), ERR_NOT_LEADER);
}

/* ---- under random faults ---- */

static void toggle_fault(uint64_t *rng)
{
	uint32_t id = 1 + splitmix64(rng) % MEMBERS;
	struct krf_member *m = &f.members[id];
	bool on = splitmix64(rng) % 4 == 0;

	switch (splitmix64(rng) % 6) {
	case 0:
		m->cut = on;
		break;
	case 1:
		m->hold_jobs = on;
		break;
	case 2:
		m->hold_log = on;
		break;
	case 3:
		m->brimful = on;
		break;
	case 4:
		m->running = !on; /* frozen */
		break;
	default:
		if (on)
			slow[id] = true;
		else
			catch_up(id);
	}
}

/* Round r writes the key "r". What was acknowledged longer ago than the bound must be there. */
static void run_faults(uint64_t rng, unsigned *answers, unsigned *refusals)
{
	static uint64_t acked_ns[ROUNDS];
	char key[16];

	for (unsigned r = 0; r < ROUNDS; r++) {
		uint64_t bound_ns = (20 + splitmix64(&rng) % 500) * NS_PER_MS, call = 0;
		uint32_t id = 1 + splitmix64(&rng) % MEMBERS;
		unsigned due = r;

		toggle_fault(&rng);
		while (due > 0 && (!acked_ns[due - 1] || acked_ns[due - 1] + bound_ns > f.now_ns))
			due--;
		if (due > 0 && f.members[id].running) {
			snprintf(key, sizeof(key), "%u", due - 1);
			call = krf_get_stale(&f, id, key, bound_ns);
			krf_settle(&f);
			CHECK_TRUE(krf_answer(&f, call, NULL) != ERR_NOT_FOUND);
			*answers += krf_answer(&f, call, NULL) == 0 && id != krf_serving(&f);
			*refusals += krf_answer(&f, call, NULL) == ERR_NOT_LEADER;
		}
		snprintf(key, sizeof(key), "%u", r);
		call = krf_serving(&f) ? krf_put(&f, krf_serving(&f), key, "v") : 0;
		krf_pass(&f, NS_PER_MS);
		acked_ns[r] = call && krf_answer(&f, call, NULL) == 0 ? f.now_ns : 0;
		krf_pass(&f, splitmix64(&rng) % (60 * NS_PER_MS));
	}
	for (uint32_t id = 1; id <= MEMBERS; id++)
		f.members[id].running = true;
}

static void the_bound_holds_under_random_faults(void)
{
	unsigned answers = 0, refusals = 0;

	for (uint64_t seed = 1; seed <= 40; seed++) {
		setup();
		run_faults(seed, &answers, &refusals);
		teardown();
	}
	CHECK_TRUE(answers > 200);
	CHECK_TRUE(refusals > 200);
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)

static const struct check_test tests[] = {
	T(all_answer_in_an_idle_group),
	T(without_a_leader_they_answer_until_the_bound),
	T(delayed_heartbeats_prove_nothing),
	T(a_deposed_leader_proves_nothing),
	T(a_new_leader_proves_nothing_before_it_serves),
	T(a_follower_that_lags_does_not_answer),
	T(a_restart_forgets_the_proof),
	T(a_prepared_write_is_left_to_the_leader),
	T(damaged_retired_and_halted_replicas_do_not_answer),
	CHECK_TEST(the_bound_holds_under_random_faults),
};

CHECK_MAIN(tests)
