/* Real nodes answer probes, and weigh single places. */
#include "base/err.h"
#include "kv/places.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"

#define VALUE_SIZE 3000ull
#define VALUES	   20u
#define LAST_PLACE (TXN_PLACES - 1)

static uint64_t weight_of(struct kv_client *c, uint16_t place)
{
	uint64_t bytes = UINT64_MAX;

	CHECK_OK(kv_client_weigh(c, place, &bytes));
	return bytes;
}

static int ask_node(struct kvf *f, uint32_t node, uint8_t high)
{
	const uint8_t body[KV_WEIGHT_REQUEST_SIZE] = {KV_WEIGHT_TAG, high};
	struct buf request = BUF_INIT, reply = BUF_INIT;
	int err;

	kv_group_request_encode(&request, 1, slice_of(body, sizeof(body)));
	err = kvf_call(f, node, KV_READ, buf_slice(&request), KVF_DEADLINE_NS, &reply, NULL);
	buf_release(&request);
	buf_release(&reply);
	return err;
}

static bool probe_fails(struct kvf *f, void *client)
{
	(void)f;
	return kv_client_claims(client, 1, NULL, NULL) == ERR_TIMEOUT;
}

static void story(struct kvf *f)
{
	static const uint8_t value[VALUE_SIZE];
	struct kv_client_config cfg = {.endpoints = f->nodes[1].address,
				       .transport = f->transport,
				       .env = loop_env(f->loop),
				       .fibers = loop_fibers(f->loop),
				       .timeout_ns = NS_PER_S};
	uint8_t key[TXN_KEY_HEAD] = {LAST_PLACE >> 8, LAST_PLACE & 0xff, [TXN_KEY_HEAD - 1] = 'T'};
	struct kv_client *c = NULL;
	uint32_t leader;
	struct msg m;

	CHECK_OK(kvf_init(f, 1, 3));
	CHECK_OK(kvf_open_client(f));
	for (; key[9] < VALUES; key[9]++)
		CHECK_OK(kvf_put(f, slice_of(key, sizeof(key)), slice_of(value, sizeof(value))));
	CHECK_OK(kv_client_open(&cfg, &c, &m));
	CHECK_U64_EQ(weight_of(c, LAST_PLACE) / VALUE_SIZE, VALUES);
	CHECK_U64_EQ(weight_of(c, LAST_PLACE - 1), 0);
	CHECK_U64_EQ(weight_of(c, 0), 0);
	CHECK_OK(kv_client_claims(c, 1, NULL, NULL));

	leader = kvf_leader(f, 1);
	CHECK_ERR(ask_node(f, leader, TXN_PLACES >> 8), ERR_PROTO);
	CHECK_ERR(ask_node(f, leader % 3 + 1, 1), ERR_NOT_LEADER);
	kvf_kill(f, leader % 3 + 1);
	kvf_kill(f, (leader + 1) % 3 + 1);
	CHECK_TRUE(kvf_wait(f, probe_fails, c));
	kv_client_close(c);
}

static void only_a_leader_with_a_majority_answers(void)
{
	static struct kvf f;

	kvf_open(&f, 3, NULL);
	kvf_run(&f, story);
	kvf_close(&f);
}

static const struct check_test tests[] = {CHECK_TEST(only_a_leader_with_a_majority_answers)};
CHECK_MAIN(tests)
