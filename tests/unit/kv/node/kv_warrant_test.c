/* Client ids of a closed store, and the commands that each role may send under them. */
#include "base/err.h"
#include "kv/layout.h"
#include "kv/node/access/warrant.h"
#include "tests/lib/check.h"
#include "txn/machine/tsm.h"

#define GROUPS	3u
#define ADOPTED 41u
#define STRAY	42u

static const struct kv_identity admin = {KV_ROLE_ADMIN, .pass = 1}, mount = {KV_ROLE_MOUNT, .pass = 2},
				reader = {KV_ROLE_READER, .pass = 3};
static const struct txn_field stamp = {.width = 8};
static struct kv_adopted adopted = {ADOPTED, 2};
static const struct kv_access store = {.adopted = &adopted, .adopted_count = 1};
static struct txn_mini m;
static struct buf command, key;
static struct kv_warrant w;

static void teardown(void)
{
	txn_mini_release(&m);
	buf_release(&command);
	buf_release(&key);
}

static void setup(void)
{
	txn_mini_init(&m);
}

static uint64_t id_of(struct kv_identity who)
{
	return kv_id_make(7, who.pass);
}

static struct slice record(uint64_t id)
{
	buf_reset(&key);
	kv_session_key(&key, id);
	return buf_slice(&key);
}

static struct slice meta(const char *name)
{
	buf_reset(&key);
	kv_meta_key(&key, name);
	return buf_slice(&key);
}

/* A key of data begins with the digit of its group. */
static int route(void *ctx, struct slice k, struct slice to, uint32_t *group)
{
	(void)ctx;
	(void)to;
	*group = k.p[0] >= 0x80 ? 0 : k.p[0] - '0';
	return 0;
}

static int judge(struct kv_identity who)
{
	int err = kv_warrant_of(&store, who, GROUPS, buf_slice(&command), &w);

	buf_reset(&command);
	return err;
}

static int send_with(struct kv_identity who, struct tsm_request q)
{
	struct txn_part parts[TXN_GROUPS_MAX];

	CHECK_OK(txn_split(&m, route, NULL, parts, &q.part_count));
	q.parts = parts;
	q.sequence += q.sequence == 0;
	q.home = m.mut_count ? m.muts[0].key : m.reads[0].key;
	tsm_request_encode(&q, &command);
	txn_parts_release(parts, q.part_count);
	return judge(who);
}

static int send_as(struct kv_identity who, uint64_t id)
{
	return send_with(who, (struct tsm_request){.client = id});
}

static void expect_refusal(struct kv_identity who)
{
	CHECK_INT_EQ(send_as(who, id_of(who)), ERR_ACCESS);
	txn_mini_reset(&m);
}

static void add_creation(uint64_t id, size_t name_size)
{
	static const uint8_t value[1024];

	txn_if_absent(&m, record(id));
	txn_put_always(&m, record(id), slice_of(value, KV_SESSION_HEAD + name_size));
	txn_set_now(&m, record(id), stamp);
	txn_set_now(&m, record(id), stamp);
}

static void add_renewal(uint64_t id)
{
	txn_if_exists(&m, record(id));
	txn_set_now(&m, record(id), stamp);
}

static void ids_rise_across_close_and_rescue(void)
{
	uint64_t last = 8999999999;

	CHECK_TRUE(kv_id_make(1, 0) > last);
	CHECK_TRUE(kv_id_make(2, 0) > kv_id_make(1, KV_PASS_NUMBER_MAX));
	CHECK_U64_EQ(kv_id_make(last, KV_PASS_NUMBER_MAX), KV_IDS_PER_NUMBER - 1);
	CHECK_U64_EQ(kv_id_make(last + 1, 0), 0);
	CHECK_TRUE(kv_id_make(KV_IDS_PER_NUMBER + 1, 0) > KV_IDS_PER_NUMBER + last);
	CHECK_TRUE(kv_id_make(8 * KV_IDS_PER_NUMBER + last, 5) < 1ull << 53);
	CHECK_U64_EQ(kv_id_owner(&store, kv_id_make(KV_IDS_PER_NUMBER + 1, 5)), 5);
	CHECK_U64_EQ(kv_id_owner(&store, KV_IDS_PER_NUMBER + 5), 0);
}

static void only_the_owner_uses_an_id(void)
{
	txn_delete(&m, slice_str("1a"));
	CHECK_OK(send_as(mount, id_of(mount)));
	CHECK_INT_EQ(w.kind, KV_WARRANT_GO);
	CHECK_INT_EQ(send_as(admin, id_of(mount)), ERR_ACCESS);
	CHECK_INT_EQ(send_as(mount, kv_id_make(7, 0)), ERR_ACCESS);
	CHECK_OK(send_as(mount, ADOPTED));
	CHECK_INT_EQ(send_as(admin, ADOPTED), ERR_ACCESS);
	CHECK_INT_EQ(send_as(mount, STRAY), ERR_SESSION);
	CHECK_OK(send_as((struct kv_identity){KV_ROLE_ADMIN, .pass = 0}, STRAY));
}

/* Under an id without a record, its claims and locks would outlast a revocation. */
static void a_writing_tenant_needs_a_living_session(void)
{
	const struct kv_identity tenant = {KV_ROLE_MOUNT, .pass = 4, .tenant = true};
	const uint64_t id = id_of(tenant);

	txn_delete(&m, slice_str("1a"));
	CHECK_OK(send_with(tenant, (struct tsm_request){id, .sequence = 2 * KV_READER_REPLIES_MAX}));
	CHECK_INT_EQ(w.kind, KV_WARRANT_IF_ALIVE);
	tsm_command_claim(&command, &(struct txn_claim){5, id, .sequence = 9}, 0);
	CHECK_OK(judge(tenant));
	CHECK_INT_EQ(w.kind, KV_WARRANT_IF_ALIVE);
	tsm_command_cancel(&command, id, 1, ERR_INTERRUPTED);
	CHECK_OK(judge(tenant));
	CHECK_INT_EQ(w.kind, KV_WARRANT_IF_ALIVE);
	tsm_command_close(&command, id);
	CHECK_OK(judge(tenant));
	CHECK_INT_EQ(w.kind, KV_WARRANT_GO);
	txn_mini_reset(&m);
	txn_delete(&m, record(id));
	CHECK_OK(send_as(tenant, 0));
	CHECK_INT_EQ(w.kind, KV_WARRANT_LEAVES);
}

static void only_the_owner_cancels(void)
{
	tsm_command_cancel(&command, id_of(mount), 1, ERR_INTERRUPTED);
	CHECK_OK(judge(mount));
	CHECK_INT_EQ(w.kind, KV_WARRANT_GO);
	tsm_command_cancel(&command, id_of(mount), 1, ERR_INTERRUPTED);
	CHECK_INT_EQ(judge(admin), ERR_ACCESS);
}

static void expect_end(struct kv_identity who, uint64_t id, int want)
{
	tsm_command_close(&command, id);
	CHECK_INT_EQ(judge(who), want);
	txn_delete(&m, record(id));
	CHECK_INT_EQ(send_as(who, 0), want);
	txn_mini_reset(&m);
}

static void owners_and_admins_end_sessions(void)
{
	expect_end(mount, id_of(mount), 0);
	expect_end(admin, id_of(mount), 0);
	expect_end(mount, id_of(reader), ERR_ACCESS);
	expect_end(mount, STRAY, ERR_ACCESS);
	expect_end(reader, id_of(mount), ERR_ACCESS);
	expect_end(reader, id_of(reader), 0);
	CHECK_INT_EQ(w.kind, KV_WARRANT_LEAVES);
	CHECK_U64_EQ(w.id, id_of(reader));
}

static void no_client_raises_the_floor(void)
{
	tsm_command_floor(&command, 5);
	CHECK_INT_EQ(judge(admin), ERR_ACCESS);
}

static void anonymous_requests_only_delete_sessions(void)
{
	txn_delete(&m, record(id_of(mount)));
	CHECK_INT_EQ(send_with(mount, (struct tsm_request){.sequence = KV_NODE_SEQUENCES}), ERR_ACCESS);
	txn_mini_reset(&m);
	txn_delete(&m, slice_str("1a"));
	CHECK_INT_EQ(send_as(mount, 0), ERR_ACCESS);
}

static void records_of_others_are_safe(void)
{
	add_renewal(id_of(mount));
	expect_refusal(admin);
	add_creation(id_of(reader), 1);
	expect_refusal(mount);
	txn_delete(&m, slice_str("1a"));
	txn_delete(&m, record(id_of(reader)));
	expect_refusal(mount);
	txn_delete_range(&m, meta("r"), slice_str("\xff"));
	expect_refusal(mount);
	txn_get(&m, record(id_of(reader)));
	txn_if_absent(&m, record(id_of(reader)));
	CHECK_OK(send_as(mount, id_of(mount)));
	CHECK_INT_EQ(send_with(mount, (struct tsm_request){.client = id_of(mount), .lock_only = true}),
		     ERR_ACCESS);
}

static void add_deferral(uint64_t id, uint64_t offset, size_t size)
{
	static const uint8_t name[KV_SESSION_NAME_MAX + 1];

	txn_if_exists(&m, record(id));
	txn_patch(&m, record(id), offset, slice_of(name, size));
}

static void a_session_changes_only_its_own_deferral(void)
{
	add_deferral(id_of(mount), KV_SESSION_HEAD, KV_SESSION_NAME_MAX);
	CHECK_OK(send_as(mount, id_of(mount)));
	expect_refusal(admin);
	add_deferral(id_of(mount), KV_SESSION_HEAD, KV_SESSION_NAME_MAX + 1);
	expect_refusal(mount);
	add_deferral(id_of(mount), KV_SESSION_HEAD - 1, 1);
	expect_refusal(mount);
	txn_patch(&m, record(id_of(mount)), KV_SESSION_HEAD, slice_str("revived"));
	expect_refusal(mount);
}

static void the_counter_is_safe(void)
{
	txn_add(&m, meta(KV_KEY_CLIENTS), stamp, -1, false);
	expect_refusal(admin);
	txn_delete_range(&m, slice_str("\x80"), meta("d"));
	expect_refusal(mount);
	txn_add(&m, meta(KV_KEY_INODES), stamp, 1024, true);
	CHECK_OK(send_as(mount, id_of(mount)));
}

static void a_reader_writes_only_its_record(void)
{
	add_creation(id_of(reader), KV_SESSION_NAME_MAX);
	CHECK_OK(send_as(reader, id_of(reader)));
	CHECK_INT_EQ(w.kind, KV_WARRANT_BEGINS);
	txn_delete(&m, slice_str("1a"));
	expect_refusal(reader);
	add_renewal(id_of(reader));
	CHECK_OK(send_as(reader, id_of(reader)));
	CHECK_INT_EQ(w.kind, KV_WARRANT_IF_ALIVE);
	txn_patch(&m, record(id_of(reader)), 9000, slice_str("x"));
	expect_refusal(reader);
	add_creation(id_of(reader), KV_SESSION_NAME_MAX + 1);
	expect_refusal(reader);
	txn_get(&m, slice_str("1a"));
	txn_delete(&m, slice_str("2a"));
	expect_refusal(reader);
	txn_delete(&m, meta(KV_KEY_INODES));
	expect_refusal(reader);
}

static void a_reader_keeps_no_locks(void)
{
	txn_get(&m, slice_str("1a"));
	txn_get(&m, slice_str("2a"));
	CHECK_OK(send_as(reader, id_of(reader)));
	CHECK_INT_EQ(send_with(reader, (struct tsm_request){.client = id_of(reader), .lock_only = true}),
		     ERR_ACCESS);
	txn_get(&m, slice_str("3a"));
	CHECK_INT_EQ(send_as(reader, id_of(reader)), ERR_BUSY);
}

static void a_reader_holds_up_no_renewal(void)
{
	txn_get(&m, slice_str("1a"));
	txn_get(&m, record(id_of(mount)));
	expect_refusal(reader);
	txn_get(&m, slice_str("1a"));
	txn_if_exists(&m, meta(KV_KEY_CLIENTS));
	expect_refusal(reader);
}

static void a_reader_leaves_few_replies(void)
{
	struct tsm_request q = {.client = id_of(reader), .sequence = KV_READER_REPLIES_MAX + 1};

	txn_get(&m, slice_str("1a"));
	CHECK_OK(send_with(reader, q));
	CHECK_TRUE(w.kind == KV_WARRANT_IGNORE && w.status == ERR_BUSY);
	q.mark = 1;
	CHECK_OK(send_with(reader, q));
	CHECK_INT_EQ(w.kind, KV_WARRANT_IF_ALIVE);
	tsm_command_cancel(&command, q.client, 99999, ERR_INTERRUPTED);
	CHECK_OK(judge(reader));
	CHECK_INT_EQ(w.kind, KV_WARRANT_IGNORE);
}

static void only_admins_touch_snapshots(void)
{
	const struct tsm_pin_command drop = {.op = TSM_PIN_DROP, .sequence = 1, .id = 1};

	txn_delete(&m, meta(KV_KEY_SNAPSHOTS "/monday"));
	CHECK_OK(send_as(admin, 0));
	CHECK_INT_EQ(send_as(mount, 0), ERR_ACCESS);
	expect_refusal(mount);
	tsm_command_pin(&command, &drop);
	CHECK_OK(judge(admin));
	tsm_command_pin(&command, &drop);
	CHECK_INT_EQ(judge(mount), ERR_ACCESS);
	tsm_command_pin(&command, &drop);
	CHECK_INT_EQ(judge(reader), ERR_ACCESS);
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)

static const struct check_test tests[] = {
	T(ids_rise_across_close_and_rescue),
	T(only_the_owner_uses_an_id),
	T(a_writing_tenant_needs_a_living_session),
	T(only_the_owner_cancels),
	T(owners_and_admins_end_sessions),
	T(no_client_raises_the_floor),
	T(anonymous_requests_only_delete_sessions),
	T(records_of_others_are_safe),
	T(a_session_changes_only_its_own_deferral),
	T(the_counter_is_safe),
	T(only_admins_touch_snapshots),
	T(a_reader_writes_only_its_record),
	T(a_reader_keeps_no_locks),
	T(a_reader_holds_up_no_renewal),
	T(a_reader_leaves_few_replies),
};

CHECK_MAIN(tests)
