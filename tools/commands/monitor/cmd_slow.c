/* `paxfs slow`: the slow calls that nodes and mounts remember. */
#include <errno.h>
#include <sys/xattr.h>

#include "base/mono_clock.h"
#include "base/thread.h"
#include "base/u64.h"
#include "observe/recording/slow.h"
#include "mount/mount_type.h"
#include "tools/commands/commands.h"
#include "tools/output/json_out.h"
#include "tools/cli/mounted.h"
#include "tools/output/screen.h"
#include "tools/commands/monitor/top.h"
#include "tools/output/table.h"

static const char help[] =
	"usage: paxfs slow [OPTIONS] [MOUNTPOINT]\n\n"
	"Lists the latest calls that took over a second or still run, and where each\n"
	"waited. `paxfs node --slow` and the mount option slow= set that time.\n"
	"With MOUNTPOINT it asks only that mount, and needs no node.\n\n";

struct slow_args {
	struct cli_client_options options;
	const char *id;
	bool verbose;
};

/* ---- printing ---- */

static void put_field(const char *before, const json_t *o, const char *field)
{
	if (!json_object_get(o, field))
		return;
	fputs(before, stdout);
	screen_put(stdout, calls_text(o, field), SCREEN_ANY);
}

static void put_call(const json_t *r)
{
	put_field("", r, "call");
	put_field(" ", r, "path");
	if (json_object_get(r, "group"))
		printf(" in group %.0f", calls_number(r, "group"));
	put_field(" on ", r, "mount");
	if (json_object_get(r, "node"))
		printf(" on node %.0f", calls_number(r, "node"));
}

static void put_record(const json_t *r)
{
	const json_t *w;
	char time[16];
	size_t i;

	fputs("    ", stdout);
	put_call(r);
	printf(": %s\n", top_duration(calls_number(r, "seconds"), time));
	json_array_foreach(json_object_get(r, "waits"), i, w) {
		table_start(stdout, &(struct table)TABLE(0, {"wait", 12}),
			    CELLS(top_duration(calls_number(w, "seconds"), time)));
		put_field("  ", w, "text");
		putchar('\n');
	}
}

static void put_item(const json_t *c, bool verbose)
{
	const char *state = calls_flag(c, "silent") ? "last seen after" : "RUNNING for";
	const json_t *r;
	char time[16];
	size_t i;

	put_field("", c, "id");
	printf("  %s ago  ", top_duration(calls_number(c, "age_seconds"), time));
	put_call(c);
	printf("\n  %s %s", calls_flag(c, "running") ? state : "took",
	       top_duration(calls_number(c, "seconds"), time));
	put_field(": ", c, "text");
	put_field(" on ", c, "holder_mount");
	putchar('\n');
	json_array_foreach(verbose ? json_object_get(c, "records") : NULL, i, r)
		put_record(r);
}

/* The end of a long list stays on the screen, so running calls and warnings come last. */
static void put_all(const struct slow_args *a, const json_t *all)
{
	const json_t *calls = json_object_get(all, "calls"), *m;
	char time[16];
	size_t i;

	for (int running = 0; running <= 1; running++)
		for (i = json_array_size(calls); i-- > 0;)
			if (calls_flag(json_array_get(calls, i), "running") == running)
				put_item(json_array_get(calls, i), a->verbose || a->id);
	if (json_array_size(calls) == 0)
		puts(a->id ? "no slow call has this id" : "no slow calls");
	json_array_foreach(json_object_get(all, "silent_mounts"), i, m) {
		put_field("mount ", m, "mount");
		printf(" has been silent for %s\n", top_duration(calls_number(m, "age_seconds"), time));
	}
	top_print_missing(stdout, json_object_get(all, "missing"));
}

/* Takes all three. */
static int show(const struct slow_args *a, json_t *calls, json_t *mounts, json_t *missing)
{
	json_t *all;

	for (size_t i = json_array_size(calls); a->id && i-- > 0;)
		if (strcmp(calls_text(json_array_get(calls, i), "id"), a->id) != 0)
			json_array_remove(calls, i);
	for (size_t i = json_array_size(mounts); i-- > 0;)
		if (!calls_flag(json_array_get(mounts, i), "silent"))
			json_array_remove(mounts, i);
	all = json_pack("{s:o, s:o, s:o}", "calls", calls, "silent_mounts", mounts, "missing", missing);
	if (a->options.json)
		return json_print(all, JSON_COMPACT | JSON_REAL_PRECISION(9));
	put_all(a, all);
	json_decref(all);
	return CLI_OK;
}

/* ---- the nodes ---- */

static int ask_nodes(struct cli_session *s, void *ctx)
{
	struct reach_way way = cli_way(s);
	struct top_answers a;
	struct kv_layout layout;
	struct msg m = {""};
	int err = reach_layout(&way, &layout, &m), rc;

	if (err)
		return cli_reach_error(s, err, &m);
	err = top_ask(&way, &layout, "slow", &a);
	if (err) {
		rc = top_ask_failed(s, err);
	} else {
		json_t *mounts = calls_newest_mounts(&a.mounts);

		rc = show(ctx, calls_join_slow(&a.other, mounts), mounts, topic_missing(&a.other));
	}
	top_answers_release(&a);
	kv_layout_release(&layout);
	return rc;
}

/* ---- one mount ---- */

struct reading {
	const char *path;
	ssize_t len;
	int error;
	uint8_t bytes[DIGEST_SIZE_MAX];
	struct digest digest;
};

static void *read_main(void *arg)
{
	struct reading *r = arg;

	r->len = getxattr(r->path, DIGEST_XATTR, r->bytes, sizeof(r->bytes));
	r->error = r->len < 0 ? errno : 0;
	return NULL;
}

/* Only the end of this process ends a call to a frozen mount. So a thread makes it, and may keep @r. */
static int read_digest(struct reading *r, uint64_t timeout_ns)
{
	uint64_t wait_ns = (u64_min(timeout_ns, INT64_MAX) + NS_PER_S - 1) / NS_PER_S * NS_PER_S;
	uint64_t end_ns = wait_ns ? mono_clock_ns() + wait_ns : UINT64_MAX;
	pthread_t thread;
	int error = thread_start("digest", THREAD_SAME_SIGNALS, read_main, r, &thread);

	if (!error)
		error = thread_join_until(thread, end_ns, NULL);
	return error ? error : r->error;
}

static int ask_mount(const struct slow_args *a, const char *path)
{
	static struct reading r;
	json_t *records, *calls;
	int error;

	r.path = path;
	error = read_digest(&r, a->options.timeout_ns);
	if (error == ETIMEDOUT)
		return cli_error(CLI_UNREACHABLE, "%s: the mount's process does not answer", path);
	if (mount_errno_is_death(error) && mounted_is_dead(path))
		return CLI_FAILED;
	if (error == EACCES)
		return cli_error(CLI_FAILED, "%s: only root and the user who mounted it may ask", path);
	if (error && error != ENODATA && error != ENOTSUP)
		return cli_error(CLI_FAILED, "%s: %s", path, strerror(error));
	if (error || digest_decode(slice_of(r.bytes, (size_t)r.len), &r.digest) != 0)
		return cli_error(CLI_FAILED, "%s is no mount point of this version of paxfs", path);
	records = json_array();
	slow_add_records(records, &r.digest, 0, UINT32_MAX);
	calls = calls_join_records(records, NULL);
	json_decref(records);
	return cli_flush(show(a, calls, json_array(), json_array()));
}

int cmd_slow(int argc, char **argv)
{
	struct slow_args a = {.id = NULL};
	const struct cli_option options[] = {
		{"-v, --verbose", "show all waits, as the mount and each node saw them",
		 .set = &a.verbose},
		{"-i, --id ID", "show only this call, with all its waits", .text = &a.id},
		{0}};
	struct cli_line l = {help, options, .client = &a.options, .words_max = 1};

	if (!cli_parse(&l, argc, argv))
		return l.status;
	return l.count ? ask_mount(&a, l.words[0])
		       : cli_run(&a.options, CLI_NO_CLIENT, ask_nodes, &a);
}
