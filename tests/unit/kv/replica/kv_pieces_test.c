/* Pieces of large commits at a replica: the level, free space and keepers. */
#include "base/err.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_replica_fixture.h"
#include "txn/machine/tsm_internal.h"

#define KEEPER 5u

static struct krf f;
static uint32_t id;
static const struct tsm_large large = {.client = 9, .sequence = 1};

static void setup(void)
{
	krf_open(&f, 1);
	f.others = true;
	id = krf_elect(&f);
}

static void teardown(void)
{
	krf_close(&f);
}

static struct kv_time now(void)
{
	return (struct kv_time){f.now_ns, f.now_ns + 1000 * NS_PER_S};
}

static void finish_upgrade(void)
{
	struct paxos_epoch next = {
		.number = 2, .members = {id}, .member_count = 1, .founder = id, .level = 3};
	struct kv_time t = now();

	kv_replica_change(f.members[id].replica, &next, &t);
	krf_pass(&f, NS_PER_S);
	id = krf_elect(&f);
}

static uint64_t call(struct buf *command)
{
	uint64_t number = krf_exec_bytes(&f, id, buf_slice(command));

	buf_release(command);
	krf_pass(&f, 5 * NS_PER_MS);
	return number;
}

static int piece(uint64_t sequence, enum txn_mut_kind kind, const char *key)
{
	struct buf part = BUF_INIT, b = BUF_INIT;
	uint8_t k[64];
	struct txn_mut u = {kind, krf_key(key, k), .value = slice_str("1")};

	txn__part_head(&part, txn__mut_flags(&u), 0, 0, 1);
	txn__part_mut(&part, &u, 0);
	tsm_command_piece(&b, &large, sequence, buf_slice(&part));
	buf_release(&part);
	return krf_answer(&f, call(&b), NULL);
}

static void commit(uint32_t pieces)
{
	struct message m = {MSG_DECISION, .id = {large.client, large.sequence}, .commit = true,
			    .stamp = INT64_MAX, .pieces = pieces};
	struct buf b = BUF_INIT;

	txn__enc_message(&b, &m);
	kv_replica_txn(f.members[id].replica, buf_slice(&b));
	buf_release(&b);
	krf_pass(&f, 20 * NS_PER_MS);
}

static void keep(const char *key, uint64_t version)
{
	uint8_t k[64];
	struct kv_watch_request q = {
		.version = version, .wait_ns = 20 * NS_PER_S, .key = krf_key(key, k)};
	struct kv_caller c = {.conn = KEEPER, .call = ++f.last_call, .type = KV_KEEP};
	struct kv_time t = now();
	struct buf body = BUF_INIT;

	kv_watch_request_encode(&body, &q);
	kv_replica_watch(f.members[id].replica, &c, buf_slice(&body), &t);
	buf_release(&body);
	krf_settle(&f);
}

static int get(const char *key)
{
	uint64_t number = krf_get(&f, id, key);
	struct buf value = BUF_INIT;
	int err;

	krf_settle(&f);
	err = krf_answer(&f, number, &value);
	if (!err && value.len == 0)
		err = ERR_NOT_FOUND;
	buf_release(&value);
	return err;
}

static void no_piece_is_logged_below_its_level(void)
{
	uint64_t entries = f.members[id].entries;

	CHECK_ERR(piece(3, TXN_PUT, "a"), ERR_LEVEL);
	CHECK_U64_EQ(f.members[id].entries, entries);
	finish_upgrade();
	CHECK_OK(piece(3, TXN_PUT, "a"));
}

static void a_full_disk_takes_and_carries_out_only_deletions(void)
{
	finish_upgrade();
	CHECK_OK(piece(3, TXN_PUT, "a"));
	CHECK_TRUE(kv_replica_load(f.members[id].replica).prepared_bytes > 0);
	f.members[id].full = true;
	CHECK_ERR(piece(4, TXN_PUT, "b"), ERR_NOSPACE);
	CHECK_OK(piece(5, TXN_DELETE, "c"));
	commit(2);
	CHECK_ERR(get("c"), ERR_NOT_FOUND);
	CHECK_INT_EQ(get("a"), 1); /* it waits */
	f.members[id].full = false;
	krf_pass(&f, NS_PER_S);
	CHECK_OK(get("a"));
}

/* The kept key is carried out first, so the entry that ends the commit does not write it. */
static void the_end_waits_for_keepers(void)
{
	struct buf b = BUF_INIT;
	uint64_t end;

	finish_upgrade();
	keep("a", 0);
	CHECK_OK(piece(3, TXN_PUT, "b"));
	CHECK_OK(piece(4, TXN_PUT, "a"));
	tsm_command_await(&b, &large);
	end = call(&b);
	CHECK_INT_EQ(krf_answer(&f, end, NULL), 1);
	commit(2);
	CHECK_OK(get("b"));
	CHECK_INT_EQ(krf_answer(&f, end, NULL), 1);
	keep("a", INT64_MAX);
	CHECK_OK(krf_answer(&f, end, NULL));
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, no_piece_is_logged_below_its_level),
	CHECK_TEST_WITH(setup, teardown, a_full_disk_takes_and_carries_out_only_deletions),
	CHECK_TEST_WITH(setup, teardown, the_end_waits_for_keepers),
};

CHECK_MAIN(tests)
