/* The command that a full store advises frees what it says. */
#include <stdio.h>

#include "observe/health/snapshot_advice.h"
#include "tests/lib/check.h"

static struct kv_snap items[8];
static struct kv_snaps all;
static struct msg m;

/* Snapshots a, b, c ..., the oldest first, with sizes in MiB. */
static void take(const unsigned *mib, uint32_t count)
{
	all = (struct kv_snaps){.items = items, .count = count};
	for (uint32_t i = 0; i < count; i++)
		items[i] = (struct kv_snap){.name = {(char)('a' + i)},
					    .id = i + 1,
					    .state = KV_SNAP_READY,
					    .bytes = (uint64_t)mib[i] << 20};
	msg_set(&m, 0, "full");
}

static void the_oldest_goes_alone(void)
{
	take((unsigned[]){60, 1, 30}, 3);
	snapshot_advice_add(&all, NULL, &m);
	CHECK_STR_EQ(m.text, "full; snapshots keep deleted data: a (60.0M), c (30.0M), b (1.0M); "
			     "`paxfs snapshot rm a` frees 60.0M");
}

static void a_later_one_shares_its_data_with_older_ones(void)
{
	take((unsigned[]){0, 2, 90, 5, 0}, 5);
	all.schedule.daily = 7;
	snapshot_advice_add(&all, "x:1,y:2", &m);
	CHECK_STR_EQ(m.text,
		     "full; snapshots keep deleted data: c (90.0M), d (5.0M), b (2.0M) and 2 more; "
		     "`paxfs snapshot rm --with-older c -e x:1,y:2` deletes 3 snapshots and frees "
		     "92.0M; `paxfs snapshot schedule --hourly 0 --daily 0 -e x:1,y:2` stops new ones");
}

static void all_keep_files_from_being_deleted(void)
{
	take((unsigned[]){3, 0}, 2);
	snapshot_advice_add(&all, NULL, &m);
	CHECK_CONTAINS(m.text, "--with-older b` deletes 2 snapshots and lets you free space");
}

static void those_without_data_do_not_count(void)
{
	take((unsigned[]){99, 0, 0}, 3);
	items[0].state = KV_SNAP_DROPPING;
	items[1].state = KV_SNAP_FAILED;
	items[2].state = KV_SNAP_PENDING;
	snapshot_advice_add(&all, NULL, &m);
	CHECK_STR_EQ(m.text, "full");
}

static void those_of_a_mirror_are_spared(void)
{
	take((unsigned[]){99, 99, 20, 99}, 4);
	snprintf(items[0].name, sizeof(items[0].name), "diverged-once");
	items[1].kind = KV_SNAP_BASE;
	items[2].kind = items[3].kind = KV_SNAP_STEP;
	snapshot_advice_add(&all, NULL, &m);
	CHECK_CONTAINS(m.text, "data: c (20.0M); `paxfs snapshot rm c` frees 20.0M");
	snapshot_advice_add(&all, NULL, &m); /* now c is the latest */
	CHECK_CONTAINS(m.text, "see `paxfs snapshot ls`");
	take((unsigned[]){99, 99, 20}, 3);
	snprintf(items[0].name, sizeof(items[0].name), "before-promotion.2");
	snprintf(items[1].name, sizeof(items[1].name), "common-2027-01-05T08:00:00");
	snapshot_advice_add(&all, NULL, &m);
	CHECK_CONTAINS(m.text, "data: c (20.0M); `paxfs snapshot rm c` frees 20.0M");
}

static void a_standby_gets_names_but_no_command(void)
{
	take((unsigned[]){20, 50, 99}, 3);
	all.has_steps = true;
	all.latest_id = 3;
	snapshot_advice_add(&all, NULL, &m);
	CHECK_CONTAINS(m.text, "data: b (50.0M), a (20.0M); add space");
	CHECK_TRUE(!strstr(m.text, "paxfs"));
}

/* A name that is cut may be that of another snapshot. */
static void a_command_is_never_cut(void)
{
	char endpoints[600] = "x:1,";

	memset(endpoints + 4, 'y', sizeof(endpoints) - 5);
	for (size_t len = 1; len < sizeof(m.text); len++) {
		const char *command;

		take((unsigned[]){1, 50, 2}, 3);
		all.schedule.hourly = 1;
		memset(items[1].name, 'b', KV_SNAP_NAME_MAX);
		memset(m.text, '-', len);
		m.text[len] = '\0';
		snapshot_advice_add(&all, endpoints, &m);
		command = strstr(m.text, "`paxfs snapshot rm");
		CHECK_TRUE(command || len > 250);
		if (command)
			CHECK_CONTAINS(command, "b -e x:1` deletes 2 snapshots and frees 51.0M");
		if (strstr(m.text, "schedule"))
			CHECK_CONTAINS(m.text, "stops new ones");
	}
}

static const struct check_test tests[] = {
	CHECK_TEST(the_oldest_goes_alone),
	CHECK_TEST(a_later_one_shares_its_data_with_older_ones),
	CHECK_TEST(all_keep_files_from_being_deleted),
	CHECK_TEST(those_without_data_do_not_count),
	CHECK_TEST(those_of_a_mirror_are_spared),
	CHECK_TEST(a_standby_gets_names_but_no_command),
	CHECK_TEST(a_command_is_never_cut),
};
CHECK_MAIN(tests)
