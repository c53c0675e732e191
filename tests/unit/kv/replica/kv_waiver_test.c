/* Waivers at the leaders of coordinator and participant (docs/internals/leases.md). */
#include "base/err.h"
#include "kv/waiver.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_lessor_fixture.h"
#include "tests/lib/txn_hand.h"

static struct {
	unsigned count;
	uint64_t client, sequence;
	struct kv_waiver waiver;
} passed; /* on to other groups; the last one */

static void on_txn(uint32_t to_group, struct slice message)
{
	if (!kv_waiver_message_decode(message, &passed.client, &passed.sequence, &passed.waiver))
		return;
	CHECK_U64_EQ(to_group, passed.waiver.group);
	passed.count++;
}

static void setup(void)
{
	memset(&passed, 0, sizeof(passed));
	klf_open(1, 100);
	klf.group.on_txn = on_txn;
	CHECK_TRUE(klf_done(klf_write(PLAIN, "5I=a 5Dx=b")));
	klf_hold(ANN, "5I");
}

static struct kv_waiver waiver_of(enum klf_who who)
{
	const struct kv_news *n = &klf.holders[who].last;

	return (struct kv_waiver){KRF_GROUP, n->tenure, n->number};
}

static void arrives(uint64_t client, uint64_t sequence, struct kv_waiver w)
{
	struct buf b = BUF_INIT;

	kv_waiver_message_encode(&b, client, sequence, &w);
	kv_replica_txn(klf.leader->replica, buf_slice(&b));
	buf_release(&b);
}

/* A PREPARE of ANN waits for @who, and only for that one; PLAIN: for nobody. */
static void check_prepare_waits_for(enum klf_who who)
{
	uint64_t slot = kv_apply_applied(klf.leader->apply);

	klf_prepare(ANN, "5I=c");
	CHECK_STR_EQ(klf_told(ANN), who == ANN ? "5I?" : "");
	CHECK_STR_EQ(klf_told(BOB), who == BOB ? "5I?" : "");
	if (who != PLAIN) {
		CHECK_U64_EQ(kv_apply_applied(klf.leader->apply), slot);
		klf_call(who, KV_LEASED_ACK);
	}
	CHECK_U64_EQ(kv_apply_applied(klf.leader->apply), slot + 1);
}

static void the_sender_is_spared_and_learns_the_new_value(void)
{
	arrives(ANN, KLF_PREPARED, waiver_of(ANN));
	check_prepare_waits_for(PLAIN);
	CHECK_STR_EQ(klf_ask(ANN, "5I"), "5I?");
	klf_commit(ANN);
	CHECK_STR_EQ(klf_told(ANN), "5I=c 5I=c"); /* decided, and carried out */
}

static void other_holders_are_recalled(void)
{
	klf_hold(BOB, "5I");
	arrives(ANN, KLF_PREPARED, waiver_of(ANN));
	check_prepare_waits_for(BOB);
}

static void rule_12_news_before_the_waivers_arrival_is_recalled(void)
{
	struct kv_waiver w = waiver_of(ANN);

	klf_hold(ANN, "5I");
	arrives(ANN, KLF_PREPARED, w);
	check_prepare_waits_for(ANN);
}

static void rule_12_news_between_waiver_and_prepare_is_recalled(void)
{
	arrives(ANN, KLF_PREPARED, waiver_of(ANN));
	klf_hold(ANN, "5I");
	check_prepare_waits_for(ANN);
}

static void rule_19_a_waiver_counts_for_its_tenure(void)
{
	struct kv_waiver w[4] = {waiver_of(ANN), waiver_of(ANN), waiver_of(ANN), waiver_of(ANN)};

	w[0].tenure.ballot--;
	w[1].tenure.holder++;
	w[2].seen++; /* no such news yet */
	w[3].group++;
	for (unsigned i = 0; i < 4; i++)
		arrives(ANN, KLF_PREPARED, w[i]);
	check_prepare_waits_for(ANN);
}

static void rule_20_a_waiver_counts_for_its_sequence(void)
{
	for (uint64_t i = 1; i <= 64; i++)
		arrives(ANN, KLF_PREPARED - i, waiver_of(ANN));
	check_prepare_waits_for(ANN);
}

/* The holder had another session then. */
static void rule_20_a_waiver_counts_for_its_session(void)
{
	struct kv_leased q = {.op = KV_LEASED_RENEW, .client = 99};
	struct kv_caller c = {.conn = ANN, .call = ++klf.group.last_call, .type = KV_LEASED};
	struct buf body = BUF_INIT;

	kv_leased_encode(&body, &q);
	kv_replica_leased(klf.leader->replica, &c, buf_slice(&body),
			  &(struct kv_time){.mono_ns = klf.group.now_ns});
	buf_release(&body);
	arrives(99, KLF_PREPARED, waiver_of(ANN));
	klf_call(ANN, KV_LEASED_RENEW);
	check_prepare_waits_for(ANN);
}

static void nobody_waives_for_another_session(void)
{
	klf_hold(BOB, "5I");
	arrives(ANN, KLF_PREPARED, waiver_of(ANN));
	arrives(ANN, KLF_PREPARED, waiver_of(BOB));
	check_prepare_waits_for(BOB);
}

static void the_coordinator_passes_waivers_on(void)
{
	struct buf list = BUF_INIT;

	kv_waiver_encode(&list, &(struct kv_waiver){KRF_GROUP, {1, 1}, 1});
	kv_waiver_encode(&list, &(struct kv_waiver){7, {8, 9}, 10});
	kv_waiver_encode(&list, &(struct kv_waiver){GROUPS_MAX, {1, 1}, 1});
	klf.waivers = buf_slice(&list);
	CHECK_TRUE(klf_done(klf_write(ANN, "5I=c")));
	CHECK_U64_EQ(passed.count, 1);
	CHECK_U64_EQ(passed.client, ANN);
	CHECK_U64_EQ(passed.sequence, klf.group.sequence);
	CHECK_U64_EQ(passed.waiver.group, 7);
	CHECK_INT_EQ(kv_tenure_cmp(passed.waiver.tenure, (struct kv_tenure){8, 9}), 0);
	CHECK_U64_EQ(passed.waiver.seen, 10);

	buf_reset(&list);
	for (uint32_t group = 2; group < 200; group++)
		kv_waiver_encode(&list, &(struct kv_waiver){.group = group});
	klf.waivers = buf_slice(&list);
	CHECK_TRUE(klf_done(klf_write(ANN, "5I=d")));
	CHECK_U64_EQ(passed.count, TXN_GROUPS_MAX); /* the first, and one for each participant */
	buf_release(&list);
}

static void no_state_machine_accepts_the_message_and_no_part_of_it_counts(void)
{
	struct kv_waiver w = waiver_of(ANN);
	struct buf b = BUF_INIT;
	struct message m;

	kv_waiver_message_encode(&b, ANN, KLF_PREPARED, &w);
	CHECK_ERR(txn__message_decode(buf_slice(&b), &m), ERR_PROTO);
	for (size_t len = 0; len < b.len; len++)
		kv_replica_txn(klf.leader->replica, slice_of(b.data, len));
	enc_u64(&b, 0);
	kv_replica_txn(klf.leader->replica, buf_slice(&b));
	buf_release(&b);
	check_prepare_waits_for(ANN);
}

#define T(name) CHECK_TEST_WITH(setup, klf_close, name)
static const struct check_test tests[] = {
	T(the_sender_is_spared_and_learns_the_new_value),
	T(other_holders_are_recalled),
	T(rule_12_news_before_the_waivers_arrival_is_recalled),
	T(rule_12_news_between_waiver_and_prepare_is_recalled),
	T(rule_19_a_waiver_counts_for_its_tenure),
	T(rule_20_a_waiver_counts_for_its_sequence),
	T(rule_20_a_waiver_counts_for_its_session),
	T(nobody_waives_for_another_session),
	T(the_coordinator_passes_waivers_on),
	T(no_state_machine_accepts_the_message_and_no_part_of_it_counts),
};
CHECK_MAIN(tests)
