/* Claims of the routing client on real nodes: a holder, and another client with leases. */
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/fiber_group.h"
#include "kv/replica/replica.h"
#include "kv/snapshots.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"

#define GROUPS	 2u
#define KEY_SIZE 11u

static struct kvf f;
static struct kv_client *holder, *other;
static struct txn_executor *x;
static struct txn_claim claims[GROUPS + 1]; /* by group */
static uint8_t keys[GROUPS + 1][KEY_SIZE];  /* of an inode in each of those places */
static struct fiber_group beside;
static uint16_t wanted;
static unsigned told;
static int result;
static char ahead[] = "/tmp/paxfs-ahead.XXXXXX";

/* The wall clock is a second ahead for each byte of that file. The nodes run this program, too. */
int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
	const char *file = clock_id == CLOCK_REALTIME ? getenv("AHEAD_FILE") : NULL;
	int rc = (int)syscall(SYS_clock_gettime, clock_id, tp), error = errno;
	struct stat st;

	if (file && stat(file, &st) == 0)
		tp->tv_sec += st.st_size;
	errno = error;
	return rc;
}

static struct slice key(uint32_t group)
{
	return slice_of(keys[group], KEY_SIZE);
}

static void on_wanted(void *ctx, uint16_t place, bool shared)
{
	(void)ctx, (void)shared;
	wanted = place;
	told++;
}

static bool was_told(struct kvf *k, void *ctx)
{
	(void)k, (void)ctx;
	return told > 0;
}

static void await_wanted(uint32_t group)
{
	told = 0;
	CHECK_TRUE(kvf_wait(&f, was_told, NULL));
	CHECK_U64_EQ(wanted, claims[group].place);
}

/* Reads the key of group 2; with a @value, writes both keys. Returns an error or the byte read. */
static int exec(struct kv_client *c, uint64_t claimant, const char *value)
{
	struct txn_mini m = {.claimant = claimant};
	struct txn_result r;
	int err;

	txn_result_init(&r);
	if (!value)
		txn_get(&m, key(2));
	for (uint32_t group = 1; value && group <= GROUPS; group++)
		txn_put(&m, key(group), slice_str(value));
	err = txn_exec(kv_client_executor(c), &m, &r);
	if (!err && !value)
		err = r.reads[0].value.status ? r.reads[0].value.status
					      : r.reads[0].value.value.p[0];
	txn_result_release(&r);
	txn_mini_release(&m);
	return err;
}

static int batch(const char *value)
{
	return exec(holder, claims[2].session, value);
}

/* The outcome of the last write may be slow to come. */
static bool is_claimed(struct kvf *k, void *claim)
{
	(void)k;
	return x->claim(x, claim) == 0;
}

static void claim(uint32_t group)
{
	CHECK_TRUE(kvf_wait(&f, is_claimed, &claims[group]));
}

static void start(fiber_fn *fn, void *arg)
{
	CHECK_OK(fiber_group_start(&beside, loop_fibers(f.loop), fn, arg));
}

static int release_and_join(void)
{
	CHECK_U64_EQ(beside.count, 1);
	for (uint32_t group = 1; group <= GROUPS; group++)
		CHECK_OK(x->release(x, &claims[group]));
	fiber_group_join(&beside);
	return result;
}

static void other_main(void *value)
{
	result = exec(other, 0, value);
}

static bool is_leased(struct kvf *k, void *ctx)
{
	(void)k, (void)ctx;
	return exec(other, 0, NULL) > 0 && kv_client_is_leased(other, key(2));
}

static void count_unwanted(void *ctx, const struct txn_claim *k, bool is_wanted)
{
	*(unsigned *)ctx += !is_wanted && k->session == kv_client_id(holder);
}

/* Writes the keys of the first @groups under their claims, and returns the stamp. */
static uint64_t stamp_with_floor(uint32_t groups, uint64_t floor)
{
	struct txn_mini m = {.claimant = claims[1].session, .stamp_floor = floor};
	struct txn_result r;
	uint64_t stamp;

	txn_result_init(&r);
	for (uint32_t group = 1; group <= groups; group++)
		txn_put(&m, key(group), slice_str("w"));
	CHECK_OK(txn_exec(x, &m, &r));
	stamp = r.stamp;
	txn_result_release(&r);
	txn_mini_release(&m);
	return stamp;
}

static void no_floor_takes_a_clock_far_ahead(void)
{
	struct env *env = loop_env(f.loop);
	uint64_t stamp = env_wall_ns(env) + NS_PER_S;

	claim(1);
	claim(2);
	CHECK_TRUE(stamp_with_floor(1, stamp) > stamp);
	for (uint32_t groups = 1; groups <= GROUPS; groups++) {
		stamp = stamp_with_floor(groups, INT64_MAX);
		CHECK_TRUE(stamp < env_wall_ns(env) + 2 * NS_PER_S);
	}
	for (uint32_t step = 0; step < 30; step++)
		stamp = stamp_with_floor(1 + step % GROUPS, stamp + NS_PER_S);
	CHECK_TRUE(stamp < env_wall_ns(env) + 11 * NS_PER_S);
	for (uint32_t group = 1; group <= GROUPS; group++)
		CHECK_OK(x->release(x, &claims[group]));
}

static bool has_stamp(struct kvf *k, void *least)
{
	(void)k;
	return stamp_with_floor(GROUPS, 0) >= *(uint64_t *)least;
}

static bool runs_at_half_speed(struct kvf *k, void *ctx)
{
	uint64_t first = stamp_with_floor(GROUPS, 0);

	(void)k, (void)ctx;
	CHECK_OK(fiber_sleep(NS_PER_S));
	return stamp_with_floor(GROUPS, 0) - first < 600 * NS_PER_MS;
}

static void no_floor_pushes_a_store_that_is_ahead(unsigned seconds)
{
	struct env *env = loop_env(f.loop);
	uint64_t stamp = env_wall_ns(env) + seconds * NS_PER_S;

	claim(1);
	claim(2);
	CHECK_OK(mknod(ahead, S_IFREG | 0600, 0));
	CHECK_OK(truncate(ahead, seconds));
	CHECK_TRUE(kvf_wait(&f, has_stamp, &stamp));
	CHECK_OK(unlink(ahead));
	CHECK_TRUE(kvf_wait(&f, runs_at_half_speed, NULL));
	stamp = stamp_with_floor(1, 0) + NS_PER_S;
	CHECK_TRUE(stamp_with_floor(1, stamp) > stamp);
	for (uint32_t step = 0; step < 30; step++)
		stamp = stamp_with_floor(1 + step % GROUPS, stamp + 2 * NS_PER_S);
	CHECK_TRUE(stamp < env_wall_ns(env) + (seconds + 11) * NS_PER_S);
	for (uint32_t group = 1; group <= GROUPS; group++)
		CHECK_OK(x->release(x, &claims[group]));
}

static void a_reader_loses_its_lease_and_waits(void)
{
	unsigned listed = 0;

	CHECK_TRUE(kvf_wait(&f, is_leased, NULL));
	claim(1);
	claim(2);
	CHECK_TRUE(!kv_client_is_leased(other, key(2)));
	CHECK_OK(kv_client_claims(other, 2, count_unwanted, &listed));
	CHECK_U64_EQ(listed, 1);
	start(other_main, NULL);
	await_wanted(2);
	CHECK_OK(batch("b"));
	CHECK_INT_EQ(batch(NULL), 'b');
	CHECK_OK(batch("c"));
	CHECK_INT_EQ(release_and_join(), 'c');
	CHECK_ERR(batch("d"), ERR_STALE);
}

static void a_writer_waits_through_a_change_of_leaders(void)
{
	static char value[] = "w";
	uint32_t leader = kvf_leader(&f, 2);

	claim(2);
	start(other_main, value);
	await_wanted(2);
	kvf_kill(&f, leader);
	CHECK_INT_EQ(batch(NULL), 'c');
	await_wanted(2);
	CHECK_OK(release_and_join());
	CHECK_INT_EQ(exec(holder, 0, NULL), 'w');
}

/* Of an absent key beside the inode. */
static void watch_main(void *client)
{
	uint64_t version;

	result = kv_client_keep(client, slice_of(keys[2], KEY_SIZE - 1), 0, KVF_DEADLINE_NS,
				&version);
}

/* The watch is in place when a later call on its connection has been answered. */
static void start_watch(struct kv_client *c)
{
	CHECK_OK(kv_client_claims(c, 2, count_unwanted, &(unsigned){0}));
	start(watch_main, c);
	fiber_yield();
	CHECK_OK(kv_client_claims(c, 2, count_unwanted, &(unsigned){0}));
}

static void only_the_watch_of_another_refuses_a_claim(void)
{
	uint64_t version;

	start_watch(holder);
	claim(2);
	fiber_group_join(&beside);
	CHECK_ERR(result, ERR_CANCELED);
	CHECK_OK(x->release(x, &claims[2]));
	start_watch(other);
	CHECK_ERR(x->claim(x, &claims[2]), ERR_BUSY);
	CHECK_OK(x->release(x, &claims[2]));
	fiber_group_interrupt(&beside);
	fiber_group_join(&beside);
	CHECK_OK(kv_client_watch(other, slice_of(keys[2], KEY_SIZE - 1), 1, NS_PER_S, &version));
}

static void snapshot_main(void *arg)
{
	(void)arg;
	result = kv_snap_create(other, &(struct kv_snap_request){.name = "s"}, &(struct kv_snap){0},
				&(struct msg){""});
}

static void commit_main(void *arg)
{
	struct txn_executor *y = kv_client_executor(other);
	struct txn_mini m = {.large = true};
	struct txn_result r;
	uint8_t name[KEY_SIZE + 2];

	(void)arg;
	txn_result_init(&r);
	for (uint16_t i = 0; i <= TXN_MUTS_MAX; i++) {
		memcpy(name, keys[1 + i % GROUPS], KEY_SIZE);
		be16_put(name + KEY_SIZE, i);
		txn_delete(&m, slice_of(name, sizeof(name)));
	}
	result = y->commit(y, &(struct txn_large){.m = &m, .hot = m.mut_count}, &r);
	txn_result_release(&r);
	txn_mini_release(&m);
}

static void a_large_commit_waits_without_locks(void)
{
	claim(2);
	start(commit_main, NULL);
	await_wanted(2);
	claim(1);
	CHECK_OK(release_and_join());
}

static void a_snapshot_waits(void)
{
	claim(2);
	start(snapshot_main, NULL);
	await_wanted(2);
	CHECK_OK(release_and_join());
}

static void a_command_waits_beyond_its_timeout(struct kv_client_config cfg)
{
	static char value[] = "c";
	struct kv_client *usual = other;

	cfg.timeout_ns = 2 * NS_PER_S;
	cfg.outwaits_claims = true;
	CHECK_OK(kv_client_open(&cfg, &other, &(struct msg){""}));
	claim(2);
	start(other_main, value);
	CHECK_OK(fiber_sleep(cfg.timeout_ns + cfg.timeout_ns / 4));
	CHECK_OK(release_and_join());
	kv_client_close(other);
	other = usual;
}

/* It does not ask again, so a writer waits for all of KV_KEEP_NS. */
static void keep_main(void *arg)
{
	uint64_t version;

	(void)arg;
	result = kv_client_keep(holder, key(1), 0, KVF_DEADLINE_NS, &version);
}

static void a_keeper_from_before_the_release_counts(void)
{
	uint64_t begin_ns;

	claim(1);
	start(keep_main, NULL);
	await_wanted(1);
	begin_ns = env_mono_ns(loop_env(f.loop));
	CHECK_OK(release_and_join());
	CHECK_OK(exec(other, 0, "c"));
	CHECK_TRUE(env_mono_ns(loop_env(f.loop)) - begin_ns >= KV_KEEP_NS);
}

/* For as long as a rescue waits, the holder's loop does not run. */
static void a_frozen_holder_asks_before_it_trusts_a_claim(void)
{
	claim(1);
	do
		CHECK_OK(kv_client_session_confirm(holder));
	while (!kv_client_session_is_sure(holder));
	CHECK_OK(nanosleep(&(struct timespec){.tv_nsec = 2 * KV_LEASE_NS}, NULL));
	CHECK_FALSE(kv_client_session_is_sure(holder));
	CHECK_OK(x->release(x, &claims[1]));
}

static void an_eviction_ends_the_wait(void)
{
	claim(2);
	start(other_main, NULL);
	await_wanted(2);
	CHECK_OK(kv_client_evict(other, claims[2].session));
	fiber_group_join(&beside);
	CHECK_INT_EQ(result, 'w');
	CHECK_ERR(batch(NULL), ERR_SESSION);
	CHECK_ERR(batch("e"), ERR_SESSION);
	CHECK_OK(x->release(x, &claims[2]));
}

static void story(struct kvf *k)
{
	struct kv_client_config cfg = {.endpoints = k->nodes[1].address,
				       .transport = k->transport,
				       .env = loop_env(k->loop),
				       .fibers = loop_fibers(k->loop),
				       .session = true};

	k->stays_open = true;
	CHECK_OK(kvf_init(k, GROUPS, 3));
	CHECK_OK(kv_client_open(&cfg, &holder, &(struct msg){""}));
	CHECK_OK(kv_transport_net_new(k->loop, &cfg.transport));
	cfg.lease_bytes = 1u << 20;
	CHECK_OK(kv_client_open(&cfg, &other, &(struct msg){""}));
	x = kv_client_executor(holder);
	kv_client_on_wanted(holder, on_wanted, NULL);
	for (uint32_t group = 1; group <= GROUPS; group++) {
		claims[group].place = be16_get(kvf_key(k, group, "", (uint8_t[64]){0}).p) + 1;
		be16_put(keys[group], claims[group].place);
		be16_put(keys[group] + 2, claims[group].place);
		keys[group][KEY_SIZE - 1] = FS_KIND_INODE;
	}
	CHECK_OK(exec(holder, 0, "a"));
	CHECK_ERR(x->claim(x, &claims[1]), ERR_LEVEL);
	CHECK_OK(kvf_steer(k, &(struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL_FLOOR}));

	a_reader_loses_its_lease_and_waits();
	only_the_watch_of_another_refuses_a_claim();
	a_large_commit_waits_without_locks();
	a_snapshot_waits();
	a_command_waits_beyond_its_timeout(cfg);
	a_keeper_from_before_the_release_counts();
	a_writer_waits_through_a_change_of_leaders();
	no_floor_takes_a_clock_far_ahead();
	no_floor_pushes_a_store_that_is_ahead(15);
	no_floor_pushes_a_store_that_is_ahead(100);
	a_frozen_holder_asks_before_it_trusts_a_claim();
	an_eviction_ends_the_wait();
	kv_client_close(holder);
	kv_client_close(other);
	kv_transport_net_free(cfg.transport);
}

static void others_wait_for_a_claim(void)
{
	CHECK_TRUE(mkdtemp(ahead) && rmdir(ahead) == 0);
	CHECK_OK(setenv("AHEAD_FILE", ahead, 1));
	kvf_open(&f, 3, NULL);
	kvf_run(&f, story);
	kvf_close(&f);
}

static const struct check_test tests[] = {
	CHECK_TEST(others_wait_for_a_claim),
};

CHECK_MAIN(tests)
