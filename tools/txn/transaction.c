#include "tools/txn/transaction.h"

#include <grp.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "fs/view/fs_view.h"
#include "tools/cli/cli.h"
#include "tools/output/change_out.h"
#include "tools/output/json_out.h"
#include "tools/output/screen.h"
#include "tools/txn/signals.h"
#include "tools/output/table.h"

void transaction_release(struct transaction *t)
{
	channel_close(&t->channel);
	mount_table_release(&t->mounts);
	mem_free(t->id);
	json_decref(t->conflicts);
	json_decref(t->changes);
}

int transaction_begin(struct transaction *t, bool held, const char *label)
{
	char id[CHANNEL_ID_SIZE];
	int err = channel_begin(&t->channel, t->mode, held, label, id);

	mem_free(t->id);
	t->id = err ? NULL : mem_must_strdup(id);
	return err ? err : transaction_touch(t);
}

int transaction_touch(struct transaction *t)
{
	return t->touch ? channel_touch(&t->channel, t->id) : 0;
}

static void show_progress(struct transaction *t)
{
	uint64_t now = mono_clock_ns();
	struct msg text;

	if (t->quiet || now < t->asked_ns + NS_PER_S)
		return;
	msg_set(&text, 0, "%s: %u%% after %u s", t->committing ? "committing" : "validating",
		t->percent, (unsigned)((now - t->asked_ns) / NS_PER_S));
	progress_line_show(&t->progress, &text, now);
}

static void on_report(void *ctx, const char *kind, char *fields)
{
	struct transaction *t = ctx;
	json_t *o;

	if (strcmp(kind, "progress") == 0) {
		uint64_t done = strtoull(channel_field(&fields), NULL, 10);
		uint64_t total = strtoull(channel_field(&fields), NULL, 10);

		t->percent = total ? (unsigned)(100 * done / total) : 0;
	}
	if (strcmp(kind, "stopping") == 0 && !t->quiet) {
		progress_line_clear(&t->progress);
		cli_error(0, "stopping the commit; another signal leaves without its result");
	}
	show_progress(t);
	t->only_read |= strcmp(kind, "unchanged") == 0;
	if (strcmp(kind, "conflict") != 0)
		return;
	o = json_object();
	json_put_text(o, "why", channel_field(&fields));
	json_put_text(o, "path", fields);
	json_array_append_new(t->conflicts, o);
}

/* A signal each second ends the channel's read, so that progress shows while the store is silent.
 */
int transaction_ask(struct transaction *t, const char *verb)
{
	const struct itimerspec seconds = {.it_value.tv_sec = 1, .it_interval.tv_sec = 1};
	timer_t timer;
	bool ticks = timer_create(CLOCK_MONOTONIC, NULL, &timer) == 0;
	int err;

	json_decref(t->conflicts);
	t->conflicts = json_array();
	t->committing = strcmp(verb, "commit") == 0;
	t->asked_ns = mono_clock_ns();
	t->percent = 0;
	t->only_read = false;
	if (ticks)
		timer_settime(timer, 0, &seconds, NULL);
	err = channel_ask(&t->channel, verb, t->id, on_report, t);
	if (ticks)
		timer_delete(timer);
	progress_line_clear(&t->progress);
	return err;
}

/* ---- changes ---- */

struct listing {
	FILE *to;
	json_t *all;
	char *from;
	uint64_t count;
};

static void on_change(void *ctx, const char *kind, char *fields)
{
	struct listing *l = ctx;
	struct fs_view_change c = {.from = l->from};

	if (strcmp(kind, "from") == 0 && !l->from)
		l->from = mem_must_strdup(fields);
	if (strcmp(kind, "change") != 0)
		return;
	c.kind = *channel_field(&fields);
	c.dir = *channel_field(&fields) == 'd';
	c.path = fields;
	if (l->to)
		change_print(l->to, &c);
	else
		json_array_append_new(l->all, change_json(&c));
	l->count++;
	mem_free(l->from);
	l->from = NULL;
}

int transaction_diff(struct transaction *t, FILE *to, uint64_t *count)
{
	struct listing l = {.to = to, .all = to ? NULL : json_array()};
	int err = channel_ask(&t->channel, "diff", t->id, on_change, &l);

	mem_free(l.from);
	json_decref(t->changes);
	t->changes = l.all;
	*count = l.count;
	return err;
}

#define NO_GROUPS "on this mount, a command cannot give new files a supplementary group. "

struct lost_groups {
	struct msg warnings[FS_VIEW_GROUPS_MAX], refusal;
	unsigned count;
};

static void on_group(void *ctx, const char *kind, char *fields)
{
	const char *number = channel_field(&fields);
	unsigned long long count = strtoull(channel_field(&fields), NULL, 10);
	gid_t gid = (gid_t)strtoul(number, NULL, 10);
	struct lost_groups *l = ctx;
	const struct group *g;
	struct msg files;

	msg_set(&files, 0, "%.200s", fields);
	if (count > 1)
		msg_add(&files, " and %llu more", count - 1);
	if (strcmp(kind, "acl") == 0)
		msg_set(&l->refusal, 0,
			"%s would lose the ACL, and become open to more users, so nothing was "
			"changed: in "
			"a user namespace, a command cannot copy an ACL that names others. Use "
			"`paxfs txn "
			"begin`",
			files.text);
	if (gid == getegid() || !group_member(gid))
		return;
	/* cppcheck-suppress getgrgidCalled ; no other thread looks up groups */
	g = getgrgid(gid);
	if (strcmp(kind, "exposed") == 0)
		msg_set(&l->refusal, 0,
			"%s would lose the group %s, and become open to another one, so nothing "
			"was "
			"changed: " NO_GROUPS
			"Use `paxfs txn begin`, or a mount that root has made",
			files.text, g ? g->gr_name : number);
	if (strcmp(kind, "group") == 0 && l->count < FS_VIEW_GROUPS_MAX)
		msg_set(&l->warnings[l->count++], 0,
			"%s will lose the group %s: " NO_GROUPS
			"Set it again with chgrp, or use `paxfs txn begin`",
			files.text, g ? g->gr_name : number);
}

int transaction_check_groups(struct transaction *t)
{
	struct lost_groups l = {.count = 0};
	int err;

	if (geteuid() == 0 || t->mode == CHANNEL_READ_ONLY)
		return 0;
	err = channel_ask(&t->channel, "regrouped", t->id, on_group, &l);
	if (!err && l.refusal.text[0])
		return msg_set(&t->channel.why, ERR_PERM, "%s", l.refusal.text);
	for (unsigned i = 0; i < l.count && !t->quiet; i++)
		cli_error(0, "%s", l.warnings[i].text);
	return err == ERR_USAGE ? 0 : err;
}

/* ---- the end ---- */

static const char *conflict_field(const struct transaction *t, size_t i, const char *name)
{
	const char *text =
		json_string_value(json_object_get(json_array_get(t->conflicts, i), name));

	return text ? text : "";
}

void transaction_put_conflict(const struct transaction *t)
{
	size_t n = json_array_size(t->conflicts);

	fputs(n > 0 ? "conflict on " : "conflict", stderr);
	screen_put(stderr, conflict_field(t, 0, "path"), SCREEN_ANY);
	fputs(n > 1 ? " and more" : "", stderr);
}

static void tell_conflicts(const struct transaction *t)
{
	size_t n = json_array_size(t->conflicts);

	cli_error(0, "conflict: others have changed or locked files that the transaction used; "
		     "nothing was changed");
	for (size_t i = 0; i < n; i++) {
		table_start(stderr, &(struct table)TABLE(1, {"  why", -8}, {"path", 0}),
			    CELLS(conflict_field(t, i, "why"), ""));
		screen_put(stderr, conflict_field(t, i, "path"), SCREEN_ANY);
		fputc('\n', stderr);
	}
	if (n >= FS_VIEW_CONFLICTS_MAX)
		fputs("  and perhaps more\n", stderr);
	if (t->channel.cause.text[0])
		cli_error(0, "%s", t->channel.cause.text);
	else if (t->only_read)
		cli_error(0, "if the command only reads, use --read-only; else use --retry 3");
	else if (t->attempts == 1 && t->mode == CHANNEL_PLAIN)
		cli_error(0, "with --retry 3, the next try would make other writers wait");
}

static void print_result(const struct transaction *t, int err, const char *outcome, int status)
{
	json_t *o = json_pack("{s:s, s:i}", "outcome", outcome, "status", status);

	if (t->attempts > 0)
		json_object_set_new(o, "attempts", json_integer(t->attempts));
	if (err)
		json_put_text(o, "error", t->channel.why.text);
	if (err == ERR_CONFLICT)
		json_object_set(o, "conflicts", t->conflicts);
	if (err == ERR_CONFLICT && t->channel.cause.text[0])
		json_put_text(o, "cause", t->channel.cause.text);
	if (!err && t->changes)
		json_object_set(o, "changes", t->changes);
	json_print(o, JSON_COMPACT);
}

int transaction_end(struct transaction *t, int err, const char *outcome, int status)
{
	const char *why = t->channel.why.text;

	if (err == ERR_CONFLICT) {
		tell_conflicts(t);
		outcome = "conflict";
		status = TXN_EXIT_CONFLICT;
	} else if (err == ERR_OUTCOME) {
		outcome = "unknown";
		status = cli_error(TXN_EXIT_UNKNOWN, "unknown outcome: %s", why);
	} else if (err) {
		outcome = "failed";
		status = cli_error(status ? status : CLI_FAILED, "%s", why);
	}
	if (t->json)
		print_result(t, err, outcome, status);
	return status;
}

int transaction_interrupted(struct transaction *t, int status)
{
	int own = 128 + signals_interrupt();

	if (!t->quiet)
		cli_error(0, "interrupted; nothing was changed");
	status = transaction_end(t, 0, "interrupted", status > 0 ? status : own);
	if (status == own) /* shells leave their loops only if a program dies of the signal */
		signals_die();
	return status;
}
