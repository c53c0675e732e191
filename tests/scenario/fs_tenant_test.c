/* What a node checks beyond the judge of a writing tenant, and what its janitor finds. */
#include "base/err.h"
#include "fs/hold/hold.h"
#include "fs/volume.h"
#include "kv/client/client_internal.h"
#include "kv/replica/replica_internal.h"
#include "tests/lib/inner_node.h"

#define NUMBER(counter) fs__number(5, (uint64_t)VOLUME_FIRST << VOLUME_SHIFT | (counter))
#define BUSY_NS		(300 * NS_PER_MS) /* so long, the tenant repeats what gets ERR_BUSY */

static struct guest guest;
static struct kv_pass pass = {.role = KV_ROLE_MOUNT, .name = "tenant"};
static struct kv_client *tenant, *trusted;
static struct txn_mini m;
static struct fs_key key;

static uint64_t now_ns(void)
{
	return env_mono_ns(loop_env(f.loop));
}

/* Sends `m`, and empties it. */
static int send_within(uint64_t ns)
{
	struct txn_result r;
	int err;

	txn_result_init(&r);
	err = kv__exec_as(tenant, &m, kv_client_id(tenant), now_ns() + ns, &r);
	txn_result_release(&r);
	txn_mini_reset(&m);
	return err;
}

/* Frees @command. */
static int command_within(uint32_t to, struct buf *command, uint64_t ns)
{
	struct buf reply = BUF_INIT;
	bool unknown = false;
	struct slice body;
	int err = kv__call_group(tenant, to, KV_EXEC, buf_slice(command), now_ns() + ns, &unknown,
				 &reply, &body);

	buf_release(&reply);
	buf_release(command);
	return err;
}

static int put_lock(uint64_t counter, uint64_t ns)
{
	fs__key_head(&key, 5, NUMBER(counter), FS_KIND_LOCK);
	txn_put(&m, fs__key_slice(&key), slice_str("record"));
	return send_within(ns);
}

static int reserve(uint64_t ns)
{
	fs__meta_key(&key, KV_KEY_INODES);
	txn_add(&m, fs__key_slice(&key), FS_F_COUNTER, FS_INO_BATCH, false);
	return send_within(ns);
}

static void numbers_stay_near_the_counter(void)
{
	const uint64_t last = 1024 + KV_NUMBERS_AHEAD_MAX; /* the counter begins at 1024 */

	CHECK_OK(put_lock(last, KVF_DEADLINE_NS));
	CHECK_ERR(put_lock(last + 1, BUSY_NS), ERR_TIMEOUT);
	CHECK_OK(reserve(KVF_DEADLINE_NS));
	CHECK_OK(put_lock(last + 1, KVF_DEADLINE_NS));
}

static void reservations_are_paced(void)
{
	uint64_t *due_ns = &here->sessions.pace_ns[pass.number];

	*due_ns = now_ns() + KV_READER_SESSIONS_MAX * NS_PER_S + KVF_DEADLINE_NS;
	CHECK_ERR(reserve(BUSY_NS), ERR_TIMEOUT);
	*due_ns = 0;
	CHECK_OK(reserve(KVF_DEADLINE_NS));
	CHECK_TRUE(*due_ns > 0);
}

static void stamps_stay_near_the_time(void)
{
	struct tsm_large l = {kv_client_id(tenant), .sequence = ++tenant->sequence};
	uint64_t wall_ns = env_wall_ns(loop_env(f.loop));
	struct buf b = BUF_INIT;

	tsm_command_commit(&b, &l, wall_ns + 60 * NS_PER_S);
	CHECK_ERR(command_within(TSM_LARGE_GROUP, &b, BUSY_NS), ERR_TIMEOUT);
	tsm_command_commit(&b, &l, wall_ns);
	CHECK_OK(command_within(TSM_LARGE_GROUP, &b, KVF_DEADLINE_NS));
}

static uint64_t kept_bytes(void)
{
	return kv_replica_load(here->list[1]->replica).kept_bytes;
}

/* The piece has no BEGIN, so its group drops it after asking meta. */
static void undecided_commands_count_as_memory(void)
{
	static const uint8_t block[BLOCK_SIZE];
	struct tsm_large l = {kv_client_id(tenant), .sequence = ++tenant->sequence};
	struct buf part = BUF_INIT, b = BUF_INIT;

	fs__key_block(&key, NUMBER(7), 0);
	txn_put(&m, fs__key_slice(&key), slice_of(block, sizeof(block)));
	kvf_part(&f, &m, &part);
	txn_mini_reset(&m);
	tenant->sequence += 2;
	tsm_command_piece(&b, &l, tenant->sequence, buf_slice(&part));
	buf_release(&part);
	CHECK_TRUE(kept_bytes() < BLOCK_SIZE);
	CHECK_OK(command_within(1, &b, KVF_DEADLINE_NS));
	CHECK_TRUE(kept_bytes() > BLOCK_SIZE);
	AWAIT(kept_bytes() < BLOCK_SIZE);
}

static void a_lack_of_memory_stops_writes_but_no_renewal(void)
{
	here->sessions.summed_ns = now_ns() + KVF_DEADLINE_NS;
	here->sessions.kept_bytes = KV_KEPT_BYTES_MAX + 1;
	CHECK_ERR(put_lock(7, BUSY_NS), ERR_TIMEOUT);
	CHECK_OK(reserve(KVF_DEADLINE_NS));
	here->sessions.summed_ns = 0;
	CHECK_OK(put_lock(7, KVF_DEADLINE_NS));
	CHECK_TRUE(here->sessions.kept_bytes > 0);
}

/* The key has another version, so a watch that is taken ends at once. */
static int watch_within(struct kv_client *c, uint64_t ns)
{
	struct kv_watch_request q = {.version = 1, .wait_ns = ns};
	struct buf b = BUF_INIT, reply = BUF_INIT;
	bool unknown = false;
	struct slice body;
	int err;

	fs__key_inode(&key, NUMBER(7));
	q.key = fs__key_slice(&key);
	kv_watch_request_encode(&b, &q);
	err = kv__call_group(c, 1, KV_WATCH, buf_slice(&b), now_ns() + ns, &unknown, &reply, &body);
	buf_release(&reply);
	buf_release(&b);
	return err;
}

/* Fills the tenants' seats with watches of the credential @number. Returns how many are left after
 * a watch of @c. */
static uint32_t seats_after_watch(uint32_t number, struct kv_client *c)
{
	struct kv_caller caller = {
		.conn = UINT64_MAX, .type = KV_WATCH, .tenant = true, .pass = number};
	struct kv_watch_request q = {.wait_ns = KV_WATCH_NS_MAX};
	struct kv_replica *r = here->list[1]->replica;
	struct kv_time now = kv__now(here);
	struct buf b = BUF_INIT;
	uint32_t left;

	while (caller.call++ < KV_WATCHES_MAX / 2) { /* with one key, this would stall the leader */
		fs__key_inode(&key, NUMBER(100 + caller.call % 128));
		q.key = fs__key_slice(&key);
		buf_reset(&b);
		kv_watch_request_encode(&b, &q);
		kv_replica_watch(r, &caller, buf_slice(&b), &now);
	}
	buf_release(&b);
	CHECK_OK(watch_within(c, KVF_DEADLINE_NS));
	left = r->watch_pool.seated_tenants;
	kv_replica_forget(r, caller.conn);
	return left;
}

static void its_watches_count_as_those_of_a_tenant(void)
{
	CHECK_U64_EQ(seats_after_watch(pass.number, tenant), KV_WATCHES_MAX / 2);
	CHECK_U64_EQ(seats_after_watch(pass.number + 1, tenant), KV_WATCHES_MAX / 2 - 1);
	CHECK_U64_EQ(seats_after_watch(pass.number + 1, trusted), KV_WATCHES_MAX / 2);
}

/* The tenant has never joined, so no cleaner looks for its records. */
static void the_janitor_deletes_stray_records(void)
{
	struct fs_key queue, batch, hold;
	uint8_t value[16];

	fs__key_queue(&queue);
	fs__key_batch(&batch, 1);
	fs__key_hold(&hold, NUMBER(7), kv_client_id(tenant));
	le64_put(value, kv_client_id(tenant));
	le64_put(value + 8, NUMBER(7));
	AWAIT(inner_has(trusted, fs__key_slice(&queue)));
	txn_if_field_u64(&m, fs__key_slice(&queue), FS_F_HEAD, 0);
	txn_set_u64(&m, fs__key_slice(&queue), FS_F_HEAD, 1);
	txn_put(&m, fs__key_slice(&batch), slice_of(value, sizeof(value)));
	CHECK_OK(send_within(KVF_DEADLINE_NS));
	txn_put(&m, fs__key_slice(&hold), slice_of(value, FS_HOLD_SIZE));
	CHECK_OK(send_within(KVF_DEADLINE_NS));
	CHECK_OK(kvf_access(&f, KV_ACCESS_REVOKE, &pass));
	AWAIT(here->sessions.has_tidied);
	CHECK_FALSE(inner_has(trusted, fs__key_slice(&batch)));
	CHECK_FALSE(inner_has(trusted, fs__key_slice(&hold)));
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
	CHECK_OK(fs_format(&b, &(struct fs_cred){0}));
	guest_open(&guest, k, NULL);
	pass.key = guest.key;
	pass.tenancy.writes = true;
	CHECK_OK(kv_tenancy_add(&pass.tenancy, NUMBER(2), slice_str("/volume")));
	CHECK_OK(kvf_access(k, KV_ACCESS_GRANT, &pass));
	CHECK_OK(kv_transport_net_new(k->loop, &guest.transport));
	kv_transport_net_guard(guest.transport, &guest.guard);
	tenant = inner_client(guest.transport);
	numbers_stay_near_the_counter();
	reservations_are_paced();
	stamps_stay_near_the_time();
	undecided_commands_count_as_memory();
	a_lack_of_memory_stops_writes_but_no_renewal();
	its_watches_count_as_those_of_a_tenant();
	the_janitor_deletes_stray_records();
	kv_client_close(tenant);
	kv_client_close(trusted);
	guest_close(&guest);
}

static void a_writer_leaves_no_lasting_harm(void)
{
	txn_mini_init(&m);
	kvf_open(&f, 3, NULL);
	CHECK_INT_EQ(kvf_stop(&f, 3), 0);
	f.cfg.janitor = fs_volumes_be_janitor;
	start_here();
	kvf_run(&f, story);
	stop_here();
	kvf_close(&f);
	txn_mini_release(&m);
}

static const struct check_test tests[] = {CHECK_TEST(a_writer_leaves_no_lasting_harm)};

CHECK_MAIN(tests)
