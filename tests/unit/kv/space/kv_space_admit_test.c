/* Accounts in, verdict out: a command of 100 bytes in a group of three. The first member leads. */
#include "base/err.h"
#include "kv/space/space.h"
#include "tests/lib/check.h"

#define MEMBERS 3
#define STEP_NS (NS_PER_S / 2)
#define NEVER	40 /* steps */

enum state { AMPLE, AWAY, UNTOLD, FULL, STALE, FREEING, SPENT, LOG_FULL, EXHAUSTED, BEHIND, LAGS };

static struct space_ledger ledger;
static struct space_credit peers[MEMBERS], before[MEMBERS];
static struct space_request request;

static struct space_credit credit_in(enum state state)
{
	bool full = state == FULL || state == STALE || state == FREEING;

	return (struct space_credit){.account = {.known = state != UNTOLD,
						 .exhausted = state == EXHAUSTED,
						 .freeing = state == FREEING,
						 .leaders = 1,
						 .writable = full || state == UNTOLD ? 0 : 1000,
						 .spare = state == EXHAUSTED ? 0 : 1000,
						 .intake = state == LOG_FULL ? 99 : 1000,
						 .behind = {state == BEHIND}},
				     .heard_ns = NS_PER_S - (state == STALE ? SPACE_TRUSTED_NS : 0),
				     .owed.stored = state == SPENT ? 501 : 0,
				     .lag = state == LAGS ? 2001 : 0};
}

static void begin(enum kv_need need, const enum state *states)
{
	ledger = (struct space_ledger){.segment = 512};
	request = (struct space_request){
		.now_ns = NS_PER_S, .bytes = 100, .need = need, .count = MEMBERS, .leads = true};
	for (int i = 0; i < MEMBERS; i++) {
		struct space_credit *c = i == 0 ? &ledger.own : &peers[i];

		*c = before[i] = credit_in(states[i]);
		request.members[i] = states[i] == AWAY ? NULL : c;
	}
}

/* Tries twice a second, each time with fresh accounts of the same figures. */
static int admit_patiently(int *waits)
{
	for (*waits = 0;; ++*waits) {
		int verdict = space_admit(&ledger, &request);

		space_audit_verdict(&request, before, verdict);
		if (verdict != ERR_BUSY || *waits == NEVER)
			return verdict;
		request.now_ns += STEP_NS;
		ledger.own.heard_ns = peers[1].heard_ns = peers[2].heard_ns = request.now_ns;
	}
}

static void accounts_give_verdicts(void)
{
	static const struct {
		enum kv_need need;
		enum state states[MEMBERS];
		int waits, verdict;
	} rows[] = {
		{KV_NEED_NEW, {AMPLE, AMPLE, AMPLE}, 0, 0},
		{KV_NEED_NEW, {AMPLE, AWAY, AWAY}, 0, 0},
		{KV_NEED_NEW, {AMPLE, UNTOLD, EXHAUSTED}, 0, 0},
		{KV_NEED_NEW, {AMPLE, AMPLE, FULL}, 0, ERR_NOSPACE},
		{KV_NEED_NEW, {AMPLE, AMPLE, STALE}, 1, ERR_NOSPACE},
		{KV_NEED_NEW, {AMPLE, AMPLE, FREEING}, 16, ERR_NOSPACE},
		{KV_NEED_NEW, {AMPLE, FULL, FREEING}, 0, ERR_NOSPACE},
		{KV_NEED_NEW, {AMPLE, AMPLE, SPENT}, 6, 0},
		{KV_NEED_NEW, {AMPLE, AMPLE, LOG_FULL}, 6, 0},
		{KV_NEED_NEW, {LOG_FULL, AMPLE, AMPLE}, 16, ERR_NOSPACE},
		{KV_NEED_NEW, {EXHAUSTED, AMPLE, AMPLE}, 16, ERR_NOSPACE},
		{KV_NEED_NEW, {AMPLE, AWAY, EXHAUSTED}, 0, ERR_NOSPACE},
		{KV_NEED_NEW, {AMPLE, BEHIND, LAGS}, 0, ERR_NOSPACE},
		{KV_NEED_OVERWRITE, {FULL, FULL, FREEING}, 0, 0},
		{KV_NEED_OVERWRITE, {FULL, EXHAUSTED, EXHAUSTED}, 0, ERR_NOSPACE},
		{KV_NEED_AGAIN, {FULL, BEHIND, EXHAUSTED}, 0, 0},
		{KV_NEED_AGAIN, {AMPLE, AMPLE, SPENT}, NEVER, ERR_BUSY},
		{KV_NEED_AGAIN, {AMPLE, EXHAUSTED, EXHAUSTED}, NEVER, ERR_BUSY},
		{KV_NEED_HISTORY, {AMPLE, SPENT, EXHAUSTED}, 0, 0},
		{KV_NEED_HISTORY, {AMPLE, AMPLE, FREEING}, 0, ERR_NOSPACE},
	};

	for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		int waits, verdict;

		begin(rows[i].need, rows[i].states);
		verdict = admit_patiently(&waits);
		if (verdict != rows[i].verdict || waits != rows[i].waits)
			CHECK_FAIL("row %zu: verdict %d after %d waits", i, verdict, waits);
	}
}

static void a_leader_asks_before_its_part_is_spent(void)
{
	begin(KV_NEED_NEW, (enum state[]){AMPLE, AMPLE, AMPLE});
	for (int admitted = 0; admitted < 5; admitted++) {
		CHECK_INT_EQ(space_wants_account(&ledger, &peers[1], NS_PER_S), admitted >= 3);
		CHECK_OK(space_admit(&ledger, &request));
	}
	CHECK_ERR(space_admit(&ledger, &request), ERR_BUSY);
}

static void a_full_log_delays_and_then_refuses(void)
{
	ledger = (struct space_ledger){0};
	for (uint64_t step = 1; step <= 17; step++)
		CHECK_ERR(space_admit_log(&ledger, false, step * STEP_NS),
			  step < 17 ? ERR_BUSY : ERR_NOSPACE);
	CHECK_OK(space_admit_log(&ledger, true, 17 * STEP_NS));
	CHECK_ERR(space_admit_log(&ledger, false, 17 * STEP_NS), ERR_BUSY);
}

static void audit(void *verdict)
{
	space_audit_verdict(&request, before, *(int *)verdict);
}

static void the_audit_finds_wrong_verdicts(void)
{
	static const enum state refusing[] = {FULL, LOG_FULL, EXHAUSTED};
	int admitted = 0, refused = ERR_NOSPACE;

	begin(KV_NEED_AGAIN, (enum state[]){AMPLE, AMPLE, AWAY});
	CHECK_ABORTS(audit, &admitted); /* without a charge */
	CHECK_ABORTS(audit, &refused);
	request.need = KV_NEED_NEW;
	CHECK_OK(space_admit(&ledger, &request));
	audit(&admitted);
	CHECK_ABORTS(audit, &refused); /* with a charge */
	for (size_t i = 0; i < sizeof(refusing) / sizeof(refusing[0]); i++) {
		before[1] = credit_in(refusing[i]);
		CHECK_ABORTS(audit, &admitted);
	}
}

static void a_waiting_command_wants_a_spent_account_renewed(void)
{
	begin(KV_NEED_NEW, (enum state[]){AMPLE, AMPLE, SPENT});
	CHECK_ERR(space_admit(&ledger, &request), ERR_BUSY);
	CHECK_U64_EQ(peers[1].lacked_ns, 0);
	CHECK_U64_EQ(peers[2].lacked_ns, request.now_ns);
}

static const struct check_test tests[] = {
	CHECK_TEST(accounts_give_verdicts),
	CHECK_TEST(a_leader_asks_before_its_part_is_spent),
	CHECK_TEST(a_full_log_delays_and_then_refuses),
	CHECK_TEST(the_audit_finds_wrong_verdicts),
	CHECK_TEST(a_waiting_command_wants_a_spent_account_renewed),
};
CHECK_MAIN(tests)
