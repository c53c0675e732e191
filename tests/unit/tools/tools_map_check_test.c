/* fsck's comparison of the shard map with what one group owns. */
#include "tests/lib/check.h"
#include "tools/ask/map_check.h"

static struct kv_shard shards[] = {{0, 1}, {0x100, 2}, {0x4000, 1}};
static struct kv_shard_move move = {.id = 9, .from = 0x100, .to = 0x4000, .source = 2, .target = 3};
static struct kv_roster roster = {.version = 9, .shards = shards, .shard_count = 3, .moves = &move};
static struct tsm_holdings holdings;
static struct msg told;

static void on_fault(void *ctx, uint32_t group, const char *text)
{
	msg_add(ctx, "%u: %s\n", group, text);
}

/* The group owns [@from, @to), and [@also, KV_PLACES). */
static int faults(uint32_t group, uint32_t from, uint32_t to, uint32_t also)
{
	memset(holdings.owned, 0, sizeof(holdings.owned));
	for (uint32_t place = 0; place < KV_PLACES; place++)
		if ((place >= from && place < to) || place >= also)
			holdings.owned[place / 8] |= 1u << place % 8;
	told.text[0] = '\0';
	return map_check_group(&roster, group, &holdings, on_fault, &told);
}

static void each_place_has_the_owner_that_the_map_names(void)
{
	roster.move_count = 0;
	CHECK_INT_EQ(faults(0, 0, 0, KV_PLACES), 0);
	CHECK_INT_EQ(faults(1, 0, 0x100, 0x4000), 0);
	CHECK_INT_EQ(faults(2, 0x100, 0x3fff, KV_PLACES - 3), 2);
	CHECK_STR_EQ(
		told.text,
		"2: the shard map gives the places 3fff-3fff to group 2, which does not own them\n"
		"2: the shard map gives the places 7ffd-7fff to group 1, but group 2 owns them\n");
}

static void only_its_two_groups_may_have_a_moving_shard(void)
{
	roster.move_count = 1;
	CHECK_INT_EQ(faults(2, 0, 0, KV_PLACES), 0);
	CHECK_INT_EQ(faults(3, 0x100, 0x4000, KV_PLACES), 0);
	CHECK_INT_EQ(faults(3, 0xff, 0x4000, KV_PLACES), 1);
	CHECK_INT_EQ(faults(1, 0, 0x4000, 0x4000), 1);
}

static void after_the_switch_only_the_target_has_it(void)
{
	roster.move_count = 1;
	shards[1].group = 3;
	move.stage = KV_SHARD_SWITCHED;
	CHECK_INT_EQ(faults(2, 0x100, 0x4000, KV_PLACES), 1);
	CHECK_INT_EQ(faults(3, 0, 0, KV_PLACES), 1);
	shards[1].group = 2;
	move.stage = KV_SHARD_COPYING;
}

static void a_group_that_is_ahead_of_the_map_is_not_judged(void)
{
	holdings.move = (struct tsm_move){.id = 10, .state = TSM_MOVE_LEFT};
	CHECK_INT_EQ(faults(1, 0, 0, 0x4000), -1);
	holdings.move.state = TSM_MOVE_NONE; /* a rescue has raised the id */
	CHECK_INT_EQ(faults(1, 0, 0, 0x4000), 1);
}

static const struct check_test tests[] = {
	CHECK_TEST(each_place_has_the_owner_that_the_map_names),
	CHECK_TEST(only_its_two_groups_may_have_a_moving_shard),
	CHECK_TEST(after_the_switch_only_the_target_has_it),
	CHECK_TEST(a_group_that_is_ahead_of_the_map_is_not_judged),
};

CHECK_MAIN(tests)
