/* Standbys and their sources: seals, steps, bases, patience, and the role mirror. */
#include "kv/changes.h"
#include "kv/catalog/site_internal.h"
#include "kv/snapshot_stamp.h"
#include "tests/lib/keeper_case.h"

#define HOLDER 900u
#define PASS   7u

static struct kv_site site;
static struct kv_follow follow;

static int put_as(uint64_t session, struct slice key)
{
	struct snap_request q;

	kv__snap_request_init(&q);
	txn_put(&q.m, key, slice_str("value"));
	return kv__snap_request_end(&q, kv__exec_as(k.client, &q.m, session, UINT64_MAX, &q.r));
}

static int write_as(uint64_t session)
{
	uint8_t key[64];

	return put_as(session, kcf_key(&k, 2, "file", key));
}

static void become_writer(void)
{
	bool loses = loses_answers;

	CHECK_OK(kv_site_make_standby(k.client, &m));
	loses_answers = false;
	CHECK_OK(kv_snaps_schedule(k.client, (struct kv_snap_schedule){0}, &m));
	loses_answers = loses;
	CHECK_OK(kv_site_take_over(k.client, &site, &m));
	site.keep_ns = HOUR_NS;
}

static void commit(const char *name)
{
	CHECK_OK(kv_site_commit(k.client, &site, name, &m));
}

static void enter(enum kv_site_state state)
{
	site.state = state;
	CHECK_OK(kv_site_put(k.client, &site, &m));
	CHECK_OK(fiber_sleep(NS_PER_S)); /* the keeper tells the groups */
}

static bool exists(uint64_t id)
{
	struct kv_snap s;

	CHECK_OK(fiber_sleep(NS_PER_S));
	return kv_snap_find_id(k.client, id, &s, &m) == 0;
}

static struct kv_snap take_base(void)
{
	struct kv_snap s = {0};

	CHECK_OK(kv_follower_snapshot(k.client, &follow, &s, &m));
	return s;
}

static void report(struct kv_snap s)
{
	follow.base = (struct kv_site_step){s.id, s.time_ns};
	CHECK_OK(kv_follower_report(k.client, &follow, &m));
}

#define STORY(name)                                                                                \
	static void name##_story(void);                                                            \
	static void name(void)                                                                     \
	{                                                                                          \
		follow = (struct kv_follow){.store = {1}};                                         \
		tell(name##_story);                                                                \
	}                                                                                          \
	static void name##_story(void)

/* ---- the standby ---- */

STORY(a_store_with_files_becomes_no_standby)
{
	CHECK_OK(put_as(0, slice_of("\0\0root", 6)));
	CHECK_ERR(kv_site_make_standby(k.client, &m), ERR_EXISTS);
	CHECK_ERR(kv_site_take_over(k.client, &site, &m), ERR_INVAL);
	CHECK_OK(write_as(0));
}

STORY(only_the_last_writer_writes_and_commits)
{
	struct kv_client *next;
	struct kv_site taken;

	loses_answers = true;
	become_writer();
	CHECK_OK(write_as(site.writer));
	CHECK_ERR(write_as(0), ERR_READ_ONLY);
	CHECK_ERR(create("torn"), ERR_READ_ONLY);
	commit("one");
	CHECK_OK(kv_client_open(&k.cfg, &next, &m));
	CHECK_OK(kv_site_take_over(next, &taken, &m));
	CHECK_U64_EQ(taken.latest_id, site.latest_id);
	CHECK_ERR(write_as(site.writer), ERR_READ_ONLY);
	CHECK_ERR(kv_site_put(k.client, &site, &m), ERR_CONDITION);
	CHECK_ERR(kv_site_enforce(k.client, &site, &m), ERR_CONDITION);
	CHECK_TRUE(kv_site_commit(k.client, &site, "two", &m) != 0);
	check_catalog("one=r");
	kv_client_close(next);
}

STORY(a_commit_needs_the_version_of_the_record)
{
	struct kv_site stale;

	become_writer();
	stale = site;
	enter(KV_SITE_PROMOTING);
	CHECK_ERR(kv_site_commit(k.client, &stale, "late", &m), ERR_CONDITION);
	check_catalog("");
}

STORY(steps_expire_unless_latest_scheduled_or_read)
{
	struct kv_client *reader;
	struct kv_snap s;

	k.wall_ahead_ns = 24 * HOUR_NS; /* no snapshot is due on day 0 */
	become_writer();
	CHECK_OK(kv_snaps_schedule(k.client, (struct kv_snap_schedule){.daily = 1}, &m));
	check_catalog("");
	commit("daily");
	commit("plain");
	commit("read");
	CHECK_OK(kv_client_open(&k.cfg, &reader, &m));
	CHECK_OK(kv_site_find_latest(reader, true, &s, &m));
	commit("last");
	check_catalog("daily=r plain=r read=r last=r");
	k.wall_ahead_ns += 24 * HOUR_NS;
	check_catalog("daily=r plain=r read=r last=r"); /* no newer step has finished */
	CHECK_ERR(kv_snap_drop(k.client, "last", &m), ERR_PERM);
	CHECK_TRUE(!strstr(m.text, "--force"));
	commit("tomorrow");
	check_catalog("read=r last=r tomorrow=r");
	kv_client_close(reader);
	check_catalog("last=r tomorrow=r");
	commit("next");
	k.wall_ahead_ns += HOUR_NS;
	commit("later");
	check_catalog("tomorrow=r next=r later=r");
	enter(KV_SITE_SOURCE);
	k.wall_ahead_ns += 2 * HOUR_NS;
	check_catalog("tomorrow=r next=r later=r");
}

STORY(a_scheduled_step_lasts_as_long_as_a_plain_one)
{
	become_writer();
	site.keep_ns = 36 * HOUR_NS;
	CHECK_OK(kv_snaps_schedule(k.client, (struct kv_snap_schedule){.daily = 1}, &m));
	for (char name[] = "a"; name[0] <= 'd'; name[0]++) {
		k.wall_ahead_ns += 24 * HOUR_NS;
		commit(name);
	}
	check_catalog("b=r c=r d=r");
}

STORY(a_kept_step_has_its_new_name_and_stays)
{
	struct kv_snap s;

	loses_answers = true;
	become_writer();
	commit("one");
	commit("two");
	CHECK_OK(kv_snap_find(k.client, "one", &s, &m));
	CHECK_ERR(kv_snap_publish(k.client, "two", false, &m), ERR_PERM);
	CHECK_CONTAINS(m.text, "latest step");
	CHECK_ERR(kv_site_keep(k.client, &s, "two", &m), ERR_EXISTS);
	CHECK_ERR(kv_site_keep(k.client, &s, "a/b", &m), ERR_INVAL);
	CHECK_OK(kv_site_keep(k.client, &s, "good", &m));
	loses_answers = false;
	CHECK_OK(kv_snap_publish(k.client, "good", false, &m));
	loses_answers = true;
	CHECK_ERR(kv_site_keep(k.client, &s, "twice", &m), ERR_NOT_FOUND);
	site.keep_ns = 0;
	commit("three");
	check_catalog("good=r three=r");
	CHECK_TRUE(exists(s.id) && pins_of(1) == 2);
}

STORY(a_rescue_neither_opens_a_standby_nor_undoes_a_promotion)
{
	struct snap_request q;
	struct kv_site old;

	become_writer();
	rescue_losing(2);
	check_catalog("");
	CHECK_ERR(write_as(0), ERR_READ_ONLY);
	rescue_losing(0);
	check_catalog("");
	CHECK_OK(kv_site_get(k.client, &site, &m));
	CHECK_U64_EQ(site.state, KV_SITE_STANDBY);
	old = site;
	enter(KV_SITE_SOURCE);
	old.version = site.version;
	kv__snap_request_init(&q);
	kv__site_add_put(&q.m, &old);
	CHECK_OK(kv__snap_request_end(&q, kv__exec_as(k.client, &q.m, 0, UINT64_MAX, &q.r)));
	CHECK_ERR(kv_site_take_over(k.client, &site, &m), ERR_INVAL);
	CHECK_OK(write_as(0));
}

STORY(the_last_step_waits_for_the_former_source)
{
	struct kv_snap common = {0};

	become_writer();
	memcpy(site.source, follow.store, sizeof(site.source));
	site.keep_ns = 0;
	commit("common");
	enter(KV_SITE_SOURCE);
	CHECK_OK(kv_snap_find_id(k.client, site.latest_id, &common, &m));
	report(common);
	CHECK_TRUE(exists(site.latest_id));
	report(take_base());
	CHECK_TRUE(!exists(site.latest_id));
}

STORY(a_record_without_a_base_expires_no_step)
{
	struct kv_follower forged = {.store = {1}, .base_id = UINT64_MAX, .base_time_ns = UINT64_MAX};

	become_writer();
	memcpy(site.source, forged.store, sizeof(site.source));
	commit("good");
	commit("bad");
	CHECK_OK(kv__follower_put(k.client, &forged));
	commit("worse");
	check_catalog("good=r bad=r worse=r");
	enter(KV_SITE_SOURCE);
	CHECK_OK(kv__follower_put(k.client, &forged));
	CHECK_OK(create("wake"));
	check_catalog("good=r bad=r worse=r wake=r");
	CHECK_OK(kv_site_get(k.client, &site, &m));
	CHECK_TRUE(site.latest_id != 0);
}

/* ---- the source ---- */

STORY(a_base_stays_until_the_next_or_by_force)
{
	struct kv_snap first = take_base(), given_up, second;

	report(first);
	given_up = take_base();
	second = take_base();
	CHECK_TRUE(!exists(given_up.id));
	CHECK_ERR(kv_snap_drop(k.client, second.name, &m), ERR_PERM);
	CHECK_OK(kv__snap_discard(k.client, &first)); /* as a released program does */
	CHECK_TRUE(exists(first.id) && pins_of(1) == 2);
	report(second);
	CHECK_TRUE(!exists(first.id));
	CHECK_OK(kv_snap_drop_forced(k.client, second.name, &m));
	report(take_base());
	CHECK_OK(kv_follower_forget(k.client, &(struct kv_follower){.store = {1}}, &m));
	check_catalog("");
}

static void lose_the_removal(void *arg)
{
	struct kv_snap *ready = arg, dropping = *ready;

	dropping.state = KV_SNAP_DROPPING;
	(void)fiber_sleep(NS_PER_S);
	CHECK_OK(kv__snap_move(k.client, &dropping, ready));
	(void)fiber_sleep(NS_PER_S);
	groups[2].down = false;
}

STORY(a_removal_that_a_rescue_loses_blames_no_mirror)
{
	static struct kv_snap s;

	CHECK_OK(create("plain"));
	CHECK_OK(kv_snap_find(k.client, "plain", &s, &m));
	groups[2].down = true;
	CHECK_OK(fiber_start(k.fibers, lose_the_removal, &s));
	CHECK_OK(kv_snap_drop(k.client, "plain", &m));
	check_catalog("");
}

STORY(a_new_credential_takes_the_base_over)
{
	struct kv_snap first = take_base(), second, manual;
	struct kv_client *again;

	report(first);
	k.last_id = kv_id_make(1, PASS) - 1;
	CHECK_OK(kv_client_open(&k.cfg, &again, &m));
	CHECK_OK(kv_follower_snapshot(again, &follow, &second, &m));
	CHECK_TRUE(exists(first.id));
	follow.base = (struct kv_site_step){second.id, second.time_ns};
	CHECK_OK(kv_follower_report(again, &follow, &m));
	CHECK_TRUE(exists(second.id) && !exists(first.id));
	kv_client_close(again);
	CHECK_OK(create("manual"));
	CHECK_OK(kv_snap_find(k.client, "manual", &manual, &m));
	report(manual);
	CHECK_OK(kv_snap_drop(k.client, "manual", &m));
}

static int claim(const struct txn_claim *c, bool releases)
{
	struct buf command = BUF_INIT, reply = BUF_INIT;
	uint64_t stamp;
	uint32_t failed;
	int status = 1;

	if (releases)
		tsm_command_release(&command, c, c->sequence + 1);
	else
		tsm_command_claim(&command, c, 0);
	CHECK_OK(answer(KV_EXEC, &(struct kv_group_request){1, buf_slice(&command)}, &reply));
	CHECK_OK(tsm_reply_head(buf_slice(&reply), &status, &stamp, &failed));
	buf_release(&command);
	buf_release(&reply);
	return status;
}

static void count_wanted(void *ctx, const struct txn_claim *c, bool wanted)
{
	(void)c;
	*(unsigned *)ctx += wanted;
}

static const struct txn_claim silent = {.place = 1, .session = HOLDER, .sequence = 1};

static void while_waiting(void *ctx, uint64_t waited_ns)
{
	const struct txn_claim other = {.place = 2, .session = HOLDER + 1, .sequence = waited_ns};
	const struct kv_sites *shown = ctx;
	unsigned wanted = 0;

	CHECK_OK(kv_client_claims(k.client, 1, count_wanted, &wanted));
	CHECK_U64_EQ(wanted, 0);
	if (waited_ns < 5 * NS_PER_S)
		return;
	CHECK_U64_EQ(shown->awaited, HOLDER);
	CHECK_OK(claim(&other, false));
	CHECK_OK(claim(&other, true));
	if (waited_ns > SNAP_CREATE_NS + NS_PER_S)
		CHECK_OK(claim(&silent, true));
}

STORY(a_base_outwaits_a_silent_holder_and_bars_nobody)
{
	struct kv_sites shown = {0};
	struct buf record = BUF_INIT;

	k.layout.version += 10; /* at level 1, the client would expire the holder */
	keeper.sites = follow.ctx = &shown;
	follow.waiting = while_waiting;
	kv_session_key(&record, HOLDER);
	CHECK_OK(put_as(0, buf_slice(&record)));
	CHECK_OK(claim(&silent, false));
	CHECK_TRUE(exists(take_base().id));
	CHECK_U64_EQ(shown.awaited, 0);
	keeper.sites = NULL;
	kv_followers_release(&shown.followers);
	buf_release(&record);
}

STORY(changes_settle_only_when_claims_have_ended)
{
	unsigned wanted = 0;

	CHECK_OK(claim(&silent, false));
	CHECK_ERR(kv_changes_settle(k.client, true), ERR_WOULD_BLOCK);
	CHECK_OK(kv_client_claims(k.client, 1, count_wanted, &wanted));
	CHECK_U64_EQ(wanted, 0);
	CHECK_TRUE(kv_changes_settle(k.client, false) != 0);
	CHECK_OK(kv_client_claims(k.client, 1, count_wanted, &wanted));
	CHECK_U64_EQ(wanted, 1);
	CHECK_OK(claim(&silent, true));
	CHECK_OK(kv_changes_settle(k.client, true));
}

STORY(no_group_is_sealed_before_all_claims_end)
{
	unsigned wanted = 0;

	site = (struct kv_site){0};
	CHECK_OK(claim(&silent, false));
	enter(KV_SITE_DEMOTING);
	CHECK_ERR(kv_site_enforce(k.client, &site, &m), ERR_WOULD_BLOCK);
	CHECK_OK(kv_client_claims(k.client, 1, count_wanted, &wanted));
	CHECK_U64_EQ(wanted, 1); /* so a dead holder gets no deferral */
	CHECK_OK(write_as(0));
	CHECK_OK(claim(&silent, true));
	CHECK_OK(kv_site_enforce(k.client, &site, &m));
	CHECK_ERR(write_as(0), ERR_READ_ONLY);
	CHECK_OK(create("last"));
	CHECK_ERR(claim(&(struct txn_claim){.place = 1, .session = HOLDER, .sequence = 9}, false),
		  ERR_ABORTED);
}

/* ---- the role ---- */

static struct fiber *teller;
static unsigned allowed, refused;

static int judge(void *ctx, const struct txn_mini *q)
{
	(void)ctx;
	++*(kv_mirror_may_write(q, PASS) ? &allowed : &refused);
	return 0;
}

static void judge_edits(uint32_t group, struct slice command)
{
	struct tsm_outline q;

	CHECK_OK(tsm_command_outline(command, group, &q));
	if (fiber_self() == teller && q.kind == TSM_REQUEST && q.client == 0)
		CHECK_OK(tsm_part_show(q.part, judge, NULL));
}

static bool was_refused(int err)
{
	bool any = refused > 0;

	CHECK_OK(err);
	CHECK_TRUE(allowed + refused > 0);
	allowed = refused = 0;
	return any;
}

static bool may_put(const char *key, const char *value)
{
	struct snap_request q;

	kv__snap_request_init(&q);
	kv_meta_key(&q.key, key);
	txn_put_always(&q.m, buf_slice(&q.key), slice_str(value));
	return kv__snap_request_end(&q, kv_mirror_may_write(&q.m, PASS));
}

static int take_id(struct snap_edit *e, void *ctx)
{
	e->snap.id = *(uint64_t *)ctx;
	e->snap.state = KV_SNAP_DROPPING;
	return 0;
}

static enum kv_snap_credential revoked(struct kv_snap_keeper *asker, uint32_t pass)
{
	(void)asker;
	return pass == PASS ? KV_CREDENTIAL_REVOKED : KV_CREDENTIAL_OTHER;
}

STORY(the_role_changes_only_what_is_its_own)
{
	const struct kv_snap_request backup = {.name = "backup", .temporary = true};
	struct kv_snap s, foreign = {.name = "foreign", .kind = KV_SNAP_BASE, .owner = PASS + 1};
	uint64_t other_id = 1000;

	k.last_id = kv_id_make(1, PASS) - 1;
	teller = fiber_self();
	sees = judge_edits;
	report(take_base());
	CHECK_TRUE(!was_refused(0));
	CHECK_TRUE(was_refused(kv_snaps_schedule(k.client, (struct kv_snap_schedule){.daily = 1}, &m)));
	CHECK_TRUE(was_refused(kv_snaps_schedule(k.client, (struct kv_snap_schedule){.weekly = 1}, &m)));
	report(take_base());
	CHECK_TRUE(!was_refused(kv_snap_create(k.client, &backup, &s, &m)));
	CHECK_TRUE(!was_refused(kv_snaps_record_backup(k.client, 1, &m)));
	CHECK_TRUE(!was_refused(kv_witness_put(k.client, &s)));
	CHECK_TRUE(!may_put(KV_KEY_SNAPSHOTS "#ab", "too long a time"));
	CHECK_TRUE(!may_put(KV_KEY_SNAPSHOTS "#abc", "one time"));
	CHECK_TRUE(!may_put(KV_KEY_SNAPSHOTS "/ab", "one time"));
	CHECK_TRUE(may_put(KV_KEY_SNAPSHOTS "#ab", "one time"));
	CHECK_TRUE(was_refused(kv_snap_publish(k.client, "backup", true, &m)));
	CHECK_TRUE(!was_refused(kv_snap_drop(k.client, "backup", &m)));
	CHECK_TRUE(was_refused(create("manual")));
	CHECK_TRUE(was_refused(kv_snap_drop(k.client, "manual", &m)));
	(void)kv__snap_take(k.client, &foreign, NULL, &m);
	CHECK_TRUE(allowed == 0 && was_refused(0));
	s = take_base();
	CHECK_TRUE(was_refused(kv__snap_edit(k.client, s.name, UINT64_MAX, take_id, &other_id)));
	CHECK_TRUE(was_refused(kv__follower_put(k.client, &(struct kv_follower){.pass = PASS + 1})));
	CHECK_TRUE(was_refused(kv_site_put(k.client, &(struct kv_site){0}, &m)));
	CHECK_TRUE(exists(follow.base.source_id));
	keeper.credential = revoked;
	CHECK_TRUE(!exists(follow.base.source_id));
}

static const struct check_test tests[] = {
	CHECK_TEST(a_store_with_files_becomes_no_standby),
	CHECK_TEST(only_the_last_writer_writes_and_commits),
	CHECK_TEST(a_commit_needs_the_version_of_the_record),
	CHECK_TEST(steps_expire_unless_latest_scheduled_or_read),
	CHECK_TEST(a_scheduled_step_lasts_as_long_as_a_plain_one),
	CHECK_TEST(a_kept_step_has_its_new_name_and_stays),
	CHECK_TEST(a_rescue_neither_opens_a_standby_nor_undoes_a_promotion),
	CHECK_TEST(the_last_step_waits_for_the_former_source),
	CHECK_TEST(a_record_without_a_base_expires_no_step),
	CHECK_TEST(a_base_stays_until_the_next_or_by_force),
	CHECK_TEST(a_removal_that_a_rescue_loses_blames_no_mirror),
	CHECK_TEST(a_new_credential_takes_the_base_over),
	CHECK_TEST(a_base_outwaits_a_silent_holder_and_bars_nobody),
	CHECK_TEST(changes_settle_only_when_claims_have_ended),
	CHECK_TEST(no_group_is_sealed_before_all_claims_end),
	CHECK_TEST(the_role_changes_only_what_is_its_own),
};

CHECK_MAIN(tests)
