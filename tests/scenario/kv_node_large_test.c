/* Large commits of the routing client on real nodes. With FILES=n, the first test makes that many files,
 * and prints the time, and the longest pause of a writer beside it. */
#include <stdio.h>
#include <stdlib.h>

#include "base/bytes.h"
#include "base/err.h"
#include "kv/roster/steer.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_fixture.h"

#define GROUPS 3u

static struct kvf f;
static struct kv_client *client;
static struct txn_executor *x;
static struct txn_mini m;
static struct txn_result r;
static struct txn_large large;
static uint32_t files;
static uint64_t done, total;
static void (*at_step)(void);
static const struct txn_field n8 = {.width = 8};
static const uint8_t zeros[BLOCK_SIZE];

static void setup(void)
{
	kvf_open(&f, 3, NULL);
	txn_mini_init(&m);
	txn_result_init(&r);
	files = 600;
	at_step = NULL;
}

static void teardown(void)
{
	txn_result_release(&r);
	txn_mini_release(&m);
	kvf_close(&f);
}

static uint64_t now_ns(void)
{
	return env_mono_ns(loop_env(f.loop));
}

static struct slice key(uint32_t group, const char *what, uint32_t n, uint8_t out[64])
{
	char name[32];

	snprintf(name, sizeof(name), "%s%08u", what, n);
	return kvf_key(&f, group, name, out);
}

static void progress(void *ctx, uint64_t d, uint64_t t)
{
	(void)ctx;
	done = d;
	total = t;
	if (at_step)
		at_step();
}

static int exec(struct txn_mini *small, struct txn_result *result)
{
	int err = txn_exec(x, small, result);

	txn_mini_release(small);
	return err;
}

static void finish_upgrade(void)
{
	struct kv_steer_route route = {f.transport, loop_env(f.loop), f.nodes[1].address,
				       now_ns() + KVF_DEADLINE_NS};
	struct buf papers = BUF_INIT;
	uint8_t a[64];

	for (uint32_t i = 0; i <= TXN_CONDS_MAX; i++)
		txn_if_absent(&m, key(1, "name", i, a));
	CHECK_ERR(x->commit(x, &(struct txn_large){.m = &m}, &r), ERR_LEVEL);
	txn_mini_reset(&m);
	CHECK_OK(kv_steer_call(&route, &(struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL}, &papers,
			       &(struct msg){""}));
	buf_release(&papers);
}

/* A store with a "directory", and in m as many "files" for it as a view would send. */
static void begin(void)
{
	static char endpoints[256];
	struct kv_client_config cfg = {.endpoints = endpoints,
				       .transport = f.transport,
				       .env = loop_env(f.loop),
				       .fibers = loop_fibers(f.loop),
				       .session = true};
	uint8_t a[64], b[64];

	CHECK_OK(kvf_init(&f, GROUPS, 3));
	snprintf(endpoints, sizeof(endpoints), "%s", f.nodes[1].address);
	CHECK_OK(kv_client_open(&cfg, &client, &(struct msg){""}));
	x = kv_client_executor(client);
	txn_put(&m, key(1, "dir", 0, a), slice_of(zeros, 24));
	txn_put(&m, key(0, "dir", 0, a), slice_of(zeros, 24));
	CHECK_OK(exec(&m, &r));
	m.large = true;
	finish_upgrade();
	for (uint32_t i = 0; i < files; i++) {
		uint32_t n = (uint32_t)(i * 7919ull % files), group = 1 + n % GROUPS;

		txn_if_range_same(&m, key(1, "name", n, a), key(1, "name", n + 1, b), 0, 0);
		txn_put(&m, key(1, "name", n, a), slice_of(zeros, 16));
		txn_if_absent(&m, key(group, "inode", n, a));
		txn_put_ref(&m, key(group, "inode", n, a), slice_of(zeros, 128));
		txn_set_u64(&m, key(group, "inode", n, a), n8, n);
		txn_put_ref(&m, key(group, "block", n, a), slice_of(zeros, n % 50 ? 100 : BLOCK_SIZE));
		txn_delete(&m, key(group, "garbage", n, a));
	}
	large = (struct txn_large){.m = &m, .hot = m.mut_count, .progress = progress};
	txn_if_field_u64(&m, key(1, "dir", 0, a), (struct txn_field){8, 8, false}, 0);
	txn_add(&m, key(1, "dir", 0, a), n8, 1, false);
	txn_add(&m, key(0, "dir", 0, a), n8, 1, false);
}

static bool holds_nothing(struct kvf *k, void *ctx)
{
	struct kv_node_status s;
	uint64_t held = 0;

	(void)ctx;
	for (uint32_t id = 1; id <= 3; id++) {
		if (kvf_status(k, id, &s) != 0)
			return false;
		for (uint32_t i = 0; i < s.group_count; i++)
			held += s.groups[i].prepared + s.groups[i].waiting;
		kv_node_status_release(&s);
	}
	return held == 0;
}

static void end(bool committed)
{
	struct txn_mini small;
	uint8_t a[64];

	txn_mini_init(&small);
	txn_get(&small, key(1, "dir", 0, a));
	for (uint32_t n = 0; n < files; n += 1 + files / 100) {
		txn_get(&small, key(1, "name", n, a));
		txn_get(&small, key(1 + n % GROUPS, "inode", n, a));
	}
	CHECK_OK(exec(&small, &r));
	for (uint32_t i = 1; i < r.read_count; i++)
		CHECK_ERR(r.reads[i].value.status, committed ? 0 : ERR_NOT_FOUND);
	CHECK_U64_EQ(le64_get(r.reads[0].value.value.p), committed);
	CHECK_TRUE(kvf_wait(&f, holds_nothing, NULL));
	kv_client_close(client);
}

/* ---- beside another writer ---- */

static bool over;
static uint64_t longest_ns;

static int commit_or_write(void *ctx, uint32_t index)
{
	struct txn_result result;
	struct txn_mini small;
	uint8_t a[64];
	int err = 0;

	(void)ctx;
	txn_result_init(&result);
	txn_mini_init(&small);
	if (index == 0) {
		err = x->commit(x, &large, &result);
		over = true;
	}
	for (uint32_t n = 0; !over && !err; n++) {
		uint64_t since = now_ns();

		txn_put(&small, key(1, "other", n, a), slice_str("x"));
		txn_touch(&small, key(1, "dir", 0, a), (struct txn_field){16, 8, false});
		err = exec(&small, &result);
		if (now_ns() - since > longest_ns)
			longest_ns = now_ns() - since;
	}
	txn_result_release(&result);
	return err;
}

static void whole_story(struct kvf *k)
{
	const char *many = getenv("FILES");
	uint64_t since;

	(void)k;
	files = many ? (uint32_t)strtoul(many, NULL, 10) : files;
	begin();
	since = now_ns();
	CHECK_OK(kv_fan_out(2, commit_or_write, NULL));
	if (many)
		printf("%u files in %.0f pieces: %.2f s; longest pause %.0f ms\n", files,
		       (double)total / 2, (double)(now_ns() - since) / 1e9, (double)longest_ns / 1e6);
	CHECK_TRUE(done == total && total > 2 * (GROUPS + 1));
	end(true);
}

static void all_groups_commit_beside_a_writer(void)
{
	kvf_run(&f, whole_story);
}

/* ---- failures ---- */

static struct fiber *committer;

static void interrupt(void)
{
	if (done == 3)
		fiber_interrupt(committer);
}

static void refusals_story(struct kvf *k)
{
	uint32_t failing;
	uint8_t a[64];

	(void)k;
	begin();
	committer = fiber_self();
	at_step = interrupt;
	CHECK_ERR(x->commit(x, &large, &r), ERR_CANCELED);
	at_step = NULL;
	failing = txn_if_exists(&m, key(1, "zz", 0, a));
	CHECK_ERR(x->commit(x, &large, &r), ERR_CONDITION);
	CHECK_INT_EQ(r.failed, failing);
	m.cond_count--;
	failing = txn_add(&m, key(3, "a", 0, a), n8, 1, false);
	CHECK_ERR(x->commit(x, &large, &r), ERR_ABSENT_RECORD);
	CHECK_INT_EQ(r.failed, failing);
	CHECK_TRUE(done >= total / 2 - 3); /* all but the hot pieces had voted */
	for (uint32_t i = 0; i < TXN_LARGE_BYTES_MAX / BLOCK_SIZE; i++)
		txn_put_ref(&m, key(2, "huge", i, a), slice_of(zeros, BLOCK_SIZE));
	CHECK_ERR(x->commit(x, &large, &r), ERR_LIMIT);
	m.mut_count = 0;
	CHECK_OK(x->commit(x, &large, &r));
	CHECK_U64_EQ(r.stamp, 0);
	end(false);
}

static void refusals_name_the_item_and_change_nothing(void)
{
	kvf_run(&f, refusals_story);
}

static uint32_t checks;

/* The first call reads a key of its own commit, and so waits for ever, as in a deadlock. */
static int check_unlocked(const struct txn_large *l, uint32_t *checked)
{
	struct txn_result result;
	struct txn_mini small;
	uint8_t a[64];
	int err;

	txn_result_init(&result);
	txn_mini_init(&small);
	txn_get(&small, key(1, checks++ == 0 ? "name" : "dir", 0, a));
	err = exec(&small, &result);
	txn_result_release(&result);
	CHECK_TRUE(err != 0 || checks > 1);
	*checked += !err;
	return err ? err : *checked == 3 && l->check_count == 3 ? ERR_CONDITION : 0;
}

static void check_story(struct kvf *k)
{
	(void)k;
	files = 6;
	begin();
	large.check = check_unlocked;
	large.check_count = 3;
	CHECK_ERR(x->commit(x, &large, &r), ERR_CONDITION);
	CHECK_TRUE(checks >= 4);
	large.check_count = 2;
	CHECK_OK(x->commit(x, &large, &r));
	end(true);
}

static void a_check_runs_under_the_cold_locks_and_may_cancel(void)
{
	kvf_run(&f, check_story);
}

static void kill_all_twice(void)
{
	if (done != 3 && done != total / 2)
		return;
	kvf_kill_all(&f);
	kvf_start_all(&f);
}

static void restart_story(struct kvf *k)
{
	int err;

	(void)k;
	begin();
	at_step = kill_all_twice;
	err = x->commit(x, &large, &r);
	if (err) /* a slow machine may keep the client away for too long */
		CHECK_ERR(err, ERR_CANCELED);
	end(err == 0);
}

static void pieces_survive_the_death_of_all_nodes(void)
{
	kvf_run(&f, restart_story);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, all_groups_commit_beside_a_writer),
	CHECK_TEST_WITH(setup, teardown, refusals_name_the_item_and_change_nothing),
	CHECK_TEST_WITH(setup, teardown, a_check_runs_under_the_cold_locks_and_may_cancel),
	CHECK_TEST_WITH(setup, teardown, pieces_survive_the_death_of_all_nodes),
};

CHECK_MAIN(tests)
