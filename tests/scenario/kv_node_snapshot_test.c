/* A node that was down too long for the log catches up by snapshot, while the others serve. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/err.h"
#include "base/logger.h"
#include "cell/cell_internal.h"
#include "base/u64.h"
#include "kv/engine/engine_internal.h"
#include "kv/node/node_internal.h"
#include "kv/node/transfer/snapshot_wire.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_guest.h"

#define VALUE_SIZE 4096u
#define GIB	   (1ull << 30)

static struct kvf f;
static struct kv_node *here; /* a node in the test's own process */

static _Atomic uint64_t disk_free; /* of that node; 0: the real figure */
static _Atomic uint64_t disk_garbage;
static thread_local bool chunk_fills_disk;

static void setup(void)
{
	struct kv_node_config cfg;

	kv_node_config_default(&cfg);
	cfg.flush_bytes = 256 * 1024;
	cfg.retain_bytes = 32 * 1024;
	cfg.segment_bytes = 256 * 1024;
	cfg.log_bytes = 16 * 1024 * 1024;
	kvf_open(&f, 3, &cfg);
}

static void on_stopped(void *loop)
{
	loop_stop(loop);
}

static void stop_here(void)
{
	kv_node_stop(here, 0, on_stopped, f.loop);
	loop_run(f.loop);
	kv_node_free(here);
	here = NULL;
}

static void teardown(void)
{
	if (here)
		stop_here();
	disk_free = disk_garbage = 0;
	chunk_fills_disk = false;
	kvf_close(&f);
}

static void value_of(unsigned i, uint8_t out[VALUE_SIZE])
{
	srand(i + 1); /* does not compress */
	for (size_t k = 0; k < VALUE_SIZE; k++)
		out[k] = (uint8_t)rand();
}

static void put_some(struct kvf *k, unsigned from, unsigned to)
{
	uint8_t key[64], value[VALUE_SIZE];
	char name[32];

	for (unsigned i = from; i < to; i++) {
		snprintf(name, sizeof(name), "key-%06u", i);
		value_of(i, value);
		CHECK_OK(kvf_put(k, kvf_key(k, 1, name, key), slice_of(value, sizeof(value))));
	}
}

static void check_some(struct kvf *k, unsigned n)
{
	uint8_t key[64], value[VALUE_SIZE];
	struct buf v = BUF_INIT;
	char name[32];

	for (unsigned i = 0; i < n; i += 7) {
		snprintf(name, sizeof(name), "key-%06u", i);
		value_of(i, value);
		CHECK_OK(kvf_get(k, kvf_key(k, 1, name, key), &v));
		CHECK_MEM_EQ(v.data, value, v.len);
		CHECK_U64_EQ(v.len, VALUE_SIZE);
	}
	buf_release(&v);
}

struct cut {
	uint32_t node;
	uint64_t beyond;
};

static bool log_is_cut(struct kvf *k, void *ctx)
{
	const struct cut *c = ctx;

	return kvf_cut_log(k, c->node, 1) > c->beyond;
}

static uint64_t applied(struct kvf *k, uint32_t id)
{
	struct kv_node_status s;
	uint64_t slot;

	CHECK_OK(kvf_status(k, id, &s));
	slot = kvf_group(&s, 1)->applied;
	kv_node_status_release(&s);
	return slot;
}

static bool log_has(struct kvf *k, uint32_t id, const char *text)
{
	char command[512];

	snprintf(command, sizeof(command), "grep -q '%s' %s.log", text, k->nodes[id].dir);
	return system(command) == 0;
}

static void fall_behind(struct kvf *k, uint32_t sleeper)
{
	put_some(k, 0, 10);
	CHECK_TRUE(kvf_wait_equal(k, 1));
	kvf_kill(k, sleeper);
	put_some(k, 10, 400);
	for (uint32_t id = 1; id <= 3; id++) {
		struct cut c = {.node = id, .beyond = 15};

		if (id != sleeper)
			CHECK_TRUE(kvf_wait(k, log_is_cut, &c));
	}
}

static void lag(struct kvf *k, uint32_t sleeper)
{
	CHECK_OK(kvf_init(k, 1, 3));
	fall_behind(k, sleeper);
}

static void catch_up_story(struct kvf *k)
{
	lag(k, 3);
	CHECK_OK(kvf_start(k, 3));
	put_some(k, 400, 440); /* serving goes on */
	CHECK_TRUE(kvf_wait_equal(k, 1));
	CHECK_TRUE(kvf_wait_equal(k, 0));
	CHECK_TRUE(log_has(k, 3, "group=1: snapshot of slot .* installed"));
	CHECK_TRUE(applied(k, 3) >= 440);
	kvf_kill(k, 1); /* now it counts */
	check_some(k, 440);
	put_some(k, 440, 450);
}

static void catches_up_by_snapshot(void)
{
	kvf_run(&f, catch_up_story);
}

/* Killed again and again while it receives: a half-received snapshot is never visible. */
static void interrupted_story(struct kvf *k)
{
	lag(k, 3);
	for (unsigned i = 0; i < 5; i++) {
		CHECK_OK(kvf_start(k, 3));
		fiber_sleep((10 + 13 * i) * NS_PER_MS);
		kvf_kill(k, 3);
	}
	CHECK_OK(kvf_start(k, 3));
	CHECK_TRUE(kvf_wait_equal(k, 1));
	check_some(k, 400);
}

static void interrupted_receivers_start_over(void)
{
	kvf_run(&f, interrupted_story);
}

/* The source dies: the receiver finds another. */
static void source_story(struct kvf *k)
{
	lag(k, 3);
	CHECK_OK(kvf_start(k, 3));
	fiber_sleep(30 * NS_PER_MS);
	kvf_kill(k, kvf_leader(k, 1));
	kvf_start_all(k);
	CHECK_TRUE(kvf_wait_equal(k, 1));
	check_some(k, 400);
}

static void a_dead_source_is_replaced(void)
{
	kvf_run(&f, source_story);
}

/* More groups than transfers that may be open at a time: each is over when all is sent. */
#define MANY_GROUPS 12u

static bool all_cut(struct kvf *k, void *ctx)
{
	bool all = true;

	(void)ctx;
	for (uint32_t id = 1; id <= 2; id++) {
		struct kv_node_status s;

		(void)kvf_call(k, id, KV_FLUSH, (struct slice){0}, 5 * NS_PER_S, NULL, NULL);
		if (kvf_status(k, id, &s) != 0)
			return false;
		for (uint32_t g = 1; g <= MANY_GROUPS; g++)
			all &= kvf_group(&s, g)->log_start > 5;
		kv_node_status_release(&s);
	}
	return all;
}

static void put_everywhere(struct kvf *k, unsigned rounds)
{
	uint8_t key[64], value[VALUE_SIZE];
	char name[32];

	value_of(1, value);
	for (unsigned i = 0; i < rounds; i++)
		for (uint32_t g = 1; g <= MANY_GROUPS; g++) {
			snprintf(name, sizeof(name), "key-%u", i);
			CHECK_OK(kvf_put(k, kvf_key(k, g, name, key),
					 slice_of(value, sizeof(value))));
		}
}

static void many_groups_story(struct kvf *k)
{
	uint64_t start;

	CHECK_OK(kvf_init(k, MANY_GROUPS, 3));
	put_everywhere(k, 1);
	for (uint32_t g = 1; g <= MANY_GROUPS; g++)
		CHECK_TRUE(kvf_wait_equal(k, g));
	kvf_kill(k, 3);
	put_everywhere(k, 40);
	CHECK_TRUE(kvf_wait(k, all_cut, NULL));
	CHECK_OK(kvf_start(k, 3));
	start = env_mono_ns(loop_env(k->loop));
	for (uint32_t g = 1; g <= MANY_GROUPS; g++)
		CHECK_TRUE(kvf_wait_equal(k, g));
	CHECK_TRUE(env_mono_ns(loop_env(k->loop)) - start < 20 * NS_PER_S);
}

static void many_groups_catch_up_one_after_the_other(void)
{
	kvf_run(&f, many_groups_story);
}

static void start_here(uint32_t id)
{
	struct kv_node_config cfg = f.cfg;

	cfg.id = id;
	cfg.dir = f.nodes[id].dir;
	cfg.listen = f.nodes[id].address;
	logger_set_level(LOG_ERROR_);
	CHECK_OK(kv_node_start(&cfg, f.loop, &here, NULL, NULL));
}

static void run_here(void (*story)(struct kvf *k))
{
	kvf_kill(&f, 3);
	start_here(3);
	kvf_run(&f, story);
}

/* Two groups that have caught up still fetch from the dead node 1. Group 1 needs node 3 for a majority.
 * Node 3 runs in this process, so that the test can begin those fetches before any message arrives. */
static void dead_source_story(struct kvf *k)
{
	CHECK_OK(kvf_init(k, 1 + KV_SNAPSHOT_FETCHES_MAX, 3));
	for (uint32_t g = 2; g <= 1 + KV_SNAPSHOT_FETCHES_MAX; g++)
		CHECK_TRUE(kvf_wait_equal(k, g));
	fall_behind(k, 3);
	kvf_kill(k, 1);
}

static bool fetches_or_has_fetched(struct kvf *k, void *ctx)
{
	(void)k;
	(void)ctx;
	return here->groups[1]->transfer.fetch || here->counts.snapshots > 0;
}

static bool has_fetched(struct kvf *k, void *ctx)
{
	(void)k;
	(void)ctx;
	return here->counts.snapshots > 0;
}

static void give_way_story(struct kvf *k)
{
	uint32_t fetches = 0;

	for (uint32_t i = 0; i < here->group_count; i++)
		fetches += here->list[i]->transfer.fetch != NULL;
	CHECK_U64_EQ(fetches, KV_SNAPSHOT_FETCHES_MAX);
	CHECK_TRUE(kvf_wait(k, fetches_or_has_fetched, NULL) && kvf_wait(k, has_fetched, NULL));
}

static void fetches_from_a_dead_source_give_way(void)
{
	kvf_run(&f, dead_source_story);
	start_here(3);
	for (uint32_t g = 2; g <= 1 + KV_SNAPSHOT_FETCHES_MAX; g++)
		kv__fetch_start(here, here->groups[g], 1);
	kvf_run(&f, give_way_story);
}

static bool has_left(struct kvf *k, void *ctx)
{
	const struct node_group *g = ctx;

	(void)k;
	return !here->groups[g->id] && here->roster.groups[g->id].move == KV_MOVE_STEADY;
}

static bool learners_copy(struct kvf *k, void *ctx)
{
	bool all = true;

	(void)k;
	(void)ctx;
	for (uint32_t g = 2; g <= 1 + KV_SNAPSHOT_FETCHES_MAX; g++)
		all &= kv__fetch_copied(here->list[g]) > 0;
	return all;
}

static void move_to(struct kvf *k, uint32_t group, uint32_t id)
{
	struct kv_steer q = {KV_STEER_MEMBERS, .group = group, .members = {1, {id}}};

	CHECK_OK(kvf_steer(k, &q));
}

/* Node 3 copies two groups as a learner, at one byte a second. Then its member of group 1 asks. */
static void learners_story(struct kvf *k)
{
	CHECK_OK(kvf_init(k, 1 + KV_SNAPSHOT_FETCHES_MAX, 3));
	CHECK_OK(kvf_steer(k, &(struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL}));
	CHECK_OK(kvf_steer(k, &(struct kv_steer){.op = KV_STEER_BALANCE}));
	for (uint32_t g = 2; g <= 1 + KV_SNAPSHOT_FETCHES_MAX; g++) {
		move_to(k, g, 2);
		CHECK_TRUE(kvf_wait(k, has_left, here->list[g]));
	}
	for (uint32_t g = 2; g <= 1 + KV_SNAPSHOT_FETCHES_MAX; g++)
		move_to(k, g, 3);
	CHECK_TRUE(kvf_wait(k, learners_copy, NULL));
	kv__fetch_start(here, here->groups[1], 2);
	CHECK_TRUE(here->groups[1]->transfer.fetch != NULL);
}

static void a_member_does_not_wait_for_learners(void)
{
	f.cfg.move_rate = 1;
	run_here(learners_story);
}

/* After a snapshot the log is short: all die, all come back. */
static void power_cut_story(struct kvf *k)
{
	CHECK_TRUE(kvf_wait_equal(k, 1));
	check_some(k, 440);
}

static void survives_a_power_cut_afterwards(void)
{
	kvf_run(&f, catch_up_story);
	kvf_kill_all(&f);
	kvf_start_all(&f);
	kvf_run(&f, power_cut_story);
}

/* Only the leader flushes. The last entry exceeds the group's share of the log. */
static void last_entry_story(struct kvf *k)
{
	static const uint8_t value[VALUE_SIZE_MAX];
	struct cut c = {.beyond = 1};
	uint8_t key[64];

	CHECK_OK(kvf_init(k, 8, 3));
	CHECK_OK(kvf_put(k, kvf_key(k, 1, "last", key), slice_of(value, sizeof(value))));
	c.node = kvf_leader(k, 1);
	CHECK_TRUE(kvf_wait(k, log_is_cut, &c));
	kvf_kill_all(k);
	kvf_start_all(k);
	CHECK_TRUE(kvf_wait_equal(k, 1));
	for (uint32_t id = 1; id <= 3; id++)
		CHECK_TRUE(!log_has(k, id, "group=1: behind the log"));
}

static void a_power_cut_needs_no_snapshot(void)
{
	kvf_kill_all(&f);
	f.cfg.retain_bytes = 0;
	f.cfg.log_bytes = 8ull * f.cfg.segment_bytes;
	kvf_start_all(&f);
	kvf_run(&f, last_entry_story);
}

#define WRITERS 16u

static int put_large(void *clients, uint32_t index)
{
	static const uint8_t value[VALUE_SIZE_MAX];
	struct kvf *k = (struct kvf *)clients + index;
	uint8_t key[64];

	return kvf_put(k, kvf_key(k, 1, "large", key), slice_of(value, sizeof(value)));
}

/* The commands that gather behind the first entry would fill almost four segments. */
static void burst_story(struct kvf *k)
{
	static struct kvf clients[WRITERS];

	CHECK_OK(kvf_init(k, 1, 3));
	for (uint32_t i = 0; i < WRITERS; i++) {
		CHECK_OK(kvf_open_client(k));
		put_some(k, i, i + 1);
		clients[i] = *k;
	}
	CHECK_OK(kv_fan_out(WRITERS, put_large, clients));
	CHECK_TRUE(kvf_wait_equal(k, 1));
}

static void a_batch_fits_a_segment(void)
{
	kvf_kill_all(&f);
	f.cfg.no_pipelining = true;
	kvf_start_all(&f);
	kvf_run(&f, burst_story);
}

/* ---- space for a snapshot ---- */

void __real_engine_space(struct engine *e, struct engine_space *out);
void __wrap_engine_space(struct engine *e, struct engine_space *out);

void __wrap_engine_space(struct engine *e, struct engine_space *out)
{
	*out = (struct engine_space){.total = 16 * GIB, .free = disk_free, .garbage = disk_garbage};
	if (chunk_fills_disk && kv__fetch_copied(here->list[1]) > 0)
		out->free = 2ull * f.cfg.segment_bytes;
	if (!out->free)
		__real_engine_space(e, out);
}

static const struct kv_account *account_with(uint64_t free_bytes)
{
	disk_free = free_bytes;
	return kv__space_look(here, 0);
}

static void idle_story(struct kvf *k)
{
	CHECK_OK(kvf_init(k, 1, 3));
	k->nodes[3].pid = getpid(); /* it may lead, and the fixture calls only nodes that run */
	put_some(k, 0, 1);
	CHECK_TRUE(kvf_wait_equal(k, 1));
	k->nodes[3].pid = 0;
}

static void a_node_that_holds_its_floor_counts_again(void)
{
	uint64_t half = f.cfg.segment_bytes / 2;

	run_here(idle_story);
	CHECK_TRUE(!account_with(3 * half)->exhausted);
	CHECK_TRUE(account_with(half)->exhausted);
	CHECK_TRUE(!account_with(5 * half)->exhausted);
	CHECK_TRUE(account_with(half)->exhausted);
	CHECK_TRUE(account_with(3 * half)->exhausted);
	here->space.short_ns -= 10 * NS_PER_S;
	CHECK_TRUE(!account_with(3 * half)->exhausted);
}

static void a_refused_snapshot_frees_garbage(void)
{
	run_here(idle_story);
	CHECK_TRUE(account_with(GIB)->writable > GIB / 2);
	CHECK_TRUE(kv__space_fits(here->groups[1], true, true, GIB / 2));
	CHECK_TRUE(!kv__space_fits(here->groups[1], true, true, GIB));
	CHECK_TRUE(here->engine->promised < GIB / 2);
	CHECK_TRUE(account_with(GIB)->writable > GIB / 2);
	CHECK_U64_EQ(here->engine->promised, GIB);
	here->space.unfit_ns -= 10 * NS_PER_S;
	(void)account_with(GIB);
	CHECK_TRUE(here->engine->promised < GIB / 2);
}

/* The learners' rate keeps their first chunks from the engine. */
static void fetched_chunks_count(void)
{
	f.cfg.move_rate = 1;
	run_here(learners_story);
	(void)account_with(GIB);
	CHECK_TRUE(here->space.balance + kv__fetch_copied(here->list[2]) <= GIB);
}

static struct kv_group_report report_of_group_1(void)
{
	struct buf bytes = BUF_INIT;
	struct kv_group_report x;
	struct kv_report r;

	kv__report_encode(here, &bytes);
	CHECK_OK(kv_report_decode(buf_slice(&bytes), &r));
	x = r.groups[1];
	kv_report_release(&r);
	buf_release(&bytes);
	return x;
}

static void a_high_estimate_fits_an_equal_disk(void)
{
	run_here(idle_story);
	here->membership.engine_stats = (struct engine_stats){.disk_bytes = 9 * GIB};
	here->groups[1]->stats.size = (struct engine_size){.bytes = 11 * GIB};
	(void)account_with(7 * GIB);
	CHECK_U64_EQ(report_of_group_1().bytes, 11 * GIB);
	(void)account_with(GIB);
	CHECK_U64_EQ(report_of_group_1().bytes / GIB, 9);
}

static bool reports_excess(struct kvf *k, void *group)
{
	struct kv_group_report x = report_of_group_1();

	return x.holds == KV_HOLDS_NOTHING && x.to_copy > 0 && has_left(k, group);
}

static void unfit_story(struct kvf *k)
{
	uint64_t *until_ns;

	idle_story(k);
	until_ns = &here->list[1]->transfer.excess_until_ns;
	CHECK_OK(kvf_steer(k, &(struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL}));
	move_to(k, 1, 2);
	CHECK_TRUE(kvf_wait(k, has_left, here->list[1]));
	chunk_fills_disk = true;
	move_to(k, 1, 3);
	CHECK_TRUE(kvf_wait(k, reports_excess, here->list[1]));
	chunk_fills_disk = false;
	*until_ns -= u64_min(*until_ns, 600 * NS_PER_S); /* the machine may be younger than that */
	CHECK_FALSE(reports_excess(k, here->list[1]));
}

static void a_learner_reports_a_low_estimate(void)
{
	run_here(unfit_story);
}

static bool flush_has_ended(struct kvf *k, void *ctx)
{
	(void)k;
	(void)ctx;
	return !here->flush.running && kv__peer(here, 1)->up && kv__peer(here, 2)->up;
}

/* The disk rests, and a renewal has been applied. Then node 2 sends @m. */
static bool flushes_after(struct kvf *k, struct paxos_message m, bool all_up)
{
	struct node_peer *p = kv__peer(here, 2);

	CHECK_TRUE(kvf_wait(k, flush_has_ended, NULL));
	here->flush.rest_until_ns = UINT64_MAX;
	here->flush.last_entry_ns = here->flush.appended_bytes = 0;
	here->flush.trim_due = true;
	m.type = PAXOS_ACCEPTED;
	kv__note_ack(here, p, p->boot, &m);
	kv__peer(here, 1)->up = all_up;
	here->flush.timer.fire(&here->flush.timer);
	kv__peer(here, 1)->up = true;
	return here->flush.running;
}

static void rest_story(struct kvf *k)
{
	struct kv_roster roster;

	idle_story(k);
	CHECK_FALSE(flushes_after(k, (struct paxos_message){.last = 1000}, true));
	roster = here->roster;
	here->roster = (struct kv_roster){0}; /* a blank node has none, and must not crash */
	here->flush.timer.fire(&here->flush.timer);
	here->roster = roster;
	CHECK_TRUE(flushes_after(k, (struct paxos_message){.last = 1001}, false));
	CHECK_TRUE(flushes_after(k, (struct paxos_message){.group = 1, .last = 1000}, true));
	CHECK_TRUE(flushes_after(k, (struct paxos_message){.ballot = UINT64_MAX}, true));
}

static void a_rest_hides_no_old_copy(void)
{
	run_here(rest_story);
}

/* An entry has just been applied, and the last flush began @ago_ns before. */
static bool flushes_drops(struct kvf *k, uint64_t dropped, uint64_t ago_ns)
{
	CHECK_TRUE(kvf_wait(k, flush_has_ended, NULL));
	kv__flush_note_entry(here);
	here->flush.appended_bytes = 0;
	here->flush.begun_ns = env_mono_ns(here->env) - ago_ns;
	here->cells.store->totals.unflushed += dropped;
	here->flush.timer.fire(&here->flush.timer);
	here->cells.store->totals.unflushed -= dropped;
	return here->flush.running;
}

static void trickle_story(struct kvf *k)
{
	idle_story(k);
	CHECK_FALSE(flushes_drops(k, 0, KV_FLUSH_DROPPED_NS));
	CHECK_FALSE(flushes_drops(k, 1, KV_FLUSH_DROPPED_NS / 2));
	CHECK_TRUE(flushes_drops(k, 1, KV_FLUSH_DROPPED_NS));
}

static void a_trickle_of_entries_keeps_no_dropped_cell(void)
{
	run_here(trickle_story);
}

/* An entry has just been applied. The engine has @unflushed bytes more, and the disk has @space. */
static bool flushes_for_df(struct kvf *k, uint64_t unflushed, uint64_t space)
{
	CHECK_TRUE(kvf_wait(k, flush_has_ended, NULL));
	kv__flush_note_entry(here);
	here->flush.appended_bytes = 0;
	here->cfg.flush_bytes = UINT64_MAX;
	here->space.own.account = (struct kv_account){.known = true, .writable = space};
	atomic_fetch_add(&here->engine->unflushed_bytes, unflushed); /* only a flush takes them off */
	here->flush.timer.fire(&here->flush.timer);
	return here->flush.running;
}

static void df_story(struct kvf *k)
{
	uint64_t segment;

	idle_story(k);
	segment = here->space.segment;
	CHECK_FALSE(flushes_for_df(k, segment / 4, 3 * segment));
	CHECK_FALSE(flushes_for_df(k, segment, 100 * segment));
	CHECK_TRUE(flushes_for_df(k, 0, 3 * segment));
}

static void deleted_data_in_memory_does_not_mislead_df(void)
{
	run_here(df_story);
}

/* As if another node had asked. It ignores the answer. */
static void ask_here(uint64_t transfer, uint64_t chunk)
{
	struct kv_caller caller = {.call = UINT32_MAX, .type = KV_SNAPSHOT};
	struct buf body = BUF_INIT;

	for (const struct node_conn *c = here->conns; c; c = c->hh.next)
		if (c->peer)
			caller.conn = c->id;
	kv_snapshot_request_encode(&body, &(struct kv_snapshot_request){1, transfer, .chunk = chunk});
	kv__source_request(here, &caller, buf_slice(&body));
	buf_release(&body);
}

static bool has_sent(struct kvf *k, void *ctx)
{
	(void)k;
	(void)ctx;
	return here->counts.snapshot_bytes_out > 0;
}

static bool has_no_source(struct kvf *k, void *ctx)
{
	(void)k;
	(void)ctx;
	return here->transfer.source_count == 0;
}

static bool new_transfer_outlasts(struct kvf *k, uint64_t idle_ns)
{
	here->counts.snapshot_bytes_out = 0;
	ask_here(0, 0);
	CHECK_TRUE(kvf_wait(k, has_sent, NULL));
	kv__source_expire(here, env_mono_ns(here->env) + idle_ns);
	return !has_no_source(k, NULL);
}

static bool has_estimate(struct kvf *k, void *ctx)
{
	(void)k;
	(void)ctx;
	return here->groups[1]->has_estimate;
}

static void abandoned_story(struct kvf *k)
{
	idle_story(k);
	kv__estimate_size(here->groups[1]);
	CHECK_TRUE(kvf_wait(k, has_estimate, NULL));
	(void)account_with(GIB);
	CHECK_TRUE(new_transfer_outlasts(k, KV_SNAPSHOT_ALONE_NS));
	disk_garbage = GIB;
	CHECK_TRUE(kvf_wait(k, has_no_source, NULL));

	ask_here(here->transfer.last_id, 1); /* the receiver was only slow */
	CHECK_TRUE(new_transfer_outlasts(k, KV_SNAPSHOT_ALONE_NS));
	CHECK_TRUE(!new_transfer_outlasts(k, KV_SNAPSHOT_IDLE_NS));
}

static void an_abandoned_transfer_frees_garbage(void)
{
	static_assert(KVF_DEADLINE_NS < KV_SNAPSHOT_IDLE_NS, "the long timeout fails this test");
	run_here(abandoned_story);
}

static bool leads_here(struct kvf *k, void *ctx)
{
	(void)k;
	(void)ctx;
	return kv_replica_serving(here->groups[1]->replica);
}

static void frozen_follower_story(struct kvf *k)
{
	idle_story(k);
	CHECK_OK(kvf_steer(k, &(struct kv_steer){KV_STEER_FINISH, .number = KV_LEVEL}));
	CHECK_OK(kvf_steer(k, &(struct kv_steer){KV_STEER_LEAD, .group = 1, .node = 3}));
	CHECK_TRUE(kvf_wait(k, leads_here, NULL));
	k->nodes[3].pid = getpid(); /* the fixture calls only nodes that run */
	put_some(k, 1, 2);
	kvf_signal(k, 2, SIGSTOP);
	put_some(k, 2, 10);
	k->nodes[3].pid = 0;
}

/* As if node 2 had just answered a probe. */
static int admit_with(uint64_t writable)
{
	struct node_peer *p = kv__peer(here, 2);

	p->probe.sent_ns = 0;
	kv__credit_heard(here, &p->credit,
			 &(struct kv_account){.known = true, .writable = writable, .intake = GIB});
	return kv__admit(here, 1, KV_NEED_NEW, 1);
}

static void writers_wait_for_a_follower_without_space(void)
{
	run_here(frozen_follower_story);
	here->groups[1]->stats.size = (struct engine_size){.bytes = GIB};
	CHECK_OK(admit_with(8 * GIB));
	CHECK_OK(admit_with(3 * GIB));
	CHECK_ERR(admit_with(GIB), ERR_BUSY);
	here->groups[1]->space.outruns_ns -= 3 * NS_PER_S;
	CHECK_OK(admit_with(GIB));
	CHECK_OK(admit_with(8 * GIB));
	CHECK_ERR(admit_with(GIB), ERR_BUSY);
	kvf_signal(&f, 2, SIGCONT);
}

static const struct check_test tests[] = {
	CHECK_TEST_WITH(setup, teardown, catches_up_by_snapshot),
	CHECK_TEST_WITH(setup, teardown, interrupted_receivers_start_over),
	CHECK_TEST_WITH(setup, teardown, a_dead_source_is_replaced),
	CHECK_TEST_WITH(setup, teardown, many_groups_catch_up_one_after_the_other),
	CHECK_TEST_WITH(setup, teardown, fetches_from_a_dead_source_give_way),
	CHECK_TEST_WITH(setup, teardown, a_member_does_not_wait_for_learners),
	CHECK_TEST_WITH(setup, teardown, survives_a_power_cut_afterwards),
	CHECK_TEST_WITH(setup, teardown, a_power_cut_needs_no_snapshot),
	CHECK_TEST_WITH(setup, teardown, a_batch_fits_a_segment),
	CHECK_TEST_WITH(setup, teardown, a_node_that_holds_its_floor_counts_again),
	CHECK_TEST_WITH(setup, teardown, a_refused_snapshot_frees_garbage),
	CHECK_TEST_WITH(setup, teardown, fetched_chunks_count),
	CHECK_TEST_WITH(setup, teardown, a_learner_reports_a_low_estimate),
	CHECK_TEST_WITH(setup, teardown, a_high_estimate_fits_an_equal_disk),
	CHECK_TEST_WITH(setup, teardown, a_rest_hides_no_old_copy),
	CHECK_TEST_WITH(setup, teardown, a_trickle_of_entries_keeps_no_dropped_cell),
	CHECK_TEST_WITH(setup, teardown, deleted_data_in_memory_does_not_mislead_df),
	CHECK_TEST_WITH(setup, teardown, an_abandoned_transfer_frees_garbage),
	CHECK_TEST_WITH(setup, teardown, writers_wait_for_a_follower_without_space),
};
CHECK_MAIN(tests)
