/* The members and the first epoch of new groups. */
#include <stdio.h>

#include "base/err.h"
#include "tests/lib/check.h"
#include "tests/lib/plan_world.h"

static struct msg m;

static const struct kv_roster_group *add(void)
{
	CHECK_OK(kv_plan_add_group(&pw.roster, &pw.survey, &m));
	return &pw.roster.groups[pw.roster.group_count - 1];
}

static void replicas_and_first_leaders_spread(void)
{
	uint32_t leads[7] = {0};

	pw_begin(6, 1, 3);
	for (uint32_t i = 0; i < 60; i++)
		leads[add()->founders.ids[0]]++;
	for (uint32_t id = 1; id <= 6; id++) {
		CHECK_TRUE(leads[id] >= 8 && leads[id] <= 12);
		CHECK_TRUE(kv_roster_count_places(&pw.roster, id) <= 32);
	}
}

static void copies_have_different_labels(void)
{
	pw_begin(6, 1, 3);
	for (uint32_t id = 1; id <= 6; id++)
		snprintf(pw_node(id)->label, KV_LABEL_SIZE, "rack=%u", id % 3);
	for (uint32_t i = 0; i < 10; i++) {
		const uint32_t *ids = add()->members.ids;

		CHECK_INT_EQ(1u << ids[0] % 3 | 1u << ids[1] % 3 | 1u << ids[2] % 3, 7);
	}
}

static void no_group_gets_fewer_copies_than_meta(void)
{
	pw_begin(3, 1, 3);
	pw_lose(3, KV_NODE_ACTIVE);
	CHECK_INT_EQ(add()->members.ids[2], 3);
	pw_node(3)->state = KV_NODE_DEAD;
	CHECK_ERR(kv_plan_add_group(&pw.roster, &pw.survey, &m), ERR_CONDITION);
	CHECK_INT_EQ(pw.roster.group_count, 3);

	pw_begin(1, 1, 1);
	pw.roster.replicas = 3;
	CHECK_INT_EQ(add()->members.count, 1);
}

static void the_first_epoch_follows_a_rescue_and_is_stored(void)
{
	struct buf bytes = BUF_INIT;
	struct kv_roster copy = {0};

	pw_begin(3, 1, 3);
	CHECK_INT_EQ(add()->epoch, 2);
	pw.roster.rescue.epoch = 70;
	CHECK_INT_EQ(add()->epoch, 71);
	pw.roster.rescue.epoch = 0;
	pw.roster.groups[3].epoch++;
	kv_roster_encode(&bytes, &pw.roster);
	CHECK_OK(kv_roster_decode(buf_slice(&bytes), &copy));
	CHECK_TRUE(copy.group_count == 4 && copy.groups[3].first_epoch == 71);
	kv_roster_release(&copy);
	buf_release(&bytes);
}

static const struct check_test tests[] = {
	CHECK_TEST(replicas_and_first_leaders_spread),
	CHECK_TEST(copies_have_different_labels),
	CHECK_TEST(no_group_gets_fewer_copies_than_meta),
	CHECK_TEST(the_first_epoch_follows_a_rescue_and_is_stored),
};

CHECK_MAIN(tests)
