/* Claims at a leader: leases and keepers. Only object 9 lies in the claimed place. */
#include "tests/lib/kv_lessor_fixture.h"
#include "tests/lib/txn_hand.h"

static const struct txn_claim claim = {.place = TXN_PLACES - 1, .session = 50, .sequence = 1};

static struct kv_time now(void)
{
	return (struct kv_time){klf.group.now_ns, klf.group.now_ns + 1000 * NS_PER_S};
}

static void setup(void)
{
	struct paxos_epoch next = {
		.number = 2, .members = {1}, .member_count = 1, .founder = 1, .level = KV_LEVEL};

	klf_open(1, 1000);
	kv_replica_change(klf.leader->replica, &next, (struct kv_time[]){now()});
	klf_pass(NS_PER_S);
	CHECK_TRUE(klf_done(klf_write(PLAIN, "5I=a 9I=b")));
}

static uint64_t send_command(struct buf *command)
{
	uint64_t call = krf_exec_bytes(&klf.group, 1, buf_slice(command));

	buf_release(command);
	klf_pass(0);
	return call;
}

static uint64_t send_claim(void)
{
	struct buf b = BUF_INIT;

	tsm_command_claim(&b, &claim, 0);
	return send_command(&b);
}

static uint64_t send_batch(void)
{
	struct txn_part part = {.group = KRF_GROUP};
	struct tsm_request q = {claim.session, 2, .home = lease_key("9I"), .parts = &part,
				.part_count = 1};
	struct buf b = BUF_INIT;
	struct txn_mini m;

	lease_mini(&m, "9I=c");
	m.claimant = claim.session;
	part.body = txh_part(&m);
	tsm_request_encode(&q, &b);
	buf_release(&part.body);
	txn_mini_release(&m);
	return send_command(&b);
}

static void a_claim_recalls_and_bars_only_its_place(void)
{
	uint64_t call;

	klf_hold(ANN, "5I 9I");
	call = send_claim();
	CHECK_STR_EQ(klf_told(ANN), "9?");
	CHECK_STR_EQ(klf_ask(BOB, "5I 9I"), "5I=a");
	CHECK_FALSE(klf_done(call));
	klf_call(ANN, KV_LEASED_ACK);
	CHECK_TRUE(klf_done(call));
	CHECK_TRUE(klf_done(send_batch()));
	CHECK_STR_EQ(klf_told(ANN), "");
}

static void a_batch_waits_for_no_keeper(void)
{
	struct kv_caller keeper = {.conn = 77, .call = ++klf.group.last_call, .type = KV_KEEP};
	struct buf body = BUF_INIT;

	CHECK_TRUE(klf_done(send_claim()));
	kv_watch_request_encode(&body, &(struct kv_watch_request){0, NS_PER_S, lease_key("9I")});
	kv_replica_watch(klf.leader->replica, &keeper, buf_slice(&body), (struct kv_time[]){now()});
	buf_release(&body);
	klf_pass(0);
	CHECK_TRUE(klf_done(send_batch()));
	CHECK_FALSE(klf_done(keeper.call));
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, klf_close, a_claim_recalls_and_bars_only_its_place),
	CHECK_TEST_WITH(setup, klf_close, a_batch_waits_for_no_keeper),
};

CHECK_MAIN(tests)
