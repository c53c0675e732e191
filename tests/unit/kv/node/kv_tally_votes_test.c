/* When a copy trusts its tally, and when it is kept: for all votes in groups of all sizes. This file
 * takes the place of the replica, the engine and the apply thread. */
#include "kv/engine/engine_tally.h"
#include "kv/node/node_internal.h"
#include "tests/lib/check.h"
#include "tests/lib/wrap.h"

#define OWN_DIGEST 7u
#define STRANGER   9u

enum vote { SAME, OTHER, THIRD, EARLIER_CHECK, BY_STRANGER, VOTE_KINDS };

static uint64_t no_time(UNUSED struct env *e)
{
	return 0;
}

static struct env env = {.mono_ns = no_time};
static struct kv_node node = {.env = &env};
static struct node_group group;
static struct fake {
	uint32_t members; /* the nodes 1, 2, ... */
	uint64_t era;
	bool concedes, trusted, kept;
} copy;

WRAP(void, kv_replica_status, UNUSED const struct kv_replica *r, UNUSED uint64_t now_ns,
     struct paxos_status *out)
{
	*out = (struct paxos_status){.member = true, .member_count = copy.members};
	for (uint32_t i = 0; i < copy.members; i++)
		out->members[i].node = i + 1;
}

WRAP(struct engine_group *, kv_apply_engine, UNUSED struct kv_apply *a)
{
	return NULL;
}

WRAP(uint64_t, engine_tally_era, UNUSED struct engine_group *g)
{
	return copy.era;
}

WRAP(enum engine_tally_state, engine_tally_state, UNUSED struct engine_group *g)
{
	return copy.trusted ? TALLY_TRUSTED : TALLY_COUNTED;
}

WRAP(void, engine_tally_trust, UNUSED struct engine_group *g, uint64_t era)
{
	CHECK_U64_EQ(era, copy.era);
	copy.trusted = true;
}

WRAP(void, kv__apply_push, UNUSED struct kv_node *n, struct work_item *w)
{
	w->run(w);
	w->done(w);
}

WRAP(bool, kv__copy_concedes, UNUSED const struct node_group *g)
{
	return copy.concedes;
}

WRAP(void, kv__copy_disputed, struct node_group *g)
{
	copy.kept = dispute_keeps(&g->repair.copy.dispute);
}

static void begin(uint32_t members)
{
	copy = (struct fake){.members = members, .era = 1};
	group = (struct node_group){.node = &node};
	group.scrub.tally.own = (struct tally_vote){.id = {1, 2}, .digest = OWN_DIGEST};
	group.scrub.tally.era = copy.era;
}

static bool differs(enum vote kind)
{
	return kind == OTHER || kind == THIRD;
}

static void hear(uint32_t from, enum vote kind)
{
	struct kv_scrub_vote v = {.kind = KV_VOTE_TALLY, .id = group.scrub.tally.own.id};

	v.tally = OWN_DIGEST + (differs(kind) ? kind : 0);
	v.id.sequence -= kind == EARLIER_CHECK;
	kv__tally_vote(&group, kind == BY_STRANGER ? STRANGER : from, &v);
}

/* Each digit of @votes is the vote of one member. Each vote arrives twice. */
static void check_votes(uint32_t members, unsigned votes)
{
	unsigned same = 0, rivals = 0;

	begin(members);
	for (unsigned from = 1, rest = votes; from <= members; from++, rest /= VOTE_KINDS) {
		enum vote kind = rest % VOTE_KINDS;

		hear(from, kind);
		hear(from, kind);
		same += kind == SAME;
		rivals += differs(kind);
		if (copy.trusted != (same > members / 2) || copy.kept != (rivals && !copy.trusted))
			CHECK_FAIL("votes %u: of %u, %u agree and %u differ: trusted %d, kept %d",
				   votes, members, same, rivals, copy.trusted, copy.kept);
	}
}

static void only_a_majority_of_the_members_confirms(void)
{
	unsigned cases = 1;

	for (uint32_t members = 1; members <= GROUP_REPLICAS_MAX; members++) {
		cases *= VOTE_KINDS;
		for (unsigned votes = 0; votes < cases; votes++)
			check_votes(members, votes);
	}
}

static void one_vote_is_missing(void)
{
	begin(3);
	hear(1, SAME);
	hear(2, OTHER);
}

static void check_that_it_is_not_enough(void)
{
	hear(3, SAME);
	CHECK_TRUE(!copy.trusted && copy.kept);
}

static void a_withdrawn_vote_does_not_count(void)
{
	kv__tally_vote(&group, 1, &(struct kv_scrub_vote){.kind = KV_VOTE_TALLY});
	check_that_it_is_not_enough();
}

static void the_vote_of_a_former_member_does_not_count(void)
{
	group.scrub.tally.votes[0].node = STRANGER;
	check_that_it_is_not_enough();
}

static void votes_say_nothing_about_a_newer_tally(void)
{
	copy.era++;
	check_that_it_is_not_enough();
}

static void a_copy_that_is_given_up_gets_no_trust(void)
{
	copy.concedes = true;
	check_that_it_is_not_enough();
}

static const struct check_test tests[] = {
	CHECK_TEST(only_a_majority_of_the_members_confirms),
	CHECK_TEST_WITH(one_vote_is_missing, NULL, a_withdrawn_vote_does_not_count),
	CHECK_TEST_WITH(one_vote_is_missing, NULL, the_vote_of_a_former_member_does_not_count),
	CHECK_TEST_WITH(one_vote_is_missing, NULL, votes_say_nothing_about_a_newer_tally),
	CHECK_TEST_WITH(one_vote_is_missing, NULL, a_copy_that_is_given_up_gets_no_trust),
};
CHECK_MAIN(tests)
