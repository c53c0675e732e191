/* Replicas whose state is damaged: they stop, vote on, and are repaired. */
#include "base/err.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_replica_fixture.h"

static struct krf f;
static uint32_t sound, second, third; /* the first leader, and the others */

static const struct kv_time *now(void)
{
	static struct kv_time t;

	t = (struct kv_time){f.now_ns, f.now_ns + 1000 * NS_PER_S};
	return &t;
}

static struct kv_replica *replica(uint32_t id)
{
	return f.members[id].replica;
}

static int answer(uint64_t call)
{
	krf_pass(&f, 50 * NS_PER_MS);
	return krf_answer(&f, call, NULL);
}

static void open_with(uint32_t members)
{
	krf_open(&f, members);
	sound = krf_elect(&f);
	second = sound % members + 1;
	third = second % members + 1;
	CHECK_OK(answer(krf_put(&f, sound, "a", "1")));
}

static void one(void)
{
	open_with(1);
}

static void three(void)
{
	open_with(3);
}

static void teardown(void)
{
	krf_close(&f);
}

/* Makes the only record of the group unreadable. */
static void damage_record(uint32_t id)
{
	struct engine_group *g = kv_apply_engine(f.members[id].apply);
	struct engine_iter *it = engine_iter_new(g, TABLE_DATA, (struct slice){0}, (struct slice){0});
	struct buf key = BUF_INIT;

	CHECK_TRUE(engine_iter_valid(it));
	CHECK_OK(buf_set(&key, engine_iter_key(it)));
	engine_iter_free(it);
	engine_begin(g);
	engine_put(g, TABLE_DATA, buf_slice(&key), slice_str("short"));
	engine_commit(g, engine_applied(g));
	buf_release(&key);
}

static void repair(uint32_t id)
{
	struct krf_member *m = &f.members[id];
	uint64_t slot = krf_fetch_begin(&f, id, sound);
	struct work_item *w;

	CHECK_OK(kv_replica_may_repair(m->replica, slot));
	STAILQ_FOREACH(w, &m->jobs, link)
		if (!STAILQ_NEXT(w, link))
			container_of(w, struct kv_job, work)->install.over_damage = true;
	krf_settle(&f);
	kv_replica_repaired(m->replica, slot, now());
	CHECK_OK(kv_replica_refused(m->replica, NULL));
	CHECK_INT_EQ(kv_replica_damage(m->replica, NULL), KV_SOUND);
}

static void a_read_that_meets_damage_stops_the_replica(void)
{
	damage_record(sound);
	CHECK_ERR(answer(krf_get(&f, sound, "a")), ERR_AMNESIA);
	CHECK_INT_EQ(kv_replica_damage(replica(sound), NULL), KV_UNREADABLE);
	CHECK_OK(answer(krf_get(&f, krf_elect(&f), "a"))); /* the others have it */
}

static void two_damaged_replicas_still_vote(void)
{
	uint64_t applied = kv_apply_applied(f.members[second].apply);

	kv_replica_damaged(replica(second), "test", now());
	kv_replica_damaged(replica(third), "test", now());
	CHECK_OK(answer(krf_put(&f, sound, "b", "2")));
	krf_stop(&f, sound);
	krf_pass(&f, 5 * NS_PER_S);
	CHECK_INT_EQ(kv_replica_leader(replica(second), f.now_ns) == third, false);
	CHECK_INT_EQ(kv_replica_leader(replica(third), f.now_ns) == second, false);
	krf_start(&f, sound);
	CHECK_U64_EQ(krf_elect(&f), sound);
	CHECK_OK(answer(krf_get(&f, sound, "b")));
	CHECK_U64_EQ(kv_apply_applied(f.members[second].apply), applied);
	repair(second);
	repair(third);
	CHECK_OK(answer(krf_put(&f, sound, "c", "3")));
	CHECK_TRUE(krf_equal(&f));
}

static void a_state_of_the_same_slot_repairs(void)
{
	damage_record(second);
	kv_replica_diverged(replica(second), "test", now());
	CHECK_FALSE(kv_replica_resume(replica(second), now()));
	CHECK_ERR(kv_replica_may_repair(replica(second), kv_apply_applied(f.members[sound].apply) - 1),
		  ERR_BUSY);
	repair(second);
	CHECK_TRUE(krf_equal(&f));
}

/* The entries that the failed state has skipped come again, behind an older state than theirs. */
static void a_replica_that_fails_in_an_entry_is_repaired(void)
{
	damage_record(second);
	f.members[sound].hold_jobs = true;
	(void)krf_put(&f, sound, "a", "2");
	krf_pass(&f, 20 * NS_PER_MS);
	CHECK_INT_EQ(kv_replica_damage(replica(second), NULL), KV_UNREADABLE);
	CHECK_FALSE(kv_replica_resume(replica(second), now()));
	repair(second);
	f.members[sound].hold_jobs = false;
	CHECK_OK(answer(krf_put(&f, sound, "b", "3")));
	CHECK_TRUE(krf_equal(&f));
}

static void run_in_one_batch(uint32_t id)
{
	struct work_item *w;

	STAILQ_FOREACH(w, &f.members[id].jobs, link)
	container_of(w, struct kv_job, work)->leave_open = true;
	f.members[id].hold_jobs = false;
	krf_settle(&f);
}

/* The abandoned batch has the group's first STOP, too. */
static void a_mended_replica_replays_its_abandoned_batch(void)
{
	struct paxos_epoch next = {
		.number = 2, .member_count = 3, .members = {1, 2, 3}, .level = 2};
	struct krf_member *m = &f.members[second];
	struct engine_group *g = kv_apply_engine(m->apply);
	struct kv_job *job = kv_job_new(KV_JOB_REOPEN, m->apply);
	struct buf value = BUF_INIT;
	struct paxos_status s;
	uint8_t key[64];

	CHECK_OK(engine_get(g, TABLE_DATA, krf_key("a", key), &value));
	damage_record(second);
	m->hold_jobs = true;
	CHECK_OK(answer(krf_put(&f, sound, "b", "2")));
	next.founder = sound;
	kv_replica_change(replica(sound), &next, now());
	krf_pass(&f, NS_PER_S);
	CHECK_OK(answer(krf_put(&f, krf_elect(&f), "a", "3")));
	run_in_one_batch(second);
	kv_replica_status(m->replica, f.now_ns, &s);
	CHECK_TRUE(s.epoch == 2 && engine_applied(g) < s.epoch_slot && s.epoch_slot <= s.applied);

	engine_begin(g);
	engine_put(g, TABLE_DATA, krf_key("a", key), buf_slice(&value));
	engine_commit(g, engine_applied(g));
	buf_release(&value);
	STAILQ_INSERT_TAIL(&m->jobs, &job->work, link);
	krf_settle(&f);
	CHECK_OK(kv_replica_replay(m->replica, engine_applied(g)));
	kv_replica_cleared(m->replica, now());
	CHECK_TRUE(krf_equal(&f));
}

static void a_repair_drops_entries_that_were_never_chosen(void)
{
	uint32_t old = sound;
	struct krf_member *m = &f.members[old];

	m->cut = true;
	CHECK_INT_EQ(answer(krf_put(&f, old, "a", "never")), 1);
	krf_stop(&f, old);
	sound = krf_elect(&f);
	CHECK_OK(answer(krf_put(&f, sound, "a", "2")));
	m->lost = true;
	krf_start(&f, old);
	repair(old);
	CHECK_U64_EQ(m->truncated_below, kv_apply_applied(m->apply) + 1);
	m->cut = false;
	CHECK_OK(answer(krf_put(&f, sound, "b", "3")));
	krf_pass(&f, NS_PER_S);
	CHECK_TRUE(krf_equal(&f));
}

static void the_only_replica_serves_what_it_can_read(void)
{
	damage_record(sound);
	CHECK_ERR(answer(krf_get(&f, sound, "a")), ERR_AMNESIA);
	for (int i = 0; i < 2; i++) {
		CHECK_TRUE(kv_replica_resume(replica(sound), now()));
		CHECK_U64_EQ(krf_elect(&f), sound);
		CHECK_OK(answer(krf_put(&f, sound, "b", "2")));
		CHECK_OK(answer(krf_get(&f, sound, "b")));
		CHECK_ERR(answer(krf_get(&f, sound, "a")), ERR_CORRUPT);
	}
}

/* Resumes the first leader if it has stopped, and reads its damaged record. */
static int read_anew(void)
{
	(void)kv_replica_resume(replica(sound), now());
	CHECK_U64_EQ(krf_elect(&f), sound);
	return answer(krf_get(&f, sound, "a"));
}

static void a_read_fails_only_after_the_peers_had_time(void)
{
	damage_record(sound);
	for (uint32_t id = 1; id <= 3; id++)
		kv_replica_damaged(replica(id), "test", now());
	for (int round = 0; round < 2; round++) {
		uint64_t start_ns = f.now_ns;
		int err = 0, stops = 0;

		while (err != ERR_CORRUPT && f.now_ns < start_ns + 10 * NS_PER_S) {
			err = read_anew();
			stops += err != ERR_BUSY;
		}
		CHECK_TRUE(stops <= 7);
		CHECK_ERR(err, ERR_CORRUPT);
		CHECK_TRUE(f.now_ns >= start_ns + 5 * NS_PER_S);
		CHECK_ERR(read_anew(), ERR_CORRUPT);
		krf_pass(&f, 30 * NS_PER_S);
	}
}

static void no_read_fails_while_a_peer_offers_a_copy(void)
{
	uint64_t end_ns = f.now_ns + 10 * NS_PER_S;

	damage_record(sound);
	for (uint32_t id = 1; id <= 3; id++)
		kv_replica_damaged(replica(id), "test", now());
	while (f.now_ns < end_ns) {
		kv_replica_copy_offered(replica(sound), f.now_ns);
		CHECK_TRUE(read_anew() != ERR_CORRUPT);
	}
}

#define T1(fn) CHECK_TEST_WITH(one, teardown, fn)
#define T3(fn) CHECK_TEST_WITH(three, teardown, fn)

static const struct check_test tests[] = {
	T3(a_read_that_meets_damage_stops_the_replica),
	T3(two_damaged_replicas_still_vote),
	T3(a_state_of_the_same_slot_repairs),
	T3(a_replica_that_fails_in_an_entry_is_repaired),
	T3(a_mended_replica_replays_its_abandoned_batch),
	T3(a_repair_drops_entries_that_were_never_chosen),
	T3(a_read_fails_only_after_the_peers_had_time),
	T1(the_only_replica_serves_what_it_can_read),
	T3(no_read_fails_while_a_peer_offers_a_copy),
};

CHECK_MAIN(tests)
