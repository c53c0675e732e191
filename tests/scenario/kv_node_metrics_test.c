/* The metrics of a transaction in doubt. */
#include <signal.h>
#include <stdlib.h>

#include "tests/lib/check.h"
#include "tests/lib/kv_fixture.h"

static bool returned;

/* At the leader of group 1; -1 if there is no such sample. */
static double value_of(struct kvf *k, const char *sample)
{
	struct buf text = BUF_INIT;
	const char *at;
	double value;

	CHECK_OK(kvf_call(k, k->layout.groups[1].members[0], KV_OBSERVE, slice_str("metrics"),
			  KVF_DEADLINE_NS, &text, NULL));
	buf_add_u8(&text, 0);
	at = strstr((const char *)text.data, sample);
	value = at ? strtod(at + strlen(sample), NULL) : -1;
	buf_release(&text);
	return value;
}

static void write_both(void *arg)
{
	struct txn_mini m;
	struct txn_result r;
	uint8_t keys[2][64];

	txn_mini_init(&m);
	txn_result_init(&r);
	for (unsigned i = 0; i < 2; i++)
		txn_put(&m, kvf_key(arg, i + 1, "k", keys[i]), slice_str("v"));
	(void)kvf_exec(arg, &m, &r); /* its retry may meet a node without the group */
	returned = true;
	txn_result_release(&r);
	txn_mini_release(&m);
}

static bool doubts(struct kvf *k, void *ctx)
{
	(void)ctx;
	return value_of(k, "paxfs_transaction_doubt_seconds{group=\"1\"}") > 0.6;
}

static bool knows(struct kvf *k, void *ctx)
{
	(void)ctx;
	return returned && value_of(k, "paxfs_transaction_doubt_seconds{group=\"1\"}") == 0;
}

static void doubt_story(struct kvf *k)
{
	uint32_t participant;
	uint64_t start;

	CHECK_OK(kvf_init(k, 2, 1));
	for (unsigned g = 0; g <= 2; g++)
		k->leader[g] = kvf_leader(k, g);
	CHECK_OK(kvf_open_client(k));
	participant = kvf_leader(k, 2);
	CHECK_TRUE(participant != kvf_leader(k, 1));
	kvf_signal(k, participant, SIGSTOP);
	start = env_mono_ns(loop_env(k->loop));
	CHECK_OK(fiber_start(loop_fibers(k->loop), write_both, k));
	CHECK_TRUE(kvf_wait(k, doubts, NULL));
	CHECK_TRUE(env_mono_ns(loop_env(k->loop)) - start > 600 * NS_PER_MS);
	CHECK_INT_EQ(value_of(k, "paxfs_transactions_in_doubt{group=\"1\"}"), 1);
	kvf_signal(k, participant, SIGCONT);
	CHECK_TRUE(kvf_wait(k, knows, NULL));
	CHECK_INT_EQ(value_of(k, "paxfs_transactions_in_doubt{group=\"1\"}"), 0);
}

static void a_frozen_participant_leaves_one_in_doubt(void)
{
	static struct kvf f;

	kvf_open(&f, 3, NULL);
	kvf_run(&f, doubt_story);
	kvf_close(&f);
}

static const struct check_test tests[] = {CHECK_TEST(a_frozen_participant_leaves_one_in_doubt)};

CHECK_MAIN(tests)
