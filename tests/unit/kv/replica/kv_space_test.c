/* What a replica asks of the disks, and what it does when they are full. */
#include <string.h>

#include "base/err.h"
#include "kv/engine/engine_internal.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_replica_fixture.h"
#include "txn/machine/tsm_internal.h"

#define OTHER 2u /* a group */
#define LARGE 8192u

static struct krf f;
static uint32_t id;
static int vote; /* the last one that went to OTHER; 1: none did */

static void on_txn(uint32_t to_group, struct slice message)
{
	struct message m;
	uint64_t stamp;
	uint32_t failed;

	if (txn__message_decode(message, &m) != 0 || m.kind != MSG_VOTE)
		return;
	CHECK_U64_EQ(to_group, OTHER);
	CHECK_U64_EQ(m.from, KRF_GROUP);
	CHECK_OK(tsm_reply_head(m.body, &vote, &stamp, &failed));
}

static void setup(void)
{
	krf_open(&f, 3);
	f.others = true;
	f.on_txn = on_txn;
	id = krf_elect(&f);
}

static void teardown(void)
{
	krf_close(&f);
}

static void make_part(struct buf *part, enum txn_mut_kind kind, const char *key, size_t len)
{
	static const uint8_t zeros[LARGE];
	uint8_t k[64];
	struct txn_mut u = {kind, krf_key(key, k), .value = slice_of(zeros, len)};

	txn__part_head(part, txn__mut_flags(&u), 0, 0, 1);
	txn__part_mut(part, &u, 0);
}

/* Returns its vote, and releases @part. */
static int prepare_part(uint64_t sequence, struct buf *part)
{
	struct buf b = BUF_INIT;

	txn__enc_message(&b, &(struct message){MSG_PREPARE, OTHER, {9, sequence}, .age = 1,
					       .body = buf_slice(part)});
	vote = 1;
	kv_replica_txn(f.members[id].replica, buf_slice(&b));
	buf_release(&b);
	buf_release(part);
	krf_pass(&f, 20 * NS_PER_MS);
	return vote;
}

static int prepare(uint64_t sequence, const char *key, size_t len)
{
	struct buf part = BUF_INIT;

	make_part(&part, TXN_PUT, key, len);
	return prepare_part(sequence, &part);
}

static void small_patches_count_as_whole_blocks(void)
{
	const uint32_t count = 20;
	const uint64_t bytes = (uint64_t)count * BLOCK_SIZE;
	struct buf part = BUF_INIT;

	txn__part_head(&part, PART_WRITES | PART_ADDS_DATA, 0, 0, count);
	for (uint32_t i = 0; i < count; i++) {
		const char name[] = {(char)('a' + i), '\0'};
		uint8_t k[64];
		struct txn_mut u = {TXN_PATCH, krf_key(name, k), .number = BLOCK_SIZE - 1,
				    .value = slice_str("x")};

		k[TXN_KEY_HEAD - 1] = FS_KIND_BLOCK;
		txn__part_mut(&part, &u, i);
	}
	CHECK_OK(prepare_part(1, &part));
	CHECK_TRUE(f.members[id].admitted >= bytes);
	CHECK_TRUE(kv_replica_load(f.members[id].replica).prepared_bytes >= bytes);
}

static void a_full_participant_votes_against_new_data(void)
{
	uint64_t entries = f.members[id].entries;

	f.members[id].full = true;
	CHECK_ERR(prepare(1, "a", LARGE), ERR_NOSPACE);
	CHECK_U64_EQ(f.members[id].entries, entries);
	CHECK_OK(prepare(2, "b", 16)); /* it may be the bookkeeping of a delete */
}

static void all_members_count_the_second_write_until_the_outcome(void)
{
	struct buf b = BUF_INIT;

	CHECK_OK(prepare(1, "a", LARGE));
	CHECK_TRUE(f.members[id].admitted >= 2 * LARGE);
	krf_pass(&f, NS_PER_S);
	for (uint32_t i = 1; i <= 3; i++)
		CHECK_TRUE(kv_replica_load(f.members[i].replica).prepared_bytes >= LARGE);
	txn__enc_message(&b, &(struct message){MSG_DECISION, OTHER, {9, 1}, .commit = true,
					       .stamp = INT64_MAX});
	kv_replica_txn(f.members[id].replica, buf_slice(&b));
	buf_release(&b);
	krf_pass(&f, NS_PER_S);
	for (uint32_t i = 1; i <= 3; i++)
		CHECK_U64_EQ(kv_replica_load(f.members[i].replica).prepared_bytes, 0);
}

/* The own part is of @kind, and the other one puts. Returns 1 if the request waits for its vote. */
static int coordinate(uint64_t sequence, enum txn_mut_kind kind, const char *key)
{
	struct txn_part parts[2] = {{.group = KRF_GROUP, .writes = true},
				    {.group = OTHER, .writes = true}};
	struct buf b = BUF_INIT;
	uint8_t k[64];
	uint64_t call;

	make_part(&parts[0].body, kind, key, 0);
	make_part(&parts[1].body, TXN_PUT, "other", 16);
	tsm_request_encode(&(struct tsm_request){.client = 9, .sequence = sequence, .age = 1,
						 .home = krf_key(key, k), .parts = parts,
						 .part_count = 2},
			   &b);
	call = krf_exec_bytes(&f, id, buf_slice(&b));
	buf_release(&b);
	txn_parts_release(parts, 2);
	krf_pass(&f, 20 * NS_PER_MS);
	return krf_answer(&f, call, NULL);
}

static void a_coordinator_asks_for_the_groups_that_it_fills(void)
{
	f.full_group = OTHER;
	CHECK_ERR(coordinate(1, TXN_PUT, "a"), ERR_NOSPACE);
	CHECK_INT_EQ(coordinate(2, TXN_DELETE, "b"), 1);
	f.full_group = 0;
	CHECK_INT_EQ(coordinate(3, TXN_PUT, "c"), 1);
}

/* Its PREPARE waits for space, which the client's repetitions must not use up. */
static void a_repeated_request_pays_only_for_its_entry(void)
{
	uint64_t first;

	CHECK_INT_EQ(coordinate(1, TXN_PUT, "a"), 1);
	first = f.members[id].admitted;
	CHECK_INT_EQ(coordinate(1, TXN_PUT, "a"), 1);
	CHECK_U64_EQ(f.members[id].admitted, first);
	krf_pass(&f, KV_REPROPOSE_NS);
	CHECK_INT_EQ(coordinate(1, TXN_PUT, "a"), 1);
	CHECK_U64_EQ(f.members[id].admitted, first + first / 3);
}

static void check_done(uint64_t call)
{
	krf_pass(&f, 500 * NS_PER_MS);
	CHECK_OK(krf_answer(&f, call, NULL));
}

static void an_exhausted_follower_takes_deletes_but_no_data(void)
{
	struct krf_member *m = &f.members[id % 3 + 1];
	uint64_t entries;

	check_done(krf_put(&f, id, "a", "1"));
	entries = m->entries;
	m->exhausted = true;
	check_done(krf_del(&f, id, "a"));
	CHECK_U64_EQ(m->entries, entries + 1);
	CHECK_U64_EQ(kv_replica_load(m->replica).starved_ns, 0);
	check_done(krf_put(&f, id, "b", "1"));
	CHECK_U64_EQ(m->entries, entries + 1);
	CHECK_TRUE(kv_replica_load(m->replica).starved_ns > 0);
	CHECK_TRUE(kv_replica_lag_bytes(f.members[id].replica, m->id) > 0);
	m->exhausted = false;
	krf_pass(&f, 5 * NS_PER_S);
	CHECK_TRUE(krf_equal(&f));
	CHECK_U64_EQ(kv_replica_lag_bytes(f.members[id].replica, m->id), 0);
}

/* It is the first in the succession, but could not learn what it has refused. */
static void a_starved_follower_lets_the_other_one_lead(void)
{
	uint32_t starved = id == 1 ? 2 : 1;

	f.members[starved].exhausted = true;
	check_done(krf_put(&f, id, "a", "1"));
	krf_stop(&f, id);
	krf_pass(&f, NS_PER_S);
	CHECK_U64_EQ(kv_replica_leader(f.members[starved].replica, f.now_ns), 6 - id - starved);
}

static int cancel_swap(struct engine_group *g, uint64_t applied)
{
	(void)g;
	(void)applied;
	return ERR_CANCELED;
}

static void a_canceled_swap_stops_a_replica_without_damage(void)
{
	static struct engine_ops ops;
	struct krf_member *m = &f.members[id % 3 + 1];

	ops = *m->engine->ops;
	ops.install_finish = cancel_swap;
	m->engine->ops = &ops;
	m->cut = true;
	check_done(krf_put(&f, id, "a", "1"));
	(void)krf_fetch_begin(&f, m->id, id);
	krf_settle(&f);
	CHECK_ERR(kv_replica_refused(m->replica, NULL), ERR_NOSPACE);
	CHECK_INT_EQ(kv_replica_damage(m->replica, NULL), KV_SOUND);
}

static void a_prepare_waits_only_for_the_last_space(void)
{
	f.members[id].spent = true;
	f.members[id].writable = 4ull * LARGE;
	CHECK_INT_EQ(prepare(1, "a", LARGE), 1);
	f.members[id].writable = 0;
	CHECK_ERR(prepare(2, "b", LARGE), ERR_BUSY);
	f.members[id].writable = UINT64_MAX;
	CHECK_ERR(prepare(3, "c", LARGE), ERR_BUSY);
}

#define T(name) CHECK_TEST_WITH(setup, teardown, name)

static const struct check_test tests[] = {
	T(a_full_participant_votes_against_new_data),
	T(all_members_count_the_second_write_until_the_outcome),
	T(small_patches_count_as_whole_blocks),
	T(a_coordinator_asks_for_the_groups_that_it_fills),
	T(a_repeated_request_pays_only_for_its_entry),
	T(an_exhausted_follower_takes_deletes_but_no_data),
	T(a_starved_follower_lets_the_other_one_lead),
	T(a_canceled_swap_stops_a_replica_without_damage),
	T(a_prepare_waits_only_for_the_last_space),
};

CHECK_MAIN(tests)
