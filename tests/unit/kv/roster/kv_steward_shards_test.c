/* The steward beside moves of shards: it undoes them, waits after failures, and ends holds. */
#include "base/err.h"
#include "kv/roster/steward.h"
#include "tests/lib/check.h"
#include "tests/lib/shard_world.h"

static struct kv_steward *steward;
static uint64_t now_ns;
static uint32_t heir; /* of group 0, in the last order */
static uint32_t stalled; /* the node that has applied nothing of group 0 */
static uint32_t down;	 /* the node that sends no reports */
static uint32_t counting; /* the node whose tally of group 1 is unconfirmed */
static struct kv_heir heirs[NODES_MAX];

static void on_poll(void *ctx, uint32_t node, bool with_roster)
{
	(void)ctx;
	(void)node;
	(void)with_roster;
}

static void on_order(void *ctx, uint32_t node, const struct kv_order *o)
{
	(void)ctx;
	(void)node;
	if (o->group == 0)
		heir = o->leader;
}

static int on_propose(void *ctx, struct slice roster)
{
	(void)ctx;
	kv_roster_release(&pw.roster);
	return kv_roster_decode(roster, &pw.roster);
}

static void on_note(void *ctx, const char *line)
{
	(void)ctx;
	CHECK_TRUE(line[0]);
}

static void second(void)
{
	now_ns += NS_PER_S;
	sw_report();
	for (uint32_t id = 1; id <= pw.roster.node_count; id++) {
		struct buf b = BUF_INIT;
		struct kv_report r;

		if (id == down)
			continue;
		kv_report_encode(&b, &pw.reports[id]);
		CHECK_OK(kv_report_decode(buf_slice(&b), &r));
		r.groups[0].applied = id != stalled;
		r.groups[1].unconfirmed = id == counting;
		kv_steward_report(steward, &r, now_ns);
		buf_release(&b);
	}
	(void)kv_steward_tick(steward, now_ns);
}

static void begin_reign(void)
{
	static const struct kv_steward_io io = {
		.poll = on_poll, .order = on_order, .propose = on_propose, .note = on_note};

	heir = 0;
	kv_steward_free(steward);
	steward = kv_steward_new(&(struct kv_steward_config){.roster = &pw.roster,
							     .commit = 1,
							     .heirs = heirs,
							     .dead_after_ns = 600 * NS_PER_S,
							     .io = &io},
				 now_ns);
	second();
}

static void begin_with(uint32_t nodes)
{
	sw_begin(nodes, 2);
	pw.roster.version = 9;
	pw.roster.balance = false;
	stalled = down = counting = 0;
	memset(heirs, 0, sizeof(heirs));
	begin_reign();
}

static void begin(void)
{
	begin_with(4);
}

static void ask(struct kv_steer q)
{
	CHECK_INT_EQ(kv_steward_steer(steward, &q, now_ns, NULL), ERR_BUSY);
	CHECK_OK(kv_steward_steer(steward, &q, now_ns, NULL));
}

static void begin_moving(void)
{
	begin();
	ask((struct kv_steer){.op = KV_STEER_DRAIN_GROUP, .group = 1, .number = 1});
	second();
	second();
	CHECK_TRUE(pw.roster.move_count == 1 && pw.roster.moves->stage == KV_SHARD_COPYING);
}

static void tell(enum kv_steer_op op)
{
	ask((struct kv_steer){.op = op, .group = 1, .move = pw.roster.moves->id});
}

static void no_group_is_born_on_nodes_that_have_missed_a_poll(void)
{
	struct kv_steer q = {.op = KV_STEER_GROUPS, .number = 3};

	begin();
	now_ns += 2 * NS_PER_S;
	CHECK_INT_EQ(kv_steward_steer(steward, &q, now_ns, NULL), ERR_BUSY);
	CHECK_INT_EQ(pw.roster.group_count, 3);
	second();
	CHECK_INT_EQ(kv_steward_steer(steward, &q, now_ns, NULL), ERR_BUSY);
	CHECK_INT_EQ(pw.roster.group_count, 4);
}

static void a_birth_needs_a_majority_of_connected_founders(void)
{
	struct kv_steer q = {.op = KV_STEER_GROUPS, .number = 3};
	struct kv_members founders;

	begin();
	ask(q);
	founders = pw.roster.groups[3].founders;
	for (uint32_t lost = 1; lost <= 2; lost++) {
		begin();
		for (uint32_t i = 0; i < lost; i++)
			kv_steward_disconnected(steward, founders.ids[i]);
		CHECK_INT_EQ(kv_steward_steer(steward, &q, now_ns, NULL), ERR_BUSY);
		CHECK_INT_EQ(pw.roster.group_count, lost == 1 ? 4 : 3);
	}
}

static void a_group_is_born_while_a_needed_node_is_down(void)
{
	struct kv_steer q = {.op = KV_STEER_GROUPS, .number = 3};

	begin_with(3);
	pw.roster.reshaped = true;
	down = 3;
	for (unsigned i = 0; i < 4; i++)
		second();
	kv_steward_disconnected(steward, 2);
	CHECK_ERR(kv_steward_steer(steward, &q, now_ns, NULL), ERR_BUSY);
	CHECK_INT_EQ(pw.roster.group_count, 3);
	second();
	ask(q);
	CHECK_INT_EQ(pw.roster.groups[3].founders.ids[2], down);
}

static uint32_t follower_of_group_0(void)
{
	const uint32_t *ids = pw.roster.groups[0].members.ids;

	return ids[kv_survey_leader(&pw.survey, &pw.roster, 0) == ids[0]];
}

static void a_new_steward_waits_before_it_follows_a_pin(void)
{
	begin();
	pw.roster.groups[0].leader = follower_of_group_0();
	for (unsigned i = 0; i < 3; i++)
		second();
	CHECK_INT_EQ(heir, 0);
	second();
	CHECK_INT_EQ(heir, follower_of_group_0());
}

static void group_0_does_not_return_to_a_stalled_node(void)
{
	begin();
	stalled = pw.roster.groups[0].leader = follower_of_group_0();
	for (unsigned i = 0; i < 20; i++)
		second();
	CHECK_INT_EQ(heir, 0);
	stalled = 0;
	second();
	CHECK_INT_EQ(heir, follower_of_group_0());
}

static void a_new_pin_takes_effect_at_once(void)
{
	begin();
	ask((struct kv_steer){.op = KV_STEER_LEAD, .node = follower_of_group_0()});
	second();
	CHECK_INT_EQ(heir, follower_of_group_0());
}

/* Group 0 has come back to this node. Returns the seconds until the node hands it over again. */
static unsigned next_reign(void)
{
	unsigned seconds = 1;

	for (begin_reign(); !heir && seconds < 1000; seconds++)
		second();
	return seconds;
}

static void a_slow_pinned_leader_gets_group_0_ever_less_often(void)
{
	static const unsigned pauses[] = {5, 5, 10, 20, 40, 80, 160, 320, 640, 640};

	begin();
	pw.roster.groups[0].leader = follower_of_group_0();
	for (size_t i = 0; i < sizeof(pauses) / sizeof(pauses[0]); i++)
		CHECK_INT_EQ(next_reign(), pauses[i]);
}

static void a_restart_an_hour_or_an_operator_ends_that_pause(void)
{
	struct kv_steer lead = {.op = KV_STEER_LEAD};

	begin();
	lead.node = follower_of_group_0();
	ask(lead);
	for (unsigned way = 0; way < 3; way++) {
		for (unsigned i = 0; i < 3; i++)
			(void)next_reign();
		pw.reports[lead.node].boot += way == 0;
		now_ns += way == 1 ? 3601 * NS_PER_S : 0;
		if (way == 2) {
			begin_reign();
			CHECK_OK(kv_steward_steer(steward, &lead, now_ns, NULL));
			second();
			CHECK_INT_EQ(heir, lead.node);
		}
		CHECK_INT_EQ(next_reign(), 5);
	}
}

static void a_draining_leader_passes_over_a_stalled_or_slow_heir(void)
{
	uint32_t first;

	begin_with(3);
	pw_set_leader(0, 1);
	pw_set_leader(1, 2);
	pw_set_leader(2, 3);
	pw_node(1)->state = KV_NODE_DRAINING;
	CHECK_INT_EQ(next_reign(), 1);
	first = heir;
	CHECK_INT_EQ(next_reign(), 1);
	CHECK_TRUE(heir != first);
	CHECK_INT_EQ(next_reign(), 5);

	memset(heirs, 0, sizeof(heirs));
	stalled = first;
	CHECK_INT_EQ(next_reign(), 1);
	CHECK_TRUE(heir != first);
}

static void a_repair_undoes_a_move(void)
{
	begin_moving();
	pw_node(pw.roster.groups[2].members.ids[1])->state = KV_NODE_REPLACED;
	for (unsigned i = 0; i < 3; i++)
		second();
	CHECK_INT_EQ(pw.roster.groups[2].move, KV_MOVE_COPYING);
	CHECK_INT_EQ(pw.roster.moves->stage, KV_SHARD_UNDOING);
}

static void a_full_member_of_the_target_undoes_it(void)
{
	begin_moving();
	pw.reports[pw.roster.groups[2].members.ids[2]].disk_free = PW_GIB;
	second();
	CHECK_INT_EQ(pw.roster.moves->stage, KV_SHARD_UNDOING);
}

static void an_unconfirmed_copy_of_the_source_undoes_it(void)
{
	begin_moving();
	counting = pw.roster.groups[1].members.ids[2];
	second();
	CHECK_INT_EQ(pw.roster.moves->stage, KV_SHARD_UNDOING);
}

static void fall_behind(uint32_t node, uint32_t group)
{
	pw.reports[node].account = (struct kv_account){.known = true, .sharers = 1, .writable = PW_GIB};
	kv_account_set_behind(&pw.reports[node].account, group);
	second();
}

static void a_member_that_falls_behind_undoes_a_move(void)
{
	uint32_t spare = 1;
	struct kv_members to;

	begin_moving();
	fall_behind(pw.roster.groups[2].members.ids[2], 2);
	CHECK_INT_EQ(pw.roster.moves->stage, KV_SHARD_UNDOING);

	begin();
	to = pw.roster.groups[1].members;
	while (kv_members_have(&to, spare))
		spare++;
	to.ids[2] = spare;
	kv_roster_begin_move(&pw.roster, 1, &to);
	second();
	CHECK_INT_EQ(pw.roster.groups[1].move, KV_MOVE_COPYING);
	fall_behind(spare, 1);
	CHECK_INT_EQ(pw.roster.groups[1].move, KV_MOVE_UNDOING);
}

static uint32_t seconds_to_the_next_move(void)
{
	uint32_t seconds = 0;

	tell(KV_STEER_ENDED);
	for (; pw.roster.move_count == 0 && seconds < 100; seconds++)
		second();
	return seconds;
}

static void failed_moves_come_less_and_less_often(void)
{
	begin_moving();
	for (uint32_t wait = 2; wait <= 128; wait *= 2)
		CHECK_INT_EQ(seconds_to_the_next_move(), wait < 64 ? wait : 64);
	tell(KV_STEER_SWITCHED);
	CHECK_INT_EQ(seconds_to_the_next_move(), 1);
	CHECK_INT_EQ(seconds_to_the_next_move(), 2);
}

static void a_hold_ends_five_minutes_after_the_last_change(void)
{
	begin();
	for (uint32_t place = 200; place > 0; place -= 100) {
		ask((struct kv_steer){.op = KV_STEER_SPLIT,
				      .to = kv_roster_shard_end(&pw.roster, 0),
				      .number = place});
		for (unsigned i = 0; i < 290; i++)
			second();
		CHECK_TRUE(pw.roster.groups[1].held);
	}
	for (unsigned i = 0; i < 20; i++)
		second();
	CHECK_FALSE(pw.roster.groups[1].held);
}

static const struct check_test tests[] = {
	CHECK_TEST(no_group_is_born_on_nodes_that_have_missed_a_poll),
	CHECK_TEST(a_birth_needs_a_majority_of_connected_founders),
	CHECK_TEST(a_new_steward_waits_before_it_follows_a_pin),
	CHECK_TEST(group_0_does_not_return_to_a_stalled_node),
	CHECK_TEST(a_new_pin_takes_effect_at_once),
	CHECK_TEST(a_group_is_born_while_a_needed_node_is_down),
	CHECK_TEST(a_slow_pinned_leader_gets_group_0_ever_less_often),
	CHECK_TEST(a_restart_an_hour_or_an_operator_ends_that_pause),
	CHECK_TEST(a_draining_leader_passes_over_a_stalled_or_slow_heir),
	CHECK_TEST(a_repair_undoes_a_move),
	CHECK_TEST(a_full_member_of_the_target_undoes_it),
	CHECK_TEST(an_unconfirmed_copy_of_the_source_undoes_it),
	CHECK_TEST(a_member_that_falls_behind_undoes_a_move),
	CHECK_TEST(failed_moves_come_less_and_less_often),
	CHECK_TEST(a_hold_ends_five_minutes_after_the_last_change),
};
CHECK_MAIN(tests)
