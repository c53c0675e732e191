/* The routing client: sessions of others, watched, and closed when they are silent for too long. */
#include <string.h>

#include "base/bytes.h"
#include "base/err.h"
#include "kv/session.h"
#include "tests/lib/check.h"
#include "tests/lib/kv_client_fixture.h"

static struct kcf k;

static void setup(void)
{
	kcf_open(&k);
}

static void teardown(void)
{
	kcf_close(&k);
}

static void put_session_of(struct kcf *f, uint64_t id, uint64_t renewed, uint64_t patience_ns)
{
	struct buf key = BUF_INIT;
	uint8_t value[28] = {0};

	kv_meta_key(&key, KV_KEY_SESSION);
	buf_add_be64(&key, id);
	le64_put(value, renewed);
	le64_put(value + 16, patience_ns);
	kcf_put(f, buf_slice(&key), slice_of(value, sizeof(value)), 1);
	buf_release(&key);
}

static void put_session(struct kcf *f, uint64_t id, uint64_t renewed)
{
	put_session_of(f, id, renewed, 60 * NS_PER_S);
}

static void bury_story(struct kcf *f)
{
	bool closed[3] = {false};

	f->last_id = 100;
	f->now_ns = 500 * NS_PER_S;
	put_session(f, 50, 7);
	kcf_client(f, true);
	kcf_forget(f);
	for (uint64_t i = 1; i <= 8; i++) {
		/* Alive, however old its stamps look: a leader's wall clock may have jumped. */
		put_session(f, 51, i);
		CHECK_TRUE(kcf_count(f, KV_ADMIN) == 0 || i > 5);
		fiber_sleep(10 * NS_PER_S);
	}
	CHECK_TRUE(kcf_count(f, KV_ADMIN) >= 3);
	for (uint32_t i = 1; i <= kcf_count(f, KV_ADMIN); i++) {
		const struct kcf_call *c = kcf_nth(f, KV_ADMIN, i);

		CHECK_U64_EQ(c->client, 50);
		closed[c->group] = true;
	}
	CHECK_U64_EQ(kcf_nth(f, KV_ADMIN, 1)->group, 0);
	CHECK_TRUE(closed[0] && closed[1] && closed[2]);
}

static void the_dead_are_buried_in_every_group(void)
{
	kcf_run(&k, bury_story);
}

static uint32_t count_closes(struct kcf *f, uint64_t id)
{
	uint32_t n = 0;

	for (uint32_t i = 1; i <= kcf_count(f, KV_ADMIN); i++)
		n += kcf_nth(f, KV_ADMIN, i)->command == KCF_CLOSE &&
		     kcf_nth(f, KV_ADMIN, i)->client == id;
	return n;
}

static void hold_a_look(struct kcf *f, const struct kcf_call *c, struct kcf_fate *fate)
{
	if (c->type != KV_READ || f->counter)
		return;
	f->counter = 1;
	fate->hold = true;
}

/* A watcher that is frozen with an answer in its hands: what it saw is old, not the session. */
static void frozen_watcher_story(struct kcf *f)
{
	f->last_id = 100;
	f->now_ns = 500 * NS_PER_S;
	put_session(f, 90, 1);
	kcf_client(f, true);
	kcf_forget(f);
	fiber_sleep(12 * NS_PER_S); /* it has looked */
	CHECK_TRUE(kcf_count(f, KV_READ) > 0);
	f->script = hold_a_look;
	while (!f->counter)
		fiber_sleep(100 * NS_PER_MS);
	f->now_ns += 300 * NS_PER_S;
	f->release = true;
	for (uint64_t i = 2; i < 8; i++) {
		put_session(f, 90, i);
		fiber_sleep(10 * NS_PER_S);
	}
	CHECK_U64_EQ(count_closes(f, 90), 0);
}

static void a_frozen_watcher_buries_nobody(void)
{
	kcf_run(&k, frozen_watcher_story);
}

/* Nobody can renew while the cluster is away: the first one back must not bury the others. */
static void outage_story(struct kcf *f)
{
	uint64_t until;

	f->last_id = 100;
	f->now_ns = 500 * NS_PER_S;
	put_session(f, 50, 7); /* of a dead one */
	put_session(f, 90, 1);
	kcf_client(f, true);
	kcf_forget(f);
	fiber_sleep(12 * NS_PER_S);
	CHECK_TRUE(kcf_count(f, KV_READ) > 0); /* it has looked */
	f->script = kcf_all_down;
	fiber_sleep(300 * NS_PER_S);
	kcf_forget(f);
	f->script = NULL;
	while (kcf_count(f, KV_READ) == 0)
		fiber_sleep(100 * NS_PER_MS);
	fiber_sleep(5 * NS_PER_S); /* the other one takes a moment longer */
	CHECK_U64_EQ(count_closes(f, 90), 0);
	until = f->now_ns + 75 * NS_PER_S;
	for (uint64_t i = 2; f->now_ns < until; i++) {
		put_session(f, 90, i);
		fiber_sleep(10 * NS_PER_S);
	}
	CHECK_U64_EQ(count_closes(f, 90), 0);
	CHECK_TRUE(count_closes(f, 50) >= 3);
}

static void an_outage_buries_nobody(void)
{
	kcf_run(&k, outage_story);
}

static void patience_story(struct kcf *f)
{
	f->last_id = 100;
	f->now_ns = 500 * NS_PER_S;
	put_session_of(f, 50, 7, 5 * NS_PER_S);
	put_session_of(f, 60, 7, 3600 * NS_PER_S);
	put_session_of(f, 70, 7, UINT64_MAX / 3); /* of an older program: its name is there */
	kcf_client(f, true);
	kcf_forget(f);
	fiber_sleep(10 * NS_PER_S); /* its first look */
	CHECK_U64_EQ(count_closes(f, 50), 0);
	fiber_sleep(7 * NS_PER_S); /* it looks more often from now on */
	CHECK_TRUE(count_closes(f, 50) >= 3);
	CHECK_U64_EQ(count_closes(f, 70), 0);
	fiber_sleep(70 * NS_PER_S);
	CHECK_TRUE(count_closes(f, 70) >= 3);
	CHECK_U64_EQ(count_closes(f, 60), 0);
}

static void each_session_has_its_own_patience(void)
{
	kcf_run(&k, patience_story);
}

/* As an_outage_buries_nobody, where the time is shorter than the pause. */
static void short_outage_story(struct kcf *f)
{
	f->last_id = 100;
	f->now_ns = 500 * NS_PER_S;
	put_session_of(f, 50, 7, 6 * NS_PER_S);
	kcf_client(f, true);
	kcf_forget(f);
	fiber_sleep(12 * NS_PER_S);
	f->script = kcf_all_down;
	put_session_of(f, 50, 8, 6 * NS_PER_S); /* the last one that got through */
	fiber_sleep(30 * NS_PER_S);
	kcf_forget(f);
	f->script = NULL;
	while (kcf_count(f, KV_READ) == 0)
		fiber_sleep(100 * NS_PER_MS);
	fiber_sleep(4 * NS_PER_S); /* that one takes a while longer */
	CHECK_U64_EQ(count_closes(f, 50), 0);
	fiber_sleep(5 * NS_PER_S);
	CHECK_TRUE(count_closes(f, 50) >= 3);
}

static void a_short_patience_bears_an_outage(void)
{
	kcf_run(&k, short_outage_story);
}

static void floor_story(struct kcf *f)
{
	bool told[3] = {false};

	f->last_id = 100;
	f->now_ns = 500 * NS_PER_S;
	put_session(f, 90, 5000 * NS_PER_S); /* alive; ids below it are over */
	put_session(f, 95, 5000 * NS_PER_S);
	kcf_client(f, true);
	kcf_forget(f);
	fiber_sleep(25 * NS_PER_S); /* looked twice at least, told once */
	CHECK_U64_EQ(kcf_count(f, KV_ADMIN), 3);
	for (uint32_t i = 1; i <= 3; i++) {
		const struct kcf_call *c = kcf_nth(f, KV_ADMIN, i);

		CHECK_INT_EQ(c->command, KCF_FLOOR);
		CHECK_U64_EQ(c->client, 90);
		told[c->group] = true;
	}
	CHECK_TRUE(told[0] && told[1] && told[2]);
}

static void the_floor_follows_the_lowest_session(void)
{
	kcf_run(&k, floor_story);
}

static void level_2_story(struct kcf *f)
{
	f->last_id = 100;
	f->layout.version = 3;
	put_session(f, 90, 1);
	kcf_client(f, true);
	fiber_sleep(100 * NS_PER_S);
	CHECK_U64_EQ(kcf_count(f, KV_ADMIN) + kcf_count(f, KV_READ), 0);
}

static void at_level_2_clients_leave_it_to_the_nodes(void)
{
	kcf_run(&k, level_2_story);
}

static void bury_as_node(struct kcf *f, uint64_t seconds)
{
	for (uint64_t until = f->now_ns + seconds * NS_PER_S; f->now_ns < until;)
		fiber_sleep(kv_client_bury(f->client, &(struct kv_burial){0}));
}

static void put_deferring(struct kcf *f, uint64_t id, uint64_t renewed)
{
	struct buf key = BUF_INIT;
	uint8_t value[KV_SESSION_HEAD + 10] = {[KV_SESSION_HEAD] = 'm'};

	kv_session_key(&key, id);
	le64_put(value, renewed);
	le64_put(value + KV_SESSION_HEAD_OLD, 10 * NS_PER_S);
	le64_put(value + KV_SESSION_HEAD + 2, 900 * NS_PER_S);
	kcf_put(f, buf_slice(&key), slice_of(value, sizeof(value)), 1);
	buf_release(&key);
}

static void ignore_expiry(uint64_t id, const char *obstructs)
{
	(void)id;
	(void)obstructs;
}

static bool closes_within(struct kcf *f, uint64_t id, uint64_t seconds)
{
	for (uint64_t until = f->now_ns + seconds * NS_PER_S; f->now_ns < until;) {
		kcf_forget(f);
		fiber_sleep(kv_client_bury(f->client, &(struct kv_burial){.expires = ignore_expiry}));
		if (count_closes(f, id) > 0)
			return true;
	}
	return false;
}

static void deferral_story(struct kcf *f)
{
	put_deferring(f, 90, 1);
	kcf_client(f, false);
	CHECK_FALSE(closes_within(f, 90, 60));
	kv_client_deferral(f->client, 90)->obstructs = "a call that a renewal overtakes";
	put_deferring(f, 90, 2);
	CHECK_FALSE(closes_within(f, 90, 898));
	CHECK_TRUE(closes_within(f, 90, 5));

	put_deferring(f, 91, 1);
	CHECK_FALSE(closes_within(f, 91, 1));
	kv_client_deferral(f->client, 91)->obstructs = "a call";
	CHECK_FALSE(closes_within(f, 91, 8));
	CHECK_TRUE(closes_within(f, 91, 4));
}

static void a_deferral_lasts_until_it_obstructs(void)
{
	kcf_run(&k, deferral_story);
}

#define LOCK_DEFERRAL_NS (900 * NS_PER_S)

static struct {
	unsigned count;
	uint64_t ns; /* of the last one */
	int answer;
} deferrals;

/* After the opening, only the write of a deferral carries the name. */
static void note_deferral(struct kcf *f, const struct kcf_call *c, struct kcf_fate *fate)
{
	size_t len = strlen(f->cfg.name) + 1;
	const uint8_t *name = c->body.len ? memmem(c->body.data, c->body.len, f->cfg.name, len) : NULL;

	if (!name)
		return;
	deferrals.count++;
	deferrals.ns = le64_get(name + len);
	fate->envelope = deferrals.answer;
}

static unsigned deferrals_within(struct kcf *f, uint64_t ms)
{
	deferrals.count = 0;
	kcf_forget(f);
	fiber_sleep(ms * NS_PER_MS);
	return deferrals.count;
}

static void lock_deferral_story(struct kcf *f)
{
	f->cfg.name = "host:/mnt";
	f->cfg.lock_deferral_ns = LOCK_DEFERRAL_NS;
	kcf_client(f, true);
	f->script = note_deferral;
	CHECK_INT_EQ(deferrals_within(f, 30000), 0);
	kv_client_note_locks(f->client, true);
	CHECK_INT_EQ(deferrals_within(f, 10), 1);
	CHECK_U64_EQ(deferrals.ns, LOCK_DEFERRAL_NS);
	CHECK_INT_EQ(deferrals_within(f, 30000), 0);
	for (int i = 0; i < 10; i++) {
		kv_client_note_locks(f->client, true);
		kv_client_note_locks(f->client, false);
		CHECK_INT_EQ(deferrals_within(f, 4000), 0);
	}
	CHECK_INT_EQ(deferrals_within(f, 20000), 1);
	CHECK_U64_EQ(deferrals.ns, 0);
	CHECK_FALSE(kv_client_has_deferral(f->client));

	deferrals.answer = ERR_ACCESS;
	kv_client_note_locks(f->client, true);
	CHECK_TRUE(deferrals_within(f, 3000) > 0);
	deferrals.answer = 0;
	CHECK_INT_EQ(deferrals_within(f, 20000), 1);
	CHECK_TRUE(kv_client_session_is_sure(f->client));
	CHECK_U64_EQ(deferrals.ns, LOCK_DEFERRAL_NS);
}

static void a_deferral_follows_the_locks(void)
{
	kcf_run(&k, lock_deferral_story);
}

static void take_no_write(struct kcf *f, const struct kcf_call *c, struct kcf_fate *fate)
{
	(void)f;
	if (c->type == KV_EXEC)
		fate->envelope = ERR_NOSPACE;
}

static void full_story(struct kcf *f)
{
	f->now_ns = 500 * NS_PER_S;
	put_session(f, 90, 1);
	kcf_client(f, false);
	f->script = take_no_write;
	bury_as_node(f, 100);
	f->script = NULL;
	bury_as_node(f, 55);
	CHECK_U64_EQ(count_closes(f, 90), 0);
	bury_as_node(f, 12);
	CHECK_TRUE(count_closes(f, 90) >= 3);
}

static void a_store_without_writes_buries_nobody(void)
{
	kcf_run(&k, full_story);
}

static void ceiling_story(struct kcf *f)
{
	put_session(f, kv_id_make(5000, 3), 1);
	kcf_client(f, false);
	for (uint64_t count = 100; count <= 164; count++)
		(void)kv_client_bury(f->client, &(struct kv_burial){.floor_max = kv_id_make(count, 0)});
	CHECK_U64_EQ(kcf_count(f, KV_ADMIN), 6);
	CHECK_U64_EQ(kcf_nth(f, KV_ADMIN, kcf_count(f, KV_ADMIN))->client, kv_id_make(164, 0));
}

static void a_made_up_id_does_not_lift_the_floor(void)
{
	kcf_run(&k, ceiling_story);
}

static bool is_revoked(struct kv_burial *b, uint64_t id)
{
	(void)b;
	return id >= 100;
}

static void revoked_story(struct kcf *f)
{
	struct kv_burial b = {.is_over = is_revoked};

	put_session(f, 50, 1);
	kcf_client(f, false);
	for (uint64_t id = 100; id < 164; id++)
		put_session(f, id, 1);
	CHECK_TRUE(kv_client_bury(f->client, &b) > 0);
	for (uint64_t id = 200; id < 265; id++)
		put_session(f, id, 1);
	CHECK_U64_EQ(kv_client_bury(f->client, &b), 0);
}

static void many_revoked_sessions_end_without_a_pause(void)
{
	kcf_run(&k, revoked_story);
}

#define T(fn) CHECK_TEST_WITH(setup, teardown, fn)

static const struct check_test tests[] = {
	T(the_dead_are_buried_in_every_group),
	T(a_frozen_watcher_buries_nobody),
	T(an_outage_buries_nobody),
	T(each_session_has_its_own_patience),
	T(a_short_patience_bears_an_outage),
	T(a_deferral_follows_the_locks),
	T(a_deferral_lasts_until_it_obstructs),
	T(at_level_2_clients_leave_it_to_the_nodes),
	T(a_store_without_writes_buries_nobody),
	T(a_made_up_id_does_not_lift_the_floor),
	T(many_revoked_sessions_end_without_a_pause),
	T(the_floor_follows_the_lowest_session),
};

CHECK_MAIN(tests)
