/* The sides of a forked history. */
#include "kv/repair/fork.h"
#include "tests/lib/check.h"

#define NOW (100 * NS_PER_S)
#define N   FORK_NONE
#define K   FORK_KEPT
#define D   FORK_DISCARDED
#define P   FORK_PASSED

static const struct fork_event rival = {FORK_DIFFERS, 2, .commit = 50};

static void each_event_in_each_stage(void)
{
	static const struct {
		struct fork_event event;
		enum fork_stage after[FORK_STAGES];
	} table[] = {
		{{FORK_DIFFERS, 2, 50, .succeeds = true, .beyond = true}, {N, K, D, P}},
		{{FORK_DIFFERS, 2, 50, .leads = true, .beyond = true}, {K, K, D, P}},
		{{FORK_DIFFERS, 2, 50, .leads = true, .succeeds = true}, {K, K, D, P}},
		{{FORK_DIFFERS, 2, 50, .leads = true, .succeeds = true, .beyond = true}, {K, K, P, P}},
		{{FORK_COVERS, 2, 50, .leads = false}, {N, K, D, P}},
		{{FORK_COVERS, 2, 50, .leads = true}, {N, N, N, N}},
		{{FORK_RESOLVED, 2, .leads = true}, {N, K, D, P}},
		{{.kind = FORK_LEADS}, {N, N, N, N}},
		{{.kind = FORK_DISCARD}, {N, D, D, P}},
		{{.kind = FORK_REPLACED}, {N, N, N, N}},
	};

	for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
		for (enum fork_stage s = N; s < FORK_STAGES; s++) {
			struct fork f = {.stage = s, .floor = s == P};

			fork_step(&f, &table[i].event, NOW);
			CHECK_U64_EQ(f.stage, table[i].after[s]);
			CHECK_TRUE(fork_keeps(&f) == !fork_may_retire(&f, &f.rivals, 0, NOW));
		}
	}
}

static void a_side_without_a_leader_stops(void)
{
	struct fork f = {0};

	fork_step(&f, &rival, NOW);
	fork_step(&f, &(struct fork_event){FORK_COVERS, 3, 9, .leads = true}, NOW + 1);
	fork_step(&f, &rival, NOW + FORK_LEADER_NS);
	CHECK_FALSE(fork_keeps(&f));
	fork_step(&f, &rival, NOW + FORK_LEADER_NS + 1);
	CHECK_TRUE(fork_keeps(&f));
	CHECK_U64_EQ(f.rivals.count, 1);
}

static void a_discard_needs_a_successor(void)
{
	struct fork_event e = rival;
	struct fork f = {0};

	e.leads = true;
	fork_step(&f, &e, NOW);
	CHECK_FALSE(fork_may_discard(&f, NOW));
	e.succeeds = true;
	fork_step(&f, &e, NOW);
	CHECK_TRUE(fork_may_discard(&f, NOW));
	CHECK_FALSE(fork_may_discard(&f, NOW + FORK_LEADER_NS));
}

static void a_copy_retires_only_what_a_member_has(void)
{
	const struct kv_members members = {1, {3}};
	struct fork f = {0};

	CHECK_FALSE(fork_may_retire(&f, &members, 9, NOW));
	fork_step(&f, &(struct fork_event){FORK_COVERS, 3, .commit = 9}, NOW);
	CHECK_TRUE(fork_may_retire(&f, &members, 9, NOW));
	CHECK_FALSE(fork_may_retire(&f, &members, 10, NOW));
	CHECK_FALSE(fork_may_retire(&f, &(struct kv_members){1, {2}}, 9, NOW));
	CHECK_FALSE(fork_may_retire(&f, &members, 9, NOW + FORK_COVER_NS));
}

static const struct check_test tests[] = {
	CHECK_TEST(each_event_in_each_stage),
	CHECK_TEST(a_side_without_a_leader_stops),
	CHECK_TEST(a_discard_needs_a_successor),
	CHECK_TEST(a_copy_retires_only_what_a_member_has),
};
CHECK_MAIN(tests)
