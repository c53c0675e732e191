/* The verdicts of a transfer's source, and the stages of its receiver. */
#include "base/err.h"
#include "kv/node/transfer/transfer_internal.h"
#include "tests/lib/check.h"

static void verdicts_keep_their_released_codes(void)
{
	static const struct {
		enum kv_source_verdict verdict;
		int code;
	} released[] = {
		{KV_SOURCE_OFFERS, 0},
		{KV_SOURCE_USE_LOG, ERR_EXISTS},
		{KV_SOURCE_ONLY_WHOLE, ERR_NOT_FOUND},
		{KV_SOURCE_ASK_LEADER, ERR_NOT_LEADER},
		{KV_SOURCE_ASK_LATER, ERR_BUSY},
		{KV_SOURCE_NO_STATE, ERR_NO_GROUP},
		{KV_SOURCE_UNFIT, ERR_AMNESIA},
		{KV_SOURCE_DISPUTED, ERR_CORRUPT},
	};

	for (size_t i = 0; i < sizeof(released) / sizeof(released[0]); i++) {
		CHECK_ERR(kv_source_verdict_encode(released[i].verdict), released[i].code);
		CHECK_INT_EQ(kv_source_verdict_decode(released[i].code), released[i].verdict);
	}
	CHECK_INT_EQ(kv_source_verdict_decode(ERR_TIMEOUT), KV_SOURCE_FAILED);
}

static struct node_group group;
static struct snapshot_fetch fetch = {.group = &group};

static void enter(void *stage)
{
	kv__transfer_enter(&fetch, *(enum transfer_stage *)stage);
}

static void check_refused(enum transfer_stage stage)
{
	CHECK_ABORTS(enter, &stage);
}

static void a_transfer_skips_no_step(void)
{
	kv__transfer_enter(&fetch, TRANSFER_ASKING);
	kv__transfer_enter(&fetch, TRANSFER_STAGING);
	check_refused(TRANSFER_REPLACING); /* without a flush */
	fetch.job.pending = true;
	check_refused(TRANSFER_FLUSHING); /* with a chunk under way */
	fetch.job.pending = false;
	kv__transfer_enter(&fetch, TRANSFER_FLUSHING);
	check_refused(TRANSFER_DECIDING); /* while the group's other jobs run */
	kv__transfer_enter(&fetch, TRANSFER_DROPPING);
	check_refused(TRANSFER_INSTALLED);
}

static const struct check_test tests[] = {
	CHECK_TEST(verdicts_keep_their_released_codes),
	CHECK_TEST(a_transfer_skips_no_step),
};
CHECK_MAIN(tests)
