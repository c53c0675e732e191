/* When the steward raises the level: rules 20 and 22 of membership.md. Node 1 leads the group. */
#include "base/err.h"
#include "base/mem.h"
#include "kv/roster/steward.h"
#include "tests/lib/check.h"

#include <string.h>

#define NODES 4u /* the last holds nothing */

static struct kv_roster_node nodes[NODES];
static struct kv_roster_group group = {.epoch = 2, .members = {3, {1, 2, 3}}};
static const struct kv_roster roster = {.version = 9,
					.level = KV_LEVEL_ROSTER,
					.replicas = 3,
					.nodes = nodes,
					.node_count = NODES,
					.groups = &group,
					.group_count = 1};
static struct {
	uint32_t speaks, mark; /* 0: it is silent */
	enum kv_holding holds;
} programs[NODES + 1];
static uint32_t logged, marked, orders;
static uint64_t pause_ns; /* after the last tick */
static bool has_proposed_stop;
static struct msg why;

static void on_poll(void *ctx, uint32_t node, bool with_roster)
{
	(void)ctx;
	CHECK_TRUE(node <= NODES && !with_roster);
}

static void on_order(void *ctx, uint32_t node, const struct kv_order *o)
{
	(void)ctx;
	orders += node == 1 && kv_members_same(&o->members, &group.members);
}

static int on_mark(void *ctx, uint32_t level, struct msg *m)
{
	(void)ctx;
	(void)m;
	marked = level;
	return 0;
}

static int on_propose(void *ctx, struct slice next)
{
	(void)ctx;
	(void)next;
	return ERR_BUSY;
}

static void on_note(void *ctx, const char *line)
{
	(void)ctx;
	(void)line;
}

static void report(struct kv_steward *s, uint32_t id, uint64_t now_ns)
{
	struct kv_group_report x = {.holds = programs[id].holds,
				    .epoch = group.epoch,
				    .level = logged,
				    .members = group.members,
				    .serving = id == 1 && !has_proposed_stop};
	struct kv_report r = {.level = programs[id].speaks,
			      .mark = programs[id].mark,
			      .node = id,
			      .roster_version = roster.version,
			      .groups = mem_must_dup(&x, sizeof(x)),
			      .group_count = 1};

	kv_steward_report(s, &r, now_ns);
}

/* A new steward works for 5 s, and is asked all that time, or until it refuses. */
static int run(const struct kv_steer *q)
{
	static const struct kv_steward_io io = {.poll = on_poll,
						.order = on_order,
						.propose = on_propose,
						.mark = on_mark,
						.note = on_note};
	struct kv_heir heirs[NODES_MAX] = {0};
	const struct kv_steward_config cfg = {
		.roster = &roster, .heirs = heirs, .dead_after_ns = UINT64_MAX, .io = &io};
	struct kv_steward *s = kv_steward_new(&cfg, NS_PER_S);
	int err = ERR_BUSY;

	marked = orders = 0;
	for (uint64_t now = NS_PER_S; err == ERR_BUSY && now < 6 * NS_PER_S; now += NS_PER_S / 2) {
		for (uint32_t id = 1; id <= NODES; id++)
			if (programs[id].speaks)
				report(s, id, now);
		pause_ns = kv_steward_tick(s, now) - now;
		err = q ? kv_steward_steer(s, q, now, &why) : ERR_BUSY;
	}
	kv_steward_free(s);
	return err;
}

static int finish(uint32_t without)
{
	return run(&(struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL, .without = {without},
				      .without_count = without != 0});
}

static void setup(void)
{
	logged = KV_LEVEL_FLOOR;
	has_proposed_stop = false;
	for (uint32_t id = 1; id <= NODES; id++) {
		nodes[id - 1] = (struct kv_roster_node){.id = id};
		programs[id].speaks = KV_LEVEL;
		programs[id].mark = KV_LEVEL_FLOOR;
		programs[id].holds = id < NODES ? KV_HOLDS_STATE : KV_HOLDS_NOTHING;
	}
}

static void nothing_happens_unasked(void)
{
	CHECK_ERR(run(NULL), ERR_BUSY);
	CHECK_TRUE(!marked && !orders);
	CHECK_OK(run(&(struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL_FLOOR}));
	CHECK_TRUE(!marked && !orders);
}

static void an_older_node_holds_the_level_back(void)
{
	programs[4].speaks = KV_LEVEL_FLOOR;
	CHECK_ERR(finish(4), ERR_CONDITION);
	CHECK_CONTAINS(why.text, "node 4 runs a paxfs below level 9");
	CHECK_U64_EQ(marked, 0);
}

static void a_silent_node_must_be_named_or_forgotten(void)
{
	programs[4].speaks = 0;
	CHECK_ERR(finish(0), ERR_CONDITION);
	CHECK_U64_EQ(marked, 0);
	CHECK_ERR(finish(4), ERR_BUSY);
	CHECK_U64_EQ(marked, KV_LEVEL);
	nodes[3].state = KV_NODE_GONE;
	CHECK_ERR(finish(0), ERR_BUSY);
	CHECK_U64_EQ(marked, KV_LEVEL);
}

static void the_next_steward_goes_on_to_the_end(void)
{
	programs[1].mark = programs[2].mark = programs[3].mark = KV_LEVEL;
	CHECK_ERR(run(NULL), ERR_BUSY);
	CHECK_TRUE(orders > 0);
	logged = KV_LEVEL;
	CHECK_ERR(finish(0), ERR_BUSY);
	CHECK_U64_EQ(orders, 0);
	programs[4].mark = KV_LEVEL;
	CHECK_OK(finish(0));
}

static bool change_waits_at(uint32_t level)
{
	programs[1].mark = programs[2].mark = programs[3].mark = programs[4].mark = KV_LEVEL;
	logged = level;
	return run(&(struct kv_steer){KV_STEER_MEMBERS, .members = {3, {1, 2, 4}}}) == ERR_BUSY &&
	       strstr(why.text, "has not logged the level");
}

static void a_change_of_members_waits_for_the_level(void)
{
	CHECK_TRUE(change_waits_at(KV_LEVEL_SHARDS));
	CHECK_TRUE(orders > 0);
	has_proposed_stop = true;
	CHECK_TRUE(change_waits_at(KV_LEVEL_SHARDS));
	programs[2].holds = programs[3].holds = KV_HOLDS_NOTHING; /* old reports of a new group */
	CHECK_TRUE(change_waits_at(KV_LEVEL_SHARDS));
	CHECK_TRUE(!change_waits_at(KV_LEVEL));
	CHECK_CONTAINS(why.text, "has not stored the change");
}

static void a_group_without_a_sound_majority_does_not_wait(void)
{
	programs[3].holds = KV_HOLDS_DAMAGED;
	CHECK_TRUE(change_waits_at(KV_LEVEL_SHARDS));
	programs[2].holds = KV_HOLDS_DAMAGED;
	CHECK_TRUE(!change_waits_at(KV_LEVEL_SHARDS));
	programs[2].speaks = programs[3].speaks = 0;
	CHECK_TRUE(!change_waits_at(KV_LEVEL_SHARDS));
}

/* The order that raises the group needs recent reports. */
static void a_group_that_lacks_the_level_is_polled_often(void)
{
	programs[1].mark = programs[2].mark = programs[3].mark = programs[4].mark = KV_LEVEL;
	(void)run(NULL);
	CHECK_TRUE(pause_ns < KV_POLL_NS / 4);
	logged = KV_LEVEL;
	(void)run(NULL);
	CHECK_U64_EQ(pause_ns, KV_POLL_NS);
}

#define T(fn) CHECK_TEST_WITH(setup, NULL, fn)
static const struct check_test tests[] = {
	T(nothing_happens_unasked),
	T(a_change_of_members_waits_for_the_level),
	T(a_group_without_a_sound_majority_does_not_wait),
	T(an_older_node_holds_the_level_back),
	T(a_silent_node_must_be_named_or_forgotten),
	T(the_next_steward_goes_on_to_the_end),
	T(a_group_that_lacks_the_level_is_polled_often),
};

CHECK_MAIN(tests)
