/* Requests that change the shard map, and the codec of what results. The store has three data
 * groups, so shard i begins at i * 0x8000 / 12 and lies in group 1 + i % 3. */
#include "base/err.h"
#include "base/mem.h"
#include "kv/roster/steward.h"
#include "tests/lib/check.h"
#include "tests/lib/plan_world.h"

#define AT(i) ((i)*KV_PLACES / 12)

static struct msg m;

static void set_level(uint32_t level)
{
	for (uint32_t id = 1; id <= 3; id++)
		for (uint32_t group = 0; group <= 3; group++)
			pw.reports[id].groups[group].level = level;
}

static void begin(void)
{
	pw_begin(3, 3, 3);
	set_level(KV_LEVEL_SHARDS);
}

static int recode(const struct kv_roster *in, struct kv_roster *out)
{
	struct buf b = BUF_INIT;
	int err;

	kv_roster_encode(&b, in);
	err = kv_roster_decode(buf_slice(&b), out);
	buf_release(&b);
	return err;
}

/* As the steward does it. Request and roster go through their codecs. */
static int ask(struct kv_steer q)
{
	struct buf b = BUF_INIT;
	struct kv_roster next;
	int err;

	kv_steer_encode(&b, &q);
	CHECK_OK(kv_steer_decode(buf_slice(&b), &q));
	buf_release(&b);
	kv_roster_copy(&next, &pw.roster);
	err = q.op >= KV_STEER_SWITCHED ? kv_steer_apply_progress(&next, &q, &m)
					: kv_steer_apply(&next, &pw.survey, &q, &m);
	if (!err) {
		next.version++;
		kv_roster_release(&pw.roster);
		CHECK_OK(recode(&next, &pw.roster));
	}
	kv_roster_release(&next);
	return err;
}

static int split(uint32_t from, uint32_t at, uint32_t to)
{
	return ask((struct kv_steer){KV_STEER_SPLIT, .number = at, .from = from, .to = to});
}

static int merge(uint32_t from, uint32_t at, uint32_t to)
{
	return ask((struct kv_steer){KV_STEER_MERGE, .number = at, .from = from, .to = to});
}

static int move(uint32_t shard, uint32_t group)
{
	return ask((struct kv_steer){KV_STEER_MOVE, .group = group, .from = AT(shard),
				     .to = AT(shard + 1)});
}

static int drain(uint32_t group, bool begins)
{
	return ask((struct kv_steer){KV_STEER_DRAIN_GROUP, .group = group, .number = begins});
}

static void progress(enum kv_steer_op op)
{
	const struct kv_shard_move *first = pw.roster.moves;

	CHECK_INT_EQ(pw.roster.move_count, 1);
	CHECK_OK(ask((struct kv_steer){op, .group = first->source, .move = first->id}));
}

static uint32_t owner(uint32_t place)
{
	return pw.roster.shards[kv_roster_shard_of(&pw.roster, place)].group;
}

/* ---- requests ---- */

static void all_are_refused_below_level_3(void)
{
	begin();
	set_level(KV_LEVEL_ROSTER);
	CHECK_ERR(split(0, 1, AT(1)), ERR_LEVEL);
	CHECK_ERR(merge(0, AT(1), AT(2)), ERR_LEVEL);
	CHECK_ERR(move(0, 2), ERR_LEVEL);
	CHECK_ERR(drain(1, true), ERR_LEVEL);
	CHECK_ERR(ask((struct kv_steer){KV_STEER_GROUPS, .number = 4}), ERR_LEVEL);
	CHECK_CONTAINS(m.text, "paxfs upgrade");
}

static void split_and_merge_may_be_repeated(void)
{
	begin();
	for (unsigned i = 0; i < 2; i++)
		CHECK_OK(split(AT(11), KV_PLACES - 1, KV_PLACES));
	CHECK_INT_EQ(pw.roster.shard_count, 13);
	CHECK_INT_EQ(kv_roster_shard_of(&pw.roster, KV_PLACES - 2), 11);
	CHECK_INT_EQ(kv_roster_shard_of(&pw.roster, KV_PLACES - 1), 12);
	CHECK_INT_EQ(kv_roster_count_shards(&pw.roster, 3), 5);
	for (unsigned i = 0; i < 2; i++)
		CHECK_OK(merge(AT(11), KV_PLACES - 1, KV_PLACES));
	CHECK_INT_EQ(pw.roster.shard_count, 12);
	CHECK_INT_EQ(pw.roster.move_count, 0);
}

static void places_must_be_those_of_a_shard(void)
{
	begin();
	CHECK_ERR(split(0, 0, AT(1)), ERR_INVAL);
	CHECK_ERR(split(0, AT(1), AT(1)), ERR_INVAL);
	CHECK_ERR(split(AT(11), KV_PLACES, KV_PLACES + 1), ERR_INVAL);
	CHECK_ERR(merge(0, AT(1), AT(3)), ERR_CONDITION);
	CHECK_OK(split(0, 5, AT(1)));
	CHECK_ERR(split(0, 9, AT(1)), ERR_CONDITION);
	CHECK_ERR(move(0, 2), ERR_CONDITION);
	CHECK_CONTAINS(m.text, "another operator or the balancer has just changed shard 0000");
}

static void the_map_changes_at_the_switch(void)
{
	begin();
	CHECK_OK(move(1, 3));
	CHECK_OK(move(1, 3));
	CHECK_INT_EQ(owner(AT(1)), 2);
	progress(KV_STEER_SWITCHED);
	progress(KV_STEER_SWITCHED);
	CHECK_OK(move(1, 3));
	CHECK_INT_EQ(owner(AT(1)), 3);
	CHECK_INT_EQ(pw.roster.shard_count, 12);
	CHECK_ERR(move(0, 2), ERR_BUSY);
	progress(KV_STEER_ENDED);
	CHECK_OK(move(0, 2));
}

static void news_of_another_move_changes_nothing(void)
{
	uint64_t id;

	begin();
	CHECK_OK(move(0, 2));
	id = pw.roster.moves[0].id;
	CHECK_OK(ask((struct kv_steer){KV_STEER_SWITCHED, .group = 1, .move = id - 1}));
	CHECK_OK(ask((struct kv_steer){KV_STEER_ENDED, .group = 2, .move = id}));
	CHECK_ERR(ask((struct kv_steer){KV_STEER_ENDED, .group = 1, .move = id + 9}),
		  ERR_NOT_FOUND);
	CHECK_TRUE(pw.roster.move_count == 1 && pw.roster.moves[0].stage == KV_SHARD_COPYING);
}

static void a_move_excludes_other_changes(void)
{
	begin();
	CHECK_OK(move(0, 2));
	CHECK_ERR(move(0, 3), ERR_CONDITION);
	CHECK_ERR(move(3, 3), ERR_CONDITION);
	CHECK_ERR(move(2, 2), ERR_CONDITION);
	CHECK_ERR(split(0, 1, AT(1)), ERR_CONDITION);
	CHECK_ERR(merge(0, AT(1), AT(2)), ERR_CONDITION);
	CHECK_CONTAINS(m.text, "shard 0000 is moving from group 1 to group 2");
	CHECK_OK(split(AT(3), AT(3) + 1, AT(4)));
}

static void no_move_begins_while_members_change(void)
{
	begin();
	kv_roster_begin_move(&pw.roster, 2, &(struct kv_members){1, {1}});
	CHECK_ERR(move(0, 2), ERR_CONDITION);
	CHECK_ERR(move(1, 3), ERR_CONDITION);
	CHECK_CONTAINS(m.text, "group 2 is changing its members");
}

static void the_present_group_undoes_a_move_unless_it_is_given(void)
{
	for (unsigned given = 0; given < 2; given++) {
		begin();
		CHECK_OK(move(0, 2));
		CHECK_OK(move(0, 1));
		CHECK_INT_EQ(pw.roster.moves[0].stage, KV_SHARD_UNDOING);
		CHECK_ERR(move(0, 2), ERR_BUSY);
		if (given)
			progress(KV_STEER_SWITCHED);
		progress(KV_STEER_ENDED);
		CHECK_INT_EQ(owner(0), 1 + given);
	}
}

static void a_merge_moves_the_smaller_shard(void)
{
	begin();
	CHECK_OK(split(0, AT(1) - 1, AT(1)));
	for (unsigned i = 0; i < 2; i++)
		CHECK_OK(merge(AT(1) - 1, AT(1), AT(2)));
	progress(KV_STEER_SWITCHED);
	CHECK_OK(merge(AT(1) - 1, AT(1), AT(2)));
	CHECK_INT_EQ(owner(AT(1) - 1), 2);
	CHECK_INT_EQ(kv_roster_shard_end(&pw.roster, 1), AT(2));
}

static void draining_groups_get_no_shards(void)
{
	begin();
	CHECK_OK(drain(2, true));
	CHECK_ERR(move(0, 2), ERR_CONDITION);
	CHECK_CONTAINS(m.text, "paxfs groups resume 2");
	CHECK_OK(split(0, AT(1) - 1, AT(1)));
	CHECK_OK(merge(AT(1) - 1, AT(1), AT(2)));
	CHECK_INT_EQ(pw.roster.moves[0].source, 2);
}

static void one_group_always_takes_shards(void)
{
	begin();
	CHECK_ERR(drain(0, true), ERR_INVAL);
	CHECK_ERR(drain(4, true), ERR_NOT_FOUND);
	CHECK_ERR(move(0, 0), ERR_INVAL);
	CHECK_ERR(move(0, 4), ERR_NOT_FOUND);
	CHECK_OK(drain(1, true));
	CHECK_OK(drain(2, true));
	CHECK_OK(drain(2, true));
	CHECK_ERR(drain(3, true), ERR_CONDITION);
	CHECK_CONTAINS(m.text, "paxfs groups add");
	CHECK_OK(drain(1, false));
	CHECK_OK(drain(3, true));
}

/* ---- two operators ---- */

static int on_propose(void *ctx, struct slice next)
{
	return buf_set(ctx, next);
}

static void of_two_requests_for_one_new_group_one_fails(void)
{
	static const struct kv_steward_io io = {.propose = on_propose};
	struct kv_steer first = {KV_STEER_GROUPS, .number = 4, .from = 4, .move = 77},
			second = first;
	struct buf proposed = BUF_INIT;
	struct kv_heir heirs[NODES_MAX] = {0};
	struct kv_steward *s;

	begin();
	s = kv_steward_new(
		&(struct kv_steward_config){
			.roster = &pw.roster, .heirs = heirs, .io = &io, .ctx = &proposed},
		NS_PER_S);
	for (uint32_t id = 1; id <= 3; id++)
		kv_steward_report(s, &pw.reports[id], NS_PER_S);
	second.move++;
	CHECK_ERR(kv_steward_steer(s, &first, NS_PER_S, &m), ERR_BUSY);
	CHECK_ERR(kv_steward_steer(s, &second, NS_PER_S, &m), ERR_BUSY);
	kv_roster_release(&pw.roster);
	CHECK_OK(kv_roster_decode(buf_slice(&proposed), &pw.roster));
	CHECK_ERR(kv_steward_steer(s, &second, NS_PER_S, &m), ERR_CONDITION);
	CHECK_CONTAINS(m.text, "has just added group 4");
	CHECK_OK(kv_steward_steer(s, &first, NS_PER_S, &m));
	CHECK_INT_EQ(pw.roster.group_count, 5);
	kv_steward_free(s);
	buf_release(&proposed);
}

/* ---- the codec, and the layout ---- */

static void clients_get_the_same_map(void)
{
	struct kv_layout l = {0};

	begin();
	CHECK_OK(split(0, 0x123, AT(1)));
	CHECK_OK(move(1, 3));
	progress(KV_STEER_SWITCHED);
	kv_roster_update_layout(&pw.roster, &l);
	for (uint32_t place = 0; place <= KV_PLACES; place++) {
		const uint8_t key[] = {(uint8_t)(place >> 8), (uint8_t)place, 'x'};

		CHECK_INT_EQ(kv_layout_group_of(&l, slice_of(key, 3)),
			     place < KV_PLACES ? owner(place) : 0);
	}
	kv_layout_release(&l);
}

static void impossible_maps_do_not_decode(void)
{
	struct kv_roster r, out;

	begin();
	CHECK_OK(ask((struct kv_steer){KV_STEER_GROUPS, .number = 4}));
	CHECK_OK(move(0, 2));
	kv_roster_begin_shard_move(&pw.roster, 2, 4);
	for (unsigned i = 0;; i++) {
		kv_roster_copy(&r, &pw.roster);
		const struct {
			uint32_t *field, value;
		} faults[] = {{&r.shards[0].from, 1},	       {&r.shards[5].from, AT(4)},
			      {&r.shards[11].from, KV_PLACES}, {&r.shards[5].group, 0},
			      {&r.shards[5].group, 5},	       {&r.shard_count, 0},
			      {&r.moves[0].to, AT(2)},	       {&r.moves[0].from, 1},
			      {&r.moves[0].target, 1},	       {&r.moves[0].target, 5},
			      {&r.moves[1].target, 2},	       {&r.shards[0].group, 3},
			      {&r.moves[0].joins, 7}};

		if (i == sizeof(faults) / sizeof(faults[0]))
			break;
		*faults[i].field = faults[i].value;
		CHECK_ERR(recode(&r, &out), ERR_PROTO);
		kv_roster_release(&r);
	}
	kv_roster_release(&r);
}

static void no_shard_leaves_copies_that_may_differ(void)
{
	begin();
	pw.reports[3].groups[1].unconfirmed = true;
	CHECK_ERR(move(0, 2), ERR_BUSY);
	pw.reports[3].groups[1].kept = 3;
	CHECK_ERR(move(0, 2), ERR_CONDITION);
	CHECK_OK(move(1, 1));
}

static const struct check_test tests[] = {
	CHECK_TEST(all_are_refused_below_level_3),
	CHECK_TEST(split_and_merge_may_be_repeated),
	CHECK_TEST(places_must_be_those_of_a_shard),
	CHECK_TEST(the_map_changes_at_the_switch),
	CHECK_TEST(news_of_another_move_changes_nothing),
	CHECK_TEST(a_move_excludes_other_changes),
	CHECK_TEST(no_move_begins_while_members_change),
	CHECK_TEST(the_present_group_undoes_a_move_unless_it_is_given),
	CHECK_TEST(a_merge_moves_the_smaller_shard),
	CHECK_TEST(draining_groups_get_no_shards),
	CHECK_TEST(no_shard_leaves_copies_that_may_differ),
	CHECK_TEST(one_group_always_takes_shards),
	CHECK_TEST(of_two_requests_for_one_new_group_one_fails),
	CHECK_TEST(clients_get_the_same_map),
	CHECK_TEST(impossible_maps_do_not_decode),
};

CHECK_MAIN(tests)
