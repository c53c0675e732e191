/* Reads that pass decided parts (txn/machine/README.md, "Reading ahead"). */
#include "base/bytes.h"
#include "base/err.h"
#include "tests/lib/txn_hand.h"
#include "txn/machine/tsm_ahead.h"
#include "txn/machine/tsm_horizon.h"

constexpr uint32_t COORDINATOR = 1;
constexpr uint64_t STAMP = 50 * NS_PER_S;
constexpr int WAITS = 1;

static const struct txn_field COUNT = {.offset = 0, .width = 8}, TIME = {.offset = 8, .width = 8};
static struct txh h;
static struct txn_mini m;
static struct txn_result r;
static struct txf_key keys[3];
static uint64_t sequence, token;

#define INODE txf_slice(&keys[0])
#define NAME  txf_slice(&keys[1])
#define BLOCK txf_slice(&keys[2])

static void execute(void)
{
	struct buf b = txh_request(&(struct txh_request){.client = 5, .sequence = ++sequence}, &m);

	txh_apply(&h, &b);
	CHECK_OK(txh_reply(&h, 5, sequence));
	txn_mini_reset(&m);
}

static void setup(void)
{
	static const uint8_t zeros[16];

	txh_open(&h);
	txn_mini_init(&m);
	txn_result_init(&r);
	keys[0] = txf_key(0, 1, FS_KIND_INODE, "");
	keys[1] = txf_key(0, 1, FS_KIND_DENTRY, "hashhas\xff" "name");
	keys[2] = txf_key(0, 1, FS_KIND_BLOCK, "00000000");
	txn_put(&m, INODE, slice_of(zeros, sizeof(zeros)));
	txn_put(&m, NAME, slice_of(zeros, sizeof(zeros)));
	execute();
}

static void teardown(void)
{
	txn_mini_release(&m);
	txn_result_release(&r);
	txh_close(&h);
}

static struct txn_id prepare(void)
{
	struct txn_id id = txn_id_of(9, ++sequence);
	struct buf b = txh_prepare(id, COORDINATOR, 0, false, &m);

	txh_apply(&h, &b);
	txn_mini_reset(&m);
	return id;
}

static void decide(struct txn_id id, uint64_t stamp)
{
	txh_message(&h, &(struct message){MSG_DECISION, COORDINATOR, id, true, .stamp = stamp});
}

static void carry_out(struct txn_id id)
{
	struct buf b = txh_outcome(id, COORDINATOR, true, STAMP);

	txh_apply(&h, &b);
}

static struct slice reply(void)
{
	txh_tick(&h, 0);
	for (unsigned i = 0; i < h.out_count; i++)
		if (h.outs[i].out.kind == TSM_READ_DONE && h.outs[i].out.token == token)
			return h.outs[i].out.bytes;
	return (struct slice){};
}

/* Reads what @m says into @r. */
static int read_items(bool ahead)
{
	struct buf part = txh_part(&m);

	tsm_allow_ahead(h.tsm[0], ahead);
	tsm_read(h.tsm[0], ++token, buf_slice(&part), h.now_ns);
	buf_release(&part);
	txn_result_prepare(&r, &m);
	txn_mini_reset(&m);
	return reply().len > 0 ? txn_result_merge(&r, reply()) : WAITS;
}

static int get(struct slice key, bool ahead)
{
	txn_get(&m, key);
	return read_items(ahead);
}

static uint64_t field(struct txn_field f)
{
	struct slice v = r.reads[0].value.value;

	return v.len == 16 ? le64_get(v.p + f.offset) : UINT64_MAX;
}

static void an_exclusive_write_shows_with_its_version(void)
{
	struct txn_id id;
	uint64_t version;

	txn_put(&m, NAME, slice_str("new"));
	id = prepare();
	CHECK_INT_EQ(get(NAME, true), WAITS);
	decide(id, STAMP);
	CHECK_TRUE(reply().len > 0 && !tsm_has_waiters(h.tsm[0]));
	CHECK_OK(get(NAME, true));
	CHECK_SLICE_EQ(r.reads[0].value.value, slice_str("new"));
	version = r.reads[0].value.version;
	CHECK_INT_EQ(get(NAME, false), WAITS);
	carry_out(id);
	CHECK_OK(get(NAME, false));
	CHECK_U64_EQ(r.reads[0].value.version, version);
}

static void commuting_writes_show_with_a_provisional_one(void)
{
	struct txn_id first, second;

	txn_add(&m, INODE, COUNT, 1, false);
	txn_touch(&m, INODE, TIME);
	first = prepare();
	txn_add(&m, INODE, COUNT, 10, false);
	second = prepare();
	txn_add(&m, INODE, COUNT, 100, false);
	execute();
	decide(first, STAMP);
	CHECK_INT_EQ(get(INODE, true), WAITS);
	decide(second, STAMP);
	CHECK_OK(get(INODE, true));
	CHECK_TRUE(field(COUNT) == 111 && field(TIME) == STAMP);
	CHECK_U64_EQ(r.reads[0].value.version, TXN_VERSION_PROVISIONAL);
	carry_out(second);
	carry_out(first);
	CHECK_OK(get(INODE, true));
	CHECK_TRUE(field(COUNT) == 111 && field(TIME) == STAMP && r.reads[0].value.version >= STAMP);
}

static void only_inodes_get_one(void)
{
	txn_add(&m, NAME, COUNT, 1, false);
	decide(prepare(), STAMP);
	CHECK_INT_EQ(get(NAME, true), WAITS);
}

static void a_time_in_the_future_waits(void)
{
	struct buf stored = BUF_INIT;

	txn_set_u64(&m, INODE, TIME, STAMP + 1);
	execute();
	txn_touch(&m, INODE, TIME);
	decide(prepare(), STAMP);
	CHECK_INT_EQ(get(INODE, true), WAITS);
	CHECK_ERR(tsm_get_ahead(h.tsm[0], INODE, &stored), ERR_BUSY);
	buf_release(&stored);
}

static void blocks_scans_conditions_and_ranges_wait(void)
{
	const struct txf_key end = txf_key(0, 1, FS_KIND_DENTRY, "z");
	const struct txf_key behind = txf_key(0, 1, FS_KIND_INODE, "z");

	txn_put(&m, BLOCK, slice_str("data"));
	txn_delete(&m, NAME);
	txn_delete_range(&m, INODE, txf_slice(&behind));
	decide(prepare(), STAMP);
	CHECK_OK(get(NAME, true));
	CHECK_ERR(r.reads[0].value.status, ERR_NOT_FOUND);
	CHECK_INT_EQ(get(BLOCK, true), WAITS);
	CHECK_INT_EQ(get(INODE, true), WAITS);
	txn_scan(&m, NAME, txf_slice(&end), 1);
	CHECK_INT_EQ(read_items(true), WAITS);
	txn_if_absent(&m, NAME);
	CHECK_INT_EQ(read_items(true), WAITS);
}

static void a_spurious_part_does_not_show(void)
{
	txn_delete(&m, NAME);
	decide(prepare(), 1);
	CHECK_INT_EQ(get(NAME, true), WAITS);
}

static void the_next_reign_forgets_the_decision(void)
{
	txn_delete(&m, NAME);
	decide(prepare(), STAMP);
	tsm_set_leading(h.tsm[0], false, h.now_ns);
	tsm_set_leading(h.tsm[0], true, h.now_ns);
	CHECK_INT_EQ(get(NAME, true), WAITS);
}

static int settled_status(void)
{
	struct buf part, body = BUF_INIT;
	int status = WAITS;

	txn_get(&m, NAME);
	part = txh_part(&m);
	txn_mini_reset(&m);
	tsm_read_stored(&body, true, buf_slice(&part));
	tsm_read(h.tsm[0], ++token, buf_slice(&body), h.now_ns);
	CHECK_OK(tsm_reply_head(reply(), &status, &(uint64_t){0}, &(uint32_t){0}));
	buf_release(&part);
	buf_release(&body);
	return status;
}

/* If outcomes are held back, each of a series of renames hands its locks straight to the next. */
static void a_settled_read_waits_and_hurries_outcomes(void)
{
	struct txn_id id;

	txn_delete(&m, NAME);
	id = prepare();
	decide(id, STAMP);
	CHECK_TRUE(!tsm_has_waiters(h.tsm[0]));
	CHECK_ERR(settled_status(), ERR_BUSY);
	CHECK_TRUE(tsm_has_waiters(h.tsm[0]));
}

/* A view would otherwise take the name for absent since its horizon. */
static void a_prepared_deletion_is_not_old(void)
{
	struct buf body = BUF_INIT;
	uint64_t stamp = 0;

	txn_delete(&m, NAME);
	(void)prepare();
	tsm_read_deleted(&body, NAME);
	tsm_read(h.tsm[0], ++token, buf_slice(&body), h.now_ns);
	CHECK_OK(tsm_reply_head(reply(), &(int){0}, &stamp, &(uint32_t){0}));
	CHECK_TRUE(stamp >= STAMP);
	buf_release(&body);
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)
static const struct check_test tests[] = {
	T(an_exclusive_write_shows_with_its_version),
	T(commuting_writes_show_with_a_provisional_one),
	T(only_inodes_get_one),
	T(a_time_in_the_future_waits),
	T(blocks_scans_conditions_and_ranges_wait),
	T(a_spurious_part_does_not_show),
	T(the_next_reign_forgets_the_decision),
	T(a_settled_read_waits_and_hurries_outcomes),
	T(a_prepared_deletion_is_not_old),
};
CHECK_MAIN(tests)
