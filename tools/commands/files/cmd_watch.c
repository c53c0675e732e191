/* `paxfs watch`: prints the version of a file's inode, or of a stored key, whenever it is another.
 * With -r, watch_tree.c prints the changes of a tree. */
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/list.h"
#include "base/mem.h"
#include "base/u64.h"
#include "fs/notify/fs_tracker.h"
#include "tools/commands/files/cmd_kv.h"
#include "tools/commands/files/watch_tree.h"
#include "tools/commands/commands.h"
#include "tools/ask/interrupt.h"
#include "tools/output/json_out.h"
#include "tools/cli/path_tracker.h"

#define RELOOK_NS (500 * NS_PER_MS) /* the path may lead elsewhere by now */
#define ABSENT_NS (200 * NS_PER_MS) /* how often to look for what is not there */
#define UNKNOWN	  UINT64_MAX	    /* no version */

static const char help[] =
	"usage: paxfs watch [-n COUNT] [-r] PATH | -k HEX\n\n"
	"Prints the version of a file now, and each new version as it appears, one per\n"
	"line. The version changes with the file's content, attributes and links. Rapid\n"
	"successive changes may be reported as one. While the file does not exist, the\n"
	"command prints `absent` once. PATH is a path inside a mount, or a key. If a link\n"
	"or a directory in PATH changes, the command follows within a second.\n\n"
	"With -r, prints each change below the directory PATH instead: A added, M\n"
	"modified, D deleted, R renamed. A line on stderr says when it is watching.\n\n"
	"The command ends after COUNT lines, after the timeout, or with SIGINT. Exit\n"
	"status 1 if the timeout comes before COUNT lines.\n\n";

struct watch_args {
	struct cli_client_options o;
	const char *path; /* NULL: stored */
	struct mounted_path found;
	struct buf stored;
	uint64_t count; /* 0: no end */
	uint64_t entries_max;
	bool timed, recursive;
};

/* ---- watching ---- */

struct watching {
	struct cli_session *s;
	const struct watch_args *a;
	struct path_tracker tracker;
	fs_ino ino;	/* that the path led to last */
	uint64_t known; /* version that was printed last, 0: absent */
	uint64_t until_ns, printed;
	struct env_timer deadline;
	struct fiber *fiber;
};

static uint64_t left(const struct watching *w)
{
	uint64_t now = env_mono_ns(loop_env(w->s->loop));

	return w->until_ns == UINT64_MAX ? UINT64_MAX : now < w->until_ns ? w->until_ns - now : 0;
}

static int print(struct watching *w, uint64_t version)
{
	int rc = CLI_OK;

	if (w->s->options->json) {
		json_t *o = json_pack("{s:I, s:b}", "version", (json_int_t)version, "absent",
				      version == 0);

		if (w->a->path)
			json_put_text(o, "path", w->a->path);
		rc = json_print(o, JSON_COMPACT);
	} else if (version == 0) {
		puts("absent");
	} else {
		printf("%llu\n", (unsigned long long)version);
	}
	w->known = version;
	w->printed++;
	return rc || fflush(stdout) != 0 ? ERR_IO : 0;
}

static int wait_for_it(struct watching *w)
{
	uint64_t span = left(w) < ABSENT_NS ? left(w) : ABSENT_NS;

	w->ino = 0;
	if (w->known != 0)
		return print(w, 0);
	return span == 0 ? ERR_TIMEOUT : fiber_sleep(span);
}

static int ask(struct watching *w, struct fs_call q, fs_ino *ino, uint64_t *version)
{
	struct fs_answer a = {.ino = 0};
	int err = w->tracker.dangling ? ERR_NOT_FOUND
				      : kv_call_on(w->s, slice_str(w->a->found.key), q, &a);

	*ino = err ? 0 : a.ino;
	*version = a.version;
	fs_answer_release(&a);
	if (w->printed > 0 && (err == ERR_NOT_DIR || err == ERR_LOOP || err == ERR_STALE))
		return 0;
	return err == ERR_NOT_FOUND ? 0 : err;
}

/* The key has just led to @ino. Asks the store first: a walk in the mount obstructs umount. */
static int follow_path(struct watching *w, fs_ino ino)
{
	const char *key = ino && ino == w->ino ? path_tracker_shortcut(&w->tracker) : NULL;
	struct fs_answer a = {.ino = 0};
	int err = key ? kv_call_on(w->s, slice_str(key), (struct fs_call){.verb = FS_WHERE}, &a) : 0;
	bool same = key && !err && a.ino == ino;

	fs_answer_release(&a);
	if (same || err == ERR_TIMEOUT || err == ERR_INTERRUPTED)
		return err;
	return path_tracker_update(&w->tracker);
}

static int step_path(struct watching *w, uint64_t wait_ns)
{
	struct fs_call q = {.verb = FS_WATCH, .ino = w->ino, .version = w->known, .wait_ns = wait_ns};
	uint64_t version, unused;
	fs_ino ino, still;
	int err = ask(w, q, &ino, &version);

	if (!err && w->printed > 0)
		err = follow_path(w, ino);
	if (err || (ino && version == 0))
		return err ? err : ERR_TIMEOUT;
	/* The change or the end of a file is no news if the path has left that file meanwhile. */
	if (w->ino && (ino == w->ino || !ino)) {
		err = ask(w, (struct fs_call){.verb = FS_WHERE}, &still, &unused);
		if (err || still != ino)
			return err;
	}
	if (!ino)
		return wait_for_it(w);
	w->ino = ino;
	return print(w, version);
}

static int step_stored(struct watching *w, uint64_t wait_ns)
{
	uint64_t now = 0;
	int err = kv_client_watch(w->s->client, buf_slice(&w->a->stored), w->known, wait_ns, &now);

	return err ? err : print(w, now);
}

/* Until the next version, or the time for another look at the path. */
static int step(struct watching *w)
{
	uint64_t wait_ns = u64_min(left(w), w->ino ? RELOOK_NS : SERVE_WAIT_NS_MAX);
	int err = w->a->path ? step_path(w, wait_ns) : step_stored(w, wait_ns);

	return err == ERR_TIMEOUT && left(w) > 0 ? 0 : err;
}

static void on_deadline(struct env_timer *t)
{
	fiber_interrupt(container_of(t, struct watching, deadline)->fiber);
}

/* In an outage, a request that begins just before the deadline would take a whole timeout more. */
static int step_until_done(struct watching *w)
{
	struct env *env = loop_env(w->s->loop);
	int err = 0;

	w->fiber = fiber_self();
	w->deadline.fire = on_deadline;
	if (w->a->timed) {
		w->until_ns = env_mono_ns(env) + w->s->options->timeout_ns;
		env_timer_set(env, &w->deadline, w->until_ns);
	}
	if (w->a->recursive) {
		struct watch_tree tree = {&w->a->found, w->a->count, w->a->entries_max, 0};

		err = watch_tree_run(w->s, &tree);
		w->printed = tree.printed;
	}
	while (!err && (w->a->count == 0 || w->printed < w->a->count))
		err = step(w);
	env_timer_cancel(env, &w->deadline);
	if (interrupt_came() || left(w) > 0)
		return err;
	fiber_interrupt_clear();
	return err == ERR_INTERRUPTED ? ERR_TIMEOUT : err;
}

static int run(struct cli_session *s, void *ctx)
{
	struct watch_args *a = ctx;
	struct watching w = {.s = s, .a = a, .known = UNKNOWN, .until_ns = UINT64_MAX};
	int err, rc = mounted_verify(s, &a->found);

	if (rc != CLI_OK)
		return rc;
	w.tracker.path = &a->found;
	err = step_until_done(&w);
	path_tracker_release(&w.tracker);
	if (err == ERR_IDENTITY && a->found.source)
		return cli_error(CLI_FAILED, "%s now leads out of the store", a->path);
	if ((err == ERR_LOOP || err == ERR_INVAL) && a->recursive)
		return cli_error(CLI_FAILED, "%s: -r follows neither symlinks nor \"..\": name the "
					     "directory itself", a->path);
	if (err == ERR_TIMEOUT && a->timed && a->count == 0)
		return CLI_OK;
	if (err == ERR_TIMEOUT && a->timed)
		return cli_error(CLI_FAILED, "watch: timed out after %llu of %llu lines",
				 (unsigned long long)w.printed, (unsigned long long)a->count);
	if (!err || ferror(stdout) || interrupt_came())
		return err ? CLI_FAILED : CLI_OK; /* cli_run() tells, or the signal does */
	return cli_store_error(s, a->path ? a->path : "watch", err);
}

/* ---- arguments ---- */

static int take_hex(const char *command, const char *text, void *out)
{
	size_t n = strlen(text);

	(void)command;
	if (n == 0 || n % 2 || n / 2 > KEY_SIZE_MAX || strspn(text, "0123456789abcdefABCDEF") != n)
		return CLI_BAD_VALUE;
	for (size_t i = 0; i < n; i += 2) {
		char two[3] = {text[i], text[i + 1], '\0'};

		buf_add_u8(out, (uint8_t)strtoul(two, NULL, 16));
	}
	buf_must(out);
	return CLI_OK;
}

static int start(struct watch_args *a, const char *path)
{
	int rc;

	if ((path != NULL) == (a->stored.len > 0))
		return cli_usage("watch", "give one file or key, or one --stored-key");
	if (a->recursive && !path)
		return cli_usage("watch", "--recursive needs a directory, not a --stored-key");
	a->path = path;
	a->timed = a->o.timeout_given && a->o.timeout_ns > 0;
	rc = path ? mounted_resolve(path, MOUNTED_INSPECT, &a->found) : CLI_OK;
	mounted_choose_store(&a->found, &a->o);
	return rc == CLI_OK ? cli_run(&a->o, path && !a->recursive ? CLI_KEYS : CLI_FS, run, a) : rc;
}

int cmd_watch(int argc, char **argv)
{
	struct watch_args a = {.o.noatime = true, .entries_max = FS_TRACKER_ENTRIES};
	const struct cli_option options[] = {
		{"-n, --count N", "print this many lines (default: no limit)", .u64 = &a.count,
		 .rule = {.min = 1}},
		{"-r, --recursive", "print the changes below a directory", .set = &a.recursive},
		{"--max-entries N", "with -r: follow at most so many (default 1000000)",
		 .u64 = &a.entries_max, .rule = {.min = 1, .max = UINT32_MAX}},
		{"-k, --stored-key HEX", "watch a key of the underlying store instead of a file",
		 .take = take_hex, .to = &a.stored, .once = true},
		{"-e, --endpoints A,B,C",
		 "nodes to ask; one is enough (default: those of the\n"
		 "mount, $PAXFS_ENDPOINTS, ./run/data, or your only pin)",
		 .text = &a.o.endpoints},
		{CLI_TIMEOUT("end after this time (default 0: never)", &a.o.timeout_ns),
		 .set = &a.o.timeout_given},
		{0}};
	struct cli_line l = {help, options, .client = &a.o, .words_max = 1, .has_keys = true};
	int rc = cli_parse(&l, argc, argv) ? start(&a, l.words[0]) : l.status;

	buf_release(&a.stored);
	mounted_release(&a.found);
	return rc;
}
