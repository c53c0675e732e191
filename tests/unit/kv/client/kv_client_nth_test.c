/* The routing client: every allocation fails once. A call returns
 * ERR_NOMEM and nothing has happened, or works; nothing is executed twice. */
#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "tests/lib/check.h"
#include "tests/lib/fault_every.h"
#include "tests/lib/kv_client_fixture.h"

static struct kcf k;
static struct fault *fault;

/* Writes that were executed with success: one for each sequence. */
static uint32_t executed(void)
{
	uint32_t n = 0;

	for (uint32_t i = 0; i < k.reply_count; i++)
		n += k.replies[i].status == 0 && k.replies[i].client != 0;
	return n;
}

static void write_one(uint32_t a, uint32_t b)
{
	uint32_t before = executed();
	int err;

	fault_arm(fault);
	err = kcf_write(&k, a, b);
	if (fault_hit(fault, err)) {
		CHECK_INT_EQ(executed(), before); /* "nothing has happened" */
		err = kcf_write(&k, a, b);
	}
	CHECK_OK(err);
	CHECK_INT_EQ(executed(), before + 1);
}

static void read_one(uint32_t a, uint32_t b)
{
	uint64_t versions[2] = {0};
	int err;

	fault_arm(fault);
	err = kcf_read(&k, a, b, versions);
	if (fault_hit(fault, err))
		CHECK_OK(kcf_read(&k, a, b, versions));
	CHECK_U64_EQ(versions[0], 7);
}

static void open_client(bool session)
{
	struct msg m = {""};
	int err;

	k.cfg.session = session;
	fault_arm(fault);
	err = kv_client_open(&k.cfg, &k.client, &m);
	if (fault_hit(fault, err)) {
		CHECK_NULL(k.client);
		CHECK_TRUE(m.text[0] != '\0');
		CHECK_OK(kv_client_open(&k.cfg, &k.client, &m));
	}
}

static void watch_one(void)
{
	uint8_t key[64];
	struct slice s = kcf_key(&k, 1, "a", key);
	uint64_t now = 0;
	int err;

	fault_arm(fault);
	err = kv_client_watch(k.client, s, 6, NS_PER_S, &now);
	if (fault_hit(fault, err))
		CHECK_OK(kv_client_watch(k.client, s, 6, NS_PER_S, &now));
	CHECK_U64_EQ(now, 7);
}

static void story(struct kcf *unused)
{
	uint8_t key[64];

	(void)unused;
	kcf_put(&k, kcf_key(&k, 1, "a", key), slice_str("1"), 7);
	kcf_put(&k, kcf_key(&k, 2, "b", key), slice_str("2"), 8);
	open_client(true);
	write_one(1, 0);
	read_one(1, 0);
	watch_one();
	write_one(1, 2);
	read_one(1, 2);
	k.leader[1] = k.leader[1] % 3 + 1; /* somebody else leads from here */
	write_one(1, 0);
	read_one(1, 2);
	fault_arm(fault);
	kv_client_close(k.client);
	fault_disarm(fault);
	k.client = NULL;
}

static void client(struct fault *f)
{
	fault = f;
	kcf_open(&k);
	kcf_run(&k, story);
	kcf_close(&k);
}

static void calls(void)
{
	fault_every_forked("client: open, write, read, close", client, NULL, NULL);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(NULL, fault_teardown, calls),
};
CHECK_MAIN(tests)
