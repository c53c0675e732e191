/* The OUTCOME of a two-phase commit waits for the group's next command, unless somebody needs it. */
#include "base/err.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_replica_fixture.h"
#include "txn/machine/tsm_internal.h"

#define COORDINATOR 2u
#define CLIENT	    9u

static struct krf f; /* of one member: an entry takes no time */
static uint64_t sequence;

static void setup(void)
{
	krf_open(&f, 1);
	f.others = true;
	(void)krf_elect(&f);
}

static void teardown(void)
{
	krf_close(&f);
}

static uint64_t entries(void)
{
	struct paxos_status s;

	kv_replica_status(f.members[1].replica, f.now_ns, &s);
	return s.applied;
}

static int route(void *ctx, struct slice key, struct slice to, uint32_t *group)
{
	(void)ctx;
	(void)key;
	(void)to;
	*group = KRF_GROUP;
	return 0;
}

static void tell(struct message m)
{
	struct buf b = BUF_INIT;

	m.from = COORDINATOR;
	m.id = txn_id_of(CLIENT, sequence);
	txn__enc_message(&b, &m);
	kv_replica_txn(f.members[1].replica, buf_slice(&b));
	buf_release(&b);
	krf_settle(&f);
}

/* Of a put of "a". Returns the entries so far. */
static uint64_t prepare(void)
{
	struct txn_part parts[TXN_GROUPS_MAX];
	struct txn_mini m;
	uint8_t k[64];
	uint32_t n = 0;

	sequence++;
	txn_mini_init(&m);
	txn_put(&m, krf_key("a", k), slice_str("1"));
	CHECK_OK(txn_split(&m, route, NULL, parts, &n));
	tell((struct message){.kind = MSG_PREPARE, .body = buf_slice(&parts[0].body)});
	txn_parts_release(parts, n);
	txn_mini_release(&m);
	return entries();
}

static void commit(void)
{
	tell((struct message){
		.kind = MSG_DECISION, .commit = true, .stamp = (2000 + sequence) * NS_PER_S});
}

static void alone_it_leaves_after_its_time(void)
{
	uint64_t before = prepare();

	commit();
	CHECK_U64_EQ(kv_replica_deadline(f.members[1].replica), f.now_ns + KV_WIND_UP_NS);
	krf_pass(&f, KV_WIND_UP_NS - 1);
	CHECK_U64_EQ(entries(), before);
	krf_pass(&f, 1);
	CHECK_U64_EQ(entries(), before + 1);
}

static void it_shares_the_entry_of_the_next_command(void)
{
	uint64_t before = prepare(), call;

	commit();
	call = krf_put(&f, 1, "a", "2");
	krf_settle(&f);
	CHECK_OK(krf_answer(&f, call, NULL));
	CHECK_U64_EQ(entries(), before + 1);
}

static void a_command_in_line_ends_the_wait(void)
{
	uint64_t call;

	(void)prepare();
	call = krf_put(&f, 1, "a", "2");
	krf_pass(&f, 2 * KV_WIND_UP_NS);
	CHECK_INT_EQ(krf_answer(&f, call, NULL), 1);
	commit();
	CHECK_OK(krf_answer(&f, call, NULL));
}

static void a_read_ends_this_wait_only(void)
{
	uint64_t before, call;

	(void)prepare();
	commit();
	call = krf_get(&f, 1, "a");
	krf_settle(&f);
	CHECK_OK(krf_answer(&f, call, NULL));

	before = prepare();
	commit();
	CHECK_U64_EQ(entries(), before);
}

static void watch(const char *name)
{
	uint8_t k[64];
	struct kv_watch_request q = {.wait_ns = NS_PER_S, .key = krf_key(name, k)};
	struct buf body = BUF_INIT;

	kv_watch_request_encode(&body, &q);
	kv_replica_watch(f.members[1].replica,
			 &(struct kv_caller){.conn = 5, .call = ++f.last_call, .type = KV_WATCH},
			 buf_slice(&body), &(struct kv_time){f.now_ns, f.now_ns});
	buf_release(&body);
	krf_settle(&f);
}

static void only_a_watch_of_its_own_key_ends_the_wait(void)
{
	uint64_t before;

	watch("a");
	watch("b");
	before = prepare();
	commit();
	CHECK_U64_EQ(entries(), before + 1);

	before = prepare(); /* the watch of "a" has got its answer */
	commit();
	CHECK_U64_EQ(entries(), before);
}

/* The FORGET is due just after a read has waited. Returns the entries before it. */
static uint64_t forget_under_contention(void)
{
	uint64_t before;

	(void)prepare();
	commit();
	(void)krf_get(&f, 1, "a");
	krf_settle(&f);
	before = entries();
	tell((struct message){.kind = MSG_END});
	krf_pass(&f, TSM_LAZY_NS);
	krf_pass(&f, KV_WIND_UP_NS);
	return before;
}

static void on_a_slow_disk_forget_needs_no_entry_of_its_own(void)
{
	uint64_t before = forget_under_contention();

	CHECK_U64_EQ(entries(), before + 1);
	f.members[1].slow = true;
	before = forget_under_contention();
	CHECK_U64_EQ(entries(), before);
	krf_pass(&f, KV_FORGET_NS);
	CHECK_U64_EQ(entries(), before + 1);
	before = forget_under_contention();
	CHECK_U64_EQ(prepare(), before + 1);
	krf_pass(&f, KV_FORGET_NS);
	CHECK_U64_EQ(entries(), before + 1);
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)

/* Applies the calls so far. Returns a reference to their entry. */
static struct paxos_entry *next_entry(void)
{
	struct krf_member *m = &f.members[1];
	struct paxos_entry *e;

	m->hold_jobs = true;
	krf_settle(&f);
	while (container_of(STAILQ_FIRST(&m->jobs), struct kv_job, work)->kind != KV_JOB_ENTRY)
		CHECK_TRUE(krf_run_job(&f, 1));
	e = paxos_entry_ref(container_of(STAILQ_FIRST(&m->jobs), struct kv_job, work)->entry);
	m->hold_jobs = false;
	krf_settle(&f);
	return e;
}

static void a_large_request_waits_in_the_memory_of_its_entry(void)
{
	static char value[BLOCK_SIZE];
	struct buf back = BUF_INIT;
	struct paxos_entry *e;
	uint64_t get;

	(void)prepare();
	(void)krf_put(&f, 1, "a", memset(value, 'x', sizeof(value) - 1));
	e = next_entry();
	CHECK_TRUE(e->memory && e->memory->refs == 2);
	commit();
	get = krf_get(&f, 1, "a");
	krf_settle(&f);
	CHECK_OK(krf_answer(&f, get, &back));
	CHECK_SLICE_EQ(buf_slice(&back), slice_str(value));
	CHECK_TRUE(e->memory && e->memory->refs == 1);
	paxos_entry_unref(e);
	buf_release(&back);
}

/* The leader first sees each request apart from its entry. Later ones find too much slack. */
static void coordinators_share_an_entry_within_a_bound(void)
{
	enum { REQUESTS = 100 };
	static const uint8_t block[BLOCK_SIZE];
	struct txn_part parts[TXN_GROUPS_MAX];
	struct tsm_request q = {.client = CLIENT, .parts = parts};
	struct buf request = BUF_INIT;
	struct txn_mini m = {0};
	struct paxos_entry *e;
	uint8_t key[64];

	q.home = krf_key("a", key);
	txn_put(&m, q.home, slice_of(block, BLOCK_SIZE));
	CHECK_OK(txn_split(&m, route, NULL, parts, &q.part_count));
	parts[q.part_count++] = (struct txn_part){.group = COORDINATOR, .body = BUF_INIT};
	txn__part_head(&parts[1].body, 0, 0, 0, 0);
	for (q.sequence = 1; q.sequence <= REQUESTS; q.sequence++) {
		buf_reset(&request);
		tsm_request_encode(&q, &request);
		(void)krf_exec_bytes(&f, 1, buf_slice(&request));
	}
	e = next_entry();
	CHECK_TRUE(e->len > REQUESTS * BLOCK_SIZE);
	CHECK_TRUE(e->memory->refs > 4 && e->memory->refs < 10);
	paxos_entry_unref(e);
	buf_release(&request);
	txn_parts_release(parts, q.part_count);
	txn_mini_release(&m);
}

/* Returns the call. The other part writes, too. */
static uint64_t coordinate(void)
{
	struct txn_part parts[TXN_GROUPS_MAX];
	struct tsm_request q = {.client = CLIENT, .sequence = ++sequence, .parts = parts};
	struct buf request = BUF_INIT;
	struct txn_mini m = {0};
	uint8_t key[64];
	uint64_t call;

	q.home = krf_key("a", key);
	txn_put(&m, q.home, slice_str("1"));
	CHECK_OK(txn_split(&m, route, NULL, parts, &q.part_count));
	parts[q.part_count++] = (struct txn_part){.group = COORDINATOR, .body = parts[0].body};
	tsm_request_encode(&q, &request);
	call = krf_exec_bytes(&f, krf_serving(&f), buf_slice(&request));
	krf_settle(&f);
	buf_release(&request);
	txn_parts_release(parts, 1);
	txn_mini_release(&m);
	return call;
}

static void a_staged_commit_costs_its_coordinator_one_entry(void)
{
	uint64_t before = entries();
	struct buf yes = BUF_INIT;

	f.stages = true;
	txn__reply_head(&yes, &(struct reply_head){.stamp = 1});
	for (unsigned i = 1; i <= 10; i++) {
		uint64_t call = coordinate();

		CHECK_INT_EQ(krf_answer(&f, call, NULL), 1);
		tell((struct message){.kind = MSG_VOTE, .staged = true, .body = buf_slice(&yes)});
		CHECK_OK(krf_answer(&f, call, NULL));
		CHECK_U64_EQ(entries(), before + i);
	}
	buf_release(&yes);
}

static const struct check_test tests[] = {
	T(a_staged_commit_costs_its_coordinator_one_entry),
	T(alone_it_leaves_after_its_time),
	T(it_shares_the_entry_of_the_next_command),
	T(a_command_in_line_ends_the_wait),
	T(a_read_ends_this_wait_only),
	T(only_a_watch_of_its_own_key_ends_the_wait),
	T(on_a_slow_disk_forget_needs_no_entry_of_its_own),
	T(a_large_request_waits_in_the_memory_of_its_entry),
	T(coordinators_share_an_entry_within_a_bound),
};

CHECK_MAIN(tests)
