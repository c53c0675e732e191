/* A replica behind the log fetches only what it has missed. Node 3 runs in the test's process. */
#include <stdio.h>
#include <unistd.h>

#include "base/err.h"
#include "kv/engine/engine_tally.h"
#include "kv/node/transfer/transfer_internal.h"
#include "kv/roster/steward.h"
#include "kv/scrub_wire.h"
#include "tests/lib/inner_node.h"
#include "tests/lib/spoil.h"

#define KIB	   1024ull
#define MIB	   (1024 * KIB)
#define VALUE_SIZE (32 * KIB)
#define STORED	   40u /* values */
#define MISSED	   4u

static uint64_t stopped_at; /* the slot of `group` */

static struct {
	_Atomic bool install_waits, move_waits, moves_too_much;
	_Atomic unsigned installs, moves;
	double list_load;
} engine;

#define WRAP(name) typeof(name) __real_##name, __wrap_##name
WRAP(engine_install_finish);
WRAP(engine_patch_move);
WRAP(engine_patch_unmoved);
WRAP(engine_changes_load);

int __wrap_engine_install_finish(struct engine_group *g, uint64_t slot)
{
	engine.installs++;
	while (engine.install_waits)
		usleep(1000);
	return __real_engine_install_finish(g, slot);
}

int __wrap_engine_patch_move(struct engine_group *g, uint64_t budget)
{
	engine.moves++;
	return engine.move_waits ? ERR_NOSPACE : __real_engine_patch_move(g, budget);
}

uint64_t __wrap_engine_patch_unmoved(struct engine_group *g)
{
	return engine.moves_too_much ? 1ull << 60 : __real_engine_patch_unmoved(g);
}

double __wrap_engine_changes_load(struct engine_group *g, uint64_t slot)
{
	return engine.list_load + __real_engine_changes_load(g, slot);
}

/* ---- the cluster ---- */

static void put(unsigned from, unsigned count)
{
	static uint8_t value[VALUE_SIZE];
	uint8_t key[64];
	char name[32];

	for (unsigned i = from; i < from + count; i++) {
		snprintf(name, sizeof(name), "%u", i);
		value[0]++;
		CHECK_OK(kvf_put(&f, kvf_key(&f, 1, name, key), slice_of(value, sizeof(value))));
	}
}

/* A new controller would wait some seconds before it gives this order. */
static bool leads_or_is_ordered(uint32_t id, uint32_t node)
{
	struct kv_order o = {.group = id, .epoch = here->roster.groups[id].epoch, .leader = node};
	uint32_t leader = kvf_leader(&f, id);
	struct buf b = BUF_INIT;
	struct slice body;

	kv_order_encode(&b, &o);
	body = buf_slice(&b);
	if (leader == 3)
		CHECK_OK(kv__steward_frame(here, 3, KV_NODE_ORDER, body));
	else if (leader)
		(void)net_peer_send(kv__peer(here, leader)->net, KV_NODE_ORDER, &body, 1);
	buf_release(&b);
	return leader == node;
}

static void lead(uint32_t id, uint32_t node)
{
	AWAIT(leads_or_is_ordered(id, node));
}

static void flush(uint32_t id)
{
	CHECK_OK(kvf_call(&f, id, KV_FLUSH, (struct slice){0}, KVF_DEADLINE_NS, NULL, NULL));
}

static uint64_t applied(void)
{
	return engine_applied(kv_apply_engine(here->list[1]->apply));
}

static void create(struct kvf *k)
{
	CHECK_OK(kvf_init(k, 1, 3));
	group = here->list[1];
	CHECK_OK(kvf_steer(k, &(struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL}));
	CHECK_OK(kvf_steer(k, &(struct kv_steer){.op = KV_STEER_BALANCE}));
	lead(1, 1);
	AWAIT(engine_tally_state(kv_apply_engine(group->apply)) == TALLY_TRUSTED);
	put(0, STORED);
	CHECK_TRUE(kvf_wait_equal(k, 1));
	AWAIT(!group->transfer.fetch && group->has_estimate);
	flush(3);
}

static void setup(void)
{
	struct kv_node_config cfg;

	kv_node_config_default(&cfg);
	cfg.retain_bytes = VALUE_SIZE;
	cfg.segment_bytes = 256 * KIB;
	cfg.log_bytes = 16 * MIB;
	kvf_open(&f, 3, &cfg);
	kvf_kill(&f, 3);
	start_here();
	kvf_run(&f, create);
	memset(&engine, 0, sizeof(engine));
}

static void teardown(void)
{
	engine.install_waits = engine.move_waits = engine.moves_too_much = false;
	if (here)
		stop_here();
	kvf_close(&f);
}

static void cut_logs(struct kvf *k)
{
	flush(1);
	flush(2);
	AWAIT(kvf_cut_log(k, 1, 1) > stopped_at + 1 && kvf_cut_log(k, 2, 1) > stopped_at + 1);
}

static void write_and_cut(struct kvf *k)
{
	put(STORED - MISSED / 2, MISSED);
	CHECK_TRUE(kvf_wait_equal(k, 1));
	cut_logs(k);
}

static void fall_behind(void)
{
	stopped_at = applied();
	stop_here();
	kvf_run(&f, write_and_cut);
}

static void await_equal(struct kvf *k)
{
	AWAIT(here->transfer.patches + here->counts.snapshots > 0 && !group->transfer.fetch);
	CHECK_TRUE(kvf_wait_equal(k, 1));
}

static void check_catch_up(uint64_t patches, uint64_t copies)
{
	kvf_run(&f, await_equal);
	CHECK_U64_EQ(here->transfer.patches, patches);
	CHECK_U64_EQ(here->counts.snapshots, copies);
}

/* ---- the receiver ---- */

static void a_member_fetches_what_it_missed(void)
{
	fall_behind();
	start_here();
	check_catch_up(1, 0);
	CHECK_TRUE(here->counts.snapshot_bytes_in <= 2 * MISSED * VALUE_SIZE);
	CHECK_TRUE(group->installed > STORED);
}

/* Nothing may be fetched until node 1 leads, and both other nodes are connected. */
static void connect_here(struct kvf *k)
{
	(void)k;
	group->transfer.fetch_after_ns = UINT64_MAX;
	AWAIT(kv__peer(here, 1)->up && kv__peer(here, 2)->up);
	lead(1, 1);
	AWAIT(kv__leader_of(here, 1) == 1);
	group->transfer.fetch_after_ns = 0;
}

static void a_follower_gives_what_the_leader_forgot(void)
{
	fall_behind();
	kvf_kill(&f, 1);
	CHECK_OK(kvf_start(&f, 1));
	kvf_run(&f, cut_logs);
	start_here();
	kvf_run(&f, connect_here);
	check_catch_up(1, 0);
}

static void without_a_list_the_copy_is_whole(void)
{
	fall_behind();
	kvf_kill_all(&f);
	CHECK_OK(kvf_start(&f, 1));
	CHECK_OK(kvf_start(&f, 2));
	kvf_run(&f, cut_logs); /* a kill may undo the last cut */
	start_here();
	check_catch_up(0, 1);
}

static void a_patch_needs_space_for_its_second_write(void)
{
	fall_behind();
	engine.moves_too_much = true;
	start_here();
	check_catch_up(0, 1);
	CHECK_TRUE(here->transfer.patch_bytes_in > 0);
}

static void keep_result(struct kv_job *job)
{
	*(int *)job->ctx = job->err;
}

static void await_move(struct kvf *k)
{
	unsigned before = engine.moves;

	(void)k;
	AWAIT(engine.moves >= before + 3);
}

static void jobs_wait_while_a_patch_moves(void)
{
	static int result;
	struct kv_job *job;

	fall_behind();
	engine.move_waits = true;
	start_here();
	kvf_run(&f, await_move);
	CHECK_TRUE(kv__fetch_unstaged(group) >= MISSED * VALUE_SIZE);
	result = ERR_TIMEOUT;
	job = kv_job_new(KV_JOB_CHECKSUM, group->apply);
	job->owner = group->replica;
	job->done = keep_result;
	job->ctx = &result;
	kv__node_schedule(here, job);
	kv__fetch_cancel(group); /* as a retirement or a rescue does */
	kvf_run(&f, await_move);
	CHECK_ERR(result, ERR_TIMEOUT);
	engine.move_waits = false;
	check_catch_up(1, 0);
	CHECK_OK(result);
}

static void ask_status(struct kvf *k)
{
	await_move(k);
	CHECK_OK(kvf_call(k, 3, KV_STATUS, (struct slice){0}, KVF_DEADLINE_NS, NULL, NULL));
	AWAIT(here->status.count == 0); /* too many of these, and the node refuses the call */
}

static void status_does_not_wait_for_a_patch(void)
{
	fall_behind();
	engine.move_waits = true;
	start_here();
	kvf_run(&f, ask_status);
}

static void write_more(struct kvf *k)
{
	put(0, 1);
	CHECK_TRUE(kvf_wait_equal(k, 1));
}

static void a_start_finishes_a_decided_patch(void)
{
	uint64_t slot;

	fall_behind();
	engine.move_waits = true;
	start_here();
	kvf_run(&f, await_move);
	slot = group->transfer.fetch->applied;
	stop_here();
	engine.move_waits = false;
	start_here();
	CHECK_U64_EQ(applied(), slot);
	CHECK_U64_EQ(group->installed, slot);
	kvf_run(&f, write_more);
	CHECK_U64_EQ(here->counts.snapshots, 0);
}

static void patch_damaged(struct kvf *k)
{
	connect_here(k);
	kv__fetch_patch(group, 1);
	AWAIT(!group->transfer.fetch);
}

static void start_damaged(void (*damage)(struct kv_replica *, const char *, const struct kv_time *))
{
	struct kv_time t;

	fall_behind();
	start_here();
	t = kv__now(here);
	group->repair.copy.next_ns = group->repair.copy.source_ns = UINT64_MAX / 2; /* it only waits */
	damage(group->replica, "by the test", &t);
	kvf_run(&f, patch_damaged);
}

static void a_patch_leaves_a_replica_damaged(void)
{
	start_damaged(kv_replica_damaged);
	CHECK_U64_EQ(here->transfer.patches, 1);
	CHECK_U64_EQ(kv_replica_damage(group->replica, NULL), KV_UNREADABLE);
	CHECK_U64_EQ(here->repair.copied_ns[1], 0);
}

static void a_diverged_replica_takes_no_patch(void)
{
	start_damaged(kv_replica_diverged);
	CHECK_U64_EQ(here->counts.snapshot_bytes_in, 0);
}

static void await_verdict(struct kvf *k)
{
	(void)k;
	AWAIT(group->scrub.tally.verified || here->counts.snapshots > 0);
	CHECK_U64_EQ(here->transfer.patches + here->counts.snapshots, 0);
	CHECK_FALSE(copy_may_drop(kv__copy(group)));
	AWAIT(!group->transfer.fetch);
	CHECK_U64_EQ(engine_patch_unmoved(kv_apply_engine(group->apply)), 0); /* nothing is staged */
}

static void a_patch_that_shows_a_difference_replaces_nothing(void)
{
	char path[256];

	fall_behind();
	snprintf(path, sizeof(path), "%s/engine", f.nodes[3].dir);
	CHECK_OK(spoil_group(path, 1, "x"));
	start_here();
	kvf_run(&f, await_verdict);
	kv__tally_vote(group, dispute_first_rival(&group->repair.copy.dispute),
		       &(struct kv_scrub_vote){.group = 1, .kind = KV_VOTE_TALLY}); /* it withdraws */
	stop_here();
	start_here();
	kv__fetch_start(here, group, 1);
	CHECK_NULL(group->transfer.fetch);
	CHECK_OK(kv__copy_discard(group));
	check_catch_up(0, 1);
}

static void move_to(struct kv_members members)
{
	CHECK_OK(kvf_steer(&f, &(struct kv_steer){KV_STEER_MEMBERS, .group = 1, .members = members}));
}

static enum kv_holding holding(void)
{
	struct kv_report r;
	enum kv_holding holds;

	CHECK_OK(kvf_report(&f, 3, KVF_DEADLINE_NS, &r));
	holds = r.groups[1].holds;
	kv_report_release(&r);
	return holds;
}

/* The writes during the whole copy exceed the log that the group retains for its learners. */
static void learner_story(struct kvf *k)
{
	lead(0, 1);
	move_to((struct kv_members){1, {1}});
	AWAIT(holding() == KV_HOLDS_NOTHING);
	CHECK_TRUE(applied() > 0 && !copy_may_patch(kv__copy(group)));
	engine.install_waits = engine.move_waits = true;
	move_to((struct kv_members){3, {1, 2, 3}});
	AWAIT(engine.installs > 0);
	put(0, f.cfg.log_bytes / 4 / VALUE_SIZE);
	flush(1);
	flush(2);
	engine.install_waits = false;
	await_move(k);
	CHECK_U64_EQ(holding(), KV_HOLDS_PART);
	CHECK_TRUE(kv__fetch_copied(group) > STORED * VALUE_SIZE + f.cfg.log_bytes / 4);
	CHECK_U64_EQ(here->roster.groups[1].move, KV_MOVE_COPYING);
	engine.move_waits = false;
	AWAIT(here->roster.groups[1].members.count == 3);
	CHECK_TRUE(kvf_wait_equal(k, 1));
	CHECK_U64_EQ(engine.installs, 1);
}

static void a_learner_takes_one_copy_and_then_patches(void)
{
	kvf_run(&f, learner_story);
}

static void return_story(struct kvf *k)
{
	lead(0, 1);
	group->membership.deleting = true; /* as if it missed the roster between the two moves */
	move_to((struct kv_members){1, {1}});
	AWAIT(here->roster.groups[1].members.count == 1 &&
	      here->roster.groups[1].move == KV_MOVE_STEADY);
	move_to((struct kv_members){3, {1, 2, 3}});
	AWAIT(kv_roster_places(&here->roster.groups[1], 3));
	CHECK_INT_EQ(holding(), KV_HOLDS_PART);
	group->membership.deleting = false;
	AWAIT(here->roster.groups[1].members.count == 3);
	CHECK_TRUE(kvf_wait_equal(k, 1));
	CHECK_U64_EQ(engine.installs, 1);
}

static void a_member_that_is_added_again_takes_a_new_copy(void)
{
	kvf_run(&f, return_story);
}

/* ---- the source ---- */

static int last_answer; /* to request() */

WRAP(kv__answer);
void __wrap_kv__answer(struct kv_node *n, const struct kv_caller *c, int err, uint32_t leader,
		       struct slice body)
{
	if (c->type == KV_SNAPSHOT)
		last_answer = err;
	__real_kv__answer(n, c, err, leader, body);
}

/* As if node 2 had asked. */
static void request(uint64_t base, uint64_t least)
{
	struct kv_snapshot_request q = {.group = 1, .patch = {.least = least, .base = base}};
	struct node_conn *c = here->conns;
	struct buf body = BUF_INIT;

	while (c->peer != 2)
		c = c->hh.next;
	kv_snapshot_request_encode(&body, &q);
	kv__source_request(here, &(struct kv_caller){c->id, UINT32_MAX, .type = KV_SNAPSHOT},
			   buf_slice(&body));
	buf_release(&body);
}

/* Returns the transfer after its first chunk, or NULL if it was refused. */
static struct snapshot_source *ask(uint64_t base, uint64_t least)
{
	struct snapshot_source *s;

	request(base, least);
	AWAIT((s = TAILQ_FIRST(&here->transfer.sources)) == NULL || !s->busy);
	return s;
}

static bool gives(uint64_t least)
{
	bool given = ask(applied() - 1, least) != NULL;

	(void)kv__source_close(group);
	return given;
}

static void giving_story(struct kvf *k)
{
	struct kv_time t;

	write_more(k);
	CHECK_TRUE(gives(applied()));
	CHECK_TRUE(!gives(applied() + 100));
	dispute_tally(&group->repair.copy.dispute, 9, false);
	CHECK_TRUE(!gives(applied()));
	dispute_end(&group->repair.copy.dispute);
	here->roster.rescue.epoch = 1000;
	CHECK_TRUE(!kv__patch_takes(group) && !gives(applied()));
	here->roster.rescue.epoch = 0;
	group->repair.copy.next_ns = group->repair.copy.source_ns = UINT64_MAX / 2;
	t = kv__now(here);
	kv_replica_damaged(group->replica, "by the test", &t);
	CHECK_TRUE(gives(applied()));
	t = kv__now(here);
	kv_replica_diverged(group->replica, "by the test", &t);
	CHECK_TRUE(!gives(applied()));
}

static void only_a_right_state_gives_patches(void)
{
	kvf_run(&f, giving_story);
}

static void repeating_story(struct kvf *k)
{
	uint64_t base = applied(), transfer;

	write_more(k);
	request(base, base + 1);
	transfer = here->transfer.last_id;
	CHECK_U64_EQ(ask(base, base + 1)->transfer, transfer); /* while the source sorts */
	last_answer = ERR_TIMEOUT;
	CHECK_U64_EQ(ask(base, base + 1)->chunk_number, 0);
	CHECK_OK(last_answer);
	CHECK_U64_EQ(here->transfer.last_id, transfer);
	CHECK_U64_EQ(ask(base - 1, base + 1)->transfer, transfer + 1);
}

static void a_repeated_request_joins_its_transfer(void)
{
	kvf_run(&f, repeating_story);
}

/* The verdict names an absent node, so no repair begins. */
static void verdict_story(struct kvf *k)
{
	struct buf verdict = BUF_INIT;
	uint64_t base = applied();
	struct kv_time t;

	lead(1, 3);
	write_more(k);
	kv_scrub_command_encode(&verdict, &(struct kv_scrub_command){.stop = 4});
	t = kv__now(here);
	kv_replica_propose(group->replica, buf_slice(&verdict), &t);
	kv__touch(group);
	buf_release(&verdict);
	put(0, 1);
	write_more(k);
	CHECK_TRUE(gives(applied()));
	CHECK_TRUE(!ask(base, base + 1));
}

static void no_patch_skips_a_verdict(void)
{
	kvf_run(&f, verdict_story);
}

static void only_a_sound_source_offers_a_whole_copy(void)
{
	struct kv_time t = kv__now(here);

	engine_changes_reset(kv_apply_engine(group->apply), applied());
	request(1, 2);
	CHECK_ERR(last_answer, ERR_NOT_FOUND);
	CHECK_TRUE(!group->transfer.has_slow_receiver);
	kv_replica_damaged(group->replica, "by the test", &t);
	request(1, 2);
	CHECK_ERR(last_answer, ERR_AMNESIA);
}

static void ask_before_the_estimate(struct kvf *k)
{
	(void)k;
	group->has_estimate = false; /* as after a start */
	group->stats = (struct kv_apply_stats){0};
	request(0, 0);
	CHECK_TRUE(TAILQ_EMPTY(&here->transfer.sources));
	CHECK_INT_EQ(last_answer, ERR_BUSY);
	AWAIT(ask(0, 0) != NULL);
	CHECK_TRUE(kv__group_bytes(group) > 0);
}

static void a_source_knows_the_size_that_it_offers(void)
{
	kvf_run(&f, ask_before_the_estimate);
}

/* As if the writers had logged @bytes during the transfer, and the receiver had just asked. */
static bool slows_after(struct snapshot_source *s, uint64_t bytes)
{
	struct paxos_status status;

	s->used_ns = env_mono_ns(here->env);
	kv_replica_status(group->replica, s->used_ns, &status);
	s->log_bytes = status.log_bytes - bytes;
	return kv__source_slows(group) != 0;
}

/* The next patch, after one of @bytes. It has then sent another MiB. */
static struct snapshot_source *ask_again(struct snapshot_source *s, uint64_t bytes)
{
	s->accepted = s->all_sent = true;
	s->sent = bytes;
	s = ask(s->patch.base, s->patch.least);
	s->sent += MIB;
	return s;
}

static void slowing_story(struct kvf *k)
{
	uint64_t base = applied();
	struct snapshot_source *s;

	write_more(k);
	s = ask(base, base + 1);
	CHECK_TRUE(!slows_after(s, 100 * MIB));
	engine.list_load = 0.95;
	CHECK_TRUE(slows_after(s, 100 * MIB) && !slows_after(s, 0));
	engine.list_load = 0;
	s = ask_again(s, 4 * VALUE_SIZE);
	CHECK_TRUE(!slows_after(s, 100 * MIB));
	s = ask_again(s, VALUE_SIZE);
	CHECK_TRUE(!slows_after(s, MIB / 2) && slows_after(s, 3 * MIB / 4));
	s = ask_again(s, VALUE_SIZE);
	CHECK_TRUE(!slows_after(s, MIB / 4) && slows_after(s, MIB / 2));
	s->used_ns -= NS_PER_S;
	CHECK_U64_EQ(kv__source_slows(group), 0);
	kv__peer(here, 2)->credit.account.exhausted = true;
	CHECK_TRUE(!slows_after(s, 100 * MIB));
}

static void writers_wait_only_if_patches_would_not_end(void)
{
	kvf_run(&f, slowing_story);
}

/* ---- the retained log, and the move rate ---- */

static bool retains(uint64_t slot)
{
	struct paxos_status s;

	flush(3);
	kv_replica_status(group->replica, env_mono_ns(here->env), &s);
	return s.log_start <= slot;
}

/* The pool is 4 MiB, and two groups share it. */
static void retaining_story(struct kvf *k)
{
	uint64_t slot;

	here->cfg.retain_bytes = 0;
	kv__groups_share(here);
	lead(1, 3);
	write_more(k);
	slot = applied();
	kvf_kill(k, 2);
	put(0, 3 * MIB / VALUE_SIZE);
	CHECK_TRUE(retains(slot));
	put(0, 2 * MIB / VALUE_SIZE);
	CHECK_TRUE(!retains(slot + 2));
	flush(3);
	CHECK_TRUE(group->transfer.retained < 2 * MIB + MIB / 2); /* nobody needs more */
}

/* A follower does not know what the other members lack. */
static void source_story(struct kvf *k)
{
	uint64_t slot;

	here->cfg.retain_bytes = 0;
	kv__groups_share(here);
	write_more(k);
	slot = ask(applied() - 1, applied())->slot;
	put(0, 3 * MIB / VALUE_SIZE);
	write_more(k);
	CHECK_TRUE(retains(slot + 1));
	(void)kv__source_close(group);
	CHECK_TRUE(!retains(slot + 1));
}

static void a_transfer_keeps_the_log_behind_it(void)
{
	kvf_run(&f, source_story);
}

static void a_lagging_member_gets_the_log_of_idle_groups(void)
{
	kvf_run(&f, retaining_story);
}

static void a_follower_awaits_pages_that_queue(void)
{
	struct paxos_message request = {.type = PAXOS_LEARN_REQUEST, .group = 1};
	struct paxos_message page = {.type = PAXOS_LEARN, .from = 2};

	kvf_run(&f, connect_here);
	here->transfer.paged_ns[1] = 0;
	kv__pages_hear(here, &page, PAXOS_PAGE_BYTES);
	CHECK_TRUE(!kv__pages_are_coming(here, &request));
	page.from = 1;
	kv__pages_hear(here, &page, PAXOS_PAGE_BYTES);
	CHECK_TRUE(kv__pages_are_coming(here, &request));
	here->transfer.paged_ns[1] -= NS_PER_S;
	CHECK_TRUE(!kv__pages_are_coming(here, &request));
}

static void lost_copies_return_within_a_day(void)
{
	const uint64_t bytes = 4ull << 40, day = 86400; /* in each of two groups */
	struct kv_roster_node *node = kv_roster_node(&here->roster, 2);
	uint64_t rate;

	CHECK_U64_EQ(kv__move_rate(group, bytes), KV_MOVE_RATE_DEFAULT);
	node->state = KV_NODE_DEAD;
	CHECK_U64_EQ(kv__move_rate(group, 1024 * MIB), KV_MOVE_RATE_DEFAULT);
	here->transfer.syncs.looked_ns = 0;
	here->transfer.syncs.count -= 1000000; /* as many fast syncs */
	rate = kv__move_rate(group, bytes);
	CHECK_TRUE(rate * day >= 2 * bytes && rate * day < 3 * bytes);
	here->transfer.syncs.looked_ns = 0;
	here->transfer.syncs.sum_ns -= 100 * NS_PER_S;
	CHECK_U64_EQ(kv__move_rate(group, bytes), rate / 2);
	here->cfg.fixed_move_rate = true;
	CHECK_U64_EQ(kv__move_rate(group, bytes), KV_MOVE_RATE_DEFAULT);
	node->state = KV_NODE_ACTIVE;
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, a_member_fetches_what_it_missed),
	CHECK_TEST_WITH(setup, teardown, a_follower_gives_what_the_leader_forgot),
	CHECK_TEST_WITH(setup, teardown, without_a_list_the_copy_is_whole),
	CHECK_TEST_WITH(setup, teardown, a_patch_needs_space_for_its_second_write),
	CHECK_TEST_WITH(setup, teardown, jobs_wait_while_a_patch_moves),
	CHECK_TEST_WITH(setup, teardown, status_does_not_wait_for_a_patch),
	CHECK_TEST_WITH(setup, teardown, a_start_finishes_a_decided_patch),
	CHECK_TEST_WITH(setup, teardown, a_patch_leaves_a_replica_damaged),
	CHECK_TEST_WITH(setup, teardown, a_diverged_replica_takes_no_patch),
	CHECK_TEST_WITH(setup, teardown, a_patch_that_shows_a_difference_replaces_nothing),
	CHECK_TEST_WITH(setup, teardown, a_learner_takes_one_copy_and_then_patches),
	CHECK_TEST_WITH(setup, teardown, a_member_that_is_added_again_takes_a_new_copy),
	CHECK_TEST_WITH(setup, teardown, only_a_right_state_gives_patches),
	CHECK_TEST_WITH(setup, teardown, a_repeated_request_joins_its_transfer),
	CHECK_TEST_WITH(setup, teardown, no_patch_skips_a_verdict),
	CHECK_TEST_WITH(setup, teardown, only_a_sound_source_offers_a_whole_copy),
	CHECK_TEST_WITH(setup, teardown, a_source_knows_the_size_that_it_offers),
	CHECK_TEST_WITH(setup, teardown, writers_wait_only_if_patches_would_not_end),
	CHECK_TEST_WITH(setup, teardown, a_transfer_keeps_the_log_behind_it),
	CHECK_TEST_WITH(setup, teardown, a_lagging_member_gets_the_log_of_idle_groups),
	CHECK_TEST_WITH(setup, teardown, a_follower_awaits_pages_that_queue),
	CHECK_TEST_WITH(setup, teardown, lost_copies_return_within_a_day),
};
CHECK_MAIN(tests)
