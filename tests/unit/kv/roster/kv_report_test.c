/* Reports of programs that are newer than their reader. */
#include "base/err.h"
#include "kv/roster/report.h"
#include "tests/lib/check.h"

static int with_one_more_field(const struct kv_report *sent)
{
	struct buf b = BUF_INIT;
	struct kv_report r;
	int err;

	kv_report_encode(&b, sent);
	enc_u64(&b, 7);
	err = kv_report_decode(buf_slice(&b), &r);
	buf_release(&b);
	if (err)
		return err;
	CHECK_U64_EQ(r.account.writable, sent->account.writable);
	CHECK_STR_EQ(r.machine, sent->machine);
	kv_report_release(&r);
	return 0;
}

static void a_later_level_keeps_the_known_fields(void)
{
	struct kv_report r = {.level = KV_LEVEL + 1};

	CHECK_OK(with_one_more_field(&r));
	r.account = (struct kv_account){.known = true, .sharers = 1, .writable = 99};
	CHECK_OK(with_one_more_field(&r));
	r.machine[0] = 'm';
	CHECK_OK(with_one_more_field(&r));
	r.level = KV_LEVEL;
	CHECK_ERR(with_one_more_field(&r), ERR_PROTO);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_later_level_keeps_the_known_fields),
};
CHECK_MAIN(tests)
