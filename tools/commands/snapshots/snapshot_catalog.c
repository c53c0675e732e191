/* `paxfs snapshot ls create rm publish schedule`. */
#include <stdio.h>
#include <time.h>

#include "base/err.h"
#include "observe/health/snapshot_advice.h"
#include "tools/cli/queue_watch.h"
#include "tools/cli/snapshot_use.h"
#include "tools/commands/snapshots/cmd_snapshot.h"
#include "tools/output/json_out.h"
#include "tools/output/progress_line.h"
#include "tools/output/status_text.h"
#include "tools/output/table.h"

#define TIME_SIZE 32

static const char *const states[] = {[KV_SNAP_PENDING] = "pending",
				     [KV_SNAP_READY] = "ready",
				     [KV_SNAP_BROKEN] = "broken",
				     [KV_SNAP_FAILED] = "failed",
				     [KV_SNAP_DROPPING] = "deleting"};
static const char *const kinds[] = {
	[KV_SNAP_MANUAL] = "manual",   [KV_SNAP_HOURLY] = "hourly",
	[KV_SNAP_DAILY] = "daily",     [KV_SNAP_WEEKLY] = "weekly",
	[KV_SNAP_MONTHLY] = "monthly", [KV_SNAP_TEMPORARY] = "temporary",
	[KV_SNAP_BASE] = "mirror",     [KV_SNAP_STEP] = "step"};

static const char *time_text(char out[TIME_SIZE], uint64_t ns)
{
	time_t seconds = (time_t)(ns / NS_PER_S);
	struct tm tm;

	return localtime_r(&seconds, &tm) && strftime(out, TIME_SIZE, "%F %T", &tm) ? out : "-";
}

/* Why it cannot be read; false: nothing is wrong with it. */
static bool trouble_of(const struct kv_snap *snap, struct msg *m)
{
	if (snap->state == KV_SNAP_BROKEN)
		msg_set(m, 0, "a rescue has lost its part in group %u", snap->group);
	if (snap->state == KV_SNAP_FAILED)
		msg_set(m, 0, "group %u could not take it: %s", snap->group, err_text(snap->err));
	return snap->state == KV_SNAP_BROKEN || snap->state == KV_SNAP_FAILED;
}

static json_t *snap_json(const struct kv_snap *snap)
{
	json_t *o = json_pack("{s:s, s:I, s:I, s:s, s:s, s:b, s:I}", "name", snap->name, "id",
			      (json_int_t)snap->id, "time_ns", (json_int_t)snap->time_ns, "state",
			      states[snap->state], "kind", kinds[snap->kind], "published",
			      snap->published, "bytes", (json_int_t)snap->bytes);
	struct msg why;

	if (trouble_of(snap, &why))
		json_put_text(o, "error", why.text);
	return o;
}

static json_t *schedule_json(struct kv_snap_schedule plan)
{
	return json_pack("{s:I, s:I, s:I, s:I, s:b}", "hourly", (json_int_t)plan.hourly, "daily",
			 (json_int_t)plan.daily, "weekly", (json_int_t)plan.weekly, "monthly",
			 (json_int_t)plan.monthly, "publish", plan.publish);
}

static void print_schedule(struct kv_snap_schedule plan)
{
	const uint32_t counts[] = {[KV_SNAP_HOURLY] = plan.hourly,
				   [KV_SNAP_DAILY] = plan.daily,
				   [KV_SNAP_WEEKLY] = plan.weekly,
				   [KV_SNAP_MONTHLY] = plan.monthly};
	uint64_t total = kv_snap_schedule_total(plan), told = 0;

	printf("schedule: %s", total ? "keep" : "none");
	for (size_t i = 0; i < sizeof(counts) / sizeof(counts[0]); i++) {
		const char *joint = told + counts[i] == total ? " and" : ",";

		if (counts[i])
			printf("%s %u %s", told ? joint : "", counts[i], kinds[i]);
		told += counts[i];
	}
	puts(plan.publish ? "; publish new ones" : "");
}

/* ---- ls ---- */

static uint64_t bytes_of_all(const struct kv_snaps *all)
{
	uint64_t sum = 0;

	for (uint32_t i = 0; i < all->count; i++)
		sum += all->items[i].bytes;
	return sum;
}

static int show_json(const struct kv_snaps *all, bool measured)
{
	json_t *items = json_array();

	for (uint32_t i = 0; i < all->count; i++)
		json_array_append_new(items, snap_json(&all->items[i]));
	return json_print(json_pack("{s:o, s:I, s:I, s:b, s:o}", "snapshots", items, "bytes",
				    (json_int_t)bytes_of_all(all), "freeing_bytes",
				    (json_int_t)all->loose_bytes, "measured", measured, "schedule",
				    schedule_json(all->schedule)),
			  JSON_COMPACT);
}

static void print_table(const struct kv_snaps *all)
{
	struct table table = TABLE(2, {"name", -4}, {"time", -19}, {"state", -8}, {"kind", -9},
				   {"access", -9}, {"space", 6});

	for (uint32_t i = 0; i < all->count; i++)
		table_fit(&table, 0, all->items[i].name);
	table_head(stdout, &table);
	for (uint32_t i = 0; i < all->count; i++) {
		const struct kv_snap *snap = &all->items[i];
		char when[TIME_SIZE];
		struct msg why;

		table_row(stdout, &table,
			  CELLS(snap->name, time_text(when, snap->time_ns), states[snap->state],
				kinds[snap->kind], snap->published ? "published" : "private",
				CELL_SIZE(snap->bytes)));
		if (trouble_of(snap, &why))
			printf("  %s\n", why.text);
	}
}

static void show_text(const struct kv_snaps *all)
{
	char size[16];

	status_size(size, bytes_of_all(all));
	if (all->count == 0) {
		printf("no snapshots");
	} else {
		print_table(all);
		printf("\n%u %s about %s", all->count,
		       all->count == 1 ? "snapshot holds" : "snapshots hold", size);
	}
	status_size(size, all->loose_bytes);
	if (all->loose_bytes)
		printf("; %s of deleted ones is being freed", size);
	putchar('\n');
	if (kv_snap_schedule_total(all->schedule))
		print_schedule(all->schedule);
}

int snapshot_ls(struct cli_session *s, void *ctx)
{
	struct kv_snaps all;
	struct msg m = {""};
	int err = kv_snaps_list(s->client, &all, &m), rc = CLI_OK;

	(void)ctx;
	if (err)
		return snapshot_failure(s, err, &m);
	err = kv_snaps_measure(s->client, &all, &m);
	if (s->options->json)
		rc = show_json(&all, err == 0);
	else
		show_text(&all);
	kv_snaps_release(&all);
	if (err && rc == CLI_OK) {
		fflush(stdout);
		rc = cli_error(cli_exit_code(err), "the figures of space are incomplete: %s", m.text);
	}
	return rc;
}

/* ---- changes ---- */

struct creation {
	struct env *env;
	struct progress_line line;
};

static void on_waiting(void *ctx, uint64_t waited_ns)
{
	struct creation *c = ctx;
	struct msg text;

	msg_set(&text, 0, "waiting for running commits and for all groups (%u s)",
		(unsigned)(waited_ns / NS_PER_S));
	progress_line_show(&c->line, &text, env_mono_ns(c->env));
}

int snapshot_create(struct cli_session *s, void *ctx)
{
	const struct snapshot_args *a = ctx;
	struct creation c = {.env = loop_env(s->loop)};
	struct kv_snap_request q = {.name = a->words[0], .waiting = on_waiting, .ctx = &c};
	char when[TIME_SIZE];
	struct kv_snap snap;
	struct msg m = {""};
	int err;

	queue_watch_before_snapshot();
	err = kv_snap_create(s->client, &q, &snap, &m);
	progress_line_clear(&c.line);
	if (err)
		return snapshot_failure(s, err, &m);
	if (a->o.json)
		return json_print(snap_json(&snap), JSON_COMPACT);
	printf("created snapshot %s at %s\n", snap.name, time_text(when, snap.time_ns));
	return CLI_OK;
}

static int drop(struct cli_session *s, const char *name, bool force, json_t *deleted, struct msg *m)
{
	int err = force ? kv_snap_drop_forced(s->client, name, m) : kv_snap_drop(s->client, name, m);

	if (!err)
		json_array_append_new(deleted, json_string(name));
	return err;
}

/* The oldest first. It deletes none if no snapshot has @name, or if that one is not taken yet. */
static int drop_older(struct cli_session *s, const char *name, bool force, json_t *deleted,
		      struct msg *m)
{
	struct kv_snaps all;
	uint32_t older = 0;
	int err = kv_snaps_list(s->client, &all, m);

	if (err)
		return err;
	for (uint32_t i = 0; i < all.count; i++)
		if (all.items[i].id && strcmp(all.items[i].name, name) == 0)
			older = i;
	for (uint32_t i = 0; i < older && !err; i++) {
		const char *old = all.items[i].name;

		if (!force && snapshot_is_only_copy(&all.items[i]))
			err = msg_set(m, ERR_PERM,
				      "snapshot \"%s\" stays: it has changes that the other site lacks",
				      old);
		else
			err = drop(s, old, force, deleted, m);
		if (err == ERR_PERM)
			cli_error(0, "%s", m->text);
		if (err == ERR_PERM || err == ERR_NOT_FOUND) /* or it has expired meanwhile */
			err = 0;
	}
	kv_snaps_release(&all);
	return err;
}

int snapshot_rm(struct cli_session *s, void *ctx)
{
	const struct snapshot_args *a = ctx;
	json_t *deleted = json_array();
	int rc = CLI_OK, err = 0;

	for (int i = 0; i < a->word_count && (!err || err == ERR_NOT_FOUND || err == ERR_PERM); i++) {
		struct msg m = {""};

		err = a->with_older ? drop_older(s, a->words[i], a->force, deleted, &m) : 0;
		if (!err)
			err = drop(s, a->words[i], a->force, deleted, &m);
		if (err)
			rc = snapshot_failure(s, err, &m);
	}
	if (a->o.json && json_print(json_pack("{s:O}", "deleted", deleted), JSON_COMPACT) && !rc)
		rc = CLI_FAILED;
	json_decref(deleted);
	return rc;
}

int snapshot_publish(struct cli_session *s, void *ctx)
{
	const struct snapshot_args *a = ctx;
	bool published = !a->revoke;
	struct msg m = {""};
	int err = kv_snap_publish(s->client, a->words[0], published, &m);

	if (err)
		return snapshot_failure(s, err, &m);
	if (a->o.json)
		return json_print(json_pack("{s:s, s:b}", "name", a->words[0], "published", published),
				  JSON_COMPACT);
	return CLI_OK;
}

int snapshot_schedule(struct cli_session *s, void *ctx)
{
	const struct snapshot_args *a = ctx;
	struct kv_snap_schedule plan;
	struct kv_snaps all;
	struct msg m = {""};
	int err = kv_snaps_list(s->client, &all, &m);

	if (err)
		return snapshot_failure(s, err, &m);
	plan.hourly = a->schedule.hourly != UINT32_MAX ? a->schedule.hourly : all.schedule.hourly;
	plan.daily = a->schedule.daily != UINT32_MAX ? a->schedule.daily : all.schedule.daily;
	plan.weekly = a->schedule.weekly != UINT32_MAX ? a->schedule.weekly : all.schedule.weekly;
	plan.monthly =
		a->schedule.monthly != UINT32_MAX ? a->schedule.monthly : all.schedule.monthly;
	plan.publish = a->schedule.publish || (all.schedule.publish && !a->no_publish);
	kv_snaps_release(&all);
	err = a->sets_schedule ? kv_snaps_schedule(s->client, plan, &m) : 0;
	if (err)
		return snapshot_failure(s, err, &m);
	if (a->o.json)
		return json_print(schedule_json(plan), JSON_COMPACT);
	print_schedule(plan);
	return CLI_OK;
}
