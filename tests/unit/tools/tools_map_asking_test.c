/* fsck asks each group for its places, but few at a time. This file takes the place of the store. */
#include "base/err.h"
#include "tests/lib/fiber_case.h"
#include "tools/ask/map_check.h"

#define GROUPS 13u

static struct census census = {.has_papers = true, .roster.group_count = GROUPS};
static unsigned asked[GROUPS];
static int result = 1;

int census_take(const struct reach_way *w, struct census **out, struct msg *m)
{
	(void)w;
	(void)m;
	*out = &census;
	return 0;
}

int census_refresh(struct census *c)
{
	(void)c;
	return ERR_UNREACHABLE;
}

void census_free(struct census *c)
{
	(void)c;
}

int kv_client_holdings(struct kv_client *c, uint32_t group, struct tsm_holdings *out)
{
	(void)c;
	*out = (struct tsm_holdings){0};
	asked[group]++;
	return fiber_sleep(NS_PER_MS);
}

static void check_map(void *ctx)
{
	result = map_check(NULL, NULL, NULL, ctx, NULL);
}

static void at_most_four_groups_answer_at_once(void)
{
	start(check_map, NULL);
	for (unsigned round = 0; round < 10 * GROUPS; round++) {
		fiber_sched_run(sched);
		CHECK_TRUE(fake_armed(&fe) <= 4);
		fake_advance(&fe, fe.now_ns + NS_PER_MS);
	}
	CHECK_OK(result);
	for (uint32_t group = 0; group < GROUPS; group++)
		CHECK_INT_EQ(asked[group], 1);
}

static const struct check_test tests[] = {TEST(at_most_four_groups_answer_at_once)};

CHECK_MAIN(tests)
