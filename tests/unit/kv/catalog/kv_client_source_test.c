/* How a source protects itself from its mirrors: its space, and limits of number and time. */
#include <stdio.h>

#include "kv/account.h"
#include "kv/catalog/site_internal.h"
#include "tests/lib/keeper_case.h"

#define PASS	7u
#define MIB	(1ull << 20)
#define MINUTES (60 * NS_PER_S)

static struct kv_follow follow;
static uint64_t disk_bytes, free_bytes; /* of each node */
static struct fiber *teller;
static uint64_t bytes_told; /* in the replies to that fiber */

static int call_with_disks(struct kv_transport *t, const char *address, uint8_t type,
			   const struct slice *parts, unsigned count, uint64_t deadline_ns,
			   struct buf *reply)
{
	struct kv_account account = {.known = true, .sharers = 1, .leaders = 1, .writable = free_bytes};
	struct buf body = BUF_INIT;

	if (type == KV_WATCH) /* fewer rounds than with the watches of keeper_case.h */
		(void)fiber_sleep(200 * NS_PER_MS);
	if (type != KV_REPORT) {
		int err = call(t, address, type, parts, count, deadline_ns, reply);

		bytes_told += fiber_self() == teller ? reply->len : 0;
		return err;
	}
	for (; *address; address++)
		account.disk += *address;
	enc_u64(&body, 0);
	enc_u64(&body, disk_bytes);
	kv_account_encode(&body, &account);
	buf_reset(reply);
	kv_envelope_encode(reply, 0, 0, k.layout.version, buf_slice(&body));
	buf_release(&body);
	return 0;
}

static enum kv_snap_credential credential(struct kv_snap_keeper *asker, uint32_t pass)
{
	(void)asker;
	return pass == PASS ? KV_CREDENTIAL_MIRROR : KV_CREDENTIAL_OTHER;
}

static void become_mirror(void)
{
	follow = (struct kv_follow){.store = {1}};
	disk_bytes = free_bytes = 2000 * MIB;
	teller = fiber_self();
	transport.call = call_with_disks;
	keeper.credential = credential;
	k.last_id = kv_id_make(1, PASS) - 1;
}

static void put(struct slice key, struct slice value)
{
	struct snap_request q;

	kv__snap_request_init(&q);
	txn_put(&q.m, key, value);
	CHECK_OK(kv__snap_request_end(&q, kv__exec_as(k.client, &q.m, 0, UINT64_MAX, &q.r)));
}

/* Writes the keys of the first @mib MiB, or empties them. */
static void fill(uint64_t mib, bool empties)
{
	static const uint8_t block[BLOCK_SIZE];
	uint8_t key[64];
	char name[16];

	for (unsigned i = 0; i < mib * MIB / sizeof(block); i++) {
		snprintf(name, sizeof(name), "%u", i);
		put(kcf_key(&k, 1, name, key), slice_of(block, empties ? 0 : sizeof(block)));
	}
}

static int step(void)
{
	struct kv_snap s;
	int err = kv_follower_snapshot(k.client, &follow, &s, &m);

	if (err)
		return err;
	follow.base = (struct kv_site_step){s.id, s.time_ns};
	return kv_follower_report(k.client, &follow, &m);
}

static int begin_backup(const char *name)
{
	const struct kv_snap_request q = {.name = name, .temporary = true};
	struct kv_snap s;

	return kv_snap_create(k.client, &q, &s, &m);
}

static uint64_t pins_with_free(uint64_t mib)
{
	free_bytes = mib * MIB;
	CHECK_OK(fiber_sleep(3 * NS_PER_S));
	return pins_of(1);
}

static struct kv_follower first_of(uint32_t count)
{
	struct kv_follower first = {0};
	struct kv_followers all;

	CHECK_OK(kv_followers_list(k.client, &all, &m));
	CHECK_U64_EQ(all.count, count);
	if (all.count > 0)
		first = all.items[0];
	kv_followers_release(&all);
	return first;
}

#define STORY(name)                                                                                \
	static void name##_story(void);                                                            \
	static void name(void)                                                                     \
	{                                                                                          \
		tell(name##_story);                                                                \
	}                                                                                          \
	static void name##_story(void)

/* ---- space ---- */

STORY(a_large_base_goes_before_the_store_is_full)
{
	become_mirror();
	fill(40, false);
	CHECK_OK(step());
	CHECK_U64_EQ(pins_with_free(70), 1); /* it holds nothing */
	free_bytes = disk_bytes;
	fill(40, true);
	CHECK_U64_EQ(pins_with_free(90), 1); /* less than half of the free space */
	disk_bytes = 600 * MIB;
	CHECK_U64_EQ(pins_with_free(70), 1); /* more than a tenth is free */
	disk_bytes = 2000 * MIB;
	CHECK_U64_EQ(pins_with_free(70), 0);
	CHECK_TRUE(first_of(1).dropped_ns != 0 && first_of(1).base_id == 0);
	CHECK_U64_EQ(first_of(1).base_time_ns, follow.base.time_ns);
	CHECK_OK(step());
	CHECK_U64_EQ(first_of(1).dropped_ns, 0);
}

STORY(a_full_store_keeps_no_base_and_only_a_small_backup)
{
	become_mirror();
	CHECK_OK(create("manual"));
	fill(65, false);
	CHECK_OK(step());
	CHECK_U64_EQ(pins_with_free(60), 1);
	CHECK_ERR(step(), ERR_NOSPACE);
	CHECK_OK(begin_backup("backup"));
	CHECK_U64_EQ(pins_with_free(60), 2);
	fill(65, true);
	CHECK_U64_EQ(pins_with_free(60), 1);
	check_catalog("manual=r");
}

/* ---- limits ---- */

STORY(a_credential_has_at_most_32_snapshots)
{
	char name[16];

	become_mirror();
	CHECK_OK(step());
	for (unsigned i = 1; i < 32; i++) {
		snprintf(name, sizeof(name), "backup-%u", i);
		CHECK_OK(begin_backup(name));
	}
	CHECK_ERR(begin_backup("more"), ERR_LIMIT);
	CHECK_ERR(step(), ERR_LIMIT);
	CHECK_OK(create("manual"));
	CHECK_OK(kv_snap_drop(k.client, name, &m));
	CHECK_OK(step());
}

STORY(a_credential_has_at_most_16_followers)
{
	become_mirror();
	for (uint8_t i = 1; i <= 20; i++) {
		follow = (struct kv_follow){.store = {i}};
		CHECK_TRUE(step() == 0 || i > 16);
	}
	CHECK_U64_EQ(pins_with_free(2000), 16);
	CHECK_U64_EQ(first_of(16).store[0], 1);
}

static void count_unwanted(void *ctx, const struct txn_claim *c, bool wanted)
{
	(void)c;
	*(unsigned *)ctx += !wanted;
}

STORY(a_base_gives_up_after_15_minutes_and_spares_the_holder)
{
	const struct txn_claim silent = {.place = 1, .session = 900, .sequence = 1};
	struct buf b = BUF_INIT, reply = BUF_INIT;
	uint64_t begin_ns = k.now_ns;
	unsigned unwanted = 0;

	become_mirror();
	k.layout.version += 10; /* at level 1, the client would expire the holder */
	kv_session_key(&b, silent.session);
	put(buf_slice(&b), slice_str("record"));
	buf_reset(&b);
	tsm_command_claim(&b, &silent, 0);
	CHECK_OK(answer(KV_EXEC, &(struct kv_group_request){1, buf_slice(&b)}, &reply));
	CHECK_ERR(step(), ERR_TIMEOUT);
	CHECK_U64_EQ((k.now_ns - begin_ns) / MINUTES, 15);
	check_catalog("");
	CHECK_OK(kv_client_claims(k.client, 1, count_unwanted, &unwanted));
	CHECK_U64_EQ(unwanted, 1);
	buf_release(&b);
	buf_release(&reply);
}

/* ---- reports ---- */

STORY(an_id_with_another_time_is_no_base)
{
	uint64_t time_ns;

	become_mirror();
	CHECK_OK(step());
	CHECK_OK(kv_follower_find(k.client, follow.base, &m));
	time_ns = follow.base.time_ns++;
	CHECK_ERR(kv_follower_find(k.client, follow.base, &m), ERR_NOT_FOUND);
	CHECK_OK(kv_follower_report(k.client, &follow, &m));
	CHECK_U64_EQ(first_of(1).base_id, 0);
	CHECK_U64_EQ(first_of(1).base_time_ns, time_ns);
}

STORY(other_snapshots_stay_off_the_link)
{
	char name[16];

	become_mirror();
	for (unsigned i = 0; i < 60; i++) {
		snprintf(name, sizeof(name), "%c-%u", 'a' + i % 26, i);
		CHECK_OK(create(name));
	}
	CHECK_OK(step());
	bytes_told = 0;
	CHECK_OK(step());
	CHECK_OK(kv_follower_find(k.client, follow.base, &m));
	CHECK_TRUE(bytes_told < 3000);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_large_base_goes_before_the_store_is_full),
	CHECK_TEST(a_full_store_keeps_no_base_and_only_a_small_backup),
	CHECK_TEST(a_credential_has_at_most_32_snapshots),
	CHECK_TEST(a_credential_has_at_most_16_followers),
	CHECK_TEST(a_base_gives_up_after_15_minutes_and_spares_the_holder),
	CHECK_TEST(an_id_with_another_time_is_no_base),
	CHECK_TEST(other_snapshots_stay_off_the_link),
};

CHECK_MAIN(tests)
