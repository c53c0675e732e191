/* What a node checks beyond the rules for a read-only credential, and what its janitor takes away.
 */
#include "base/err.h"
#include "fs/hold/hold.h"
#include "fs/lock/lock_table.h"
#include "fs/volume.h"
#include "kv/client/client_internal.h"
#include "kv/node/access/reader_ledger.h"
#include "tests/lib/inner_node.h"

constexpr uint64_t BUSY_NS = 300 * NS_PER_MS; /* so long, the reader repeats what gets ERR_BUSY */

static struct guest guest;
static struct kv_pass pass = {.role = KV_ROLE_READER, .name = "reader"};
static struct kv_client *reader, *trusted;
static struct txn_mini m;
static struct fs_key locks;

static uint64_t now_ns(void)
{
	return env_mono_ns(loop_env(f.loop));
}

/* Sends `m`, and empties it. */
static int send_within(struct kv_client *c, uint64_t ns)
{
	struct txn_result r;
	int err;

	txn_result_init(&r);
	err = kv__exec_as(c, &m, kv_client_id(c), now_ns() + ns, &r);
	txn_result_release(&r);
	txn_mini_reset(&m);
	return err;
}

static int send_as(struct kv_client *c)
{
	return send_within(c, KVF_DEADLINE_NS);
}

/* ---- locks ---- */

static void encode_lock(struct buf *out, uint64_t session)
{
	struct fs_lock l = {.kind = FS_LOCK_FLOCK, .mode = FS_LOCK_EXCLUSIVE, .session = session};

	lock_table_encode(out, &(struct lock_table){.held = {&l, 1}});
}

static void store_lock(uint64_t session)
{
	struct buf record = BUF_INIT;

	encode_lock(&record, session);
	txn_put(&m, fs__key_slice(&locks), buf_slice(&record));
	CHECK_OK(send_as(trusted));
	buf_release(&record);
}

static int drop_lock(uint64_t session, uint64_t ns)
{
	struct buf record = BUF_INIT;

	encode_lock(&record, session);
	txn_if_field(&m, fs__key_slice(&locks), (struct txn_field){.width = record.len},
		     buf_slice(&record));
	txn_delete(&m, fs__key_slice(&locks));
	buf_release(&record);
	return send_within(reader, ns);
}

/* Before a session has locks, its lack of a record proves nothing: it may be yet to come. */
static void it_drops_only_the_locks_of_ended_sessions(void)
{
	struct kv_client *holder = inner_client(f.transport);
	uint64_t id = kv_client_id(holder), unborn = id + KV_ID_PASSES;

	CHECK_ERR(drop_lock(unborn, KVF_DEADLINE_NS), ERR_PERM);
	store_lock(id);
	CHECK_ERR(drop_lock(id, KVF_DEADLINE_NS), ERR_PERM);
	CHECK_TRUE(inner_has(trusted, fs__key_slice(&locks)));
	kv_client_close(holder);
	CHECK_OK(drop_lock(id, KVF_DEADLINE_NS));
	CHECK_FALSE(inner_has(trusted, fs__key_slice(&locks)));
}

static bool claims(struct txn_claim *claim)
{
	struct txn_executor *x = kv_client_executor(trusted);

	return x->claim(x, claim) == 0;
}

static void release(const struct txn_claim *claim)
{
	struct txn_executor *x = kv_client_executor(trusted);

	CHECK_OK(x->release(x, claim));
}

/* The node asks meta about each new session, and must not first wait for the claimed record. */
static void a_waiting_drop_holds_up_no_other_session(void)
{
	struct txn_claim claim = {.place = 5};
	struct kv_client *other;
	struct fs_key mount;

	AWAIT(claims(&claim));
	CHECK_ERR(drop_lock(kv_client_id(trusted), BUSY_NS), ERR_TIMEOUT);
	other = inner_client(guest.transport);
	fs__key_mount(&mount, kv_client_id(other));
	txn_delete(&m, fs__key_slice(&mount));
	CHECK_OK(send_within(other, NS_PER_S));
	kv_client_close(other);
	release(&claim);
}

/* ---- holds ---- */

static int hold(fs_ino first, uint32_t count)
{
	struct fs_key k;

	for (fs_ino ino = first; ino < first + count; ino++) {
		fs__key_hold(&k, ino, kv_client_id(reader));
		txn_put(&m, fs__key_slice(&k), slice_str("sometime"));
	}
	return send_as(reader);
}

static bool is_held(fs_ino ino)
{
	struct fs_key k;

	fs__key_hold(&k, ino, kv_client_id(reader));
	return inner_has(trusted, fs__key_slice(&k));
}

static void join(void)
{
	struct fs_key queue, mount;
	uint8_t record[FS_MOUNT_SIZE];

	fs__key_queue(&queue);
	fs__key_mount(&mount, kv_client_id(reader));
	fs__mount_encode(record, &(struct fs_mount_rec){.cleaner = FS_CLEANER_OF_TENANT});
	AWAIT(inner_has(trusted, fs__key_slice(&queue)));
	txn_if_field_u64(&m, fs__key_slice(&queue), FS_F_HEAD, 0);
	txn_add(&m, fs__key_slice(&queue), FS_F_CHANGES, 1, false);
	txn_put(&m, fs__key_slice(&mount), slice_of(record, sizeof(record)));
	CHECK_OK(send_as(reader));
}

static void holds_need_a_mount(void)
{
	CHECK_OK(hold(1000, 1));
	AWAIT(!is_held(1000));
}

static void holds_have_a_cap(void)
{
	const fs_ino beyond = 1000 + KV_READER_ENTRIES_MAX;
	uint64_t until_ns;
	struct fs_key k;

	for (fs_ino ino = 1000; ino < beyond; ino += KV_READER_NEW_HOLDS_MAX)
		AWAIT(hold(ino, KV_READER_NEW_HOLDS_MAX) == 0); /* an audit forgets earlier ones */
	for (until_ns = now_ns() + 2 * KV_READER_SETTLED_NS;
	     now_ns() < until_ns;) { /* an audit passes */
		CHECK_ERR(hold(beyond, 1), ERR_TOO_BIG);
		CHECK_OK(fiber_sleep(BUSY_NS));
	}
	fs__key_hold(&k, 1000, kv_client_id(reader));
	txn_set_u64(&m, fs__key_slice(&k), FS_F_HELD_SINCE, FS_HOLD_RELEASED);
	CHECK_OK(send_as(reader));
	AWAIT(hold(beyond, 1) == 0);
	CHECK_TRUE(!is_held(1000) && is_held(1001));
	CHECK_ERR(hold(beyond + 1, 1), ERR_TOO_BIG);
}

static bool has_cursor(uint64_t cursor)
{
	struct fs_key mount;

	fs__key_mount(&mount, kv_client_id(reader));
	txn_if_field_u64(&m, fs__key_slice(&mount), FS_F_CURSOR, cursor);
	return send_as(trusted) == 0;
}

/* A reader can make each round long, with holds that the janitor must delete. */
static void a_slow_round_counts_for_the_lag(void)
{
	constexpr uint64_t lag_ns = HOLD_PATROL_LAG * HOLD_PATROL_NS;
	const fs_ino ino = fs__number(5, 7);
	struct txn_claim claim = {.place = 5};
	uint64_t begin_ns;
	struct fs_key k;

	AWAIT(claims(&claim));
	fs__key_queue(&k);
	txn_set_u64(&m, fs__key_slice(&k), FS_F_HEAD, 1);
	CHECK_OK(send_as(trusted));
	begin_ns = now_ns();
	CHECK_OK(fiber_sleep(BUSY_NS));
	fs__key_hold(&k, ino, kv_client_id(reader));
	txn_put(&m, fs__key_slice(&k), slice_of(&(uint64_t){FS_HOLD_RELEASED}, FS_HOLD_SIZE));
	CHECK_OK(send_as(reader));
	CHECK_OK(fiber_sleep(lag_ns * 3 / 4));
	release(&claim);
	AWAIT(has_cursor(1));
	CHECK_TRUE(now_ns() < begin_ns + lag_ns * 3 / 2);
}

static void a_revocation_frees_all(void)
{
	struct fs_key wait, from, to;

	fs__key_hold(&from, 1002, 0);
	fs__key_hold(&to, 1000 + KV_READER_ENTRIES_MAX, 0);
	for (uint32_t i = 0; i < KV_READER_ENTRIES_MAX; i += TXN_SCAN_ITEMS_MAX) { /* saves time */
		txn_delete_range(&m, fs__key_slice(&from), fs__key_slice(&to));
		CHECK_OK(send_as(trusted));
	}
	fs__meta_key(&wait, KV_KEY_LOCK_WAIT);
	for (int i = 0; i < 3; i++)
		fs__key_u64(&wait, 1);
	txn_put(&m, fs__key_slice(&wait), slice_str("an inode"));
	CHECK_OK(send_as(trusted));
	CHECK_OK(kvf_access(&f, KV_ACCESS_REVOKE, &pass));
	AWAIT(here->sessions.has_tidied);
	CHECK_FALSE(is_held(1001) || is_held(1000 + KV_READER_ENTRIES_MAX));
	CHECK_FALSE(inner_has(trusted, fs__key_slice(&wait)));
}

static void story(struct kvf *k)
{
	struct fs_backend b;

	CHECK_OK(kvf_init(k, 1, 3));
	CHECK_OK(kvf_steer(k, &(struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL_FLOOR}));
	CHECK_OK(kvf_shut(k));
	for (uint32_t g = 0; g < 2; g++) {
		CHECK_OK(kvf_steer(k, &(struct kv_steer){KV_STEER_LEAD, .group = g, .node = 3}));
		AWAIT(kv_replica_serving(here->list[g]->replica));
	}
	trusted = inner_client(k->transport);
	fs_backend_kv(&b, trusted, loop_env(k->loop), loop_fibers(k->loop));
	CHECK_OK(fs_format(&b, &(struct fs_cred){}));
	guest_open(&guest, k, nullptr);
	pass.key = guest.key;
	CHECK_OK(kvf_access(k, KV_ACCESS_GRANT, &pass));
	CHECK_OK(kv_transport_net_new(k->loop, &guest.transport));
	kv_transport_net_guard(guest.transport, &guest.guard);
	reader = inner_client(guest.transport);
	fs__key_head(&locks, 5, fs__number(5, 7), FS_KIND_LOCK);

	txn_if_absent(&m, fs__key_slice(&locks));
	txn_delete(&m, fs__key_slice(&locks));
	CHECK_ERR(send_within(reader, BUSY_NS), ERR_TIMEOUT);
	CHECK_FALSE(here->sessions.janitor.running);
	CHECK_OK(
		kvf_steer(k, &(struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL_READER_HOLDS}));

	it_drops_only_the_locks_of_ended_sessions();
	a_waiting_drop_holds_up_no_other_session();
	holds_need_a_mount();
	join();
	a_slow_round_counts_for_the_lag();
	holds_have_a_cap();
	a_revocation_frees_all();
	kv_client_close(reader);
	kv_client_close(trusted);
	guest_close(&guest);
}

static void a_reader_leaves_no_lasting_harm(void)
{
	txn_mini_init(&m);
	kvf_open(&f, 3, nullptr);
	CHECK_INT_EQ(kvf_stop(&f, 3), 0);
	f.cfg.janitor = fs_volumes_be_janitor;
	start_here();
	kvf_run(&f, story);
	stop_here();
	kvf_close(&f);
	txn_mini_release(&m);
}

static const struct check_test tests[] = {CHECK_TEST(a_reader_leaves_no_lasting_harm)};

CHECK_MAIN(tests)
