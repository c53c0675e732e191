/* The catalog of snapshots and its keeper. */
#include "kv/site.h"
#include "kv/volumes.h"
#include "tests/lib/keeper_case.h"
#include "tests/lib/wrap.h"
#include "txn/machine/tsm_usage.h"

static void lost_answers(void)
{
	loses_answers = true;
	CHECK_OK(create("b"));
	CHECK_OK(create("a"));
	CHECK_ERR(create("a"), ERR_EXISTS);
	CHECK_ERR(create("a/b"), ERR_INVAL);
	CHECK_OK(kv_snap_drop(k.client, "b", &m));
	CHECK_ERR(kv_snap_drop(k.client, "b", &m), ERR_NOT_FOUND);
	CHECK_OK(create("b"));
	check_catalog("a=r b=r");
	CHECK_TRUE(pins_of(0) == 0 && pins_of(1) == 2 && pins_of(2) == 2);
}

static void group_down(void)
{
	uint64_t slot;

	CHECK_OK(create("old"));
	groups[2].down = true;
	slot = groups[1].slot;
	CHECK_ERR(create("new"), ERR_TIMEOUT);
	CHECK_CONTAINS(m.text, "group 2");
	CHECK_U64_EQ(groups[1].slot, slot);
	CHECK_ERR(kv_snap_drop(k.client, "old", &m), ERR_TIMEOUT);
	CHECK_U64_EQ(pins_of(1), 0);
	groups[2].down = false;
	check_catalog("");
	CHECK_U64_EQ(pins_of(2), 0);
}

static void rescues(void)
{
	CHECK_OK(create("a"));
	CHECK_OK(create("b"));
	rescue_losing(0);
	check_catalog("found-0-1=r found-0-2=r");
	CHECK_OK(kv_snap_drop(k.client, "found-0-1", &m));
	rescue_losing(2);
	check_catalog("found-0-2=b");
	CHECK_OK(create("c"));
	CHECK_OK(kv_snap_drop(k.client, "found-0-2", &m));
	check_catalog("c=r");
	CHECK_U64_EQ(pins_of(1), 1);
}

static int forget_that_it_is_ready(struct snap_edit *e, void *ctx)
{
	(void)ctx;
	e->snap.state = KV_SNAP_PENDING;
	return 0;
}

static void rescue_before_ready(void)
{
	struct kv_snap before, after;

	CHECK_OK(kv_snap_create(k.client, &(struct kv_snap_request){.name = "a"}, &before, &m));
	CHECK_OK(kv__snap_edit(k.client, "a", UINT64_MAX, forget_that_it_is_ready, NULL));
	k.layout.version = KV_FIRST_VERSION(1);
	check_catalog("a=r");
	CHECK_OK(kv_snap_find(k.client, "a", &after, &m));
	CHECK_U64_EQ(after.id, before.id);
}

static void put_large(const char *name)
{
	static const uint8_t value[VALUE_SIZE_MAX];
	struct txn_result r;
	struct txn_mini q;
	uint8_t key[64];

	txn_mini_init(&q);
	txn_result_init(&r);
	txn_put(&q, kcf_key(&k, 1, name, key), slice_of(value, sizeof(value)));
	CHECK_OK(kv__exec_as(k.client, &q, 0, UINT64_MAX, &r));
	txn_result_release(&r);
	txn_mini_release(&q);
}

static void long_scan(void)
{
	uint8_t from[64], to[64];
	struct kv_pinned pinned;
	struct txn_result r;
	struct txn_mini q;
	struct kv_snap s;
	uint64_t reads;

	put_large("old");
	CHECK_OK(kv_snap_create(k.client, &(struct kv_snap_request){.name = "a"}, &s, &m));
	for (unsigned i = 0; i < 3 * TXN_SCAN_PASSED_MAX / VALUE_SIZE_MAX; i++) {
		msg_set(&m, 0, "new%u", i);
		put_large(m.text);
	}
	put_large("old");
	kv_pinned_init(&pinned, k.client, s.id);
	txn_mini_init(&q);
	txn_result_init(&r);
	txn_scan(&q, kcf_key(&k, 1, "a", from), kcf_key(&k, 1, "z", to), 10);
	reads = k.client->stats.reads;
	CHECK_OK(txn_exec(&pinned.executor, &q, &r));
	CHECK_TRUE(k.client->stats.reads >= reads + 3);
	CHECK_TRUE(r.reads[0].item_count == 1 &&
		   slice_eq(r.reads[0].items[0].key, kcf_key(&k, 1, "old", from)));
	txn_result_release(&r);
	txn_mini_release(&q);
}

static void temporary(void)
{
	struct kv_snap s;

	CHECK_OK(kv_snap_create(k.client, &(struct kv_snap_request){"t", .temporary = true}, &s, &m));
	check_catalog("t=r");
	CHECK_OK(kv__session_delete(k.client, s.owner, 0));
	check_catalog("");
	CHECK_U64_EQ(pins_of(1), 0);
}

/* The hours pass at once. */
static void wall_at(uint64_t hour)
{
	k.wall_ahead_ns += hour * HOUR_NS - env_wall_ns(&k.env);
	(void)fiber_sleep(NS_PER_S);
}

#define SCHEDULE(...) kv_snaps_schedule(k.client, (struct kv_snap_schedule){__VA_ARGS__}, &m)

static void schedule(void)
{
	wall_at(46);
	CHECK_OK(create("mine"));
	CHECK_OK(SCHEDULE(.hourly = 2, .daily = 1));
	check_catalog("mine=r daily-1970-01-02=r hourly-1970-01-02T22=r");
	wall_at(47);
	wall_at(48);
	check_catalog("mine=r hourly-1970-01-02T23=r daily-1970-01-03=r hourly-1970-01-03T00=r");
	CHECK_OK(kv_snap_drop(k.client, "daily-1970-01-03", &m));
	CHECK_OK(SCHEDULE(.hourly = 0, .daily = 1));
	wall_at(49);
	check_catalog("mine=r hourly-1970-01-02T23=r hourly-1970-01-03T00=r");
	CHECK_ERR(SCHEDULE(.hourly = 1000, .daily = 1), ERR_LIMIT);
}

static bool is_published(const char *name)
{
	struct kv_snap s = {0};

	return kv_snap_find(k.client, name, &s, &m) == 0 && s.published;
}

static void long_schedule(void)
{
	const uint64_t new_year = 365 * 24, monday = new_year + 3 * 24;

	wall_at(new_year - 1);
	CHECK_OK(SCHEDULE(.weekly = 2, .monthly = 1, .publish = true));
	check_catalog("monthly-1970-12=r weekly-1970-W53=r");
	wall_at(new_year);
	check_catalog("weekly-1970-W53=r monthly-1971-01=r");
	CHECK_OK(SCHEDULE(.weekly = 2, .monthly = 1));
	wall_at(monday - 1);
	wall_at(monday);
	check_catalog("weekly-1970-W53=r monthly-1971-01=r weekly-1971-W01=r");
	CHECK_TRUE(is_published("monthly-1971-01") && !is_published("weekly-1971-W01"));
	wall_at(monday + 7 * 24);
	CHECK_OK(SCHEDULE(0));
	wall_at(monday + 40 * 24);
	check_catalog("monthly-1971-01=r weekly-1971-W01=r weekly-1971-W02=r");
	CHECK_ERR(SCHEDULE(.weekly = 1000, .monthly = 1), ERR_LIMIT);
}

static void weeks_begin_on_monday_and_months_on_the_first(void)
{
	tell(long_schedule);
}

static void failed_schedule(void)
{
	wall_at(1);
	CHECK_OK(SCHEDULE(.hourly = 1, .daily = 0));
	check_catalog("hourly-1970-01-01T01=r");
	groups[1].down = true;
	wall_at(2);
	(void)fiber_sleep(30 * NS_PER_S);
	check_catalog("hourly-1970-01-01T01=r hourly-1970-01-01T02=f");
	CHECK_INT_EQ(keeper.failed_scheduled, 1);
	groups[1].down = false;
	(void)fiber_sleep(60 * NS_PER_S);
	check_catalog("hourly-1970-01-01T02=r");
	CHECK_INT_EQ(keeper.failed_scheduled, 0);
}

static void each_change_happens_once_although_answers_are_lost(void)
{
	tell(lost_answers);
}

static void no_group_is_held_while_another_is_down(void)
{
	tell(group_down);
}

static void a_rescue_leaves_found_and_broken_snapshots(void)
{
	tell(rescues);
}

static void a_rescue_gives_no_name_another_moment(void)
{
	tell(rescue_before_ready);
}

static void a_scan_at_a_pin_goes_on_behind_its_pauses(void)
{
	tell(long_scan);
}

static void a_temporary_snapshot_ends_with_its_session(void)
{
	tell(temporary);
}

static void the_schedule_takes_and_expires_only_its_own(void)
{
	tell(schedule);
}

static void a_failed_schedule_expires_nothing_and_tries_again(void)
{
	tell(failed_schedule);
}

static bool owns_by_layout(void *ctx, struct slice key, struct slice to)
{
	(void)to;
	return &groups[kv_layout_group_of(&k.layout, key)] == ctx;
}

static void change_root(uint64_t root, bool exists)
{
	uint8_t key[TXN_KEY_HEAD] = {[TXN_KEY_HEAD - 1] = 'I'};
	struct txn_result r;
	struct txn_mini t;

	be64_put(key + 2, root);
	txn_result_init(&r);
	txn_mini_init(&t);
	txn_delete(&t, slice_of(key, sizeof(key)));
	if (exists)
		txn_put(&t, slice_of(key, sizeof(key)), slice_str("inode"));
	CHECK_OK(txn_exec(kv_client_executor(k.client), &t, &r));
	txn_mini_release(&t);
	txn_result_release(&r);
}

static void mark_first_volume(bool had_writer)
{
	static struct kv_volumes all;

	CHECK_OK(kv_volumes_read(k.client, &all));
	all.of[0].had_writer = had_writer;
	CHECK_OK(kv_volume_put(k.client, &all.of[0]));
}

static void volume_ids(void)
{
	const uint64_t first = (uint64_t)VOLUME_FIRST << VOLUME_SHIFT | 2;
	const struct volume_size none = {0};
	uint64_t root = 3;

	CHECK_ERR(kv_volume_add(k.client, none, &root), ERR_LEVEL);
	for (struct group *g = groups; g < groups + GROUPS; g++) {
		txn_mem_set_owner(g->mem, owns_by_layout, g);
		tsm_count_volumes(g->tsm, true);
	}
	change_root(first, true);
	for (uint64_t i = 0; i < VOLUME_IDS; i++) { /* a live session is creating all others */
		struct kv_volume v = {first + (i << VOLUME_SHIFT), .creator = i ? k.client->id : 0};

		if (volume_of(v.root))
			CHECK_OK(kv_volume_put(k.client, &v));
	}
	CHECK_ERR(kv_volume_add(k.client, none, &root), ERR_LIMIT);
	CHECK_OK(create("holds"));
	change_root(first, false);
	CHECK_ERR(kv_volume_add(k.client, none, &root), ERR_LIMIT);
	CHECK_OK(create("later"));
	CHECK_OK(kv_snap_drop(k.client, "holds", &m));
	mark_first_volume(true);
	CHECK_ERR(kv_volume_add(k.client, none, &root), ERR_LIMIT);
	mark_first_volume(false);
	CHECK_OK(kv_volume_add(k.client, none, &root));
	CHECK_U64_EQ(root, first + 1);
}

static void the_id_of_a_volume_returns_after_its_last_snapshot(void)
{
	tell(volume_ids);
}

static unsigned refusals;

/* As meta's leader answers when a credential names the id. */
static int refuse_records(struct kv_transport *t, const char *address, uint8_t type,
			  const struct slice *parts, unsigned count, uint64_t deadline_ns,
			  struct buf *reply)
{
	struct buf body = BUF_INIT;

	if (type != KV_EXEC || refusals == 0)
		return call(t, address, type, parts, count, deadline_ns, reply);
	refusals--;
	tsm_reply_encode_error(&body, ERR_EXISTS);
	buf_reset(reply);
	kv_envelope_encode(reply, 0, 0, k.layout.version, buf_slice(&body));
	buf_release(&body);
	return 0;
}

static void granted_ids(void)
{
	uint64_t root = 3;

	for (struct group *g = groups; g < groups + GROUPS; g++) {
		txn_mem_set_owner(g->mem, owns_by_layout, g);
		tsm_count_volumes(g->tsm, true);
	}
	CHECK_OK(fiber_sleep(NS_PER_S));
	refusals = 2;
	transport.call = refuse_records;
	CHECK_OK(kv_volume_add(k.client, (struct volume_size){0}, &root));
	CHECK_U64_EQ(root, (uint64_t)(VOLUME_FIRST + 2) << VOLUME_SHIFT | 3);
}

typeof(kv_volumes_read) __real_kv_volumes_read;

/* Without a client: a source that has the same volumes, but knows of no writer. */
WRAP(int, kv_volumes_read, struct kv_client *c, struct kv_volumes *out)
{
	int err = __real_kv_volumes_read(k.client, out);

	out->of[0].had_writer &= c != NULL;
	return err;
}

static void fail_back(void)
{
	struct kv_volume v = {(uint64_t)VOLUME_FIRST << VOLUME_SHIFT | 2, .had_writer = true};
	const uint8_t counter[8] = {0};
	struct buf key = BUF_INIT;
	struct txn_result r;
	struct txn_mini t;

	kv_meta_key(&key, KV_KEY_INODES);
	txn_mini_init(&t);
	txn_result_init(&r);
	txn_put(&t, buf_slice(&key), slice_of(counter, sizeof(counter)));
	CHECK_OK(txn_exec(kv_client_executor(k.client), &t, &r));
	txn_mini_release(&t);
	txn_result_release(&r);
	buf_release(&key);

	CHECK_OK(kv_volume_put(k.client, &v));
	CHECK_OK(kv_site_copy_meta(NULL, k.client, 0, &m));
	CHECK_OK(kv_volume_get(k.client, VOLUME_FIRST, &v));
	CHECK_TRUE(v.had_writer);
}

static void a_standby_remembers_its_own_writers(void)
{
	tell(fail_back);
}

static void a_new_volume_skips_the_ids_of_credentials(void)
{
	tell(granted_ids);
}

static void drop_after_a_birth(void)
{
	CHECK_OK(create("a"));
	CHECK_OK(fiber_sleep(NS_PER_S));
	k.client->layout.group_count--;
	k.layout.version++;
	map_due_ns = k.now_ns + NS_PER_S / 2;
	CHECK_OK(kv_snap_drop(k.client, "a", &m));
	CHECK_U64_EQ(pins_of(GROUPS - 1), 0);
}

static void a_drop_reaches_a_group_that_the_layout_lacks(void)
{
	tell(drop_after_a_birth);
}

static void nudged_survey(void)
{
	struct kv_snaps l;

	CHECK_OK(create("a"));
	CHECK_OK(kv_snaps_list(k.client, &l, &m));
	groups[1].nudges = true;
	CHECK_OK(kv_snaps_measure(k.client, &l, &m));
	CHECK_TRUE(groups[1].reads >= 2);
	kv_snaps_release(&l);
}

static void a_survey_asks_again_after_a_hint_at_a_new_layout(void)
{
	tell(nudged_survey);
}

static const struct check_test tests[] = {
	CHECK_TEST(a_survey_asks_again_after_a_hint_at_a_new_layout),
	CHECK_TEST(each_change_happens_once_although_answers_are_lost),
	CHECK_TEST(weeks_begin_on_monday_and_months_on_the_first),
	CHECK_TEST(no_group_is_held_while_another_is_down),
	CHECK_TEST(a_rescue_leaves_found_and_broken_snapshots),
	CHECK_TEST(a_rescue_gives_no_name_another_moment),
	CHECK_TEST(a_scan_at_a_pin_goes_on_behind_its_pauses),
	CHECK_TEST(a_temporary_snapshot_ends_with_its_session),
	CHECK_TEST(the_schedule_takes_and_expires_only_its_own),
	CHECK_TEST(a_failed_schedule_expires_nothing_and_tries_again),
	CHECK_TEST(the_id_of_a_volume_returns_after_its_last_snapshot),
	CHECK_TEST(a_new_volume_skips_the_ids_of_credentials),
	CHECK_TEST(a_standby_remembers_its_own_writers),
	CHECK_TEST(a_drop_reaches_a_group_that_the_layout_lacks),
};

CHECK_MAIN(tests)
