/* The nodes 1 and 2 know that the tally of node 3 differs. Node 3 does not, and leaves the group. */
#include "kv/engine/engine_tally.h"
#include "tests/lib/inner_node.h"

static void create(struct kvf *k)
{
	uint8_t key[64];

	CHECK_OK(kvf_init(k, 1, 3));
	group = here->list[1];
	CHECK_OK(kvf_steer(k, &(struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL}));
	CHECK_OK(kvf_steer(k, &(struct kv_steer){.op = KV_STEER_BALANCE}));
	CHECK_OK(kvf_put(k, kvf_key(k, 1, "key", key), slice_str("value")));
	AWAIT(engine_tally_state(engine_of(group)) == TALLY_TRUSTED);
}

static void setup(void)
{
	kvf_open(&f, 3, NULL);
	kvf_kill(&f, 3);
	start_here();
	kvf_run(&f, create);
}

static void teardown(void)
{
	stop_here();
	kvf_close(&f);
}

static bool has_history(void)
{
	struct paxos_status s;

	kv_replica_status(group->replica, env_mono_ns(here->env), &s);
	return s.history;
}

static bool believes_wrong_vote(uint32_t id)
{
	struct kv_scrub_vote v = {
		.group = 1, .id = group->scrub.tally.own.id, .kind = KV_VOTE_TALLY, .tally = 1};
	struct buf reply = BUF_INIT;
	struct kv_report r = {0};
	bool believes;

	kv__scrub_send_to(group, id, &v);
	CHECK_OK(kvf_call(&f, id, KV_REPORT, slice_str(KV_REPORT_WHOLE), KVF_DEADLINE_NS, &reply, NULL));
	CHECK_OK(kv_report_decode(buf_slice(&reply), &r));
	believes = kv_report_group(&r, 1)->kept == 3;
	kv_report_release(&r);
	buf_release(&reply);
	return believes;
}

static void leaving_story(struct kvf *k)
{
	const struct kv_steer shrink = {KV_STEER_MEMBERS, .group = 1, .members = {1, {1}}};

	AWAIT(has_history());
	group->scrub.tally.recount = KV_RECOUNT_RUNS; /* it sends no true vote any more */
	group->scrub.tally.counts.next_ns = UINT64_MAX;
	AWAIT(believes_wrong_vote(1) && believes_wrong_vote(2));
	CHECK_TRUE(copy_may_drop(kv__copy(group)));
	AWAIT(kvf_steer(k, &shrink) == 0);
	CHECK_TRUE(kvf_wait_logged(k, 2, "group=1: its replica on this node is deleted"));
	AWAIT(!here->groups[1] || !copy_may_drop(kv__copy(group)));
	CHECK_TRUE(here->groups[1] != NULL);
	CHECK_OK(kv__copy_discard(group));
	AWAIT(!here->groups[1]);
}

static void it_keeps_its_copy_until_the_command(void)
{
	kvf_run(&f, leaving_story);
}

static bool may_retire_after(uint32_t answerer)
{
	kv__tally_meet(group, &(struct paxos_message){.type = PAXOS_COMPARE, .from = answerer});
	return kv__tally_may_retire(group);
}

static void the_answer_of_its_successor_is_not_enough(void)
{
	struct kv_members *members = &here->roster.groups[1].members, before = *members;

	CHECK_FALSE(may_retire_after(1)); /* a member ignores objections */
	*members = (struct kv_members){3, {1, 2, 4}};
	CHECK_FALSE(may_retire_after(4));
	CHECK_FALSE(may_retire_after(4));
	CHECK_FALSE(may_retire_after(5));
	CHECK_TRUE(may_retire_after(2));
	*members = before;
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, it_keeps_its_copy_until_the_command),
	CHECK_TEST_WITH(setup, teardown, the_answer_of_its_successor_is_not_enough),
};
CHECK_MAIN(tests)
